"""Resolution of a Pod's PersistentVolumeClaims (PVCs) to locations on this node.

hostPath, local, NFS and CSI volumes are supported. Inline NFS and CSI volumes are resolved here too.
A PVC that is unbound, being deleted or bound to another node's volume raises `ClaimNotReadyError`, and the Pod is
retried when the PVC changes. A ReadWriteOncePod PVC stays with its first Pod until that Pod terminates.

Volumes of the built-in StorageClasses are in this node's volume `store`. This module never creates their directories.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING

from kubus.actors.kubelet.node.paths import KubeletPaths
from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.resources import PERSISTENT_VOLUME_CLAIMS, PERSISTENT_VOLUMES
from kubus.actors.kubelet.volumes import nfs
from kubus.actors.kubelet.volumes.csi import csi_volume, records
from kubus.actors.kubelet.volumes.csi.csi_volume import CsiVolume
from kubus.actors.kubelet.volumes.node_filesystem import NodeFilesystem
from kubus.actors.kubelet.volumes.static_data import StaticVolumeData
from kubus.actors.kubelet.volumes.store import VolumeStore
from kubus.api.client import ApiClient
from kubus.api.errors import ApiError
from kubus.api.machine.volume_store import DISK_IMAGE
from kubus.api.meta import is_controlled_by, is_terminating
from kubus.api.objects import local_volumes, static_volumes
from kubus.api.objects.mount_settings import mount_options, supplemental_group
from kubus.api.objects.node_selector import matches_selector
from kubus.api.objects.pods import container_statuses, volume_claim_name
from kubus.node import block_devices
from kubus.node.block_devices import DeviceFileSystem
from kubus.path_checks import is_directory, path_exists
from kubus.runtime import cluster_time
from kubus.runtime.objects import ResourceName
from kubus.runtime.offload import run_in_thread
from kubus.runtime.system import deletion

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Node, PersistentVolume, PersistentVolumeClaim, Pod

BLOCK_DEVICE = "BlockDevice"  # the hostPath type for block devices
LOCAL_PLUGIN_NAME = "local-volume"
READ_WRITE_ONCE_POD = "ReadWriteOncePod"
# A Pod that bypasses the scheduler gets here while the controller manager is still placing its volume.
VOLUME_CREATION_POLL_DELAYS_S = (0.05, 0.1, 0.25, 0.5, 1.0, 2.0)

Lookup = Callable[
    [ResourceName["PersistentVolumeClaim"], str, str], "PersistentVolumeClaim | None"
]  # (kind, namespace, name)


class ClaimNotReadyError(Exception):
    """An error for a PVC that cannot be mounted yet. The message is used in a FailedMount Event."""


@dataclass(frozen=True, slots=True)
class VirtualDisk:
    image: Path
    capacity_bytes: int


@dataclass(frozen=True, slots=True)
class VolumeLocation:
    """The location of a persistent or CSI volume on this node.

    kind      the hostPath type; "Directory" for a local volume, and BLOCK_DEVICE with volumeMode Block
    readonly  the Pod requested read-only access
    is_owned  fsGroup applies; as in Kubernetes, it does not for plain hostPath volumes
    if_lost   for a volume in the volume store, the error message if its directory is missing
    is_block  the volume is passed to containers as a raw block device
    is_shown  a directory of the volume store is also mounted in the Pod's directory, for backup agents
    csi       the CSI volume to mount at the path
    name      the PersistentVolume's name, if fsGroup applies or the volume is a share
    disk      the virtual disk to mount at the path
    share     the NFS share to mount at the path, which must not be accessed (see `nfs`)
    device    the file system on a block device to mount at the path
    options   the mount options for the bind mounts of a directory or a virtual disk
    group     a supplemental group for the Pod's containers
    """

    path: Path
    kind: str = ""
    readonly: bool = False
    is_owned: bool = False
    if_lost: str = ""
    is_block: bool = False
    is_shown: bool = False
    csi: CsiVolume | None = None
    name: str = ""
    disk: VirtualDisk | None = None
    share: nfs.Share | None = None
    device: DeviceFileSystem | None = None
    options: tuple[str, ...] = ()
    group: int | None = None

    @property
    def has_restrictive_options(self) -> bool:
        return not nfs.RESTRICTIVE_OPTIONS.isdisjoint((self.share or self.device or self).options)

    @property
    def is_node_path(self) -> bool:
        """Whether the path is the one that a hostPath or local PersistentVolume names."""
        return self.csi is None and self.share is None and self.device is None and not self.if_lost

    @property
    def is_static_local(self) -> bool:
        """Whether this is the directory or the mounted device of a user's `local` PersistentVolume."""
        return self.is_owned and not self.if_lost


