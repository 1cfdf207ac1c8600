"""Kills, pauses and restarts actors through the supervisors of their machines, whose status proves the effect.

A PID is valid only on the machine of its actor, so this module never signals a process itself.
"""

import asyncio
import contextlib
import signal
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Coroutine, Sequence
from contextlib import asynccontextmanager
from typing import Any, Literal

from msgspec.structs import replace

from kubus.bus import BusError, DeadlineExceeded, RemoteError, Unavailable
from kubus.bus.address import role_of
from kubus.bus.record import Request
from kubus.cluster.client.active_faults import active_faults
from kubus.cluster.client.machine import Machine
from kubus.cluster.client.method_calls import BALANCER_ROLE
from kubus.cluster.control_plane.rolling_restart import RESTART_TIMEOUT_S, SERVING, actors_in_restart_order
from kubus.errors import KubusError
from kubus.runtime import environment
from kubus.runtime.supervisor.messages import (
    NOT_RUNNING,
    ActiveFault,
    ChildStatus,
    HoldRequest,
    ReleaseRequest,
    RenewRequest,
    RestartRequest,
)

POLL_INTERVAL_S = 0.02
SIGNAL_EFFECT_TIMEOUT_S = 10.0  # time allowed for a signal to take effect, or for an actor to have a process
PROOF_TIMEOUT_S = 30.0  # to observe the effect of a fault, while another one may affect the same actors
LEASE_S = 10.0  # a fault ends this long after its holder has died
RENEWAL_INTERVAL_S = 1.0
HELD_STATES = ("paused", "stopped")  # the health of a child that a supervisor holds

Renewal = Callable[[], Awaitable[None]]


class NoEffectError(KubusError):
    """An injected fault did not take effect. The message gives the reason.

    It is also raised if a fault ends before its `with` block does.
    """


class FaultsStoppedError(NoEffectError):
    """A fault was not injected, and no later one will be."""

    def __init__(self, reason: str) -> None:
        super().__init__(f"no further fault is injected, because {reason}")


class ActorProcesses:
    def __init__(self, machines: Sequence[Machine]) -> None:
        self.machines = machines
        self._machine_by_actor: dict[str, Machine] = {}
        self._targets: set[str] = set()  # actors that are being killed
        self._killed: set[tuple[str, int]] = set()  # the actors and PIDs that this run has killed
        self.kills: Counter[str] = Counter()  # by actor

    async def fetch_pids(self) -> dict[str, int]:
        """Return the PID of each actor, or 0 for one that is not running."""
        return {actor.name: actor.pid for actor in await self.fetch_statuses()}

    def standby_balancers(self) -> set[str]:
        """Return the balancers that are not the first of their machine, as of the last status."""
        first: dict[str, str] = {}
        balancers = {
            name: machine for name, machine in self._machine_by_actor.items() if role_of(name) == BALANCER_ROLE
        }
        return {name for name, machine in balancers.items() if first.setdefault(machine.name, name) != name}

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
        for machine in self.machines:
            children = (await machine.processes(SIGNAL_EFFECT_TIMEOUT_S)).actors
            actors += [child for child in children if self._machine_by_actor.setdefault(child.name, machine) is machine]
        return actors

    async def request(self, name: str, request: Request, timeout_s: float, socket: str = "control") -> Any:
        """Send a request to an actor. Raises BusError."""
        machine = self._machine_of(name)
        return await machine.client.request(machine.endpoint_of(name, socket), request, timeout_s=timeout_s)

    async def notify(self, names: Collection[str], request: Request, timeout_s: float, socket: str = "control") -> None:
        """Send a request about a leased fault to those of the actors that have a process."""

        async def send(name: str) -> None:
            with contextlib.suppress(BusError):  # the fault has ended with the process, or ends with its lease
                await self.request(name, request, timeout_s, socket)

        pids = await self.fetch_pids()
        await asyncio.gather(*(send(name) for name in names if pids.get(name)))

    async def fetch_faults(self) -> list[ActiveFault]:
        statuses = [await machine.processes(SIGNAL_EFFECT_TIMEOUT_S) for machine in self.machines]
        return active_faults(hold for status in statuses for hold in status.supervisor.holds)

    def was_killed_on_request(self, actor: ChildStatus, pid: int) -> bool:
        """Return whether an actor's previous process did not crash."""
        return not actor.last_failure or (actor.name, pid) in self._killed or actor.name in self._targets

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
    async def held(self, names: Sequence[str], mode: Literal["pause", "kill"]) -> AsyncIterator[dict[str, int]]:
        """Keep actors paused or down, and provide their last PIDs. Raises NoEffectError or BusError."""
        pids: dict[str, int] = {}

        async def find_restarting() -> str:
            actors = [each for each in await self.fetch_statuses() if each.name in names]
            pids.update({each.name: each.pid for each in actors})
            return "; ".join(
                f"{each.name} is {each.health}" for each in actors if each.health in ("forking", "stopping")
            )

        async def find_running() -> str:
            actors = [each for each in await self.fetch_statuses() if each.name in names and each.health != "stopped"]
            return "; ".join(f"{each.name} still runs" for each in actors if must_exit or not each.is_paused)

        await wait_for_proof(find_restarting)
        hold = HoldRequest(new_holder_id(), tuple(names), mode, LEASE_S, "held by an injected fault")
        must_exit = mode == "kill"
        async with self.leased(hold, names):
            self.kills.update(name for name, pid in pids.items() if pid and must_exit)
            await wait_for_proof(find_running)
            yield pids

    @asynccontextmanager
    async def leased(self, hold: HoldRequest, actors: Sequence[str]) -> AsyncIterator[list[Renewal]]:
        """Place a hold on the machines of these actors, and renew it. Raises NoEffectError or BusError."""
        async with contextlib.AsyncExitStack() as stack:
            renewals = []
            for machine in self.machines:
                if local := [name for name in actors if self._machine_of(name) is machine]:
                    part = replace(hold, names=tuple(name for name in hold.names if name in local))
                    renewals.append(await stack.enter_async_context(_leased_on(machine, part)))
            yield renewals

    @asynccontextmanager
    async def listed(self, fault: ActiveFault) -> AsyncIterator[Renewal]:
        """Keep a fault that no supervisor applies in the list of active faults.

        The provided function raises NoEffectError once someone else has undone the fault, which must then stay undone.
        """
        hold = HoldRequest(new_holder_id(), lease_s=LEASE_S, fault=fault)

        async def confirm() -> None:
            for renew in renewals:
                await renew()

        async with self.leased(hold, fault.actors) as renewals:
            yield confirm

    def _machine_of(self, actor: str) -> Machine:
        """The first supervisor reports an actor that is unknown."""
        return self._machine_by_actor.get(actor, self.machines[0])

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


