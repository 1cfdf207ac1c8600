"""A simulated network that connects real servers and clients and injects faults.

Event loop timers deliver the frames, so a run under virtual time is determined by its seed. As with ZeroMQ, frames on
an intact connection arrive in order and exactly once. A partition drops the frames in transit and breaks the
connection. A stall delays frames without notifying either end.
"""

import asyncio
import contextvars
import hashlib
import itertools
import random
from collections import Counter, deque
from collections.abc import Callable, Iterable

from kubus.backoff import backoff_delay_s
from kubus.bus.transport import RECONNECT_MAX_MS, RECONNECT_MS, CannotSend, EndpointTaken, OnChange, OnFrames, Port
from kubus.bus.zeromq.socket import Frames

IDENTITY_PREFIX = b"peer-"
CONNECT_DELAY_S = 0.001  # time to establish a connection


class SimulatedNetwork:
    """A simulated network of hosts. Each message's latency is drawn from the range `delay_s`."""

    def __init__(self, seed: int, *, delay_s: tuple[float, float] = (0.0001, 0.002)):
        self.random = random.Random(seed)
        self.delay_s = delay_s
        self.extra_delays: list[Callable[[str, str], float]] = []  # of a message, given its client's and server's host
        # By endpoint. An interceptor receives each message in both directions, and the function that delivers it.
        self.interceptors: dict[str, Callable[[list[bytes], Callable[[list[bytes]], None]], None]] = {}
        self.delivered = 0
        self.lost = 0
        self.trace = hashlib.sha256()  # of all deliveries
        self._listeners: dict[str, _SimulatedServerPort] = {}
        self._links: dict[_SimulatedConnection, None] = {}  # ordered by creation; a set's order would vary between runs
        self._cut: Counter[tuple[str, str]] = Counter()  # partitions can overlap
        self._stalled: set[str] = set()
        self._identities = itertools.count(1)

    def transport(self, host: str) -> SimulatedTransport:
        """Return the transport through which the servers and clients of one simulated host communicate."""
        return SimulatedTransport(self, host)

    def has_listener(self, endpoint: str) -> bool:
        return endpoint in self._listeners

    def partition(self, one: str, other: str) -> None:
        """Partition two hosts: break their connections and prevent new ones."""
        self._cut += Counter([(one, other), (other, one)])
        self._break_links(link for link in list(self._links) if (link.client_host, link.server_host) in self._cut)

    def rejoin(self, one: str, other: str) -> None:
        """Undo one call of `partition`."""
        self._cut -= Counter([(one, other), (other, one)])

    def heal(self) -> None:
        """Undo all partitions and stalls."""
        self._cut.clear()
        self._stalled.clear()
        for link in list(self._links):
            link.flush()

    def stall(self, host: str) -> None:
        """Pause a host as SIGSTOP would. Frames to it are delayed, and its peers are not notified."""
        self._stalled.add(host)

    def is_stalled(self, host: str) -> bool:
        return host in self._stalled

    def can_connect(self, client_host: str, server_host: str) -> bool:
        return (client_host, server_host) not in self._cut

    def _break_links(self, links: Iterable[_SimulatedConnection]) -> None:
        for link in links:
            link.sever()


class _Owner:
    """The event loop and context of the process that opened a port. The port's callbacks run there."""

    def __init__(self) -> None:
        self.loop, self._context = asyncio.get_running_loop(), contextvars.copy_context()

    def call_at(self, due_s: float, callback: Callable[[], None]) -> asyncio.TimerHandle:
        return self.loop.call_at(due_s, callback, context=self._context)

    def call_soon(self, callback: Callable[[], None]) -> None:
        self.loop.call_soon(callback, context=self._context)


class SimulatedTransport:
    def __init__(self, network: SimulatedNetwork, host: str):
        self._network = network
        self._host = host
        self._ports: list[Port] = []

    def close(self) -> None:
        """Close all ports, as the kernel does when a process exits."""
        while self._ports:
            self._ports.pop().close()

    def listen(self, endpoint: str, on_frames: OnFrames) -> tuple[Port, str]:
        if endpoint in self._network._listeners:
            raise EndpointTaken(f"cannot bind {endpoint}: address already in use")
        listener = _SimulatedServerPort(self._network, self._host, endpoint, on_frames)
        self._network._listeners[endpoint] = listener
        self._ports.append(listener)
        return listener, endpoint

    def connect(self, endpoint: str, on_frames: OnFrames, on_up: OnChange, on_down: OnChange) -> Port:
        self._ports.append(_SimulatedClientPort(self._network, self._host, endpoint, on_frames, on_up, on_down))
        return self._ports[-1]


class _SimulatedServerPort:
    def __init__(self, network: SimulatedNetwork, host: str, endpoint: str, on_frames: OnFrames):
        self._network = network
        self.host = host
        self.endpoint = endpoint
        self.on_frames = on_frames
        self.owner = _Owner()
        self.links: dict[bytes, _SimulatedConnection] = {}
        self.closed = False
        self.handshake_error = ""

    def send(self, frames: Frames) -> None:
        link = self.links.get(frames[0])
        if link is None:
            raise CannotSend("no such peer")
        link.to_client.put(list(frames[1:]))

    def deliver_received_messages(self) -> None:
        """Do nothing, because a simulated port has no queue of received messages to process."""

    def close(self) -> None:
        if not self.closed:
            self.closed = True
            del self._network._listeners[self.endpoint]
            self._network._break_links(list(self.links.values()))


