"""Prune and validate the apiVersion, kind and metadata of embedded objects (x-kubernetes-embedded-resource)."""

from kubus.actors.apiserver.resources import schema
from kubus.actors.apiserver.resources.apply.managers import validate_entries
from kubus.actors.apiserver.resources.schema.shapes import DecodeReport, ObjectSchema, TypeMismatchError
from kubus.actors.apiserver.resources.validation import field
from kubus.actors.apiserver.resources.validation.metadata import (
    validate_annotations,
    validate_finalizers,
    validate_labels,
    validate_owner_references,
)
from kubus.api import names
from kubus.api.errors import Cause
from kubus.api.meta import Object

OBJECT_META = "io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta"


def object_meta_schema() -> ObjectSchema:
    return schema.current().schema_for_definition(OBJECT_META).resolve_fields()


def prune_metadata(value: Object, prefix: str, unknown: list[str]) -> None:
    """Normalize the metadata of an embedded object. Metadata with wrong types is left for validation to report."""
    if value["metadata"] is None:
        value["metadata"] = {}
    report = DecodeReport()
    try:
        value["metadata"] = object_meta_schema().check_and_normalize(
            value["metadata"], prefix + "metadata", "ObjectMeta.metadata", report
        )
    except TypeMismatchError:
        return
    if value["metadata"].get("deletionTimestamp") == "0001-01-01T00:00:00Z":  # Go serializes it as null
        del value["metadata"]["deletionTimestamp"]
    unknown += report.unknown


def decoding_error(value: Object, prefix: str) -> Cause | None:
    """Return the error of an embedded object whose apiVersion, kind or metadata has the wrong type."""
    for name in ("apiVersion", "kind"):
        if type(value.get(name, "")) is not str:
            return field.invalid(prefix + name, value[name], "must be a string")
    try:
        if value.get("metadata") is not None:
            object_meta_schema().check_and_normalize(value["metadata"], "", "ObjectMeta", DecodeReport())
    except TypeMismatchError as error:
        return field.invalid(prefix + "metadata", value["metadata"], str(error))
    return None


def validate_embedded(value: Object, prefix: str, causes: list[Cause]) -> None:
    """Append errors in the apiVersion, kind and metadata of an embedded object to `causes`."""
    if cause := decoding_error(value, prefix):
        causes.append(cause)
        return
    causes += [field.required(prefix + name) for name in ("apiVersion", "kind") if name not in value]
    for name, check in (("apiVersion", _api_version_errors), ("kind", names.kind_name)):
        if (given := value.get(name)) is not None:
            causes += field.to_causes(prefix + name, given, check(given) if given else ["must not be empty"])
    causes += _validate_object_meta(value.get("metadata") or {}, f"{prefix}metadata")


def _api_version_errors(text: str) -> list[str]:
    return [] if text.count("/") <= 1 else [f"unexpected GroupVersion string: {text}"]


def _validate_object_meta(metadata: Object, at: str) -> list[Cause]:
    name, namespace = metadata.get("name") or "", metadata.get("namespace") or ""
    causes = field.to_causes(f"{at}.name", name, names.path_segment(name)) if name else []
    if namespace:
        causes += field.to_causes(f"{at}.namespace", namespace, names.dns_label(namespace))
    if prefix := metadata.get("generateName"):
        causes += field.to_causes(f"{at}.generateName", prefix, names.path_segment(prefix + "a"))
    if metadata.get("generation", 0) < 0:
        causes.append(field.invalid(f"{at}.generation", metadata["generation"], "must be greater than or equal to 0"))
    causes += validate_entries(metadata.get("managedFields"), f"{at}.managedFields")
    causes += validate_labels(metadata.get("labels"), f"{at}.labels")
    causes += validate_annotations(metadata.get("annotations"), f"{at}.annotations")
    causes += validate_owner_references(metadata.get("ownerReferences"), f"{at}.ownerReferences")
    return causes + validate_finalizers(metadata.get("finalizers"), f"{at}.finalizers", requires_domain=False)
