"""Injects chaos faults of actors and nodes, verifies that each fault took effect, and always reverts the fault."""

import asyncio
import contextlib
from collections.abc import Callable, Mapping

from kubus.actors.state.messages import DiskFullRequest
from kubus.bus import BusError
from kubus.bus.address import node_of, role_of
from kubus.chaos import links
from kubus.chaos.faults import (
    ClockSkewFault,
    ContainerdDownFault,
    DiskFullFault,
    FailpointFault,
    Fault,
    KillFault,
    NodeDownFault,
    PartitionFault,
    PauseFault,
    ThrottleFault,
)
from kubus.chaos.nodes import IsolatedNode
from kubus.chaos.processes import (
    POLL_INTERVAL_S,
    SIGNAL_EFFECT_TIMEOUT_S,
    ActorProcesses,
    NoEffectError,
    event_loop_time,
)
from kubus.runtime.messages import ClockRequest, FailpointRequest, InspectRequest

FAILPOINT_HIT_TIMEOUT_S = 30.0  # time allowed for an actor to reach a failpoint
REQUEST_TIMEOUT_S = 1.0  # request timeout for an actor that may be paused
REVERT_TIMEOUT_S = 10.0  # request timeout for reverting a fault; the actor may have to resume first
LINK_POLL_S = 0.2  # interval for checking that a link fault has affected packets

EvidenceCallback = Callable[[str], None]


