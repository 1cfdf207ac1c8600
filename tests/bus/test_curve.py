"""CURVE on TCP sockets admits only peers with a known key, and authenticates their names."""

import asyncio
import contextlib
import os
import shutil

import pytest
import zmq

from kubus.bus import (
    BadAddress,
    BadKeys,
    Client,
    EndpointTaken,
    Keyring,
    Publisher,
    Refused,
    Server,
    Subscriber,
    Unavailable,
    ZmqTransport,
    ipc_endpoint,
    keys,
    transport,
)
from kubus.bus.transport import HEARTBEAT_MS, HEARTBEAT_TIMEOUT_MS, RECONNECT_MAX_MS, RECONNECT_MS
from kubus.bus.zeromq.socket import open_socket
from tests.bus.echo_server import LIMIT_S, Add, Count, Counter, Echo, Text, run
from tests.support.polling import until

LOOPBACK, ANYWHERE = "tcp://127.0.0.1:*", "tcp://0.0.0.0:*"
POLL_S = 0.01  # between checks for a failed handshake


@pytest.fixture(autouse=True)
def _quick_handshake_retries(monkeypatch):
    monkeypatch.setattr(transport, "HANDSHAKE_RETRY_DELAY_S", 0.02)


@pytest.fixture
def directory(tmp_path):
    """Keys of a server and of two clients."""
    for name in ("test@a", "adder@b", "other@c"):
        keys.ensure_key_pair(tmp_path / "keys", name)
    return tmp_path / "keys"


@contextlib.asynccontextmanager
async def serving(directory, also=(), at=LOOPBACK):
    service = Counter()
    server = Server("test@a", at, also=also, transport=ZmqTransport(Keyring(directory, "test@a")))
    server.register(Echo, service.echo)
    server.register(Add, service.add)
    server.register(Count, service.count)
    server.start()
    server.endpoint = server.endpoint.replace("0.0.0.0", "127.0.0.1")
    try:
        yield server
    finally:
        server.close()


@contextlib.asynccontextmanager
async def connected_client(sender, directory=None, name=""):
    keyring = Keyring(directory, name or sender) if directory else None
    client = Client(sender, ZmqTransport(keyring))
    try:
        yield client
    finally:
        client.close()


async def why_unavailable(client, endpoint):
    """Return why a client cannot reach a running server, once the handshake has failed."""
    async with asyncio.timeout(LIMIT_S):
        while True:
            with pytest.raises(Unavailable) as refused:
                await client.request(endpoint, Echo("hi"), timeout_s=POLL_S)
            if "no server is listening" not in str(refused.value):
                return str(refused.value)


async def serves(server, directory):
    """Return whether the server still serves authorized clients."""
    async with connected_client("adder@b", directory) as client:
        return await client.request(server.endpoint, Echo("hi"), timeout_s=LIMIT_S) == Text("adder@b:hi")


def test_trusted_key_can_call_and_stream(directory):
    async def scenario():
        async with serving(directory, at=ANYWHERE) as server, connected_client("adder@b", directory) as client:
            assert server.endpoint.endswith("/test@a")
            assert await client.request(server.endpoint, Echo("hi")) == Text("adder@b:hi")
            async with client.stream(server.endpoint, Count(20, 5_000), window_bytes=20_000) as items:
                assert len([item async for item in items]) == 20

    run(scenario())


def test_local_peers_need_no_key_beside_those_on_the_network(directory, tmp_path):
    async def scenario():
        local = ipc_endpoint(tmp_path, "test@a", "work")
        async with serving(directory, also=[local]) as server, connected_client("adder@b") as near:
            assert server.also == [local]
            async with connected_client("adder@b", directory) as with_keys:
                assert await with_keys.request(local, Echo("hi")) == Text("adder@b:hi")
            async with connected_client("other@c", directory) as far:
                for _ in range(3):
                    assert await near.request(local, Echo("hi")) == Text("adder@b:hi")
                    assert await far.request(server.endpoint, Echo("hi")) == Text("other@c:hi")
                async with near.stream(local, Count(50)) as one, far.stream(server.endpoint, Count(50)) as other:
                    assert [item async for item in one] == [item async for item in other]

    run(scenario())


