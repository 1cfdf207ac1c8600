"""The stabilization windows and scaling policies of a HorizontalPodAutoscaler (`spec.behavior`).

The history of recommendations and changes is kept only in memory. A new leader records the current replica count as its
first recommendation, so it does not scale down before the stabilization window has passed.
"""

import math
from collections.abc import Iterable
from typing import TYPE_CHECKING, Literal, NamedTuple, cast

from kubus.actors.controller_manager.autoscaling.samples import ScalingTolerance
from kubus.api.quantity import parse_quantity

if TYPE_CHECKING:
    from kubus.api_types.autoscaling_v2 import HorizontalPodAutoscaler, HPAScalingRules

SCALE_DOWN_WINDOW_S = 300  # default stabilization window for scaling down
HISTORY_RETENTION_S = 3600.0  # longest allowed window or period; older history is discarded
Direction = Literal["scaleUp", "scaleDown"]
DEFAULT_BEHAVIOR: dict[Direction, HPAScalingRules] = {
    "scaleUp": {
        "stabilizationWindowSeconds": 0,
        "selectPolicy": "Max",
        "policies": [
            {"type": "Pods", "value": 4, "periodSeconds": 15},
            {"type": "Percent", "value": 100, "periodSeconds": 15},
        ],
    },
    "scaleDown": {
        "stabilizationWindowSeconds": SCALE_DOWN_WINDOW_S,
        "selectPolicy": "Max",
        "policies": [{"type": "Percent", "value": 100, "periodSeconds": 15}],
    },
}
WITHIN_RANGE_REASON = "DesiredWithinRange", "the desired count is within the acceptable range"


class TimestampedReplicas(NamedTuple):
    at: float
    amount: int


class PendingScaleChange(NamedTuple):
    """A change of the replica count that the autoscaler has requested but not yet observed on the scale target."""

    at: float
    before: int
    after: int


class ScalingHistory(NamedTuple):
    """Past recommendations and replica count changes (negative for scaling down), oldest first."""

    recommended: tuple[TimestampedReplicas, ...] = ()
    changes: tuple[TimestampedReplicas, ...] = ()
    pending_change: PendingScaleChange | None = None

    def with_observed_replicas(self, current: int, now: float) -> ScalingHistory:
        """Return the scaling history, adding the last requested change if the workload has reached that size."""
        seen = self._replace(pending_change=None)
        if self.pending_change is not None and self.pending_change.after == current:
            change = TimestampedReplicas(self.pending_change.at, self.pending_change.after - self.pending_change.before)
            seen = seen._replace(changes=(*_unexpired_entries(self.changes, now), change))
        return seen if seen.recommended else seen.with_recommendation(current, now)

    def with_recommendation(self, count: int, now: float) -> ScalingHistory:
        return self._replace(recommended=(*_unexpired_entries(self.recommended, now), TimestampedReplicas(now, count)))

    def shifted(self, jump_s: float) -> ScalingHistory:
        """Return the history in which each entry has the same age after a jump of the clock."""
        pending = self.pending_change
        return ScalingHistory(
            tuple(entry._replace(at=entry.at + jump_s) for entry in self.recommended),
            tuple(entry._replace(at=entry.at + jump_s) for entry in self.changes),
            pending._replace(at=pending.at + jump_s) if pending else None,
        )

    def is_steady(self, autoscaler: HorizontalPodAutoscaler, now: float) -> bool:
        """Return whether no stabilization window or scaling policy of the HPA can affect a later decision."""
        rules = [behavior_of(autoscaler, direction) for direction in DEFAULT_BEHAVIOR]
        window_s = max(each["stabilizationWindowSeconds"] for each in rules)
        period_s = max((policy["periodSeconds"] for each in rules for policy in each["policies"]), default=0)
        return (
            self.pending_change is None
            and len(set(_replicas_recorded_since(self.recommended, now - window_s))) <= 1
            and not _replicas_recorded_since(self.changes, now - period_s)
        )


class ReplicaBounds(NamedTuple):
    minimum: int
    maximum: int


class ScaleDecision(NamedTuple):
    """The replica count that the autoscaler chose, and the reason if it differs from the recommended count."""

    replicas: int
    reason: str
    message: str


