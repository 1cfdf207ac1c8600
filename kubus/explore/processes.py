"""Finds the processes of an operator, and whether they are working. This happens up to 40 times per second."""

import contextlib
import os
import sys

import psutil

STAT_PREFIX_BYTES = 128  # of a thread's `stat` file; enough for its ID, its name and its state


class Descendants:
    """The descendants of a process that starts after this object is created.

    Each new process of the machine is read once, whereas psutil's `children` reads all processes in each call.
    """

    def __init__(self) -> None:
        self.pids: set[int] = set()
        self._seen = set(psutil.pids())

    def refresh(self, ancestor: int) -> None:
        current, parents = set(psutil.pids()), {}
        for pid in current - self._seen:
            with contextlib.suppress(psutil.Error):  # it has exited, or is another user's
                parents[pid] = psutil.Process(pid).ppid()
        self._seen = current
        generation = self.pids | {ancestor}
        self.pids &= current
        while generation := {pid for pid, parent in parents.items() if parent in generation} - self.pids:
            self.pids |= generation


def is_runnable(pid: int) -> bool:
    """Return whether a thread of a process is running, or is waiting for a CPU or a disk."""
    try:
        if sys.platform != "linux":
            return bool(psutil.Process(pid).status() == psutil.STATUS_RUNNING)
        return any(_thread_state(pid, thread) in (b"R", b"D") for thread in os.listdir(f"/proc/{pid}/task"))
    except OSError, psutil.Error:  # the process or thread has exited
        return False


def resident_bytes(pid: int) -> int:
    with contextlib.suppress(psutil.Error):  # it has exited
        return int(psutil.Process(pid).memory_info().rss)
    return 0


def _thread_state(pid: int, thread: str) -> bytes:
    descriptor = os.open(f"/proc/{pid}/task/{thread}/stat", os.O_RDONLY)  # a file object costs several times as much
    try:
        return os.read(descriptor, STAT_PREFIX_BYTES).rpartition(b") ")[2][:1]
    finally:
        os.close(descriptor)
