"""Holds faults of Pods for as long as their callers renew them.

One task applies a fault, observes it with each renewal, and reverts it. A request that times out therefore never leaves
a fault half applied.
"""

import asyncio
from collections.abc import Mapping
from contextlib import AbstractAsyncContextManager, suppress
from dataclasses import dataclass, field
from functools import partial
from operator import attrgetter
from pathlib import Path

from kubus.actors.kubelet.faults import ambush, containers, disks, packets, power_loss
from kubus.actors.kubelet.faults.guard import RevertError
from kubus.actors.kubelet.faults.messages import (
    FAULT_LEASE_S,
    Effect,
    FailDns,
    FaultStatus,
    FillDisk,
    HoldFaultRequest,
    KillAtFileChange,
    KillContainers,
    PauseContainers,
    PowerLoss,
    ReleaseFaultRequest,
    SlowDisk,
    StallDisk,
    StopContainers,
    Stress,
)
from kubus.actors.kubelet.faults.target import Observation, Observer, Target, sandbox_stopped_error
from kubus.actors.kubelet.messages import FAILED, NOT_FOUND, NOT_RUNNING
from kubus.actors.kubelet.node.node_kubelet import NodeKubelet
from kubus.actors.kubelet.node.paths import KubeletPaths
from kubus.actors.kubelet.node.shared import Spawn
from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.runtime.runtime import ContainerRuntimeError, SandboxStatus
from kubus.bus import RemoteError
from kubus.runtime import environment
from kubus.runtime.injected_faults import on_undo
from kubus.runtime.system.command import CommandError

REPLY_WAIT_S = 2.0  # a slower observation is reported with the next renewal, so that the caller can renew other faults


@dataclass
class _Lease:
    request: HoldFaultRequest
    status: FaultStatus = field(default_factory=FaultStatus)
    error: RemoteError | None = None
    is_over: bool = False
    renewed: asyncio.Event = field(default_factory=asyncio.Event)
    observed: asyncio.Event = field(default_factory=asyncio.Event)
    reverted: asyncio.Event = field(default_factory=asyncio.Event)

    def record(self, injection: str, observation: Observation) -> None:
        """An effect that was observed once stays proved."""
        latest = observation if observation.evidence else self.status
        self.status = FaultStatus(injection, latest.evidence, latest.facts)

    def end(self) -> None:
        self.is_over = True
        self.renewed.set()

    async def wait_for_renewal(self) -> bool:
        """Return False if the lease has expired or was released."""
        try:
            async with asyncio.timeout(FAULT_LEASE_S):
                await self.renewed.wait()
        except TimeoutError:
            self.is_over = True
        self.renewed.clear()
        return not self.is_over


