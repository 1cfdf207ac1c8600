"""The Kubernetes CEL list library: `isSorted`, `sum`, `min`, `max`, `indexOf` and `lastIndexOf`.

The string overloads of `indexOf` and `lastIndexOf` are also declared here.
"""

from itertools import pairwise
from typing import Any

from google.protobuf.duration_pb2 import Duration
from google.protobuf.timestamp_pb2 import Timestamp

from kubus.cel.evaluation.operators import add
from kubus.cel.library.declarations import BOOL, DYN, INT, STRING, Type, declare, method
from kubus.cel.library.strings import found_at, last_found_at
from kubus.cel.library.times import nanos_of
from kubus.cel.values import Uint, same

_LIST = Type.List(DYN)
_PLAIN = (int, float, str, bytes, bool)
_TIMES = (Timestamp, Duration)


def _sort_key(value: Any) -> Any:
    """Return the sort key of a list element. Raises TypeError if the element is not comparable."""
    if isinstance(value, _PLAIN):
        return value
    if isinstance(value, _TIMES):
        return nanos_of(value)
    raise TypeError("the members of the list cannot be ordered")


def _sum(values: list[Any]) -> Any:
    total = values[0] if values else 0
    for value in values[1:]:
        total = add(total, value)
    if type(total) not in (int, float, Uint, Duration):
        raise TypeError("the members of the list cannot be added")
    return total


def _is_sorted(values: list[Any]) -> bool:
    ordered = [_sort_key(value) for value in values]
    return all(a <= b for a, b in pairwise(ordered))


def _extremum(name: str, choose: Any) -> Any:
    def chosen(values: list[Any]) -> Any:
        if not values:
            raise ValueError(f"{name} called on empty list")
        return choose(values, key=_sort_key)

    return chosen


def _index(values: list[Any], wanted: Any) -> int:
    return next((at for at, value in enumerate(values) if same(value, wanted)), -1)


def _last_index(values: list[Any], wanted: Any) -> int:
    return next((at for at in reversed(range(len(values))) if same(values[at], wanted)), -1)


def functions() -> list[Any]:
    anything, pair = [_LIST, DYN], [STRING, STRING]
    return [
        declare(
            "indexOf",
            method("string_index_of_string", INT, pair, found_at),
            method("string_index_of_string_int", INT, [*pair, INT], found_at),
            method("list_a_index_of_int", INT, anything, _index),
        ),
        declare(
            "lastIndexOf",
            method("string_last_index_of_string", INT, pair, last_found_at),
            method("string_last_index_of_string_int", INT, [*pair, INT], last_found_at),
            method("list_a_last_index_of_int", INT, anything, _last_index),
        ),
        declare("isSorted", method("list_is_sorted", BOOL, [_LIST], _is_sorted)),
        declare("sum", method("list_sum", DYN, [_LIST], _sum)),
        declare("min", method("list_min", DYN, [_LIST], _extremum("min", min))),
        declare("max", method("list_max", DYN, [_LIST], _extremum("max", max))),
    ]
