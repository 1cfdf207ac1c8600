"""Computes a Deployment's replica counters and its Available and ReplicaFailure conditions.

Deployment conditions also have a `lastUpdateTime`, which changes with the reason. The progress deadline is measured
from it (see `progress`).
"""

from typing import TYPE_CHECKING

from kubus.actors.controller_manager.objects.conditions import (
    remove_condition,
    set_or_remove_fields,
)
from kubus.actors.controller_manager.workloads.deployment.rollout import Rollout, StatusCounter, status_count
from kubus.actors.controller_manager.workloads.deployment.strategy import min_available
from kubus.api import features
from kubus.api.integers import saturate_int32
from kubus.api.meta import deep_copy, get_condition, rfc3339

if TYPE_CHECKING:
    from kubus.api_types.apps_v1 import DeploymentCondition, DeploymentStatus


def calculate_status(rollout: Rollout, now: float) -> DeploymentStatus:
    """Return the status with updated counters and Available condition. Other conditions are unchanged."""
    status: DeploymentStatus = deep_copy(rollout.deployment.get("status") or {})
    available = _sum_status_field(rollout, "availableReplicas")
    counts: DeploymentStatus = {
        "replicas": _sum_status_field(rollout, "replicas"),
        "updatedReplicas": status_count(rollout.new, "replicas") if rollout.new is not None else 0,
        "readyReplicas": _sum_status_field(rollout, "readyReplicas"),
        "availableReplicas": available,
        "unavailableReplicas": saturate_int32(max(rollout.total_replicas(rollout.all_replica_sets) - available, 0)),
    }
    set_or_remove_fields(status, counts)
    status.pop("terminatingReplicas", None)
    if features.enabled("DeploymentReplicaSetTerminatingReplicas"):
        status["terminatingReplicas"] = _sum_status_field(rollout, "terminatingReplicas")
    status["observedGeneration"] = rollout.deployment["metadata"].get("generation", 0)
    set_available_condition(status, available >= min_available(rollout.deployment), now)
    return status


def _sum_status_field(rollout: Rollout, name: StatusCounter) -> int:
    return saturate_int32(sum(status_count(replica_set, name) for replica_set in rollout.all_replica_sets))


def set_available_condition(status: DeploymentStatus, available: bool, now: float) -> None:
    if available:
        message = "Deployment has minimum availability."
        set_condition(status, "Available", "True", "MinimumReplicasAvailable", message, now)
    else:
        message = "Deployment does not have minimum availability."
        set_condition(status, "Available", "False", "MinimumReplicasUnavailable", message, now)


def set_condition(status: DeploymentStatus, type_: str, value: str, reason: str, message: str, now: float) -> None:
    """Set a condition unless it already has the same status and reason."""
    current = get_condition(status.get("conditions"), type_)
    if current is not None and current.get("status") == value and current.get("reason") == reason:
        return
    renew_condition(status, type_, value, reason, message, now)


def renew_condition(status: DeploymentStatus, type_: str, value: str, reason: str, message: str, now: float) -> None:
    """Set a condition, always refresh its lastUpdateTime, and move it to the end of the list as Kubernetes does.

    The first Progressing condition goes to the front, because Kubernetes writes it before it computes the others.
    """
    stamp = rfc3339(now)
    entry: DeploymentCondition = {
        "type": type_,
        "status": value,
        "lastUpdateTime": stamp,
        "lastTransitionTime": stamp,
        "reason": reason,
        "message": message,
    }
    current = get_condition(status.get("conditions"), type_)
    if current is not None and current.get("status") == value:
        entry["lastTransitionTime"] = current.get("lastTransitionTime", stamp)
    others = [each for each in status.get("conditions") or () if each is not current]
    status["conditions"] = [entry, *others] if current is None and type_ == "Progressing" else [*others, entry]


def copy_replica_failure(status: DeploymentStatus, rollout: Rollout, now: float) -> None:
    """Copy a ReplicaSet's ReplicaFailure condition to the Deployment, preferring the new ReplicaSet's."""
    candidates = [rollout.new, *rollout.old] if rollout.new is not None else rollout.old
    for replica_set in candidates:
        failure = get_condition((replica_set.get("status") or {}).get("conditions"), "ReplicaFailure")
        if failure is not None:
            reason, message = failure.get("reason", ""), failure.get("message", "")
            set_condition(status, "ReplicaFailure", failure["status"], reason, message, now)
            return
    remove_condition(status, "ReplicaFailure")
