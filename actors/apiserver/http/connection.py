"""The HTTP/1.1 server protocol for one TLS connection, based on httptools. All buffers are bounded.

This is the API server's hot path, so a connection has one task for all its requests, and a response usually takes one
write. Pipelined requests are handled in order while reading is paused. The client certificate is parsed once per
connection. Only the start of a long body is read until the headers are authorized and memory is reserved.
An HTTP server framework would double the HTTP overhead of a request.

Malformed HTTP gets 400 and closes the connection. A client that sends or reads too slowly is disconnected silently. A
disconnect cancels watches and queued requests (`flowcontrol.disconnects`). Other requests run to completion, because a
write may have started, and upgraded protocols can still read the data that has arrived.
"""

import asyncio
from collections import deque
from collections.abc import Callable
from typing import Protocol

import httptools

from kubus.actors.apiserver.authentication import x509
from kubus.actors.apiserver.flowcontrol.disconnects import (
    ClientPresence,
    current_client,
)
from kubus.actors.apiserver.flowcontrol.limits import ReleaseFunction
from kubus.actors.apiserver.http.request import Request
from kubus.actors.apiserver.http.response_writer import (
    BAD_REQUEST_RESPONSE,
    CONTINUE_RESPONSE,
    HEADERS_TOO_LARGE_RESPONSE,
    PAUSED_READER_TIMEOUT_S,
    STATUS_LINES,
    ResponseWriter,
)
from kubus.actors.apiserver.http.tls_transport import TlsTransport
from kubus.actors.apiserver.request.call import MAX_BODY_BYTES, Identity
from kubus.actors.apiserver.verbs.connect.upgraded_connection import UpgradedConnection

MAX_HEAD_BYTES = 64 << 10  # request line and headers; Go allows 1 MB, but no known client needs more
# body bytes buffered before authorization, which bounds the cost of anonymous clients
UNAUTHORIZED_BODY_BYTES = 64 << 10
MAX_PIPELINED = 16  # waiting requests before the connection is aborted; reading pauses much earlier
PIPELINE_PAUSE_THRESHOLD = 2  # waiting requests before reading pauses; one may directly follow the previous response
REQUEST_READ_TIMEOUT_S = 60.0  # timeout for receiving a complete request
# part of REQUEST_READ_TIMEOUT_S to wait for memory for a long body before responding with 429
MEMORY_WAIT_TIMEOUT_S = 45.0
IDLE_TIMEOUT_S = 120.0  # timeout for a connection without requests


class RequestDispatcher(Protocol):
    """The interface through which a connection handles its requests."""

    async def serve(self, connection: Connection, request: Request) -> None:
        """Handle one request and write its response."""

    async def preauthorize(self, connection: Connection, request: Request) -> bool:
        """Return whether the request is authorized based on its headers, so that its body should be read."""

    async def reserve_body_memory(self, request: Request, size_bytes: int) -> ReleaseFunction:
        """Wait until memory is reserved for the body of an authorized request."""

    def report_error(self, error: BaseException) -> None:
        """Report an internal error in a connection."""


