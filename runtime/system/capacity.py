"""The CPU cores and the memory that this process can use, which decide how many processes it starts."""

import os
from collections.abc import Iterator
from pathlib import Path, PurePosixPath

from kubus.runtime.linux.processes import allowed_cores

CORES_VARIABLE = "KUBUS_CPU_CORES"  # overrides the detected number, like GOMAXPROCS
# By cgroup version.
_CPU_FILES = {1: ("cpu.cfs_quota_us", "cpu.cfs_period_us"), 2: ("cpu.max",)}
_MEMORY_NAMES = {
    1: ("memory.limit_in_bytes", "memory.usage_in_bytes", "total_inactive_file"),
    2: ("memory.max", "memory.current", "inactive_file"),
}


def usable_cores(root: Path = Path("/")) -> int:
    """Return the number of whole cores that the CPU affinity and the cgroup CPU limits allow, and at least 1.

    A positive integer in the environment variable KUBUS_CPU_CORES takes precedence. `root` contains /proc and /sys.
    """
    override = os.environ.get(CORES_VARIABLE, "")
    if override.isdecimal() and int(override) > 0:
        return int(override)
    allowed = allowed_cores()
    return max(1, min([allowed, *_cpu_limits(root)]))


def available_memory_bytes(root: Path = Path("/")) -> int:
    """Return how much more memory both the machine and the cgroup limits allow. `root` contains /proc and /sys."""
    import psutil  # slow to import, and the start of a cluster needs only the cores

    amounts = [psutil.virtual_memory().available]
    for directory, version in _cgroups(root, "memory"):
        limit_file, usage_file, reclaimable_key = _MEMORY_NAMES[version]
        limit, usage = (_read_or_empty(directory / name).strip() for name in (limit_file, usage_file))
        if limit.isdecimal() and usage.isdecimal():  # "max" means no limit
            statistics = dict(line.split() for line in _read_or_empty(directory / "memory.stat").splitlines())
            amounts.append(int(limit) - int(usage) + int(statistics.get(reclaimable_key, 0)))
    return max(0, min(amounts))


def _cpu_limits(root: Path) -> Iterator[int]:
    """Yield the CPU limits, in whole cores, of this process's cgroup and its ancestors."""
    for directory, version in _cgroups(root, "cpu"):
        quota_and_period = " ".join(_read_or_empty(directory / name) for name in _CPU_FILES[version]).split()
        if len(quota_and_period) == 2 and quota_and_period[0].isdecimal():  # "max" and "-1" mean no limit
            yield int(quota_and_period[0]) // int(quota_and_period[1])


def _cgroups(root: Path, controller: str) -> Iterator[tuple[Path, int]]:
    """Yield the directories of this process's cgroup and its ancestors, each with its cgroup version."""
    for line in _read_or_empty(root / "proc/self/cgroup").splitlines():
        _, controllers, path = line.split(":", 2)
        if not controllers:
            mount, version = root / "sys/fs/cgroup", 2
        elif controller in controllers.split(","):
            mount, version = root / "sys/fs/cgroup" / controller, 1
        else:
            continue
        cgroup = PurePosixPath(path.lstrip("/"))
        yield from ((mount / level, version) for level in (cgroup, *cgroup.parents))


def _read_or_empty(path: Path) -> str:
    try:
        return path.read_text()
    except OSError:  # the system has no cgroups, or this level lacks the controller
        return ""
