"""The `Transport` interface, which carries bus messages between processes, and its ZeroMQ implementation.

`Server` and `Client` depend only on the interface, so tests on the simulated network run the real protocol code.
Sending never blocks.
"""

import asyncio
import contextlib
import functools
import operator
import os
import sys
from collections.abc import Callable
from pathlib import Path
from socket import AF_UNIX, SOMAXCONN
from socket import socket as Socket
from typing import Protocol

import zmq

from kubus.bus.address import check_plaintext_allowed, split_server_name, with_server_name
from kubus.bus.errors import BusError
from kubus.bus.keys import BadKeys, Keyring
from kubus.bus.zeromq.socket import AuthenticatedLoopSocket, Frames, LoopSocket, open_socket

RECONNECT_MS = 10  # initial reconnect delay; doubles each time
RECONNECT_MAX_MS = 200
HANDSHAKE_TIMEOUT_MS = 5_000  # time for a remote peer to authenticate before it is disconnected
HEARTBEAT_MS = 1_000  # heartbeat interval for remote peers
HEARTBEAT_TIMEOUT_MS = 4_000  # closes a silent connection; longer than the pause of 3 s that streams survive
HANDSHAKE_RETRY_DELAY_S = 1.0  # delay before retrying a rejected handshake; the key may be trusted by then
CONNECT_TIMEOUT_MS = 2_000  # TCP connect timeout, after which the connection is retried
KEY_REJECTED = "the server does not trust this actor's key"
HANDSHAKE_FAILURE_REASONS: dict[int, str] = {
    zmq.EVENT_HANDSHAKE_FAILED_AUTH: KEY_REJECTED,
    zmq.EVENT_HANDSHAKE_FAILED_PROTOCOL: "the server has an unexpected key or does not use encryption",
    zmq.EVENT_HANDSHAKE_FAILED_NO_DETAIL: "the server did not finish the handshake",
}
UNTRUSTED_SENDER = "nobody"  # replaces the name of a peer whose key was revoked, so that all its requests are rejected
HANDSHAKE_REJECTION_EVENTS = functools.reduce(operator.or_, HANDSHAKE_FAILURE_REASONS)
MONITORED_EVENTS = zmq.EVENT_HANDSHAKE_SUCCEEDED | zmq.EVENT_DISCONNECTED | HANDSHAKE_REJECTION_EVENTS

OnFrames = Callable[..., None]  # (frames), or (frames, peer name) on an encrypted socket
OnChange = Callable[[], None]

_prebound_sockets: dict[str, int] = {}  # file descriptors of listening sockets, by endpoint


class CannotSend(BusError):
    """The peer is not connected, or its queue is full."""

    code = "unavailable"


class QueueFull(CannotSend):
    """The peer is connected, but its queue is full."""


class EndpointTaken(BusError):
    """The endpoint is already in use, or this process is not allowed to bind it."""

    code = "endpoint_taken"


class Port(Protocol):
    """A listening or connecting socket of a `Transport`."""

    @property
    def closed(self) -> bool: ...

    @property
    def handshake_error(self) -> str:
        """The reason why the handshake with the peer failed, or an empty string."""

    def send(self, frames: Frames) -> None:
        """Queue a message. Raises CannotSend if the peer is not connected or its queue is full."""

    def deliver_received_messages(self) -> None:
        """Deliver all received messages synchronously."""

    def close(self) -> None: ...


class Transport(Protocol):
    def listen(self, endpoint: str, on_frames: OnFrames) -> tuple[Port, str]:
        """Bind an endpoint and return the port and the bound endpoint. Raises EndpointTaken, BadAddress or BadKeys.

        The first frame of each sent or received message is the peer's identity.
        """

    def connect(self, endpoint: str, on_frames: OnFrames, on_up: OnChange, on_down: OnChange) -> Port:
        """Connect to an endpoint and reconnect after every disconnect. Raises BadAddress or BadKeys.

        Messages that are still queued when `on_down` is called are discarded.
        """


class _ZmqPort:
    _socket: LoopSocket
    handshake_error = ""

    @property
    def closed(self) -> bool:
        return self._socket.closed

    def send(self, frames: Frames) -> None:
        try:
            self._socket.send(frames)
        except zmq.Again as error:
            raise QueueFull("cannot send the message: the queue is full") from error
        except zmq.ZMQError as error:
            raise CannotSend(f"cannot send the message: {error}") from error

    def deliver_received_messages(self) -> None:
        self._socket.deliver_received_messages()


class _ListeningPort(_ZmqPort):
    """A bound ZeroMQ socket. `on_close` is called once, when the port is closed."""

    def __init__(self, socket: LoopSocket, on_close: OnChange = lambda: None):
        self._socket = socket
        self._on_close = on_close

    def close(self) -> None:
        if not self.closed:
            self._socket.close()
            self._on_close()


