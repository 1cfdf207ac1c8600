"""A relay passes on data, the end of each direction, and failures."""

import asyncio
import contextlib
import os
import socket
import struct
from concurrent.futures import ThreadPoolExecutor

import pytest
import uvloop

from kubus.runtime.socket_copy import join_sockets

TIMEOUT_S = 30.0


@pytest.fixture(params=[asyncio.run, uvloop.run], ids=["asyncio", "uvloop"])
def start_relay(request):
    """A function that returns a client, a server, and the future of the relay between them."""
    with ThreadPoolExecutor(1) as thread, contextlib.ExitStack() as sockets:
        listener = sockets.enter_context(socket.create_server(("127.0.0.1", 0)))

        def connect():
            return sockets.enter_context(socket.create_connection(listener.getsockname(), TIMEOUT_S))

        def relay(first, second, options):
            with first, second:
                request.param(join_sockets(first, second, **options))

        def start(**options):
            client, first, server, second = connect(), listener.accept()[0], connect(), listener.accept()[0]
            return client, server, thread.submit(relay, first, second, options)

        yield start


def read_all(connection):
    return b"".join(iter(lambda: connection.recv(4096), b""))


def test_a_large_response_arrives_whole_after_the_client_has_closed_its_direction(start_relay):
    client, server, relay = start_relay()
    response = os.urandom(16 << 20)
    client.sendall(b"request")
    client.shutdown(socket.SHUT_WR)
    assert read_all(server) == b"request"
    with ThreadPoolExecutor(1) as thread:
        received = thread.submit(read_all, client)
        server.sendall(response)
        server.close()
    assert received.result() == response
    relay.result(TIMEOUT_S)


def test_a_reset_ends_both_connections(start_relay):
    client, server, relay = start_relay()
    client.sendall(b"x")
    assert server.recv(1) == b"x"
    server.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    server.close()
    relay.result(TIMEOUT_S)
    assert read_all(client) == b""


def test_idle_connections_are_closed(start_relay):
    client, server, relay = start_relay(idle_timeout_s=0.05)
    relay.result(TIMEOUT_S)
    assert read_all(client) == read_all(server) == b""
