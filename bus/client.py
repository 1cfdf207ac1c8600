"""The asynchronous bus client, with deadlines, failover between endpoints and optional retries.

If a service has several endpoints, the client first tries the one that replied last and skips unreachable ones. A
request that got no reply is retried only with `retry=True`, and keeps its message ID. The outcome of a write is unknown
after `DeadlineExceeded`, and after `Unavailable` if the request was sent.
"""

import asyncio
import functools
from collections.abc import AsyncIterator, Callable, Sequence
from contextvars import ContextVar
from typing import Any

from kubus.backoff import backoff_delay_s
from kubus.bus import frames, relay
from kubus.bus.connection import Connection, ReplyCallback
from kubus.bus.errors import BusError, DeadlineExceeded, Overloaded, ProtocolViolation, Refused, Unavailable
from kubus.bus.frames import MessageKind
from kubus.bus.keys import BadKeys
from kubus.bus.record import Record, Request, decode, encode
from kubus.bus.streams.client_stream import ClientOutStream
from kubus.bus.streams.stream_in import WINDOW_BYTES, InStream, Records, stream_scope
from kubus.bus.transport import ZMQ, Transport

CONNECT_TIMEOUT_FRACTION = 0.5  # of the remaining time, to wait for a connection before trying the next endpoint
ATTEMPT_TIMEOUT_FRACTION = 0.5  # fraction of the remaining time for each attempt except the last
MAX_ATTEMPTS = 6  # per request with `retry=True`, across all endpoints
RETRY_DELAY_S = 0.02  # initial backoff after a failed attempt; doubles each time

default_cause: ContextVar[str] = ContextVar("cause", default="")  # for a request that is sent without a `cause`

Endpoints = str | Sequence[str]
OnReply = Callable[[Any, BusError | None], None]  # (reply record, None) or (None, error)


