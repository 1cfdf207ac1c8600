"""Injects faults on this machine, verifies that they took effect, and always reverts them."""

import asyncio
import contextlib
import os
from collections.abc import Callable, Sequence
from pathlib import Path

import psutil

from kubus.actors.kubelet.containerd.paths import SHIM_PROGRAM, containerd_paths
from kubus.actors.state.messages import DiskFullRequest
from kubus.bus import BusError
from kubus.bus.address import node_of, role_of
from kubus.chaos import links
from kubus.chaos.faults import (
    ContainerdDown,
    Cut,
    DiskFull,
    Failpoint,
    Fault,
    Kill,
    NodeDown,
    Slow,
    Stop,
    WrongClock,
)
from kubus.chaos.processes import POLL_S, PROOF_S, NoEffectError, Processes
from kubus.cluster.node_network.desired_state import NodeNetworks
from kubus.runtime.messages import ClockRequest, FailpointRequest, InspectRequest

PASS_S = 30.0  # time allowed for an actor to reach a failpoint
ANSWER_S = 1.0  # request timeout for an actor that may be paused
UNDO_S = 10.0  # request timeout for reverting a fault; the actor may have to resume first
LINK_POLL_S = 0.2  # interval for checking that a link fault has affected packets

Prove = Callable[[str], None]


