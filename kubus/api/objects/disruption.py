"""Set the DisruptionAllowed condition of a PodDisruptionBudget and the DisruptionTarget condition of a Pod."""

from typing import TYPE_CHECKING

from kubus.api.meta import Object, get_condition, rfc3339, set_condition

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod
    from kubus.api_types.policy_v1 import PodDisruptionBudgetStatus

DISRUPTION_TARGET = "DisruptionTarget"  # condition of a Pod that the cluster is about to terminate
DISRUPTION_ALLOWED = "DisruptionAllowed"
SYNC_FAILED = "SyncFailed"


def sync_disruption_allowed(status: PodDisruptionBudgetStatus | Object, now: float) -> None:
    """Set a PodDisruptionBudget's DisruptionAllowed condition to match its `disruptionsAllowed`."""
    if status.get("disruptionsAllowed", 0) > 0:
        set_disruption_allowed(status, "True", "SufficientPods", "", now)
    else:
        set_disruption_allowed(status, "False", "InsufficientPods", "", now)


def set_disruption_allowed(
    status: PodDisruptionBudgetStatus | Object, value: str, reason: str, message: str, now: float
) -> None:
    """Set the DisruptionAllowed condition in a PodDisruptionBudget's status, in place."""
    conditions = set_condition(status.get("conditions"), DISRUPTION_ALLOWED, value, reason, message, rfc3339(now))
    condition = get_condition(conditions, DISRUPTION_ALLOWED)
    assert condition is not None, "set_condition must have added the condition"
    condition["message"], condition["observedGeneration"] = message, status.get("observedGeneration", 0)
    status["conditions"] = conditions


def disruption_target(
    pod: Pod | Object, reason: str, message: str, now: float, observed: bool = False
) -> Object | None:
    """Return the status patch that sets a Pod's DisruptionTarget condition, or None if it is already set.

    With `observed`, the condition records the Pod's generation, as those of the controllers and the scheduler do.
    """
    conditions = (pod.get("status") or {}).get("conditions")
    current = get_condition(conditions, DISRUPTION_TARGET)
    if current is not None and current.get("status") == "True" and current.get("reason") == reason:
        return None
    conditions = set_condition(conditions, DISRUPTION_TARGET, "True", reason, message, rfc3339(now))
    generation = {"observedGeneration": pod["metadata"].get("generation", 0)} if observed else {}
    return {"conditions": [{**one, **generation} if one["type"] == DISRUPTION_TARGET else one for one in conditions]}
