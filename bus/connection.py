"""A client's connection to one endpoint, with its pending requests and open streams.

When the peer disconnects, pending requests and streams fail immediately with `Unavailable` or `StreamLost` instead of
waiting for their deadlines.
"""

import asyncio
from collections.abc import Callable
from typing import Any

from kubus.bus import frames
from kubus.bus.errors import BusError, ProtocolViolation, StreamLost, Unavailable
from kubus.bus.frames import MessageKind
from kubus.bus.streams.client_stream import ClientOutStream
from kubus.bus.streams.stream_in import InStream
from kubus.bus.transport import CannotSend, Port, QueueFull, Transport


class ReplyCallback:
    """A future-like object that calls a function once, synchronously, when the reply to a request arrives."""

    __slots__ = ("_on_reply", "timer")

    def __init__(self, on_reply: Callable[[bytes | None, BusError | None], None]):
        self._on_reply: Callable[[bytes | None, BusError | None], None] | None = on_reply
        self.timer: asyncio.TimerHandle | None = None  # fires if no reply arrives in time

    def done(self) -> bool:
        return self._on_reply is None

    def set_result(self, body: bytes) -> None:
        self._invoke_callback(body, None)

    def set_exception(self, error: BusError) -> None:
        self._invoke_callback(None, error)

    def _invoke_callback(self, body: bytes | None, error: BusError | None) -> None:
        on_reply, self._on_reply = self._on_reply, None
        if self.timer is not None:
            self.timer.cancel()
        if on_reply is not None:
            on_reply(body, error)


