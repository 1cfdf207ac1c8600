"""Computes the status of a PodDisruptionBudget (PDB).

An eviction records the Pod in `disruptedPods` before deleting it, so that a stale cache cannot count it as healthy. A
Pod that still exists two minutes later is counted again.
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import (
    Action,
    EmitEvent,
    Patch,
    RequeueAfter,
    update_status_if_changed,
)
from kubus.actors.controller_manager.disruption.scale import ExpectedScale
from kubus.actors.controller_manager.objects.timestamps import to_epoch_seconds
from kubus.actors.controller_manager.workloads.deployment.strategy import resolve_int_or_percent
from kubus.api.integers import saturate_int32
from kubus.api.meta import condition_of, deep_copy, is_terminating, rfc3339
from kubus.api.objects.disruption import DISRUPTION_TARGET, SYNC_FAILED, set_disruption_allowed, sync_disruption_allowed
from kubus.api.objects.pods import is_ready, is_terminal
from kubus.runtime.cluster_time import Pace

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod, PodCondition
    from kubus.api_types.policy_v1 import PodDisruptionBudget, PodDisruptionBudgetStatus

BUDGETS = "poddisruptionbudgets.policy"
DELETION_TIMEOUT_S = 120.0  # maximum time from eviction to deletion, as in Kubernetes
STALE_CONDITION_AGE_S = 120.0  # age at which a DisruptionTarget condition is reset, as in Kubernetes
SCALE_POLL_S = 60.0  # poll interval for replica counts that are not cached


def needs_owner_scale(budget: PodDisruptionBudget) -> bool:
    """Return whether the expected Pod count depends on the replica counts of the Pods' owners."""
    return budget["spec"].get("maxUnavailable") is not None or isinstance(budget["spec"].get("minAvailable"), str)


def reconcile(budget: PodDisruptionBudget, pods: Sequence[Pod], scale: ExpectedScale, now: float) -> list[Action]:
    """Return a status update if needed, and a requeue for the next timeout. `pods` are the PDB's selected Pods."""
    disrupted, events = _build_disrupted_pods(budget, pods, now)
    expected, desired = _expected_pod_counts(budget, pods, scale)
    healthy = sum(
        is_ready(pod) and not is_terminating(pod) and pod["metadata"]["name"] not in disrupted for pod in pods
    )
    status: PodDisruptionBudgetStatus = {
        "currentHealthy": healthy,
        "desiredHealthy": saturate_int32(desired),
        "disruptionsAllowed": max(0, healthy - desired) if expected > 0 else 0,
        "expectedPods": saturate_int32(expected),
        "observedGeneration": budget["metadata"].get("generation", 0),
        "conditions": deep_copy((budget.get("status") or {}).get("conditions") or []),
    }
    if disrupted:
        status["disruptedPods"] = disrupted
    sync_disruption_allowed(status, now)
    waits = [to_epoch_seconds(at) + DELETION_TIMEOUT_S - now for at in disrupted.values()]
    waits += [SCALE_POLL_S] if scale.needs_polling else []
    requeue = [RequeueAfter(max(0.0, min(waits)))] if waits else []
    update = update_status_if_changed(BUDGETS, budget, status, events)
    return [*_no_pods_or_unmanaged_pods_events(budget, pods, scale), *update, *requeue]


def disallow_disruptions(budget: PodDisruptionBudget, error: str, now: float) -> list[Action]:
    """Return actions that disallow all disruptions because the expected Pod count cannot be determined."""
    status: PodDisruptionBudgetStatus = deep_copy(budget.get("status") or {}) | {"disruptionsAllowed": 0}
    set_disruption_allowed(status, "False", SYNC_FAILED, error, now)
    message = f"Failed to calculate the number of expected pods: {error}"
    event = EmitEvent(budget, "Warning", "CalculateExpectedPodCountFailed", message)
    return [*update_status_if_changed(BUDGETS, budget, status, [event]), RequeueAfter(SCALE_POLL_S, Pace.POLL)]


