"""The number of CPU cores that this process can use, which decides how many processes a component runs."""

import os
from pathlib import Path, PurePosixPath

from kubus.runtime.linux.processes import allowed_cores

CORES_VARIABLE = "KUBUS_CPU_CORES"  # overrides the detected number, like GOMAXPROCS


def usable_cores(root: Path = Path("/")) -> int:
    """Return the number of whole cores that the CPU affinity and the cgroup CPU limits allow, and at least 1.

    A positive integer in the environment variable KUBUS_CPU_CORES takes precedence. `root` contains /proc and /sys.
    """
    override = os.environ.get(CORES_VARIABLE, "")
    if override.isdecimal() and int(override) > 0:
        return int(override)
    allowed = allowed_cores()
    return max(1, min([allowed, *_cgroup_limits(root)]))


def _cgroup_limits(root: Path) -> list[int]:
    """Return the CPU limits, in whole cores, of this process's cgroup and its ancestors."""
    limits = []
    for line in _read_or_empty(root / "proc/self/cgroup").splitlines():
        _, controllers, path = line.split(":", 2)
        if not controllers:
            mount, files = root / "sys/fs/cgroup", ["cpu.max"]
        elif "cpu" in controllers.split(","):
            mount, files = root / "sys/fs/cgroup/cpu", ["cpu.cfs_quota_us", "cpu.cfs_period_us"]
        else:
            continue
        cgroup = PurePosixPath(path.lstrip("/"))
        for level in (cgroup, *cgroup.parents):
            quota_and_period = " ".join(_read_or_empty(mount / level / name) for name in files).split()
            if len(quota_and_period) == 2 and quota_and_period[0].isdecimal():  # "max" and "-1" mean no limit
                limits.append(int(quota_and_period[0]) // int(quota_and_period[1]))
    return limits


def _read_or_empty(path: Path) -> str:
    try:
        return path.read_text()
    except OSError:  # the system has no cgroups, or this level has no CPU controller
        return ""
