"""An HTTP/1.1 client with connection pooling for webhooks and OIDC issuers. Its error messages match Go's.

A connection carries one request at a time. An idle connection is dropped as soon as the server closes it or sends
unexpected data. Redirects and proxy environment variables are ignored. A failed call closes only its own connection.
The number of connections is bounded only by the limit on requests in flight.
"""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from urllib.parse import urlsplit

from kubus.actors.apiserver.http.client.trust import TlsSettings, tls_context
from kubus.actors.apiserver.verbs.connect.exchange import HeaderList, HttpExchange, encode_request_head
from kubus.actors.apiserver.verbs.connect.pipe import Pipe, PipeError, TcpPipe, TlsPipe
from kubus.runtime.http_client import request_target

IDLE_TIMEOUT_S = 90.0  # idle connection timeout, as in Go
MAX_IDLE_PER_PEER = 25  # idle connections kept per server, as in client-go
DEFAULT_PORTS = {"http": 80, "https": 443}

AddressResolver = Callable[[], tuple[str, int]]  # raises NoEndpointError


class RequestFailedError(Exception):
    """A request failed without a valid HTTP response. `was_reset` is true if the server reset the connection."""

    def __init__(self, message: str, *, was_reset: bool = False) -> None:
        super().__init__(message)
        self.was_reset = was_reset


@dataclass(frozen=True, slots=True)
class Peer:
    """A remote HTTP server and its TLS settings, which together are the key of the connection pool."""

    scheme: str
    host: str
    port: int
    trust: TlsSettings


@dataclass(frozen=True, slots=True)
class Request:
    """An outgoing HTTP request. The optional function `locate` returns the address to connect to."""

    method: str
    url: str
    headers: HeaderList
    trust: TlsSettings
    body: bytes = b""
    max_response_bytes: int = 1 << 20
    locate: AddressResolver | None = None


@dataclass(frozen=True, slots=True)
class Reply:
    status: int
    headers: HeaderList
    body: bytes

    def header(self, name: str) -> str:
        return next((value for key, value in self.headers if key == name), "")


class Client:
    """An HTTP client with a connection pool. It is bound to the event loop that first uses it."""

    def __init__(self) -> None:
        self._idle: dict[Peer, list[_Connection]] = {}

    async def send(self, request: Request, timeout_s: float) -> Reply:
        """Send a request and return the response.

        Raises RequestFailedError if the request fails, NoEndpointError from `locate`, and InvalidCaBundleError or
        ssl.SSLError for invalid TLS settings.
        """
        try:
            peer, head = _peer_and_request_head(request)
        except (ValueError, KeyError) as error:
            raise RequestFailedError(f"invalid URL: {error}") from error
        try:
            async with asyncio.timeout(timeout_s):
                return await self._send_with_pool(peer, request, head)
        except TimeoutError:
            raise RequestFailedError("context deadline exceeded") from None
        except PipeError as error:
            raise RequestFailedError(str(error), was_reset=error.was_reset) from error

    def close(self) -> None:
        """Close all idle connections."""
        for connection in [one for kept in self._idle.values() for one in kept]:
            connection.close()

    async def _send_with_pool(self, peer: Peer, request: Request, head: bytes) -> Reply:
        while (kept := self._idle.get(peer)) is not None:
            connection = kept[-1].acquire()
            try:
                return await self._send_on_connection(connection, peer, request, head)
            except _StaleConnectionError:
                continue  # the server just closed this idle connection; try the next one
        return await self._send_on_connection(await _Connection.open(peer, request.locate), peer, request, head)

    async def _send_on_connection(self, connection: _Connection, peer: Peer, request: Request, head: bytes) -> Reply:
        exchange, is_kept = HttpExchange(connection, request.method), False
        try:
            try:
                await exchange.send_request(head, request.body)
            except PipeError as error:
                if connection.was_idle and not exchange.has_response_started:
                    raise _StaleConnectionError from error
                raise
            reply = Reply(exchange.status, exchange.headers, await exchange.read_body(request.max_response_bytes))
            is_kept = exchange.is_reusable
        finally:
            if is_kept:
                self._add_to_pool(peer, connection)
            else:
                connection.close()
        return reply

    def _add_to_pool(self, peer: Peer, connection: _Connection) -> None:
        kept = self._idle.setdefault(peer, [])
        if len(kept) >= MAX_IDLE_PER_PEER:
            kept[0].close()

        def remove_from_pool() -> None:
            kept.remove(connection)
            if not kept and self._idle.get(peer) is kept:
                del self._idle[peer]

        kept.append(connection)
        connection.mark_idle(remove_from_pool)


def _peer_and_request_head(request: Request) -> tuple[Peer, bytes]:
    """Return the server to connect to and the encoded HTTP headers. A bad URL raises ValueError or KeyError."""
    parts = urlsplit(request.url)
    if not parts.hostname:
        raise ValueError("no Host in request URL")
    peer = Peer(parts.scheme, parts.hostname, parts.port or DEFAULT_PORTS[parts.scheme], request.trust)
    target = request_target(request.url)
    host = parts.netloc.rpartition("@")[2]
    return peer, encode_request_head(request.method, target, host, request.headers, len(request.body), is_last=False)


class _StaleConnectionError(Exception):
    """A pooled connection was already closed by the server."""


class _Connection:
    """A reusable HTTP connection. While it is idle, it closes itself if the server sends data or disconnects."""

    def __init__(self, pipe: Pipe, below: TcpPipe) -> None:
        self._pipe = pipe
        self._below = below
        self._ahead: asyncio.Task[bytes] | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._forget: Callable[[], None] | None = None  # set while idle
        self.was_idle = False

    @staticmethod
    async def open(peer: Peer, locate: AddressResolver | None) -> _Connection:
        """Connect to a peer. Raises PipeError, NoEndpointError, InvalidCaBundleError or ssl.SSLError."""
        tls = tls_context(peer.trust) if peer.scheme == "https" else None
        below = await TcpPipe.open(*(locate() if locate is not None else (peer.host, peer.port)))
        if tls is None:
            return _Connection(below, below)
        try:
            pipe = TlsPipe(below, peer.host, tls)
            await pipe.handshake()
        except BaseException:
            below.abort()
            raise
        return _Connection(pipe, below)

    async def read(self) -> bytes:
        ahead, self._ahead = self._ahead, None
        return await (self._pipe.read() if ahead is None else ahead)

    async def write(self, data: bytes) -> None:
        await self._pipe.write(data)

    def close(self) -> None:
        self._leave_pool()
        if self._ahead is not None:
            self._ahead.cancel()
        self._below.abort()

    def mark_idle(self, forget: Callable[[], None]) -> None:
        """Mark the connection as idle. When it is reused or closed, it calls `forget` to leave the connection pool."""
        self._forget = forget
        self._ahead = asyncio.ensure_future(self._pipe.read())
        self._ahead.add_done_callback(self._on_idle_read)
        self._timer = asyncio.get_running_loop().call_later(IDLE_TIMEOUT_S, self.close)

    def acquire(self) -> _Connection:
        """Remove the connection from the pool and return it for another request."""
        self._leave_pool()
        self.was_idle = True
        return self

    def _leave_pool(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        forget, self._forget = self._forget, None
        if forget is not None:
            forget()

    def _on_idle_read(self, ahead: asyncio.Task[bytes]) -> None:
        """Close an idle connection after the server closed it or sent unexpected data."""
        if not ahead.cancelled():
            ahead.exception()  # mark the exception as retrieved
        if self._forget is not None:
            self.close()
