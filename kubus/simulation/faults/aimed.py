"""Injects faults that are aimed at a custom actor, mostly at the moment of one of its writes.

A fault at a random time almost always strikes an idle actor, because a reconciliation takes only milliseconds.
"""

import asyncio
from random import Random

from kubus.api.client.api_client import PATCH_TYPES, resource_of_path
from kubus.api.errors import ApiError
from kubus.api.messages import ApiRequest
from kubus.bus import BusError
from kubus.bus.address import node_of
from kubus.bus.frames import MessageKind
from kubus.simulation.cluster import InProcessCluster
from kubus.simulation.faults.injector import FaultInjector
from kubus.simulation.faults.plan import Fault
from kubus.simulation.faults.subjects import HeldWrite, Subject, SubjectMonitor

MAX_WRITE_WAIT_S = 1.5  # the changes of a round, and an actor's first reaction to them, take less
WATCH_RATE = 0.5  # gives the highest chance that one cache of the actor is behind another
REJECTED_WRITE_PROBABILITY = 0.3  # that a write which times out has not been applied
CONFLICT_ANNOTATION = "simulation.kubus.dev/conflict"


class AimedFaultInjector:
    def __init__(self, cluster: InProcessCluster, injector: FaultInjector, monitor: SubjectMonitor) -> None:
        self._cluster, self._injector, self._monitor = cluster, injector, monitor

    async def inject(self, fault: Fault) -> None:
        """Wait for the fault's moment in the current round, and return when it has been reverted."""
        random, subject = self._injector.random_of(fault), self._monitor.subjects[fault.target]
        if fault.kind == "stale-watches":
            with self._injector.striking(fault) as strike:
                self._injector.describe(fault, f"of {subject.role}")
                await subject.message_faults.disturb(fault.kind, WATCH_RATE, strike, subject.actors)
        elif fault.kind == "bad-responses":
            await self._time_out_write(fault, random)
        elif fault.kind == "conflict":
            await self._cause_conflict(fault)
        else:
            await self._disturb_process(fault, subject, random)

    async def _hold(self, fault: Fault, kind: MessageKind) -> HeldWrite | None:
        accepts = _is_conditional if fault.kind == "conflict" else bool
        return await self._monitor.hold_write(fault.target, kind, fault.skipped_writes, MAX_WRITE_WAIT_S, accepts)

    async def _disturb_process(self, fault: Fault, subject: Subject, random: Random) -> None:
        """Strike before the actor learns that its write has succeeded. Without a write, strike anyway."""
        write = await self._hold(fault, MessageKind.REPLY) if fault.follows_write else None
        actor = write.actor if write else subject.last_writer or random.choice(subject.actors)
        if write:
            asyncio.get_running_loop().call_soon(write.release)
        if fault.kind != "partition" or "apiserver" not in self._cluster.config.nodes[node_of(actor)].roles:
            await self._injector.apply(fault, actor, random, f" after {_describe(write)}" if write else "")

    async def _time_out_write(self, fault: Fault, random: Random) -> None:
        is_applied = random.random() >= REJECTED_WRITE_PROBABILITY
        if write := await self._hold(fault, MessageKind.REPLY if is_applied else MessageKind.REQUEST):
            with self._injector.striking(fault, [write.actor]):
                outcome = "is applied" if is_applied else "is not applied"
                self._injector.describe(fault, f"to {write.actor}: {_describe(write)} times out and {outcome}")
                write.time_out()

    async def _cause_conflict(self, fault: Fault) -> None:
        """Really change the object, because an actor may rely on the watch event that accompanies a conflict."""
        if (write := await self._hold(fault, MessageKind.REQUEST)) is None:
            return
        has_subresource = "/" in resource_of_path(write.request.path)
        path = write.request.path.rpartition("/")[0] if has_subresource else write.request.path
        patch = {"metadata": {"annotations": {CONFLICT_ANNOTATION: str(fault.number)}}}
        with self._injector.striking(fault) as strike:
            self._injector.describe(fault, f"for {write.actor}: another client writes before {_describe(write)}")
            try:
                await self._cluster.api.call("PATCH", path, body=patch, content_type=PATCH_TYPES["merge"])
                strike.victims = [write.actor]
            except (ApiError, BusError) as error:  # the object is gone, or another fault is in effect
                self._injector.log.info(f"fault {fault.number} has no effect", error=str(error))
            finally:
                write.release()


def _is_conditional(request: ApiRequest) -> bool:
    return request.verb in ("PUT", "PATCH") and b'resourceVersion"' in request.body


def _describe(write: HeldWrite) -> str:
    return f"{write.request.verb} {write.request.path}"
