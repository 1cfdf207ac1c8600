"""Scales a Deployment, including proportional scaling during a rollout.

During a rolling update, the change is spread over the ReplicaSets in proportion to their sizes, so that a broken new
version does not get all added Pods. An annotation on each ReplicaSet records the Deployment's replica count. If it is
out of date, scaling happens before the rollout continues.
"""

from typing import TYPE_CHECKING

from kubus.actors.controller_manager.objects.timestamps import to_epoch_seconds
from kubus.actors.controller_manager.workloads.deployment.revisions import (
    DESIRED_REPLICAS,
    MAX_REPLICAS,
    number_annotation,
    replica_count_annotations,
)
from kubus.actors.controller_manager.workloads.deployment.rollout import Rollout, status_count
from kubus.actors.controller_manager.workloads.deployment.strategy import is_rolling, max_surge
from kubus.api.objects.rollout import replicas_of

if TYPE_CHECKING:
    from kubus.api_types.apps_v1 import ReplicaSet


def is_scaling_event(rollout: Rollout) -> bool:
    """Return whether the Deployment's replica count has changed since an active ReplicaSet was last scaled."""
    wanted = replicas_of(rollout.deployment)
    active = [found for found in rollout.all_replica_sets if rollout.size(found) > 0]
    return any(number_annotation(found, DESIRED_REPLICAS) not in (None, wanted) for found in active)


def scale(rollout: Rollout) -> None:
    """Scale the ReplicaSets to match `spec.replicas` without advancing the rollout."""
    wanted = replicas_of(rollout.deployment)
    only = _active_or_latest_replica_set(rollout)
    if only is not None:
        rollout.resize(only, wanted)
        if is_scaling_event(rollout):  # otherwise an outdated annotation would hold up the rollout
            rollout.annotate(only, replica_count_annotations(rollout.deployment))
    elif _is_saturated(rollout):
        for replica_set in rollout.active_old_replica_sets:
            rollout.resize(replica_set, 0)
    elif is_rolling(rollout.deployment):
        _scale_in_proportion(rollout)


def _active_or_latest_replica_set(rollout: Rollout) -> ReplicaSet | None:
    """Return the only ReplicaSet with replicas, or the newest if none has any. Return None if several are active."""
    active = [found for found in rollout.all_replica_sets if rollout.size(found) > 0]
    if len(active) == 1:
        return active[0]
    if active or not rollout.all_replica_sets:
        return None
    return rollout.new if rollout.new is not None else rollout.old[-1]


def _is_saturated(rollout: Rollout) -> bool:
    """Return whether the new ReplicaSet has all desired replicas and they are all available."""
    new, wanted = rollout.new, replicas_of(rollout.deployment)
    if new is None:
        return False
    return (
        rollout.size(new) == wanted
        and number_annotation(new, DESIRED_REPLICAS) == wanted
        and status_count(new, "availableReplicas") == wanted
    )


def _scale_in_proportion(rollout: Rollout) -> None:
    active = [found for found in rollout.all_replica_sets if rollout.size(found) > 0]
    wanted = replicas_of(rollout.deployment)
    allowed = wanted + max_surge(rollout.deployment) if wanted > 0 else 0
    change = allowed - rollout.total_replicas(active)
    if change == 0 or not active:
        for replica_set in active:
            rollout.annotate(replica_set, replica_count_annotations(rollout.deployment))
        return
    active.sort(key=lambda found: _scaling_sort_key(found, rollout, growing=change > 0))
    sizes: list[int] = []
    moved = 0
    for replica_set in active:
        share = _replica_share(replica_set, rollout, change, moved)
        sizes.append(rollout.size(replica_set) + share)
        moved += share
    sizes[0] = max(sizes[0] + change - moved, 0)  # the largest ReplicaSet gets the rounding remainder
    for replica_set, size in zip(active, sizes, strict=True):
        rollout.resize(replica_set, size)
        rollout.annotate(replica_set, replica_count_annotations(rollout.deployment))


def _scaling_sort_key(replica_set: ReplicaSet, rollout: Rollout, *, growing: bool) -> tuple[int, float, str]:
    """Return a sort key with the largest ReplicaSet first. On a tie, the newest grows and the oldest shrinks first."""
    created = to_epoch_seconds(replica_set["metadata"].get("creationTimestamp"))
    return -rollout.size(replica_set), -created if growing else created, replica_set["metadata"]["name"]


def _replica_share(replica_set: ReplicaSet, rollout: Rollout, change: int, moved: int) -> int:
    """Return how many replicas to add to or remove from a ReplicaSet when a Deployment is scaled proportionally."""
    left = change - moved
    if left == 0:
        return 0
    fraction = _proportional_change(replica_set, rollout)
    return min(max(fraction, 0), left) if change > 0 else max(min(fraction, 0), left)


def _proportional_change(replica_set: ReplicaSet, rollout: Rollout) -> int:
    """Return the change in replicas that preserves a ReplicaSet's proportion of the Deployment's total."""
    size, wanted = rollout.size(replica_set), replicas_of(rollout.deployment)
    if wanted == 0:
        return -size
    before = number_annotation(replica_set, MAX_REPLICAS) or status_count(rollout.deployment, "replicas")
    if not before:
        return 0
    after = wanted + max_surge(rollout.deployment)
    return (2 * size * after + before) // (2 * before) - size  # rounded to the nearest, halves up
