"""Parses YAML and JSON into PyYAML's nodes, within limits.

The nodes are composed here, because libyaml's composer overflows the C stack on deep input. An alias is counted with
the size of its anchor, so an alias bomb is rejected before anything is expanded.

JSON has a separate scanner, as in kubectl, because YAML parsers reject valid JSON: surrogate pairs, some control
characters, long keys, and several objects in a row.
"""

import contextlib
import json
import re
from collections.abc import Generator, Iterator
from dataclasses import dataclass
from typing import Any, NamedTuple

import yaml

from kubus.runtime.user_files.files import NOT_TEXT, UserFileError, check_size, decode_text
from kubus.runtime.user_files.scalars import parse_number

TAG_PREFIX = "tag:yaml.org,2002:"
STRING_TAG, MAP_TAG, LIST_TAG = (f"{TAG_PREFIX}{name}" for name in ("str", "map", "seq"))
PLAIN_TAG = "!plain"  # a scalar without quotes or a tag, whose type depends on its text
MAX_TEXT_EXPANSION = 2  # aliases may expand the text to this multiple of the size limit
HINT_DISTANCE_CHARS = 200  # the parser often fails a line or two after the mistake

# The repetition is bounded, because the regex engine needs memory for each one.
_BETWEEN_DOCUMENTS = re.compile(r"(?:[ \t\r\n]++|#[^\r\n]*+|^(?:---|\.\.\.)(?=\s|\Z)){1,1000}", re.MULTILINE)
_JSON_TOKEN = re.compile(
    r'[ \t\r\n]*+([,:]?)[ \t\r\n]*+([][{}"]|true|false|null|-?(?:0|[1-9][0-9]*+)(?:\.[0-9]++)?(?:[eE][-+]?[0-9]++)?)'
)
_HINTS = (
    (r"^ *\t.{0,2}\Z", "indent with spaces instead of tabs"),
    (r"```\Z", "remove the Markdown fence"),
    (r"(^ *|[-:])\xa0", "replace no-break spaces with ordinary spaces"),
    (r"^ *// ", "comments begin with #, not with //"),
)
_DEPTH_STEP_BY_EVENT: dict[type, int] = {
    yaml.ScalarEvent: 0,
    yaml.MappingStartEvent: 1,
    yaml.SequenceStartEvent: 1,
    yaml.MappingEndEvent: -1,
    yaml.SequenceEndEvent: -1,
}
_SURROGATE = re.compile("[\ud800-\udfff]")
_decode_json = json.JSONDecoder().raw_decode


class Limits(NamedTuple):
    """The limits of one file. Depth and values, which include keys, are counted after alias expansion."""

    max_bytes: int
    max_depth: int
    max_values: int


class _NotJsonError(Exception):
    """A document that begins with a brace is not JSON. It may still be YAML."""


class _Anchor(NamedTuple):
    node: yaml.Node
    values: int
    chars: int
    height: int


@dataclass(slots=True)
class _OpenCollection:
    node: yaml.Node
    anchor: str | None
    values_before: int
    chars_before: int
    height: int = 1


def parse_nodes(content: bytes | str, source: str, limits: Limits, *, end_line: bool = False) -> Iterator[yaml.Node]:
    """Yield the root node of each document. `end_line` adds a missing final line break. Raises UserFileError."""
    check_size(len(content), limits.max_bytes, source)
    encoded = content.encode(errors="surrogatepass") if isinstance(content, str) else content
    try:
        text, has_invalid_bytes = decode_text(encoded, source), False
    except UserFileError:  # harmless in a comment
        text, has_invalid_bytes = decode_text(encoded, source, "replace"), True
    text = text.replace("\n\ufeff", "\n")  # the byte order marks of concatenated files
    if end_line and not text.endswith("\n"):
        text += "\n"
    _check_value_count(text, source, limits)
    composer = _Composer(source, limits, has_invalid_bytes)
    rest = yield from _parse_leading_json(text, source, composer)
    yield from _parse_yaml(rest, source, composer)


def _check_value_count(text: str, source: str, limits: Limits) -> None:
    """Reject a text with too many values, several times faster than the composer, which reports all other errors."""
    if sum(map(text.count, "\n,:[{")) < limits.max_values // 2:  # spares ordinary files a second pass
        return
    values = depth = 0
    events: Iterator[Any] = iter(yaml.CSafeLoader(text).get_event, None)
    with contextlib.suppress(yaml.YAMLError, UnicodeDecodeError):
        for event in events:
            if (step := _DEPTH_STEP_BY_EVENT.get(type(event))) is None:
                continue
            depth += step
            values += step >= 0
            if depth > limits.max_depth:  # libyaml takes quadratic time for deep input
                return
            if values > limits.max_values:
                raise UserFileError(source, f"more than {limits.max_values} values", event.start_mark.line + 1)


