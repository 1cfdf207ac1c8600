"""Partitions, delays and lost messages between actors, as a layer over any `Transport`.

A fault is applied at the connecting end, which knows the names of both actors and sees the messages of both directions.
Only actors have this layer, so the connections of supervisors and administrators are never affected.

The protocol relies on connections that deliver every message in order, or break. A connection that has dropped a
message therefore delivers no later one in that direction, and is replaced when the fault ends. If only a share of the
messages is lost, each loss breaks its connection at once.
"""

import asyncio
import os
from collections import deque
from collections.abc import Callable, Collection, Mapping
from random import Random
from typing import Annotated, Literal

import msgspec
import zmq

from kubus.bus.address import role_of, socket_file_name, split_server_name
from kubus.bus.errors import BusError
from kubus.bus.record import Record
from kubus.bus.transport import (
    HANDSHAKE_RETRY_DELAY_S,
    HEARTBEAT_TIMEOUT_MS,
    CannotSend,
    OnChange,
    OnFrames,
    Port,
    QueueFull,
    Transport,
)
from kubus.bus.zeromq.socket import MAX_QUEUED_MESSAGES, Frames

MAX_DELAY_S = 3600.0  # no request waits longer
DROPPED = float("inf")  # the delay of a partition

Direction = Literal["to", "from", "both"]


class LinkFault(Record, frozen=True, array_like=True, gc=False):
    """Affects the messages that `actors` send to `peers`, those that they receive from them, or both."""

    actors: tuple[str, ...]
    peers: tuple[str, ...] | None = None  # None means all other actors, including those that are added later
    direction: Direction = "both"
    delay_s: Annotated[float, msgspec.Meta(gt=0, le=MAX_DELAY_S)] | None = None  # None drops the messages
    loss_percent: Annotated[float, msgspec.Meta(gt=0, lt=100)] | None = None  # drops only this share of them

    @property
    def is_partition(self) -> bool:
        return self.delay_s is None and self.loss_percent is None

    def affects(self, sender: str, receiver: str) -> bool:
        is_outgoing = self.direction != "from" and self._separates(sender, receiver)
        is_incoming = self.direction != "to" and self._separates(receiver, sender)
        return sender != receiver and (is_outgoing or is_incoming)

    def _separates(self, actor: str, peer: str) -> bool:
        return actor in self.actors and (peer not in self.actors if self.peers is None else peer in self.peers)


class FaultyTransport:
    """The transport of the actor `name`. Its connections to the role `exempt_role` have no faults."""

    def __init__(self, transport: Transport, name: str, exempt_role: str, random: Random | None = None) -> None:
        self.faults: Mapping[str, LinkFault] = {}  # by ID
        self._transport, self._name, self._exempt_role = transport, name, exempt_role
        self._ports: list[_FaultyPort] = []
        self._random = random or Random()

    def listen(self, endpoint: str, on_frames: OnFrames) -> tuple[Port, str]:
        return self._transport.listen(endpoint, on_frames)

    def connect(self, endpoint: str, on_frames: OnFrames, on_up: OnChange, on_down: OnChange) -> Port:
        port = _FaultyPort(self._transport, endpoint, on_frames, on_up, on_down, self._ports.remove, self._random)
        self._ports.append(port)
        if self.faults:
            port.set_faults(*self._faults_of(endpoint, self.faults.values()))
        return port

    def set_faults(self, faults: Mapping[str, LinkFault]) -> None:
        """Replace all faults, also in the open connections. Overlapping delays add up."""
        self.faults = faults
        for port in list(self._ports):
            port.set_faults(*self._faults_of(port.endpoint, faults.values()))

    def count_connections(self) -> dict[str, int]:
        """Return the number of connections that each fault affects."""
        return {
            fault_id: sum(any(self._faults_of(port.endpoint, [fault])) for port in self._ports)
            for fault_id, fault in self.faults.items()
        }

    def _faults_of(self, endpoint: str, faults: Collection[LinkFault]) -> tuple[list[LinkFault], list[LinkFault]]:
        """Return the faults of the outgoing and of the incoming messages."""
        peer = _server_name(endpoint, [name for fault in faults for name in (*fault.actors, *(fault.peers or ()))])
        if role_of(peer) == self._exempt_role:
            return [], []
        return (
            [fault for fault in faults if fault.affects(self._name, peer)],
            [fault for fault in faults if fault.affects(peer, self._name)],
        )


def _delay_s(faults: Collection[LinkFault]) -> float:
    return sum(DROPPED if fault.is_partition else fault.delay_s or 0.0 for fault in faults)


def _server_name(endpoint: str, candidates: Collection[str]) -> str:
    """A socket file abbreviates a long name, which is restored if it is among the candidates."""
    if name := split_server_name(endpoint)[1]:
        return name
    file_name = os.path.basename(endpoint)
    stem, _, socket = file_name.rpartition(".")
    return next((name for name in candidates if socket_file_name(name, socket) == file_name), stem)


class _Lane:
    """One direction of a connection. Messages wait in it only while `delay_s` is positive."""

    def __init__(self, deliver: OnFrames) -> None:
        self.delay_s = 0.0
        self.loss_percents: list[float] = []
        self.has_dropped = False
        self.waiting: deque[tuple[float, Frames]] = deque()  # with the time at which each has entered
        self._deliver = deliver
        self._timer: asyncio.TimerHandle | None = None

    def put(self, frames: Frames) -> None:
        self.waiting.append((asyncio.get_running_loop().time(), frames))
        if self._timer is None:
            self.deliver_due()

    def deliver_due(self) -> None:
        loop = asyncio.get_running_loop()
        self._cancel_timer()
        if self.delay_s == DROPPED and self.waiting:
            self.has_dropped = True
            self.waiting.clear()
        while self.waiting and self.waiting[0][0] + self.delay_s <= loop.time():
            self._deliver(self.waiting.popleft()[1])
        if self.waiting and self._timer is None:
            self._timer = loop.call_at(self.waiting[0][0] + self.delay_s, self._on_timer)

    def clear(self) -> None:
        self._cancel_timer()
        self.waiting.clear()
        self.has_dropped = False

    def _on_timer(self) -> None:
        self._deliver(self.waiting.popleft()[1])  # a timer can fire slightly before the clock shows its time
        self.deliver_due()

    def _cancel_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None


