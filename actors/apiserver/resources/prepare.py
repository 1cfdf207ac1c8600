"""Set or carry over the server-owned metadata of an object, and run the defaulting and prepare hooks of its kind.

These functions run after a request is decoded and before it is validated.
"""

import os
import random
from collections.abc import Callable

from kubus.actors.apiserver.resources import schema
from kubus.actors.apiserver.resources.apply.field_set import EMPTY_SET, Fields, from_dotted_paths
from kubus.actors.apiserver.resources.apply.tracking import copy_sharing_managed_fields
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.resources.schema import gated_fields
from kubus.actors.apiserver.resources.schema.shapes import DecodeReport, ObjectSchema
from kubus.api import features
from kubus.api.meta import Object
from kubus.runtime import environment

UID_BATCH_SIZE = 64  # UIDs per batch


class _UnusedUids(list[str]):
    """The rest of a process's latest batch."""


# A forked child must not reuse its parent's UIDs.
os.register_at_fork(after_in_child=environment.OPERATING_SYSTEM.local(_UnusedUids).clear)


def new_uid() -> str:
    """Return a new random (version 4) UUID."""
    unused = environment.current().local(_UnusedUids)
    if not unused:
        unused.extend(_generate_uid_batch())
    return unused.pop()


def _generate_uid_batch() -> list[str]:
    """Generate UIDs in a batch. A system call and a `uuid.UUID` for each would take about 5% of a create request."""
    digits = environment.random_hex(16 * UID_BATCH_SIZE)
    return [_format_uuid(digits[start : start + 32]) for start in range(0, 32 * UID_BATCH_SIZE, 32)]


def _format_uuid(digits: str) -> str:
    """Format 32 random hex digits as a version 4 UUID (RFC 9562)."""
    variant = "89ab"[int(digits[16], 16) & 3]
    return f"{digits[:8]}-{digits[8:12]}-4{digits[13:16]}-{variant}{digits[17:20]}-{digits[20:]}"


_NAME_SUFFIX_ALPHABET = "bcdfghjklmnpqrstvwxz2456789"  # as in Kubernetes; no vowels, so that no words form by chance
_NAME_SUFFIX_LENGTH = 5
MAX_GENERATED_NAME = 63  # so that the generated name still fits a label value and a DNS label

PARTIAL_SUBRESOURCES = frozenset({"approval", "ephemeralcontainers", "resize"})  # each updates a part of the object

# The metadata that an update of a subresource cannot change, by (resource, subresource). As in Kubernetes, the status
# subresource of most kinds can change all of it.
_MAIN_METADATA = ("labels", "annotations", "finalizers", "ownerReferences", "deletionTimestamp", "selfLink")
_ALL_METADATA = (*_MAIN_METADATA, "generateName", "deletionGracePeriodSeconds")
_PROTECTED_METADATA = {
    ("pods", "status"): ("ownerReferences", "deletionTimestamp"),
    ("pods", "ephemeralcontainers"): _MAIN_METADATA,
    ("pods", "resize"): _MAIN_METADATA,
    ("deployments.apps", "status"): ("labels",),
    ("apiservices.apiregistration.k8s.io", "status"): ("labels", "annotations", "finalizers", "ownerReferences"),
    ("flowschemas.flowcontrol.apiserver.k8s.io", "status"): _ALL_METADATA,
    ("prioritylevelconfigurations.flowcontrol.apiserver.k8s.io", "status"): _ALL_METADATA,
    ("resourceclaims.resource.k8s.io", "status"): _MAIN_METADATA,
    ("servicecidrs.networking.k8s.io", "status"): _MAIN_METADATA,
    ("validatingadmissionpolicies.admissionregistration.k8s.io", "status"): _MAIN_METADATA,
    ("volumeattachments.storage.k8s.io", "status"): _MAIN_METADATA,
}

