"""Inspecting and signalling processes, through /proc on Linux and psutil elsewhere.

The kernel reuses PIDs, so a process is identified by its PID and its start time, which is unique until a reboot.
"""

import os
import signal
import sys
import time
from pathlib import Path
from typing import Any

from msgspec import Struct

_IS_LINUX = sys.platform == "linux"
POLL_INTERVAL_S = 0.005  # poll interval for the exit of a process that is not a child of this one
_STATE_FIELD, _START_TIME_FIELD = 0, 19  # field indexes in /proc/PID/stat, counted after the command name
_CPU_TICKS_FIELDS = slice(11, 13)  # in user mode and in the kernel


class CpuTime(Struct, frozen=True):
    """The total seconds that a process has run on a CPU, and has waited for one while runnable."""

    ran_s: float
    waited_s: float


def start_time(pid: int) -> int:
    """Return the start time of a process as an opaque number, or 0 if there is no such process."""
    return _start_time_linux(pid) if _IS_LINUX else _start_time_psutil(pid)


def pss_bytes(pid: int) -> int:
    """Return the proportional set size (PSS) of a process, or its resident set size on systems other than Linux."""
    try:
        if not _IS_LINUX:
            return _psutil_process(pid).memory_info().rss
        for line in Path(f"/proc/{pid}/smaps_rollup").read_bytes().splitlines():
            if line.startswith(b"Pss:"):
                return int(line.split()[1]) * 1024
    except OSError, LookupError:
        return 0
    return 0


def cpu_time(pid: int) -> CpuTime | None:
    """Return the CPU times of the main thread, which runs the event loop, or None if they are unavailable."""
    try:
        had_ns, waited_ns, _ = Path(f"/proc/{pid}/schedstat").read_bytes().split()
    except OSError, ValueError:
        return None
    return CpuTime(int(had_ns) / 1e9, int(waited_ns) / 1e9)


def cpu_time_of_all_threads(pid: int) -> CpuTime | None:
    """Return the total CPU times of a program in which any thread can serve a request, or None if unavailable."""
    try:
        times = [found for thread in os.listdir(f"/proc/{pid}/task") if (found := cpu_time(int(thread)))]
    except OSError:
        return None
    return CpuTime(sum(each.ran_s for each in times), sum(each.waited_s for each in times))


def used_cpu_s(pid: int) -> float | None:
    """Return the CPU time of a process, including threads that have ended, or None if there is no such process."""
    try:
        if not _IS_LINUX:
            return float(sum(_psutil_process(pid).cpu_times()[:2]))
        fields = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()
    except OSError, LookupError:
        return None
    return sum(map(int, fields[_CPU_TICKS_FIELDS])) / os.sysconf("SC_CLK_TCK")


def effective_uid(pid: int) -> int | None:
    """Return the effective user ID of a process, or None if there is no such process."""
    try:
        if not _IS_LINUX:
            return int(_psutil_process(pid).uids().effective)
        return int(Path(f"/proc/{pid}/status").read_bytes().partition(b"\nUid:")[2].split()[1])
    except OSError, LookupError:
        return None


def kill(pid: int, started: int, number: int = signal.SIGKILL) -> bool:
    """Signal the process with this PID and start time. Return False if it no longer exists."""
    if not started or start_time(pid) != started:
        return False
    try:
        os.kill(pid, number)
    except ProcessLookupError:
        return False
    return True


def is_stopped(pid: int) -> bool:
    """Return whether a process exists and is stopped, for example by SIGSTOP."""
    try:
        if not _IS_LINUX:
            return bool(_psutil_process(pid).status() == "stopped")
        return Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()[_STATE_FIELD] == b"T"
    except OSError, LookupError:
        return False


def wait_for_exit(pid: int, started: int, timeout_s: float) -> bool:
    """Block until a process exits. Return False on timeout."""
    until = time.monotonic() + timeout_s
    while start_time(pid) == started:
        if time.monotonic() >= until:
            return False
        time.sleep(POLL_INTERVAL_S)
    return True


def boot_id() -> str:
    """Return the kernel's boot ID, or an empty string if it is unavailable."""
    try:
        return Path("/proc/sys/kernel/random/boot_id").read_text().strip()
    except OSError:
        return ""


def _start_time_linux(pid: int) -> int:
    try:
        fields = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()
    except OSError:
        return 0
    return 0 if fields[_STATE_FIELD] in (b"Z", b"X") else int(fields[_START_TIME_FIELD])


def _start_time_psutil(pid: int) -> int:
    try:
        process = _psutil_process(pid)
        return 0 if process.status() == "zombie" else int(_unadjusted_create_time_s(process) * 1000)
    except LookupError:
        return 0


def _unadjusted_create_time_s(process: Any) -> float:
    """Return the start time that the kernel has stored, which never changes.

    `create_time` adds the steps of the clock since the import of psutil. The stored time is only
    available as a part of the private identity by which psutil itself recognizes a reused PID.
    """
    match getattr(process, "_ident", None):
        case (_, float(created_s)):
            return created_s
    return float(process.create_time())


def _psutil_process(pid: int) -> Any:
    import psutil

    try:
        return psutil.Process(pid)
    except psutil.Error as error:
        raise LookupError(f"no process {pid}") from error
