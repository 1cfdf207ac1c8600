"""Decode the YAML or JSON body of an apply request and apply it to the live object.

Unknown fields are rejected regardless of `fieldValidation`, because no manager could own them.
"""

import re
from itertools import islice
from typing import Any

import orjson

from kubus.actors.apiserver.resources import schema
from kubus.actors.apiserver.resources.apply import field_set, tracking
from kubus.actors.apiserver.resources.apply.field_set import EMPTY_SET, Fields
from kubus.actors.apiserver.resources.apply.kind_types import list_type_from_schema, merge_type_for_kind
from kubus.actors.apiserver.resources.apply.managers import FieldManager
from kubus.actors.apiserver.resources.apply.merge_types import GranularObject
from kubus.actors.apiserver.resources.apply.server_side import ApplyConflictError, apply_to_live_object
from kubus.actors.apiserver.resources.apply.type_check import compile_structural_schema, type_errors
from kubus.actors.apiserver.resources.apply.values import InvalidConfigurationError, check_list_keys, to_field_set
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.resources.schema.shapes import CompiledSchema, CustomKindSchema, ObjectSchema
from kubus.actors.apiserver.resources.validation.metadata import validate_annotations
from kubus.actors.apiserver.serializer import body as bodies
from kubus.actors.apiserver.serializer import decode
from kubus.api import errors
from kubus.api.errors import ApiError
from kubus.api.meta import Object

LAST_APPLIED_ANNOTATION = "kubectl.kubernetes.io/last-applied-configuration"
KUBECTL_MANAGER = "kubectl"
_HEAD = ("apiVersion", "kind", "metadata")  # the fields that the schema of a CRD does not describe


def client_side_applied_fields(merge_type: GranularObject, live: Object) -> Fields:
    """Return the fields that still have the values in the last-applied-configuration annotation.

    The field manager "kubectl" may take over these fields without force, which lets users switch from client-side to
    server-side apply. Other field managers get no special treatment.
    """
    text = (live["metadata"].get("annotations") or {}).get(LAST_APPLIED_ANNOTATION)
    if not text:
        return EMPTY_SET
    try:
        last = orjson.loads(text)
    except orjson.JSONDecodeError:
        return EMPTY_SET  # clients write this annotation, so ignore an invalid one
    if type(last) is not dict or last.get("apiVersion") != live["apiVersion"] or type(last.get("metadata")) is not dict:
        return EMPTY_SET
    taken, removed = merge_type.compare(last, live)
    changed = field_set.union(taken or EMPTY_SET, removed or EMPTY_SET)
    return field_set.difference(to_field_set(merge_type, last), changed)


def update_last_applied_annotation(obj: Object, config: Object) -> None:
    """Update an existing last-applied-configuration annotation, so that users can switch back to client-side apply.

    The annotation is removed if the object's annotations become too large.
    """
    annotations = obj["metadata"].get("annotations") or {}
    if not annotations.get(LAST_APPLIED_ANNOTATION):
        return
    metadata = {name: part for name, part in config["metadata"].items() if name != tracking.MANAGED_FIELDS}
    if LAST_APPLIED_ANNOTATION in (metadata.get("annotations") or {}):
        metadata["annotations"] = {k: v for k, v in metadata["annotations"].items() if k != LAST_APPLIED_ANNOTATION}
    text = orjson.dumps({**config, "metadata": metadata}, option=orjson.OPT_SORT_KEYS).decode() + "\n"
    renewed = {**annotations, LAST_APPLIED_ANNOTATION: text}
    if validate_annotations(renewed, ""):
        del renewed[LAST_APPLIED_ANNOTATION]
    obj["metadata"]["annotations"] = renewed


APPLY_MEDIA_TYPE = "application/apply-patch+yaml"

_UNKNOWN_FIELD_PREFIX = 'unknown field "'
_WHOLE_FLOAT = re.compile(rb"\.0[,}\]]")  # searching the JSON is much faster than a traversal


def is_apply_content_type(content_type: str) -> bool:
    return content_type.partition(";")[0].strip().lower() == APPLY_MEDIA_TYPE


