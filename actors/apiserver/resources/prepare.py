"""Set or carry over the server-owned metadata of an object, and run the defaulting and prepare hooks of its kind.

These functions run after a request is decoded and before it is validated.
"""

import os
import random
from collections.abc import Callable
from typing import Any

from kubus.actors.apiserver.resources import schema
from kubus.actors.apiserver.resources.apply.field_set import EMPTY_SET, Fields, from_paths
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.resources.schema import gated_fields
from kubus.actors.apiserver.resources.schema.shapes import DecodeReport, Struct
from kubus.api.meta import copied

UID_BATCH_SIZE = 64  # UIDs per batch

_unused_uids: list[str] = []
os.register_at_fork(after_in_child=_unused_uids.clear)  # a forked child must not reuse its parent's UIDs


def new_uid() -> str:
    """Return a new random (version 4) UUID."""
    if not _unused_uids:
        _unused_uids.extend(_generate_uid_batch())
    return _unused_uids.pop()


def _generate_uid_batch() -> list[str]:
    """Generate UIDs in a batch. A system call and a `uuid.UUID` for each would take about 5% of a create request."""
    digits = os.urandom(16 * UID_BATCH_SIZE).hex()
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
_STATUS, _SPEC, _METADATA_AND_SPEC = from_paths("status"), from_paths("spec"), from_paths("metadata", "spec")
_RESET_FIELDS = {
    ("pods", "status"): from_paths("spec", "metadata.deletionTimestamp", "metadata.ownerReferences"),
    ("deployments.apps", "status"): from_paths("spec", "metadata.labels"),
    ("certificatesigningrequests.certificates.k8s.io", ""): from_paths("spec", "status"),
    ("certificatesigningrequests.certificates.k8s.io", "status"): from_paths("spec", "status.conditions"),
    ("certificatesigningrequests.certificates.k8s.io", "approval"): from_paths("spec", "status.certificate"),
    ("apiservices.apiregistration.k8s.io", "status"): _METADATA_AND_SPEC,
    ("customresourcedefinitions.apiextensions.k8s.io", "status"): _METADATA_AND_SPEC,
    ("flowschemas.flowcontrol.apiserver.k8s.io", "status"): _METADATA_AND_SPEC,
    ("prioritylevelconfigurations.flowcontrol.apiserver.k8s.io", "status"): _METADATA_AND_SPEC,
    ("servicecidrs.networking.k8s.io", "status"): EMPTY_SET,
    ("validatingadmissionpolicies.admissionregistration.k8s.io", "status"): _METADATA_AND_SPEC,
    ("volumeattachments.storage.k8s.io", "status"): _METADATA_AND_SPEC,
}
_NOT_CONTENT = ("metadata", "status")


def reset_fields(resource: Resource, subresource: str) -> Fields:
    """Return the fields that a write to a resource or subresource does not own."""
    if (found := _RESET_FIELDS.get((resource.group_resource, subresource))) is not None:
        return found
    if subresource == "status":
        return _SPEC
    return _STATUS if not subresource and "status" in resource.subresources else EMPTY_SET


def generate_name(prefix: str, choose: random.Random) -> str:
    """Return the prefix of a generateName with a random suffix."""
    number = choose.getrandbits(64)  # a single draw, because each one may be a system call
    suffix = ""
    for _ in range(_NAME_SUFFIX_LENGTH):
        number, digit = divmod(number, len(_NAME_SUFFIX_ALPHABET))
        suffix += _NAME_SUFFIX_ALPHABET[digit]
    return prefix[: MAX_GENERATED_NAME - _NAME_SUFFIX_LENGTH] + suffix


def prepare_for_create(
    resource: Resource, obj: dict[str, Any], uid: str, now: str, after_defaults: Callable[[], None] | None = None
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


def _set_defaults(resource: Resource, obj: dict[str, Any]) -> None:
    """Set the defaults and the zero values other than null. Updates compare objects in this form."""
    resource.strategy.default(obj)
    schema.fill_zero_values(obj, nulls=False)


def _comparable_form(resource: Resource, stored: dict[str, Any], obj: dict[str, Any]) -> dict[str, Any]:
    """Return a stored object in the form of `obj`, whose defaults are set. `stored` is not modified.

    An earlier release may have stored it with other defaults or another normalization, which must not count as changes.
    """
    shape = schema.shape_for_kind(resource.api_version, resource.kind)
    if not isinstance(shape, Struct):
        return stored
    old = schema.fill_zero_values(copied(stored), nulls=False)
    if any(old.get(name) != obj.get(name) for name in old.keys() | obj.keys() if name not in _NOT_CONTENT):
        if not shape.fits(old):
            old = shape.check_and_normalize(old, "", resource.kind, DecodeReport())
        _set_defaults(resource, old)
    return old


def to_stored_form(obj: dict[str, Any], old: dict[str, Any], stored: dict[str, Any]) -> None:
    """Add the null fields to an updated object. `old` is what `prepare_for_update` returned for `stored`.

    An unchanged spec or Pod template keeps its stored text, because controllers and kubelets hash that text.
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
    obj: dict[str, Any],
    stored: dict[str, Any],
    subresource: str = "",
    after_defaults: Callable[[dict[str, Any]], None] | None = None,
) -> dict[str, Any]:
    """Set defaults, and carry over what an update of an object or of a subresource cannot change.

    Return the stored object in the form in which validation must compare it with `obj`. `after_defaults` receives that
    form before anything is carried over.
    """
    _set_defaults(resource, obj)
    old = _comparable_form(resource, stored, obj)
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
    gated_fields.drop_disabled_fields(resource.group_resource, obj, old)
    if subresource == "status":
        resource.strategy.prepare_for_status_update(obj, old)
    elif subresource in PARTIAL_SUBRESOURCES:
        resource.strategy.prepare_for_subresource_update(subresource, obj, old)
    else:
        resource.strategy.prepare_for_update(obj, old)
    return old
