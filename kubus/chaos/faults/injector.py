"""The faults of actors and nodes, as context managers that begin when the fault is proved, and always revert it.

Chaos runs and the blocks of the Python client use the same ones. All raise InvalidFaultsError, NoEffectError, BusError
or CommandError.
"""

import asyncio
import contextlib
import math
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from typing import NamedTuple

from msgspec.structs import replace

from kubus.actors.state.messages import DiskFullRequest, SlowDiskRequest
from kubus.bus import BusError, Request
from kubus.bus.address import node_of, role_of
from kubus.bus.link_faults import Direction, LinkFault
from kubus.chaos.faults import (
    Actors,
    ClockSkewFault,
    ContainerdDownFault,
    DiskFullFault,
    FailpointFault,
    Fault,
    InvalidFaultsError,
    KeepDownFault,
    KillFault,
    MessageFault,
    NodeDownFault,
    PartitionFault,
    PauseFault,
    ScheduledFault,
    SlowDiskFault,
    ThrottleFault,
    actors_of,
    links,
    names_in,
)
from kubus.chaos.faults.actor_state import disk_full_alarm, wait_until_serving
from kubus.chaos.faults.nodes import IsolatedNode
from kubus.chaos.faults.processes import (
    LEASE_S,
    POLL_INTERVAL_S,
    ActorProcesses,
    NoEffectError,
    Renewal,
    event_loop_time,
    new_holder_id,
    renewing,
    running,
    wait_for_proof,
)
from kubus.cluster.client.method_calls import NON_ACTOR_ROLE
from kubus.runtime.messages import ClockRequest, FailpointRequest, FailpointsRequest, LinkFaultsRequest
from kubus.runtime.supervisor.messages import ActiveFault, HoldRequest
from kubus.verdict import counted

FAILPOINT_HIT_TIMEOUT_S = 30.0  # time allowed for an actor to reach a failpoint
REQUEST_TIMEOUT_S = 1.0  # request timeout for an actor that may be paused
REVERT_TIMEOUT_S = 10.0  # request timeout for reverting a fault; the actor may have to resume first
LINK_POLL_S = 0.2  # interval for checking that a link fault has affected packets

EvidenceCallback = Callable[[str], None]


class ActorFaultProof(NamedTuple):
    """The actors in which a fault has taken effect, and what was observed.

    These are the attributes `actors` and `evidence`.
    """

    actors: list[str]
    evidence: str


