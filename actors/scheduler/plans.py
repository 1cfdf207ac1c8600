"""Chooses the node for a Pod. Filter and score results are cached for Pods with the same scheduling requirements.

The first such Pod runs every filter and score plugin over all nodes. Placing a Pod changes one node, so for the next
identical Pod only that node is reevaluated. All nodes are reevaluated when a Node object changes. Inter-Pod affinity
and topology spread are recomputed for every Pod, because one placement can affect all nodes. The results are kept in an
LRU cache.

If a Pod fits on its nominated node or is pinned to one node, only that node is checked.
"""

from collections import OrderedDict
from collections.abc import Iterator
from random import Random

import numpy as np

from kubus.actors.scheduler.cache.arrays import NodeArrays, Rows
from kubus.actors.scheduler.diagnosis import SchedulingDiagnosis, diagnose_unschedulable_pod
from kubus.actors.scheduler.evaluation import NOMINATED_NODE_RANK, run_filters
from kubus.actors.scheduler.filters import NODE_FILTERS, POD_FILTERS, USAGE_FILTERS
from kubus.actors.scheduler.pod_info.requirements import PodRequirements
from kubus.actors.scheduler.scores import NODE_SCORES, NORMALIZED_SCORES, POD_SCORES, USAGE_SCORES, pod_topology_spread

NO_FEASIBLE_NODE = -1  # result if no node is feasible, and the rank of an infeasible node
MAX_ROWS_FOR_SCALAR_UPDATE = 12  # up to this many stale rows, scalar updates are faster than array operations


