"""Tells the actors of a machine about the partitions and delays of its holds.

A new process receives them in its `Setup`, so that not even its first message crosses a partition.
"""

import asyncio
from collections.abc import Callable, Coroutine
from contextlib import closing
from typing import Any

from kubus.bus import BusError, Client, Directory
from kubus.runtime.messages import SetLinkFaultsRequest
from kubus.runtime.supervisor.child import ALIVE_PHASES
from kubus.runtime.supervisor.core import SupervisorStateMachine
from kubus.runtime.supervisor.spec import PROBE_TIMEOUT_S, ActorLaunchSpec

RETRY_DELAY_S = 0.05  # for an actor that is starting or exiting


class LinkFaultSender:
    def __init__(
        self,
        core: SupervisorStateMachine,
        directory: Directory,
        create_client: Callable[[], Client],
        spawn: Callable[[Coroutine[Any, Any, None]], object],
    ) -> None:
        self._core, self._directory, self._create_client, self._spawn = core, directory, create_client, spawn
        self._faults = core.holds.link_faults()
        self._updating: set[str] = set()  # one task and connection for each actor keep its updates in order

    def on_hold_changed(self) -> None:
        previous, self._faults = self._faults, self._core.holds.link_faults()
        if self._faults == previous:
            return
        for name, child in self._core.children.items():
            if isinstance(child.spec.launch, ActorLaunchSpec) and name not in self._updating:
                self._updating.add(name)
                self._spawn(self._update(name))

    async def _update(self, name: str) -> None:
        confirmed = None
        with closing(self._create_client()) as client:
            while self._has_process(name) and (request := SetLinkFaultsRequest(self._faults)) != confirmed:
                try:
                    await client.request(self._directory.control(name), request, timeout_s=PROBE_TIMEOUT_S)
                    confirmed = request
                except BusError:
                    confirmed = None  # a paused actor applies the request when it resumes
                    await asyncio.sleep(RETRY_DELAY_S)
        self._updating.remove(name)

    def _has_process(self, name: str) -> bool:
        child = self._core.children.get(name)
        return child is not None and child.phase in ALIVE_PHASES
