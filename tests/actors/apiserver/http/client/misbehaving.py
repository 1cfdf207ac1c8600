"""Misbehaving servers on loopback, and a detector for file descriptors that are closed twice.

A second close would hit an unrelated connection. The detector therefore takes every descriptor number that becomes free
while calls fail, and checks that all are still open at the end.
"""

import asyncio
import contextlib
import gc
import os
import random
import socket
import ssl
import struct
import threading
import time
from collections.abc import Callable, Iterator

Behave = Callable[["Peer"], None]

OK = b"HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: 2\r\n\r\n{}"


class Peer:
    """The server's end of one connection."""

    def __init__(self, connection: socket.socket, context: ssl.SSLContext) -> None:
        self._connection = connection
        self._context = context

    def reset(self) -> None:
        self._connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        self._connection.close()

    def secure(self) -> None:
        self._connection = self._context.wrap_socket(self._connection, server_side=True)

    def read_request(self) -> bytes:
        """Return the beginning of what the client sends."""
        return self._connection.recv(65536)

    def send(self, data: bytes) -> None:
        self._connection.sendall(data)

    def close(self) -> None:
        self._connection.close()


class Server:
    """Treats each connection by `behave`, in a thread of its own."""

    def __init__(self, context: ssl.SSLContext, behave: Behave) -> None:
        self.behave = behave
        self.connections = 0
        self._context = context
        self._listener = socket.create_server(("127.0.0.1", 0), backlog=256)
        threading.Thread(target=self._accept, daemon=True).start()

    @property
    def port(self) -> int:
        return self._listener.getsockname()[1]

    def _accept(self) -> None:
        with contextlib.suppress(OSError):  # closed, at the end of the test
            while True:
                connection, _ = self._listener.accept()
                self.connections += 1
                connection.settimeout(60)  # longer than any test leaves a working server idle
                threading.Thread(target=self._treat, args=(Peer(connection, self._context),), daemon=True).start()

    def _treat(self, peer: Peer) -> None:
        with contextlib.suppress(OSError):  # the client has left
            self.behave(peer)
        with contextlib.suppress(OSError):
            peer.close()

    def close(self) -> None:
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()


@contextlib.contextmanager
def serving(context: ssl.SSLContext, behave: Behave) -> Iterator[Server]:
    server = Server(context, behave)
    try:
        yield server
    finally:
        server.close()


class Bystanders:
    """File descriptors that the code under test must not close."""

    def __init__(self) -> None:
        self._all: dict[int, tuple[int, int]] = {}
        self.lost = 0

    async def take_what_is_free(self, turns: int = 8) -> None:
        for _ in range(turns):
            for _ in range(4):
                number = os.open(os.devnull, os.O_RDONLY)
                self.lost += number in self._all  # it was closed, or it would not be free
                self._all[number] = (0, 0)
            await asyncio.sleep(0)

    def leave(self) -> None:
        """Count those that are lost, and close the others."""
        gc.collect()
        for number in self._all:
            try:
                os.close(number)
            except OSError:
                self.lost += 1
        self._all.clear()


# -- what servers do


def resets_at_once(peer: Peer) -> None:
    peer.reset()


def resets_in_the_handshake(peer: Peer) -> None:
    peer.read_request()
    peer.reset()


def speaks_no_tls(peer: Peer) -> None:
    peer.read_request()
    peer.send(b"HTTP/1.1 400 Bad Request\r\n\r\n")


def resets_after_request(peer: Peer) -> None:
    peer.secure()
    peer.read_request()
    peer.reset()


def closes_after_request(peer: Peer) -> None:
    peer.secure()
    peer.read_request()


def hangs(peer: Peer) -> None:
    peer.secure()
    while peer.read_request():
        pass


def never_shakes_hands(peer: Peer) -> None:
    while peer.read_request():
        pass


def answers_half(peer: Peer) -> None:
    peer.secure()
    peer.read_request()
    peer.send(OK[:-1])


def answers_half_and_resets(peer: Peer) -> None:
    peer.secure()
    peer.read_request()
    peer.send(OK[:-1])
    peer.reset()


def answers_garbage(peer: Peer) -> None:
    peer.secure()
    peer.read_request()
    peer.send(random.Random(1).randbytes(4096))


def has_endless_headers(peer: Peer) -> None:
    peer.secure()
    peer.read_request()
    peer.send(b"HTTP/1.1 200 OK\r\n")
    while True:
        peer.send(b"X-More: " + b"x" * 1000 + b"\r\n")


def has_endless_interim_answers(peer: Peer) -> None:
    peer.secure()
    peer.read_request()
    while True:
        peer.send(b"HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\n")


def has_an_endless_body(peer: Peer) -> None:
    peer.secure()
    peer.read_request()
    peer.send(b"HTTP/1.1 200 OK\r\n\r\n")
    while True:
        peer.send(b" " * 65536)


def redirects(peer: Peer) -> None:
    peer.secure()
    peer.read_request()
    peer.send(b"HTTP/1.1 302 Found\r\nLocation: /elsewhere\r\nContent-Length: 0\r\n\r\n")


def drips(peer: Peer) -> None:
    peer.secure()
    peer.read_request()
    for i in range(len(OK)):
        peer.send(OK[i : i + 1])
        time.sleep(0.2)


def behaves(peer: Peer) -> None:
    """Respond to every request on one connection."""
    peer.secure()
    while peer.read_request():
        peer.send(OK)


def by_chance(seed: int) -> Behave:
    """Return a server that randomly truncates, changes or repeats its response on each connection."""
    chance, lock = random.Random(seed), threading.Lock()

    def behave(peer: Peer) -> None:
        with lock:
            one = random.Random(chance.random())
        if one.random() < 0.2:
            return resets_at_once(peer) if one.random() < 0.5 else peer.send(one.randbytes(one.randrange(1, 300)))
        peer.secure()
        for _ in range(one.randrange(1, 4)):
            if not peer.read_request():
                return None
            answer = bytearray(OK * one.choice((1, 1, 2)))
            for _ in range(one.choice((0, 0, 1, 5))):
                answer[one.randrange(len(answer))] = one.randrange(256)
            peer.send(bytes(answer[: one.randrange(1, len(answer) + 1)] if one.random() < 0.5 else answer))
            if one.random() < 0.3:
                return peer.reset()
        return None

    return behave
