"""Computes the status of a StatefulSet: its replica counters and its current and update revisions."""

from collections.abc import Iterable
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.objects.conditions import set_or_remove_fields
from kubus.actors.controller_manager.workloads.statefulset.identity import revision_of
from kubus.api import features
from kubus.api.meta import deep_copy, is_terminating
from kubus.api.objects.pods import is_available, is_ready, phase
from kubus.api.objects.rollout import replicas_of

if TYPE_CHECKING:
    from kubus.api_types.apps_v1 import StatefulSet, StatefulSetStatus
    from kubus.api_types.core_v1 import Pod

ON_DELETE = "OnDelete"


def min_ready_s(stateful_set: StatefulSet) -> int:
    return stateful_set["spec"].get("minReadySeconds") or 0


def is_running_and_ready(pod: Pod) -> bool:
    return phase(pod) == "Running" and is_ready(pod)


def is_running_and_available(stateful_set: StatefulSet, pod: Pod | None, now: float) -> bool:
    """Return whether the Pod exists, is running and available, and is not terminating."""
    return (
        pod is not None
        and is_running_and_ready(pod)
        and not is_terminating(pod)
        and is_available(pod, min_ready_s(stateful_set), now)
    )


def observed_status(
    stateful_set: StatefulSet, pods: Iterable[Pod], current: str, update: str, now: float, replaced: int = 0
) -> StatefulSetStatus:
    """Return the status for these Pods. `current` and `update` are revision names.

    `replaced` is the number of Pods that are about to be deleted for an update.
    """
    pods = list(pods)
    lasting = [revision_of(pod) for pod in pods if not is_terminating(pod)]
    counts: StatefulSetStatus = {
        "readyReplicas": sum(map(is_running_and_ready, pods)),
        "currentReplicas": max(0, lasting.count(current) - replaced),
        "updatedReplicas": lasting.count(update),
    }
    is_done = counts["updatedReplicas"] == counts["readyReplicas"] == len(pods) == replicas_of(stateful_set)
    is_on_delete = stateful_set["spec"].get("updateStrategy", {}).get("type") == ON_DELETE
    if is_done and (not is_on_delete or features.enabled("OnDeleteCompletesUpdate")):
        current, counts["currentReplicas"] = update, counts["updatedReplicas"]
    status: StatefulSetStatus = deep_copy(stateful_set.get("status") or {})
    set_or_remove_fields(status, counts)
    available = sum(is_running_and_ready(pod) and is_available(pod, min_ready_s(stateful_set), now) for pod in pods)
    return status | {
        "replicas": len(pods),
        "availableReplicas": available,
        "currentRevision": current,
        "updateRevision": update,
        "collisionCount": status.get("collisionCount") or 0,
        "observedGeneration": stateful_set["metadata"].get("generation", 0),
    }
