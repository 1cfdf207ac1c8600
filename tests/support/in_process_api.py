"""An HTTP client for the API server of an `InProcessCluster`.

Requests pass through the server's real HTTP parser, token authentication and response writer. Only the socket and TLS
are left out. The cluster runs while the client waits for a response.
"""

import asyncio
import http.client
import io
import threading
from collections.abc import Callable
from typing import Any

from kubus.actors.apiserver.request.call import Identity
from kubus.simulation.cluster import InProcessCluster
from tests.judges.conformance.access import TIMEOUT_S, Api

NODE, SERVER = "m1", "apiserver@m1"
ADMINISTRATOR = Identity("kubernetes-admin", ("system:masters", "system:authenticated"))


class InProcessApi(Api):
    """A client that is the administrator, unless it has a token."""

    def __init__(self, cluster: InProcessCluster, headers: dict[str, str] | None = None, token: str = ""):
        self.cluster = cluster
        self.headers = (headers or {}) | ({"Authorization": f"Bearer {token}"} if token else {})
        self._identity = None if token else ADMINISTRATOR
        self._local = threading.local()

    def connect(self) -> http.client.HTTPConnection:
        connection = http.client.HTTPConnection(NODE)
        connection.auto_open = False  # it would open a real socket
        connection.sock = _ClientSocket(self.cluster, self._identity)
        return connection

    def wait_for(self, condition: Callable[[], Any], what: str, limit_s: float) -> Any:
        """Settle the cluster, and check the condition once."""
        self.cluster.settle()
        result = condition()
        assert result, f"not true in the settled cluster: {what}"
        return result


class _ServerTransport(asyncio.Transport):
    """The server's end of a connection. Its methods run in the server's process."""

    def __init__(self) -> None:
        super().__init__()
        self.unread = bytearray()
        self._is_closed = False

    def accept(self, server: Any, identity: Identity | None) -> None:
        self._connection = server._https._create_connection()
        self._connection.connection_made(self)
        self._connection.identity = identity  # as from a client certificate

    def receive(self, data: bytes) -> None:
        if not self._is_closed:
            self._connection.data_received(data)

    def write(self, data: bytes) -> None:
        self.unread += data

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        """Do nothing, because the client's buffer has no limit."""

    def is_closing(self) -> bool:
        return self._is_closed

    def close(self) -> None:
        if not self._is_closed:
            self._is_closed = True
            asyncio.get_running_loop().call_soon(self._connection.connection_lost, None)

    abort = close


class _ClientSocket:
    """The methods of a blocking socket that http.client uses. The timeout is in virtual time."""

    def __init__(self, cluster: InProcessCluster, identity: Identity | None) -> None:
        self._world, self._process = cluster.world, cluster.machines[NODE].processes[SERVER]
        self._peer, self._timeout_s = _ServerTransport(), TIMEOUT_S
        self._process.call_soon(self._peer.accept, cluster.actors[SERVER], identity)

    def settimeout(self, timeout_s: float) -> None:
        self._timeout_s = timeout_s

    def sendall(self, data: bytes) -> None:
        self._process.call_soon(self._peer.receive, data)

    def recv_into(self, buffer: memoryview) -> int:
        self._world.run_until(self._is_readable, self._timeout_s)
        if not self._is_readable():
            raise TimeoutError(f"no data within {self._timeout_s:g} s of virtual time")
        size = min(len(buffer), len(self._peer.unread))
        buffer[:size] = self._peer.unread[:size]
        del self._peer.unread[:size]
        return size

    def makefile(self, mode: str) -> io.BufferedReader:
        return io.BufferedReader(_Reader(self))

    def close(self) -> None:
        self._process.call_soon(self._peer.close)

    def _is_readable(self) -> bool:
        return bool(self._peer.unread) or self._peer.is_closing() or self._process.exit_status is not None


class _Reader(io.RawIOBase):
    def __init__(self, socket: _ClientSocket) -> None:
        self._socket = socket

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: memoryview) -> int:
        return self._socket.recv_into(buffer)
