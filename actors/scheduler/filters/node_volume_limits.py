"""The NodeVolumeLimits filter, which enforces the per-driver volume limit (`allocatable.count`) in a CSINode.

A node without the driver has no limit, unless the CSIDriver sets `preventPodSchedulingIfMissing`.
"""

from collections import Counter

import numpy as np

from kubus.actors.scheduler.cache.arrays import NodeArrays, Rows
from kubus.actors.scheduler.cluster_events import NODE_ADDED, POD_DELETED, VOLUME_DETACHED, VOLUME_LIMITS_CHANGED
from kubus.actors.scheduler.pod_info.requirements import PodRequirements

NAME = "NodeVolumeLimits"
EVENTS = frozenset({NODE_ADDED, POD_DELETED, VOLUME_DETACHED, VOLUME_LIMITS_CHANGED})


def feasible_mask(arrays: NodeArrays, requirements: PodRequirements, rows: Rows) -> np.ndarray:
    if requirements.volumes is None:
        return np.ones_like(arrays.valid[rows])
    free = np.ones(arrays.capacity, dtype=bool)
    full = arrays.volumes.nodes_without_free_slots(requirements.volumes)
    if requirements.volumes.required_drivers:
        full += [name for name in arrays.rows if arrays.volumes.missing_driver(name, requirements.volumes)]
    free[[arrays.rows[name] for name in full if name in arrays.rows]] = False
    return free[rows]


def is_row_feasible(arrays: NodeArrays, requirements: PodRequirements, row: int) -> bool:
    return requirements.volumes is None or arrays.volumes.has_free_slots(arrays.names[row], requirements.volumes)


def count_failure_reasons(arrays: NodeArrays, requirements: PodRequirements, rows: np.ndarray) -> dict[str, int]:
    assert requirements.volumes is not None, "the filter rejects only Pods with volumes"
    missing = (arrays.volumes.missing_driver(arrays.names[row], requirements.volumes) for row in rows)
    return Counter(
        f"{driver} CSI driver is not installed on the node" if driver else "node(s) exceed max volume count"
        for driver in missing
    )
