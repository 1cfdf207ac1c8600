"""Plans the next step of a DaemonSet rolling update.

With `maxSurge` 0, the old Pod is deleted before the new one is created, on at most `maxUnavailable` Nodes at a time.
With a surge, the new Pod is created first and the old one is deleted when the new one is available. An unavailable old
Pod is replaced immediately, and counts towards `maxUnavailable`. On a Node whose taints the new template does not
tolerate, the old Pod is deleted without a replacement.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.workloads.deployment.strategy import resolve_int_or_percent
from kubus.api.objects.pods import is_available, is_ready

if TYPE_CHECKING:
    from kubus.api_types.apps_v1 import DaemonSet
    from kubus.api_types.core_v1 import Pod

ON_DELETE = "OnDelete"


@dataclass(slots=True)
class PodChanges:
    delete: list[Pod] = field(default_factory=list)
    create_on: list[str] = field(default_factory=list)  # Node names


@dataclass(frozen=True, slots=True)
class RolloutLimits:
    unavailable: int
    surge: int


def resolve_limits(daemon_set: DaemonSet, wanted: int) -> RolloutLimits:
    """Resolve maxUnavailable and maxSurge to numbers. Percentages refer to `wanted`, the number of eligible Nodes."""
    strategy = daemon_set["spec"].get("updateStrategy") or {}
    rolling = {} if strategy.get("type") == ON_DELETE else strategy.get("rollingUpdate") or {}
    surge = resolve_int_or_percent(rolling.get("maxSurge") or 0, wanted, round_up=True)
    given = rolling.get("maxUnavailable")
    unavailable = resolve_int_or_percent(1 if given is None else given, wanted, round_up=True)
    return RolloutLimits(unavailable if unavailable or surge else 1, surge)


@dataclass(frozen=True, slots=True)
class _NodePods:
    """A DaemonSet's non-terminating Pods on one Node, split into those with the current and an old template."""

    node: str
    new: list[Pod]
    old: list[Pod]
    is_new_available: bool
    is_old_available: bool


def plan_rolling_update(
    daemon_set: DaemonSet,
    by_node: Mapping[str, Sequence[Pod]],
    wanted: Collection[str],
    is_new: Mapping[str, bool],
    now: float,
) -> PodChanges:
    """Return the next changes.

    by_node  the remaining Pods on each Node that is eligible or still has a Pod
    wanted   the names of the eligible Nodes
    is_new   whether a Pod has the current template, by UID
    """
    min_ready_s = daemon_set["spec"].get("minReadySeconds") or 0

    def has_available_pod(pods: Iterable[Pod]) -> bool:
        return any(is_available(pod, min_ready_s, now) for pod in pods)

    nodes = []
    for node, pods in by_node.items():
        new = [pod for pod in pods if is_new[pod["metadata"]["uid"]]]
        old = [pod for pod in pods if not is_new[pod["metadata"]["uid"]]]
        nodes.append(_NodePods(node, new, old, has_available_pod(new), has_available_pod(old)))
    limits = resolve_limits(daemon_set, len(wanted))
    if limits.surge:
        return _plan_surge_update(nodes, wanted, limits.surge)
    return _plan_update_without_surge(nodes, limits.unavailable)


def _plan_update_without_surge(nodes: Sequence[_NodePods], max_unavailable: int) -> PodChanges:
    unavailable = [each for each in nodes if not each.is_new_available and not each.is_old_available]
    candidates = [each for each in nodes if each.is_old_available]
    chosen = unavailable + candidates[: max(0, max_unavailable - len(unavailable))]
    return PodChanges(delete=[pod for each in chosen for pod in each.old])


def _plan_surge_update(nodes: Sequence[_NodePods], wanted: Collection[str], max_surge: int) -> PodChanges:
    changes, candidates, leaving, surging = PodChanges(), [], [], 0
    for each in (each for each in nodes if each.old):
        if each.new and (each.is_new_available or not any(map(is_ready, each.old))):
            changes.delete += each.old
        elif each.new:
            surging += 1
        elif each.is_old_available and each.node in wanted:
            candidates.append(each.node)
        elif each.is_old_available:
            leaving += each.old
        elif each.node in wanted:
            changes.create_on.append(each.node)
        else:
            changes.delete += each.old
    changes.create_on += candidates[: max(0, max_surge - surging)]
    # A surge promises full availability, so a Pod leaves an ineligible Node only when enough others are available.
    available = sum(each.is_old_available if each.old else each.is_new_available for each in nodes)
    changes.delete += leaving[: max(0, available - len(wanted))]
    return changes
