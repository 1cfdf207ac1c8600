"""Build the response to a list request, one object at a time.

Protobuf items and table rows are cached in `cache`. They are computed on the event loop in short time slices, because a
busy thread would hold the GIL for 5 ms after each system call of the event loop.
"""

from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

import msgspec
import orjson

from kubus.actors.apiserver.request.call import JSON, ApiResponse, LargeResponse, ResponseEncoding
from kubus.actors.apiserver.request.offload import offload_if_large, run_in_thread
from kubus.actors.apiserver.resources.columns.table import compute_cells, format_cells, has_dependent_rows, to_table
from kubus.actors.apiserver.serializer.cache import ENCODINGS
from kubus.actors.apiserver.serializer.encodings import (
    MAX_INLINE_BYTES,
    PROTOBUF,
    PreEncodedResponse,
    protobuf_form,
    sends_protobuf,
)
from kubus.actors.apiserver.serializer.negotiation import METADATA, METADATA_LIST, OBJECT, TABLE
from kubus.actors.apiserver.serializer.protobuf import encode as protobuf
from kubus.actors.apiserver.serializer.representation import (
    CHUNK_BYTES,
    CHUNKED_LIST_BYTES,
    LIST_END,
    Representation,
    list_json_prefix,
)
from kubus.runtime.time_slice import TimeSlice

CELL_BYTES = 100  # approximate memory of a table cell, in addition to its text

_TableRow = tuple[tuple[Any, ...], int]  # the cells, and the length of the object's metadata as JSON
_METADATA_KEY = b'"metadata":'
_RAW_FIELDS_DECODER = msgspec.json.Decoder(dict[str, msgspec.Raw])


async def build_list_response(
    representation: Representation, bodies: list[bytes], metadata: dict[str, Any], encoding: ResponseEncoding | None
) -> ApiResponse:
    """Return the response for a list of stored objects. `metadata` is its ListMeta."""
    resource, form = representation.resource, representation.wanted.form
    if sends_protobuf(encoding):
        encoded = await _protobuf_list(representation, bodies, metadata)
        if encoded is not None:
            render_json = partial(representation.render_list, bodies, metadata)
            return PreEncodedResponse(encoded, render_json, representation.content_type)
    if representation.is_plain:
        return representation.list_response(bodies, metadata)
    if form == METADATA_LIST and resource.conversion is None:
        items = await _map_in_slices(representation.render_embedded_object, bodies)
        head = list_json_prefix(METADATA_LIST, representation.meta_api_version, metadata)
        return _join_response(head, items, b",", LIST_END, representation.content_type)
    is_builtin = resource.conversion is None and resource.custom is None  # a CRD's columns can change
    if form == TABLE and is_builtin and not has_dependent_rows(resource):
        return await _table(representation, bodies, metadata)
    return await offload_if_large(sum(map(len, bodies)), representation.list_response, bodies, metadata)


async def _protobuf_list(
    representation: Representation, bodies: list[bytes], metadata: dict[str, Any]
) -> ApiResponse | None:
    """Return a list as Protobuf, or None if one of its objects cannot be encoded."""
    resource = representation.resource
    if representation.wanted.form == OBJECT:
        api_version, kind, list_kind = resource.api_version, resource.kind, resource.list_kind or resource.kind + "List"
    else:
        api_version, kind, list_kind = representation.meta_api_version, METADATA, METADATA_LIST
    encode = partial(protobuf.encode_item, api_version, kind)
    try:
        if resource.conversion is None:
            items = await _map_with_cache(encode, bodies, protobuf_form(api_version, kind), len)
        else:
            items = await _map_in_slices(lambda body: encode(representation.render_embedded_object(body)), bodies)
    except protobuf.ProtobufEncodeError:
        return None  # the response encoding then falls back to JSON, or reports the error
    head = protobuf.encode_list_start(api_version, list_kind, metadata, sum(map(len, items)))
    content_type = PROTOBUF + representation.content_type.removeprefix(JSON)
    return _join_response(head, items, b"", protobuf.ENVELOPE_END, content_type)


