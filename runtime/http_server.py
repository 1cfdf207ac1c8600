"""A small HTTP/1.1 server for health checks and metrics, and the request parsing that the kubelet's server shares.

The API server has its own HTTP implementation, which is tuned for throughput.
"""

import asyncio
import socket
from collections.abc import Awaitable, Callable, Mapping
from http import HTTPStatus
from typing import Any, NamedTuple, Protocol
from urllib.parse import parse_qsl, unquote, urlsplit

import httptools

from kubus.runtime.fair_share import ConnectionLimit, peer_ip
from kubus.runtime.stream_writes import send

MAX_HEAD_BYTES = 8192  # a connection with a longer request is aborted
REQUEST_TIMEOUT_S = 5.0  # from connecting to the last byte of the response
JSON = "application/json"
PLAIN_TEXT = "text/plain; charset=utf-8"
PROMETHEUS_TEXT = "text/plain; version=0.0.4; charset=utf-8"


class MalformedRequestError(Exception):
    """An error for data that is not a valid HTTP request."""


class Request:
    """A parsed request line and headers. `upgrades` is true if the client requests a protocol upgrade."""

    def __init__(self, head: bytes):
        """Parse the request. Raises `MalformedRequestError` if it is invalid."""
        self._url = b""
        self.headers: dict[str, str] = {}  # keyed by lowercase name
        self.keep_alive = self.upgrades = False
        parser = self._parser = httptools.HttpRequestParser(self)
        try:
            parser.feed_data(head)
        except httptools.HttpParserUpgrade:
            self.upgrades = True
        except httptools.HttpParserError as error:
            raise MalformedRequestError(str(error)) from error
        self.method = parser.get_method().decode("ascii")
        del self._parser  # breaks a reference cycle
        self.may_chunk = parser.get_http_version() != "1.0"
        try:
            parts = urlsplit(self._url.decode("latin-1"))
        except ValueError as error:
            raise MalformedRequestError(str(error)) from error
        self.path, self.query = unquote(parts.path) or "/", parts.query

    def on_url(self, url: bytes) -> None:
        self._url += url

    def on_header(self, name: bytes, value: bytes) -> None:
        self.headers[name.decode("latin-1").lower()] = value.decode("latin-1")

    def on_headers_complete(self) -> None:
        self.keep_alive = self._parser.should_keep_alive()  # the parser resets this at the end of the message

    def add_form(self, body: bytes) -> None:
        """Add the fields of a URL-encoded form body to the query parameters."""
        if self.headers.get("content-type", "").startswith("application/x-www-form-urlencoded"):
            self.query = "&".join(filter(None, (self.query, body.decode("latin-1"))))

    def options(self) -> dict[str, str]:
        """Return the query parameters. The last value wins for a repeated name."""
        return dict(parse_qsl(self.query, keep_blank_values=True))

    def query_values(self, name: str) -> list[str]:
        return [value for key, value in parse_qsl(self.query, keep_blank_values=True) if key == name]


def encode_response_head(status: int, headers: Mapping[str, str]) -> bytes:
    lines = [f"HTTP/1.1 {status} {HTTPStatus(status).phrase}", *(f"{name}: {text}" for name, text in headers.items())]
    return "\r\n".join(lines).encode("latin-1", "replace") + b"\r\n\r\n"


def encode_chunk(data: bytes) -> bytes:
    return b"%x\r\n%b\r\n" % (len(data), data)


class Response(NamedTuple):
    status: int
    body: bytes
    content_type: str = PLAIN_TEXT
    headers: tuple[tuple[str, str], ...] = ()


PathHandler = Callable[[str], Response | None]  # returns the response for a path, or None for 404


async def start_http_server(
    handler: PathHandler, max_connections: int, admits: Callable[[str], Awaitable[bool]] | None = None, **address: Any
) -> asyncio.Server:
    """Start an HTTP server for GET and HEAD requests. Raises OSError if the port is in use.

    `address` is `host` and `port`, or `sock`. Any client can connect, so requests are limited in size and time, and
    each response closes its connection. Beyond `max_connections`, the oldest connection of the client with the most
    connections is closed. A client gets a 403 response if the `admits` function rejects its IP address.
    """
    connections = ConnectionLimit(max_connections)

    async def serve_connection(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with connections.track_connection(writer):
            try:
                async with asyncio.timeout(REQUEST_TIMEOUT_S):
                    source, head = peer_ip(writer), await reader.readuntil(b"\r\n\r\n")
                    is_admitted = admits is None or (bool(source) and await admits(source))
                    await send(writer, _handle_request(handler if is_admitted else _refusal_of(source), head))
            except OSError, TimeoutError, asyncio.IncompleteReadError, asyncio.LimitOverrunError:
                writer.transport.abort()  # the client disconnected, or its request is too long or too slow

    return await asyncio.start_server(serve_connection, limit=MAX_HEAD_BYTES, **address)


def _refusal_of(source: str) -> PathHandler:
    """Name the address, because address translation can hide it from the client."""
    return lambda path: Response(403, f"Forbidden: this port does not serve your address {source}\n".encode())


def _handle_request(handler: PathHandler, head: bytes) -> bytes:
    try:
        return build_response_bytes(handler, Request(head))
    except MalformedRequestError:
        return encode_response(Response(400, b"Bad Request"))


def build_response_bytes(handler: PathHandler, request: Request) -> bytes:
    """Call the handler and return the encoded HTTP response. The caller closes the connection after sending it."""
    if request.method not in ("GET", "HEAD"):
        return encode_response(Response(405, b"Method Not Allowed", headers=(("Allow", "GET, HEAD"),)))
    return encode_response(handler(request.path) or Response(404, b"404 page not found\n"), request.method == "GET")


def encode_response(response: Response, with_body: bool = True) -> bytes:
    headers = {
        "Content-Type": response.content_type,
        "X-Content-Type-Options": "nosniff",
        "Content-Length": str(len(response.body)),
        "Connection": "close",
        **dict(response.headers),
    }
    return encode_response_head(response.status, headers) + (response.body if with_body else b"")


class StartableServer(Protocol):
    def start(self) -> None: ...

    async def stop(self) -> None: ...


class LazyListener:
    """A listening socket that creates its server on the first connection."""

    def __init__(self, listener: socket.socket, make: Callable[[socket.socket], StartableServer]):
        self._listener, self._make = listener, make
        self._server: StartableServer | None = None
        self.port: int = listener.getsockname()[1]
        asyncio.get_running_loop().add_reader(listener.fileno(), self._start_server)

    def _start_server(self) -> None:
        asyncio.get_running_loop().remove_reader(self._listener.fileno())
        self._server = self._make(self._listener)
        self._server.start()

    async def close(self) -> None:
        if self._server is None:
            asyncio.get_running_loop().remove_reader(self._listener.fileno())
        else:
            await self._server.stop()
        self._listener.close()