def find_comments(text: str) -> Iterator[str]:
    """Yield the comments of a file that `parse_nodes` accepts, found as the text between its tokens."""
    if "#" not in text:
        return
    text, position = text.removeprefix("\ufeff").replace("\n\ufeff", "\n"), 0
    scanner = _JsonScanner(text, "")
    if scanner.skip_to_object():  # JSON has no comments, and the YAML scanner may reject it
        start = scanner.position
        with contextlib.suppress(_NotJsonError):
            list(scanner.scan_object())
            text = text[:start] + "{}" + text[scanner.position :]
    for token in yaml.scan(text, yaml.CSafeLoader):
        assert token.start_mark is not None and token.end_mark is not None, "a scanned token has a position"
        for line in text[position : token.start_mark.index].splitlines():
            if "#" in line:
                yield line[line.index("#") :]
        position = max(position, token.end_mark.index)


def _parse_leading_json(text: str, source: str, composer: _Composer) -> Generator[yaml.Node, None, str]:
    """Yield the JSON objects at the start of `text`. Return the rest, padded so that it keeps its line numbers."""
    scanner, end = _JsonScanner(text, source), 0
    while scanner.skip_to_object():
        counts = composer.values, composer.chars
        try:
            (root,) = composer.compose(scanner.scan_object())
        except _NotJsonError:
            composer.values, composer.chars = counts
            break
        end = scanner.position
        yield root
    if end and scanner.is_finished:
        return ""
    return "\n" * text.count("\n", 0, end) + text[end:]


def _parse_yaml(text: str, source: str, composer: _Composer) -> Iterator[yaml.Node]:
    try:
        yield from composer.compose(iter(yaml.CSafeLoader(text).get_event, None))
    except yaml.MarkedYAMLError as error:
        assert error.problem_mark is not None, "libyaml gives the position of every syntax error"
        last_line = max(text.count("\n", 0, -1), text.count("\r", 0, -2))
        line = min(error.problem_mark.line, last_line) + 1  # libyaml counts a line after the last
        if error.problem == "exceeded maximum nesting depth":  # some builds of libyaml check this as they look ahead
            raise UserFileError(source, composer.depth_problem, line) from None
        start = error.context_mark.line + 1 if error.context_mark else line
        context = f" {error.context} that begins in line {start}" if start < line else ""
        hint = _syntax_hint(text, error.problem_mark.index)
        raise UserFileError(source, f"not YAML: {error.problem}{context}{hint}", line) from None
    except yaml.reader.ReaderError as error:
        line = text.encode().count(b"\n", 0, error.position) + 1
        raise UserFileError(source, f"not YAML: {error.reason}", line) from None
    except UnicodeDecodeError:
        raise UserFileError(source, "not YAML: a tag contains an invalid escape") from None


def _syntax_hint(text: str, position: int) -> str:
    nearby = text[max(0, position - HINT_DISTANCE_CHARS) : position + len("```")]
    return next((f"; {hint}" for pattern, hint in _HINTS if re.search(pattern, nearby, re.MULTILINE)), "")


class _JsonScanner:
    """Translates JSON objects into the events of a YAML parser."""

    def __init__(self, text: str, source: str) -> None:
        self._text, self._source = text, source
        self._mark = yaml.Mark(source, 0, 0, 0, None, 0)
        self.position, self.is_finished = 0, False

    def skip_to_object(self) -> bool:
        """Move to the next document, and return whether it begins with a brace."""
        while gap := _BETWEEN_DOCUMENTS.match(self._text, self.position):
            self._advance(gap.end())
        self.is_finished = self.position == len(self._text)
        return self._text.startswith("{", self.position)

    def scan_object(self) -> Iterator[yaml.Event]:
        """Yield the events of one object. Raises _NotJsonError or UserFileError."""
        outer: list[tuple[str, int]] = []
        closer, count = "", 0  # of the innermost collection: its closing bracket, and its keys and values so far
        while match := _JSON_TOKEN.match(self._text, self.position):
            separator, token = match.groups()
            self._advance(match.end())
            follows_key = closer == "}" and count % 2 == 1
            if token == closer and not separator and not follows_key:
                yield yaml.CollectionEndEvent(self._mark)
                closer, count = outer.pop()
                if not outer:
                    return
                continue
            is_invalid_key = closer == "}" and not follows_key and token != '"'
            if is_invalid_key or token in "]}" or separator != (":" if follows_key else "," if count else ""):
                break
            count += 1
            if token in "[{":
                outer.append((closer, count))
                closer, count = "}" if token == "{" else "]", 0
                yield (yaml.MappingStartEvent if token == "{" else yaml.SequenceStartEvent)(
                    None, None, True, self._mark
                )
            else:
                yield self._scan_scalar(token)
        raise _NotJsonError

    def _scan_scalar(self, token: str) -> yaml.Event:
        if token != '"':
            if not token.isalpha() and parse_number(token) is None:
                raise UserFileError(self._source, "the number is too large", self._mark.line + 1)
            return yaml.ScalarEvent(None, None, (True, False), token, self._mark)
        try:
            text, self.position = _decode_json(self._text, self.position - 1)
        except ValueError:
            raise _NotJsonError from None
        text = text if text.isascii() else _SURROGATE.sub("\ufffd", text)  # half of a pair, replaced as in kubectl
        return yaml.ScalarEvent(None, None, (False, True), text, self._mark, style='"')

    def _advance(self, position: int) -> None:
        if line_breaks := self._text.count("\n", self.position, position):
            self._mark = yaml.Mark(self._source, position, self._mark.line + line_breaks, 0, None, 0)
        self.position = position


