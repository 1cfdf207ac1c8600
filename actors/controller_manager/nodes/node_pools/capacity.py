"""Estimates which Pods fit on a Node, by resources, labels, taints, host ports and per-Node anti-affinity.

The scheduler makes the actual decision. Volumes and rules that span several Nodes are not considered.
"""

from collections.abc import Iterable
from typing import TYPE_CHECKING, Literal

from kubus.api.objects.effective_resources import effective_requests, integer_amounts
from kubus.api.objects.held_resources import held_spec
from kubus.api.objects.node_selector import matches_pod
from kubus.api.objects.pods import HostPort, host_ports, host_ports_conflict, is_terminal
from kubus.api.objects.taints import BLOCKING_EFFECTS, untolerated_taints
from kubus.api.selectors import matches

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Node, Pod, PodAffinityTerm

TEMPORARY_TAINT_PREFIX = "node.kubernetes.io/"  # prefix of temporary taints that follow a Node's conditions
HOSTNAME_LABEL = "kubernetes.io/hostname"


class NodeCapacity:
    """The free capacity of one Node. A resource that the Node does not report is treated as unlimited."""

    def __init__(self, node: Node, pods: Iterable[Pod]) -> None:
        self._node = node
        self.free = integer_amounts((node.get("status") or {}).get("allocatable"))
        self._pods: list[Pod] = []
        self._anti_affinity_terms: list[tuple[Pod, PodAffinityTerm]] = []
        self._ports: set[HostPort] = set()
        for pod in pods:
            if not is_terminal(pod):
                self._add_pod(pod)

    def try_add_pod(self, pod: Pod) -> bool:
        """Subtract a Pod's requests from the Node's free capacity if the Pod can run there. Return whether it can."""
        if not self._matches_labels_and_taints(pod) or self._conflicts_with_existing_pods(pod):
            return False
        needs = requests_of(pod)
        if any(amount > self.free.get(name, amount) for name, amount in needs.items()):
            return False
        self._add_pod(pod)
        return True

    def _conflicts_with_existing_pods(self, pod: Pod) -> bool:
        return (
            host_ports_conflict(host_ports(pod["spec"]), self._ports)
            or any(_term_selects_pod(owner, term, pod) for owner, term in self._anti_affinity_terms)
            or any(_term_selects_pod(pod, term, other) for term in _node_anti_affinity(pod) for other in self._pods)
        )

    def _add_pod(self, pod: Pod) -> None:
        self._pods.append(pod)
        self._anti_affinity_terms += [(pod, term) for term in _node_anti_affinity(pod)]
        self._ports |= host_ports(pod["spec"])
        for name, amount in requests_of(pod).items():
            if name in self.free:
                self.free[name] -= amount

    def _matches_labels_and_taints(self, pod: Pod) -> bool:
        if not matches_pod(pod["spec"], self._node):
            return False
        taints = untolerated_taints(self._node["spec"].get("taints"), pod["spec"].get("tolerations"), BLOCKING_EFFECTS)
        return all(taint["key"].startswith(TEMPORARY_TAINT_PREFIX) for taint in taints)


def placement_signature(pod: Pod) -> str:
    """Return a string that is equal only for Pods that `NodeCapacity` treats alike, such as a ReplicaSet's Pods."""
    metadata, spec = pod["metadata"], pod["spec"]
    constraints = [spec.get(name) for name in ("nodeName", "nodeSelector", "affinity", "tolerations")]
    return repr(
        (metadata["namespace"], metadata.get("labels"), constraints, sorted(host_ports(spec)), requests_of(pod))
    )


def has_supported_affinity(pod: Pod) -> bool:
    """Return whether the capacity estimate covers all of the Pod's required inter-Pod affinity rules."""
    is_per_node = _required_affinity_terms(pod, "podAntiAffinity") == _node_anti_affinity(pod)
    return is_per_node and not _required_affinity_terms(pod, "podAffinity")


def _required_affinity_terms(pod: Pod, kind: Literal["podAffinity", "podAntiAffinity"]) -> list[PodAffinityTerm]:
    affinity = (pod["spec"].get("affinity") or {}).get(kind) or {}
    return affinity.get("requiredDuringSchedulingIgnoredDuringExecution") or []


def _node_anti_affinity(pod: Pod) -> list[PodAffinityTerm]:
    return [term for term in _required_affinity_terms(pod, "podAntiAffinity") if term["topologyKey"] == HOSTNAME_LABEL]


def _term_selects_pod(owner: Pod, term: PodAffinityTerm, other: Pod) -> bool:
    """Return whether a Pod's affinity term matches another Pod. Any namespaceSelector is assumed to match."""
    namespaces = term.get("namespaces") or [owner["metadata"]["namespace"]]
    is_in_scope = term.get("namespaceSelector") is not None or other["metadata"]["namespace"] in namespaces
    return is_in_scope and matches(term.get("labelSelector"), other["metadata"].get("labels"))


def requests_of(pod: Pod) -> dict[str, int]:
    return {"pods": 1} | effective_requests(held_spec(pod), integer_amounts)