class NodeRanking:
    """The cached filter and score results of all nodes, for Pods with the same scheduling requirements."""

    def __init__(self, arrays: NodeArrays, requirements: PodRequirements) -> None:
        self.requirements = requirements
        self._arrays = arrays
        self._filters, self._weights = requirements.profile.filters, requirements.profile.weights
        self._node_position = NO_FEASIBLE_NODE
        self._usage_position = NO_FEASIBLE_NODE
        self._recompute_all_nodes()

    def choose_best_node(self, random: Random) -> int:
        """Return the array index of the best node, or NO_FEASIBLE_NODE if none fits. Ties are broken randomly."""
        self._refresh_scores()
        equals = _best_rows(self._ranked)
        if self._has_inter_pod_constraints():
            equals = equals if pod_topology_spread.NAME in self._weights else equals[:0]
            # If some nodes are the best both with and without spreading, no other node needs a spreading score.
            equals = pod_topology_spread.rows_with_max_score(self._arrays, self.requirements, equals)
            if not equals.size or self._has_pod_affinity():
                equals = _best_rows(self._scores_with_inter_pod_plugins())
        if not equals.size:
            return NO_FEASIBLE_NODE
        return int(equals[0] if len(equals) == 1 else equals[random.randrange(len(equals))])

    def node_scores(self) -> np.ndarray:
        """Return the total score of each node, or NO_FEASIBLE_NODE for nodes that fail a filter."""
        self._refresh_scores()
        return self._scores_with_inter_pod_plugins() if self._has_inter_pod_constraints() else self._ranked

    def _has_inter_pod_constraints(self) -> bool:
        return bool(self.requirements.spread) or self._has_pod_affinity()

    def _has_pod_affinity(self) -> bool:
        pods = self._arrays.pods
        return bool(pods.anti_affinity_terms or pods.scored_affinity_terms) or not self.requirements.affinity.is_empty

    def _refresh_scores(self) -> None:
        arrays = self._arrays
        if self._node_position != arrays.node_changes.position:
            self._recompute_all_nodes()
            return
        position = arrays.usage_changes.position
        if position == self._usage_position:
            return
        stale = arrays.usage_changes.rows_changed_since(self._usage_position)
        self._usage_position = position
        if stale is None:
            self._refresh_changed_nodes(arrays.all_rows)
        elif len(stale) > MAX_ROWS_FOR_SCALAR_UPDATE:
            self._refresh_changed_nodes(np.array(stale))
        else:
            for row in stale:
                self._refresh_one_node(row)

    def _recompute_all_nodes(self) -> None:
        arrays, rows, requirements = self._arrays, self._arrays.all_rows, self.requirements
        self._passes_node_filters = arrays.valid[rows].copy()
        for node_filter in NODE_FILTERS:
            if node_filter.NAME in self._filters:
                self._passes_node_filters &= node_filter.feasible_mask(arrays, requirements, rows)
        self._fixed = np.zeros(arrays.size, dtype=np.int64)
        for score in NODE_SCORES:
            if score.NAME in self._weights:
                self._fixed += self._weights[score.NAME] * score.score(arrays, requirements, rows)
        self._raw = [score.score(arrays, requirements, rows) for score in NORMALIZED_SCORES]
        self._flat = not any(raw.any() for raw in self._raw)
        self._feasible = self._passes_node_filters.copy()
        self._usage = np.zeros(arrays.size, dtype=np.int64)
        self._ranked = np.full(arrays.size, NO_FEASIBLE_NODE, dtype=np.int64)
        self._node_scores = self._normalized_scores(self._feasible)
        self._refresh_changed_nodes(rows)
        self._node_position = arrays.node_changes.position
        self._usage_position = arrays.usage_changes.position

    def _refresh_changed_nodes(self, rows: Rows) -> None:
        arrays, requirements = self._arrays, self.requirements
        feasible = self._passes_node_filters[rows]
        for usage_filter in USAGE_FILTERS:
            if usage_filter.NAME in self._filters:
                feasible = feasible & usage_filter.feasible_mask(arrays, requirements, rows)
        usage: np.ndarray | int = 0
        for score in USAGE_SCORES:
            if score.NAME in self._weights:
                usage = usage + self._weights[score.NAME] * score.score(arrays, requirements, rows)
        self._usage[rows] = usage
        if not self._flat and (self._feasible[rows] != feasible).any():
            self._feasible[rows] = feasible
            self._node_scores = self._normalized_scores(self._feasible)
            rows = arrays.all_rows
            usage, feasible = self._usage, self._feasible
        else:
            self._feasible[rows] = feasible
        self._ranked[rows] = np.where(feasible, usage + self._node_scores[rows], NO_FEASIBLE_NODE)

    def _refresh_one_node(self, row: int) -> None:
        arrays, requirements = self._arrays, self.requirements
        feasible, usage = self._passes_node_filters.item(row), 0
        for usage_filter in USAGE_FILTERS:
            if usage_filter.NAME in self._filters:
                feasible = feasible and usage_filter.is_row_feasible(arrays, requirements, row)
        for score in USAGE_SCORES:
            if score.NAME in self._weights:
                usage += self._weights[score.NAME] * score.score_row(arrays, requirements, row)
        if not self._flat and self._feasible.item(row) != feasible:
            self._refresh_changed_nodes(arrays.all_rows)
            return
        self._usage[row] = usage
        self._feasible[row] = feasible
        self._ranked[row] = usage + self._node_scores.item(row) if feasible else NO_FEASIBLE_NODE

    def _normalized_scores(self, feasible: np.ndarray) -> np.ndarray:
        """Return each node's total from the score plugins that depend only on Node objects, such as node affinity."""
        total = self._fixed.copy()
        for score, raw in zip(NORMALIZED_SCORES, self._raw, strict=True):
            if score.NAME in self._weights:
                total += self._weights[score.NAME] * score.normalize(raw, feasible)
        return total

    def _scores_with_inter_pod_plugins(self) -> np.ndarray:
        arrays, requirements, rows = self._arrays, self.requirements, self._arrays.all_rows
        feasible = self._feasible.copy()
        for pod_filter in POD_FILTERS:
            if pod_filter.NAME in self._filters and pod_filter.applies_to_pod(arrays, requirements):
                feasible &= pod_filter.feasible_mask(arrays, requirements, rows)
        total = self._usage + (self._node_scores if self._flat else self._normalized_scores(feasible))
        for score in POD_SCORES:
            if score.NAME in self._weights and score.applies_to_pod(arrays, requirements):
                raw = score.score(arrays, requirements, feasible)
                total += self._weights[score.NAME] * score.normalize(raw, feasible)
        total[~feasible] = NO_FEASIBLE_NODE
        return total


