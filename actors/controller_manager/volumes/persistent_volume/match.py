"""Finds the best PersistentVolume for a claim: one pre-bound to it, or else the smallest available one that fits."""

from collections.abc import Iterable
from typing import Any

from kubus.actors.controller_manager.volumes.persistent_volume.storage import (
    AVAILABLE,
    capacity_bytes,
    claim_ref_matches,
    is_deleting,
    phase_of,
    requested_bytes,
    storage_class_name,
    volume_mode,
)
from kubus.api.objects.node_selector import matches_selector
from kubus.api.selectors import from_label_selector

Object = dict[str, Any]


def best_volume(claim: Object, volumes: Iterable[Object], node: Object | None, delayed: bool) -> Object | None:
    """Return the volume to bind, or None. With `delayed` (no node selected yet), only a pre-bound volume qualifies."""
    candidates = [volume for volume in volumes if _can_satisfy_claim(claim, volume, node)]
    named = [volume for volume in candidates if claim_ref_matches(volume, claim)]
    if named:
        return min(named, key=_smallest_first_sort_key)
    if delayed:
        return None
    selector = claim["spec"].get("selector")
    wanted = from_label_selector(selector) if selector else None
    free = [volume for volume in candidates if _is_available(claim, volume)]
    if wanted is not None:
        free = [volume for volume in free if wanted.matches(volume["metadata"].get("labels"))]
    return min(free, key=_smallest_first_sort_key, default=None)


def mismatch_reason(claim: Object, volume: Object) -> str:
    """Return why the volume cannot satisfy the claim, or "" if it can."""
    if capacity_bytes(volume) < requested_bytes(claim):
        return "requested PV is too small"
    if storage_class_name(volume) != storage_class_name(claim):
        return "storageClassName does not match"
    if volume_mode(volume) != volume_mode(claim):
        return "incompatible volumeMode"
    if not _has_access_modes(claim, volume):
        return "incompatible accessMode"
    return ""


def _can_satisfy_claim(claim: Object, volume: Object, node: Object | None) -> bool:
    if is_deleting(volume) or capacity_bytes(volume) < requested_bytes(claim):
        return False
    if volume_mode(volume) != volume_mode(claim) or storage_class_name(volume) != storage_class_name(claim):
        return False
    affinity = (volume["spec"].get("nodeAffinity") or {}).get("required")
    if node is not None and not matches_selector(affinity, node):
        return False
    return _has_access_modes(claim, volume)


def _has_access_modes(claim: Object, volume: Object) -> bool:
    return set(claim["spec"].get("accessModes") or ()) <= set(volume["spec"].get("accessModes") or ())


def _is_available(claim: Object, volume: Object) -> bool:
    return not volume["spec"].get("claimRef") and phase_of(volume) == AVAILABLE


def _smallest_first_sort_key(volume: Object) -> tuple[int, str]:
    return capacity_bytes(volume), volume["metadata"]["name"]
