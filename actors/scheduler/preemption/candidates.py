"""Finds the candidate nodes for preemption, for Pods with the same requirements and priority.

Array operations find the nodes where removing all lower-priority Pods would free enough resources. Victims are then
selected on a bounded sample of those nodes. The result for each node is cached until the node changes.
"""

from collections import Counter
from random import Random

import numpy as np

from kubus.actors.scheduler.cache.arrays import PODS, NodeArrays
from kubus.actors.scheduler.cache.cache import SchedulerCache
from kubus.actors.scheduler.custom_plugins import PluginRunner
from kubus.actors.scheduler.filters import NODE_FILTERS
from kubus.actors.scheduler.pod_info.requirements import PodRequirements
from kubus.actors.scheduler.preemption.budgets import DisruptionBudgets
from kubus.actors.scheduler.preemption.victims import NodeVictims, PodRemovalSimulation, select_victims_on_node


class LowerPriorityPodResources:
    """The total resource requests of the lower-priority Pods on each node, which is what preemption could free.

    The sums are updated incrementally as nodes change.
    """

    def __init__(self, cache: SchedulerCache, priority: int) -> None:
        self._cache = cache
        self._priority = priority
        self._sums = np.zeros((0, 0), dtype=np.int64)
        self._position = 0

    def totals_per_node(self) -> np.ndarray:
        """Return the total requests of the lower-priority Pods, as an array indexed by resource and node."""
        arrays = self._cache.arrays
        rows = arrays.usage_changes.rows_changed_since(self._position)
        if rows is None or self._sums.shape != arrays.requested.shape:
            self._sums = np.zeros_like(arrays.requested)
            rows = list(range(arrays.size))
        self._position = arrays.usage_changes.position
        for row in rows:
            self._sums[:, row] = self._requests_on_node(row)
        return self._sums

    def _requests_on_node(self, row: int) -> list[int]:
        arrays = self._cache.arrays
        found = [0] * len(arrays.resources)
        for pod in self._cache.pods_on_node(arrays.names[row]):
            if pod.priority < self._priority:
                found[PODS] += 1
                for resource, quantity in pod.requirements.requests.items():
                    found[arrays.resources[resource]] += quantity
        return found


MIN_CANDIDATES = 100  # minimum number of candidate nodes to compare, as in kube-scheduler
MIN_CANDIDATES_PERCENT = 10  # percentage of all nodes to compare, if that is more than the minimum
MAX_SEARCH_COST = 5000  # work limit per search, in simulated Pod removals (about 50 ms)

NOT_HELPFUL_MESSAGE = "Preemption is not helpful for scheduling"
NO_VICTIMS_MESSAGE = "No preemption victims found for incoming pod"


