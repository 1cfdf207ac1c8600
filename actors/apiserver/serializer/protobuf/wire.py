"""Decode Kubernetes objects from Protobuf into their JSON form.

A body is a four-byte magic number and an envelope (runtime.Unknown) that holds the apiVersion, the kind and the object.
Unknown fields are skipped. Invalid input raises `MalformedProtobufError`, and nesting is limited to protect the stack.
The request handler calls `to_json` first, so all later stages see only JSON.
"""

import base64
import struct
from collections.abc import Iterator
from datetime import UTC, datetime
from functools import lru_cache
from typing import Any

import orjson

from kubus.actors.apiserver.serializer.body import MalformedBodyError, check_precision
from kubus.actors.apiserver.serializer.protobuf.catalog import (
    MAX_SHARED_BYTES,
    SHARED_CACHE_SIZE,
    SHARED_MESSAGES,
    Field,
    Message,
    find_message,
    message_name_for_kind,
)
from kubus.api import errors

MEDIA_TYPE = "application/vnd.kubernetes.protobuf"
MAGIC = b"k8s\0"
MAX_DEPTH = 64  # the deepest Kubernetes type other than JSONSchemaProps nests about 15 messages

_VARINT, _FIXED64, _BYTES, _FIXED32 = 0, 1, 2, 5
_INT64_SIGN_BIT = 1 << 63


class MalformedProtobufError(ValueError):
    """The bytes are not a valid Protobuf message of the expected type."""


def to_json(body: bytes) -> bytes:
    """Convert a Protobuf request body to JSON. Raises ApiError if it is invalid."""
    if not body:
        return body
    try:
        return orjson.dumps(_decode_object(body))
    except (MalformedProtobufError, orjson.JSONEncodeError) as error:
        raise errors.bad_request(f"the request body is not a valid Kubernetes Protobuf message: {error}") from error


def decode(body: bytes) -> dict[str, Any]:
    """Decode a Protobuf body. Raises MalformedProtobufError, or ApiError (UnsupportedMediaType) for an unknown kind."""
    try:
        return orjson.loads(orjson.dumps(_decode_object(body)))
    except orjson.JSONEncodeError as error:
        raise MalformedProtobufError(str(error)) from error


def _decode_object(body: bytes) -> dict[str, Any]:
    """Like `decode`, but the result shares cached values with other results, so the caller must not modify it."""
    if not body.startswith(MAGIC):
        raise MalformedProtobufError("the Protobuf magic number is missing")
    api_version, kind, raw = _decode_envelope(body[len(MAGIC) :])
    message = find_message(message_name_for_kind(api_version, kind))
    if message is None:
        raise errors.unsupported_media_type(f"{api_version} {kind} is not supported in Protobuf; send JSON")
    return {"kind": kind, "apiVersion": api_version} | _decode_message(message, raw, 0)


def _decode_envelope(data: bytes) -> tuple[str, str, bytes]:
    api_version = kind = ""
    raw = data[:0]
    for number, value in _iter_fields(data):
        if number == 1 and isinstance(value, bytes):
            for inner, text in _iter_fields(value):
                if inner == 1:
                    api_version = _decode_string(text)
                elif inner == 2:
                    kind = _decode_string(text)
        elif number == 2 and isinstance(value, bytes):
            raw = value
        elif number == 3 and _decode_string(value):
            raise MalformedProtobufError(f"content encoding {_decode_string(value)!r} is not known")
    if not kind:
        raise MalformedProtobufError("the Protobuf envelope has no kind")
    return api_version, kind, raw


def _decode_message(message: Message, data: bytes, depth: int) -> dict[str, Any]:
    if depth > MAX_DEPTH:
        raise MalformedProtobufError(f"Protobuf messages are nested deeper than {MAX_DEPTH} levels")
    made: dict[str, Any] = {}
    fields = message.fields
    for number, value in _iter_fields(data):
        field = fields.get(number)
        if field is None:
            continue
        if field.kind != "string" or field.is_repeated or field.is_map:
            _decode_and_add_field(made, field, value, depth)
        elif value != b"" or field.is_pointer:  # Go sends every string field, and most are empty
            made[field.name] = _decode_string(value)
    return made


