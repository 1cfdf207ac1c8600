"""Pod cgroups as systemd slices, for a container runtime that uses the systemd cgroup driver.

A slice's name encodes its parents (a-b.slice is in a.slice), and the OCI runtime creates a scope in it for each
container. Limits are set through `busctl`, because systemd would overwrite direct writes to the cgroup files. A slice
that a previous kubelet created is reused.
"""

import os
import subprocess
import threading
from collections.abc import Sequence
from pathlib import Path

from kubus.actors.kubelet.runtime.cgroups import (
    BEST_EFFORT_SHARES,
    CGROUP_PATH_BY_QOS_CLASS,
    MAX_SHARES,
    POD_CGROUP_PREFIX,
    SHARES_PER_CPU,
    Cgroups,
    child_cgroup_names,
    cpu_weight,
)
from kubus.actors.kubelet.runtime.runtime import Resources
from kubus.node.machine import CGROUP_ROOT
from kubus.node.paths import SLICE_SUFFIX, slice_path
from kubus.runtime.system import deletion
from kubus.runtime.system.command import find_program

SYSTEMD_DBUS_TARGET = ("org.freedesktop.systemd1", "/org/freedesktop/systemd1", "org.freedesktop.systemd1.Manager")
SYSTEMD_INFINITY = 2**64 - 1  # systemd's "infinity"
US_PER_S = 1_000_000
DBUS_CALL_TIMEOUT_S = 10.0  # systemd normally responds immediately

Property = tuple[str, str, str]  # name, D-Bus type, value


def unit_properties(resources: Resources, unified: bool) -> list[Property]:
    """Return a Pod's limits as systemd unit properties."""
    shares = min(resources.cpu_shares or BEST_EFFORT_SHARES, MAX_SHARES)
    memory = resources.memory_limit_bytes or SYSTEMD_INFINITY
    quota_us = (
        resources.cpu_quota_us * US_PER_S // resources.cpu_period_us if resources.cpu_quota_us else SYSTEMD_INFINITY
    )
    weight, limit = ("CPUWeight", "MemoryMax") if unified else ("CPUShares", "MemoryLimit")
    return [
        (weight, "t", str(cpu_weight(shares) if unified else shares)),
        ("CPUQuotaPerSecUSec", "t", str(quota_us)),
        (limit, "t", str(memory)),
        ("TasksMax", "t", str(resources.pids_limit or SYSTEMD_INFINITY)),
    ]


ACCOUNTING_PROPERTIES: list[Property] = [(f"{kind}Accounting", "b", "true") for kind in ("CPU", "Memory", "Tasks")]


