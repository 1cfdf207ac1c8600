"""Runs a client's job in a child process.

A thread would not do: it cannot be stopped when a driver hangs, and cannot join the user namespace of a rootless
cluster. The child is forked, so the user's functions can be closures or lambdas. On macOS it becomes a new interpreter,
which can receive only commands and the datastore's workload.
"""

import asyncio
import contextlib
import gc
import os
import signal
import socket
import stat
import sys
import tempfile
import threading
import time
import warnings
from dataclasses import dataclass
from typing import Any, NoReturn

import msgspec

from kubus.chaos.workload.client import Job
from kubus.chaos.workload.definition import Member
from kubus.chaos.workload.replies import CallError
from kubus.chaos.workload.session import describe_error
from kubus.cluster.redirection import python_clients
from kubus.cluster.redirection.redirection import Launch
from kubus.runtime.linux import libc
from kubus.runtime.process import forking

PARENT_POLL_S = 1.0  # a child outlives a killed parent for at most this long
CHUNK_BYTES = 2**16
RESOLV_CONF, HOSTS = "/etc/resolv.conf", "/etc/hosts"


@dataclass(frozen=True)
class ClientEnvironment:
    """Where the user's functions run. They share the network of the process `network_pid`, unless that is 0."""

    network_pid: int = 0
    launch: Launch | None = None
    dns: tuple[str, str] | None = None  # the address of the cluster's DNS server, and its domain
    is_offline: bool = False  # whether they lose the network after `connect`

    def enter(self, member: Member) -> None:
        """Raises OSError."""
        for kind in ("user", "net") if self.network_pid else ():
            path = f"/proc/{self.network_pid}/ns/{kind}"
            if os.path.exists(own := f"/proc/self/ns/{kind}") and not os.path.samefile(path, own):
                with open(path, "rb") as namespace:
                    libc.setns(namespace.fileno(), path)
        if self.launch:
            os.environ.clear()
            os.environ.update(self.launch.environment)
            python_clients.redirect_imported_clients(setattr)
            if self.launch.enter:
                self.launch.enter()
        if self.network_pid and member.namespace and os.geteuid() == 0:
            if self.dns:  # many drivers follow the host names that members advertise
                server, domain = self.dns
                search = f"{member.namespace}.svc.{domain} svc.{domain} {domain}"
                _cover_file(RESOLV_CONF, f"nameserver {server}\nsearch {search}\noptions ndots:5\n")
            if member.address:
                _cover_file(HOSTS, f"{member.address} {member.host}\n127.0.0.1 localhost\n")
        if self.is_offline and os.geteuid() != 0:
            libc.unshare_user()


def _go_offline() -> None:
    """Give this thread an empty network namespace, and break the open connections of the process. Raises OSError."""
    libc.unshare_network()
    for descriptor in set(map(int, os.listdir("/dev/fd"))) - {0, 1, 2}:
        with contextlib.suppress(OSError):  # it is no connected socket
            connection = socket.socket(fileno=descriptor)
            try:
                if connection.family != socket.AF_UNIX:
                    connection.shutdown(socket.SHUT_RDWR)
            finally:
                connection.detach()


def _cover_file(path: str, text: str) -> None:
    """Replace a file for this process alone."""
    if os.path.exists(path):
        libc.unshare_mounts()
        with tempfile.NamedTemporaryFile("w", buffering=1) as file:
            file.write(text)
            libc.mount(file.name, path, libc.MS_BIND)


async def call_forked(job: Job, environment: ClientEnvironment, timeout_s: float | None) -> Any:
    """Return the job's result. Raises CallError.

    When this returns or is canceled, the child and the commands that it has started are killed.
    """
    parent_pid, (ours, theirs) = os.getpid(), socket.socketpair()
    with ours:
        with theirs, warnings.catch_warnings():
            warnings.simplefilter("ignore", DeprecationWarning)  # about threads; a deadlocked child only times out
            _flush_output()  # or else both processes would write what is buffered
            if (pid := os.fork()) == 0:
                _run_child(job, environment, theirs.fileno(), parent_pid)
        try:
            async with asyncio.timeout(timeout_s):
                reply = await _read_reply(ours)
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


def _run_child(job: Job, environment: ClientEnvironment, reply_descriptor: int, parent_pid: int) -> NoReturn:
    try:
        gc.freeze()  # the finalizers of the parent's garbage could close or delete what both processes share
        os.setsid()
        signal.set_wakeup_fd(-1)
        arguments = job if forking.IS_FORK_SAFE else job.as_data(), environment, reply_descriptor, parent_pid
        forking.continue_child("kubus chaos client", {reply_descriptor, *job.descriptors}, _reply, *arguments)
    finally:
        os._exit(0)


def _reply(job: Job, environment: ClientEnvironment, descriptor: int, parent_pid: int) -> int:
    try:
        _release_connections(descriptor)
        environment.enter(job.member)  # before any thread starts
        threading.Thread(target=_exit_with_parent, args=(parent_pid,), daemon=True).start()
        reply = msgspec.json.encode((job.run(_go_offline if environment.is_offline else None), ""))
    except BaseException as error:  # noqa: BLE001 - the parent reports it
        reply = msgspec.json.encode((None, describe_error(error)))
    _flush_output()
    with open(descriptor, "wb") as parent:
        parent.write(reply + b"\n")
    return 0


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