class _SimulatedClientPort:
    def __init__(
        self,
        network: SimulatedNetwork,
        host: str,
        endpoint: str,
        on_frames: OnFrames,
        on_up: OnChange,
        on_down: OnChange,
    ):
        self._network = network
        self._host = host
        self.endpoint = endpoint
        self.on_frames = on_frames
        self.owner = _Owner()
        self._on_up = on_up
        self._on_down = on_down
        self._link: _SimulatedConnection | None = None
        self.closed = False
        self.handshake_error = ""
        self._timer = asyncio.get_running_loop().call_later(CONNECT_DELAY_S, self._dial)

    def send(self, frames: Frames) -> None:
        if self._link is None:
            raise CannotSend("not connected")
        self._link.to_server.put([self._link.identity, *frames])

    def deliver_received_messages(self) -> None:
        """Do nothing, because a simulated port has no queue of received messages to process."""

    def close(self) -> None:
        self.closed = True
        self._timer.cancel()
        if self._link is not None:
            self._link.sever(notify_client=False)
            self._link = None

    def on_link_lost(self) -> None:
        self._link = None
        self.owner.call_soon(self._report_disconnect)

    def _report_disconnect(self) -> None:
        if not self.closed:
            self._timer = asyncio.get_running_loop().call_later(RECONNECT_MS / 1000, self._dial)
            self._on_down()

    def _dial(self, attempt: int = 1) -> None:
        listener = self._network._listeners.get(self.endpoint)
        if listener is None or not self._network.can_connect(self._host, listener.host):
            delay_s = backoff_delay_s(attempt + 1, RECONNECT_MS / 1000, RECONNECT_MAX_MS / 1000)
            self._timer = asyncio.get_running_loop().call_later(delay_s, self._dial, attempt + 1)
            return
        self._link = _SimulatedConnection(self._network, self, self._host, listener)
        self._on_up()


class _SimulatedConnection:
    """A simulated connection with one ordered pipe in each direction."""

    def __init__(
        self, network: SimulatedNetwork, dialer: _SimulatedClientPort, client_host: str, listener: _SimulatedServerPort
    ):
        self._network = network
        self._dialer = dialer
        self._listener = listener
        self.client_host = client_host
        self.endpoint = listener.endpoint
        self.server_host = listener.host
        self.identity = IDENTITY_PREFIX + b"%d" % next(network._identities)
        self.to_server = _FrameQueue(network, self, listener.host, listener.on_frames, listener.owner)
        self.to_client = _FrameQueue(network, self, client_host, dialer.on_frames, dialer.owner)
        listener.links[self.identity] = self
        network._links[self] = None

    def flush(self) -> None:
        self.to_server.flush()
        self.to_client.flush()

    def sever(self, *, notify_client: bool = True) -> None:
        """Break the connection and drop the frames in transit."""
        self._network._links.pop(self, None)
        self._listener.links.pop(self.identity, None)
        self.to_server.drop()
        self.to_client.drop()
        if notify_client:
            self._dialer.on_link_lost()


class _FrameQueue:
    """The frames in transit in one direction. Each has a random latency, but their order is preserved."""

    def __init__(
        self, network: SimulatedNetwork, link: _SimulatedConnection, to_host: str, on_frames: OnFrames, receiver: _Owner
    ):
        self._link, self._receiver = link, receiver
        self._network = network
        self._host = to_host
        self._on_frames = on_frames
        self._in_transit: deque[list[bytes]] = deque()
        self._free_at = 0.0
        self._dropped = False

    def put(self, frames: list[bytes]) -> None:
        delay_s = self._network.random.uniform(*self._network.delay_s)
        for extra_delay_s in self._network.extra_delays:
            delay_s += extra_delay_s(self._link.client_host, self._link.server_host)
        self._free_at = max(self._free_at, self._receiver.loop.time() + delay_s)
        self._in_transit.append(frames)
        self._receiver.call_at(self._free_at, self._deliver_next)

    def flush(self) -> None:
        for _ in range(len(self._in_transit)):
            self._receiver.call_soon(self._deliver_next)

    def drop(self) -> None:
        self._dropped = True
        self._network.lost += len(self._in_transit)
        self._in_transit.clear()

    def _deliver_next(self) -> None:
        if self._dropped or not self._in_transit or self._network.is_stalled(self._host):
            return
        self._network.delivered += 1
        frames = self._in_transit.popleft()
        header = frames[1] if frames[0].startswith(IDENTITY_PREFIX) else frames[0]
        self._network.trace.update(b"%d %b %b" % (self._receiver.loop.time() * 1e9, self._host.encode(), header))
        if (intercept := self._network.interceptors.get(self._link.endpoint)) is not None:
            intercept(frames, self._deliver_if_connected)
        else:
            self._on_frames(frames)

    def _deliver_if_connected(self, frames: list[bytes]) -> None:
        if not self._dropped:
            self._on_frames(frames)
