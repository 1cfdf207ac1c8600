"""Stops a node's containers for `kubus down --stop-pods`.

The next kubelet process treats the containers as after a reboot, and restarts them according to their restart policies.
Each container is first marked as interrupted on disk. If its policy does not restart it, the Pod's worker sees the
mark, in this process or the next, and fails the Pod as a graceful node shutdown does.
"""

import asyncio
import signal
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
    from kubus.actors.kubelet.pods.pod_workers.dependencies import WorkerDependencies
    from kubus.actors.kubelet.pods.pod_workers.pod_worker import PodWorker
    from kubus.api_types.core_v1 import Pod

KILLED_EXIT_CODE = 128 + signal.SIGKILL


async def stop_pods(node: NodeKubelet, request: StopPodsRequest) -> StopPodsReply:
    """Critical Pods stop last, because they provide the network and the volumes of the others."""
    if not request.max_grace_s >= 0:
        raise RemoteError("max_grace_s must not be negative", kind=FAILED)
    deps = node.dependencies
    deps.starter.hold_back_all()
    add_permanent_problem("starts no containers", f"its Pods were stopped; run `kubus restart kubelet@{node.name}`")
    limit = GracePeriod(request.max_grace_s, deps.clock)
    killed: list[str] = []

    async def stop(worker: PodWorker) -> int:
        pod, runtime = worker.pod, deps.pleg.pod(worker.uid)
        if not worker.is_terminating:
            _mark_interrupted(deps, pod, runtime)
        deps.prober.stop_liveness_and_startup(pods.uid(pod), runtime)
        grace = GracePeriod(min(pods.grace_period_s(pod), limit.remaining_s), deps.clock)
        # The sandbox stays, because the Pod's worker would replace it.
        await deps.terminator.stop_pod(pod, PodRuntime(containers=runtime.containers), grace)
        stopped = {item.container.id for item in runtime.running_containers()}
        killed.extend(
            f"{pods.key(pod)}/{item.container.name}"
            for item in deps.pleg.pod(pods.uid(pod)).containers
            if item.container.id in stopped and item.exit_code == KILLED_EXIT_CODE
        )
        await wait_until_reported_unready(deps, pod)
        return len(stopped)

    count, workers = 0, node.pods.workers()
    try:
        for critical in (False, True):
            count += sum(await asyncio.gather(*(stop(each) for each in workers if is_critical(each.pod) == critical)))
    except ContainerRuntimeError as error:
        raise RemoteError(str(error), kind=FAILED) from error
    return StopPodsReply(count, tuple(sorted(killed)))


def _mark_interrupted(deps: WorkerDependencies, pod: Pod, runtime: PodRuntime) -> None:
    """A Pod that never restarts gets no second sandbox, so it is also interrupted between two of its containers."""
    try:
        for status in runtime.containers if pods.restart_policy(pod) == "Never" else runtime.running_containers():
            deps.files.mark_interrupted(status)
    except OSError as error:  # a full disk must not keep the Pods from stopping
        deps.log.warning("cannot record that a Pod is interrupted", pod=pods.key(pod), error=str(error))
