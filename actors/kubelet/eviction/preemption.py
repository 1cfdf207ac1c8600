"""Selection of the Pods to preempt so that a critical Pod can be admitted.

As in the upstream kubelet, critical Pods are never preempted. The selection minimizes Guaranteed victims first, then
Burstable ones. Within a QoS class, it prefers the Pods whose requests best cover the shortage.
"""

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from kubus.actors.kubelet.eviction.ranking import is_critical
from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.pods import qos
from kubus.actors.kubelet.pods.admission import NodeInfo, resources_to_free
from kubus.api.objects.qos import BEST_EFFORT, BURSTABLE, GUARANTEED

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod

PREEMPTION_REASON, PREEMPTION_MESSAGE = "Preempting", "Preempted in order to admit critical pod"

ResourceAmounts = Mapping[str, int]  # by resource name; each Pod counts as 1 of "pods"


def select_victims(pod: Pod, node_info: NodeInfo) -> list[Pod]:
    """Return the Pods to preempt. The list is empty if `pod` is not critical or preemption would not admit it."""
    shortage = resources_to_free(pod, node_info) if is_critical(pod) else {}
    if not shortage:
        return []
    classes: dict[str, list[Pod]] = {GUARANTEED: [], BURSTABLE: [], BEST_EFFORT: []}
    for other in node_info.others:
        if not is_critical(other) and pods.uid(other) != pods.uid(pod):
            classes[qos.qos_class(other)].append(other)
    best_effort, burstable = classes[BEST_EFFORT], classes[BURSTABLE]
    if _remaining_shortage(node_info, shortage, [*best_effort, *burstable, *classes[GUARANTEED]]):
        return []
    first = _choose_victims_by_distance(node_info, shortage, classes[GUARANTEED], [*best_effort, *burstable])
    second = _choose_victims_by_distance(node_info, shortage, burstable, [*best_effort, *first])
    third = _choose_victims_by_distance(node_info, shortage, best_effort, [*first, *second])
    return [*third, *second, *first]


def _remaining_shortage(node: NodeInfo, shortage: ResourceAmounts, victims: Sequence[Pod]) -> dict[str, int]:
    """Return how much of each resource is still missing after the `victims` are preempted."""
    left = {
        name: amount - sum(_requested_amount(node, pod, name) for pod in victims) for name, amount in shortage.items()
    }
    return {name: amount for name, amount in left.items() if amount > 0}


def _choose_victims_by_distance(
    node: NodeInfo, shortage: ResourceAmounts, candidates: Sequence[Pod], victims: Sequence[Pod]
) -> list[Pod]:
    """Choose more Pods to preempt, preferring those that best cover the shortage. `victims` are already chosen."""

    def distance_to_shortage(pod: Pod) -> tuple[float, int, int]:
        parts = (max(0, amount - _requested_amount(node, pod, name)) / amount for name, amount in left.items())
        return sum(part**2 for part in parts), node.request_of(pod, "memory"), node.request_of(pod, "cpu")

    chosen: list[Pod] = []
    rest, left = list(candidates), _remaining_shortage(node, shortage, victims)
    while left and rest:
        chosen.append(min(rest, key=distance_to_shortage))
        rest.remove(chosen[-1])
        left = _remaining_shortage(node, left, chosen[-1:])
    return chosen


def _requested_amount(node: NodeInfo, pod: Pod, name: str) -> int:
    return 1 if name == "pods" else node.request_of(pod, name)
