"""Admission plugins for PersistentVolumes and PersistentVolumeClaims (PVCs).

DefaultStorageClass assigns the default class to a PVC that specifies none. PersistentVolumeClaimResize allows expanding
only bound PVCs whose StorageClass permits it. StorageObjectInUseProtection adds a finalizer that blocks deletion while
the object is in use; a controller adds missing finalizers and removes them.
"""

from kubus.actors.apiserver.admission.attributes import AdmissionAttributes
from kubus.api.meta import Object
from kubus.api.quantity import parse_quantity

PROTECTION_FINALIZERS = {
    "persistentvolumes": "kubernetes.io/pv-protection",
    "persistentvolumeclaims": "kubernetes.io/pvc-protection",
    "volumeattributesclasses.storage.k8s.io": "kubernetes.io/vac-protection",
}


def add_protection_finalizer(attrs: AdmissionAttributes, obj: Object, _: None) -> None:
    """Add the protection finalizer to a new PersistentVolume, PersistentVolumeClaim or VolumeAttributesClass."""
    metadata, finalizer = obj["metadata"], PROTECTION_FINALIZERS[attrs.resource.group_resource]
    if finalizer not in (metadata.get("finalizers") or ()):
        metadata["finalizers"] = [*(metadata.get("finalizers") or ()), finalizer]


STORAGE_CLASSES_PREFIX = b"/registry/storage.k8s.io/storageclasses/"
CLASS_ANNOTATION = "volume.beta.kubernetes.io/storage-class"


def set_default_storage_class(attrs: AdmissionAttributes, claim: Object, _: None) -> None:
    """Set the default StorageClass. An empty `storageClassName` explicitly requests no class and is left unchanged."""
    if claim["spec"].get("storageClassName") is not None:
        return
    if CLASS_ANNOTATION in (claim["metadata"].get("annotations") or {}):
        return
    if default := attrs.default_class_name(STORAGE_CLASSES_PREFIX, "StorageClass"):
        claim["spec"]["storageClassName"] = default


BOUND = "Bound"


def check_claim_resize(attrs: AdmissionAttributes, claim: Object, old: Object) -> None:
    """Raise ApiError (Forbidden) if the update expands a PersistentVolumeClaim that cannot be expanded."""
    wanted, had = _requested_size(claim), _requested_size(old)
    if wanted == had or parse_quantity(wanted) <= parse_quantity(had):
        return
    if (old.get("status") or {}).get("phase") != BOUND:
        raise attrs.forbidden("Only bound persistent volume claims can be expanded")
    if not _allows_volume_expansion(attrs, claim):
        raise attrs.forbidden(
            "only dynamically provisioned pvc can be resized and the storageclass that provisions the pvc must "
            "support resize"
        )


def _requested_size(claim: Object) -> str:
    return ((claim["spec"].get("resources") or {}).get("requests") or {}).get("storage", "0")


def _allows_volume_expansion(attrs: AdmissionAttributes, claim: Object) -> bool:
    annotations = claim["metadata"].get("annotations") or {}
    name = annotations.get(CLASS_ANNOTATION) or claim["spec"].get("storageClassName") or ""
    entry = attrs.deps.cache.get(STORAGE_CLASSES_PREFIX, name) if name else None
    return entry is not None and bool(entry.content().get("allowVolumeExpansion"))
