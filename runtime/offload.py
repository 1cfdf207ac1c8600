"""Running slow work in a thread, so that it does not block the event loop, and protecting work from cancellation."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

import orjson

LARGE_BYTES = 16 * 1024  # processing this much JSON field by field takes about 10 ms


def is_large_data(*objects: Any) -> bool:
    """Return whether the total size of the objects exceeds LARGE_BYTES. The check takes at most about 1 ms."""
    return len(orjson.dumps(objects)) > LARGE_BYTES


async def run_in_thread_if[T](is_long: bool, do: Callable[..., T], *args: Any) -> T:
    """Call a function, in a thread if `is_long` is true. The function must not share data with the event loop."""
    return await run_in_thread(do, *args) if is_long else do(*args)


async def run_in_thread[T](do: Callable[..., T], *args: Any) -> T:
    """Call a function in a thread and return its result.

    A cancelled caller still waits for the thread, because a thread cannot be stopped and must not race with cleanup.
    """
    return await run_to_completion(asyncio.to_thread(do, *args))


async def run_to_completion[T](work: Awaitable[T]) -> T:
    """Await work that is unsafe to interrupt. A cancellation of the caller takes effect when the work has ended."""
    working = asyncio.ensure_future(work)
    try:
        return await asyncio.shield(working)
    except asyncio.CancelledError:
        await asyncio.wait((working,))
        raise


async def result_of[T](task: asyncio.Future[T]) -> T:
    """Await a task that outlives a cancelled caller. Whoever owns the task must then handle its exception.

    `asyncio.shield` would report that exception as unhandled, even if the owner handles it.
    """
    if not task.done():
        await asyncio.wait((task,))
    return task.result()
