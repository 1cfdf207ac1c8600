"""Tests that work in a thread is interrupted on timeout or cancellation."""

import asyncio
import multiprocessing
import time

import pytest

from kubus.actors.apiserver.request import offload
from kubus.actors.apiserver.request.offload import THREAD_POOL_SIZE, run_in_thread
from kubus.api.errors import ApiError


def endless() -> None:
    while True:
        time.thread_time()


async def every_thread_is_free() -> None:
    async with asyncio.timeout(20):
        await asyncio.gather(*(run_in_thread(time.sleep, 0.01) for _ in range(THREAD_POOL_SIZE)))


def test_work_over_the_cpu_limit_times_out(monkeypatch):
    monkeypatch.setattr(offload, "MAX_CPU_S", 0.05)

    async def main() -> None:
        for refused in await asyncio.gather(
            *(run_in_thread(endless) for _ in range(THREAD_POOL_SIZE)), return_exceptions=True
        ):
            assert isinstance(refused, ApiError) and (refused.code, refused.reason) == (504, "Timeout")
        await every_thread_is_free()

    asyncio.run(main())


def test_work_of_a_cancelled_request_is_interrupted():
    async def main() -> None:
        for _ in range(THREAD_POOL_SIZE):
            with pytest.raises(TimeoutError):
                async with asyncio.timeout(0.1):
                    await run_in_thread(endless)
        await every_thread_is_free()

    asyncio.run(main())


@pytest.mark.processes
def test_forked_process_gets_a_new_thread_pool():
    """The parent's threads do not exist in the child, so waiting for one would never end."""
    asyncio.run(every_thread_is_free())
    child = multiprocessing.get_context("fork").Process(target=lambda: asyncio.run(every_thread_is_free()))
    child.start()
    child.join(30)
    assert child.exitcode == 0
