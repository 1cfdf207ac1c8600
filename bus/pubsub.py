"""Publish/subscribe for best-effort notifications (`Hint`). Subscribers fetch authoritative data with requests.

Each notification carries the publisher's epoch, which changes on restart, and a sequence number per topic. Periodic
bookmarks repeat each topic's latest sequence number. After a lost message or a publisher restart, the next notification
has `gap` set, and the subscriber must then resynchronize.
"""

import asyncio
import os
import time
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Any, Self

import msgpack
import zmq

from kubus.bus import frames
from kubus.bus.errors import BusError, ProtocolViolation
from kubus.bus.frames import MessageKind
from kubus.bus.keys import Keyring
from kubus.bus.transport import OnChange, bind_socket, prepare_connect
from kubus.bus.zeromq.socket import LoopSocket, open_socket

BOOKMARK_EVERY_S = 2.0  # maximum delay before a subscriber detects that it missed the latest hint
MAX_UNREAD_HINTS = 10_000  # per subscriber; beyond this the oldest are dropped and reported as a gap


@dataclass(frozen=True, slots=True)
class Hint:
    """A published notification. If `body` is None, it only reports that earlier notifications were lost.

    It has a `topic`, a `sender` and a `body`. `gap` is set if you may have missed earlier notifications.
    """

    topic: str
    sender: str
    epoch: int
    sequence: int
    body: Any
    gap: bool


class Publisher:
    """A publisher of notifications on one or more endpoints.

    With a keyring, TCP traffic is encrypted. Every authenticated subscriber can receive every topic.
    """

    def __init__(self, sender: str, endpoint: str, *, also: Sequence[str] = (), keyring: Keyring | None = None):
        self.sender = sender
        self.endpoint = endpoint
        self.also = list(also)
        self._keyring = keyring
        self.epoch = time.time_ns() // 1000 * 1024 + os.getpid() % 1024
        self._sequences: dict[str, int] = {}
        self._subscriptions: dict[bytes, int] = {}
        self._sockets: list[LoopSocket] = []
        self._domain_releases: list[OnChange] = []
        self._bookmarks: asyncio.TimerHandle | None = None

    def start(self) -> None:
        """Bind the endpoints. Raises EndpointTaken, or BadAddress or BadKeys if an endpoint cannot be secured."""
        try:
            self.endpoint = self._bind(self.endpoint)
            self.also = [self._bind(endpoint) for endpoint in self.also]
        except BusError:
            self.close()
            raise

    def wanted(self, topic: str) -> bool:
        """Return whether a topic has a subscriber. If it has none, the caller can skip building the notification."""
        encoded = topic.encode()
        return any(encoded.startswith(prefix) for prefix in self._subscriptions)

    def publish(self, topic: str, body: Any) -> None:
        """Send a notification to the topic's subscribers. A slow subscriber loses some, as `Hint.gap` reports."""
        sequence = self._sequences[topic] = self._sequences.get(topic, 0) + 1
        if self.wanted(topic):
            self._send(topic, MessageKind.HINT, sequence, msgpack.packb(body))

    def close(self) -> None:
        if self._bookmarks is not None:
            self._bookmarks.cancel()
        while self._sockets:
            self._sockets.pop().close()
        while self._domain_releases:
            self._domain_releases.pop()()

    def _bind(self, endpoint: str) -> str:
        socket = open_socket(zmq.XPUB)
        socket.setsockopt(zmq.XPUB_VERBOSER, 1)
        try:
            bound, release_domain = bind_socket(socket, endpoint, self._keyring)
        except BusError:
            socket.close()
            raise
        if release_domain is not None:
            self._domain_releases.append(release_domain)
        self._sockets.append(LoopSocket(socket, self._on_subscription))
        return bound

    def _send(self, topic: str, kind: MessageKind, sequence: int, body: bytes) -> None:
        for socket in self._sockets:
            socket.send((topic.encode(), frames.pack(kind, topic, self.epoch, sequence, self.sender), body))

    def _acknowledge_subscription(self, prefix: str) -> None:
        """Confirm a new subscription by publishing a message with the reserved sequence number 0."""
        self._send(prefix, MessageKind.BOOKMARK, 0, b"")

    def _publish_bookmarks(self) -> None:
        for topic, sequence in self._sequences.items():
            if self.wanted(topic):
                self._send(topic, MessageKind.BOOKMARK, sequence, b"")
        self._bookmarks = None
        self._schedule_bookmarks()

    def _schedule_bookmarks(self) -> None:
        if self._subscriptions and self._bookmarks is None:
            self._bookmarks = asyncio.get_running_loop().call_later(BOOKMARK_EVERY_S, self._publish_bookmarks)

    def _on_subscription(self, message: list[bytes]) -> None:
        on, prefix = message[0][:1], message[0][1:]
        count = self._subscriptions.get(prefix, 0) + (1 if on == b"\x01" else -1)
        if on == b"\x01":
            self._acknowledge_subscription(prefix.decode(errors="replace"))
        if count > 0:
            self._subscriptions[prefix] = count
            self._schedule_bookmarks()
        else:
            self._subscriptions.pop(prefix, None)


