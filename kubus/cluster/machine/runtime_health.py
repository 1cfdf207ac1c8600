"""Health checks of the processes that run containers but are not the supervisor's children: shims and dockerd.

They run only for `kubus status`, because every Pod has a shim, and polling them would cost an idle cluster CPU time.
Nothing is signaled. Killing a shim would end its Pod's containers, and the Docker daemon belongs to the user.
"""

import asyncio
import contextlib
import errno
import itertools
import json
import os
import socket
import struct
import sys
import time
from collections.abc import Callable, Collection, Iterator
from pathlib import Path

from kubus.containerd.container_processes import read_proc_file
from kubus.containerd.installed_runtimes import is_shim
from kubus.containerd.paths import ContainerdPaths, containerd_paths, shim_socket
from kubus.path_checks import is_directory
from kubus.runtime.linux.sockets import peer_pid
from kubus.runtime.supervisor import process
from kubus.runtime.supervisor.child import is_cpu_starved
from kubus.runtime.supervisor.spec import RestartPolicy

RESPONSE_TIMEOUT_S = 10.0  # as for the kubelet's requests that a runtime serves from memory
MAX_RESPONSE_BYTES = 4096  # closing a connection with unread data would make the server log an error
DOCKER_REQUEST = b"GET /_ping HTTP/1.0\r\n\r\n"
# A ttrpc request that names no method, which a shim answers with an error. Its methods can wait for a slow runc.
SHIM_REQUEST = struct.pack("!IIBB", 8, 1, 1, 0) + b"\x0a\x06health"  # length, stream, type, flags; the service


async def find_runtime_problems(data_dir: Path, nodes: Collection[str]) -> list[str]:
    """Return a line for each shim or Docker daemon of these nodes that does not respond."""
    checks = [_check_docker(data_dir, node) for node in nodes if is_directory(data_dir / "nodes" / node / "docker")]
    by_address = {str(paths.socket): paths for paths in (containerd_paths(data_dir, node) for node in nodes)}
    for pid, arguments in _processes_of(is_shim):
        options = dict(itertools.pairwise(arguments))
        if paths := by_address.get(options.get("-address", "")):
            checks.append(_check_shim(paths, options.get("-id", ""), pid))
    return sorted(filter(None, await asyncio.gather(*checks)))


async def _check_shim(paths: ContainerdPaths, sandbox_id: str, pid: int) -> str:
    try:
        annotations = json.loads((paths.bundles_dir / sandbox_id / "config.json").read_bytes()).get("annotations", {})
        if not (fault := _describe_pause(pid)):
            # The socket can be in the mount namespace of a node or of a rootless cluster.
            with _connect(f"/proc/{pid}/root{shim_socket(paths.socket, sandbox_id)}") as connection:
                fault = await why_unresponsive(connection, SHIM_REQUEST, pid)
    except OSError, ValueError:  # the sandbox is being created or removed, or this user cannot reach its socket
        return ""
    pod = "/".join(annotations.get(f"io.kubernetes.cri.sandbox-{key}", "?") for key in ("namespace", "name"))
    return fault and f"node {paths.node}: the containerd shim of Pod {pod} {fault}"


async def _check_docker(data_dir: Path, node: str) -> str:
    from kubus.actors.kubelet.docker.daemon import docker_paths  # few clusters need it

    if (path := docker_paths(data_dir, node).recorded_socket()) is None:
        return ""
    try:
        with _connect(str(path)) as connection:
            pid = _daemon_pid(connection)
            fault = _describe_pause(pid) or await why_unresponsive(connection, DOCKER_REQUEST, pid)
    except OSError as error:
        fault = f"cannot be reached ({error.strerror}); start Docker"
    return fault and f"node {node}: the Docker daemon at {path} {fault}"


def _describe_pause(pid: int) -> str:
    return f"is paused by a signal; resume it with `kill -CONT {pid}`" if process.is_stopped(pid) else ""


async def why_unresponsive(
    connection: socket.socket, request: bytes, pid: int, timeout_s: float = RESPONSE_TIMEOUT_S
) -> str:
    """Send a request to a process. Return "" if it responds or only lacks CPU time. Raises OSError."""
    baseline = time.monotonic(), process.cpu_time_of_all_threads(pid)
    connection.send(request)
    try:
        async with asyncio.timeout(timeout_s):
            response = await asyncio.get_running_loop().sock_recv(connection, MAX_RESPONSE_BYTES)
    except TimeoutError:
        is_slow = is_cpu_starved(baseline, process.cpu_time_of_all_threads(pid), time.monotonic(), RestartPolicy())
        return "" if is_slow else f"(pid {pid}) has not responded for {timeout_s:g} s"
    if not response:
        raise ConnectionResetError(errno.ECONNRESET, "it closed the connection")
    return ""


@contextlib.contextmanager
def _connect(path: str) -> Iterator[socket.socket]:
    with socket.socket(socket.AF_UNIX) as connection:
        connection.setblocking(False)
        connection.connect(path)
        yield connection


def _daemon_pid(connection: socket.socket) -> int:
    if sys.platform != "linux":
        return 0
    pid = peer_pid(connection)
    if pid != 1:
        return pid
    # systemd has created the socket, and has passed it to the daemon.
    return next(
        (daemon for daemon, arguments in _processes_of(lambda name: name == "dockerd") if "fd://" in arguments), pid
    )


def _processes_of(is_program: Callable[[str], bool]) -> Iterator[tuple[int, list[str]]]:
    for pid in map(int, filter(str.isdigit, os.listdir("/proc"))):
        arguments = os.fsdecode(read_proc_file(pid, "cmdline")).split("\0")
        if is_program(os.path.basename(arguments[0])):
            yield pid, arguments
