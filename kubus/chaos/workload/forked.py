"""Calls a function of the user's in a child process.

A thread would not do: it cannot be stopped when a driver hangs, and cannot join the user namespace of a rootless
cluster. The child is forked, so the function can be a closure or a lambda.
"""

import asyncio
import contextlib
import errno
import gc
import os
import signal
import socket
import stat
import sys
import threading
import time
import warnings
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, NoReturn

import msgspec

from kubus.runtime.linux import libc
from kubus.verdict import last_lines

PARENT_POLL_S = 1.0  # a child outlives a killed parent for at most this long
CHUNK_BYTES = 2**16
MAX_ERROR_LENGTH = 300  # every failed operation of a history has such a text
PERMANENT_ERRORS = ("NameError", "ModuleNotFoundError", "exit status 127")  # waiting for the application cannot help


class CallError(Exception):
    """The function raised an exception or did not return in time, or its process died."""


@dataclass(frozen=True)
class ClientEnvironment:
    """Where the user's functions run. They share the network of the process `network_pid`, unless that is 0."""

    network_pid: int = 0
    variables: Mapping[str, str] = field(default_factory=dict)

    def enter(self) -> None:
        """Raises OSError."""
        os.environ.update(self.variables)
        for kind in ("user", "net") if self.network_pid else ():
            path = f"/proc/{self.network_pid}/ns/{kind}"
            if os.path.exists(own := f"/proc/self/ns/{kind}") and not os.path.samefile(path, own):
                with open(path, "rb") as namespace:
                    libc.setns(namespace.fileno(), path)


def describe_error(error: BaseException) -> str:
    text = " ".join(last_lines(str(error)[:MAX_ERROR_LENGTH]).split())
    if isinstance(error, OSError) and error.errno == errno.ENOTSOCK:
        text += "; each client must open its own connection, in `connect`"
    return text if isinstance(error, CallError) else type(error).__name__ + (text and f": {text}")


async def call_forked(function: Callable[[], object], environment: ClientEnvironment, timeout_s: float | None) -> Any:
    """Return the function's result, which must be plain data. Raises CallError.

    When this returns or is canceled, the child and the commands that it has started are killed.
    """
    parent_pid, (ours, theirs) = os.getpid(), socket.socketpair()
    with ours:
        with theirs, warnings.catch_warnings():
            warnings.simplefilter("ignore", DeprecationWarning)  # about threads; a deadlocked child only times out
            _flush_output()  # or else both processes would write what is buffered
            if (pid := os.fork()) == 0:
                _run_child(function, environment, theirs, parent_pid)
        try:
            reply = await asyncio.wait_for(_read_reply(ours), timeout_s)
        except TimeoutError:
            raise CallError(f"no result within {timeout_s:g} s") from None
        finally:
            status = _kill(pid)
    if not reply.endswith(b"\n"):
        raise CallError(f"the client's process exited with status {status}")
    result, error = msgspec.json.decode(reply)
    if error:
        raise CallError(error)
    return result


async def _read_reply(connection: socket.socket) -> bytearray:
    connection.setblocking(False)
    loop, reply = asyncio.get_running_loop(), bytearray()
    while not reply.endswith(b"\n") and (chunk := await loop.sock_recv(connection, CHUNK_BYTES)):
        reply += chunk
    return reply


def _kill(pid: int) -> int:
    os.kill(pid, signal.SIGKILL)
    with contextlib.suppress(ProcessLookupError, PermissionError):  # it has no group yet, or only a zombie is left
        os.killpg(pid, signal.SIGKILL)
    return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])


def _run_child(
    function: Callable[[], object], environment: ClientEnvironment, parent: socket.socket, parent_pid: int
) -> NoReturn:
    try:
        gc.freeze()  # the finalizers of the parent's garbage could close or delete what both processes share
        os.setsid()
        signal.set_wakeup_fd(-1)
        try:
            _release_connections(parent.fileno())
            environment.enter()  # before any thread starts
            threading.Thread(target=_exit_with_parent, args=(parent_pid,), daemon=True).start()
            reply = msgspec.json.encode((function(), ""))
        except BaseException as error:  # noqa: BLE001 - the parent reports it
            reply = msgspec.json.encode((None, describe_error(error)))
        _flush_output()
        parent.sendall(reply + b"\n")
    finally:
        os._exit(0)


def _release_connections(kept: int) -> None:
    """Replace the inherited pipes and sockets with a file that cannot be written. Their objects keep their numbers.

    A fault of a link ends when the parent closes a pipe, which a child must not hold open. And clients that shared a
    connection would read each other's acknowledgements.
    """
    with open(os.devnull, "rb") as nothing:
        for descriptor in set(map(int, os.listdir("/dev/fd"))) - {0, 1, 2, kept}:
            with contextlib.suppress(OSError):  # the descriptor of the listing is closed again
                if stat.S_IFMT(os.fstat(descriptor).st_mode) in (stat.S_IFIFO, stat.S_IFSOCK):
                    os.dup2(nothing.fileno(), descriptor, inheritable=False)


def _exit_with_parent(parent_pid: int) -> None:
    while os.getppid() == parent_pid:
        time.sleep(PARENT_POLL_S)
    os.killpg(os.getpid(), signal.SIGKILL)


def _flush_output() -> None:
    for stream in filter(None, (sys.stdout, sys.stderr)):
        with contextlib.suppress(OSError, ValueError):  # it is closed
            stream.flush()