def reset_stale_condition(pod: Pod, now: float) -> list[Action]:
    """Return a patch that resets a stale DisruptionTarget condition, or a requeue for when it becomes stale."""
    target = condition_of(pod, DISRUPTION_TARGET)
    if target is None or not has_expirable_disruption_condition(pod):
        return []
    left_s = to_epoch_seconds(target.get("lastTransitionTime")) + STALE_CONDITION_AGE_S - now
    if left_s > 0:
        return [RequeueAfter(left_s)]
    metadata = pod["metadata"]
    reset: PodCondition = {"type": DISRUPTION_TARGET, "status": "False", "lastTransitionTime": rfc3339(now)}
    conditions = [reset if one is target else one for one in pod["status"]["conditions"]]
    patch: Pod = {"metadata": {"resourceVersion": metadata["resourceVersion"]}, "status": {"conditions": conditions}}
    return [Patch("pods", metadata["namespace"], metadata["name"], patch, subresource="status")]


def has_expirable_disruption_condition(pod: Pod) -> bool:
    """Return whether the Pod's DisruptionTarget condition can expire. A condition set by the kubelet never does."""
    target = condition_of(pod, DISRUPTION_TARGET)
    if target is None or target.get("status") != "True" or target.get("reason") == "TerminationByKubelet":
        return False
    return not is_terminating(pod) and not is_terminal(pod)


def _expected_pod_counts(budget: PodDisruptionBudget, pods: Sequence[Pod], scale: ExpectedScale) -> tuple[int, int]:
    """Return the expected number of Pods and the desired number of healthy Pods."""
    max_unavailable, min_available = budget["spec"].get("maxUnavailable"), budget["spec"].get("minAvailable")
    if max_unavailable is not None:
        return scale.replicas, max(
            0, scale.replicas - resolve_int_or_percent(max_unavailable, scale.replicas, round_up=True)
        )
    if isinstance(min_available, str):
        return scale.replicas, resolve_int_or_percent(min_available, scale.replicas, round_up=True)
    return (0, 0) if min_available is None else (len(pods), min_available)


def _build_disrupted_pods(
    budget: PodDisruptionBudget, pods: Sequence[Pod], now: float
) -> tuple[dict[str, str], list[Action]]:
    """Return the evicted Pods that await deletion, and Events for those that were not deleted in time."""
    recorded = (budget.get("status") or {}).get("disruptedPods") or {}
    waiting: dict[str, str] = {}
    events: list[Action] = []
    for pod in pods:
        metadata = pod["metadata"]
        at = recorded.get(metadata["name"])
        if (
            at is None
            or is_terminating(pod)
            or to_epoch_seconds(metadata.get("creationTimestamp")) > to_epoch_seconds(at)
        ):
            continue  # not evicted, already terminating, or a newer Pod with the same name
        if to_epoch_seconds(at) + DELETION_TIMEOUT_S > now:
            waiting[metadata["name"]] = at
        else:
            budget_key = f"{metadata['namespace']}/{budget['metadata']['name']}"
            message = f"Pod was expected by PDB {budget_key} to be deleted but it wasn't"
            events.append(EmitEvent(pod, "Warning", "NotDeleted", message))
    return waiting, events


def _no_pods_or_unmanaged_pods_events(
    budget: PodDisruptionBudget, pods: Sequence[Pod], scale: ExpectedScale
) -> list[Action]:
    events: list[Action] = []
    if not pods:
        events.append(EmitEvent(budget, "Normal", "NoPods", "No matching pods found"))
    if scale.unmanaged:
        reason = (
            "Pods selected by this PodDisruptionBudget were found to be unmanaged. As a result, the status of the PDB "
            "cannot be calculated correctly, which may result in undefined behavior. To account for these pods please "
            'set ".spec.minAvailable" field of the PDB to an integer value.'
        )
        events.append(EmitEvent(budget, "Warning", "UnmanagedPods", reason))
    return events
