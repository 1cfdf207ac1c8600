"""One listening socket for all balancers of a machine, so that clients keep their address if one balancer is lost.

The first balancer to start opens the socket. Each passes it on to later ones through a Unix socket in the run
directory. Unlike with SO_REUSEPORT, there is one queue of connections, so none waits for a balancer that is paused, and
another cluster cannot bind the same port.
"""

import asyncio
import contextlib
import fcntl
import os
import socket
from collections.abc import Callable
from pathlib import Path
from typing import Any

from kubus.bus.address import socket_file_name

SOCKET_NAME = "share"
RECEIVE_TIMEOUT_S = 1.0  # after which another balancer is asked
RETRY_DELAY_S = 0.05  # while another balancer is starting, or this one has no file descriptor left
STANDBY_DELAY_S = 0.05  # a working balancer accepts a connection much sooner


class SharedListener:
    def __init__(self, listener: socket.socket, offer: socket.socket, log: Any) -> None:
        self.listener, self._offer, self._log = listener, offer, log

    @classmethod
    async def open(cls, run_dir: Path, name: str, bind: Callable[[], socket.socket], log: Any) -> SharedListener:
        """Get the socket from a running balancer, or else from `bind`. Waits while only paused balancers have it."""
        while True:
            # The file outlives the cluster, whose next start may use another user.
            lock = os.open(run_dir / f"balancers-{os.geteuid()}.lock", os.O_RDONLY | os.O_CREAT, 0o600)
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)  # otherwise two could each choose a free port
                listener = await asyncio.to_thread(_receive_listener, run_dir) or bind()
                return cls(listener, _listen_at(run_dir / socket_file_name(name, SOCKET_NAME)), log)
            except (BlockingIOError, TimeoutError) as error:
                log.debug("waiting for another balancer", error=str(error))
            finally:
                os.close(lock)
            await asyncio.sleep(RETRY_DELAY_S)

    async def share(self) -> None:
        """Pass the socket to each balancer that asks, until cancelled. Then close this balancer's copy."""
        with self._offer, self.listener:
            while True:
                await _wait_until_readable(self._offer)
                for connection in await self._accept_waiting(self._offer):
                    with connection, contextlib.suppress(OSError):  # the other balancer has given up
                        socket.send_fds(connection, [b"\0"], [self.listener.fileno()])

    async def stand_by(self, on_connection: Callable[[socket.socket], object]) -> None:
        """Accept the connections that the other balancers leave waiting, until cancelled."""
        with self.listener.dup() as listener:
            while True:
                await _wait_until_readable(listener)
                await asyncio.sleep(STANDBY_DELAY_S)
                for connection in await self._accept_waiting(listener):
                    on_connection(connection)

    async def _accept_waiting(self, listener: socket.socket) -> list[socket.socket]:
        connections: list[socket.socket] = []
        while True:
            try:
                connections.append(listener.accept()[0])
            except BlockingIOError:
                return connections
            except OSError as error:
                self._log.warning("cannot accept a connection", error=str(error))
                await asyncio.sleep(RETRY_DELAY_S)
                return connections


def _receive_listener(run_dir: Path) -> socket.socket | None:
    """Return None if no balancer is running. Raises TimeoutError if one is, but none has passed the socket."""
    silent = []
    for path in sorted(run_dir.glob(f"balancer@*.{SOCKET_NAME}")):
        with socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(RECEIVE_TIMEOUT_S)
            try:
                connection.connect(os.fspath(path))
                descriptors = socket.recv_fds(connection, 1, 1)[1]
            except ConnectionRefusedError, FileNotFoundError:  # it has exited
                continue
            except TimeoutError, BlockingIOError, ConnectionResetError:
                descriptors = []
        if descriptors:
            listener = socket.socket(fileno=descriptors[0])
            listener.setblocking(False)
            return listener
        silent.append(path.stem)
    if silent:
        raise TimeoutError(f"no response from {', '.join(silent)}")
    return None


def _listen_at(path: Path) -> socket.socket:
    path.unlink(missing_ok=True)
    offer = socket.socket(socket.AF_UNIX)
    offer.bind(os.fspath(path))
    path.chmod(0o600)
    offer.listen()
    offer.setblocking(False)
    return offer


async def _wait_until_readable(listener: socket.socket) -> None:
    loop, is_readable = asyncio.get_running_loop(), asyncio.Event()
    loop.add_reader(listener.fileno(), is_readable.set)
    try:
        await is_readable.wait()
    finally:
        loop.remove_reader(listener.fileno())
