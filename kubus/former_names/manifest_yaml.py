"""The released, PyYAML-style interface to `kubus.runtime.user_files`, which parses YAML by the rules of kubectl.

Programs extend `ManifestLoader` with PyYAML's `add_constructor` and `add_implicit_resolver`. Every node therefore goes
through the loader's tables, also in `load_document` and `load_documents`.
"""

import contextlib
import itertools
import re
from collections.abc import Iterator
from typing import IO, Any

import yaml

from kubus.runtime.user_files.documents import MANIFESTS, DuplicateKey, build_document, parse_root
from kubus.runtime.user_files.files import UserFileError
from kubus.runtime.user_files.scalars import BOOLEANS, needs_quotes, parse_number
from kubus.runtime.user_files.syntax import PLAIN_TAG, TAG_PREFIX, parse_nodes

__all__ = ["ManifestLoader", "load_document", "load_documents", "needs_quotes", "parse_number"]

_SOURCE = "<string>"
_NUMBER_TAG = "!number"  # a plain scalar that may be a number
_MERGE_TAG = f"{TAG_PREFIX}merge"

# The plain scalars that may be something other than a string, as (tag, pattern, first characters).
_IMPLICIT_TYPES = (
    (f"{TAG_PREFIX}bool", re.compile(f"(?:{'|'.join(BOOLEANS)})$"), [*"yYnNtTfFoO"]),
    (f"{TAG_PREFIX}null", re.compile(r"(?:~|null|Null|NULL|)$"), [*"~nN", ""]),
    (_MERGE_TAG, re.compile(r"<<$"), ["<"]),
    (_NUMBER_TAG, re.compile(r"[-+.0-9][-+._0-9a-fA-FoOxXiInN]*$"), [*"-+.0123456789"]),
)


class ManifestLoader(yaml.CSafeLoader):
    """A YAML loader without limits that returns only JSON types. `repeated` has a message for each duplicate key."""

    yaml_implicit_resolvers: dict[Any, Any] = {}

    def __init__(self, stream: Any) -> None:
        super().__init__(stream)
        self.repeated: list[str] = []

    def construct_document(self, node: Any) -> Any:
        with _as_yaml_error():
            return super().construct_document(node)

    def construct_object(self, node: Any, deep: bool = False) -> Any:
        value = super().construct_object(self._resolve_plain(node), deep)
        del self.constructed_objects[node]  # so that each alias becomes a separate copy
        return value

    def construct_mapping(self, node: Any, deep: bool = False) -> dict[Any, Any]:
        if not isinstance(node, yaml.MappingNode):
            raise _yaml_error(node, f"expected a mapping, but found a {node.id}")
        mapping: dict[str, Any] = {}
        explicit_keys: set[str] = set()
        for key_node, value_node in node.value:
            is_merge = self._resolve_plain(key_node).tag == _MERGE_TAG
            if is_merge:
                entries = self._construct_merged(value_node)
            else:
                entries = {self._construct_key(key_node): self.construct_object(value_node, deep=True)}
            line = key_node.start_mark.line + 1
            for key in sorted(explicit_keys.intersection(entries)):
                self.repeated.append(DuplicateKey((), key, line, line).strict_error())
            if not is_merge:
                explicit_keys.update(entries)
            mapping |= entries
        return mapping

    def _resolve_plain(self, node: yaml.Node) -> yaml.Node:
        """Give its tag to a plain scalar of `parse_nodes`, which does not know this loader's resolvers."""
        if node.tag == PLAIN_TAG:
            node.tag = self.resolve(yaml.ScalarNode, node.value, (True, False))
        return node

    def _construct_merged(self, node: yaml.Node) -> dict[str, Any]:
        merged: dict[str, Any] = {}
        for part in reversed(node.value) if isinstance(node, yaml.SequenceNode) else [node]:  # the first one wins
            merged |= self.construct_mapping(part)
        return merged

    def _construct_key(self, node: yaml.Node) -> str:
        key = self.construct_object(node, deep=True)
        if not isinstance(key, str | int | float):
            raise _yaml_error(node, "a key must be a string")
        return str(key).lower() if isinstance(key, bool) else str(key)


def _construct_scalar(loader: ManifestLoader, node: Any) -> Any:
    tag = PLAIN_TAG if node.tag in (_NUMBER_TAG, _MERGE_TAG) else node.tag
    scalar = yaml.ScalarNode(tag, loader.construct_scalar(node), node.start_mark)
    with _as_yaml_error():
        return build_document(scalar, _SOURCE, MANIFESTS).value


for _type in _IMPLICIT_TYPES:
    ManifestLoader.add_implicit_resolver(*_type)
ManifestLoader.add_constructor(_NUMBER_TAG, _construct_scalar)
for _name in ("null", "bool", "int", "float", "binary", "timestamp", "merge"):
    ManifestLoader.add_constructor(f"{TAG_PREFIX}{_name}", _construct_scalar)
for _name, _like in (("set", "map"), ("omap", "seq"), ("pairs", "seq")):
    ManifestLoader.add_constructor(f"{TAG_PREFIX}{_name}", ManifestLoader.yaml_constructors[f"{TAG_PREFIX}{_like}"])


def load_documents(text: str | bytes | IO[Any]) -> Iterator[Any]:
    """Yield the documents of a YAML stream. Raises yaml.YAMLError."""
    with _as_yaml_error():
        roots = itertools.chain(parse_nodes(_content(text), _SOURCE, MANIFESTS.limits, end_line=True), [None])
        # A syntax error can end a document early. Parsing one document ahead reports it instead of the fragment.
        yield from (ManifestLoader("").construct_document(root) for root, _ in itertools.pairwise(roots))


def load_document(text: str | bytes | IO[Any]) -> Any:
    """Return the only document of a YAML stream. Raises yaml.YAMLError."""
    with _as_yaml_error():
        root = parse_root(_content(text), _SOURCE, MANIFESTS)
    return None if root is None else ManifestLoader("").construct_document(root)


def _content(text: str | bytes | IO[Any]) -> str | bytes:
    return text if isinstance(text, str | bytes) else text.read(MANIFESTS.limits.max_bytes + 1)


def _yaml_error(node: yaml.Node, problem: str) -> yaml.YAMLError:
    return yaml.constructor.ConstructorError(None, None, problem, node.start_mark)


@contextlib.contextmanager
def _as_yaml_error() -> Iterator[None]:
    try:
        yield
    except (UserFileError, RecursionError) as error:
        raise yaml.YAMLError(str(error)) from error