class Connection:
    def __init__(self, endpoint: str, transport: Transport):
        self.endpoint = endpoint
        self._loop = asyncio.get_running_loop()
        self._waiting: dict[str, asyncio.Future[bytes] | ReplyCallback] = {}
        self._streams: dict[str, InStream] = {}
        self._inputs: dict[str, ClientOutStream] = {}  # sending ends of bidirectional streams
        self._is_up = asyncio.Event()
        self.violations = 0
        self.requests_sent = 0
        self._connecting = 0  # callers that wait for the connection
        self._transport = transport
        self._port = self._connect()

    @property
    def is_up(self) -> bool:
        return self._is_up.is_set()

    @property
    def is_awaited(self) -> bool:
        """Whether a caller waits for the connection or for a reply."""
        return bool(self._waiting or self._connecting)

    def read_items(self) -> dict[str, int]:
        """Return how many items have been read from each open stream, by message ID."""
        return {message_id: stream.read_items for message_id, stream in self._streams.items()}

    async def wait_connected(self, timeout_s: float) -> None:
        """Wait until the peer is connected. Raises Unavailable on timeout, in which case nothing was sent."""
        if self._is_up.is_set():
            return
        self._connecting += 1
        try:
            async with asyncio.timeout(timeout_s):
                await self._is_up.wait()
        except TimeoutError:
            raise Unavailable(f"{self.endpoint}: {self._port.handshake_error or 'no server is listening'}") from None
        finally:
            self._connecting -= 1

    def request(self, message_id: str, header: bytes, body: bytes) -> asyncio.Future[bytes]:
        """Send a request and return a future for the reply body or the error."""
        response: asyncio.Future[bytes] = self._loop.create_future()
        self._send(header, body)
        self._waiting[message_id] = response
        return response

    def request_with_callback(self, message_id: str, header: bytes, body: bytes, callback: ReplyCallback) -> None:
        """Send a request whose reply is passed to a callback."""
        self._send(header, body)
        self._waiting[message_id] = callback

    def open_stream(self, message_id: str, header: bytes, body: bytes, window_bytes: int) -> InStream:
        self._send(header, body)
        stream = self._streams[message_id] = InStream(self, message_id, window_bytes)
        return stream

    def open_input(self, message_id: str) -> ClientOutStream:
        """Return the object through which the client sends records on the bidirectional stream `message_id`."""
        made = self._inputs[message_id] = ClientOutStream(message_id, self._try_send)
        return made

    def abandon_request(self, message_id: str) -> None:
        """Stop waiting for the reply to a request."""
        self._waiting.pop(message_id, None)

    def deliver_received_messages(self) -> None:
        """Handle the messages that have arrived but that the event loop has not read yet."""
        self._port.deliver_received_messages()

    def grant(self, message_id: str, more_bytes: int) -> None:
        self._send_control(frames.pack(MessageKind.CREDIT, message_id, more_bytes))

    def cancel(self, message_id: str) -> None:
        """Cancel a stream or request and notify the peer."""
        known = self._streams.pop(message_id, None) is not None
        self._close_input(message_id, None)
        known = self._waiting.pop(message_id, None) is not None or known
        if known and self.is_up:
            self._send_control(frames.pack(MessageKind.CANCEL, message_id))

    def close(self) -> None:
        self._fail_pending_requests("the connection was closed")
        self._port.close()

    def _connect(self) -> Port:
        return self._transport.connect(self.endpoint, self._on_frames, self._is_up.set, self._on_disconnected)

    def _send(self, header: bytes, body: bytes) -> None:
        self.requests_sent += 1
        try:
            self._port.send((header, body))
        except CannotSend as error:
            if self._port.handshake_error:
                self._is_up.clear()  # the port reports the disconnect only in the next iteration of the event loop
            reason = self._port.handshake_error or "the send queue is full or closed"
            raise Unavailable(f"{self.endpoint}: {reason}") from error

    def _try_send(self, message: tuple[bytes, bytes]) -> bool:
        try:
            self._port.send(message)
        except CannotSend:
            return False
        return True

    def _send_control(self, header: bytes) -> None:
        try:
            self._port.send((header, b""))
        except CannotSend as error:
            # a stream that misses its credit would hang
            self._mark_disconnected("failed to send a control message to the peer")
            if isinstance(error, QueueFull) and not self._port.closed:
                # The port is still connected, so it would never report that it is up again.
                self._port.close()
                self._port = self._connect()

    def _on_frames(self, message: list[bytes]) -> None:
        try:
            if len(message) != 2:
                raise ProtocolViolation(f"expected 2 frames in a message, got {len(message)}")
            self._dispatch_message(frames.unpack(message[0]), message[1])
        except ProtocolViolation:
            self.violations += 1

    def _dispatch_message(self, fields: tuple[Any, ...], body: bytes) -> None:
        kind, message_id = fields[0], fields[1]
        if kind == MessageKind.REPLY:
            response = self._waiting.pop(message_id, None)
            if response is not None and not response.done():
                response.set_result(body)
        elif kind == MessageKind.ERROR:
            self._on_error(message_id, frames.unpack_error(body))
        elif kind in (MessageKind.ITEM, MessageKind.ALIVE):
            stream = self._streams.get(message_id)
            if stream is not None and kind == MessageKind.ITEM and stream.is_full:
                stream.give_up(f"{self.endpoint}: the server exceeded its flow-control credit")
            elif stream is not None:
                stream.put(body if kind == MessageKind.ITEM else None)
        elif kind == MessageKind.END:
            stream = self._streams.pop(message_id, None)
            self._close_input(message_id, None)
            if stream is not None:
                stream.end(None)
        elif kind == MessageKind.CREDIT:
            sender = self._inputs.get(message_id)
            if sender is not None:
                sender.grant(frames.parse_non_negative_int(fields[2:3]))
        else:
            raise ProtocolViolation(f"a client cannot receive messages of kind {kind!r}")

    def _on_error(self, message_id: str, error: BusError) -> None:
        response = self._waiting.pop(message_id, None)
        if response is not None and not response.done():
            response.set_exception(error)
        stream = self._streams.pop(message_id, None)
        self._close_input(message_id, error)
        if stream is not None:
            stream.end(error)

    def _close_input(self, message_id: str, error: BusError | None) -> None:
        sender = self._inputs.pop(message_id, None)
        if sender is not None:
            sender.close(error)

    def _on_disconnected(self) -> None:
        self._mark_disconnected("the peer disconnected")

    def _mark_disconnected(self, reason: str) -> None:
        self._is_up.clear()
        self._port.deliver_received_messages()  # deliver messages that arrived before the disconnect
        self._fail_pending_requests(reason)

    def _fail_pending_requests(self, reason: str) -> None:
        waiting, self._waiting = self._waiting, {}
        streams, self._streams = self._streams, {}
        for response in waiting.values():
            if not response.done():
                response.set_exception(Unavailable(f"{self.endpoint}: {reason}"))
        for stream in streams.values():
            stream.mark_lost(f"{self.endpoint}: {reason}")
        for message_id in list(self._inputs):
            self._close_input(message_id, StreamLost(f"{self.endpoint}: {reason}"))
