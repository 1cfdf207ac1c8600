"""Encode Kubernetes objects from their JSON form as Protobuf. This is the inverse of `wire`.

Fields without a Protobuf number are omitted. A list is a `KindList` message with metadata and items, and nested objects
carry no kind. A watch is a stream of frames, each a four-byte length and a WatchEvent. The event has no envelope, but
its object does.
"""

import re
from collections.abc import Mapping
from functools import lru_cache
from typing import Any

import msgspec
import orjson

from kubus.actors.apiserver.serializer.protobuf.catalog import Field, Message, find_message, message_name_for_kind
from kubus.actors.apiserver.serializer.protobuf.codegen import JsonEncoder, json_encoder, json_encoder_for
from kubus.actors.apiserver.serializer.protobuf.wire import MAGIC
from kubus.api.protobuf.wire import delimited, varint

ENCODER_CACHE_SIZE = 4096  # cache size; exceeded only if CRDs are constantly created and deleted
ENVELOPE_END = b"\x1a\x00\x22\x00"  # no content encoding, no content type

_LIST_SUFFIX = "List"
_TYPE_META_PREFIX = re.compile(rb'\{"kind":"(\w+)","apiVersion":"([\w./-]+)"')


class ProtobufEncodeError(ValueError):
    """A kind has no Protobuf form, or an object does not match the schema of its kind."""


class _TypeMeta(msgspec.Struct, rename="camel"):
    api_version: str = ""
    kind: str = ""


def is_supported_kind(api_version: str, kind: str) -> bool:
    """Return whether the kind, which may be a list kind, can be encoded as Protobuf."""
    name = message_name_for_kind(api_version, kind)
    return find_message(name) is not None or find_message(name.removesuffix(_LIST_SUFFIX)) is not None


def encode(obj: Mapping[str, Any]) -> bytes:
    """Encode an object or a list as Protobuf, inside a runtime.Unknown envelope. Raises ProtobufEncodeError."""
    return encode_json(orjson.dumps(obj))


def encode_json(body: bytes) -> bytes:
    """Like `encode`, for an object that is given as JSON."""
    api_version, kind = read_type_meta(body)
    return wrap_item(api_version, kind, encode_item(api_version, kind, body))


def encode_item(api_version: str, kind: str, body: bytes) -> bytes:
    """Encode JSON as field 2, which is both an item of a list and the object of an envelope.

    Raises ProtobufEncodeError.
    """
    encoder = _encoder_for_kind(api_version, kind)
    if encoder is None:
        raise ProtobufEncodeError(f"{api_version} {kind} cannot be encoded as Protobuf")
    try:
        raw = encoder(body)
    except (ValueError, OverflowError, RecursionError) as error:
        raise ProtobufEncodeError(f"{api_version} {kind}: {error}") from error
    return b"\x12%b%b" % (varint(len(raw)), raw)


def wrap_item(api_version: str, kind: str, item: bytes) -> bytes:
    """Put the result of `encode_item` into an envelope."""
    return b"".join((_envelope_start(api_version, kind), item, ENVELOPE_END))


def encode_list_start(api_version: str, kind: str, metadata: Mapping[str, Any], items_bytes: int) -> bytes:
    """Return the bytes of a list that precede its items, whose total size is `items_bytes`. ENVELOPE_END follows."""
    list_meta = delimited(1, json_encoder_for("meta_v1.ListMeta")(orjson.dumps(metadata)))
    return b"%b\x12%b%b" % (_envelope_start(api_version, kind), varint(len(list_meta) + items_bytes), list_meta)


def encode_watch_frame(event_type: bytes, envelope: bytes) -> bytes:
    """Return the watch stream frame for an event, given its encoded object."""
    inner = b"\x0a" + varint(len(envelope))
    head = b"%b\x12%b%b" % (delimited(1, event_type), varint(len(inner) + len(envelope)), inner)
    return b"".join(((len(head) + len(envelope)).to_bytes(4, "big"), head, envelope))


def read_type_meta(body: bytes) -> tuple[str, str]:
    """Return the apiVersion and kind of an object. Stored objects start with them, so those are not parsed."""
    if start := _TYPE_META_PREFIX.match(body):
        return start[2].decode(), start[1].decode()
    try:
        found = msgspec.json.decode(body, type=_TypeMeta)
    except msgspec.DecodeError as error:
        raise ProtobufEncodeError(f"the JSON is not an API object: {error}") from error
    return found.api_version, found.kind


@lru_cache(maxsize=ENCODER_CACHE_SIZE)
def _envelope_start(api_version: str, kind: str) -> bytes:
    return MAGIC + delimited(1, delimited(1, api_version.encode()) + delimited(2, kind.encode()))


@lru_cache(maxsize=ENCODER_CACHE_SIZE)
def _encoder_for_kind(api_version: str, kind: str) -> JsonEncoder | None:
    if not is_supported_kind(api_version, kind):
        return None
    name = message_name_for_kind(api_version, kind)
    if find_message(name) is not None:
        return json_encoder_for(name)
    items = Field("items", name.removesuffix(_LIST_SUFFIX), is_repeated=True)
    return json_encoder(Message({1: Field("metadata", "meta_v1.ListMeta"), 2: items}))
