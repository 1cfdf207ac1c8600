"""The TaintToleration score, which prefers nodes with fewer untolerated PreferNoSchedule taints."""

import numpy as np

from kubus.actors.scheduler.cache.arrays import NodeArrays, Rows
from kubus.actors.scheduler.pod_info.requirements import PodRequirements
from kubus.actors.scheduler.scores.normalize import normalize_by_maximum

NAME = "TaintToleration"
PREFER_NO_SCHEDULE = "PreferNoSchedule"


def score(arrays: NodeArrays, requirements: PodRequirements, rows: Rows) -> np.ndarray:
    counts = np.zeros_like(arrays.valid[rows], dtype=np.int64)
    for taint, carriers in arrays.taints.items():
        if taint.effect == PREFER_NO_SCHEDULE and not taint.is_tolerated(requirements.tolerations):
            counts += carriers[rows]
    return counts


def normalize(raw: np.ndarray, feasible: np.ndarray) -> np.ndarray:
    return normalize_by_maximum(raw, feasible, reverse=True)