def claim_volumes(pod: Pod) -> dict[str, tuple[str, bool]]:
    """Return (PVC name, read-only) for each PVC and generic ephemeral volume of a Pod, by volume name."""
    return {
        volume["name"]: (claim, bool((volume.get("persistentVolumeClaim") or {}).get("readOnly")))
        for volume in pod["spec"].get("volumes") or ()
        if (claim := volume_claim_name(pods.name(pod), volume))
    }


def check_claim(pod: Pod, name: str, claim: PersistentVolumeClaim | None) -> str:
    """Return the name of a PVC's PersistentVolume. Raises `ClaimNotReadyError` if the PVC is not usable."""
    key = f"{pods.namespace(pod)}/{name}"
    if claim is None:
        raise ClaimNotReadyError(f'error processing PVC {key}: persistentvolumeclaim "{name}" not found')
    if is_terminating(claim):
        raise ClaimNotReadyError(f"error processing PVC {key}: PVC is being deleted")
    volume = claim["spec"].get("volumeName")
    if not volume or (claim.get("status") or {}).get("phase") != "Bound":
        raise ClaimNotReadyError(f"error processing PVC {key}: PVC is not bound")
    return volume


def volume_location(
    claim: PersistentVolumeClaim, volume: PersistentVolume, node: Node | None, readonly: bool
) -> VolumeLocation:
    """Return a bound volume's location. Raises `ClaimNotReadyError` if it cannot be used on this node."""
    name, spec = volume["metadata"]["name"], volume["spec"]
    _check_claim_binding(claim, volume)
    _check_volume_node_affinity(volume, node)
    if spec.get("hostPath") and mount_options(volume):
        raise ClaimNotReadyError(
            f'MountVolume.MountOptionSupport check failed for volume "{name}" : '
            "mount options are not supported for this volume type"
        )
    if spec.get("csi"):
        return csi_location(csi_volume.from_persistent_volume(volume, readonly))
    if (spec.get("volumeMode") or "Filesystem") == "Block":
        source = spec.get("local") or spec.get("hostPath")
        if not source:
            raise ClaimNotReadyError(f'no volume plugin matched for block PersistentVolume "{name}"')
        return VolumeLocation(Path(source["path"]), BLOCK_DEVICE, readonly, is_block=True)
    if spec.get("hostPath"):
        return VolumeLocation(Path(spec["hostPath"]["path"]), spec["hostPath"].get("type") or "", readonly)
    if spec.get("nfs"):
        share = nfs.share_of(spec["nfs"], mount_options(volume))
        readonly = readonly or bool(spec["nfs"].get("readOnly")) or "ro" in share.options
        return VolumeLocation(Path(), readonly=readonly, name=name, share=share)
    if spec.get("local"):
        directory = VolumeLocation(Path(spec["local"]["path"]), "Directory", is_owned=True, name=name)
        return _with_bind_options(directory, volume, readonly)
    raise ClaimNotReadyError(
        f'no volume plugin matched for PersistentVolume "{name}": only hostPath, local, nfs and csi are supported'
    )


def _with_bind_options(location: VolumeLocation, volume: PersistentVolume, readonly: bool) -> VolumeLocation:
    options = mount_options(volume)
    return replace(location, readonly=readonly or "ro" in options, options=options)


def device_location(volume: PersistentVolume, device: Path, readonly: bool, if_blank: str) -> VolumeLocation:
    """Return the location of a local volume on a block device. Its mount path depends on the Pod and is added later."""
    fs_type = volume["spec"]["local"].get("fsType") or block_devices.DEFAULT_FS_TYPE
    wanted = DeviceFileSystem(device, fs_type, mount_options(volume), if_blank)
    readonly = readonly or "ro" in wanted.options
    return VolumeLocation(Path(), readonly=readonly, is_owned=True, name=volume["metadata"]["name"], device=wanted)


