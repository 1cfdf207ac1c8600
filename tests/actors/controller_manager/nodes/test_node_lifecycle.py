import asyncio

import pytest

from kubus.actors.controller_manager.control_loop.actions import Batch, Delete, EmitEvent, Patch, RequeueAfter
from kubus.actors.controller_manager.nodes.node_ipam import PoolExhaustedError, SubnetPool
from kubus.actors.controller_manager.nodes.node_ipam import reconcile as allocate
from kubus.actors.controller_manager.nodes.node_lifecycle import health, taints
from kubus.actors.controller_manager.nodes.node_lifecycle.health import HeartbeatTracker
from kubus.actors.controller_manager.nodes.node_lifecycle.taints import EvictionDecision
from kubus.actors.controller_manager.nodes.node_lifecycle.zones import EVICTIONS_PER_S, ZoneHealthTracker, ZoneState
from kubus.actors.controller_manager.nodes.pod_gc import (
    MISSING_NODE_GRACE_S,
    OUT_OF_SERVICE_TAINT,
    delete_excess_terminated_pods,
)
from kubus.actors.controller_manager.nodes.pod_gc import reconcile as collect
from kubus.actors.controller_manager.nodes.taint_eviction import TaintEvictionController, toleration_s
from kubus.api.meta import condition_of, rfc3339
from kubus.api.objects.pods import NEVER
from kubus.api.objects.taints import tolerates
from tests.actors.controller_manager.objects import NOW, metadata, node, pod
from tests.actors.controller_manager.simulation import Simulation

GRACE_S = 40.0


def lease(renewed: str):
    return {"metadata": metadata("w1", namespace="kube-node-lease"), "spec": {"renewTime": renewed}}


def test_heartbeat_age_uses_local_clock():
    heartbeats = HeartbeatTracker()
    heartbeats.observe_lease("w1", lease("2199-01-01T00:00:00.000000Z"), 100.0)
    heartbeats.observe_lease("w1", lease("2199-01-01T00:00:00.000000Z"), 130.0)
    assert heartbeats.seconds_since_heartbeat("w1", 140.0) == 40.0
    heartbeats.observe_lease("w1", lease("1999-01-01T00:00:00.000000Z"), 150.0)
    assert heartbeats.seconds_since_heartbeat("w1", 151.0) == 1.0


def test_kubelet_status_is_heartbeat_but_controller_write_is_not():
    heartbeats, found = HeartbeatTracker(), node()
    heartbeats.observe_node_status("w1", found, 100.0)
    (update,) = health.check_heartbeat(found, 41.0, GRACE_S, NOW)
    heartbeats.observe_node_status("w1", update.obj, 150.0)
    assert heartbeats.seconds_since_heartbeat("w1", 150.0) == 50.0


def test_new_node_gets_full_grace_period():
    assert HeartbeatTracker().seconds_since_heartbeat("w1", 1000.0) == 0.0


def test_healthy_node_is_requeued_at_end_of_grace_period():
    assert health.check_heartbeat(node(), 15.0, GRACE_S, NOW) == [RequeueAfter(25.0)]


def test_missed_heartbeats_set_conditions_unknown():
    (update,) = health.check_heartbeat(node(), 41.0, GRACE_S, NOW)
    assert update.subresource == "status"
    ready = condition_of(update.obj, "Ready")
    assert ready is not None
    assert (ready["status"], ready["reason"], ready["message"]) == (
        "Unknown",
        "NodeStatusUnknown",
        "Kubelet stopped posting node status.",
    )
    assert ready["lastTransitionTime"] == rfc3339(NOW)
    pids = condition_of(update.obj, "PIDPressure")
    assert pids is not None
    assert pids["reason"] == "NodeStatusNeverUpdated"
    assert health.check_heartbeat(update.obj, 100.0, GRACE_S, NOW + 60) == []


def test_node_without_status_gets_longer_grace_period():
    found = node(ready=None)
    assert health.grace_period_s(found, GRACE_S) == health.STARTUP_GRACE_S


def test_pods_of_unresponsive_node_are_marked_once():
    pods = [pod("ready"), pod("unready", ready=False), pod("finished", phase="Succeeded")]
    (batch,) = health.mark_pods_not_ready(pods, NOW)
    assert isinstance(batch, Batch)
    (mark,) = batch.writes
    assert isinstance(mark, Patch)
    assert (mark.name, mark.subresource) == ("ready", "status")
    assert mark.patch["status"]["conditions"][0]["status"] == "False"
    assert health.mark_pods_not_ready(pods[1:], NOW) == []


