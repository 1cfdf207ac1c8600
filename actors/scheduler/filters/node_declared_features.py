"""The NodeDeclaredFeatures filter, which rejects nodes whose kubelet lacks a feature that the Pod's spec uses."""

import numpy as np

from kubus.actors.scheduler.cache.arrays import NodeArrays, Rows
from kubus.actors.scheduler.cluster_events import NODE_ADDED, NODE_FEATURES_CHANGED
from kubus.actors.scheduler.pod_info.requirements import PodRequirements

NAME = "NodeDeclaredFeatures"
EVENTS = frozenset({NODE_ADDED, NODE_FEATURES_CHANGED})


def feasible_mask(arrays: NodeArrays, requirements: PodRequirements, rows: Rows) -> np.ndarray:
    required = requirements.node_features
    if not required:
        return np.ones_like(arrays.valid[rows])
    return arrays.memoize((NAME, required), lambda: _nodes_with_features(arrays, required))[rows]


def count_failure_reasons(arrays: NodeArrays, requirements: PodRequirements, rows: np.ndarray) -> dict[str, int]:
    return {"node(s) didn't match Pod's required features": len(rows)}


def _nodes_with_features(arrays: NodeArrays, required: frozenset[str]) -> np.ndarray:
    mask = np.zeros(arrays.capacity, dtype=bool)
    mask[[row for row, node in arrays.infos.items() if required.issubset(node.declared_features)]] = True
    return mask