class FaultInjector:
    """`omitted` describes the machines that are out of reach."""

    def __init__(
        self, processes: ActorProcesses, nodes: Mapping[str, IsolatedNode], omitted: Sequence[str] = ()
    ) -> None:
        self._processes, self._nodes, self._omitted = processes, nodes, omitted

    async def inject(self, fault: Fault, report_evidence: EvidenceCallback) -> None:
        """Inject a scheduled fault, call `report_evidence` when it has taken effect, and return after reverting it."""
        try:
            if isinstance(fault, KillFault):
                report_evidence(f"{fault.actor} exited (pid {await self._processes.kill_and_wait(fault.actor)})")
            elif isinstance(fault, FailpointFault):
                actors = await self._select(fault.role)
                async with _Failpoint(self._processes, actors, fault.name, fault.skip).armed(report_evidence):
                    pass
            else:
                async with self.holding(fault) as proof:
                    report_evidence(proof.evidence)
                    await asyncio.sleep(fault.for_s)
        except InvalidFaultsError as error:  # the cluster has changed since the schedule was validated
            raise NoEffectError(str(error)) from None

    async def repeat_block(self, step: ScheduledFault, report_evidence: EvidenceCallback) -> None:
        """Hold a fault as the recorded block did, whose end has waited for its actors unless it was nested."""
        try:
            async with self.holding(step.fault) as proof:
                report_evidence(proof.evidence)
                await asyncio.sleep(step.fault.for_s)
        except InvalidFaultsError as error:
            raise NoEffectError(str(error)) from None
        if not step.overlaps:
            await wait_until_serving(self._processes, proof.actors)

    def holding(self, fault: Fault) -> AbstractAsyncContextManager[ActorFaultProof]:
        """Hold a fault for as long as the context lasts, whatever its own duration is."""
        match fault:
            case PauseFault(actor):
                return self._pause(actor)
            case KeepDownFault(target):
                return self._keep_down(target)
            case ContainerdDownFault(node):
                return self._keep_down(f"{NON_ACTOR_ROLE}@{node}")
            case MessageFault(target, direction, _, delay_ms, loss_percent, peers):
                return self._disturb_messages(target, peers, direction, delay_ms and delay_ms / 1000, loss_percent)
            case FailpointFault(target, name, skip):
                return self._crash_at(target, name, skip)
            case SlowDiskFault(actor, delay_ms):
                return self._delay_disk(actor, delay_ms / 1000)
            case ClockSkewFault(actor, shift_s):
                return self._shift_clock(actor, shift_s)
            case DiskFullFault(actor):
                return self._disk_full(actor)
            case PartitionFault() | ThrottleFault():
                return self._disrupt_link(fault)
            case NodeDownFault(node):
                return self._node_down(node)
        raise TypeError(f"not a lasting fault of actors: {fault}")

    # -- faults that supervisors hold

    @asynccontextmanager
    async def _pause(self, target: Actors) -> AsyncIterator[ActorFaultProof]:
        async with self._processes.held(await self._select(target), "pause") as pids:
            yield _proof_of_processes(pids, "is paused")

    @asynccontextmanager
    async def _keep_down(self, target: Actors) -> AsyncIterator[ActorFaultProof]:
        async with self._processes.held(await self._select(target), "kill") as pids:
            yield _proof_of_processes(pids, "exited")

    @asynccontextmanager
    async def _disturb_messages(
        self,
        target: Actors,
        peers: Actors | None,
        direction: Direction,
        delay_s: float | None = None,
        loss_percent: float | None = None,
    ) -> AsyncIterator[ActorFaultProof]:
        """Drop or delay messages. The proof is that every running actor on both sides applies the fault."""
        actors = await self._select_on_bus(target)
        fault = LinkFault(tuple(actors), None, direction, delay_s, loss_percent)
        others = [name for name in await self._processes.fetch_pids() if _is_on_bus(name) and name not in actors]
        if peers is not None:
            others = await self._select_on_bus(peers)
            fault = replace(fault, peers=tuple(others))
        if not any(actor != other for actor in actors for other in others):
            raise InvalidFaultsError(f"there is no other actor from which to separate {', '.join(actors)}")
        hold = HoldRequest(new_holder_id(), lease_s=LEASE_S, links=fault)
        connections: dict[str, int] = {}

        async def find_unconfirmed() -> str:
            for name in await self._running([*actors, *others]):
                if name not in connections:
                    applied = await self._processes.request(name, LinkFaultsRequest(), REQUEST_TIMEOUT_S)
                    if hold.id not in applied.connections:
                        return f"{name} does not apply the fault"
                    connections[name] = applied.connections[hold.id]
            return ""

        async with self._processes.leased(hold, [*actors, *others]):
            await wait_for_proof(find_unconfirmed)
            effect = "lost at random" if loss_percent else "dropped" if delay_s is None else "delayed"
            evidence = f"messages are {effect} in {counted(sum(connections.values()), 'connection')}"
            yield ActorFaultProof(actors, "; not on ".join([evidence, *self._omitted]))

    # -- faults that actors hold

    @asynccontextmanager
    async def _shift_clock(self, target: Actors, shift_s: float) -> AsyncIterator[ActorFaultProof]:
        actors, holder = await self._select_on_bus(target), new_holder_id()
        fault = ActiveFault("clock", tuple(actors), f"the clock of {', '.join(actors)} is shifted by {shift_s:g} s")
        async with self._requested(fault, ClockRequest(shift_s, holder, LEASE_S), ClockRequest(0.0, holder)):
            yield ActorFaultProof(actors, f"{', '.join(actors)} applied the clock shift")

    @asynccontextmanager
    async def _disk_full(self, target: Actors) -> AsyncIterator[ActorFaultProof]:
        """One alarm is the proof, because the followers of a leader that cannot write have nothing to write."""
        actors, holder, alarms = await self._select_members(target, "full"), new_holder_id(), []
        fault = ActiveFault("disk-full", tuple(actors), f"the disk of {', '.join(actors)} is full")

        async def find_alarm() -> str:
            for name in await self._running(actors):
                if alarm := await disk_full_alarm(self._processes, name):
                    alarms.append(f"{name} raised a disk-full alarm ({alarm})")
                    return ""
            return f"{', '.join(actors)} attempted no write while its disk was simulated as full"

        async with self._requested(fault, DiskFullRequest(LEASE_S, holder), DiskFullRequest(0.0, holder), "work"):
            await wait_for_proof(find_alarm)
            yield ActorFaultProof(actors, alarms[0])

    @asynccontextmanager
    async def _delay_disk(self, target: Actors, delay_s: float) -> AsyncIterator[ActorFaultProof]:
        actors, amount = await self._select_members(target, "slow"), f"{1000 * delay_s:g} ms"
        fault = ActiveFault("slow-disk", tuple(actors), f"each sync of {', '.join(actors)} takes {amount} longer")
        begin = SlowDiskRequest(delay_s, new_holder_id(), LEASE_S)

        async def find_delayed_sync() -> str:
            for name in await self._running(actors):
                if (await self._processes.request(name, begin, REQUEST_TIMEOUT_S, "work")).count:
                    return ""
            return f"{', '.join(actors)} attempted no write while its disk was slow"

        async with self._requested(fault, begin, replace(begin, delay_s=0.0), "work"):
            await wait_for_proof(find_delayed_sync)
            yield ActorFaultProof(actors, f"a sync was delayed by {amount}")

    @asynccontextmanager
    async def _crash_at(self, target: Actors, name: str, skip: int) -> AsyncIterator[ActorFaultProof]:
        available = {
            actor: (await self._processes.request(actor, FailpointsRequest(), REVERT_TIMEOUT_S)).names
            for actor in await self._running(await self._select_on_bus(target))
        }
        if not (actors := [actor for actor, names in available.items() if name in names]):
            choices = ", ".join(sorted({each for names in available.values() for each in names})) or "none"
            raise InvalidFaultsError(f"no running actor of {target!r} has the failpoint {name!r}; available: {choices}")
        failpoint = _Failpoint(self._processes, actors, name, skip)
        async with failpoint.armed(lambda evidence: None):
            await wait_for_proof(failpoint.find_unarmed)
            yield ActorFaultProof(actors, f"{name} is armed in {', '.join(actors)}")

    @asynccontextmanager
    async def _requested(
        self, fault: ActiveFault, begin: Request, end: Request, socket: str = "control"
    ) -> AsyncIterator[None]:
        """Keep sending `begin`, which renews its lease and reaches restarted actors, and finally send `end`."""
        actors = fault.actors

        async def send_to_all() -> str:
            for name in (names := await self._running(actors)):
                await self._processes.request(name, begin, REQUEST_TIMEOUT_S, socket)
            return "" if names else f"none of {', '.join(actors)} is running"

        async def renew() -> None:
            await confirm_listed()
            await self._processes.notify(actors, begin, REQUEST_TIMEOUT_S, socket)

        async with self._processes.listed(fault) as confirm_listed:
            try:
                await wait_for_proof(send_to_all)
                async with renewing(renew):
                    yield
            finally:
                await self._processes.notify(actors, end, REVERT_TIMEOUT_S, socket)

    # -- faults of a node's network

    @asynccontextmanager
    async def _disrupt_link(self, fault: PartitionFault | ThrottleFault) -> AsyncIterator[ActorFaultProof]:
        is_cut, actors = isinstance(fault, PartitionFault), await self._select_node(fault.node)
        changes = await self._isolated_node(fault.node, "isolate" if is_cut else "delay_messages").link_changes(fault)
        if not is_cut and await links.is_throttled(changes):
            raise InvalidFaultsError(f"the link of {fault.node} is already throttled, and can have only one limit")

        async def check_counters() -> str:
            has_effect = await links.has_affected_packets(changes)
            return "" if has_effect else "the fault did not drop or delay any packets on the node's network link"

        async with self._processes.listed(describe_link_fault(fault, actors)), links.apply_link_changes(changes):
            await wait_for_proof(check_counters, LINK_POLL_S)
            yield ActorFaultProof(actors, "packets were dropped" if is_cut else "packets were delayed")

    @asynccontextmanager
    async def _node_down(self, name: str) -> AsyncIterator[ActorFaultProof]:
        actors = await self._select_node(name)
        node = self._isolated_node(name, "keep_down")
        partition = await node.link_changes(PartitionFault(name, "both", math.inf))
        async with links.apply_link_changes(partition), self._keep_down(tuple(actors)):
            yield ActorFaultProof(actors, f"killed {len(actors)} actors and {await node.kill_pods()} Pod processes")

    def _isolated_node(self, name: str, alternative: str) -> IsolatedNode:
        if name not in self._nodes:
            raise InvalidFaultsError(f"{name} is not a worker with its own network; {alternative}() works on any node")
        return self._nodes[name]

    # -- targets

    async def _select(self, target: Actors) -> list[str]:
        names, wanted = list(await self._processes.fetch_pids()), names_in(target)
        for each in wanted:
            if not actors_of(each, names):
                message = f"no actor, role or node {each!r}; the cluster has {', '.join(names)}"
                raise InvalidFaultsError("; ".join([message, *self._omitted]))
        return list(dict.fromkeys(name for each in wanted for name in actors_of(each, names)))

    async def _select_on_bus(self, target: Actors) -> list[str]:
        if not (actors := list(filter(_is_on_bus, await self._select(target)))):
            raise InvalidFaultsError(f"{NON_ACTOR_ROLE} is not on the bus, so it can only be paused or kept down")
        return actors

    async def _select_members(self, target: Actors, condition: str) -> list[str]:
        if not (actors := [name for name in await self._select(target) if role_of(name) == "state"]):
            raise InvalidFaultsError(f"only the disk of a state actor can be {condition}, and {target!r} has none")
        return actors

    async def _select_node(self, node: str) -> list[str]:
        names = await self._processes.fetch_pids()
        if not (actors := [name for name in names if node_of(name) == node]):
            raise InvalidFaultsError(f"no node {node!r}; choose from {', '.join(dict.fromkeys(map(node_of, names)))}")
        return actors

    async def _running(self, actors: Sequence[str]) -> list[str]:
        statuses = await self._processes.fetch_statuses()
        return [each.name for each in statuses if each.name in actors and each.pid and not each.is_paused]


