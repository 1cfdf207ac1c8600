"""Divides work that grows with the cluster into slices, between which the event loop serves requests.

A coroutine checks a `TimeSlice` in its loop. Code without an event loop is a generator (`Steps`) that yields after each
piece of a bounded size, and its caller passes it to `run_in_slices`.
"""

import asyncio
from collections.abc import Generator
from typing import TypeVar

from kubus.runtime import environment

SLICE_S = 0.005  # an iteration of the event loop runs one slice of each such task, so their times add up

ResultT = TypeVar("ResultT")
Steps = Generator[None, None, ResultT]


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


async def run_in_slices(steps: Steps[ResultT]) -> ResultT:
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
