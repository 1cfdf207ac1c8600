"""ZeroMQ sockets on the event loop. A socket signals an incoming message once, and no use may hide that signal."""

import asyncio
import contextlib
import os
import select
import stat
import time
import uuid

import pytest
import zmq

from kubus.bus import CannotSend, Client, Server, ZmqTransport, ipc_endpoint
from kubus.bus.transport import QueueFull, prebind_socket
from kubus.bus.zeromq import socket as socket_module
from kubus.bus.zeromq.socket import LINGER_MS, LoopSocket, open_socket
from tests.bus.echo_server import LIMIT_S, Counter, Echo, Text
from tests.bus.scripted import in_real_time, in_virtual_time, settle


@contextlib.contextmanager
def connected(on_frames):
    """Yield a socket on the event loop, and its plain peer."""
    with open_socket(zmq.DEALER) as near, open_socket(zmq.DEALER) as peer:
        near.bind(endpoint := f"inproc://{uuid.uuid4()}")
        peer.connect(endpoint)
        with contextlib.closing(LoopSocket(near, on_frames)) as socket:
            yield socket, peer


@pytest.mark.parametrize("count", range(1, 12))
@in_virtual_time
async def test_a_burst_arrives_completely_and_lets_other_callbacks_run_in_between(monkeypatch, count):
    monkeypatch.setattr(socket_module, "MAX_MESSAGES_PER_DRAIN", 5)
    received, seen_by_others, sent = [], [], [[b"%d" % number] * (1 + number % 3) for number in range(count)]

    def on_frames(frames):
        received.append(frames)
        asyncio.get_running_loop().call_soon(lambda: seen_by_others.append(len(received)))

    with connected(on_frames) as (_, peer):
        await settle()
        for frames in sent:
            peer.send_multipart(frames)
        await settle()
    assert (received, seen_by_others[0]) == (sent, min(count, 5))


@in_virtual_time
async def test_replies_during_a_long_burst_do_not_lengthen_the_iterations_of_the_event_loop(monkeypatch):
    monkeypatch.setattr(socket_module, "MAX_MESSAGES_PER_DRAIN", 5)
    batches = []
    with connected(lambda frames: socket.send(frames)) as (socket, peer):
        for _ in range(200):
            peer.send(b"request")
        for _ in range(50):
            await asyncio.sleep(0)
            batches.append(len([peer.recv() for _ in iter(lambda: peer.poll(0), 0)]))
    assert sum(batches) == 200
    assert max(batches) <= 2 * 5  # one drain is scheduled, and one follows the signal


@in_virtual_time
async def test_messages_can_be_delivered_without_the_event_loop_but_none_after_the_close(monkeypatch):
    monkeypatch.setattr(socket_module, "MAX_MESSAGES_PER_DRAIN", 2)
    received = []

    def on_frames(frames):
        received.extend(frames)
        if frames == [b"close"]:
            socket.close()

    with connected(on_frames) as (socket, peer):
        for burst in ([b"1", b"2", b"3"], [b"close", b"late"]):
            for frame in burst:
                peer.send(frame)
            socket.deliver_received_messages()
            assert received[:3] == [b"1", b"2", b"3"]
        await settle()
    assert received[3:] == [b"close"]


@in_virtual_time
async def test_a_send_does_not_hide_an_incoming_message():
    received = []
    with connected(received.append) as (socket, peer):
        for frames in ([b"one"], [b"a", b"b", bytes(socket_module.ZERO_COPY_THRESHOLD_BYTES)]):
            await settle()
            peer.send(b"incoming")
            socket.send(frames)
            assert peer.recv_multipart(zmq.DONTWAIT) == frames
        await settle()
    assert received == [[b"incoming"]] * 2


@in_virtual_time
async def test_a_server_never_blocks_and_tells_a_full_queue_from_an_absent_peer(monkeypatch):
    monkeypatch.setattr(socket_module, "MAX_QUEUED_MESSAGES", 2)
    port, endpoint = ZmqTransport().listen(f"inproc://{uuid.uuid4()}", print)
    with contextlib.closing(port), open_socket(zmq.DEALER) as peer:
        peer.routing_id = b"slow"
        peer.connect(endpoint)
        await settle()
        with pytest.raises(QueueFull):
            for _ in range(10):
                port.send([b"slow", b"reply"])
        with pytest.raises(CannotSend) as caught:
            port.send([b"absent", b"reply"])
        assert (type(caught.value), port.closed) == (CannotSend, False)
    assert port.closed


@in_virtual_time
async def test_a_new_connection_takes_over_the_identity_of_an_old_one():
    received = []
    port, endpoint = ZmqTransport().listen(f"inproc://{uuid.uuid4()}", received.append)
    with contextlib.closing(port), open_socket(zmq.DEALER) as old, open_socket(zmq.DEALER) as new:
        for peer, frame in [(old, b"old"), (new, b"new")]:
            peer.routing_id = b"same"
            peer.connect(endpoint)
            peer.send(frame)
            await settle()
    assert received == [[b"same", b"old"], [b"same", b"new"]]


def test_a_socket_limits_the_size_of_a_message_and_how_long_it_delays_the_exit(monkeypatch):
    with zmq.Context() as context:
        monkeypatch.setattr(zmq.Context, "instance", lambda: context)
        socket = open_socket(zmq.DEALER)
        assert (socket.maxmsgsize, socket.linger) == (64 * 2**20, LINGER_MS)
        socket_module.destroy_context()
        assert (socket.closed, context.closed) == (True, True)


@pytest.mark.parametrize("is_restarted", [False, True])
@in_real_time
async def test_a_server_uses_the_socket_that_was_created_for_it(tmp_path, opened_sockets, is_restarted):
    endpoint, path, umask = ipc_endpoint(tmp_path, "a", "work"), tmp_path / "a.work", os.umask(0o022)
    if is_restarted:
        path.write_text("left by an earlier process")
    prebind_socket(endpoint, 0o660)
    assert os.umask(umask) == 0o022
    with contextlib.closing(Server("test@a", endpoint)) as server, contextlib.closing(Client("adder@b")) as client:
        server.register(Echo, Counter().echo)
        server.start()
        assert await client.request(endpoint, Echo("hi"), timeout_s=LIMIT_S) == Text("adder@b:hi")
        assert stat.filemode(path.stat().st_mode) == "srw-rw----"
        assert not os.get_blocking(opened_sockets[0].use_fd)


def test_a_failed_send_does_not_hide_an_incoming_message(tmp_path):
    async def scenario() -> None:
        received: asyncio.Queue[list[bytes]] = asyncio.Queue()
        with open_socket(zmq.ROUTER) as router, open_socket(zmq.DEALER) as dealer:
            router.setsockopt(zmq.ROUTER_MANDATORY, 1)
            router.bind(f"ipc://{tmp_path}/s")
            dealer.connect(f"ipc://{tmp_path}/s")
            socket = LoopSocket(router, received.put_nowait)
            dealer.send(b"first")
            await asyncio.wait_for(received.get(), LIMIT_S)

            dealer.send(b"second")
            descriptor, deadline = [router.FD], time.monotonic() + LIMIT_S
            assert select.select(descriptor, [], [], LIMIT_S)[0]
            while select.select(descriptor, [], [], 0)[0] and time.monotonic() < deadline:
                with pytest.raises(zmq.ZMQError):  # libzmq consumes the signal in a send at most once per millisecond
                    socket.send([b"unknown peer", b"reply"])

            assert (await asyncio.wait_for(received.get(), LIMIT_S))[-1] == b"second"
            socket.close()

    asyncio.run(scenario())
