"""The subset of Kubernetes JSONPath that CRDs use.

Examples: `.spec.replicas`, `.metadata.labels['a.b']`, `.spec.hosts[*].name`,
`.status.conditions[?(@.type=="Ready")].status`. `parse_simple_path` parses simple paths, for the scale subresource,
selectable fields and fieldPath. `compile_path` supports the whole subset, for printer columns.
"""

import re
from collections.abc import Callable, Iterable
from operator import eq, ge, gt, le, lt, ne
from typing import Any

MAX_PATH_CHARS = 1024

_STEP_PATTERN = re.compile(
    r"""\.(?P<name>(?:[^.\[\]\\]|\\.)+)
      | \[\s*'(?P<single>(?:[^'\\]|\\.)*)'\s*\]
      | \[\s*"(?P<double>(?:[^"\\]|\\.)*)"\s*\]
      | \[\s*(?P<index>-?\d+)\s*\]
      | \[\s*(?P<slice>(?:-?\d+)?(?::(?:-?\d+)?){1,2})\s*\]
      | \[\s*(?P<all>\*)\s*\]
      | \[\s*\?\(\s*@(?P<path>[^=!<>\s]*)\s*
        (?:(?P<operator>==|!=|<=|>=|<|>)\s*(?P<value>"[^"]*"|'[^']*'|[^)\s]+))?\s*\)\s*\]
      | (?P<deep>\.\.)""",
    re.VERBOSE,
)  # fmt: skip

PathStep = Callable[[Iterable[Any]], Iterable[Any]]
_COMPARISON_OPERATORS = {"==": eq, "!=": ne, "<": lt, "<=": le, ">": gt, ">=": ge}


class JsonPathError(ValueError):
    """A JSONPath expression is malformed or uses unsupported syntax."""


def parse_simple_path(path: str) -> list[str]:
    """Return the field names of a simple path, which has no indexes, filters or wildcards."""
    return [_field_name(found) for found in _tokenize_path(path)]


def get_nested_field(obj: Any, steps: list[str]) -> Any:
    """Return the value at a path from `parse_simple_path`, or None if it is absent."""
    for step in steps:
        obj = obj.get(step) if type(obj) is dict else None
    return obj


def compile_path(path: str) -> Callable[[Any], list[Any]]:
    """Return a function that finds all values that match the path. Raises JsonPathError if the path is invalid."""
    steps = [_compile_step(found) for found in _tokenize_path(path)]

    def find_matches(value: Any) -> list[Any]:
        found: Iterable[Any] = [value]
        for step in steps:
            found = step(found)
        return list(found)

    return find_matches


def _tokenize_path(path: str) -> list[re.Match[str]]:
    if not path.startswith((".", "[")) or len(path) > MAX_PATH_CHARS:
        raise JsonPathError(f"must begin with a dot and have at most {MAX_PATH_CHARS} characters")
    found, position = [], 0
    while position < len(path):
        match = _STEP_PATTERN.match(path, position)
        if match is None or match.group("deep"):
            raise JsonPathError(f"unsupported syntax at {path[position : position + 20]!r}")
        found.append(match)
        position = match.end()
    return found


def _field_name(found: re.Match[str]) -> str:
    for group in ("name", "single", "double"):
        if found.group(group) is not None:
            name = re.sub(r"\\(.)", r"\1", found.group(group))
            if name != "*":
                return name
    raise JsonPathError(f"only simple field names are supported, not {found.group()!r}")


def _compile_step(found: re.Match[str]) -> PathStep:
    if found.group("all") or found.group("name") == "*":
        return _all_children
    if found.group("index") is not None:
        index = int(found.group("index"))
        return lambda values: (one[index] for one in values if type(one) is list and -len(one) <= index < len(one))
    if found.group("slice") is not None:
        parts = [int(part) if part else None for part in found.group("slice").split(":")]
        if parts[2:] == [0]:  # Kubernetes accepts a step of 0, and fails to evaluate it
            return lambda values: ()
        return lambda values: (part for value in values if type(value) is list for part in value[slice(*parts)])
    if found.group("path") is not None:
        return _compile_filter(found)
    name = _field_name(found)
    return lambda values: (value[name] for value in values if type(value) is dict and name in value)


def _all_children(values: Iterable[Any]) -> Iterable[Any]:
    for value in values:
        if type(value) is list:
            yield from value
        elif type(value) is dict:
            yield from value.values()


def _compile_filter(found: re.Match[str]) -> PathStep:
    path = found.group("path")
    read = compile_path(path) if path else (lambda value: [value])
    operator = found.group("operator")
    if not operator:
        return lambda values: (part for part in _all_children(values) if read(part))
    wanted, compare = _parse_literal(found.group("value")), _COMPARISON_OPERATORS[operator]

    def matches_filter(part: Any) -> bool:
        try:
            return any(compare(value, wanted) for value in read(part))
        except TypeError:
            return False

    return lambda values: (part for part in _all_children(values) if matches_filter(part))


def _parse_literal(text: str) -> Any:
    if text[:1] in "\"'":
        return text[1:-1]
    if text in ("true", "false"):
        return text == "true"
    try:
        return float(text) if "." in text else int(text)
    except ValueError:
        raise JsonPathError(f"{text!r} is not a string, number or boolean") from None
