"""Measures the CPU time of a thread, and of the longest callback of an event loop.

CPU time does not depend on the machine's load. Garbage collection is excluded, because its duration depends on earlier
tests.
"""

import asyncio
import gc
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any


class Work:
    """A measurement in which `cpu_s` is the thread's CPU time."""

    def __init__(self) -> None:
        self.cpu_s = self.collecting_s = self._collects_since = 0.0
        self._thread = threading.get_ident()

    def collects(self, phase: str, _: dict[str, int]) -> None:
        if threading.get_ident() != self._thread:
            return
        if phase == "start":
            self._collects_since = time.thread_time()
        else:
            self.collecting_s += time.thread_time() - self._collects_since


@contextmanager
def measured() -> Iterator[Work]:
    """Measure this thread's CPU time during the block."""
    work, began = Work(), time.thread_time()
    gc.callbacks.append(work.collects)
    try:
        yield work
    finally:
        gc.callbacks.remove(work.collects)
        work.cpu_s = time.thread_time() - began - work.collecting_s


class Stalls:
    """The longest callback of an event loop: `longest_s` is its CPU time, and `what` describes it.

    A callback is one step of a task or one `call_soon` function. It blocks all other tasks while it runs.
    """

    def __init__(self) -> None:
        self.longest_s = 0.0
        self.what = ""

    def run(self, run: Any, handle: asyncio.Handle) -> Any:
        try:
            with measured() as work:
                return run(handle)
        finally:
            if work.cpu_s > self.longest_s:
                self.longest_s, self.what = work.cpu_s, repr(handle)


@contextmanager
def rounds_watched() -> Iterator[Stalls]:
    """Measure whole event loop iterations, for which a task that becomes ready may have to wait."""
    stalls, run = Stalls(), asyncio.BaseEventLoop._run_once  # type: ignore[attr-defined]
    asyncio.BaseEventLoop._run_once = lambda loop: stalls.run(run, loop)  # type: ignore[attr-defined]
    try:
        yield stalls
    finally:
        asyncio.BaseEventLoop._run_once = run  # type: ignore[attr-defined]


@contextmanager
def watched() -> Iterator[Stalls]:
    """Measure every callback of this process' loops while the block runs."""
    stalls, run = Stalls(), asyncio.Handle._run
    asyncio.Handle._run = lambda handle: stalls.run(run, handle)  # type: ignore[method-assign]
    try:
        yield stalls
    finally:
        asyncio.Handle._run = run  # type: ignore[method-assign]
