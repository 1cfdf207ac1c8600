"""An upgraded HTTP connection as an asynchronous byte stream, on which WebSocket and SPDY run.

The read buffer is bounded. Writes wait for a slow client without a timeout, because a terminal paused with Ctrl-S is
not a failure. TCP keepalive detects dead clients.
"""

import asyncio
import socket
from collections import deque
from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Any

from kubus.api.errors import ApiError
from kubus.api.spdy.connection import SpdyError
from kubus.api.spdy.session import Session, SessionEnded
from kubus.bus import BusError
from kubus.runtime.linux import sockets

MAX_UNREAD_BYTES = 256 * 1024
KEEPALIVE_S = (30, 10, 6)  # (idle time, probe interval, probe count); detects a dead client in 90 s


class ConnectionClosedError(ConnectionError):
    """The client has disconnected."""


class UpgradedConnection:
    """The byte stream of an upgraded connection. `drained` returns a future to await while writing is paused."""

    def __init__(self, transport: asyncio.Transport, drained: Callable[[], asyncio.Future[None] | None]) -> None:
        self._transport = transport
        self._drained = drained
        self._unread: deque[bytes] = deque()
        self._unread_bytes = 0
        self._paused = False
        self._ended = False
        self._changed = asyncio.Event()
        _enable_tcp_keepalive(transport.get_extra_info("socket"))

    async def read(self) -> bytes:
        """Return the next received bytes, or b"" at EOF."""
        while not self._unread:
            if self._ended:
                return b""
            self._changed.clear()
            await self._changed.wait()
        data = self._unread.popleft()
        self._unread_bytes -= len(data)
        if self._paused and self._unread_bytes <= MAX_UNREAD_BYTES // 2 and not self._transport.is_closing():
            self._paused = False
            self._transport.resume_reading()
        return data

    async def write(self, data: bytes) -> None:
        """Send data and wait for buffer space. Raises ConnectionClosedError."""
        if self._transport.is_closing():
            raise ConnectionClosedError("the client connection is closed")
        self._transport.write(data)
        while (drained := self._drained()) is not None:
            await asyncio.shield(drained)
        if self._transport.is_closing():
            raise ConnectionClosedError("the client connection is closed")

    def close(self) -> None:
        """Close the connection after sending the buffered data."""
        self._transport.close()

    # Called by the HTTP connection

    def feed(self, data: bytes) -> None:
        self._unread.append(data)
        self._unread_bytes += len(data)
        if self._unread_bytes > MAX_UNREAD_BYTES and not self._paused:
            self._paused = True
            self._transport.pause_reading()
        self._changed.set()

    def feed_eof(self) -> None:
        self._ended = True
        self._changed.set()


def _enable_tcp_keepalive(connection: socket.socket | None) -> None:
    if connection is not None:
        sockets.enable_keepalive(connection, *KEEPALIVE_S)


async def cancel_and_wait(*tasks: asyncio.Future[Any]) -> None:
    """Cancel the tasks and wait until they have finished. Raise any error other than the failure of a stream."""
    for task in tasks:
        task.cancel()
    if tasks:
        await asyncio.wait(tasks)
    for task in tasks:
        if not task.cancelled():
            with suppress(OSError, SpdyError, BusError, ApiError):
                task.result()


async def run_with_spdy_session(session: Session, work: Coroutine[Any, Any, None], on_end: Callable[[], None]) -> None:
    """Run an SPDY session until `work` finishes.

    If the client disconnects first, call `on_end`. `work` is not cancelled, because it may still be processing the
    client's data.
    """
    running = asyncio.ensure_future(run_session_until_closed(session))
    working = asyncio.ensure_future(work)
    try:
        await asyncio.wait([running, working], return_when=asyncio.FIRST_COMPLETED)
        if running.done():
            running.result()
            on_end()
        await working
    except SessionEnded, ConnectionClosedError:
        return
    finally:
        await cancel_and_wait(running, working)


async def run_session_until_closed(session: Session) -> None:
    """Run an SPDY session until the client disconnects or violates the protocol."""
    with suppress(SpdyError, SessionEnded, ConnectionClosedError):
        await session.run()
