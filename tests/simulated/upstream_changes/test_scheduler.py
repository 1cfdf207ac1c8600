"""Changes in the scheduler and its device allocator."""

import orjson
import pytest

from kubus.actors.scheduler.binding import write_unscheduled_status
from kubus.actors.scheduler.decisions import UNSCHEDULABLE, NotScheduledDecision
from kubus.actors.scheduler.devices.requests import AllocationError
from kubus.actors.scheduler.pod_info.cached_pod import compact_pod
from kubus.actors.scheduler.pod_info.requirements import compile_requirements
from kubus.actors.scheduler.queue import INITIAL_BACKOFF_S, SchedulingQueue
from kubus.actors.scheduler.scores import image_locality
from kubus.api.meta import get_condition
from kubus.runtime.clock import ManualClock
from tests.actors.scheduler.api_objects import a_pod, add_node, bound_to, events
from tests.actors.scheduler.core_cluster import Cluster
from tests.actors.scheduler.devices.offers import (
    DRIVER,
    a_slice,
    allocate,
    allocator,
    claim,
    device,
    device_class,
    names,
    request,
    selectors,
    wanted,
)
from tests.actors.scheduler.objects import Object, affinity, node, pod
from tests.simulated.upstream_changes.probes import changes_in, holds_in
from tests.support.in_process import StartCluster, spaces_of

NO_CPU = "0/1 nodes are available: 1 Insufficient cpu."


@changes_in("1.34", before="untolerated taint {secret: value}.", after="untolerated taint(s).")
def test_failure_does_not_name_taints():
    """The program kube-scheduler 1.34.3 has the new text too."""
    cluster = Cluster(node("n1", taints=[("secret", "value", "NoSchedule")]))
    cluster.pod(pod("a"))
    return cluster.schedule()["a"].removeprefix("0/1 nodes are available: 1 node(s) had ")


@changes_in(
    "1.37",
    before=NO_CPU,
    after=f"{NO_CPU} preemption: found a potential placement for pod on node n1, preempting 2 victims",
)
def test_failure_names_the_node_of_a_preemption():
    cluster = Cluster(node("n1", cpu="2"))
    for obj in (pod("a", "1", on="n1"), pod("b", "1", on="n1"), pod("high", "2", priority=1)):
        cluster.pod(obj)
    (decision,) = cluster.core.schedule(0.0, 1)
    return decision.message


def with_image_volume(name: str, reference: str) -> Object:
    return compact_pod(pod(name, volumes=[{"name": "v", "image": {"reference": reference}}]))


@changes_in("1.36", before=False, after=True)
def test_pod_prefers_the_node_that_has_its_image_volume():
    nodes = [node(name, images=[{"names": [f"{name}:1"], "sizeBytes": 8 << 30}]) for name in "abcd"]
    cluster = Cluster(*nodes)
    for name in "abcd":
        cluster.pod(with_image_volume(name, f"{name}:1"))
    return cluster.schedule() == {name: name for name in "abcd"}


@changes_in("1.37", before=100, after=49)
def test_image_volume_counts_as_much_as_a_container():
    arrays = Cluster(node("n1", images=[{"names": ["a:1"], "sizeBytes": 1000 << 20}])).core.arrays
    return image_locality.score(arrays, compile_requirements(with_image_volume("a", "a:1")), arrays.all_rows)[0]


@pytest.mark.parametrize("change", ["deleted", "cleared", "moved"])
@pytest.mark.parametrize("gates", [[], [{"name": "a"}]])
def test_nomination_reserves_its_node_until_it_changes(change, gates):
    def nominated(to: str) -> Object:
        status = {"nominatedNodeName": to}
        return pod("high", "1", priority=1, status=status, schedulingGates=gates, preemptionPolicy="Never", **absent)

    absent = {"volumes": [{"name": "v", "persistentVolumeClaim": {"claimName": "absent"}}]}
    cluster = Cluster(node("n1", cpu="1"))
    cluster.pod(nominated("n1"))
    cluster.pod(pod("low", "1"))
    assert cluster.schedule()["low"] == NO_CPU
    cluster.now_s = 2.0
    if change == "deleted":
        cluster.delete_pod("high")
    else:
        cluster.pod(nominated("n2" if change == "moved" else ""))
    assert cluster.schedule().get("low") == "n1"


def test_pod_is_requeued_when_its_labels_no_longer_repel():
    cluster = Cluster(node("n1", labels={"zone": "a"}))
    cluster.pod(pod("loner", on="n1", affinity=affinity("podAntiAffinity", "web", "zone")))
    cluster.pod(pod("a", labels={"app": "web"}))
    assert cluster.schedule()["a"] != "n1"
    cluster.pod(pod("a", labels={"app": "other"}))
    assert cluster.schedule() == {"a": "n1"}


