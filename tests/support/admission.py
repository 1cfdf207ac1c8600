"""A pytest plugin that adapts the number of running pytest-xdist workers to the load of the machine.

Clusters mostly wait, so a fast machine needs several workers for each core. As many would overload a slow machine. A
worker therefore begins a file only if it gets one of a few slots, or has seen the cores idle.
"""

import contextlib
import fcntl
import os
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import TextIO

import psutil
import pytest
from xdist.workermanage import WorkerController

MAX_BUSY_PERCENT = 90  # below this, another worker uses time that would be lost
WINDOW_S = 2.0  # the start of a cluster takes about as long, so the next window includes the worker that was admitted
POLL_S = 0.05

_directory_key = pytest.StashKey[str]()
_slot = contextlib.ExitStack()
_admitted_file: Path | None = None


def cores() -> list[int]:
    return sorted(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else list(range(os.cpu_count() or 1))


def slot_count() -> int:
    count = os.environ.get("KUBUS_TEST_PROCESS_WORKERS") or str(len(cores()))
    if not count.isdecimal() or int(count) == 0:
        raise pytest.UsageError(f"KUBUS_TEST_PROCESS_WORKERS must be a positive integer, not {count!r}")
    return int(count)


def busy_percent() -> float:
    """Return the use of this process's cores since the previous call."""
    percents, own = psutil.cpu_percent(percpu=True), cores()
    return sum(percents[core] for core in own if core < len(percents)) / len(own)


def _try_lock(file: TextIO) -> bool:
    try:
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


@contextlib.contextmanager
def admitted(directory: Path, count: int) -> Iterator[None]:
    """Wait for a slot or for idle cores. The slots are locks, so a worker that crashes frees its own."""
    with contextlib.ExitStack() as stack:
        slots = [stack.enter_context((directory / f"slot-{number}").open("w")) for number in range(count)]
        # Only the first in line measures, or all would start in the same idle moment. A worker that has finished a file
        # goes to the end of the line, so that none keeps a file waiting until the end of the run.
        with (directory / "line").open("w") as line:
            fcntl.flock(line, fcntl.LOCK_EX)
            busy_percent()
            window_end_s = time.monotonic() + WINDOW_S
            while not any(map(_try_lock, slots)):
                time.sleep(POLL_S)
                if time.monotonic() > window_end_s:
                    if busy_percent() < MAX_BUSY_PERCENT:
                        break
                    window_end_s += WINDOW_S
        try:
            yield
        finally:
            for slot in slots:  # a child that a test has forked shares the lock, and may outlive the file's tests
                fcntl.flock(slot, fcntl.LOCK_UN)


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_auto_num_workers() -> int:
    return int(os.environ.get("PYTEST_XDIST_AUTO_NUM_WORKERS") or slot_count() + 1)


@pytest.hookimpl(optionalhook=True)
def pytest_configure_node(node: WorkerController) -> None:
    if _directory_key not in node.config.stash:
        directory = tempfile.TemporaryDirectory(prefix="kubus-slots-")
        node.config.add_cleanup(directory.cleanup)
        node.config.stash[_directory_key] = directory.name
    node.workerinput["slots"] = node.config.stash[_directory_key], slot_count()


@pytest.hookimpl(wrapper=True, tryfirst=True)  # outside the test's timeout
def pytest_runtest_protocol(item: pytest.Item, nextitem: pytest.Item | None):
    global _admitted_file
    worker = getattr(item.config, "workerinput", None)
    if worker and item.path != _admitted_file:
        directory, count = worker["slots"]
        _slot.enter_context(admitted(Path(directory), count))
        _admitted_file = item.path
    try:
        return (yield)
    finally:
        if nextitem is None or nextitem.path != item.path:
            _slot.close()
            _admitted_file = None
