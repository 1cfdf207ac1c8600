"""Divides work that grows with the cluster into slices, between which the event loop serves requests.

A coroutine checks a `TimeSlice` in its loop. Code without an event loop is a generator (`Steps`) that yields after each
piece of a bounded size, and its caller passes it to `run_in_slices`.
"""

import asyncio
from collections.abc import Generator

from kubus.runtime import environment

SLICE_S = 0.005  # an iteration of the event loop runs one slice of each such task, so their times add up

type Steps[ResultT] = Generator[None, None, ResultT]


class TimeSlice:
    """The time that a task may run on the event loop before it calls `wait_for_next`."""

    def __init__(self) -> None:
        self._now = environment.current().monotonic
        self._end_s = self._now() + SLICE_S

    def has_ended(self) -> bool:
        return self._now() >= self._end_s

    async def wait_for_next(self) -> None:
        await asyncio.sleep(0)
        self._end_s = self._now() + SLICE_S


class SharedTimeSlice:
    """One slice of CPU time in each event loop iteration for a group of workers, whose jobs may never have to wait."""

    def __init__(self) -> None:
        self._end_s: float | None = None  # None until a job starts in this iteration

    async def acquire(self) -> None:
        """Wait until the next job may start."""
        while self._end_s is not None and environment.cpu_time() >= self._end_s:  # noqa: ASYNC110 - once per iteration
            await asyncio.sleep(0)
        if self._end_s is None:
            self._end_s = environment.cpu_time() + SLICE_S
            asyncio.get_running_loop().call_soon(self._on_next_iteration)

    def _on_next_iteration(self) -> None:
        self._end_s = None


async def run_in_slices[ResultT](steps: Steps[ResultT]) -> ResultT:
    """Run a generator to completion, and return its return value. Other tasks may run at any `yield`."""
    time_slice = TimeSlice()
    while True:
        try:
            next(steps)
        except StopIteration as end:
            result: ResultT = end.value
            return result
        if time_slice.has_ended():
            await time_slice.wait_for_next()