class _FaultyPort:
    """A connecting port with a lane for each direction.

    As in a network, a partition is silent at first. If it affects both directions, the connection breaks when the
    heartbeats would time out, and no new one succeeds. With only one direction, the other keeps working.
    """

    def __init__(
        self,
        transport: Transport,
        endpoint: str,
        on_frames: OnFrames,
        on_up: OnChange,
        on_down: OnChange,
        on_close: Callable[[_FaultyPort], None],
        random: Random,
    ) -> None:
        self.endpoint, self.closed = endpoint, False
        self._transport, self._random = transport, random
        self._breaking: asyncio.Handle | None = None  # from the loss of a message until the connection breaks
        self._on_frames, self._on_up, self._on_down, self._on_close = on_frames, on_up, on_down, on_close
        self._outgoing, self._incoming = _Lane(self._send_delayed), _Lane(on_frames)
        self._timer: asyncio.TimerHandle | None = None  # breaks the connection, or retries to open one
        self._port: Port | None = self._open()  # None while it is broken

    @property
    def handshake_error(self) -> str:
        return "cut off by an injected partition" if self._port is None else self._port.handshake_error

    def send(self, frames: Frames) -> None:
        if self._port is None:
            raise CannotSend(self.handshake_error)
        if (self._outgoing.loss_percents or self._breaking) and self._loses(self._outgoing):
            return
        if not self._outgoing.delay_s:
            self._port.send(frames)
        elif len(self._outgoing.waiting) < MAX_QUEUED_MESSAGES:
            self._outgoing.put(frames)
        else:
            raise QueueFull("cannot send the message: the queue is full")

    def deliver_received_messages(self) -> None:
        if self._port is not None:
            self._port.deliver_received_messages()

    def close(self) -> None:
        if not self.closed:
            self.closed = True
            self._discard_port()
            self._on_close(self)

    def set_faults(self, outgoing: Collection[LinkFault], incoming: Collection[LinkFault]) -> None:
        for lane, faults in (self._outgoing, outgoing), (self._incoming, incoming):
            lane.loss_percents = [fault.loss_percent for fault in faults if fault.loss_percent]
        self._set_delays(_delay_s(outgoing), _delay_s(incoming))

    def _loses(self, lane: _Lane) -> bool:
        """Draw whether a message is lost. The connection breaks in a callback, because its sender is not reentrant."""
        if not self._breaking and any(100 * self._random.random() < percent for percent in lane.loss_percents):
            self._breaking = asyncio.get_running_loop().call_soon(self._reset)
        return self._breaking is not None

    def _set_delays(self, outgoing_s: float, incoming_s: float) -> None:
        lanes = self._outgoing, self._incoming
        if self.closed or (outgoing_s, incoming_s) == (self._outgoing.delay_s, self._incoming.delay_s):
            return
        self._cancel_timer()
        self._outgoing.delay_s, self._incoming.delay_s = outgoing_s, incoming_s
        if self._port is None or any(lane.has_dropped and lane.delay_s != DROPPED for lane in lanes):
            self._reset()
        elif self._is_cut:
            self._timer = asyncio.get_running_loop().call_later(HEARTBEAT_TIMEOUT_MS / 1000, self._reset)
        for lane in lanes:  # outgoing first, because the handler of an incoming message may send
            lane.deliver_due()

    @property
    def _is_cut(self) -> bool:
        return self._outgoing.delay_s == self._incoming.delay_s == DROPPED

    def _open(self) -> Port:
        return self._transport.connect(self.endpoint, self._receive, self._on_connected, self._on_disconnected)

    def _receive(self, frames: Frames) -> None:
        if (self._incoming.loss_percents or self._breaking) and self._loses(self._incoming):
            return
        if self._incoming.delay_s:
            self._incoming.put(frames)  # bounded by the pending requests and by the credit of streams
        else:
            self._on_frames(frames)

    def _send_delayed(self, frames: Frames) -> None:
        assert self._port is not None, "the lanes of a broken connection are empty"
        try:
            self._port.send(frames)
        except CannotSend:  # its sender can learn of the loss only from a disconnect
            self._reset()

    def _on_connected(self) -> None:
        if self._is_cut:
            self._discard_port()
        else:
            self._on_up()

    def _on_disconnected(self) -> None:
        self._on_down()
        self._outgoing.clear()
        self._incoming.clear()

    def _reset(self) -> None:
        """Break the connection, and open another one unless both directions are cut."""
        self._discard_port()
        self._on_down()
        if not self._is_cut and not self.closed:
            try:
                self._port = self._open()
            except BusError, zmq.ZMQError:  # the peer's key was revoked, or there is no free file descriptor
                self._timer = asyncio.get_running_loop().call_later(HANDSHAKE_RETRY_DELAY_S, self._reset)

    def _discard_port(self) -> None:
        if self._breaking:
            self._breaking.cancel()
            self._breaking = None
        self._cancel_timer()
        self._outgoing.clear()
        self._incoming.clear()
        port, self._port = self._port, None
        if port is not None:
            port.close()

    def _cancel_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
