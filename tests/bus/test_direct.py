"""Direct sockets keep the guarantees of a transport, among themselves and with libzmq at the other end."""

import asyncio
import contextlib
import errno
import socket
from unittest.mock import Mock

import pytest

from kubus.bus import Client, EndpointTaken, ProtocolViolation, Server, Unavailable, direct
from kubus.bus.direct import DirectTransport
from kubus.bus.frames import MAX_BODY_BYTES
from kubus.bus.ports import CannotSend, QueueFull
from kubus.bus.transport import ZMQ
from kubus.bus.zeromq import zmtp
from tests.bus.echo_server import LIMIT_S, Count, Counter, Echo, Text, run
from tests.support.polling import until

HANDSHAKE = zmtp.encode_handshake(b"DEALER")
LARGE = "x" * 300_000  # exceeds both the kernel's buffer and one read


@pytest.fixture
def endpoint(tmp_path, monkeypatch):
    monkeypatch.setattr(direct, "SEND_BUFFER_BYTES", 16 << 10)
    return f"ipc://{tmp_path}/s"


def transport(endpoint, kind="direct"):
    return DirectTransport([endpoint] if kind == "direct" else [], ZMQ)


def serve(endpoint, kind="direct"):
    server, service = Server("test@a", endpoint, transport=transport(endpoint, kind)), Counter()
    server.register(Echo, service.echo)
    server.register(Count, service.count)
    server.start()
    return contextlib.closing(server)


def connect(endpoint, kind="direct"):
    return contextlib.closing(Client("c", transport(endpoint, kind)))


@contextlib.asynccontextmanager
async def ports(endpoint):
    """Yield a router, a dealer, its identity, and the list of the messages and events that it gets."""
    requests, events = [], []
    router, _ = transport(endpoint).listen(endpoint, requests.append)
    on_up, on_down = lambda: dealer.send([b"hello"]), lambda: events.append("down")
    dealer = transport(endpoint).connect(endpoint, events.append, on_up, on_down)
    with contextlib.closing(router), contextlib.closing(dealer):
        await until(lambda: requests)
        yield router, dealer, requests[0][0], events


@pytest.mark.parametrize(("server", "caller"), [("direct", "direct"), ("direct", "libzmq"), ("libzmq", "direct")])
def test_requests_and_streams_of_any_size(endpoint, server, caller):
    async def scenario():
        texts = ["", LARGE, *("x" * size for size in range(600)), LARGE]
        with serve(endpoint, server), connect(endpoint, caller) as client:
            replies = await asyncio.gather(*(client.request(endpoint, Echo(text), timeout_s=LIMIT_S) for text in texts))
            assert replies == [Text(f"c:{text}") for text in texts]
            async with client.stream(endpoint, Count(2000)) as items:
                assert [int(item.text) async for item in items] == list(range(2000))

    run(scenario())


def test_failed_requests_do_not_reach_the_restarted_server(endpoint):
    async def scenario():
        errors = []
        with connect(endpoint) as client:
            assert "no server is listening" in await client.trouble_with(endpoint, 0)
            with serve(endpoint):
                assert await client.reaches(endpoint, LIMIT_S)
                for _ in range(3):
                    client.tell(endpoint, Echo(LARGE), lambda _, error: errors.append(type(error)), timeout_s=LIMIT_S)
            await until(lambda: errors == [Unavailable] * 3)
            with serve(endpoint) as restarted:
                await client.request(endpoint, Echo("hi"), timeout_s=LIMIT_S)
                assert restarted.traffic == {"c": {"test.echo": 1}}

    run(scenario())


def test_last_replies_precede_the_disconnect_even_after_a_failed_write(endpoint):
    async def scenario():
        async with ports(endpoint) as (router, dealer, peer, events):
            replies = [[b"%d" % number] for number in range(2 * direct.MAX_MESSAGES_PER_DRAIN + 1)]
            dealer.send([b"never read"])
            for reply in replies:
                router.send([peer, *reply])
            router.close()
            dealer.send([b"too late"])
            assert events == []
            await until(lambda: "down" in events)
            assert events == [*replies, "down"]
            with pytest.raises(CannotSend):
                dealer.send([b"disconnected"])

    run(scenario())