def behavior_of(autoscaler: HorizontalPodAutoscaler, direction: Direction) -> HPAScalingRules:
    rules = (autoscaler["spec"].get("behavior") or {}).get(direction) or {}
    not_null = cast("HPAScalingRules", {name: value for name, value in rules.items() if value is not None})
    return DEFAULT_BEHAVIOR[direction] | not_null


def tolerance_of(autoscaler: HorizontalPodAutoscaler) -> ScalingTolerance:
    up = behavior_of(autoscaler, "scaleUp").get("tolerance")
    down = behavior_of(autoscaler, "scaleDown").get("tolerance")
    default = ScalingTolerance()
    return ScalingTolerance(
        default.up if up is None else float(parse_quantity(up)),
        default.down if down is None else float(parse_quantity(down)),
    )


def stabilize_replicas(
    autoscaler: HorizontalPodAutoscaler, history: ScalingHistory, current: int, wanted: int, now: float
) -> ScaleDecision:
    """Return an HPA's next replica count, limited by the recommendations within its stabilization windows."""
    up_s = behavior_of(autoscaler, "scaleUp")["stabilizationWindowSeconds"]
    down_s = behavior_of(autoscaler, "scaleDown")["stabilizationWindowSeconds"]
    lowest = min([wanted, *_replicas_recorded_since(history.recommended, now - up_s)])
    highest = max([wanted, *_replicas_recorded_since(history.recommended, now - down_s)])
    replicas = min(max(current, lowest), highest)
    if replicas == wanted:
        return ScaleDecision(replicas, "ReadyForNewScale", "recommended size matches current size")
    low, high = ("lower", "lowest") if wanted >= current else ("higher", "highest")
    reason = f"recent recommendations were {low} than current one, applying the {high} recent recommendation"
    return ScaleDecision(replicas, "ScaleUpStabilized" if wanted >= current else "ScaleDownStabilized", reason)


def apply_limits(
    autoscaler: HorizontalPodAutoscaler,
    history: ScalingHistory,
    bounds: ReplicaBounds,
    current: int,
    wanted: int,
    now: float,
) -> ScaleDecision:
    """Limit a change of the replica count by the scaling policies, minReplicas and maxReplicas."""
    if wanted > current:
        limit = max(current, _policy_replica_limit(behavior_of(autoscaler, "scaleUp"), history, current, now, 1))
        if wanted > min(bounds.maximum, limit):
            if bounds.maximum > limit:
                reason = "the desired replica count is increasing faster than the maximum scale rate"
                return ScaleDecision(limit, "ScaleUpLimit", reason)
            reason = "the desired replica count is more than the maximum replica count"
            return ScaleDecision(bounds.maximum, "TooManyReplicas", reason)
    elif wanted < current:
        limit = min(current, _policy_replica_limit(behavior_of(autoscaler, "scaleDown"), history, current, now, -1))
        if wanted < max(bounds.minimum, limit):
            if bounds.minimum < limit:
                reason = "the desired replica count is decreasing faster than the maximum scale rate"
                return ScaleDecision(limit, "ScaleDownLimit", reason)
            reason = "the desired replica count is less than the minimum replica count"
            return ScaleDecision(bounds.minimum, "TooFewReplicas", reason)
    return ScaleDecision(wanted, *WITHIN_RANGE_REASON)


def _policy_replica_limit(rules: HPAScalingRules, history: ScalingHistory, current: int, now: float, sign: int) -> int:
    """Return the highest (or, when scaling down, lowest) replica count that an HPA's scaling policies now allow."""
    if rules["selectPolicy"] == "Disabled":
        return current
    limits = []
    for policy in rules["policies"]:
        before = current - sum(_replicas_recorded_since(history.changes, now - policy["periodSeconds"]))
        if policy["type"] == "Pods":
            limits.append(before + sign * policy["value"])
        else:
            scaled = before * (100 + sign * policy["value"])
            limits.append(math.ceil(scaled / 100) if sign > 0 else int(scaled / 100))
    furthest = max if (rules["selectPolicy"] == "Max") == (sign > 0) else min
    return furthest(limits)


def _replicas_recorded_since(entries: Iterable[TimestampedReplicas], since: float) -> list[int]:
    return [entry.amount for entry in entries if entry.at > since]


def _unexpired_entries(entries: Iterable[TimestampedReplicas], now: float) -> list[TimestampedReplicas]:
    return [entry for entry in entries if entry.at > now - HISTORY_RETENTION_S]
