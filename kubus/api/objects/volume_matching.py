"""The rule that matches PersistentVolumeClaims (PVCs) to PersistentVolumes, and the fields that it reads.

The volume binder applies the rule to PVCs that bind immediately. The scheduler applies it to WaitForFirstConsumer PVCs,
and also checks each volume's node affinity. Both bind a volume by writing its claimRef. The annotations are the same as
in Kubernetes, so its documentation and tools apply.
"""

from collections.abc import Iterable
from typing import TYPE_CHECKING

from kubus.api.meta import Object, is_terminating
from kubus.api.objects.local_volumes import fixed_affinity
from kubus.api.objects.pods import volume_claim_name
from kubus.api.quantity import bytes_of
from kubus.api.selectors import from_label_selector

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import NodeSelector, ObjectReference, PersistentVolume, PersistentVolumeClaim, Pod
    from kubus.api_types.storage_v1 import StorageClass

CLAIMS, VOLUMES, CLASSES = "persistentvolumeclaims", "persistentvolumes", "storageclasses.storage.k8s.io"

BIND_COMPLETED = "pv.kubernetes.io/bind-completed"
BOUND_BY_CONTROLLER = "pv.kubernetes.io/bound-by-controller"
SELECTED_NODE = "volume.kubernetes.io/selected-node"
CLASS_ANNOTATION = "volume.beta.kubernetes.io/storage-class"  # deprecated, but takes precedence over storageClassName
NO_PROVISIONER = "kubernetes.io/no-provisioner"

PENDING, AVAILABLE, BOUND, RELEASED, FAILED, LOST = "Pending", "Available", "Bound", "Released", "Failed", "Lost"


def matching_volumes[VolumeT: "PersistentVolume | Object"](
    claim: PersistentVolumeClaim | Object, volumes: Iterable[VolumeT]
) -> list[VolumeT]:
    """Return the volumes that the PVC can be bound to: those reserved for it, then the available ones, smallest first.

    A volume whose claimRef names the PVC matches regardless of its StorageClass and labels.
    """
    spec, storage_class = claim["spec"], storage_class_name(claim)
    selector = from_label_selector(spec.get("selector") or {})
    reserved, available = [], []
    for volume in volumes:
        if volume["spec"].get("claimRef"):
            if claim_ref_matches(volume, claim):
                reserved.append(volume)
        elif storage_class_name(volume) == storage_class and phase_of(volume) == AVAILABLE:
            available.append(volume)
    available = [volume for volume in available if selector.matches(volume["metadata"].get("labels") or {})]
    ordered = (*sorted(reserved, key=_capacity_sort_key), *sorted(available, key=_capacity_sort_key))
    return [volume for volume in ordered if not _incompatibility_reason(claim, volume)]


def mismatch_reason(claim: PersistentVolumeClaim | Object, volume: PersistentVolume | Object) -> str:
    """Return why an unclaimed volume cannot satisfy a PVC that names it, or "" if it can."""
    if storage_class_name(volume) != storage_class_name(claim):
        return "storageClassName does not match"
    return _incompatibility_reason(claim, volume)


def _incompatibility_reason(claim: PersistentVolumeClaim | Object, volume: PersistentVolume | Object) -> str:
    wanted, offered = claim["spec"], volume["spec"]
    if is_terminating(volume):
        return f'the volume is marked for deletion "{volume["metadata"]["name"]}"'
    if capacity_bytes(volume) < requested_bytes(claim):
        return "requested PV is too small"
    if (wanted.get("volumeAttributesClassName") or "") != (offered.get("volumeAttributesClassName") or ""):
        return "volumeAttributesClassName does not match"
    if volume_mode(volume) != volume_mode(claim):
        return "incompatible volumeMode"
    if not set(wanted.get("accessModes") or ()) <= set(offered.get("accessModes") or ()):
        return "incompatible accessMode"
    return ""


def _capacity_sort_key(volume: PersistentVolume | Object) -> tuple[int, str]:
    return capacity_bytes(volume), volume["metadata"]["name"]


def claim_reference(claim: PersistentVolumeClaim | Object) -> ObjectReference:
    """Return the claimRef of a volume that is bound to the PVC."""
    metadata = claim["metadata"]
    return {
        "kind": "PersistentVolumeClaim",
        "apiVersion": "v1",
        "namespace": metadata["namespace"],
        "name": metadata["name"],
        "uid": metadata["uid"],
        "resourceVersion": metadata["resourceVersion"],
    }