class Client:
    """A bus client for one actor. Every request carries the actor's name as its sender."""

    def __init__(
        self, sender: str, transport: Transport = ZMQ, new_message_id: Callable[[], str] = frames.new_message_id
    ):
        self.sender = sender
        self._transport = transport
        self._new_message_id = new_message_id
        self._connections: dict[str, Connection] = {}
        self._last_good: dict[tuple[str, ...], str] = {}

    async def request(
        self,
        endpoints: Endpoints,
        request: Request,
        *,
        timeout_s: float = 5.0,
        cause: str = "",
        retry: bool = False,
        message_id: str = "",
    ) -> Any:
        """Send a request and return the reply. Raises the peer's error, Unavailable, Overloaded or DeadlineExceeded."""
        if isinstance(endpoints, str) and endpoints.startswith(relay.PREFIX):
            server, name, socket = relay.parse_relayed_endpoint(endpoints)
            wrapped = relay.ForwardRequest(name, socket, request.method, encode(request))
            forwarded = await self.request(
                server, wrapped, timeout_s=timeout_s, cause=cause, retry=retry, message_id=message_id
            )
            return decode(forwarded.body, request.reply)
        if request.stream:
            raise Refused(f"{request.method} is a streaming method; use stream()")
        loop = asyncio.get_running_loop()
        deadline = loop.time() + timeout_s
        candidates = self._ordered_endpoints(endpoints)
        message_id = message_id or self._new_message_id()
        body, cause = encode(request), cause or default_cause.get()
        attempts = MAX_ATTEMPTS if retry and candidates else len(candidates)
        for attempt in range(attempts):
            endpoint = candidates[attempt % len(candidates)]
            last = attempt + 1 == attempts
            left_s = deadline - loop.time()
            sent = False
            try:
                connection = self._get_connection(endpoint)
                if not connection.is_up:
                    await connection.wait_connected(left_s if last else left_s * CONNECT_TIMEOUT_FRACTION)
                    left_s = deadline - loop.time()
                sent = True
                attempt_s = left_s if last or not retry else left_s * ATTEMPT_TIMEOUT_FRACTION
                response = await self._request_once(connection, message_id, request.method, body, cause, attempt_s)
            except Unavailable, DeadlineExceeded, Overloaded:
                if last or (sent and not retry) or deadline - loop.time() <= RETRY_DELAY_S:
                    raise
                await asyncio.sleep(backoff_delay_s(attempt + 1, RETRY_DELAY_S, deadline - loop.time()))
            else:
                self._remember_working_endpoint(endpoints, endpoint)
                return decode(response, request.reply)
        raise Unavailable("cannot send the request: the list of endpoints is empty")

    async def forward(
        self, endpoint: str, method: str, body: bytes, cause: str, timeout_s: float, *, message_id: str = ""
    ) -> bytes:
        """Send an encoded request once, and return the encoded reply. Raises BusError."""
        connection = self._get_connection(endpoint)
        await connection.wait_connected(timeout_s * CONNECT_TIMEOUT_FRACTION)
        message_id = message_id or self._new_message_id()
        return await self._request_once(connection, message_id, method, body, cause, timeout_s)

    def tell(
        self, endpoint: str, request: Request, on_reply: OnReply, *, timeout_s: float, message_id: str = ""
    ) -> bool:
        """Send a request without waiting or retrying, and pass the result to the callback `on_reply`.

        The callback must not raise. Returns False if nothing was sent because the endpoint is not connected.
        """
        connection = self._get_connection(endpoint)
        if not connection.is_up:
            return False
        message_id = message_id or self._new_message_id()
        callback = ReplyCallback(functools.partial(_deliver_reply, on_reply, request.reply))
        try:
            connection.request_with_callback(
                message_id, self._request_header(request.method, message_id, "", timeout_s), encode(request), callback
            )
        except Unavailable:
            return False
        loop = asyncio.get_running_loop()
        callback.timer = loop.call_later(
            timeout_s, _fail_callback_on_timeout, connection, message_id, callback, request.method
        )
        return True

    async def reaches(self, endpoint: str, timeout_s: float) -> bool:
        """Return whether the endpoint is connected or connects within the timeout."""
        return not await self.trouble_with(endpoint, timeout_s)

    async def trouble_with(self, endpoint: str, timeout_s: float) -> str:
        """Try to connect to an endpoint. Return why that failed or timed out, or an empty string on success."""
        if endpoint.startswith(relay.PREFIX):
            endpoint, _, _ = relay.parse_relayed_endpoint(endpoint)
        try:
            await self._get_connection(endpoint).wait_connected(timeout_s)
        except (Unavailable, BadKeys) as error:
            return error.message
        return ""

    @stream_scope
    async def stream(
        self,
        endpoints: Endpoints,
        request: Request,
        *,
        timeout_s: float = 5.0,
        cause: str = "",
        window_bytes: int = WINDOW_BYTES,
    ) -> AsyncIterator[Records]:
        """Open a stream at the first reachable endpoint. Read its records with `async for`."""
        stream, _ = await self._open_stream(endpoints, request, timeout_s, cause, window_bytes)
        try:
            yield Records(stream, request.reply)
        finally:
            stream.close()

    @stream_scope
    async def duplex(
        self,
        endpoints: Endpoints,
        request: Request,
        *,
        timeout_s: float = 5.0,
        cause: str = "",
        window_bytes: int = WINDOW_BYTES,
    ) -> AsyncIterator[Duplex]:
        """Open a bidirectional stream. The caller reads it with `async for` and writes to it with `send`."""
        if request.input is None:
            raise Refused(f"{request.method} takes no input stream; use request() or stream()")
        stream, sender = await self._open_stream(endpoints, request, timeout_s, cause, window_bytes)
        assert sender is not None, "a bidirectional stream request must declare an input type"
        try:
            yield Duplex(stream, request.reply, sender)
        finally:
            stream.close()

    @property
    def requests_sent(self) -> int:
        return sum(connection.requests_sent for connection in self._connections.values())

    def awaited(self) -> list[str]:
        """Return the endpoints for which a request is waiting."""
        return [endpoint for endpoint, connection in self._connections.items() if connection.is_awaited]

    def read_items(self) -> dict[str, int]:
        """Return how many items have been read from each open stream, by message ID."""
        return {key: count for each in self._connections.values() for key, count in each.read_items().items()}

    def disconnect(self, endpoint: str) -> None:
        """Fail the requests and streams at an endpoint, and stop reconnecting until it is used again."""
        if (connection := self._connections.pop(endpoint, None)) is not None:
            connection.close()

    def close(self) -> None:
        for connection in self._connections.values():
            connection.close()
        self._connections.clear()

    async def _open_stream(
        self, endpoints: Endpoints, request: Request, timeout_s: float, cause: str, window_bytes: int
    ) -> tuple[InStream, ClientOutStream | None]:
        candidates = self._ordered_endpoints(endpoints)
        message_id = self._new_message_id()
        body = encode(request)
        fields = (request.method, self.sender, cause, int(timeout_s * 1000), window_bytes)
        header = frames.pack(MessageKind.REQUEST, message_id, *fields)
        for left, endpoint in zip(range(len(candidates) - 1, -1, -1), candidates, strict=True):
            connection = self._get_connection(endpoint)
            try:
                await connection.wait_connected(timeout_s * CONNECT_TIMEOUT_FRACTION if left else timeout_s)
                stream = connection.open_stream(message_id, header, body, window_bytes)
            except Unavailable:
                if not left:
                    raise
            else:
                self._remember_working_endpoint(endpoints, endpoint)
                return stream, None if request.input is None else connection.open_input(message_id)
        raise Unavailable("cannot send the request: the list of endpoints is empty")

    async def _request_once(
        self, connection: Connection, message_id: str, method: str, body: bytes, cause: str, timeout_s: float
    ) -> bytes:
        if timeout_s <= 0:
            raise DeadlineExceeded(f"{method}: deadline exceeded before sending to {connection.endpoint}")
        response = connection.request(message_id, self._request_header(method, message_id, cause, timeout_s), body)
        timer = asyncio.get_running_loop().call_later(timeout_s, _fail_future_on_timeout, response, method, connection)
        try:
            return await response
        except asyncio.CancelledError:
            connection.cancel(message_id)
            raise
        finally:
            timer.cancel()
            connection.abandon_request(message_id)

    def _request_header(self, method: str, message_id: str, cause: str, timeout_s: float) -> bytes:
        time_left_ms = max(1, int(timeout_s * 1000))
        return frames.pack(MessageKind.REQUEST, message_id, method, self.sender, cause, time_left_ms, 0)

    def _get_connection(self, endpoint: str) -> Connection:
        connection = self._connections.get(endpoint)
        if connection is None:
            connection = self._connections[endpoint] = Connection(endpoint, self._transport)
        return connection

    def _ordered_endpoints(self, endpoints: Endpoints) -> tuple[str, ...]:
        if isinstance(endpoints, str):
            return (endpoints,)
        candidates = tuple(endpoints)
        good = self._last_good.get(candidates)
        if good is None or good == candidates[0]:
            return candidates
        return (good, *(endpoint for endpoint in candidates if endpoint != good))

    def _remember_working_endpoint(self, endpoints: Endpoints, good: str) -> None:
        if not isinstance(endpoints, str) and len(endpoints) > 1:
            self._last_good[tuple(endpoints)] = good


