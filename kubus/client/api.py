"""The API client of scripts and tests.

A controller requeues a request that fails under load, but a script has no queue. Its requests therefore wait their
turn, and their timeouts begin when they are sent.
"""

import asyncio
import copy
import inspect
import warnings
from collections.abc import Awaitable, Callable, Sequence
from http import HTTPStatus
from typing import Any

from kubus.api.client.api_client import REQUEST_TIMEOUT_S, ApiClient, resource_of_path
from kubus.api.client.request_window import RequestWindow
from kubus.api.errors import ApiError
from kubus.bus import BusError, Client, DeadlineExceeded, Overloaded, Unavailable
from kubus.client import deferred
from kubus.cluster.client.time_limits import time_left_s

MAX_REQUESTS_IN_FLIGHT = 32  # even a busy machine answers this many within a request's timeout
LIBRARY_PACKAGES = ("kubus", "asyncio", "contextlib")  # a warning points at the first caller outside them


class ApiWarning(UserWarning):
    """A warning of the API server, such as one about an unknown field. It does not mean that the request failed.

    A custom actor logs the warning instead.
    """


def warn_caller(message: str) -> None:
    frame, level = inspect.currentframe(), 1
    while frame is not None and frame.f_globals.get("__name__", "").partition(".")[0] in LIBRARY_PACKAGES:
        frame, level = frame.f_back, level + 1
    warnings.warn(message, ApiWarning, stacklevel=level)


class QueueingApiClient(ApiClient):
    """`explain` returns the error to raise for a failure of the bus."""

    def __init__(
        self, client: Client, endpoints: Sequence[str], explain: Callable[[BusError], Awaitable[BusError]]
    ) -> None:
        super().__init__(client, endpoints)
        self._client, self._explain = client, explain
        self._servers.is_cautious = True
        self._turns = RequestWindow(MAX_REQUESTS_IN_FLIGHT)
        self._outage: BusError | None = None  # the last failure after a whole timeout without any response

    async def call(
        self, verb: str, path: str, query: str = "", *, timeout_s: float = REQUEST_TIMEOUT_S, **options: Any
    ) -> Any:
        flow, earlier_outage, now_s = (verb, resource_of_path(path)), self._outage, asyncio.get_running_loop().time
        await self._turns.acquire(flow)
        try:
            if self._outage is not None and self._outage is not earlier_outage:
                raise copy.copy(self._outage)  # otherwise, each turn of the queue would wait for its own timeout
            began_s, responses = now_s(), self.answers.total()
            deadline_s = began_s + time_left_s(timeout_s)
            while True:
                try:
                    return await super().call(verb, path, query, timeout_s=deadline_s - now_s(), **options)
                except (ApiError, Overloaded) as error:
                    if isinstance(error, ApiError) and (lost := deferred.no_quorum.from_response(error)):
                        raise lost from None
                    delay_s = _retry_delay_s(error)
                    if delay_s is None or now_s() + delay_s >= deadline_s:
                        raise
                except (Unavailable, DeadlineExceeded) as error:
                    timeout = await deferred.no_quorum.from_timeout(
                        error, verb, self._client, self._servers.last_failed
                    )
                    explained = timeout or await self._explain(error)
                    if self.answers.total() == responses and round(now_s() - began_s) >= timeout_s:
                        self._outage = explained
                    raise explained from None
                await asyncio.sleep(delay_s)
        finally:
            self._turns.release(flow)


def _retry_delay_s(error: ApiError | Overloaded) -> float | None:
    """Return when to repeat a request that was turned away because of load, and so had no effect."""
    if isinstance(error, Overloaded):
        return error.retry_after_ms / 1000
    return error.retry_after_s or None if error.code == HTTPStatus.TOO_MANY_REQUESTS else None
