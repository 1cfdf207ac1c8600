"""The NodeResourcesFit score: the weighted mean percentage of each resource that is free after placing the Pod.

With the strategy MostAllocated, it is the percentage in use. Pods without requests for CPU or memory count with default
values. A resource does not count on a node that lacks it, nor does an extended resource that the Pod does not request.
"""

import numpy as np

from kubus.actors.scheduler.cache.arrays import MEMORY, NodeArrays, Rows
from kubus.actors.scheduler.pod_info.requirements import PodRequirements
from kubus.actors.scheduler.scores.normalize import MAX_SCORE

NAME = "NodeResourcesFit"


def score(arrays: NodeArrays, requirements: PodRequirements, rows: Rows) -> np.ndarray:
    total = weights = np.zeros(arrays.valid[rows].shape, dtype=np.int64)
    for resource, weight, wanted in requirements.scored_resources:
        if resource in arrays.resources:
            column = arrays.resources[resource]
            allocatable = arrays.allocatable[column, rows]
            if column <= MEMORY:
                used = arrays.nonzero[column, rows]
            else:
                used = arrays.requested[column, rows] - arrays.nominated[column, rows]
            left = np.maximum(allocatable - used - wanted, 0)
            share = allocatable - left if requirements.profile.prefers_most_allocated else left
            total = total + share * MAX_SCORE // np.maximum(allocatable, 1) * weight
            weights = weights + (allocatable > 0) * weight
    return total // np.maximum(weights, 1)


def score_row(arrays: NodeArrays, requirements: PodRequirements, row: int) -> int:
    """Compute the score of a single node without NumPy operations."""
    total = weights = 0
    for resource, weight, wanted in requirements.scored_resources:
        column = arrays.resources.get(resource)
        if column is not None and (allocatable := arrays.allocatable.item(column, row)):
            if column <= MEMORY:
                used = arrays.nonzero.item(column, row)
            else:
                used = arrays.requested.item(column, row) - arrays.nominated.item(column, row)
            left = allocatable - used - wanted if allocatable > used + wanted else 0
            share = allocatable - left if requirements.profile.prefers_most_allocated else left
            total += share * MAX_SCORE // allocatable * weight
            weights += weight
    return total // (weights or 1)
