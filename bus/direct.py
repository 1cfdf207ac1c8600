"""Unix sockets that the event loop reads and writes itself. Their peers may be ordinary ZeroMQ sockets.

libzmq passes each message through an I/O thread in both processes, so a round trip wakes six threads instead of two.
In return, that thread connects and transfers data while the event loop is busy or not running. Direct sockets therefore
suit only actors whose event loop never blocks for long, and clients whose loop runs while they wait for a reply.
"""

import asyncio
import contextlib
import functools
import itertools
import socket
from collections import deque
from collections.abc import Callable, Collection
from pathlib import Path

from kubus.bus.errors import ProtocolViolation
from kubus.bus.ports import (
    MAX_MESSAGES_PER_DRAIN,
    MAX_QUEUED_MESSAGES,
    RECONNECT_MAX_MS,
    RECONNECT_MS,
    CannotSend,
    EndpointTaken,
    Frames,
    OnChange,
    OnFrames,
    Port,
    QueueFull,
    Transport,
)
from kubus.bus.zeromq import zmtp

READ_BYTES = 96 << 10  # each read allocates this much, and malloc would map a block of 128 KiB separately
SEND_BUFFER_BYTES = 4 << 20  # a stream's window, so that it can pass in one iteration; the kernel may grant less
MAX_READS_PER_ITERATION = SEND_BUFFER_BYTES // READ_BYTES
MAX_MESSAGES_PER_WRITE = 512  # below IOV_MAX


class DirectTransport:
    """A transport that handles the Unix sockets among `endpoints` directly, and leaves all others to `fallback`."""

    def __init__(self, endpoints: Collection[str], fallback: Transport) -> None:
        self._paths = {each: each.removeprefix("ipc://") for each in endpoints if each.startswith("ipc://")}
        self._fallback = fallback

    def listen(self, endpoint: str, on_frames: OnFrames) -> tuple[Port, str]:
        if endpoint not in self._paths:
            return self._fallback.listen(endpoint, on_frames)
        try:
            return _Router(self._paths[endpoint], on_frames), endpoint
        except OSError as error:
            raise EndpointTaken(f"cannot bind {endpoint}: {error}") from error

    def connect(self, endpoint: str, on_frames: OnFrames, on_up: OnChange, on_down: OnChange) -> Port:
        if endpoint not in self._paths:
            return self._fallback.connect(endpoint, on_frames, on_up, on_down)
        return Dealer(self._paths[endpoint], on_frames, on_up, on_down)