class SystemdCgroups(Cgroups):
    scope_prefix = "cri-containerd"  # the runtime names the scope unit of a container PREFIX-ID.scope

    def __init__(self, parent: str, root: Path = CGROUP_ROOT, memory_bytes: int = 0, pod_pids: int = 0):
        super().__init__(parent, root, memory_bytes, pod_pids)
        self._parts = parent.strip("/").split("/")
        self._parents_lock = threading.Lock()

    def _cgroup_path(self, *levels: str) -> str:
        return slice_path([*self._parts, *levels])

    def container_cgroup_path(self, pod_uid: str, container_id: str) -> str:
        return f"{self.pod_cgroup_path(pod_uid)}/{self.scope_prefix}-{container_id}.scope"

    def ensure_pod_cgroup(self, uid: str, resources: Resources, qos_class: str = "") -> str:
        with self.durations.timed("create"):
            levels = self._qos_cgroups_of_pod(uid, qos_class)
            with self._parents_lock:  # Pods start concurrently
                if not self._is_memory_limit_set:
                    self._create_parent_slices()
                self._create_qos_slices(levels)
            self._check_limit_above_usage(self.pod_cgroup_path(uid), resources.memory_limit_bytes)
            self._create_or_update_slice(self.pod_cgroup_path(uid), self._with_pid_limit(resources))
            self._update_qos_cpu_weights(levels)
        return self.pod_cgroup_path(uid)

    def _create_qos_slices(self, levels: tuple[str, ...]) -> None:
        for depth in range(len(levels)):
            if not self._cgroup_exists(self._cgroup_path(*levels[: depth + 1])):
                # its weight is set once it has a Pod
                self._create_or_update_slice(self._cgroup_path(*levels[: depth + 1]), Resources())

    def _create_parent_slices(self) -> None:
        """Create the parent slices of all Pods explicitly, because systemd would create them without limits.

        The memory limit is postponed while the Pods use more than that limit.
        """
        own, every_cpu = slice_path(self._parts), SHARES_PER_CPU * (os.cpu_count() or 1)
        fits = not self.memory_bytes or self.working_set_bytes(own) <= self.memory_bytes
        self._create_or_update_slice(slice_path(self._parts[:1]), Resources(cpu_shares=every_cpu))
        self._create_or_update_slice(
            own, Resources(cpu_shares=every_cpu, memory_limit_bytes=self.memory_bytes if fits else 0)
        )
        self._is_memory_limit_set = fits

    def resize_pod(self, uid: str, resources: Resources) -> None:
        with self.durations.timed("update"):
            self._check_limit_above_usage(self.pod_cgroup_path(uid), resources.memory_limit_bytes)
            if self._cgroup_exists(self.pod_cgroup_path(uid)):
                self._create_or_update_slice(self.pod_cgroup_path(uid), self._with_pid_limit(resources))
                self._update_qos_cpu_weights(self._qos_cgroups_of_pod(uid))

    def _set_weight(self, levels: tuple[str, ...], shares: int) -> None:
        if self._cgroup_exists(self._cgroup_path(*levels)):
            name, kind, value = unit_properties(Resources(cpu_shares=shares), self.unified)[0]
            _call_systemd(
                "SetUnitProperties", "sba(sv)", _unit_name(self._cgroup_path(*levels)), "true", "1", name, kind, value
            )

    def remove_pod(self, uid: str) -> bool:
        """Stop a Pod's systemd slice. If the slice still has processes, keep it and return False."""
        with self.durations.timed("destroy"):
            cgroup = self.pod_cgroup_path(uid)
            if self._cgroup_exists(cgroup):
                if any(deletion.cgroup_pids(pod, inside=node) for pod, node in self._pod_directories(uid)):
                    return False
                _call_systemd("StopUnit", "ss", _unit_name(cgroup), "replace")
            self._update_qos_cpu_weights(self._levels.pop(uid, ()))
            return True

    def pod_uids(self) -> set[str]:
        uids: set[str] = set()
        for levels in ((), *CGROUP_PATH_BY_QOS_CLASS.values()):
            parent = self._cgroup_path(*levels)
            start = f"{_unit_name(parent).removesuffix(SLICE_SUFFIX)}-{POD_CGROUP_PREFIX}"
            names = {name for top in self._hierarchies() for name in child_cgroup_names(top / parent.lstrip("/"))}
            found = (name.removeprefix(start) for name in names if name.startswith(start))
            uids |= {name.removesuffix(SLICE_SUFFIX).replace("_", "-") for name in found}
        return uids

    def _create_or_update_slice(self, cgroup: str, resources: Resources) -> None:
        """Create a slice with its limits, or update an existing one. systemd may have the unit without a cgroup."""
        wanted = unit_properties(resources, self.unified)
        if not self._cgroup_exists(cgroup):
            arguments = (_unit_name(cgroup), "replace", *_busctl_arguments(wanted + ACCOUNTING_PROPERTIES), "0")
            try:
                _call_systemd("StartTransientUnit", "ssa(sv)a(sa(sv))", *arguments)
                return
            except OSError:
                if not _is_unit_loaded(_unit_name(cgroup)):
                    raise
        _call_systemd("SetUnitProperties", "sba(sv)", _unit_name(cgroup), "true", *_busctl_arguments(wanted))


def _unit_name(cgroup: str) -> str:
    return cgroup.rpartition("/")[2]


def _busctl_arguments(wanted: Sequence[Property]) -> list[str]:
    return [str(len(wanted)), *(word for item in wanted for word in item)]


def _is_unit_loaded(name: str) -> bool:
    try:
        _call_systemd("GetUnit", "s", name)
    except OSError:
        return False
    return True


def _call_systemd(method: str, signature: str, *arguments: str) -> None:
    """Call a method of systemd over D-Bus. Raises OSError."""
    program = find_program("busctl")
    if program is None:
        raise OSError("busctl is not installed: it is required because the runtime uses the systemd cgroup driver")
    command = [program, "--system", "call", *SYSTEMD_DBUS_TARGET, method, signature, *arguments]
    try:
        done = subprocess.run(command, capture_output=True, text=True, timeout=DBUS_CALL_TIMEOUT_S)
    except subprocess.TimeoutExpired as error:
        raise OSError(
            f"systemd call {method} for {arguments[0]} timed out after {DBUS_CALL_TIMEOUT_S:.0f} s"
        ) from error
    if done.returncode:
        raise OSError(f"systemd rejected {method} of {arguments[0]}: {done.stderr.strip()}")
