"""Tests for the scheduler actor, in an in-process cluster without controllers or kubelets."""

import asyncio
import signal
from unittest.mock import AsyncMock, Mock

import pytest

from kubus.actors.scheduler.actor import SchedulerActor
from kubus.api.meta import get_condition
from kubus.bus.address import node_of
from kubus.runtime.informer import Informer
from kubus.runtime.lister_watcher import ListedPage, VersionExpiredError
from kubus.simulation.cluster import InProcessCluster
from tests.actors.scheduler.api_objects import a_pod, add_node, bound_to, events
from tests.actors.scheduler.objects import node
from tests.judges.conformance.access import JSON_PATCH, Refused
from tests.judges.conformance.pods import Space
from tests.support.in_process import StartCluster, inspect_actor, spaces_of

CLASSES, ATTACHMENTS = "scheduling.k8s.io/v1/priorityclasses", "storage.k8s.io/v1/volumeattachments"
CONFIG = """
nodes:
  m1: {roles: [state, apiserver, scheduler]}
"""


@pytest.fixture
def cluster(start_cluster: StartCluster, request: pytest.FixtureRequest) -> InProcessCluster:
    cluster = start_cluster(getattr(request, "param", CONFIG))
    spaces_of(cluster)[0].create("serviceaccounts", {"kind": "ServiceAccount", "metadata": {"name": "default"}})
    return cluster


def test_pods_are_bound_and_events_are_recorded(cluster: InProcessCluster):
    space, whole = spaces_of(cluster)
    add_node(whole, node("small", cpu="1"))
    space.create("pods", a_pod("fits", "1"))
    assert bound_to(space, "fits") == "small"
    assert events(space, "Scheduled") == ["Successfully assigned default/fits to small"]

    space.create("pods", a_pod("waits", "1"))
    nobody = "preemption: 0/1 nodes are available: 1 No preemption victims found for incoming pod."
    message = f"0/1 nodes are available: 1 Insufficient cpu. {nobody}"
    space.settle()
    condition = get_condition(space.get("pods", "waits")["status"]["conditions"], "PodScheduled")
    assert (condition["status"], condition["reason"]) == ("False", "Unschedulable")
    assert condition["message"] == message
    assert events(space, "FailedScheduling") == [message]

    add_node(whole, node("second", cpu="1"))
    assert bound_to(space, "waits") == "second"

    space.create("pods", a_pod("third", "1"))
    space.delete("pods", "fits", grace_s=0)
    assert bound_to(space, "third") == "small"


def test_preemptor_waits_for_victims_on_nominated_node(cluster: InProcessCluster):
    space, whole = spaces_of(cluster)
    add_node(whole, node("n1", cpu="1"))
    for name, value in (("high", 10), ("higher", 20)):
        kind = {"apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass"}
        whole.create(CLASSES, {**kind, "metadata": {"name": name}, "value": value})
    space.create("pods", a_pod("low", "1"))
    assert bound_to(space, "low")
    space.patch(
        "pods",
        "low",
        {"status": {"conditions": [{"type": kind, "status": "True"} for kind in ("Ready", "PodScheduled")]}},
        "status",
    )
    space.create("pods", a_pod("high", "1", priorityClassName="high"))

    def nominated_node(name: str) -> str:
        return space.get("pods", name)["status"].get("nominatedNodeName", "")

    space.settle()
    assert nominated_node("high") == "n1"
    low = space.get("pods", "low")
    assert [each["type"] for each in low["status"]["conditions"]] == ["Ready", "PodScheduled", "DisruptionTarget"]
    target = get_condition(low["status"]["conditions"], "DisruptionTarget")
    assert (target["reason"], low["metadata"]["deletionGracePeriodSeconds"]) == ("PreemptionByScheduler", 30)
    assert events(space, "Preempted") == [f"Preempted by pod {space.get('pods', 'high')['metadata']['uid']} on node n1"]
    cluster.kill("scheduler@m1")
    space.create("pods", a_pod("other", "1"))
    assert events(space, "FailedScheduling", "other")
    space.delete("pods", "low", grace_s=0)
    assert bound_to(space, "high") == "n1"
    assert not nominated_node("high") and not bound_to(space, "other")


def test_a_pod_waits_until_a_volume_is_detached_from_its_node(cluster: InProcessCluster):
    driver, metadata = "csi.example.com", {"namespace": "default"}

    def provide(space: Space, name: str) -> None:
        amount, modes = {"storage": "1Gi"}, ["ReadWriteOnce"]
        source = {"driver": driver, "volumeHandle": name}
        spec = {"capacity": amount, "accessModes": modes, "csi": source, "claimRef": metadata | {"name": name}}
        kind = {"apiVersion": "v1", "kind": "PersistentVolume"}
        whole.create("persistentvolumes", {**kind, "metadata": {"name": name}, "spec": spec})
        spec = {"volumeName": name, "accessModes": modes, "resources": {"requests": amount}, "storageClassName": ""}
        bound = {"name": name, "annotations": {"pv.kubernetes.io/bind-completed": "yes"}}  # no volume binder runs
        made = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata | bound}
        space.create("persistentvolumeclaims", {**made, "spec": spec})
        volume = {"name": "v", "persistentVolumeClaim": {"claimName": name}}
        space.create("pods", a_pod(name, "1", volumes=[volume]))

    space, whole = spaces_of(cluster)
    add_node(whole, node("n1"))
    kind = {"apiVersion": "storage.k8s.io/v1", "metadata": {"name": "n1"}}
    drivers = [{"name": driver, "nodeID": "n1", "topologyKeys": None, "allocatable": {"count": 1}}]
    whole.create("storage.k8s.io/v1/csinodes", {**kind, "kind": "CSINode", "spec": {"drivers": drivers}})
    source = {"attacher": driver, "nodeName": "n1", "source": {"persistentVolumeName": "first"}}
    whole.create(ATTACHMENTS, {**kind, "kind": "VolumeAttachment", "spec": source})
    provide(space, "first")
    assert bound_to(space, "first") == "n1"
    provide(space, "second")
    (message,) = events(space, "FailedScheduling", "second")
    assert message.startswith("0/1 nodes are available: 1 node(s) exceed max volume count. preemption: ")
    space.delete("pods", "first", grace_s=0)
    whole.delete(ATTACHMENTS, "n1")
    assert bound_to(space, "second") == "n1"


