"""Tests for node pools: sizing, replacement of failed Nodes, autoscaling and machine lifecycle."""

import pytest

from kubus.actors.controller_manager.control_loop.actions import Batch, Create, Delete, Patch, RequeueAfter
from kubus.actors.controller_manager.nodes.node_pools import machine_lifecycle
from kubus.actors.controller_manager.nodes.node_pools.controller import (
    NodePoolController,
    claims_with_local_data,
    reason_to_keep_machine,
)
from kubus.actors.controller_manager.nodes.node_pools.demand import PoolDemand, needs_new_node
from kubus.actors.controller_manager.nodes.node_pools.machine_lifecycle import MachineLifecycleStep, next_machine_step
from kubus.actors.controller_manager.nodes.node_pools.machines import is_provisioned_by_user_script
from kubus.actors.controller_manager.nodes.node_pools.replacement import LOCAL_STARTUP_GRACE_S, NotReadyTimers
from kubus.actors.controller_manager.nodes.node_pools.sizes import PoolNode, reconcile
from kubus.api.config import ClusterConfig, NodeConfig, PoolConfig
from kubus.api.objects.node_pools import MACHINE_FINALIZER, POOL_LABEL
from tests.actors.controller_manager.objects import node, plain, pod
from tests.actors.controller_manager.simulation import Simulation
from tests.support.seeds import tiered

NODE = NodeConfig(roles=["kubelet"], runtime="simulated")


def pool(count=None, **more):
    return PoolConfig(NODE, count=count, replace_after_s=30.0, **more)


def member(name, not_ready_s=None, pods=0, is_new=False):
    found = node(name)
    if is_new:
        found["status"] = {}
    return PoolNode(found, not_ready_s, pods)


def done(actions):
    """Return the deleted Pods and the number of created Pods."""
    gone = [action.name for action in actions if isinstance(action, Delete)]
    return gone, sum(isinstance(action, Create) for action in actions)


def test_undersized_pool_creates_missing_nodes():
    made = reconcile("web", pool(2), [], majority_ready=False)
    assert done(made) == ([], 2)
    new = made[0].obj
    assert new["metadata"]["generateName"] == "web-"
    assert new["metadata"]["labels"] == {POOL_LABEL: "web"}
    assert new["metadata"]["finalizers"] == [MACHINE_FINALIZER]
    assert new["spec"]["taints"] == [{"key": "node.kubernetes.io/not-ready", "effect": "NoSchedule"}]
    assert reconcile("web", pool(2), [member("a"), member("b")], majority_ready=True) == []


def test_oversized_pool_deletes_least_useful_nodes():
    members = [member("full", pods=9), member("silent", not_ready_s=3.0, pods=9), member("empty")]
    assert done(reconcile("web", pool(1), members, majority_ready=True)) == (["silent", "empty"], 0)
    assert done(reconcile("web", pool(min=1, max=3), members, majority_ready=True)) == ([], 0)


def test_failed_node_is_replaced_after_timeout():
    members = [member("a"), member("b"), member("c", not_ready_s=20.0)]
    assert reconcile("web", pool(3), members, majority_ready=True) == [RequeueAfter(10.0)]
    members[2] = member("c", not_ready_s=30.0)
    assert done(reconcile("web", pool(3), members, majority_ready=True)) == (["c"], 1)


def test_new_node_gets_startup_grace_period():
    members = [member("a"), member("b"), member("c", not_ready_s=31.0, is_new=True)]
    assert reconcile("web", pool(3), members, majority_ready=True) == [RequeueAfter(LOCAL_STARTUP_GRACE_S - 31.0)]


def test_nodes_are_replaced_one_at_a_time():
    lost = [member("a"), member("b"), member("c"), member("d", not_ready_s=40.0), member("e", not_ready_s=50.0)]
    assert done(reconcile("web", pool(5), lost, majority_ready=True)) == (["e"], 1)
    coming = [*lost[:4], member("f", not_ready_s=1.0, is_new=True)]
    assert done(reconcile("web", pool(5), coming, majority_ready=True)) == ([], 0)


@pytest.mark.parametrize("size", [2, 3, 4, 5, 6])
def test_no_replacement_without_ready_majority(size):
    """Cut in two, at most one side sees most of the Nodes; in the middle, none does."""
    replaced = {}
    for seen in range(size + 1):
        absences = NotReadyTimers()
        ready = {str(number): number < seen for number in range(size)}
        absences.update(ready, 0.0)
        absences.update(ready, 1000.0)
        members = [member(name, absences.not_ready_duration_s(name, 1000.0)) for name in ready]
        replaced[seen] = bool(done(reconcile("web", pool(size), members, absences.majority_ready))[0])
    assert not any(replaced[seen] and replaced[size - seen] for seen in replaced)
    assert not any(replaced[seen] for seen in replaced if 2 * seen <= size)
    assert replaced[size - 1] == (size > 2)


