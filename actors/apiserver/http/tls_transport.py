"""An asyncio transport for server-side TLS in which OpenSSL reads and writes the socket directly.

The API server uses features that uvloop's TLS transport lacks. This one notices a hangup while reading is paused, tells
whether a client has received all data, and can deliver input after a failed write. Speed is hardly a reason: with
uvloop 0.24, a small GET on 64 busy connections took 117 us of the server's CPU time instead of 113 us, and new
connections, large lists and watch events took the same time. These are medians of alternating runs on a loaded machine.

Writes are sent immediately. Data that the kernel does not accept is buffered, and the protocol is paused above a limit.

A client whose handshake fails or times out is dropped before a protocol is created. A later TLS error looks like a lost
connection. After closing, the transport keeps reading briefly, because closing a socket with unread data would reset
the connection while the client may still be reading the last response.
"""

import asyncio
import os
import socket
import ssl
from collections import deque
from collections.abc import Callable
from typing import Any

from kubus.runtime.linux import sockets

RECEIVE_BYTES = 64 << 10  # read per connection and event loop iteration
RECORD_BYTES = 16 << 10  # maximum TLS record size; more data is likely only after a full record
HANDSHAKE_TIMEOUT_S = 10.0
CLOSE_TIMEOUT_S = 30.0  # timeout for the client to read the remaining data and close its side
HIGH_WATER_BYTES = 64 << 10  # unsent bytes above which the protocol is paused
LOW_WATER_BYTES = 16 << 10  # unsent bytes at which it is resumed

# Shared by all connections, because received data is copied immediately. It fits a whole record, so OpenSSL never holds
# decrypted data that the event loop would not signal.
_RECEIVE_BUFFER = memoryview(bytearray(RECEIVE_BYTES))

WOULD_BLOCK_ERRORS = (ssl.SSLWantReadError, ssl.SSLWantWriteError)


