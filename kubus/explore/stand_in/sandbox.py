"""Gives each copy of an operator its own ports and mount points, and relays TCP connections in both directions.

Most operators have a fixed webhook port and certificate directory, so parallel jobs would otherwise clash. The sandbox
is no security boundary: the operator keeps the user's access to the machine's files.
"""

import asyncio
import contextlib
import ipaddress
import json
import os
import socket
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from kubus.runtime.socket_copy import join_sockets
from kubus.runtime.system.files import atomic_write

LOOPBACK = "127.0.0.1"
CHUNK_BYTES = 64 * 1024
# A Service would wait for the Pod's readiness. This is the wait for a new process to listen, within a webhook's 10 s.
LISTEN_TIMEOUT_S, LISTEN_POLL_S = 8.0, 0.05

Spawn = Callable[[Sequence[str], Mapping[str, str], Sequence[int]], None]  # command, environment, inherited descriptors


@dataclass(frozen=True)
class ClusterAccess:
    """Gives a sandbox a name server at 127.0.0.1, and TCP ports at all addresses of some networks."""

    cidrs: Sequence[str]
    ports: Sequence[int]
    connect: Callable[[str, int], socket.socket]  # receives the address and port that the operator has used
    answer: Callable[[bytes], bytes | None]
    note_unserved: Callable[[str, int], None]  # like `connect`, for all other ports of those networks


class Sandbox:
    """`host_ports` has a port of the host's loopback address for each of the operator's `ports`."""

    def __init__(self, directory: Path, ports: Collection[int]) -> None:
        self._directory = directory
        self._channel: socket.socket | None = None
        self._channel_lock = threading.Lock()
        self._outbound: list[_Relay | _PacketServer] = []
        listeners = {port: socket.create_server((LOOPBACK, 0)) for port in ports}
        self._inbound = [_Relay(listener, partial(self._connect, port)) for port, listener in listeners.items()]
        self.host_ports: dict[int, int] = {port: listener.getsockname()[1] for port, listener in listeners.items()}

    def start(
        self,
        spawn: Spawn,
        command: Sequence[str],
        environment: Mapping[str, str],
        mounts: Mapping[str, str],
        reachable_ports: Mapping[int, int],
        access: ClusterAccess,
    ) -> None:
        """Start a command that can reach only the ports of the host's loopback address to which its own are mapped."""
        root, file = self._directory / "root", self._directory / "launcher.json"
        root.mkdir(parents=True, exist_ok=True)
        settings = {"command": command, "environment": environment, "mounts": mounts, "ports": [*reachable_ports]}
        settings |= {"cidrs": access.cidrs, "cluster_ports": access.ports}
        atomic_write(file, json.dumps(settings | {"root": str(root)}), 0o600)
        self._disconnect()
        channel, inherited = socket.socketpair()
        with inherited:
            launcher = [sys.executable, "-P", "-m", "kubus.explore.stand_in.launcher"]
            spawn([*launcher, str(file), str(inherited.fileno())], os.environ, [inherited.fileno()])
        with contextlib.suppress(ConnectionError):  # the caller sees the launcher's exit status and output
            for port in reachable_ports.values():
                self._outbound.append(_Relay(_receive_socket(channel), partial(_connect_to_host, port)))
            for _ in access.ports:
                self._outbound.append(_Relay(_receive_socket(channel), access.connect))
            for handle in (access.answer, partial(_note_attempt, access)):
                self._outbound.append(_PacketServer(_receive_socket(channel), handle))
        self._channel = channel

    def close(self) -> None:
        self._disconnect()
        while self._inbound:
            self._inbound.pop().close()

    def create_socket(self) -> socket.socket:
        """Return a TCP socket in the operator's network. Raises ConnectionError if the operator is not running."""
        with self._channel_lock:
            if self._channel is None:
                raise ConnectionRefusedError("the operator is not running")
            self._channel.sendall(b".")
            return _receive_socket(self._channel)

    def _disconnect(self) -> None:
        with self._channel_lock:
            if self._channel is not None:
                self._channel.close()
            self._channel = None
        while self._outbound:
            self._outbound.pop().close()

    def _connect(self, port: int, *used_address: object) -> socket.socket:
        deadline = time.monotonic() + LISTEN_TIMEOUT_S
        while time.monotonic() < deadline:
            connection = self.create_socket()
            if connection.connect_ex((LOOPBACK, port)) == 0:
                return connection
            connection.close()
            time.sleep(LISTEN_POLL_S)
        raise ConnectionRefusedError(f"the operator does not listen on port {port}")