class Duplex(Records):
    """The client end of a bidirectional stream."""

    def __init__(self, stream: InStream, kind: type[Record], sender: ClientOutStream):
        super().__init__(stream, kind)
        self._sender = sender

    async def send(self, record: Record) -> None:
        """Send a record, waiting until flow control allows it. If the stream is closed, raise the stream's error."""
        await self._sender.send(record)

    def end(self) -> None:
        """Close the sending direction of the stream."""
        self._sender.end()


def _deliver_reply(on_reply: OnReply, kind: type[Record], body: bytes | None, error: BusError | None) -> None:
    """Call `on_reply` with the decoded reply record, or with the error."""
    reply = None
    if body is not None:
        try:
            reply = decode(body, kind)
        except ProtocolViolation as violation:
            error = violation
    on_reply(reply, error)


def _fail_callback_on_timeout(connection: Connection, message_id: str, callback: ReplyCallback, method: str) -> None:
    connection.deliver_received_messages()
    connection.abandon_request(message_id)
    if not callback.done():
        callback.set_exception(DeadlineExceeded(f"{method}: timed out waiting for a reply from {connection.endpoint}"))


def _fail_future_on_timeout(answer: asyncio.Future[bytes], method: str, connection: Connection) -> None:
    connection.deliver_received_messages()  # after a long iteration, timers run before the sockets are read
    if not answer.done():
        answer.set_exception(DeadlineExceeded(f"{method}: timed out waiting for a reply from {connection.endpoint}"))
