"""The Kubernetes CEL list library: `isSorted`, `sum`, `min`, `max`, `indexOf`, `lastIndexOf` and `includes`.

The string overloads of `indexOf` and `lastIndexOf` are also declared here.
"""

from dataclasses import replace
from itertools import pairwise
from typing import Any

from google.protobuf.duration_pb2 import Duration
from google.protobuf.timestamp_pb2 import Timestamp

from kubus.cel.compiler.static_types import VARIABLE
from kubus.cel.evaluation.operators import add
from kubus.cel.library.declarations import BOOL, DYN, INT, STRING, Implementation, Type, declare, method
from kubus.cel.library.strings import index_of, last_index_of
from kubus.cel.library.times import nanos_of
from kubus.cel.values import Uint, are_equal

_DYN_LIST = Type.List(DYN)
_ORDERED_SCALAR_TYPES = (int, float, str, bytes, bool)
_TIME_TYPES = (Timestamp, Duration)


def _sort_key(value: Any) -> Any:
    """Return the sort key of a list element. Raises TypeError if the element is not comparable."""
    if isinstance(value, _ORDERED_SCALAR_TYPES):
        return value
    if isinstance(value, _TIME_TYPES):
        return nanos_of(value)
    raise TypeError("the list elements are not comparable")


def _sum_elements(values: list[Any]) -> Any:
    total = values[0] if values else 0
    for value in values[1:]:
        total = add(total, value)
    if type(total) not in (int, float, Uint, Duration):
        raise TypeError("sum() needs a list of numbers or durations")
    return total


def _is_sorted(values: list[Any]) -> bool:
    ordered = [_sort_key(value) for value in values]
    return all(a <= b for a, b in pairwise(ordered))


def _min_or_max_function(name: str, choose: Any) -> Any:
    def find_extremum(values: list[Any]) -> Any:
        if not values:
            raise ValueError(f"{name} called on empty list")
        return choose(values, key=_sort_key)

    return find_extremum


def _index_of(values: list[Any], wanted: Any) -> int:
    return next((at for at, value in enumerate(values) if are_equal(value, wanted)), -1)


def _last_index_of(values: list[Any], wanted: Any) -> int:
    return next((at for at in reversed(range(len(values))) if are_equal(values[at], wanted)), -1)


def _includes(target: Any, wanted: Any) -> bool:
    """A value that is not a list counts as a list of one."""
    return _index_of(target if isinstance(target, list) else [target], wanted) >= 0


def exact_signatures() -> dict[str, list[Implementation]]:
    """Return the signatures that Kubernetes checks. Those in `functions` are laxer, for stored expressions."""
    summable, element = (INT, Type.UINT, Type.DOUBLE, Type.DURATION), Type(VARIABLE)
    ordered = (*summable, BOOL, Type.TIMESTAMP, STRING, Type.BYTES)
    flat = Type.List(element)
    signatures = {
        "flatten": [
            method("flatten", flat, [Type.List(flat)], None),
            method("flatten", _DYN_LIST, [_DYN_LIST, INT], None),
        ]
    }
    for name, (*of_strings, of_lists) in functions():
        if of_strings:
            signatures[name] = [*of_strings, replace(of_lists, parameters=[Type.List(element), element])]
        elif name != "includes":
            signatures[name] = [
                replace(of_lists, parameters=[Type.List(type_)], result=BOOL if name == "isSorted" else type_)
                for type_ in (summable if name == "sum" else ordered)
            ]
    return signatures


def functions() -> list[Any]:
    anything, pair = [_DYN_LIST, DYN], [STRING, STRING]
    return [
        declare(
            "indexOf",
            method("string_index_of_string", INT, pair, index_of),
            method("string_index_of_string_int", INT, [*pair, INT], index_of),
            method("list_a_index_of_int", INT, anything, _index_of),
        ),
        declare(
            "lastIndexOf",
            method("string_last_index_of_string", INT, pair, last_index_of),
            method("string_last_index_of_string_int", INT, [*pair, INT], last_index_of),
            method("list_a_last_index_of_int", INT, anything, _last_index_of),
        ),
        declare("includes", method("list_includes_dyn_dyn", BOOL, [DYN, DYN], _includes)),
        declare("isSorted", method("list_is_sorted", BOOL, [_DYN_LIST], _is_sorted)),
        declare("sum", method("list_sum", DYN, [_DYN_LIST], _sum_elements)),
        declare("min", method("list_min", DYN, [_DYN_LIST], _min_or_max_function("min", min))),
        declare("max", method("list_max", DYN, [_DYN_LIST], _min_or_max_function("max", max))),
    ]
