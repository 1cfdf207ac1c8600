"""TCP connections opened from inside another network namespace.

A socket stays in the namespace of the thread that created it. The event loop's thread therefore enters the namespace
only to create the socket, and connects it afterwards.
"""

import asyncio
import contextlib
import os
import socket
from pathlib import Path

from kubus.actors.kubelet.streaming.process import UnreachableError
from kubus.runtime.stream_writes import send
from kubus.runtime.system.network_namespace import visit_namespace

CONNECT_TIMEOUT_S = 10.0  # enough within one machine; upstream relies on TCP's two-minute timeout
READ_BYTES = 128 * 1024  # per read; a connection buffers up to twice as much


async def connect(namespace: Path | None, addresses: list[str], port: int) -> SocketConnection:
    """Like `connect_socket`, with streams."""
    return await SocketConnection.open(await connect_socket(namespace, addresses, port))


async def connect_socket(namespace: Path | None, addresses: list[str], port: int) -> socket.socket:
    """Connect to the first reachable address from `namespace` (None for the current one). Raises `UnreachableError`."""
    failures = []
    for address in addresses:
        family = socket.AF_INET6 if ":" in address else socket.AF_INET
        try:
            with visit_namespace(namespace) if namespace else contextlib.nullcontext():
                made = socket.socket(family, socket.SOCK_STREAM)
        except OSError as error:
            raise UnreachableError(f"cannot enter the Pod's network namespace: {error.strerror}") from error
        made.setblocking(False)
        try:
            made.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            async with asyncio.timeout(CONNECT_TIMEOUT_S):
                await asyncio.get_running_loop().sock_connect(made, (address, port))
        except TimeoutError:
            made.close()
            failures.append(f"{address}: timed out after {CONNECT_TIMEOUT_S:.0f} s")
        except OSError as error:
            made.close()
            failures.append(f"{address}: {os.strerror(error.errno).lower() if error.errno else error}")
        except asyncio.CancelledError:
            made.close()
            raise
        else:
            return made
    raise UnreachableError(f"port {port}: {'; '.join(failures)}")


class SocketConnection:
    """An asynchronous TCP connection. Reads and writes can raise `OSError` if the peer has disconnected."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter):
        self._reader = reader
        self._writer = writer
        self.streams = reader, writer

    @staticmethod
    async def open(connected: socket.socket) -> SocketConnection:
        """Take over a socket. Raises `UnreachableError` if the peer has already reset the connection."""
        with contextlib.ExitStack() as stack:
            stack.enter_context(connected)
            try:
                reader, writer = await asyncio.open_connection(sock=connected, limit=READ_BYTES)
            except OSError as error:
                raise UnreachableError(f"the connection failed: {error}") from error
            stack.pop_all()
        return SocketConnection(reader, writer)

    async def read(self) -> bytes:
        """Return the next chunk, or b"" at EOF."""
        return await self._reader.read(READ_BYTES)

    async def write(self, data: bytes) -> None:
        await send(self._writer, data)

    def close_write(self) -> None:
        """Close the sending direction. Reading can continue."""
        if self._writer.can_write_eof() and not self._writer.is_closing():
            self._writer.write_eof()

    def close(self) -> None:
        self._writer.close()
