"""The NodeResourcesBalancedAllocation score, which prefers nodes where the Pod evens out CPU and memory usage.

Balance is 100 minus the deviation between the two usage percentages. The score compares the balance with and without
the Pod and ranges from 50 to 100, with 75 for no change. A Pod that requests neither resource scores 0 on all nodes.
"""

import numpy as np

from kubus.actors.scheduler.cache.arrays import CPU, MEMORY, NodeArrays, Rows
from kubus.actors.scheduler.pod_info.requirements import PodRequirements
from kubus.actors.scheduler.scores.normalize import MAX_SCORE
from kubus.api import features

NAME = "NodeResourcesBalancedAllocation"
HALF_MAX_SCORE = MAX_SCORE // 2


def score(arrays: NodeArrays, requirements: PodRequirements, rows: Rows) -> np.ndarray:
    cpu, memory = requirements.requests.get("cpu", 0), requirements.requests.get("memory", 0)
    if not cpu and not memory:
        return np.zeros_like(arrays.valid[rows], dtype=np.int64)
    allocatable, requested = arrays.allocatable, arrays.requested
    cpus, memories = allocatable[CPU, rows], allocatable[MEMORY, rows]
    used_cpu = requested[CPU, rows] - arrays.nominated[CPU, rows]
    used_memory = requested[MEMORY, rows] - arrays.nominated[MEMORY, rows]
    with_pod = _balance_scores(used_cpu + cpu, cpus, used_memory + memory, memories)
    if not features.enabled("RelativeBalanceScore"):
        return with_pod
    without = _balance_scores(used_cpu, cpus, used_memory, memories)
    return HALF_MAX_SCORE + (HALF_MAX_SCORE + with_pod - without) // 2


def _balance_scores(cpu: np.ndarray, cpus: np.ndarray, memory: np.ndarray, memories: np.ndarray) -> np.ndarray:
    difference = np.abs(_used_fraction(cpu, cpus) - _used_fraction(memory, memories)) / 2
    if not (cpus.all() and memories.all()):  # a node with only one of the resources counts as balanced
        difference = np.where((cpus > 0) & (memories > 0), difference, 0.0)
    return ((1.0 - difference) * MAX_SCORE).astype(np.int64)


def _used_fraction(used: np.ndarray, allocatable: np.ndarray) -> np.ndarray:
    return np.minimum(used / np.maximum(allocatable, 1), 1.0)


def score_row(arrays: NodeArrays, requirements: PodRequirements, row: int) -> int:
    """Compute the balanced allocation score of a single node without NumPy operations."""
    cpu, memory = requirements.requests.get("cpu", 0), requirements.requests.get("memory", 0)
    if not cpu and not memory:
        return 0
    cpus, memories = arrays.allocatable.item(CPU, row), arrays.allocatable.item(MEMORY, row)
    if not cpus or not memories:
        return HALF_MAX_SCORE + HALF_MAX_SCORE // 2 if features.enabled("RelativeBalanceScore") else MAX_SCORE
    used_cpu = arrays.requested.item(CPU, row) - arrays.nominated.item(CPU, row)
    used_memory = arrays.requested.item(MEMORY, row) - arrays.nominated.item(MEMORY, row)
    with_pod = _balance_score_of_node((used_cpu + cpu) / cpus, (used_memory + memory) / memories)
    if not features.enabled("RelativeBalanceScore"):
        return with_pod
    return (
        HALF_MAX_SCORE
        + (HALF_MAX_SCORE + with_pod - _balance_score_of_node(used_cpu / cpus, used_memory / memories)) // 2
    )


def _balance_score_of_node(cpu: float, memory: float) -> int:
    return int((1.0 - abs((cpu if cpu < 1.0 else 1.0) - (memory if memory < 1.0 else 1.0)) / 2) * MAX_SCORE)