class FaultInjector:
    def __init__(self, processes: Processes, networks: NodeNetworks | None, outside: Sequence[str]) -> None:
        self._processes = processes
        self._networks = networks
        self._outside = outside  # command prefix that enters the network namespace of the nodes' bridge

    async def inject(self, fault: Fault, prove: Prove) -> None:
        """Inject a fault, pass the evidence of its effect to `prove`, and return once it is reverted.

        Raises NoEffectError, BusError or CommandError.
        """
        match fault:
            case Kill(actor):
                prove(f"{actor} has ended (pid {await self._processes.end(actor)})")
            case Stop(actor, for_s):
                async with self._processes.paused(actor) as pid:
                    prove(f"{actor} stands still (pid {pid})")
                    await asyncio.sleep(for_s)
            case Failpoint():
                await self._die_at(fault, prove)
            case WrongClock(actor, shift_s, for_s):
                try:
                    await self._processes.ask(actor, ClockRequest(shift_s), PROOF_S)
                    prove(f"{actor} has taken it")
                    await asyncio.sleep(for_s)
                finally:
                    # the actor has exited, and its replacement has the correct time
                    with contextlib.suppress(BusError):
                        await self._processes.ask(actor, ClockRequest(0.0), UNDO_S)
            case DiskFull():
                await self._fill_disk(fault, prove)
            case Cut() | Slow():
                await self._disrupt_link(fault, prove)
            case ContainerdDown(node, for_s):
                actor = f"containerd@{node}"
                prove(f"{actor} has ended (pid {await self._processes.end(actor)})")
                await self._processes.keep_away(actor, for_s)
            case NodeDown():
                await self._switch_off(fault, prove)

    async def _die_at(self, point: Failpoint, prove: Prove) -> None:
        """Arm the failpoint in all actors of a role, including restarted ones, until one of them crashes."""
        # PID and start time; a request without a reply may still have armed the actor
        asked: dict[str, tuple[int, int]] = {}
        armed: set[str] = set()
        heard: set[str] = set()
        deadline = _now() + PASS_S
        try:
            while _now() < deadline:
                for actor in self._ended(asked):
                    if not self._processes.is_killed(actor, asked.pop(actor)[0]):
                        prove(f"{actor} has died there")
                        return
                    armed.discard(actor)
                await self._arm(point, asked, armed)
                heard |= asked.keys()
                await asyncio.sleep(POLL_S)
            raise NoEffectError(f"no {point.role} has passed {point.name} within {PASS_S:g} s")
        finally:
            await asyncio.gather(*(self._disarm(actor, point.name) for actor in heard | asked.keys()))

    async def _disarm(self, actor: str, name: str) -> None:
        """Disarm a failpoint. This includes crashed actors, because a replacement may have received the request."""
        with contextlib.suppress(BusError):  # an actor that is not running is not armed
            await self._processes.ask(actor, FailpointRequest(name, "off"), UNDO_S)

    def _ended(self, asked: dict[str, tuple[int, int]]) -> list[str]:
        return [actor for actor, (pid, started) in asked.items() if self._processes.has_ended(pid, started)]

    async def _arm(self, point: Failpoint, asked: dict[str, tuple[int, int]], armed: set[str]) -> None:
        for actor, pid in (await self._processes.pids()).items():
            if role_of(actor) == point.role and pid and actor not in armed:
                asked.setdefault(actor, (pid, self._processes.start_time(pid)))
                with contextlib.suppress(BusError):  # the actor is restarting or paused; retry in the next round
                    await self._processes.ask(actor, FailpointRequest(point.name, "crash", point.skip), ANSWER_S)
                    armed.add(actor)

    async def _fill_disk(self, fault: DiskFull, prove: Prove) -> None:
        """Simulate a full disk for a state actor. The fault expires by itself even if this process dies."""
        until, alarm = _now() + fault.for_s, ""
        try:
            while (left_s := until - _now()) > 0:
                if not alarm:
                    with contextlib.suppress(BusError):  # the actor has exited; retry with its replacement
                        alarm = await self._find_full(fault.actor, left_s)
                    if alarm:
                        prove(f"{fault.actor} can store nothing ({alarm})")
                await asyncio.sleep(left_s if alarm else min(POLL_S, left_s))
        finally:
            with contextlib.suppress(BusError):
                await self._processes.ask(fault.actor, DiskFullRequest(0.0), UNDO_S, "work")
        if not alarm:
            raise NoEffectError(f"{fault.actor} had nothing to store")

    async def _find_full(self, actor: str, for_s: float) -> str:
        """Start the full-disk fault, and return the actor's NOSPACE alarm if it has raised one."""
        await self._processes.ask(actor, DiskFullRequest(for_s), ANSWER_S, "work")
        found = (await self._processes.ask(actor, InspectRequest(), ANSWER_S)).state
        return next((alarm for alarm in found.get("alarms", ()) if alarm.startswith("NOSPACE")), "")

    async def _disrupt_link(self, fault: Cut | Slow, prove: Prove) -> None:
        assert self._networks is not None, "the plan has such faults only where there are such nodes"
        changes = links.changes(fault, self._networks, self._outside)
        async with links.changed(changes):
            until = _now() + fault.for_s
            is_met = False
            while (left_s := until - _now()) > 0:
                if not is_met and (is_met := await links.is_met(changes)):
                    prove("packets were held up" if isinstance(fault, Slow) else "packets were lost")
                await asyncio.sleep(left_s if is_met else min(LINK_POLL_S, left_s))
        if not is_met:
            raise NoEffectError("no packets were affected on the link")

    async def _switch_off(self, fault: NodeDown, prove: Prove) -> None:
        """Partition a node, kill all its processes, and keep them down."""
        actors = [actor for actor in await self._processes.pids() if node_of(actor) == fault.node]
        assert self._networks is not None, "the plan has such faults only where there are such nodes"
        unplugged = links.changes(Cut(fault.node, "both", fault.for_s), self._networks, self._outside)
        async with links.changed(unplugged), asyncio.TaskGroup() as away:
            for actor in actors:
                await self._processes.end(actor)
                away.create_task(self._processes.keep_away(actor, fault.for_s))
            pods = end_pods(self._networks.data_dir, fault.node)
            prove(f"{len(actors)} actors and {pods} processes of Pods have ended")


def end_pods(data_dir: Path, node: str) -> int:
    """Kill the shims of a node's containerd and their descendants. Return the number of processes killed."""
    address = str(containerd_paths(data_dir, node).socket)
    count = 0
    for found in psutil.process_iter(["cmdline"]):
        program, *words = found.info["cmdline"] or [""]
        if os.path.basename(program) != SHIM_PROGRAM or address not in words:
            continue
        with contextlib.suppress(psutil.NoSuchProcess):
            for each in [found, *found.children(recursive=True)]:
                with contextlib.suppress(psutil.NoSuchProcess):
                    each.kill()
                    count += 1
    return count


def _now() -> float:
    return asyncio.get_running_loop().time()
