"""How causes pass through a work queue and through tasks."""

import asyncio

import pytest

from kubus.runtime import tracing
from kubus.runtime.clock import SystemClock
from kubus.runtime.workqueue import RetryLimiter, WorkQueue


@pytest.fixture
def tracer():
    tracer = tracing.of_process()
    tracer.switch("test@m1", True)
    yield tracer
    tracer.switch("test@m1", False)


def test_a_queue_merges_causes_and_passes_them_to_retries_and_timers_that_fire(tracer):
    async def scenario():
        queue, seen = WorkQueue(SystemClock(), RetryLimiter(base_s=1000)), []

        def add(revision):
            with tracer.work("handle", "a", (revision,)):
                queue.add("a")

        async def process(requeue=lambda: None):
            key = await queue.get()
            seen.append(tracer.causes())
            requeue()
            queue.done(key)
            assert tracer.causes() == ()

        add(1)
        add(2)
        await process(lambda: queue.add_rate_limited("a"))
        add(3)
        await process(lambda: queue.add_after("a", 1e-9))
        await process(lambda: queue.add_after("a", 1000))
        add(4)
        await process()
        return seen

    assert asyncio.run(scenario()) == [(1, 2), (1, 2, 3), (1, 2, 3), (4,)]
    assert tracer.read(0.0, 0).finished == [], "a step without an effect is not recorded"


def test_a_task_loses_the_step_when_it_ends(tracer):
    async def scenario():
        seen, ended = [], asyncio.Event()

        async def loop():
            seen.append(tracer.causes())
            await ended.wait()
            seen.append(tracer.causes())

        with tracer.work("reconcile", "a", (7,)):
            task = asyncio.create_task(loop())
            await asyncio.sleep(0)
        ended.set()
        await task
        return seen

    assert asyncio.run(scenario()) == [(7,), ()]


def test_a_failed_call_records_only_the_type_of_its_error(tracer):
    with pytest.raises(OSError, match="hunter2"), tracer.work("sync", "default/a", ()), tracer.call("CreateContainer"):
        raise OSError("invalid environment variable PASSWORD=hunter2")
    call, work = tracer.read(0.0, 0).finished
    assert (call.parent, call.error, work.error) == (work.id, "OSError", "OSError")
