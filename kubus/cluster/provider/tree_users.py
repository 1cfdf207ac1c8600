"""Finds and pauses the processes of a node's container that use a directory or file."""

import contextlib
import itertools
import os
import stat
import time
from collections.abc import Iterator
from pathlib import Path

import psutil

from kubus.path_checks import is_regular_file

MAX_SEARCHES = 20  # three suffice, unless a process hangs in a system call; the kubelet then asks again
POLL_INTERVAL_S = 0.01
HALTED_STATES = (psutil.STATUS_STOPPED, psutil.STATUS_TRACING_STOP, psutil.STATUS_ZOMBIE, psutil.STATUS_DEAD)


def check_no_writer(tree: Path) -> None:
    """Raise OSError if a process has opened or mapped a file of a tree for writing."""
    for pid, link in _references(tree):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # it has closed the file
            if is_regular_file(link) and link.lstat().st_mode & stat.S_IWUSR:
                raise OSError(f"{tree} is still being written by process {pid}")


@contextlib.contextmanager
def paused(tree: Path) -> Iterator[None]:
    """Pause the other processes that use a tree. Those that were already paused stay so. Raises OSError."""
    signalled: list[psutil.Process] = []
    halted: set[int] = set()
    searches = itertools.count(1)
    try:
        # A process can fork until it has halted, so only a search after that is complete.
        while running := {pid for pid, _ in _references(tree)} - halted - {os.getpid()}:
            if next(searches) == MAX_SEARCHES:
                raise OSError(f"{tree} is in use by process {min(running)}, which does not pause")
            for pid in sorted(running):
                with contextlib.suppress(psutil.NoSuchProcess):
                    if _has_halted(process := psutil.Process(pid)):
                        halted.add(pid)
                    else:
                        process.suspend()
                        signalled.append(process)
            time.sleep(POLL_INTERVAL_S)
        yield
    finally:
        for process in reversed(signalled):  # a shell must not find its child stopped
            with contextlib.suppress(psutil.NoSuchProcess):
                process.resume()


def _has_halted(process: psutil.Process) -> bool:
    return all(psutil.Process(thread.id).status() in HALTED_STATES for thread in process.threads())


def _references(tree: Path) -> list[tuple[int, Path]]:
    """Return the links in /proc to working directories, open files and mapped files in a tree, each with its PID."""
    found, prefix = [], f"{tree}/"  # a Path for each of the many links would take most of the time
    for pid in psutil.pids():
        links = [f"/proc/{pid}/cwd", f"/proc/{pid}/root"]
        for directory in (f"/proc/{pid}/fd", f"/proc/{pid}/map_files"):
            with contextlib.suppress(OSError):  # the process has exited
                links += (f"{directory}/{name}" for name in os.listdir(directory))
        for link in links:
            with contextlib.suppress(OSError):  # it has closed the file, or the path is that of a Pod's file
                target = os.readlink(link)
                if f"{target}/".startswith(prefix) and os.path.samefile(link, target):
                    found.append((pid, Path(link)))
    return found
