"""Copies data between two TCP connections, for relays that do not look at the data.

If one side closes its sending direction, so does the relay, and the other direction continues. An error on either side
ends both connections. It is not raised, because the two peers see it and know what it means.
"""

import asyncio
import contextlib
import socket

from kubus.runtime.stream_writes import send

CHUNK_BYTES = 128 << 10  # per read; a reader buffers up to twice as much

type Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]


async def join_streams(client: Streams, server: Streams, *, idle_timeout_s: float | None = None) -> None:
    """Copy until both directions have ended, or nothing has been copied for `idle_timeout_s`. The caller closes."""
    loop = asyncio.get_running_loop()

    async def copy(source: asyncio.StreamReader, destination: asyncio.StreamWriter) -> None:
        while data := await source.read(CHUNK_BYTES):
            await send(destination, data)
            if idle_timeout_s is not None and not idleness.expired():
                idleness.reschedule(loop.time() + idle_timeout_s)
        if destination.can_write_eof() and not destination.is_closing():
            destination.write_eof()

    with contextlib.suppress(OSError):  # also inside an exception group, and the timeout
        async with asyncio.timeout(idle_timeout_s) as idleness, asyncio.TaskGroup() as group:
            group.create_task(copy(client[0], server[1]))
            group.create_task(copy(server[0], client[1]))


async def join_sockets(client: socket.socket, server: socket.socket, *, idle_timeout_s: float | None = None) -> None:
    """Like `join_streams`. A thread can pass this to `asyncio.run`, because nothing is left to send at its end."""
    with contextlib.ExitStack() as cleanup:
        streams = []
        for connection in (client, server):
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            reader, writer = await asyncio.open_connection(sock=connection.dup(), limit=CHUNK_BYTES)
            cleanup.callback(writer.transport.abort)
            writer.transport.set_write_buffer_limits(0)  # so `send` waits until the kernel has all the data
            streams.append((reader, writer))
        await join_streams(*streams, idle_timeout_s=idle_timeout_s)