def test_replies_of_one_iteration_share_a_write_and_can_be_read_at_once(endpoint):
    async def scenario():
        async with ports(endpoint) as (router, dealer, peer, events):
            router.send([peer, b"event"])
            dealer.deliver_received_messages()
            assert events == []
            router.send([peer, b"reply"])
            await asyncio.sleep(0)
            dealer.deliver_received_messages()
            assert events == [[b"event"], [b"reply"]]

    run(scenario())


def test_a_queue_is_bounded_and_ends_with_its_peer(endpoint, monkeypatch):
    async def scenario():
        async with ports(endpoint) as (router, dealer, peer, _):
            monkeypatch.setattr(direct, "MAX_QUEUED_MESSAGES", 1)
            router.send([peer, LARGE.encode()])
            with pytest.raises(QueueFull):
                router.send([peer, b""])
            dealer.close()
            router.deliver_received_messages()
            with pytest.raises(CannotSend, match="disconnected"):
                router.send([peer, b""])

    run(scenario())


@pytest.mark.parametrize("call", ["accept", "connect"])
def test_connection_succeeds_after_a_lack_of_descriptors(endpoint, monkeypatch, call):
    async def scenario():
        with serve(endpoint), connect(endpoint) as client:
            with monkeypatch.context() as patch:
                patch.setattr(socket.socket, call, failing := Mock(side_effect=OSError(errno.EMFILE, "no descriptor")))
                assert not await client.reaches(endpoint, 0)
                await until(lambda: failing.called)
            assert await client.reaches(endpoint, LIMIT_S)

    run(scenario())


def test_another_protocol_ends_only_its_own_connection(endpoint):
    async def scenario():
        with serve(endpoint), connect(endpoint) as client:
            reader, writer = await asyncio.open_unix_connection(endpoint.removeprefix("ipc://"))
            with contextlib.closing(writer):
                writer.write(b"GET / HTTP/1.1\r\n" * 5)
                assert await asyncio.wait_for(reader.read(), LIMIT_S) == zmtp.encode_handshake(b"ROUTER")
            assert await client.request(endpoint, Echo("hi"), timeout_s=LIMIT_S) == Text("c:hi")

    run(scenario())


def test_a_missing_directory_is_reported(endpoint):
    with pytest.raises(EndpointTaken, match="No such file"):
        transport(f"{endpoint}/s").listen(f"{endpoint}/s", Mock())


def test_decoding_does_not_depend_on_how_the_bytes_are_split():
    messages = [[b"", b"a" * 255], [b"b" * 256, b""]]
    data = HANDSHAKE + b"\x04\x09\x04PING\0\0id" + b"".join(map(zmtp.encode_message, messages))
    for size in range(1, len(data) + 1):
        pongs = []
        decoder = zmtp.Decoder((), lambda: None, pongs.append)
        for start in range(0, len(data), size):
            decoder.feed(data[start : start + size])
        assert (list(decoder.messages), pongs) == (messages, [b"\x04\x07\x04PONGid"])


@pytest.mark.parametrize(
    ("data", "reason"),
    [
        pytest.param(HANDSHAKE.replace(b"NULL\0", b"CURVE"), "without encryption", id="mechanism"),
        pytest.param(zmtp.GREETING + b"\0\0", "handshake", id="early message"),
        pytest.param(HANDSHAKE + b"\x02" + (MAX_BODY_BYTES + 1).to_bytes(8), "at most", id="long frame"),
        pytest.param(HANDSHAKE + b"\x01\0" * zmtp.MAX_FRAMES, "frames", id="endless message"),
    ],
)
def test_malformed_input_is_rejected(data, reason):
    with pytest.raises(ProtocolViolation, match=reason):
        zmtp.Decoder((), Mock(), Mock()).feed(data)
