"""The built-in StorageClasses, and their provisioners `kubus.dev/hostpath` and `kubus.dev/disk`.

A new volume has no directory and no node affinity. The `local_volumes` controller adds both when its first Pod is
scheduled, so a claim binds immediately and its Pod can still run on any machine. The path
is the volume's location on a kubelet that shares the controller manager's data directory.
"""

from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import Action, Create, conditional_patch
from kubus.api.objects.default_classes import DEFAULT_STORAGE_CLASS_ANNOTATION, default_class_name
from kubus.api.objects.local_volumes import (
    ANY_NODE,
    BIND_OPTIONS,
    DISK_CLASS,
    DISK_PROVISIONER,
    DISK_SIZE,
    KIND_PROVISIONER,
    PROVISIONED_BY,
    PROVISIONER,
    UNUSED,
    host_path_in,
)
from kubus.api.objects.mount_settings import split_options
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
# Claims for `standard` are written for directories, whose size is not enforced, so they request anything from 1Mi to
# 1Ti. A sparse disk of this size holds what any test writes, and is created as quickly as a small one.
STANDARD_DISK_BYTES = 64 << 30
KIND_PARAMETERS = {"nodePath", "pathPattern"}  # kind's provisioner ignores all others
SINGLE_NODE_MODES = {"ReadWriteOnce", "ReadWriteOncePod"}


def reconcile_classes(classes: Mapping[str, StorageClass], binding_mode: str, default: str) -> list[Action]:
    """Return the actions that create the built-in StorageClasses, and mark the `default` that the config names.

    Without one, the default of an existing cluster stays. `standard` is not brought back if a user has replaced it.
    """
    is_replaced = classes.keys() - {DISK_CLASS} or default_class_name("StorageClass", classes.values())
    actions: list[Action] = []
    for name, provisioner in ((DEFAULT_CLASS, PROVISIONER), (DISK_CLASS, DISK_PROVISIONER)):
        is_default = name == (default or DEFAULT_CLASS)
        if name not in classes:
            if name in (DISK_CLASS, default) or not is_replaced:
                actions.append(_create_class(name, provisioner, binding_mode, is_default))
        elif default and is_default != bool(default_class_name("StorageClass", [classes[name]])):
            marks = {DEFAULT_STORAGE_CLASS_ANNOTATION: "true" if is_default else None}
            actions.append(conditional_patch(CLASSES, classes[name], {"metadata": {"annotations": marks}}))
    return actions


def _create_class(name: str, provisioner: str, binding_mode: str, is_default: bool) -> Create:
    metadata: ObjectMeta = {"name": name}
    if is_default:
        metadata["annotations"] = {DEFAULT_STORAGE_CLASS_ANNOTATION: "true"}
    obj: StorageClass = {
        "kind": "StorageClass",
        "apiVersion": "storage.k8s.io/v1",
        "metadata": metadata,
        "provisioner": provisioner,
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


def unsupported_class_reason(storage_class: StorageClass) -> str:
    """Return which setting of a StorageClass this provisioner cannot apply, or "" if there is none."""
    parameters = set(storage_class.get("parameters") or ())
    if storage_class["provisioner"] == KIND_PROVISIONER:
        parameters &= KIND_PARAMETERS
    if parameters:
        return f'the parameter "{min(parameters)}" is not supported; recreate the StorageClass without it'
    options = set(split_options(storage_class.get("mountOptions") or ())).difference(BIND_OPTIONS)
    if options and storage_class["provisioner"] == DISK_PROVISIONER:
        return f'the mount option "{min(options)}" is not supported: virtual disks have only {", ".join(BIND_OPTIONS)}'
    return ""


def new_volume(
    claim: PersistentVolumeClaim,
    storage_class: StorageClass,
    data_dir: Path,
    volume_type: str = "local",
    *,
    virtual_disks: bool = False,
) -> PersistentVolume:
    """Return a new PersistentVolume for a PVC, with its claimRef already set to that PVC."""
    name = volume_name(claim)
    is_standard_disk = virtual_disks and _can_be_disk(claim, storage_class)
    is_disk = is_standard_disk or storage_class["provisioner"] == DISK_PROVISIONER
    # Never an alias, because a provisioner of that name that is installed later would delete the volume as its own.
    provisioner = DISK_PROVISIONER if is_disk else PROVISIONER
    path = host_path_in(data_dir.resolve(), name, is_disk=is_disk)
    spec: PersistentVolumeSpec = {
        "capacity": {"storage": claim["spec"]["resources"]["requests"]["storage"]},
        "accessModes": list(claim["spec"]["accessModes"]),
        "persistentVolumeReclaimPolicy": storage_class.get("reclaimPolicy") or "Delete",
        "storageClassName": storage_class_name(claim),
        "volumeMode": "Filesystem",
        "claimRef": claim_reference(claim),
    }
    if volume_type == "local":
        spec["local"], spec["nodeAffinity"] = {"path": path}, ANY_NODE
    else:
        spec["hostPath"] = {"path": path, "type": "Directory"}
    if storage_class.get("mountOptions"):
        spec["mountOptions"] = list(storage_class["mountOptions"])
    own = {PROVISIONED_BY: provisioner, BOUND_BY_CONTROLLER: "yes", UNUSED: "true"}
    if is_standard_disk:
        own[DISK_SIZE] = str(STANDARD_DISK_BYTES)
    return {
        "kind": "PersistentVolume",
        "apiVersion": "v1",
        "metadata": {"name": name, "annotations": own},
        "spec": spec,
    }


def _can_be_disk(claim: PersistentVolumeClaim, storage_class: StorageClass) -> bool:
    """Files that several nodes share are not on the disk of one, and so do not lose power with it."""
    is_standard = storage_class_name(claim) == DEFAULT_CLASS and storage_class["provisioner"] != DISK_PROVISIONER
    return is_standard and SINGLE_NODE_MODES.issuperset(claim["spec"]["accessModes"])


def create_volume(
    claim: PersistentVolumeClaim, storage_class: StorageClass, data_dir: Path, volume_type: str, *, virtual_disks: bool
) -> Create:
    return Create(VOLUMES, new_volume(claim, storage_class, data_dir, volume_type, virtual_disks=virtual_disks))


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