class _Link:
    """One connection. If the peer ends it, `on_lost` gets the reason after all received messages are delivered.

    A write never runs a callback. If it fails, the next read finds the end of the connection.
    """

    def __init__(
        self,
        connected: socket.socket,
        socket_type: bytes,
        on_frames: OnFrames,
        on_lost: Callable[[str], None],
        *,
        on_ready: OnChange = lambda: None,
        envelope: Frames = (),
    ) -> None:
        self._socket, self._on_frames, self._on_lost = connected, on_frames, on_lost
        self._decoder = zmtp.Decoder(envelope, on_ready, self._respond_to_ping)
        self._unsent: deque[bytes | memoryview] = deque()
        self._awaits_room = False  # in the kernel's buffer
        self._end_reason = ""
        self._is_closed = self._is_delivering = self._is_delivery_due = False
        self._loop = asyncio.get_running_loop()
        connected.setblocking(False)
        with contextlib.suppress(OSError):  # macOS rejects a size above its limit, and the default size also works
            connected.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, SEND_BUFFER_BYTES)
        self._loop.add_reader(connected.fileno(), self._on_readable)
        self.write(zmtp.encode_handshake(socket_type))

    def write(self, data: bytes) -> None:
        """Send bytes now, and queue what the kernel does not accept. Raises QueueFull."""
        self._enqueue(data)
        if not self._awaits_room:
            self._flush()

    def write_soon(self, data: bytes) -> None:
        """Send bytes together with the others of this delivery or event loop iteration. Raises QueueFull."""
        self._enqueue(data)
        if len(self._unsent) == 1 and not self._is_delivering:
            self._loop.call_soon(self._flush)
        elif len(self._unsent) >= MAX_MESSAGES_PER_WRITE and not self._awaits_room:
            self._flush()

    def deliver_received_messages(self) -> None:
        has_more = True
        while has_more and not self._is_closed:
            has_more = self._read()
            self._deliver(len(self._decoder.messages))

    def close(self) -> None:
        """Close the connection. The peer still receives what the kernel has accepted."""
        if not self._is_closed:
            self._flush()
            self._is_closed, self._awaits_room = True, False
            self._loop.remove_reader(self._socket.fileno())
            self._loop.remove_writer(self._socket.fileno())
            self._socket.close()
            self._unsent.clear()
            self._decoder.messages.clear()

    def _enqueue(self, data: bytes) -> None:
        if len(self._unsent) >= MAX_QUEUED_MESSAGES:
            raise QueueFull("cannot send the message: the queue is full")
        self._unsent.append(data)

    def _respond_to_ping(self, pong: bytes) -> None:
        if not self._unsent:  # any other traffic also counts as a response
            self.write(pong)

    def _flush(self) -> None:
        unsent = self._unsent
        while unsent:
            try:
                sent = self._socket.sendmsg(itertools.islice(unsent, MAX_MESSAGES_PER_WRITE))
            except BlockingIOError:
                if not self._awaits_room:
                    self._awaits_room = True
                    self._loop.add_writer(self._socket.fileno(), self._flush)
                return
            except OSError:
                self._shut_down()
                break
            while unsent and sent >= len(unsent[0]):
                sent -= len(unsent.popleft())
            if sent:
                unsent[0] = memoryview(unsent[0])[sent:]
        if self._awaits_room:
            self._awaits_room = False
            self._loop.remove_writer(self._socket.fileno())

    def _shut_down(self) -> None:
        """End the connection after a failed write, so that no message follows a lost one."""
        self._unsent.clear()
        with contextlib.suppress(OSError):  # macOS reports that the peer has already disconnected
            self._socket.shutdown(socket.SHUT_RDWR)

    def _on_readable(self) -> None:
        if not self._is_delivery_due:
            self._read()
            self._deliver(MAX_MESSAGES_PER_DRAIN)

    def _continue_delivery(self) -> None:
        self._is_delivery_due = False
        if not self._is_closed:
            self._on_readable()

    def _read(self) -> bool:
        """Decode a bounded amount of input, and return whether more may be waiting."""
        for _ in range(MAX_READS_PER_ITERATION):
            if self._end_reason or len(self._decoder.messages) >= MAX_MESSAGES_PER_DRAIN:
                break
            try:
                data = self._socket.recv(READ_BYTES)
                self._decoder.feed(data)
            except BlockingIOError:
                return False
            except (OSError, ProtocolViolation) as error:
                self._end_reason = str(error)
            else:
                if not data:
                    self._end_reason = "the peer disconnected"
                elif len(data) < READ_BYTES:
                    return False
        return True

    def _deliver(self, limit: int) -> None:
        """Deliver messages in order, even if `on_frames` raises, closes the link or delivers further ones itself."""
        messages = self._decoder.messages
        self._is_delivering = True
        try:
            while messages and limit:
                limit -= 1
                self._on_frames(messages.popleft())
        finally:
            self._is_delivering = False
            if self._unsent:
                self._flush()
            if messages:
                self._is_delivery_due = True
                self._loop.call_soon(self._continue_delivery)
            elif self._end_reason and not self._is_closed:
                self.close()
                self._on_lost(self._end_reason)


