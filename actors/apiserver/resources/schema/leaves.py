"""Check and normalize the scalar types of Kubernetes objects.

`fits(value)` is the fast path and returns whether a value is valid and already in stored form. `conform(value)` returns
the stored form, such as a canonical quantity or a time in UTC. It raises `ScalarTypeError` with the message of Go's
JSON decoder.
"""

import binascii
import re
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Any

from kubus.actors.apiserver.resources.schema import quantities

INT32_RANGE = range(-(2**31), 2**31)
INT64_RANGE = range(-(2**63), 2**63)

_GO_JSON_TYPE_NAMES: dict[type, str] = {
    str: "string",
    int: "number",
    float: "number",
    bool: "bool",
    list: "array",
    dict: "object",
}
_match_time = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ").fullmatch
_match_microtime = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{6}Z").fullmatch
_RFC3339 = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)").fullmatch
_TIME_LAYOUT, _MICROTIME_LAYOUT = "2006-01-02T15:04:05Z07:00", "2006-01-02T15:04:05.000000Z07:00"
_LAYOUT_ELEMENT_PATTERNS = {"2006": r"\d{4}", ".000000": r"\.\d{6}", "Z07:00": r"Z|[+-]\d\d:\d\d"}
_ZERO_TIME = datetime.min.replace(tzinfo=UTC)  # Go serializes it as null


class ScalarTypeError(ValueError):
    """A value has the wrong type. `message_for_field` completes the message with the field name."""

    def __init__(self, message: str, go_type: str = "", value_type: type = object) -> None:
        super().__init__(message)
        self.message = message
        self.go_type = go_type
        self.value_type = value_type

    def message_for_field(self, field: str) -> str:
        """Return the full Go error message. `field` is `Struct.path`, or only a type name for the whole object."""
        if not self.go_type:
            return self.message
        from kubus.actors.apiserver.resources.schema import string_types  # only errors need it

        go_type = self.go_type
        if go_type in ("string", "[]string"):
            go_type = go_type.replace("string", string_types.go_string_type(field))
        where = f"Go struct field {field}" if "." in field else "Go value"
        return f"json: cannot unmarshal {self.message} into {where} of type {go_type}"


def scalar_type_error(value: Any, go_type: str) -> ScalarTypeError:
    """Return the error for a value that cannot be decoded into the Go type `go_type`."""
    kind = _GO_JSON_TYPE_NAMES.get(type(value), "null")
    if kind == "number" and go_type not in ("string", "bool") and not go_type.startswith(("[", "map", "v")):
        return ScalarTypeError(f"number {value}", go_type, type(value))
    return ScalarTypeError(kind, go_type, type(value))


class ScalarType:
    """A scalar type of an API field. `zero` is the value that Go stores for a null item of a list or map."""

    __slots__ = ("conform", "exact", "fits", "name", "zero")

    def __init__(
        self,
        name: str,
        zero: Any,
        fits: Callable[[Any], bool],
        conform: Callable[[Any], Any],
        exact: type | None = None,
    ) -> None:
        self.name = name
        self.zero = zero
        self.fits = fits
        self.conform = conform
        self.exact = exact  # set if every value of this Python type is valid


def _make_type_check(kind: type, go_type: str) -> Callable[[Any], Any]:
    def require_type(value: Any) -> Any:
        if type(value) is not kind:
            raise scalar_type_error(value, go_type)
        return value

    return require_type


def _make_integer_checks(bounds: range, go_type: str) -> tuple[Callable[[Any], bool], Callable[[Any], Any]]:
    low, high = bounds.start, bounds.stop

    def is_in_range(value: Any) -> bool:
        return type(value) is int and low <= value < high

    def require_in_range(value: Any) -> Any:
        if not is_in_range(value):
            raise scalar_type_error(value, go_type)
        return value

    return is_in_range, require_in_range


def _is_double(value: Any) -> bool:
    return type(value) is float or type(value) is int


def _normalize_double(value: Any) -> Any:
    if not _is_double(value):
        raise scalar_type_error(value, "float64")
    return value


def _is_int_or_string(value: Any) -> bool:
    return type(value) is str or (type(value) is int and value in INT32_RANGE)


def _normalize_int_or_string(value: Any) -> Any:
    if not _is_int_or_string(value):
        raise scalar_type_error(value, "int32")
    return value


def _is_canonical_base64(value: Any) -> bool:
    if type(value) is not str:
        return False
    try:
        binascii.a2b_base64(value, strict_mode=True)
    except ValueError:
        return False
    return len(value) % 4 == 0