# The fields that a write never owns in managedFields, by (resource, subresource). Kubernetes declares them separately
# from the fields that it discards, and the two differ for a few kinds.
_STATUS, _SPEC = from_dotted_paths("status"), from_dotted_paths("spec")
_METADATA_AND_SPEC = from_dotted_paths("metadata", "spec")
_RESET_FIELDS = {
    ("pods", "status"): from_dotted_paths("spec", "metadata.deletionTimestamp", "metadata.ownerReferences"),
    ("deployments.apps", "status"): from_dotted_paths("spec", "metadata.labels"),
    ("certificatesigningrequests.certificates.k8s.io", ""): from_dotted_paths("spec", "status"),
    ("certificatesigningrequests.certificates.k8s.io", "status"): from_dotted_paths("spec", "status.conditions"),
    ("certificatesigningrequests.certificates.k8s.io", "approval"): from_dotted_paths("spec", "status.certificate"),
    ("apiservices.apiregistration.k8s.io", "status"): _METADATA_AND_SPEC,
    ("flowschemas.flowcontrol.apiserver.k8s.io", "status"): _METADATA_AND_SPEC,
    ("prioritylevelconfigurations.flowcontrol.apiserver.k8s.io", "status"): _METADATA_AND_SPEC,
    ("servicecidrs.networking.k8s.io", "status"): EMPTY_SET,
    ("validatingadmissionpolicies.admissionregistration.k8s.io", "status"): _METADATA_AND_SPEC,
    ("volumeattachments.storage.k8s.io", "status"): _METADATA_AND_SPEC,
}
_GENERATION_COUNTS_DROPPED_FIELDS = ("endpointslices.discovery.k8s.io", "resourceslices.resource.k8s.io")
_NON_CONTENT_FIELDS = ("metadata", "status")


def reset_fields(resource: Resource, subresource: str) -> Fields:
    """Return the fields that a write to a resource or subresource ignores, and that its field manager never owns."""
    if (found := _RESET_FIELDS.get((resource.group_resource, subresource))) is not None:
        return found
    if subresource == "status" and (resource.custom or resource.kind == "CustomResourceDefinition"):
        is_discarded = resource.custom is not None  # earlier versions declare the opposite of what they do
        return _METADATA_AND_SPEC if is_discarded == features.enabled("StatusOwnsWrittenMetadata") else _SPEC
    if subresource == "status":
        return _SPEC
    if resource.kind == "ServiceCIDR" and not resource.custom and not features.enabled("ServiceCIDRStatusFieldWiping"):
        return EMPTY_SET
    return _STATUS if not subresource and "status" in resource.subresources else EMPTY_SET


def generate_name(prefix: str, choose: random.Random) -> str:
    """Return the prefix of a generateName with a random suffix."""
    number = choose.getrandbits(64)  # a single draw, because each one may be a system call
    suffix = ""
    for _ in range(_NAME_SUFFIX_LENGTH):
        number, digit = divmod(number, len(_NAME_SUFFIX_ALPHABET))
        suffix += _NAME_SUFFIX_ALPHABET[digit]
    return prefix[: MAX_GENERATED_NAME - _NAME_SUFFIX_LENGTH] + suffix


_SERVER_METADATA = ("uid", "creationTimestamp", "deletionTimestamp", "deletionGracePeriodSeconds", "selfLink")


def default_for_create(resource: Resource, obj: Object) -> None:
    """Bring a new object into the form that mutating webhooks receive."""
    for name in _SERVER_METADATA:
        obj["metadata"].pop(name, None)
    _set_defaults(resource, obj)


def default_for_update(resource: Resource, obj: Object, stored: Object) -> Object:
    """Set the defaults of an updated object, and return the stored object, normalized for comparisons with it."""
    _set_defaults(resource, obj)
    return _normalize_stored_object(resource, stored, obj)


def prepare_for_create(
    resource: Resource, obj: Object, uid: str, now: str, after_defaults: Callable[[], None] | None = None
) -> None:
    """Set the server-owned metadata of a new object, then run the strategy's hooks. `now` is an RFC 3339 timestamp.

    `after_defaults` is called after defaulting and before the strategy's `prepare_for_create` changes the object.
    """
    metadata = obj["metadata"]
    for name in ("deletionTimestamp", "deletionGracePeriodSeconds", "selfLink", "resourceVersion"):
        metadata.pop(name, None)
    metadata["uid"] = uid
    metadata["creationTimestamp"] = now
    resource.strategy.default(obj)
    if after_defaults is not None:
        after_defaults()
    gated_fields.drop_disabled_fields(resource.group_resource, obj, None)
    resource.strategy.prepare_for_create(obj)


def _set_defaults(resource: Resource, obj: Object) -> None:
    """Set an object's default values, and add the non-null empty fields that Kubernetes always serializes."""
    resource.strategy.default(obj)
    schema.fill_zero_values(obj, nulls=False)


