"""The receiving end of a stream. It yields items in order, grants credit as they are read and detects a lost peer."""

import asyncio
import functools
from collections import deque
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from types import AsyncGeneratorType, TracebackType
from typing import Any, Protocol, Self, cast

from kubus.bus.errors import BusError, StreamLost
from kubus.bus.record import decode
from kubus.bus.streams.stream_out import HEARTBEAT_INTERVAL_S, ITEM_COST_BYTES

WINDOW_BYTES = 4 * 1024 * 1024  # maximum size of a stream's unread items
IDLE_TIMEOUT_S = 3 * HEARTBEAT_INTERVAL_S  # a stream with no item or heartbeat for this long is lost


class StreamSender(Protocol):
    """The interface through which the reader of a stream grants credit to the sender or cancels the stream."""

    endpoint: str

    def grant(self, message_id: str, more_bytes: int) -> None: ...

    def cancel(self, message_id: str) -> None: ...


class InStream:
    """An async iterator over the item bodies of a stream. Raises the peer's error or StreamLost if the stream fails.

    With `watched=False` there is no idle timeout, because other code monitors the peer.
    """

    def __init__(self, connection: StreamSender, message_id: str, window_bytes: int, *, watched: bool = True):
        self._connection = connection
        self._id = message_id
        self._window = window_bytes
        self._read_bytes = 0
        self.unread_bytes = 0
        self.read_items = 0
        self._bodies: deque[bytes] = deque()
        self._ended = False
        self._error: BusError | None = None
        self._wake: asyncio.Future[None] | None = None
        self._loop = asyncio.get_running_loop()
        self._received_at = self._loop.time()
        self._watchdog = self._loop.call_later(IDLE_TIMEOUT_S, self._check_idle_timeout) if watched else None

    @property
    def is_full(self) -> bool:
        """Whether the sender cannot have credit left. Credit is only granted for items that have been read."""
        return self.unread_bytes >= self._window

    def put(self, body: bytes | None) -> None:
        """Queue a received stream item for the reader. A `body` of None is a heartbeat."""
        self._received_at = self._loop.time()
        if body is not None:
            self._bodies.append(body)
            self.unread_bytes += len(body) + ITEM_COST_BYTES
            self._wake_reader()

    def end(self, error: BusError | None) -> None:
        self._ended, self._error = True, error
        if self._watchdog is not None:
            self._watchdog.cancel()
        self._wake_reader()

    def mark_lost(self, why: str) -> None:
        if not self._ended:
            self.end(StreamLost(why))

    def give_up(self, why: str) -> None:
        """Cancel the stream, so that its reader gets a StreamLost error."""
        if not self._ended:
            self._connection.cancel(self._id)
            self.mark_lost(why)

    def close(self) -> None:
        """Cancel the stream and end the iteration without an error."""
        if not self._ended:
            self._connection.cancel(self._id)
            self.end(None)

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> bytes:
        while not self._bodies:
            if self._error is not None:
                raise self._error
            if self._ended:
                raise StopAsyncIteration
            self._wake = self._loop.create_future()
            await self._wake
        body = self._bodies.popleft()
        self.read_items += 1
        cost = len(body) + ITEM_COST_BYTES
        self.unread_bytes -= cost
        self._read_bytes += cost
        if self._read_bytes * 2 >= self._window and not self._ended:
            self._connection.grant(self._id, self._read_bytes)
            self._read_bytes = 0
        return body

    def _wake_reader(self) -> None:
        if self._wake is not None and not self._wake.done():
            self._wake.set_result(None)

    def _check_idle_timeout(self) -> None:
        silent_s = self._loop.time() - self._received_at
        if silent_s >= IDLE_TIMEOUT_S:
            self.give_up(f"{self._connection.endpoint}: no data or heartbeat for {silent_s:.0f} s")
        else:
            self._watchdog = self._loop.call_later(IDLE_TIMEOUT_S - silent_s, self._check_idle_timeout)


class Records:
    """An async iterator that decodes the items of a stream into typed records."""

    def __init__(self, stream: InStream, kind: Any):
        self._stream = stream
        self._kind = kind

    @property
    def has_unread(self) -> bool:
        """Whether the next record has already arrived."""
        return self._stream.unread_bytes > 0

    def give_up(self, why: str) -> None:
        """Abort the stream when the caller knows that the peer is gone. The reader gets StreamLost."""
        self._stream.give_up(why)

    def __aiter__(self) -> Records:
        return self

    async def __anext__(self) -> Any:
        return decode(await self._stream.__anext__(), self._kind)


def stream_scope[**Parameters, Value](
    function: Callable[Parameters, AsyncIterator[Value]],
) -> Callable[Parameters, AbstractAsyncContextManager[Value, None]]:
    """Like `asynccontextmanager`, but the block can also be left after the event loop has closed its generator.

    A loop that shuts down closes all generators in an arbitrary order. If that of a context manager precedes the one
    that is suspended in its block, `asynccontextmanager` raises RuntimeError. The cleanup must not suspend, because
    the loop does not wait for one generator before it closes the next. It cannot suppress an exception.
    """

    @functools.wraps(function)
    def create(*arguments: Parameters.args, **options: Parameters.kwargs) -> _Scope[Value]:
        return _Scope(function(*arguments, **options))

    return create


@asynccontextmanager
def _manager_of[Value](generator: AsyncIterator[Value]) -> AsyncIterator[Value]:
    return generator


class _Scope[Value]:
    def __init__(self, generator: AsyncIterator[Value]) -> None:
        self._generator = cast("AsyncGeneratorType[Value, None]", generator)
        self._manager = _manager_of(generator)

    async def __aenter__(self) -> Value:
        return await self._manager.__aenter__()

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if self._generator.ag_frame is not None:
            await self._manager.__aexit__(kind, error, trace)
