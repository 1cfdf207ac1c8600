"""The PodTopologySpread score for ScheduleAnyway constraints, which prefers domains with fewer matching Pods.

Replicas without constraints are spread over hosts and zones by default. Each constraint is weighted by the logarithm of
its number of domains with a feasible node. Nodes that lack a required topology key rank last.
"""

import math

import numpy as np

from kubus.actors.scheduler.cache.arrays import NodeArrays
from kubus.actors.scheduler.cache.topology import any_node_has_topology_key, topology_domains
from kubus.actors.scheduler.filters.pod_topology_spread import eligible_nodes_and_domains, matching_pod_counts
from kubus.actors.scheduler.pod_info.requirements import PodRequirements
from kubus.actors.scheduler.scores.normalize import MAX_SCORE

NAME = "PodTopologySpread"
MISSING_TOPOLOGY_KEY_SCORE = -1  # raw score of a row that lacks a key


def applies_to_pod(arrays: NodeArrays, requirements: PodRequirements) -> bool:
    return any(not c.hard for c in requirements.spread)


def score(arrays: NodeArrays, requirements: PodRequirements, feasible: np.ndarray) -> np.ndarray:
    soft = tuple(c for c in requirements.spread if not c.hard)
    scored = feasible
    for key in {c.topology_key for c in soft if c.requires_key}:
        if not any_node_has_topology_key(arrays, key):
            return np.full(arrays.size, MISSING_TOPOLOGY_KEY_SCORE, dtype=np.int64)
        scored = scored & topology_domains(arrays, key).present
    total = np.zeros(arrays.size, dtype=np.float64)
    for constraint in soft:
        if not any_node_has_topology_key(arrays, constraint.topology_key):
            continue
        eligible, existing = eligible_nodes_and_domains(arrays, requirements, constraint, soft)
        if existing.size:
            topology = topology_domains(arrays, constraint.topology_key)
            pods, weight = matching_pod_counts(arrays, constraint) * eligible, math.log(topology.count(scored) + 2)
            total += topology.scale_domain_sums(pods, weight, constraint.max_skew - 1)
    raw = np.rint(total, out=total).astype(np.int64)
    raw[~scored] = MISSING_TOPOLOGY_KEY_SCORE
    return raw


def rows_with_max_score(arrays: NodeArrays, requirements: PodRequirements, rows: np.ndarray) -> np.ndarray:
    """Return those of the feasible `rows` that get MAX_SCORE, or no rows if that takes scoring all nodes.

    If each node is its own domain, a node without a matching Pod gets MAX_SCORE, and any other node then gets less.
    """
    for constraint in requirements.spread:
        if constraint.hard or constraint.requires_key:
            return rows[:0]
        if any_node_has_topology_key(arrays, constraint.topology_key):
            if topology_domains(arrays, constraint.topology_key).size != len(arrays):
                return rows[:0]
            rows = rows[matching_pod_counts(arrays, constraint).take(rows) == 0]
    return rows


def normalize(raw: np.ndarray, feasible: np.ndarray) -> np.ndarray:
    """Scale the result of `score`, in which infeasible nodes have MISSING_TOPOLOGY_KEY_SCORE too."""
    most = raw.max(initial=MISSING_TOPOLOGY_KEY_SCORE)
    if most == MISSING_TOPOLOGY_KEY_SCORE:
        return np.zeros_like(raw)
    if most == 0:
        scaled = np.full_like(raw, MAX_SCORE)
    else:
        least = int(raw.view(np.uint64).min())  # as an unsigned number, the negative score is the largest
        scaled = most + least - raw
        scaled *= MAX_SCORE
        scaled //= most
    scaled[raw == MISSING_TOPOLOGY_KEY_SCORE] = 0
    return scaled
