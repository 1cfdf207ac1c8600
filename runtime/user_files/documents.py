"""Reads YAML and JSON documents as JSON values, with the line of each key.

Manifests follow the rules of kubectl. Settings, such as the cluster config, follow them too, except where that would
change the meaning of existing files: keys keep their spelling, `y`, `n`, `1e3` and `09` remain strings, and a merge key
(`<<`) never overrides an explicit key. A node or a user can therefore be named `n`.
"""

import base64
import contextlib
import itertools
import math
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple

import msgspec
import yaml

from kubus.runtime.user_files.files import (
    MAX_FILE_BYTES,
    MAX_SETTINGS_BYTES,
    UserFileError,
    Warn,
    log_warning,
    read_bytes,
    shorten,
)
from kubus.runtime.user_files.scalars import BOOLEANS, NULLS, Scalar, parse_number, parse_scalar
from kubus.runtime.user_files.syntax import LIST_TAG, MAP_TAG, PLAIN_TAG, STRING_TAG, TAG_PREFIX, Limits, parse_nodes

MAX_DEPTH = 200  # orjson encodes at most 254 levels, and real objects are far shallower
MAX_VALUES = 1_000_000  # bounds a file's cost to seconds of CPU time and a few hundred MB
MAX_SETTINGS_DEPTH = 32  # real configs have fewer than ten levels
MAX_SETTINGS_VALUES = 100_000  # enough for a config that lists thousands of nodes
MAX_PYYAML_NUMBER_CHARS = 200  # PyYAML takes quadratic time for longer numbers
MAX_DUPLICATE_WARNINGS = 10  # for each document; the others are counted

Key = str | int
KeyPath = tuple[Key, ...]

_MAP_TAGS = (MAP_TAG, f"{TAG_PREFIX}set")
_LIST_TAGS = (LIST_TAG, f"{TAG_PREFIX}omap", f"{TAG_PREFIX}pairs")
_PYYAML_RESOLVER = yaml.resolver.Resolver()
_INVALID_TAG = "the YAML tag is unknown or does not fit its value; quote a string that begins with !"


class Rules(NamedTuple):
    """How one type of file is read."""

    limits: Limits
    line_depth: int  # the length of the longest key path whose line is recorded; recording costs memory
    is_setting: Callable[[KeyPath], bool] = lambda place: False  # receives at most `line_depth` keys
    has_pyyaml_types: bool = False  # whether unquoted settings have PyYAML's types, including dates


MANIFESTS = Rules(Limits(MAX_FILE_BYTES, MAX_DEPTH, MAX_VALUES), line_depth=2)  # down to the items of a List
SETTINGS = Rules(
    Limits(MAX_SETTINGS_BYTES, MAX_SETTINGS_DEPTH, MAX_SETTINGS_VALUES), MAX_SETTINGS_DEPTH, lambda place: True
)
LARGE_SETTINGS = SETTINGS._replace(limits=MANIFESTS.limits, line_depth=2)  # generated files, such as kubeconfigs
# Encrypted values contain the name of their key as PyYAML reads it, such as 750 for `12:30`. Any other reading of the
# name would make them undecryptable.
ENCRYPTION_SETTINGS = SETTINGS._replace(has_pyyaml_types=True)


class DuplicateKey(NamedTuple):
    place: KeyPath
    key: str
    line: int
    first_line: int

    def error(self, source: str) -> UserFileError:
        problem = f"{format_key_path((*self.place, self.key))}: given twice (also in line {self.first_line})"
        return UserFileError(source, problem, self.line)

    def strict_error(self) -> str:
        """Return the message of Kubernetes' strict field validation."""
        return f'line {self.line}: key "{shorten(self.key)}" already set in map'