class TlsTransport(asyncio.Transport):
    """A server-side TLS connection. It calls `make_protocol` after the handshake and `on_end` when it closes."""

    __slots__ = (
        "_descriptor",
        "_hangup_poll",
        "_is_closed",
        "_is_closing",
        "_is_paused",
        "_is_waiting",
        "_is_write_paused",
        "_loop",
        "_make_protocol",
        "_on_end",
        "_peer",
        "_protocol",
        "_socket",
        "_timer",
        "_unsent",
        "_unsent_bytes",
        "close_timeout_s",
        "delivers_input_after_write_error",
    )  # fmt: skip

    def __init__(
        self,
        accepted: socket.socket,
        context: ssl.SSLContext,
        make_protocol: Callable[[], asyncio.Protocol],
        on_end: Callable[[asyncio.Transport], None] = lambda transport: None,
    ) -> None:
        """Start the TLS handshake on an accepted socket. Raises OSError if the client has already disconnected."""
        self._loop = asyncio.get_running_loop()
        self._make_protocol = make_protocol
        self._on_end = on_end
        self._protocol: asyncio.Protocol | None = None  # set after the handshake
        self._peer = accepted.getpeername()
        accepted.setblocking(False)
        accepted.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._socket = context.wrap_socket(accepted, server_side=True, do_handshake_on_connect=False)
        self._descriptor = self._socket.fileno()
        self._unsent: deque[memoryview] = deque()
        self._unsent_bytes = 0
        self._is_waiting = False  # for the socket to become writable
        self._is_write_paused = False  # the protocol's pause_writing() was called
        self._is_paused = False  # reading
        self._hangup_poll: int | None = None
        self._is_closing = False
        self._is_closed = False
        self.delivers_input_after_write_error = False  # deliver pending input to the protocol even after a write fails
        self.close_timeout_s = CLOSE_TIMEOUT_S
        self._timer = self._loop.call_later(HANDSHAKE_TIMEOUT_S, self.abort)
        self._loop.add_reader(self._descriptor, self._continue_handshake)

    # The asyncio.Transport interface

    def write(self, data: bytes | bytearray | memoryview) -> None:
        if self._is_closing or not data:
            return
        if self._unsent:
            self._buffer_unsent_data(memoryview(data))
            return
        try:
            if len(data) > RECORD_BYTES:
                self._send_tls_records(memoryview(data))
            elif (sent := self._socket.send(data)) < len(data):  # the client negotiated smaller records
                self._send_tls_records(memoryview(data)[sent:])
        except WOULD_BLOCK_ERRORS:
            self._buffer_unsent_data(memoryview(data))
        except OSError as error:
            self._on_write_error(error)

    def is_closing(self) -> bool:
        return self._is_closing

    def close(self) -> None:
        """Close the connection after sending the buffered data."""
        if not self._is_closing:
            self._is_closing = True
            self._stop_watching_for_hangup()
            self._timer = self._loop.call_later(self.close_timeout_s, self.abort)
            self._loop.remove_reader(self._descriptor)
            if not self._unsent:
                self._shutdown_tls()

    def abort(self) -> None:
        self._force_close(None)

    def has_undelivered_data(self) -> bool:
        return not self._is_closed and bool(self._unsent or sockets.undelivered_bytes(self._socket))

    def pause_reading(self) -> None:
        if not self._is_paused and not self._is_closing:
            self._is_paused = True
            self._loop.remove_reader(self._descriptor)

    def resume_reading(self) -> None:
        if self._is_paused and not self._is_closing:
            self._is_paused = False
            self._stop_watching_for_hangup()
            self._loop.add_reader(self._descriptor, self._on_readable)

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        if name == "peername":
            return self._peer
        return self._socket if name in ("socket", "ssl_object") and not self._is_closed else default

    # Reading

    def watch_for_hangup(self) -> None:
        """Until reading resumes, report EOF as soon as the client closes its side, and discard the unread input.

        The event loop can only wait for readability, which unread input signals too. A nested epoll instance becomes
        readable only for a hangup. Systems other than Linux report EOF after reading resumes.
        """
        if self._hangup_poll is not None or self._is_closing:
            return
        try:
            self._hangup_poll = sockets.watch_hangup(self._descriptor)
        except OSError:  # not Linux, or no descriptor is left; EOF is reported after reading resumes
            return
        self._loop.add_reader(self._hangup_poll, self._on_eof)

    def _stop_watching_for_hangup(self) -> None:
        if self._hangup_poll is not None:
            self._loop.remove_reader(self._hangup_poll)
            os.close(self._hangup_poll)
            self._hangup_poll = None

    def _continue_handshake(self) -> None:
        try:
            self._socket.do_handshake()
        except ssl.SSLWantReadError:
            self._remove_writer()
            return
        except ssl.SSLWantWriteError:
            self._wait_writable(self._continue_handshake)
            return
        except OSError:
            self.abort()
            return
        self._timer.cancel()
        self._remove_writer()
        self._loop.add_reader(self._descriptor, self._on_readable)
        self._protocol = self._make_protocol()
        self._protocol.connection_made(self)

    def _on_readable(self) -> None:
        protocol, connection = self._protocol, self._socket
        assert protocol is not None, "the TLS handshake must be complete"
        for _ in range(RECEIVE_BYTES // RECORD_BYTES):
            try:
                size = connection.recv_into(_RECEIVE_BUFFER, RECEIVE_BYTES)
            except ssl.SSLWantReadError:
                return
            except OSError as error:  # includes SSLWantWriteError, which means that the client is not reading
                self._force_close(error)
                return
            if not size:
                self._on_eof()
                return
            protocol.data_received(bytes(_RECEIVE_BUFFER[:size]))
            if size < RECORD_BYTES or self._is_paused or self._is_closing:
                return

    def _on_eof(self) -> None:
        assert self._protocol is not None, "the TLS handshake must be complete"
        self._loop.remove_reader(self._descriptor)
        self._is_paused = True
        self._stop_watching_for_hangup()
        if not self._protocol.eof_received():
            self.close()

    # Writing

    def _buffer_unsent_data(self, data: memoryview) -> None:
        self._unsent.append(data)
        self._unsent_bytes += len(data)
        if not self._is_waiting:
            self._wait_writable(self._on_writable)
        if self._unsent_bytes > HIGH_WATER_BYTES and not self._is_write_paused and self._protocol is not None:
            self._is_write_paused = True
            self._protocol.pause_writing()

    def _send_tls_records(self, rest: memoryview) -> None:
        """Send several TLS records together, so that the client wakes up only once."""
        connection = self._socket
        sockets.hold_partial_segments(connection, True)
        try:
            while rest:
                rest = rest[connection.send(rest) :]
        except WOULD_BLOCK_ERRORS:
            self._buffer_unsent_data(rest)
        finally:
            sockets.hold_partial_segments(connection, False)

    def _on_writable(self) -> None:
        unsent = self._unsent
        try:
            while unsent:
                sent = self._socket.send(unsent[0])
                self._unsent_bytes -= sent
                if sent == len(unsent[0]):
                    unsent.popleft()
                else:
                    unsent[0] = unsent[0][sent:]
        except WOULD_BLOCK_ERRORS:
            pass
        except OSError as error:
            self._on_write_error(error)
            return
        if not unsent:
            self._remove_writer()
        if self._is_write_paused and self._unsent_bytes <= LOW_WATER_BYTES and self._protocol is not None:
            self._is_write_paused = False
            self._protocol.resume_writing()
        if self._is_closing and not unsent:
            self._shutdown_tls()

    def _wait_writable(self, then: Callable[[], None]) -> None:
        self._is_waiting = True
        self._loop.add_writer(self._descriptor, then)

    def _remove_writer(self) -> None:
        if self._is_waiting:
            self._is_waiting = False
            self._loop.remove_writer(self._descriptor)

    # Closing

    def _on_write_error(self, error: OSError) -> None:
        """Close the connection after a write error, first passing unread input to the protocol if that is enabled."""
        if self.delivers_input_after_write_error and self._protocol is not None and not self._is_closing:
            self._is_closing = True
            try:
                while size := self._socket.recv_into(_RECEIVE_BUFFER, RECEIVE_BYTES):
                    self._protocol.data_received(bytes(_RECEIVE_BUFFER[:size]))
            except OSError:
                pass  # no more input
        self._force_close(error)

    def _shutdown_tls(self) -> None:
        """Send close_notify and wait for the client to close its side."""
        try:
            self._socket.unwrap()
        except ssl.SSLError:  # close_notify is sent, but the client has not replied or is still sending
            try:
                self._socket.shutdown(socket.SHUT_WR)
            except OSError:
                self.abort()
            else:
                self._loop.add_reader(self._descriptor, self._discard_input)
        except OSError as error:
            self._force_close(error)
        else:
            self.abort()

    def _discard_input(self) -> None:
        """Discard incoming data without decrypting it, because TLS is already shut down."""
        try:
            if not self._socket.recv_into(_RECEIVE_BUFFER, RECEIVE_BYTES):
                self.abort()
        except BlockingIOError:
            return
        except OSError as error:
            self._force_close(error)

    def _force_close(self, error: Exception | None) -> None:
        if self._is_closed:
            return
        self._is_closing = self._is_closed = True
        self._timer.cancel()
        self._loop.remove_reader(self._descriptor)
        self._loop.remove_writer(self._descriptor)
        self._stop_watching_for_hangup()
        self._unsent.clear()
        self._socket.close()
        self._on_end(self)
        protocol, self._protocol = self._protocol, None  # break the reference cycle
        if protocol is not None:
            self._loop.call_soon(protocol.connection_lost, error)
