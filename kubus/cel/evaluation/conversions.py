"""CEL type conversions such as `int('7')`, `string(1.5)` and `timestamp('2026-01-02T03:04:05Z')`.

They follow cel-go where Go and Python differ. For example, `string(1000000.0)` is `1e+06` and `bool('t')` is true.
"""

import math
import re
from collections.abc import Callable
from decimal import Decimal
from typing import Any

from google.protobuf.duration_pb2 import Duration
from google.protobuf.timestamp_pb2 import Timestamp

from kubus.cel import opaque
from kubus.cel.errors import EvaluationError, no_such_overload
from kubus.cel.library import times
from kubus.cel.values import TypeOf, Uint, type_of

LARGEST, SMALLEST, LARGEST_UINT = 2**63 - 1, -(2**63), 2**64 - 1
_SCIENTIFIC_NOTATION_EXPONENT = 6  # Go's %g writes 1000000 as 1e+06

_match_integer = re.compile(r"[+-]?[0-9]+").fullmatch
_match_unsigned = re.compile(r"[0-9]+").fullmatch
_match_double = re.compile(
    r"[+-]?(?:inf|infinity|nan|(?:[0-9]+(?:\.[0-9]*)?|\.[0-9]+)(?:e[+-]?[0-9]+)?)", re.IGNORECASE
).fullmatch
_TRUE_STRINGS = frozenset({"1", "t", "T", "true", "TRUE", "True"})
_FALSE_STRINGS = frozenset({"0", "f", "F", "false", "FALSE", "False"})


def _conversion_error(value: Any, wanted: str) -> EvaluationError:
    return EvaluationError(f"type conversion error from '{type_of(value).name}' to '{wanted}'")


def to_int(value: Any) -> int:
    kind = type(value)
    if kind is int:
        return value
    if kind is Uint:
        return _check_range(int(value), SMALLEST, LARGEST, "integer overflow")
    if kind is float:
        if not SMALLEST < value < 2**63:  # also rejects both bounds and NaN
            raise EvaluationError("integer overflow")
        return int(value)
    if kind is str:
        if _match_integer(value) and SMALLEST <= int(value) <= LARGEST:
            return int(value)
        raise _conversion_error(value, "int")
    if kind is Timestamp:
        return value.seconds
    if kind is Duration:
        return times.nanos_of(value)
    raise no_such_overload("int", value)


def to_uint(value: Any) -> Uint:
    kind = type(value)
    if kind is Uint:
        return value
    if kind is int:
        return Uint(_check_range(value, 0, LARGEST_UINT, "unsigned integer overflow"))
    if kind is float:
        if not 0 <= value < 2**64:
            raise EvaluationError("unsigned integer overflow")
        return Uint(int(value))
    if kind is str:
        if _match_unsigned(value) and int(value) <= LARGEST_UINT:
            return Uint(int(value))
        raise _conversion_error(value, "uint")
    raise no_such_overload("uint", value)


def _check_range(value: int, least: int, most: int, message: str) -> int:
    if not least <= value <= most:
        raise EvaluationError(message)
    return value


def to_double(value: Any) -> float:
    kind = type(value)
    if kind is float:
        return value
    if kind is int or kind is Uint:
        return float(value)
    if kind is str:
        if _match_double(value):
            made = float(value)
            if not math.isinf(made) or "i" in value.lower():  # reject finite literals that overflow
                return made
        raise _conversion_error(value, "double")
    raise no_such_overload("double", value)


def to_bool(value: Any) -> bool:
    if type(value) is bool:
        return value
    if type(value) is not str:
        raise no_such_overload("bool", value)
    if value in _TRUE_STRINGS:
        return True
    if value in _FALSE_STRINGS:
        return False
    raise _conversion_error(value, "bool")


def to_bytes(value: Any) -> bytes:
    if type(value) is bytes:
        return value
    if type(value) is not str:
        raise no_such_overload("bytes", value)
    return value.encode()


def _decode_utf8(value: bytes) -> str:
    try:
        return value.decode()
    except UnicodeDecodeError as error:
        raise EvaluationError("invalid UTF-8 in bytes, cannot convert to string") from error


def text_of_double(value: float) -> str:
    """Format a float like Go's %g: the shortest exact digits, with an exponent for very large or small values."""
    if math.isnan(value):
        return "NaN"
    if math.isinf(value):
        return "+Inf" if value > 0 else "-Inf"
    sign, digits, shift = Decimal(repr(value)).normalize().as_tuple()
    assert isinstance(shift, int), "infinity and NaN must be handled earlier"
    exponent = len(digits) + shift - 1
    if value == 0 or -4 <= exponent < _SCIENTIFIC_NOTATION_EXPONENT:
        return plain_text_of_double(value)
    text = "".join(map(str, digits))
    point = "." if len(text) > 1 else ""
    return f"{'-' if sign else ''}{text[0]}{point}{text[1:]}e{exponent:+03d}"


def plain_text_of_double(value: float) -> str:
    """Format a float with the shortest digits that round-trip, without an exponent."""
    text = format(Decimal(repr(value)), "f")
    return text.removesuffix(".0")


_STRING_CONVERTERS: dict[type, Callable[[Any], str]] = {
    str: lambda value: value,
    int: str,
    Uint: lambda value: str(int(value)),
    float: text_of_double,
    bool: lambda value: "true" if value else "false",
    bytes: _decode_utf8,
    Timestamp: times.text_of_timestamp,
    Duration: lambda value: plain_text_of_double(times.seconds_of(value)) + "s",
    TypeOf: lambda value: value.name,
}


def to_string(value: Any) -> str:
    made = _STRING_CONVERTERS.get(type(value))
    if made is not None:
        return made(value)
    if getattr(type(value), "DESCRIPTOR", None) is not None and type(value).DESCRIPTOR.name in ("IP", "CIDR"):
        return opaque.text_of(value)
    raise no_such_overload("string", value)


def to_timestamp(value: Any) -> Any:
    if type(value) is Timestamp:
        return value
    if type(value) is int:
        return times.timestamp_of(value, 0)
    if type(value) is not str:
        raise no_such_overload("timestamp", value)
    made = times.parsed_timestamp(value)
    if made is None:
        raise _conversion_error(value, "google.protobuf.Timestamp")
    return made


def to_duration(value: Any) -> Any:
    if type(value) is Duration:
        return value
    if type(value) is int:
        return times.duration_of(value)
    if type(value) is not str:
        raise no_such_overload("duration", value)
    made = times.parsed_duration(value)
    if made is None:
        raise _conversion_error(value, "google.protobuf.Duration")
    return made


CONVERSIONS: dict[str, Callable[[Any], Any]] = {
    "int": to_int,
    "uint": to_uint,
    "double": to_double,
    "bool": to_bool,
    "bytes": to_bytes,
    "string": to_string,
    "timestamp": to_timestamp,
    "duration": to_duration,
}
