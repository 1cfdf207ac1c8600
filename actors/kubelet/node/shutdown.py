"""Graceful node shutdown."""

import asyncio
from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING

from kubus.actors.kubelet.eviction.ranking import is_critical
from kubus.actors.kubelet.pods.pod_workers.pod_worker import PodWorker
from kubus.actors.kubelet.status.container_status import TerminationReason
from kubus.api.config import SHUTDOWN_SLACK_S, SYSTEM_CRITICAL, KubeletConfig, PriorityGrace
from kubus.api.objects.pods import priority

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod

NODE_SHUTDOWN_MESSAGE = "Pod was terminated in response to imminent node shutdown."


def graceful_shutdown_group(pod: Pod, groups: Sequence[PriorityGrace]) -> PriorityGrace:
    """Return the highest graceful shutdown group for which a Pod's priority qualifies, or else the lowest group."""
    pod_priority = SYSTEM_CRITICAL if is_critical(pod) else priority(pod)
    return next((group for group in reversed(groups) if pod_priority >= group.priority), groups[0])


async def terminate_all_pods(workers: Callable[[], Iterable[PodWorker]], config: KubeletConfig) -> None:
    """Terminate all Pods for a graceful node shutdown, in groups and lowest priority first.

    This happens only if a shutdown grace period is configured. Otherwise Pods outlive the kubelet. The Pods fail with
    reason Terminated, so that their controllers replace them. The next group starts when the previous one has
    terminated. See "Pod Priority based graceful node shutdown" in the Kubernetes documentation.
    """
    groups = config.shutdown_groups
    for group in groups:
        members = [item for item in workers() if graceful_shutdown_group(item.pod, groups) is group]
        await _terminate_group(members, group.shutdown_grace_period_s)


async def _terminate_group(workers: list[PodWorker], grace_s: float) -> None:
    for worker in workers:
        worker.terminate(TerminationReason("Terminated", NODE_SHUTDOWN_MESSAGE, grace_s, is_disruption=True))
    try:
        async with asyncio.timeout(grace_s + SHUTDOWN_SLACK_S):
            await asyncio.gather(*(worker.wait_terminated() for worker in workers))
    except TimeoutError:
        return
