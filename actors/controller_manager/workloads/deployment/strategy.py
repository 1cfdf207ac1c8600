"""Resolves a Deployment's replicas, maxSurge and maxUnavailable to numbers of Pods.

Percentages round up for maxSurge and down for maxUnavailable. If both are zero, maxUnavailable becomes 1 so that the
rollout can progress.
"""

import math
from typing import TYPE_CHECKING

from kubus.api.objects.rollout import replicas_of

if TYPE_CHECKING:
    from kubus.api_types.apps_v1 import Deployment

ROLLING_UPDATE = "RollingUpdate"
DEFAULT_SURGE_AND_UNAVAILABLE = "25%"
NO_PROGRESS_DEADLINE = 2**31 - 1  # the value that means "no deadline" in Kubernetes


def is_rolling(deployment: Deployment) -> bool:
    return (deployment["spec"].get("strategy") or {}).get("type", ROLLING_UPDATE) == ROLLING_UPDATE


def max_surge(deployment: Deployment) -> int:
    """Return how many Pods there may be beyond spec.replicas."""
    return _resolve_surge_and_unavailable(deployment)[0] if is_rolling(deployment) else 0


def max_unavailable(deployment: Deployment) -> int:
    """Return how many of a Deployment's Pods may be unavailable during a rolling update."""
    if not is_rolling(deployment) or replicas_of(deployment) == 0:
        return 0
    return min(_resolve_surge_and_unavailable(deployment)[1], replicas_of(deployment))


def min_available(deployment: Deployment) -> int:
    return replicas_of(deployment) - max_unavailable(deployment)


def progress_deadline_s(deployment: Deployment) -> int | None:
    """Return the seconds without progress after which a rollout counts as stuck, None for never."""
    deadline = deployment["spec"].get("progressDeadlineSeconds")
    return None if deadline is None or deadline == NO_PROGRESS_DEADLINE else deadline


def _resolve_surge_and_unavailable(deployment: Deployment) -> tuple[int, int]:
    rolling = (deployment["spec"].get("strategy") or {}).get("rollingUpdate") or {}
    replicas = replicas_of(deployment)
    surge = resolve_int_or_percent(rolling.get("maxSurge", DEFAULT_SURGE_AND_UNAVAILABLE), replicas, round_up=True)
    unavailable = resolve_int_or_percent(
        rolling.get("maxUnavailable", DEFAULT_SURGE_AND_UNAVAILABLE), replicas, round_up=False
    )
    return (surge, unavailable) if surge or unavailable else (0, 1)


def resolve_int_or_percent(value: int | str, total: int, *, round_up: bool) -> int:
    """Resolve an IntOrString, either a count or a percentage of `total`, to a number of Pods."""
    if isinstance(value, int):
        return value
    percent = int(value.removesuffix("%"))
    scaled = percent * total
    return math.ceil(scaled / 100) if round_up else scaled // 100
