"""Admission of new Pods and resizes, by applying `pods.admission` to the node's current state."""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING

from msgspec.structs import replace

from kubus.actors.kubelet.eviction.preemption import PREEMPTION_MESSAGE, PREEMPTION_REASON, select_victims
from kubus.actors.kubelet.node.node import Machine, allocatable
from kubus.actors.kubelet.node.shared import SharedDependencies
from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.pods.admission import (
    NODE_AFFINITY,
    TAINT_TOLERATION,
    NodeInfo,
    check_admission,
    check_resources,
)
from kubus.actors.kubelet.pods.node_pods import NodePods
from kubus.actors.kubelet.pods.pod_workers.pod_worker import PodWorker
from kubus.actors.kubelet.pods.resize import pending_resize_reason, resize_rank
from kubus.actors.kubelet.resources import NODES
from kubus.actors.kubelet.status.container_status import TerminationReason
from kubus.api import features

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Node, Pod


class NodeAdmission:
    def __init__(
        self,
        name: str,
        machine: Machine,
        node_pods: Callable[[], NodePods],
        base_info: Callable[[], NodeInfo],
        shared: SharedDependencies,
    ):
        """Set up Pod admission. `node_pods` and `base_info` return the node's Pods and its state."""
        self.is_shutting_down = False
        self._name, self._machine, self._node_pods = name, machine, node_pods
        self._base_info, self._shared = base_info, shared

    async def check(self, pod: Pod) -> TerminationReason | None:
        """Return the reason to reject a new Pod, or None to admit it. Raises ApiError or BusError.

        A rejection is final, and the scheduler may have seen a newer Node than the cached one. A rejection for the
        Node's labels or taints is therefore checked again with the Node from the API server. Nothing is awaited after
        the last check, so two Pods cannot be admitted to the same resources.
        """
        if not pods.is_static(pod):  # static Pods must start without the API server
            await self._shared.nodes.synced()
        rejection = self._check_against(pod, self._node())
        if rejection is not None and rejection.reason in (NODE_AFFINITY, TAINT_TOLERATION):
            return self._check_against(pod, await self._shared.api.get(NODES, self._name))
        return rejection

    def _check_against(self, pod: Pod, node: Node | None) -> TerminationReason | None:
        if self.is_shutting_down:
            return TerminationReason("NodeShutdown", "Pod was rejected as the node is shutting down.")
        return check_admission(pod, self._node_info(node))

    def preempt_for_critical_pod(self, pod: Pod) -> bool:
        """Start preempting Pods to make room for a critical Pod. Return whether the critical Pod will then fit."""
        chosen = [] if self.is_shutting_down else select_victims(pod, self._node_info(self._node()))
        uids = {pods.uid(victim) for victim in chosen}
        victims = [worker for worker in self._node_pods().workers() if worker.uid in uids]
        for worker in victims:
            worker.terminate(TerminationReason(PREEMPTION_REASON, PREEMPTION_MESSAGE, is_disruption=True))
        if victims:
            self._shared.spawn(self._sync_after_preemption(victims, pods.uid(pod)), f"room for {pods.key(pod)}")
        return bool(victims)

    async def _sync_after_preemption(self, victims: Sequence[PodWorker], uid: str) -> None:
        """Sync the critical Pod again after the preempted Pods have terminated."""
        await asyncio.gather(*(worker.wait_terminated() for worker in victims))
        self._node_pods().schedule_sync(uid)

    def check_resize(self, pod: Pod) -> TerminationReason | None:
        """Return the reason why a Pod's resize is deferred or infeasible, or None if it fits."""
        free = self._allocatable()
        others = NodeInfo(allocatable=free, others=self._node_pods().pods_that_reserve_resources())
        rejection = check_resources(pod, others)
        if rejection is None and features.enabled("OrderedDeferredResizes"):
            rejection = check_resources(pod, self._after_preceding_resizes(pod, others))
        return pending_resize_reason(pod, check_resources(pod, NodeInfo(allocatable=free)), rejection)

    def _after_preceding_resizes(self, pod: Pod, node: NodeInfo) -> NodeInfo:
        """Return the node as it will be once the pending resizes that fit and rank above a Pod's are allocated.

        Each worker retries its own resize, so the order of the retries must not decide who gets the free resources.
        """
        workers = (worker for worker in self._node_pods().workers() if worker.is_admitted and not worker.is_terminating)
        pending = (worker for worker in workers if worker.pod_with_allocated_resources is not worker.pod)
        for worker in sorted(pending, key=lambda worker: resize_rank(worker.pod)):
            if resize_rank(worker.pod) < resize_rank(pod) and check_resources(worker.pod, node) is None:
                node = replace(node, others=[worker.pod if pods.uid(one) == worker.uid else one for one in node.others])
                worker.schedule_sync()
        return node

    def _node(self) -> Node | None:
        return self._shared.nodes.get(self._name)

    def _node_info(self, node: Node | None) -> NodeInfo:
        node_pods = self._node_pods()
        return replace(
            self._base_info(),
            node=node,
            allocatable=self._allocatable(),
            others=node_pods.pods_that_reserve_resources(),
            request_of=node_pods.resource_request,
        )

    def _allocatable(self) -> Mapping[str, str]:
        return ((self._node() or {}).get("status") or {}).get("allocatable") or allocatable(self._machine)
