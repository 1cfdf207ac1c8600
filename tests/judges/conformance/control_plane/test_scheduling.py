"""sig-scheduling: LimitRanges, PriorityClasses, unschedulable Pods and preemption."""

from typing import Any

import pytest

from kubus.api.quantity import cpu_millis
from tests.judges.conformance.access import Api, Object, Refused
from tests.judges.conformance.pods import Space, condition_of, container, is_ready, pod

pytestmark = pytest.mark.sweep


RANGES, CLASSES = "limitranges", "scheduling.k8s.io/v1/priorityclasses"
AMOUNTS = ("cpu", "memory", "ephemeral-storage")


def amounts(*values: str) -> Object:
    return dict(zip(AMOUNTS, values, strict=True))


def limit_range(name: str, label: str = "range", **limits: Any) -> Object:
    metadata = {"name": name, "labels": {"of": label}}
    spec = {"limits": [{"type": "Container", **limits}]}
    return {"apiVersion": "v1", "kind": "LimitRange", "metadata": metadata, "spec": spec}


def test_limit_range_resources(space: Space):
    """LimitRange, resources"""
    limits = {
        "min": amounts("50m", "100Mi", "100Gi"),
        "max": amounts("500m", "500Mi", "500Gi"),
        "default": amounts("500m", "500Mi", "500Gi"),
        "defaultRequest": amounts("100m", "200Mi", "200Gi"),
    }
    created = space.create(RANGES, limit_range("one", **limits))
    assert created["spec"]["limits"] == [{"type": "Container", **limits}]

    def made(name: str, requests: Object | None = None, limits: Object | None = None) -> Object:
        resources = {"requests": requests or {}, "limits": limits or {}}
        return space.create("pods", pod(container(None, resources=resources), name=name))["spec"]["containers"][0]

    assert made("plain")["resources"] == {"requests": limits["defaultRequest"], "limits": limits["default"]}
    partly = made("partly", amounts("150m", "150Mi", "150Gi"), {"cpu": "300m"})["resources"]
    assert partly == {
        "requests": amounts("150m", "150Mi", "150Gi"),
        "limits": {"cpu": "300m", "memory": "500Mi", "ephemeral-storage": "500Gi"},
    }
    for name, requests, cap in (("less", {"cpu": "10m"}, None), ("more", None, {"cpu": "600m"})):
        with pytest.raises(Refused) as refused:
            made(name, requests, cap)
        assert refused.value.code == 403
    least = amounts("49m", "49Mi", "49Gi")
    space.modify(RANGES, "one", lambda found: found["spec"]["limits"][0].update(min=least))
    assert space.get(RANGES, "one")["spec"]["limits"][0]["min"] == least
    made("less-now", amounts("49m", "100Mi", "100Gi"))
    with pytest.raises(Refused):
        made("still-more", None, {"cpu": "600m"})
    space.delete(RANGES, "one")
    space.settle()
    assert not space.has(RANGES, "one"), "it is gone"
    made("free", None, {"cpu": "600m"})


def test_limit_range_list_patch_and_delete_a_limit_range_by_collection(space: Space, whole: Space):
    """LimitRange, list, patch and delete a LimitRange by collection"""
    other = Space(whole.api, "default")
    limits = {"max": {"cpu": "500m"}}
    for place in (space, other):
        place.create(RANGES, limit_range("both", "both", **limits))
    assert len(whole.list(RANGES, "of=both")) == 2
    patch = {"metadata": {"labels": {"p": "q"}}, "spec": {"limits": [{"type": "Container", "max": {"cpu": "400m"}}]}}
    found = space.patch(RANGES, "both", patch, kind="application/strategic-merge-patch+json")
    assert (found["metadata"]["labels"]["p"], found["spec"]["limits"][0]["max"]) == ("q", {"cpu": "400m"})
    space.delete_all(RANGES, "p=q")
    space.settle()
    assert space.list(RANGES, "of=both") == [], "the first is gone"
    (left,) = whole.list(RANGES, "of=both")
    assert left["metadata"]["namespace"] == other.name


def test_scheduler_node_selector_not_matching(space: Space):
    """Scheduler, node selector not matching"""
    name = space.start(pod(container(None), nodeSelector={"label": "nonempty"}))
    found = space.when(name, lambda one: condition_of(one, "PodScheduled") == "False", "it was looked at", 15)
    (why,) = (one for one in found["status"]["conditions"] if one["type"] == "PodScheduled")
    assert (why["reason"], "didn't match Pod's node affinity/selector" in why["message"]) == ("Unschedulable", True)
    assert "nodeName" not in found["spec"]


