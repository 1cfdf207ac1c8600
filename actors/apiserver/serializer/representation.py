"""Render stored objects in the requested form: unchanged, as a Table, as metadata only, or in another version.

Plain JSON of the stored version is the common case and reuses the stored bytes. Metadata is copied from those
bytes, and all other forms decode the object. As in Kubernetes, response bodies end with a newline.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any

import msgspec
import orjson

from kubus.actors.apiserver.request.call import ApiResponse, LargeResponse
from kubus.actors.apiserver.resources.columns.table import to_table
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.resources.validation import field
from kubus.actors.apiserver.serializer.negotiation import METADATA, METADATA_LIST, OBJECT, TABLE, NegotiatedFormat
from kubus.actors.apiserver.serializer.raw_json import encode_object
from kubus.actors.apiserver.storage.cache.entry import BOOKMARK, encode_event
from kubus.api import errors
from kubus.runtime.clock import Clock

CHUNKED_LIST_BYTES = 1 << 20  # larger lists are sent in chunks
CHUNK_BYTES = 256 << 10  # approximate chunk size; one chunk is encrypted while the client reads the previous one
LIST_END = b"]}\n"
INCLUDE_OBJECT = ("None", "Metadata", "Object")
_PARTIAL_METADATA = b'{"kind":"PartialObjectMetadata","apiVersion":"%b","metadata":%b}'


class _RawMetadata(msgspec.Struct):
    metadata: msgspec.Raw


_RAW_METADATA_DECODER = msgspec.json.Decoder(_RawMetadata)


class Representation:
    """The form in which a client receives objects: unchanged, as a Table, as metadata only, or in another version.

    Equal representations have the same `name`. As in Kubernetes, the items of a list of built-in objects have no kind
    and apiVersion, unless `typed_items` is set.
    """

    __slots__ = ("_typed_items", "clock", "content_type", "include", "is_plain", "name", "resource", "wanted")

    def __init__(
        self,
        resource: Resource,
        wanted: NegotiatedFormat,
        query: Mapping[str, str],
        clock: Clock,
        *,
        typed_items: bool = False,
    ) -> None:
        self.resource = resource
        self._typed_items = typed_items or resource.custom is not None
        self.wanted = wanted
        self.clock = clock
        self.include = query.get("includeObject") or "Metadata"
        if wanted.form == TABLE and self.include not in INCLUDE_OBJECT:
            cause = field.invalid("includeObject", self.include, "must be 'Metadata', 'Object', 'None', or empty")
            raise errors.bad_request(f"Unable to convert to Table as requested: {cause.field}: {cause.message}")
        self.is_plain = wanted.form == OBJECT and resource.conversion is None
        self.content_type = wanted.content_type
        own = "" if self.is_plain else f"{resource.api_version}/{self.include}/{wanted.version}"
        self.name = wanted.form + own

    @property
    def meta_api_version(self) -> str:
        """The apiVersion of a Table or of partial metadata."""
        return f"meta.k8s.io/{self.wanted.version}"

    def render_object(self, body: bytes) -> bytes:
        """Return the response body for a single object."""
        return self.render_embedded_object(body) + b"\n"

    def render_embedded_object(self, body: bytes) -> bytes:
        """Render an object without the trailing newline, for embedding in another document."""
        if self.is_plain:
            return body
        if self.wanted.form in (METADATA, METADATA_LIST) and self.resource.conversion is None:
            return _PARTIAL_METADATA % (self.meta_api_version.encode(), _RAW_METADATA_DECODER.decode(body).metadata)
        obj = self._decode_and_convert(body)
        return encode_object(obj) if self.wanted.form == OBJECT else orjson.dumps(self._render_decoded_object(obj))

    def render_list(self, bodies: Sequence[bytes], metadata: dict[str, Any]) -> bytes:
        """Return the response body for a list. `metadata` is its ListMeta."""
        resource = self.resource
        if self.wanted.form == OBJECT:
            bodies = bodies if self.is_plain else list(map(self.render_embedded_object, bodies))
            head = list_json_prefix(resource.list_kind or resource.kind + "List", resource.api_version, metadata)
            return _join_list_items(head, bodies, self._type_meta_prefix_length(bodies))
        objs = [self._decode_and_convert(body) for body in bodies]
        if self.wanted.form == TABLE:
            table = to_table(resource, objs, self.clock.wall(), self.include, metadata)
            return _encode_json(table | {"apiVersion": self.meta_api_version})
        version, items = self.meta_api_version, [self._to_partial_metadata(obj) for obj in objs]
        return _encode_json({"kind": METADATA_LIST, "apiVersion": version, "metadata": metadata, "items": items})

    def list_response(self, bodies: list[bytes], metadata: dict[str, Any]) -> ApiResponse:
        """Return the response to a list request. Large plain lists are sent in chunks."""
        if self.is_plain and len(bodies) > 1:
            size_bytes = sum(map(len, bodies))
            if size_bytes > CHUNKED_LIST_BYTES:
                resource = self.resource
                head = list_json_prefix(resource.list_kind or resource.kind + "List", resource.api_version, metadata)
                per_chunk = max(1, len(bodies) * CHUNK_BYTES // size_bytes)
                skipped = self._type_meta_prefix_length(bodies)
                size_bytes += len(head) + len(bodies) * (2 - skipped if skipped else 1) - 1 + len(LIST_END)
                return LargeResponse(
                    partial(_iter_list_chunks, head, bodies, per_chunk, skipped), size_bytes, self.content_type
                )
        return ApiResponse(200, self.render_list(bodies, metadata), self.content_type)

    def _type_meta_prefix_length(self, bodies: Sequence[bytes]) -> int:
        """Return the length of the prefix that a list leaves out of each object to drop its kind and apiVersion.

        All objects of a resource start with the same kind and apiVersion, followed by their metadata.
        """
        return 0 if self._typed_items or not bodies else bodies[0].index(b'"metadata"')

    @property
    def watch_event_renderer(self) -> Callable[[bytes], bytes] | None:
        """The function that renders each object of a watch, or None if the stored bytes are sent."""
        return None if self.is_plain else self.render_embedded_object

    def bookmark(self, revision: int, annotations: dict[str, str] | None = None) -> bytes:
        """Return a BOOKMARK event as a JSON line. Its object has the same kind as in other events of the watch."""
        metadata: dict[str, Any] = {"resourceVersion": str(revision)}
        if annotations:
            metadata["annotations"] = annotations
        resource = self.resource
        bare: dict[str, Any] = {"kind": resource.kind, "apiVersion": resource.api_version, "metadata": metadata}
        if self.wanted.form == TABLE:
            bare |= {"spec": {}, "status": {}}  # the table columns read these fields
        return encode_event(BOOKMARK, orjson.dumps(self._render_decoded_object(bare)))

    def _decode_and_convert(self, body: bytes) -> dict[str, Any]:
        obj = orjson.loads(body)
        conversion = self.resource.conversion
        return obj if conversion is None else conversion.from_stored(obj)

    def _render_decoded_object(self, obj: dict[str, Any]) -> dict[str, Any]:
        if self.wanted.form == TABLE:
            metadata = {"resourceVersion": obj["metadata"].get("resourceVersion", "")}
            table = to_table(self.resource, [obj], self.clock.wall(), self.include, metadata)
            return table | {"apiVersion": self.meta_api_version}
        if self.wanted.form in (METADATA, METADATA_LIST):
            return self._to_partial_metadata(obj)
        return obj

    def _to_partial_metadata(self, obj: dict[str, Any]) -> dict[str, Any]:
        return {"kind": METADATA, "apiVersion": self.meta_api_version, "metadata": obj["metadata"]}


def _encode_json(obj: dict[str, Any]) -> bytes:
    return orjson.dumps(obj, option=orjson.OPT_APPEND_NEWLINE)


def _join_list_items(head: bytes, bodies: Sequence[bytes], skipped: int, tail: bytes = LIST_END) -> bytes:
    """Build a JSON list body from encoded objects. `skipped` is the length of the kind and apiVersion to cut off."""
    if not bodies:
        return head + tail
    parts, brace = ([body[skipped:] for body in bodies], b"{") if skipped else (list(bodies), b"")
    parts[0] = head + brace + parts[0]
    parts[-1] += tail
    return (b"," + brace).join(parts)


def list_json_prefix(kind: str, api_version: str, metadata: dict[str, Any]) -> bytes:
    return b'{"kind":"%b","apiVersion":"%b","metadata":%b,"items":[' % (
        kind.encode(),
        api_version.encode(),
        orjson.dumps(metadata),
    )


def _iter_list_chunks(head: bytes, bodies: list[bytes], per_chunk: int, skipped: int) -> Iterator[bytes]:
    """Yield a List in chunks of `per_chunk` objects."""
    for first in range(0, len(bodies), per_chunk):
        yield _join_list_items(b"," if first else head, bodies[first : first + per_chunk], skipped, b"")
    yield LIST_END
