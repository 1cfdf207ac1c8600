"""Only the work that exceeds its CPU limit is interrupted."""

import asyncio
import gc
import threading
import time

import pytest
import uvloop

from kubus.runtime.process.cpu_limit import (
    CpuLimit,
    CpuLimitExceededError,
    InterruptibleCall,
    defer_cpu_limit,
    limit_cpu_per_step,
)

SHORT_S = 0.05
PART_S = SHORT_S / 4  # with room for what Python does besides, as looking for garbage
LONG_S = 8 * SHORT_S


def work(cpu_s: float) -> str:
    until_s = time.thread_time() + cpu_s
    while time.thread_time() < until_s:
        pass
    return "done"


def test_work_that_takes_too_long_is_interrupted():
    with pytest.raises(CpuLimitExceededError), CpuLimit(SHORT_S):
        work(LONG_S)
    assert work(LONG_S) == "done"  # there is no limit any more


def test_renew_gives_each_object_its_own_limit():
    with CpuLimit(SHORT_S) as limit:
        for _ in range(8):
            limit.renew()
            assert work(PART_S) == "done"
        with pytest.raises(CpuLimitExceededError):
            work(LONG_S)
        limit.renew()
        with pytest.raises(CpuLimitExceededError):
            work(LONG_S)
        limit.disable()
        assert work(LONG_S) == "done"


def test_uninterrupted_block_defers_the_interruption():
    done = []
    with pytest.raises(CpuLimitExceededError), CpuLimit(SHORT_S):
        with defer_cpu_limit():
            done.append(work(LONG_S))
        done.append("more")
    assert done == ["done"]


def test_finalizer_is_not_interrupted():
    done = []

    class Slow:
        def __del__(self):
            done.append(work(LONG_S))

    with pytest.raises(CpuLimitExceededError), CpuLimit(SHORT_S):
        slow = Slow()
        del slow
        work(LONG_S)
    assert done == ["done"]


def test_cpu_time_of_other_threads_does_not_count():
    busy = [threading.Thread(target=work, args=(LONG_S,)) for _ in range(2)]
    for thread in busy:
        thread.start()
    with CpuLimit(SHORT_S):
        for thread in busy:
            thread.join()
    with CpuLimit(SHORT_S):
        assert work(PART_S) == "done"


@pytest.mark.parametrize("run", [asyncio.run, uvloop.run])
def test_each_coroutine_step_has_its_own_limit(run):
    async def turns(cpu_s: float) -> str:
        for _ in range(4):
            work(cpu_s)
            await asyncio.sleep(0)
        return work(cpu_s)

    async def main() -> None:
        limit = CpuLimit(SHORT_S)
        assert await limit_cpu_per_step(limit, turns(PART_S)) == "done"
        with pytest.raises(CpuLimitExceededError):
            await limit_cpu_per_step(limit, turns(LONG_S))
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0.01):
                await limit_cpu_per_step(limit, asyncio.sleep(10))
        assert work(LONG_S) == "done"

    run(main())


def test_work_interrupted_before_it_starts_does_not_run():
    unwanted = InterruptibleCall(lambda: work(60.0))
    unwanted.interrupt()
    with pytest.raises(CpuLimitExceededError):
        unwanted()


def test_work_in_a_thread_is_interrupted_from_outside():
    async def main() -> None:
        endless = InterruptibleCall(lambda: work(60.0))
        running = asyncio.ensure_future(asyncio.to_thread(endless))
        while endless.cpu_s < SHORT_S:
            await asyncio.sleep(0.001)
        endless.interrupt()
        with pytest.raises(CpuLimitExceededError):
            await running
        endless.interrupt()  # which is too late, and hurts nobody
        assert await asyncio.to_thread(work, SHORT_S) == "done"

    asyncio.run(main())


def test_a_full_garbage_collection_does_not_count_against_the_limit():
    class SlowGarbage:
        def __del__(self):
            work(2 * SHORT_S)

    garbage = SlowGarbage()
    garbage.cycle = garbage
    gc.collect()  # moves it to the oldest generation
    with CpuLimit(SHORT_S):
        del garbage
        gc.collect()
        assert work(PART_S) == "done"
        with pytest.raises(CpuLimitExceededError):
            work(LONG_S)
