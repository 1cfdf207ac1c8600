"""Staging, publishing and cleanup of the CSI volumes on a node.

Operations on one volume are serialized. A record is written before each driver call, so that a restarted kubelet can
undo it. Drivers may therefore receive the same call twice. A Pod's volumes are unpublished before its directory is
removed.

A failed mount raises `VolumeError` and is retried with backoff. A failure to unpublish raises `PluginCallError`, and
the Pod remains until a retry succeeds. A failure to unstage is retried in the background. The volume stays attached.
"""

import asyncio
import base64
import json
from collections.abc import Callable, Coroutine
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Literal

from kubus.actors.kubelet.environment.tokens import TokenCache
from kubus.actors.kubelet.node.paths import KubeletPaths
from kubus.actors.kubelet.plugins.plugin import PluginCallError, PluginRejectedError
from kubus.actors.kubelet.plugins.proto import csi_pb2 as csi
from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.resources import CSI_DRIVERS, PERSISTENT_VOLUME_CLAIMS, PERSISTENT_VOLUMES, SECRETS
from kubus.actors.kubelet.volumes import ownership
from kubus.actors.kubelet.volumes.csi import csi_volume, records, requests
from kubus.actors.kubelet.volumes.csi.attachments import NotAttachedError, VolumeAttachmentWaiter
from kubus.actors.kubelet.volumes.csi.csi_volume import CsiVolume, InvalidVolumeError, Secret
from kubus.actors.kubelet.volumes.csi.drivers import CsiDrivers, Driver
from kubus.actors.kubelet.volumes.csi.records import MountRecord
from kubus.actors.kubelet.volumes.csi.requests import Capability
from kubus.actors.kubelet.volumes.volumes import AttachLimitError, VolumeError
from kubus.api import features
from kubus.api.client import ApiClient
from kubus.api.errors import ApiError
from kubus.api.meta import Object, rfc3339
from kubus.api.quantity import bytes_of
from kubus.bus import BusError
from kubus.path_checks import is_directory, path_exists
from kubus.runtime.clock import Clock
from kubus.runtime.failpoint import trigger_if_armed
from kubus.runtime.offload import run_in_thread
from kubus.runtime.system import deletion
from kubus.runtime.workqueue import RetryLimiter

if TYPE_CHECKING:
    from structlog.typing import FilteringBoundLogger

    from kubus.api_types.core_v1 import PersistentVolumeClaim, Pod
    from kubus.api_types.storage_v1 import CSIDriver

SERVICE_ACCOUNT_TOKENS_KEY = "csi.storage.k8s.io/serviceAccount.tokens"


class CsiApiObjectReader:
    """Fetches the API objects for CSI driver calls: CSIDriver objects, Secrets and service account tokens.

    They are read on demand, because a kubelet is not authorized to list Secrets.
    """

    def __init__(self, api: ApiClient, tokens: TokenCache):
        self._api, self._tokens = api, tokens

    async def csi_driver(self, name: str) -> CSIDriver | None:
        """Return a driver's CSIDriver object, or None if it has none. Raises `ApiError` or `BusError`."""
        try:
            return await self._api.get(CSI_DRIVERS, name)
        except ApiError as error:
            if error.reason != "NotFound":
                raise
            return None

    async def secrets(self, field_name: str, secret: Secret | None) -> dict[str, str]:
        """Read a Secret. `field_name` is the referencing field. Raises `InvalidVolumeError` or `BusError`."""
        if secret is None:
            return {}
        namespace, name = secret
        try:
            found = await self._api.get(SECRETS, name, namespace)
        except ApiError as error:
            raise InvalidVolumeError(f"fetching {field_name} {namespace}/{name} failed: {error}") from error
        try:
            return {key: base64.b64decode(value).decode() for key, value in (found.get("data") or {}).items()}
        except UnicodeDecodeError as error:
            raise InvalidVolumeError(
                f"{field_name} {namespace}/{name} contains binary data, but CSI secrets must be UTF-8"
            ) from error

    async def tokens(self, pod: Pod, csi_driver: CSIDriver | None) -> dict[str, str]:
        """Return the service account tokens for the driver's tokenRequests. Raises `ApiError` or `BusError`."""
        sources = (csi_driver or {"spec": {}})["spec"].get("tokenRequests") or ()
        if not sources:
            return {}
        await self._tokens.acquire(pod, sources)
        found = {source.get("audience") or "": self._tokens.status(pod, source) for source in sources}
        return {SERVICE_ACCOUNT_TOKENS_KEY: json.dumps(found)}


