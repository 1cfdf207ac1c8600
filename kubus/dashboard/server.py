"""The dashboard's HTTP server, which listens on loopback and requires a secret token in the URL.

The server serves the files in `page/`, and a WebSocket that sends updated dashboard data and receives the user's
actions. It rejects requests with an unexpected Host header, and WebSockets from another origin.
"""

import asyncio
import contextlib
import hmac
import json
import secrets
import socket
from collections.abc import Awaitable, Callable
from functools import partial
from http import HTTPStatus
from importlib.resources import files
from typing import Any
from urllib.parse import parse_qs, urlsplit

import msgspec
from websockets.asyncio.server import ServerConnection, serve
from websockets.datastructures import Headers
from websockets.exceptions import ConnectionClosed
from websockets.http11 import Request, Response

from kubus.dashboard.state import DashboardState
from kubus.runtime.fair_share import FairShareLimit, peer_ip

HOST = "127.0.0.1"
CONTENT_TYPES = {
    "index.html": "text/html",
    "page.css": "text/css",
    "page.js": "text/javascript",
    "model.js": "text/javascript",
    "diagram.js": "text/javascript",
    "arrows.js": "text/javascript",
    "routing.js": "text/javascript",
    "tiles.js": "text/javascript",
    "panel.js": "text/javascript",
    "problems.js": "text/javascript",
    "tables.js": "text/javascript",
    "long_table.js": "text/javascript",
    "traces.js": "text/javascript",
    "sequence.js": "text/javascript",
    "elements.js": "text/javascript",
}
WEBSOCKET_PATH = "/live"
MIN_UPDATE_INTERVAL_S = 0.1  # minimum interval between updates to a browser; faster changes are coalesced
MAX_MESSAGE_BYTES = 64 * 1024  # maximum size of a message from a browser
MAX_CONCURRENT_ACTIONS = 16  # for each browser; further messages wait
MAX_UNAUTHENTICATED_CONNECTIONS = 64  # connections that have not opened the WebSocket; then the oldest is closed
CONTENT_SECURITY_POLICY = (
    "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; "
    "base-uri 'none'; form-action 'none'"
)

ActionCallback = Callable[[dict[str, Any]], Awaitable[dict[str, Any]]]


class _LimitedConnection(ServerConnection):
    """A connection that counts against the limit on unauthenticated connections until it authenticates or closes."""

    def __init__(self, limit: FairShareLimit[ServerConnection], *args: Any, **options: Any) -> None:
        super().__init__(*args, **options)
        self._limit = limit

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        evicted = self._limit.add(peer_ip(transport), self)
        if evicted is not None:
            evicted.transport.abort()

    def connection_lost(self, exc: Exception | None) -> None:
        self._limit.discard(self)
        super().connection_lost(exc)


class DashboardServer:
    """Serves the dashboard to browsers, and passes each action of a user to the callback `on_action`."""

    def __init__(self, state: DashboardState, on_action: ActionCallback, port: int = 0) -> None:
        self._state = state
        self._on_action = on_action
        self.has_browser, self._browser_count = asyncio.Event(), 0
        self._secret = secrets.token_urlsafe(24)
        self._unauthenticated: FairShareLimit[ServerConnection] = FairShareLimit(MAX_UNAUTHENTICATED_CONNECTIONS)
        self._socket = socket.create_server((HOST, port))
        self._port = self._socket.getsockname()[1]

    @property
    def address(self) -> str:
        return f"http://{HOST}:{self._port}/?token={self._secret}"

    async def run(self) -> None:
        """Serve the dashboard over HTTP and WebSocket until canceled."""
        origins: Any = [f"http://{host}" for host in self._allowed_hosts()]
        limited: Any = partial(_LimitedConnection, self._unauthenticated)
        async with serve(
            self._handle_websocket,
            sock=self._socket,
            process_request=self._handle_request,
            origins=origins,
            max_size=MAX_MESSAGE_BYTES,
            create_connection=limited,
        ) as server:
            await server.serve_forever()

    def _allowed_hosts(self) -> tuple[str, ...]:
        return f"{HOST}:{self._port}", f"localhost:{self._port}"

    def _handle_request(self, connection: ServerConnection, request: Request) -> Response | None:
        """Respond to an HTTP request, or return None to accept a WebSocket."""
        if request.headers.get("Host") not in self._allowed_hosts():
            return _http_response(HTTPStatus.FORBIDDEN, b"The Host header does not match the dashboard's address.\n")
        url = urlsplit(request.path)
        name = url.path.removeprefix("/") or "index.html"
        needs_token = name == "index.html" or url.path == WEBSOCKET_PATH
        if needs_token and not self._has_valid_token(url.query):
            return _http_response(
                HTTPStatus.FORBIDDEN, b"The token is missing or wrong. Open the URL that `kubus ui` printed.\n"
            )
        if url.path == WEBSOCKET_PATH:
            return None
        if name not in CONTENT_TYPES:
            return _http_response(HTTPStatus.NOT_FOUND, b"Page not found.\n")
        return _http_response(
            HTTPStatus.OK, files(__package__).joinpath("page", name).read_bytes(), CONTENT_TYPES[name]
        )

    def _has_valid_token(self, query: str) -> bool:
        given = parse_qs(query).get("token", [""])[0]
        return hmac.compare_digest(given.encode(), self._secret.encode())

    async def _handle_websocket(self, websocket: ServerConnection) -> None:
        self._unauthenticated.discard(websocket)
        self._browser_count += 1
        self.has_browser.set()
        slots = asyncio.Semaphore(MAX_CONCURRENT_ACTIONS)
        try:
            # Actions run concurrently, so that a read from a paused API server does not delay resuming it.
            async with asyncio.TaskGroup() as actions:
                reporter = actions.create_task(self._send_updates(websocket))
                with contextlib.suppress(ConnectionClosed):  # browsers often disconnect without a close frame
                    async for message in websocket:
                        await slots.acquire()
                        actions.create_task(self._respond(websocket, message)).add_done_callback(
                            lambda _: slots.release()
                        )
                reporter.cancel()
        finally:
            self._browser_count -= 1
            if not self._browser_count:
                self.has_browser.clear()

    async def _respond(self, websocket: ServerConnection, message: str | bytes) -> None:
        response = await self._handle_action(message)
        with contextlib.suppress(ConnectionClosed):
            await websocket.send(json.dumps({"answer": response}))

    async def _handle_action(self, message: str | bytes) -> dict[str, Any]:
        try:
            request = json.loads(message)
        except ValueError:
            return {"fault": "the message is not valid JSON"}
        return (
            await self._on_action(request)
            if isinstance(request, dict)
            else {"fault": "the message is not a JSON object"}
        )

    async def _send_updates(self, websocket: ServerConnection) -> None:
        seen = 0
        with contextlib.suppress(ConnectionClosed):
            while True:
                await self._state.wait_for_change(seen)
                changes = self._state.changes_since(seen)
                seen = changes["number"]
                await websocket.send(msgspec.json.encode(changes).decode())
                await asyncio.sleep(MIN_UPDATE_INTERVAL_S)


def _http_response(status: HTTPStatus, body: bytes, kind: str = "text/plain") -> Response:
    headers = Headers()
    headers["Content-Type"] = f"{kind}; charset=utf-8"
    headers["Content-Length"] = str(len(body))
    headers["Content-Security-Policy"] = CONTENT_SECURITY_POLICY
    headers["Referrer-Policy"] = "no-referrer"
    headers["X-Content-Type-Options"] = "nosniff"
    headers["Cache-Control"] = "no-store"
    headers["Connection"] = "close"
    return Response(status.value, status.phrase, headers, body)