def test_pod_is_requeued_when_a_pod_of_one_anti_affinity_term_is_deleted():
    terms = [{"labelSelector": {"matchLabels": {"app": app}}, "topologyKey": "zone"} for app in ("db", "web")]
    cluster = Cluster(node("n1", labels={"zone": "a"}))
    cluster.pod(pod("web", on="n1", labels={"app": "web"}))
    cluster.pod(pod("a", affinity={"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": terms}}))
    assert cluster.schedule()["a"] != "n1"
    cluster.now_s = 2.0
    cluster.delete_pod("web")
    assert cluster.schedule() == {"a": "n1"}


def test_pod_that_is_deleted_during_its_binding_frees_its_node():
    cluster = Cluster(node("n1", cpu="1"))
    cluster.pod(pod("a", "1"))
    cluster.pod(pod("b", "1"))
    assert cluster.schedule() == {"a": "n1", "b": NO_CPU}
    cluster.now_s = 2.0
    cluster.delete_pod("a")
    assert cluster.schedule() == {"b": "n1"}


@changes_in("1.37", before=NO_CPU, after="n1")
def test_pod_that_moves_cpu_between_its_containers_holds_only_its_total():
    def amounts(first: str, second: str) -> list[Object]:
        return [{"name": name, "resources": {"requests": {"cpu": cpu}}} for name, cpu in (("a", first), ("b", second))]

    cluster = Cluster(node("n1", cpu="4"))
    cluster.pod(pod("resized", on="n1", containers=amounts("1", "2"), status={"containerStatuses": amounts("2", "1")}))
    cluster.pod(pod("large", "1001m"))
    cluster.pod(pod("small", "1"))
    decided = cluster.schedule()
    assert decided["large"] == NO_CPU
    return decided["small"]


def test_gated_pods_are_counted_after_an_update():
    cluster = Cluster(node("n1", cpu="1"))
    cluster.pod(pod("a", "2", schedulingGates=[{"name": "a"}]))
    counts = [cluster.core.queue.counts_by_state()]
    cluster.pod(pod("a", "2"))
    cluster.schedule()
    counts.append(cluster.core.queue.counts_by_state())
    assert [(count["gated"], count["unschedulable"]) for count in counts] == [(1, 0), (0, 1)]


def test_errors_do_not_lengthen_the_backoff_after_a_rejection():
    queue = SchedulingQueue({"Fit": frozenset({"event"})})
    queue.add("a", 0, 0.0)
    for now_s in (0.0, 100.0, 200.0):
        assert queue.pop(now_s) == "a"
        queue.retry_with_backoff("a", now_s)
    assert queue.pop(300.0) == "a"
    queue.mark_unschedulable("a", frozenset({"Fit"}), 300.0)
    queue.requeue_for_event("event", 300.0 + INITIAL_BACKOFF_S)
    assert queue.counts_by_state()["active"] == 1


def test_late_report_changes_only_a_pod_that_is_still_pending(start_cluster: StartCluster):
    cluster = start_cluster(nodes=1)
    space, _ = spaces_of(cluster)
    spec = {"containers": [{"name": "a", "image": "a"}], "schedulerName": "none"}
    stale = [space.create("pods", {"metadata": {"name": name}, "spec": spec}) for name in ("bound", "labelled")]
    space.create("bindings", {"metadata": {"name": "bound"}, "target": {"name": "absent"}})
    space.patch("pods", "labelled", {"metadata": {"labels": {"a": "b"}}})
    for obj in stale:
        decision = NotScheduledDecision("", obj, UNSCHEDULABLE, "no room")
        cluster.run(write_unscheduled_status(cluster.api, obj, decision, ManualClock()))
    conditions = [get_condition(obj["status"]["conditions"], "PodScheduled") for obj in space.list("pods")]
    assert [condition["status"] for condition in conditions] == ["True", "False"]


@changes_in(
    "1.37",
    before="claim c: selector #0: CEL runtime error: no such key: a",
    after=f"claim c: selector #0 on device {DRIVER}/n1/a: CEL runtime error: no such key: a. consider using CEL "
    "optional chaining (.? followed by orValue()) or guarding the check with has() for optional fields",
)
def test_selector_error_has_a_hint():
    pending = claim(request(selectors=selectors("device.attributes['a'].a == 1")))
    with pytest.raises(AllocationError) as error:
        allocate(allocator(device_class(), a_slice(device("a"))), pending)
    return str(error.value)


