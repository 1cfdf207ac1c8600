"""Periodic and on-demand sampling of Pod and node resource usage.

A sample reads three small files per container and two per Pod. Disk usage is measured only by `sample_with_disk_usage`,
which walks emptyDirs and log directories in a thread.
"""

import asyncio
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Protocol

from kubus.actors.kubelet.node.paths import KubeletPaths
from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.pods.kuberuntime.container_spec import log_directory
from kubus.actors.kubelet.pods.kuberuntime.observed import PodRuntime
from kubus.actors.kubelet.runtime.runtime import ContainerRuntimeError, ContainerState, RuntimeDriver
from kubus.actors.kubelet.runtime.simulated.rules import SIMULATION_ANNOTATION_PREFIX
from kubus.actors.kubelet.stats.cgroups import CgroupReader
from kubus.actors.kubelet.stats.machine import directory_bytes, node_usage, read_interface_stats
from kubus.actors.kubelet.stats.usage import (
    NS_PER_S,
    CgroupDetails,
    ClaimUsage,
    ContainerUsage,
    InterfaceStats,
    NodeUsage,
    PodUsage,
    Pressure,
    Usage,
    UsageSample,
    cpu_counters,
    cpu_rates_between,
)
from kubus.actors.kubelet.volumes.space import file_system_usage
from kubus.api import features
from kubus.api.config import KubeletConfig
from kubus.api.quantity import bytes_of, cpu_millis
from kubus.runtime.clock import Clock

if TYPE_CHECKING:
    from structlog.typing import FilteringBoundLogger

    from kubus.api_types.core_v1 import Container, Pod

SAMPLE_INTERVAL_S = 15.0  # the resolution of metrics-server; rates cover at least MAX_SAMPLE_AGE_S
MAX_SAMPLE_AGE_S = 2.0  # a sample younger than this is reused

PodsToSample = tuple["Pod", PodRuntime]


class UsageReader(Protocol):
    """A source of resource usage data for Pods and their node. `pod_usage` returns None for a Pod without data."""

    def pod_usage(self, pod: Pod, runtime: PodRuntime) -> PodUsage | None: ...

    def read_node_usage(self) -> NodeUsage: ...

    def cpu_rates(self, sample: UsageSample) -> dict[str, int] | None:
        """Return the CPU usage in nanocores if it is known, or None if it must be computed from two samples."""

    def details(self, pod: PodUsage, container: ContainerUsage) -> CgroupDetails | None:
        """Return a container's limits, throttling and block I/O, or None if it has no cgroup."""

    def pressure(self, sample: UsageSample) -> dict[str, Pressure]:
        """Return the pressure stall information, with the same keys as the sample's rates."""


class KernelUsageReader:
    def __init__(self, cgroup_of: Callable[..., str], node_fs: Path, cgroups: CgroupReader | None = None):
        self._cgroup_of, self._node_fs, self._cgroups = cgroup_of, node_fs, cgroups or CgroupReader()

    def pod_usage(self, pod: Pod, runtime: PodRuntime) -> PodUsage | None:
        parent = self._cgroup_of(pods.uid(pod))
        whole = self._cgroups.read(parent)
        if whole is None:
            return None
        found = []
        for status in runtime.containers:
            container = status.container
            if container.state is not ContainerState.RUNNING:
                continue
            usage = self._cgroups.read(self._cgroup_of(pods.uid(pod), container.id))
            if usage is not None:
                found.append(
                    ContainerUsage(container.name, container.id, usage, status.started_ns, image=container.image)
                )
        return replace(_pod_usage(pod, whole, found), interfaces=self._interfaces(runtime))

    def _interfaces(self, runtime: PodRuntime) -> tuple[InterfaceStats, ...]:
        sandbox = runtime.ready_sandbox
        if sandbox is None or sandbox.host_network:
            return ()
        pid = self._cgroups.any_pid(self._cgroup_of(sandbox.sandbox.pod_uid, sandbox.sandbox.id))
        return read_interface_stats(pid) if pid else ()

    def read_node_usage(self) -> NodeUsage:
        return replace(node_usage(self._node_fs), interfaces=read_interface_stats("self"))

    def cpu_rates(self, sample: UsageSample) -> dict[str, int] | None:
        return None

    def details(self, pod: PodUsage, container: ContainerUsage) -> CgroupDetails:
        return self._cgroups.details(self._cgroup_of(pod.uid, container.id))

    def pressure(self, sample: UsageSample) -> dict[str, Pressure]:
        if not self._cgroups.unified:
            return {}
        cgroups = {"": "/"} | {pod.uid: self._cgroup_of(pod.uid) for pod in sample.pods}
        cgroups |= {item.id: self._cgroup_of(pod.uid, item.id) for pod in sample.pods for item in pod.containers}
        return {key: self._cgroups.pressure(cgroup) for key, cgroup in cgroups.items()}