def decode_configuration(
    api_version: str, kind: str, body: bytes, field_validation: str = decode.WARN
) -> tuple[Object, list[str]]:
    """Decode and check an applied configuration, and return (configuration, warnings). Raises ApiError."""
    decode.check_field_validation(field_validation)
    try:
        data, duplicates = _parse_apply_body(body)
    except bodies.MalformedBodyError as error:
        raise errors.bad_request(f"error decoding YAML: {error}") from error
    if duplicates and field_validation == decode.STRICT:
        raise errors.bad_request(f"error strict decoding YAML: {', '.join(duplicates)}")
    _check_type_meta(data, api_version, kind)
    if (api_version, kind) in schema.custom_schemas() and _WHOLE_FLOAT.search(orjson.dumps(data)):
        data = _with_whole_floats_as_integers(data)
    shape, merge_type = schema.schema_for_kind(api_version, kind), merge_type_for_kind(api_version, kind)
    try:
        config, unknown = decode.normalize_to_schema(data, api_version, kind, decode.WARN, [], keeps_empty=True)
        if unknown:
            paths = (one.removeprefix(_UNKNOWN_FIELD_PREFIX).removesuffix('"') for one in unknown)
            raise InvalidConfigurationError(*(f".{path}: field not declared in schema" for path in paths))
        check_list_keys(merge_type, config)
    except (ApiError, InvalidConfigurationError) as error:
        raise _type_mismatch_error(
            data, shape if isinstance(shape, ObjectSchema) else None, merge_type, error
        ) from error
    config["metadata"] = config.get("metadata") or {}
    return config, duplicates if field_validation == decode.WARN else []


def _with_whole_floats_as_integers(value: Any) -> Any:
    """Return a copy with 2 for 2.0. Kubernetes converts every applied body from YAML to JSON, which has this effect."""
    if type(value) is dict:
        return {name: _with_whole_floats_as_integers(part) for name, part in value.items()}
    if type(value) is list:
        return [*map(_with_whole_floats_as_integers, value)]
    return field_set.without_zero_fraction(value)


def _parse_apply_body(body: bytes) -> tuple[Any, list[str]]:
    """Parse a body as JSON if it starts with a brace, which is the common case, and fall back to YAML."""
    if body.lstrip()[:1] == b"{":
        try:
            data, paths = bodies.parse_json(body, True)
        except bodies.MalformedBodyError:
            return bodies.parse_yaml(body)
        return data, [f'duplicate field "{path}"' for path in paths]
    return bodies.parse_yaml(body)


def _check_type_meta(data: Any, api_version: str, kind: str) -> None:
    if type(data) is not dict:
        raise errors.bad_request("error decoding YAML: an applied configuration must be an object")
    given_version, given_kind = data.get("apiVersion") or "", data.get("kind") or ""
    if given_version != api_version and schema.schema_for_kind(str(given_version), kind) is not None:
        raise errors.bad_request(
            "Incorrect version specified in apply patch. "
            f"Specified patch version: {given_version}, expected: {api_version}"
        )
    if (given_version, given_kind) != (api_version, kind):
        raise errors.bad_request(f"invalid object type: {_format_gvk(str(given_version), given_kind)}")
    metadata = data.get("metadata")
    if type(metadata) is dict and metadata.get(tracking.MANAGED_FIELDS) is not None:
        raise errors.bad_request("metadata.managedFields must be nil")


def _format_gvk(api_version: str, kind: Any) -> str:
    if api_version.count("/") > 1:  # Kubernetes discards both if it cannot parse the version
        return "/, Kind="
    return f"{api_version if '/' in api_version else '/' + api_version}, Kind={kind}"


def custom_resource_apply_error(config: Object, error: ApiError) -> ApiError:
    """Return the error for a failed server-side apply of a custom object: its type errors, if any, or else `error`."""
    custom = schema.custom_schemas().get((config["apiVersion"], config["kind"]))
    if custom is None or error.reason != "Invalid":
        return error
    merge_type = merge_type_for_kind(config["apiVersion"], config["kind"])
    return _type_mismatch_error(config, compile_structural_schema(custom.structural), merge_type, error)


