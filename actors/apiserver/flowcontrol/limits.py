"""Limits on the number and the memory of requests in flight.

API Priority and Fairness counts requests, but requests differ in size by several orders of magnitude. A decoded object
with defaults and managed fields takes about 600 bytes for each JSON value, so a 2 MB Pod with 60,000 containers takes
100 MB. A request therefore reserves memory, and waits for other requests to finish if none is available.

A connection reserves the length of a long body before it reads the body. A write reserves an estimate for its decoded
body and for the stored object before it decodes either. Reads need no reservation. They send stored bytes, or decode
and encode in one step, on the event loop or in one of a few threads.
"""

import asyncio
import re
from collections import Counter, deque
from collections.abc import Awaitable, Callable
from functools import partial

import msgspec

from kubus.actors.apiserver.flowcontrol.disconnects import cancel_if_client_leaves
from kubus.api import errors

MAX_REQUESTS = 8_000  # applies to reads and to writes separately; each takes about 20 KB plus its body
MAX_STREAMS = 20_000  # watches and logs; each takes a socket and a few KB
MAX_HEARTBEATS_PER_USER = 1024  # twice the API client's limit for Lease requests
RETRY_AFTER_S = 1


class InFlightLimiter:
    """Limits the total number of running and waiting requests. Excess requests get 429 and are counted in `rejected`.

    The limit also applies to the exempt priority level. Watches and other long-running streams are counted separately.
    """

    def __init__(self) -> None:
        self.reads = 0
        self.writes = 0
        self.streams = 0
        self.rejected = 0

    def admit(self, is_read: bool) -> None:
        if is_read:
            if self.reads >= MAX_REQUESTS:
                raise self._record_rejection()
            self.reads += 1
        else:
            if self.writes >= MAX_REQUESTS:
                raise self._record_rejection()
            self.writes += 1

    def release(self, is_read: bool) -> None:
        if is_read:
            self.reads -= 1
        else:
            self.writes -= 1

    def admit_stream(self) -> None:
        if self.streams >= MAX_STREAMS:
            raise self._record_rejection()
        self.streams += 1

    def _record_rejection(self) -> errors.ApiError:
        self.rejected += 1
        return _too_many_requests()


class HeartbeatLimiter:
    """Limits the running and waiting heartbeats of one kind, so that no single user can exclude the others."""

    def __init__(self) -> None:
        self._total = 0
        self._by_user: dict[str, int] = {}

    def admit(self, user: str) -> None:
        count = self._by_user.get(user, 0)
        if count >= MAX_HEARTBEATS_PER_USER or self._total >= MAX_REQUESTS:
            raise _too_many_requests()
        self._by_user[user] = count + 1
        self._total += 1

    def release(self, user: str) -> None:
        self._total -= 1
        if count := self._by_user.pop(user) - 1:
            self._by_user[user] = count


def _too_many_requests() -> errors.ApiError:
    return errors.too_many_requests("Too many requests, please try again later.", RETRY_AFTER_S)


BODY_BUDGET_BYTES = 64 << 20  # of request bodies: about 20 of the largest size
EXEMPT_BYTES = 1 << 20  # a write with a smaller estimate never waits; this covers all ordinary objects
MAX_MEDIUM_WRITE_BYTES = 16 << 20  # estimate up to which a write is medium, such as a 1 MB Secret or a large CRD
MEDIUM_WRITE_BUDGET_BYTES = 64 << 20  # medium writes have their own budget, so that they never wait for large writes
LARGE_WRITE_BUDGET_BYTES = 128 << 20

BYTES_PER_VALUE = 600  # measured with the containers of a Pod, which get the most defaults
BODY_COPY_FACTOR = 8  # of an object's text that exist during a write: body, decoded, old, new, stored and response
UNCOUNTED_BYTES = 4096  # of JSON that is exempt without an estimate, to keep the common path fast

_VALUE_SEPARATORS = b",{[\n"  # one of these precedes each value in JSON and YAML
_JSON = msgspec.json.Decoder(msgspec.Raw)  # checks the syntax and builds no objects
_YAML_ALIAS = re.compile(rb"[\s\[{,:]\*[\w-]")
_JSON_PATCH_COPY = re.compile(rb'"copy"|\\u00[67]')  # the name of the operation, or an escaped letter

ReleaseFunction = Callable[[], None]