class _ConnectingPort(_ZmqPort):
    """A client socket that reports connects and disconnects through a monitor, because libzmq reconnects silently.

    The socket is replaced when its connection ends. libzmq would keep the queue, and send requests that failed long ago
    to the next server at the endpoint. ZMQ_IMMEDIATE is no alternative, because it also discards unread replies.

    After a rejected handshake, libzmq either stops reconnecting or keeps using stale keys. If no connection follows
    soon, the socket is replaced by one with the current keys, and events from the old socket are discarded.

    A socket keeps the server key that it was created with. It is also replaced when that key is no longer trusted, so
    that a long-running client does not use a server whose key was revoked or replaced.
    """

    def __init__(self, endpoint: str, keyring: Keyring | None, on_frames: OnFrames, on_up: OnChange, on_down: OnChange):
        self._endpoint = endpoint
        self._server_name = split_server_name(endpoint)[1]
        self._keyring = keyring
        self._on_frames = on_frames
        self._on_up = on_up
        self._on_down = on_down
        self._retry: asyncio.TimerHandle | None = None
        self._is_up = False
        self._connect()

    def send(self, frames: Frames) -> None:
        if not self._is_up or self._drop_if_untrusted():
            raise CannotSend(self.handshake_error or "the peer disconnected")
        super().send(frames)

    def close(self) -> None:
        self._cancel_retry()
        self._disconnect()

    def _connect(self) -> None:
        """Create the socket and start connecting. Raises BadAddress or BadKeys."""
        raw = open_socket(zmq.DEALER)
        raw.setsockopt(zmq.RECONNECT_IVL, RECONNECT_MS)
        raw.setsockopt(zmq.RECONNECT_IVL_MAX, RECONNECT_MAX_MS)
        try:
            name = self._server_name
            self._server_key = self._keyring.public_of(name) if self._keyring is not None and name else b""
            address = prepare_connect(raw, self._endpoint, self._keyring)
            monitor = raw.get_monitor_socket(MONITORED_EVENTS)
            # A blocking client reads no events between its calls. A full queue would block libzmq's only I/O thread.
            monitor.rcvhwm = 0
        except BusError, zmq.ZMQError:
            raw.close()
            raise
        self._raw = raw
        self._socket = LoopSocket(raw, self._on_trusted_frames if self._server_key else self._on_frames)
        self._monitor = LoopSocket(monitor, self._on_monitor_event)
        raw.connect(address)
        self._address = address

    def _replace_socket(self, delay_s: float) -> None:
        """Discard the socket and its queue, and connect again after a delay."""
        self._raw.linger = 0
        # Closing alone is left to libzmq's reaper thread. If that is late, the socket reconnects and sends its queue.
        with contextlib.suppress(zmq.ZMQError):  # libzmq has already given the endpoint up
            self._raw.disconnect(self._address)
        self._disconnect()
        self._cancel_retry()
        self._retry_later(delay_s)

    def _disconnect(self) -> None:
        self._is_up = False
        if not self._socket.closed:
            self._raw.disable_monitor()
            self._monitor.close()
            self._socket.close()

    def _on_trusted_frames(self, message: list[bytes]) -> None:
        if not self._drop_if_untrusted():
            self._on_frames(message)

    def _drop_if_untrusted(self) -> bool:
        """Disconnect if the server's key was revoked or replaced, and return whether it was."""
        if not self._server_key or self._keyring is None:
            return False
        if self._keyring.name_of(self._server_key) == self._server_name:
            return False
        self.handshake_error = HANDSHAKE_FAILURE_REASONS[zmq.EVENT_HANDSHAKE_FAILED_PROTOCOL]
        self._replace_socket(HANDSHAKE_RETRY_DELAY_S)
        asyncio.get_running_loop().call_soon(self._on_down)  # it runs reply callbacks, which a sender does not expect
        return True

    def _on_monitor_event(self, message: list[bytes]) -> None:
        event = int.from_bytes(message[0][:2], sys.byteorder)  # pyzmq's parser would import its asyncio layer
        if event == zmq.EVENT_HANDSHAKE_SUCCEEDED:
            if self._drop_if_untrusted():
                return
            self.handshake_error = ""
            self._cancel_retry()
            self._is_up = True
            self._on_up()
        elif event == zmq.EVENT_DISCONNECTED and self._is_up:  # the event also follows a failed handshake
            self._on_down()  # reads the replies that preceded the disconnect
            if not self.closed:
                self._replace_socket(RECONNECT_MS / 1000)
        elif event in HANDSHAKE_FAILURE_REASONS:
            self.handshake_error = HANDSHAKE_FAILURE_REASONS[event]
            if self._retry is None:
                self._retry_later(HANDSHAKE_RETRY_DELAY_S)

    def _retry_later(self, delay_s: float) -> None:
        self._retry = asyncio.get_running_loop().call_later(delay_s, self._reconnect)

    def _cancel_retry(self) -> None:
        if self._retry is not None:
            self._retry.cancel()
            self._retry = None

    def _reconnect(self) -> None:
        self._retry = None
        self._disconnect()
        try:
            self._connect()
        except BadKeys as error:  # the server's key was revoked, but may be trusted again later
            self.handshake_error = error.message
            self._retry_later(HANDSHAKE_RETRY_DELAY_S)
        except zmq.ZMQError as error:  # the process is out of file descriptors
            self.handshake_error = f"cannot create a socket: {error}"
            self._retry_later(RECONNECT_MAX_MS / 1000)