def taints_after(found, eviction=EvictionDecision.NOW):
    actions = taints.reconcile(found, eviction, NOW)
    if not actions:
        return None
    (patch,) = actions
    return [(taint["key"].rpartition("/")[2], taint["effect"]) for taint in patch.patch["spec"]["taints"] or []]


def test_taints_follow_the_conditions():
    assert taints_after(node()) is None
    assert taints_after(node(ready="False")) == [("not-ready", "NoExecute"), ("not-ready", "NoSchedule")]
    assert taints_after(node(ready="Unknown")) == [("unreachable", "NoExecute"), ("unreachable", "NoSchedule")]
    assert taints_after(node(spec={"unschedulable": True})) == [("unschedulable", "NoSchedule")]
    pressed = node()
    pressed["status"]["conditions"][0]["status"] = "True"
    assert taints_after(pressed) == [("memory-pressure", "NoSchedule")]


def test_a_node_of_a_kubelet_stays_tainted_until_its_first_status():
    new = node(spec={"taints": [{"key": taints.NOT_READY, "effect": "NoSchedule"}]}) | {"status": {}}
    assert taints_after(new) == []  # as Kubernetes treats a Node without conditions
    new["metadata"]["annotations"] = {"volumes.kubernetes.io/controller-managed-attach-detach": "true"}
    assert taints_after(new) is None
    assert taints_after(new | {"spec": {}}) is None
    assert taints_after(new | {"status": node()["status"]}) == []


def test_recovery_removes_only_managed_taints():
    theirs = {"key": "dedicated", "value": "db", "effect": "NoExecute"}
    ours = {"key": taints.UNREACHABLE, "effect": "NoExecute", "timeAdded": rfc3339(NOW)}
    assert taints_after(node(spec={"taints": [ours, theirs]})) == [("dedicated", "NoExecute")]
    assert taints_after(node(spec={"taints": [theirs]})) is None
    assert taints_after(node(spec={"taints": [ours]})) == []


def test_eviction_is_rate_limited_and_can_be_suspended():
    assert taints_after(node(ready="Unknown"), EvictionDecision.NOT_YET) == [("unreachable", "NoSchedule")]
    held = [{"key": taints.UNREACHABLE, "effect": effect, "timeAdded": "x"} for effect in ("NoExecute", "NoSchedule")]
    tainted = node(ready="Unknown", spec={"taints": held})
    assert taints_after(tainted, EvictionDecision.NOT_YET) is None
    assert taints_after(tainted, EvictionDecision.SUSPENDED) == [("unreachable", "NoSchedule")]


def test_taint_time_is_kept_from_not_ready_to_unreachable():
    before = {"key": taints.NOT_READY, "effect": "NoExecute", "timeAdded": "2020-01-01T00:00:00Z"}
    (patch,) = taints.reconcile(node(ready="Unknown", spec={"taints": [before]}), EvictionDecision.NOT_YET, NOW)
    added = {taint["key"]: taint for taint in patch.patch["spec"]["taints"] if taint["effect"] == "NoExecute"}
    assert added == {taints.UNREACHABLE: {**before, "key": taints.UNREACHABLE}}


def zones_of(ready: int, not_ready: int, zone: str = "a", zones: ZoneHealthTracker | None = None) -> ZoneHealthTracker:
    zones = zones or ZoneHealthTracker()
    for number in range(ready + not_ready):
        zones.update_node(f"{zone}{number}", zone, number < ready)
    return zones


@pytest.mark.parametrize(
    ("ready", "not_ready", "state"),
    [(3, 0, "normal"), (1, 2, "normal"), (2, 3, "partial"), (6, 4, "normal"), (0, 3, "full"), (0, 1, "full")],
)
def test_zone_state_follows_ready_counts(ready, not_ready, state):
    assert zones_of(ready, not_ready).states() == {"a": ZoneState(state)}


def test_zone_rate_limits_evictions():
    zones = zones_of(8, 2)
    assert zones.take_eviction_slot("a8", 100.0) == 0.0
    assert zones.take_eviction_slot("a9", 101.0) == pytest.approx(1 / EVICTIONS_PER_S - 1)
    assert zones.take_eviction_slot("a9", 110.0) == 0.0


def test_no_eviction_in_small_partial_outage_or_total_outage():
    assert zones_of(2, 4).take_eviction_slot("a5", 0.0) is None
    assert zones_of(20, 40).take_eviction_slot("a59", 1000.0) == 0.0
    assert zones_of(0, 3).are_all_nodes_not_ready
    assert zones_of(0, 3).take_eviction_slot("a0", 0.0) is None
    beside = zones_of(3, 0, "b", zones_of(0, 3))
    assert not beside.are_all_nodes_not_ready
    assert beside.take_eviction_slot("a0", 0.0) == 0.0


