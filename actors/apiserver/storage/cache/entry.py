"""The cached form of a stored object, and the watch events that describe its changes.

An entry holds JSON with the resourceVersion filled in, so gets, lists and watches can send it without re-encoding.
Labels and selectable fields (the traits of an object) are extracted once, when a selector first needs them.
"""

from collections.abc import Callable, Iterable, Mapping
from functools import cache
from typing import Any, TypedDict

import msgspec
import orjson

from kubus.actors.apiserver.resources.selectable import POD_FIELDS
from kubus.actors.apiserver.storage.stored import served_form
from kubus.api import errors
from kubus.runtime import packing

JSON_OBJECT_PREFIX = b'{"kind":"'  # prefix of every stored object
UNREADABLE_PREFIX = b"unreadable: "  # prefix of a placeholder for an unreadable value, followed by the reason
_VERSION_MARKER = b'"resourceVersion":"'
PODS_PREFIX = b"/registry/pods/"
MANAGED_FIELDS = b'"managedFields":'
SMALL_OBJECT_BYTES = 4096  # objects up to this size are faster to decode completely
VERSION_SEARCH_LIMIT_BYTES = 400  # the resourceVersion is always within this many bytes of the start
MAX_SHARED_VALUES = 32_768  # distinct field values and label sets; several times the number of nodes in a large cluster
MAX_SHARED_VALUE_BYTES = 512  # longer values are rarely repeated

Fields = Mapping[str, Callable[[dict], str]]
Traits = tuple[Any, ...]  # the values of the selectable fields in the order of `Fields`, followed by the labels

# Most Pods have the same labels, node name and phase as many others. One copy of each saves about 1 KB for each Pod.
_shared_values: dict[str | bytes, Any] = {}

_RAW_FIELDS_DECODER = msgspec.json.Decoder(dict[str, msgspec.Raw])


def is_canonical_storage_json(value: bytes) -> bool:
    return value.startswith(JSON_OBJECT_PREFIX) and value.find(_VERSION_MARKER, 0, VERSION_SEARCH_LIMIT_BYTES) > 0


def unreadable_object_error(key: bytes, reason: str) -> errors.ApiError:
    """Return the upstream error for an object that exists but cannot be decrypted or decoded."""
    return errors.internal(f'unable to transform key "{key.decode(errors="replace")}": {reason}')


def unreadable_object_placeholder(reason: str) -> bytes:
    return UNREADABLE_PREFIX + reason.encode()


def with_resource_version(body: bytes, revision: int) -> bytes:
    """Return an object's bytes with the resourceVersion set to `revision`."""
    start = body.index(_VERSION_MARKER, 0, VERSION_SEARCH_LIMIT_BYTES) + len(_VERSION_MARKER)
    if body[start] == 0x22:  # a closing quote, so the value is empty
        return b"%b%d%b" % (body[:start], revision, body[start:])
    return b"%b%d%b" % (body[:start], revision, body[body.index(b'"', start) :])


class Entry(msgspec.Struct, gc=False, eq=False):
    """An API object in the watch cache, as JSON at one revision. It is immutable, apart from cached labels and fields.

    Python's garbage collector does not track entries, because there are many and they are never part of a cycle.
    """

    key: bytes
    body: bytes
    revision: int
    _traits: Traits | None = None
    _template: bytes = b""  # of a PackedEntry, whose layout must be the same
    _parts: packing.Parts = ((),)

    @classmethod
    def from_stored(cls, key: bytes, value: bytes, revision: int) -> Entry:
        """Create a cache entry from a value in the datastore. Raises ApiError if the value is unreadable."""
        try:
            return cls(key, with_resource_version(served_form(value), revision), revision)
        except ValueError:
            reason = "the stored value is not in the expected format"
            if value.startswith(UNREADABLE_PREFIX):
                reason = value.removeprefix(UNREADABLE_PREFIX).decode()
            raise unreadable_object_error(key, reason) from None

    def decode(self) -> dict[str, Any]:
        """Return a newly decoded copy of the object, which the caller may modify."""
        return orjson.loads(self.body)

    def content(self) -> dict[str, Any]:
        """Decode the object for read-only use. For a large object, managedFields are left out to save time."""
        body = self.body
        if len(body) <= SMALL_OBJECT_BYTES or MANAGED_FIELDS not in body:
            return orjson.loads(body)
        parts = _RAW_FIELDS_DECODER.decode(body)
        metadata = _RAW_FIELDS_DECODER.decode(parts.pop("metadata"))
        metadata.pop("managedFields", None)
        return {**_decode_raw_fields(parts), "metadata": _decode_raw_fields(metadata)}

    def at_revision(self, revision: int) -> Entry:
        """Return a copy of this cached object with a later resourceVersion, for use in its DELETED watch event."""
        later = Entry(self.key, with_resource_version(self.body, revision), revision)
        later._traits = self._traits
        return later

    def pack(self, packer: packing.Packer) -> None:
        """Become a PackedEntry if that saves memory. Events and views refer to the entry, so a copy would save none.

        Threads read `body` meanwhile, so it is valid after each statement.
        """
        if not self._template and (packed := packer.pack(self.body)):
            self._template, self._parts = packed
            self.__class__ = PackedEntry
            vars(Entry)["body"].__set__(self, b"")

    def traits(self, fields: Fields) -> Traits:
        """Return the selectable fields and the labels for read-only use, computing them on first use."""
        if self._traits is None:
            obj = _pod_traits_decoder().decode(self.body) if self.key.startswith(PODS_PREFIX) else self.content()
            self._traits = _share_traits([read(obj) for read in fields.values()], obj["metadata"].get("labels") or {})
        return self._traits

    def labels_and_fields(self, fields: Fields) -> tuple[dict[str, str], dict[str, str]]:
        """Return (labels, selectable fields by name) for read-only use."""
        traits = self.traits(fields)
        return traits[-1], dict(zip(fields, traits, strict=False))