def test_timers_restart_when_majority_returns():
    absences = NotReadyTimers()
    absences.update(dict.fromkeys("abcd", True), 0.0)
    absences.update({"a": True, "b": True, "c": False, "d": False}, 10.0)
    absences.update({"a": True, "b": True, "c": True, "d": False}, 500.0)
    assert absences.not_ready_duration_s("c", 500.0) is None
    assert absences.not_ready_duration_s("d", 501.0) == 1.0


def of_pool(*, by="", deleting=False, **more):
    found = node("web-1", **more)
    found["metadata"] |= {"finalizers": [MACHINE_FINALIZER], "labels": {POOL_LABEL: "web"}}
    found["metadata"] |= {"annotations": {machine_lifecycle.CREATOR_ANNOTATION: by}} if by else {}
    found["metadata"] |= {"deletionTimestamp": "2026-01-01T00:00:00Z"} if deleting else {}
    return found


def test_machine_is_created_once():
    assert next_machine_step(of_pool(), []) is MachineLifecycleStep.CREATE
    assert next_machine_step(of_pool(by="supervisor"), []) is MachineLifecycleStep.NOTHING


def test_ready_node_is_drained_before_machine_removal():
    found, daemon = of_pool(by="supervisor", deleting=True), pod("d")
    daemon["metadata"]["ownerReferences"] = [{"kind": "DaemonSet", "name": "d", "controller": True}]
    assert next_machine_step(found, [pod("p")]) is MachineLifecycleStep.CORDON
    found["spec"]["unschedulable"] = True
    assert next_machine_step(found, [pod("p"), daemon]) is MachineLifecycleStep.DRAIN
    assert next_machine_step(found, [pod("p", phase="Succeeded"), daemon]) is MachineLifecycleStep.REMOVE


def test_failed_node_is_removed_with_its_pods_without_drain():
    found = of_pool(by="supervisor", deleting=True)
    found["status"]["conditions"] = [{"type": "Ready", "status": "Unknown"}]
    assert next_machine_step(found, [pod("p")]) is MachineLifecycleStep.REMOVE
    pods, freed = machine_lifecycle.finalize_node(found, [pod("p")])
    assert isinstance(pods, Batch) and [(gone.name, gone.grace_period_s) for gone in pods.writes] == [("p", 0)]
    assert isinstance(freed, Patch) and freed.patch["metadata"]["finalizers"] is None


class Keeping(Simulation):
    config = ClusterConfig(nodes={}, pools={"web": pool(3)})

    def nodes(self):
        return {found["metadata"]["name"] for found in self.world.all("nodes")}


@pytest.mark.parametrize("seed", tiered(range(12)))
def test_pool_converges_despite_faults(seed):
    simulation = Keeping(seed, [NodePoolController], conflict=0.05, lost_request=0.05, lost_answer=0.05, crash=0.01)
    simulation.run()
    before = simulation.nodes()
    assert len(before) == 3 and simulation.machines.running == before
    deleted, lost, _ = sorted(before)
    simulation.world.put("pods", plain(pod("p", node=deleted, phase="Running")))
    simulation.world.remove("nodes", simulation.world.objects["nodes"][deleted])
    simulation.run()
    silent = {"status": {"conditions": [{"type": "Ready", "status": "Unknown"}]}}
    simulation.world.edit("nodes", lost, silent, "status")
    simulation.run()
    assert len(simulation.nodes()) == 3 and not simulation.nodes() & {deleted, lost}
    assert simulation.machines.running == simulation.nodes()
    assert simulation.world.all("pods") == []


def needing(name, cpu="1", node=None, owned=True, **more):
    found = pod(name, node=node, phase="Running" if node else "Pending", ready=bool(node), **more)
    found["spec"]["containers"] = [{"name": "c", "resources": {"requests": {"cpu": cpu}}}]
    if owned:
        found["metadata"]["ownerReferences"] = [{"kind": "ReplicaSet", "name": "r", "controller": True}]
    if node is None:
        found["status"]["conditions"] = [{"type": "PodScheduled", "status": "False", "reason": "Unschedulable"}]
    return found


def sized(name, cpu="4"):
    found = node(name)
    found["status"]["allocatable"] = {"cpu": cpu, "memory": "8Gi", "pods": "110"}
    return found


def demand(pending, running=()):
    return PoolDemand(pending, lambda name: [one for one in running if one["spec"]["nodeName"] == name])


