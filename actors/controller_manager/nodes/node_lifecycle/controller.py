"""The node lifecycle controller, which detects missed Node heartbeats and updates conditions and taints.

Lease renewals do not trigger a reconcile. They are only recorded, and a timer fires when a grace period could have
expired. All ready Nodes with a Lease share one timer. Before it marks a Node, the controller reads the Node's Lease,
because its informer may lag.
"""

from collections.abc import Iterable
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import Action, Failure, RequeueAfter, merge_requeues
from kubus.actors.controller_manager.control_loop.controller import Controller
from kubus.actors.controller_manager.control_loop.relations import BY_NODE, index_by_node, namespace_of
from kubus.actors.controller_manager.nodes.node_lifecycle import health, labels, taints
from kubus.actors.controller_manager.nodes.node_lifecycle.health import HeartbeatTracker, ObservationClock
from kubus.actors.controller_manager.nodes.node_lifecycle.taints import EvictionDecision
from kubus.actors.controller_manager.nodes.node_lifecycle.zones import ZoneHealthTracker, ZoneState
from kubus.api.client.election import rest_period_s
from kubus.api.errors import none_if_not_found
from kubus.api.meta import condition_of, has_true_condition
from kubus.runtime import cluster_time
from kubus.runtime.clock import with_real_durations
from kubus.runtime.informer import Informer
from kubus.runtime.objects import ResourceName

if TYPE_CHECKING:
    from kubus.api_types.coordination_v1 import Lease
    from kubus.api_types.core_v1 import Node, Pod

LEASES = "leases.coordination.k8s.io"
NODE_LEASE_NAMESPACE = "kube-node-lease"
LEADER_LEASE_KEY = "kube-system/kube-controller-manager"

# Recheck delay after marking Pods as not ready, because some writes may have conflicted.
POD_READINESS_RECHECK_S = 1.0
# Shortest delay before a Node is checked again. The remaining grace period does not shrink while the clock is stopped.
MIN_RECHECK_S = 0.1
READY_NODES_KEY = "/ready"  # the key of the shared timer, which is not a valid Node name