class MemoryBudget:
    """A memory budget that API users reserve from. Waiting users are served round-robin.

    One user holds at most half of the budget. A larger reservation is reduced to that half, so every request runs
    eventually.
    """

    def __init__(self, limit_bytes: int) -> None:
        self._limit_bytes = limit_bytes
        self._user_limit_bytes = limit_bytes // 2
        self._held: Counter[str] = Counter()
        self._waiting: dict[str, deque[tuple[int, asyncio.Future[None]]]] = {}  # the next user first
        self.reserved_bytes = 0

    @property
    def waiting_count(self) -> int:
        return sum(map(len, self._waiting.values()))

    async def reserve(self, user: str, size_bytes: int) -> ReleaseFunction:
        """Wait until `size_bytes` of memory are reserved. Return the function to call, once, to release them."""
        size_bytes = min(size_bytes, self._user_limit_bytes)
        granted = asyncio.get_running_loop().create_future()
        self._waiting.setdefault(user, deque()).append((size_bytes, granted))
        self._grant_waiting_reservations()
        try:
            with cancel_if_client_leaves():
                await granted
        except asyncio.CancelledError:
            if granted.cancelled():
                self._grant_waiting_reservations()
            else:
                self._release_reservation(user, size_bytes)
            raise
        return partial(self._release_reservation, user, size_bytes)

    def _release_reservation(self, user: str, size_bytes: int) -> None:
        self.reserved_bytes -= size_bytes
        self._held[user] -= size_bytes
        if not self._held[user]:
            del self._held[user]
        self._grant_waiting_reservations()

    def _grant_waiting_reservations(self) -> None:
        while (user := self._next_user_to_serve()) is not None:
            queue = self._waiting.pop(user)
            size_bytes, granted = queue.popleft()
            if queue:
                self._waiting[user] = queue
            if not granted.cancelled():
                self.reserved_bytes += size_bytes
                self._held[user] += size_bytes
                granted.set_result(None)

    def _next_user_to_serve(self) -> str | None:
        """Return the next user whose oldest memory reservation can be granted, or None.

        A small reservation never overtakes a large one that is waiting.
        """
        for user, queue in self._waiting.items():
            size_bytes, granted = queue[0]
            if granted.cancelled():
                return user
            if self._held[user] + size_bytes <= self._user_limit_bytes:
                return user if self.reserved_bytes + size_bytes <= self._limit_bytes else None
        return None


class RequestMemoryBudgets:
    """The memory budgets for the request bodies and write requests of one API server process."""

    def __init__(self) -> None:
        self.bodies = MemoryBudget(BODY_BUDGET_BYTES)
        self.medium_writes = MemoryBudget(MEDIUM_WRITE_BUDGET_BYTES)
        self.large_writes = MemoryBudget(LARGE_WRITE_BUDGET_BYTES)

    def run_within_memory_budget[T](
        self, user: str, estimate_bytes: int, write: Callable[[], Awaitable[T]]
    ) -> Awaitable[T]:
        """Return an awaitable that reserves the estimated memory for a write request and then runs the request."""
        return write() if estimate_bytes <= EXEMPT_BYTES else self._reserve_and_run(user, estimate_bytes, write)

    async def _reserve_and_run[T](self, user: str, estimate_bytes: int, write: Callable[[], Awaitable[T]]) -> T:
        budget = self.medium_writes if estimate_bytes <= MAX_MEDIUM_WRITE_BYTES else self.large_writes
        release = await budget.reserve(user, estimate_bytes)
        try:
            return await write()
        finally:
            release()


def estimate_write_memory(text: bytes, content_type: str = "") -> int:
    """Return how much memory a write needs for a request body or a stored object, without parsing it."""
    if content_type and _may_decode_to_large_object(text, content_type.lower()):
        return LARGE_WRITE_BUDGET_BYTES
    if len(text) <= UNCOUNTED_BYTES:
        return 0
    values = len(text) - len(text.translate(None, _VALUE_SEPARATORS))
    return BODY_COPY_FACTOR * len(text) + BYTES_PER_VALUE * values


def _may_decode_to_large_object(body: bytes, content_type: str) -> bool:
    """Return whether a short body can produce a large object, through YAML aliases or JSON Patch copy operations."""
    if "yaml" in content_type:
        return b"&" in body and _YAML_ALIAS.search(body) is not None and not _is_json(body)
    return "json-patch" in content_type and _JSON_PATCH_COPY.search(body) is not None


def _is_json(body: bytes) -> bool:
    """Return whether a body is JSON rather than YAML.

    Clients send JSON for server-side apply, and its strings often contain `&` and `*`, which look like YAML aliases.
    """
    try:
        _JSON.decode(body)
    except msgspec.DecodeError, RecursionError:
        return False
    return True
