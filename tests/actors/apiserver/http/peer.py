"""An HTTP client that drives a server connection without a socket."""

import asyncio

import structlog

from kubus.actors.apiserver.http.connection import Connection
from kubus.actors.apiserver.http.dispatch import HttpDispatcher
from tests.actors.apiserver.api_harness import ADMIN, LIMIT_S, Api

CMS = "/api/v1/namespaces/default/configmaps"


class Transport:
    """A fake asyncio transport. The test sets the connection's `identity`."""

    def __init__(self) -> None:
        self.written = b""
        self.closed = False
        self.reading = True
        self.wrote = asyncio.Event()

    def write(self, data: bytes) -> None:
        self.written += data
        self.wrote.set()

    def close(self) -> None:
        self.closed = True
        self.wrote.set()

    abort = close

    def is_closing(self) -> bool:
        return self.closed

    def pause_reading(self) -> None:
        self.reading = False

    def resume_reading(self) -> None:
        self.reading = True

    def get_extra_info(self, name: str) -> None:
        return None


class Peer:
    """The client side of an in-memory connection to the API server."""

    def __init__(self, api: Api) -> None:
        front = HttpDispatcher(api.handler, api.server.authorizer, api.server.bearer, structlog.get_logger())
        self.transport = Transport()
        self.tasks: set = set()
        self.connection = Connection(front, set(), self.tasks)
        self.connection.connection_made(self.transport)
        self.connection.identity = ADMIN

    def send(self, text: str, body: bytes = b"") -> None:
        self.connection.data_received(text.replace("\n", "\r\n").encode() + body)

    async def receive(self, until: bytes = b"") -> bytes:
        """Return the written data once no request is in progress, or once it contains `until`."""
        async with asyncio.timeout(LIMIT_S):
            while (until and until not in self.transport.written) or (not until and self.tasks):
                await asyncio.sleep(0.001)
        data, self.transport.written = self.transport.written, b""
        return data