class SimulatedUsageReader:
    """A reader that reports each container's requests, or the `simulated.kubus.dev/cpu` and `/memory` annotations."""

    def __init__(self, clock: Clock, capacity_bytes: int, cpus: int):
        self._clock, self._capacity_bytes, self._cpus = clock, capacity_bytes, cpus
        self._used = (0.0, 0)  # (core-seconds, bytes) of the Pods read since the last `node` call
        self._rates: dict[str, int] = {"": 0}

    def pod_usage(self, pod: Pod, runtime: PodRuntime) -> PodUsage | None:
        found = []
        for container in pods.containers(pod):
            status = runtime.newest_instance(container["name"])
            if status is None or status.container.state is not ContainerState.RUNNING:
                continue
            cores, memory = _simulated_cpu_and_memory(pod, container)
            ran_s = max(0.0, self._clock.wall() - status.started_ns / NS_PER_S)
            usage = Usage(int(cores * ran_s * NS_PER_S), memory, memory, memory)
            found.append(ContainerUsage(container["name"], status.container.id, usage, status.started_ns))
            self._used = (self._used[0] + cores * ran_s, self._used[1] + memory)
            for counter in (status.container.id, pods.uid(pod), ""):
                self._rates[counter] = self._rates.get(counter, 0) + int(cores * NS_PER_S)
        if not found:
            return None
        used = [item.usage for item in found]
        memory = sum(item.working_set_bytes for item in used)
        return _pod_usage(pod, Usage(sum(item.cpu_ns for item in used), memory, memory, memory), found)

    def read_node_usage(self) -> NodeUsage:
        cores, memory = self._used
        self._used = (0.0, 0)
        usage = Usage(int(cores * NS_PER_S), memory, memory, memory)
        return NodeUsage(usage, self._capacity_bytes - memory, self._capacity_bytes, cpus=self._cpus, is_simulated=True)

    def cpu_rates(self, sample: UsageSample) -> dict[str, int] | None:
        found, self._rates = self._rates, {"": 0}
        return found

    def details(self, pod: PodUsage, container: ContainerUsage) -> CgroupDetails | None:
        return None

    def pressure(self, sample: UsageSample) -> dict[str, Pressure]:
        return {}


def can_simulate_pressure(node_pods: Iterable[Pod], config: KubeletConfig) -> bool:
    """Return whether the user has stated a memory usage or a threshold. Requests alone may fill a simulated node."""
    if config.eviction_soft or config.eviction_hard != KubeletConfig().eviction_hard:
        return True
    return any(SIMULATION_ANNOTATION_PREFIX + "memory" in pods.annotations_of(pod) for pod in node_pods)


def max_simulated_usage(node_pods: Iterable[Pod], capacity_bytes: int) -> NodeUsage:
    """Return the memory usage that a simulated node has if all containers of its Pods are running."""
    memory = sum(map(max_simulated_memory, node_pods))
    return NodeUsage(Usage(0, memory, memory, memory), capacity_bytes - memory, capacity_bytes)


def max_simulated_memory(pod: Pod) -> int:
    return sum([max(0, _simulated_cpu_and_memory(pod, container)[1]) for container in pods.containers(pod)])


def _simulated_cpu_and_memory(pod: Pod, container: Container) -> tuple[float, int]:
    rules, requests = pods.annotations_of(pod), (container.get("resources") or {}).get("requests") or {}
    cpu = rules.get(SIMULATION_ANNOTATION_PREFIX + "cpu") or requests.get("cpu") or 0
    memory = rules.get(SIMULATION_ANNOTATION_PREFIX + "memory") or requests.get("memory") or 0
    try:
        return cpu_millis(cpu) / 1000, bytes_of(memory)
    except ValueError:
        return 0.0, 0


def _pod_usage(pod: Pod, usage: Usage, containers: Iterable[ContainerUsage]) -> PodUsage:
    started = (pod.get("status") or {}).get("startTime") or ""
    return PodUsage(pods.uid(pod), pods.namespace(pod), pods.name(pod), usage, tuple(containers), started)


