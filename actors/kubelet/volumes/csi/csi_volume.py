"""The description of a CSI volume, the mount rules from its CSIDriver object, and helpers for volume expansion.

The rules follow the upstream CSI volume plugin and the CSIDriver API reference.
"""

import hashlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from kubus.actors.kubelet.plugins.plugin import PluginCallError
from kubus.actors.kubelet.pods import pod as pods
from kubus.api.meta import has_true_condition
from kubus.api.objects import attachments
from kubus.api.objects.mount_settings import mount_options
from kubus.api.quantity import parse_quantity
from kubus.runtime.objects import Object

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import (
        CSIPersistentVolumeSource,
        PersistentVolume,
        PersistentVolumeClaim,
        Pod,
        SecretReference,
        Volume,
    )
    from kubus.api_types.storage_v1 import CSIDriver

SINGLE_NODE_ACCESS_MODES = frozenset({"ReadWriteOnce", "ReadWriteOncePod"})

Secret = tuple[str, str]  # namespace, name


class InvalidVolumeError(Exception):
    """An error for a CSI volume that cannot be mounted as specified."""


@dataclass(frozen=True, slots=True)
class CsiVolume:
    """A CSI volume. `name` is the PersistentVolume's name, or the Pod's volume name for an inline volume."""

    name: str
    driver: str
    handle: str
    fs_type: str = ""
    attributes: Mapping[str, str] = field(default_factory=dict)
    access_modes: Sequence[str] = ("ReadWriteOnce",)
    options: Sequence[str] = ()
    readonly: bool = False
    is_block: bool = False
    is_inline: bool = False  # a CSI ephemeral volume, which lives as long as its Pod
    stage_secret: Secret | None = None
    publish_secret: Secret | None = None
    expand_secret: Secret | None = None

    @property
    def source(self) -> CSIPersistentVolumeSource:
        return {"driver": self.driver, "volumeHandle": self.handle}

    @property
    def unique_name(self) -> str:
        return attachments.unique_name(self.source)


def from_persistent_volume(volume: PersistentVolume, readonly: bool) -> CsiVolume:
    """Return the CSI volume of a PersistentVolume. `readonly` is the Pod's requested access."""
    spec, source = volume["spec"], volume["spec"]["csi"]
    return CsiVolume(
        name=volume["metadata"]["name"],
        driver=source["driver"],
        handle=source["volumeHandle"],
        fs_type=source.get("fsType") or "",
        attributes=source.get("volumeAttributes") or {},
        access_modes=tuple(spec.get("accessModes") or ("ReadWriteOnce",)),
        options=tuple(spec.get("mountOptions") or ()) or mount_options(volume),
        readonly=readonly,
        is_block=(spec.get("volumeMode") or "Filesystem") == "Block",
        stage_secret=_secret_reference(source.get("nodeStageSecretRef")),
        publish_secret=_secret_reference(source.get("nodePublishSecretRef")),
        expand_secret=_secret_reference(source.get("nodeExpandSecretRef")),
    )


def from_inline_volume(pod: Pod, volume: Volume) -> CsiVolume:
    """Return the CSI ephemeral volume that a Pod defines inline."""
    source = volume["csi"]
    identity = hashlib.sha256(f"{pod['metadata']['uid']}{volume['name']}".encode()).hexdigest()
    secret = source.get("nodePublishSecretRef")
    return CsiVolume(
        name=volume["name"],
        driver=source["driver"],
        handle=f"csi-{identity}",
        fs_type=source.get("fsType") or "",
        attributes=source.get("volumeAttributes") or {},
        readonly=bool(source.get("readOnly")),
        is_inline=True,
        publish_secret=(pods.namespace(pod), secret["name"]) if secret else None,
    )


def _secret_reference(reference: SecretReference | None) -> Secret | None:
    return (reference["namespace"], reference["name"]) if reference else None


def check_lifecycle_mode(volume: CsiVolume, driver: CSIDriver | None) -> None:
    """Raise `InvalidVolumeError` unless the CSIDriver object (None if missing) supports the volume's lifecycle mode."""
    mode = "Ephemeral" if volume.is_inline else "Persistent"
    if driver is None:
        if volume.is_inline:
            raise InvalidVolumeError(
                f'volume mode "{mode}" not supported by driver {volume.driver} (no CSIDriver object)'
            )
        return
    modes = driver["spec"].get("volumeLifecycleModes") or ("Persistent",)
    if mode not in modes:
        listed = " ".join(f'"{each}"' for each in modes)
        raise InvalidVolumeError(
            f'volume mode "{mode}" not supported by driver {volume.driver} (only supports [{listed}])'
        )


def must_be_attached(volume: CsiVolume, driver: CSIDriver | None) -> bool:
    return not volume.is_inline and (driver is None or driver["spec"].get("attachRequired") is not False)


def supports_fs_group(volume: CsiVolume, driver: CSIDriver | None) -> bool:
    """Return whether the driver's fsGroupPolicy lets the kubelet apply fsGroup to the volume."""
    policy = ((driver or {}).get("spec") or {}).get("fsGroupPolicy") or "ReadWriteOnceWithFSType"
    if policy == "None" or volume.readonly or volume.is_block:
        return False
    return policy == "File" or (bool(volume.fs_type) and not SINGLE_NODE_ACCESS_MODES.isdisjoint(volume.access_modes))


