"""The TaintToleration filter, which rejects nodes with a NoSchedule or NoExecute taint that is not tolerated."""

import functools
from collections import Counter

import numpy as np

from kubus.actors.scheduler.cache.arrays import NodeArrays, Rows
from kubus.actors.scheduler.cache.node_info import Taint
from kubus.actors.scheduler.cluster_events import NODE_ADDED, NODE_TAINT_CHANGED
from kubus.actors.scheduler.pod_info.requirements import PodRequirements
from kubus.api import features
from kubus.api.objects.taints import BLOCKING_EFFECTS

NAME = "TaintToleration"
EVENTS = frozenset({NODE_ADDED, NODE_TAINT_CHANGED})


def feasible_mask(arrays: NodeArrays, requirements: PodRequirements, rows: Rows) -> np.ndarray:
    rejected = np.zeros_like(arrays.valid[rows])
    for taint, carriers in arrays.taints.items():
        if taint.effect in BLOCKING_EFFECTS and not taint.is_tolerated(requirements.tolerations):
            rejected |= carriers[rows]
    return ~rejected


def count_failure_reasons(arrays: NodeArrays, requirements: PodRequirements, rows: np.ndarray) -> dict[str, int]:
    """Count the rejected nodes. Older versions count them by their first untolerated taint."""
    if features.enabled("TaintMessageWithoutNames"):  # the owner of a Pod may not be allowed to read Nodes
        return {"node(s) had untolerated taint(s)": len(rows)}

    @functools.cache
    def is_untolerated(taint: Taint) -> bool:
        return taint.effect in BLOCKING_EFFECTS and not taint.is_tolerated(requirements.tolerations)

    found: Counter[str] = Counter()
    for row in rows:
        taint = next(filter(is_untolerated, arrays.infos[row].taints))
        found[f"node(s) had untolerated taint {{{taint.key}: {taint.value}}}"] += 1
    return found