class UsageSampler:
    def __init__(
        self,
        reader: UsageReader,
        watched: Callable[[], Iterable[PodsToSample]],
        driver: RuntimeDriver,
        paths: KubeletPaths,
        clock: Clock,
        log: FilteringBoundLogger,
        claimed: Callable[[Pod], Mapping[str, tuple[str, Path]]] = lambda pod: {},
    ):
        """Create a sampler. `watched` returns the Pods to sample, and `claimed` returns a Pod's PVC names and paths."""
        self._claimed = claimed
        self._reader, self._watched, self._driver = reader, watched, driver
        self.paths, self._clock, self._log = paths, clock, log
        self._latest: UsageSample | None = None
        self._layer_sizes: dict[str, int] | None = None  # by container ID; read at most once for each sample
        # the monotonic time and counters at the start of the rate window
        self._before: tuple[float, dict[str, int]] | None = None

    async def run(self) -> None:
        """Measure the resource usage of the node and its Pods periodically, until cancelled."""
        while True:
            self._take_sample()
            await asyncio.sleep(SAMPLE_INTERVAL_S)

    def sample(self) -> UsageSample:
        """Return the resource usage of the node and its Pods, measured at most MAX_SAMPLE_AGE_S ago."""
        if self._latest is None or abs(self._clock.wall() - self._latest.time_s) > MAX_SAMPLE_AGE_S:
            return self._take_sample()
        return self._latest

    def refresh(self) -> None:
        """Measure resource usage now instead of at the next interval, for example after an eviction."""
        self._take_sample()

    def drop_sample(self) -> None:
        """Free the memory of the latest sample."""
        self._latest = None

    def details(self, sample: UsageSample) -> dict[str, CgroupDetails]:
        """Return each container's cgroup limits, CPU throttling and block I/O counters, by container ID."""
        read = ((item.id, self._reader.details(pod, item)) for pod in sample.pods for item in pod.containers)
        return {container: details for container, details in read if details is not None}

    def with_pressure(self, sample: UsageSample) -> UsageSample:
        """Add pressure stall information, which the periodic samples do not need."""
        return replace(sample, pressure=self._reader.pressure(sample)) if features.enabled("KubeletPSI") else sample

    async def sample_with_disk_usage(self) -> UsageSample:
        """Return a recent sample that includes each Pod's disk usage."""
        sample = self.sample()
        layers = await self._writable_layer_sizes()
        known = {pods.uid(pod): pod for pod, _ in self._watched()}
        usages = (self._add_pod_disk_usage(item, known[item.uid], layers) for item in sample.pods if item.uid in known)
        return replace(sample, pods=await asyncio.to_thread(lambda: tuple(usages)))

    def _take_sample(self) -> UsageSample:
        self._layer_sizes = None
        read = [self._reader.pod_usage(pod, runtime) for pod, runtime in self._watched()]
        sample = UsageSample(
            self._clock.wall(), self._reader.read_node_usage(), tuple(item for item in read if item is not None)
        )
        known = self._reader.cpu_rates(sample)
        if known is not None:
            self._latest = replace(sample, window_s=SAMPLE_INTERVAL_S, rates=known)
            return self._latest
        now_s, counted = self._clock.monotonic(), cpu_counters(sample)
        if self._before is not None:
            window_s = now_s - self._before[0]
            sample = replace(sample, window_s=window_s, rates=cpu_rates_between(self._before[1], counted, window_s))
        if self._before is None or now_s - self._before[0] >= SAMPLE_INTERVAL_S / 2:
            self._before = (now_s, counted)
        self._latest = sample
        return sample

    async def _writable_layer_sizes(self) -> dict[str, int]:
        """Return the sizes of the writable layers by container ID, or {} if the runtime call fails."""
        if self._layer_sizes is None:
            try:
                self._layer_sizes = {item.id: item.rootfs_bytes for item in await self._driver.stats()}
            except ContainerRuntimeError as error:
                self._log.debug("could not read container stats from the runtime", error=str(error))
        return self._layer_sizes or {}

    def _add_pod_disk_usage(self, usage: PodUsage, pod: Pod, layers: dict[str, int]) -> PodUsage:
        logs = log_directory(self.paths.logs, pod)
        containers = tuple(
            replace(item, rootfs_bytes=layers.get(item.id, 0), logs_bytes=directory_bytes(logs / item.name))
            for item in usage.containers
        )
        volumes = {
            volume["name"]: directory_bytes(self.paths.volume(usage.uid, "empty-dir", volume["name"]))
            for volume in pod["spec"].get("volumes") or ()
            if "emptyDir" in volume and (volume["emptyDir"] or {}).get("medium") != "Memory"
        }
        spaces = ((volume, claim, file_system_usage(path)) for volume, (claim, path) in self._claimed(pod).items())
        claims = {volume: ClaimUsage(claim, space) for volume, claim, space in spaces if space is not None}
        return replace(usage, containers=containers, volumes=volumes, claims=claims)
