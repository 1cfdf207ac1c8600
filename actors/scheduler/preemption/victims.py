"""Selects the preemption victims on one node.

All lower-priority Pods are removed in a simulation. They are then added back one at a time if the preemptor still fits.
Pods protected by a PodDisruptionBudget are tried first, and within each group the most important first.
"""

from collections.abc import Collection, Iterable, Iterator
from contextlib import contextmanager
from typing import NamedTuple

import numpy as np

from kubus.actors.scheduler.cache.arrays import PODS, NodeArrays
from kubus.actors.scheduler.cache.cache import PlacedPod, SchedulerCache
from kubus.actors.scheduler.cache.topology import topology_domains
from kubus.actors.scheduler.custom_plugins import PluginRunner
from kubus.actors.scheduler.filters import POD_FILTERS, inter_pod_affinity, node_ports, node_volume_limits
from kubus.actors.scheduler.pod_info.pod_affinity import AffinityTerm, PodSelector
from kubus.actors.scheduler.pod_info.requirements import PodRequirements
from kubus.actors.scheduler.preemption.budgets import DisruptionBudgets
from kubus.api.objects.pods import host_ports_conflict
from kubus.runtime.process.cpu_limit import defer_cpu_limit

FILTER_RUN_COST = 10  # cost of one filter run, in simulated Pod removals


class PodRemovalSimulation:
    """A simulation of removing Pods from a node, which checks the preemptor's constraints other than resources.

    These are host ports, volume limits, affinity and topology spread. A Pod that conflicts directly with the preemptor,
    by port or anti-affinity, is put in `unwanted` and is always a victim. For other relevant Pods, the filters are
    rerun without the Pod. Each rerun covers all nodes, so the work is counted in `spent`. Any Pod can matter to a
    custom filter, so those filters are rerun for each.
    """

    def __init__(
        self,
        cache: SchedulerCache,
        requirements: PodRequirements,
        unwanted: frozenset[str] = frozenset(),
        custom: PluginRunner | None = None,
    ) -> None:
        self.requirements = requirements
        self.spent = 0
        self._cache = cache
        self._row = 0
        self._removed: dict[str, PlacedPod] = {}
        self._conflicting: set[str] = set()
        self._unwanted = unwanted
        self._filters = requirements.profile.filters
        self._custom = custom if custom is not None and custom.filters else None
        self._absent: set[str] = set()  # the Pods that custom filters do not see

    @property
    def has_inter_pod_constraints(self) -> bool:
        """Return whether the preemptor has port, volume, affinity or spread constraints that involve other Pods."""
        arrays, wanted = self._cache.arrays, self.requirements
        return bool(wanted.host_ports or wanted.volumes) or any(
            one.applies_to_pod(arrays, wanted) for one in POD_FILTERS
        )

    @contextmanager
    def with_pods_removed(self, row: int, lower: Collection[PlacedPod]) -> Iterator[None]:
        """Temporarily remove the lower-priority Pods that affect the preemptor's constraints from a node."""
        self._row, self._removed, self._conflicting = row, {}, set()
        if self._custom is not None:
            self._absent = {pod.key for pod in lower}
        for pod in lower if self.has_inter_pod_constraints else ():
            if self._conflicts_with_preemptor(pod):
                self._conflicting.add(pod.key)
            elif not self._affects_preemptor_constraints(pod):
                continue
            self._removed[pod.key] = pod
            self._cache.remove_pod_usage(row, pod)
        self.spent += len(self._removed)
        try:
            yield
        finally:
            for pod in self._removed.values():
                self._cache.add_pod_usage(row, pod)

    def passes_filters(self) -> bool:
        """Return whether the preemptor passes the filters on the node in its simulated state."""
        if self._custom is not None and not self._custom.passes_filters_without(self._row, self._absent):
            return False
        return not self.has_inter_pod_constraints or self._passes_builtin_filters()

    def try_restore(self, pod: PlacedPod) -> bool:
        """Put a removed Pod back on the simulated node if the preemptor still fits, and return whether it did."""
        if pod.key in self._unwanted or pod.key in self._conflicting:
            return False
        if self._custom is not None:
            self.spent += FILTER_RUN_COST
            if not self._custom.passes_filters_without(self._row, self._absent - {pod.key}):
                return False
        if pod.key in self._removed:
            self._cache.add_pod_usage(self._row, pod)
            if not self._passes_builtin_filters():
                self._cache.remove_pod_usage(self._row, pod)
                return False
            del self._removed[pod.key]
        if self._custom is not None:
            self._absent.remove(pod.key)
        return True

    def _passes_builtin_filters(self) -> bool:
        self.spent += FILTER_RUN_COST
        arrays, wanted, row = self._cache.arrays, self.requirements, self._row
        for one in (node_ports, node_volume_limits):
            if one.NAME in self._filters and not one.is_row_feasible(arrays, wanted, row):
                return False
        rows = np.array([row])
        return all(one.feasible_mask(arrays, wanted, rows)[0] for one in POD_FILTERS if one.NAME in self._filters)

    def _conflicts_with_preemptor(self, pod: PlacedPod) -> bool:
        """Return whether a Pod can never share the node with the preempting Pod, due to host ports or anti-affinity."""
        wanted, placed = self.requirements, pod.requirements
        if node_ports.NAME in self._filters and host_ports_conflict(wanted.host_ports, placed.host_ports):
            return True
        if inter_pod_affinity.NAME not in self._filters:
            return False
        preemptor_terms = (
            term for term in wanted.affinity.required_anti if self._selects_placed_pod(term.selector, pod)
        )
        placed_terms = (term for term in placed.affinity.required_anti if self._selects_preemptor(term.selector))
        return any(self._node_has_topology_key(term) for terms in (preemptor_terms, placed_terms) for term in terms)

    def _affects_preemptor_constraints(self, pod: PlacedPod) -> bool:
        wanted = self.requirements
        if wanted.volumes is not None and pod.volumes:
            return True
        selectors = [term.selector for term in wanted.affinity.required]
        selectors += [constraint.pods for constraint in wanted.spread if constraint.hard]
        return any(self._selects_placed_pod(selector, pod) for selector in selectors)

    def _selects_placed_pod(self, selector: PodSelector, pod: PlacedPod) -> bool:
        return selector.matches_pod(pod.namespace, pod.labels, self._cache.arrays.pods.namespace_labels)

    def _selects_preemptor(self, selector: PodSelector) -> bool:
        wanted = self.requirements
        return selector.matches_pod(wanted.namespace, wanted.labels, self._cache.arrays.pods.namespace_labels)

    def _node_has_topology_key(self, term: AffinityTerm) -> bool:
        return bool(topology_domains(self._cache.arrays, term.topology_key).present[self._row])


