"""A dedicated thread for blocking disk calls, which runs them one at a time and in order.

Dispatch is cheaper than with an executor, which matters for a write whose only other cost is one sync.
"""

import asyncio
import contextlib
import functools
from collections.abc import Callable
from typing import Any

from kubus.runtime import environment

CompletionCallback = Callable[[Any, Exception | None], None]


class DiskThread:
    """A worker thread for disk calls. Create it on the event loop that receives the results."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._in_flight = 0  # calls whose results have not reached the loop
        self._queue_call = environment.current().start_worker("disk")

    def submit(self, call: Callable[..., Any], *arguments: Any) -> asyncio.Future[Any]:
        """Run a function in the disk thread and return a future for the result."""
        future = self._loop.create_future()
        self.submit_with_callback(functools.partial(_complete_future, future), call, *arguments)
        return future

    def submit_with_callback(self, done: CompletionCallback, call: Callable[..., Any], *arguments: Any) -> None:
        """Run a call in the thread, then call `done(result, exception)` directly on the event loop."""
        self._in_flight += 1
        self._queue_call(functools.partial(self._run_call, done, call, arguments))

    @property
    def is_idle(self) -> bool:
        """Whether no call is in progress, so that the event loop can access the files itself."""
        return not self._in_flight

    def close(self) -> None:
        """Stop the thread after the queued calls."""
        self._queue_call(None)

    def _run_call(self, done: CompletionCallback, call: Callable[..., Any], arguments: tuple[Any, ...]) -> None:
        result, failure = call_and_capture_outcome(call, *arguments)
        with contextlib.suppress(RuntimeError):  # the event loop is closed
            self._loop.call_soon_threadsafe(self._deliver_result, done, result, failure)

    def _deliver_result(self, done: CompletionCallback, result: Any, failure: Exception | None) -> None:
        self._in_flight -= 1
        done(result, failure)


def call_and_capture_outcome(call: Callable[..., Any], *arguments: Any) -> tuple[Any, Exception | None]:
    """Run a call and return (result, None) or (None, exception)."""
    try:
        return call(*arguments), None
    except Exception as error:  # noqa: BLE001 - returned to the caller
        return None, error


def _complete_future(future: asyncio.Future[Any], result: Any, failure: Exception | None) -> None:
    if future.done():  # cancelled
        return
    if failure is not None:
        future.set_exception(failure)
    else:
        future.set_result(result)