def test_zone_counts_follow_moved_and_deleted_nodes():
    zones = zones_of(1, 1)
    zones.update_node("a1", "b", True)
    assert zones.states() == {"a": ZoneState.NORMAL, "b": ZoneState.NORMAL}
    zones.remove("a0")
    zones.remove("a0")
    assert zones.states() == {"b": ZoneState.NORMAL}


TAINT = {"key": "k", "value": "v", "effect": "NoExecute", "timeAdded": rfc3339(NOW - 10)}


@pytest.mark.parametrize(
    ("toleration", "expected"),
    [
        ({"operator": "Exists"}, True),
        ({"key": "k", "operator": "Exists"}, True),
        ({"key": "k", "value": "v"}, True),
        ({"key": "k", "operator": "Equal", "value": "other"}, False),
        ({"key": "other", "operator": "Exists"}, False),
        ({"key": "k", "operator": "Exists", "effect": "NoSchedule"}, False),
        ({}, False),
        ({"value": "v"}, True),
        ({"key": "k", "value": "v", "operator": "Gt"}, False),
    ],
)
def test_toleration_matches_taint(toleration, expected):
    assert tolerates(toleration, TAINT) is expected


def tolerant(*tolerations):
    return pod("a", spec={"containers": [], "tolerations": list(tolerations)})


def test_the_shortest_matching_toleration_counts():
    a_while = {"operator": "Exists", "tolerationSeconds": 30}
    other = {**TAINT, "key": "other"}
    assert toleration_s(pod("a"), [TAINT]) is None
    assert toleration_s(tolerant({"operator": "Exists"}), [TAINT]) == NEVER
    assert toleration_s(tolerant({"key": "k", "operator": "Exists"}, a_while), [TAINT, other]) == 30
    assert toleration_s(tolerant({**a_while, "key": "k"}), [TAINT, other]) is None
    assert toleration_s(tolerant({"operator": "Exists", "tolerationSeconds": -5}), [TAINT]) == 0


class TaintedNode:
    """A taint eviction controller with one Node, which has had TAINT for an hour, and one Pod."""

    def __init__(self) -> None:
        self.simulation = Simulation(1, [TaintEvictionController])
        self.simulation.world.put("nodes", {"metadata": {"name": "w1"}, "spec": {"taints": [TAINT]}})
        self.simulation.start()
        self.simulation.clock.advance(3600)

    def add_pod(self, *tolerations):
        spec = {"containers": [{"name": "c", "image": "c:1"}], "nodeName": "w1", "tolerations": list(tolerations)}
        self.simulation.world.put("pods", {"metadata": {"name": "a", "namespace": "default"}, "spec": spec})

    def set_taints(self, *taints):
        self.simulation.world.edit("nodes", "w1", {"spec": {"taints": list(taints)}})

    def actions_after(self, seconds):
        self.simulation.clock.advance(seconds)
        for informer in self.simulation.caches.found.values():
            informer.relist()
        return asyncio.run(self.simulation.controllers[0].compute_actions("default/a", None))