UNSTARTED_POD_SORT_KEY = "~"  # sorts after all timestamps
MIN_POD_PRIORITY = -(2**31)  # lowest priority; used as an offset so that every victim increases the sum


class NodeVictims(NamedTuple):
    """The Pods to preempt on one node. `violations` counts those whose deletion violates a PodDisruptionBudget."""

    row: int
    pods: tuple[PlacedPod, ...]
    violations: int

    def cost(self) -> tuple[int, int, int, int]:
        priorities = [pod.priority for pod in self.pods]
        return self.violations, max(priorities), sum(one - MIN_POD_PRIORITY for one in priorities), len(priorities)

    def earliest_start_time(self) -> str:
        """Return the earliest start time among the highest-priority victims."""
        highest = max(pod.priority for pod in self.pods)
        return min(pod.started or UNSTARTED_POD_SORT_KEY for pod in self.pods if pod.priority == highest)


def importance_sort_key(pod: PlacedPod) -> tuple[int, str]:
    """Return a sort key that puts higher-priority Pods first, and then older Pods."""
    return -pod.priority, pod.started or UNSTARTED_POD_SORT_KEY


def select_victims_on_node(
    cache: SchedulerCache, row: int, other_pods: PodRemovalSimulation, priority: int, budgets: DisruptionBudgets
) -> NodeVictims | None:
    """Return the Pods to preempt on a node, or None if preemption does not make the Pod fit."""
    lower = sorted(
        (pod for pod in cache.pods_on_node(cache.arrays.names[row]) if pod.priority < priority), key=importance_sort_key
    )
    spare = _SpareCapacity(cache.arrays, other_pods.requirements, row, lower)
    if not lower or not spare.fits_preemptor:
        return None
    with defer_cpu_limit(), other_pods.with_pods_removed(row, lower):
        if not other_pods.passes_filters():
            return None
        violating, others = budgets.split_by_pdb_violation(lower)
        protected = [pod for pod in violating if not _try_reprieve_pod(pod, spare, other_pods)]
        gone = protected + [pod for pod in others if not _try_reprieve_pod(pod, spare, other_pods)]
    return NodeVictims(row, tuple(sorted(gone, key=importance_sort_key)), len(protected)) if gone else None


def _try_reprieve_pod(pod: PlacedPod, spare: _SpareCapacity, other_pods: PodRemovalSimulation) -> bool:
    if not spare.can_fit_pod(pod) or not other_pods.try_restore(pod):
        return False
    spare.subtract_pod(pod)
    return True


class _SpareCapacity:
    """The resources that remain free on a node if the victims are removed and the preempting Pod is placed there."""

    def __init__(self, arrays: NodeArrays, requirements: PodRequirements, row: int, gone: Iterable[PlacedPod]) -> None:
        allocatable, requested = arrays.allocatable.item, arrays.requested.item
        self._pods = allocatable(PODS, row) - requested(PODS, row) - 1
        self._left: dict[str, int] = {}
        for resource, quantity in requirements.requests.items():
            column = arrays.resources.get(resource)
            free = 0 if column is None else allocatable(column, row) - requested(column, row)
            self._left[resource] = free - quantity
        for pod in gone:
            self._pods += 1
            for resource in self._left:
                self._left[resource] += pod.requirements.requests.get(resource, 0)

    @property
    def fits_preemptor(self) -> bool:
        return self._pods >= 0 and all(left >= 0 for left in self._left.values())

    def can_fit_pod(self, pod: PlacedPod) -> bool:
        requests = pod.requirements.requests
        return self._pods > 0 and all(left >= requests.get(resource, 0) for resource, left in self._left.items())

    def subtract_pod(self, pod: PlacedPod) -> None:
        self._pods -= 1
        for resource in self._left:
            self._left[resource] -= pod.requirements.requests.get(resource, 0)
