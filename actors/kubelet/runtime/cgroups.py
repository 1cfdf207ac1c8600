"""Pod-level cgroups, which limit a Pod's containers together, for cgroup v1 and v2.

The layout under /kubus-INSTANCE/NODE matches the upstream kubelet's: `kubepods/podUID` for Guaranteed Pods, and
`kubepods/burstable/podUID` and `kubepods/besteffort/podUID` for the others. Pods that an earlier release created next
to `kubepods` stay there. The OCI runtime creates the container cgroups inside the Pod's.

A cgroup that still has processes cannot be removed, so `remove_pod_cgroup_or_kill_processes` kills them and must be
called again.
"""

import errno
import math
import os
import re
import threading
from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path

import psutil

from kubus.actors.kubelet.runtime.runtime import Resources
from kubus.actors.kubelet.stats.cgroups import CgroupReader
from kubus.api.config import NodeConfig
from kubus.api.quantity import bytes_of
from kubus.node.machine import CGROUP_ROOT, V2_SETTINGS, read_text_or_empty
from kubus.path_checks import is_directory, is_symlink, path_exists
from kubus.runtime.histograms import DurationHistograms
from kubus.runtime.system import deletion

POD_CGROUP_PREFIX = "pod"
CONTAINER_ID_PATTERN = re.compile(r"[0-9a-f]{64}")  # in the name of a cgroup, with either cgroup driver
MIN_SHARES, MAX_SHARES = 2, 262_144  # the kernel's range for cpu.shares
BEST_EFFORT_SHARES = MIN_SHARES  # as Kubernetes gives to pods without requests
SHARES_PER_CPU = 1024
KUBEPODS_CGROUP = "kubepods"
CGROUP_PATH_BY_QOS_CLASS = {
    "Guaranteed": (KUBEPODS_CGROUP,),
    "Burstable": (KUBEPODS_CGROUP, "burstable"),
    "BestEffort": (KUBEPODS_CGROUP, "besteffort"),
}
V1_CONTROLLERS = ("cpu", "memory", "pids")  # those with Pod-level limits; runc creates the other hierarchies
V2_CONTROLLERS = ("cpu", "cpuset", "io", "memory", "pids", "hugetlb")


def total_pod_memory_limit(config: NodeConfig) -> int:
    """Return the memory limit for all of a node's Pods in bytes, or 0 if no memory is reserved for the system."""
    reserved = bytes_of(config.kubelet.system_reserved.get("memory") or 0)
    if not reserved:
        return 0
    return max(1, bytes_of(config.capacity.get("memory") or psutil.virtual_memory().total) - reserved)


def cpu_weight(shares: int) -> int:
    """Convert cgroup v1 cpu.shares (2..262144) to v2 cpu.weight (1..10000), as Kubernetes and runc 1.4 do.

    The minimums, maximums and defaults correspond, so 1,024 shares (one CPU) become a weight of 100.
    """
    doublings = math.log2(max(MIN_SHARES, min(shares, MAX_SHARES)))
    exponent = (doublings * doublings + 125 * doublings) / 612 - 7 / 34
    return math.ceil(round(10**exponent, 6))  # round first, so that 1,024 shares give exactly 100


def cpu_weight_to_shares(weight: int) -> int:
    """Convert cpu.weight back to approximate cpu.shares."""
    doublings = (math.sqrt(125 * 125 + 4 * 612 * (math.log10(weight) + 7 / 34)) - 125) / 2
    return max(MIN_SHARES, int(2**doublings))


def pod_cgroup_settings(resources: Resources, unified: bool) -> list[tuple[str, str, str]]:
    """Return a Pod's cgroup limits as (controller, file, value), including "unlimited" values that lift a limit."""
    shares = resources.cpu_shares or BEST_EFFORT_SHARES
    memory = resources.memory_limit_bytes
    quota, period = resources.cpu_quota_us, resources.cpu_period_us
    pids = ("pids", "pids.max", str(resources.pids_limit or "max"))
    if unified:
        return [
            ("cpu", "cpu.weight", str(cpu_weight(shares))),
            ("cpu", "cpu.max", f"{quota or 'max'} {period}"),
            ("memory", "memory.max", str(memory or "max")),
            pids,
        ]
    return [
        ("cpu", "cpu.shares", str(shares)),
        ("cpu", "cpu.cfs_period_us", str(period)),
        ("cpu", "cpu.cfs_quota_us", str(quota or -1)),
        ("memory", "memory.limit_in_bytes", str(memory or -1)),
        pids,
    ]


