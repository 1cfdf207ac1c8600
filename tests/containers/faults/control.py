"""Controls the supervisor and actors of a cluster over the bus, which is cheaper than a command for each request."""

import os
import signal
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from kubus.bus.address import ipc_endpoint
from kubus.bus.blocking import BlockingClient
from kubus.bus.errors import BusError
from kubus.runtime.messages import FailpointRequest
from kubus.runtime.supervisor.messages import SUPERVISOR_NAME, ChildStatus, RestartRequest, StatusRequest
from kubus.runtime.supervisor.rundir import find_run_dir
from tests.support.cluster import Cluster
from tests.support.polling import eventually

CALM_CRASHES = 4  # after more of them in a row, the supervisor's pauses before a restart are longer than a restart


class Control:
    def __init__(self, cluster: Cluster):
        self._run_dir = find_run_dir(Path(os.path.abspath(cluster.data_dir)))
        self._client = BlockingClient("chaos@tests")

    def close(self) -> None:
        self._client.close()

    def send_request(self, name: str, request: Any, timeout_s: float = 5.0) -> Any:
        """Send a request to an actor's control socket."""
        return self._client.request(
            ipc_endpoint(self._run_dir, name, "control"), request, timeout_s=timeout_s, retry=True
        )

    def actors(self) -> dict[str, ChildStatus]:
        return {actor.name: actor for actor in self.send_request(SUPERVISOR_NAME, StatusRequest(memory=False)).actors}

    def actor(self, name: str) -> ChildStatus:
        return self.actors()[name]

    def serving(self, name: str, not_pid: int = 0) -> int:
        """Wait until an actor serves with a PID other than the given one, and return that PID."""

        def pid() -> int:
            found = self.actor(name)
            return found.pid if found.health == "serving" and found.pid != not_pid else 0

        return int(eventually(pid, f"{name} serves"))

    @contextmanager
    def away(self, name: str) -> Iterator[None]:
        """Kill an actor and pause the supervisor during the block, so that no actor is restarted."""
        supervisor = self.send_request(SUPERVISOR_NAME, StatusRequest(memory=False)).supervisor.pid
        pid = self.actor(name).pid
        os.kill(supervisor, signal.SIGSTOP)
        try:
            os.kill(pid, signal.SIGKILL)
            yield
        finally:
            os.kill(supervisor, signal.SIGCONT)
        self.serving(name, pid)

    def restart(self, name: str) -> int:
        """Restart an actor gracefully, and return its new PID."""
        before = self.actor(name).pid
        self.send_request(SUPERVISOR_NAME, RestartRequest(name))
        return self.serving(name, before)


class Victim:
    """An actor that crashes at a chosen failpoint."""

    def __init__(self, control: Control, name: str):
        self.control, self.name = control, name
        self._crashes: deque[int] = deque()

    def arm(self, failpoint: str, skip: int) -> int:
        """Make the actor crash at a failpoint after skipping it a number of times. Return the actor's PID."""
        if len(self._crashes) >= CALM_CRASHES:
            self.control.restart(self.name)
            self._crashes.clear()
        pid = self.control.serving(self.name)
        self.control.send_request(self.name, FailpointRequest(failpoint, "crash", skip))
        return pid

    def struck(self, pid: int, failpoint: str) -> bool:
        """Return whether the failpoint was triggered, and disarm it otherwise."""
        if self.control.actor(self.name).pid == pid:
            try:
                self.control.send_request(self.name, FailpointRequest(failpoint, "off"))
                return False
            except BusError:  # it has just died
                eventually(lambda: self.control.actor(self.name).pid != pid, f"{self.name} has died")
        self._crashes.append(pid)
        return True
