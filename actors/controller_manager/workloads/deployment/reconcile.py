"""Computes the actions for a Deployment from the ReplicaSets that it owns.

A reconcile finds or creates the new ReplicaSet and handles scaling before it advances the rollout by one step. It then
prunes old ReplicaSets if the rollout is complete, and updates the status. The actions can be interrupted at any point,
because the next reconcile starts from the observed state.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import (
    ERROR_PLACEHOLDER,
    Action,
    Create,
    Delete,
    EmitEvent,
    Failure,
    RequeueAfter,
    Update,
    Wait,
)
from kubus.actors.controller_manager.workloads.deployment import progress, revisions, rolling_update, scaling
from kubus.actors.controller_manager.workloads.deployment.revisions import DEPLOYMENTS, REPLICA_SETS, REVISION
from kubus.actors.controller_manager.workloads.deployment.rollback import requested_rollback
from kubus.actors.controller_manager.workloads.deployment.rollout import Rollout
from kubus.actors.controller_manager.workloads.deployment.status import calculate_status, copy_replica_failure
from kubus.actors.controller_manager.workloads.deployment.strategy import is_rolling, min_available
from kubus.api.integers import saturate_int32
from kubus.api.meta import deep_copy, is_terminating
from kubus.api.objects.rollout import is_deployment_complete

if TYPE_CHECKING:
    from kubus.api_types.apps_v1 import Deployment, DeploymentStatus, ReplicaSet
    from kubus.api_types.core_v1 import Pod


@dataclass(frozen=True, slots=True)
class ObservedState:
    """The cached state for one Deployment."""

    replica_sets: Sequence[ReplicaSet]  # owned by the Deployment
    name_conflict: ReplicaSet | None = None  # any existing ReplicaSet with the name that the new one would get
    old_pods: Sequence[Pod] = field(default=())  # Pods of old ReplicaSets, including terminating ones; Recreate only
    failure: Failure | None = None  # error from the previous reconcile


def reconcile(deployment: Deployment, observed: ObservedState, now: float) -> list[Action]:
    """Return the next actions for a Deployment."""
    if not _has_selector(deployment):
        return _reject_empty_selector(deployment)
    new = revisions.find_new_replica_set(deployment, observed.replica_sets)
    old = revisions.oldest_first(found for found in observed.replica_sets if found is not new)
    rollout = Rollout(deployment, new, old)
    status = calculate_status(rollout, now)
    if is_terminating(deployment):
        return _status_update_actions(deployment, status)
    if rollback := requested_rollback(deployment, observed.replica_sets):
        return [rollback]
    progress.update_paused_condition(deployment, status, now)
    if new is not None:
        _sync_new_replica_set(rollout, status, now)
    if deployment["spec"].get("paused") or scaling.is_scaling_event(rollout):
        scaling.scale(rollout)
        if progress.has_just_found_replica_set(deployment, status):  # Kubernetes first counts its Pods after scaling
            progress.update_progressing_condition(rollout, status, now)
        pruned = _prune_history(rollout) if deployment["spec"].get("paused") else []
        is_held = deployment["spec"].get("paused") and not is_deployment_complete(deployment, status)
        waits = [Wait.of(deployment, "spec.paused is set")] if is_held else []
        return [*rollout.patches(), *pruned, *waits, *_status_and_requeue_actions(rollout, status, now)]
    if new is None and (is_rolling(deployment) or not _recreate_must_wait(rollout, observed)):
        return _create_new_replica_set(rollout, observed, status, now)
    return _advance_rollout(rollout, observed, status, now)


def _advance_rollout(rollout: Rollout, observed: ObservedState, status: DeploymentStatus, now: float) -> list[Action]:
    """Advance the rollout by one step, prune old ReplicaSets if it is complete, and update the status."""
    waits = not is_rolling(rollout.deployment) and _recreate_must_wait(rollout, observed)
    if is_rolling(rollout.deployment):
        rolling_update.step_rolling_update(rollout)
    elif not waits and rollout.new is not None:
        rollout.resize(rollout.new, rolling_update.new_replica_set_size(rollout))
    actions = rollout.patches()
    if waits:
        actions.append(Wait.of(rollout.deployment, "its strategy Recreate waits until the old Pods are gone"))
    elif not rollout.has_size_changes and (old := rollout.total_replicas(rollout.old)):
        floor = min_available(rollout.deployment)
        reason = f"its rolling update keeps {old} old Pod{'s' if old > 1 else ''} until a new one is available"
        actions.append(Wait.of(rollout.deployment, f"{reason} (maxUnavailable requires {floor})"))
    if not waits and not rollout.has_size_changes and is_deployment_complete(rollout.deployment, status):
        actions += _prune_history(rollout)
    progress.update_progressing_condition(rollout, status, now)
    copy_replica_failure(status, rollout, now)
    return actions + _status_and_requeue_actions(rollout, status, now)


def _recreate_must_wait(rollout: Rollout, observed: ObservedState) -> bool:
    """Scale a Recreate Deployment's old ReplicaSets to zero, and return whether their Pods may still be running."""
    had_pods = rolling_update.scale_old_to_zero(rollout)
    return had_pods or rollout.has_size_changes or rolling_update.has_running_pods(observed.old_pods)