class Cgroups:
    """The Pod cgroups of one node, managed through cgroupfs. Calls block for less than a millisecond."""

    def __init__(self, parent: str, root: Path = CGROUP_ROOT, memory_bytes: int = 0, pod_pids: int = 0):
        """Manage the cgroups under `parent`. `memory_bytes` is the limit for all Pods, `pod_pids` per Pod (0: none)."""
        self.parent = parent
        self.memory_bytes = memory_bytes
        self.pod_pids = pod_pids
        self._is_memory_limit_set = False  # written even if unlimited, to clear a previous kubelet's limit
        self._root = root
        self.unified = path_exists(root / "cgroup.controllers")
        self.durations = DurationHistograms()
        self._levels: dict[str, tuple[str, ...]] = {}  # QoS cgroup path by Pod UID
        self._weights_lock = threading.Lock()

    def pod_cgroup_path(self, uid: str) -> str:
        """Return a Pod's cgroup parent in the CRI's format."""
        return self._cgroup_path(*self._qos_cgroups_of_pod(uid), POD_CGROUP_PREFIX + uid)

    def _cgroup_path(self, *levels: str) -> str:
        """Return the path of a cgroup under the node's parent cgroup."""
        return "/".join((self.parent, *levels))

    def _qos_cgroups_of_pod(self, uid: str, qos_class: str = "") -> tuple[str, ...]:
        """Return the names of the cgroups above a Pod's cgroup. For a new Pod, its QoS class determines them."""
        if uid not in self._levels:
            there = ((), *CGROUP_PATH_BY_QOS_CLASS.values())
            found = next(
                (each for each in there if self._cgroup_exists(self._cgroup_path(*each, POD_CGROUP_PREFIX + uid))), None
            )
            if found is None and not qos_class:
                return ()
            self._levels[uid] = CGROUP_PATH_BY_QOS_CLASS[qos_class] if found is None else found
        return self._levels[uid]

    def _cgroup_exists(self, cgroup: str) -> bool:
        return any(is_directory(top / cgroup.lstrip("/")) for top in self._hierarchies())

    def container_cgroup_path(self, pod_uid: str, container_id: str) -> str:
        """Return the cgroup of a container."""
        return f"{self.pod_cgroup_path(pod_uid)}/{container_id}"

    def _hierarchies(self) -> list[Path]:
        if self.unified:
            return [self._root]
        return [path for path in sorted(self._root.iterdir()) if is_directory(path) and not is_symlink(path)]

    def _filesystem_path(self, controller: str, cgroup: str) -> Path:
        return (self._root if self.unified else self._root / controller) / cgroup.lstrip("/")

    def ensure_pod_cgroup(self, uid: str, resources: Resources, qos_class: str = "") -> str:
        """Create or update a Pod's cgroup, and return the cgroup's path."""
        self._qos_cgroups_of_pod(uid, qos_class)
        cgroup = self.pod_cgroup_path(uid)
        with self.durations.timed("create"):
            self._create_cgroup(cgroup)
        self.resize_pod(uid, resources)
        return cgroup

    def resize_pod(self, uid: str, resources: Resources) -> None:
        """Set the limits of a Pod's cgroup if it exists. Raises OSError if the kernel rejects them."""
        with self.durations.timed("update"):
            self._check_limit_above_usage(self.pod_cgroup_path(uid), resources.memory_limit_bytes)
            for controller, name, value in pod_cgroup_settings(self._with_pid_limit(resources), self.unified):
                path = self._filesystem_path(controller, self.pod_cgroup_path(uid)) / name
                if path_exists(path):  # a kernel may lack a controller, such as CFS bandwidth
                    path.write_text(value)
            self._update_qos_cpu_weights(self._qos_cgroups_of_pod(uid))

    def _with_pid_limit(self, resources: Resources) -> Resources:
        return replace(resources, pids_limit=self.pod_pids)

    def _update_qos_cpu_weights(self, levels: tuple[str, ...]) -> None:
        """Update the CPU weights of the QoS cgroups.

        Burstable gets the sum of its Pods' shares, BestEffort gets the minimum, and `kubepods` gets all CPUs.
        """
        if not levels:
            return
        with self._weights_lock:
            self._set_weight(levels[:1], SHARES_PER_CPU * (os.cpu_count() or 1))
            if len(levels) > 1:
                is_burstable = levels == CGROUP_PATH_BY_QOS_CLASS["Burstable"]
                self._set_weight(levels, self._total_cpu_shares(levels) if is_burstable else BEST_EFFORT_SHARES)

    def _total_cpu_shares(self, levels: tuple[str, ...]) -> int:
        name = "cpu.weight" if self.unified else "cpu.shares"
        found = self._filesystem_path("cpu", self._cgroup_path(*levels)).glob(f"*{POD_CGROUP_PREFIX}*/{name}")
        amounts = [int(text) for path in found if (text := read_text_or_empty(path))]
        return sum(map(cpu_weight_to_shares, amounts) if self.unified else amounts) or BEST_EFFORT_SHARES

    def _set_weight(self, levels: tuple[str, ...], shares: int) -> None:
        name = "cpu.weight" if self.unified else "cpu.shares"
        path = self._filesystem_path("cpu", self._cgroup_path(*levels)) / name
        value = str(cpu_weight(shares) if self.unified else min(shares, MAX_SHARES))
        if path_exists(path) and path.read_text().strip() != value:
            path.write_text(value)

    def working_set_bytes(self, cgroup: str) -> int:
        """Return a cgroup's working set in bytes, or 0 if the cgroup does not exist."""
        usage = CgroupReader(self._root).read(cgroup)
        return usage.working_set_bytes if usage is not None else 0

    def container_settings(self, pod_uid: str) -> dict[str, str]:
        """Return the additional cgroup v2 settings for a Pod's containers that this kernel supports."""
        pod = self._root / self.pod_cgroup_path(pod_uid).lstrip("/")
        return {name: value for name, value in V2_SETTINGS.items() if self.unified and path_exists(pod / name)}

    def _check_limit_above_usage(self, cgroup: str, limit_bytes: int) -> None:
        """Reject a memory limit below current usage, as cgroup v1 does. cgroup v2 would kill processes instead."""
        if self.unified and limit_bytes and self.working_set_bytes(cgroup) > limit_bytes:
            raise OSError(errno.EBUSY, os.strerror(errno.EBUSY), cgroup)

    def _create_cgroup(self, cgroup: str) -> None:
        if self.unified:
            self._create_cgroup_v2(cgroup)
            return
        for controller in V1_CONTROLLERS:
            if path_exists(self._root / controller):
                self._filesystem_path(controller, cgroup).mkdir(parents=True, exist_ok=True)
        self._set_parent_cpu_weight("cpu.shares", str(SHARES_PER_CPU * (os.cpu_count() or 1)))
        self._set_parent_memory_limit("memory.limit_in_bytes", "-1")

    def _create_cgroup_v2(self, cgroup: str) -> None:
        """Create each level of a cgroup v2 path and enable the controllers for its children."""
        level = self._root
        for part in cgroup.strip("/").split("/"):
            offered = set((level / "cgroup.controllers").read_text().split())
            given = set((level / "cgroup.subtree_control").read_text().split())
            for controller in V2_CONTROLLERS:
                if controller in offered - given:
                    _enable_controller(level, controller)
            level = level / part
            level.mkdir(exist_ok=True)
        self._set_parent_cpu_weight("cpu.weight", str(cpu_weight(SHARES_PER_CPU * (os.cpu_count() or 1))))
        self._set_parent_memory_limit("memory.max", "max")

    def _set_parent_cpu_weight(self, name: str, value: str) -> None:
        """Set the CPU weight of the cgroup that contains all Pods, relative to the machine's other processes."""
        path = self._filesystem_path("cpu", "/" + self.parent.strip("/").split("/")[0]) / name
        if path_exists(path) and path.read_text().strip() != value:
            path.write_text(value)

    def _set_parent_memory_limit(self, name: str, unlimited: str) -> None:
        """Set the memory limit for all Pods. If they already use more, retry when the next Pod is created."""
        path = self._filesystem_path("memory", self.parent) / name
        if self._is_memory_limit_set or not path_exists(path):
            return
        try:
            self._check_limit_above_usage(self.parent, self.memory_bytes)
            path.write_text(str(self.memory_bytes or unlimited))
            self._is_memory_limit_set = True
        except OSError as error:
            if error.errno != errno.EBUSY:
                raise

    def remove_pod(self, uid: str) -> bool:
        """Remove a Pod's cgroup and its empty children. Return False if it still has processes."""
        with self.durations.timed("destroy"):
            gone = all([_remove_cgroup_tree(pod, node) for pod, node in self._pod_directories(uid)])
        if gone:
            self._update_qos_cpu_weights(self._levels.pop(uid, ()))
        return gone

    def pod_uids(self) -> set[str]:
        """Return the UIDs of the Pods that have a cgroup."""
        uids: set[str] = set()
        for top in self._hierarchies():
            for levels in ((), *CGROUP_PATH_BY_QOS_CLASS.values()):
                names = child_cgroup_names(top / self._cgroup_path(*levels).lstrip("/"))
                uids |= {name.removeprefix(POD_CGROUP_PREFIX) for name in names if name.startswith(POD_CGROUP_PREFIX)}
        return uids

    def remove_pod_cgroup_or_kill_processes(self, uid: str) -> bool:
        """Remove the cgroup of a Pod that has no sandbox. If processes remain, kill them and return False.

        Such a process is left when its shim was killed, because containerd then loses track of it.
        """
        if self.remove_pod(uid):
            return True
        for pod, node in self._pod_directories(uid):
            deletion.kill_cgroup(pod, inside=node)
        return False

    def container_ids(self, uid: str) -> set[str]:
        """Return the IDs of a Pod's sandboxes and containers that have a cgroup."""
        names = {name for pod, _ in self._pod_directories(uid) for name in child_cgroup_names(pod)}
        return {match[0] for name in names if (match := CONTAINER_ID_PATTERN.search(name))}

    def kill_containers(self, uid: str, container_ids: Iterable[str]) -> dict[str, set[int]]:
        """Remove the cgroups of containers. Kill the processes of those that are in use, and return their PIDs.

        Only the removal proves that a cgroup was empty, because its list omits the processes of other PID namespaces.
        A frozen cgroup is not thawed, because a snapshot or a fault may depend on it.
        """
        survivors: dict[str, set[int]] = {}
        for container_id in container_ids:
            name = self.container_cgroup_path(uid, container_id).rpartition("/")[2]
            for pod, node in self._pod_directories(uid):
                if not _remove_cgroup_tree(pod / name, node):
                    survivors.setdefault(container_id, set()).update(deletion.cgroup_pids(pod / name, inside=node))
                    deletion.kill_cgroup(pod / name, inside=node)
        return survivors

    def _pod_directories(self, uid: str) -> list[tuple[Path, Path]]:
        """Return the directories of a Pod's cgroup and of the node's cgroup, for each hierarchy."""
        pod, node = self.pod_cgroup_path(uid).lstrip("/"), self._cgroup_path().lstrip("/")
        return [(top / pod, top / node) for top in self._hierarchies()]


def _enable_controller(level: Path, controller: str) -> None:
    """Enable a controller for a cgroup's children.

    If the kernel refuses, for example with real-time tasks or inside a container, that limit is not enforced.
    """
    try:
        (level / "cgroup.subtree_control").write_text(f"+{controller}")
    except OSError as error:
        if error.errno not in (errno.EINVAL, errno.EBUSY, errno.ENOENT, errno.EOPNOTSUPP):
            raise


def child_cgroup_names(path: Path) -> list[str]:
    """Return the names of a cgroup's children, or none if it no longer exists."""
    try:
        with os.scandir(path) as found:
            return [entry.name for entry in found if entry.is_dir()]
    except FileNotFoundError:
        return []


def _remove_cgroup_tree(path: Path, node: Path) -> bool:
    """Remove a cgroup tree of a node. Return False if it is still in use."""
    try:
        deletion.remove_cgroup(path, inside=node)
    except OSError as error:
        if error.errno in (errno.EBUSY, errno.ENOTEMPTY):
            return False
        raise
    return True