async def _table(representation: Representation, bodies: list[bytes], metadata: dict[str, Any]) -> ApiResponse:
    resource, include, now = representation.resource, representation.include, representation.clock.wall()
    decoder: msgspec.json.Decoder[Any] = msgspec.json.Decoder(resource.column_fields or dict[str, msgspec.Raw])

    def compute_row(body: bytes) -> _TableRow:
        parts = decoder.decode(body)
        raw_metadata = parts.pop("metadata")
        obj = {
            name: orjson.loads(memoryview(part)) if type(part) is msgspec.Raw else part for name, part in parts.items()
        }
        obj["metadata"] = {
            name: orjson.loads(memoryview(part))
            for name, part in _RAW_FIELDS_DECODER.decode(raw_metadata).items()
            if name != "managedFields"  # often half of the object, and no column shows it
        }
        return compute_cells(resource, obj), len(raw_metadata)

    def encode_row(body: bytes) -> bytes:
        cells, metadata_bytes = rows[body]
        head = orjson.dumps(format_cells(cells, now))
        if include != "Metadata":
            return b'{"cells":%b,"object":%b}' % (head, body if include == "Object" else b"null")
        start = body.index(_METADATA_KEY)
        return b'{"cells":%b,"object":{"kind":"PartialObjectMetadata","apiVersion":"meta.k8s.io/v1",%b}}' % (
            head,
            body[start : start + len(_METADATA_KEY) + metadata_bytes],
        )

    rows = dict(zip(bodies, await _map_with_cache(compute_row, bodies, TABLE, _row_size_bytes), strict=True))
    empty = to_table(resource, [], now, include, metadata) | {"apiVersion": representation.meta_api_version}
    head = orjson.dumps(empty).removesuffix(b"]}")  # the rows are the last field
    return _join_response(head, await _map_in_slices(encode_row, bodies), b",", LIST_END, representation.content_type)


def _row_size_bytes(row: _TableRow) -> int:
    return sum(CELL_BYTES + (len(cell) if type(cell) is str else 0) for cell in row[0])


async def _map_with_cache[T](
    compute: Callable[[bytes], T], bodies: list[bytes], form: str, size_of: Callable[[T], int]
) -> list[T]:
    """Return `compute` of each object, using and filling the cache for `form`."""
    return await _map_in_slices(
        compute,
        bodies,
        lambda body: ENCODINGS.get(body, form),
        lambda body, value: ENCODINGS.add(body, form, value, size_of(value)),
    )


async def _map_in_slices[T](
    compute: Callable[[bytes], T],
    bodies: list[bytes],
    look_up: Callable[[bytes], T | None] = lambda body: None,
    store: Callable[[bytes, T], None] = lambda body, value: None,
) -> list[T]:
    """Return `compute` of each object, letting other tasks run in between. A large object is computed in a thread."""
    results = []
    time_slice = TimeSlice()
    for body in bodies:
        value = look_up(body)
        if value is None:
            value = compute(body) if len(body) <= MAX_INLINE_BYTES else await run_in_thread(compute, body)
            store(body, value)
        results.append(value)
        if time_slice.has_ended():
            await time_slice.wait_for_next()
    return results


def _join_response(head: bytes, items: list[bytes], separator: bytes, tail: bytes, content_type: str) -> ApiResponse:
    """Return a response that consists of encoded items. A large one is sent in chunks."""
    size_bytes = len(head) + sum(map(len, items)) + len(separator) * max(0, len(items) - 1) + len(tail)
    if size_bytes <= CHUNKED_LIST_BYTES:
        return ApiResponse(200, b"".join((head, separator.join(items), tail)), content_type)
    per_chunk = max(1, len(items) * CHUNK_BYTES // size_bytes)

    def pieces() -> Iterator[bytes]:
        yield head + separator.join(items[:per_chunk])
        for first in range(per_chunk, len(items), per_chunk):
            yield separator.join([b"", *items[first : first + per_chunk]])
        yield tail

    return LargeResponse(pieces, size_bytes, content_type)
