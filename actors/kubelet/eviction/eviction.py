"""The eviction manager, which monitors node resources, reclaims unused ones, and evicts one Pod at a time.

Pods that exceed their ephemeral storage limits are evicted regardless of node pressure.
"""

import asyncio
import math
from collections import Counter
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, NamedTuple

from kubus.actors.kubelet.eviction.garbage_collection import (
    ImageGC,
    ImageGCThresholds,
    RecordNodeEvent,
    dead_containers,
    dead_sandboxes,
)
from kubus.actors.kubelet.eviction.ranking import eviction_message, rank_for_eviction
from kubus.actors.kubelet.eviction.thresholds import (
    NODE_CONDITION_BY_SIGNAL,
    RESOURCE_BY_SIGNAL,
    PressureStatus,
    PressureTracker,
    SignalValue,
    Threshold,
    observe_signals,
    parse_thresholds,
)
from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.pods.pleg import Pleg
from kubus.actors.kubelet.pods.pod_workers.pod_worker import PodWorker
from kubus.actors.kubelet.runtime.runtime import ContainerRuntimeError, RuntimeDriver
from kubus.actors.kubelet.stats.machine import disk_usage
from kubus.actors.kubelet.stats.sampler import UsageSampler
from kubus.actors.kubelet.stats.usage import DiskUsage, NodeUsage, PodUsage
from kubus.actors.kubelet.status.container_status import TerminationReason
from kubus.actors.kubelet.status.pod_status import EVICTED
from kubus.actors.kubelet.volumes import image_volumes
from kubus.api import features
from kubus.api.config import KubeletConfig
from kubus.api.objects.pods import sidecars
from kubus.api.quantity import bytes_of
from kubus.node.images.pull_records import PullRecords
from kubus.path_checks import path_exists
from kubus.runtime import cluster_time, environment
from kubus.runtime.clock import Clock
from kubus.runtime.retry_log import RetryLog

if TYPE_CHECKING:
    from structlog.typing import FilteringBoundLogger

    from kubus.api_types.core_v1 import Container, Pod, Volume

EPHEMERAL_STORAGE = "ephemeral-storage"
# The signal names under which these evictions are counted in metrics.
EMPTY_DIR_LIMIT_SIGNAL = "emptydirfs.limit"
POD_LIMIT_SIGNAL = "ephemeralpodfs.limit"
CONTAINER_LIMIT_SIGNAL = "ephemeralcontainerfs.limit"


class LimitViolation(NamedTuple):
    signal: str
    message: str


def has_ephemeral_storage_limit(pod: Pod) -> bool:
    """Return whether a Pod has any ephemeral storage limit, so that its disk usage must be measured."""
    volumes = pod["spec"].get("volumes") or ()
    if any((volume.get("emptyDir") or {}).get("sizeLimit") for volume in volumes if _is_disk_backed(volume)):
        return True
    return any(map(_ephemeral_storage_limit, (*pods.containers(pod), *sidecars(pod["spec"]))))


def find_exceeded_storage_limit(pod: Pod, usage: PodUsage) -> LimitViolation | None:
    """Return the first ephemeral storage limit that the Pod exceeds, or None."""
    for volume in pod["spec"].get("volumes") or ():
        limit = (volume.get("emptyDir") or {}).get("sizeLimit")
        if limit and _is_disk_backed(volume) and usage.volumes.get(volume["name"], 0) > bytes_of(limit) > 0:
            text = f'Usage of EmptyDir volume "{volume["name"]}" exceeds the limit "{limit}". '
            return LimitViolation(EMPTY_DIR_LIMIT_SIGNAL, text)
    limits = {container["name"]: _ephemeral_storage_limit(container) for container in pods.containers(pod)}
    sidecar_limits = {container["name"]: _ephemeral_storage_limit(container) for container in sidecars(pod["spec"])}
    if limits and all(limits.values()):
        total = sum(bytes_of(limit) for limit in (limits | sidecar_limits).values() if limit)
        if usage.disk_bytes > total:
            text = f"Pod ephemeral local storage usage exceeds the total limit of containers {total}. "
            return LimitViolation(POD_LIMIT_SIGNAL, text)
    if features.enabled("SidecarStorageLimits"):
        limits |= sidecar_limits
    for item in usage.containers:
        limit = limits.get(item.name)
        if limit and item.rootfs_bytes + item.logs_bytes > bytes_of(limit):
            text = f'Container {item.name} exceeded its local ephemeral storage limit "{limit}". '
            return LimitViolation(CONTAINER_LIMIT_SIGNAL, text)
    return None


def _is_disk_backed(volume: Volume) -> bool:
    return (volume.get("emptyDir") or {}).get("medium") != "Memory"


def _ephemeral_storage_limit(container: Container) -> str:
    return str(((container.get("resources") or {}).get("limits") or {}).get(EPHEMERAL_STORAGE) or "")


