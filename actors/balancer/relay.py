"""A bidirectional TCP relay with backpressure.

A half-close is forwarded to the other side. The relay ends when both sides have closed or either is lost. The client's
side is also closed LINGER_S after the server's, because a client that never closes would keep the relay open forever.
A client that has only paused, as `kubectl exec` does for a pager, gets more time; the balancer limits their number.
"""

import asyncio
import socket
from collections.abc import Callable
from typing import cast

from kubus.runtime.linux import sockets

# Reading from a client pauses at this amount until its server is connected.
MAX_BUFFERED_BYTES_BEFORE_CONNECT = 256 * 1024
LINGER_S = 30.0  # for a client to read the rest of the response and close, after the server has closed
KEEPALIVE_IDLE_S = 30  # idle time before the kernel sends keepalive probes
KEEPALIVE_PROBES = 3


class RelayConnection(asyncio.Protocol):
    """The client's end of a relay, or the server's.

    `on_made` is called when the side is connected, `on_active` when its peer first sends data, and `on_ended` when its
    peer has finished sending.
    """

    def __init__(self, on_lost: Callable[[], None]):
        self.on_made: Callable[[], None] | None = None
        self.on_active: Callable[[], None] | None = None
        self.on_ended: Callable[[], None] | None = None
        self._linger: asyncio.TimerHandle | None = None
        self._has_received = False  # since the linger timer last started
        self.other: RelayConnection | None = None
        self.transport: asyncio.Transport | None = None
        self._on_lost = on_lost
        self._early: list[bytes] = []
        self._early_bytes = 0
        self.local_address: tuple[str, int] = ("", 0)
        self.has_ended = False  # the peer has sent EOF

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)
        self.local_address = transport.get_extra_info("sockname")[:2]
        _set_socket_options(transport.get_extra_info("socket"))
        if self.on_made is not None:
            self.on_made()

    def start_relaying_to(self, other: RelayConnection) -> None:
        """Start copying data in both directions between a client's connection and an API server's connection."""
        self.other, other.other = other, self
        for side in (self, other):
            side._flush_early_data()

    def data_received(self, data: bytes) -> None:
        self._has_received = True
        if self.on_active is not None:
            on_active, self.on_active = self.on_active, None
            on_active()
        if self.other is not None and self.other.transport is not None:
            self.other.transport.write(data)
            return
        self._early.append(data)
        self._early_bytes += len(data)
        if self._early_bytes > MAX_BUFFERED_BYTES_BEFORE_CONNECT and self.transport is not None:
            self.transport.pause_reading()

    def eof_received(self) -> bool:
        """Forward the EOF to the other connection, and keep this one open for the data that is still to be relayed."""
        self.has_ended = True
        if self.on_ended is not None:
            self.on_ended()
        if self.other is not None:
            self._forward_eof()
        return True

    def pause_writing(self) -> None:
        if self.other is not None and self.other.transport is not None:
            self.other.transport.pause_reading()

    def resume_writing(self) -> None:
        if self.other is not None and self.other.transport is not None:
            self.other.transport.resume_reading()

    def connection_lost(self, exc: Exception | None) -> None:
        self.transport = None
        self.on_made = self.on_active = self.on_ended = None
        if self._linger is not None:
            self._linger.cancel()
        if self.other is not None:
            self.other.close()
        self._on_lost()

    def close(self) -> None:
        """Flush buffered data and close the connection."""
        if self.transport is not None:
            self.transport.close()

    def start_linger_timer(self) -> None:
        """Start a timer that aborts this connection once it has been idle for LINGER_S seconds."""
        if self._linger is None:
            self._has_received = False
            self._linger = asyncio.get_running_loop().call_later(LINGER_S, self._on_linger_timeout)

    def _on_linger_timeout(self) -> None:
        """A client that still sends pings would get a reset, which discards the data that it has not read."""
        transport, self._linger = self.transport, None
        assert transport is not None, "the loss of the connection cancels the timer"
        if not transport.is_closing() and (
            self._has_received
            or transport.get_write_buffer_size()
            or sockets.undelivered_bytes(transport.get_extra_info("socket"))
        ):
            self.start_linger_timer()
        else:
            self.abort()

    def abort(self) -> None:
        """Close the connection immediately with a reset."""
        if self.transport is not None:
            self.transport.abort()

    def _forward_eof(self) -> None:
        other = self.other
        if other is None or other.transport is None or other.transport.is_closing():
            return
        if other.has_ended:
            other.close()
            self.close()
        elif other.transport.can_write_eof():
            other.transport.write_eof()
        else:
            other.close()

    def _flush_early_data(self) -> None:
        assert self.other is not None, "both sides of the relay must be joined first"
        if self.other.transport is None:
            self.close()  # the other side has already disconnected
            return
        if self._early:
            self.other.transport.write(b"".join(self._early))
            self._early = []
        if self.transport is not None and self._early_bytes > MAX_BUFFERED_BYTES_BEFORE_CONNECT:
            self.transport.resume_reading()
        if self.has_ended:
            self._forward_eof()


def _set_socket_options(raw: socket.socket) -> None:
    raw.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    sockets.enable_keepalive(raw, KEEPALIVE_IDLE_S, KEEPALIVE_IDLE_S, KEEPALIVE_PROBES)