def test_unknown_key_is_rejected_with_a_reason(directory, tmp_path):
    async def scenario():
        stranger = tmp_path / "stranger"
        keys.ensure_key_pair(stranger, "adder@b")
        keys.trust_key(stranger, "test@a", keys.trusted_keys(directory)["test@a"])
        async with serving(directory) as server, connected_client("adder@b", stranger) as client:
            assert "does not trust this actor's key" in await why_unavailable(client, server.endpoint)
            assert await serves(server, directory)

    run(scenario())


def test_rejected_client_connects_once_its_key_is_trusted(directory, tmp_path):
    async def scenario():
        public, own = keys.trusted_keys(directory)["adder@b"], tmp_path / "own"
        shutil.copytree(directory, own)
        keys.revoke_keys(directory, "adder@b")
        async with serving(directory) as server, connected_client("adder@b", own) as client:
            await why_unavailable(client, server.endpoint)
            keys.trust_key(directory, "adder@b", public)
            assert await client.request(server.endpoint, Echo("hi"), timeout_s=LIMIT_S) == Text("adder@b:hi")
            server.close()
            await until(lambda: client.trouble_with(server.endpoint, 0))
            assert "trust" not in await client.trouble_with(server.endpoint, 0)

    run(scenario())


def test_server_with_an_unexpected_key_is_rejected(directory, tmp_path):
    async def scenario():
        elsewhere = tmp_path / "elsewhere"
        for name in ("test@a", "adder@b"):
            keys.ensure_key_pair(elsewhere, name)
        async with serving(elsewhere) as impostor, connected_client("adder@b", directory) as client:
            await why_unavailable(client, impostor.endpoint)

    run(scenario())


def test_server_with_a_new_key_is_used_once_it_is_trusted(directory, tmp_path):
    """As a machine that took the place of a lost one, which others still seek with the key that they knew."""

    async def scenario():
        elsewhere = tmp_path / "elsewhere"
        public = keys.ensure_key_pair(elsewhere, "test@a")
        keys.trust_key(elsewhere, "adder@b", keys.trusted_keys(directory)["adder@b"])
        async with serving(elsewhere) as successor, connected_client("adder@b", directory) as client:
            await why_unavailable(client, successor.endpoint)
            keys.replace_trusted_key(directory, "test@a", public)
            assert await client.request(successor.endpoint, Echo("hi"), timeout_s=LIMIT_S) == Text("adder@b:hi")

    run(scenario())


def test_unencrypted_client_is_rejected(directory):
    async def scenario():
        async with serving(directory) as server, connected_client("adder@b") as client:
            await why_unavailable(client, server.endpoint)
            assert await serves(server, directory)

    run(scenario())


def test_garbage_and_incomplete_handshakes_are_tolerated(directory):
    async def scenario():
        async with serving(directory) as server:
            address = server.endpoint.removeprefix("tcp://").partition("/")[0]
            host, _, port = address.partition(":")
            for noise in (
                b"GET / HTTP/1.1\r\n\r\n",
                os.urandom(2_000),
                b"\xff\0\0\0\0\0\0\0\1\x7f\3\1CURVE".ljust(74, b"\0"),
            ):
                _, writer = await asyncio.open_connection(host, int(port))
                writer.write(noise)
                await writer.drain()
                writer.close()
            assert await serves(server, directory)
            assert server.violations == 0

    run(scenario())


def test_sender_cannot_impersonate_another_actor(directory):
    async def scenario():
        async with serving(directory) as server, connected_client("adder@b", directory, "other@c") as client:
            for request in (Echo("hi"), Add(1)):
                with pytest.raises(Refused, match="other@c may not send requests as adder@b"):
                    await client.request(server.endpoint, request)
            with pytest.raises(Refused):
                async with client.stream(server.endpoint, Count(3)) as items:
                    await anext(items)
            assert server.violations == 3

    run(scenario())


def test_added_or_revoked_key_takes_effect_immediately(directory):
    async def scenario():
        async with serving(directory) as server:
            keys.ensure_key_pair(directory, "adder@new")
            async with connected_client("adder@new", directory) as client:
                assert await client.request(server.endpoint, Echo("hi")) == Text("adder@new:hi")
                public = keys.trusted_keys(directory)["adder@new"]
                keys.revoke_keys(directory, "adder@new")
                for client.sender in ("nobody", "adder@new"):
                    with pytest.raises(Refused, match=f"the key of {client.sender} was revoked"):
                        await client.request(server.endpoint, Echo("hi"))
                keys.trust_key(directory, "adder@new", keys.generate_key_pair()[0])
                with pytest.raises(Refused, match=f"the key of {client.sender} was revoked"):
                    await client.request(server.endpoint, Echo("hi"))
                keys.trust_key(directory, "adder@new", public)
                assert await client.request(server.endpoint, Echo("hi")) == Text("adder@new:hi")

    run(scenario())