def test_pending_pods_grow_a_pool_by_as_many_nodes_as_they_fill():
    full = [sized("a")], [needing("busy", "4", "a")]
    waiting = [needing(f"p{number}", "2") for number in range(5)]
    assert demand(waiting, full[1]).nodes_to_add("web", pool(max=9), full[0]) == 3
    assert demand(waiting, full[1]).nodes_to_add("web", pool(max=2), full[0]) == 1
    huge, elsewhere = needing("huge", "5"), needing("elsewhere")
    elsewhere["spec"]["nodeSelector"] = {"disk": "ssd"}
    assert demand([huge, elsewhere], full[1]).nodes_to_add("web", pool(max=9), full[0]) == 0


def test_no_scale_up_if_pods_fit_on_empty_node():
    coming = node("b", ready=None)
    assert demand([needing("p")]).nodes_to_add("web", pool(max=9), [coming]) == 0
    first = demand([needing("p")])
    assert first.nodes_to_add("web", pool(max=9), []) == 1
    assert first.nodes_to_add("db", pool(max=9), []) == 0  # the other pool has it


def test_only_unschedulable_pods_trigger_scale_up():
    assert needs_new_node(needing("p"))
    assert not needs_new_node(needing("p", node="a"))
    preempting = needing("p")
    preempting["status"]["nominatedNodeName"] = "a"
    assert not needs_new_node(preempting)


def idle(running, budgets=()):
    nodes = [sized("a"), sized("b")]
    return demand([], running).idle_node_names(nodes[:1], {"a": nodes[0], "b": nodes[1]}, budgets)


def test_node_is_idle_if_its_pods_fit_elsewhere():
    assert idle([]) == {"a"}
    assert idle([needing("p", "1", "a")]) == {"a"}
    assert idle([needing("p", "2", "a")]) == set()  # half of it is in use
    assert idle([needing("p", "1", "a"), needing("q", "4", "b")]) == set()


def test_unevictable_pods_block_scale_down():
    annotation = "cluster-autoscaler.kubernetes.io/safe-to-evict"
    lone, held, data = needing("p", "1", "a", owned=False), needing("p", "1", "a"), needing("p", "1", "a")
    assert idle([lone]) == set()
    lone["metadata"]["annotations"] = {annotation: "true"}
    assert idle([lone]) == {"a"}
    held["metadata"]["annotations"] = {annotation: "false"}
    assert idle([held]) == set()
    data["spec"]["volumes"] = [{"name": "scratch", "emptyDir": {}}]
    assert idle([data]) == set()
    data["metadata"]["annotations"] = {f"{annotation}-local-volumes": "scratch"}
    assert idle([data]) == {"a"}
    budget = {"metadata": {"namespace": "default"}, "spec": {"selector": {}}, "status": {"disruptionsAllowed": 0}}
    assert idle([data], [budget]) == set()


def test_one_idle_node_is_removed_while_above_minimum():
    members = [member("a"), member("b")]
    assert done(reconcile("web", pool(min=1, max=3), members, majority_ready=True, idle="a")) == (["a"], 0)
    assert done(reconcile("web", pool(min=2, max=3), members, majority_ready=True, idle="a")) == ([], 0)
    assert done(reconcile("web", pool(min=1, max=3), members, majority_ready=True, more=5)) == ([], 1)


def volume_on(name):
    """Return a PersistentVolume of the claim default/data whose data is on one node."""
    term = {"matchFields": [{"key": "metadata.name", "operator": "In", "values": [name]}]}
    spec = {"claimRef": {"namespace": "default", "name": "data"}, "capacity": {"storage": "1Gi"}}
    spec["nodeAffinity"] = {"required": {"nodeSelectorTerms": [term]}}
    return {"kind": "PersistentVolume", "apiVersion": "v1", "metadata": {"name": "pv"}, "spec": spec}


@pytest.mark.parametrize(
    "source", [{"persistentVolumeClaim": {"claimName": "p-data"}}, {"ephemeral": {"volumeClaimTemplate": {"spec": {}}}}]
)
def test_a_pod_whose_volume_is_on_another_machine_grows_only_a_local_pool(source):
    waiting, volume = needing("p"), volume_on("gone")
    waiting["spec"]["volumes"] = [{"name": "data", **source}]
    volume["spec"]["claimRef"]["name"] = "p-data"
    wanted = PoolDemand([waiting], lambda name: [], claims_with_local_data([volume]))
    assert wanted.nodes_to_add("cloud", pool(max=3, hook=["make"]), []) == 0
    assert wanted.nodes_to_add("web", pool(max=3), []) == 1