class FaultInjector:
    def __init__(self, processes: ActorProcesses, nodes: Mapping[str, IsolatedNode]) -> None:
        self._processes = processes
        self._nodes = nodes

    async def inject(self, fault: Fault, report_evidence: EvidenceCallback) -> None:
        """Inject a fault, call `report_evidence` with evidence that it took effect, and return after reverting it.

        Raises NoEffectError, BusError or CommandError.
        """
        match fault:
            case KillFault(actor):
                report_evidence(f"{actor} exited (pid {await self._processes.kill_and_wait(actor)})")
            case PauseFault(actor, for_s):
                async with self._processes.paused(actor) as pid:
                    report_evidence(f"{actor} is paused (pid {pid})")
                    await asyncio.sleep(for_s)
            case FailpointFault():
                await self._crash_at_failpoint(fault, report_evidence)
            case ClockSkewFault(actor, shift_s, for_s):
                try:
                    await self._processes.request(actor, ClockRequest(shift_s), SIGNAL_EFFECT_TIMEOUT_S)
                    report_evidence(f"{actor} applied the clock shift")
                    await asyncio.sleep(for_s)
                finally:
                    # the actor has exited, and its replacement has the correct time
                    with contextlib.suppress(BusError):
                        await self._processes.request(actor, ClockRequest(0.0), REVERT_TIMEOUT_S)
            case DiskFullFault():
                await self._simulate_full_disk(fault, report_evidence)
            case PartitionFault() | ThrottleFault():
                await self._disrupt_link(fault, report_evidence)
            case ContainerdDownFault(node, for_s):
                actor = f"containerd@{node}"
                report_evidence(f"{actor} exited (pid {await self._processes.kill_and_wait(actor)})")
                await self._processes.prevent_restart(actor, for_s)
            case NodeDownFault():
                await self._simulate_power_loss(fault, report_evidence)

    async def _crash_at_failpoint(self, point: FailpointFault, report_evidence: EvidenceCallback) -> None:
        """Enable a failpoint in all components of one role, including restarted ones, until one of them crashes."""
        processes: dict[str, int] = {}  # PIDs; a request without a reply may still have armed the actor
        armed: set[str] = set()
        contacted: set[str] = set()
        deadline = event_loop_time() + FAILPOINT_HIT_TIMEOUT_S
        try:
            while event_loop_time() < deadline:
                pids = await self._processes.fetch_pids()
                for actor in [actor for actor, pid in processes.items() if pids.get(actor) != pid]:
                    if not self._processes.was_killed_by_test(actor, processes.pop(actor)):
                        report_evidence(f"{actor} crashed at the failpoint")
                        return
                    armed.discard(actor)
                await self._arm_failpoint(point, pids, processes, armed)
                contacted |= processes.keys()
                await asyncio.sleep(POLL_INTERVAL_S)
            raise NoEffectError(f"no {point.role} reached failpoint {point.name} within {FAILPOINT_HIT_TIMEOUT_S:g} s")
        finally:
            await asyncio.gather(*(self._disarm_failpoint(actor, point.name) for actor in contacted | processes.keys()))

    async def _disarm_failpoint(self, actor: str, name: str) -> None:
        """Disable a failpoint in a Kubus component. The error is ignored if the component is unreachable."""
        with contextlib.suppress(BusError):  # an actor that is not running is not armed
            await self._processes.request(actor, FailpointRequest(name, "off"), REVERT_TIMEOUT_S)

    async def _arm_failpoint(
        self, point: FailpointFault, pids: Mapping[str, int], processes: dict[str, int], armed: set[str]
    ) -> None:
        for actor, pid in pids.items():
            if role_of(actor) == point.role and pid and actor not in armed:
                processes.setdefault(actor, pid)
                with contextlib.suppress(BusError):  # the actor is restarting or paused; retry in the next round
                    await self._processes.request(
                        actor, FailpointRequest(point.name, "crash", point.skip), REQUEST_TIMEOUT_S
                    )
                    armed.add(actor)

    async def _simulate_full_disk(self, fault: DiskFullFault, report_evidence: EvidenceCallback) -> None:
        """Simulate a full disk for a datastore member. The fault expires by itself even if this process dies."""
        until, alarm = event_loop_time() + fault.for_s, ""
        try:
            while (left_s := until - event_loop_time()) > 0:
                if not alarm:
                    with contextlib.suppress(BusError):  # the actor has exited; retry with its replacement
                        alarm = await self._trigger_nospace_alarm(fault.actor, left_s)
                    if alarm:
                        report_evidence(f"{fault.actor} raised a disk-full alarm ({alarm})")
                await asyncio.sleep(left_s if alarm else min(POLL_INTERVAL_S, left_s))
        finally:
            with contextlib.suppress(BusError):
                await self._processes.request(fault.actor, DiskFullRequest(0.0), REVERT_TIMEOUT_S, "work")
        if not alarm:
            raise NoEffectError(f"{fault.actor} attempted no write while its disk was simulated as full")

    async def _trigger_nospace_alarm(self, actor: str, for_s: float) -> str:
        """Make a datastore member's disk appear full, and return the member's NOSPACE alarm if it has raised one."""
        await self._processes.request(actor, DiskFullRequest(for_s), REQUEST_TIMEOUT_S, "work")
        found = (await self._processes.request(actor, InspectRequest(), REQUEST_TIMEOUT_S)).state
        return next((alarm for alarm in found.get("alarms", ()) if alarm.startswith("NOSPACE")), "")

    async def _disrupt_link(self, fault: PartitionFault | ThrottleFault, report_evidence: EvidenceCallback) -> None:
        changes = await self._nodes[fault.node].link_changes(fault)
        async with links.apply_link_changes(changes):
            until = event_loop_time() + fault.for_s
            has_effect = False
            while (left_s := until - event_loop_time()) > 0:
                if not has_effect and (has_effect := await links.has_affected_packets(changes)):
                    report_evidence(
                        "packets were delayed" if isinstance(fault, ThrottleFault) else "packets were dropped"
                    )
                await asyncio.sleep(left_s if has_effect else min(LINK_POLL_S, left_s))
        if not has_effect:
            raise NoEffectError("the fault did not drop or delay any packets on the node's network link")

    async def _simulate_power_loss(self, fault: NodeDownFault, report_evidence: EvidenceCallback) -> None:
        """Disconnect a node, kill all its processes, and keep them from running until the fault ends."""
        actors = [actor for actor in await self._processes.fetch_pids() if node_of(actor) == fault.node]
        node = self._nodes[fault.node]
        partition = await node.link_changes(PartitionFault(fault.node, "both", fault.for_s))
        async with links.apply_link_changes(partition), asyncio.TaskGroup() as downtime:
            for actor in actors:
                await self._processes.kill_and_wait(actor)
                downtime.create_task(self._processes.prevent_restart(actor, fault.for_s))
            pods = await node.kill_pods()
            report_evidence(f"killed {len(actors)} actors and {pods} Pod processes")
