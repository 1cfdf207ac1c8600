"""Passes the gRPC connections at etcd's client URL to the datastore, for aggregated API servers.

gRPC cannot share a port with the HTTP endpoint. Its server starts at the first connection, because few suites need it.
"""

import contextlib
import socket
import threading

HTTP2_PREFACE = b"PRI * HTTP/2.0\r\n"
CHUNK_BYTES = 64 << 10
START_TIMEOUT_S = 60.0  # a client whose connection is closed connects again


class EtcdRelay:
    def __init__(self) -> None:
        self.has_client = threading.Event()
        self._is_serving = threading.Event()
        self._port = 0

    def set_port(self, port: int) -> None:
        self._port = port
        self._is_serving.set()

    def relay(self, client: socket.socket, received: bytes) -> None:
        """Copy data in both directions until one side closes its connection."""
        self.has_client.set()
        if not self._is_serving.wait(START_TIMEOUT_S):
            return
        with socket.create_connection(("127.0.0.1", self._port)) as server:
            for connection in (client, server):
                connection.settimeout(None)
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            server.sendall(received)
            responses = threading.Thread(target=_copy, args=(server, client), daemon=True)
            responses.start()
            _copy(client, server)
            responses.join()


def _copy(source: socket.socket, target: socket.socket) -> None:
    with contextlib.suppress(ConnectionError):
        while data := source.recv(CHUNK_BYTES):
            target.sendall(data)
    with contextlib.suppress(OSError):  # the target may have disconnected first
        target.shutdown(socket.SHUT_RDWR)
