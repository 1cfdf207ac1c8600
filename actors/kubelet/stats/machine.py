"""Machine-wide CPU, memory, disk and process usage, and network interface counters. Unavailable values are 0.

Network counters come from /proc/PID/net/dev. A Pod's counters are read through its pause process, and a hostNetwork Pod
has none.
"""

import contextlib
import functools
import os
import shutil
from pathlib import Path

import psutil

from kubus.actors.kubelet.stats.usage import NS_PER_S, DiskUsage, InterfaceStats, NodeUsage, Usage
from kubus.api.meta import rfc3339
from kubus.runtime.system.deletion import share_mount_points

PROC_ROOT = Path("/proc")
NET_DEV_HEADER_LINES = 2
LOOPBACK_INTERFACE = "lo"
RX_BYTES, RX_PACKETS, RX_ERRORS, RX_DROPPED = range(4)  # columns of /proc/PID/net/dev, see proc(5)
TX_BYTES, TX_PACKETS, TX_ERRORS, TX_DROPPED = range(8, 12)
# The columns in the field order of Interface.
NET_DEV_COLUMNS = (RX_BYTES, RX_ERRORS, TX_BYTES, TX_ERRORS, RX_PACKETS, RX_DROPPED, TX_PACKETS, TX_DROPPED)
MAX_NET_DEV_BYTES = 1 << 20  # enough for thousands of interfaces


def read_interface_stats(pid: int | str, proc: Path = PROC_ROOT) -> tuple[InterfaceStats, ...]:
    """Return the non-loopback interfaces in a process's network namespace, or () if the process has exited."""
    try:
        with open(proc / str(pid) / "net" / "dev", "rb", buffering=0) as file:
            return parse_net_dev(file.read(MAX_NET_DEV_BYTES).decode())
    except OSError:
        return ()


def parse_net_dev(text: str) -> tuple[InterfaceStats, ...]:
    found = []
    for line in text.splitlines()[NET_DEV_HEADER_LINES:]:
        name, _, numbers = line.partition(":")
        fields = numbers.split()
        if name.strip() != LOOPBACK_INTERFACE and len(fields) > TX_DROPPED:
            found.append(InterfaceStats(name.strip(), *(int(fields[column]) for column in NET_DEV_COLUMNS)))
    return tuple(found)


PID_MAX_PATH = Path("/proc/sys/kernel/pid_max")
_BOOT_TIME = rfc3339(psutil.boot_time())


def node_usage(node_fs: Path) -> NodeUsage:
    """Measure the node's usage. CPU time excludes idle and I/O wait, and the working set excludes available memory."""
    memory = psutil.virtual_memory()
    times = psutil.cpu_times()
    busy_s = sum(times) - times.idle - getattr(times, "iowait", 0.0) - getattr(times, "guest", 0.0)
    working_set = memory.total - memory.available
    usage = Usage(
        cpu_ns=int(busy_s * NS_PER_S),
        working_set_bytes=working_set,
        usage_bytes=memory.total - memory.free,
        rss_bytes=working_set,
        processes=_process_and_thread_count(),
    )
    return NodeUsage(
        usage=usage,
        available_bytes=memory.available,
        capacity_bytes=memory.total,
        disk=disk_usage(node_fs),
        max_pids=max_pids(),
        booted=_BOOT_TIME,
        cpus=psutil.cpu_count() or 1,
    )


def disk_usage(path: Path) -> DiskUsage:
    """Return the usage of the file system that holds `path`. Inode counts are 0 if it does not report them."""
    usage = shutil.disk_usage(path)
    if not hasattr(os, "statvfs"):
        return DiskUsage(usage.total, usage.free)
    counted = os.statvfs(path)
    return DiskUsage(usage.total, usage.free, counted.f_files, counted.f_favail)


def max_pids() -> int:
    try:
        return int(PID_MAX_PATH.read_text())
    except OSError, ValueError:
        return 0


def _process_and_thread_count() -> int:
    """Return the number of processes and threads, as counted against the kernel's PID limit."""
    try:
        return int(Path("/proc/loadavg").read_text().split()[3].partition("/")[2])
    except OSError, ValueError, IndexError:
        return len(psutil.pids())


def directory_bytes(path: Path) -> int:
    """Return the disk usage of a directory tree in bytes. This is slow for many files, so call it in a thread.

    Files that are deleted during the scan are skipped, and so are other file systems.
    """
    total = 0
    pending = [Path(os.path.realpath(path))]
    shares = functools.cache(lambda: set(map(str, share_mount_points())))  # most trees have no subdirectory
    while pending:
        with contextlib.suppress(OSError), os.scandir(pending.pop()) as entries:  # deleted or unreadable
            for entry in entries:
                if entry.is_dir(follow_symlinks=False) and entry.path in shares():
                    continue  # even its status would be a request to its server
                if entry.is_dir(follow_symlinks=False) and not os.path.ismount(entry.path):
                    pending.append(Path(entry.path))
                with contextlib.suppress(FileNotFoundError):
                    total += entry.stat(follow_symlinks=False).st_blocks * 512
    return total
