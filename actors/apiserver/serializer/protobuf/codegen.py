"""Generate the functions that encode the JSON of a message as Protobuf.

msgspec decodes the JSON into a struct for each message, and a generated function appends the fields of that struct.
This is faster than the message constructors of the `protobuf` package, which need the whole object as dicts first.
Here, embedded JSON such as managedFields is copied without being parsed, and the fields that replicas have in common
are looked up by their JSON text. The source of a function depends only on the definitions in `protos/`.
"""

import re
import struct
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from functools import cache, lru_cache, partial
from typing import Any

import msgspec

from kubus.actors.apiserver.serializer.protobuf.catalog import (
    MAX_SHARED_BYTES,
    SHARED_CACHE_SIZE,
    SHARED_MESSAGES,
    Field,
    Message,
    find_message,
)
from kubus.api.protobuf.wire import BYTES, FIXED64, VARINT, delimited, varint

JsonEncoder = Callable[[bytes], bytes]  # JSON -> Protobuf

TIME_CACHE_SIZE = 1024  # objects that are created or changed together have the same timestamps
MAX_CACHED_LENGTH = 1 << 13  # the varints of shorter lengths are cached

_UINT64 = (1 << 64) - 1
_EMBEDDED_JSON = ("RawExtension", "FieldsV1", "JSON")


class _Lengths(dict[int, bytes]):
    """The varints of field lengths. A lookup is several times faster than a function call."""

    def __missing__(self, length: int) -> bytes:
        encoded = varint(length)
        if length < MAX_CACHED_LENGTH:
            self[length] = encoded
        return encoded


_LENGTHS = _Lengths()


def json_encoder(message: Message) -> JsonEncoder:
    """Return a function that encodes the JSON of a message, and raises ValueError if the JSON does not match it."""
    decode, encode = msgspec.json.Decoder(_build_struct(message)).decode, _build_function(message)
    return lambda data: encode(decode(data))


@cache
def json_encoder_for(name: str) -> JsonEncoder:
    """Return the `json_encoder` of the message named `package.Name`."""
    decode, encode = msgspec.json.Decoder(_struct_for(name)).decode, _function_for(name)
    return lambda data: encode(decode(data))


def _message(name: str) -> Message:
    message = find_message(name)
    assert message is not None, f"Protobuf message {name} is referenced but not defined"
    return message


def _is_wrapper(name: str) -> bool:
    """Return whether the JSON of a message is the value of one of its fields instead of an object."""
    message = _message(name)
    return message.is_list or message.is_either


def _attribute(field: Field) -> str:
    return "f_" + re.sub(r"\W", "_", field.name)


def _json_fields(message: Message) -> Iterator[Field]:
    for field in message.fields.values():
        if field.is_inline:
            yield from _json_fields(_message(field.kind))
        else:
            yield field


@cache
def _struct_for(name: str) -> type[msgspec.Struct]:
    return _build_struct(_message(name))


def _build_struct(message: Message) -> type[msgspec.Struct]:
    fields = {_attribute(field): field for field in _json_fields(message)}
    return msgspec.defstruct(
        "Message",
        [(name, _field_type(field, field.kind in SHARED_MESSAGES), None) for name, field in fields.items()],
        rename={name: field.name for name, field in fields.items()},
        gc=False,
    )


def _field_type(field: Field, is_shared: bool) -> Any:
    if is_shared:
        return msgspec.Raw
    if field.kind in _LEAVES:
        value = _LEAVES[field.kind][0]
    elif _is_wrapper(field.kind) or not _message(field.kind).fields:  # any JSON is valid for an empty message
        value = msgspec.Raw
    else:
        value = _struct_for(field.kind)
    if field.is_map:
        return dict[str, value] | None  # type: ignore[valid-type]
    if field.is_repeated:
        return list[value] | None  # type: ignore[valid-type]
    return value if value is msgspec.Raw else value | None


@cache
def _function_for(name: str) -> Callable[[Any], bytes]:
    return _build_function(_message(name))


def _build_function(message: Message) -> Callable[[Any], bytes]:
    """Return a function that encodes the struct of a message, or the struct of a message that inlines it."""
    lines: list[str] = []
    names: dict[str, Any] = {}
    for number, field in sorted(message.fields.items()):
        if field.is_inline:
            names[f"encode_{number}"] = _function_for(field.kind)
            lines += [f"if data := encode_{number}(source):", f"  out += {_tag(number)}, lengths[len(data)], data"]
            continue
        lines.append(f"if (value := source.{_attribute(field)}) is not None:")
        if field.kind in SHARED_MESSAGES:
            names[f"encode_{number}"] = _SharedField(number, field).encode
            lines.append(f"  out.append(encode_{number}(value))")
        else:
            lines += [f"  {line}" for line in _field_statements(number, field, names)]
    return _compile("source", lines, names)


