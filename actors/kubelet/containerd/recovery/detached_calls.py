"""CRI calls that complete even if the kubelet dies.

containerd cancels a call when its connection closes. Most calls are safely rolled back, but two kinds are not. A
container whose start is cancelled may already have run, and the next kubelet would run it again. A cancelled sandbox
creation can leak its shim. These calls use a separate connection that a small shell process (the helper, 0.3 MB) holds
open for one call timeout after the kubelet dies.

A start is still cancelled if both processes die, or containerd does. `was_start_cancelled_before_process_ran` then
identifies the containers that certainly did not run.
"""

import asyncio
import contextlib
import os
import socket
import stat
from collections.abc import Callable
from pathlib import Path
from typing import Any, Protocol

from kubus.actors.kubelet.runtime.runtime import RuntimeRejectedError, RuntimeUnreachableError
from kubus.runtime.background import spawn
from kubus.runtime.linux.sockets import peer_pid
from kubus.runtime.system.command import find_program

# The helper's stdin is a pipe from the kubelet. A line tells it to exit. EOF means that the kubelet died, and it then
# waits for $0 seconds or until containerd (PID $1) exits.
SOCKET_HOLDER_SCRIPT = 'read -r line || { n=0; while [ $n -lt "$0" ] && kill -0 "$1"; do n=$((n + 1)); sleep 1; done; }'


class RpcConnection(Protocol):
    """The methods of a containerd gRPC connection that are needed for calls that outlive the kubelet."""

    async def connect(self, timeout_s: float) -> None: ...

    async def call(self, method: str, request: Any, timeout_s: float) -> Any: ...

    async def close(self, grace_s: float = 0.0) -> None: ...


class CrashSurvivingConnection:
    """A containerd connection that a helper process holds open if the kubelet dies.

    The connection is created on first use and recreated if lost. Calls may be concurrent.
    """

    def __init__(self, create_connection: Callable[[Path], RpcConnection], path: Path, limit_s: float):
        """Prepare a connection to containerd's socket at `path`. `limit_s` is the longest timeout of any call."""
        self._create_connection, self._path, self._limit_s = create_connection, path, limit_s
        self._lock = asyncio.Lock()
        self._connection: RpcConnection | None = None
        self._sockets: dict[int, int] = {}  # inode by descriptor; normally a single entry
        self._socket_holder: asyncio.subprocess.Process | None = None
        self._closing: set[asyncio.Task[None]] = set()

    async def call(self, method: str, request: Any, timeout_s: float) -> Any:
        """Call a gRPC method of containerd by name. Raises ContainerRuntimeError."""
        connection = self._connection
        if connection is None or not self._is_socket_holder_up_to_date():
            async with self._lock:
                if self._connection is None or not self._is_socket_holder_up_to_date():
                    await self._reconnect(timeout_s)
                connection = self._connection
        assert connection is not None, "there is no connection to containerd after reconnecting"
        return await connection.call(method, request, timeout_s)

    async def close(self) -> None:
        await self._disconnect(0.0)
        if self._closing:
            await asyncio.wait(self._closing)

    def _is_socket_holder_up_to_date(self) -> bool:
        """Return whether the helper process holds the current containerd socket, which changes if gRPC reconnects."""
        if self._socket_holder is None or self._socket_holder.returncode is not None:
            return False
        return all(_socket_inode(descriptor) == inode for descriptor, inode in self._sockets.items())

    async def _reconnect(self, timeout_s: float) -> None:
        await self._disconnect(self._limit_s)
        before = _sockets_connected_to(str(self._path))
        connection = self._create_connection(self._path)
        try:
            await connection.connect(timeout_s)
            after = _sockets_connected_to(str(self._path))
            sockets = {descriptor: inode for descriptor, inode in after.items() if before.get(descriptor) != inode}
            self._socket_holder = await _start_socket_holder_process(list(sockets), self._limit_s)
        except BaseException:
            await connection.close()
            raise
        self._connection, self._sockets = connection, sockets

    async def _disconnect(self, grace_s: float) -> None:
        """Stop the helper process and close the containerd connection, allowing `grace_s` for in-flight calls."""
        if self._connection is not None:
            closing = spawn(self._connection.close(grace_s), "close containerd connection")
            self._connection = None
            self._closing.add(closing)
            closing.add_done_callback(self._closing.discard)
        holder, self._socket_holder = self._socket_holder, None
        if holder is None:
            return
        assert holder.stdin is not None, "the helper process was started with a pipe as its stdin"
        with contextlib.suppress(BrokenPipeError, ConnectionResetError):  # the helper was killed
            holder.stdin.write(b"\n")
            await holder.stdin.drain()
        holder.stdin.close()
        await holder.wait()


async def _start_socket_holder_process(sockets: list[int], limit_s: float) -> asyncio.subprocess.Process:
    """Start a process that keeps sockets to containerd open if the kubelet dies. Raises ContainerRuntimeError."""
    if not sockets:
        raise RuntimeUnreachableError("containerd closed the connection right after it was opened")
    shell = find_program("sh")
    if shell is None:
        raise RuntimeRejectedError("sh is not installed; it is required to start containers")
    arguments = ["-c", SOCKET_HOLDER_SCRIPT, str(round(limit_s)), str(_peer_pid(sockets[0]))]
    silent = asyncio.subprocess.DEVNULL
    try:
        return await asyncio.create_subprocess_exec(
            shell, *arguments, stdin=asyncio.subprocess.PIPE, stdout=silent, stderr=silent, pass_fds=sockets,
            start_new_session=True,
        )  # fmt: skip
    except OSError as error:
        raise RuntimeRejectedError(
            f"cannot start the helper that keeps containerd connected: {error.strerror}"
        ) from error


def _peer_pid(descriptor: int) -> int:
    with socket.fromfd(descriptor, socket.AF_UNIX, socket.SOCK_STREAM) as copy:
        return peer_pid(copy)


def _sockets_connected_to(path: str) -> dict[int, int]:
    """Return the inode, by file descriptor, of each socket in this process that is connected to `path`."""
    found = {}
    for name in os.listdir("/proc/self/fd"):
        inode = _socket_inode(int(name))
        if not inode:
            continue
        with socket.fromfd(int(name), socket.AF_UNIX, socket.SOCK_STREAM) as copy, contextlib.suppress(OSError):
            if copy.getpeername() == path:  # raises OSError if not connected
                found[int(name)] = inode
    return found


def _socket_inode(descriptor: int) -> int:
    """Return the inode of a socket, or 0 if the descriptor is closed or not a socket."""
    try:
        found = os.fstat(descriptor)
    except OSError:
        return 0
    return found.st_ino if stat.S_ISSOCK(found.st_mode) else 0
