"""The sending end of a stream, which pulls records from a handler's generator as the reader grants credit.

Credit is counted in bytes, and an item costs its body size plus `ITEM_COST_BYTES`. Without credit the generator is
paused, so nothing is buffered here. An idle stream sends ALIVE heartbeats, which let each end detect the loss of the
other.
"""

import asyncio
from collections.abc import AsyncIterator, Callable

from kubus.bus import frames
from kubus.bus.errors import BusError
from kubus.bus.frames import MessageKind
from kubus.bus.periodic import next_period
from kubus.bus.record import Record, encode

ITEM_COST_BYTES = 64  # so that tiny items are bounded too
HEARTBEAT_INTERVAL_S = 5.0  # heartbeat interval of an idle stream; the reader times out after three intervals
MAX_WINDOW_BYTES = 64 * 1024 * 1024  # cap on the credit that a reader can grant

Send = Callable[[tuple[bytes, bytes]], bool]


class OutStream:
    """The server's sending end of a stream. `subject` is the (reader name, method) pair."""

    def __init__(
        self,
        items: AsyncIterator[Record],
        message_id: str,
        send: Send,
        window_bytes: int,
        subject: tuple[str, str] = ("", ""),
    ):
        self.subject = subject
        self._items = items
        self.sent_items = 0
        self._counted = 0
        self._id = message_id
        self._send = send
        self._credit = min(window_bytes, MAX_WINDOW_BYTES)
        self._may_send = asyncio.Event()
        self._is_idle = True
        self._task: asyncio.Task[None] | None = None
        self._cancelled = False
        self._item_header = frames.pack(MessageKind.ITEM, message_id)

    def start(self, on_end: Callable[[BaseException | None], None]) -> None:
        """Start sending. When the stream closes, `on_end` is called with an unexpected exception or None."""
        loop = asyncio.get_running_loop()
        self._task = loop.create_task(self._send_items())
        heartbeats = loop.create_task(self._send_heartbeats())

        def on_task_done(task: asyncio.Task[None]) -> None:
            failures = [each.exception() for each in (task, heartbeats) if each.done() and not each.cancelled()]
            heartbeats.cancel()
            on_end(next((failure for failure in failures if failure is not None), None))

        self._task.add_done_callback(on_task_done)

    def grant(self, more_bytes: int) -> None:
        self._credit = min(self._credit + more_bytes, MAX_WINDOW_BYTES)
        if self._credit > 0:
            self._may_send.set()

    def cancel(self) -> None:
        """Cancel the stream. Later calls are ignored because they would interrupt the handler's cleanup."""
        if self._task is not None and not self._cancelled:
            self._cancelled = True
            self._task.cancel()

    def take_sent_count(self) -> int:
        """Return how many items were sent since the last call."""
        count, self._counted = self.sent_items - self._counted, self.sent_items
        return count

    async def _send_items(self) -> None:
        try:
            async for record in self._items:
                if not self._send_item(encode(record)):
                    return
                if self._credit <= 0:
                    self._may_send.clear()
                    await self._may_send.wait()
            self._send((frames.pack(MessageKind.END, self._id), b""))
        except BusError as error:
            self._send((frames.pack(MessageKind.ERROR, self._id), frames.pack_error(error)))
        except Exception:
            self._send(
                (frames.pack(MessageKind.ERROR, self._id), frames.pack_error(BusError("the stream's handler failed")))
            )
            raise
        finally:
            await self._items.aclose()  # type: ignore[attr-defined]

    def _send_item(self, body: bytes) -> bool:
        self._credit -= len(body) + ITEM_COST_BYTES
        self._is_idle = False
        self.sent_items += 1
        return self._send((self._item_header, body))

    async def _send_heartbeats(self) -> None:
        await asyncio.sleep(HEARTBEAT_INTERVAL_S)
        try:
            while not self._is_idle or self._send((frames.pack(MessageKind.ALIVE, self._id), b"")):
                self._is_idle = True
                await next_period(HEARTBEAT_INTERVAL_S)
        except Exception:
            self.cancel()
            raise
        self.cancel()
