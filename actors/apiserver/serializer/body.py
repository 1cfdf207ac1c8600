"""Parse JSON and YAML request bodies, enforce size and depth limits, and detect duplicate fields.

orjson silently keeps the last of two equal keys. `parse_json` therefore re-encodes the data and counts colons: if the
count equals that of the body, no key was lost. Otherwise, or if the body may contain an escaped colon, a slower parser
looks for duplicates.

YAML is parsed as users' manifests are, with lower limits. Both parsers raise `MalformedBodyError` for invalid input.
"""

import json
import re
from decimal import MAX_PREC, Context, Decimal
from typing import Any

import orjson

from kubus.runtime.user_files.documents import MAX_DEPTH, Rules, parse_document
from kubus.runtime.user_files.files import UserFileError, shorten
from kubus.runtime.user_files.syntax import Limits

MAX_YAML_NODES = 200_000  # after alias expansion; stops alias bombs
MAX_YAML_BYTES = 3 * 1024 * 1024  # Kubernetes' limit of a request body
FLOAT_DIGITS = 17  # the significant digits with which a program prints any 64-bit float

_YAML_RULES = Rules(Limits(MAX_YAML_BYTES, MAX_DEPTH, MAX_YAML_NODES), line_depth=0)
_find_escaped_colon = re.compile(rb"\\u003[aA]").search  # not the escapes of < and >, which Go writes in most CRDs
_EXACT = Context(prec=MAX_PREC, traps=[])  # accepts any exponent
_find_long_number = re.compile(rb"[0-9.]{%d}" % (FLOAT_DIGITS + 1)).search


class MalformedBodyError(ValueError):
    """A request body is not valid JSON or YAML, or exceeds a limit."""


class _ObjectWithDuplicates(dict):
    """A JSON object with duplicate keys, which `names` lists."""

    names: list[str]


def parse_json(body: bytes, want_duplicates: bool) -> tuple[Any, list[str]]:
    """Parse a JSON request body, and return the data and the paths of its duplicate fields."""
    try:
        data = orjson.loads(body)
    except orjson.JSONDecodeError as error:
        raise MalformedBodyError(f"json parse error: {error}") from error
    brackets = len(body) - len(body.translate(None, b"{["))  # faster than counting each bracket separately
    if brackets > MAX_DEPTH:  # a body with fewer opening brackets cannot be too deep
        check_depth(data)
    if not want_duplicates or _has_no_duplicate_keys(body, data):
        return data, []
    return data, _duplicate_field_paths(json.loads(body, object_pairs_hook=_build_object_from_pairs), "")


def check_precision(body: bytes) -> None:
    """Raise MalformedBodyError if parsing would drop digits of a number in valid JSON, as a RawExtension must not."""

    def check(text: str) -> None:
        exact = _EXACT.create_decimal(text)
        if len(exact.as_tuple().digits) > FLOAT_DIGITS and Decimal(repr(orjson.loads(text))) != exact:
            raise MalformedBodyError(f"the number {shorten(text)} would lose digits; write it as a string")

    if _find_long_number(body):
        json.loads(body, parse_int=check, parse_float=check)


def _has_no_duplicate_keys(body: bytes, data: Any) -> bool:
    """Return True if a JSON body certainly has no duplicate keys, because re-encoding it loses no colon."""
    encoded = orjson.dumps(data)
    if body.startswith(encoded):  # as for most clients, and much faster than counting
        return True
    return encoded.count(b":") == body.count(b":") and not _find_escaped_colon(body)


def check_depth(data: Any) -> None:
    """Raise MalformedBodyError if a parsed body nests deeper than MAX_DEPTH. The check does not use recursion."""
    level: list[Any] = [data]
    for _ in range(MAX_DEPTH + 1):
        inner: list[Any] = []
        for part in level:
            if type(part) is dict:
                inner.extend(part.values())
            elif type(part) is list:
                inner.extend(part)
        if not inner:
            return
        level = inner
    raise MalformedBodyError(f"exceeded max depth: the document nests deeper than {MAX_DEPTH} levels")


def _build_object_from_pairs(pairs: list[tuple[str, Any]]) -> dict:
    members = dict(pairs)
    if len(members) == len(pairs):
        return members
    seen: set[str] = set()
    twice = _ObjectWithDuplicates(members)
    twice.names = [key for key, _ in pairs if key in seen or seen.add(key)]  # type: ignore[func-returns-value]
    return twice


def _duplicate_field_paths(data: Any, path: str) -> list[str]:
    found: list[str] = []
    if isinstance(data, dict):
        if isinstance(data, _ObjectWithDuplicates):
            found += [_join_path(path, name) for name in dict.fromkeys(data.names)]
        for key, value in data.items():
            found += _duplicate_field_paths(value, _join_path(path, key))
    elif isinstance(data, list):
        for i, value in enumerate(data):
            found += _duplicate_field_paths(value, f"{path}[{i}]")
    return found


def _join_path(path: str, name: str) -> str:
    return f"{path}.{name}" if path else name


def parse_yaml(body: bytes) -> tuple[Any, list[str]]:
    """Parse a single YAML document and return (data, messages about duplicate keys)."""
    try:
        document = parse_document(body, "yaml", _YAML_RULES)
    except UserFileError as error:
        line = f"line {error.line}: " if error.line else ""
        raise MalformedBodyError(f"yaml: {line}{error.problem.removeprefix('not YAML: ')}") from error
    return document.value, [duplicate.strict_error() for duplicate in document.duplicates]