MONITORING_INTERVAL_S = 10.0  # Kubernetes' housekeeping interval
SANDBOX_GC_INTERVAL_S = 60.0
IMAGE_GC_INTERVAL_S = 300.0
DISK_REPORT_INTERVAL_S = 300.0  # a report reads whole directory trees, and counts against the Node's limit of Events
UNLIMITED_BYTES = 1 << 62
HARD_EVICTION_GRACE_S = 1.0  # the grace period for a hard eviction
CLEANUP_TIMEOUT_S = 30.0  # how long to wait for an evicted Pod to free its resources, as in Kubernetes

PodWorkerLister = Callable[[], Iterable[PodWorker]]


class EvictionManager:
    def __init__(
        self,
        config: KubeletConfig,
        workers: PodWorkerLister,
        sampler: UsageSampler,
        driver: RuntimeDriver,
        pleg: Pleg,
        record_node_event: RecordNodeEvent,
        changed: Callable[[], None],
        clock: Clock,
        log: FilteringBoundLogger,
        records: PullRecords | None = None,
    ):
        """Create a node's eviction manager. `changed` is called when the node's pressure conditions change."""
        self._workers, self._sampler, self._driver, self._pleg = workers, sampler, driver, pleg
        self._record_node_event, self._changed, self._clock, self._log = record_node_event, changed, clock, log
        self._pressure = PressureTracker(parse_thresholds(config), config.eviction_pressure_transition_period_s)
        self._max_grace_s = config.eviction_max_pod_grace_period_s
        limits = ImageGCThresholds(config.image_gc_high_threshold_percent, config.image_gc_low_threshold_percent)
        self._images = ImageGC(driver, limits, self._image_volumes, record_node_event, log, records)
        self._evicted: PodWorker | None = None  # the last evicted Pod, until its volumes are removed
        self._deadline_s = 0.0  # when to stop waiting for that Pod
        self.conditions: frozenset[str] = frozenset()
        self.evictions: Counter[str] = Counter()  # by signal
        self._reports: asyncio.TaskGroup | None = None  # only on real nodes
        self._next_disk_report_s = 0.0
        self._check_retries = RetryLog(log, "eviction check failed")

    def _image_volumes(self) -> list[str]:
        return [name for worker in self._workers() for name in image_volumes.image_references(worker.pod)]

    async def run(self) -> None:
        """Check the eviction thresholds periodically until cancelled. Runtime errors are retried at the next check."""
        async with asyncio.TaskGroup() as reports:  # a report can be slow, and must not delay an eviction
            self._reports = reports
            while True:
                await self._check_and_pause()

    async def run_while_under_pressure(self, max_usage: Callable[[], NodeUsage]) -> None:
        """Check the thresholds periodically until the node has no pressure and cannot meet a threshold.

        `max_usage` returns an upper bound of the node's usage, which is much cheaper than a sample of all Pods.
        """
        while self.conditions or self._pressure.is_any_threshold_met(observe_signals(max_usage(), None)):
            await self._check_and_pause()

    async def _check_and_pause(self) -> None:
        try:
            acted = await self.synchronize()
            self._check_retries.record_success()
        except ContainerRuntimeError as error:
            self._check_retries.record_failure(error)
            acted = False
        # The jitter spreads out the checks of simulated nodes that start together.
        await cluster_time.sleep(1.0 if acted else MONITORING_INTERVAL_S * environment.random().uniform(0.9, 1.1))

    async def run_garbage_collection(self) -> None:
        due_s = self._clock.monotonic() + IMAGE_GC_INTERVAL_S
        retries = RetryLog(self._log, "sandbox garbage collection failed")
        while True:
            await asyncio.sleep(SANDBOX_GC_INTERVAL_S)
            try:
                await self._remove_sandboxes()
                retries.record_success()
            except ContainerRuntimeError as error:  # a sandbox that cannot be removed must not let images fill the disk
                retries.record_failure(error)
                self._record_node_event("Warning", "ContainerGCFailed", str(error))
            if self._clock.monotonic() >= due_s:
                due_s = self._clock.monotonic() + IMAGE_GC_INTERVAL_S
                try:
                    await self._garbage_collect_images()
                except ContainerRuntimeError as error:
                    self._log.warning("image garbage collection failed", error=str(error))
                    self._record_node_event("Warning", "ImageGCFailed", str(error))

    async def synchronize(self) -> bool:
        """Run one eviction check. Return whether a Pod was evicted or is still terminating."""
        if await self._evict_pods_over_storage_limits():
            return True
        is_eviction_pending = self._is_evicted_pod_still_terminating()
        verdict, signals = self._evaluate_thresholds()
        if is_eviction_pending:
            return True
        if verdict.due is None:
            return False
        due = verdict.due
        self._log.warning("eviction threshold met", signal=due.signal, available=signals[due.signal].available)
        self._record_node_event(
            "Warning", "EvictionThresholdMet", f"Attempting to reclaim {RESOURCE_BY_SIGNAL[due.signal]}"
        )
        if NODE_CONDITION_BY_SIGNAL[due.signal] == "DiskPressure":
            await self._reclaim_disk()
            self._sampler.refresh()
            verdict, signals = self._evaluate_thresholds()
            if verdict.due != due:
                return False
            if self._reports is not None and self._clock.monotonic() >= self._next_disk_report_s:
                self._next_disk_report_s = math.inf
                self._reports.create_task(self._report_disk_usage(due.signal))
        return await self._evict_one_pod(due, signals[due.signal])

    # -- observing

    def _evaluate_thresholds(self) -> tuple[PressureStatus, dict[str, SignalValue]]:
        signals = observe_signals(self._sampler.sample().node, self._image_fs_usage())
        verdict = self._pressure.evaluate(signals, self._clock.monotonic())
        if verdict.conditions != self.conditions:
            self.conditions = verdict.conditions
            self._changed()
        return verdict, signals

    def _image_fs_usage(self) -> DiskUsage | None:
        """Return the usage of the file system that holds the images, even if it is also the node's file system."""
        images_dir = self._driver.images_dir
        return disk_usage(images_dir) if images_dir is not None and path_exists(images_dir) else None

    async def _report_disk_usage(self, signal: str) -> None:
        from kubus.actors.kubelet.eviction.disk_report import describe_disk  # most nodes never need it

        try:
            unused = await self._images.count_kept_images(self._clock.wall())
            usages = (await self._sampler.sample_with_disk_usage()).pods
            message = await asyncio.to_thread(
                describe_disk, signal, self._sampler.paths, self._driver.images_dir, unused, usages
            )
        except (ContainerRuntimeError, OSError) as error:
            self._log.warning("cannot measure what uses the disk", error=str(error))
        else:
            self._log.warning("disk space is low", usage=message)  # a full datastore accepts no Event
            self._record_node_event("Warning", "DiskSpaceLow", message)
        self._next_disk_report_s = self._clock.monotonic() + DISK_REPORT_INTERVAL_S

    # -- reclaiming

    async def _reclaim_disk(self) -> None:
        """Remove the containers of terminated Pods and all unused images that can be pulled again."""
        for worker in [item for item in self._workers() if item.is_terminated]:
            for identity in dead_containers(self._pleg.pod(worker.uid)):
                await self._driver.remove_container(identity)
                self._pleg.forget(identity)
        await self._images.free_space(UNLIMITED_BYTES, self._clock.wall(), min_age_s=0.0)

    async def _remove_sandboxes(self) -> None:
        for worker in list(self._workers()):
            for identity in dead_sandboxes(self._pleg.pod(worker.uid)):
                await self._driver.remove_sandbox(identity)
                self._pleg.forget(identity)

    async def _garbage_collect_images(self) -> None:
        disk = self._image_fs_usage()  # None until an external containerd has reported its directory
        if disk is not None and (failure := await self._images.collect(disk, self._clock.wall())):
            self._record_node_event("Warning", "FreeDiskSpaceFailed", failure)

    # -- evicting

    async def _evict_one_pod(self, due: Threshold, amount: SignalValue) -> bool:
        resource = RESOURCE_BY_SIGNAL[due.signal]
        on_disk = NODE_CONDITION_BY_SIGNAL[due.signal] == "DiskPressure"
        sample = await self._sampler.sample_with_disk_usage() if on_disk else self._sampler.sample()
        usages = {usage.uid: usage for usage in sample.pods}
        alive = {worker.uid: worker for worker in self._workers() if not worker.is_terminating}
        order = rank_for_eviction((worker.pod for worker in alive.values()), usages, resource)
        if not order:
            self._log.warning("eviction threshold met, but no pod can be evicted", resource=resource)
            return False
        chosen = order[0]
        text = eviction_message(due, amount, chosen, usages.get(pods.uid(chosen)))
        grace_s = HARD_EVICTION_GRACE_S if due.is_hard else float(self._max_grace_s)
        self._evicted = alive[pods.uid(chosen)]
        self._deadline_s = self._clock.monotonic() + grace_s + CLEANUP_TIMEOUT_S
        self._evicted.terminate(TerminationReason(EVICTED, text, grace_s, is_disruption=True))
        self.evictions[due.signal] += 1
        return True

    def _is_evicted_pod_still_terminating(self) -> bool:
        """Return whether the most recently evicted Pod still has running processes or volumes on the node."""
        if self._evicted is not None and (self._evicted.volumes_removed or self._clock.monotonic() >= self._deadline_s):
            self._evicted = None
            self._sampler.refresh()
        return self._evicted is not None

    async def _evict_pods_over_storage_limits(self) -> bool:
        """Evict the Pods that exceed their ephemeral storage limits. Return whether there were any."""
        if self._driver.images_dir is None:
            return False
        limited = {
            item.uid: item
            for item in self._workers()
            if not item.is_terminating and has_ephemeral_storage_limit(item.pod)
        }
        if not limited:
            return False
        acted = False
        for usage in (await self._sampler.sample_with_disk_usage()).pods:
            worker = limited.get(usage.uid)
            violation = find_exceeded_storage_limit(worker.pod, usage) if worker is not None else None
            if worker is not None and violation is not None and not worker.is_terminating:
                worker.terminate(TerminationReason(EVICTED, violation.message, HARD_EVICTION_GRACE_S))
                self.evictions[violation.signal] += 1
                acted = True
        return acted
