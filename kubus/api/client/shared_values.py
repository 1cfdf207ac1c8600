"""A JSON decoder whose results share equal values, so that a cache of many similar objects stays small.

The replicas of a workload differ in few fields. The decoder looks up each value by its encoded bytes, and decodes only
the values that it has not seen recently. The results are ordinary dicts and lists, which callers must not modify.
"""

import functools
import sys
from typing import Any

import msgspec
import orjson

from kubus.api.meta import Object

# The table is emptied at this size, which is the values of about a thousand Pods. The values that stay in use are then
# decoded once more, which costs less than tracking their use.
MAX_TABLE_BYTES = 8 * 2**20
ENTRY_BYTES = 100  # the memory of a table entry, in addition to its key
MAX_SPLIT_BYTES = 64 * 2**10  # the parts of a larger value are not shared, so that one object cannot flood the table
MAX_TEMPLATES = 1_000  # Pods and Nodes have a few hundred combinations of field names
MAX_TEMPLATE_KEYS = 28  # CPython shares at most 30 keys between dicts
INSTANCES_UNTIL_COMPACT = 30  # CPython reserves one spare slot less for each instance of a class
# Together, these limit the table of `share` to 4 MiB of JSON. A workload has about five such values.
MAX_SHARED_VALUES = 1024
MAX_SHARED_VALUE_BYTES = 4096

_OPEN_BRACE, _OPEN_BRACKET = b"{["
_MISSING = object()
_NULL = msgspec.Raw(b"null")


class RawObject(msgspec.Struct, gc=False, rename="camel"):
    """An object with the usual five fields, whose nested values are still encoded."""

    kind: str = ""
    api_version: str = ""
    metadata: dict[str, msgspec.Raw] = {}
    spec: msgspec.Raw = _NULL  # looked up as a whole, because most updates do not change it
    status: dict[str, msgspec.Raw] | None = None


_split_object = msgspec.json.Decoder(dict[str, msgspec.Raw]).decode
_split_array = msgspec.json.Decoder(list[msgspec.Raw]).decode
_decode_shared = functools.lru_cache(MAX_SHARED_VALUES)(orjson.loads)


def share[Value](value: Value) -> Value:
    """Return an equal JSON value that other callers may have too."""
    try:
        encoded = orjson.dumps(value)
    except orjson.JSONEncodeError:  # an integer of more than 64 bits
        return value
    return _decode_shared(encoded) if len(encoded) <= MAX_SHARED_VALUE_BYTES else value


def share_fields(fields: Object) -> Object:
    """Like `share`, but a dict that differs from others, as in the Pods of a DaemonSet, still shares its values."""
    encoded = orjson.dumps(fields)
    decode = _decode_shared_fields if len(encoded) <= MAX_SHARED_VALUE_BYTES else _decode_shared_fields.__wrapped__
    return decode(encoded)


@functools.lru_cache(MAX_SHARED_VALUES)
def _decode_shared_fields(encoded: bytes) -> Object:
    return {name: share(value) for name, value in orjson.loads(encoded).items()}


class SharingDecoder:
    """A decoder with a bounded table of recently decoded values."""

    def __init__(self) -> None:
        self._values: dict[bytes, Any] = {}
        self._table_bytes = 0
        self._templates: dict[tuple[str, ...], Object] = {}

    def decode(self, raw: RawObject, kind: str, api_version: str) -> Object:
        """Return the decoded object with the given `kind` and `apiVersion`."""
        found: Object = {"kind": sys.intern(kind), "apiVersion": sys.intern(api_version)}
        found["metadata"] = self._decode_fields(raw.metadata)
        if raw.spec != _NULL:
            spec = bytes(raw.spec)
            if len(spec) > MAX_SPLIT_BYTES:
                found["spec"] = self._decode_fields(_split_object(spec))
            else:
                found["spec"] = self._values.get(spec) or self._add_value(spec)
        if raw.status is not None:
            found["status"] = self._decode_fields(raw.status)
        return found

    def _decode_fields(self, fields: dict[str, msgspec.Raw]) -> Object:
        names = tuple(fields)
        found = (self._templates.get(names) or self._add_template(names)).copy()
        lookup = self._values.get
        for name, raw in fields.items():
            encoded = bytes(raw)
            value = lookup(encoded, _MISSING)
            found[name] = self._add_value(encoded) if value is _MISSING else value
        return found

    def _decode_items(self, items: list[msgspec.Raw]) -> list[Any]:
        found: list[Any] = [None] * len(items)  # `append` would reserve spare slots
        for index, raw in enumerate(items):
            encoded = bytes(raw)
            value = self._values.get(encoded, _MISSING)
            found[index] = self._add_value(encoded) if value is _MISSING else value
        return found

    def _add_value(self, encoded: bytes) -> Any:
        size, first = len(encoded), encoded[0]
        if size > MAX_SPLIT_BYTES:
            return orjson.loads(encoded)
        value: Any
        if first == _OPEN_BRACE:
            value = self._decode_fields(_split_object(encoded))
        elif first == _OPEN_BRACKET:
            value = self._decode_items(_split_array(encoded))
        else:
            value = orjson.loads(encoded)
        self._table_bytes += size + ENTRY_BYTES
        if self._table_bytes > MAX_TABLE_BYTES:
            self._values.clear()
            self._table_bytes = size + ENTRY_BYTES
        self._values[encoded] = value
        return value

    def _add_template(self, names: tuple[str, ...]) -> Object:
        """Return a dict with these keys. Its copies share one table of keys (PEP 412), which halves their size.

        Only the attribute dict of an instance has a shared table. When there are too many templates, the result is an
        empty dict.
        """
        if not 0 < len(names) <= MAX_TEMPLATE_KEYS or len(self._templates) >= MAX_TEMPLATES:
            return {}
        holder = type("Fields", (), {})
        for _ in range(INSTANCES_UNTIL_COMPACT):
            template = vars(holder())
            for name in names:
                template[name] = None
        self._templates[names] = template
        return template
