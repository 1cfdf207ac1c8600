"""Stops a node's containers for `kubus down --stop-pods`.

Unlike a graceful node shutdown, this fails no Pod and removes no volume. The next kubelet process treats the containers
as after a reboot, and restarts them according to their restart policies.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from kubus.actors.kubelet.eviction.ranking import is_critical
from kubus.actors.kubelet.messages import FAILED, StopPodsReply, StopPodsRequest
from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.pods.kuberuntime.observed import PodRuntime
from kubus.actors.kubelet.pods.kuberuntime.terminator import GracePeriod
from kubus.actors.kubelet.pods.pod_workers.reported import wait_until_reported_unready
from kubus.actors.kubelet.runtime.runtime import ContainerRuntimeError
from kubus.bus import RemoteError
from kubus.runtime.problems import add_permanent_problem

if TYPE_CHECKING:
    from kubus.actors.kubelet.node.node_kubelet import NodeKubelet
    from kubus.api_types.core_v1 import Pod


async def stop_pods(node: NodeKubelet, request: StopPodsRequest) -> StopPodsReply:
    """Critical Pods stop last, because they provide the network and the volumes of the others."""
    if not request.max_grace_s >= 0:
        raise RemoteError("max_grace_s must not be negative", kind=FAILED)
    deps = node.dependencies
    deps.starter.hold_back_all()
    add_permanent_problem("starts no containers", f"its Pods were stopped; run `kubus restart kubelet@{node.name}`")
    limit = GracePeriod(request.max_grace_s, deps.clock)

    async def stop(pod: Pod) -> int:
        runtime = deps.pleg.pod(pods.uid(pod))
        deps.prober.stop_liveness_and_startup(pods.uid(pod), runtime)
        grace = GracePeriod(min(pods.grace_period_s(pod), limit.remaining_s), deps.clock)
        # The sandbox stays, because the Pod's worker would replace it.
        await deps.terminator.stop_pod(pod, PodRuntime(containers=runtime.containers), grace)
        await wait_until_reported_unready(deps, pod)
        return len(runtime.running_containers())

    count, all_pods = 0, [worker.pod for worker in node.pods.workers()]
    try:
        for critical in (False, True):
            count += sum(await asyncio.gather(*(stop(pod) for pod in all_pods if is_critical(pod) == critical)))
    except ContainerRuntimeError as error:
        raise RemoteError(str(error), kind=FAILED) from error
    return StopPodsReply(count)
