"""Build field validation errors (`Cause`) with the upstream messages.

Paths use the Kubernetes notation, such as `spec.containers[0].image` or `data[key with.dot]`.
"""

from collections.abc import Callable, Collection, Hashable, Iterable, Iterator, Sequence
from typing import Any

import orjson

from kubus.api.errors import Cause

MAX_VALUE_CHARS = 1536  # longer values are truncated in error messages; several fields allow 1,024 characters
ValidationRule = Callable[[Any, str], list[Cause]]  # returns the errors of the value at a path
GO_TYPES = {
    str: "string",
    bool: "bool",
    int: "int64",
    float: "float64",
    list: "[]interface {}",
    dict: "map[string]interface {}",
}


# Go's JSON encoder escapes the characters that are special in HTML and JavaScript.
_JSON_ESCAPES = {ord(char): f"\\u{ord(char):04x}" for char in "<>&\u2028\u2029"}
_STRING_ESCAPES = dict(zip('\a\b\f\n\r\t\v"\\', 'abfnrtv"\\', strict=True))


class Formatted(str):
    """A value that is already formatted for an error message."""


def required(path: str, detail: str = "") -> Cause:
    return Cause("FieldValueRequired", "Required value" + (f": {detail}" if detail else ""), path)


def invalid(path: str, value: Any, detail: str) -> Cause:
    return Cause("FieldValueInvalid", f"Invalid value: {format_value(value)}" + (f": {detail}" if detail else ""), path)


def not_supported(path: str, value: Any, supported: Iterable[str], *, keep_order: bool = False) -> Cause:
    """Return the error for a value that is not one of the supported values."""
    names = ", ".join(map(go_quote, supported if keep_order else sorted(supported)))
    return Cause("FieldValueNotSupported", f"Unsupported value: {format_value(value)}: supported values: {names}", path)


def duplicate(path: str, value: Any, detail: str = "") -> Cause:
    return Cause(
        "FieldValueDuplicate", f"Duplicate value: {format_value(value)}" + (f": {detail}" if detail else ""), path
    )


def internal(path: str, detail: str) -> Cause:
    return Cause("InternalError", f"Internal error: {detail}", path)


def forbidden(path: str, detail: str) -> Cause:
    return Cause("FieldValueForbidden", f"Forbidden: {detail}", path)


def not_found(path: str, value: Any) -> Cause:
    return Cause("FieldValueNotFound", f"Not found: {format_value(value)}", path)


def too_long(path: str, limit_bytes: int) -> Cause:
    detail = f"may not be more than {_count(limit_bytes, 'byte')}" if limit_bytes >= 0 else "value is too long"
    return Cause("FieldValueTooLong", f"Too long: {detail}", path)


def too_many(path: str, actual: int, limit: int) -> Cause:
    detail = f"must have at most {_count(limit, 'item')}" if limit >= 0 else "has too many items"
    return Cause("FieldValueTooMany", f"Too many: {actual}: {detail}", path)


def too_short(path: str, limit: int) -> Cause:
    return Cause("FieldValueTooShort", f"Too short: must be at least {_count(limit, 'character')}", path)


def too_few(path: str, actual: int, limit: int) -> Cause:
    return Cause("FieldValueTooFew", f"Too few: {actual}: must have at least {_count(limit, 'item')}", path)


def _count(number: int, noun: str) -> str:
    return f"{number} {noun}" if number == 1 else f"{number} {noun}s"


def immutable(path: str, value: Any) -> Cause:
    return invalid(path, value, "field is immutable")


def format_value(value: Any) -> str:
    """Format a value for an error message, truncated to MAX_VALUE_CHARS. Use `go_structs` for a struct."""
    if type(value) is Formatted:
        return value
    if type(value) is float:
        return go_format(value)
    return format_truncated(go_quote if isinstance(value, str) else go_json, value)


def go_json(value: Any, option: int = orjson.OPT_SORT_KEYS) -> str:
    """Format a value like Go's JSON encoder."""
    return (value if isinstance(value, bytes) else orjson.dumps(value, option=option)).decode().translate(_JSON_ESCAPES)


def go_quote(text: str) -> str:
    """Format a string like Go's %q verb."""
    if text.isprintable():
        return '"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"'
    return f'"{"".join(map(_escape_character, text))}"'


def _escape_character(char: str) -> str:
    if char in _STRING_ESCAPES:
        return "\\" + _STRING_ESCAPES[char]
    if char.isprintable():
        return char
    code = ord(char)
    return f"\\x{code:02x}" if code < 0x80 else f"\\u{code:04x}" if code <= 0xFFFF else f"\\U{code:08x}"


def format_truncated(form: Callable[[Any], str], value: Any) -> str:
    """Format a value with the function `form`, truncated to MAX_VALUE_CHARS."""
    text = form(truncate_value(value, iter(range(MAX_VALUE_CHARS))))
    return text if len(text) <= MAX_VALUE_CHARS else text[:MAX_VALUE_CHARS] + "..."


def go_format(value: Any) -> str:
    """Format a value like Go's %v verb."""
    if type(value) is dict:
        return f"map[{' '.join(f'{name}:{go_format(value[name])}' for name in sorted(value))}]"
    if type(value) is list:
        return f"[{' '.join(map(go_format, value))}]"
    if type(value) is float:
        return repr(value).removesuffix(".0")
    return "<nil>" if value is None else str(value).lower() if type(value) is bool else str(value)


