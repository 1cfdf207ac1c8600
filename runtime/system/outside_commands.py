"""Runs a command of Kubus outside the namespaces that hide the user's kubeconfigs from a suite.

From there, a process cannot enter the user namespace of a rootless cluster, and the container runtime does not see its
mounts. Such a command therefore sends its command line, environment and open files to a process outside, which runs it.
It then sends each signal as a byte, and receives the exit status as a byte. Only the user can open the socket.

This file is also the program of the process outside, and so imports only the standard library.
"""

import contextlib
import fcntl
import json
import os
import select
import signal
import socket
import sys
import threading
from collections.abc import Iterator
from pathlib import Path
from subprocess import DEVNULL, PIPE, Popen

VARIABLE, SOCKET_NAME = "KUBUS_COMMAND_SOCKET", "commands.sock"
CLUSTER_LINK = "cluster"  # beside the socket; it leads to the data directory
MAX_DESCRIPTORS = 250  # the kernel passes 253 in one message
FORWARDED_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
SIGNAL_STATUS_BASE = 128  # as in a shell


def socket_for(data_dir: Path) -> Path | None:
    """Return the socket if this process belongs to a suite with hidden kubeconfigs on that cluster."""
    path = Path(os.environ.get(VARIABLE, ""))
    return path if path.name and path.with_name(CLUSTER_LINK).resolve() == data_dir.resolve() else None


def repeat_outside(path: Path) -> int:
    """Run this process's command line again, and return its exit status. Raises OSError."""
    descriptors = [number for number in map(int, os.listdir("/proc/self/fd")) if _is_inherited(number)]
    request = {
        "command": [sys.executable, *sys.orig_argv[1:]],
        "environment": {name: value for name, value in os.environ.items() if name != VARIABLE},
        "directory": os.getcwd(),
        "descriptors": descriptors,
    }
    with socket.socket(socket.AF_UNIX) as connection, _shortened(path) as short_path:
        connection.connect(short_path)
        socket.send_fds(connection, [b" "], descriptors)
        connection.sendall(json.dumps(request).encode() + b"\n")
        for number in FORWARDED_SIGNALS:
            signal.signal(number, lambda received, _: connection.send(bytes([received])))
        if not (status := connection.recv(1)):
            raise ConnectionResetError("the process that runs this command for the suite has exited")
        return status[0]


def _is_inherited(descriptor: int) -> bool:
    try:
        return os.get_inheritable(descriptor)
    except OSError:  # that of the listing
        return False


@contextlib.contextmanager
def serving(data_dir: Path, directory: Path) -> Iterator[dict[str, str]]:
    """Start the process outside, with its socket in a private directory. Provide the variables that lead to it."""
    (directory / CLUSTER_LINK).symlink_to(data_dir)
    with _shortened(directory / SOCKET_NAME) as path, socket.create_server(path, family=socket.AF_UNIX) as listener:
        command = [sys.executable, "-I", "-S", __file__, str(listener.fileno())]
        process = Popen(command, stdin=PIPE, stdout=DEVNULL, pass_fds=[listener.fileno()], start_new_session=True)
    with process:
        try:
            yield {VARIABLE: str(directory / SOCKET_NAME)}
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)


@contextlib.contextmanager
def _shortened(path: Path) -> Iterator[str]:
    """The path of a socket has at most 107 bytes, which a long $TMPDIR would exceed."""
    descriptor = os.open(path.parent, os.O_RDONLY)
    try:
        yield f"/proc/self/fd/{descriptor}/{path.name}"
    finally:
        os.close(descriptor)


def _serve(listener: socket.socket, until: int) -> None:
    """Run commands until the descriptor `until` is readable."""
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # the kernel reaps the children
    while until not in select.select([listener.fileno(), until], [], [])[0]:
        with listener.accept()[0] as connection:
            if os.fork() == 0:
                try:
                    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
                    _run_request(connection)
                finally:
                    os._exit(0)  # the client reports a missing status


def _run_request(connection: socket.socket) -> None:
    received = socket.recv_fds(connection, 1, MAX_DESCRIPTORS)[1]
    stream = connection.makefile("rb")
    request = json.loads(stream.readline())
    numbers: list[int] = request["descriptors"]

    def take_descriptors() -> None:
        copies = [fcntl.fcntl(each, fcntl.F_DUPFD_CLOEXEC, max(numbers) + 1) for each in received]
        for each in received:
            os.close(each)
        for copy, number in zip(copies, numbers, strict=True):
            os.dup2(copy, number)

    def forward_signals() -> None:
        with contextlib.suppress(ConnectionError):
            while number := stream.read(1):
                process.send_signal(number[0])
        process.kill()  # as the client has been killed

    process = Popen(
        request["command"],
        env=request["environment"],
        cwd=request["directory"],
        close_fds=False,
        preexec_fn=take_descriptors,
    )
    threading.Thread(target=forward_signals, daemon=True).start()
    status = process.wait()
    connection.sendall(bytes([status if status >= 0 else SIGNAL_STATUS_BASE - status]))


if __name__ == "__main__":
    _serve(socket.socket(fileno=int(sys.argv[1])), until=sys.stdin.fileno())
