"""Decides which failed Nodes of a pool to replace.

To a partitioned controller, healthy Nodes look failed. Nodes are therefore replaced only while more than half of all
Nodes are Ready, so neither half of a split cluster replaces the other. All timers restart when that majority returns. A
small pool replaces one Node at a time, and waits until the replacement is Ready or has timed out.
"""

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from kubus.api.config import PoolConfig
from kubus.api.meta import condition_of

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Node

NODES_PER_CONCURRENT_REPLACEMENT = 10  # one concurrent replacement per this many Nodes, and at least one
LOCAL_STARTUP_GRACE_S = 60.0  # minimum time for a new local Node to become Ready
HOOK_STARTUP_GRACE_S = 900.0  # the same for Nodes created by a hook, because clouds take minutes


class NotReadyTimers:
    """The time at which each Node stopped being Ready, measured with the controller's monotonic clock."""

    def __init__(self) -> None:
        self._since: dict[str, float] = {}
        self.majority_ready = True

    def update(self, ready: Mapping[str, bool], now: float) -> None:
        """Update the timers from the current readiness of all Nodes."""
        majority_ready = 2 * sum(ready.values()) > len(ready)
        if majority_ready and not self.majority_ready:
            self._since.clear()
        self.majority_ready = majority_ready
        self._since = {name: self._since.get(name, now) for name, is_ready in ready.items() if not is_ready}

    def not_ready_duration_s(self, node: str, now: float) -> float | None:
        """Return for how many seconds the Node has not been Ready, or None if it is Ready."""
        return now - self._since[node] if node in self._since else None


def not_ready_timeout_s(node: Node, pool: PoolConfig) -> float:
    """Return how long a Node may be not Ready before it is replaced. New Nodes get extra time to start."""
    ready = condition_of(node, "Ready")
    if ready is not None and ready.get("reason") != "NodeStatusNeverUpdated":
        return pool.replace_after_s
    return max(pool.replace_after_s, HOOK_STARTUP_GRACE_S if pool.hook else LOCAL_STARTUP_GRACE_S)


def select_nodes_to_replace(left_s: Mapping[str, float], size: int, majority_ready: bool) -> Sequence[str]:
    """Return the Nodes to replace now in a pool with `size` Nodes.

    `left_s` maps each Node that is not Ready to the seconds until its deadline, which are negative once it has passed.
    """
    overdue = sorted((name for name, seconds in left_s.items() if seconds <= 0), key=lambda name: left_s[name])
    starting = len(left_s) - len(overdue)
    return overdue[: max(0, max(1, size // NODES_PER_CONCURRENT_REPLACEMENT) - starting)] if majority_ready else ()