def location_in_volume_store(
    store: VolumeStore, claim: PersistentVolumeClaim, volume: PersistentVolume, node: Node, has_run: bool
) -> VolumeLocation:
    """Return the location of a default StorageClass volume, which is in this node's store regardless of its hostPath.

    `has_run` is true if the Pod has already had a container on this node. Can block. Raises `ClaimNotReadyError` or
    `OSError`.
    """
    _check_claim_binding(claim, volume)
    name, namespace = volume["metadata"]["name"], claim["metadata"]["namespace"]
    remedy = local_volumes.recovery_instructions(namespace, claim["metadata"]["name"])
    wanted = local_volumes.volume_store_id(volume)
    if local_volumes.is_unused(volume):
        raise ClaimNotReadyError(
            f'volume "{name}" has not been created yet; see the events of its PersistentVolumeClaim'
        )
    if wanted and wanted not in store.ids():
        raise ClaimNotReadyError(
            f'volume "{name}" is in volume store {wanted}, which is not at {store.root} on this node. If another node '
            f"has that store, delete the Pod so that it is scheduled there. Otherwise the data is missing. {remedy}"
        )
    if volume["spec"].get("nodeAffinity") != local_volumes.affinity_to(wanted):
        _check_volume_node_affinity(volume, node)
    if local_volumes.is_pinned_to_nodes(volume):
        _move_volume_data_into_store(store, volume, node["metadata"]["name"], has_run)
    is_disk = local_volumes.is_virtual_disk(volume)
    if is_directory(store.path(name)):
        store.record_claim(name, f"{namespace}/{claim['metadata']['name']}")
        if is_disk:
            store.record_disk(name)
    path = store.path(name) / DISK_IMAGE if is_disk else store.path(name)
    disk = VirtualDisk(path, local_volumes.disk_bytes(volume)) if is_disk else None
    lost = f'the data of volume "{name}" is missing: {path} does not exist. {remedy}'
    is_shown = "local" in volume["spec"] and not is_disk  # a disk is mounted there in any case
    return VolumeLocation(path, is_owned=True, if_lost=lost, is_shown=is_shown, name=name, disk=disk)


def _move_volume_data_into_store(store: VolumeStore, volume: PersistentVolume, node: str, has_run: bool) -> None:
    """Move a volume's data into the node's volume directory. Raises `ClaimNotReadyError` if that is not safe."""
    name, legacy_path = volume["metadata"]["name"], Path(local_volumes.source_path(volume))
    copies = store.find(name, Path() if local_volumes.volume_store_id(volume) else legacy_path).copies
    annotations = volume["metadata"].get("annotations") or {}
    is_decided = any(key.startswith(local_volumes.PREFIX) for key in annotations)  # older controllers set none
    is_allowed = (
        node in local_volumes.last_seen_nodes(volume) if is_decided else any(not copy.is_empty for copy in copies)
    )
    if len(copies) != 1 or not (has_run or is_allowed):
        raise ClaimNotReadyError(
            f'volume "{name}" is not assigned to one machine, and this node has {len(copies)} copies of its data; '
            "see the events of its PersistentVolumeClaim"
        )
    store.adopt(name, legacy_path, Path(copies[0].path))


def _check_claim_binding(claim: PersistentVolumeClaim, volume: PersistentVolume) -> None:
    if (volume["spec"].get("claimRef") or {}).get("uid") != claim["metadata"]["uid"]:
        raise ClaimNotReadyError(f'PersistentVolume "{volume["metadata"]["name"]}" is not bound to this claim')


def _check_volume_node_affinity(volume: PersistentVolume, node: Node | None) -> None:
    name, affinity = volume["metadata"]["name"], (volume["spec"].get("nodeAffinity") or {}).get("required")
    if node is not None and not matches_selector(affinity, node):
        raise ClaimNotReadyError(
            f'MountVolume.NodeAffinity check failed for volume "{name}" : no matching NodeSelectorTerms'
        )


def csi_location(volume: CsiVolume) -> VolumeLocation:
    """Return the `VolumeLocation` of a CSI volume. Its mount path depends on the Pod and is added later."""
    kind = BLOCK_DEVICE if volume.is_block else ""
    return VolumeLocation(Path(), kind, volume.readonly, is_block=volume.is_block, csi=volume)


def with_mount_path(location: VolumeLocation, paths: KubeletPaths, uid: str) -> VolumeLocation:
    if location.disk or location.device:
        return replace(location, path=paths.volume(uid, LOCAL_PLUGIN_NAME, location.name))
    if location.csi is None:
        return location
    return replace(location, path=records.published_volume_record(paths, uid, location.csi).path)


