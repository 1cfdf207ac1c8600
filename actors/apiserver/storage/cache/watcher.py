"""The bounded buffer between the watch cache and the connection of one watch.

If the client falls too far behind, the watch ends without an error after the buffered events, as in Kubernetes. The
client then resumes from its last resourceVersion, and has to list again only if that has left the cache's history.
"""

import asyncio
from collections.abc import Callable

MAX_BUFFER_BYTES = 8 << 20  # a watcher that lags more is closed, and continues from the cache's history
READ_CHUNK_BYTES = 256 << 10  # approximate limit per `take_buffered`, which copies data that watchers otherwise share


class Watcher:
    """The buffer of one watch. The cache pushes to it and one task reads from it, on the same thread."""

    __slots__ = ("_buffer", "_size", "_waiter", "bookmark", "bookmark_due", "closed", "final_line", "on_close", "sink")

    def __init__(self, on_close: Callable[[Watcher], None]) -> None:
        self._buffer: list[bytes] = []
        self._size = 0
        self._waiter: asyncio.Future[None] | None = None
        self.closed = False
        self.final_line = b""  # an ERROR line, sent after what is still buffered
        self.bookmark: Callable[[int], bytes] | None = None  # encodes a BOOKMARK line; None if not requested
        self.bookmark_due = 0.0  # on the monotonic clock
        self.on_close = on_close
        self.sink: Callable[[bytes], bool] | None = None  # writes directly to the connection, or returns False

    def push(self, data: bytes) -> None:
        """Send encoded events to the client directly if possible, or else buffer them. End the watch on overflow."""
        if self.closed:
            return
        waiter = self._waiter
        if self.sink is not None and waiter is not None and not waiter.done() and self.sink(data):
            return
        self._buffer.append(data)
        self._size += len(data)
        if self._size > MAX_BUFFER_BYTES:
            self.close()
        else:
            self._wake_reader()

    def set_sink(self, sink: Callable[[bytes], bool]) -> None:
        self.sink = sink

    def close(self, final_line: bytes = b"") -> None:
        """End the watch after the buffered data. This is idempotent."""
        if self.closed:
            return
        self.closed = True
        self.final_line = final_line
        self.on_close(self)
        self._wake_reader()

    def take_buffered(self) -> bytes:
        """Remove and return up to about READ_CHUNK_BYTES of buffered events, or b"" if there are none."""
        buffer = self._buffer
        if not buffer:
            line, self.final_line = self.final_line, b""
            return line
        if self._size > READ_CHUNK_BYTES and len(buffer) > 1:
            return self._take_chunk()
        data = buffer[0] if len(buffer) == 1 else b"".join(buffer)
        buffer.clear()
        self._size = 0
        return data

    def _take_chunk(self) -> bytes:
        count = size = 0
        for one in self._buffer:
            count, size = count + 1, size + len(one)
            if size >= READ_CHUNK_BYTES:
                break
        data = b"".join(self._buffer[:count])
        del self._buffer[:count]
        self._size -= size
        return data

    async def wait_for_data(self) -> None:
        """Wait until data is buffered or the watch is closed."""
        if self._buffer or self.closed:
            return
        self._waiter = asyncio.get_running_loop().create_future()
        try:
            await self._waiter
        finally:
            self._waiter = None

    def _wake_reader(self) -> None:
        waiter = self._waiter
        if waiter is not None and not waiter.done():
            waiter.set_result(None)
