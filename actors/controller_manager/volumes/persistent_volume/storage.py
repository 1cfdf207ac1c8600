"""Accessors and constants for PersistentVolumes, PersistentVolumeClaims and StorageClasses.

The annotations are the same as in Kubernetes, so its documentation and tools apply.
"""

from typing import Any

from kubus.actors.controller_manager.control_loop.actions import Patch
from kubus.api.quantity import bytes_of

Object = dict[str, Any]

CLAIMS, VOLUMES, CLASSES = "persistentvolumeclaims", "persistentvolumes", "storageclasses.storage.k8s.io"

BIND_COMPLETED = "pv.kubernetes.io/bind-completed"
BOUND_BY_CONTROLLER = "pv.kubernetes.io/bound-by-controller"
PROVISIONED_BY = "pv.kubernetes.io/provisioned-by"
STORAGE_PROVISIONER_ANNOTATION = "volume.kubernetes.io/storage-provisioner"
SELECTED_NODE = "volume.kubernetes.io/selected-node"
CLASS_ANNOTATION = "volume.beta.kubernetes.io/storage-class"  # deprecated, but takes precedence over storageClassName

PENDING, AVAILABLE, BOUND, RELEASED, FAILED, LOST = "Pending", "Available", "Bound", "Released", "Failed", "Lost"


def annotations(obj: Object) -> dict[str, str]:
    return obj["metadata"].get("annotations") or {}


def storage_class_name(obj: Object) -> str:
    """Return the name of the storage class of a volume or claim; empty for none."""
    return annotations(obj).get(CLASS_ANNOTATION) or obj["spec"].get("storageClassName") or ""


def phase_of(obj: Object) -> str:
    return str((obj.get("status") or {}).get("phase") or PENDING)


def volume_mode(obj: Object) -> str:
    return str(obj["spec"].get("volumeMode") or "Filesystem")


def requested_bytes(claim: Object) -> int:
    return bytes_of(((claim["spec"].get("resources") or {}).get("requests") or {}).get("storage") or 0)


def capacity_bytes(volume: Object) -> int:
    return bytes_of((volume["spec"].get("capacity") or {}).get("storage") or 0)


def is_deleting(obj: Object) -> bool:
    return "deletionTimestamp" in obj["metadata"]


def claim_ref_matches(volume: Object, claim: Object) -> bool:
    """Return whether the volume's claimRef matches the claim by namespace, name and, if it is set, UID."""
    reference = volume["spec"].get("claimRef")
    metadata = claim["metadata"]
    if not reference or reference.get("name") != metadata["name"]:
        return False
    if reference.get("namespace") != metadata["namespace"]:
        return False
    return reference.get("uid") in (None, "", metadata["uid"])


def claim_key(volume: Object) -> str:
    """Return the key of the claim that a volume refers to; empty when there is none."""
    reference = volume["spec"].get("claimRef") or {}
    return f"{reference['namespace']}/{reference['name']}" if reference.get("name") else ""


def claims_of_pod(pod: Object) -> list[str]:
    """Return the names of the PersistentVolumeClaims that a Pod uses, including those of its ephemeral volumes."""
    found = []
    for volume in pod["spec"].get("volumes") or ():
        if volume.get("persistentVolumeClaim"):
            found.append(volume["persistentVolumeClaim"]["claimName"])
        elif "ephemeral" in volume:
            found.append(f"{pod['metadata']['name']}-{volume['name']}")
    return found


def conditional_patch(
    resource: str, obj: Object, changes: Object, subresource: str | None = None, **more: Any
) -> Patch:
    """Return a patch that is conditional on the object's UID and resourceVersion."""
    metadata = obj["metadata"]
    guard = {"uid": metadata["uid"], "resourceVersion": metadata["resourceVersion"]}
    patch = {**changes, "metadata": {**(changes.get("metadata") or {}), **guard}}
    return Patch(resource, metadata.get("namespace"), metadata["name"], patch, subresource, **more)
