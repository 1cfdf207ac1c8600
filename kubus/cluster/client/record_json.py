"""Converts bus records to and from human-readable JSON.

Bytes appear as a string if they are valid UTF-8, and otherwise as {"base64": "..."}. For a union of records, the "type"
key holds the record's tag.
"""

import base64
import binascii
import types
import typing
from collections.abc import Iterable
from typing import Any

import msgspec

from kubus.bus.record import Record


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
        return msgspec.convert(value, kind)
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


def describe_type(kind: Any) -> str:
    """Return a type in Python's syntax, without module names."""
    origin, arguments = typing.get_origin(kind), typing.get_args(kind)
    if origin in (typing.Union, types.UnionType):
        return " | ".join(map(describe_type, arguments))
    if origin is typing.Literal:
        return " | ".join(msgspec.json.encode(value).decode() for value in arguments)
    if origin is typing.Annotated:
        return describe_type(arguments[0])
    if origin is not None:
        return f"{origin.__name__}[{', '.join(map(describe_type, arguments))}]"
    return {type(None): "None", ...: "..."}.get(kind) or str(kind.__name__)


def list_fields(kind: type[msgspec.Struct]) -> list[str]:
    """Return each field of a record as `NAME: TYPE`, or as `NAME: TYPE = DEFAULT` with the default in JSON."""
    tag = kind.__struct_config__.tag
    fields = [] if tag is None else [f'type: "{tag}"']
    for field in msgspec.structs.fields(kind):
        text = f"{field.name}: {describe_type(field.type)}"
        if not field.required:
            default = field.default if field.default_factory is msgspec.NODEFAULT else field.default_factory()
            text += f" = {msgspec.json.encode(to_json_value(default)).decode()}"
        fields.append(text)
    return fields


def describe_fields(kind: type[Record]) -> str:
    """Return a record's fields in one line, for an error or a help text."""
    return ", ".join(list_fields(kind)) or "nothing"


def records_in(kinds: Iterable[Any]) -> list[type[msgspec.Struct]]:
    """Return the records that these types are or contain, at any depth, sorted by name."""
    pending, found = list(kinds), []
    for kind in pending:
        if not (isinstance(kind, type) and issubclass(kind, msgspec.Struct)):
            pending += typing.get_args(kind)
        elif kind not in found:
            found.append(kind)
            pending += [field.type for field in msgspec.structs.fields(kind)]
    return sorted(found, key=lambda kind: kind.__name__)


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