RETRY_DELAY_RANGE_S = (0.5, 122.0)  # initial and maximum retry delay, as in Kubernetes
REPUBLISH_INTERVAL_S = 60.0  # the interval for drivers that set requiresRepublish
NEVER_REPUBLISH = float("inf")
DRIVER_RECHECK_INTERVAL_S = 60.0  # for noticing a changed nodeAllocatableUpdatePeriodSeconds


@dataclass(slots=True)
class _VolumeState:
    """The state of a CSI volume that is in use on this node."""

    users: set[str] = field(default_factory=set)  # UIDs of Pods that use it or are mounting it
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)
    staged: MountRecord | None = None
    is_staged: bool = False  # NodeStageVolume has succeeded in this kubelet process
    is_retrying_unstage: bool = False
    is_attachable: bool = False
    expanded_size: str = ""  # the size of the last successful NodeExpandVolume, or the first size seen


@dataclass(frozen=True, slots=True)
class _MountRequest:
    """The inputs for mounting a volume for one Pod.

    csi_driver  the driver's CSIDriver object, if there is one
    context     the publish context from the VolumeAttachment
    """

    pod: Pod
    volume: CsiVolume
    driver: Driver
    csi_driver: CSIDriver | None
    context: dict[str, str]
    progress: ownership.Progress | None

    @property
    def key(self) -> tuple[str, str]:
        return pods.uid(self.pod), self.volume.name

    @property
    def fs_group(self) -> int | None:
        return (self.pod["spec"].get("securityContext") or {}).get("fsGroup")

    def is_driver_option_set(self, field_name: Literal["requiresRepublish", "serviceAccountTokenInSecrets"]) -> bool:
        """Return whether a boolean field, such as `requiresRepublish`, is true in the CSIDriver's spec."""
        return bool(((self.csi_driver or {}).get("spec") or {}).get(field_name))

    def capability(self) -> csi.VolumeCapability:
        return requests.build_volume_capability(self.volume, self.driver.capabilities, self.fs_group)


