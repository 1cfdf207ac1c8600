"""Explains why a Pod fits on no node, with the same messages as Kubernetes.

Each node is counted under the first filter that rejects it. The queue uses the rejecting plugins to decide which
cluster events requeue the Pod.
"""

from collections import Counter
from collections.abc import Mapping
from typing import NamedTuple

from kubus.actors.scheduler.evaluation import FilterResult
from kubus.actors.scheduler.filters import ALL_FILTERS

NO_NODES_MESSAGE = "no nodes available to schedule pods"


class SchedulingDiagnosis(NamedTuple):
    message: str
    plugins: frozenset[str]


def diagnose_unschedulable_pod(nodes: int, filtered: FilterResult, otherwise: str = "") -> SchedulingDiagnosis:
    """Return the FailedScheduling message for a Pod and the plugins that rejected it.

    `otherwise` is the reason to report for the nodes that pass all filters.
    """
    if not nodes:
        return SchedulingDiagnosis(NO_NODES_MESSAGE, frozenset(f.NAME for f in ALL_FILTERS))
    counts = Counter({otherwise: filtered.rows.size} if otherwise else None)
    for rejection in filtered.rejections.values():
        counts.update(rejection.reasons)
    return SchedulingDiagnosis(format_failure_message(nodes, counts), frozenset(filtered.rejections))


def format_failure_message(nodes: int, counts: Mapping[str, int]) -> str:
    reasons = ", ".join(sorted(f"{count} {reason}" for reason, count in counts.items() if count))
    return f"0/{nodes} nodes are available: {reasons}."
