"""Inspects and signals the processes in containers, for chaos runs on the host.

Each container runs `process_server` until the host closes its input, and answers one JSON line with another.
A call blocks for one round trip, which is much shorter than a new `docker exec`.
"""

import contextlib
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import msgspec

from kubus.bus.address import node_of
from kubus.cluster.provider import docker, record, resources, sockets
from kubus.cluster.provider.docker import ProviderError
from kubus.cluster.provider.record import Record

SERVER = ("python", "-P", "-m", "kubus.cluster.provider.process_server")


class ContainerProcesses:
    """The functions of `kubus.runtime.supervisor.process` for one container. A stopped container has no processes."""

    def __init__(self, server: "subprocess.Popen[bytes]") -> None:
        self._server = server

    def start_time(self, pid: int) -> int:
        return int(self._call("start_time", pid) or 0)

    def is_stopped(self, pid: int) -> bool:
        return bool(self._call("is_stopped", pid))

    def kill(self, pid: int, started: int, number: int) -> bool:
        return bool(self._call("kill", pid, started, int(number)))

    def is_running(self) -> bool:
        return self._server.poll() is None

    def _call(self, *words: object) -> Any:
        assert self._server.stdin is not None and self._server.stdout is not None
        try:
            self._server.stdin.write(msgspec.json.encode(words) + b"\n")
        except BrokenPipeError:
            return None
        return msgspec.json.decode(self._server.stdout.readline() or b"null")


class Containers:
    def __init__(self, recorded: Record, running: dict[str, str], processes: list[ContainerProcesses]) -> None:
        self._record, self._running = recorded, running
        self.by_supervisor = dict(zip(sockets.supervisor_names(recorded.machines), processes, strict=True))

    def are_running(self) -> bool:
        return all(each.is_running() for each in self.by_supervisor.values())

    def read_log(self, actor: str, size: int) -> str:
        """Return the last bytes of an actor's log, or why they cannot be read."""
        try:
            container = self._running[self._record.machine_of(node_of(actor)).name]
            path = f"{self._record.data_dir}/logs/{actor}.log"
            return docker.run("exec", container, "tail", f"--bytes={size}", path).decode(errors="replace")
        except ProviderError as error:
            return f"(the log cannot be read: {error})"


@contextlib.contextmanager
def open_containers(data_dir: Path) -> Iterator[Containers]:
    """Connect to all containers of a cluster. Raises ProviderError, also if one of them is not running."""
    recorded = record.load(data_dir)
    running = resources.running_containers(recorded)
    with contextlib.ExitStack() as stack:
        processes = []
        for machine in recorded.machines:
            words = docker.command("exec", "--interactive", resources.require_running(running, machine), *SERVER)
            pipe = subprocess.PIPE  # with its own session, it outlasts Ctrl-C, after which the faults are reverted
            server = subprocess.Popen(words, stdin=pipe, stdout=pipe, bufsize=0, start_new_session=True)
            processes.append(ContainerProcesses(stack.enter_context(server)))
        for machine, each in zip(recorded.machines, processes, strict=True):
            if not each.start_time(1):  # or each fault would take the silence for the exit of its process
                raise ProviderError(f"cannot inspect the processes in the container of {machine.name}")
        yield Containers(recorded, running, processes)