def _type_mismatch_error(
    config: Object,
    shape: CompiledSchema | None,
    merge_type: GranularObject,
    error: ApiError | InvalidConfigurationError,
) -> ApiError:
    """Return a 400 error that lists type errors. Kubernetes returns 500, a known bug (kubernetes#139253)."""
    wrong = list(islice(type_errors(shape, merge_type, config), decode.MAX_STRICT_ERRORS)) if shape else []
    metadata = config.get("metadata")
    name, namespace = (metadata.get(key) or "" for key in ("name", "namespace")) if type(metadata) is dict else ("", "")
    gvk = _format_gvk(config["apiVersion"], config["kind"])
    what = f"{namespace}/{name}; {gvk}"
    if isinstance(error, ApiError) and not wrong:
        if shape is None or error.code != 400:
            return error
        detail = str(error.__cause__).replace("illegal base64", "error decoding from json: illegal base64")
        reason = f"unable to convert unstructured object to {gvk}: {detail}"  # such as a malformed quantity
        return errors.bad_request(f"failed to convert new object ({what}) to proper version: {reason}")
    reason = str(InvalidConfigurationError(*wrong) if wrong else error)
    return errors.bad_request(f"failed to create typed patch object ({what}): {reason}")


def apply_configuration(live: Object, config: Object, writer: FieldManager, force: bool) -> Object:
    """Apply a configuration to a live object and return a result that shares only managedFields with either.

    A live object without a uid stands for one that does not exist yet. Raises ApiError (Conflict).
    """
    merge_type = merge_type_for_kind(live["apiVersion"], live["kind"])
    is_kubectl = writer.manager == KUBECTL_MANAGER
    if custom := schema.custom_schemas().get((live["apiVersion"], live["kind"])):
        _check_discarded_fields(custom, config, writer)
    try:
        made = apply_to_live_object(merge_type, live, config, writer, force)
    except ApplyConflictError as conflict:
        rest = conflict.excluding_fields(client_side_applied_fields(merge_type, live)) if is_kubectl else conflict
        if rest.conflicts:
            raise rest.to_api_error() from conflict
        made = apply_to_live_object(merge_type, live, config, writer, True)
    if custom:
        _reject_nulls(custom, made, writer)
    made = tracking.copy_sharing_managed_fields(made)
    made, _ = decode.normalize_to_schema(made, live["apiVersion"], live["kind"], decode.IGNORE, [])
    if is_kubectl:
        update_last_applied_annotation(made, config)
    return made


def _is_discarded(name: str, writer: FieldManager) -> bool:
    """Return whether the endpoint ignores a top-level field of a custom object."""
    return name != "status" if writer.subresource == "status" else f"f:{name}" in writer.reset_fields


def _check_discarded_fields(custom: CustomKindSchema, config: Object, writer: FieldManager) -> None:
    """Raise ApiError for the wrong types and duplicate keys that validation would have reported in another field."""
    discarded = {name: part for name, part in config.items() if name not in _HEAD and _is_discarded(name, writer)}
    if not discarded:
        return
    shape, merge_type = compile_structural_schema(custom.structural), custom.merge_type
    try:
        for structural, items, path in custom.lists_with_keys(discarded):
            check_list_keys(list_type_from_schema(structural), items, f".{path}")
        if any(type_errors(shape, merge_type, discarded)):
            raise InvalidConfigurationError()
    except InvalidConfigurationError as error:
        raise _type_mismatch_error(config, shape, merge_type, error) from error


def _reject_nulls(custom: CustomKindSchema, applied: Object, writer: FieldManager) -> None:
    """Raise ApiError for nulls that the schema forbids. Kubernetes drops them from every write but an apply."""
    written = {name: part for name, part in applied.items() if name not in _HEAD and not _is_discarded(name, writer)}
    if causes := custom.null_errors(written):
        group = applied["apiVersion"].partition("/")[0]
        raise errors.invalid(applied["kind"], applied["metadata"].get("name", ""), causes, group=group)


def empty_object(resource: Resource) -> Object:
    """Return the empty object that stands in for the stored one when server-side apply creates a new object."""
    return {"kind": resource.kind, "apiVersion": resource.api_version, "metadata": {}}
