"""Encode objects so that the fields that Go clients keep as raw JSON have the bytes that those clients expect.

Go programs compare such fields byte for byte, usually with the result of `json.Marshal`. That function escapes `<`, `>`
and `&`, has its own format for floats, and sorts the keys of maps but not the fields of structs.

Kubernetes encodes managedFields, custom resources and the values in a CRD's schema itself, so their keys are sorted. It
keeps a RawExtension as the client sent it, so the keys of one stay in their order. Any field of a custom resource can
be raw in its operator's types.
"""

import re
from collections.abc import Callable
from decimal import Decimal
from functools import lru_cache
from typing import Any

import orjson

from kubus.actors.apiserver.serializer.protobuf.catalog import package_for_api_version
from kubus.api.meta import Object

KIND_CACHE_SIZE = 1024  # exceeded only with more CRDs, and a miss costs a microsecond

_Encoder = Callable[[Any], orjson.Fragment]
_RawFields = dict[str, "_RawFields | _Encoder"]  # by field name; the fields of a list are those of its items

# Each row begins with the character's last byte, which is much faster to search for.
_ESCAPES = [(char.encode()[-1], char.encode(), b"\\u%04x" % ord(char)) for char in "<>&\u2028\u2029"]
# These may also match inside a string, which only costs time.
_find_exponent = re.compile(rb"e[-+]?[0-9]+(?:[],}]|$)").search
_find_whole_float = re.compile(rb"\.0(?:[],}]|$)").search


def encode_object(obj: Object) -> bytes:
    """Return the JSON of an object, which begins with its kind, apiVersion and metadata. `obj` is not modified."""
    kind, api_version, metadata = obj["kind"], obj["apiVersion"], obj["metadata"]
    if entries := metadata.get("managedFields"):
        metadata = metadata | {"managedFields": [_with_sorted_field_set(entry) for entry in entries]}
    head = {"kind": kind, "apiVersion": api_version, "metadata": metadata}
    raw_fields = _raw_fields_of(api_version, kind)
    if raw_fields is None:
        return orjson.dumps(head | {name: _encode_sorted(obj[name]) for name in sorted(obj) if name not in head})
    return orjson.dumps(head | (_encode_fields(obj, raw_fields) if raw_fields else obj) | head)


def _with_sorted_field_set(entry: Object) -> Object:
    if "fieldsV1" not in entry:
        return entry
    return entry | {"fieldsV1": _escape(orjson.dumps(entry["fieldsV1"], option=orjson.OPT_SORT_KEYS))}


def _encode_fields(value: Any, fields: _RawFields) -> Any:
    """Return a copy of an object or a list in which the raw fields are already encoded."""
    if type(value) is list:
        return [_encode_fields(item, fields) for item in value]
    if type(value) is not dict:
        return value
    return value | {
        name: _encode_fields(value[name], inner) if isinstance(inner, dict) else inner(value[name])
        for name, inner in fields.items()
        if name in value
    }


def _encode_sorted(value: Any) -> orjson.Fragment:
    encoded = orjson.dumps(value, option=orjson.OPT_SORT_KEYS)
    if _find_whole_float(encoded) or _find_exponent(encoded):
        encoded = orjson.dumps(_with_go_floats(value, keeps_fraction=False), option=orjson.OPT_SORT_KEYS)
    return _escape(encoded)


def _encode_as_sent(value: Any) -> orjson.Fragment:
    encoded = orjson.dumps(value)
    return _escape(orjson.dumps(_with_go_floats(value, keeps_fraction=True)) if _find_exponent(encoded) else encoded)


def _encode_revision_data(data: Any) -> orjson.Fragment:
    """Sort the patch of a DaemonSet or StatefulSet, which Go builds from maps. Earlier releases stored it unsorted."""
    match data:
        case {"spec": {"template": {"$patch": "replace"}}}:
            return _encode_sorted(data)
    return _encode_as_sent(data)


def _escape(encoded: bytes) -> orjson.Fragment:
    """These characters can only occur inside strings, and never inside an escape sequence."""
    for last_byte, char, escape in _ESCAPES:
        if last_byte in encoded:
            encoded = encoded.replace(char, escape)
    return orjson.Fragment(encoded)


def _with_go_floats(value: Any, *, keeps_fraction: bool) -> Any:
    """Return a copy with floats in Go's format. With `keeps_fraction`, a number such as 1.0 stays as it is."""
    if type(value) is dict:
        return {key: _with_go_floats(item, keeps_fraction=keeps_fraction) for key, item in value.items()}
    if type(value) is list:
        return [_with_go_floats(item, keeps_fraction=keeps_fraction) for item in value]
    if type(value) is not float or (keeps_fraction and "e" not in repr(value)):
        return value
    if not value:
        return 0
    digits = Decimal(repr(value))
    return orjson.Fragment(f"{digits:f}".removesuffix(".0") if 1e-6 <= abs(value) < 1e21 else f"{digits:e}")


_DEVICE_CONFIG: _RawFields = {"config": {"opaque": {"parameters": _encode_as_sent}}}
_RAW_FIELDS: dict[str, _RawFields] = {
    "ControllerRevision": {"data": _encode_revision_data},
    "CustomResourceDefinition": {"spec": {"versions": {"schema": _encode_sorted}}},  # for default, enum and example
    "DeviceClass": {"spec": _DEVICE_CONFIG},
    "ResourceClaim": {
        "spec": {"devices": _DEVICE_CONFIG},
        "status": {"allocation": {"devices": _DEVICE_CONFIG}, "devices": {"data": _encode_as_sent}},
    },
    "ResourceClaimTemplate": {"spec": {"spec": {"devices": _DEVICE_CONFIG}}},
}


@lru_cache(maxsize=KIND_CACHE_SIZE)
def _raw_fields_of(api_version: str, kind: str) -> _RawFields | None:
    """Return the raw fields of a built-in kind outside its metadata, or None for a custom resource."""
    return _RAW_FIELDS.get(kind, {}) if package_for_api_version(api_version) else None