def test_pod_runs_on_the_node_that_its_selector_matches(space: Space, whole: Space):
    """Scheduler, node selector matching"""
    whole.patch("nodes", "w2", {"metadata": {"labels": {"example.com/rack": "7"}}})
    names = [space.start(pod(container(None), nodeSelector={"example.com/rack": "7"})) for _ in range(3)]
    assert [space.ready(name)["spec"]["nodeName"] for name in names] == ["w2"] * 3


def test_pod_that_exceeds_the_free_cpu_is_not_scheduled(space: Space, whole: Space):
    """Scheduler, resource limits"""

    def requesting(millis: int, **spec: Any) -> Object:
        return pod(container(None, resources={"limits": {"cpu": f"{millis}m"}}), **spec)

    nodes = [node for node in whole.list("nodes") if not node["spec"].get("taints")]
    allocatable = {node["metadata"]["name"]: cpu_millis(node["status"]["allocatable"]["cpu"]) for node in nodes}
    for node, millis in allocatable.items():
        space.ready(space.start(requesting(millis * 7 // 10, nodeSelector={"kubernetes.io/hostname": node})))
    name = space.start(requesting(max(allocatable.values()) // 2))
    space.settle()
    assert "nodeName" not in space.get("pods", name)["spec"]
    event, *_ = (item for item in space.list("events") if item["involvedObject"]["name"] == name)
    assert (event["type"], event["reason"]) == ("Warning", "FailedScheduling")
    assert f"{len(nodes)} Insufficient cpu" in event["message"]


def test_a_port_of_all_addresses_is_taken(space: Space, whole: Space):
    """Scheduling, HostPort and Protocol match, HostIPs different but one is default HostIP (0.0.0.0)"""
    free = [one for one in whole.list("nodes") if is_ready(one) and not one["spec"].get("taints")]
    node = free[0]["metadata"]["name"]

    def start_with_host_port(name: str, address: str) -> str:
        ports = [
            {"containerPort": 8080, "hostPort": 54322, "protocol": "TCP", **({"hostIP": address} if address else {})}
        ]
        select = {"kubernetes.io/hostname": node}
        return space.start(pod(container(None, ports=ports), name=name, nodeSelector=select))

    space.ready(start_with_host_port("everywhere", ""))
    start_with_host_port("at-one", "127.0.0.1")
    found = space.when("at-one", lambda one: condition_of(one, "PodScheduled") == "False", "it was looked at", 15)
    assert "didn't have free ports" in str(found["status"]["conditions"])
    space.remove("everywhere")  # a forced deletion frees the port for the scheduler before the kubelet frees it
    space.ready("at-one")


def test_scheduler_verify_priority_class_endpoints(whole: Space):
    """Scheduler, Verify PriorityClass endpoints"""
    for number, name in enumerate(("p1", "p2"), 1):
        metadata = {"name": name, "labels": {"of": "classes"}}
        body = {"apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass", "metadata": metadata, "value": number}
        whole.create(CLASSES, body | {"description": "one", "globalDefault": False})
    found = {item["metadata"]["name"]: item["value"] for item in whole.list(CLASSES)}
    assert (found["p1"], found["p2"], found["system-node-critical"]) == (1, 2, 2_000_001_000)
    assert whole.patch(CLASSES, "p1", {"description": "patched"})["description"] == "patched"
    whole.modify(CLASSES, "p1", lambda one: one.update(description="updated"))
    assert whole.get(CLASSES, "p1")["description"] == "updated"
    for change in ({"value": 100}, {"preemptionPolicy": "Never"}):
        with pytest.raises(Refused) as refused:
            whole.patch(CLASSES, "p1", change)
        assert refused.value.code == 422
        with pytest.raises(Refused) as refused:
            whole.update(CLASSES, whole.get(CLASSES, "p1") | change)
        assert refused.value.code == 422
    whole.delete_all(CLASSES, "of=classes")
    assert whole.list(CLASSES, "of=classes") == []


SEAT = "example.com/seat"  # of which a node has ten, for the pods of a test alone


@pytest.fixture
def seats(whole: Space) -> str:
    """A node with ten units of an extended resource."""
    name = min(one["metadata"]["name"] for one in whole.list("nodes") if is_ready(one))
    whole.patch("nodes", name, {"status": {"capacity": {SEAT: "10"}, "allocatable": {SEAT: "10"}}}, "status")
    return name


@pytest.fixture
def levels(whole: Space) -> list[str]:
    """Priority classes, the lowest first."""
    names = [f"level-{number}" for number in range(4)]
    for number, name in enumerate(names):
        metadata = {"name": name, "labels": {"of": "levels"}}
        body = {"apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass", "metadata": metadata}
        whole.create(CLASSES, body | {"value": 100 * number})
    return names


def taking(count: int, level: str, name: str = "", **more: Any) -> Object:
    amount = {SEAT: str(count)}
    resources = {"requests": amount, "limits": amount}
    return pod(container(None, resources=resources), name=name, priorityClassName=level, **more)


def test_a_more_important_pod_takes_the_place_of_the_least(space: Space, seats: str, levels: list[str]):
    """Scheduler, Basic Preemption"""
    for name, count, level in (("low", 5, levels[0]), ("middle", 5, levels[1])):
        space.ready(space.start(taking(count, level, name)))
    space.start(taking(5, levels[2], "high"))
    space.ready("high")
    assert not space.has("pods", "low") and is_ready(space.get("pods", "middle"))
    assert "nominatedNodeName" not in space.get("pods", "high")["status"]
    for name in ("middle", "high"):
        space.remove(name)


def test_scheduler_preemption_for_critical_pod(space: Space, api: Api, seats: str, levels: list[str]):
    """Scheduler, Preemption for critical pod"""
    for name, level in (("low", levels[0]), ("high", levels[3])):
        space.ready(space.start(taking(5, level, name)))
    system = Space(api, "kube-system")
    system.ready(system.start(taking(5, "system-cluster-critical", "critical-pod")))
    assert not space.has("pods", "low") and is_ready(space.get("pods", "high"))
    system.remove("critical-pod")
    space.remove("high")


def test_verify_the_disruption_target_condition_is_added_to_the_preempted_pod(
    space: Space, seats: str, levels: list[str]
):
    """Verify the DisruptionTarget condition is added to the preempted pod"""
    victim = taking(10, levels[0], "victim")
    victim["metadata"]["finalizers"] = ["example.com/held"]
    space.ready(space.start(victim))
    space.start(taking(10, levels[1], "preemptor"))
    found = space.when("victim", lambda one: "deletionTimestamp" in one["metadata"], "it has to leave", 20)
    (target,) = (one for one in found["status"]["conditions"] if one["type"] == "DisruptionTarget")
    assert (target["status"], target["reason"]) == ("True", "PreemptionByScheduler")
    space.patch("pods", "victim", {"metadata": {"finalizers": None}})
    space.ready("preemptor")
    space.remove("preemptor")


def test_pod_preemption_verification(space: Space, seats: str, levels: list[str]):
    """Pod preemption verification"""
    names = ("first", "second", "third")
    for name, count, level in zip(names, (2, 3, 4), levels, strict=False):
        template = taking(count, level)
        template["spec"]["restartPolicy"] = "Always"
        template["metadata"] = {"labels": {"of": name}}
        spec = {"replicas": 1, "selector": {"matchLabels": {"of": name}}, "template": template}
        space.create("apps/v1/replicasets", {"kind": "ReplicaSet", "metadata": {"name": name}, "spec": spec})
        space.settle()
        assert list(map(is_ready, space.list("pods", f"of={name}"))) == [True], f"{name} runs"
    before = {name: space.list("pods", f"of={name}")[0]["metadata"]["uid"] for name in names}
    space.ready(space.start(taking(5, levels[3], "fourth")))

    def replaced(name: str) -> bool:
        (found,) = space.list("pods", f"of={name}")
        return found["metadata"]["uid"] != before[name] and not found["spec"].get("nodeName")

    space.settle()
    assert replaced("first") and replaced("second"), "the first two were replaced, and wait"
    (third,) = space.list("pods", "of=third")
    assert (third["metadata"]["uid"], is_ready(third)) == (before["third"], True)
    space.remove("fourth")
    space.settle()
    assert all(is_ready(one) for name in names for one in space.list("pods", f"of={name}")), "all run"