def _sync_new_replica_set(rollout: Rollout, status: DeploymentStatus, now: float) -> None:
    """Keep the new ReplicaSet's annotations and minReadySeconds in line with the Deployment's."""
    deployment, new = rollout.deployment, rollout.new
    assert new is not None
    revision = revisions.next_revision(rollout.old)
    rollout.annotate(new, revisions.annotations_to_sync(deployment, new, revision))
    rollout.set_min_ready_s(new, deployment["spec"].get("minReadySeconds") or 0)
    progress.record_replica_set_found(deployment, status, new["metadata"]["name"], now)


def _create_new_replica_set(
    rollout: Rollout, observed: ObservedState, status: DeploymentStatus, now: float
) -> list[Action]:
    deployment, name = rollout.deployment, revisions.new_replica_set_name(rollout.deployment)
    if observed.name_conflict is not None:
        # Another ReplicaSet has this name. Incrementing collisionCount changes the hash.
        status["collisionCount"] = saturate_int32((status.get("collisionCount") or 0) + 1)
        return _status_update_actions(deployment, status)
    failure = observed.failure
    if failure is not None and failure.verb == "create":
        status = deep_copy(deployment.get("status") or {})  # as in Kubernetes, the generation is not observed yet
        progress.record_create_error(deployment, status, name, failure.message, now)
        return [*_status_update_actions(deployment, status), _build_create_action(rollout, name)]
    progress.record_replica_set_created(deployment, status, name, now)
    return [*rollout.patches(), _build_create_action(rollout, name), *_status_and_requeue_actions(rollout, status, now)]


def _build_create_action(rollout: Rollout, name: str) -> Create:
    size = rolling_update.new_replica_set_size(rollout)
    revision = revisions.next_revision(rollout.old)
    error = f'Failed to create new replica set "{name}": {ERROR_PLACEHOLDER}'
    return Create(
        REPLICA_SETS,
        revisions.new_replica_set(rollout.deployment, revision, size),
        done=rollout.scaled_event(name, 0, size) if size else None,
        failed=EmitEvent(rollout.deployment, "Warning", "ReplicaSetCreateError", error),
    )


def _status_and_requeue_actions(rollout: Rollout, status: DeploymentStatus, now: float) -> list[Action]:
    """Return the actions that update a Deployment's status and revision, and requeue it at its progress deadline."""
    actions = _status_update_actions(rollout.deployment, status, _new_revision_annotation(rollout))
    wait_s = progress.seconds_until_deadline_check(rollout.deployment, status, now)
    if wait_s is not None:
        actions.append(RequeueAfter(wait_s))
    return actions


def _new_revision_annotation(rollout: Rollout) -> dict[str, str]:
    new = rollout.new
    revision = revisions.annotations_of(new).get(REVISION) if new is not None else None
    return {REVISION: revision} if revision is not None else {}


def _status_update_actions(
    deployment: Deployment, status: DeploymentStatus, annotations: dict[str, str] | None = None
) -> list[Action]:
    """Return the update of a Deployment's status and annotations. It does not increment metadata.generation."""
    current = revisions.annotations_of(deployment)
    wanted = current | (annotations or {})
    if status == (deployment.get("status") or {}) and wanted == current:
        return []
    obj: Deployment = {**deployment, "status": status}
    if wanted:
        obj["metadata"] = {**deployment["metadata"], "annotations": wanted}
    return [Update(DEPLOYMENTS, obj, subresource="status")]


def _prune_history(rollout: Rollout) -> list[Action]:
    """Delete old ReplicaSets beyond the history limit."""
    return [
        Delete.of(REPLICA_SETS, found, resource_version=found["metadata"]["resourceVersion"])
        for found in revisions.replica_sets_to_prune(rollout.deployment, rollout.old)
    ]


def _has_selector(deployment: Deployment) -> bool:
    selector = deployment["spec"].get("selector") or {}
    return bool(selector.get("matchLabels") or selector.get("matchExpressions"))


def _reject_empty_selector(deployment: Deployment) -> list[Action]:
    generation = deployment["metadata"].get("generation", 0)
    status = deployment.get("status") or {}
    if status.get("observedGeneration", 0) >= generation:
        return []
    message = "This deployment is selecting all pods. A non-empty selector is required."
    return [
        EmitEvent(deployment, "Warning", "SelectingAll", message),
        *_status_update_actions(deployment, {**status, "observedGeneration": generation}),
    ]
