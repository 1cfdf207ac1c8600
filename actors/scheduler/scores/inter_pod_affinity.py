"""The InterPodAffinity score, which applies the preferred terms of the Pod and the terms of already placed Pods."""

import numpy as np

from kubus.actors.scheduler.cache.arrays import NodeArrays
from kubus.actors.scheduler.cache.topology import any_node_has_topology_key, topology_domains
from kubus.actors.scheduler.pod_info.requirements import PodRequirements
from kubus.actors.scheduler.scores.normalize import MAX_SCORE

NAME = "InterPodAffinity"


def applies_to_pod(arrays: NodeArrays, requirements: PodRequirements) -> bool:
    return bool(requirements.affinity.preferred or arrays.pods.scored_affinity_terms)


def score(arrays: NodeArrays, requirements: PodRequirements, feasible: np.ndarray) -> np.ndarray:
    total = np.zeros(arrays.size, dtype=np.int64)
    for weight, term in requirements.affinity.preferred:
        if any_node_has_topology_key(arrays, term.topology_key):
            pods = arrays.pods.count_matching_pods((term.selector,))[: arrays.size]
            total += weight * topology_domains(arrays, term.topology_key).domain_sum_per_node(pods)
    for term, weights in arrays.pods.scored_affinity_terms.items():
        if any_node_has_topology_key(arrays, term.topology_key) and term.selector.matches_pod(
            requirements.namespace, requirements.labels, arrays.pods.namespace_labels
        ):
            total += topology_domains(arrays, term.topology_key).domain_sum_per_node(
                weights.weights_per_node(arrays.capacity)[: arrays.size]
            )
    return total


def normalize(raw: np.ndarray, feasible: np.ndarray) -> np.ndarray:
    considered = raw[feasible]
    if not considered.size or considered.min() == considered.max():
        return np.zeros_like(raw)
    least, most = considered.min(), considered.max()
    return (raw - least) * MAX_SCORE // (most - least)
