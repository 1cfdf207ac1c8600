"""Select an API server for each request, and fail over to another one.

The client keeps using one server until that server is unreachable, shutting down, unresponsive or cut off from
the datastore. Reads are then retried on another server. A write is retried only if it cannot have been applied: it was
never sent, or the server rejected it as overloaded. Any other write without a response raises `Unavailable` or
`DeadlineExceeded`, and its outcome is unknown.

While a request is pending or a stream is open, the client periodically checks the server's `/livez` endpoint. A slow
request can therefore finish, while a paused process or a network partition is detected within seconds.

The response also tells if the datastore is silent. A server is *cut off* if that silence continues although another
server has confirmed its own contact. During an election, or without any quorum, the client therefore stays.
"""

import asyncio
import enum
import itertools
import math
import zlib
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from http import HTTPStatus
from typing import Any

from kubus.api.messages import ApiReply, ApiRequest, ApiStreamRequest, ContactRequest
from kubus.backoff import ExponentialBackoff
from kubus.bus import (
    BusError,
    Client,
    DeadlineExceeded,
    Directory,
    Overloaded,
    Request,
    StreamLost,
    Unavailable,
)
from kubus.bus.address import LiveEndpoints, node_of
from kubus.bus.periodic import next_period
from kubus.bus.streams.stream_in import Records, stream_scope
from kubus.runtime.background import spawn

CONNECT_S = 0.2  # connect timeout per server, so that a dead server does not use up the deadline
PAUSE_S = 0.01  # initial retry delay; doubles on each attempt
MAX_PAUSE_S = 0.2
ANSWER_TIMEOUT_S = 1.0  # interval of health checks while a request is pending or a stream is open
HEALTH_CHECK_TIMEOUT_S = 1.5  # health check timeout; even a busy API server responds in milliseconds
STREAM_GRACE_S = 2.0  # timeout of a second check before streams are aborted, so that they survive a pause of 3 s
CUT_OFF_GRACE_S = 1.0  # after an election, all servers find the new leader within a fraction of this time
HEAD_START_S = 0.25  # for the current server to confirm its contact with the datastore, before the others are asked
SELECTION_TIMEOUT_S = 5.0  # covers an election; without a quorum, the request is then sent anyway, and reports why

HEALTH_CHECK_REQUEST = ApiRequest("GET", "/livez")


class _Health(enum.Enum):
    USABLE = "is usable"
    UNRESPONSIVE = "is unresponsive"
    CUT_OFF = "is cut off from the datastore"


@dataclass
class _Selection:
    task: asyncio.Task[None]
    waiters: int = 0


def endpoints_for(directory: Directory, node: str, asker: str = "") -> list[str]:
    """Return the API server endpoints in the order in which an actor on `node` should try them.

    Servers on the same node come first, because they fail together with the caller. Nodes without an API server start
    at different servers to spread the load. If that server has several processes, consecutive actors of the cluster
    use different ones, because a hash could give the few busiest actors the same process.
    """
    return directory.follow(lambda: _ordered_endpoints(directory, node, asker))


def _ordered_endpoints(directory: Directory, node: str, asker: str) -> list[str]:
    names = directory.of_role("apiserver")
    if not names:
        return []
    nodes = [node_of(name) for name in names]
    server = node if node in nodes else nodes[zlib.crc32(node.encode()) % len(nodes)]
    processes = [number for number, each in enumerate(nodes) if each == server]
    position = directory.names.index(asker) if asker in directory.names else zlib.crc32(asker.encode())
    first = processes[position % len(processes)]
    return [directory.work(name) for name in names[first:] + names[:first]]


async def first_success(requests: Mapping[str, Awaitable[ApiReply]]) -> tuple[str, ApiReply]:
    """Return the first server that responds with status 200, and its response. Raises Unavailable."""
    pending = {asyncio.ensure_future(request): server for server, request in requests.items()}
    try:
        while pending:
            await asyncio.wait(pending, return_when=asyncio.FIRST_COMPLETED)
            task = next(task for task in pending if task.done())
            server = pending.pop(task)
            if not isinstance(task.exception(), BusError) and task.result().status == HTTPStatus.OK:
                return server, task.result()
    finally:
        for task in pending:
            task.cancel()
        await asyncio.gather(*pending, return_exceptions=True)
    raise Unavailable("no API server can read from the datastore")