class Subscriber:
    """An async iterator over the notifications that the given publishers send for the given topic prefixes."""

    def __init__(self, endpoints: Sequence[str], topics: Sequence[str], *, keyring: Keyring | None = None):
        self.violations = 0
        self._hints: deque[Hint] = deque()
        self._seen: dict[tuple[str, str], tuple[int, int]] = {}
        self._wake: asyncio.Future[None] | None = None
        self._publishers = len(endpoints)
        self._registered_by: set[str] = set()  # publishers that have registered this subscriber
        self._all_registered = asyncio.Event()
        socket = open_socket(zmq.SUB)
        for topic in topics:
            socket.subscribe(topic)
        self._socket = LoopSocket(socket, self._on_frames)
        try:
            for endpoint in endpoints:
                socket.connect(prepare_connect(socket, endpoint, keyring))
        except BusError:
            self._socket.close()
            raise

    async def joined(self, timeout_s: float) -> bool:
        """Wait until every publisher has registered this subscriber. Return False on timeout."""
        try:
            async with asyncio.timeout(timeout_s):
                await self._all_registered.wait()
        except TimeoutError:
            return False
        return True

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Hint:
        while not self._hints:
            if self._socket.closed:
                raise StopAsyncIteration
            self._wake = asyncio.get_running_loop().create_future()
            await self._wake
        return self._hints.popleft()

    def close(self) -> None:
        self._socket.close()
        self._wake_reader()

    def _on_frames(self, message: list[bytes]) -> None:
        try:
            hint = self._decode_hint(message)
        except ProtocolViolation, ValueError, msgpack.UnpackException:
            self.violations += 1
            return
        if hint.body is None and not hint.gap:
            return
        self._hints.append(hint)
        if len(self._hints) > MAX_UNREAD_HINTS:
            self._hints.popleft()
            self._hints[0] = replace(self._hints[0], gap=True)
        self._wake_reader()

    def _decode_hint(self, message: list[bytes]) -> Hint:
        if len(message) != 3:
            raise ProtocolViolation(f"expected 3 frames in a notification, got {len(message)}")
        kind, topic, epoch, sequence, sender = frames.unpack(message[1])
        if kind not in (MessageKind.HINT, MessageKind.BOOKMARK):
            raise ProtocolViolation(f"a subscriber cannot receive messages of kind {kind!r}")
        if not (isinstance(epoch, int) and isinstance(sequence, int) and isinstance(sender, str)):
            raise ProtocolViolation("a notification's epoch and sequence must be integers, and its sender a string")
        # Decode before the sequence number is recorded, so that a malformed notification leaves a gap.
        body = msgpack.unpackb(message[2]) if kind == MessageKind.HINT else None
        self._registered_by.add(sender)
        if len(self._registered_by) >= self._publishers:
            self._all_registered.set()
        if kind == MessageKind.BOOKMARK and sequence == 0:
            return Hint(topic, sender, epoch, sequence, None, gap=False)
        gap = self._detect_sequence_gap((sender, topic), epoch, sequence, bookmark=kind == MessageKind.BOOKMARK)
        return Hint(topic, sender, epoch, sequence, body, gap)

    def _detect_sequence_gap(self, source: tuple[str, str], epoch: int, sequence: int, *, bookmark: bool) -> bool:
        before = self._seen.get(source)
        self._seen[source] = (epoch, sequence)
        if before is None:
            return False
        expected = before[1] if bookmark else before[1] + 1
        return before[0] != epoch or sequence > expected

    def _wake_reader(self) -> None:
        if self._wake is not None and not self._wake.done():
            self._wake.set_result(None)
