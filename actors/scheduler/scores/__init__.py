"""The score plugins, which rank the feasible nodes for a Pod with vector operations.

Each plugin is a module with NAME and `score(arrays, requirements, rows)`, which returns an int64 per row. The Pod's
profile has the weights. `USAGE_SCORES` and `NODE_SCORES` return 0 to 100, and usage scores also define `score_row` for
a single node. `NORMALIZED_SCORES` return raw values, which `normalize(raw, feasible)` scales over the feasible nodes.
`POD_SCORES` are also normalized, and depend on other Pods, so any placement can change them on all nodes. They
score all rows, and take the mask of the feasible nodes in place of `rows`.
"""

from typing import Protocol

import numpy as np

from kubus.actors.scheduler.cache.arrays import NodeArrays, Rows
from kubus.actors.scheduler.pod_info.requirements import PodRequirements
from kubus.actors.scheduler.scores import (
    balanced_allocation,
    image_locality,
    inter_pod_affinity,
    node_affinity,
    pod_topology_spread,
    resource_allocation,
    taint_toleration,
)


class Score(Protocol):
    NAME: str

    def score(self, arrays: NodeArrays, requirements: PodRequirements, rows: Rows) -> np.ndarray: ...


class UsageScore(Score, Protocol):
    def score_row(self, arrays: NodeArrays, requirements: PodRequirements, row: int) -> int: ...


class NormalizedScore(Score, Protocol):
    def normalize(self, raw: np.ndarray, feasible: np.ndarray) -> np.ndarray: ...


class PodScore(Protocol):
    NAME: str

    def score(self, arrays: NodeArrays, requirements: PodRequirements, feasible: np.ndarray) -> np.ndarray: ...
    def normalize(self, raw: np.ndarray, feasible: np.ndarray) -> np.ndarray: ...
    def applies_to_pod(self, arrays: NodeArrays, requirements: PodRequirements) -> bool: ...


USAGE_SCORES: tuple[UsageScore, ...] = (resource_allocation, balanced_allocation)
NODE_SCORES: tuple[Score, ...] = (image_locality,)
NORMALIZED_SCORES: tuple[NormalizedScore, ...] = (taint_toleration, node_affinity)
POD_SCORES: tuple[PodScore, ...] = (inter_pod_affinity, pod_topology_spread)