def _share_locations(pod: Pod, known: Mapping[str, VolumeLocation], paths: KubeletPaths) -> dict[str, VolumeLocation]:
    """Return the Pod's NFS volumes with their mount points, which are where backup agents look for them."""
    inline = {item["name"]: item["nfs"] for item in pod["spec"].get("volumes") or () if "nfs" in item}
    found = {}
    for name, source in inline.items():
        path = paths.volume(pods.uid(pod), nfs.PLUGIN_NAME, name)
        found[name] = VolumeLocation(path, readonly=bool(source.get("readOnly")), share=nfs.share_of(source))
    for name, location in known.items():
        if location.share is not None and name not in inline:
            directory = f"{location.name}~pv" if location.name in inline else location.name
            found[name] = replace(location, path=paths.volume(pods.uid(pod), nfs.PLUGIN_NAME, directory))
    return found


def is_read_write_once_pod(claim: PersistentVolumeClaim) -> bool:
    return READ_WRITE_ONCE_POD in (claim["spec"].get("accessModes") or ())


def pvc_precedence_sort_key(pod: Pod) -> tuple[bool, str, str, str]:
    """Return the key that ranks Pods competing for one PVC: Pods that have already run first, then older Pods."""
    status, metadata = pod.get("status") or {}, pod["metadata"]
    has_run = any(item.get("containerID") for item in container_statuses(pod))
    return not has_run, status.get("startTime") or "~", metadata.get("creationTimestamp") or "~", pods.uid(pod)


