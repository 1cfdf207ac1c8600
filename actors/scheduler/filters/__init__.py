"""The filter plugins, which find the feasible nodes for a Pod with vector operations over all nodes.

Each filter is a module that defines:

    NAME                     the plugin's name in Kubernetes
    EVENTS                   the cluster events that can make a rejected Pod schedulable
    feasible_mask()          returns a boolean for each of the given node rows
    count_failure_reasons()  returns the number of rejected nodes for each Kubernetes failure message

`NODE_FILTERS` depend only on Node objects. `USAGE_FILTERS` depend on what a node's Pods use, and also define
`is_row_feasible` for fast single-node updates. `POD_FILTERS` depend on where other Pods run, and also define
`applies_to_pod`. Cached results are recomputed for each group only when its inputs change. The order matches
kube-scheduler, because a node is reported under the first filter that rejects it.
"""

from typing import Protocol

import numpy as np

from kubus.actors.scheduler.cache.arrays import NodeArrays, Rows
from kubus.actors.scheduler.filters import (
    claim_conflicts,
    inter_pod_affinity,
    node_affinity,
    node_declared_features,
    node_ports,
    node_resources_fit,
    node_unschedulable,
    node_volume_limits,
    pod_topology_spread,
    taint_toleration,
)
from kubus.actors.scheduler.pod_info.requirements import PodRequirements


class Filter(Protocol):
    NAME: str
    EVENTS: frozenset[str]

    def feasible_mask(self, arrays: NodeArrays, requirements: PodRequirements, rows: Rows) -> np.ndarray: ...
    def count_failure_reasons(
        self, arrays: NodeArrays, requirements: PodRequirements, rows: np.ndarray
    ) -> dict[str, int]: ...


class UsageFilter(Filter, Protocol):
    def is_row_feasible(self, arrays: NodeArrays, requirements: PodRequirements, row: int) -> bool: ...


class PodFilter(Filter, Protocol):
    def applies_to_pod(self, arrays: NodeArrays, requirements: PodRequirements) -> bool: ...


_FIRST_FILTERS: tuple[Filter, ...] = (node_unschedulable, taint_toleration, node_affinity)
NODE_FILTERS: tuple[Filter, ...] = (*_FIRST_FILTERS, claim_conflicts, node_declared_features)
USAGE_FILTERS: tuple[UsageFilter, ...] = (node_ports, node_resources_fit, node_volume_limits)
POD_FILTERS: tuple[PodFilter, ...] = (pod_topology_spread, inter_pod_affinity)
ALL_FILTERS: tuple[Filter, ...] = (
    *_FIRST_FILTERS,
    *USAGE_FILTERS,
    claim_conflicts,
    *POD_FILTERS,
    node_declared_features,
)