class NodeLifecycleController(Controller):
    name = "node-lifecycle"

    def register_watches(self) -> None:
        self._heartbeats = HeartbeatTracker()
        self._real_clock = with_real_durations(self.clock)
        config = self.context.config
        overdue_s = rest_period_s(config, "controller-manager") + config.controllers.retry_period_s
        self._observation = ObservationClock(overdue_s)
        self._zones = ZoneHealthTracker()
        self._zone_states: dict[str, ZoneState] = {}
        self._all_lost = False
        self._ready_nodes: dict[str, None] = {}  # those that rely on the shared timer
        self._marked: dict[str, str] = {}  # Node -> the NotReady transition for which its Pods were marked
        self.nodes = self.watch(ResourceName["Node"](health.NODES), self._on_node_changed)
        self.cache(ResourceName["Lease"](LEASES)).on_change(self._on_lease_changed)
        self.pods: Informer[Pod] = self.cache("pods")
        index_by_node(self.caches, self.pods)

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        if key == READY_NODES_KEY:
            return self._queue_overdue_nodes()
        self._ready_nodes.pop(key, None)
        node = self.nodes.get(key)
        if node is not None and _has_writes(self._check_heartbeat(key, node)):
            await self._read_live_lease(key)
            node = self.nodes.get(key)
        if node is None:
            return []
        monotonic, now = self.clock.monotonic(), self.clock.wall()
        actions = self._check_heartbeat(key, node)
        if _has_writes(actions):
            return actions  # the status update triggers another reconcile, which sets the taints
        if self._heartbeats.has_lease(key) and has_true_condition(node, "Ready"):
            (recheck,) = actions
            assert isinstance(recheck, RequeueAfter), "a ready Node is either marked or checked again"
            self.queue.add_after(READY_NODES_KEY, recheck.delay_s, recheck.pace)
            self._ready_nodes[key], actions = None, []
        eviction, wait_s = self._eviction_decision(node, monotonic)
        tainting = taints.reconcile(node, eviction, now)
        actions += [RequeueAfter(wait_s)] if wait_s is not None else []
        marking = self._mark_pods_not_ready(key, node, now)
        actions += [RequeueAfter(POD_READINESS_RECHECK_S)] if marking else []
        return merge_requeues([*marking, *(tainting or labels.reconcile(node)), *actions])

    def _queue_overdue_nodes(self) -> list[Action]:
        """Queue the ready Nodes whose grace period has expired, and return when the next one can expire."""
        grace_s, now = self.context.config.controllers.node_monitor_grace_period_s, self._observed_time()
        longest_s = 0.0
        for name in list(self._ready_nodes):
            elapsed_s = self._heartbeats.seconds_since_heartbeat(name, now) + self._heartbeats.seconds_advanced(name)
            if elapsed_s >= grace_s:
                del self._ready_nodes[name]
                self.queue.add(name)
            elif elapsed_s > longest_s:
                longest_s = elapsed_s
        delay_s = max(grace_s - longest_s, MIN_RECHECK_S)
        return [RequeueAfter(delay_s, cluster_time.Pace.WATCHDOG)] if self._ready_nodes else []

    def _observed_time(self) -> float:
        return self._observation.now(self._real_clock.monotonic())

    def _check_heartbeat(self, key: str, node: Node) -> list[Action]:
        grace_s = health.grace_period_s(node, self.context.config.controllers.node_monitor_grace_period_s)
        elapsed_s = self._heartbeats.seconds_since_heartbeat(key, self._observed_time())
        elapsed_s += self._heartbeats.seconds_advanced(key)
        if elapsed_s < grace_s:
            elapsed_s = min(elapsed_s, grace_s - MIN_RECHECK_S)
            if self._heartbeats.has_lease(key):
                return [RequeueAfter(grace_s - elapsed_s, cluster_time.Pace.WATCHDOG)]
        return health.check_heartbeat(node, elapsed_s, grace_s, self.clock.wall())

    async def _read_live_lease(self, key: str) -> None:
        """Record any renewal of a Node's Lease that the informer has not delivered yet. Raises ApiError or BusError."""
        lease = await none_if_not_found(self.context.api.get(ResourceName["Lease"](LEASES), key, NODE_LEASE_NAMESPACE))
        if lease is not None and self.nodes.get(key) is not None:
            self._heartbeats.observe_live_lease(key, lease, self._observed_time())

    def _eviction_decision(self, node: Node, monotonic: float) -> tuple[EvictionDecision, float | None]:
        if self._zones.are_all_nodes_not_ready:
            return EvictionDecision.SUSPENDED, None
        if not taints.needs_no_execute_taint(node):
            return EvictionDecision.NOT_YET, None
        wait_s = self._zones.take_eviction_slot(node["metadata"]["name"], monotonic)
        return (EvictionDecision.NOW, None) if wait_s == 0.0 else (EvictionDecision.NOT_YET, wait_s)

    def _mark_pods_not_ready(self, key: str, node: Node, now: float) -> list[Action]:
        """Mark a Node's Pods as not ready, once per transition of the Node to not ready."""
        if health.ready_status(node) in (None, "True"):
            self._marked.pop(key, None)
            return []
        transition = str((condition_of(node, "Ready") or {}).get("lastTransitionTime"))
        if self._marked.get(key) == transition:
            return []
        marks = health.mark_pods_not_ready(self.pods.by_index(BY_NODE, key), now)
        if not marks:
            self._marked[key] = transition
            is_silent = (condition_of(node, "Ready") or {}).get("reason") == "NodeStatusUnknown"
            return [health.not_ready_event(node)] if is_silent else []  # a kubelet that reports records its own Event
        return marks

    def _on_lease_changed(self, key: str, old: Lease | None, new: Lease | None) -> None:
        now = self._observation.record_lease_change(
            self._real_clock.monotonic(), is_leader_lease=key == LEADER_LEASE_KEY
        )
        if new is not None and namespace_of(new) == NODE_LEASE_NAMESPACE:
            self._heartbeats.observe_lease(new["metadata"]["name"], new, now)

    def _on_node_changed(self, key: str, old: Node | None, new: Node | None) -> Iterable[str]:
        if new is None:
            self._heartbeats.forget(key)
            self._ready_nodes.pop(key, None)
            self._zones.remove(key)
            self._marked.pop(key, None)
            if old is not None:
                self._record_node_event(old, "RemovingNode", f"Removing Node {key} from Controller")
        else:
            self._heartbeats.observe_node_status(key, new, self._observed_time())
            is_ready, is_counted = has_true_condition(new, "Ready"), labels.counts_for_zone_health(new)
            self._zones.update_node(key, labels.zone_of(new), is_ready, is_counted=is_counted)
            if old is None and self.nodes.has_synced:
                self._record_node_event(new, "RegisteredNode", f"Registered Node {key} in Controller")
        return {key} | self._nodes_of_changed_zones()

    def _record_node_event(self, node: Node, reason: str, what: str) -> None:
        self.recorder.event(node, "Normal", reason, f"Node {node['metadata']['name']} event: {what}")

    def _nodes_of_changed_zones(self) -> set[str]:
        """Return all Node names if a zone became healthy or unhealthy, because that can start or stop evictions."""
        states, all_lost = self._zones.states(), self._zones.are_all_nodes_not_ready
        if states == self._zone_states and all_lost == self._all_lost:
            return set()
        if self._all_lost and not all_lost:
            self._heartbeats.reset_all(self._observed_time())  # a total outage has ended, so restart all grace periods
        self._zone_states, self._all_lost = states, all_lost
        return set(self.nodes.keys())


def _has_writes(actions: list[Action]) -> bool:
    return any(not isinstance(action, RequeueAfter) for action in actions)
