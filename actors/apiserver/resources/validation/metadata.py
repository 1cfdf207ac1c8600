"""Validation for ObjectMeta, including the fields that an update must not change."""

from collections.abc import Callable
from typing import Any

import orjson

from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.resources.validation import field, go_structs
from kubus.api import features, names
from kubus.api.errors import Cause


def remove_duplicate_owner_references(metadata: dict[str, Any]) -> list[str]:
    """Remove duplicate owner references in place, and return a warning if there were any."""
    owners = metadata.get("ownerReferences")
    if not owners or len(owners) < 2:
        return []
    kept: dict[bytes, dict[str, Any]] = {}
    repeated: list[str] = []
    for owner in owners:
        key = orjson.dumps(owner, option=orjson.OPT_SORT_KEYS)
        if key in kept:
            repeated.append(owner.get("uid", ""))
        kept.setdefault(key, owner)
    if not repeated:
        return []
    metadata["ownerReferences"] = list(kept.values())
    return [
        ".metadata.ownerReferences contains duplicate entries; API server dedups owner references in 1.20+, and may "
        "reject such requests as early as 1.24; please fix your requests; duplicate UID(s) observed: "
        + ", ".join(dict.fromkeys(repeated))
    ]


MAX_ANNOTATIONS_BYTES = 256 * 1024  # Kubernetes' limit of all annotations together: keys and values

STANDARD_FINALIZERS = ("kubernetes", "orphan", "foregroundDeletion")
BANNED_OWNERS = (("v1", "Event"),)
# Updates of these resources check generateName only as a path segment, and not with the name rule of the kind.
_LAX_GENERATE_NAME_RESOURCES = frozenset({
    "cronjobs", "csidrivers", "customresourcedefinitions", "daemonsets", "deployments", "events",
    "horizontalpodautoscalers", "leases", "podtemplates", "priorityclasses", "replicasets", "resourcequotas",
    "resourceslices", "servicecidrs", "statefulsets",
})  # fmt: skip
_IMMUTABLE_FIELDS = ("name", "namespace", "uid", "creationTimestamp", "deletionTimestamp", "deletionGracePeriodSeconds")


def validate_object_meta(
    resource: Resource, obj: dict[str, Any], old: dict[str, Any] | None = None, *, is_status: bool = False
) -> list[Cause]:
    """Validate the metadata of an object. If `old` is given, also validate the changes."""
    metadata = obj.get("metadata") or {}
    if old is None:
        causes = _validate_name(metadata, resource.strategy.validate_name)
    else:
        causes = _validate_updated_generate_name(resource, metadata.get("generateName"), old["metadata"], is_status)
    causes += _validate_namespace(metadata, resource.namespaced)
    if metadata.get("generation", 0) < 0:
        causes.append(
            field.invalid("metadata.generation", metadata["generation"], "must be greater than or equal to 0")
        )
    if "labels" in metadata:
        causes += validate_labels(metadata["labels"], "metadata.labels")
    if "annotations" in metadata:
        causes += validate_annotations(metadata["annotations"], "metadata.annotations")
    if "ownerReferences" in metadata:
        causes += _validate_owner_references_with_ratcheting(metadata["ownerReferences"], old)
    if "finalizers" in metadata:
        causes += validate_finalizers(
            metadata["finalizers"], "metadata.finalizers", resource.strategy.requires_qualified_finalizers
        )
    if old is not None:
        causes += _validate_metadata_update(metadata, old["metadata"])
    return causes


def _validate_name(metadata: dict, check: Callable[..., list[str]]) -> list[Cause]:
    causes = []
    if generate_name := metadata.get("generateName"):
        causes += field.to_causes("metadata.generateName", generate_name, check(generate_name, True))
    if name := metadata.get("name"):
        if wrong := check(name):
            causes += field.to_causes("metadata.name", name, wrong)
    elif not generate_name:
        causes.append(field.required("metadata.name", "name or generateName is required"))
    return causes


def _validate_updated_generate_name(resource: Resource, prefix: str | None, old: dict, is_status: bool) -> list[Cause]:
    if not prefix or prefix == old.get("generateName"):
        return []
    is_lax = is_status or resource.custom is not None or resource.plural in _LAX_GENERATE_NAME_RESOURCES
    if resource.group_resource == "services" and not is_status:
        is_lax = features.enabled("LaxServiceGenerateName")
    wrong = names.path_segment(prefix, True) + ([] if is_lax else resource.strategy.validate_name(prefix, True))
    return field.to_causes("metadata.generateName", prefix, wrong)


def _validate_namespace(metadata: dict, namespaced: bool) -> list[Cause]:
    namespace = metadata.get("namespace", "")
    if not namespaced:
        return [field.forbidden("metadata.namespace", "not allowed on this type")] if namespace else []
    if not namespace:
        return [field.required("metadata.namespace")]
    wrong = names.dns_label(namespace)
    return field.to_causes("metadata.namespace", namespace, wrong) if wrong else []


def validate_labels(labels: dict[str, str] | None, path: str) -> list[Cause]:
    causes: list[Cause] = []
    for key, value in (labels or {}).items():
        if wrong := names.qualified_name(key):
            causes += field.to_causes(path, key, wrong)
        if wrong := names.label_value(value):
            causes += field.to_causes(path, value, wrong)
    return causes


