"""Divides a long loop over cached objects into slices, between which other requests run."""

import asyncio

from kubus.runtime import environment

SLICE_S = 0.02  # short enough that several concurrent loops do not delay Lease renewals noticeably


class TimeSlice:
    """The time that a task may run on the event loop before it calls `wait_for_next`."""

    def __init__(self) -> None:
        self._end_s = environment.monotonic() + SLICE_S

    def has_ended(self) -> bool:
        return environment.monotonic() >= self._end_s

    async def wait_for_next(self) -> None:
        await asyncio.sleep(0)
        self._end_s = environment.monotonic() + SLICE_S
