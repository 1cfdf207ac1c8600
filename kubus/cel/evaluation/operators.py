"""The CEL operators and the most common functions, implemented on Python values.

Integers have 64 bits, and overflow is an error.
"""

import math
import string
from collections.abc import Callable, Mapping
from typing import Any

from google.protobuf.duration_pb2 import Duration
from google.protobuf.timestamp_pb2 import Timestamp

from kubus.api.patterns import BadPattern, compile_pattern
from kubus.cel.errors import EvaluationError, no_such_overload
from kubus.cel.evaluation.conversions import LARGEST, LARGEST_UINT, SMALLEST
from kubus.cel.library.times import NANOS, duration_of, nanos_of, offset_of, timestamp_of
from kubus.cel.values import MISSING, NONE, Optional, Uint, are_equal, concatenate_lists, contains, type_of

Function = Callable[..., Any]

_NUMERIC_TYPES = frozenset({int, float, Uint})


def _check_overflow(value: int, like: Any) -> int:
    if type(like) is Uint:
        if not 0 <= value <= LARGEST_UINT:
            raise EvaluationError("unsigned integer overflow")
        return Uint(value)
    if not SMALLEST <= value <= LARGEST:
        raise EvaluationError("integer overflow")
    return value


def _are_same_int_type(one: Any, other: Any) -> bool:
    return type(one) is type(other) and (type(one) is int or type(one) is Uint)


def _timestamp_or_duration(one: Any, other: Any, nanos: int) -> Any:
    """Convert the result of time arithmetic to a Timestamp if either operand is one, and otherwise to a Duration."""
    if Timestamp in (type(one), type(other)):
        return timestamp_of(*divmod(nanos, NANOS), offset_of(one) or offset_of(other))
    return duration_of(nanos)


def add(one: Any, other: Any) -> Any:
    kind = type(one)
    if _are_same_int_type(one, other):
        return _check_overflow(int(one) + int(other), one)
    if kind is type(other) and kind in (float, str, bytes):
        return one + other
    if isinstance(one, list) and isinstance(other, list):
        return concatenate_lists(one, other)
    times = {kind, type(other)}
    if times == {Timestamp, Duration} or times == {Duration}:
        return _timestamp_or_duration(one, other, nanos_of(one) + nanos_of(other))
    raise no_such_overload("_+_", one, other)


def subtract(one: Any, other: Any) -> Any:
    if _are_same_int_type(one, other):
        return _check_overflow(int(one) - int(other), one)
    kinds = type(one), type(other)
    if kinds == (float, float):
        return one - other
    if kinds == (Timestamp, Duration):
        return _timestamp_or_duration(one, other, nanos_of(one) - nanos_of(other))
    if kinds in ((Timestamp, Timestamp), (Duration, Duration)):
        return duration_of(nanos_of(one) - nanos_of(other))
    raise no_such_overload("_-_", one, other)


def multiply(one: Any, other: Any) -> Any:
    if _are_same_int_type(one, other):
        return _check_overflow(int(one) * int(other), one)
    if type(one) is float and type(other) is float:
        return one * other
    raise no_such_overload("_*_", one, other)


def divide(one: Any, other: Any) -> Any:
    if _are_same_int_type(one, other):
        if other == 0:
            raise EvaluationError("division by zero")
        found = abs(int(one)) // abs(int(other))
        return _check_overflow(found if (one < 0) == (other < 0) else -found, one)
    if type(one) is float and type(other) is float:
        if other == 0:
            return math.nan if one == 0 or math.isnan(one) else math.copysign(math.inf, one) * math.copysign(1, other)
        return one / other
    raise no_such_overload("_/_", one, other)


def modulo(one: Any, other: Any) -> Any:
    if not _are_same_int_type(one, other):
        raise no_such_overload("_%_", one, other)
    if other == 0:
        raise EvaluationError("modulus by zero")
    found = abs(int(one)) % abs(int(other))
    return _check_overflow(found if one >= 0 else -found, one)


def negate(value: Any) -> Any:
    if type(value) is int:
        return _check_overflow(-value, value)
    if type(value) is float:
        return -value
    raise no_such_overload("-_", value)


def not_(value: Any) -> bool:
    if type(value) is not bool:
        raise no_such_overload("!_", value)
    return not value


def _comparison_operator(name: str, of: Callable[[Any, Any], bool]) -> Function:
    def compare(one: Any, other: Any) -> bool:
        kind, kind_of_other = type(one), type(other)
        if kind in _NUMERIC_TYPES and kind_of_other in _NUMERIC_TYPES:
            if kind is not kind_of_other and float in (kind, kind_of_other):
                return of(float(one), float(other))
            return of(one, other)
        if kind is kind_of_other:
            if kind in (str, bytes, bool):
                return of(one, other)
            if kind in (Timestamp, Duration):
                return of(nanos_of(one), nanos_of(other))
        raise no_such_overload(name, one, other)

    return compare


