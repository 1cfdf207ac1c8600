"""An exception in a background task stops the actor, unless it only reports a broken connection."""

import asyncio
import gc
from collections.abc import Callable
from typing import Any

import pytest
import structlog
import uvloop

from kubus.bus import Unavailable
from kubus.runtime.background import LoopExceptionHandler, spawn

pytestmark = pytest.mark.usefixtures("little_garbage")


def failures_after(happen: Callable[[], Any], new_loop: Callable[[], asyncio.AbstractEventLoop]) -> list[BaseException]:
    """Return the error with which an actor would exit after this happens in its event loop."""
    failures: list[BaseException] = []

    async def live() -> None:
        asyncio.get_running_loop().set_exception_handler(LoopExceptionHandler(failures.append, structlog.get_logger()))
        happen()
        for _ in range(5):
            await asyncio.sleep(0)
        gc.collect()

    with asyncio.Runner(loop_factory=new_loop) as runner:
        runner.run(live())
    return failures


async def fail(error: BaseException) -> None:
    raise error


def begin_and_forget(error: BaseException) -> None:
    asyncio.ensure_future(fail(error))  # noqa: RUF006 - that is the mistake


def call(error: BaseException) -> None:
    asyncio.get_running_loop().call_soon(raising, error)


def raising(error: BaseException) -> None:
    raise error


def complain_of_connection(error: BaseException) -> None:
    context = {"message": "Fatal error", "exception": error, "protocol": object(), "transport": object()}
    asyncio.get_running_loop().call_exception_handler(context)


@pytest.mark.parametrize("new_loop", [asyncio.new_event_loop, uvloop.new_event_loop])
@pytest.mark.parametrize(
    ("happen", "error"),
    [
        (lambda error: spawn(fail(error), "some work"), ValueError("wrong")),
        (lambda error: spawn(fail(error), "some work"), Unavailable("nobody dealt with it")),
        (call, ValueError("wrong")),
        (begin_and_forget, KeyError("not there")),
    ],
)
def test_failed_task_or_callback_is_fatal(happen, error, new_loop):
    assert failures_after(lambda: happen(error), new_loop) == [error]


@pytest.mark.parametrize(
    ("happen", "error"),
    [
        (begin_and_forget, Unavailable("given up")),
        (begin_and_forget, ConnectionResetError()),
        (call, BlockingIOError()),
        (complain_of_connection, KeyError("a peer's bytes")),
    ],
)
def test_connection_errors_and_abandoned_tasks_are_not_fatal(happen, error):
    assert failures_after(lambda: happen(error), uvloop.new_event_loop) == []


def test_a_task_that_is_cancelled_has_not_failed():
    assert failures_after(lambda: spawn(asyncio.sleep(10), "long").cancel(), uvloop.new_event_loop) == []


def test_task_is_referenced_until_it_completes():
    done: list[bool] = []

    async def work() -> None:
        waiting: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        asyncio.get_running_loop().call_later(0.01, waiting.set_result, None)
        await waiting
        done.append(True)

    async def live() -> None:
        spawn(work(), "some work")
        gc.collect()
        while not done:
            await asyncio.sleep(0.005)

    asyncio.run(live())