def test_a_node_with_volumes_is_the_last_to_leave_a_pool_that_shrinks():
    members = [PoolNode(node("data"), 3.0, 0, holds_volumes=True), member("full", pods=9)]
    assert done(reconcile("web", pool(1), members, majority_ready=True)) == (["full"], 0)


def test_a_machine_with_the_only_copy_of_a_volume_stays_until_its_loss_is_accepted():
    holder, other, volumes = node("a"), node("b"), [volume_on("a")]
    assert "pv (claim default/data, 1Gi)" in reason_to_keep_machine(holder, [holder, other], volumes)
    assert reason_to_keep_machine(other, [holder, other], volumes) == ""
    holder["metadata"]["annotations"] = {"kubus.io/discard-volumes": "true"}
    assert reason_to_keep_machine(holder, [holder, other], volumes) == ""


def test_a_hook_also_removes_the_machine_that_it_failed_to_create():
    assert is_provisioned_by_user_script("", pool(1, hook=["make"]))
    assert not is_provisioned_by_user_script("", pool(1)) and not is_provisioned_by_user_script(
        "supervisor", pool(1, hook=["make"])
    )


def test_a_new_leader_recreates_the_nodes_of_a_restored_cluster():
    simulation = Keeping(0, [NodePoolController])
    simulation.run()
    before = simulation.nodes()
    simulation.machines.running.clear()
    simulation.run()
    assert simulation.machines.running == simulation.nodes() == before


def avoiding(name, node=None, kind="podAntiAffinity", topology="kubernetes.io/hostname"):
    found = needing(name, cpu="10m", node=node)
    found["metadata"]["labels"] = {"app": "web"}
    term = {"topologyKey": topology, "labelSelector": {"matchLabels": {"app": "web"}}}
    found["spec"]["affinity"] = {kind: {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}
    return found


def listening(name, node=None):
    found = needing(name, cpu="10m", node=node)
    found["spec"]["containers"][0]["ports"] = [{"containerPort": 80, "hostPort": 80}]
    return found


def listening_in_sidecar(name, node=None):
    found = needing(name, cpu="10m", node=node)
    ports = [{"containerPort": 80, "hostPort": 80}]
    found["spec"]["initContainers"] = [{"name": "proxy", "restartPolicy": "Always", "ports": ports}]
    return found


@pytest.mark.parametrize(("second_ip", "nodes"), [("127.0.0.2", 1), ("127.0.0.1", 2), ("0.0.0.0", 2)])
def test_pods_share_a_node_if_their_host_port_is_on_different_addresses(second_ip, nodes):
    first, second = listening("p"), listening("q")
    first["spec"]["containers"][0]["ports"][0]["hostIP"] = "127.0.0.1"
    second["spec"]["containers"][0]["ports"][0]["hostIP"] = second_ip
    assert demand([first, second]).nodes_to_add("web", pool(max=5), []) == nodes


def test_a_pod_that_is_being_shrunk_still_occupies_its_allocated_resources():
    moving, shrinking = needing("p", "1", "a"), needing("q", "1", "b")
    assert idle([moving, shrinking]) == {"a"}
    shrinking["status"]["containerStatuses"] = [{"name": "c", "allocatedResources": {"cpu": "4"}}]
    assert idle([moving, shrinking]) == set()


@pytest.mark.parametrize("make", [avoiding, listening, listening_in_sidecar])
def test_pods_that_cannot_share_a_node_get_one_each_and_keep_it(make):
    assert demand([make("p"), make("q")]).nodes_to_add("web", pool(max=5), []) == 2
    nodes = {name: sized(name) for name in "ab"}
    assert demand([], [make("p", "a"), make("q", "b")]).idle_node_names(list(nodes.values()), nodes, []) == set()
    assert demand([], [make("p", "a")]).idle_node_names(list(nodes.values()), nodes, []) == {"a", "b"}


@pytest.mark.parametrize("rule", [{"kind": "podAffinity"}, {"topology": "topology.kubernetes.io/zone"}])
def test_a_pod_whose_affinity_spans_nodes_keeps_its_node(rule):
    nodes = {name: sized(name) for name in "ab"}
    assert demand([], [avoiding("p", "a", **rule)]).idle_node_names(list(nodes.values()), nodes, []) == {"b"}


@pytest.mark.parametrize(
    "why", ["pod has unbound immediate PersistentVolumeClaims", 'persistentvolumeclaim "a" not found']
)
def test_a_pod_that_waits_for_its_claim_needs_no_node(why):
    waiting = needing("p")
    waiting["status"]["conditions"][0]["message"] = f"0/1 nodes are available: {why}."
    assert not needs_new_node(waiting)