def _decode_and_add_field(made: dict[str, Any], field: Field, value: int | bytes, depth: int) -> None:
    if field.is_map:
        key, item = _decode_map_entry(field, value, depth)
        made.setdefault(field.name, {})[key] = item
    elif field.is_repeated:
        items = made.setdefault(field.name, [])
        if field.kind in ("int32", "int64", "uint32", "bool") and isinstance(value, bytes):
            items.extend(_decode_value(field.kind, number, depth) for number in _iter_packed_varints(value))
        else:
            items.append(_decode_value(field.kind, value, depth))
    else:
        decoded = _decode_value(field.kind, value, depth)
        if field.is_inline:
            made.update(decoded)
        elif decoded is not None and (
            field.is_pointer or field.kind == "RawExtension" or decoded not in ("", 0, {}, [])
        ):
            made[field.name] = decoded


def _decode_map_entry(field: Field, value: int | bytes, depth: int) -> tuple[str, Any]:
    key = ""
    item: Any = None
    for number, part in _iter_fields(_expect_bytes(value)):
        if number == 1:
            key = _decode_string(part)
        elif number == 2:
            item = _decode_value(field.kind, part, depth)
    if item is None:
        item = _decode_value(field.kind, b"" if field.kind not in ("int32", "int64", "bool") else 0, depth)
    return key, item


def _decode_value(kind: str, value: int | bytes, depth: int) -> Any:
    if kind == "string":
        return _decode_string(value)
    if kind == "bool":
        return bool(_expect_number(value))
    if kind in ("int32", "int64", "uint32"):
        number = _expect_number(value)
        if kind == "int32":  # Protobuf truncates a wider number
            return (number + (1 << 31)) % (1 << 32) - (1 << 31)
        return number - (1 << 64) if number >= _INT64_SIGN_BIT else number
    if kind == "bytes":
        return base64.b64encode(_expect_bytes(value)).decode()
    if kind == "double":
        return struct.unpack("<d", _expect_number(value).to_bytes(8, "little"))[0]
    if kind in _SPECIAL_DECODERS:
        return _SPECIAL_DECODERS[kind](_expect_bytes(value))
    data = _expect_bytes(value)
    if kind in SHARED_MESSAGES and len(data) <= MAX_SHARED_BYTES:
        return _decode_shared(kind, data, depth)
    return _decode_nested(kind, data, depth)


def _decode_nested(kind: str, data: bytes, depth: int) -> Any:
    message = find_message(kind)
    assert message is not None, f"Protobuf message {kind} is referenced but not defined"
    made = _decode_message(message, data, depth + 1)
    if message.is_either:
        return max(made.values(), key=lambda one: type(one) is not bool, default={})
    return made.get("items", []) if message.is_list else made


@lru_cache(maxsize=SHARED_CACHE_SIZE)
def _decode_shared(kind: str, data: bytes, depth: int) -> Any:
    return _decode_nested(kind, data, depth)


def _decode_time(data: bytes) -> str | None:
    """Decode a Time. Return None for the zero value, which JSON omits."""
    numbers = _decode_integer_fields(data)
    if not numbers:
        return None
    return _format_seconds(numbers.get(1, 0)) + "Z"


def _decode_micro_time(data: bytes) -> str | None:
    numbers = _decode_integer_fields(data)
    if not numbers:
        return None
    micros = numbers.get(2, 0) // 1000
    return f"{_format_seconds(numbers.get(1, 0))}.{micros:06d}Z"


def _format_seconds(seconds: int) -> str:
    try:
        return datetime.fromtimestamp(seconds, UTC).replace(tzinfo=None).isoformat()
    except (ValueError, OverflowError, OSError) as error:
        raise MalformedProtobufError(f"{seconds} is not a valid timestamp") from error


def _decode_quantity(data: bytes) -> str:
    for number, value in _iter_fields(data):
        if number == 1:
            return _decode_string(value)
    return "0"


