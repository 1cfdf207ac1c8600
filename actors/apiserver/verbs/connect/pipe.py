"""Byte streams to upstream servers, through a kubelet tunnel or direct TCP, with optional TLS.

Pods are reached through their kubelet's tunnel if that kubelet is on the bus. Other addresses are dialed directly.
Failures raise `PipeError` with Go's error messages.

The event loop is given a host and port, never a socket. If the peer resets the connection immediately, uvloop closes
the socket's descriptor, and Python would later close the same number after it has been reused.
"""

import asyncio
import errno
import os
import socket
import ssl
from typing import Protocol

from kubus.actors.apiserver.http.client.certificates import CertificateVerificationError
from kubus.actors.apiserver.http.client.trust import TlsContext, TlsSettings, tls_context
from kubus.actors.apiserver.verbs.connect.port_forward import TunnelStream
from kubus.actors.kubelet.messages import TunnelData
from kubus.bus import BusError
from kubus.runtime.stream_writes import send
from kubus.runtime.system import tcp

READ_BYTES = 128 * 1024
CONNECT_TIMEOUT_S = 10.0
TLS_HANDSHAKE_TIMEOUT_S = 15.0  # for the handshake
CLOSE_FLUSH_TIMEOUT_S = 30.0  # how long the peer may take to read buffered data after close()
INSECURE_TLS_SETTINGS = TlsSettings(is_insecure=True)


class PipeError(Exception):
    """The upstream server is unreachable or the connection failed. `was_reset` is true after a connection reset."""

    def __init__(self, message: str, *, was_reset: bool = False) -> None:
        super().__init__(message)
        self.was_reset = was_reset


class Pipe(Protocol):
    async def read(self) -> bytes:
        """Return the next bytes, or b"" at EOF. Raises PipeError."""

    async def write(self, data: bytes) -> None:
        """Send data. Raises PipeError."""

    def close(self) -> None:
        """Close the byte stream and release the resources that it owns."""


class TunnelPipe:
    """A byte stream to a Pod through a tunnel that its kubelet provides. The caller must close the tunnel."""

    def __init__(self, tunnel: TunnelStream) -> None:
        self._tunnel = tunnel
        self._items = aiter(tunnel)

    async def write(self, data: bytes) -> None:
        try:
            await self._tunnel.send(TunnelData(data))
        except BusError as error:
            raise PipeError(error.message) from error

    def close(self) -> None:
        return None

    async def read(self) -> bytes:
        try:
            item = await anext(self._items)
        except StopAsyncIteration:
            return b""
        except BusError as error:
            raise PipeError(error.message) from error
        return item.data


class TcpPipe:
    """A byte stream over a direct TCP connection from the API server."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer

    @staticmethod
    async def open(address: str, port: int) -> TcpPipe:
        """Connect to an IP address or host name. Raises PipeError."""
        peer = f"[{address}]:{port}" if ":" in address else f"{address}:{port}"
        try:
            async with asyncio.timeout(CONNECT_TIMEOUT_S):
                return TcpPipe(*await tcp.open_connection(address, port, limit=READ_BYTES))
        except TimeoutError as error:
            raise PipeError(f"dial tcp {peer}: i/o timeout") from error
        except socket.gaierror as error:
            raise PipeError(f"dial tcp: lookup {address}: no such host") from error
        except (OSError, UnicodeError) as error:
            raise PipeError(f"dial tcp {peer}: connect: {_error_text(error)}") from error

    async def read(self) -> bytes:
        try:
            return await self._reader.read(READ_BYTES)
        except OSError as error:
            raise PipeError(f"read: {_error_text(error)}", was_reset=_is_connection_reset(error)) from error

    async def write(self, data: bytes) -> None:
        try:
            await send(self._writer, data)
        except OSError as error:
            raise PipeError(f"write: {_error_text(error)}", was_reset=_is_connection_reset(error)) from error

    def close(self) -> None:
        """Close the connection once buffered data is sent, or abort it after CLOSE_FLUSH_TIMEOUT_S."""
        transport = self._writer.transport
        self._writer.close()
        if transport.get_write_buffer_size():
            asyncio.get_running_loop().call_later(CLOSE_FLUSH_TIMEOUT_S, transport.abort)

    def abort(self) -> None:
        """Close immediately and discard unsent data."""
        self._writer.transport.abort()


def _error_text(error: Exception) -> str:
    code = getattr(error, "errno", None) or (errno.ECONNRESET if isinstance(error, ConnectionResetError) else None)
    return os.strerror(code).lower() if code else str(error) or type(error).__name__


def _is_connection_reset(error: OSError) -> bool:
    return isinstance(error, ConnectionResetError | BrokenPipeError)


class TlsPipe:
    """A TLS client over another byte stream.

    Without `tls`, the server certificate is not verified. Kubernetes does the same for proxied requests, because
    certificates do not name Pod IPs.
    """

    def __init__(self, below: Pipe, host: str, tls: TlsContext | None = None) -> None:
        self._below = below
        self._settings = tls or tls_context(INSECURE_TLS_SETTINGS)
        self._host = self._settings.server_name_for(host)
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = self._settings.context.wrap_bio(self._incoming, self._outgoing, server_hostname=self._host)

    async def handshake(self) -> None:
        """Perform the TLS handshake and verify the server. Raises PipeError if either fails."""
        try:
            async with asyncio.timeout(TLS_HANDSHAKE_TIMEOUT_S):
                await self._do_handshake()
            self._settings.verify_server(self._tls, self._host)
        except TimeoutError as error:
            raise PipeError("net/http: TLS handshake timeout") from error
        except ssl.SSLError as error:
            raise PipeError(_tls_error_text(error)) from error
        except CertificateVerificationError as error:
            raise PipeError(str(error)) from error

    async def _do_handshake(self) -> None:
        while True:
            try:
                self._tls.do_handshake()
            except ssl.SSLWantReadError:
                await self._send_pending_ciphertext()
                if not await self._read_ciphertext():
                    raise PipeError("EOF") from None
            else:
                await self._send_pending_ciphertext()
                return

    async def read(self) -> bytes:
        while True:
            try:
                return self._tls.read(READ_BYTES)
            except ssl.SSLWantReadError:
                if not await self._read_ciphertext():
                    return b""
            except ssl.SSLZeroReturnError:
                return b""
            except ssl.SSLError as error:
                raise PipeError(_tls_error_text(error)) from error

    async def write(self, data: bytes) -> None:
        try:
            self._tls.write(data)
        except ssl.SSLError as error:
            raise PipeError(_tls_error_text(error)) from error
        await self._send_pending_ciphertext()

    def close(self) -> None:
        self._below.close()

    async def _read_ciphertext(self) -> bool:
        data = await self._below.read()
        if data:
            self._incoming.write(data)
        else:
            self._incoming.write_eof()
        return bool(data)

    async def _send_pending_ciphertext(self) -> None:
        data = self._outgoing.read()
        if data:
            await self._below.write(data)


def _tls_error_text(error: ssl.SSLError) -> str:
    reason = (error.reason or str(error)).lower().replace("_", " ")
    if reason in ("wrong version number", "http request", "packet length too long", "record layer failure"):
        return "tls: first record does not look like a TLS handshake"
    _, alert, description = reason.partition(" alert ")
    return f"remote error: tls: {description}" if alert else f"tls: {reason}"
