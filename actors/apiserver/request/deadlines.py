"""Cancels requests after a minute, or after their `?timeout=`, and responds with 504.

A periodic sweep finds late requests, because a timer per request would cost more than most requests. Watches, logs and
other streams are exempt. A write that times out may still have been applied.
"""

import asyncio
import contextlib
import math
from typing import Any

from kubus.actors.apiserver.request.request_info import RequestInfo
from kubus.api import errors
from kubus.api.durations import parse_timeout_s
from kubus.runtime.clock import Clock

REQUEST_TIMEOUT_S = 60.0  # Kubernetes' --request-timeout
SWEEP_INTERVAL_S = 0.25  # granularity of timeouts


class RequestDeadlines:
    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._running: dict[asyncio.Task[Any], float] = {}
        self._late: set[asyncio.Task[Any]] = set()
        self._idle: asyncio.Event | None = None  # exists only at shutdown
        self._sweep_at = math.inf  # no running request has an earlier deadline
        self._sweep_moved = asyncio.Event()
        self.timed_out = 0

    def track(self, info: RequestInfo, task: asyncio.Task[Any] | None = None) -> asyncio.Task[Any]:
        """Start a request's timeout, and return the task that runs it. Raises ApiError for an invalid timeout."""
        task = task or asyncio.current_task()
        assert task is not None, "a request must run in an asyncio task"
        self._running[task] = until = self._clock.monotonic() + request_timeout_s(info)
        if until < self._sweep_at:
            self._sweep_at = until
            self._sweep_moved.set()
        return task

    def untrack(self, task: asyncio.Task[Any]) -> None:
        """Stop enforcing the timeout of the request that runs in `task`."""
        del self._running[task]
        if self._late:
            self._late.discard(task)
        if self._idle is not None and not self._running:
            self._idle.set()

    def timeout_error_if_overdue(self, task: asyncio.Task[Any], cancelled: asyncio.CancelledError) -> BaseException:
        """Return the exception to raise for a cancelled request: Timeout if it timed out, or else the original."""
        if task not in self._late:
            return cancelled
        task.uncancel()
        self.timed_out += 1
        return errors.timeout("request did not complete within the allotted timeout")

    @property
    def has_running_requests(self) -> bool:
        return bool(self._running)

    async def wait_until_idle(self, timeout_s: float) -> None:
        """Wait until no request is running, or until the timeout. The task of a request may keep running."""
        if self._running:
            self._idle = asyncio.Event()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(timeout_s):
                    await self._idle.wait()

    def cancel_overdue_requests(self) -> None:
        now = self._clock.monotonic()
        for task, until in list(self._running.items()):
            if until <= now and task not in self._late:
                self._late.add(task)
                task.cancel()

    async def run_sweep_loop(self) -> None:
        while True:
            self._sweep_moved.clear()
            left_s = self._sweep_at - self._clock.monotonic()
            if left_s > 0:
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(min(max(left_s, SWEEP_INTERVAL_S), REQUEST_TIMEOUT_S)):
                        await self._sweep_moved.wait()
            else:
                self.cancel_overdue_requests()
                self._sweep_at = min(self._running.values(), default=math.inf)
                await asyncio.sleep(SWEEP_INTERVAL_S)


def request_timeout_s(info: RequestInfo) -> float:
    """Return a request's timeout in seconds. Raises ApiError (BadRequest) if `timeout` is not a valid duration."""
    text = info.query.get("timeout", "")
    if not text:
        return REQUEST_TIMEOUT_S
    seconds = parse_timeout_s(text)
    if seconds is None or seconds < 0:
        raise errors.bad_request(f"invalid timeout specified in the request URL: {text[:100]}")
    return min(seconds, REQUEST_TIMEOUT_S) or REQUEST_TIMEOUT_S
