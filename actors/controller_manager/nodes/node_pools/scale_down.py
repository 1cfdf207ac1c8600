"""Finds underutilized Nodes whose Pods can move to other Nodes, following the cluster autoscaler's rules.

A Node is idle if less than half of its CPU and memory is requested and all its Pods can be evicted and fit elsewhere. A
Pod cannot be evicted if it has no controller, uses local storage, runs in kube-system without a PodDisruptionBudget
(PDB), is blocked by a PDB, or is annotated with cluster-autoscaler.kubernetes.io/safe-to-evict=false.
"""

from collections.abc import Collection, Iterable, Sequence
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.nodes.node_pools.capacity import NodeCapacity, has_supported_affinity
from kubus.actors.controller_manager.nodes.node_pools.machine_lifecycle import pods_to_drain
from kubus.api.meta import controller_of
from kubus.api.selectors import matches

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Node, Pod, Volume
    from kubus.api_types.policy_v1 import PodDisruptionBudget

AUTOSCALER_ANNOTATION_PREFIX = "cluster-autoscaler.kubernetes.io"
SAFE_TO_EVICT_ANNOTATION = f"{AUTOSCALER_ANNOTATION_PREFIX}/safe-to-evict"
SAFE_TO_EVICT_VOLUMES_ANNOTATION = f"{AUTOSCALER_ANNOTATION_PREFIX}/safe-to-evict-local-volumes"
SCALE_DOWN_DISABLED_ANNOTATION = f"{AUTOSCALER_ANNOTATION_PREFIX}/scale-down-disabled"  # a Node annotation
UTILIZATION_THRESHOLD = 0.5  # CPU or memory utilization at which a Node is no longer idle


def is_idle(
    node: Node, pods: Sequence[Pod], budgets: Collection[PodDisruptionBudget], others: Iterable[NodeCapacity]
) -> bool:
    """Return whether a Node is underutilized and its Pods fit on other Nodes. Their capacity is reduced accordingly."""
    if (node["metadata"].get("annotations") or {}).get(SCALE_DOWN_DISABLED_ANNOTATION) == "true":
        return False
    moving = pods_to_drain(pods)
    if _utilization(node, moving) >= UTILIZATION_THRESHOLD or not all(
        is_evictable(pod, budgets) and has_supported_affinity(pod) for pod in moving
    ):
        return False
    capacities = list(others) if moving else []
    return all(any(capacity.try_add_pod(pod) for capacity in capacities) for pod in moving)


def _utilization(node: Node, pods: Sequence[Pod]) -> float:
    allocatable, left = NodeCapacity(node, []).free, NodeCapacity(node, pods).free
    return max((1 - left[name] / allocatable[name] for name in ("cpu", "memory") if allocatable.get(name)), default=0.0)


def is_evictable(pod: Pod, budgets: Collection[PodDisruptionBudget]) -> bool:
    metadata = pod["metadata"]
    covering = [
        budget
        for budget in budgets
        if budget["metadata"]["namespace"] == metadata["namespace"]
        and matches(budget["spec"].get("selector"), metadata.get("labels"))
    ]
    if any((budget.get("status") or {}).get("disruptionsAllowed", 0) < 1 for budget in covering):
        return False
    annotation = (metadata.get("annotations") or {}).get(SAFE_TO_EVICT_ANNOTATION)
    if annotation in ("true", "false"):
        return annotation == "true"
    is_system = metadata["namespace"] == "kube-system" and not covering
    return controller_of(pod) is not None and not is_system and not _has_local_storage(pod)


def _has_local_storage(pod: Pod) -> bool:
    """Return whether the Pod has local volumes that are not annotated as safe to evict."""
    safe_volumes = ((pod["metadata"].get("annotations") or {}).get(SAFE_TO_EVICT_VOLUMES_ANNOTATION) or "").split(",")
    return any(
        volume["name"] not in safe_volumes for volume in pod["spec"].get("volumes") or () if _is_local_volume(volume)
    )


def _is_local_volume(volume: Volume) -> bool:
    return "hostPath" in volume or ("emptyDir" in volume and (volume["emptyDir"] or {}).get("medium") != "Memory")
