"""Rate-limits NoExecute taints per zone. Evictions slow down in a large outage and stop in a total one.

If most Nodes of a zone fail together, the network is the likely cause, and moving all their Pods would do more harm. If
all zones fail, the control plane is probably partitioned. The thresholds are the Kubernetes defaults.
"""

import enum
from dataclasses import dataclass

EVICTIONS_PER_S = 0.1  # Nodes per second in a healthy zone, or in a fully failed zone while others are healthy
LARGE_ZONE_NODES = 50  # in a partial outage, larger zones evict slowly and smaller zones stop
EVICTIONS_PER_S_IN_OUTAGE = 0.01
UNHEALTHY_FRACTION = 0.55  # a partial outage needs at least this fraction of Nodes not ready
UNHEALTHY_NODE_THRESHOLD = 2  # and more than this number of them


class ZoneState(enum.Enum):
    NORMAL = "normal"
    PARTIAL = "partial"
    FULL = "full"


@dataclass(slots=True)
class _ZoneNodeCounts:
    ready: int = 0
    not_ready: int = 0
    next_eviction: float = 0.0

    @property
    def state(self) -> ZoneState:
        total = self.ready + self.not_ready
        if self.not_ready and not self.ready:
            return ZoneState.FULL
        if self.not_ready > UNHEALTHY_NODE_THRESHOLD and self.not_ready >= UNHEALTHY_FRACTION * total:
            return ZoneState.PARTIAL
        return ZoneState.NORMAL

    @property
    def evictions_per_s(self) -> float:
        if self.state is not ZoneState.PARTIAL:
            return EVICTIONS_PER_S
        large = self.ready + self.not_ready > LARGE_ZONE_NODES
        return EVICTIONS_PER_S_IN_OUTAGE if large else 0.0


class ZoneHealthTracker:
    """The numbers of ready and not-ready Nodes per zone, updated incrementally."""

    def __init__(self) -> None:
        self._nodes: dict[str, tuple[str, bool, bool]] = {}
        self._zones: dict[str, _ZoneNodeCounts] = {}

    def update_node(self, node: str, zone: str, ready: bool, *, is_counted: bool = True) -> None:
        """Record a Node. One that is not counted has no influence on its zone's state, but shares its rate limit."""
        self.remove(node)
        self._nodes[node] = (zone, ready, is_counted)
        counted = self._zones.setdefault(zone, _ZoneNodeCounts())
        counted.ready += is_counted and ready
        counted.not_ready += is_counted and not ready

    def remove(self, node: str) -> None:
        before = self._nodes.pop(node, None)
        if before is None:
            return
        zone, ready, is_counted = before
        counted = self._zones[zone]
        counted.ready -= is_counted and ready
        counted.not_ready -= is_counted and not ready

    def states(self) -> dict[str, ZoneState]:
        return {name: zone.state for name, zone in self._zones.items() if zone.ready + zone.not_ready}

    @property
    def are_all_nodes_not_ready(self) -> bool:
        """Return whether the cluster has at least one Node and no Node is ready."""
        states = self.states()
        return bool(states) and all(state is ZoneState.FULL for state in states.values())

    def take_eviction_slot(self, node: str, now: float) -> float | None:
        """Apply the zone's eviction rate limit to a Node.

        Return 0 if the Node may be tainted now, the seconds to wait if not, or None if evictions in its zone are
        stopped.
        """
        if node not in self._nodes:
            return None
        zone = self._zones[self._nodes[node][0]]
        rate = zone.evictions_per_s
        if rate == 0.0 or self.are_all_nodes_not_ready:
            return None
        if now < zone.next_eviction:
            return zone.next_eviction - now
        zone.next_eviction = now + 1.0 / rate
        return 0.0
