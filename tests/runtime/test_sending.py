"""Writing to a peer that may be gone."""

import asyncio
import socket
import struct

import pytest
import uvloop

from kubus.runtime.stream_writes import send, write

RESET_AT_ITS_END = struct.pack("ii", 1, 0)


@pytest.mark.parametrize("runner", [asyncio.run, uvloop.run])
@pytest.mark.parametrize("is_awaited", [True, False])
def test_write_to_a_reset_connection_raises_connection_reset(runner, is_awaited):
    async def scenario() -> None:
        with socket.create_server(("127.0.0.1", 0)) as listener:
            reader, writer = await asyncio.open_connection(*listener.getsockname())
            peer, _ = listener.accept()
            await send(writer, b"hello")
            peer.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, RESET_AT_ITS_END)
            peer.close()
            with pytest.raises(ConnectionResetError):
                await reader.read()
            for _ in range(3):  # the loop closes it some turns later
                await asyncio.sleep(0)
            with pytest.raises(ConnectionResetError):
                if is_awaited:
                    await send(writer, b"and more")
                else:
                    write(writer, b"and more")

    runner(scenario())
