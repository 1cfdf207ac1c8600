"""Records for the resource usage of containers, Pods and nodes, and CPU rate calculation."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from kubus.actors.kubelet.volumes.space import FileSystemUsage

NS_PER_S = 1_000_000_000
# Pressure stall information: resource -> "some" or "full" -> the averages in percent, and the total in microseconds.
Pressure = Mapping[str, Mapping[str, Mapping[str, float]]]


@dataclass(frozen=True, slots=True)
class Usage:
    """The usage of one cgroup. `working_set_bytes` is the memory usage minus the inactive file cache.

    None means that a value was not measured.
    """

    cpu_ns: int = 0  # cumulative
    working_set_bytes: int = 0
    usage_bytes: int = 0
    rss_bytes: int = 0
    page_faults: int | None = None
    major_page_faults: int | None = None
    processes: int = 0  # 0 if they were not counted
    cache_bytes: int | None = None
    swap_bytes: int | None = None


class BlockIo(NamedTuple):
    """The cumulative I/O counters of one block device."""

    reads: int = 0
    writes: int = 0
    read_bytes: int = 0
    written_bytes: int = 0


@dataclass(frozen=True, slots=True)
class CgroupDetails:
    """A container's limits, throttling and block I/O, which are read only on demand. A limit of 0 means none."""

    periods: int = 0  # CFS periods in which the container was runnable
    throttled_periods: int = 0
    throttled_ns: int = 0
    cpu_quota_us: int = 0
    cpu_period_us: int = 0
    cpu_shares: int = 0
    memory_limit_bytes: int = 0
    memory_reservation_bytes: int = 0
    swap_limit_bytes: int = 0  # with cgroup v1, the limit of memory plus swap
    oom_kills: int = 0
    processes: int = 0
    max_threads: int = 0
    io: Mapping[str, BlockIo] = field(default_factory=dict)  # by device path


@dataclass(frozen=True, slots=True)
class InterfaceStats:
    """The cumulative counters of a network interface."""

    name: str
    rx_bytes: int = 0
    rx_errors: int = 0
    tx_bytes: int = 0
    tx_errors: int = 0
    rx_packets: int = 0
    rx_dropped: int = 0
    tx_packets: int = 0
    tx_dropped: int = 0


@dataclass(frozen=True, slots=True)
class ContainerUsage:
    name: str
    id: str
    usage: Usage
    started_ns: int = 0
    rootfs_bytes: int = 0
    logs_bytes: int = 0
    image: str = ""


class ClaimUsage(NamedTuple):
    """A PVC's name and the usage of its file system."""

    name: str
    space: FileSystemUsage


@dataclass(frozen=True, slots=True)
class PodUsage:
    """The resource usage of a Pod. `usage` covers the whole Pod, including its sandbox."""

    uid: str
    namespace: str
    name: str
    usage: Usage
    containers: tuple[ContainerUsage, ...] = ()
    started: str = ""  # RFC 3339
    volumes: Mapping[str, int] = field(default_factory=dict)  # bytes used by each disk-backed emptyDir
    interfaces: tuple[InterfaceStats, ...] = ()  # empty with hostNetwork
    claims: Mapping[str, ClaimUsage] = field(default_factory=dict)  # by volume

    @property
    def disk_bytes(self) -> int:
        """Return the pod's use of local ephemeral storage."""
        return sum(self.volumes.values()) + sum(item.rootfs_bytes + item.logs_bytes for item in self.containers)


@dataclass(frozen=True, slots=True)
class DiskUsage:
    capacity_bytes: int = 0
    available_bytes: int = 0
    inodes: int = 0
    inodes_free: int = 0


@dataclass(frozen=True, slots=True)
class NodeUsage:
    usage: Usage = Usage()
    available_bytes: int = 0  # memory
    capacity_bytes: int = 0
    disk: DiskUsage = DiskUsage()
    max_pids: int = 0
    booted: str = ""  # RFC 3339
    cpus: int = 1
    is_simulated: bool = False  # then the CPU and memory usage is derived from the Pods, and nothing is measured
    interfaces: tuple[InterfaceStats, ...] = ()


@dataclass(frozen=True, slots=True)
class UsageSample:
    """The resource usage of a node and its Pods at one time. `rates` has CPU nanocores by container ID or Pod UID."""

    time_s: float
    node: NodeUsage
    pods: tuple[PodUsage, ...] = ()
    window_s: float = 0.0  # the window of the rates; 0 for the first sample
    rates: Mapping[str, int] = field(default_factory=dict)  # the key of the node is ""
    pressure: Mapping[str, Pressure] = field(default_factory=dict)  # with the same keys


def cpu_counters(sample: UsageSample) -> dict[str, int]:
    """Return a sample's cumulative CPU time by container ID and Pod UID. The node's key is the empty string."""
    found = {"": sample.node.usage.cpu_ns}
    for pod in sample.pods:
        found[pod.uid] = pod.usage.cpu_ns
        found |= {container.id: container.usage.cpu_ns for container in pod.containers}
    return found


def cpu_rates_between(before: Mapping[str, int], after: Mapping[str, int], window_s: float) -> dict[str, int]:
    """Return CPU rates in nanocores. A counter that decreased is skipped, because its cgroup was recreated."""
    if window_s <= 0:
        return {}
    return {
        name: int((value - before[name]) / window_s)
        for name, value in after.items()
        if name in before and value >= before[name]
    }
