"""Writing to a stream whose peer may have disconnected."""

import asyncio
import errno
import os


def write(writer: asyncio.StreamWriter, data: bytes) -> None:
    """Write or buffer data. Raises ConnectionResetError if the connection is closed.

    Without this check, asyncio reports a reset only on `drain`, and uvloop raises RuntimeError.
    """
    if writer.is_closing():
        raise ConnectionResetError(errno.ECONNRESET, os.strerror(errno.ECONNRESET))
    writer.write(data)


async def send(writer: asyncio.StreamWriter, data: bytes) -> None:
    """Write data and wait for buffer space. Raises ConnectionResetError if the connection is closed."""
    write(writer, data)
    await writer.drain()
