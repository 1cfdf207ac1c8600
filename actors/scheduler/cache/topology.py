"""Topology domains, which group the nodes that have the same value for a label."""

import numpy as np

from kubus.actors.scheduler.cache.arrays import NodeArrays
from kubus.actors.scheduler.cache.labels import LABEL_ABSENT


class TopologyDomains:
    """The topology domains (such as zones) of all nodes for one topology key."""

    def __init__(self, ids: np.ndarray) -> None:
        self.of_row = ids.astype(np.int64) + 1  # 0: the row is in no domain
        self.present = ids != LABEL_ABSENT
        self._absent = np.flatnonzero(~self.present)
        rows_by_domain = np.bincount(self.of_row)[1:]
        self.size = int(np.count_nonzero(rows_by_domain))  # the number of domains
        self._one_row_each = rows_by_domain.max(initial=0) <= 1
        self._last_count = b"", 0  # consecutive Pods usually have the same feasible nodes

    def sum_by_domain(self, per_row: np.ndarray) -> np.ndarray:
        """Return the sum of per-node values for each topology domain, as an array indexed by domain ID."""
        sums = np.bincount(self.of_row, weights=per_row, minlength=1).astype(np.int64)
        sums[0] = 0
        return sums

    def count(self, nodes: np.ndarray) -> int:
        """Return the number of topology domains that contain a node selected by the boolean array `nodes`."""
        if self._one_row_each:
            return int(np.count_nonzero(nodes & self.present))
        selected = nodes.tobytes()
        if selected != self._last_count[0]:
            self._last_count = selected, int(np.count_nonzero(np.bincount(self.of_row[nodes], minlength=1)[1:]))
        return self._last_count[1]

    def scale_domain_sums(self, per_row: np.ndarray, factor: float, offset: int) -> np.ndarray:
        """Return `factor * sum + offset` of each node's domain, or 0 for a node without a domain."""
        if self._one_row_each:
            scaled = per_row.astype(np.float64)
            scaled *= factor
            scaled += offset
            scaled[self._absent] = 0
            return scaled
        by_domain = np.bincount(self.of_row, weights=per_row, minlength=1) * factor + offset
        by_domain[0] = 0
        return by_domain.take(self.of_row)

    def domain_sum_per_node(self, per_row: np.ndarray) -> np.ndarray:
        """Sum per-node values over each topology domain, and return each node's domain total (0 without a domain)."""
        if self._one_row_each:
            return per_row * self.present
        return self.sum_by_domain(per_row)[self.of_row]


def any_node_has_topology_key(arrays: NodeArrays, topology_key: str) -> bool:
    """Return whether any node has the topology key as a label. This is much cheaper than computing its domains."""
    return arrays.labels.get(topology_key) is not None


def topology_domains(arrays: NodeArrays, topology_key: str) -> TopologyDomains:
    def compute_domains() -> TopologyDomains:
        column = arrays.labels.get(topology_key)
        absent = np.full(arrays.size, LABEL_ABSENT, dtype=np.int32)
        return TopologyDomains(absent if column is None else column.ids[: arrays.size])

    return arrays.memoize(topology_key, compute_domains)
