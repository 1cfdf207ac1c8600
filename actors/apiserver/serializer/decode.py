"""Decode a request body into an object of the expected kind.

`fieldValidation` controls unknown and duplicate fields: Ignore drops them, Warn drops them with a warning, and Strict
rejects the request. A value of the wrong type is always rejected. Error messages match the Kubernetes decoders.
"""

from typing import Any

from kubus.actors.apiserver.resources import schema
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.resources.schema.leaves import scalar_type_error
from kubus.actors.apiserver.resources.schema.shapes import DecodeReport, ObjectSchema, TypeMismatchError
from kubus.actors.apiserver.resources.validation.field import format_value
from kubus.actors.apiserver.serializer import body as bodies
from kubus.api import errors
from kubus.api.errors import ApiError

STRICT, WARN, IGNORE = "Strict", "Warn", "Ignore"
FIELD_VALIDATIONS = (IGNORE, WARN, STRICT)

JSON_MEDIA = ("application/json", "")
YAML_MEDIA = ("application/yaml",)
KINDS_WITH_RAW_JSON = ("ControllerRevision", "DeviceClass", "ResourceClaim", "ResourceClaimTemplate")
MAX_STRICT_ERRORS = 100  # maximum number of field errors or warnings in one response
_SCHEME_NAME = "pkg/api/legacyscheme/scheme.go:30"  # how kube-apiserver names its registry of kinds
SUMMARY_BYTES = 30  # how much of an unparsable body the error message quotes


def decode(
    resource: Resource, body: bytes, content_type: str, field_validation: str = WARN
) -> tuple[dict[str, Any], list[str]]:
    """Decode a body that must contain the resource's kind, and return (object, warnings)."""
    return decode_as_kind(resource.group, resource.version, resource.kind, body, content_type, field_validation)


def decode_as_kind(
    group: str,
    version: str,
    kind: str,
    body: bytes,
    content_type: str,
    field_validation: str = WARN,
    older: str = "",
    over_bus: bool = True,
) -> tuple[dict[str, Any], list[str]]:
    """Decode a body that must contain the given kind, such as Scale or Eviction, and return (object, warnings).

    `older` is an earlier API version with the same schema, which is also accepted. Over HTTP, a custom object must name
    its type, as in Kubernetes. Actors may omit it.
    """
    check_field_validation(field_validation)
    data, duplicates = parse_body(kind, body, content_type, field_validation != IGNORE)
    api_version = f"{group}/{version}" if group else version
    if older and type(data) is dict and data.get("apiVersion") == older:
        data["apiVersion"] = api_version
    if not over_bus and type(data) is dict and (api_version, kind) in schema.custom_schemas():
        data["kind"], data["apiVersion"] = data.get("kind", ""), data.get("apiVersion", "")
    _check_type_meta(data, api_version, kind, body)
    return normalize_to_schema(data, api_version, kind, field_validation, duplicates)


def decode_delete_options(body: bytes, content_type: str) -> dict[str, Any]:
    """Return the DeleteOptions in the body of a DELETE; {} for an empty body. Any group's version is accepted."""
    if not body.strip():
        return {}
    data, _ = parse_body("DeleteOptions", body, content_type, False)
    if type(data) is not dict or data.get("kind", "DeleteOptions") != "DeleteOptions":
        raise errors.bad_request("the body of a delete must be a DeleteOptions object")
    api_version = data.get("apiVersion")
    options, _ = normalize_to_schema({**data, "kind": "DeleteOptions"}, "v1", "DeleteOptions", IGNORE, [])
    return {**options, "apiVersion": api_version or "v1"}


def check_field_validation(value: str) -> None:
    if value not in FIELD_VALIDATIONS:
        supported = ", ".join(f'"{name}"' for name in FIELD_VALIDATIONS)
        raise errors.bad_request(f'fieldValidation: Unsupported value: "{value}": supported values: {supported}')


def parse_body(kind: str, body: bytes, content_type: str, want_duplicates: bool) -> tuple[Any, list[str]]:
    """Parse a body and return (data, messages about duplicate fields). Raises ApiError."""
    media = content_type if content_type in JSON_MEDIA else content_type.partition(";")[0].strip().lower()
    try:
        if media in JSON_MEDIA:
            data, paths = bodies.parse_json(body, want_duplicates)
            if kind in KINDS_WITH_RAW_JSON:
                bodies.check_precision(body)
            return data, [f'duplicate field "{path}"' for path in paths]
        if media in YAML_MEDIA:
            return bodies.parse_yaml(body)
    except bodies.MalformedBodyError as error:
        raise _unrecognized_object_error(kind, f"couldn't get version/kind; {error}", body) from error
    raise errors.unsupported_media_type(
        "the body of the request was in an unknown format - accepted media types include: "
        "application/json, application/yaml"
    )


