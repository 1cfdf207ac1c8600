"""Build field validation errors (`Cause`) with the upstream messages.

Paths use the Kubernetes notation, such as `spec.containers[0].image` or `data[key with.dot]`.
"""

from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from typing import Any

import orjson

from kubus.api.errors import Cause

MAX_VALUE_CHARS = 1024  # longer values are truncated in error messages
ValidationRule = Callable[[Any, str], list[Cause]]  # returns the errors of the value at a path
GO_TYPES = {
    str: "string",
    bool: "bool",
    int: "int64",
    float: "float64",
    list: "[]interface {}",
    dict: "map[string]interface {}",
}


def required(path: str, detail: str = "") -> Cause:
    return Cause("FieldValueRequired", "Required value" + (f": {detail}" if detail else ""), path)


def invalid(path: str, value: Any, detail: str) -> Cause:
    return Cause("FieldValueInvalid", f"Invalid value: {format_value(value)}: {detail}", path)


def not_supported(path: str, value: Any, supported: Iterable[str], *, keep_order: bool = False) -> Cause:
    """Return the error for a value that is not one of the supported values."""
    names = ", ".join(f'"{name}"' for name in (supported if keep_order else sorted(supported)))
    return Cause("FieldValueNotSupported", f"Unsupported value: {format_value(value)}: supported values: {names}", path)


def duplicate(path: str, value: Any) -> Cause:
    return Cause("FieldValueDuplicate", f"Duplicate value: {format_value(value)}", path)


def forbidden(path: str, detail: str) -> Cause:
    return Cause("FieldValueForbidden", f"Forbidden: {detail}", path)


def not_found(path: str, value: Any) -> Cause:
    return Cause("FieldValueNotFound", f"Not found: {format_value(value)}", path)


def too_long(path: str, limit_bytes: int) -> Cause:
    return Cause("FieldValueTooLong", f"Too long: may not be more than {_count(limit_bytes, 'byte')}", path)


def too_many(path: str, actual: int, limit: int) -> Cause:
    return Cause("FieldValueTooMany", f"Too many: {actual}: must have at most {_count(limit, 'item')}", path)


def _count(number: int, noun: str) -> str:
    return f"{number} {noun}" if number == 1 else f"{number} {noun}s"


def immutable(path: str, value: Any) -> Cause:
    return invalid(path, value, "field is immutable")


def format_value(value: Any) -> str:
    """Format a value as JSON for an error message, truncated to MAX_VALUE_CHARS."""
    return format_truncated(lambda part: (part if isinstance(part, bytes) else orjson.dumps(part)).decode(), value)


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
    return "<nil>" if value is None else str(value).lower() if type(value) is bool else str(value)


def truncate_value(value: Any, room: Iterator[int]) -> Any:
    """Shorten a value that an error message quotes, so that many errors about one long list stay small."""
    if type(value) is str:
        return value[: MAX_VALUE_CHARS + 1]
    if type(value) is list:
        return [truncate_value(one, room) for _, one in zip(room, value, strict=False)]
    if type(value) is dict:
        return {name: truncate_value(one, room) for _, (name, one) in zip(room, value.items(), strict=False)}
    return value


def one_of(path: str, value: Any, supported: Iterable[str]) -> list[Cause]:
    """Validate that the value is one of `supported`."""
    return [] if value in supported else [not_supported(path, value, supported)]


def validate_required_enum(path: str, value: Any, supported: Iterable[str]) -> list[Cause]:
    """Validate that the value is set and is one of `supported`."""
    if value in (None, ""):
        return [required(path, "supported values: " + ", ".join(f'"{name}"' for name in sorted(supported)))]
    return one_of(path, value, supported)


def non_negative(path: str, value: int | None) -> list[Cause]:
    if value is not None and value < 0:
        return [invalid(path, value, "must be greater than or equal to 0")]
    return []


def validate_immutable_fields(
    obj: dict[str, Any], old: dict[str, Any], names: Iterable[str], prefix: str = ""
) -> list[Cause]:
    """Return an error for each of the fields in `names` that changed. `prefix` starts their paths."""
    return [immutable(prefix + name, obj.get(name)) for name in names if obj.get(name) != old.get(name)]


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
    path: str, items: Sequence[Any], most: int, check: Callable[[Any, str], list[Cause]], key: Callable[[Any], Any]
) -> list[Cause]:
    """Validate the length of a list and each of its items, and report items with duplicate keys."""
    causes = validate_items(path, items, most, check)
    if len(items) > most:
        return causes
    keys = [key(item) for item in items]
    return causes + [duplicate(f"{path}[{i}]", keys[i]) for i in duplicate_indexes(keys)]


def to_causes(path: str, value: Any, details: Iterable[str]) -> list[Cause]:
    """Convert each message in `details` to a field validation error of type Invalid."""
    return [invalid(path, value, detail) for detail in details] if details else []


def validate_required_name(path: str, value: str | None, check: Callable[[str], Iterable[str]]) -> list[Cause]:
    """Validate that a required name is set and passes the format check `check`, such as `names.dns_label`."""
    return to_causes(path, value, check(value)) if value else [required(path)]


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
