"""Tasks that share a time slice."""

import asyncio

from kubus.runtime import environment
from kubus.runtime.time_slice import SLICE_S, SharedTimeSlice


def test_workers_that_never_wait_use_one_slice_in_each_iteration(monkeypatch):
    steps, steps_per_iteration = [], []
    monkeypatch.setattr(environment, "cpu_time", lambda: len(steps) * SLICE_S * 0.4)

    async def work(time_slice: SharedTimeSlice) -> None:
        for step in range(10):
            await time_slice.acquire()
            steps.append(step)

    async def main() -> None:
        time_slice = SharedTimeSlice()
        workers = asyncio.gather(*(work(time_slice) for _ in range(8)))
        while not workers.done():
            before = len(steps)
            await asyncio.sleep(0)
            steps_per_iteration.append(len(steps) - before)

    asyncio.run(main())
    assert (len(steps), max(steps_per_iteration)) == (80, 3)
