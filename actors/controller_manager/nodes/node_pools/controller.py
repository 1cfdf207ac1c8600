"""The node pool controller, which adds, replaces and removes the Nodes of each pool, and their machines.

One queue key covers the sizes of all pools. Each Node has its own key, so a slow machine does not delay the others.
"""

from collections.abc import Collection, Iterable
from typing import TYPE_CHECKING, Any

from kubus.actors.controller_manager.control_loop.actions import (
    Action,
    EmitEvent,
    Failure,
    RequeueAfter,
    merge_requeues,
)
from kubus.actors.controller_manager.control_loop.controller import Controller
from kubus.actors.controller_manager.control_loop.relations import BY_NODE, index_by_node
from kubus.actors.controller_manager.nodes.node_lifecycle.health import ready_status
from kubus.actors.controller_manager.nodes.node_pools import machine_lifecycle, sizes
from kubus.actors.controller_manager.nodes.node_pools.demand import PoolDemand, needs_new_node
from kubus.actors.controller_manager.nodes.node_pools.machine_lifecycle import MachineLifecycleStep
from kubus.actors.controller_manager.nodes.node_pools.machines import MachineError, is_provisioned_by_user_script
from kubus.actors.controller_manager.nodes.node_pools.replacement import NotReadyTimers
from kubus.actors.controller_manager.nodes.node_pools.sizes import NODES, PoolNode
from kubus.api.config import PoolConfig
from kubus.api.errors import ApiError
from kubus.api.meta import has_true_condition, is_terminating
from kubus.api.objects.drain import eviction_of
from kubus.api.objects.node_pools import SUPERVISOR, machine_creator, pool_of
from kubus.api.objects.node_volumes import DISCARD_VOLUMES, describe, node_selector_of, volumes_only_on
from kubus.api.objects.static_volumes import pinned_nodes
from kubus.api.objects.volume_matching import claim_key
from kubus.runtime.cluster_time import Pace
from kubus.runtime.informer import Informer
from kubus.runtime.objects import ResourceName

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Node, PersistentVolume, Pod
    from kubus.api_types.policy_v1 import PodDisruptionBudget


def claims_with_local_data(volumes: Collection[PersistentVolume]) -> frozenset[str]:
    """Return the keys of the PVCs whose data is stored on an existing machine. A new Node cannot mount them."""
    return frozenset(filter(None, (claim_key(volume) for volume in volumes if node_selector_of(volume) is not None)))


def reason_to_keep_machine(node: Node, nodes: Collection[Node], volumes: Collection[PersistentVolume]) -> str:
    """Return a message if the Node's machine holds the only copy of a PersistentVolume, otherwise "".

    A pool's hook command destroys a machine together with its disks. Such a Node is therefore never removed as idle and
    is the last choice when a pool shrinks. It keeps its machine until the volumes are deleted or an annotation accepts
    their loss.
    """
    metadata = node["metadata"]
    if (metadata.get("annotations") or {}).get(DISCARD_VOLUMES) == "true":
        return ""
    names = volumes_only_on(node, [other for other in nodes if not is_terminating(other)], volumes)
    if not names:
        return ""
    return (
        f"The machine is not removed, because it holds the data of {describe(names)}. Delete these volumes, or accept "
        f"their loss: kubectl annotate node {metadata['name']} {DISCARD_VOLUMES}=true"
    )


POOL_SIZES_KEY = "sizes of pools"  # queue key; Node names never contain a space
PENDING_PODS_INDEX = "waiting for a node"  # index of the Pods that need a new Node
IDLE_SCAN_INTERVAL_S = 10.0  # interval between checks for idle Nodes, as in the cluster autoscaler
DRAIN_POLL_S = 0.5  # poll interval while a Node is drained
RETRY_S = 10.0  # retry delay after a machine could not be created or removed
TOO_MANY_REQUESTS = 429  # status of an eviction that a PodDisruptionBudget blocks