class _Failpoint:
    """A failpoint that is armed in some actors, including their later processes, until one of them crashes."""

    def __init__(self, processes: ActorProcesses, actors: Sequence[str], name: str, skip: int) -> None:
        self._processes, self._actors = processes, actors
        self._request = FailpointRequest(name, "crash", skip, new_holder_id(), LEASE_S)
        self._pids: dict[str, int] = {}  # a request without a reply may still have armed the process
        self._renew_at: dict[str, float] = {}  # for each process that has replied
        self._has_crashed = False

    @asynccontextmanager
    async def armed(self, report_crash: EvidenceCallback) -> AsyncIterator[None]:
        """The end of the context waits for the crash."""
        description = f"the failpoint {self._request.name} is armed in {', '.join(self._actors)}"
        listing = self._processes.listed(ActiveFault("failpoint", tuple(self._actors), description))
        try:
            async with (
                listing as confirm_listed,
                running(self._arm_until_crash(report_crash, confirm_listed)) as arming,
            ):
                yield
                await asyncio.wait([arming], timeout=FAILPOINT_HIT_TIMEOUT_S)
        finally:
            await self._disarm()
        if not self._has_crashed:
            role, name = role_of(self._actors[0]), self._request.name
            raise NoEffectError(f"no {role} reached failpoint {name} within {FAILPOINT_HIT_TIMEOUT_S:g} s")

    async def find_unarmed(self) -> str:
        unarmed = [] if self._has_crashed else [actor for actor in self._actors if actor not in self._renew_at]
        return f"cannot arm the failpoint in {', '.join(unarmed)}" if unarmed else ""

    async def _arm_until_crash(self, report_crash: EvidenceCallback, confirm_listed: Renewal) -> None:
        while True:
            statuses = [each for each in await self._processes.fetch_statuses() if each.name in self._actors]
            for actor in [each for each in statuses if self._pids.get(each.name, each.pid) != each.pid]:
                self._renew_at.pop(actor.name, None)
                if not self._processes.was_killed_on_request(actor, self._pids.pop(actor.name)):
                    self._has_crashed = True
                    report_crash(f"{actor.name} crashed at the failpoint")
                    return await self._disarm()
            for actor in statuses:
                if actor.pid and event_loop_time() >= self._renew_at.get(actor.name, -math.inf):
                    self._pids[actor.name] = actor.pid
                    with contextlib.suppress(BusError):  # the actor is restarting or paused; retry in the next round
                        await confirm_listed()
                        await self._processes.request(actor.name, self._request, REQUEST_TIMEOUT_S)
                        self._renew_at[actor.name] = event_loop_time() + LEASE_S / 2
            await asyncio.sleep(POLL_INTERVAL_S)

    async def _disarm(self) -> None:
        await self._processes.notify(self._actors, replace(self._request, action="off"), REVERT_TIMEOUT_S)


def describe_link_fault(fault: PartitionFault | ThrottleFault, actors: Sequence[str]) -> ActiveFault:
    if isinstance(fault, ThrottleFault):
        return ActiveFault("link", tuple(actors), f"the link of {fault.node} is limited to {fault.kbit_s} kbit/s")
    description = f"packets {'to and from' if fault.way == 'both' else fault.way} {fault.node} are dropped"
    return ActiveFault("link", tuple(actors), description, LinkFault(tuple(actors)))  # TCP needs both directions


def _is_on_bus(name: str) -> bool:
    return role_of(name) != NON_ACTOR_ROLE


def _proof_of_processes(pids: Mapping[str, int], effect: str) -> ActorFaultProof:
    states = (f"{name} {effect} (pid {pid})" if pid else f"{name} is down" for name, pid in pids.items())
    return ActorFaultProof(list(pids), ", ".join(states))