def test_a_toleration_counts_from_the_pods_arrival_and_ends_in_an_eviction():
    cluster = TaintedNode()
    cluster.add_pod({"operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 30})
    assert cluster.actions_after(0) == [RequeueAfter(30.0)]
    cluster.set_taints({**TAINT, "key": "other"})
    assert cluster.actions_after(20) == [RequeueAfter(10.0)]
    event, mark, delete = cluster.actions_after(10)
    assert isinstance(event, EmitEvent) and event.reason == "TaintManagerEviction"
    target = mark.patch["status"]["conditions"][-1]
    assert (target["type"], target["reason"]) == ("DisruptionTarget", "DeletionByTaintManager")
    assert isinstance(delete, Delete)


def test_a_taint_that_is_tolerated_without_limit_does_not_run_down_the_next_one():
    cluster = TaintedNode()
    cluster.add_pod(
        {"key": "k", "operator": "Exists"}, {"operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 30}
    )
    assert cluster.actions_after(0) == []
    cluster.set_taints(TAINT, {**TAINT, "key": "other"})
    assert cluster.actions_after(100) == [RequeueAfter(30.0)]
    cluster.set_taints(TAINT)
    (cancelled,) = cluster.actions_after(20)
    assert cancelled.message == "Cancelling deletion of Pod default/a"
    cluster.set_taints({**TAINT, "key": "other"})
    assert cluster.actions_after(0) == [RequeueAfter(30.0)]


def test_subnets_are_unique_and_reused_after_release():
    pool = SubnetPool("10.244.0.0/22", 24)
    given = [pool.allocate(name) for name in ("a", "b", "c", "d")]
    assert given == [f"10.244.{number}.0/24" for number in range(4)]
    assert pool.allocate("b") == "10.244.1.0/24"
    with pytest.raises(PoolExhaustedError):
        pool.allocate("e")
    assert pool.release("b")
    assert pool.allocate("e") == "10.244.1.0/24"
    assert not pool.release("nobody")


def test_existing_subnets_are_not_allocated_again():
    pool = SubnetPool("10.244.0.0/22", 24)
    assert pool.occupy("old", "10.244.0.0/23")
    assert not pool.occupy("foreign", "192.168.0.0/24")
    assert not pool.occupy("twin", "10.244.1.0/24")
    assert pool.allocate("new") == "10.244.2.0/24"
    pool.release("old")
    assert pool.allocate("next") == "10.244.3.0/24"
    assert pool.allocate("last") == "10.244.0.0/24"
    with pytest.raises(PoolExhaustedError):
        pool.allocate("twin's subnet is still taken")


def test_ipv6_pool_allocates_subnets():
    assert SubnetPool("fd00:10:244::/56", 64).allocate("a") == "fd00:10:244::/64"


def test_invalid_node_cidr_mask_is_rejected():
    with pytest.raises(ValueError, match="node_cidr_mask 12"):
        SubnetPool("10.244.0.0/16", 12)


def test_a_node_gets_its_subnet_with_a_guarded_patch():
    pool = SubnetPool("10.244.0.0/16", 24)
    found = node()
    (patch,) = allocate(found, pool)
    assert patch.patch["spec"] == {"podCIDR": "10.244.0.0/24", "podCIDRs": ["10.244.0.0/24"]}
    assert patch.patch["metadata"] == {"uid": found["metadata"]["uid"]}
    assert allocate(node(spec={"podCIDR": "10.244.0.0/24"}), pool) == []


def test_a_node_gets_a_subnet_of_each_network():
    pools = SubnetPool("10.244.0.0/16", 24), SubnetPool("fd00:10:244::/56", 64)
    assert allocate(node(spec={"podCIDR": "10.244.0.0/24"}), *pools) == []  # from before there was a second one
    (patch,) = allocate(node("other"), *pools)
    assert patch.patch["spec"] == {"podCIDR": "10.244.1.0/24", "podCIDRs": ["10.244.1.0/24", "fd00:10:244::/64"]}
    taken = {"podCIDR": "10.244.2.0/24", "podCIDRs": ["10.244.2.0/24", "fd00:10:244:1::/64"]}
    assert allocate(node("third", spec=taken), *pools) == []
    (patch,) = allocate(node("fourth"), *pools)
    assert patch.patch["spec"]["podCIDRs"] == ["10.244.3.0/24", "fd00:10:244:2::/64"]


def test_pods_of_deleted_node_are_removed_after_quarantine():
    assert collect(pod("a"), node("w1"), 0.0, NOW) == []
    assert collect(pod("a"), None, 10.0, NOW) == [RequeueAfter(MISSING_NODE_GRACE_S - 10.0)]
    confirm, fail, remove = collect(pod("a"), None, MISSING_NODE_GRACE_S, NOW)
    assert confirm.name == "w1"
    assert fail.patch["status"]["phase"] == "Failed"
    assert remove.grace_period_s == 0
    assert len(collect(pod("a", phase="Succeeded"), None, MISSING_NODE_GRACE_S, NOW)) == 2


def test_terminating_unscheduled_pods_are_removed():
    (remove,) = collect(pod("a", node=None, deleting=True), None, 0.0, NOW)
    assert remove.grace_period_s == 0
    assert collect(pod("a", node=None), None, 0.0, NOW) == []


def test_pods_of_out_of_service_node_are_removed():
    leaving, off = pod("a", deleting=True), node("w1", ready="Unknown")
    assert collect(leaving, off, 0.0, NOW) == [], "it may still run"
    off["spec"]["taints"] = [{"key": OUT_OF_SERVICE_TAINT, "value": "nodeshutdown", "effect": "NoExecute"}]
    fail, remove = collect(leaving, off, 0.0, NOW)
    assert (fail.patch["status"], remove.grace_period_s) == ({"phase": "Failed"}, 0)
    assert collect(pod("a"), off, 0.0, NOW) == [], "nobody has deleted it"
    alive = node("w1") | {"spec": off["spec"]}
    assert collect(leaving, alive, 0.0, NOW) == [], "its kubelet is there to end it"


def test_oldest_finished_pods_beyond_threshold_are_deleted():
    finished = [pod(f"p{number}", phase="Succeeded", age_s=number) for number in range(10)]
    (batch,) = delete_excess_terminated_pods(finished, 7)
    assert [write.name for write in batch.writes] == ["p9", "p8", "p7"]
    assert delete_excess_terminated_pods(finished, 10) == []
