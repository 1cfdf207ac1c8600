"""Plans the next step of a DaemonSet rolling update.

With `maxSurge` 0, the old Pod is deleted before the new one is created, on at most `maxUnavailable` Nodes at a time.
With a surge, the new Pod is created first and the old one is deleted when the new one is available. An unavailable old
Pod is replaced immediately.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from kubus.actors.controller_manager.objects.pods import Pod, is_available
from kubus.actors.controller_manager.workloads.deployment.strategy import resolve_int_or_percent

Object = dict[str, Any]


@dataclass(slots=True)
class PodChanges:
    delete: list[Pod] = field(default_factory=list)
    create_on: list[str] = field(default_factory=list)  # Node names


@dataclass(frozen=True, slots=True)
class RolloutLimits:
    unavailable: int
    surge: int


def resolve_limits(daemon_set: Object, wanted: int) -> RolloutLimits:
    """Resolve maxUnavailable and maxSurge to numbers. Percentages refer to `wanted`, the number of eligible Nodes."""
    rolling = (daemon_set["spec"].get("updateStrategy") or {}).get("rollingUpdate") or {}
    surge = resolve_int_or_percent(rolling.get("maxSurge") or 0, wanted, round_up=True)
    given = rolling.get("maxUnavailable")
    unavailable = resolve_int_or_percent(1 if given is None else given, wanted, round_up=True)
    return RolloutLimits(unavailable if unavailable or surge else 1, surge)


def rolling_update(
    daemon_set: Object,
    by_node: Mapping[str, Sequence[Pod]],
    is_new: Mapping[str, bool],
    allowed: RolloutLimits,
    now: float,
) -> PodChanges:
    """Return the next changes. `by_node` has the Pods on each eligible Node, and `is_new` is keyed by Pod UID."""
    min_ready_s = daemon_set["spec"].get("minReadySeconds") or 0

    def has_available_pod(pods: Iterable[Pod]) -> bool:
        return any(is_available(pod, min_ready_s, now) for pod in pods)

    changes, candidates, busy = PodChanges(), [], 0
    for node, pods in by_node.items():
        new = [pod for pod in pods if is_new[pod["metadata"]["uid"]]]
        old = [pod for pod in pods if not is_new[pod["metadata"]["uid"]]]
        if new and old and has_available_pod(new):
            changes.delete += old
        elif (new and old) or (not allowed.surge and not has_available_pod(new) and not old):
            busy += 1
        elif old and not new and has_available_pod(old):
            candidates.append((node, old))
        elif old and not new:
            _plan_pod_replacement(changes, node, old, allowed)
    limit = allowed.surge or allowed.unavailable
    for node, old in candidates[: max(0, limit - busy)]:
        _plan_pod_replacement(changes, node, old, allowed)
    return changes


def _plan_pod_replacement(changes: PodChanges, node: str, old: list[Pod], allowed: RolloutLimits) -> None:
    if allowed.surge:
        changes.create_on.append(node)
    else:
        changes.delete += old