def why_unavailable() -> str:
    """Return why this user cannot create a sandbox, or "" if that is possible."""
    problems = []

    def run(command: Sequence[str], environment: Mapping[str, str], descriptors: Sequence[int]) -> None:
        with tempfile.TemporaryFile("w+") as output:  # the launcher's child would keep a pipe open
            if status := subprocess.call(command, env=environment, pass_fds=descriptors, stdout=output, stderr=output):
                output.seek(0)
                problems.append(output.read().strip() or f"exit status {status}")

    with tempfile.TemporaryDirectory() as directory, contextlib.closing(Sandbox(Path(directory), ())) as sandbox:
        no_access = ClusterAccess((), (), _refuse, lambda query: None, lambda address, port: None)
        sandbox.start(run, ["/bin/sh", "-c", ""], {}, {}, {}, no_access)
    return "".join(problems)


def _refuse(address: str, port: int) -> socket.socket:
    raise ConnectionRefusedError(f"{address}:{port} is outside the sandbox")


def _note_attempt(access: ClusterAccess, packet: bytes) -> None:
    """Report a TCP connection that no relay receives. The kernel refuses it, unless the operator has that port."""
    address, tcp_header = ipaddress.IPv4Address(packet[16:20]), packet[(packet[0] & 0x0F) * 4 :]
    port = int.from_bytes(tcp_header[2:4])
    if not address.is_loopback and port not in access.ports:
        access.note_unserved(str(address), port)


def _connect_to_host(port: int, *used_address: object) -> socket.socket:
    return socket.create_connection((LOOPBACK, port))


def _receive_socket(channel: socket.socket) -> socket.socket:
    _, descriptors, _, _ = socket.recv_fds(channel, 1, 1)
    if not descriptors:
        raise ConnectionResetError("the sandbox has ended")
    return socket.socket(fileno=descriptors[0])


class _Relay:
    """Joins each connection to a listener with a new one from `connect`, which receives the client's destination."""

    def __init__(self, listener: socket.socket, connect: Callable[[str, int], socket.socket]) -> None:
        self._listener = listener
        self._connect = connect
        self._accepting = _start_thread(self._accept)

    def close(self) -> None:
        self._listener.shutdown(socket.SHUT_RDWR)
        self._accepting.join()
        self._listener.close()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):  # from `close`
            while True:
                _start_thread(partial(self._join, self._listener.accept()[0]))

    def _join(self, client: socket.socket) -> None:
        # If the server is down, the client sees a closed connection.
        with client, contextlib.suppress(ConnectionError), self._connect(*client.getsockname()) as server:
            asyncio.run(join_sockets(client, server))


class _PacketServer:
    """Passes each packet of a socket to `answer`, and sends the response if there is one."""

    def __init__(self, listener: socket.socket, answer: Callable[[bytes], bytes | None]) -> None:
        self._listener = listener
        self._answer = answer
        self._serving = _start_thread(self._serve)

    def close(self) -> None:
        with contextlib.suppress(OSError):  # Linux reports that the socket is not connected, but wakes its reader
            self._listener.shutdown(socket.SHUT_RD)
        self._serving.join()
        self._listener.close()

    def _serve(self) -> None:
        while True:
            query, client = self._listener.recvfrom(CHUNK_BYTES)
            if client is None:  # from `close`
                return
            if response := self._answer(query):
                self._listener.sendto(response, client)


def _start_thread(work: Callable[[], None]) -> threading.Thread:
    thread = threading.Thread(target=work, name="kubus-explore-relay", daemon=True)
    thread.start()
    return thread
