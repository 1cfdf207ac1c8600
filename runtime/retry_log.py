"""Logging for a step that a loop retries for as long as it fails."""

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import Any

from kubus.runtime import environment
from kubus.runtime.problems import end_problem, set_problem

WARN_AFTER_S = 30.0  # longer than the restart of a component or a leader election
WARN_INTERVAL_S = 300.0  # so that a long outage does not fill the log


class RetryLog:
    """Logs a brief failure at the level debug, and a lasting failure as a warning and a problem of the actor."""

    __slots__ = ("_failing_since_s", "_log", "_message", "_monotonic", "_warn_at_s")

    def __init__(self, log: Any, message: str, monotonic: Callable[[], float] = environment.monotonic) -> None:
        self._log = log
        self._message = message
        self._monotonic = monotonic
        self._failing_since_s: float | None = None
        self._warn_at_s = 0.0

    def record_failure(self, error: Exception, **fields: Any) -> None:
        cause = str(error) or type(error).__name__  # a timeout has no text
        now_s = self._monotonic()
        if self._failing_since_s is None:
            self._failing_since_s, self._warn_at_s = now_s, now_s + WARN_AFTER_S
        if now_s - self._failing_since_s >= WARN_AFTER_S:
            set_problem(self._message, ": ".join(map(str, (*fields.values(), cause))))
        if now_s < self._warn_at_s:
            self._log.debug(self._message, error=cause, **fields)
            return
        self._warn_at_s = now_s + WARN_INTERVAL_S
        self._log.warning(self._message, error=cause, failing_s=round(now_s - self._failing_since_s), **fields)

    def record_success(self) -> None:
        if self._failing_since_s is not None:
            self._failing_since_s = None
            set_problem(self._message)

    @contextmanager
    def succeeding_after(self, duration_s: float) -> Iterator[None]:
        """Count a step that ends only when it fails, such as a watch, as a success once it has lasted this long."""
        if self._failing_since_s is None:
            yield
            return
        task = asyncio.current_task()

        def succeed() -> None:
            self._failing_since_s = None
            end_problem(self._message, task)

        timer = asyncio.get_running_loop().call_later(duration_s, succeed)
        try:
            yield
        finally:
            timer.cancel()


async def retry_until_solved(
    summary: str, attempt: Callable[[], Awaitable[Sequence[str]]], log: Any, interval_s: float
) -> None:
    """Repeat a step of an actor's start while it returns causes of a failure, which are a problem until then."""
    reported: Sequence[str] = ()
    while True:
        causes = await attempt()
        set_problem(summary, *causes)
        if not causes:
            return
        for cause in causes:
            if cause not in reported:
                log.warning("degraded", problem=f"{summary}: {cause}")
        reported = causes
        await asyncio.sleep(interval_s)