class NodePoolController(Controller):
    name = "node-pools"

    def register_watches(self) -> None:
        self._pools = self.context.config.pools
        self._not_ready_timers = NotReadyTimers()
        self._idle_since: dict[str, float] = {}
        self._confirmed: set[str] = set()  # Nodes whose machine this leader has requested
        self._volumes = self.cache(ResourceName["PersistentVolume"]("persistentvolumes"))
        self.nodes = self.watch(ResourceName["Node"](NODES), self._keys_affected_by_node)
        self.pods = (
            self.watch(ResourceName["Pod"]("pods"), self._keys_affected_by_pod)
            if self._has_autoscaled_pool
            else self.cache(ResourceName["Pod"]("pods"))
        )
        self._budgets: Informer[PodDisruptionBudget] = self.cache("poddisruptionbudgets.policy")
        index_by_node(self.caches, self.pods)
        self.caches.index(
            self.pods, PENDING_PODS_INDEX, lambda pod: (PENDING_PODS_INDEX,) if needs_new_node(pod) else ()
        )

    @property
    def _has_autoscaled_pool(self) -> bool:
        return any(pool.count is None for pool in self._pools.values())

    async def on_caches_synced(self) -> None:
        if self._pools:
            self.queue.add(POOL_SIZES_KEY)

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        if key == POOL_SIZES_KEY:
            return await self._resize_all_pools()
        node = self.nodes.get(key)
        if node is None or pool_of(node) is None:
            return []
        pods = self.pods.by_index(BY_NODE, key)
        try:
            return await self._run_machine_step(self._next_machine_step(node, pods), node, pods)
        except MachineError as error:
            return [EmitEvent(node, "Warning", "MachineFailed", str(error)), RequeueAfter(RETRY_S)]

    def _next_machine_step(self, node: Node, pods: list[Pod]) -> MachineLifecycleStep:
        """Return the next step in creating or removing a pool Node's machine.

        A new leader requests each local machine again, because a cluster that was restored from a backup lacks them.
        """
        step = machine_lifecycle.next_machine_step(node, pods)
        pool = self._pools.get(pool_of(node) or "")
        is_unconfirmed = machine_creator(node) == SUPERVISOR and node["metadata"]["name"] not in self._confirmed
        if step is MachineLifecycleStep.NOTHING and is_unconfirmed and pool is not None and not pool.hook:
            return MachineLifecycleStep.CREATE
        return step

    def _reason_to_keep_machine(self, node: Node) -> str:
        """Return why removing a Node's machine would lose volumes, or "". Only hook commands destroy disks."""
        if not is_provisioned_by_user_script(machine_creator(node), self._pools.get(pool_of(node) or "")):
            return ""
        return reason_to_keep_machine(node, self.nodes.list(), self._volumes.list())

    async def _resize_all_pools(self) -> list[Action]:
        now = self.clock.monotonic()
        nodes = [node for node in self.nodes.list() if not is_terminating(node)]
        self._not_ready_timers.update(
            {node["metadata"]["name"]: has_true_condition(node, "Ready") for node in nodes}, now
        )
        pinned = {name for volume in self._volumes.list() for name in pinned_nodes(volume)}
        members: dict[str, list[PoolNode]] = {name: [] for name in self._pools}
        for node in nodes:
            if (pool := pool_of(node)) in members:
                members[pool].append(self._build_pool_node(node, now, pinned))
        placed = claims_with_local_data(self._volumes.list())
        scanned_nodes = self.nodes.keys() if self._has_autoscaled_pool else ()
        pods_by_node = {name: self.pods.by_index(BY_NODE, name) for name in scanned_nodes}
        demand = PoolDemand(
            self.pods.by_index(PENDING_PODS_INDEX, PENDING_PODS_INDEX),
            lambda node: pods_by_node.get(node, ()),
            placed,
        )
        found = [
            action
            for name, pool in self._pools.items()
            for action in await self._resize_pool(name, pool, members[name], demand)
        ]
        if self._has_autoscaled_pool:
            has_idle_node = any(self.nodes.get(name) is not None for name in self._idle_since)
            found.append(RequeueAfter(IDLE_SCAN_INTERVAL_S, Pace.DEADLINE if has_idle_node else Pace.POLL))
        return merge_requeues(found)

    async def _resize_pool(
        self, name: str, pool: PoolConfig, members: list[PoolNode], demand: PoolDemand
    ) -> list[Action]:
        majority_ready = self._not_ready_timers.majority_ready
        if pool.count is not None:
            return sizes.reconcile(name, pool, members, majority_ready)
        nodes = [member.node for member in members]
        kept = {member.name for member in members if member.holds_volumes}
        more = await self.decide(POOL_SIZES_KEY, demand.nodes_to_add, name, pool, nodes)
        idle = await self._select_idle_node(pool, nodes, demand, {member.name for member in members} if more else kept)
        return sizes.reconcile(name, pool, members, majority_ready, more, idle)

    async def _select_idle_node(self, pool: PoolConfig, nodes: list[Node], demand: PoolDemand, kept: set[str]) -> str:
        """Return the name of one idle Node to remove from a pool, or "". Nodes in `kept` never count as idle."""
        now, all_nodes = self.clock.monotonic(), {node["metadata"]["name"]: node for node in self.nodes.list()}
        idle: set[str] = set()
        if len(nodes) > pool.min:
            budgets = list(self._budgets.list())
            idle = await self.decide(POOL_SIZES_KEY, demand.idle_node_names, nodes, all_nodes, budgets) - kept
        for node in nodes:
            name = node["metadata"]["name"]
            if name in idle:
                self._idle_since.setdefault(name, now)
            else:
                self._idle_since.pop(name, None)
        expired = [name for name in idle if now - self._idle_since[name] >= pool.idle_after_s]
        leaving = [node for node in all_nodes.values() if pool_of(node) and is_terminating(node)]
        if not all(map(self._reason_to_keep_machine, leaving)) or not expired:
            return ""
        return min(expired, key=lambda name: (len(self.pods.by_index(BY_NODE, name)), self._idle_since[name], name))

    def _build_pool_node(self, node: Node, now: float, pinned: Collection[str]) -> PoolNode:
        name = node["metadata"]["name"]
        pods = len(self.pods.by_index(BY_NODE, name))
        # A node's own files outlive it, but the pool never gives its name to another node.
        holds_volumes = name in pinned or bool(self._reason_to_keep_machine(node))
        return PoolNode(node, self._not_ready_timers.not_ready_duration_s(name, now), pods, holds_volumes)

    async def _run_machine_step(self, step: MachineLifecycleStep, node: Node, pods: list[Pod]) -> list[Action]:
        """Run one step in creating or removing a machine. Raises MachineError, NotLeader, BusError or ApiError."""
        name, pool_name = node["metadata"]["name"], pool_of(node) or ""
        pool, machines = self._pools.get(pool_name), self.context.machines
        self.context.fence()
        if is_terminating(node) and (reason := self._reason_to_keep_machine(node)):
            return [EmitEvent(node, "Warning", "VolumesOnMachine", reason), RequeueAfter(RETRY_S)]
        match step:
            case MachineLifecycleStep.CREATE if pool is not None:
                creator = await machines.create(name, pool_name, pool)
                self._confirmed.add(name)
                return [] if machine_creator(node) else machine_lifecycle.record_machine_creator(node, creator)
            case MachineLifecycleStep.CORDON:
                return machine_lifecycle.cordon_node(node)
            case MachineLifecycleStep.DRAIN:
                for pod in machine_lifecycle.pods_to_drain(pods):
                    await self._evict_pod(pod)
                return [RequeueAfter(DRAIN_POLL_S)]
            case MachineLifecycleStep.REMOVE:
                await machines.remove(name, machine_creator(node), pool)
                return machine_lifecycle.finalize_node(node, self.pods.by_index(BY_NODE, name))
        return []

    async def _evict_pod(self, pod: Pod) -> None:
        """Evict a Pod, unless a PodDisruptionBudget currently blocks it."""
        metadata = pod["metadata"]
        if is_terminating(pod):
            return
        try:
            await self.context.api.create(
                "pods", eviction_of(pod), metadata["namespace"], subresource="eviction", name=metadata["name"]
            )
        except ApiError as error:
            if error.code != TOO_MANY_REQUESTS and error.reason not in ("NotFound", "Conflict"):
                raise

    def _keys_affected_by_pod(self, key: str, old: Pod | None, new: Pod | None) -> Iterable[str]:
        """Return the queue key that rechecks the sizes of all node pools if a Pod has started to need a new Node."""
        is_new = new is not None and needs_new_node(new) and not (old is not None and needs_new_node(old))
        return (POOL_SIZES_KEY,) if is_new else ()

    def _keys_affected_by_node(self, key: str, old: Node | None, new: Node | None) -> Iterable[str]:
        if new is None:
            self._confirmed.discard(key)
            self._idle_since.pop(key, None)
        if _relevant_fields(old) == _relevant_fields(new):
            return ()
        return [*([POOL_SIZES_KEY] if self._pools else []), *([key] if new is not None and pool_of(new) else [])]


def _relevant_fields(node: Node | None) -> Any:
    """Return the Node fields that affect node pools. Heartbeats change none of them."""
    if node is None:
        return None
    discards_volumes = (node["metadata"].get("annotations") or {}).get(DISCARD_VOLUMES)
    state = is_terminating(node), ready_status(node), node["spec"].get("unschedulable")
    return pool_of(node), machine_creator(node), state, discards_volumes