class _Composer:
    """Builds nodes from events without recursion. The limits apply to all documents of a file together."""

    def __init__(self, source: str, limits: Limits, has_invalid_bytes: bool) -> None:
        self._source, self._limits, self._has_invalid_bytes = source, limits, has_invalid_bytes
        self.values = self.chars = 0
        self.depth_problem = f"exceeded max depth: nested more than {limits.max_depth} deep"

    def compose(self, events: Iterator[Any]) -> Iterator[yaml.Node]:
        stack: list[_OpenCollection] = []
        anchors: dict[str, _Anchor | None] = {}  # None while the collection is open
        for event in events:
            if isinstance(event, yaml.ScalarEvent):
                node, height = self._compose_scalar(event), 0
                if event.anchor:
                    anchors[event.anchor] = _Anchor(node, 1, len(event.value), 0)
            elif isinstance(event, yaml.CollectionStartEvent):
                stack.append(_OpenCollection(_empty_collection(event), event.anchor, self.values, self.chars))
                self._count(event, 1, 0, len(stack))
                if event.anchor:
                    anchors[event.anchor] = None
                continue
            elif isinstance(event, yaml.CollectionEndEvent):
                closed = stack.pop()
                node, height = closed.node, closed.height
                if isinstance(node, yaml.MappingNode):
                    node.value = list(zip(node.value[::2], node.value[1::2], strict=True))
                if closed.anchor and anchors[closed.anchor] is None:  # unless a child has redefined the anchor
                    size = self.values - closed.values_before, self.chars - closed.chars_before
                    anchors[closed.anchor] = _Anchor(node, *size, height)
            elif isinstance(event, yaml.AliasEvent):
                node, values, chars, height = self._resolve_alias(event, anchors)
                self._count(event, values, chars, len(stack) + height)
            else:
                continue
            if stack:
                stack[-1].node.value.append(node)
                if height >= stack[-1].height:
                    stack[-1].height = height + 1
            else:
                anchors.clear()
                yield node

    def _compose_scalar(self, event: Any) -> yaml.Node:
        self._count(event, 1, len(event.value), 0)
        if self._has_invalid_bytes and "\ufffd" in event.value:
            raise self._error(event, NOT_TEXT)
        tag = STRING_TAG if event.tag == "!" else event.tag or (STRING_TAG if event.style else PLAIN_TAG)
        return yaml.ScalarNode(tag, event.value, event.start_mark, None, event.style)

    def _resolve_alias(self, event: Any, anchors: dict[str, _Anchor | None]) -> _Anchor:
        if event.anchor not in anchors:
            raise self._error(event, "not YAML: found an undefined alias; quote a string that begins with *")
        if (anchor := anchors[event.anchor]) is None:
            raise self._error(event, "excessive aliasing: an anchor contains an alias of itself")
        return anchor

    def _count(self, event: Any, values: int, chars: int, depth: int) -> None:
        self.values += values
        self.chars += chars
        max_bytes, max_depth, max_values = self._limits
        if depth > max_depth:
            raise self._error(event, self.depth_problem)
        if self.values > max_values:
            cause = "document contains excessive aliasing: " if isinstance(event, yaml.AliasEvent) else ""
            raise self._error(event, f"{cause}more than {max_values} values")
        if self.chars > (max_chars := MAX_TEXT_EXPANSION * max_bytes):
            raise self._error(event, f"document contains excessive aliasing: more than {max_chars} characters")

    def _error(self, event: Any, problem: str) -> UserFileError:
        return UserFileError(self._source, problem, event.start_mark.line + 1)


def _empty_collection(event: Any) -> yaml.Node:
    tag, mark = None if event.tag == "!" else event.tag, event.start_mark
    if isinstance(event, yaml.MappingStartEvent):
        return yaml.MappingNode(tag or MAP_TAG, [], mark, None, event.flow_style)
    return yaml.SequenceNode(tag or LIST_TAG, [], mark, None, event.flow_style)