def _unrecognized_object_error(kind: str, why: str, body: bytes) -> ApiError:
    start = body[:SUMMARY_BYTES].decode("utf-8", "replace")
    more = " ..." if len(body) > SUMMARY_BYTES else ""
    return errors.bad_request(f"the object provided is unrecognized (must be of type {kind}): {why} ({start}{more})")


def _check_type_meta(data: Any, api_version: str, kind: str, body: bytes) -> None:
    """Set a missing kind or apiVersion, and reject one that differs from the expected value."""
    if type(data) is not dict:
        what = {list: "array", str: "string", bool: "bool", type(None): "null"}.get(type(data), "number")
        raise errors.bad_request(
            f"the object provided is unrecognized (must be of type {kind}): couldn't get version/kind; json parse "
            f"error: json: cannot unmarshal {what} into an object"
        )
    for name in ("kind", "apiVersion"):
        if (value := data.get(name)) is not None and type(value) is not str:
            reason = scalar_type_error(value, "string").message_for_field(f".{name}")
            raise _unrecognized_object_error(kind, f"couldn't get version/kind; json parse error: {reason}", body)
        if value == "" and (api_version, kind) in schema.custom_schemas():
            raise (
                _version_mismatch_error("", api_version)
                if name == "apiVersion"
                else _unrecognized_object_error(kind, "Object 'Kind' is missing", body)
            )
    found_kind, found_version = data.get("kind") or kind, data.get("apiVersion") or api_version
    if found_kind == kind and found_version in (api_version, "/"):  # "/" is an empty group and version
        data["kind"], data["apiVersion"] = kind, api_version
        return
    if found_version.count("/") > 1:
        raise _unrecognized_object_error(kind, f"unexpected GroupVersion string: {found_version}", body)
    if found_kind != kind or (
        schema.schema_for_kind(found_version, kind) is None
        and isinstance(schema.schema_for_kind(api_version, kind), ObjectSchema)
    ):
        raise _cannot_handle_error(
            found_version, found_kind, kind, kind_mismatch_message(found_version, found_kind, kind)
        )
    raise _version_mismatch_error(found_version, api_version)


def _version_mismatch_error(found_version: str, api_version: str) -> ApiError:
    return errors.bad_request(
        f"the API version in the data ({found_version}) does not match the expected API version ({api_version})"
    )


def kind_mismatch_message(api_version: str, found: str, wanted: str) -> str:
    """Return the error message for a request body that has the kind `found` instead of the kind `wanted`."""
    if schema.schema_for_kind(api_version, found) is None:
        version = format_value(api_version)
        return f'no kind {format_value(found)} is registered for version {version} in scheme "{_SCHEME_NAME}"'
    package = api_version.rpartition("/")[0].partition(".")[0] or "core"
    return f"converting ({api_version.rpartition('/')[2]}.{found}) to ({package}.{wanted}): unknown conversion"


def normalize_to_schema(
    data: dict[str, Any],
    api_version: str,
    kind: str,
    field_validation: str,
    duplicates: list[str],
    *,
    keeps_empty: bool = False,
) -> tuple[dict[str, Any], list[str]]:
    """Check and normalize parsed data with the schema of its kind, and return the object and the warnings. An object of
    a kind without a schema is returned unchanged.

    `keeps_empty` retains the empty values that Go would omit, because they affect field ownership.
    """
    try:
        return normalize_or_raise_mismatch(
            data, api_version, kind, field_validation, duplicates, keeps_empty=keeps_empty
        )
    except TypeMismatchError as error:
        raise _cannot_handle_error(api_version, kind, kind, str(error)) from error


def normalize_or_raise_mismatch(
    data: dict[str, Any],
    api_version: str,
    kind: str,
    field_validation: str,
    duplicates: list[str],
    *,
    keeps_empty: bool = False,
    omits_map_keys: bool = False,
) -> tuple[dict[str, Any], list[str]]:
    """Like `normalize_to_schema`, but raise TypeMismatchError so that the caller can format the error."""
    shape = schema.schema_for_kind(api_version, kind)
    if shape is None or shape.fits(data):
        strict: list[str] = duplicates
    else:
        report = DecodeReport(keeps_empty=keeps_empty, omits_map_keys=omits_map_keys)
        data = shape.check_and_normalize(data, "", kind, report)
        strict = [f"unknown field {format_value(path)}" for path in report.unknown] + duplicates
    if shape is not None and "metadata" in shape.fields and "metadata" not in data:
        data["metadata"] = {}
    if not strict or field_validation == IGNORE:
        return data, []
    strict = strict[:MAX_STRICT_ERRORS]
    if field_validation == STRICT:
        raise TypeMismatchError("strict decoding error: " + ", ".join(strict))
    return data, strict


def _cannot_handle_error(api_version: str, found: str, wanted: str, reason: str) -> ApiError:
    version = api_version.rpartition("/")[2]
    return errors.bad_request(f"{found} in version {format_value(version)} cannot be handled as a {wanted}: {reason}")
