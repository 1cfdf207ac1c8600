"""Value checks for OpenAPI schema keywords: type, bounds, length, pattern, format and enum.

A check takes a value of the right type and its path, and returns a `Cause` or None. Messages match upstream OpenAPI
validation, for example "spec.replicas in body should be less than or equal to 10".
"""

from collections.abc import Callable
from typing import Any

from kubus.actors.apiserver.customresources.schema import formats
from kubus.actors.apiserver.resources.validation import field
from kubus.api import features
from kubus.api.errors import Cause
from kubus.api.patterns import compile_pattern

ValueCheck = Callable[[Any, str], Cause | None]
CheckFactory = Callable[[dict[str, Any]], ValueCheck]

_SCALARS = (str, int, float, bool)
_STRING_KEYWORDS = ("maxLength", "minLength", "pattern")  # Kubernetes reports only the first of these that fails
_TYPE_NAMES = {str: "string", bool: "boolean", int: "integer", float: "number", dict: "object", list: "array"}
_VALUE_FORMATS = {bool: "", dict: "", int: "int64", float: "float64"}
_INTEGER_RANGES = {"int32": (-(2**31), 2**31 - 1), "int64": (-(2**63), 2**63 - 1)}
_CONSTRAINT_NAMES = {"multipleOf": "MultipleOf", "minimum": "Minimum boundary", "maximum": "Maximum boundary"}
_MIN_HUGE_CONSTRAINT = 2**63 - 512  # constraints are floats in Kubernetes, and this one rounds to 2**63
_MAX_FLOAT32 = 3.4028234663852886e38


def type_name(value: Any) -> str:
    """Return the JSON type name of a value for error messages."""
    return _TYPE_NAMES.get(type(value), "null")


class IntOrStringCause(Cause):
    """A value of `x-kubernetes-int-or-string` has another type."""


def wrong_type_cause(value: Any, wanted: str, path: str, format_name: str = "") -> Cause:
    """Return a type error. For a schema with a known format, Kubernetes names formats instead of types."""
    found = type_name(value)
    if type(value) in _VALUE_FORMATS and format_name and formats.is_recognized(format_name, wanted):
        wanted, found = format_name, _VALUE_FORMATS[type(value)]
    message = f'Invalid value: "{found}": {path} in body must be of type {wanted}: "{found}"'
    kind = IntOrStringCause if wanted == "integer,string" else Cause
    return kind("FieldValueTypeInvalid", message, path or "<nil>")


def shown_value(value: Any) -> Any:
    """Return a part of a custom object for an error message. Earlier versions print Go syntax instead of JSON."""
    if type(value) in _SCALARS or features.enabled("CustomResourceErrorsShowJson"):
        return value
    return "null" if value is None else field.Formatted(field.format_truncated(field.go_literal, value))


def invalid_value_cause(value: Any, path: str, detail: str) -> Cause:
    return field.invalid(path or "<nil>", value, f"{path} in body {detail}")


def compile_value_checks(schema: dict[str, Any]) -> tuple[ValueCheck, ...]:
    """Return the checks for the keywords of a schema, excluding nested schemas."""
    if _CHECK_FACTORIES.keys().isdisjoint(schema):
        return ()
    checks = {keyword: make(schema) for keyword, make in _CHECK_FACTORIES.items() if schema.get(keyword) is not None}
    of_strings = [keyword for keyword in _STRING_KEYWORDS if keyword in checks]
    if len(of_strings) > 1:
        checks[of_strings[0]] = _first_failure([checks[keyword] for keyword in of_strings])
    return tuple(check for keyword, check in checks.items() if keyword not in of_strings[1:])


def _first_failure(checks: list[ValueCheck]) -> ValueCheck:
    def check_in_order(value: Any, path: str) -> Cause | None:
        for check in checks:
            if (cause := check(value, path)) is not None:
                return cause
        return None

    return check_in_order


