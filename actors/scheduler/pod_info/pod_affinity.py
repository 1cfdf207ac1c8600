"""Parsed Pod affinity, Pod anti-affinity and topology spread constraints.

A term selects Pods by label and namespace. Nodes with the same value for its topology key form one domain.
"""

import functools
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple

from kubus.api.selectors import Selector, from_label_selector, from_labels

if TYPE_CHECKING:
    from kubus.api_types import core_v1
    from kubus.api_types.core_v1 import Affinity, Pod, PodAffinityTerm, PodAntiAffinity, TopologySpreadConstraint
    from kubus.api_types.meta_v1 import LabelSelectorRequirement

NamespaceLabels = Mapping[str, Mapping[str, str]]

DEFAULT_MAX_SKEWS = (("kubernetes.io/hostname", 3), ("topology.kubernetes.io/zone", 5))  # kube-scheduler's own defaults
DEFAULT_SPREAD_OWNER_KINDS = frozenset({"ReplicaSet", "ReplicationController", "StatefulSet"})
PER_POD_LABEL_KEYS = frozenset({"statefulset.kubernetes.io/pod-name", "apps.kubernetes.io/pod-index"})
HARD_AFFINITY_WEIGHT = 1  # score added to the domain of a placed Pod whose required affinity matches


@dataclass(frozen=True, slots=True, eq=False)
class PodSelector:
    """A selector for Pods by label, within listed namespaces or namespaces that match a selector.

    Create instances with `pod_selector`, which interns them so that they can be hashed cheaply by identity.
    """

    labels: Selector
    namespaces: frozenset[str]
    namespace_selector: Selector | None = None

    def matches_pod(self, namespace: str, labels: Mapping[str, str], namespaces: NamespaceLabels) -> bool:
        return self._matches_namespace(namespace, namespaces) and self.labels.matches(labels)

    def _matches_namespace(self, namespace: str, namespaces: NamespaceLabels) -> bool:
        if namespace in self.namespaces:
            return True
        chosen = self.namespace_selector
        return chosen is not None and chosen.matches(namespaces.get(namespace, {}))


@functools.lru_cache(maxsize=4096)
def pod_selector(
    labels: Selector, namespaces: frozenset[str], namespace_selector: Selector | None = None
) -> PodSelector:
    return PodSelector(labels, namespaces, namespace_selector)


class AffinityTerm(NamedTuple):
    selector: PodSelector
    topology_key: str


class WeightedAffinityTerm(NamedTuple):
    weight: int  # negative for anti-affinity
    term: AffinityTerm


@dataclass(frozen=True, slots=True)
class PodAffinity:
    required: tuple[AffinityTerm, ...] = ()
    required_anti: tuple[AffinityTerm, ...] = ()
    preferred: tuple[WeightedAffinityTerm, ...] = ()

    @property
    def is_empty(self) -> bool:
        return not (self.required or self.required_anti or self.preferred)


class SpreadConstraint(NamedTuple):
    max_skew: int
    topology_key: str
    hard: bool  # DoNotSchedule
    pods: PodSelector
    min_domains: int
    honor_affinity: bool
    honor_taints: bool
    requires_key: bool = True  # nodes without the topology key are left out


def parse_pod_affinity(affinity: Affinity, namespace: str) -> PodAffinity:
    """Return the parsed podAffinity and podAntiAffinity of a pod in `namespace`."""
    required, preferred = _parse_affinity_terms(affinity.get("podAffinity") or {}, namespace, 1)
    required_anti, preferred_anti = _parse_affinity_terms(affinity.get("podAntiAffinity") or {}, namespace, -1)
    return PodAffinity(required, required_anti, preferred + preferred_anti)


def _parse_affinity_terms(
    obj: core_v1.PodAffinity | PodAntiAffinity, namespace: str, sign: int
) -> tuple[tuple[AffinityTerm, ...], tuple[WeightedAffinityTerm, ...]]:
    required = obj.get("requiredDuringSchedulingIgnoredDuringExecution") or ()
    preferred = tuple(
        WeightedAffinityTerm(sign * one["weight"], _parse_affinity_term(one["podAffinityTerm"], namespace))
        for one in obj.get("preferredDuringSchedulingIgnoredDuringExecution") or ()
    )
    return tuple(_parse_affinity_term(term, namespace) for term in required), preferred


def _parse_affinity_term(obj: PodAffinityTerm, namespace: str) -> AffinityTerm:
    listed, chosen = obj.get("namespaces") or (), obj.get("namespaceSelector")
    own = () if listed or chosen is not None else (namespace,)
    selector = pod_selector(
        labels=from_label_selector(obj.get("labelSelector")),
        namespaces=frozenset((*listed, *own)),
        namespace_selector=None if chosen is None else from_label_selector(chosen),
    )
    return AffinityTerm(selector, obj["topologyKey"])


def parse_spread_constraints(
    constraints: Iterable[TopologySpreadConstraint], namespace: str, labels: Mapping[str, str]
) -> tuple[SpreadConstraint, ...]:
    """Parse the topology spread constraints of a Pod with `labels`, merging matchLabelKeys into the selectors."""
    return tuple(_parse_spread_constraint(obj, namespace, labels) for obj in constraints)


def shared_replica_labels(pod: Pod) -> dict[str, str]:
    """Return the labels that a Pod shares with the other replicas of its controller, or {} if it is not a replica.

    Kubernetes uses the selectors of the controller and of Services. Using the labels avoids watching those objects.
    """
    metadata = pod["metadata"]
    owners = metadata.get("ownerReferences") or ()
    if not any(owner.get("controller") and owner.get("kind") in DEFAULT_SPREAD_OWNER_KINDS for owner in owners):
        return {}
    return {key: value for key, value in (metadata.get("labels") or {}).items() if key not in PER_POD_LABEL_KEYS}


def default_spread_constraints(namespace: str, labels: Mapping[str, str]) -> tuple[SpreadConstraint, ...]:
    """Return the default soft spread constraints for replicas with these labels."""
    if not labels:
        return ()
    selector = pod_selector(from_labels(labels), frozenset({namespace}))
    return tuple(
        SpreadConstraint(skew, key, False, selector, 1, honor_affinity=True, honor_taints=False, requires_key=False)
        for key, skew in DEFAULT_MAX_SKEWS
    )


def _parse_spread_constraint(
    obj: TopologySpreadConstraint, namespace: str, labels: Mapping[str, str]
) -> SpreadConstraint:
    selector = obj.get("labelSelector")
    own: list[LabelSelectorRequirement] = [
        {"key": key, "operator": "In", "values": [labels[key]]}
        for key in obj.get("matchLabelKeys") or ()
        if key in labels
    ]
    if selector is not None and own:
        selector = {**selector, "matchExpressions": [*(selector.get("matchExpressions") or ()), *own]}
    return SpreadConstraint(
        max_skew=obj["maxSkew"],
        topology_key=obj["topologyKey"],
        hard=obj.get("whenUnsatisfiable", "DoNotSchedule") == "DoNotSchedule",
        pods=pod_selector(from_label_selector(selector), frozenset({namespace})),
        min_domains=obj.get("minDomains") or 1,
        honor_affinity=obj.get("nodeAffinityPolicy", "Honor") == "Honor",
        honor_taints=obj.get("nodeTaintsPolicy", "Ignore") == "Honor",
    )
