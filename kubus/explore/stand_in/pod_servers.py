"""Runs the scenario's `servers`: commands that stand in for the Pods to which the operator connects.

A Pod's server starts with the first connection, and ends with the Pod or the run. It runs outside the sandbox, so it
survives a kill of the operator.
"""

import contextlib
import os
import signal
import socket
import subprocess
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from fnmatch import fnmatchcase
from pathlib import Path
from typing import TYPE_CHECKING

from kubus.api.errors import ApiError
from kubus.api.meta import key_of
from kubus.bus import BusError
from kubus.cluster.redirection.redirection import Launch
from kubus.explore.connections import Attempt
from kubus.explore.operators import LOG_LINES
from kubus.explore.scenario import ExplorationError, Server
from kubus.explore.stand_in.pod_network import PodNetwork
from kubus.explore.stand_in.sandbox import LISTEN_POLL_S, LOOPBACK
from kubus.harness.guardian import start_guarded
from kubus.path_checks import path_exists
from kubus.runtime.system import deletion
from kubus.verdict import last_lines

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod

START_TIMEOUT_S = 60.0  # until a server listens; allows for a JVM on a busy machine


class _Process:
    """The server of one port of one Pod."""

    def __init__(self, server: Server, pod: Pod, directory: Path, launch: Launch) -> None:
        metadata = pod["metadata"]
        self.subject = f"the server `{server.run}` of Pod {key_of(pod)}"
        self.has_listened = False
        self._began = time.monotonic()
        self._log = directory / f"{metadata['uid']}-{server.port}.log"
        data_dir = directory / metadata["namespace"] / metadata["name"]  # a StatefulSet's next Pod has the same one
        data_dir.mkdir(parents=True, exist_ok=True)
        with socket.create_server((LOOPBACK, 0)) as free:
            self._port = free.getsockname()[1]
        variables = {"POD_NAME": metadata["name"], "POD_NAMESPACE": metadata["namespace"], "PORT": str(self._port)}
        variables |= {"POD_IP": pod["status"]["podIP"], "DATA_DIR": str(data_dir)}
        with self._log.open("ab") as log:
            self._process, self._guardian = start_guarded(
                ["sh", "-c", server.run],
                launch.enter,
                cwd=server.directory,
                env={**launch.environment, **variables},
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )
        self.pid = self._process.pid

    def connect(self) -> socket.socket:
        """Raises ConnectionRefusedError if the server has ended, or does not listen in time."""
        while not self.problem():
            with contextlib.suppress(ConnectionRefusedError):
                connection = socket.create_connection((LOOPBACK, self._port))
                self.has_listened = True
                return connection
            if self.has_listened:
                break
            time.sleep(LISTEN_POLL_S)
        raise ConnectionRefusedError(f"{self.subject} does not listen")

    def problem(self) -> str:
        if (status := self._process.poll()) is not None:
            return f"exited with status {status}"
        is_late = not self.has_listened and time.monotonic() > self._began + START_TIMEOUT_S
        return f"did not listen on 127.0.0.1:$PORT within {START_TIMEOUT_S:g} s" if is_late else ""

    def log(self) -> str:
        return last_lines(self._log.read_text(errors="replace"), LOG_LINES)

    def kill(self) -> None:
        with contextlib.suppress(ProcessLookupError):  # the whole group has exited
            os.killpg(self.pid, signal.SIGKILL)
        self._guardian.close()
        self._process.wait()


class PodServers:
    def __init__(
        self, servers: Sequence[Server], network: PodNetwork, directory: Path, record: Callable[[Attempt], None]
    ) -> None:
        self.network = network
        self._record = record
        self.ports = {port for server in servers for port in (server.port, server.service_port or server.port)}
        self._servers = servers
        self._directory = directory
        self._processes: dict[tuple[str, int], _Process] = {}  # by the Pod's UID and port
        self._is_open = False  # a connection that outlives its run must not start a server in the next one
        self._lock = threading.Lock()
        self._used: set[Server] = set()
        self._lookup_failure = ""

    def open(self) -> None:
        self._is_open = True

    def connect(self, address: str, port: int) -> socket.socket:
        """Connect to the server behind an address of a Pod or Service. Raises ConnectionRefusedError."""
        destinations = []
        with self._noting_failure(f"{address}:{port}"):
            destinations = self.network.destinations(address, port)
        for pod, pod_port in destinations:
            for server in self._servers:
                if server.port == pod_port and fnmatchcase(pod["metadata"]["name"], server.pod):
                    self._note_attempt(address, port, has_succeeded=True)
                    return self._process_of(server, pod).connect()
        self.note_unserved(address, port)
        raise ConnectionRefusedError(f"no server stands in for {address}:{port}")

    def note_unserved(self, address: str, port: int) -> None:
        self._note_attempt(address, port, has_succeeded=False)

    def _note_attempt(self, address: str, port: int, *, has_succeeded: bool) -> None:
        with self._noting_failure(f"{address}:{port}"):
            if target := self.network.find_target(address, port):
                self._record(Attempt(target, has_succeeded))

    def answer(self, query: bytes) -> bytes | None:
        """Return the response to a DNS query, or None if there is none."""
        with self._noting_failure("a name"):
            return self.network.answer(query, self._record)
        return None

    @contextlib.contextmanager
    def _noting_failure(self, subject: str) -> Iterator[None]:
        """Leave an error for `check`, because nobody waits for the sandbox's threads."""
        try:
            yield
        except (ApiError, BusError) as error:
            self._lookup_failure = f"cannot look up {subject} for the operator: {error}"

    def warnings(self) -> list[str]:
        with self._lock:
            unused = [server for server in self._servers if server not in self._used]
        return [f"The operator did not connect to port {server.port} of a Pod `{server.pod}`." for server in unused]

    def _process_of(self, server: Server, pod: Pod) -> _Process:
        with self._lock:
            if not self._is_open:
                raise ConnectionRefusedError("the run has ended")
            self._used.add(server)
            if (key := (pod["metadata"]["uid"], server.port)) not in self._processes:
                self._processes[key] = _Process(server, pod, self._directory, self.network.redirection.launch())
            return self._processes[key]

    def pids(self) -> list[int]:
        with self._lock:
            return [process.pid for process in self._processes.values()]

    def is_starting(self) -> bool:
        with self._lock:
            return not all(process.has_listened for process in self._processes.values())

    def check(self) -> None:
        """Raises ExplorationError if a server has failed, because the results would then blame the operator."""
        if self._lookup_failure:
            raise ExplorationError(self._lookup_failure)
        with self._lock:
            for process in self._processes.values():
                if problem := process.problem():
                    raise ExplorationError(f"{process.subject} {problem}\n{process.log()}".strip())

    def end_pod(self, uid: str) -> None:
        with self._lock:
            for key in [key for key in self._processes if key[0] == uid]:
                self._processes.pop(key).kill()

    def end_run(self) -> None:
        with self._lock:
            self._is_open = False
            while self._processes:
                self._processes.popitem()[1].kill()
            if path_exists(self._directory):
                deletion.remove_tree(self._directory, inside=self._directory.parent)
