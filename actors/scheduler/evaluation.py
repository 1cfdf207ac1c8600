"""Runs each filter and score plugin for one Pod, and keeps the result of each plugin. Nothing is cached.

This chooses the node if a profile has custom plugins, and explains any decision on request. `plans` computes the same
totals much faster, but only for the built-in plugins.
"""

from collections.abc import Iterator, Mapping
from random import Random
from typing import NamedTuple

import numpy as np

from kubus.actors.scheduler.cache.arrays import NodeArrays
from kubus.actors.scheduler.custom_plugins import PluginRunner
from kubus.actors.scheduler.filters import ALL_FILTERS
from kubus.actors.scheduler.pod_info.requirements import PodRequirements
from kubus.actors.scheduler.scores import NODE_SCORES, NORMALIZED_SCORES, POD_SCORES, USAGE_SCORES

NOMINATED_NODE_RANK = 1 << 60  # rank of a Pod's nominated node, above any sum of weighted scores
EXPLAINED_RUNNERS_UP = 2


class Rejection(NamedTuple):
    nodes: int
    reasons: Mapping[str, int]  # the number of nodes for each; a node can have several


class FilterResult(NamedTuple):
    rows: np.ndarray  # of the nodes that pass all filters
    rejections: dict[str, Rejection]  # by plugin; a node counts for the first filter that rejects it


def run_filters(arrays: NodeArrays, requirements: PodRequirements, custom: PluginRunner | None = None) -> FilterResult:
    """Run the enabled filters in order, and the custom ones last. Raises PluginError."""
    rows, rejections = np.flatnonzero(arrays.valid), {}
    for node_filter in ALL_FILTERS:
        if rows.size and node_filter.NAME in requirements.profile.filters:
            passed = node_filter.feasible_mask(arrays, requirements, rows)
            if (rejected := rows[~passed]).size:
                reasons = node_filter.count_failure_reasons(arrays, requirements, rejected)
                rejections[node_filter.NAME] = Rejection(rejected.size, reasons)
            rows = rows[passed]
    if custom is not None:
        for name in custom.filters:
            passed, reasons = custom.run_filter(name, rows)
            if reasons:
                rejections[name] = Rejection(reasons.total(), reasons)
            rows = rows[passed]
    return FilterResult(rows, rejections)


class Evaluation:
    """The results of all plugins for one Pod. Raises PluginError."""

    def __init__(self, arrays: NodeArrays, requirements: PodRequirements, custom: PluginRunner | None = None) -> None:
        self._arrays = arrays
        self.custom = custom
        self.filtered = run_filters(arrays, requirements, custom)
        self._weights = requirements.profile.weights
        self._scores: dict[str, np.ndarray] = {}  # weighted, by plugin, in the order of `filtered.rows`
        if self.filtered.rows.size:
            self._run_scores(requirements)

    def ranked_nodes(self, nominated_node: str, random: Random) -> Iterator[tuple[int, int]]:
        """Return the row and rank of each feasible node, best first. Ties are broken randomly."""
        rows, ranks = self.filtered.rows, self._totals()
        ranks[rows == self._arrays.rows.get(nominated_node, -1)] = NOMINATED_NODE_RANK
        order = np.lexsort((np.frombuffer(random.randbytes(4 * rows.size), dtype="<u4"), -ranks))
        return zip(rows[order].tolist(), ranks[order].tolist(), strict=True)

    def add_scores(self, plugin: str, scores: np.ndarray) -> None:
        """Add an enabled plugin's unweighted scores of all rows."""
        self._scores[plugin] = self._weights[plugin] * scores[self.filtered.rows].astype(np.int64)

    def explain(self, winner: int, nominated_node: str) -> str:
        """Return a line about the filters, and a line of weighted scores for the winner and each runner-up."""
        rows, totals, name = self.filtered.rows.tolist(), self._totals(), self._arrays.names[winner]
        first = rows.index(winner)
        if name == nominated_node:
            how = "is the Pod's nominated node"
        elif totals[first] < totals.max():
            how = "has the best devices"
        elif (equals := int((totals == totals[first]).sum())) > 1:
            how = f"won a tie of {equals}"
        else:
            how = "has the highest score"
        rejected = ", ".join(f"{plugin} {each.nodes}" for plugin, each in self.filtered.rejections.items())
        lines = [f"{name} {how}; {len(rows)}/{len(self._arrays)} nodes fit{rejected and f'; rejected by {rejected}'}"]
        others = [index for index in np.argsort(-totals, kind="stable").tolist() if index != first]
        shown = [first, *others[:EXPLAINED_RUNNERS_UP]]
        scores = {plugin: values for plugin, values in self._scores.items() if values[shown].any()}
        for index in shown:
            parts = " + ".join(f"{plugin} {values[index]}" for plugin, values in scores.items())
            lines.append(f"{self._arrays.names[rows[index]]}: {totals[index]}{parts and f' = {parts}'}")
        return "\n".join(lines)

    def _totals(self) -> np.ndarray:
        return sum(self._scores.values(), np.zeros(self.filtered.rows.size, dtype=np.int64))

    def _run_scores(self, requirements: PodRequirements) -> None:
        arrays, rows, weights = self._arrays, self._arrays.all_rows, self._weights
        feasible = np.zeros(arrays.size, dtype=bool)
        feasible[self.filtered.rows] = True
        if self.custom is not None:
            for name in self.custom.scores:
                self._scores[name] = weights[name] * np.array(self.custom.run_score(name, self.filtered.rows))
        for score in (*USAGE_SCORES, *NODE_SCORES):
            if score.NAME in weights:
                self.add_scores(score.NAME, score.score(arrays, requirements, rows))
        for relative in NORMALIZED_SCORES:
            if relative.NAME in weights:
                self.add_scores(relative.NAME, relative.normalize(relative.score(arrays, requirements, rows), feasible))
        for pod_score in POD_SCORES:
            if pod_score.NAME in weights and pod_score.applies_to_pod(arrays, requirements):
                raw = pod_score.score(arrays, requirements, feasible)
                self.add_scores(pod_score.NAME, pod_score.normalize(raw, feasible))