def validate_annotations(annotations: dict[str, str] | None, path: str) -> list[Cause]:
    causes, size = [], 0
    for key, value in (annotations or {}).items():
        causes += field.to_causes(path, key, names.qualified_name(key.lower()))
        size += len(key) + (len(value) if value.isascii() else len(value.encode()))
    if size > MAX_ANNOTATIONS_BYTES:
        causes.append(field.too_long(path, MAX_ANNOTATIONS_BYTES))
    return causes


def validate_owner_references(owners: list[dict] | None, path: str) -> list[Cause]:
    causes: list[Cause] = []
    controllers: list[str] = []
    for owner in owners or ():
        api_version = owner.get("apiVersion", "")
        if not api_version.rpartition("/")[2] or api_version.count("/") > 1:
            causes.append(field.invalid(f"{path}.apiVersion", api_version, "version must not be empty"))
        for name in ("kind", "name", "uid"):
            if not owner.get(name):
                causes.append(field.invalid(f"{path}.{name}", "", "must not be empty"))
        if (api_version, owner.get("kind")) in BANNED_OWNERS:
            causes.append(field.invalid(path, owner["kind"], "is disallowed from being an owner"))
        if owner.get("controller"):
            controllers.append(f"{owner.get('kind', '')}/{owner.get('name', '')}")
    if len(controllers) > 1:
        detail = "Only one reference can have Controller set to true. Found"
        shown = f'{detail} "true" in references for {controllers[0]} and {controllers[1]}'
        causes.append(field.invalid(path, go_structs.format_struct(owners, "meta_v1.OwnerReference"), shown))
    return causes


def validate_template_metadata(metadata: dict[str, Any], path: str) -> list[Cause]:
    """Validate the metadata of a claim template, which may contain only labels and annotations."""
    causes = validate_annotations(metadata.get("annotations"), f"{path}.annotations")
    causes += validate_labels(metadata.get("labels"), f"{path}.labels")
    others = [name for name, value in metadata.items() if name not in ("annotations", "labels") and value is not None]
    # Kubernetes derives these paths from the Go names, by changing only the first letter.
    return causes + [
        field.forbidden(f"{path}.{name[0]}{go_structs.go_name(name)[1:]}", "cannot be set") for name in others
    ]


def validate_finalizers(finalizers: list[str] | None, path: str, requires_domain: bool = True) -> list[Cause]:
    """Validate finalizer names. With `requires_domain`, only the standard Kubernetes finalizers may omit a domain."""
    causes = []
    for i, finalizer in enumerate(finalizers or ()):
        causes += field.to_causes(path, finalizer, names.qualified_name(finalizer))
        if requires_domain and _is_unqualified_finalizer(finalizer):
            detail = "name is neither a standard finalizer name nor is it fully qualified"
            causes.append(field.invalid(path if path == "spec.finalizers" else f"{path}[{i}]", finalizer, detail))
    if finalizers and "orphan" in finalizers and "foregroundDeletion" in finalizers:
        detail = "finalizer orphan and foregroundDeletion cannot be both set"
        causes.append(field.invalid(path, finalizers, detail))
    return causes


def _is_unqualified_finalizer(finalizer: str) -> bool:
    return "/" not in finalizer and finalizer not in STANDARD_FINALIZERS


def finalizer_warnings(metadata: dict[str, Any], old: dict[str, Any] | None = None) -> list[str]:
    """Return a warning for each finalizer without a domain prefix that a request adds to a custom object."""
    added = {*(metadata.get("finalizers") or ())} - {*((old or {}).get("finalizers") or ())}
    detail = (
        "prefer a domain-qualified finalizer name including a path (/) to avoid accidental conflicts with other "
        "finalizer writers"
    )
    return [f'metadata.finalizers: "{name}": {detail}' for name in sorted(added) if _is_unqualified_finalizer(name)]


def _validate_metadata_update(metadata: dict, old: dict) -> list[Cause]:
    causes = []
    for name in _IMMUTABLE_FIELDS:
        if metadata.get(name) != old.get(name):
            is_zero_time = metadata.get(name) == "0001-01-01T00:00:00Z"  # which Go prints as null
            causes.append(field.immutable(f"metadata.{name}", None if is_zero_time else metadata.get(name)))
    if old.get("deletionTimestamp"):
        added = sorted({*(metadata.get("finalizers") or ())} - {*(old.get("finalizers") or ())})
        if added:
            detail = "no new finalizers can be added if the object is being deleted, found new finalizers "
            quoted = field.format_truncated(lambda finalizers: ", ".join(map(field.go_quote, finalizers)), added)
            causes.append(field.forbidden("metadata.finalizers", f"{detail}[]string{{{quoted}}}"))
    if metadata.get("generation", 0) < old.get("generation", 0):
        detail = "must not be decremented"
        causes.append(field.invalid("metadata.generation", metadata.get("generation"), detail))
    return causes


def _validate_owner_references_with_ratcheting(owners: list[dict], old: dict[str, Any] | None) -> list[Cause]:
    causes = validate_owner_references(owners, "metadata.ownerReferences")
    if not causes or old is None:
        return causes
    known = set(validate_owner_references(old["metadata"].get("ownerReferences"), "metadata.ownerReferences"))
    return [cause for cause in causes if cause not in known]
