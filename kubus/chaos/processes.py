"""Kills, pauses and restarts the processes of the Kubus components on this machine, or in its node containers.

A process is identified by its PID and start time, so a reused PID is never signaled. A paused process is resumed with a
direct SIGCONT, which works even if the supervisor does not respond. A PID is valid only on the machine of its actor.
"""

import asyncio
import contextlib
import signal
from collections import Counter
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any, Protocol

from kubus.bus import BusError, Client, ipc_endpoint
from kubus.bus.record import Request
from kubus.cluster.control_plane.rolling_restart import RESTART_TIMEOUT_S, SERVING, actors_in_restart_order
from kubus.runtime.supervisor import messages
from kubus.runtime.supervisor.messages import NOT_RUNNING, ChildStatus, KillRequest, RestartRequest, StatusRequest

POLL_INTERVAL_S = 0.02
SIGNAL_EFFECT_TIMEOUT_S = 10.0  # time allowed for a signal to take effect, or for an actor to have a process


class NoEffectError(Exception):
    """An injected fault did not take effect. The message gives the reason."""


class ProcessOperations(Protocol):
    """The operating system calls that inspect and signal a process, as in `kubus.runtime.supervisor.process`."""

    def start_time(self, pid: int) -> int: ...
    def is_stopped(self, pid: int) -> bool: ...
    def kill(self, pid: int, started: int, number: int) -> bool: ...


class ActorProcesses:
    """`machines` has the operating system of each supervisor, by its name in the run directory."""

    def __init__(self, client: Client, run_dir: Path, machines: Mapping[str, ProcessOperations]) -> None:
        self._client = client
        self._run_dir = run_dir
        self._machines = machines
        self._supervisors: dict[str, str] = {}  # by actor, as of the last status
        self._targets: set[str] = set()  # actors that are being killed
        self._killed: set[tuple[str, int]] = set()  # the actors and PIDs that this run has killed
        self.kills: Counter[str] = Counter()  # by actor

    async def fetch_pids(self) -> dict[str, int]:
        """Return the PID of each Kubus component on this machine, or 0 for one that is not running."""
        return {actor.name: actor.pid for actor in await self.fetch_statuses()}

    async def restart_all(self) -> None:
        """Restart this machine's components, in case a fault left one stuck. Raises NoEffectError, BusError."""
        rows = await self.fetch_statuses()
        for name in actors_in_restart_order(rows, list(dict.fromkeys(row.node for row in rows))):
            before, deadline = (await self.fetch_pids())[name], event_loop_time() + RESTART_TIMEOUT_S
            await self.request(self._supervisor_of(name), RestartRequest(name), SIGNAL_EFFECT_TIMEOUT_S)
            while not any(
                row.name == name and _is_serving_with_new_pid(row, before) for row in await self.fetch_statuses()
            ):
                if event_loop_time() > deadline:
                    raise NoEffectError(f"{name} did not become ready after a restart")
                await asyncio.sleep(POLL_INTERVAL_S)

    async def fetch_statuses(self) -> list[ChildStatus]:
        actors: list[ChildStatus] = []
        for supervisor in self._machines:
            status: messages.Status = await self.request(
                supervisor, StatusRequest(memory=False), SIGNAL_EFFECT_TIMEOUT_S
            )
            self._supervisors |= {actor.name: supervisor for actor in status.actors}
            actors += status.actors
        return actors

    async def request(self, name: str, request: Request, timeout_s: float, socket: str = "control") -> Any:
        """Send a message bus request to a Kubus component on this machine. Raises BusError."""
        return await self._client.request(ipc_endpoint(self._run_dir, name, socket), request, timeout_s=timeout_s)

    def has_exited(self, actor: str, pid: int, started: int) -> bool:
        return self.start_time(actor, pid) != started

    def start_time(self, actor: str, pid: int) -> int:
        return self._machines[self._supervisor_of(actor)].start_time(pid)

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
        started, deadline = self.start_time(actor, pid), event_loop_time() + SIGNAL_EFFECT_TIMEOUT_S
        while started and not self.has_exited(actor, pid, started):
            if event_loop_time() > deadline:
                raise NoEffectError(f"{actor} did not exit after SIGKILL")
            await asyncio.sleep(POLL_INTERVAL_S)
        return pid

    @asynccontextmanager
    async def paused(self, actor: str) -> AsyncIterator[int]:
        """Pause an actor's process, and resume it when the context exits. Raises NoEffectError or BusError."""
        pid = await self._send_signal(actor, signal.SIGCONT)  # a harmless signal, to get the PID
        system = self._machines[self._supervisor_of(actor)]
        started, deadline = system.start_time(pid), event_loop_time() + SIGNAL_EFFECT_TIMEOUT_S
        try:
            system.kill(pid, started, signal.SIGSTOP)
            while not system.is_stopped(pid):
                if event_loop_time() > deadline or self.has_exited(actor, pid, started):
                    raise NoEffectError(f"{actor} did not pause after SIGSTOP")
                await asyncio.sleep(POLL_INTERVAL_S)
            yield pid
        finally:
            system.kill(pid, started, signal.SIGCONT)

    async def prevent_restart(self, actor: str, for_s: float) -> None:
        """Keep a killed component down for `for_s` seconds by pausing each new process of that component."""
        with contextlib.suppress(TimeoutError):  # the duration is over
            async with asyncio.timeout(for_s):
                while True:
                    with contextlib.suppress(NoEffectError):  # the new process has exited too
                        async with self.paused(actor):
                            await asyncio.sleep(for_s)

    def _supervisor_of(self, actor: str) -> str:
        """The first supervisor reports an actor that is unknown."""
        return self._supervisors.get(actor) or next(iter(self._machines))

    async def _send_signal(self, actor: str, number: int) -> int:
        """Wait until an actor has a running process, send that process a signal, and return its PID."""
        request, deadline = KillRequest(actor, number), event_loop_time() + SIGNAL_EFFECT_TIMEOUT_S
        while True:
            try:
                response = await self.request(self._supervisor_of(actor), request, SIGNAL_EFFECT_TIMEOUT_S)
                return int(response.pid)
            except BusError as error:
                if getattr(error, "kind", "") != NOT_RUNNING or event_loop_time() > deadline:
                    raise
            await asyncio.sleep(POLL_INTERVAL_S)


def _is_serving_with_new_pid(row: ChildStatus, before: int) -> bool:
    return row.health == SERVING and row.pid not in (0, before)


def event_loop_time() -> float:
    return asyncio.get_running_loop().time()
