"""Validate an object and raise all errors as a single ApiError (Invalid).

Errors are ordered as metadata, fields that the schema requires, and then the rules of the kind. A field that fails both
of the last two is reported once. Errors that the stored object already has do not block an update.
"""

import re
from typing import Any

from kubus.actors.apiserver.resources import schema
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.resources.schema.shapes import LeafShape, ListOf, MapOf, Shape, Struct
from kubus.actors.apiserver.resources.validation import field
from kubus.actors.apiserver.resources.validation.metadata import validate_object_meta
from kubus.api import errors
from kubus.api.errors import Cause
from kubus.api.meta import deep_copy

MAX_NAME_CHARS_IN_ERROR = 256  # longer names are invalid and are truncated in the error message
_LIST_INDEX_PATTERN = re.compile(r"\[\d+\]")
_STRING_LEAF_TYPES = ("string", "bytes")


def validate_metadata(resource: Resource, obj: dict[str, Any], old: dict[str, Any] | None = None) -> None:
    """Raise ApiError (Invalid) if the object's metadata is invalid."""
    _raise_if_invalid(resource, obj, validate_object_meta(resource, obj, old))


def validate(resource: Resource, obj: dict[str, Any], old: dict[str, Any] | None = None) -> None:
    """Validate a new object, or an update of `old`. Raises ApiError (Invalid) with all causes."""
    causes = [] if resource.is_virtual else validate_object_meta(resource, obj, old)
    if old is None:
        causes += _validate_content(resource, obj) + resource.strategy.validate_create(obj)
    else:
        if wrong := _validate_content(resource, obj, is_new=False):
            causes += _drop_preexisting_errors(wrong, resource, old)
        causes += resource.strategy.validate_update(obj, old)
    _raise_if_invalid(resource, obj, causes)


def _validate_content(resource: Resource, obj: dict[str, Any], *, is_new: bool = True) -> list[Cause]:
    """Validate an object's content, excluding its metadata."""
    own = resource.strategy.validate(obj) if is_new or not resource.strategy.ratchets else []
    missing = validate_required_fields(resource, obj)
    if not missing:
        return own
    named = {cause.field for cause in own}
    return [cause for cause in missing if cause.field not in named] + own


def _drop_preexisting_errors(causes: list[Cause], resource: Resource, old: dict[str, Any]) -> list[Cause]:
    """Drop the causes that the old object also has, ignoring list indexes."""
    stored = deep_copy(old)
    resource.strategy.default(stored)
    known = {_ratcheting_key(cause) for cause in _validate_content(resource, stored, is_new=False)}
    return [cause for cause in causes if _ratcheting_key(cause) not in known]


def _ratcheting_key(cause: Cause) -> tuple[str, str]:
    return _LIST_INDEX_PATTERN.sub("[]", cause.field), cause.message


def validate_status(resource: Resource, obj: dict[str, Any], old: dict[str, Any]) -> None:
    """Raise ApiError (Invalid) if an update of the status subresource is invalid."""
    causes = validate_object_meta(resource, obj, old)
    _raise_if_invalid(resource, obj, causes + resource.strategy.validate_status_update(obj, old))


def validate_subresource(resource: Resource, part: str, obj: dict[str, Any], old: dict[str, Any]) -> None:
    """Raise ApiError (Invalid) if an update through another subresource, such as pods/resize, is invalid."""
    validate_metadata(resource, obj, old)
    strategy = resource.strategy
    _raise_if_invalid(resource, obj, strategy.validate(obj) + strategy.validate_subresource_update(part, obj, old))


def validate_required_fields(resource: Resource, obj: dict[str, Any]) -> list[Cause]:
    """Return a cause for each missing field that the schema requires, outside the metadata and status.

    An empty string counts as missing, because Go and Protobuf do not distinguish the two. Numbers and booleans default
    to zero and are never missing. The strategies check lists, because the schemas mark some lists as required that may
    be empty.
    """
    shape = schema.shape_for_kind(resource.api_version, resource.kind)
    causes: list[Cause] = []
    if isinstance(shape, Struct):
        demanding = shape.resolve_fields().demanding
        for name, part in obj.items():
            if name in demanding and name not in ("metadata", "status"):
                _find_missing_fields(shape.fields[name].shape, part, name, causes)
        _find_missing_in_struct(shape, obj, "", causes)
    return causes


def _find_missing_fields(shape: Shape, value: Any, path: str, causes: list[Cause]) -> None:
    if isinstance(shape, Struct):
        _find_missing_in_struct(shape.resolve_fields(), value, path + ".", causes)
        for name, part in value.items():
            inner = shape.fields.get(name)
            if inner is not None and (type(part) is dict or type(part) is list):
                _find_missing_fields(inner.shape, part, f"{path}.{name}", causes)
    elif isinstance(shape, ListOf) and isinstance(shape.item, Struct):
        for i, part in enumerate(value):
            _find_missing_fields(shape.item, part, f"{path}[{i}]", causes)
    elif isinstance(shape, MapOf) and isinstance(shape.value, Struct):
        for key, part in value.items():
            _find_missing_fields(shape.value, part, f"{path}[{key}]", causes)


def _find_missing_in_struct(shape: Struct, value: dict, prefix: str, causes: list[Cause]) -> None:
    for name in shape.required:
        if not value.get(name) and _is_missing(shape, name, value):
            causes.append(field.required(prefix + name))


def _is_missing(shape: Struct, name: str, value: dict) -> bool:
    """Return whether an empty or absent required field counts as missing."""
    if name not in shape.fields or name in shape.zeros:
        return False
    kind = shape.fields[name].shape
    if isinstance(kind, LeafShape) and kind.leaf.name in _STRING_LEAF_TYPES:
        return True
    return name not in value and not isinstance(kind, ListOf)


def _raise_if_invalid(resource: Resource, obj: dict[str, Any], causes: list[Cause]) -> None:
    if not causes:
        return
    name = (obj.get("metadata") or {}).get("name") or (obj.get("metadata") or {}).get("generateName", "")
    raise errors.invalid(
        resource.kind, name[:MAX_NAME_CHARS_IN_ERROR], list(dict.fromkeys(causes)), group=resource.group
    )
