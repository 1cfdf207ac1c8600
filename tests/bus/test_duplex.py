"""Streams that go both ways: order, credit in both directions, halves that end by themselves, loss."""

import asyncio
import contextlib
from typing import ClassVar

import pytest

from kubus.bus import ANYONE, Client, Record, RemoteError, Request, Server, StreamLost, ipc_endpoint
from kubus.bus import server as server_module
from kubus.simulation.world.network import SimulatedNetwork
from tests.bus.echo_server import LIMIT_S


class Line(Record, frozen=True, array_like=True, gc=False, tag="line"):
    data: bytes


class Size(Record, frozen=True, array_like=True, gc=False, tag="size"):
    width: int


class Talk(Request, frozen=True, array_like=True, gc=False):
    method: ClassVar[str] = "test.talk"
    roles: ClassVar[frozenset[str]] = ANYONE
    reply: ClassVar[type[Record]] = Line
    stream: ClassVar[bool] = True
    input: ClassVar = Line | Size

    how: str = "echo"


class Talker:
    def __init__(self) -> None:
        self.received: list[Record] = []
        self.ended = False
        self.closed = asyncio.Event()
        self.gate = asyncio.Event()

    async def talk(self, request: Talk, context, inputs):
        try:
            if request.how == "refuse":
                raise RemoteError("no", kind="test_refused")
            if request.how == "deaf":
                await self.gate.wait()
            async for item in inputs:
                self.received.append(item)
                if request.how == "echo" and isinstance(item, Line):
                    yield item
                if request.how == "once":
                    return
            self.ended = True
            yield Line(b"bye")
        finally:
            self.closed.set()


@contextlib.asynccontextmanager
async def talking(tmp_path):
    talker = Talker()
    server = Server("test@a", ipc_endpoint(tmp_path, "test@a", "work"))
    server.register(Talk, talker.talk)
    server.start()
    client = Client("cli@b")
    try:
        yield talker, server, client
    finally:
        client.close()
        server.close()


def run(coroutine):
    return asyncio.run(coroutine)


def test_items_are_ordered_and_each_direction_closes_independently(tmp_path):
    async def scenario():
        async with talking(tmp_path) as (talker, server, client):
            async with client.duplex(server.endpoint, Talk()) as stream:
                for number in range(100):
                    await stream.send(Line(b"%d" % number))
                await stream.send(Size(80))
                stream.end()
                assert [item.data async for item in stream] == [b"%d" % number for number in range(100)] + [b"bye"]
            assert talker.received[-1] == Size(80)
            assert talker.ended

    run(scenario())


def test_slow_server_applies_backpressure_to_the_client(tmp_path):
    async def scenario():
        async with talking(tmp_path) as (talker, server, client):
            async with client.duplex(server.endpoint, Talk("deaf")) as stream:
                sent = 0
                while sent * 10_067 < server_module.INPUT_WINDOW_BYTES:
                    await stream.send(Line(bytes(10_000)))
                    sent += 1
                with pytest.raises(TimeoutError):
                    async with asyncio.timeout(0.1):
                        await stream.send(Line(b"one more"))
                talker.gate.set()
                stream.end()
                assert [item async for item in stream] == [Line(b"bye")]
                assert len(talker.received) == sent

    run(scenario())


def test_server_error_reaches_both_reader_and_sender(tmp_path):
    async def scenario():
        async with talking(tmp_path) as (_, server, client):
            async with client.duplex(server.endpoint, Talk("refuse")) as stream:
                with pytest.raises(RemoteError):
                    await anext(aiter(stream))
                with pytest.raises(RemoteError):
                    await stream.send(Line(b"?"))

    run(scenario())


def test_send_after_server_close_fails_only_the_sender(tmp_path):
    async def scenario():
        async with talking(tmp_path) as (_, server, client):
            async with client.duplex(server.endpoint, Talk("once")) as stream:
                await stream.send(Line(b"1"))
                assert [item async for item in stream] == []
                with pytest.raises(StreamLost):
                    await stream.send(Line(b"2"))
            assert server.violations == 0
            assert server.load["streams"] == 0

    run(scenario())


def test_client_close_cancels_the_handler(tmp_path):
    async def scenario():
        async with talking(tmp_path) as (talker, server, client):
            async with client.duplex(server.endpoint, Talk()) as stream:
                await stream.send(Line(b"1"))
                await anext(aiter(stream))
            async with asyncio.timeout(LIMIT_S):
                await talker.closed.wait()
            assert not talker.ended

    run(scenario())


def test_waiting_sender_detects_server_disconnect(tmp_path):
    async def scenario():
        async with talking(tmp_path) as (talker, server, client):
            async with client.duplex(server.endpoint, Talk("deaf")) as stream:
                for _ in range(server_module.INPUT_WINDOW_BYTES // 10_067 + 1):
                    await stream.send(Line(bytes(10_000)))
                waiting = asyncio.ensure_future(stream.send(Line(b"one more")))
                await asyncio.sleep(0)
                server.close()
                with pytest.raises(StreamLost):
                    async with asyncio.timeout(LIMIT_S):
                        await waiting

    run(scenario())


def test_items_beyond_the_credit_end_the_stream_and_count_as_a_violation(tmp_path):
    async def scenario():
        async with talking(tmp_path) as (talker, server, client):
            async with client.duplex(server.endpoint, Talk("deaf")) as stream:
                await stream.send(Line(b""))
                stream._sender.grant(10 * server_module.INPUT_WINDOW_BYTES)  # a client that grants itself credit
                with contextlib.suppress(StreamLost):
                    for _ in range(100):
                        await stream.send(Line(bytes(10_000)))
                async with asyncio.timeout(LIMIT_S):
                    await talker.closed.wait()
            assert server.violations == 1

    run(scenario())


def test_duplex_stream_works_on_the_simulated_network_until_a_partition():
    async def scenario():
        network = SimulatedNetwork(7)
        talker = Talker()
        server = Server("test@a", "inproc://a", transport=network.transport("a"))
        server.register(Talk, talker.talk)
        server.start()
        client = Client("cli@b", network.transport("b"))
        async with client.duplex("inproc://a", Talk()) as stream:
            await stream.send(Line(b"1"))
            assert await anext(aiter(stream)) == Line(b"1")
            network.partition("a", "b")
            with pytest.raises(StreamLost):
                await anext(aiter(stream))
            with pytest.raises(StreamLost):
                await stream.send(Line(b"2"))
        client.close()
        server.close()

    run(scenario())