def test_subscribing_requires_a_trusted_key(directory, opened_sockets):
    async def scenario():
        publisher = Publisher("test@a", LOOPBACK, keyring=Keyring(directory, "test@a"))
        publisher.start()
        endpoint = publisher.endpoint
        stranger = Subscriber([endpoint.partition("/test")[0]], [""])
        friend = Subscriber([endpoint], ["t"], keyring=Keyring(directory, "adder@b"))
        await until(lambda: publisher.wanted("t"))
        publisher.publish("t", 1)
        assert (await anext(friend)).body == 1
        assert not publisher.wanted("other"), "the stranger's subscription to everything did not get in"
        for each in (friend, stranger, publisher):
            each.close()
        assert [hint async for hint in stranger] == []
        assert all(socket.closed for socket in opened_sockets)

    run(scenario())


def test_remote_endpoints_require_keys(directory, opened_sockets):
    async def scenario():
        with pytest.raises(BadAddress):
            Server("test@a", ANYWHERE).start()
        with pytest.raises(BadAddress):
            Publisher("test@a", ANYWHERE).start()
        with pytest.raises(BadKeys):
            Server("test@x", ANYWHERE, transport=ZmqTransport(Keyring(directory, "test@x"))).start()
        async with serving(directory) as server:
            address = server.endpoint.removesuffix("/test@a")
            with pytest.raises(EndpointTaken):
                await serving(directory, at=address).__aenter__()
            remote = address.replace("127.0.0.1", "0.0.0.0")  # not loopback, but still this server
            for keys_dir, endpoint, error in [
                (None, f"{remote}/test@a", BadAddress),
                (directory, remote, BadAddress),
                (directory, f"{remote}/test@nobody", BadKeys),
            ]:
                async with connected_client("adder@b", keys_dir) as client:
                    with pytest.raises(error):
                        await client.request(endpoint, Echo("hi"))
        assert all(socket.closed for socket in opened_sockets)

    run(scenario())


def test_all_peers_are_rejected_without_a_zap_handler(directory, monkeypatch):
    """By default, ZeroMQ admits every peer if there is no ZAP handler."""
    monkeypatch.setattr("kubus.bus.zeromq.authentication.ZAP_ADDRESS", "inproc://somewhere-else")

    async def scenario():
        async with serving(directory) as server, connected_client("adder@b", directory) as client:
            await why_unavailable(client, server.endpoint)

    run(scenario())


def test_zap_handler_closes_with_the_last_socket_and_reopens(directory):
    async def scenario():
        for _ in range(2):
            async with serving(directory) as one:
                async with serving(directory) as other:
                    assert await serves(other, directory)
                    other.close()
                assert await serves(one, directory)

    run(scenario())
    run(scenario())


def test_connection_established_during_the_retry_delay_is_kept(directory, monkeypatch):
    """The first handshake is aborted, and the client's immediate retry succeeds."""
    monkeypatch.setattr(transport, "HANDSHAKE_RETRY_DELAY_S", 0.2)

    async def scenario():
        hung_up = asyncio.Event()

        def hang_up(reader, writer):
            writer.close()
            hung_up.set()

        passing = await asyncio.start_server(hang_up, "127.0.0.1", 0)
        endpoint = f"tcp://127.0.0.1:{passing.sockets[0].getsockname()[1]}"
        async with connected_client("adder@b", directory) as client:
            early = asyncio.create_task(client.request(f"{endpoint}/test@a", Echo("hi"), timeout_s=LIMIT_S))
            await hung_up.wait()
            passing.close()
            await passing.wait_closed()
            async with serving(directory, at=endpoint) as server:
                assert await early == Text("adder@b:hi")
                async with client.stream(server.endpoint, Count(50, 1_000), window_bytes=2_000) as items:
                    read = 0
                    async for _ in items:  # for longer than the pause before another attempt
                        await asyncio.sleep(0.01)
                        read += 1
                assert read == 50

    run(scenario())


