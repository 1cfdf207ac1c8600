"""Decides whether an unschedulable Pod can preempt other Pods, and chooses the node and the victims."""

from collections import OrderedDict
from dataclasses import dataclass
from random import Random
from typing import TYPE_CHECKING

from kubus.actors.scheduler import diagnosis
from kubus.actors.scheduler.cache.cache import PlacedPod, SchedulerCache
from kubus.actors.scheduler.custom_plugins import PluginRunner
from kubus.actors.scheduler.pod_info.requirements import PodRequirements
from kubus.actors.scheduler.preemption.budgets import DisruptionBudgets
from kubus.actors.scheduler.preemption.candidates import (
    NO_VICTIMS_MESSAGE,
    NOT_HELPFUL_MESSAGE,
    LowerPriorityPodResources,
    PreemptionCandidates,
    nodes_feasible_when_empty,
)
from kubus.actors.scheduler.preemption.victims import NodeVictims, PodRemovalSimulation, select_victims_on_node
from kubus.api.objects import pods

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod

MAX_CACHED_CANDIDATE_SETS = 32  # size of the LRU cache of candidates, keyed by requirements and priority
MAX_CACHED_PRIORITY_SUMS = 8  # size of the LRU cache of per-priority sums; a miss scans all Pods

POLICY_NEVER_MESSAGE = "not eligible due to preemptionPolicy=Never."
VICTIMS_TERMINATING_MESSAGE = "not eligible due to a terminating pod on the nominated node."


@dataclass(frozen=True, slots=True)
class PreemptionResult:
    """The result of a preemption attempt: the `victims` on `node`, if any, and a `message` for the Pod's condition.

    `is_waiting` means that victims are terminating. `is_hopeless` means that preemption cannot help, so an earlier
    nomination should be cleared.
    """

    node: str = ""
    victims: tuple[PlacedPod, ...] = ()
    message: str = ""
    is_waiting: bool = False
    is_hopeless: bool = False


class PreemptionEvaluator:
    def __init__(self, cache: SchedulerCache, budgets: DisruptionBudgets) -> None:
        self._cache = cache
        self._budgets = budgets
        self._candidates: OrderedDict[tuple[PodRequirements, int], PreemptionCandidates] = OrderedDict()
        self._lower: OrderedDict[int, LowerPriorityPodResources] = OrderedDict()

    def try_preempt(
        self,
        pod: Pod,
        requirements: PodRequirements,
        nominated: str,
        random: Random,
        holders: frozenset[str],
        custom: PluginRunner | None,
    ) -> PreemptionResult:
        """Choose a node and victims for the Pod, whose current nominated node is `nominated`.

        `holders` are the Pods that use its ReadWriteOncePod claims. They must be preempted whichever node is chosen.
        Raises PluginError.
        """
        priority = pods.priority(pod)
        if pod["spec"].get("preemptionPolicy") == "Never":
            return PreemptionResult(message=POLICY_NEVER_MESSAGE)
        if nominated in self._cache.arrays.rows and self._has_terminating_preempted_pods(
            nominated, requirements, priority
        ):
            return PreemptionResult(message=VICTIMS_TERMINATING_MESSAGE, is_waiting=True)
        arrays = self._cache.arrays
        if not self._cache.has_pod_below_priority(priority):
            return PreemptionResult(message=self._no_victims_message(requirements), is_hopeless=True)
        if holders:
            victims = self._victims_including_pvc_users(holders, requirements, priority, custom)
            if victims is None:
                return PreemptionResult(message=self.not_helpful_message(), is_hopeless=True)
        else:
            candidates = self._candidates_for(requirements, priority, custom)
            victims = candidates.lowest_cost_victims(random)
            if victims is None:
                message = diagnosis.format_failure_message(len(arrays), candidates.count_rejection_reasons())
                return PreemptionResult(message=message, is_hopeless=True)
        node = arrays.names[victims.row]
        message = f"found a potential placement for pod on node {node}, preempting {len(victims.pods)} victims"
        return PreemptionResult(node, victims.pods, message, is_waiting=True)

    def _victims_including_pvc_users(
        self, holders: frozenset[str], requirements: PodRequirements, priority: int, custom: PluginRunner | None
    ) -> NodeVictims | None:
        """Select preemption victims that include all users of the Pod's ReadWriteOncePod PVCs (`holders`).

        Return None if those users run on several nodes or cannot be preempted.
        """
        arrays = self._cache.arrays
        placed = [self._cache.get(key) for key in holders]
        nodes = {pod.node if pod is not None and pod.priority < priority else "" for pod in placed}
        row = arrays.rows.get(nodes.pop()) if len(nodes) == 1 else None
        if row is None or not nodes_feasible_when_empty(arrays, requirements)[row]:
            return None
        simulation = PodRemovalSimulation(self._cache, requirements, holders, custom)
        return select_victims_on_node(self._cache, row, simulation, priority, self._budgets)

    def not_helpful_message(self) -> str:
        """Return the FailedScheduling message which states that preemption would not help on any node."""
        count = len(self._cache.arrays)
        return diagnosis.format_failure_message(count, {NOT_HELPFUL_MESSAGE: count})

    def _no_victims_message(self, requirements: PodRequirements) -> str:
        """Return the FailedScheduling message which states that no node has lower-priority Pods to preempt."""
        count, suiting = len(self._cache.arrays), int(nodes_feasible_when_empty(self._cache.arrays, requirements).sum())
        return diagnosis.format_failure_message(
            count, {NO_VICTIMS_MESSAGE: suiting, NOT_HELPFUL_MESSAGE: count - suiting}
        )

    def _has_terminating_preempted_pods(self, node: str, requirements: PodRequirements, priority: int) -> bool:
        """Return whether a Pod's nominated node is still suitable and has preemption victims that are terminating."""
        arrays = self._cache.arrays
        if not nodes_feasible_when_empty(arrays, requirements)[arrays.rows[node]]:
            return False
        return any(pod.preempted and pod.priority < priority for pod in self._cache.pods_on_node(node))

    def _candidates_for(
        self, requirements: PodRequirements, priority: int, custom: PluginRunner | None
    ) -> PreemptionCandidates:
        key = requirements, priority
        if key not in self._candidates or custom is not None:  # the results of custom filters hold for one attempt
            lower = self._lower.setdefault(priority, LowerPriorityPodResources(self._cache, priority))
            self._candidates[key] = PreemptionCandidates(
                self._cache, self._budgets, lower, requirements, priority, custom
            )
        if priority in self._lower:  # the candidates can outlive it, because their cache is larger
            self._lower.move_to_end(priority)
        self._candidates.move_to_end(key)
        _evict_oldest_if_full(self._lower, MAX_CACHED_PRIORITY_SUMS)
        _evict_oldest_if_full(self._candidates, MAX_CACHED_CANDIDATE_SETS)
        return self._candidates[key]


def _evict_oldest_if_full[KeyT, ValueT](kept: OrderedDict[KeyT, ValueT], most: int) -> None:
    if len(kept) > most:
        kept.popitem(last=False)