def _copy_without_nulls(stored: Object) -> Object:
    """Return a copy of a stored object without its null fields. It shares the managedFields, which nothing modifies."""
    return schema.fill_zero_values(copy_sharing_managed_fields(stored), nulls=False)


def _set_defaults_except_in_spec(resource: Resource, obj: Object, stored: Object) -> Object:
    """Set the defaults of an object that shares the stored spec, and return the normalized stored object."""
    resource.strategy.default_status(obj)
    obj["spec"] = {}
    schema.fill_zero_values(obj, nulls=False)
    old = _copy_without_nulls({**stored, "spec": {}})
    obj["spec"] = old["spec"] = stored["spec"]
    return old


def _normalize_stored_object(resource: Resource, stored: Object, obj: Object) -> Object:
    """Return a stored object with the current defaults applied, for comparison with the updated object `obj`.

    An earlier release may have stored the object with other defaults or another normalization, and those differences
    must not count as changes. `stored` is not modified.
    """
    shape = schema.schema_for_kind(resource.api_version, resource.kind)
    if not isinstance(shape, ObjectSchema):
        return stored
    old = _copy_without_nulls(stored)
    if any(old.get(name) != obj.get(name) for name in old.keys() | obj.keys() if name not in _NON_CONTENT_FIELDS):
        if not shape.fits(old):
            old = shape.check_and_normalize(old, "", resource.kind, DecodeReport())
        _set_defaults(resource, old)
    return old


def convert_to_stored_form(obj: Object, old: Object, stored: Object) -> None:
    """Prepare an updated object for storage by adding the null fields that Go would serialize.

    `old` is the result of `prepare_for_update` for the object `stored`. An unchanged spec or Pod template keeps its
    stored JSON, because controllers and kubelets compute hashes of it.
    """
    spec, before = obj.get("spec"), old.get("spec")
    if old is stored or not spec or not before:
        schema.fill_zero_values(obj)
    elif spec == before:
        obj["spec"] = {}  # spares the work
        schema.fill_zero_values(obj)["spec"] = stored.get("spec", spec)
    else:
        has_same_template = "template" in stored.get("spec", ()) and spec.get("template") == before["template"]
        schema.fill_zero_values(obj)
        if has_same_template:
            spec["template"] = stored["spec"]["template"]


def prepare_for_update(
    resource: Resource,
    obj: Object,
    stored: Object,
    subresource: str = "",
    after_defaults: Callable[[Object], None] | None = None,
) -> Object:
    """Set the defaults of an updated object, and copy the fields that the update cannot change from the stored object.

    Return the stored object, normalized so that validation can compare it with `obj`. The callback `after_defaults`
    receives the normalized object before any field is copied.
    """
    if subresource == "status" and "spec" in stored and obj.get("spec") is stored["spec"]:  # see `apply_status_patch`
        old = _set_defaults_except_in_spec(resource, obj, stored)
    else:
        old = default_for_update(resource, obj, stored)
    if after_defaults is not None:
        after_defaults(old)
    metadata, before = obj["metadata"], old["metadata"]
    protected = _PROTECTED_METADATA.get((resource.group_resource, subresource), ())
    if resource.custom is not None and subresource == "status":
        protected = _ALL_METADATA
    for name in (*protected, "generation", "creationTimestamp"):
        if name in before:
            metadata[name] = before[name]
        else:
            metadata.pop(name, None)
    # Validation rejects any other change of these three.
    if "deletionTimestamp" in before:
        metadata["deletionTimestamp"] = before["deletionTimestamp"]
    for name in ("uid", "deletionGracePeriodSeconds"):
        if name in before:
            metadata.setdefault(name, before[name])
    if resource.group_resource in _GENERATION_COUNTS_DROPPED_FIELDS:
        resource.strategy.prepare_for_update(obj, old)
    if subresource != "status" or _status_update_drops_gated_fields(resource):
        gated_fields.drop_disabled_fields(resource.group_resource, obj, old)
    if subresource == "status":
        resource.strategy.prepare_for_status_update(obj, old)
    elif subresource in PARTIAL_SUBRESOURCES:
        resource.strategy.prepare_for_subresource_update(subresource, obj, old)
    else:
        resource.strategy.prepare_for_update(obj, old)
    return old


def _status_update_drops_gated_fields(resource: Resource) -> bool:
    if resource.group_resource == "pods":
        return features.enabled("PodStatusDropsGatedFields")
    return resource.group_resource != "customresourcedefinitions.apiextensions.k8s.io"