class Servers:
    """A set of interchangeable API servers, identified by their bus endpoints.

    A write to a server that is cut off is lost with an unknown outcome. Unless its streams are being monitored, a
    client therefore begins its first write with a *selection* of a server that confirms its contact with the datastore.
    Set `is_cautious` if the caller does not retry as a controller does. The first request and each write then begin
    with a selection, and a slow read causes one.

    If the endpoints come from a `Directory`, the set follows the API servers that join and leave the cluster.
    """

    def __init__(self, client: Client, endpoints: Sequence[str]):
        self._client = client
        self._endpoints = tuple(endpoints)
        self._index = 0  # index of the current server
        self.last_failed = ""  # the endpoint of the server that failed most recently
        self._health_checks: dict[str, asyncio.Task[_Health]] = {}  # health checks in progress, by endpoint
        self.is_cautious = False
        self._is_new = True  # has neither selected nor monitored a server
        self._next_selection: _Selection | None = None  # has sent nothing yet, so more requests may share it
        self._streams: dict[Records, str] = {}
        self._log_streams: set[Records] = set()  # these do not need the datastore, and cannot be resumed
        self._monitor: asyncio.Task[None] | None = None
        self._live = endpoints if isinstance(endpoints, LiveEndpoints) else None
        if self._live is not None:
            self._live.listeners.append(self._on_endpoints_changed)

    def _on_endpoints_changed(self) -> None:
        """Stay with the current server if it remains, so that no request or watch is disturbed."""
        before, current = self._endpoints, self._endpoints[self._index : self._index + 1]
        self._endpoints = tuple(self._live or ())
        self._index = next((number for number, each in enumerate(self._endpoints) if each in current), 0)
        for endpoint in before:
            if endpoint not in self._endpoints:
                self._client.disconnect(endpoint)
        self._start_monitor()

    def _refresh(self) -> None:
        if self._live is not None:
            self._live.directory.refresh()

    async def request(self, request: Request, timeout_s: float, *, repeat: bool) -> Any:
        """Send a request with failover and return the reply. Set `repeat` if it is idempotent. Raises BusError."""
        loop = asyncio.get_running_loop()
        deadline, backoff = loop.time() + timeout_s, ExponentialBackoff(PAUSE_S, MAX_PAUSE_S)
        self._refresh()
        if len(self._endpoints) > 1:
            if not repeat and (self.is_cautious or self._is_new):
                await self._wait_for_selection(timeout_s / 2)
            elif self.is_cautious and self._is_new:  # only briefly, because the cache may serve it without a quorum
                await self._wait_for_selection(min(timeout_s / 2, 2 * HEAD_START_S))
        may_hedge = repeat and self.is_cautious
        while True:
            endpoint = self._current_endpoint
            left_s = deadline - loop.time()
            may_repeat = True
            try:
                await self._connect(endpoint, left_s)
                may_repeat = repeat
                return await self._send_to_server(endpoint, request, deadline - loop.time(), may_hedge=may_hedge)
            except (Unavailable, DeadlineExceeded, Overloaded) as error:
                self._fail_over(endpoint)
                may_hedge = False  # an expensive read would keep each server from confirming, and never finish
                may_repeat = may_repeat or (isinstance(error, Overloaded) and len(self._endpoints) > 1)
                if not may_repeat or deadline - loop.time() <= backoff.delay_s:
                    raise
            await asyncio.sleep(backoff.step())

    @stream_scope
    async def stream(self, request: Request | Callable[[], Request], timeout_s: float) -> AsyncIterator[Records]:
        """Open a stream to the first reachable server. A function builds its request once that server is connected."""
        loop = asyncio.get_running_loop()
        deadline = loop.time() + timeout_s
        self._refresh()
        for attempt in itertools.count(1):
            endpoint = self._current_endpoint
            try:
                await self._connect(endpoint, deadline - loop.time())
                break
            except Unavailable:
                self._fail_over(endpoint)
                if attempt >= len(self._endpoints):
                    raise
        request = request if isinstance(request, Request) else request()
        async with self._client.stream(endpoint, request, timeout_s=max(0.001, deadline - loop.time())) as records:
            self._register_stream(records, endpoint)
            if isinstance(request, ApiStreamRequest) and request.path.endswith("/log"):
                self._log_streams.add(records)
            try:
                yield records
            except StreamLost, Unavailable, DeadlineExceeded, Overloaded:
                self._fail_over(endpoint)
                raise
            finally:
                self._streams.pop(records, None)
                self._log_streams.discard(records)

    async def _wait_for_selection(self, timeout_s: float, *unless_done: asyncio.Future[Any]) -> None:
        """Switch to a server that reaches the datastore after this call, if there is one in time."""
        if self._next_selection is None:
            self._next_selection = _Selection(spawn(self._select_server(), "selection of an API server"))
        selection = self._next_selection
        selection.waiters += 1
        try:
            await asyncio.wait((selection.task, *unless_done), timeout=timeout_s, return_when=asyncio.FIRST_COMPLETED)
            self._is_new = False
        finally:
            selection.waiters -= 1
            if not selection.waiters:
                selection.task.cancel()
                if self._next_selection is selection:
                    self._next_selection = None

    async def _select_server(self) -> None:
        self._next_selection, current = None, self._current_endpoint
        delays_s = {each: 0.0 if each == current else HEAD_START_S for each in self._endpoints}
        if working := await self._first_with_contact(delays_s, SELECTION_TIMEOUT_S):
            self._switch(current, working)

    async def _first_with_contact(self, delays_s: Mapping[str, float], timeout_s: float) -> str:
        """Ask each server after its delay. Return the first that confirms its contact with the datastore, or ""."""
        pending = {asyncio.create_task(self._has_contact(each, delays_s[each], timeout_s)): each for each in delays_s}
        try:
            while pending:
                await asyncio.wait(pending, return_when=asyncio.FIRST_COMPLETED)
                task = next(task for task in pending if task.done())
                endpoint = pending.pop(task)
                if task.result():
                    return endpoint
            return ""
        finally:
            for task in pending:
                task.cancel()

    async def _has_contact(self, endpoint: str, delay_s: float, timeout_s: float) -> bool:
        await asyncio.sleep(delay_s)
        try:
            await self._client.request(endpoint, ContactRequest(confirm=True), timeout_s=timeout_s)
        except BusError:
            return False
        return True

    def _switch(self, endpoint: str, working: str) -> None:
        if self._current_endpoint == endpoint and working in self._endpoints:
            self._index = self._endpoints.index(working)

    @property
    def _current_endpoint(self) -> str:
        if not self._endpoints:
            raise Unavailable("no API server is known")
        return self._endpoints[self._index]

    def _fail_over(self, endpoint: str) -> None:
        """Switch from the failed API server `endpoint` to the next one, unless another request has already done so."""
        self.last_failed = endpoint
        self._refresh()
        if self._current_endpoint == endpoint:
            self._index = (self._index + 1) % len(self._endpoints)

    async def _connect(self, endpoint: str, left_s: float) -> None:
        """Connect to an API server, or raise Unavailable. While it is the only one, keep trying until the deadline."""
        connect_s = left_s if len(self._endpoints) == 1 else min(CONNECT_S, left_s)
        may_be_replaced = self._live is not None and bool(self._live.directory.remote)
        rounds = max(1, math.ceil(connect_s / ANSWER_TIMEOUT_S)) if may_be_replaced else 1
        for _ in range(rounds):
            if await self._client.reaches(endpoint, max(0.0, connect_s / rounds)):
                return
            self._refresh()
            if self._endpoints != (endpoint,):
                break
        raise Unavailable(f"cannot connect to the API server at {endpoint}")

    async def _send_to_server(self, endpoint: str, request: Request, left_s: float, *, may_hedge: bool) -> Any:
        """Send a request to one API server, and wait for the reply as long as the server passes health checks.

        With `may_hedge`, also give up if the reply is slow and a selection prefers another server.
        """
        sending = self._client.request(endpoint, request, timeout_s=left_s)
        if len(self._endpoints) == 1:
            return await sending
        task = asyncio.ensure_future(sending)
        try:
            if may_hedge and not (await asyncio.wait((task,), timeout=HEAD_START_S))[0]:
                await self._wait_for_selection(left_s, task)
                if not task.done() and self._current_endpoint != endpoint:
                    raise Unavailable(f"API server {endpoint} has not confirmed its contact with the datastore")
            while not task.done():
                await asyncio.wait((task,), timeout=ANSWER_TIMEOUT_S)
                if task.done():
                    break
                health_check = self._health_check(endpoint)
                await asyncio.wait((task, health_check), return_when=asyncio.FIRST_COMPLETED)
                if not task.done() and (health := health_check.result()) is not _Health.USABLE:
                    raise Unavailable(f"API server {endpoint} {health.value}; the request's outcome is unknown")
            return task.result()
        finally:
            task.cancel()

    def _health_check(self, endpoint: str) -> asyncio.Task[_Health]:
        """Return a task that checks the server's health. Concurrent callers share one check."""
        check = self._health_checks.get(endpoint)
        if check is None:
            check = self._health_checks[endpoint] = asyncio.create_task(self._check_health(endpoint))
            check.add_done_callback(lambda task: self._health_checks.pop(endpoint, None))
        return check

    async def _check_health(self, endpoint: str) -> _Health:
        """If the server is cut off, also switch to the one that has shown it."""
        silence_s = await self._fetch_silence_s(endpoint, HEALTH_CHECK_TIMEOUT_S)
        others = {each: 0.0 for each in self._endpoints if each != endpoint}
        if silence_s and (working := await self._first_with_contact(others, HEALTH_CHECK_TIMEOUT_S)):
            await asyncio.sleep(CUT_OFF_GRACE_S)
            silence_s = await self._fetch_silence_s(endpoint, HEALTH_CHECK_TIMEOUT_S)
            if silence_s and silence_s >= CUT_OFF_GRACE_S:
                self._switch(endpoint, working)
                return _Health.CUT_OFF
        return _Health.UNRESPONSIVE if silence_s is None else _Health.USABLE

    async def _fetch_silence_s(self, endpoint: str, timeout_s: float) -> float | None:
        """Return for how long a server has been waiting for the datastore, or None if it does not respond itself."""
        try:
            reply = await self._client.request(endpoint, HEALTH_CHECK_REQUEST, timeout_s=timeout_s)
        except Overloaded:
            return 0.0
        except BusError:
            return None
        return float(reply.datastore_silence_s)

    def _register_stream(self, records: Records, endpoint: str) -> None:
        self._streams[records] = endpoint
        self._start_monitor()

    def _start_monitor(self) -> None:
        if len(self._endpoints) > 1 and self._streams:
            self._is_new = False
            if self._monitor is None or self._monitor.done():
                self._monitor = spawn(self._monitor_streams(), "API server health checks")

    async def _monitor_streams(self) -> None:
        """Abort the streams of any API server that is cut off or misses two health checks, while streams are open."""
        while self._streams and len(self._endpoints) > 1:
            await next_period(ANSWER_TIMEOUT_S)
            for endpoint in sorted(set(self._streams.values())):
                if (health := await self._health_check(endpoint)) is _Health.USABLE:
                    continue
                self._fail_over(endpoint)
                is_cut_off = health is _Health.CUT_OFF
                if is_cut_off or await self._fetch_silence_s(endpoint, STREAM_GRACE_S) is None:
                    for records, where in list(self._streams.items()):
                        if where == endpoint and not (is_cut_off and records in self._log_streams):
                            records.give_up(f"API server {endpoint} {health.value}")