def go_literal(value: Any) -> str:
    """Format an unstructured value like Go's %#v verb."""
    if type(value) is dict:
        parts = [f"{go_literal(name)}:{go_literal(value[name])}" for name in sorted(value)]
        return f"map[string]interface {{}}{{{', '.join(parts)}}}"
    if type(value) is list:
        return f"[]interface {{}}{{{', '.join(map(go_literal, value))}}}"
    if type(value) is str:
        return orjson.dumps(value).decode()
    return "interface {}(nil)" if value is None else go_format(value)


def truncate_value(value: Any, room: Iterator[int]) -> Any:
    """Shorten a value that an error message quotes, so that many errors about one long list stay small."""
    if type(value) is str:
        return value[: MAX_VALUE_CHARS + 1]
    if type(value) is float and value.is_integer() and abs(value) < 2**53:
        return int(value)  # Go prints no fraction
    if type(value) is list:
        return [truncate_value(one, room) for _, one in zip(room, value, strict=False)]
    if type(value) is dict:
        return {name: truncate_value(one, room) for _, (name, one) in zip(room, value.items(), strict=False)}
    return value


def one_of(path: str, value: Any, supported: Iterable[str], *, keep_order: bool = False) -> list[Cause]:
    """Validate that the value is one of `supported`. The error sorts them, unless `keep_order` is set."""
    return [] if value in supported else [not_supported(path, value, supported, keep_order=keep_order)]


def validate_required_enum(path: str, value: Any, supported: Iterable[str], *, keep_order: bool = False) -> list[Cause]:
    """Validate that the value is set and is one of `supported`."""
    return [required(path)] if value in (None, "") else one_of(path, value, supported, keep_order=keep_order)


def non_negative(path: str, value: int | None) -> list[Cause]:
    if value is not None and value < 0:
        return [invalid(path, value, "must be greater than or equal to 0")]
    return []


def validate_range(path: str, value: int, low: int, high: int) -> list[Cause]:
    if low <= value <= high:
        return []
    return [invalid(path, value, f"must be between {low} and {high}, inclusive")]


def duplicate_indexes(values: Iterable[Hashable]) -> Iterator[int]:
    """Yield the index of each value that duplicates an earlier one."""
    seen: set[Hashable] = set()
    for i, value in enumerate(values):
        if value in seen:
            yield i
        seen.add(value)


def validate_items(path: str, items: Sequence[Any], most: int, check: Callable[[Any, str], list[Cause]]) -> list[Cause]:
    """Validate each list item with `check`. For a list longer than `most`, report only that it is too long."""
    if len(items) > most:
        return [too_many(path, len(items), most)]
    return [cause for i, item in enumerate(items) for cause in check(item, f"{path}[{i}]")]


def validate_unique_items(
    path: str,
    items: Sequence[Any],
    most: int,
    check: Callable[[Any, str], list[Cause]],
    key: Callable[[Any], Any],
    key_path: str = "",
) -> list[Cause]:
    """Validate the length of a list and each of its items, and report duplicate keys at `key_path` in the item."""
    causes = validate_items(path, items, most, check)
    if len(items) > most:
        return causes
    keys = [key(item) for item in items]
    return causes + [duplicate(f"{path}[{i}]{key_path}", keys[i]) for i in duplicate_indexes(keys)]


def validate_union(value: Collection[str], path: str, members: Sequence[str]) -> list[Cause]:
    """Check that an object has exactly one of the fields in `members`."""
    present, listed = [name for name in members if name in value], ", ".join(f"`{name}`" for name in members)
    if not present:
        return [invalid(path, "", f"must specify one of: {listed}")]
    if len(present) > 1:
        return [invalid(path, f"{{{', '.join(present)}}}", f"must specify exactly one of: {listed}")]
    return []


def to_causes(path: str, value: Any, details: Iterable[str]) -> list[Cause]:
    """Convert each message in `details` to a field validation error of type Invalid."""
    return [invalid(path, value, detail) for detail in details] if details else []


def validate_required_name(path: str, value: str | None, check: Callable[[str], Iterable[str]]) -> list[Cause]:
    """Validate that a required name is set and passes the format check `check`, such as `names.dns_label`."""
    return to_causes(path, value, check(value)) if value else [required(path)]


def validate_name(path: str, value: str | None, check: Callable[[str], Iterable[str]]) -> list[Cause]:
    """Validate a name with a format check. A missing name gets the errors of an empty one."""
    return to_causes(path, value or "", check(value or ""))


def rule_from_name_check(check: Callable[[Any], Iterable[str]]) -> ValidationRule:
    """Convert a string check from `names`, such as `dns_label`, to a validation rule that returns field errors."""
    return lambda value, path: to_causes(path, value, check(value))


def enum_rule(*supported: str) -> ValidationRule:
    return lambda value, path: one_of(path, value, supported)


def range_rule(low: int, high: int) -> ValidationRule:
    return lambda value, path: validate_range(path, value, low, high)


def required_fields_rule(*fields: str) -> ValidationRule:
    """Return a validation rule that requires the given fields of an object to be set."""
    return lambda value, path: [required(f"{path}.{one}") for one in fields if not value.get(one)]
