"""Tracks the volumes that count against CSINode limits, like kube-scheduler's NodeVolumeLimits plugin.

An unbound PersistentVolumeClaim (PVC) counts as a volume of its StorageClass's provisioner. An attached volume counts
until its VolumeAttachment is deleted, which is after its last Pod. Inline `csi` volumes are never attached and do not
count. PVCs are not inspected while no CSINode sets a limit.
"""

from collections.abc import Iterable
from typing import TYPE_CHECKING, NamedTuple

from kubus.actors.scheduler.cache.cache import SchedulerCache
from kubus.actors.scheduler.cache.node_volumes import CsiVolume, VolumeSlotRequest
from kubus.actors.scheduler.claims.volume_restrictions import PvcUsageIndex
from kubus.actors.scheduler.claims.volumes import StorageCache
from kubus.api.objects.volume_matching import claim_keys_of_pod, storage_class_name

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import PersistentVolume, Pod
    from kubus.api_types.storage_v1 import CSINode, CSINodeDriver, VolumeAttachment


class VolumeAttachmentInfo(NamedTuple):
    node: str
    attacher: str
    volume: str  # the name of its PersistentVolume


class VolumeLimits:
    def __init__(self, cache: SchedulerCache, view: StorageCache, users: PvcUsageIndex) -> None:
        self._cache = cache
        self._view = view
        self._users = users
        self._limits: dict[str, dict[str, int]] = {}  # node -> driver -> volume limit
        self._attachments: dict[str, VolumeAttachmentInfo] = {}
        self._attached: dict[str, tuple[CsiVolume, ...]] = {}  # attachment name -> the volumes counted for it
        self._of_volume: dict[str, set[str]] = {}  # PersistentVolume -> names of its attachments

    def volumes_of(self, pod: Pod) -> tuple[CsiVolume, ...]:
        """Return the CSI volumes that a Pod uses or will use."""
        return self._csi_volumes_of_claims(claim_keys_of_pod(pod)) if self._limits else ()

    def volume_request_for_pod(self, pod: Pod) -> VolumeSlotRequest | None:
        request = self._cache.arrays.volumes.build_volume_request(self.volumes_of(pod)) if self._limits else None
        if self._view.required_drivers:
            used = {volume.driver for volume in self._csi_volumes_of_claims(claim_keys_of_pod(pod))}
            if required := tuple(sorted(used & self._view.required_drivers)):
                return (request or VolumeSlotRequest((), ()))._replace(required_drivers=required)
        return request

    def csi_node_changed(self, name: str, csi_node: CSINode | None) -> bool:
        """Update a node's drivers and volume limits from its CSINode, and return whether that can affect a Pod."""
        return self._update_installed_drivers(name, csi_node) | self._update_limits(name, csi_node)

    def _update_installed_drivers(self, name: str, csi_node: CSINode | None) -> bool:
        by_node = self._cache.arrays.volumes.installed_drivers
        before, installed = by_node.pop(name, frozenset()), frozenset(driver["name"] for driver in _drivers(csi_node))
        if installed:
            by_node[name] = installed
        if installed != before:
            self._mark_node_changed(name)
        return not self._view.required_drivers.isdisjoint(installed ^ before)

    def _update_limits(self, name: str, csi_node: CSINode | None) -> bool:
        limits = _limits_by_driver(csi_node)
        if limits == self._limits.get(name, {}):
            return False
        if not self._limits:
            self._recount_pod_volumes(self._users.pod_keys())
        self._limits[name] = limits
        if not limits:
            del self._limits[name]
        self._cache.arrays.volumes.set_node_limits(name, limits)
        self._mark_node_changed(name)
        return True

    def claim_changed(self, key: str) -> None:
        """Recount the volumes of the Pods that use a changed PersistentVolumeClaim."""
        if self._limits:
            self._recount_pod_volumes(self._users.pods_using_claims((key,)))

    def volume_changed(self, name: str, volume: PersistentVolume | None) -> None:
        """Recount the nodes' CSI volumes for the Pods and VolumeAttachments that use a changed PersistentVolume."""
        if reference := (volume or {}).get("spec", {}).get("claimRef"):
            self.claim_changed(f"{reference.get('namespace')}/{reference.get('name')}")
        for attachment in self._of_volume.get(name, ()):
            self._count_attachment(attachment)

    def attachment_changed(self, name: str, attachment: VolumeAttachment | None) -> None:
        """Handle an added or deleted VolumeAttachment. Updates are ignored because its spec is immutable."""
        if attachment is None:
            self._forget_attachment(name)
            return
        spec = attachment["spec"]
        volume = spec["source"].get("persistentVolumeName")
        if volume and name not in self._attachments:
            self._attachments[name] = VolumeAttachmentInfo(spec["nodeName"], spec["attacher"], volume)
            self._of_volume.setdefault(volume, set()).add(name)
            self._count_attachment(name)

    def _forget_attachment(self, name: str) -> None:
        found = self._attachments.pop(name, None)
        if found is None:
            return
        self._replace_node_volumes(found.node, self._attached.pop(name, ()), ())
        names = self._of_volume[found.volume]
        names.discard(name)
        if not names:
            del self._of_volume[found.volume]

    def _count_attachment(self, name: str) -> None:
        node, attacher, volume = self._attachments[name]
        source = ((self._view.get_volume(volume) or {}).get("spec") or {}).get("csi")
        counts = (CsiVolume(attacher, source["volumeHandle"]),) if source else ()
        self._replace_node_volumes(node, self._attached.get(name, ()), counts)
        self._attached[name] = counts

    def _replace_node_volumes(self, node: str, old: tuple[CsiVolume, ...], new: tuple[CsiVolume, ...]) -> None:
        if old != new:
            self._cache.arrays.volumes.remove(node, old)
            self._cache.arrays.volumes.add(node, new)
            self._mark_node_changed(node)

    def _mark_node_changed(self, node: str) -> None:
        arrays = self._cache.arrays
        if node in arrays.rows:
            arrays.usage_changes.mark_changed(arrays.rows[node])

    def _recount_pod_volumes(self, keys: Iterable[str]) -> None:
        for key in keys:
            self._cache.set_volumes(key, self._csi_volumes_of_claims(self._users.claims_of_pod(key)))

    def _csi_volumes_of_claims(self, claims: Iterable[str]) -> tuple[CsiVolume, ...]:
        found = (self._csi_volume_of_claim(claim) for claim in claims)
        return tuple(sorted({volume for volume in found if volume is not None}))

    def _csi_volume_of_claim(self, key: str) -> CsiVolume | None:
        """Return the CSI volume that a PVC has or will have, or None if it is unknown or not a CSI volume."""
        claim = self._view.get_claim(key)
        if claim is None:
            return None
        volume = self._view.get_volume(claim["spec"].get("volumeName") or "")
        if volume is not None:
            source = volume["spec"].get("csi")
            return CsiVolume(source["driver"], source["volumeHandle"]) if source else None
        storage_class = self._view.storage_class(storage_class_name(claim))
        return CsiVolume(storage_class["provisioner"], f"of claim {key}") if storage_class is not None else None


def _drivers(csi_node: CSINode | None) -> list[CSINodeDriver]:
    return ((csi_node or {}).get("spec") or {}).get("drivers") or []


def _limits_by_driver(csi_node: CSINode | None) -> dict[str, int]:
    counts = {driver["name"]: (driver.get("allocatable") or {}).get("count") for driver in _drivers(csi_node)}
    return {name: count for name, count in counts.items() if count is not None}
