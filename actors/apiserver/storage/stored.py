"""The stored JSON format, which is ordered so that the resourceVersion is cheap to fill in.

A stored value begins with `{"kind":"K","apiVersion":"V","metadata":{"resourceVersion":"",`. The revision is unknown
before the write, so it is stored empty and inserted when the object enters the watch cache. The first
`"resourceVersion":""` is always the object's own, so one replacement is enough.

A value that ends with a space can be served as it is. Any other, such as one from an earlier release, is encoded again
when it is read, because of its raw fields (see `serializer.raw_json`).
"""

from typing import Any

import orjson

from kubus.actors.apiserver.serializer.raw_json import encode_object

EMPTY_RESOURCE_VERSION = b'"resourceVersion":""'
MAX_ESCAPED_BYTES = 1 << 20  # above this, escapes are not stored, because the datastore's limit could be exceeded
_EMPTY_METADATA = {"resourceVersion": ""}  # first, so that the placeholder is in front
_READY_SUFFIX = b" "


def encode_stored(obj: dict[str, Any]) -> bytes:
    """Encode an object for storage with an empty resourceVersion. The object is not modified."""
    body = encode_unversioned(obj)
    if len(body) > MAX_ESCAPED_BYTES and rb"\u00" in body:
        return orjson.dumps(orjson.loads(body))
    return body + _READY_SUFFIX


def encode_unversioned(obj: dict[str, Any]) -> bytes:
    """Encode an object for clients with an empty resourceVersion. The object is not modified."""
    metadata = _EMPTY_METADATA | obj["metadata"]
    metadata["resourceVersion"] = ""
    return encode_object(obj | {"metadata": metadata})


def served_form(value: bytes) -> bytes:
    """Return the JSON that clients get for a stored value. Raises ValueError if the value is not JSON."""
    if value.endswith(_READY_SUFFIX):
        return value[:-1]
    match orjson.loads(value):
        case {"kind": str(), "apiVersion": str(), "metadata": dict()} as obj:
            return encode_object(obj)
    return value
