"""Restarts the Pods of a selection one at a time, gracefully or by a crash."""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from datetime import UTC, datetime
from typing import NamedTuple

from msgspec.structs import replace

from kubus.actors.kubelet.faults.messages import KillAtFileChange
from kubus.api.errors import ApiError, none_if_not_found
from kubus.api.meta import Object, controller_of, key_of
from kubus.api.objects.rollout import replicas_of
from kubus.bus import BusError
from kubus.chaos.faults import CrashPods, DeletePods, PodSelection
from kubus.chaos.faults.ambush import Ambush
from kubus.chaos.faults.facts import (
    NO_FACTS,
    StrikeFacts,
    describe_aimed_crash,
    describe_slow_stop,
    describe_watch_problem,
)
from kubus.chaos.faults.pod_injector import PodInjector
from kubus.chaos.faults.pod_selection import has_claim, list_pods, matching_pods, uid_of
from kubus.chaos.faults.pods import KILL_TIMEOUT_S, POLL_INTERVAL_S, delete_pod, has_owner
from kubus.chaos.faults.processes import NoEffectError, event_loop_time
from kubus.images.workloads import RESTARTED_AT

# Once a Pod has used its whole grace period, the others probably ignore SIGTERM too, and waiting would show nothing.
SHORT_GRACE_PERIOD_S = 1
AMBUSH_WAIT_S = 20.0  # a thousand writes at the default rate; what a store does more rarely meets no crash


class Restart(NamedTuple):
    evidence: str
    facts: StrikeFacts = NO_FACTS


class PodRestarter:
    """The methods raise NoEffectError, ApiError or BusError."""

    def __init__(self, injector: PodInjector, effect: DeletePods) -> None:
        self._injector, self._api, self._effect = injector, injector.api, effect
        self._max_grace_s = effect.grace_period_s

    async def select(self, selection: PodSelection) -> list[Object]:
        """Return the Pods that have an owner, because nothing would replace any other."""
        matching = await matching_pods(self._api, selection, await list_pods(self._api, [selection]))
        if not (pods := list(filter(has_owner, matching))):
            raise NoEffectError("no running Pod with an owner is selected")
        return pods

    async def find_successor(self, selection: PodSelection, pod: Object, earlier: Sequence[Object]) -> Object:
        """Return the Pod that has replaced `pod`. Among the `earlier` Pods, only one of the same name can be that."""
        others = {uid_of(each) for each in earlier if key_of(each) != key_of(pod)} | {uid_of(pod)}
        new = [each for each in await self.select(selection) if uid_of(each) not in others]
        if not new:
            raise NoEffectError(f"nothing has replaced Pod {key_of(pod)}")
        return max(new, key=lambda each: (key_of(each) == key_of(pod), controller_of(each) == controller_of(pod)))

    async def ambush(self, pod: Object, spared: Sequence[str]) -> Restart:
        """Restart a Pod, and crash it instead at a change of its files.

        A crash waits for such a change. A graceful restart meets only those of the shutdown.
        """
        if not has_claim(pod):
            return await self.restart(pod)
        is_graceful = not isinstance(self._effect, CrashPods)
        ambush = Ambush(self._injector, pod, KillAtFileChange(tuple(spared), while_stopping=is_graceful))
        async with ambush.lying_in_wait():
            if not is_graceful:
                await ambush.wait(AMBUSH_WAIT_S)
            restart = await self.restart(pod)
        if ambush.change:
            facts = StrikeFacts(killed_at=ambush.change, was_stopping=is_graceful)
            return Restart(f"{key_of(pod)}: {describe_aimed_crash(facts)}", facts)
        if ambush.problem:
            facts = replace(restart.facts, watch_problem=ambush.problem)
            return Restart(f"{restart.evidence}; {describe_watch_problem(facts)}", facts)
        return restart

    async def restart(self, pod: Object, down_s: float = 0.0) -> Restart:
        """End a Pod, and return when it is gone. A crashed one is replaced only after `down_s`."""
        if await self._is_gone(pod):
            return Restart(f"{key_of(pod)}: already replaced")
        if isinstance(self._effect, CrashPods):
            proof = await self._injector.crash([pod], down_s)
            return Restart(proof.evidence, proof.facts)
        began_s, grace_s = event_loop_time(), pod["spec"]["terminationGracePeriodSeconds"]
        try:
            async with asyncio.timeout(grace_s + KILL_TIMEOUT_S):
                if not await self._recreate(pod):
                    grace_s = min(grace_s, self._max_grace_s)
                    await delete_pod(self._api, pod, grace_s)
                await self._wait_until_gone(pod)
        except TimeoutError:
            raise NoEffectError(f"Pod {key_of(pod)} still exists long after its grace period") from None
        if (took_s := event_loop_time() - began_s) < grace_s:
            return Restart(f"{key_of(pod)}: stopped within {took_s:.1f} s")
        self._max_grace_s = SHORT_GRACE_PERIOD_S
        facts = StrikeFacts(slow_pod=key_of(pod), grace_s=grace_s)
        return Restart(describe_slow_stop(facts), facts)

    async def _recreate(self, pod: Object) -> bool:
        """Roll out the Pod's Deployment if it must never have two Pods, and return whether that is so.

        After a deletion, its ReplicaSet would start a replacement while the old Pod still writes to the same volume.
        """
        owner, namespace = controller_of(pod), pod["metadata"]["namespace"]
        if owner is None or owner["kind"] != "ReplicaSet":
            return False
        name = owner["name"].removesuffix(f"-{pod['metadata']['labels'].get('pod-template-hash')}")
        deployment = await none_if_not_found(self._api.get("deployments.apps", name, namespace))
        if deployment is None or deployment["spec"]["strategy"]["type"] != "Recreate" or replicas_of(deployment) != 1:
            return False
        template = {"metadata": {"annotations": {RESTARTED_AT: datetime.now(UTC).isoformat()}}}
        await self._api.patch("deployments.apps", name, {"spec": {"template": template}}, namespace)
        return True

    async def _wait_until_gone(self, pod: Object) -> None:
        while True:
            with suppress(ApiError, BusError):  # an API server may still recover from an earlier fault
                if await self._is_gone(pod):
                    return
            await asyncio.sleep(POLL_INTERVAL_S)

    async def _is_gone(self, pod: Object) -> bool:
        current = await none_if_not_found(self._api.get("pods", pod["metadata"]["name"], pod["metadata"]["namespace"]))
        return current is None or uid_of(current) != uid_of(pod)
