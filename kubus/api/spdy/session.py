"""Run a SPDY connection over an asyncio byte stream.

If a stream has more than `MAX_UNREAD_BYTES` of unread data, the whole session stops reading until that stream is read.
SPDY as Kubernetes uses it has no per-stream flow control.

When the byte stream closes or the peer violates the protocol, all streams reach EOF and unfinished ones are marked
`was_reset`. Writes then raise `SessionEnded`, and `run` returns or raises SpdyError.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Protocol

from kubus.api.spdy.connection import (
    DataReceived,
    Event,
    Role,
    SpdyConnection,
    StreamOpened,
    StreamReplied,
    StreamReset,
)

MAX_UNREAD_BYTES = 256 * 1024  # per stream


class SessionEnded(ConnectionError):
    """The underlying connection is closed, or the peer reset the stream."""


class ByteStream(Protocol):
    """The transport of a SPDY session."""

    async def read(self) -> bytes:
        """Return the next bytes, or b"" at EOF."""

    async def write(self, data: bytes) -> None:
        """Send all bytes, waiting if the peer reads slowly. Raises ConnectionError if the connection is closed."""


class SpdyStream:
    """One stream of a SPDY session. Only one task may read from it at a time."""

    def __init__(self, session: Session, stream_id: int, headers: Mapping[str, str]):
        self.id = stream_id
        self.headers = headers
        self.was_reset = False
        self._session = session
        self._unread: deque[bytes] = deque()
        self.unread_bytes = 0
        self._ended = False
        self._changed = asyncio.Event()
        self.replied = asyncio.Event()

    async def read(self) -> bytes:
        """Return the next chunk of data, or b"" once the stream is closed by the peer or reset."""
        while not self._unread:
            if self._ended:
                return b""
            self._changed.clear()
            await self._changed.wait()
        data = self._unread.popleft()
        self.unread_bytes -= len(data)
        self._session.was_read()
        return data

    async def write(self, data: bytes, *, fin: bool = False) -> None:
        """Send data, and half-close the stream if `fin` is set. Raises SessionEnded if the stream is closed."""
        await self._session.send(self.id, data, fin)

    async def end(self) -> None:
        """Half-close the stream. Does nothing if the stream or the session is already closed."""
        with suppress(SessionEnded, ConnectionError):  # a write can notice the end before the session does
            await self._session.send(self.id, b"", True)

    async def reset(self) -> None:
        """Abort the stream in both directions. Safe to call repeatedly and after the session has closed."""
        with suppress(ConnectionError):
            await self._session.reset(self)

    def put(self, data: bytes, ended: bool) -> None:
        if data:
            self._unread.append(data)
            self.unread_bytes += len(data)
        self._ended = self._ended or ended
        self._changed.set()

    def drop(self) -> None:
        """Discard unread data and abort the stream locally."""
        self._unread.clear()
        self.unread_bytes = 0
        self.cut()

    def cut(self) -> None:
        """Mark the stream as aborted by the peer or the session, and wake its waiters."""
        self.was_reset = self.was_reset or not self._ended
        self.put(b"", True)
        self.replied.set()


class Session:
    """A SPDY session. It accepts each stream that the peer opens and passes it to `on_stream`."""

    def __init__(self, role: Role, below: ByteStream, on_stream: Callable[[SpdyStream], None] | None = None):
        self._connection = SpdyConnection(role)
        self._transport = below
        self._on_stream = on_stream
        self._streams: dict[int, SpdyStream] = {}
        self._full: set[SpdyStream] = set()  # streams whose unread data blocks the session
        self.ended = asyncio.Event()
        self._was_read = asyncio.Event()

    async def run(self) -> None:
        """Read until the connection closes. Raises SpdyError, and propagates transport errors."""
        try:
            while data := await self._transport.read():
                for event in self._connection.receive(data):
                    self._on_event(event)
                with suppress(ConnectionError):  # a peer that stopped reading may have sent more data
                    await self._flush()
                await self._wait_until_full_streams_drain()
        finally:
            self.ended.set()
            for stream in list(self._streams.values()):
                stream.cut()
            self._streams.clear()

    async def open(self, headers: Mapping[str, str], *, fin: bool = False) -> SpdyStream:
        """Open a stream, and wait until the peer has accepted it. Raises SessionEnded."""
        if self.ended.is_set():
            raise SessionEnded("the SPDY connection is closed")
        stream = SpdyStream(self, self._connection.open(headers, fin=fin), headers)
        self._streams[stream.id] = stream
        await self._flush()
        await stream.replied.wait()
        if stream.was_reset:
            raise SessionEnded("the peer rejected the SPDY stream")
        return stream

    async def ping(self) -> int:
        """Send a PING and return the number of earlier PINGs that are unanswered."""
        unanswered = self._connection.pings_unanswered
        self._connection.ping()
        await self._flush()
        return unanswered

    async def go_away(self) -> None:
        self._connection.go_away()
        await self._flush()

    async def send(self, stream_id: int, data: bytes, fin: bool) -> None:
        if self.ended.is_set() or not self._connection.send(stream_id, data, fin=fin):
            raise SessionEnded("the stream is no longer open")
        await self._flush()

    async def reset(self, stream: SpdyStream) -> None:
        self._streams.pop(stream.id, None)
        stream.drop()
        self.was_read()
        if not self.ended.is_set():
            self._connection.reset(stream.id)
            await self._flush()

    def was_read(self) -> None:
        self._was_read.set()

    def _on_event(self, event: Event) -> None:
        match event:
            case StreamOpened(stream_id, headers, fin):
                self._connection.reply(stream_id)
                stream = self._streams[stream_id] = SpdyStream(self, stream_id, headers)
                stream.replied.set()
                if fin:
                    stream.put(b"", True)
                if self._on_stream is not None:
                    self._on_stream(stream)
            case StreamReplied(stream_id, _, fin):
                known = self._streams.get(stream_id)
                if known is not None:
                    known.replied.set()
                    if fin:
                        known.put(b"", True)
            case DataReceived(stream_id, data, fin):
                self._on_data(stream_id, data, fin)
            case StreamReset(stream_id, _):
                lost = self._streams.pop(stream_id, None)
                if lost is not None:
                    lost.cut()

    def _on_data(self, stream_id: int, data: bytes, fin: bool) -> None:
        stream = self._streams.get(stream_id)
        if stream is None:
            return
        stream.put(data, fin)
        if stream.unread_bytes > MAX_UNREAD_BYTES:
            self._full.add(stream)
        if fin:
            del self._streams[stream_id]  # nothing more comes; its reader still holds what has come

    async def _wait_until_full_streams_drain(self) -> None:
        while self._full:
            self._full = {stream for stream in self._full if stream.unread_bytes > MAX_UNREAD_BYTES}
            if self._full:
                self._was_read.clear()
                await self._was_read.wait()

    async def _flush(self) -> None:
        frames = self._connection.take()
        if frames:
            await self._transport.write(frames[0] if len(frames) == 1 else b"".join(frames))
