"""Linux's calls for processes and threads."""

import os
import sys
import time
from pathlib import Path

from kubus.path_checks import path_exists
from kubus.runtime.linux import unavailable


def open_process(pid: int) -> int:
    """Return a pidfd, which becomes readable when the process exits."""
    if sys.platform == "linux" and hasattr(os, "pidfd_open"):
        return os.pidfd_open(pid)
    # A Python that was built for an old kernel, such as conda-forge's, lacks the function.
    from kubus.runtime.linux import libc

    return libc.pidfd_open(pid)


def set_all_ids(user: int, group: int) -> None:
    """Set the real, effective and saved user and group."""
    if sys.platform != "linux":
        raise unavailable("setresuid")
    os.setresgid(group, group, group)
    os.setresuid(user, user, user)


def set_session_priority(nice: int) -> None:
    """Set the nice value of this process and of its session, which it must not share with other programs.

    With autogroups, Linux first divides the CPU among sessions, and a process's own value counts only within its
    session. Other systems set only the latter. Raises PermissionError for a negative value without CAP_SYS_NICE.
    """
    os.setpriority(os.PRIO_PROCESS, 0, nice)
    if path_exists(autogroup := Path("/proc/self/autogroup")):
        autogroup.write_text(str(nice))


def allowed_cores() -> int:
    """Return the number of cores that this process may run on. On other systems, that is all of them."""
    if sys.platform != "linux":
        return os.cpu_count() or 1
    return len(os.sched_getaffinity(0))


def thread_cpu_s(thread: int) -> float:
    """Return a thread's CPU time. macOS has no clock for another thread, so the process's time bounds it there."""
    if sys.platform != "linux":
        return time.process_time()
    return time.clock_gettime(time.pthread_getcpuclockid(thread))
