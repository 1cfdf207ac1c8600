"""The cel-go lists and sets extensions, such as `[3, 1].sort()`, `sets.contains(a, b)` and `lists.range(3)`."""

from collections.abc import Callable
from typing import Any

from google.protobuf.duration_pb2 import Duration
from google.protobuf.timestamp_pb2 import Timestamp

from kubus.api import features
from kubus.cel.cost.limits import PER_CALL
from kubus.cel.errors import EvaluationError, no_such_overload
from kubus.cel.library.times import nanos_of
from kubus.cel.values import NONE, MapList, Optional, SetList, Uint, contains

MAX_RANGE = PER_CALL  # maximum size of `lists.range`; each element costs 1
_LIST_TYPES = (list, SetList, MapList)
_COMPARABLE_TYPES = (int, Uint, float, bool, str, bytes, Timestamp, Duration)


def _with_list_type_check(name: str, do: Callable[..., Any], *others: type) -> Callable[..., Any]:
    """Wrap a CEL function to check that its first argument is a list and the rest have a type from `others`."""

    def check_types_and_call(*args: Any) -> Any:
        if not isinstance(args[0], list) or any(type(arg) not in others for arg in args[1:]):
            raise no_such_overload(name, *args)
        return do(*args)

    return check_types_and_call


def _slice_list(items: list[Any], start: int, end: int) -> list[Any]:
    wrong = ""
    if start < 0 or end < 0:
        wrong = "negative indexes not supported"
    elif start > end:
        wrong = "start index must be less than or equal to end index"
    elif end > len(items):
        wrong = f"list is length {len(items)}"
    if wrong:
        raise EvaluationError(f"cannot slice({start}, {end}), {wrong}")
    return items[start:end]


def _flatten(items: list[Any], depth: int = 1) -> list[Any]:
    if depth < 0:
        raise EvaluationError("level must be non-negative")
    made: list[Any] = []
    for item in items:
        if isinstance(item, list) and depth:
            made += _flatten(item, depth - 1)
        else:
            made.append(item)
    return made


def _range_list(size: Any) -> list[int]:
    if type(size) is not int:
        raise no_such_overload("lists.range", size)
    if size < 0 and features.enabled("CelBoundedRanges"):
        raise EvaluationError(f"lists.range: size must be non-negative, got {size}")
    if size > MAX_RANGE:
        raise EvaluationError(f"lists.range: size {size} exceeds maximum allowed ({MAX_RANGE})")
    return list(range(size))


def _distinct_elements(items: list[Any]) -> list[Any]:
    made: list[Any] = []
    for item in items:
        if not contains(made, item):
            made.append(item)
    return made


def _sort_by_keys(items: list[Any], keys: list[Any]) -> list[Any]:
    if len(items) != len(keys):
        sizes = f"{len(items)} and {len(keys)} elements respectively"
        detail = f"expected a list of the same size as the associated keys list, but got {sizes}"
        raise EvaluationError(f"@sortByAssociatedKeys() {detail}")
    if not items:
        return items
    kind = type(keys[0])
    if kind not in _COMPARABLE_TYPES:
        raise EvaluationError("list elements must be comparable")
    if any(type(key) is not kind for key in keys):
        raise EvaluationError("list elements must have the same type")
    orders = [nanos_of(key) for key in keys] if kind in (Timestamp, Duration) else keys
    return [items[at] for at in sorted(range(len(items)), key=orders.__getitem__)]


def _contains_all(items: list[Any], others: list[Any]) -> bool:
    return all(contains(items, one) for one in others)


def _are_equivalent(items: list[Any], others: list[Any]) -> bool:
    return _contains_all(items, others) and _contains_all(others, items)


def _have_common_element(items: list[Any], others: list[Any]) -> bool:
    return any(contains(others, one) for one in items)


def _first_or_last_getter(at: int) -> Callable[[list[Any]], Any]:
    return lambda items: Optional(items[at]) if items else NONE


SEQUENCES: dict[str, Callable[..., Any]] = {
    "lists.range": _range_list,
    "slice": _with_list_type_check("slice", _slice_list, int),
    "flatten": _with_list_type_check("flatten", _flatten, int),
    "distinct": _with_list_type_check("distinct", _distinct_elements),
    "reverse": _with_list_type_check("reverse", lambda items: items[::-1]),
    "sort": _with_list_type_check("sort", lambda items: _sort_by_keys(items, items)),
    "@sortByAssociatedKeys": _with_list_type_check("sortBy", _sort_by_keys, *_LIST_TYPES),
    "first": _with_list_type_check("first", _first_or_last_getter(0)),
    "last": _with_list_type_check("last", _first_or_last_getter(-1)),
    "sets.contains": _with_list_type_check("sets.contains", _contains_all, *_LIST_TYPES),
    "sets.equivalent": _with_list_type_check("sets.equivalent", _are_equivalent, *_LIST_TYPES),
    "sets.intersects": _with_list_type_check("sets.intersects", _have_common_element, *_LIST_TYPES),
}