class ZmqTransport:
    """The ZeroMQ transport. With a keyring, TCP connections are encrypted and mutually authenticated."""

    def __init__(self, keyring: Keyring | None = None):
        self._keyring = keyring

    def listen(self, endpoint: str, on_frames: OnFrames) -> tuple[Port, str]:
        socket = open_socket(zmq.ROUTER)
        socket.setsockopt(zmq.ROUTER_MANDATORY, 1)
        try:
            bound, release_domain = bind_socket(socket, endpoint, self._keyring)
        except BusError:
            socket.close()
            raise
        if release_domain is not None:
            assert self._keyring is not None
            return _ListeningPort(
                AuthenticatedLoopSocket(socket, _with_peer_key_check(self._keyring, on_frames)), release_domain
            ), bound
        socket.setsockopt(zmq.ROUTER_HANDOVER, 1)
        return _ListeningPort(LoopSocket(socket, on_frames)), bound

    def connect(self, endpoint: str, on_frames: OnFrames, on_up: OnChange, on_down: OnChange) -> Port:
        return _ConnectingPort(endpoint, self._keyring, on_frames, on_up, on_down)


def prebind_socket(endpoint: str, mode: int) -> None:
    """Create a Unix socket for later use, before this process drops the privileges to do so. Raises OSError."""
    path = Path(endpoint.removeprefix("ipc://"))
    path.unlink(missing_ok=True)
    with Socket(AF_UNIX) as listener:
        umask = os.umask(0o777 & ~mode)
        try:
            listener.bind(os.fspath(path))
        finally:
            os.umask(umask)
        listener.listen(SOMAXCONN)
        listener.setblocking(False)
        _prebound_sockets[endpoint] = listener.detach()


def bind_socket(socket: zmq.Socket, endpoint: str, keyring: Keyring | None) -> tuple[str, OnChange | None]:
    """Bind a socket. With a keyring, a TCP socket is encrypted. Raises EndpointTaken, BadAddress or BadKeys.

    Returns the bound endpoint and, for an encrypted socket, a cleanup function to call after closing it.
    """
    address, _ = split_server_name(endpoint)
    release_domain: OnChange | None = None
    if keyring is not None and address.startswith("tcp://"):
        release_domain = _enable_curve_server(socket, keyring)
        _set_network_options(socket, address)
    else:
        check_plaintext_allowed(address)
    if address in _prebound_sockets:
        socket.setsockopt(zmq.USE_FD, _prebound_sockets.pop(address))
    try:
        socket.bind(address)
    except zmq.ZMQError as error:
        if release_domain is not None:
            release_domain()
        raise EndpointTaken(f"cannot bind {endpoint}: {error}") from error
    bound = socket.getsockopt_string(zmq.LAST_ENDPOINT) or address
    return (
        with_server_name(bound, keyring.name) if release_domain is not None and keyring is not None else bound
    ), release_domain


def prepare_connect(socket: zmq.Socket, endpoint: str, keyring: Keyring | None) -> str:
    """Configure a socket for an endpoint and return the address to connect to. Raises BadAddress or BadKeys."""
    address, name = split_server_name(endpoint)
    if keyring is None or not name:
        check_plaintext_allowed(address)
        return address
    secret = keyring.secret()
    socket.curve_serverkey = keyring.public_of(name)
    socket.curve_publickey, socket.curve_secretkey = zmq.curve_public(secret), secret
    _set_network_options(socket, address)
    return address


def _with_peer_key_check(keyring: Keyring, on_frames: OnFrames) -> OnFrames:
    """Wrap `on_frames` to check the peer's key on every message, since it can be revoked or replaced at any time."""

    def on_checked_frames(message: list[bytes], key: str) -> None:
        on_frames(message, keyring.name_of(key.encode()) or UNTRUSTED_SENDER)

    return on_checked_frames


def _enable_curve_server(socket: zmq.Socket, keyring: Keyring) -> OnChange:
    from kubus.bus.zeromq.authentication import authenticator  # a short client program never listens

    secret = keyring.secret()
    service = authenticator()
    domain = service.register_keyring(keyring)
    socket.curve_server = True
    socket.curve_secretkey = secret
    socket.zap_domain = domain
    socket.setsockopt(zmq.ZAP_ENFORCE_DOMAIN, 1)  # reject all peers if the ZAP handler is unavailable
    socket.setsockopt(zmq.HANDSHAKE_IVL, HANDSHAKE_TIMEOUT_MS)
    return functools.partial(service.release_domain, domain)


def _set_network_options(socket: zmq.Socket, address: str) -> None:
    """Enable heartbeats and timeouts, so that a peer that loses power is detected within seconds."""
    socket.setsockopt(zmq.HEARTBEAT_IVL, HEARTBEAT_MS)
    socket.setsockopt(zmq.HEARTBEAT_TIMEOUT, HEARTBEAT_TIMEOUT_MS)
    socket.setsockopt(zmq.CONNECT_TIMEOUT, CONNECT_TIMEOUT_MS)
    socket.setsockopt(zmq.IPV6, "[" in address)


ZMQ = ZmqTransport()
