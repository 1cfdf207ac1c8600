"""The `kubus.dev/hostpath` provisioner, which creates PersistentVolumes for the default StorageClass.

A new volume has no directory and no node affinity. The `local_volumes` controller adds both when its first Pod is
scheduled, so a claim binds immediately and its Pod can still run on any machine. Capacity is not enforced. The hostPath
is the volume's location on a kubelet that shares the controller manager's data directory.
"""

from collections.abc import Iterable
from pathlib import Path

from kubus.actors.controller_manager.control_loop.actions import Create
from kubus.api.machine import volume_store
from kubus.api.meta import Object
from kubus.api.objects.local_volumes import PROVISIONED_BY, PROVISIONER, UNUSED
from kubus.api.objects.volume_matching import (
    BOUND_BY_CONTROLLER,
    CLASSES,
    VOLUMES,
    annotations,
    claim_reference,
    storage_class_name,
    volume_mode,
)

DEFAULT_CLASS = "standard"
IS_DEFAULT_CLASS_ANNOTATION = "storageclass.kubernetes.io/is-default-class"
DELETABLE_HOST_PATH_ROOT = Path("/tmp")  # Kubernetes deletes user-created hostPath volumes only under this directory


def create_default_class(binding_mode: str) -> Create:
    """Return the action that creates the default StorageClass."""
    metadata = {"name": DEFAULT_CLASS, "annotations": {IS_DEFAULT_CLASS_ANNOTATION: "true"}}
    obj = {
        "kind": "StorageClass",
        "apiVersion": "storage.k8s.io/v1",
        "metadata": metadata,
        "provisioner": PROVISIONER,
        "reclaimPolicy": "Delete",
        "volumeBindingMode": binding_mode,
        "allowVolumeExpansion": True,
    }
    return Create(CLASSES, obj, expected=False)


def default_class_name(classes: Iterable[Object]) -> str:
    """Return the name of the newest class that is marked as the default."""
    marked = [item["metadata"] for item in classes if annotations(item).get(IS_DEFAULT_CLASS_ANNOTATION) == "true"]
    newest = max(marked, key=lambda item: (item.get("creationTimestamp", ""), item["name"]), default=None)
    return newest["name"] if newest is not None else ""


def volume_name(claim: Object) -> str:
    return f"pvc-{claim['metadata']['uid']}"


def unsupported_claim_reason(claim: Object) -> str:
    """Return why this provisioner cannot satisfy the claim, or "" if it can."""
    if volume_mode(claim) == "Block":
        return "volumeMode Block is not supported: volumes of this class are directories"
    if claim["spec"].get("selector"):
        return "claim.Spec.Selector is not supported for dynamic provisioning"
    if claim["spec"].get("dataSource") or claim["spec"].get("dataSourceRef"):
        return "a dataSource is not supported: volumes of this class are created empty"
    if claim["spec"].get("volumeAttributesClassName"):
        return "volumeAttributesClassName is not supported: only CSI volumes have attributes"
    return ""


def new_volume(claim: Object, storage_class: Object, data_dir: Path) -> Object:
    """Return a new PersistentVolume for a PVC, with its claimRef already set to that PVC."""
    name = volume_name(claim)
    spec: Object = {
        "capacity": {"storage": claim["spec"]["resources"]["requests"]["storage"]},
        "accessModes": list(claim["spec"]["accessModes"]),
        "persistentVolumeReclaimPolicy": storage_class.get("reclaimPolicy") or "Delete",
        "storageClassName": storage_class_name(claim),
        "volumeMode": "Filesystem",
        "hostPath": {"path": str(data_dir.resolve() / volume_store.VOLUMES / name), "type": "Directory"},
        "claimRef": claim_reference(claim),
    }
    if storage_class.get("mountOptions"):
        spec["mountOptions"] = list(storage_class["mountOptions"])
    own = {PROVISIONED_BY: PROVISIONER, BOUND_BY_CONTROLLER: "yes", UNUSED: "true"}
    return {
        "kind": "PersistentVolume",
        "apiVersion": "v1",
        "metadata": {"name": name, "annotations": own},
        "spec": spec,
    }


def create_volume(claim: Object, storage_class: Object, data_dir: Path) -> Create:
    return Create(VOLUMES, new_volume(claim, storage_class, data_dir))


def directory_to_remove(volume: Object) -> Path:
    """Return the hostPath directory to delete for a user-created volume. Raises ValueError unless it is under /tmp."""
    source = volume["spec"].get("hostPath")
    if source is None:
        name = volume["metadata"]["name"]
        raise ValueError(f'error getting deleter volume plugin for volume "{name}": no volume plugin matched')
    path = Path(source["path"])
    if DELETABLE_HOST_PATH_ROOT in path.parents and ".." not in path.parts:
        return path
    raise ValueError(f"host_path deleter only supports /tmp/.+ but received provided {path}")