def _normalize_base64(value: Any) -> str:
    if type(value) is list and all(type(byte) is int and 0 <= byte <= 255 for byte in value):  # Go accepts both forms
        return binascii.b2a_base64(bytes(value), newline=False).decode()
    if type(value) is not str:
        raise scalar_type_error(value, "[]uint8")
    joined = value.replace("\n", "").replace("\r", "")
    if not _is_canonical_base64(joined):
        raise ScalarTypeError(f"illegal base64 data at input byte {_first_invalid_base64_offset(joined)}")
    return joined


def _first_invalid_base64_offset(text: str) -> int:
    found = re.search(r"[^A-Za-z0-9+/=]|=(?!=?$)", text)
    return found.start() if found else len(text) - len(text) % 4


def _is_canonical_quantity(value: Any) -> bool:
    try:
        return type(value) is str and quantities.canonicalize(value) == value
    except quantities.BadQuantity:
        return False


def _normalize_quantity(value: Any) -> str:
    try:
        return quantities.canonicalize(str(value) if type(value) in (str, int, float) else "")
    except quantities.BadQuantity as error:
        raise ScalarTypeError(str(error)) from error


def _time_syntax_error(text: str, layout: str) -> ScalarTypeError:
    """Return the error that names the first element of a Go time layout that a text does not match."""
    rest = text
    for element in re.findall(r"Z07:00|\.?\d+|.", layout):
        pattern = _LAYOUT_ELEMENT_PATTERNS.get(element, r"\d\d" if element.isdigit() else element)
        if element == "05" and layout == _TIME_LAYOUT:
            pattern += r"(\.\d+)?"
        if (parsed := re.match(pattern, rest)) is None:
            return ScalarTypeError(f'parsing time "{text}" as "{layout}": cannot parse "{rest}" as "{element}"')
        rest = rest[parsed.end() :]
    return ScalarTypeError(f'parsing time "{text}": extra text: "{rest}"')


def parse_time(value: Any, layout: str = _TIME_LAYOUT) -> datetime:
    """Parse an RFC 3339 timestamp and convert it to UTC. Raises ScalarTypeError."""
    if type(value) is not str:
        raise scalar_type_error(value, "string")
    if not _RFC3339(value):
        raise _time_syntax_error(value, layout)
    try:
        return datetime.fromisoformat(value).astimezone(UTC)
    except (ValueError, OverflowError) as error:
        raise ScalarTypeError(f'parsing time "{value}": out of range') from error


def _is_valid_timestamp(value: str) -> bool:
    try:
        return datetime.fromisoformat(value) != _ZERO_TIME
    except ValueError:
        return False


def _is_canonical_time(value: Any) -> bool:
    return type(value) is str and _match_time(value) is not None and _is_valid_timestamp(value)


def _normalize_time(value: Any) -> str | None:
    moment = parse_time(value).replace(microsecond=0)
    return None if moment == _ZERO_TIME else moment.replace(tzinfo=None).isoformat() + "Z"


def _is_canonical_microtime(value: Any) -> bool:
    return type(value) is str and _match_microtime(value) is not None and _is_valid_timestamp(value)


def _normalize_microtime(value: Any) -> str | None:
    moment = parse_time(value, _MICROTIME_LAYOUT)
    if not re.search(r"\.\d{6}\D", value):
        raise _time_syntax_error(value, _MICROTIME_LAYOUT)
    return None if moment == _ZERO_TIME else moment.replace(tzinfo=None).isoformat(timespec="microseconds") + "Z"


_is_int32, _normalize_int32 = _make_integer_checks(INT32_RANGE, "int32")
_is_int64, _normalize_int64 = _make_integer_checks(INT64_RANGE, "int64")

SCALAR_TYPES: dict[str, ScalarType] = {
    leaf.name: leaf
    for leaf in (
        ScalarType("string", "", lambda v: type(v) is str, _make_type_check(str, "string"), str),
        ScalarType("bool", False, lambda v: type(v) is bool, _make_type_check(bool, "bool"), bool),
        ScalarType("int32", 0, _is_int32, _normalize_int32),
        ScalarType("int64", 0, _is_int64, _normalize_int64),
        ScalarType("double", 0, _is_double, _normalize_double),
        ScalarType("intstr", 0, _is_int_or_string, _normalize_int_or_string),
        ScalarType("bytes", "", _is_canonical_base64, _normalize_base64),
        ScalarType("quantity", "0", _is_canonical_quantity, _normalize_quantity),
        ScalarType("time", None, _is_canonical_time, _normalize_time),
        ScalarType("microtime", None, _is_canonical_microtime, _normalize_microtime),
        ScalarType("any", None, lambda v: True, lambda v: v),
    )
}