@asynccontextmanager
async def _leased_on(machine: Machine, hold: HoldRequest) -> AsyncIterator[Renewal]:
    async def renew() -> None:
        try:
            await machine.request(RenewRequest(hold.id))
        except RemoteError as error:
            raise NoEffectError(f"the fault ended early: {error.message}") from None

    try:
        await machine.request(hold, SIGNAL_EFFECT_TIMEOUT_S)
        async with renewing(renew):
            yield renew
        await renew()  # proves that the hold has lasted
    finally:
        await machine.request(ReleaseRequest(hold.id), SIGNAL_EFFECT_TIMEOUT_S)


def new_holder_id() -> str:
    return f"fault-{environment.random_hex(6)}"


@asynccontextmanager
async def running(work: Coroutine[Any, Any, None]) -> AsyncIterator[asyncio.Task[None]]:
    """Run a task until the context ends, and only then raise its error."""
    task = asyncio.ensure_future(work)
    try:
        yield task
    finally:
        task.cancel()
        await asyncio.wait([task])
        error = None if task.cancelled() else task.exception()
    if error is not None:
        raise error


@asynccontextmanager
async def renewing(renew: Renewal) -> AsyncIterator[None]:
    """Renew a lease until the context ends. Raises NoEffectError then if it may have expired."""
    renewed_at = event_loop_time()

    def check_lease() -> None:
        if event_loop_time() > renewed_at + LEASE_S:
            raise NoEffectError(f"the fault ended early: it was not renewed for {LEASE_S:g} s")

    async def keep_renewing() -> None:
        nonlocal renewed_at
        while True:
            await asyncio.sleep(RENEWAL_INTERVAL_S)
            check_lease()
            with contextlib.suppress(Unavailable, DeadlineExceeded):  # the lease allows for another attempt
                await renew()
                renewed_at = event_loop_time()

    async with running(keep_renewing()):
        yield
    check_lease()


async def wait_for_proof(find_doubt: Callable[[], Awaitable[str]], interval_s: float = POLL_INTERVAL_S) -> None:
    """Repeat a check until it returns "". Raises NoEffectError with its last result."""
    deadline = event_loop_time() + PROOF_TIMEOUT_S
    while True:
        try:
            doubt = await find_doubt()
        except (Unavailable, DeadlineExceeded) as error:  # an actor is starting, or has just been struck
            doubt = error.message
        if not doubt:
            return
        if event_loop_time() > deadline:
            raise NoEffectError(doubt)
        await asyncio.sleep(interval_s)


def _is_serving_with_new_pid(row: ChildStatus, before: int) -> bool:
    return row.health == SERVING and row.pid not in (0, before)


def event_loop_time() -> float:
    return asyncio.get_running_loop().time()