def test_a_running_client_stops_using_a_server_whose_key_was_replaced(directory, tmp_path):
    own = shutil.copytree(directory, tmp_path / "client")
    key = keys.trusted_keys(own)["test@a"]

    async def scenario():
        async with serving(directory) as server, connected_client("adder@b", own) as client:
            assert await client.request(server.endpoint, Echo("hi"), timeout_s=LIMIT_S) == Text("adder@b:hi")
            keys.replace_trusted_key(own, "test@a", keys.generate_key_pair()[0])
            with pytest.raises(Unavailable, match="unexpected key"):
                await client.request(server.endpoint, Echo("hi"), timeout_s=LIMIT_S)
            assert not await client.reaches(server.endpoint, 5 * transport.HANDSHAKE_RETRY_DELAY_S)
            keys.revoke_keys(own, "test@a")
            async with asyncio.timeout(LIMIT_S):
                while "does not exist" not in await client.trouble_with(server.endpoint, POLL_S):
                    assert not await client.reaches(server.endpoint, 0)
            keys.replace_trusted_key(own, "test@a", key)
            assert await client.request(server.endpoint, Echo("hi"), timeout_s=LIMIT_S) == Text("adder@b:hi")
            assert server.traffic == {"adder@b": {"test.echo": 2}}

    run(scenario())


def test_reply_is_rejected_if_the_servers_key_was_replaced_after_the_request(directory, tmp_path):
    own = shutil.copytree(directory, tmp_path / "client")

    async def scenario():
        async with serving(directory) as server, connected_client("adder@b", own) as client:
            assert await client.reaches(server.endpoint, LIMIT_S)
            errors = []
            assert client.tell(server.endpoint, Echo("hi"), lambda _, error: errors.append(error), timeout_s=LIMIT_S)
            keys.replace_trusted_key(own, "test@a", keys.generate_key_pair()[0])
            assert [type(error) for error in await until(lambda: errors)] == [Unavailable]

    run(scenario())


def test_a_server_without_a_known_key_is_unreachable(directory):
    async def scenario():
        async with serving(directory) as server, connected_client("adder@b", directory) as client:
            assert "does not exist" in await client.trouble_with(server.endpoint.replace("test@a", "revoked@x"), 0)

    run(scenario())


def test_a_server_whose_key_is_revoked_during_the_handshake_is_not_used(directory, tmp_path):
    own = shutil.copytree(directory, tmp_path / "client")

    async def scenario():
        async with serving(directory) as server, connected_client("adder@b", own) as client:
            assert not client.tell(server.endpoint, Echo("hi"), print, timeout_s=LIMIT_S)  # begins to connect
            keys.revoke_keys(own, "test@a")
            async with asyncio.timeout(LIMIT_S):
                while "no server is listening" in (trouble := await client.trouble_with(server.endpoint, POLL_S)):
                    pass
            assert "key" in trouble

    run(scenario())


def test_network_sockets_time_out_and_send_heartbeats(directory, opened_sockets):
    """Otherwise a machine that loses power, or a peer that never ends its handshake, would hold them for minutes."""

    async def scenario():
        async with serving(directory) as server, connected_client("adder@b", directory) as client:
            assert await client.reaches(server.endpoint, LIMIT_S)
            listening, connected = (each for each in opened_sockets if each.mechanism == zmq.CURVE)
            assert listening.handshake_ivl == transport.HANDSHAKE_TIMEOUT_MS
            assert connected.connect_timeout == transport.CONNECT_TIMEOUT_MS
            assert (connected.reconnect_ivl, connected.reconnect_ivl_max) == (RECONNECT_MS, RECONNECT_MAX_MS)
            for socket in (listening, connected):
                assert (socket.heartbeat_ivl, socket.heartbeat_timeout) == (HEARTBEAT_MS, HEARTBEAT_TIMEOUT_MS)
        with open_socket(zmq.DEALER) as socket:
            for host, is_ipv6 in [("[::1]", True), ("127.0.0.1", False)]:
                transport.prepare_connect(socket, f"tcp://{host}:1/test@a", Keyring(directory, "adder@b"))
                assert socket.ipv6 == is_ipv6

    run(scenario())
