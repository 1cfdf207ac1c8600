"""Maintains a Deployment's Progressing condition, which `kubectl rollout status` waits on.

A rollout progresses when any replica counter improves between status updates. After progressDeadlineSeconds without
progress, the condition becomes False with reason ProgressDeadlineExceeded. Nothing is rolled back.
"""

from typing import TYPE_CHECKING, Final, Literal

from kubus.actors.controller_manager.objects.conditions import remove_condition
from kubus.actors.controller_manager.objects.timestamps import to_epoch_seconds
from kubus.actors.controller_manager.workloads.deployment.rollout import Rollout
from kubus.actors.controller_manager.workloads.deployment.status import renew_condition, set_condition
from kubus.actors.controller_manager.workloads.deployment.strategy import progress_deadline_s
from kubus.api.meta import condition_of, get_condition
from kubus.api.objects.rollout import is_deployment_complete

if TYPE_CHECKING:
    from kubus.api_types.apps_v1 import Deployment, DeploymentCondition, DeploymentStatus

PROGRESSING = "Progressing"
NEW_REPLICA_SET_AVAILABLE = "NewReplicaSetAvailable"
FOUND = "FoundNewReplicaSet"
TIMED_OUT = "ProgressDeadlineExceeded"
PAUSED = "DeploymentPaused"

# Added to the deadline because timestamps have one-second resolution. Waking early would only cost a reconcile.
DEADLINE_MARGIN_S = 1.0


def update_paused_condition(deployment: Deployment, status: DeploymentStatus, now: float) -> None:
    """Set a Deployment's Progressing condition to paused or resumed, unless its rollout has already timed out."""
    if progress_deadline_s(deployment) is None:
        return
    current = get_condition(status.get("conditions"), PROGRESSING)
    reason = current.get("reason") if current else None
    if reason == TIMED_OUT:
        return
    paused = bool(deployment["spec"].get("paused"))
    if paused and reason != PAUSED:
        set_condition(status, PROGRESSING, "Unknown", PAUSED, "Deployment is paused", now)
    elif not paused and reason == PAUSED:
        set_condition(status, PROGRESSING, "Unknown", "DeploymentResumed", "Deployment is resumed", now)


def record_replica_set_found(deployment: Deployment, status: DeploymentStatus, name: str, now: float) -> None:
    """Start the progress deadline now if the new ReplicaSet exists but the Progressing condition does not."""
    if progress_deadline_s(deployment) is not None and get_condition(status.get("conditions"), PROGRESSING) is None:
        message = f'Found new replica set "{name}"'
        set_condition(status, PROGRESSING, "True", FOUND, message, now)


def has_just_found_replica_set(deployment: Deployment, status: DeploymentStatus) -> bool:
    current = get_condition(status.get("conditions"), PROGRESSING)
    return condition_of(deployment, PROGRESSING) is None and current is not None and current.get("reason") == FOUND


def record_replica_set_created(deployment: Deployment, status: DeploymentStatus, name: str, now: float) -> None:
    """Set the Progressing condition for a new ReplicaSet, unless the Deployment was just resumed, as in Kubernetes."""
    was_paused = (condition_of(deployment, PROGRESSING) or {}).get("reason") == PAUSED
    if progress_deadline_s(deployment) is not None and not was_paused:
        message = f'Created new replica set "{name}"'
        set_condition(status, PROGRESSING, "True", "NewReplicaSetCreated", message, now)
        if _has_progressed(deployment.get("status") or {}, status):  # with Recreate, the old Pods have just stopped
            set_condition(status, PROGRESSING, "True", "ReplicaSetUpdated", f'ReplicaSet "{name}" is progressing.', now)


def record_create_error(deployment: Deployment, status: DeploymentStatus, name: str, error: str, now: float) -> None:
    if progress_deadline_s(deployment) is not None:
        message = f'Failed to create new replica set "{name}": {error}'
        set_condition(status, PROGRESSING, "False", "ReplicaSetCreateError", message, now)


def update_progressing_condition(rollout: Rollout, status: DeploymentStatus, now: float) -> None:
    """Update a Deployment's Progressing condition to match the replica counts in `status`."""
    deployment = rollout.deployment
    if progress_deadline_s(deployment) is None:
        remove_condition(status, PROGRESSING)
        return
    current = get_condition(status.get("conditions"), PROGRESSING)
    if (
        current
        and current.get("reason") == NEW_REPLICA_SET_AVAILABLE
        and _status_count(status, "replicas") == _status_count(status, "updatedReplicas")
    ):
        return  # no rollout is under way
    subject = (
        f'ReplicaSet "{rollout.new["metadata"]["name"]}"'
        if rollout.new is not None
        else f'Deployment "{deployment["metadata"]["name"]}"'
    )
    if is_deployment_complete(deployment, status):
        message = f"{subject} has successfully progressed."
        set_condition(status, PROGRESSING, "True", NEW_REPLICA_SET_AVAILABLE, message, now)
    elif _has_progressed(deployment.get("status") or {}, status):
        renew_condition(status, PROGRESSING, "True", "ReplicaSetUpdated", f"{subject} is progressing.", now)
    elif _has_timed_out(deployment, current, now):
        set_condition(status, PROGRESSING, "False", TIMED_OUT, f"{subject} has timed out progressing.", now)


def seconds_until_deadline_check(deployment: Deployment, status: DeploymentStatus, now: float) -> float | None:
    """Return the seconds until the progress deadline must be checked, or None if no check is needed."""
    deadline = progress_deadline_s(deployment)
    current = get_condition(status.get("conditions"), PROGRESSING)
    if deadline is None or current is None or deployment["spec"].get("paused"):
        return None
    if current.get("reason") in (TIMED_OUT, NEW_REPLICA_SET_AVAILABLE) or is_deployment_complete(deployment, status):
        return None
    return max(to_epoch_seconds(current.get("lastUpdateTime"), now) + deadline - now, 0.0) + DEADLINE_MARGIN_S


def _has_progressed(before: DeploymentStatus, after: DeploymentStatus) -> bool:
    old_before = _status_count(before, "replicas") - _status_count(before, "updatedReplicas")
    old_after = _status_count(after, "replicas") - _status_count(after, "updatedReplicas")
    grown: Final = ("updatedReplicas", "readyReplicas", "availableReplicas")
    return old_after < old_before or any(_status_count(after, name) > _status_count(before, name) for name in grown)


def _has_timed_out(deployment: Deployment, current: DeploymentCondition | None, now: float) -> bool:
    deadline = progress_deadline_s(deployment)
    if current is None or deadline is None or current.get("reason") == NEW_REPLICA_SET_AVAILABLE:
        return False
    return current.get("reason") == TIMED_OUT or to_epoch_seconds(current.get("lastUpdateTime"), now) + deadline < now


def _status_count(
    status: DeploymentStatus, name: Literal["replicas", "updatedReplicas", "readyReplicas", "availableReplicas"]
) -> int:
    return status.get(name) or 0
