"""Keeps the load generator from distorting a measurement.

With Python's default thresholds, garbage collection pauses a generator with thousands of tasks for 30 to 60 ms, which
would dominate the p99 latency. The generator therefore collects as rarely as an actor, and reports its own event loop
lag.
"""

import asyncio
import gc
import time

from kubus.runtime.process import python_gc

PULSE_S = 0.002


def collect_as_actors_do() -> None:
    """Raise the garbage collection thresholds, and freeze the existing objects."""
    gc.collect()
    gc.freeze()
    python_gc.enable_adaptive_gc()


class Lateness:
    """Measures the generator's event loop lag during an `async with` block. `str` returns the result."""

    def __init__(self) -> None:
        self._times: list[float] = []
        self._task: asyncio.Task[None] | None = None

    async def __aenter__(self) -> Lateness:
        self._task = asyncio.get_running_loop().create_task(self._pulse())
        return self

    async def __aexit__(self, *_: object) -> None:
        assert self._task is not None
        self._task.cancel()
        await asyncio.wait([self._task])

    def __str__(self) -> str:
        ordered = sorted(self._times) or [0.0]
        p99, worst = ordered[len(ordered) * 99 // 100] * 1000, ordered[-1] * 1000
        return f"the generator itself was late by p99 {p99:.1f} ms, at worst {worst:.1f} ms"

    async def _pulse(self) -> None:
        while True:
            begin = time.perf_counter()
            await asyncio.sleep(PULSE_S)
            self._times.append(max(0.0, time.perf_counter() - begin - PULSE_S))
