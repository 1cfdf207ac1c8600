"""Computes ReplicaSet sizes for the RollingUpdate and Recreate strategies.

A rolling update takes one step per reconcile. It scales up the new ReplicaSet as far as maxSurge allows. If it cannot,
it scales down the old ones as far as maxUnavailable allows, unhealthy Pods first. ReplicaSet status updates trigger the
next step.
"""

from collections.abc import Iterable
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.workloads.deployment.rollout import Rollout, status_count
from kubus.actors.controller_manager.workloads.deployment.strategy import is_rolling, max_surge, min_available
from kubus.api.objects.pods import is_terminal
from kubus.api.objects.rollout import replicas_of

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod


def new_replica_set_size(rollout: Rollout) -> int:
    """Return the largest replica count that maxSurge allows for the new ReplicaSet, which may not exist yet."""
    wanted = replicas_of(rollout.deployment)
    current = rollout.size(rollout.new) if rollout.new is not None else 0
    if not is_rolling(rollout.deployment) or current >= wanted:
        return wanted
    room = wanted + max_surge(rollout.deployment) - rollout.max_pod_count(rollout.all_replica_sets)
    return current + max(0, min(room, wanted - current))


def step_rolling_update(rollout: Rollout) -> None:
    if rollout.new is None or not rollout.resize(rollout.new, new_replica_set_size(rollout)):
        scale_down_old_replica_sets(rollout)


def scale_down_old_replica_sets(rollout: Rollout) -> None:
    """Scale down the old ReplicaSets as far as maxUnavailable allows."""
    if rollout.total_replicas(rollout.old) == 0:
        return
    floor = min_available(rollout.deployment)
    new_unavailable = 0
    if rollout.new is not None:
        new_unavailable = rollout.size(rollout.new) - rollout.min_available_pods(rollout.new)
    spare = rollout.total_replicas(rollout.all_replica_sets) - floor - new_unavailable
    if spare <= 0:
        return
    _scale_down_unhealthy(rollout, spare)
    available = sum(rollout.min_available_pods(found) for found in rollout.all_replica_sets)
    _scale_down_oldest_first(rollout, available - floor)


def _scale_down_unhealthy(rollout: Rollout, limit: int) -> None:
    """Remove the unavailable replicas from the old ReplicaSets, because they serve no traffic and may never recover."""
    for replica_set in rollout.active_old_replica_sets:
        size = rollout.size(replica_set)
        unhealthy = size - min(size, status_count(replica_set, "availableReplicas"))
        drop = min(limit, unhealthy)
        if drop > 0:
            rollout.resize(replica_set, size - drop)
            limit -= drop


def _scale_down_oldest_first(rollout: Rollout, limit: int) -> None:
    for replica_set in rollout.active_old_replica_sets:
        drop = min(limit, rollout.size(replica_set))
        if drop > 0:
            rollout.resize(replica_set, rollout.size(replica_set) - drop)
            limit -= drop


def scale_old_to_zero(rollout: Rollout) -> bool:
    """Scale all old ReplicaSets to zero for Recreate, and return whether any of them had Pods."""
    had_pods = rollout.max_pod_count(rollout.old) > 0
    for replica_set in rollout.active_old_replica_sets:
        rollout.resize(replica_set, 0)
    return had_pods


def has_running_pods(old_pods: Iterable[Pod]) -> bool:
    """Return whether any old Pod has not finished. Terminating Pods and Pods in phase Unknown count as running."""
    return any(not is_terminal(pod) for pod in old_pods)