def _best_rows(ranked: np.ndarray) -> np.ndarray:
    best = ranked[ranked.argmax()] if ranked.size else NO_FEASIBLE_NODE  # faster than `max`
    return np.empty(0, dtype=np.int64) if best == NO_FEASIBLE_NODE else (ranked == best).nonzero()[0]


def pod_fits_node(arrays: NodeArrays, requirements: PodRequirements, row: int) -> bool:
    """Return whether the node with the array index `row` passes all filter plugins for a Pod."""
    rows = np.array([row])
    return bool(arrays.valid[row]) and all(
        f.feasible_mask(arrays, requirements, rows)[0]
        for f in (*NODE_FILTERS, *USAGE_FILTERS, *POD_FILTERS)
        if f.NAME in requirements.profile.filters
    )


MAX_CACHED_RANKINGS = 128  # size of the LRU cache of rankings


class NodeRankingCache:
    def __init__(self, arrays: NodeArrays, random: Random) -> None:
        self._arrays = arrays
        self._random = random
        self._plans: OrderedDict[PodRequirements, NodeRanking] = OrderedDict()
        self._diagnoses: dict[PodRequirements, tuple[tuple[int, int], SchedulingDiagnosis]] = {}

    def choose_best_node(self, requirements: PodRequirements, nominated_node: str) -> int:
        """Return the array index of the best node for a Pod, or NO_FEASIBLE_NODE. A nominated node wins if it fits."""
        row = self._arrays.rows.get(nominated_node, NO_FEASIBLE_NODE) if nominated_node else NO_FEASIBLE_NODE
        if row != NO_FEASIBLE_NODE and pod_fits_node(self._arrays, requirements, row):
            return row
        pinned = requirements.required_node_names
        if pinned is not None and len(pinned) <= 1:
            rows = [self._arrays.rows[name] for name in pinned if name in self._arrays.rows]
            return rows[0] if rows and pod_fits_node(self._arrays, requirements, rows[0]) else NO_FEASIBLE_NODE
        return self._get_or_build_ranking(requirements).choose_best_node(self._random)

    def ranked_nodes(self, requirements: PodRequirements, nominated_node: str) -> Iterator[tuple[int, int]]:
        """Yield the array index and rank of each feasible node: the chosen node first, then the others, best first."""
        first = self.choose_best_node(requirements, nominated_node)
        if first == NO_FEASIBLE_NODE:
            return
        if requirements.required_node_names is not None and len(requirements.required_node_names) <= 1:
            yield first, 0
            return
        ranks = self._get_or_build_ranking(requirements).node_scores()
        yield first, NOMINATED_NODE_RANK if self._arrays.names[first] == nominated_node else ranks.item(first)
        rows = [row for row in (ranks != NO_FEASIBLE_NODE).nonzero()[0].tolist() if row != first]
        self._random.shuffle(rows)
        yield from sorted(((row, ranks.item(row)) for row in rows), key=lambda one: -one[1])

    def diagnose_failure(self, requirements: PodRequirements) -> SchedulingDiagnosis:
        """Explain why no node fits. The result is cached for identical Pods until the cluster state changes."""
        position = (self._arrays.node_changes.position, self._arrays.usage_changes.position)
        known = self._diagnoses.get(requirements)
        if known is not None and known[0] == position:
            return known[1]
        diagnosis = diagnose_unschedulable_pod(len(self._arrays), run_filters(self._arrays, requirements))
        if requirements in self._plans:
            self._diagnoses[requirements] = position, diagnosis
        return diagnosis

    def clear(self) -> None:
        """Discard all cached results, because an interrupted computation may have left some incomplete."""
        self._plans.clear()
        self._diagnoses.clear()

    def _get_or_build_ranking(self, requirements: PodRequirements) -> NodeRanking:
        plan = self._plans.get(requirements)
        if plan is None:
            plan = self._plans[requirements] = NodeRanking(self._arrays, requirements)
            if len(self._plans) > MAX_CACHED_RANKINGS:
                dropped, _ = self._plans.popitem(last=False)
                self._diagnoses.pop(dropped, None)
        else:
            self._plans.move_to_end(requirements)
        return plan
