"""Computes the status of a StatefulSet: its replica counters and its current and update revisions."""

from collections.abc import Iterable
from typing import Any

from kubus.actors.controller_manager.objects.pods import (
    NEVER,
    Pod,
    available_at,
    is_available,
    is_ready,
    is_terminating,
    phase,
)
from kubus.actors.controller_manager.workloads.statefulset.identity import replicas_of, revision_of
from kubus.api.meta import deep_copy

Object = dict[str, Any]

ON_DELETE = "OnDelete"
_COUNTER_FIELDS = ("readyReplicas", "currentReplicas", "updatedReplicas")


def min_ready_s(stateful_set: Object) -> int:
    return stateful_set["spec"].get("minReadySeconds") or 0


def is_running_and_ready(pod: Pod) -> bool:
    return phase(pod) == "Running" and is_ready(pod)


def is_running_and_available(stateful_set: Object, pod: Pod | None, now: float) -> bool:
    """Return whether the Pod exists, is running and available, and is not terminating."""
    return (
        pod is not None
        and is_running_and_ready(pod)
        and not is_terminating(pod)
        and is_available(pod, min_ready_s(stateful_set), now)
    )


def observed_status(
    stateful_set: Object, pods: Iterable[Pod], current: str, update: str, now: float, replaced: int = 0
) -> Object:
    """Return the status for these Pods. `current` and `update` are revision names.

    `replaced` is the number of Pods that are about to be deleted for an update.
    """
    pods = list(pods)
    lasting = [revision_of(pod) for pod in pods if not is_terminating(pod)]
    counts = {
        "readyReplicas": sum(map(is_running_and_ready, pods)),
        "currentReplicas": max(0, lasting.count(current) - replaced),
        "updatedReplicas": lasting.count(update),
    }
    is_done = counts["updatedReplicas"] == counts["readyReplicas"] == len(pods) == replicas_of(stateful_set)
    if is_done and stateful_set["spec"].get("updateStrategy", {}).get("type") != ON_DELETE:
        current, counts["currentReplicas"] = update, counts["updatedReplicas"]
    status = deep_copy(stateful_set.get("status") or {})
    for name in _COUNTER_FIELDS:
        if counts[name]:
            status[name] = counts[name]
        else:
            status.pop(name, None)
    available = sum(is_running_and_ready(pod) and is_available(pod, min_ready_s(stateful_set), now) for pod in pods)
    return status | {
        "replicas": len(pods),
        "availableReplicas": available,
        "currentRevision": current,
        "updateRevision": update,
        "collisionCount": status.get("collisionCount") or 0,
        "observedGeneration": stateful_set["metadata"].get("generation", 0),
    }


def seconds_until_next_available(stateful_set: Object, pods: Iterable[Pod], now: float) -> float | None:
    """Return the seconds until the next ready Pod passes minReadySeconds, or None if no Pod is waiting for that."""
    times = [available_at(pod, min_ready_s(stateful_set)) for pod in pods]
    coming = [time for time in times if now < time < NEVER]
    return min(coming) - now if coming else None