def test_a_gated_pod_waits_for_its_gates(cluster: InProcessCluster):
    space, whole = spaces_of(cluster)
    add_node(whole, node("n1"))
    space.create("pods", a_pod("gated", "1", schedulingGates=[{"name": "example.com/wait"}]))
    space.create("pods", a_pod("other", "1"))
    assert bound_to(space, "other")
    assert not bound_to(space, "gated")
    patch = [{"op": "remove", "path": "/spec/schedulingGates"}]
    space.patch("pods", "gated", patch, kind=JSON_PATCH)
    assert bound_to(space, "gated") == "n1"


@pytest.mark.parametrize("cluster", [CONFIG + "  m2: {roles: [scheduler]}"], ids=["two schedulers"], indirect=True)
def test_only_the_leader_binds_and_another_takes_over_when_it_is_killed(cluster: InProcessCluster):
    space, whole = spaces_of(cluster)
    add_node(whole, node("n1", cpu="100"))
    states = {name: inspect_actor(cluster, name) for name in ("scheduler@m1", "scheduler@m2")}
    assert all(state["synced"] for state in states.values())
    (leader,) = (name for name, state in states.items() if state["leader"])
    space.create("pods", a_pod("before", "1"))
    assert bound_to(space, "before")
    cluster.machines[node_of(leader)].supervisor.process.send_signal(signal.SIGSTOP)  # it would release the Lease
    cluster.stop_actor(leader)
    space.create("pods", a_pod("after", "1"))
    assert bound_to(space, "after")
    other = "scheduler@m2" if leader == "scheduler@m1" else "scheduler@m1"
    assert inspect_actor(cluster, other)["leader"]


def test_pods_survive_the_death_of_the_scheduler_and_of_the_api_server(cluster: InProcessCluster):
    """Killed in the middle of a burst, each once: in the end every pod is bound, and no node holds more than it can."""

    space, whole = spaces_of(cluster)
    for number in range(10):
        add_node(whole, node(f"n{number}", cpu="10"))
    for number in range(100):
        space.create("pods", a_pod(f"p{number}", "1"))
        if number == 40:
            cluster.kill("scheduler@m1")
        if number == 70:
            cluster.kill("apiserver@m1")
            cluster.settle()
            space.api.connection(fresh=True)
    cluster.settle()
    on = [pod["spec"].get("nodeName") for pod in space.list("pods")]
    assert all(on.count(f"n{number}") == 10 for number in range(10))


def test_binding_for_recreated_pod_is_rejected(cluster: InProcessCluster):
    """The API server honours the uid that the scheduler puts into a Binding: an old decision binds no new pod."""
    from kubus.actors.scheduler.binding import build_binding

    space, whole = spaces_of(cluster)
    cluster.stop_actor("scheduler@m1")
    add_node(whole, node("n1"))
    old = space.create("pods", a_pod("a", "1"))
    space.delete("pods", "a", grace_s=0)
    space.create("pods", a_pod("a", "1"))
    with pytest.raises(Refused) as refusal:
        space.api.json("POST", space.path("pods", "a", "binding"), build_binding(old, "n1"))
    assert refusal.value.reason == "Conflict"
    assert not bound_to(space, "a")


class RelistedPods:
    """A source whose watch expires. Its second list has two pages, and lacks the Pod `missed`."""

    def __init__(self) -> None:
        self.lists = [[["kept", "missed"]], [["early"], ["kept"]]]

    async def list_pages(self, cached):
        pages = self.lists.pop(0)
        for names in pages:
            yield ListedPage({name: {} for name in names}, "1", names is pages[-1])
            await asyncio.sleep(0)

    async def watch(self, version):
        if self.lists:
            raise VersionExpiredError
        yield await asyncio.Future()


def test_no_pod_is_scheduled_while_a_relist_is_partly_applied():
    """A Pod that was deleted during the gap in the watch would otherwise cause a needless preemption."""

    async def scenario():
        source, seen = RelistedPods(), []
        pods, scheduler = Informer(source, name="pods"), Mock(_in_flight=0, _batch_size=1, _informers=[])
        scheduler._pods, scheduler.elector = pods, AsyncMock()
        scheduler._wait_for_binding_slot = scheduler._wait_for_work = lambda *arguments: asyncio.sleep(0)
        scheduler.core.expire_assumed_pods.return_value = []
        scheduler._schedule_batch = lambda now_s, limit: seen.append(set(pods.keys()))
        tasks = [asyncio.create_task(pods.run()), asyncio.create_task(SchedulerActor._run_as_leader(scheduler))]
        while {"kept", "early"} not in seen:
            assert not any(task.done() for task in tasks), tasks
            await asyncio.sleep(0)
        for task in tasks:
            task.cancel()
        assert not any({"early", "missed"} <= keys for keys in seen)

    asyncio.run(scenario())