def in_(wanted: Any, within: Any) -> bool:
    if isinstance(within, list):
        return contains(within, wanted)
    if isinstance(within, dict):
        return (
            _is_valid_map_key(wanted)
            and wanted in within
            and (type(wanted) is not bool or _has_bool_key(within, wanted))
        )
    raise no_such_overload("@in", wanted, within)


def _is_valid_map_key(value: Any) -> bool:
    return type(value) in (str, int, bool, Uint, float)


def _has_bool_key(within: dict[Any, Any], wanted: bool) -> bool:
    return any(key is wanted for key in within)


def size(value: Any) -> int:
    if isinstance(value, str | bytes | list | dict):
        return len(value)
    raise no_such_overload("size", value)


def _string_predicate(name: str, of: Callable[[str, str], bool]) -> Function:
    def check_strings(one: Any, other: Any) -> bool:
        if type(one) is str and type(other) is str:
            return of(one, other)
        raise no_such_overload(name, one, other)

    return check_strings


def _matches_regex(text: str, pattern: str) -> bool:
    try:
        return compile_pattern(pattern).search(text) is not None
    except BadPattern as error:
        raise EvaluationError(str(error)) from error


def _split_string(text: Any, separator: Any) -> list[str]:
    if type(text) is not str or type(separator) is not str:
        raise no_such_overload("split", text, separator)
    return text.split(separator) if separator else list(text)


def _join_strings(items: Any, separator: Any = "") -> str:
    if not isinstance(items, list) or type(separator) is not str or any(type(item) is not str for item in items):
        raise no_such_overload("join", items, separator)
    return separator.join(items)


_ASCII_LOWER_TABLE = str.maketrans(string.ascii_uppercase, string.ascii_lowercase)
_ASCII_UPPER_TABLE = str.maketrans(string.ascii_lowercase, string.ascii_uppercase)


def _case_converter(name: str, table: dict[int, int]) -> Function:
    def convert_case(text: Any) -> str:
        if type(text) is not str:
            raise no_such_overload(name, text)
        return text.translate(table)

    return convert_case


def _optional_of_non_zero_value(value: Any) -> Optional:
    is_zero = value is None or (isinstance(value, bool | int | float | str | bytes | list | dict) and not value)
    return NONE if is_zero else Optional(value)


def _optional_value(option: Any) -> Any:
    if type(option) is not Optional:
        raise no_such_overload("value", option)
    if option.value is MISSING:
        raise EvaluationError("optional.none() dereference")
    return option.value


def _has_value(option: Any) -> bool:
    if type(option) is not Optional:
        raise no_such_overload("hasValue", option)
    return option.value is not MISSING


def _present_values(options: Any) -> list[Any]:
    if not isinstance(options, list):
        raise no_such_overload("optional.unwrap", options)
    return [option.value for option in options if _has_value(option)]


NATIVE: Mapping[tuple[str, int], Function] = {
    ("_==_", 2): are_equal,
    ("_!=_", 2): lambda one, other: not are_equal(one, other),
    ("_<_", 2): _comparison_operator("_<_", lambda a, b: a < b),
    ("_<=_", 2): _comparison_operator("_<=_", lambda a, b: a <= b),
    ("_>_", 2): _comparison_operator("_>_", lambda a, b: a > b),
    ("_>=_", 2): _comparison_operator("_>=_", lambda a, b: a >= b),
    ("_+_", 2): add,
    ("_-_", 2): subtract,
    ("_*_", 2): multiply,
    ("_/_", 2): divide,
    ("_%_", 2): modulo,
    ("-_", 1): negate,
    ("!_", 1): not_,
    ("@in", 2): in_,
    ("size", 1): size,
    ("startsWith", 2): _string_predicate("startsWith", str.startswith),
    ("endsWith", 2): _string_predicate("endsWith", str.endswith),
    ("contains", 2): _string_predicate("contains", str.__contains__),
    ("matches", 2): _string_predicate("matches", _matches_regex),
    ("type", 1): type_of,
    ("dyn", 1): lambda value: value,
    ("split", 2): _split_string,
    ("join", 1): _join_strings,
    ("join", 2): _join_strings,
    ("lowerAscii", 1): _case_converter("lowerAscii", _ASCII_LOWER_TABLE),
    ("upperAscii", 1): _case_converter("upperAscii", _ASCII_UPPER_TABLE),
    ("optional.of", 1): Optional,
    ("optional.none", 0): lambda: NONE,
    ("optional.ofNonZeroValue", 1): _optional_of_non_zero_value,
    ("optional.unwrap", 1): _present_values,
    ("unwrapOpt", 1): _present_values,
    ("value", 1): _optional_value,
    ("hasValue", 1): _has_value,
}