def _format_number(value: float) -> str:
    return str(int(value)) if float(value).is_integer() else repr(float(value))


def _compile_maximum(schema: dict[str, Any]) -> ValueCheck:
    limit, exclusive = schema["maximum"], bool(schema.get("exclusiveMaximum"))
    detail = f"should be less than {'' if exclusive else 'or equal to '}{_format_number(limit)}"

    def check_maximum(value: Any, path: str) -> Cause | None:
        if type(value) not in (int, float) or (value < limit if exclusive else value <= limit):
            return None
        return invalid_value_cause(value, path, detail)

    return check_maximum


def _compile_minimum(schema: dict[str, Any]) -> ValueCheck:
    limit, exclusive = schema["minimum"], bool(schema.get("exclusiveMinimum"))
    detail = f"should be greater than {'' if exclusive else 'or equal to '}{_format_number(limit)}"

    def check_minimum(value: Any, path: str) -> Cause | None:
        if type(value) not in (int, float) or (value > limit if exclusive else value >= limit):
            return None
        return invalid_value_cause(value, path, detail)

    return check_minimum


def _is_approximately_integer(number: float) -> bool:
    return abs(number) < 2**53 and abs(number - round(number)) < 1e-9


def _compile_multiple_of(schema: dict[str, Any]) -> ValueCheck:
    factor = schema["multipleOf"]

    def check_multiple_of(value: Any, path: str) -> Cause | None:
        if type(value) not in (int, float):
            return None
        if factor <= 0:
            return field.invalid(path, factor, f"factor MultipleOf declared for {path} must be positive: {factor}")
        if value % factor == 0 if type(value) is type(factor) is int else _is_approximately_integer(value / factor):
            return None
        return invalid_value_cause(value, path, f"should be a multiple of {_format_number(factor)}")

    return check_multiple_of


def _with_truncation(keyword: str, make: CheckFactory) -> CheckFactory:
    """Also check an integer against the truncated constraint, as Kubernetes does.

    There, `multipleOf: 0.5` rejects 2, which is how Go clients send 2.0. A test must not pass with such an object.
    On x86-64, a constraint beyond 64 bits becomes the lowest integer. Later versions reject every number if the type is
    `integer` and the constraint is fractional or does not fit the format.
    """

    def compile_check(schema: dict[str, Any]) -> ValueCheck:
        exact, limit, name = make(schema), schema[keyword], schema.get("format", "")
        is_integer = schema.get("type") == "integer"
        low, high = _INTEGER_RANGES["int32" if is_integer and name == "int32" else "int64"]
        is_huge = abs(limit) >= _MIN_HUGE_CONSTRAINT
        whole = _INTEGER_RANGES["int64"][0] if is_huge else int(limit)
        if whole == limit and low <= whole <= high and not is_huge:
            return exact
        truncated = make({**schema, keyword: whole})
        kind = f"with format {name}" if name in _INTEGER_RANGES else "(default format)"
        detail = f"{_CONSTRAINT_NAMES[keyword]} value must be of type integer {kind}"

        def check_unrepresentable(value: Any, path: str) -> Cause | None:
            if is_integer and type(value) in (int, float) and features.enabled("CustomResourceIntegerRanges"):
                return field.invalid("<nil>", "", f"{detail} in {path}")
            return (truncated(value, path) if type(value) is int else None) or exact(value, path)

        return check_unrepresentable

    return compile_check


def _compile_max_length(schema: dict[str, Any]) -> ValueCheck:
    limit = schema["maxLength"]

    def check_max_length(value: Any, path: str) -> Cause | None:
        return field.too_long(path, limit) if type(value) is str and len(value) > limit else None

    return check_max_length


def _compile_min_length(schema: dict[str, Any]) -> ValueCheck:
    limit = schema["minLength"]

    def check_min_length(value: Any, path: str) -> Cause | None:
        if type(value) is not str or len(value) >= limit:
            return None
        if features.enabled("CustomResourceTooFewErrors"):
            return field.too_short(path, limit)
        return invalid_value_cause(value, path, f"should be at least {limit} chars long")

    return check_min_length