@dataclass
class Document:
    """A parsed document. If a key is repeated, `value` has its last value, and the caller must report that."""

    source: str
    value: Any = None
    lines: dict[KeyPath, int] = field(default_factory=dict)
    spellings: dict[KeyPath, str] = field(default_factory=dict)  # of the unquoted values of settings
    duplicates: list[DuplicateKey] = field(default_factory=list)

    def line_of(self, place: KeyPath) -> int | None:
        """Return the line of a key, or that of its nearest known parent."""
        while place and place not in self.lines:
            place = place[:-1]
        return self.lines.get(place)

    def error(self, place: KeyPath, problem: str) -> UserFileError:
        return UserFileError(self.source, problem, self.line_of(place))

    def warn_about_duplicates(self, warn: Warn) -> None:
        for _, key, line, first_line in self.duplicates[:MAX_DUPLICATE_WARNINGS]:
            warn(f"{self.source}:{line}: {shorten(key)}: given twice; the value in line {first_line} is ignored")
        if len(self.duplicates) > MAX_DUPLICATE_WARNINGS:
            warn(f"{self.source}: {len(self.duplicates) - MAX_DUPLICATE_WARNINGS} more keys are given twice")

    @contextlib.contextmanager
    def locate_errors(self, kind: type[Exception]) -> Iterator[None]:
        """Add the line to errors of the form `SOURCE: rules[0].level: PROBLEM` that validation raises."""
        try:
            yield
        except kind as error:
            problem = str(error).removeprefix(f"{self.source}: ")
            if problem == str(error):  # it is about another file
                raise
            raise kind(str(self.error(parse_key_path(problem.partition(":")[0]), problem))) from error


def format_key_path(place: KeyPath) -> str:
    return shorten("".join(f"[{key}]" if isinstance(key, int) else f".{key}" for key in place).removeprefix("."))


def parse_key_path(text: str) -> KeyPath:
    """Return the keys of a path such as `rules[0].level`."""
    return tuple(key or int(index) for index, key in re.findall(r"\[([0-9]{1,9})\]|([\w-]+)", text))


def read_settings(path: Path, rules: Rules = SETTINGS, warn: Warn = log_warning) -> Document:
    """Read a regular file with one document, and warn about repeated keys. Raises OSError or UserFileError."""
    document = parse_document(read_bytes(path, rules.limits.max_bytes), str(path), rules)
    document.warn_about_duplicates(warn)
    return document


def parse_documents(content: bytes | str, source: str, rules: Rules) -> Iterator[Document]:
    """Yield the documents of a stream, as `kubectl apply -f` reads it. Raises UserFileError."""
    roots: Iterator[Any] = itertools.chain(parse_nodes(content, source, rules.limits, end_line=True), [None])
    # A syntax error can end a document early. Parsing one document ahead reports that error instead of the fragment.
    return (_build_document(root, source, rules) for root, _ in itertools.pairwise(roots))


def parse_document(content: bytes | str, source: str, rules: Rules) -> Document:
    """Return the only document of a file. Its value is None if the file is empty. Raises UserFileError."""
    root = parse_root(content, source, rules)
    return Document(source) if root is None else _build_document(root, source, rules)


def parse_root(content: bytes | str, source: str, rules: Rules) -> yaml.Node | None:
    """Return the root node of the only document that is not empty, if there is one. Raises UserFileError."""
    roots = (root for root in parse_nodes(content, source, rules.limits) if (root.tag, root.value) != (PLAIN_TAG, ""))
    first = next(roots, None)
    if (second := next(roots, None)) is not None:
        raise UserFileError(source, "expected a single document, but found another", _line(second))
    return first


def _build_document(root: yaml.Node, source: str, rules: Rules) -> Document:
    """Convert nodes into JSON values. Each alias becomes a separate copy. Raises UserFileError."""
    document = Document(source, lines={(): _line(root)})
    document.value = _ValueBuilder(document, rules).build(root, ())
    return document


