"""A client's messages belong to one connection, and the client recovers from the loss of that connection."""

import asyncio
import contextlib
import errno
import socket as sockets
import struct
import uuid
from unittest.mock import Mock

import pytest
import zmq

from kubus.bus import CannotSend, Client, StreamLost, Unavailable, ZmqTransport, ipc_endpoint
from kubus.bus.transport import HANDSHAKE_FAILURE_REASONS, HANDSHAKE_RETRY_DELAY_S, RECONNECT_MAX_MS, RECONNECT_MS
from kubus.bus.zeromq.socket import context, open_socket
from tests.bus.echo_server import LIMIT_S, Count, Echo, Text, run, served
from tests.bus.scripted import in_virtual_time, is_at_rest, settle
from tests.support.polling import until

UP, DOWN, REJECTED = zmq.EVENT_HANDSHAKE_SUCCEEDED, zmq.EVENT_DISCONNECTED, zmq.EVENT_HANDSHAKE_FAILED_AUTH
LARGE = Echo("x" * 2**20)  # exceeds the kernel's socket buffer, so the following messages stay in the client's queue


@contextlib.asynccontextmanager
async def stalled_server(tmp_path):
    """Yield a socket that reads nothing, its endpoint, and a connected client."""
    endpoint = ipc_endpoint(tmp_path, "test@a", "work")
    with context().socket(zmq.ROUTER) as socket, contextlib.closing(Client("adder@b")) as client:
        socket.rcvhwm = 1
        socket.bind(endpoint)
        assert await client.reaches(endpoint, LIMIT_S)
        yield socket, endpoint, client


@pytest.fixture
def late_reaper(monkeypatch):
    """Delay the closing of client sockets until the test ends, as libzmq's reaper thread does on a busy machine."""
    close, delayed = zmq.Socket.close, []

    def close_later(socket, linger=None):
        if not socket.closed and socket.type == zmq.DEALER:
            delayed.append(socket)
        else:
            close(socket, linger)

    monkeypatch.setattr(zmq.Socket, "close", close_later)
    yield
    assert delayed[0].linger == 0  # the reaper would otherwise try to send the queue
    for socket in delayed:
        close(socket, 0)


def test_requests_that_failed_on_a_disconnect_do_not_reach_the_restarted_server(tmp_path, late_reaper):
    async def scenario():
        async with stalled_server(tmp_path) as (socket, endpoint, client):
            errors = []
            for _ in range(20):
                assert client.tell(endpoint, LARGE, lambda _, error: errors.append(type(error)), timeout_s=LIMIT_S)
            socket.close()
            await until(lambda: errors == [Unavailable] * 20)
            async with served(tmp_path) as (_, restarted, _):
                assert await client.request(endpoint, Echo("hi"), timeout_s=LIMIT_S) == Text("adder@b:hi")
                assert restarted.traffic == {"adder@b": {"test.echo": 1}}

    run(scenario())


def test_client_reconnects_after_a_cancellation_did_not_fit_into_its_queue(tmp_path, monkeypatch):
    monkeypatch.setattr("kubus.bus.zeromq.socket.MAX_QUEUED_MESSAGES", 40)

    async def scenario():
        async with stalled_server(tmp_path) as (_, endpoint, client), client.stream(endpoint, Count(1)) as items:
            async with client.stream(endpoint, Count(1)):
                while client.tell(endpoint, LARGE, lambda *_: None, timeout_s=LIMIT_S):
                    pass
            with pytest.raises(StreamLost, match="failed to send a control message"):
                await anext(items)
            assert await client.reaches(endpoint, LIMIT_S)

    run(scenario())


class Monitored:
    """A client's port to an in-process server. The test reports the events of the connection, in place of libzmq."""

    def __init__(self, monkeypatch):
        self.calls, self.sockets, self._monitors = [], [], []
        self.on_down = lambda: None
        self.server = open_socket(zmq.DEALER)
        self.server.bind(endpoint := f"inproc://{uuid.uuid4()}")
        monkeypatch.setattr(zmq.Socket, "get_monitor_socket", lambda socket, _: self._open_monitor(socket))
        self.port = ZmqTransport().connect(endpoint, self.calls.extend, lambda: self.calls.append("up"), self._down)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.port.close()
        is_closed = [each.closed for each in self.sockets + [monitor for _, monitor in self._monitors]]
        for socket in (self.server, *(reporter for reporter, _ in self._monitors)):
            socket.close()
        assert all(is_closed)

    async def report(self, *events):
        for event in events:
            self._monitors[-1][0].send_multipart([struct.pack("=HI", event, 0xFFFFFFFF), b"endpoint"])
        await settle()

    async def reconnects_after(self, delay_s):
        """Return whether exactly one socket is opened, at the end of the delay."""
        before = len(self.sockets)
        await asyncio.sleep(0.99 * delay_s)
        early = len(self.sockets)
        await asyncio.sleep(0.02 * delay_s)
        return before == early == len(self.sockets) - 1 and await is_at_rest()

    def _open_monitor(self, socket):
        reporter, monitor = open_socket(zmq.PAIR), open_socket(zmq.PAIR)
        reporter.bind(endpoint := f"inproc://{uuid.uuid4()}")
        monitor.connect(endpoint)
        self.sockets.append(socket)
        self._monitors.append((reporter, monitor))
        return monitor

    def _down(self):
        self.on_down()
        self.calls.append("down")


