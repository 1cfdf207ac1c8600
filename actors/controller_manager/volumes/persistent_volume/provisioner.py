"""The `kubus.dev/hostpath` provisioner, which creates PersistentVolumes for the default StorageClass.

A new volume has no directory and no node affinity. The `local_volumes` controller adds both when its first Pod is
scheduled, so a claim binds immediately and its Pod can still run on any machine. Capacity is not enforced. The hostPath
is the volume's location on a kubelet that shares the controller manager's data directory.
"""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import Create
from kubus.api.machine import volume_store
from kubus.api.objects.default_classes import DEFAULT_STORAGE_CLASS_ANNOTATION
from kubus.api.objects.local_volumes import PROVISIONED_BY, PROVISIONER, UNUSED
from kubus.api.objects.volume_matching import (
    BOUND_BY_CONTROLLER,
    CLASSES,
    VOLUMES,
    claim_reference,
    storage_class_name,
    volume_mode,
)

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import PersistentVolume, PersistentVolumeClaim, PersistentVolumeSpec
    from kubus.api_types.meta_v1 import ObjectMeta
    from kubus.api_types.storage_v1 import StorageClass

DEFAULT_CLASS = "standard"
DELETABLE_HOST_PATH_ROOT = Path("/tmp")  # Kubernetes deletes user-created hostPath volumes only under this directory


def create_default_class(binding_mode: str) -> Create:
    """Return the action that creates the default StorageClass."""
    metadata: ObjectMeta = {"name": DEFAULT_CLASS, "annotations": {DEFAULT_STORAGE_CLASS_ANNOTATION: "true"}}
    obj: StorageClass = {
        "kind": "StorageClass",
        "apiVersion": "storage.k8s.io/v1",
        "metadata": metadata,
        "provisioner": PROVISIONER,
        "reclaimPolicy": "Delete",
        "volumeBindingMode": binding_mode,
        "allowVolumeExpansion": True,
    }
    return Create(CLASSES, obj, expected=False)


def volume_name(claim: PersistentVolumeClaim) -> str:
    return f"pvc-{claim['metadata']['uid']}"


def unsupported_claim_reason(claim: PersistentVolumeClaim) -> str:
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


def new_volume(claim: PersistentVolumeClaim, storage_class: StorageClass, data_dir: Path) -> PersistentVolume:
    """Return a new PersistentVolume for a PVC, with its claimRef already set to that PVC."""
    name = volume_name(claim)
    spec: PersistentVolumeSpec = {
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


def create_volume(claim: PersistentVolumeClaim, storage_class: StorageClass, data_dir: Path) -> Create:
    return Create(VOLUMES, new_volume(claim, storage_class, data_dir))


def directory_to_remove(volume: PersistentVolume) -> Path:
    """Return the hostPath directory to delete for a user-created volume. Raises ValueError unless it is under /tmp."""
    source = volume["spec"].get("hostPath")
    if source is None:
        name = volume["metadata"]["name"]
        raise ValueError(f'error getting deleter volume plugin for volume "{name}": no volume plugin matched')
    path = Path(source["path"])
    if DELETABLE_HOST_PATH_ROOT in path.parents and ".." not in path.parts:
        return path
    raise ValueError(f"host_path deleter only supports /tmp/.+ but received provided {path}")