class PreemptionCandidates:
    def __init__(
        self,
        cache: SchedulerCache,
        budgets: DisruptionBudgets,
        lower: LowerPriorityPodResources,
        requirements: PodRequirements,
        priority: int,
        custom: PluginRunner | None = None,
    ) -> None:
        self._cache = cache
        self._budgets = budgets
        self._lower = lower
        self._requirements = requirements
        self._priority = priority
        self._known: dict[int, NodeVictims | None] = {}
        self._seen = (0, 0, 0)  # change log positions and PDB version for which `_known` is valid
        self._other_pods = PodRemovalSimulation(cache, requirements, custom=custom)
        self._begin = -1  # row at which the search starts; chosen again after a failed search

    def lowest_cost_victims(self, random: Random) -> NodeVictims | None:
        """Return the victims on the node where preemption costs least, or None if there is no candidate."""
        found = self._find_candidates(random)
        if not found:
            return None
        least = min(one.cost() for one in found)
        return max((one for one in found if one.cost() == least), key=NodeVictims.earliest_start_time)

    def count_rejection_reasons(self) -> Counter[str]:
        """Return the number of nodes for each reason why preemption would not make the Pod schedulable there."""
        arrays, rows = self._cache.arrays, self._cache.arrays.all_rows
        feasible, free = nodes_feasible_when_empty(arrays, self._requirements), self._free_resources_after_preemption()
        has_lower = feasible & (self._lower.totals_per_node()[PODS, rows] > 0)
        lacking = {"Too many pods": has_lower & (free[PODS] < 1)}
        for resource, quantity in self._requirements.requests.items():
            if resource in arrays.resources:
                lacking[f"Insufficient {resource}"] = has_lower & (free[arrays.resources[resource]] < quantity)
        counts = Counter({reason: int(rows.sum()) for reason, rows in lacking.items()})
        counts[NOT_HELPFUL_MESSAGE] = int((arrays.valid[rows] & ~feasible).sum())
        counts[NO_VICTIMS_MESSAGE] = int((feasible & ~np.logical_or.reduce(list(lacking.values()))).sum())
        return +counts

    def _find_candidates(self, random: Random) -> list[NodeVictims]:
        rows = np.flatnonzero(self._nodes_with_enough_resources())
        if not len(rows):
            return []
        self._invalidate_changed_nodes()
        if self._begin < 0:
            self._begin = random.randrange(len(self._cache.arrays.valid))
        enough = max(MIN_CANDIDATES, len(self._cache.arrays) * MIN_CANDIDATES_PERCENT // 100)
        self._other_pods.spent = 0
        found: list[NodeVictims] = []
        for row in np.roll(rows, -int(np.searchsorted(rows, self._begin))).tolist():
            victims = self._victims_on_node(row)
            if victims is not None:
                found.append(victims)
            if len(found) >= enough or self._other_pods.spent > MAX_SEARCH_COST:
                break
        if not found:
            self._begin = -1
        return found

    def _victims_on_node(self, row: int) -> NodeVictims | None:
        if row not in self._known:
            self._known[row] = select_victims_on_node(self._cache, row, self._other_pods, self._priority, self._budgets)
        return self._known[row]

    def _invalidate_changed_nodes(self) -> None:
        arrays, cache = self._cache.arrays, self._cache
        usage, order, budgets = self._seen
        self._seen = arrays.usage_changes.position, cache.order_changes.position, self._budgets.version
        changed = arrays.usage_changes.rows_changed_since(usage), cache.order_changes.rows_changed_since(order)
        if self._other_pods.has_inter_pod_constraints or budgets != self._budgets.version or None in changed:
            self._known.clear()
        for row in (row for rows in changed for row in rows or ()):
            self._known.pop(row, None)

    def _nodes_with_enough_resources(self) -> np.ndarray:
        """Return a boolean array of the nodes on which the Pod would fit if all lower-priority Pods were removed."""
        arrays, rows, free = self._cache.arrays, self._cache.arrays.all_rows, self._free_resources_after_preemption()
        has_lower = self._lower.totals_per_node()[PODS, rows] > 0
        possible = nodes_feasible_when_empty(arrays, self._requirements) & has_lower & (free[PODS] > 0)
        for resource, quantity in self._requirements.requests.items():
            column = arrays.resources.get(resource)
            possible &= False if column is None else free[column] >= quantity
        return possible

    def _free_resources_after_preemption(self) -> np.ndarray:
        """Return each node's free resources if all lower-priority Pods were removed."""
        arrays, rows = self._cache.arrays, self._cache.arrays.all_rows
        return arrays.allocatable[:, rows] - arrays.requested[:, rows] + self._lower.totals_per_node()[:, rows]


def nodes_feasible_when_empty(arrays: NodeArrays, requirements: PodRequirements) -> np.ndarray:
    """Return a boolean array of the nodes on which a Pod could run if no other Pods were there."""

    def compute_mask() -> np.ndarray:
        rows = arrays.all_rows
        feasible = arrays.valid[rows].copy()
        for node_filter in NODE_FILTERS:
            if node_filter.NAME in requirements.profile.filters:
                feasible &= node_filter.feasible_mask(arrays, requirements, rows)
        for resource, quantity in requirements.requests.items():
            column = arrays.resources.get(resource)
            feasible &= False if column is None else arrays.allocatable[column, rows] >= quantity
        return feasible

    return arrays.memoize((requirements, "suits"), compute_mask)