def _compile_pattern_check(schema: dict[str, Any]) -> ValueCheck:
    text = schema["pattern"]
    search = compile_pattern(text).search

    def check_pattern(value: Any, path: str) -> Cause | None:
        if type(value) is not str or search(value.encode()):  # for a str, RE2 would also convert the offsets
            return None
        return invalid_value_cause(value, path, f"should match '{text}'")

    return check_pattern


def _compile_format(schema: dict[str, Any]) -> ValueCheck:
    name = schema["format"]
    if name in _INTEGER_RANGES:
        low, high = _INTEGER_RANGES[name]

        def check_range(value: Any, path: str) -> Cause | None:
            if type(value) is not int or low <= value <= high or not features.enabled("CustomResourceIntegerRanges"):
                return None
            return invalid_value_cause(value, path, f"must be of type integer with format {name}")

        return check_range
    if name == "float":
        return _check_float_range
    if name not in formats.KNOWN_FORMATS:
        return lambda value, path: None

    def check_format(value: Any, path: str) -> Cause | None:
        if type(value) is not str or formats.has_format(value, name):
            return None
        quoted = field.format_value(value)
        message = f"Invalid value: {quoted}: {path} in body must be of type {name}: {quoted}"
        return Cause("FieldValueTypeInvalid", message, path)

    return check_format


def _compile_enum(schema: dict[str, Any]) -> ValueCheck:
    allowed = schema["enum"]
    texts = [one if type(one) is str else field.format_value(one) for one in allowed]
    exact = {(type(one) is bool, one) for one in allowed if type(one) in _SCALARS}

    def check_enum(value: Any, path: str) -> Cause | None:
        if type(value) in _SCALARS:
            if (type(value) is bool, value) in exact:
                return None
        elif value is not None and value in allowed:  # in Kubernetes, null matches no enum
            return None
        return field.not_supported(path, shown_value(value), texts, keep_order=True)

    return check_enum


def _compile_max_count(limit: int, kind: type[list] | type[dict]) -> ValueCheck:
    def check_max_count(value: Any, path: str) -> Cause | None:
        return field.too_many(path, len(value), limit) if type(value) is kind and len(value) > limit else None

    return check_max_count


def _compile_min_count(limit: int, kind: type[list] | type[dict], noun: str) -> ValueCheck:
    def check_min_count(value: Any, path: str) -> Cause | None:
        if type(value) is not kind or len(value) >= limit:
            return None
        if features.enabled("CustomResourceTooFewErrors"):
            return field.too_few(path, len(value), limit)
        return invalid_value_cause(len(value), path, f"should have at least {limit} {noun}")

    return check_min_count


_CHECK_FACTORIES: dict[str, CheckFactory] = {
    "multipleOf": _with_truncation("multipleOf", _compile_multiple_of),
    "minimum": _with_truncation("minimum", _compile_minimum),
    "maximum": _with_truncation("maximum", _compile_maximum),
    "maxLength": _compile_max_length,
    "minLength": _compile_min_length,
    "pattern": _compile_pattern_check,
    "format": _compile_format,
    "maxItems": lambda schema: _compile_max_count(schema["maxItems"], list),
    "minItems": lambda schema: _compile_min_count(schema["minItems"], list, "items"),
    "enum": _compile_enum,
    "maxProperties": lambda schema: _compile_max_count(schema["maxProperties"], dict),
    "minProperties": lambda schema: _compile_min_count(schema["minProperties"], dict, "properties"),
}


def _check_float_range(value: Any, path: str) -> Cause | None:
    if type(value) in (int, float) and abs(value) > _MAX_FLOAT32 and features.enabled("CustomResourceFloatRange"):
        return invalid_value_cause(value, path, "must be of type number with format float")
    return None
