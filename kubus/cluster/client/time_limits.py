"""The `timeout_s` of the client's methods. It limits a whole call, however many requests that takes."""

import asyncio
import math
from collections.abc import AsyncGenerator, Iterator
from contextlib import aclosing, contextmanager
from contextvars import ContextVar

from kubus.errors import KubusTimeoutError

_deadline_s: ContextVar[float | None] = ContextVar("deadline_s", default=None)


class TimeLimitError(TimeoutError, KubusTimeoutError):
    """A watch, a tap or a wait for a quiet cluster has reached its time limit."""


@contextmanager
def requests_within(timeout_s: float | None) -> Iterator[None]:
    """Give the requests in the block a common deadline instead of their own timeouts. None changes nothing."""
    if timeout_s is not None and not math.isfinite(timeout_s):
        raise ValueError(f"timeout_s must be a finite number of seconds, not {timeout_s}")
    token = _deadline_s.set(_deadline_s.get() if timeout_s is None else asyncio.get_running_loop().time() + timeout_s)
    try:
        yield
    finally:
        _deadline_s.reset(token)


def time_left_s(default_s: float) -> float:
    """Return the timeout for the next request."""
    deadline_s = _deadline_s.get()
    return default_s if deadline_s is None else deadline_s - asyncio.get_running_loop().time()


def step_timeout_s(limit_s: float) -> float:
    """Return the timeout for a step that may fail without failing the call, and so must leave time for the others."""
    return min(limit_s, time_left_s(math.inf) / 2)


async def with_deadline[Item](
    items: AsyncGenerator[Item], deadline_s: float | None, message: str
) -> AsyncGenerator[Item]:
    """Raise TimeoutError at the deadline. If the items just ended, a loop that searches them would seem to succeed."""
    async with aclosing(items):
        while True:
            try:
                async with asyncio.timeout_at(deadline_s):
                    item = await anext(items)
            except StopAsyncIteration:
                return
            except TimeoutError:
                raise TimeLimitError(message) from None
            yield item