class CsiVolumes:
    def __init__(
        self,
        paths: KubeletPaths,
        drivers: CsiDrivers,
        attachments: VolumeAttachmentWaiter,
        inputs: CsiApiObjectReader,
        api: ApiClient,
        report: Callable[[], None],
        spawn: Callable[[Coroutine[Any, Any, None], str], object],
        clock: Clock,
        log: FilteringBoundLogger,
    ):
        """Set up the CSI volume manager of a node. `report` schedules a Node status update."""
        self.drivers = drivers
        self._paths, self._attachments, self._inputs = paths, attachments, inputs
        self._api, self._report, self._clock, self._log = api, report, clock, log
        self._spawn = spawn
        self._limiter = RetryLimiter(*RETRY_DELAY_RANGE_S)
        self._published: dict[tuple[str, str], float] = {}  # (Pod UID, volume) -> wall-clock time of the next republish
        self._volumes: dict[str, _VolumeState] = {}
        self._load_records()

    @property
    def volumes_in_use(self) -> list[str]:
        """The CSI volumes to list in the Node's `volumesInUse`, which keeps them from being detached."""
        return sorted(name for name, volume in self._volumes.items() if volume.is_attachable)

    def is_published(self, uid: str, volume: CsiVolume) -> bool:
        """Return whether a CSI volume is already published (mounted) for a Pod."""
        return (uid, volume.name) in self._published

    def next_refresh_time_s(self, uid: str) -> float | None:
        """Return the wall-clock time at which one of a Pod's volumes must be republished."""
        due = (due_s for (owner, _), due_s in self._published.items() if owner == uid and due_s < NEVER_REPUBLISH)
        return min(due, default=None)

    async def mount(self, pod: Pod, volume: CsiVolume, progress: ownership.Progress | None = None) -> None:
        """Stage and publish a volume for a Pod. Raises `VolumeError` on failure."""
        key = (pods.uid(pod), volume.name)
        due_s, now_s = self._published.get(key, 0.0), self._clock.wall()
        if due_s == NEVER_REPUBLISH or now_s < due_s <= now_s + REPUBLISH_INTERVAL_S:  # later if the clock was set back
            return
        step = "SetUp"
        try:
            driver, csi_driver = self.drivers.find(volume.driver), await self._inputs.csi_driver(volume.driver)
            csi_volume.check_lifecycle_mode(volume, csi_driver)
            state = self._volumes.setdefault(volume.unique_name, _VolumeState())
            state.users.add(pods.uid(pod))
            context = await self._wait_for_attach(state, volume, csi_driver)
            mount = _MountRequest(pod, volume, driver, csi_driver, context, progress)
            async with state.lock:
                if driver.has_capability(Capability.STAGE_UNSTAGE_VOLUME) and not volume.is_inline:
                    step = "MountDevice"
                    await self._stage_volume(state, mount)
                step = "SetUp"
                await self._publish(state, mount)
        except (PluginCallError, InvalidVolumeError, NotAttachedError, ApiError, BusError) as error:
            raise VolumeError(volume.name, str(error), step, self._limiter.delay_s(key)) from error
        self._limiter.forget(key)
        must_republish = mount.is_driver_option_set("requiresRepublish")
        self._published[key] = self._clock.wall() + REPUBLISH_INTERVAL_S if must_republish else NEVER_REPUBLISH

    async def expand(self, uid: str, volume: CsiVolume, claim: PersistentVolumeClaim) -> None:
        """Expand a resized volume's file system and update the PVC's status. Raises `VolumeError` on failure."""
        state = self._volumes[volume.unique_name]
        try:
            async with state.lock:
                found = await self._api.get(PERSISTENT_VOLUMES, volume.name)
                size = csi_volume.pending_resize_capacity(claim, found)
                if size and size != state.expanded_size:  # Pods that share the volume all see the pending claim
                    await self._patch_status(claim, csi_volume.expansion_started_patch(claim))
                    try:
                        await self._expand_file_system(state, uid, volume, bytes_of(size))
                    except PluginCallError as error:
                        now = rfc3339(self._clock.wall())
                        await self._patch_status(claim, csi_volume.expansion_failed_patch(claim, size, error, now))
                        raise
                    state.expanded_size = size
                capacity = found["spec"]["capacity"]["storage"]
                await self._patch_status(claim, csi_volume.expansion_done_patch(claim, capacity))
        except (PluginCallError, InvalidVolumeError, ApiError, BusError) as error:
            raise VolumeError(volume.name, str(error), "NodeExpandVolume") from error

    async def follow_expansion(self, uid: str, volume: CsiVolume, claim: PersistentVolumeClaim) -> None:
        """Repeat an expansion that another node has reported as complete. Raises `VolumeError` on failure."""
        state, capacity = self._volumes.get(volume.unique_name), (claim.get("status") or {}).get("capacity") or {}
        if state is None or not (size := capacity.get("storage")):
            return
        try:
            async with state.lock:
                if state.expanded_size and bytes_of(size) <= bytes_of(state.expanded_size):
                    return
                if state.expanded_size and self.drivers.find(volume.driver).has_capability(Capability.EXPAND_VOLUME):
                    await self._expand_file_system(state, uid, volume, bytes_of(size))
                state.expanded_size = size
        except (PluginCallError, InvalidVolumeError, ApiError, BusError) as error:
            raise VolumeError(volume.name, str(error), "NodeExpandVolume") from error

    def run_volume_limit_updates(self, name: str) -> Coroutine[Any, Any, None]:
        """Return a coroutine that updates a CSI driver's volume limit every `nodeAllocatableUpdatePeriodSeconds`."""
        return self._update_volume_limit_periodically(self.drivers.find(name))

    async def unmount(self, uid: str) -> None:
        """Unpublish a Pod's volumes and unstage unused ones. Can be retried after `PluginCallError` or `OSError`.

        As in Kubernetes, one volume's failure does not hold up the others, which other nodes may be waiting for.
        """
        found = records.published_for_pod(self._paths, uid)
        if found:
            deletion.unmount_tree(self._paths.subpaths(uid), inside=self._paths.pods)  # they keep the volumes busy
        failures: dict[str, Exception] = {}  # by unique name
        for record in found:
            state = self._volumes.setdefault(record.unique_name, _VolumeState())
            state.users.add(uid)
            try:
                async with state.lock:
                    await self._unpublish_volume(record)
            except (PluginCallError, OSError) as error:
                failures[record.unique_name] = error
        for name, state in list(self._volumes.items()):
            if uid in state.users and name not in failures:
                await self._release(name, state, uid)
        if failures:
            raise next(iter(failures.values()))
        for key in [key for key in self._published if key[0] == uid]:
            del self._published[key]
            self._limiter.forget(key)

    async def unstage_unused(self, driver: str) -> None:
        """Unstage a newly registered driver's unused volumes, which a kubelet crash can leave behind."""
        for name, state in list(self._volumes.items()):
            if state.staged is not None and state.staged.driver == driver and not state.users:
                await self._release(name, state)

    # -- steps

    def _load_records(self) -> None:
        for record in records.all_staged_records(self._paths):
            self._volumes[record.unique_name] = _VolumeState(staged=record, is_attachable=record.is_attachable)
        for uid, found in records.all_published_records(self._paths).items():
            for record in found:
                state = self._volumes.setdefault(record.unique_name, _VolumeState(is_attachable=record.is_attachable))
                state.users.add(uid)

    async def _update_volume_limit_periodically(self, driver: Driver) -> None:
        name, now = driver.plugin.name, asyncio.get_running_loop().time
        updated_s = now()
        while self.drivers.is_current(driver):
            delay_s = DRIVER_RECHECK_INTERVAL_S
            try:
                spec = (await self._inputs.csi_driver(name) or {}).get("spec") or {}
                if period_s := spec.get("nodeAllocatableUpdatePeriodSeconds"):
                    if now() >= updated_s + period_s:
                        updated_s, delay_s = now(), min(delay_s, period_s)
                        await self.drivers.update_node_info(driver)
                    delay_s = min(delay_s, updated_s + period_s - now())
            except (PluginCallError, PluginRejectedError, ApiError, BusError) as error:
                self._log.warning("could not update the volume limit of a CSI driver", driver=name, error=str(error))
            await asyncio.sleep(delay_s)

    async def _patch_status(self, claim: PersistentVolumeClaim, patch: Object | None) -> None:
        if patch is not None:
            namespace, name = claim["metadata"]["namespace"], claim["metadata"]["name"]
            await self._api.patch(PERSISTENT_VOLUME_CLAIMS, name, patch, namespace, subresource="status")

    async def _expand_file_system(self, state: _VolumeState, uid: str, volume: CsiVolume, size_bytes: int) -> None:
        driver = self.drivers.find(volume.driver)
        secrets = await self._inputs.secrets("NodeExpandSecretRef", volume.expand_secret)
        path = driver.to_driver_path(records.published_volume_record(self._paths, uid, volume).path)
        paths = (driver.to_driver_path(state.staged.path) if state.staged is not None else "", path)
        capability = requests.build_volume_capability(volume, driver.capabilities, None)
        await driver.call(
            "NodeExpandVolume", requests.build_expand_request(volume, capability, paths, size_bytes, secrets)
        )

    async def _wait_for_attach(
        self, state: _VolumeState, volume: CsiVolume, csi_driver: CSIDriver | None
    ) -> dict[str, str]:
        """Wait until a volume is attached, if required, and return its publish context."""
        if not csi_volume.must_be_attached(volume, csi_driver):
            return {}
        if not state.is_attachable:
            state.is_attachable = True
            self._report()
        try:
            return await self._attachments.wait_until_attached(volume)
        except NotAttachedError as error:
            if await self._has_reached_changing_limit(volume, csi_driver):
                raise AttachLimitError(volume.name, str(error)) from error
            raise

    async def _has_reached_changing_limit(self, volume: CsiVolume, csi_driver: CSIDriver | None) -> bool:
        """Return whether the node is full. Its limit is then updated, so that the scheduler chooses another node."""
        has_changing_limit = csi_driver is not None and csi_driver["spec"].get("nodeAllocatableUpdatePeriodSeconds")
        if not has_changing_limit or not features.enabled("MutableCSINodeAllocatableCount"):
            return False
        if not await self._attachments.has_exceeded_limit(volume):
            return False
        try:
            await self.drivers.update_node_info(self.drivers.find(volume.driver))
        except (PluginCallError, PluginRejectedError) as error:
            self._log.warning(
                "could not update the volume limit of a CSI driver", driver=volume.driver, error=str(error)
            )
        return True

    async def _stage_volume(self, state: _VolumeState, mount: _MountRequest) -> None:
        if state.is_staged:
            return
        volume, driver = mount.volume, mount.driver
        secrets = await self._inputs.secrets("NodeStageSecretRef", volume.stage_secret)
        had_record, state.staged = state.staged, records.staged_volume_record(self._paths, volume, state.is_attachable)
        records.write(state.staged)
        state.staged.path.mkdir(exist_ok=True)
        path = driver.to_driver_path(state.staged.path)
        request = requests.build_stage_request(volume, mount.capability(), path, mount.context, secrets)
        try:
            await driver.call("NodeStageVolume", request)
        except PluginCallError as error:
            if error.is_final and had_record is None and _try_remove_mount_record(state.staged):
                state.staged = None
            raise
        state.is_staged = True
        trigger_if_armed("kubelet.volume-staged")

    async def _publish(self, state: _VolumeState, mount: _MountRequest) -> None:
        volume, driver = mount.volume, mount.driver
        secrets = await self._inputs.secrets("NodePublishSecretRef", volume.publish_secret)
        pod_info = csi_volume.pod_attributes(mount.pod, volume, mount.csi_driver)
        tokens = await self._inputs.tokens(mount.pod, mount.csi_driver)
        (secrets if mount.is_driver_option_set("serviceAccountTokenInSecrets") else pod_info).update(tokens)
        record = records.published_volume_record(self._paths, pods.uid(mount.pod), volume, state.is_attachable)
        had_record = records.record_exists(record)
        was_used = had_record and self._is_mount_in_use(mount.pod, record)
        records.write(record)
        paths = (
            driver.to_driver_path(state.staged.path) if state.staged is not None else "",
            driver.to_driver_path(record.path),
        )
        request = requests.build_publish_request(volume, mount.capability(), paths, mount.context, secrets, pod_info)
        try:
            await driver.call("NodePublishVolume", request)
        except PluginCallError as error:
            if error.is_final and not had_record:
                _try_remove_mount_record(record)
            raise
        trigger_if_armed("kubelet.volume-published")
        if mount.key not in self._published and not was_used:
            await self._apply_fs_group(mount, record)

    def _is_mount_in_use(self, pod: Pod, record: MountRecord) -> bool:
        """Return whether the Pod's containers already use a CSI mount, which is the case after a kubelet restart."""
        return (
            path_exists(self._paths.containers(pods.uid(pod)))
            and is_directory(record.path)
            and any(record.path.iterdir())
        )

    async def _apply_fs_group(self, mount: _MountRequest, record: MountRecord) -> None:
        """Apply the Pod's fsGroup to the volume, unless the driver does that itself."""
        group = mount.fs_group
        if group is None or mount.driver.has_capability(Capability.VOLUME_MOUNT_GROUP):
            return
        if csi_volume.supports_fs_group(mount.volume, mount.csi_driver):
            policy = mount.pod["spec"]["securityContext"].get("fsGroupChangePolicy") or "Always"
            await run_in_thread(ownership.set_volume_ownership, record.path, group, policy, False, mount.progress)

    async def _unpublish_volume(self, record: MountRecord) -> None:
        driver = self.drivers.find(record.driver)
        request = csi.NodeUnpublishVolumeRequest(
            volume_id=record.handle, target_path=driver.to_driver_path(record.path)
        )
        await driver.call("NodeUnpublishVolume", request)
        records.remove(record)
        trigger_if_armed("kubelet.volume-unpublished")

    async def _release(self, name: str, state: _VolumeState, uid: str = "") -> None:
        """Remove a Pod from a volume's users, and unstage the volume if no users remain."""
        async with state.lock:
            try:
                if state.users <= {uid}:
                    await self._unstage_volume(state)
            except (PluginCallError, OSError) as error:
                self._log.warning("could not unstage a volume", volume=name, error=str(error))
                if not state.is_retrying_unstage:
                    state.is_retrying_unstage = True
                    self._spawn(self._retry_unstage(name, state), f"unstage {name}")
            state.users.discard(uid)
            if not state.users and state.staged is None and self._volumes.get(name) is state:
                del self._volumes[name]
                self._report()

    async def _retry_unstage(self, name: str, state: _VolumeState) -> None:
        """Try to unstage a volume until that succeeds or a Pod uses the volume again."""
        while state.staged is not None and not state.users:
            await asyncio.sleep(self._limiter.delay_s(("", name)))
            await self._release(name, state)
        self._limiter.forget(("", name))
        state.is_retrying_unstage = False

    async def _unstage_volume(self, state: _VolumeState) -> None:
        if state.staged is None:
            return
        driver = self.drivers.find(state.staged.driver)
        state.is_staged = False  # a call that fails can have undone part of the staging
        if driver.has_capability(Capability.STAGE_UNSTAGE_VOLUME):
            path = driver.to_driver_path(state.staged.path)
            request = csi.NodeUnstageVolumeRequest(volume_id=state.staged.handle, staging_target_path=path)
            await driver.call("NodeUnstageVolume", request)
        records.remove(state.staged)
        state.staged = None
        trigger_if_armed("kubelet.volume-unstaged")


def _try_remove_mount_record(record: MountRecord) -> bool:
    """Delete the record file and directories of a CSI mount. Return False if they are mounted or not empty."""
    try:
        records.remove(record)
    except OSError:
        return False
    return True
