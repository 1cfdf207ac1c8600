"""The base class of HTTPS servers, which runs one task per connection and limits their number and duration.

Connections that have not sent an authorized request have a lower limit and a short timeout. At that limit, the server
closes the oldest one of the source address that has the most, so idle connections cannot lock out clients.
"""

import asyncio
import errno
import socket
from typing import Any, cast

from kubus.runtime.fair_share import FairShareLimit
from kubus.runtime.tls import ReloadingContext

MAX_UNAUTHORIZED_CONNECTIONS = 64  # connections that have not sent an authorized request
MAX_CONNECTIONS = 512  # connections in all
TLS_HANDSHAKE_TIMEOUT_S = 10.0
FIRST_REQUEST_TIMEOUT_S = 10.0  # the timeout for a connection's first request
MAX_HEAD_BYTES = 32 << 10
MAX_ACCEPTS_PER_ITERATION = 16  # connections to accept per event-loop iteration
ACCEPT_RETRY_DELAY_S = 1.0  # the accept delay after running out of file descriptors
# Errors for a client that disconnected, timed out or sent too much.
DISCONNECT_ERRORS = (OSError, EOFError, TimeoutError, asyncio.LimitOverrunError)


class BaseHttpsServer:
    """Accepts TLS connections on a listening socket. A subclass implements `serve_requests`."""

    def __init__(self, listener: socket.socket, tls: ReloadingContext, log: Any):
        self._listener, self._tls, self._log = listener, tls, log
        self._unauthorized: FairShareLimit[asyncio.Task[None]] = FairShareLimit(MAX_UNAUTHORIZED_CONNECTIONS)
        self._connections: set[asyncio.Task[None]] = set()
        self._loop = asyncio.get_running_loop()
        self._is_open = True

    def start(self) -> None:
        if self._is_open:
            self._loop.add_reader(self._listener.fileno(), self._accept_connections)

    async def stop(self) -> None:
        """Stop accepting connections and close all open ones."""
        self._is_open = False
        self._loop.remove_reader(self._listener.fileno())
        tasks = [*self._unauthorized, *self._connections]
        for task in tasks:
            task.cancel()
        if tasks:
            await asyncio.wait(tasks)

    def _accept_connections(self) -> None:
        self._tls.refresh()
        for _ in range(MAX_ACCEPTS_PER_ITERATION):
            try:
                accepted, address = self._listener.accept()
            except BlockingIOError:
                return
            except OSError as error:
                if error.errno in (errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM):
                    self._loop.remove_reader(self._listener.fileno())
                    self._loop.call_later(ACCEPT_RETRY_DELAY_S, self.start)
                    return
                continue  # lost before it was accepted
            self._start_connection(accepted, address[0])

    def _start_connection(self, accepted: socket.socket, source: str) -> None:
        if len(self._connections) >= MAX_CONNECTIONS:
            accepted.close()
            return
        task = self._loop.create_task(self._serve_connection(accepted))
        task.add_done_callback(self._on_connection_done)
        evicted = self._unauthorized.add(source, task)
        if evicted is not None:
            self._loop.call_soon(evicted.cancel)  # a task that is cancelled before it starts does not close its socket

    def _on_connection_done(self, task: asyncio.Task[None]) -> None:
        self._unauthorized.discard(task)
        self._connections.discard(task)
        if not task.cancelled() and task.exception() is not None:  # a bug must only close this connection
            self._log.error("unexpected error in an HTTPS request", exc_info=task.exception())

    async def _serve_connection(self, accepted: socket.socket) -> None:
        accepted.setblocking(False)
        reader = asyncio.StreamReader(limit=MAX_HEAD_BYTES)
        protocol = asyncio.StreamReaderProtocol(reader)
        try:
            transport, _ = await self._loop.connect_accepted_socket(
                lambda: protocol, accepted, ssl=self._tls.context, ssl_handshake_timeout=TLS_HANDSHAKE_TIMEOUT_S
            )
        except DISCONNECT_ERRORS:
            accepted.close()
            return
        writer = asyncio.StreamWriter(cast(asyncio.WriteTransport, transport), protocol, reader, self._loop)
        try:
            await self.serve_requests(reader, writer)
            writer.close()
        except DISCONNECT_ERRORS:
            transport.abort()
        except BaseException:
            transport.abort()
            raise

    async def serve_requests(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serve the requests of one connection. An exception in `DISCONNECT_ERRORS` closes it without being logged."""
        raise NotImplementedError

    def mark_authorized(self) -> None:
        """Record that the current connection sent an authorized request, which exempts it from the stricter limits."""
        task = cast("asyncio.Task[None]", asyncio.current_task())
        if task in self._unauthorized:
            self._unauthorized.discard(task)
            self._connections.add(task)
