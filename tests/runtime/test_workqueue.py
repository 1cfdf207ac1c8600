"""The queue's promises: no key twice at once, nothing lost, the earliest time wins."""

import asyncio

import pytest

from kubus.runtime.clock import SystemClock
from kubus.runtime.workqueue import QueueShutDownError, RetryLimiter, WorkQueue


def run(scenario):
    return asyncio.run(scenario)


def test_waiting_key_is_deduplicated():
    async def scenario():
        queue = WorkQueue(SystemClock())
        queue.add("a")
        queue.add("a")
        queue.add("b")
        assert [await queue.get(), await queue.get(), len(queue)] == ["a", "b", 0]

    run(scenario())


def test_key_added_during_processing_is_requeued_after_done():
    async def scenario():
        queue = WorkQueue(SystemClock())
        queue.add("a")
        assert await queue.get() == "a"
        queue.add("a")
        assert len(queue) == 0
        queue.done("a")
        assert await queue.get() == "a"

    run(scenario())


def test_earlier_of_two_delays_applies():
    async def scenario():
        queue = WorkQueue(SystemClock())
        queue.add_after("a", 60)
        queue.add_after("a", 0.01)
        queue.add_after("a", 30)
        async with asyncio.timeout(20):
            assert await queue.get() == "a"

    run(scenario())


def test_every_waiter_gets_a_key_even_when_one_is_cancelled():
    async def scenario():
        queue = WorkQueue(SystemClock())
        waiters = [asyncio.ensure_future(queue.get()) for _ in range(3)]
        await asyncio.sleep(0)
        queue.add("a")
        waiters[0].cancel()
        queue.add("b")
        async with asyncio.timeout(20):
            got = await asyncio.gather(*waiters, return_exceptions=True)
        assert {key for key in got if isinstance(key, str)} == {"a", "b"}

    run(scenario())


def test_shutdown_wakes_all_waiters():
    async def scenario():
        queue = WorkQueue(SystemClock())
        waiter = asyncio.ensure_future(queue.get())
        await asyncio.sleep(0)
        queue.shut_down()
        with pytest.raises(QueueShutDownError):
            await waiter

    run(scenario())


def test_backoff_doubles_up_to_a_limit_and_resets_after_success():
    limiter = RetryLimiter(0.005, 1.0)
    assert [limiter.delay_s("a") for _ in range(4)] == [0.005, 0.01, 0.02, 0.04]
    assert [limiter.delay_s("a") for _ in range(100)][-1] == 1.0
    limiter.forget("a")
    assert limiter.delay_s("a") == 0.005
