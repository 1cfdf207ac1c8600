"""The NodeAffinity score, which sums the weights of the preferred node affinity terms that a node matches."""

from collections import Counter

import numpy as np

from kubus.actors.scheduler.cache.arrays import NodeArrays, Rows
from kubus.actors.scheduler.filters.node_matching import can_any_node_match, match_term
from kubus.actors.scheduler.pod_info.node_selector import NodeSelectorTerm
from kubus.actors.scheduler.pod_info.requirements import PodRequirements
from kubus.actors.scheduler.scores.normalize import normalize_by_maximum

NAME = "NodeAffinity"


def score(arrays: NodeArrays, requirements: PodRequirements, rows: Rows) -> np.ndarray:
    weights = np.zeros_like(arrays.valid[rows], dtype=np.int64)
    of_terms: Counter[NodeSelectorTerm] = Counter()
    for weight, term in requirements.preferred:
        of_terms[term] += weight
    for term, weight in of_terms.items():
        if can_any_node_match(arrays, term):
            weights += weight * match_term(arrays, term, rows)
    return weights


def normalize(raw: np.ndarray, feasible: np.ndarray) -> np.ndarray:
    return normalize_by_maximum(raw, feasible, reverse=False)
