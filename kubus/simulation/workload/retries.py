"""Repeats requests that fail because of a fault."""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Iterable
from typing import Any

from kubus.api.errors import ApiError
from kubus.bus import BusError
from kubus.simulation.invariants import Violation

RETRY_PERIOD_S = 0.5
GIVE_UP_AFTER_S = 300.0  # far longer than a fault and the recovery from it


def is_transient(error: ApiError | BusError) -> bool:
    """Return whether a fault or a concurrent write can explain an error."""
    return isinstance(error, BusError) or error.code in (409, 429) or error.code >= 500


async def retry[T](purpose: str, attempt: Callable[[], Awaitable[T]]) -> T:
    """Repeat an idempotent operation until it succeeds. Raises Violation if it is rejected or never succeeds."""
    loop = asyncio.get_running_loop()
    deadline_s = loop.time() + GIVE_UP_AFTER_S
    while True:
        try:
            return await attempt()
        except (ApiError, BusError) as error:
            if not is_transient(error):
                raise Violation("valid-request-accepted", f"{purpose}: {error}") from error
            if loop.time() >= deadline_s:
                raise Violation("api-recovers", f"{purpose} failed for {GIVE_UP_AFTER_S:.0f} s: {error}") from error
        await asyncio.sleep(RETRY_PERIOD_S)


async def run_concurrently(coroutines: Iterable[Coroutine[Any, Any, object]]) -> None:
    """Run coroutines until one fails. Unlike a TaskGroup, raise its own exception and cancel in a fixed order."""
    tasks = [asyncio.create_task(coroutine) for coroutine in coroutines]
    try:
        await asyncio.gather(*tasks)
    finally:
        for task in tasks:
            task.cancel()
