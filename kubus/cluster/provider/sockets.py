"""Forwards the connections of local sockets to sockets in containers, with one `docker exec` for each connection.

A client needs one for each container's supervisor, which relays control requests, hints and logs. It needs another for
each actor whose work socket it uses, such as an API server.
"""

import contextlib
import selectors
import socket
import subprocess
import tempfile
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from kubus.api.addresses import supervisor_name
from kubus.bus.address import ipc_endpoint, node_of, socket_file_name
from kubus.bus.client import Client
from kubus.cluster.client.machine import SUPERVISOR_TIMEOUT_S, UNREACHABLE, Machine, MachineStatus
from kubus.cluster.client.method_calls import NotRunning
from kubus.cluster.client.time_limits import step_timeout_s
from kubus.cluster.placement import actor_names
from kubus.cluster.provider import docker, layout, record, resources
from kubus.runtime.supervisor.messages import SUPERVISOR_NAME

RUN_DIR = "/run/kubus-node/run"  # in a container, a link to its run directory
STOPPED = "the container of {} is not running; run `kubus up` to start it"
SILENT = "no response from the container of {}; run `kubus up` to start what has stopped"
RETRY_DELAY_S = 0.5  # after a failed relay; ZeroMQ reconnects at once, so a stopped container would cost a whole core


class Forward(NamedTuple):
    listener: socket.socket
    container: str
    address: str  # in socat's syntax


@contextlib.contextmanager
def forwarding(forwards: list[Forward]) -> Iterator[None]:
    """Serve the listeners in a thread until the block ends, and close them."""
    stop, stopping = socket.socketpair()
    thread = threading.Thread(target=_serve, args=(forwards, stopping), name="kubus-forwarding", daemon=True)
    thread.start()
    try:
        yield
    finally:
        stop.close()
        thread.join()
        for each in (stopping, *(forward.listener for forward in forwards)):
            each.close()


def _serve(forwards: list[Forward], stopping: socket.socket) -> None:
    relays: dict[subprocess.Popen[bytes], tuple[Forward, float]] = {}  # with the time at which each has started
    delayed: dict[Forward, float] = {}  # until these times, their connections wait in the backlog
    with selectors.DefaultSelector() as selector:
        selector.register(stopping, selectors.EVENT_READ)
        for each in forwards:
            selector.register(each.listener, selectors.EVENT_READ, each)
        while True:
            events = selector.select(min(delayed.values()) - time.monotonic() if delayed else None)
            if any(key.fileobj is stopping for key, _ in events):
                break
            for ended in [relay for relay in relays if relay.poll() is not None]:
                forward, started_s = relays.pop(ended)
                if ended.returncode and forward not in delayed:
                    selector.unregister(forward.listener)
                    delayed[forward] = started_s + RETRY_DELAY_S
            for forward in [each for each, until_s in delayed.items() if until_s <= time.monotonic()]:
                del delayed[forward]
                selector.register(forward.listener, selectors.EVENT_READ, forward)
            for forward in [key.data for key, _ in events if key.data not in delayed]:
                relays[_start_relay(forward)] = forward, time.monotonic()
    for relay in relays:
        relay.kill()
        relay.wait()


def _start_relay(forward: Forward) -> subprocess.Popen[bytes]:
    words = docker.command("exec", "--interactive", forward.container, "socat", "STDIO", forward.address)
    with forward.listener.accept()[0] as client:  # a failure closes it, which is how its owner learns of it
        fd = client.fileno()
        return subprocess.Popen(words, stdin=fd, stdout=fd, stderr=subprocess.DEVNULL, start_new_session=True)


class _ForwardedRunDir:
    """A run directory with the sockets of the running containers. Its methods raise ProviderError."""

    def __init__(self, data_dir: Path, path: Path, opened: contextlib.ExitStack) -> None:
        self._data_dir, self._path, self._opened = data_dir, path, opened
        self.forwarded: set[str] = set()  # the names of machines
        self.update()

    def update(self) -> None:
        """Add the containers that have started since the last call."""
        self.record = record.load(self._data_dir)
        missing = [machine for machine in self.record.machines if machine.name not in self.forwarded]
        running = resources.running_containers(self.record) if missing else {}
        if started := [machine for machine in missing if machine.name in running]:
            forwards = [forward for each in started for forward in self._listen(each, running[each.name])]
            self._opened.enter_context(forwarding(forwards))
            self.forwarded |= {machine.name for machine in started}

    def actors_of(self, machine: record.Machine) -> list[str]:
        return actor_names(layout.config_for_clients(self.record), list(machine.nodes))

    def _listen(self, machine: record.Machine, container: str) -> Iterator[Forward]:
        names = {name: name for name in self.actors_of(machine)} | {supervisor_name(machine.nodes): SUPERVISOR_NAME}
        for here, there in names.items():
            kind = "control" if there == SUPERVISOR_NAME else "work"
            listener = socket.socket(socket.AF_UNIX)
            listener.bind(str(self._path / socket_file_name(here, kind)))
            listener.listen()
            yield Forward(listener, container, f"UNIX-CONNECT:{RUN_DIR}/{socket_file_name(there, kind)}")


_run_dirs: dict[Path, _ForwardedRunDir] = {}  # clients pass a run directory on by its path


@contextlib.contextmanager
def forwarded_run_dir(data_dir: Path) -> Iterator[Path | None]:
    """Provide a run directory for a cluster, or None if none of its containers runs. Raises ProviderError."""
    with contextlib.ExitStack() as opened:
        # macOS' TMPDIR is too long for sockets.
        path = Path(opened.enter_context(tempfile.TemporaryDirectory(prefix="kubus-", dir="/tmp")))
        _run_dirs[path] = _ForwardedRunDir(data_dir, path, opened)
        opened.callback(_run_dirs.pop, path)
        yield path if _run_dirs[path].forwarded else None


class ContainerMachines:
    """The machines of a forwarded run directory. A fault of their network does not affect these connections."""

    warning = ""

    def __init__(self, run_dir: Path, client: Client) -> None:
        self._run_dir, self._sockets, self._client = run_dir, _run_dirs[run_dir], client
        self.work_endpoints: dict[str, dict[str, str]] = {}

    def known(self) -> list[Machine]:
        return [
            Machine(
                self._client,
                name := supervisor_name(each.nodes),
                ipc_endpoint(self._run_dir, name, "control"),
                tuple(each.nodes),
                tuple(self._sockets.actors_of(each)),
                obstacle="" if each.name in self._sockets.forwarded else STOPPED.format(each.name),
            )
            for each in self._sockets.record.machines
        ]

    def reload(self) -> None:
        """The containers do not depend on the recorded config."""

    async def discover(self) -> None:
        try:
            self._sockets.update()
        except docker.ProviderError as error:
            raise NotRunning(str(error)) from error

    async def connect(self, machine: Machine) -> MachineStatus | None:
        if not machine.obstacle and await self._client.reaches(machine.endpoint, step_timeout_s(SUPERVISOR_TIMEOUT_S)):
            return None
        reason = machine.obstacle or SILENT.format(node_of(machine.name))
        return MachineStatus(machine, None, UNREACHABLE, reason)