class _Router:
    """A listening port. A peer's identity is the number of its connection, so no reply reaches a later one."""

    handshake_error = ""

    def __init__(self, path: str, on_frames: OnFrames) -> None:
        Path(path).unlink(missing_ok=True)
        self._listener = socket.create_server(path, family=socket.AF_UNIX, backlog=socket.SOMAXCONN)
        self._listener.setblocking(False)
        self._on_frames = on_frames
        self._links: dict[bytes, _Link] = {}
        self._numbers = itertools.count()
        self._loop = asyncio.get_running_loop()
        self.closed = False
        self._start_accepting()

    def send(self, frames: Frames) -> None:
        link = self._links.get(frames[0])
        if link is None:
            raise CannotSend("the peer disconnected")
        link.write_soon(zmtp.encode_message(frames[1:]))  # the reply to a write and its watch event share a wake-up

    def deliver_received_messages(self) -> None:
        for link in list(self._links.values()):
            link.deliver_received_messages()

    def close(self) -> None:
        if not self.closed:
            self.closed = True
            self._loop.remove_reader(self._listener.fileno())
            self._listener.close()
            while self._links:
                self._links.popitem()[1].close()

    def _start_accepting(self) -> None:
        if not self.closed:
            self._loop.add_reader(self._listener.fileno(), self._accept)

    def _accept(self) -> None:
        for _ in range(MAX_MESSAGES_PER_DRAIN):
            try:
                connected, _address = self._listener.accept()
            except BlockingIOError:
                return
            except OSError:  # without a free descriptor, the client stays in the backlog and the event loop would spin
                self._loop.remove_reader(self._listener.fileno())
                self._loop.call_later(RECONNECT_MAX_MS / 1000, self._start_accepting)
                return
            peer = b"%d" % next(self._numbers)
            forget = functools.partial(self._forget, peer)
            self._links[peer] = _Link(connected, b"ROUTER", self._on_frames, forget, envelope=(peer,))

    def _forget(self, peer: bytes, reason: str) -> None:
        del self._links[peer]


class Dealer:
    """A connecting port. Each connection has its own queue, so a restarted server gets no request that has failed."""

    def __init__(self, path: str, on_frames: OnFrames, on_up: OnChange, on_down: OnChange) -> None:
        self._path, self._on_frames, self._on_up, self._on_down = path, on_frames, on_up, on_down
        self._link: _Link | None = None
        self._retry: asyncio.TimerHandle | None = None
        self._delay_ms = RECONNECT_MS
        self._is_up = self.closed = False
        self.handshake_error = ""
        self._connect()

    def send(self, frames: Frames) -> None:
        if self._link is None or not self._is_up:
            raise CannotSend(self.handshake_error or "the peer disconnected")
        self._link.write(zmtp.encode_message(frames))

    def deliver_received_messages(self) -> None:
        if self._link is not None:
            self._link.deliver_received_messages()

    def close(self) -> None:
        self.closed, self._is_up = True, False
        if self._retry is not None:
            self._retry.cancel()
        if self._link is not None:
            self._link.close()

    def _connect(self) -> None:
        try:
            with contextlib.ExitStack() as on_failure:
                connected = on_failure.enter_context(socket.socket(socket.AF_UNIX))
                connected.setblocking(False)
                connected.connect(self._path)  # a Unix socket connects or fails at once
                on_failure.pop_all()
        except OSError as error:
            is_absent = isinstance(error, FileNotFoundError | ConnectionRefusedError)
            self.handshake_error = "" if is_absent else f"cannot connect: {error}"
            self._retry_later()
        else:
            self._link = _Link(connected, b"DEALER", self._on_frames, self._on_lost, on_ready=self._on_ready)

    def _on_ready(self) -> None:
        self._is_up, self.handshake_error, self._delay_ms = True, "", RECONNECT_MS
        self._on_up()

    def _on_lost(self, reason: str) -> None:
        self._link = None
        self._retry_later()
        if self._is_up:
            self._is_up = False
            self._on_down()
        else:
            self.handshake_error = reason

    def _retry_later(self) -> None:
        self._retry = asyncio.get_running_loop().call_later(self._delay_ms / 1000, self._connect)
        self._delay_ms = min(2 * self._delay_ms, RECONNECT_MAX_MS)
