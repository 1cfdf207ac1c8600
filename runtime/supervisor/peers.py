"""Tells the actors of a running machine which actors the other machines have.

An actor gets the current directory when it starts. One that is running, starting or paused at a change gets
`control.set_peers`, which is repeated until it responds or is replaced by a new process.
"""

import asyncio
from collections.abc import Callable, Collection, Coroutine, Mapping
from contextlib import closing
from typing import Any

import msgspec

from kubus.bus.address import Directory
from kubus.bus.client import Client
from kubus.bus.errors import BusError
from kubus.runtime.messages import SetPeersRequest
from kubus.runtime.supervisor.core import SupervisorStateMachine
from kubus.runtime.supervisor.messages import SUPERVISOR_NAME
from kubus.runtime.supervisor.spec import ActorLaunchSpec

REPLY_TIMEOUT_S = 2.0  # also how long a paused actor delays the caller
RETRY_DELAY_S = 0.5

TaskStarter = Callable[[Coroutine[Any, Any, None]], "asyncio.Task[Any]"]


class PeerSender:
    def __init__(self, core: SupervisorStateMachine, directory: Directory, start_task: TaskStarter) -> None:
        self._core, self._directory, self._start_task = core, directory, start_task
        self._latest = SetPeersRequest(0, [], {}, {})

    def with_current_nodes(self, settings: dict[str, Any]) -> dict[str, Any]:
        """Return the settings for a new process of an actor."""
        return settings | {"cluster": self._latest.applied_to(settings["cluster"])} if self._latest.nodes else settings

    def on_nodes_added(self, names: Collection[str]) -> None:
        """A new node of this machine may have the name of a node that was removed elsewhere."""
        nodes = {name: node for name, node in self._latest.nodes.items() if name not in names}
        self._latest = msgspec.structs.replace(self._latest, nodes=nodes)

    async def send(self, nodes: Mapping[str, dict[str, Any] | None]) -> None:
        """Send the directory and the changed nodes to all actors, and wait briefly for those that run."""
        directory, earlier = self._directory, self._latest
        request = self._latest = SetPeersRequest(
            earlier.generation + 1, list(directory.names), directory.remote, {**earlier.nodes, **nodes}
        )
        tasks = {
            self._start_task(self._deliver(name, child.incarnation, request)): child.pid
            for name, child in self._core.children.items()
            if isinstance(child.spec.launch, ActorLaunchSpec)
        }
        if running := [task for task, pid in tasks.items() if pid]:
            await asyncio.wait(running, timeout=REPLY_TIMEOUT_S)

    async def _deliver(self, name: str, incarnation: int, request: SetPeersRequest) -> None:
        with closing(Client(SUPERVISOR_NAME)) as client:
            while (child := self._core.children.get(name)) and child.incarnation == incarnation:
                try:
                    await client.request(self._directory.control(name), request, timeout_s=REPLY_TIMEOUT_S)
                except BusError:  # the supervisor's health checks report an actor that does not respond
                    await asyncio.sleep(RETRY_DELAY_S)
                    if request.generation == self._latest.generation:
                        continue
                return
