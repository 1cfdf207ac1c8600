"""The queue's promises: no key twice at once, nothing lost, the earliest time wins."""

import asyncio
import contextlib

import pytest

from kubus.runtime.clock import SystemClock
from kubus.runtime.cluster_time import Pace
from kubus.runtime.workqueue import QueueShutDownError, RetryLimiter, WorkQueue
from tests.simulated.faults import virtual_time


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


def handed_out(prepare):
    """Return the virtual times at which a worker gets the key within an hour."""

    async def scenario():
        queue, times = WorkQueue(virtual_time.VirtualClock(asyncio.get_running_loop()), RetryLimiter(base_s=10)), []
        start = asyncio.get_running_loop().time()
        prepare(queue)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(3600):
                while True:
                    queue.done(await queue.get())
                    times.append(round(asyncio.get_running_loop().time() - start))
        return times

    return virtual_time.run(scenario())


@pytest.mark.parametrize(
    ("prepare", "times"),
    [
        (lambda queue: (queue.add_after("a", 30), queue.add("a")), [0, 30]),
        (lambda queue: (queue.add("a"), queue.add_after("a", 30)), [0, 30]),
        (lambda queue: (queue.add_rate_limited("a"), queue.add("a"), queue.add_rate_limited("a")), [0, 10]),
        (lambda queue: (queue.add_after("a", 30), queue.add_after("a", 10, Pace.POLL)), [10, 30]),
        (lambda queue: (queue.add_after("a", 30), queue.add_delayed_keys_now()), [0]),
    ],
    ids=["delay-then-add", "add-then-delay", "retries", "two-paces", "clock-jump"],
)
def test_adding_a_key_leaves_its_delay_in_place(prepare, times):
    assert handed_out(prepare) == times
