"""Computes how many Nodes an autoscaled pool needs and which of its Nodes are idle, like the cluster autoscaler.

A pending Pod counts if the scheduler has marked it Unschedulable and it is not waiting for preemption. Starting and
empty Nodes of the pool are filled first, because a Pod that the scheduler does not place on an empty Node would not use
a new one either.
"""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.nodes.node_pools.capacity import NodeCapacity, placement_signature
from kubus.actors.controller_manager.nodes.node_pools.scale_down import is_idle
from kubus.actors.controller_manager.nodes.node_pools.sizes import new_node
from kubus.api.config import PoolConfig
from kubus.api.meta import condition_of, has_true_condition, is_terminating, key_of
from kubus.api.objects.drain import is_skipped_by_drain
from kubus.api.objects.pods import priority
from kubus.api.objects.volume_matching import claim_keys_of_pod

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Node, Pod
    from kubus.api_types.policy_v1 import PodDisruptionBudget

MIN_PRIORITY = -10  # Pods with a lower priority never trigger a scale-up
# In the scheduler's message: the Pod waits for a claim that is missing, unbound or in use, which no new Node changes.
PVC_ERROR_FRAGMENTS = (
    "pod has unbound immediate PersistentVolumeClaims",
    'persistentvolumeclaim "',
    'persistentvolume "',
)


def needs_new_node(pod: Pod) -> bool:
    """Return whether the Pod is unschedulable for a reason that a new Node could fix."""
    scheduled = condition_of(pod, "PodScheduled") or {}
    return (
        scheduled.get("reason") == "Unschedulable"
        and not any(problem in (scheduled.get("message") or "") for problem in PVC_ERROR_FRAGMENTS)
        and not pod["spec"].get("nodeName")
        and not is_terminating(pod)
        and not (pod.get("status") or {}).get("nominatedNodeName")
        and priority(pod) >= MIN_PRIORITY
    )


def nodes_needed(
    pending: Iterable[Pod], capacities: Iterable[NodeCapacity], new_capacity: Callable[[], NodeCapacity], at_most: int
) -> tuple[int, Sequence[Pod]]:
    """Return how many new Nodes the pending Pods need, and the Pods that would still not fit.

    `capacities` has the free capacity of the existing Nodes, which is used first.
    """
    capacities, count, left = list(capacities), 0, []
    first_candidate: dict[
        str, int
    ] = {}  # free capacity only shrinks, so a Node that rejects a Pod rejects its replicas
    for pod in pending:
        signature = placement_signature(pod)
        index = first_candidate.get(signature, 0)
        while index < len(capacities) and not capacities[index].try_add_pod(pod):
            index += 1
        first_candidate[signature] = index
        if index < len(capacities):
            continue
        if count < at_most and (capacity := new_capacity()).try_add_pod(pod):
            capacities.append(capacity)
            count += 1
        else:
            left.append(pod)
    return count, left


class PoolDemand:
    """The calculation of how many Nodes the autoscaled pools need, from a snapshot of the cluster's Pods.

    `pods_of` returns the Pods on a Node. `placed` has the keys of the PVCs whose data is stored on an existing machine.
    """

    def __init__(
        self, pending: Sequence[Pod], pods_of: Callable[[str], Sequence[Pod]], placed: Collection[str] = ()
    ) -> None:
        self._placed = placed
        self._pending = pending
        self._pods_of = pods_of

    def nodes_to_add(self, name: str, pool: PoolConfig, nodes: Sequence[Node]) -> int:
        """Return how many Nodes the pool should add. Pods that fit on them are not counted again for later pools."""
        capacities = [
            NodeCapacity(node, pods)
            for node in nodes
            if not node["spec"].get("unschedulable")
            and all(map(is_skipped_by_drain, pods := self._pods_of(key_of(node))))
        ]
        new_capacity = self._new_node_capacity_estimator(name, pool, nodes)
        tied = [pod for pod in self._pending if pool.hook and self._uses_existing_local_volume(pod)]
        free = [pod for pod in self._pending if not (pool.hook and self._uses_existing_local_volume(pod))]
        count, left = nodes_needed(free, capacities, new_capacity, max(0, pool.bounds[1] - len(nodes)))
        self._pending = [*tied, *left]
        return count

    def _uses_existing_local_volume(self, pod: Pod) -> bool:
        return any(key in self._placed for key in claim_keys_of_pod(pod))

    def _new_node_capacity_estimator(
        self, name: str, pool: PoolConfig, nodes: Sequence[Node]
    ) -> Callable[[], NodeCapacity]:
        """Return a function that estimates a new Node's free capacity from an existing Node of the pool."""
        template = new_node(name, pool)
        template["metadata"]["name"] = name
        known = next((node for node in nodes if (node.get("status") or {}).get("allocatable")), None)
        allocatable = known["status"]["allocatable"] if known is not None else pool.node.capacity
        daemons = [pod for pod in self._pods_of(key_of(known)) if is_skipped_by_drain(pod)] if known is not None else []
        return lambda: NodeCapacity(template | {"status": {"allocatable": allocatable}}, daemons)

    def idle_node_names(
        self, nodes: Sequence[Node], all_nodes: Mapping[str, Node], budgets: Collection[PodDisruptionBudget]
    ) -> set[str]:
        """Return the names of the pool's Nodes whose Pods would fit elsewhere, considering one Node at a time."""
        schedulable = [node for node in all_nodes.values() if _is_schedulable(node)]
        return {
            key_of(node)
            for node in nodes
            if has_true_condition(node, "Ready")
            and is_idle(
                node,
                self._pods_of(key_of(node)),
                budgets,
                (NodeCapacity(other, self._pods_of(key_of(other))) for other in schedulable if other is not node),
            )
        }


def _is_schedulable(node: Node) -> bool:
    return has_true_condition(node, "Ready") and not node["spec"].get("unschedulable")
