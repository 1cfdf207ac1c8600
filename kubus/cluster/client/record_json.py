"""Converts bus records to and from human-readable JSON.

Bytes appear as a string if they are valid UTF-8, and otherwise as {"base64": "..."}. For a union of records, the "type"
key holds the record's tag.
"""

import base64
import binascii
import types
import typing
from typing import Any

import msgspec

from kubus.bus.record import Record
from kubus.thread_safety import prepared


class InvalidArgumentError(ValueError):
    """The JSON value does not match the record type."""


def to_record(value: Any, kind: Any, place: str = "") -> Any:
    """Convert decoded JSON to the type `kind`. Raises InvalidArgumentError with the path of the invalid field."""
    if _is_record(kind):
        return _decode_struct(value, kind, place)
    origin, arguments = typing.get_origin(kind), typing.get_args(kind)
    if kind is bytes:
        return _decode_bytes(value, place)
    if origin is list and isinstance(value, list):
        return [to_record(item, arguments[0], f"{place}[{index}]") for index, item in enumerate(value)]
    if origin is dict and isinstance(value, dict):
        return {key: to_record(item, arguments[1], f"{place}.{key}") for key, item in value.items()}
    if origin in (typing.Union, types.UnionType):
        return _decode_union(value, arguments, place)
    try:
        return msgspec.convert(value, prepared(kind))
    except msgspec.ValidationError as error:
        raise InvalidArgumentError(f"{place or 'argument'}: {error}") from error


def to_json_value(value: Any) -> Any:
    """Convert a record or a field value to JSON-compatible data."""
    if isinstance(value, Record):
        fields = {name: to_json_value(getattr(value, name)) for name in value.__struct_fields__}
        tag = value.__struct_config__.tag
        return {"type": tag, **fields} if tag is not None else fields
    if isinstance(value, bytes):
        try:
            return value.decode()
        except UnicodeDecodeError:
            return {"base64": base64.b64encode(value).decode()}
    if isinstance(value, list | tuple):
        return [to_json_value(item) for item in value]
    if isinstance(value, dict):
        return {str(key): to_json_value(item) for key, item in value.items()}
    return value


def describe_fields(kind: type[Record]) -> str:
    """Return a record's fields in one line, for an error or a help text."""
    parts = []
    for field in msgspec.structs.fields(kind):
        type_name = getattr(field.type, "__name__", str(field.type)).replace("typing.", "")
        parts.append(f"{field.name}: {type_name}{'' if field.required else ' (optional)'}")
    return ", ".join(parts) or "nothing"


def _decode_struct(value: Any, kind: type[Record], place: str) -> Record:
    if not isinstance(value, dict):
        raise InvalidArgumentError(f"{place or 'argument'}: expected an object with the fields {describe_fields(kind)}")
    fields = {field.name: field for field in msgspec.structs.fields(kind)}
    given = {name: item for name, item in value.items() if name != "type" or name in fields}
    for name in given:
        if name not in fields:
            raise InvalidArgumentError(f"{_join_field_path(place, name)}: unknown; expected {describe_fields(kind)}")
    for name, field in fields.items():
        if field.required and name not in given:
            raise InvalidArgumentError(f"{_join_field_path(place, name)} is missing; expected {describe_fields(kind)}")
    return kind(
        **{name: to_record(item, fields[name].type, _join_field_path(place, name)) for name, item in given.items()}
    )


def _decode_union(value: Any, arguments: tuple[Any, ...], place: str) -> Any:
    if value is None and type(None) in arguments:
        return None
    records = [kind for kind in arguments if _is_record(kind)]
    if isinstance(value, dict) and len(records) > 1:
        by_tag = {kind.__struct_config__.tag: kind for kind in records}
        if value.get("type") not in by_tag:
            raise InvalidArgumentError(
                f"{_join_field_path(place, 'type')}: expected one of {', '.join(map(str, by_tag))}"
            )
        return _decode_struct(value, by_tag[value["type"]], place)
    others = [kind for kind in arguments if kind is not type(None)]
    failure = InvalidArgumentError(f"{place}: the value matches none of the allowed types")
    for kind in sorted(others, key=lambda kind: kind is bytes):  # try bytes last, because they accept any string
        try:
            return to_record(value, kind, place)
        except InvalidArgumentError as error:
            failure = error
    raise failure


def _decode_bytes(value: Any, place: str) -> bytes:
    if isinstance(value, str):
        return value.encode()
    if isinstance(value, dict) and list(value) == ["base64"] and isinstance(value["base64"], str):
        try:
            return base64.b64decode(value["base64"], validate=True)
        except binascii.Error as error:
            raise InvalidArgumentError(f"{place}: not base64: {error}") from error
    raise InvalidArgumentError(f'{place}: expected a string, or {{"base64": "..."}}')


def _join_field_path(place: str, name: str) -> str:
    return f"{place}.{name}" if place else name


def _is_record(kind: Any) -> bool:
    return isinstance(kind, type) and issubclass(kind, Record)
