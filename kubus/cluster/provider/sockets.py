"""Forwards the connections of local sockets to sockets in containers, with one `docker exec` for each connection."""

import contextlib
import selectors
import socket
import subprocess
import tempfile
import threading
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from kubus.bus.address import SOCKET_NAMES, socket_file_name
from kubus.cluster.compose import actor_names
from kubus.cluster.provider import docker, layout, record, resources
from kubus.runtime.supervisor.messages import SUPERVISOR_NAME

RUN_DIR = "/run/kubus-node/run"  # in a container, a link to its run directory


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
    relays: list[subprocess.Popen[bytes]] = []
    with selectors.DefaultSelector() as selector:
        selector.register(stopping, selectors.EVENT_READ)
        for each in forwards:
            selector.register(each.listener, selectors.EVENT_READ, each)
        while (forward := selector.select()[0][0].data) is not None:
            relays = [relay for relay in relays if relay.poll() is None]
            words = docker.command("exec", "--interactive", forward.container, "socat", "STDIO", forward.address)
            with forward.listener.accept()[0] as client:  # a failure closes it, which is how its owner learns of it
                relay = subprocess.Popen(
                    words, stdin=client, stdout=client, stderr=subprocess.DEVNULL, start_new_session=True
                )
            relays.append(relay)
    for relay in relays:
        relay.kill()
        relay.wait()


def supervisor_names(machines: Sequence[record.Machine]) -> list[str]:
    return [SUPERVISOR_NAME if each is machines[0] else f"{SUPERVISOR_NAME}@{each.name}" for each in machines]


@contextlib.contextmanager
def forwarded_run_dir(data_dir: Path) -> Iterator[tuple[Path, list[str]]]:
    """Yield a run directory with the sockets of all running machines, and the names of their supervisors in it.

    Raises ProviderError.
    """
    recorded = record.load(data_dir)
    config, containers = layout.config_for_clients(recorded), resources.running_containers(recorded)
    running = [each for each in recorded.machines if each.name in containers]
    supervisors = supervisor_names(running)
    with tempfile.TemporaryDirectory(prefix="kubus-", dir="/tmp") as run_dir:  # macOS' TMPDIR is too long for sockets
        forwards = []
        for machine, supervisor in zip(running, supervisors, strict=True):
            names = {name: name for name in actor_names(config, list(machine.nodes))} | {supervisor: SUPERVISOR_NAME}
            for here, there in names.items():
                for kind in SOCKET_NAMES:
                    listener = socket.socket(socket.AF_UNIX)
                    listener.bind(f"{run_dir}/{socket_file_name(here, kind)}")
                    listener.listen()
                    address = f"UNIX-CONNECT:{RUN_DIR}/{socket_file_name(there, kind)}"
                    forwards.append(Forward(listener, containers[machine.name], address))
        with forwarding(forwards):
            yield Path(run_dir), supervisors