class FaultLeases:
    def __init__(self, kubelets: Mapping[str, NodeKubelet], data_dir: Path, spawn: Spawn) -> None:
        self._kubelets, self._data_dir, self._spawn = kubelets, data_dir, spawn
        self._leases: dict[tuple[str, str], _Lease] = {}  # by fault and Pod UID
        on_undo(self._release_all)

    async def hold(self, request: HoldFaultRequest) -> FaultStatus:
        key, target = (request.fault, request.uid), self._find_target(request)
        if request.dry_run:
            await _check(target, request.effect)
            return FaultStatus()
        while (lease := self._leases.get(key)) is not None and lease.is_over:
            await lease.reverted.wait()
        if lease is None:
            lease = self._leases[key] = _Lease(request)
            self._spawn(self._run(key, lease, target), f"fault of {request.namespace}/{request.pod}")
        elif lease.error is None:
            lease.request = request
            lease.observed.clear()
            lease.renewed.set()
        with suppress(TimeoutError):
            async with asyncio.timeout(REPLY_WAIT_S):
                await lease.observed.wait()
        if lease.error is not None:
            lease.end()  # so that the next request tries again
            raise lease.error
        return lease.status

    async def release(self, request: ReleaseFaultRequest) -> FaultStatus:
        if (lease := self._leases.get((request.fault, request.uid))) is None:
            return FaultStatus()
        lease.end()
        await lease.reverted.wait()
        if lease.error is not None and lease.error.kind == FAILED:
            raise lease.error
        return lease.status

    async def _release_all(self) -> bool:
        return bool(await asyncio.gather(*(self.release(ReleaseFaultRequest(*key)) for key in self._leases)))

    def effects_by_pod(self) -> dict[str, list[str]]:
        """Return the kinds of the faults that are in effect, by NAMESPACE/NAME."""
        effects: dict[str, list[str]] = {}
        for lease in self._leases.values():
            if lease.status.injection and lease.error is None:
                kind = str(lease.request.effect.__struct_config__.tag)
                effects.setdefault(f"{lease.request.namespace}/{lease.request.pod}", []).append(kind)
        return effects

    def _find_target(self, request: HoldFaultRequest) -> Target:
        for node, kubelet in self._kubelets.items():
            worker = kubelet.pods.find(f"{request.namespace}/{request.pod}")
            if worker is not None and worker.uid == request.uid:
                name = f"kubus-fault-{environment.random().getrandbits(64):016x}"
                record = KubeletPaths(self._data_dir / "nodes" / node).faults / name
                return Target(worker.pod, kubelet.dependencies, record, partial(attrgetter("is_terminating"), worker))
        raise RemoteError("the Pod is not on this node", kind=NOT_FOUND)

    async def _run(self, key: tuple[str, str], lease: _Lease, target: Target) -> None:
        sandbox = target.runtime.ready_sandbox
        try:
            try:
                await self._apply_until_over(lease, target)
            except RemoteError as error:
                lease.error = error
            except (CommandError, ContainerRuntimeError, OSError) as error:
                lease.error = await _explain(error, target, sandbox)
            lease.observed.set()
            if not lease.is_over:
                await lease.wait_for_renewal()  # keeps the error for the caller's next request
        finally:
            del self._leases[key]
            lease.reverted.set()

    async def _apply_until_over(self, lease: _Lease, target: Target) -> None:
        effect = lease.request.effect
        await _check(target, effect)
        async with _apply(target, lease.request) as observe:
            target.node.log.info("injecting a fault", pod=pods.key(target.pod), effect=repr(effect))
            while not lease.is_over:
                lease.record(target.record.name, await observe(lease.request))
                lease.observed.set()
                await lease.wait_for_renewal()
            if lease.status.evidence:  # it may have ended since the last renewal
                lease.record(target.record.name, await observe(lease.request))


async def _explain(error: Exception, target: Target, sandbox: SandboxStatus | None) -> RemoteError:
    """Convert an error. One that a stopped sandbox or an unreachable runtime has caused is temporary."""
    target.node.log.warning("a fault has failed", pod=pods.key(target.pod), error=str(error))
    try:
        status = sandbox and await target.node.pleg.refresh_sandbox(sandbox.sandbox.id)
    except ContainerRuntimeError:
        return RemoteError(str(error), kind=NOT_RUNNING)
    if status is None or not status.sandbox.ready:
        return sandbox_stopped_error()
    if isinstance(error, ContainerRuntimeError):
        return RemoteError(str(error), kind=NOT_RUNNING)
    return RemoteError(
        f"cannot {'revert' if isinstance(error, RevertError) else 'hold'} the fault: {error}", kind=FAILED
    )


async def _check(target: Target, effect: Effect) -> None:
    """Raise RemoteError if an effect cannot work in a Pod."""
    match effect:
        case KillContainers():
            target.container_names(effect.containers)
        case StopContainers():
            pass
        case KillAtFileChange():
            ambush.volumes_of(target)
        case PauseContainers():
            containers.require_cgroups(target)
            target.container_names(effect.containers)
        case Stress():
            containers.check_stress(target, effect)
        case PowerLoss():
            power_loss.check(target, effect)
        case StallDisk() | SlowDisk() | FillDisk():
            disks.check(target, effect)
        case FailDns():
            from kubus.actors.kubelet.faults import dns_relay  # only this fault needs dnspython

            dns_relay.check(target, effect)
        case _:
            await packets.check(target, effect)


def _apply(target: Target, request: HoldFaultRequest) -> AbstractAsyncContextManager[Observer]:
    match effect := request.effect:
        case KillContainers():
            return containers.kill(target, effect)
        case StopContainers():
            return containers.stop(target)
        case KillAtFileChange():
            return ambush.lie_in_wait(target, effect)
        case PauseContainers():
            return containers.pause(target, effect)
        case Stress():
            return containers.stress(target, effect)
        case PowerLoss():
            return power_loss.cut_power(target, effect)
        case StallDisk() | SlowDisk() | FillDisk():
            return disks.disturb(target, effect)
        case FailDns():
            from kubus.actors.kubelet.faults import dns_relay

            return dns_relay.fail(target, effect)
        case _:
            return packets.disturb(target, effect, request)
