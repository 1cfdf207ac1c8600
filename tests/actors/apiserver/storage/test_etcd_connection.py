"""The connection to a member of an external etcd."""

import asyncio

from kubus.actors.apiserver.storage.etcd.peers import MemberConnection

HANDSHAKE_S = 0.3  # as between continents; gRPC's first backoff is much shorter


def test_a_slow_handshake_is_not_abandoned():
    async def main() -> None:
        accepted: asyncio.Queue = asyncio.Queue()
        async with await asyncio.start_server(lambda *streams: accepted.put_nowait(streams), "127.0.0.1", 0) as server:
            member = MemberConnection(f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}", None)
            assert not await member.is_ready(0.01)
            reader, writer = await accepted.get()
            closed, _ = await asyncio.wait([reading := asyncio.ensure_future(reader.read())], timeout=HANDSHAKE_S)
            await member.close()
            await reading
            writer.close()
            assert not closed

    asyncio.run(main())
