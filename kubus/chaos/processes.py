"""Kills, pauses and restarts actors through the supervisors of their machines, whose status proves the effect.

A PID is valid only on the machine of its actor, so this module never signals a process itself.
"""

import asyncio
import contextlib
import signal
from collections import Counter
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from typing import Any

from kubus.bus import BusError, RemoteError
from kubus.bus.record import Request
from kubus.cluster.client.machine import Machine
from kubus.cluster.control_plane.rolling_restart import RESTART_TIMEOUT_S, SERVING, actors_in_restart_order
from kubus.runtime.supervisor.messages import NOT_RUNNING, ChildStatus, RestartRequest

POLL_INTERVAL_S = 0.02
SIGNAL_EFFECT_TIMEOUT_S = 10.0  # time allowed for a signal to take effect, or for an actor to have a process


class NoEffectError(Exception):
    """An injected fault did not take effect. The message gives the reason."""


class ActorProcesses:
    def __init__(self, machines: Sequence[Machine]) -> None:
        self._machines = machines
        self._machine_by_actor: dict[str, Machine] = {}
        self._targets: set[str] = set()  # actors that are being killed
        self._killed: set[tuple[str, int]] = set()  # the actors and PIDs that this run has killed
        self.kills: Counter[str] = Counter()  # by actor

    async def fetch_pids(self) -> dict[str, int]:
        """Return the PID of each actor, or 0 for one that is not running."""
        return {actor.name: actor.pid for actor in await self.fetch_statuses()}

    async def restart_all(self) -> None:
        """Restart all components, in case a fault left one stuck. Raises NoEffectError, BusError."""
        rows = await self.fetch_statuses()
        for name in actors_in_restart_order(rows, list(dict.fromkeys(row.node for row in rows))):
            before, deadline = (await self.fetch_pids())[name], event_loop_time() + RESTART_TIMEOUT_S
            await self._machine_of(name).request(RestartRequest(name), SIGNAL_EFFECT_TIMEOUT_S)
            while not any(
                row.name == name and _is_serving_with_new_pid(row, before) for row in await self.fetch_statuses()
            ):
                if event_loop_time() > deadline:
                    raise NoEffectError(f"{name} did not become ready after a restart")
                await asyncio.sleep(POLL_INTERVAL_S)

    async def fetch_statuses(self) -> list[ChildStatus]:
        actors: list[ChildStatus] = []
        for machine in self._machines:
            children = (await machine.processes(SIGNAL_EFFECT_TIMEOUT_S)).actors
            actors += [child for child in children if self._machine_by_actor.setdefault(child.name, machine) is machine]
        return actors

    async def request(self, name: str, request: Request, timeout_s: float, socket: str = "control") -> Any:
        """Send a request to an actor. Raises BusError."""
        machine = self._machine_of(name)
        return await machine.client.request(machine.endpoint_of(name, socket), request, timeout_s=timeout_s)

    def was_killed_by_test(self, actor: str, pid: int) -> bool:
        """Return whether this chaos test has killed, or is killing, the given process of an actor."""
        return (actor, pid) in self._killed or actor in self._targets

    async def kill_and_wait(self, actor: str) -> int:
        """Kill an actor and return its PID once it has exited. Raises NoEffectError or BusError."""
        self._targets.add(actor)
        try:
            pid = await self._send_signal(actor, signal.SIGKILL)
            self._killed.add((actor, pid))
            self.kills[actor] += 1
        finally:
            self._targets.discard(actor)
        deadline = event_loop_time() + SIGNAL_EFFECT_TIMEOUT_S
        while await self._find_process(actor, pid):
            if event_loop_time() > deadline:
                raise NoEffectError(f"{actor} did not exit after SIGKILL")
            await asyncio.sleep(POLL_INTERVAL_S)
        return pid

    @asynccontextmanager
    async def paused(self, actor: str) -> AsyncIterator[int]:
        """Pause an actor's process, and resume it when the context exits. Raises NoEffectError or BusError."""
        try:
            pid = await self._send_signal(actor, signal.SIGSTOP)
            deadline = event_loop_time() + SIGNAL_EFFECT_TIMEOUT_S
            # An earlier release reports None. Its word for the signal must do, and no process can ignore this one.
            while (child := await self._find_process(actor, pid)) is None or child.is_paused is False:
                if child is None or event_loop_time() > deadline:
                    raise NoEffectError(f"{actor} did not pause after SIGSTOP")
                await asyncio.sleep(POLL_INTERVAL_S)
            yield pid
        finally:
            with contextlib.suppress(RemoteError):  # it has no process any more
                await self._machine_of(actor).kill(actor, signal.SIGCONT, SIGNAL_EFFECT_TIMEOUT_S)

    async def prevent_restart(self, actor: str, for_s: float) -> None:
        """Keep a killed component down for `for_s` seconds by pausing each new process of that component."""
        with contextlib.suppress(TimeoutError):  # the duration is over
            async with asyncio.timeout(for_s):
                while True:
                    with contextlib.suppress(NoEffectError):  # the new process has exited too
                        async with self.paused(actor):
                            await asyncio.sleep(for_s)

    def _machine_of(self, actor: str) -> Machine:
        """The first supervisor reports an actor that is unknown."""
        return self._machine_by_actor.get(actor, self._machines[0])

    async def _find_process(self, actor: str, pid: int) -> ChildStatus | None:
        """Return None if the process has exited."""
        children = (await self._machine_of(actor).processes(SIGNAL_EFFECT_TIMEOUT_S)).actors
        return next((child for child in children if (child.name, child.pid) == (actor, pid)), None)

    async def _send_signal(self, actor: str, number: int) -> int:
        """Wait until an actor has a running process, send that process a signal, and return its PID."""
        deadline = event_loop_time() + SIGNAL_EFFECT_TIMEOUT_S
        while True:
            try:
                return await self._machine_of(actor).kill(actor, number, SIGNAL_EFFECT_TIMEOUT_S)
            except BusError as error:
                if getattr(error, "kind", "") != NOT_RUNNING or event_loop_time() > deadline:
                    raise
            await asyncio.sleep(POLL_INTERVAL_S)


def _is_serving_with_new_pid(row: ChildStatus, before: int) -> bool:
    return row.health == SERVING and row.pid not in (0, before)


def event_loop_time() -> float:
    return asyncio.get_running_loop().time()