@in_virtual_time
async def test_a_port_sends_only_between_a_handshake_and_a_disconnect(monkeypatch):
    with Monitored(monkeypatch) as link:
        for _ in range(2):
            with pytest.raises(CannotSend):
                link.port.send([b"early"])
            await link.report(UP)
            link.port.send([b"request"])
            assert link.server.recv(zmq.DONTWAIT) == b"request"
            await link.report(DOWN)
            assert link.sockets[-1].closed and await link.reconnects_after(RECONNECT_MS / 1000)
        assert link.calls == ["up", "down"] * 2


@in_virtual_time
async def test_the_replies_before_a_disconnect_can_still_be_read(monkeypatch):
    with Monitored(monkeypatch) as link:
        link.on_down = lambda: (link.server.send(b"reply"), link.port.deliver_received_messages())
        await link.report(UP, DOWN)
        assert link.calls == ["up", b"reply", "down"]


@pytest.mark.parametrize("failure", HANDSHAKE_FAILURE_REASONS)
@in_virtual_time
async def test_failed_handshakes_are_explained_and_retried_on_one_new_socket_until_one_succeeds(monkeypatch, failure):
    with Monitored(monkeypatch) as link:
        for _ in range(2):
            await link.report(failure, DOWN, failure, DOWN)
            with pytest.raises(CannotSend, match=HANDSHAKE_FAILURE_REASONS[failure]):
                link.port.send([b"request"])
            assert await link.reconnects_after(HANDSHAKE_RETRY_DELAY_S)
        await link.report(failure, DOWN, UP)
        assert (link.calls, link.port.handshake_error, await is_at_rest()) == (["up"], "", True)
        await link.report(failure)
        assert link.calls == ["up"] and await link.reconnects_after(HANDSHAKE_RETRY_DELAY_S)


@pytest.mark.parametrize("events", [[], [UP], [UP, DOWN], [REJECTED], [UP, REJECTED, DOWN]])
@in_virtual_time
async def test_a_closed_port_never_reconnects(monkeypatch, events):
    with Monitored(monkeypatch) as link:
        await link.report(*events)
    assert link.port.closed and await is_at_rest()


@in_virtual_time
async def test_a_port_that_is_closed_during_its_disconnect_never_reconnects(monkeypatch):
    with Monitored(monkeypatch) as link:
        link.on_down = link.port.close
        await link.report(UP, DOWN)
        assert await is_at_rest()


@in_virtual_time
async def test_a_port_reconnects_after_its_process_ran_out_of_file_descriptors(monkeypatch, opened_sockets):
    with Monitored(monkeypatch) as link:
        await link.report(UP, DOWN)
        with monkeypatch.context() as patch:
            patch.setattr(zmq.Socket, "get_monitor_socket", Mock(side_effect=zmq.ZMQError(errno.EMFILE)))
            await asyncio.sleep(RECONNECT_MS / 1000)
        assert "Too many open files" in link.port.handshake_error and opened_sockets[-1].closed
        assert await link.reconnects_after(RECONNECT_MAX_MS / 1000)


def test_failed_handshakes_do_not_block_a_client_whose_event_loop_is_not_running(monkeypatch):
    """Each failure queues two events, and libzmq's default queue holds 2,000."""
    monkeypatch.setattr("kubus.bus.transport.RECONNECT_MS", 1)

    async def scenario():
        with sockets.create_server(("127.0.0.1", 0)) as server:
            server.settimeout(LIMIT_S)
            port = ZmqTransport().connect(f"tcp://127.0.0.1:{server.getsockname()[1]}", Mock(), Mock(), Mock())
            for _ in range(1200):
                server.accept()[0].close()
            await until(lambda: port.handshake_error)
            port.close()
            return port.handshake_error

    assert asyncio.run(scenario()) == HANDSHAKE_FAILURE_REASONS[zmq.EVENT_HANDSHAKE_FAILED_NO_DETAIL]