class Connection(ResponseWriter):
    def __init__(
        self,
        dispatcher: RequestDispatcher,
        connections: set[Connection],
        tasks: set[asyncio.Task[None]],
        on_authenticated: Callable[[asyncio.Transport], None] = lambda transport: None,
        on_certificate: Callable[[float], None] = lambda expires_s: None,
    ) -> None:
        super().__init__()
        self._dispatcher = dispatcher
        self._connections = connections
        self._tasks = tasks
        self._on_authenticated, self._on_certificate = on_authenticated, on_certificate
        self._waiting: deque[Request] = deque()
        self._request: Request | None = None  # the request being received
        self._current: Request | None = None
        self._worker: asyncio.Task[None] | None = None  # handles requests; created for the first one
        self._wake: asyncio.Future[None] | None = None  # set while the worker is idle
        self._client = ClientPresence()
        self._head_bytes = 0
        self._unparsed_bytes = 0  # received since the parser last reported a header or a part of the body
        self._body: list[bytes] = []
        self._body_bytes = 0
        self._expects_continue = False
        self._is_authorized = False  # the request being received may have a body of the maximum size
        self._authorizing: asyncio.Task[None] | None = None  # authorizes that request while reading is paused
        # memory for long bodies, held until the response is written
        self._reserved: dict[Request, ReleaseFunction] = {}
        self._paused = False
        self._wire: UpgradedConnection | None = None  # receives the data after a protocol upgrade
        self._early: bytes | None = None  # data received between an upgrade request and its response
        self.identity: Identity | None = None
        self.is_authenticated = False  # by a certificate or by the token of any earlier request
        self.certificate_issued_s = 0.0  # issue time of the client certificate, in seconds since the epoch
        self.certificate_expires_s = 0.0  # 0 without a client certificate
        self.authorization = b""  # header of the last request, cached with its token because it rarely changes
        self.token: str | None = None
        self.source, self.source_port = "", 0  # the peer's address
        self.since = self._loop.time()  # when the connection became idle or the current request started

    # Connection lifecycle

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        self._parser = httptools.HttpRequestParser(self)
        self._connections.add(self)
        peer = transport.get_extra_info("peername")
        self.source, self.source_port = peer[:2] if isinstance(peer, tuple) else ("", 0)
        tls = transport.get_extra_info("ssl_object")
        if tls is not None:
            certificate = tls.getpeercert()
            self.identity = x509.identity_from_certificate(certificate, tls.getpeercert(binary_form=True))
            self.certificate_issued_s = x509.issue_time_s(certificate)
            if self.identity is not None:
                self.certificate_expires_s = x509.expiry_time_s(certificate)
                self._on_certificate(self.certificate_expires_s)
                self.mark_authenticated()

    def mark_authenticated(self) -> None:
        """Exempt this connection from the server's limit on unauthenticated connections."""
        self.is_authenticated = True
        self._on_authenticated(self._transport)

    def eof_received(self) -> None:
        """Treat a half-close as a disconnect. `connection_lost` follows only after all output is sent."""
        if not self.is_streaming:
            self._client.disconnect()

    def connection_lost(self, exc: Exception | None) -> None:
        self._connections.discard(self)
        self._waiting.clear()
        if self._authorizing is not None:
            self._authorizing.cancel()
        for request in [each for each in self._reserved if each is not self._current]:
            self._reserved.pop(request)()
        self.closing = True
        self.resume_writing()
        if self._wire is not None:
            self._wire.feed_eof()
            return  # the upgraded protocol reads the remaining data and then EOF
        if self._worker is not None and (self.is_streaming or self._current is None):
            self._worker.cancel()
        else:
            self._client.disconnect()
        self._request, self._body = None, []
        del self._parser  # break the reference cycle, so that buffered data is freed immediately

    def data_received(self, data: bytes) -> None:
        if self._wire is not None:
            self._wire.feed(data)
            return
        if self._early is not None:
            self._buffer_data_until_upgrade(self._early + data)
            return
        if self.closing and self._current is None:
            return
        parsed_bytes = self._head_bytes + self._body_bytes
        try:
            self._parser.feed_data(data)
        except httptools.HttpParserUpgrade as upgrade:
            self._buffer_data_until_upgrade(data[upgrade.args[0] :])
        except httptools.HttpParserError:
            self._reject_request(BAD_REQUEST_RESPONSE)
        else:
            if self._request is not None:
                self._reject_oversized_headers(
                    len(data), has_progressed=self._head_bytes + self._body_bytes != parsed_bytes
                )

    def _reject_oversized_headers(self, size_bytes: int, has_progressed: bool) -> None:
        """Reject an oversized header or trailer, because the HTTP parser would buffer it without limit."""
        self._unparsed_bytes = 0 if has_progressed else self._unparsed_bytes + size_bytes
        if self._unparsed_bytes > MAX_HEAD_BYTES:
            self._send_headers_too_large()

    def _buffer_data_until_upgrade(self, early: bytes) -> None:
        """Buffer the data that a client sends after a protocol upgrade request, until the server has responded."""
        self._early = early
        if early and not self._paused:
            self._paused = True
            self._pause_reading()
        if len(early) > MAX_HEAD_BYTES:
            self.abort()

    def shut_down(self) -> None:
        """Close the connection after the current response, if there is one."""
        self.closing = True
        if self._current is None:
            self._transport.close()

    def abort(self) -> None:
        self._transport.abort()

    def has_timed_out(self, now: float) -> bool:
        """Return whether the connection has been idle, or receiving one request, for too long."""
        if self._current is not None:
            return False
        if self._allows_pauses and self._is_client_still_reading():
            return now - self.since > PAUSED_READER_TIMEOUT_S
        return now - self.since > (REQUEST_READ_TIMEOUT_S if self._request is not None else IDLE_TIMEOUT_S)

    def allow_pauses(self) -> None:
        """Let the client pause while it reads the current response, even after the server has written all of it.

        The socket must stay open until the client closes it. Otherwise the client's next ping would cause a reset,
        which discards the data that is still on its way.
        """
        self._allows_pauses = True
        if isinstance(self._transport, TlsTransport):
            self._transport.close_timeout_s = PAUSED_READER_TIMEOUT_S

    def _is_client_still_reading(self) -> bool:
        transport = self._transport
        return isinstance(transport, TlsTransport) and (transport.is_closing() or transport.has_undelivered_data())

    def _reject_request(self, response: bytes) -> None:
        """Write an error response for an invalid request and close the connection."""
        self.closing = True
        if self._current is None:
            self._transport.write(response)
        self._transport.close()

    # Receiving requests

    def on_message_begin(self) -> None:
        self._request = Request()
        self._head_bytes = self._unparsed_bytes = 0
        self._body = []
        self._body_bytes = 0
        self._expects_continue = self._is_authorized = self._allows_pauses = False
        self.since = self._loop.time()

    def on_url(self, url: bytes) -> None:
        request = self._request
        assert request is not None, "the parser must call on_message_begin first"
        request.url += url
        self._head_bytes += len(url)
        if self._head_bytes > MAX_HEAD_BYTES:
            self._send_headers_too_large()

    def on_header(self, name: bytes, value: bytes) -> None:
        request = self._request
        if request is None:
            return
        self._head_bytes += len(name) + len(value)
        if self._head_bytes > MAX_HEAD_BYTES:
            self._send_headers_too_large()
            return
        name = name.lower()
        if name == b"authorization":
            request.authorization = value
        elif name == b"content-type":
            request.content_type = value.decode("latin-1")
        elif name == b"accept":
            given = value.decode("latin-1")
            request.accept = f"{request.accept},{given}" if request.accept else given
        elif name == b"user-agent":
            request.user_agent = value.decode("latin-1")
        elif name == b"expect":
            self._expects_continue = value.lower() == b"100-continue"
        elif name.startswith(b"impersonate-"):
            request.impersonation.append((name, value))
        else:
            request.others.append((name, value))

    def on_headers_complete(self) -> None:
        if self._expects_continue and self._request is not None:
            self._authorize_before_body(self._request)

    def on_body(self, data: bytes) -> None:
        if self._request is None:
            return
        self._body_bytes += len(data)
        if self._body_bytes <= MAX_BODY_BYTES:
            self._body.append(data)
        else:
            self._body.clear()
        if self._body_bytes > UNAUTHORIZED_BODY_BYTES and not self._is_authorized:
            self._authorize_before_body(self._request)

    def on_message_complete(self) -> None:
        request, parser = self._request, self._parser
        if request is None:
            return
        self._request = None
        request.method = parser.get_method().decode("ascii")
        request.version = parser.get_http_version()
        request.keep_alive = parser.should_keep_alive()
        request.upgrades = parser.should_upgrade()
        if self._body_bytes > MAX_BODY_BYTES:
            request.body = None
        elif self._body:
            request.body = self._body[0] if len(self._body) == 1 else b"".join(self._body)
            self._body.clear()  # otherwise an idle connection keeps its last body
        self._enqueue_request(request)

    def _enqueue_request(self, request: Request) -> None:
        if self._current is None:
            self._start_request(request)
        else:
            self._waiting.append(request)
            if len(self._waiting) >= PIPELINE_PAUSE_THRESHOLD and not self._paused:
                self._paused = True
                self._pause_reading()
            if len(self._waiting) > MAX_PIPELINED:
                self.abort()

    def _authorize_before_body(self, request: Request) -> None:
        """Pause reading until the request is authorized based on its headers."""
        if self._authorizing is None:
            request.method = self._parser.get_method().decode("ascii")
            self._pause_reading()
            self._authorizing = self._loop.create_task(self._read_body_if_authorized(request))

    async def _read_body_if_authorized(self, request: Request) -> None:
        try:
            is_authorized = await self._dispatcher.preauthorize(self, request)
            is_admitted = is_authorized and await self._reserve_body_memory(request)
        except Exception as error:  # noqa: BLE001 - an internal error closes only this connection
            self._transport.abort()
            self._dispatcher.report_error(error)
            return
        self._authorizing = None
        if self._request is not request:  # the whole body arrived with the first read
            self._resume_reading()
        elif is_admitted:
            self._is_authorized = True
            if self._expects_continue and self._current is None:
                self._transport.write(CONTINUE_RESPONSE)
            self._resume_reading()
        else:
            self._body, self._request = [], None
            request.keep_alive = False
            self._enqueue_request(request)

    async def _reserve_body_memory(self, request: Request) -> bool:
        """Reserve memory for the rest of a body. Return False if none becomes available in time."""
        announced_bytes = request.content_length
        size_bytes = MAX_BODY_BYTES if announced_bytes is None else min(announced_bytes, MAX_BODY_BYTES)
        if size_bytes <= UNAUTHORIZED_BODY_BYTES or self._request is not request:
            return True
        try:
            async with asyncio.timeout(MEMORY_WAIT_TIMEOUT_S):
                release = await self._dispatcher.reserve_body_memory(request, size_bytes)
        except TimeoutError:
            request.has_body_memory_timed_out = self._request is request
            return False
        if self._request is request:
            self._reserved[request] = release
        else:
            release()
        return True

    def _release_body_memory(self) -> None:
        if self._current in self._reserved:
            self._reserved.pop(self._current)()

    def _pause_reading(self) -> None:
        self._transport.pause_reading()
        if isinstance(self._transport, TlsTransport):
            self._transport.watch_for_hangup()

    def _resume_reading(self) -> None:
        if not self._paused and self._authorizing is None:
            self._transport.resume_reading()

    def _send_headers_too_large(self) -> None:
        self._request = None
        self._reject_request(HEADERS_TOO_LARGE_RESPONSE)

    # Handling requests

    @property
    def worker(self) -> asyncio.Task[None] | None:
        """The task that handles this connection's requests."""
        return self._worker

    def _start_request(self, request: Request) -> None:
        self._set_current_request(request)
        if self._worker is None:
            self._worker = self._loop.create_task(self._serve_requests())
        elif self._wake is not None and not self._wake.done():
            self._wake.set_result(None)
        self._tasks.add(self._worker)

    def _set_current_request(self, request: Request) -> None:
        self._current = request
        self._chunked = request.version != "1.0"
        if not request.keep_alive or not self._chunked or request.upgrades:
            self.closing = True  # also after a rejected upgrade, because the following data was not parsed as HTTP

    async def _serve_requests(self) -> None:
        """Handle requests in order until the connection closes."""
        worker = self._worker
        assert worker is not None, "this coroutine runs in the worker task"
        self._client.task = worker
        current_client.set(self._client)
        try:
            while self._current is not None:
                self._client.begin_request()
                await self._dispatcher.serve(self, self._current)
                if self._reserved:
                    self._release_body_memory()
                self._current = None
                if not self._advance_to_next_request():
                    self._tasks.discard(worker)
                    self._wake = self._loop.create_future()
                    await self._wake
        except Exception as error:  # noqa: BLE001 - an internal error closes only this connection
            self._transport.abort()
            self._dispatcher.report_error(error)
        finally:
            self._release_body_memory()
            self._client.leave_queue()
            self._current = self._client.task = None  # the task's context refers to the client
            self._tasks.discard(worker)

    def _advance_to_next_request(self) -> bool:
        """After a response, close the connection or go on to the next request. Return False if none has arrived yet."""
        self.since = self._loop.time()
        if self.closing or (self._waiting and self.is_disconnected):
            self._transport.close()
            return True
        if self._waiting:
            self._set_current_request(self._waiting.popleft())
            return True
        if self._paused:
            self._paused = False
            self._resume_reading()
        return False

    def switch_protocols(self, headers: bytes) -> UpgradedConnection:
        """Write a 101 response with these header lines, and return the connection for the upgraded protocol."""
        self.is_streaming = True
        self.allow_pauses()
        wire = self._wire = UpgradedConnection(self._transport, lambda: self._drained)
        if isinstance(self._transport, TlsTransport):
            self._transport.delivers_input_after_write_error = True
        if not self._transport.is_closing():
            self._transport.write(b"%b%b\r\n" % (STATUS_LINES[101], headers))
        if self._early:
            wire.feed(self._early)
        if self._paused and not self._transport.is_closing():
            self._paused = False
            self._transport.resume_reading()
        return wire