OPAQUE = {"opaque": {"driver": DRIVER, "parameters": {}}}


def alternatives(name: str, *counts: int) -> Object:
    return {"name": name, "firstAvailable": [{"name": f"s{i}", **wanted(count=n)} for i, n in enumerate(counts)]}


def devices(count: int) -> Object:
    return a_slice(*(device(f"d{i}") for i in range(count)))


@changes_in(
    "1.37",
    before=[["x/s0", "y"], ["x", "y"], ["x/s0", "x/s1"]],
    after=[None, None, ["x/s0", "x/s1"]],
)
def test_configuration_appears_once_and_lists_requests_unless_it_has_all():
    config = [OPAQUE | {"requests": requests} for requests in (["x", "y"], ["x/s0", "x/s1"])]
    pending = claim(alternatives("x", 1, 1), request("y"), config=config)
    found = allocate(allocator(device_class(config=[OPAQUE]), devices(2)), pending)
    return [entry.get("requests") for entry in found.allocations["c"]["devices"]["config"]]


def shared(name: str, amount: str = "2", **spec: object) -> Object:
    return device(name, allowMultipleAllocations=True, capacity={"a": {"value": amount}}, **spec)


def share(amount: str, name: str = "gpu", count: int = 1) -> Object:
    return request(name, count=count, capacity={"requests": {"a": amount}})


@changes_in("1.37", before=[["b"], ["a", "b"]], after=[[], ["a", "b"]])
def test_all_devices_need_capacity():
    made = allocator(device_class(), a_slice(shared("a"), shared("b"), shared("too-small", "1")))
    assert names(allocate(made, claim(share("1"), name="first"))) == ["a"]
    while_used = names(allocate(made, claim(share("2", count=0), name="second")))
    for key in ("first", "second"):
        made.in_use.set_allocation(key, None)
    return [while_used, names(allocate(made, claim(share("2", count=0))))]


def uses(amount: int) -> Object:
    return {"consumesCounters": [{"counterSet": "gpu", "counters": {"a": {"value": str(amount)}}}]}


def counted(total: int, *parts: Object, driver: str = DRIVER) -> list[Object]:
    """Return the slices of a pool whose devices consume one counter."""
    counters = [{"name": "gpu", "counters": {"a": {"value": str(total)}}}]
    return [
        a_slice(sharedCounters=counters, name=f"{driver}-counters", of=2, driver=driver),
        a_slice(*parts, name=f"{driver}-parts", of=2, driver=driver),
    ]


def model(name: str, kind: str) -> Object:
    return shared(name, "9", attributes={"model": {"string": kind}})


DISTINCT = [{"distinctAttribute": f"{DRIVER}/model"}]
# The slices, the claims that are allocated one after the other, and the devices of each.
ALLOCATIONS = {
    "all devices as an alternative": ([devices(2)], [claim(alternatives("x", 3, 0))], ["d0 d1"]),
    "no alternative with too many devices": ([devices(40)], [claim(alternatives("x", 33, 1))], ["d0"]),
    "32 devices": ([devices(32)], [claim(request(count=32))], [" ".join(f"d{i}" for i in range(32))]),
    "admin access takes a device once": ([devices(1)], [claim(request(count=2, adminAccess=True))], [""]),
    "all devices of a pool that spans nodes": (
        [a_slice(device(name), pool="p", name=name, of=2, nodeName=name) for name in ("n1", "n2")],
        [claim(request(count=0))],
        ["n1"],
    ),
    "pools and slices in the order of their names": (
        [a_slice(device(name), pool=name[0], name=name, of=2, nodeName="n1") for name in ("b2", "b1", "a2", "a1")],
        [claim(request(count=4))],
        ["a1 a2 b1 b2"],
    ),
    "all devices with counters": (
        counted(2, device("a", **uses(1)), device("b", **uses(1))),
        [claim(request(count=0))],
        ["a b"],
    ),
    "a shared device consumes its counters once": (
        counted(1, shared("a", **uses(1))),
        [claim(share("1")), claim(share("1"))],
        ["a", "a"],
    ),
    "so does one without capacity": (
        counted(1, device("a", allowMultipleAllocations=True, **uses(1))),
        [claim(request()), claim(request())],
        ["a", "a"],
    ),
    "shared partitions exclude each other": (
        counted(1, shared("a", **uses(1)), shared("b", **uses(1))),
        [claim(share("2")), claim(share("2"))],
        ["a", ""],
    ),
    "backtracking releases counters": (
        counted(2, device("whole", **uses(2)), shared("a", **uses(1)), shared("b", **uses(1))),
        [claim(request("x"), request("y"))],
        ["a b"],
    ),
    "drivers do not share the counters of a pool name": (
        [*counted(1, device("a", **uses(1))), *counted(2, device("b", **uses(2)), driver="other.example.com")],
        [claim(request()), claim(request())],
        ["a", "b"],
    ),
    "a negative or huge capacity": (
        [a_slice(shared("a"))],
        [claim(share("-1")), claim(share(str(2**64)))],
        ["", ""],
    ),
    "distinct attributes within a request": (
        [a_slice(model("a", "x"), model("b", "x"), model("c", "y"))],
        [claim(share("1", count=2), constraints=DISTINCT)],
        ["a c"],
    ),
}