class PackedEntry(Entry, gc=False, eq=False):
    """An entry of a large collection. Each use of `body` unpacks it again."""

    @property  # type: ignore[misc]
    def body(self) -> bytes:  # type: ignore[override]
        return packing.unpack(self._template, self._parts)


def trait_index(fields: Fields, name: str) -> int:
    """Return the position of a selectable field in the result of `Entry.traits`."""
    return list(fields).index(name)


@cache
def _pod_traits_decoder() -> msgspec.json.Decoder:
    """Return a decoder that skips all other parts of a Pod, because selectors are evaluated on each change of a Pod."""
    return msgspec.json.Decoder(_partial_type([*POD_FIELDS, "metadata.name", "metadata.namespace", "metadata.labels"]))


def _partial_type(paths: Iterable[str]) -> Any:
    """Return the type of a dict that has only the given fields, each of which is named like `spec.nodeName`."""
    sections: dict[str, dict[str, Any]] = {}
    for path in paths:
        section, name = path.split(".")
        sections.setdefault(section, {})[name] = Any
    typed_dict: Any = TypedDict
    types = {section: typed_dict(section, names, total=False) | None for section, names in sections.items()}
    return typed_dict("PartialObject", types, total=False)


def _share_traits(values: list[str], labels: dict[str, str]) -> Traits:
    encoded_labels = orjson.dumps(labels)
    if len(encoded_labels) > MAX_SHARED_VALUE_BYTES or sum(map(len, values)) > MAX_SHARED_VALUE_BYTES:
        return (*values, labels)
    if len(_shared_values) >= MAX_SHARED_VALUES:
        _shared_values.clear()
    share = _shared_values.setdefault
    return (*map(share, values, values, strict=False), share(encoded_labels, labels))


def _decode_raw_fields(parts: dict[str, msgspec.Raw]) -> dict[str, Any]:
    return {name: orjson.loads(memoryview(part)) for name, part in parts.items()}


ADDED = "ADDED"
MODIFIED = "MODIFIED"
DELETED = "DELETED"
BOOKMARK = "BOOKMARK"
ERROR = "ERROR"

_LINE_PREFIX = {kind: b'{"type":"%b","object":' % kind.encode() for kind in (ADDED, MODIFIED, DELETED, BOOKMARK, ERROR)}
_LINE_SUFFIX = b"}\n"


def encode_event(kind: str, obj: bytes) -> bytes:
    """Return the watch stream line for an event type and an encoded object."""
    return b"%b%b%b" % (_LINE_PREFIX[kind], obj, _LINE_SUFFIX)


def encode_error_event(error: errors.ApiError) -> bytes:
    """Return the ERROR line that ends a watch."""
    return encode_event(ERROR, orjson.dumps(error.status()))


class CacheEvent(msgspec.Struct, gc=False, eq=False):
    """A change to one cached object. For a deletion, `entry` is the last state, at the revision of the deletion."""

    kind: str
    entry: Entry
    previous: Entry | None

    @property
    def revision(self) -> int:
        return self.entry.revision

    def body_for_event_type(self, kind: str) -> bytes:
        """Return the object of this event for a watch that receives it as `kind`, which depends on its selectors."""
        if kind == DELETED != self.kind:
            assert self.previous is not None, "an object that stops matching a selector must have a previous version"
            return with_resource_version(self.previous.body, self.revision)
        return self.entry.body
