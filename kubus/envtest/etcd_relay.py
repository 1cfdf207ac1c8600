"""Passes the gRPC connections at etcd's client URL to the datastore, for aggregated API servers.

gRPC cannot share a port with the HTTP endpoint. Its server starts at the first connection, because few suites need it.
"""

import socket
import threading

HTTP2_PREFACE = b"PRI * HTTP/2.0\r\n"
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
        """Copy data in both directions until the connection ends."""
        import asyncio  # few suites need it, and each of their control planes would start later

        from kubus.runtime.socket_copy import join_sockets

        self.has_client.set()
        if not self._is_serving.wait(START_TIMEOUT_S):
            return
        with socket.create_connection(("127.0.0.1", self._port)) as server:
            server.sendall(received)
            asyncio.run(join_sockets(client, server))