def binding_patch(claim: PersistentVolumeClaim | Object, volume: PersistentVolume | Object) -> Object:
    """Return the merge patch that binds a volume to a PVC. It conflicts if the volume has changed."""
    metadata: Object = {"uid": volume["metadata"]["uid"], "resourceVersion": volume["metadata"]["resourceVersion"]}
    if not volume["spec"].get("claimRef"):
        metadata["annotations"] = {BOUND_BY_CONTROLLER: "yes"}
    return {"metadata": metadata, "spec": {"claimRef": claim_reference(claim)}}


def claim_ref_matches(volume: PersistentVolume | Object, claim: PersistentVolumeClaim | Object) -> bool:
    """Return whether the volume's claimRef matches the PVC by namespace, name and, if it is set, UID."""
    reference, metadata = volume["spec"].get("claimRef") or {}, claim["metadata"]
    if (reference.get("namespace"), reference.get("name")) != (metadata["namespace"], metadata["name"]):
        return False
    return not reference.get("uid") or reference["uid"] == metadata["uid"]


def is_bound_to(volume: PersistentVolume | Object, claim: PersistentVolumeClaim | Object) -> bool:
    """Return whether the volume's claimRef has the PVC's UID. Without a UID, a claimRef only reserves the volume."""
    return bool((volume["spec"].get("claimRef") or {}).get("uid") == claim["metadata"]["uid"])


def is_bound(claim: PersistentVolumeClaim | Object) -> bool:
    """Return whether the volume binder has completed the PVC's binding. A volumeName alone is only a request."""
    return bool(claim["spec"].get("volumeName")) and BIND_COMPLETED in annotations(claim)


def waits_for_consumer(storage_class: StorageClass | Object | None) -> bool:
    return storage_class is not None and storage_class.get("volumeBindingMode") == "WaitForFirstConsumer"


def annotations(obj: PersistentVolume | PersistentVolumeClaim | Object) -> dict[str, str]:
    return obj["metadata"].get("annotations") or {}


def selected_node(claim: PersistentVolumeClaim | Object) -> str:
    return annotations(claim).get(SELECTED_NODE) or ""


def storage_class_name(obj: PersistentVolume | PersistentVolumeClaim | Object) -> str:
    """Return the name of the StorageClass of a volume or PVC, or "" if it has none."""
    return annotations(obj).get(CLASS_ANNOTATION, obj["spec"].get("storageClassName")) or ""


def phase_of(obj: PersistentVolume | PersistentVolumeClaim | Object) -> str:
    return str((obj.get("status") or {}).get("phase") or PENDING)


def volume_mode(obj: PersistentVolume | PersistentVolumeClaim | Object) -> str:
    return str(obj["spec"].get("volumeMode") or "Filesystem")


def requested_bytes(claim: PersistentVolumeClaim | Object) -> int:
    return bytes_of(((claim["spec"].get("resources") or {}).get("requests") or {}).get("storage") or 0)


def capacity_bytes(volume: PersistentVolume | Object) -> int:
    return bytes_of((volume["spec"].get("capacity") or {}).get("storage") or 0)


def node_affinity_of(volume: PersistentVolume | Object) -> NodeSelector | None:
    """Return the NodeSelector of the nodes that can access a volume, or None if all nodes can."""
    return (fixed_affinity(volume) or {}).get("required")


def claim_key(volume: PersistentVolume | Object) -> str:
    """Return the namespace/name of the PVC that a volume refers to, or "" if there is none."""
    reference = volume["spec"].get("claimRef") or {}
    return f"{reference.get('namespace', '')}/{reference['name']}" if reference.get("name") else ""


def claims_of_pod(pod: Pod | Object) -> dict[str, bool]:
    """Return the names of the PVCs that a Pod uses, each with whether it belongs to an ephemeral volume."""
    found: dict[str, bool] = {}
    for volume in pod["spec"].get("volumes") or ():
        if name := volume_claim_name(pod["metadata"]["name"], volume):
            found[name] = found.get(name) or not volume.get("persistentVolumeClaim")
    return found


def claim_keys_of_pod(pod: Pod | Object) -> list[str]:
    """Return the namespace/name of each PVC that a Pod uses."""
    names = claims_of_pod(pod)
    return [f"{pod['metadata']['namespace']}/{name}" for name in names] if names else []