def _decode_int_or_string(data: bytes) -> int | str:
    kind, number, text = 0, 0, ""
    for field, value in _iter_fields(data):
        if field == 1:
            kind = _expect_number(value)
        elif field == 2:
            number = _decode_value("int32", value, 0)
        elif field == 3:
            text = _decode_string(value)
    return text if kind == 1 else number


def _decode_embedded_json(data: bytes) -> Any:
    """Decode a RawExtension, FieldsV1 or JSON message, which holds JSON in field 1."""
    for number, value in _iter_fields(data):
        if number == 1:
            try:
                return orjson.loads(_expect_bytes(value))
            except orjson.JSONDecodeError as error:
                raise MalformedProtobufError(f"embedded JSON: {error}") from error
    return None


def _decode_raw_extension(data: bytes) -> Any:
    decoded = _decode_embedded_json(data)
    raw = next((_expect_bytes(value) for number, value in _iter_fields(data) if number == 1), b"")
    try:
        check_precision(raw)
    except (MalformedBodyError, RecursionError) as error:
        raise MalformedProtobufError(f"embedded JSON: {error}") from error
    return decoded


def _decode_duration(data: bytes) -> str:
    return f"{_decode_integer_fields(data).get(1, 0) / 1e9:g}s"


_SPECIAL_DECODERS = {
    "Time": _decode_time,
    "MicroTime": _decode_micro_time,
    "Quantity": _decode_quantity,
    "IntOrString": _decode_int_or_string,
    "RawExtension": _decode_raw_extension,
    "FieldsV1": _decode_embedded_json,
    "JSON": _decode_embedded_json,
    "Duration": _decode_duration,
}


def _decode_integer_fields(data: bytes) -> dict[int, int]:
    return {field: _decode_value("int64", value, 0) for field, value in _iter_fields(data)}


def _decode_string(value: int | bytes) -> str:
    try:
        return str(_expect_bytes(value), "utf-8")
    except UnicodeDecodeError as error:
        raise MalformedProtobufError(f"a string is not UTF-8: {error}") from error


def _expect_bytes(value: int | bytes) -> bytes:
    if isinstance(value, int):
        raise MalformedProtobufError("expected a length-delimited field, got a number")
    return value


def _expect_number(value: int | bytes) -> int:
    if not isinstance(value, int):
        raise MalformedProtobufError("expected a number, got a length-delimited field")
    return value


def _iter_packed_varints(data: bytes) -> Iterator[int]:
    at = 0
    while at < len(data):
        value, at = _read_varint(data, at)
        yield value


def _iter_fields(data: bytes) -> Iterator[tuple[int, int | bytes]]:
    """Yield (number, value) for each field of a message. Fixed-width values are yielded as raw integers."""
    at, end = 0, len(data)
    while at < end:
        tag = data[at]
        if tag & 0x87 == _BYTES and at + 1 < end and (size := data[at + 1]) < 0x80 and at + 2 + size <= end:
            at += 2 + size  # most fields have a one-byte tag and a one-byte length
            yield tag >> 3, data[at - size : at]
            continue
        tag, at = _read_varint(data, at)
        wire = tag & 7
        if wire == _VARINT:
            value, at = _read_varint(data, at)
            yield tag >> 3, value
            continue
        if wire == _BYTES:
            size, at = _read_varint(data, at)
        elif wire in (_FIXED64, _FIXED32):
            size = 8 if wire == _FIXED64 else 4
        else:
            raise MalformedProtobufError(f"unknown Protobuf wire type {wire}")
        if at + size > end:
            raise MalformedProtobufError("a Protobuf field extends past the end of its message")
        part = data[at : at + size]
        at += size
        yield tag >> 3, part if wire == _BYTES else int.from_bytes(part, "little")


def _read_varint(data: bytes, at: int) -> tuple[int, int]:
    result = shift = 0
    while True:
        if at >= len(data) or shift > 63:
            raise MalformedProtobufError("a varint is truncated or too long")
        byte = data[at]
        at += 1
        result |= (byte & 0x7F) << shift
        if byte < 0x80:
            return result & 0xFFFF_FFFF_FFFF_FFFF, at
        shift += 7