class _ValueBuilder:
    def __init__(self, document: Document, rules: Rules) -> None:
        self._document, self._rules = document, rules
        self._built: dict[yaml.Node, Any] = {}

    def build(self, node: yaml.Node, place: KeyPath) -> Any:
        is_setting = self._rules.is_setting(place)
        if isinstance(node, yaml.ScalarNode):
            return self._build_setting(node, place) if is_setting else self._build_json_scalar(node)
        can_copy = not is_setting and len(place) == self._rules.line_depth
        if can_copy and node in self._built:  # an alias; copying in C keeps a short request body cheap
            return msgspec.to_builtins(self._built[node])
        value: Any
        if isinstance(node, yaml.MappingNode) and node.tag in _MAP_TAGS:
            value = self._build_mapping(node, place, is_setting)
        elif isinstance(node, yaml.SequenceNode) and node.tag in _LIST_TAGS:
            value = [self.build(item, self._record_line(place, index, item)) for index, item in enumerate(node.value)]
        else:
            raise self._error(node, _INVALID_TAG)
        if can_copy:
            self._built[node] = value
        return value

    def _record_line(self, place: KeyPath, key: Key, node: yaml.Node) -> KeyPath:
        """Record the line of a child of `place`, and return the child's key path."""
        if len(place) < self._rules.line_depth:
            place = (*place, key)
            self._document.lines[place] = _line(node)
        return place

    def _build_mapping(self, node: yaml.Node, place: KeyPath, is_setting: bool) -> dict[str, Any]:
        mapping: dict[str, Any] = {}
        explicit_keys: dict[str, yaml.Node] = {}
        pairs = sorted(node.value, key=lambda pair: not _is_merge_key(pair[0])) if is_setting else node.value
        for key_node, value_node in pairs:
            if _is_merge_key(key_node):
                merged = self._build_merged(value_node, place)
                for key in sorted(explicit_keys.keys() & merged.keys()):
                    self._record_duplicate(place, key, key_node, explicit_keys[key])
                mapping |= merged
                continue
            key = self._build_key(key_node, is_setting)
            if key in explicit_keys:
                self._record_duplicate(place, key, key_node, explicit_keys[key])
            explicit_keys[key] = key_node
            mapping[key] = self.build(value_node, self._record_line(place, key, key_node))
        return mapping

    def _record_duplicate(self, place: KeyPath, key: str, node: yaml.Node, first: yaml.Node) -> None:
        self._document.duplicates.append(DuplicateKey(place, key, _line(node), _line(first)))

    def _build_merged(self, node: yaml.Node, place: KeyPath) -> dict[str, Any]:
        merged: dict[str, Any] = {}
        for part in reversed(node.value) if isinstance(node, yaml.SequenceNode) else [node]:  # the first one wins
            if not isinstance(part, yaml.MappingNode):
                raise self._error(part, "a merge key (<<) needs a map or a list of maps")
            merged |= self.build(part, place)
        return merged

    def _build_key(self, node: yaml.Node, is_setting: bool) -> str:
        if isinstance(node, yaml.ScalarNode):
            key = node.value if is_setting else self._build_json_scalar(node)
            if key is not None:
                return str(key).lower() if isinstance(key, bool) else str(key)
        raise self._error(node, "a key must be a string")

    def _build_setting(self, node: yaml.Node, place: KeyPath) -> Any:
        value = self._build_scalar(node)
        if node.tag != PLAIN_TAG:
            self._document.spellings.pop(place, None)  # that of a merged value which this one overrides
            return value
        self._document.spellings[place] = text = str(node.value)
        if self._rules.has_pyyaml_types:
            return _parse_as_pyyaml(text)
        return text if isinstance(value, str) or _pyyaml_tag(text) == STRING_TAG else value

    def _build_json_scalar(self, node: yaml.Node) -> Scalar:
        value = self._build_scalar(node)
        if isinstance(value, float) and not math.isfinite(value):
            raise self._error(node, f"{node.value} cannot be converted to JSON")
        return value

    def _build_scalar(self, node: yaml.Node) -> Scalar:
        text: str = node.value
        if node.tag == PLAIN_TAG:
            return parse_scalar(text)
        match node.tag.removeprefix(TAG_PREFIX):
            case "str" | "timestamp":
                return text
            case "null" if text in NULLS:
                return None
            case "bool" if text in BOOLEANS:
                return BOOLEANS[text]
            case "int" | "float" if (number := parse_number(text)) is not None:
                return number
            case "binary":
                try:
                    return base64.b64decode(text).decode(errors="replace")
                except ValueError:
                    raise self._error(node, "the !!binary value is not Base64") from None
        raise self._error(node, _INVALID_TAG)

    def _error(self, node: yaml.Node, problem: str) -> UserFileError:
        return UserFileError(self._document.source, problem, _line(node))


def _pyyaml_tag(text: str) -> str:
    is_short = len(text) <= MAX_PYYAML_NUMBER_CHARS
    return str(_PYYAML_RESOLVER.resolve(yaml.ScalarNode, text, (True, False))) if is_short else STRING_TAG


def _parse_as_pyyaml(text: str) -> Any:
    try:
        return yaml.constructor.SafeConstructor().construct_object(yaml.ScalarNode(_pyyaml_tag(text), text))
    except ValueError, yaml.YAMLError:  # such as the date 2024-02-30
        return text


def _is_merge_key(node: yaml.Node) -> bool:
    return node.value == "<<" and node.tag in (PLAIN_TAG, f"{TAG_PREFIX}merge")


def _line(node: yaml.Node) -> int:
    return int(node.start_mark.line) + 1