def _field_statements(number: int, field: Field, names: dict[str, Any]) -> list[str]:
    """Return the statements that append `value` to `out` as a field. Add the functions that they call to `names`."""
    if field.kind in _LEAVES:
        _, wire_type, encode = _LEAVES[field.kind]
    else:
        wire_type = BYTES
        if _is_wrapper(field.kind):
            encode = partial(_encode_wrapper, field.kind)
        else:
            encode = partial(_compile_and_encode, field.kind, names, f"encode_{number}")
    names[f"encode_{number}"] = encode
    tag = _tag(number, wire_type)
    data = "value.encode()" if field.kind == "string" else f"encode_{number}(value)"
    if field.is_map:
        assert wire_type == BYTES, f"the map {field.name} has numbers as values"
        return [
            "for key, value in sorted(value.items()):",
            f"  key, data = key.encode(), {data}",
            f"  data = b''.join(({_tag(1)}, lengths[len(key)], key, {_tag(2)}, lengths[len(data)], data))",
            f"  out += {tag}, lengths[len(data)], data",
        ]
    append = f"data = {data}; out += {tag}, lengths[len(data)], data" if wire_type == BYTES else f"out += {tag}, {data}"
    if field.is_repeated:
        return ["for value in value:", f"  {append}"]
    if _field_type(field, is_shared=False) is msgspec.Raw:
        return ["if value != null:", f"  {append}"]
    return [append]


def _compile_and_encode(message_name: str, names: dict[str, Any], name: str, source: Any) -> bytes:
    """Stand in for a message's function in `names` until its first call, because objects use few of the messages."""
    function = names[name] = _function_for(message_name)
    return function(source)


def _tag(number: int, wire_type: int = BYTES) -> str:
    return repr(varint(number << 3 | wire_type))


def _compile(parameter: str, lines: list[str], names: dict[str, Any]) -> Callable[[Any], bytes]:
    names |= {"lengths": _LENGTHS, "null": msgspec.Raw(b"null")}
    source = "\n  ".join([f"def encode({parameter}):", "out = []", *lines, "return b''.join(out)"])
    exec(compile(source, "<Protobuf encoder>", "exec"), names)
    function: Callable[[Any], bytes] = names["encode"]
    return function


class _SharedField:
    """A field whose type is one of SHARED_MESSAGES. Its encoder is built on first use, so it can be recursive."""

    def __init__(self, number: int, field: Field) -> None:
        self._number = number
        self._field = field
        self._codec: tuple[Callable[[bytes], Any], Callable[[Any], bytes]] | None = None

    def encode(self, raw: msgspec.Raw) -> bytes:
        """Return the encoded field, including its tags."""
        data = bytes(raw)
        return _encode_shared(self, data) if len(data) <= MAX_SHARED_BYTES else self.encode_uncached(data)

    def encode_uncached(self, data: bytes) -> bytes:
        if self._codec is None:
            names: dict[str, Any] = {}
            function = _compile("value", _field_statements(self._number, self._field, names), names)
            self._codec = msgspec.json.Decoder(_field_type(self._field, is_shared=False)).decode, function
        decode, encode = self._codec
        value = decode(data)
        return b"" if value is None else encode(value)


_encode_shared = lru_cache(maxsize=SHARED_CACHE_SIZE)(_SharedField.encode_uncached)


def _encode_wrapper(name: str, raw: msgspec.Raw) -> bytes:
    """Encode a list that Protobuf wraps in a message, or a CRD field that is either a schema or something else."""
    data = bytes(raw)
    (other,) = (field.name for field in _message(name).fields.values() if field.name != "schema")
    if _message(name).is_either and data.startswith(b"{"):
        return json_encoder_for(name)(b'{"schema":%b,"allows":true}' % data)
    return json_encoder_for(name)(b'{"%b":%b}' % (other.encode(), data))


def _encode_integer(value: float) -> bytes:
    if type(value) is not int:
        if int(value) != value:
            raise ValueError(f"{value!r} is not an integer")
        value = int(value)
    return varint(value & _UINT64)  # negative numbers use 64-bit two's complement


@lru_cache(maxsize=TIME_CACHE_SIZE)
def _encode_time(value: str | None) -> bytes:
    if value is None:  # the zero time, as a value in a map
        return b""
    moment = datetime.fromisoformat(value).astimezone(UTC)
    return b"\x08%b\x10%b" % (_encode_integer(int(moment.timestamp())), varint(moment.microsecond * 1000))


def _encode_int_or_string(value: float | str) -> bytes:
    if isinstance(value, str):
        return b"\x08\x01\x10\x00" + delimited(3, value.encode())
    return b"\x08\x00\x10" + _encode_integer(value) + b"\x1a\x00"


def _encode_embedded_json(raw: msgspec.Raw) -> bytes:
    return b"\x0a%b%b" % (_LENGTHS[len(raw)], raw)


# For each type without a generated encoder: its Python type, its wire type, and the function that encodes it.
_LEAVES: dict[str, tuple[Any, int, Callable[[Any], bytes]]] = {
    "string": (str, BYTES, str.encode),
    "bytes": (bytes, BYTES, bytes),  # msgspec decodes base64
    "bool": (bool, VARINT, (b"\x00", b"\x01").__getitem__),
    "double": (float, FIXED64, struct.Struct("<d").pack),
    "Quantity": (str | int | float, BYTES, lambda value: delimited(1, str(value).encode())),
    "IntOrString": (str | int | float, BYTES, _encode_int_or_string),
    **dict.fromkeys(("int32", "int64", "uint32"), (int | float, VARINT, _encode_integer)),
    **dict.fromkeys(("Time", "MicroTime"), (str | None, BYTES, _encode_time)),
    **dict.fromkeys(_EMBEDDED_JSON, (msgspec.Raw, BYTES, _encode_embedded_json)),
}