@pytest.mark.parametrize(("slices", "claims", "expected"), ALLOCATIONS.values(), ids=ALLOCATIONS.keys())
def test_allocator_fixes(slices, claims, expected):
    made = allocator(device_class(), *slices)
    renamed = [obj | {"metadata": {"name": f"c{i}"}} for i, obj in enumerate(claims)]
    assert [" ".join(names(allocate(made, obj))) for obj in renamed] == expected


@holds_in("1.35", [[{"operator": "Exists"}], False])
def test_result_has_the_tolerations_of_its_request_and_no_unset_admin_access():
    found = allocate(allocator(device_class(), devices(1)), claim(request(tolerations=[{"operator": "Exists"}])))
    (result,) = found.allocations["c"]["devices"]["results"]
    return [result["tolerations"], b"adminAccess" in orjson.dumps(result)]


def waiting_for_a_volume(space, whole) -> Object:
    storage = {"metadata": {"name": "late"}, "provisioner": "a.example/a", "volumeBindingMode": "WaitForFirstConsumer"}
    whole.create("storage.k8s.io/v1/storageclasses", storage)
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1"}}, "storageClassName": "late"}
    space.create("persistentvolumeclaims", {"metadata": {"name": "data"}, "spec": spec})
    return {"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]}


def waiting_for_a_device(space, whole) -> Object:
    whole.create("resource.k8s.io/v1/deviceclasses", {"metadata": {"name": "gpu"}})
    slow = {"name": "a", "bindingConditions": ["Attached"], "bindingFailureConditions": ["Failed"]}
    spec = {"driver": DRIVER, "nodeName": "n1", "pool": {"name": "n1", "resourceSliceCount": 1}, "devices": [slow]}
    whole.create("resource.k8s.io/v1/resourceslices", {"metadata": {"name": "n1"}, "spec": spec})
    requests = [{"name": "gpu", "exactly": {"deviceClassName": "gpu"}}]
    space.create(RESOURCE_CLAIMS, {"metadata": {"name": "gpu"}, "spec": {"devices": {"requests": requests}}})
    return {"resourceClaims": [{"name": "gpu", "resourceClaimName": "gpu"}]}


RESOURCE_CLAIMS = "resource.k8s.io/v1/resourceclaims"


@pytest.mark.parametrize(
    ("version", "waiting", "survives"),
    [("1.35", waiting_for_a_volume, False), ("1.36", waiting_for_a_volume, True), ("1.36", waiting_for_a_device, True)],
)
def test_victim_that_is_not_bound_yet_is_requeued(start_cluster: StartCluster, version, waiting, survives):
    cluster = start_cluster(
        f"{{kubernetes_version: '{version}', nodes: {{m1: {{roles: [state, apiserver, scheduler]}}}}}}"
    )
    space, whole = spaces_of(cluster)
    space.create("serviceaccounts", {"metadata": {"name": "default"}})
    add_node(whole, node("n1", cpu="1"))
    whole.create("scheduling.k8s.io/v1/priorityclasses", {"metadata": {"name": "high"}, "value": 1})
    needs = waiting(space, whole)
    space.settle()
    space.create("pods", a_pod("low", "1", **needs))
    space.settle()
    assert space.get("pods", "low")["status"]["nominatedNodeName"] == "n1"
    space.create("pods", a_pod("high", "1", priorityClassName="high"))
    cluster.advance(15)
    assert bound_to(space, "high") == "n1"
    (message,) = events(space, "Preempted")
    assert message.endswith("on node n1 (in kube-scheduler memory)." if survives else "on node n1")
    others = [obj["status"] for obj in space.list("pods") if obj["metadata"]["name"] == "low"]
    assert [(len(status["conditions"]), status.get("nominatedNodeName")) for status in others] == [(1, None)] * survives
    assert not any(obj.get("status") for obj in space.list(RESOURCE_CLAIMS))
