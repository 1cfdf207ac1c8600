"""Creates and deletes Node objects to bring a node pool to its desired size."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import Action, Create, Delete, EmitEvent, RequeueAfter
from kubus.actors.controller_manager.nodes.node_lifecycle.taints import NOT_READY
from kubus.actors.controller_manager.nodes.node_pools.replacement import not_ready_timeout_s, select_nodes_to_replace
from kubus.actors.controller_manager.objects.timestamps import to_epoch_seconds
from kubus.api.config import PoolConfig
from kubus.api.meta import deep_copy
from kubus.api.objects.node_pools import MACHINE_FINALIZER, POOL_LABEL

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Node, Taint

NODES = "nodes"

BURST_NODES = 500  # maximum Node creations per pool and reconcile; the new Nodes trigger the next reconcile
MIN_REQUEUE_S = 0.1  # minimum requeue delay for a Node that is close to its deadline


@dataclass(frozen=True, slots=True)
class PoolNode:
    """A Node of a pool that is not being deleted."""

    node: Node
    not_ready_s: float | None  # seconds since the Node stopped being Ready; None if it is Ready
    pods: int
    holds_volumes: bool = False  # whether removing its machine would lose volume data

    @property
    def name(self) -> str:
        return self.node["metadata"]["name"]


def reconcile(
    name: str, pool: PoolConfig, members: Sequence[PoolNode], majority_ready: bool, more: int = 0, idle: str = ""
) -> list[Action]:
    """Return the actions that bring a pool to its desired size and replace its failed Nodes.

    `more` is the number of Nodes that pending Pods need, and `idle` names a Node that can be removed, if any.
    """
    min_size, max_size = pool.bounds
    wanted = min(max(len(members) + more, min_size), max_size)
    not_ready_s = {each.name: each.not_ready_s for each in members if each.not_ready_s is not None}
    left_s = {
        each.name: not_ready_timeout_s(each.node, pool) - not_ready_s[each.name]
        for each in members
        if each.name in not_ready_s
    }
    lost = select_nodes_to_replace(left_s, len(members), majority_ready)
    kept = [each for each in members if each.name not in lost]
    surplus = sorted(kept, key=_removal_sort_key)[: max(0, len(kept) - wanted)]
    idle_nodes = (
        [each for each in kept if each.name == idle] if not (more or lost or surplus) and len(kept) > min_size else []
    )
    return [
        *(
            _delete_node_action(each, "NodeIdle", f"its Pods have fit on other Nodes for {pool.idle_after_s:g} s")
            for each in idle_nodes
        ),
        *(
            _delete_node_action(each, "NodeLost", f"not Ready for {not_ready_s[each.name]:.0f} s")
            for each in members
            if each.name in lost
        ),
        *(_delete_node_action(each, "PoolTooLarge", f"pool {name} has more than {wanted} Nodes") for each in surplus),
        *(Create(NODES, new_node(name, pool)) for _ in range(min(wanted - len(kept), BURST_NODES))),
        *_requeue_at_deadline(left_s, lost),
    ]


def _removal_sort_key(member: PoolNode) -> tuple[bool, float, int, float, str]:
    """Return a key that sorts Nodes for removal. Nodes without volumes come first, then unready, empty and new ones."""
    return (
        member.holds_volumes,
        -(member.not_ready_s or 0.0),
        member.pods,
        -to_epoch_seconds(member.node["metadata"].get("creationTimestamp")),
        member.name,
    )


def _delete_node_action(member: PoolNode, reason: str, details: str) -> Delete:
    event = EmitEvent(member.node, "Normal", reason, f"Node {member.name} is removed: {details}")
    return Delete.of(NODES, member.node, done=event)


def _requeue_at_deadline(left_s: Mapping[str, float], lost: Collection[str]) -> list[Action]:
    waits = [seconds for name, seconds in left_s.items() if name not in lost and seconds > 0]
    return [RequeueAfter(max(MIN_REQUEUE_S, min(waits)))] if waits else []


def new_node(name: str, pool: PoolConfig) -> Node:
    """Return a new Node object for the pool, tainted so that it gets no Pods until it is Ready."""
    taints: list[Taint] = deep_copy(pool.node.taints or [])
    return {
        "kind": "Node",
        "apiVersion": "v1",
        "metadata": {
            "generateName": f"{name}-",
            "labels": {**pool.node.labels, POOL_LABEL: name},
            "finalizers": [MACHINE_FINALIZER],
        },
        "spec": {"taints": [*taints, {"key": NOT_READY, "effect": "NoSchedule"}]},
    }
