"""Adds the DisruptionTarget condition to preemption victims and deletes them gracefully, unless they are not bound yet.

Each step is idempotent, so an attempt can be repeated after a crash.
"""

import asyncio
from collections.abc import Callable
from typing import TYPE_CHECKING

from kubus.actors.scheduler.cache.cache import PREEMPTION_REASON, PlacedPod
from kubus.actors.scheduler.preemption.pre_binding import PreBindingPods
from kubus.api import features
from kubus.api.client import ApiClient
from kubus.api.client.events import EventRecorder
from kubus.api.errors import ApiError
from kubus.api.meta import get_condition, is_terminating
from kubus.api.objects.disruption import DISRUPTION_TARGET, disruption_target
from kubus.runtime.clock import Clock

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod

MAX_CONCURRENT_DELETIONS = 16  # concurrent deletions per preemptor


class VictimDeleter:
    """A helper that deletes the Pods chosen for preemption. The function `cached` looks up a Pod in the cache."""

    def __init__(
        self,
        api: ApiClient,
        recorder: EventRecorder,
        clock: Clock,
        cached: Callable[[str], Pod | None],
        name: str,
        pre_binding: PreBindingPods,
    ) -> None:
        self._api = api
        self._pre_binding = pre_binding
        self._recorder = recorder
        self._clock = clock
        self._cached = cached
        self._message = f"{name}: preempting to accommodate a higher priority pod"

    async def delete_victims(self, victims: tuple[PlacedPod, ...], preemptor: Pod, node: str) -> None:
        """Delete all victims. If some deletions fail, finish the others and raise the first ApiError or BusError."""
        places = asyncio.Semaphore(MAX_CONCURRENT_DELETIONS)

        async def delete_with_concurrency_limit(victim: PlacedPod) -> None:
            async with places:
                await self._delete_victim(victim, preemptor, node)

        results = await asyncio.gather(*map(delete_with_concurrency_limit, victims), return_exceptions=True)
        for failure in results:
            if isinstance(failure, BaseException):
                raise failure

    async def _delete_victim(self, victim: PlacedPod, preemptor: Pod, node: str) -> None:
        pod = self._cached(victim.key)
        if pod is None or pod["metadata"]["uid"] != victim.uid or is_terminating(pod):
            return
        message = f"Preempted by pod {preemptor['metadata']['uid']} on node {node}"
        if features.enabled("PreemptionCancelsBinding") and self._pre_binding.interrupt(victim.uid):
            self._recorder.event(pod, "Normal", "Preempted", f"{message} (in kube-scheduler memory).")
            return
        try:
            await self._set_disruption_target(pod)
            await self._api.delete("pods", victim.name, victim.namespace, uid=victim.uid)
        except ApiError as error:
            if error.reason not in ("NotFound", "Conflict"):  # already deleted, or replaced by a Pod with the same name
                raise
            return
        self._recorder.event(pod, "Normal", "Preempted", message)

    async def _set_disruption_target(self, pod: Pod) -> None:
        status = disruption_target(pod, PREEMPTION_REASON, self._message, self._clock.wall(), observed=True)
        if status is None:
            return
        metadata, target = pod["metadata"], get_condition(status["conditions"], DISRUPTION_TARGET)
        # Kubernetes appends the condition. The cache lacks the others, but the kubelet puts PodScheduled last.
        order = {"$setElementOrder/conditions": [{"type": "PodScheduled"}, {"type": DISRUPTION_TARGET}]}
        patch = {"metadata": {"uid": metadata["uid"]}, "status": {"conditions": [target], **order}}
        await self._api.patch(
            "pods", metadata["name"], patch, metadata["namespace"], subresource="status", kind="strategic"
        )
