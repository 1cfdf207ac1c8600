"""Checks that Go can decode an object into its type, without using the API server's own checks of scalars."""

import re
from collections.abc import Callable, Iterator
from datetime import datetime

from tests.simulated.fuzz.odd_objects.generator import CUSTOM_RESOURCE_TYPE, Json, material

_TIME = r"[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}%s(Z|[+-][0-9]{2}:[0-9]{2})"
_QUANTITY = r"[+-]?([0-9]+\.?[0-9]*|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,9})?"
_BASE64 = r"([A-Za-z0-9+/]{4})*([A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?"


def _is_integer(bits: int) -> Callable[[Json], bool]:
    return lambda value: type(value) is int and -(2 ** (bits - 1)) <= value < 2 ** (bits - 1)


def _matches(pattern: str) -> Callable[[Json], bool]:
    fullmatch = re.compile(pattern).fullmatch
    return lambda value: type(value) is str and fullmatch(value) is not None


def _is_time(fraction: str) -> Callable[[Json], bool]:
    has_syntax = _matches(_TIME % fraction)

    def is_time(value: Json) -> bool:
        try:
            return has_syntax(value) and value[11:13] != "24" and bool(datetime.fromisoformat(value))
        except ValueError:
            return False

    return is_time


_is_int32 = _is_integer(32)
_IS_VALID: dict[str, Callable[[Json], bool]] = {
    "string": lambda value: type(value) is str,
    "bool": lambda value: type(value) is bool,
    "int32": _is_int32,
    "int64": _is_integer(64),
    "double": lambda value: type(value) in (int, float),
    "intstr": lambda value: type(value) is str or _is_int32(value),
    "bytes": _matches(_BASE64),
    "quantity": _matches(_QUANTITY),
    "time": _is_time(r"(\.[0-9]+)?"),
    "microtime": _is_time(r"\.[0-9]{6}"),
    "any": lambda value: True,
}


def undecodable_fields(obj: Json) -> list[str]:
    """Describe the fields of an object that Go would reject."""
    kind = material().type_of(obj)
    known = {"metadata": obj["metadata"]} if kind["ref"] == CUSTOM_RESOURCE_TYPE else obj
    return list(_check(known, kind, obj["kind"]))


def _check(value: Json, kind: Json, path: str) -> Iterator[str]:
    if value is None:
        return
    if isinstance(kind, str):
        if not _IS_VALID[kind](value):
            yield f"{path} is no {kind}"
    elif not isinstance(value, list if "list" in kind else dict):
        yield f"{path} has the wrong type"
    elif "ref" in kind:
        fields = material().definition(kind["ref"])["fields"]
        for name, part in value.items():
            yield from _check(part, fields.get(name, "any"), f"{path}.{name}")
    else:
        for part in value if "list" in kind else value.values():
            yield from _check(part, kind.get("list") or kind["map"], f"{path}[]")