def pod_attributes(pod: Pod, volume: CsiVolume, driver: CSIDriver | None) -> dict[str, str]:
    """Return the Pod's details for the volume context, if the driver sets podInfoOnMount."""
    if driver is None or not driver["spec"].get("podInfoOnMount"):
        return {}
    return {
        "csi.storage.k8s.io/pod.name": pods.name(pod),
        "csi.storage.k8s.io/pod.namespace": pods.namespace(pod),
        "csi.storage.k8s.io/pod.uid": pod["metadata"]["uid"],
        "csi.storage.k8s.io/serviceAccount.name": pod["spec"].get("serviceAccountName") or "default",
        "csi.storage.k8s.io/ephemeral": str(volume.is_inline).lower(),
    }


RESIZE_PENDING_CONDITION = "FileSystemResizePending"
# PVC conditions.
RESIZE_CONDITIONS = frozenset({RESIZE_PENDING_CONDITION, "Resizing", "ControllerResizeError", "NodeResizeError"})
# Values of a PVC's `allocatedResourceStatuses`.
RESIZE_PENDING, RESIZE_IN_PROGRESS = "NodeResizePending", "NodeResizeInProgress"
RESIZE_INFEASIBLE = "NodeResizeInfeasible"
INFEASIBLE_CODES = ("INVALID_ARGUMENT", "OUT_OF_RANGE", "NOT_FOUND")  # no retry with the same size can succeed

NODE_EXPANSION_NOT_REQUIRED = "volume.kubernetes.io/node-expansion-not-required"  # the resizer's annotation of a PVC


def is_expanded_on_each_node(claim: PersistentVolumeClaim) -> bool:
    is_shared = "ReadWriteMany" in (claim["spec"].get("accessModes") or ())
    return is_shared and NODE_EXPANSION_NOT_REQUIRED not in (claim["metadata"].get("annotations") or {})


def node_resize_status(claim: PersistentVolumeClaim) -> str:
    return ((claim.get("status") or {}).get("allocatedResourceStatuses") or {}).get("storage") or ""


def is_resize_pending(claim: PersistentVolumeClaim | None) -> bool:
    """Return whether a PVC waits for its node, by its resize status or else the FileSystemResizePending condition.

    The external resizer sets both after growing the volume. The kubelet then has the driver expand the file system,
    and updates the PVC's status. After an infeasible attempt, it waits until the resizer asks again.
    """
    if claim is None or (status := node_resize_status(claim)) == RESIZE_INFEASIBLE:
        return False
    return status in (RESIZE_PENDING, RESIZE_IN_PROGRESS) or has_true_condition(claim, RESIZE_PENDING_CONDITION)


def pending_resize_capacity(claim: PersistentVolumeClaim, volume: PersistentVolume) -> str:
    """Return a PersistentVolume's capacity if it exceeds the capacity of its PVC, or else an empty string."""
    size = volume["spec"]["capacity"]["storage"]
    had = ((claim.get("status") or {}).get("capacity") or {}).get("storage") or "0"
    return str(size) if parse_quantity(had) < parse_quantity(size) else ""


def expansion_done_patch(claim: PersistentVolumeClaim, size: str) -> Object:
    """Return the PVC status patch that marks the expansion as complete."""
    kept = [item for item in claim["status"].get("conditions") or () if item["type"] not in RESIZE_CONDITIONS]
    status = {"capacity": {"storage": size}, "conditions": kept or None, "allocatedResourceStatuses": {"storage": None}}
    return {"metadata": {"uid": claim["metadata"]["uid"]}, "status": status}


def expansion_started_patch(claim: PersistentVolumeClaim) -> Object | None:
    if node_resize_status(claim) != RESIZE_PENDING:
        return None
    status = {"allocatedResourceStatuses": {"storage": RESIZE_IN_PROGRESS}}
    return {"metadata": {"uid": claim["metadata"]["uid"]}, "status": status}


def expansion_failed_patch(claim: PersistentVolumeClaim, size: str, error: PluginCallError, now: str) -> Object | None:
    """Return the PVC status patch that reports a failed expansion, or None if there is nothing new to report.

    If the user has since asked for another size, the failure counts as infeasible, so that the resizer can recover.
    """
    if not error.is_final or not node_resize_status(claim):
        return None
    conditions = claim["status"].get("conditions") or []
    message = f"failed to expand pvc with {error}"
    is_withdrawn = parse_quantity(claim["spec"]["resources"]["requests"]["storage"]) != parse_quantity(size)
    status: Object = {}
    if error.code in INFEASIBLE_CODES or is_withdrawn:
        status["allocatedResourceStatuses"] = {"storage": RESIZE_INFEASIBLE}
    if not any(item["type"] == "NodeResizeError" and item.get("message") == message for item in conditions):
        failure = {"type": "NodeResizeError", "status": "True", "lastTransitionTime": now, "message": message}
        status["conditions"] = [*(item for item in conditions if item["type"] != "NodeResizeError"), failure]
    return {"metadata": {"uid": claim["metadata"]["uid"]}, "status": status} if status else None
