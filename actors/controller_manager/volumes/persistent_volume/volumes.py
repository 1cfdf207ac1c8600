"""Reconciles one PersistentVolume by setting its phase and applying its reclaim policy.

The data is removed before the object, because nothing would clean up the directory afterwards.
"""

from pathlib import Path
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import (
    Action,
    ConfirmAbsent,
    Delete,
    EmitEvent,
    conditional_patch,
)
from kubus.actors.controller_manager.volumes.persistent_volume import provisioner
from kubus.api.meta import Object, is_terminating
from kubus.api.objects.local_volumes import PROVISIONED_BY, is_local
from kubus.api.objects.volume_matching import (
    AVAILABLE,
    BOUND,
    BOUND_BY_CONTROLLER,
    CLAIMS,
    FAILED,
    RELEASED,
    VOLUMES,
    annotations,
    phase_of,
)

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import PersistentVolume, PersistentVolumeClaim


def reconcile_volume(volume: PersistentVolume, claim: PersistentVolumeClaim | None) -> tuple[Path | None, list[Action]]:
    """Reconcile a PersistentVolume. Return a directory to remove first (or None) and the actions to run afterwards.

    `claim` is the existing PVC that the volume's claimRef names.
    """
    reference = volume["spec"].get("claimRef")
    if not reference or not reference.get("uid"):  # without a UID, the volume is only reserved for a claim
        return None, _set_phase(volume, AVAILABLE)
    if not reference.get("namespace") or not reference.get("name"):  # nothing can confirm that the claim is gone
        return None, []
    if claim is None or claim["metadata"]["uid"] != reference["uid"]:
        return _release_and_reclaim(volume)
    named = claim["spec"].get("volumeName")
    if named and named != volume["metadata"]["name"]:
        return _unbind_volume(volume)
    return None, _set_phase(volume, BOUND) if named else []  # the claim's reconcile completes the binding


def _release_and_reclaim(volume: PersistentVolume) -> tuple[Path | None, list[Action]]:
    """Mark a volume whose claim is gone as Released, and then apply its reclaim policy."""
    phase = phase_of(volume)
    if phase not in (RELEASED, FAILED):
        reference = volume["spec"]["claimRef"]
        gone = ConfirmAbsent(CLAIMS, reference["namespace"], reference["name"], reference["uid"])
        return None, [gone, *_set_phase(volume, RELEASED)]
    policy = volume["spec"].get("persistentVolumeReclaimPolicy") or "Retain"
    if policy == "Retain" or is_terminating(volume) or phase == FAILED:
        return None, []
    if policy == "Recycle":
        return None, mark_volume_failed(volume, "VolumeFailedRecycle", "Recycle is not supported: use Retain or Delete")
    return _reclaim_by_deletion(volume)


def _reclaim_by_deletion(volume: PersistentVolume) -> tuple[Path | None, list[Action]]:
    if is_local(volume):
        return None, []  # the local-volume controller deletes it, on the machine that holds it
    try:
        directory = provisioner.directory_to_remove(volume)
    except ValueError as error:
        if PROVISIONED_BY in annotations(volume) or "csi" in volume["spec"]:
            return None, []  # the external provisioner deletes it
        return None, mark_volume_failed(volume, "VolumeFailedDelete", str(error))
    metadata = volume["metadata"]
    return directory, [Delete.of(VOLUMES, volume, resource_version=metadata["resourceVersion"])]


def _unbind_volume(volume: PersistentVolume) -> tuple[Path | None, list[Action]]:
    """Release or unbind a PersistentVolume whose claimRef names a PVC that is bound to another volume."""
    is_disposable = volume["spec"].get("persistentVolumeReclaimPolicy") == "Delete" or is_local(volume)
    if PROVISIONED_BY in annotations(volume) and is_disposable:
        released = phase_of(volume) in (RELEASED, FAILED)
        return _release_and_reclaim(volume) if released else (None, _set_phase(volume, RELEASED))
    if annotations(volume).get(BOUND_BY_CONTROLLER):
        changes: Object = {"metadata": {"annotations": {BOUND_BY_CONTROLLER: None}}, "spec": {"claimRef": None}}
    else:
        changes = {"spec": {"claimRef": {"uid": None}}}
    return None, [conditional_patch(VOLUMES, volume, changes)]


def mark_volume_failed(volume: PersistentVolume, reason: str, message: str) -> list[Action]:
    """Return the actions that mark a volume as Failed because its reclaim policy could not be applied."""
    status = {"phase": FAILED, "message": message}
    return [
        conditional_patch(VOLUMES, volume, {"status": status}, "status"),
        EmitEvent(volume, "Warning", reason, message),
    ]


def _set_phase(volume: PersistentVolume, phase: str) -> list[Action]:
    if phase_of(volume) == phase:
        return []
    return [conditional_patch(VOLUMES, volume, {"status": {"phase": phase, "message": None}}, "status")]