class PvcResolver:
    def __init__(
        self,
        api: ApiClient,
        lookup: Lookup,
        node: Callable[[], Node | None],
        others: Callable[[], Iterable[Pod]],
        wake: Callable[[str], None],
        paths: KubeletPaths,
        filesystem: NodeFilesystem | None = None,
    ):
        """Create the resolver. `lookup` returns a watched PVC, `node` the Node object, and `others` the admitted Pods.

        `wake(uid)` has a Pod's volumes prepared again, for example when a ReadWriteOncePod PVC has become free.
        """
        self._api, self._lookup, self._node, self._others = api, lookup, node, others
        self.wake, self._paths = wake, paths
        self._store = VolumeStore(paths)
        self._static_data = StaticVolumeData(paths, filesystem)
        self._waiting: set[str] = set()  # UIDs of Pods waiting for a ReadWriteOncePod PVC
        self._locations: dict[str, Mapping[str, VolumeLocation]] = {}  # pod uid -> volume name -> location

    def referenced_pvcs(self, pod: Pod) -> Iterable[tuple[str, str]]:
        """Return the (kind, name) of the PVCs to watch for a Pod."""
        return {(PERSISTENT_VOLUME_CLAIMS.name, claim) for claim, _ in claim_volumes(pod).values()}

    async def resolve(self, pod: Pod) -> None:
        """Locate a Pod's PVCs and CSI volumes. Raises `ClaimNotReadyError`, `ApiError` or `BusError`."""
        locations = dict(self._locations.get(pods.uid(pod), {}))  # resolved volumes are kept even if their PVC changes
        for volume, (name, readonly) in claim_volumes(pod).items():
            known = locations.get(volume)
            if known and await self._is_still_valid(known):
                continue
            claim = self._lookup(PERSISTENT_VOLUME_CLAIMS, pods.namespace(pod), name)
            bound = check_claim(pod, name, claim)
            assert claim is not None, "the PVC is missing, although check_claim accepted it"
            _check_ephemeral_pvc_owner(pod, volume, claim)
            if is_read_write_once_pod(claim) and not known:  # other Pods already wait for this one
                self._check_not_used_by_other_pod(pod, volume, name)
            persistent = await self._fetch_persistent_volume(bound)
            location = await self._locate_volume(pod, claim, persistent, readonly)
            locations[volume] = replace(location, group=supplemental_group(persistent))
        for source in (item for item in pod["spec"].get("volumes") or () if "csi" in item):
            locations[source["name"]] = csi_location(csi_volume.from_inline_volume(pod, source))
        locations |= _share_locations(pod, locations, self._paths)
        uid = pods.uid(pod)
        self._locations[uid] = {name: with_mount_path(found, self._paths, uid) for name, found in locations.items()}

    async def _is_still_valid(self, known: VolumeLocation) -> bool:
        if known.device is not None:  # until it is mounted, the user can correct the PersistentVolume
            return await run_in_thread(deletion.is_mount_point, known.path)
        return not known.is_node_path or await run_in_thread(self._is_path_unchanged, known)

    def _is_path_unchanged(self, known: VolumeLocation) -> bool:
        """A path that was missing can have appeared as a block device. Can block."""
        is_device = known.is_static_local and self._static_data.block_device(known.path)
        return not is_device and self._static_data.exists(known.path)

    async def _locate_volume(
        self, pod: Pod, claim: PersistentVolumeClaim, volume: PersistentVolume, readonly: bool
    ) -> VolumeLocation:
        name = volume["metadata"]["name"]
        if not local_volumes.is_local(volume):
            location = volume_location(claim, volume, self._node(), readonly)
            if static_volumes.data_path(volume) and (loss := await run_in_thread(self._static_data.admit, pod, volume)):
                raise ClaimNotReadyError(loss)
            if location.is_static_local and (
                device := await run_in_thread(self._static_data.block_device, location.path)
            ):
                return device_location(volume, device, readonly, self._static_data.blank_device_message(pod, volume))
            return location
        for wait_s in VOLUME_CREATION_POLL_DELAYS_S:
            if not local_volumes.is_unused(volume):
                break
            await cluster_time.sleep(wait_s)
            volume = await self._fetch_persistent_volume(name)
        node = self._node() or {"metadata": {"name": self._paths.root.name}}
        has_run = path_exists(self._paths.containers(pods.uid(pod)))
        location = await run_in_thread(location_in_volume_store, self._store, claim, volume, node, has_run)
        return _with_bind_options(location, volume, readonly)

    async def expand(self, location: VolumeLocation, claim: PersistentVolumeClaim) -> None:
        """Give a PVC the capacity of its enlarged local volume, after growing the file system if it is on a device.

        Raises `ApiError`, `BusError` or `OSError`.
        """
        if size := csi_volume.pending_resize_capacity(claim, await self._api.get(PERSISTENT_VOLUMES, location.name)):
            if location.device is not None:
                await nfs.run_in_own_thread(block_devices.grow, location.device, location.path)
            namespace, name = claim["metadata"]["namespace"], claim["metadata"]["name"]
            patch = csi_volume.expansion_done_patch(claim, size)
            await self._api.patch(PERSISTENT_VOLUME_CLAIMS, name, patch, namespace, subresource="status")

    def _check_not_used_by_other_pod(self, pod: Pod, volume: str, claim: str) -> None:
        """Raise `ClaimNotReadyError` if another Pod uses a ReadWriteOncePod PVC or has precedence for it."""
        for other in self._others():
            if pods.uid(other) == pods.uid(pod) or pods.namespace(other) != pods.namespace(pod):
                continue
            claims = claim_volumes(pods.without_unused_volumes(other))
            shared = [item for item, (name, _) in claims.items() if name == claim]
            had = any(self.location(pods.uid(other), item) for item in shared)
            if had or (shared and pvc_precedence_sort_key(other) < pvc_precedence_sort_key(pod)):
                self._waiting.add(pods.uid(pod))
                raise ClaimNotReadyError(
                    f'"{volume}": volume uses the ReadWriteOncePod access mode and is already in use by another pod'
                )

    def location(self, uid: str, volume: str) -> VolumeLocation | None:
        return self._locations.get(uid, {}).get(volume)

    def locations(self, uid: str) -> Iterable[VolumeLocation]:
        return self._locations.get(uid, {}).values()

    def release(self, uid: str) -> None:
        self._locations.pop(uid, None)
        self._waiting.discard(uid)
        waiting, self._waiting = self._waiting, set()
        for other in sorted(waiting):
            self.wake(other)

    async def _fetch_persistent_volume(self, name: str) -> PersistentVolume:
        try:
            return await self._api.get(PERSISTENT_VOLUMES, name)
        except ApiError as error:
            raise ClaimNotReadyError(f'failed to fetch PersistentVolume "{name}": {error.message}') from error


def _check_ephemeral_pvc_owner(pod: Pod, volume: str, claim: PersistentVolumeClaim) -> None:
    """Raise `ClaimNotReadyError` if the PVC of a generic ephemeral volume is not controlled by this Pod."""
    source = next(item for item in pod["spec"]["volumes"] if item["name"] == volume)
    if "ephemeral" in source and not is_controlled_by(claim, pod):
        raise ClaimNotReadyError(f"PVC {pods.namespace(pod)}/{claim['metadata']['name']} was not created for the pod")
