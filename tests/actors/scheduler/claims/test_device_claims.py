"""Tests for scheduling Pods that use ResourceClaims."""

import pytest

from kubus.actors.scheduler.claims.device_claims import ResourceClaimCache
from kubus.actors.scheduler.core import BindDecision, SchedulerCore
from tests.actors.scheduler.devices.offers import (
    DRIVER,
    a_slice,
    claim,
    device,
    device_class,
    request,
    selectors,
    wanted,
)
from tests.actors.scheduler.objects import Object, node, pod

AVAILABLE = "available: "


class World:
    """A scheduler with nodes n1, n2 and so on, and the devices that slices offer."""

    def __init__(self, *slices: Object, nodes: int = 3) -> None:
        self.core = SchedulerCore(1)
        self.now_s = 0.0
        for i in range(nodes):
            self.core.node_changed(None, node(f"n{i + 1}"), 0.0)
        self.core.device_claims.allocator.classes.on_class_changed("gpu", device_class())
        self.offer(*slices)

    def offer(self, *slices: Object) -> None:
        for one in slices:
            self.core.device_claims.allocator.pools.on_slice_changed(one["metadata"]["name"], one)
        self.core.on_resource_slices_changed(self.now_s)

    def claim(self, obj: Object, **status: object) -> None:
        version = str(int(obj["metadata"]["resourceVersion"]) + 1)
        obj["metadata"]["resourceVersion"], obj["status"] = version, status
        self.core.on_resource_claim_changed(f"default/{obj['metadata']['name']}", {**obj}, self.now_s)

    def pod(self, name: str, *claims: str, **more: object) -> None:
        pod_claims = [{"name": one, "resourceClaimName": one} for one in claims]
        self.core.pod_changed(f"default/{name}", None, pod(name, resourceClaims=pod_claims, **more), self.now_s)

    def decide(self, after_s: float = 20.0) -> dict[str, object]:
        """Return what becomes of each pod: its node, or why there is none."""
        self.now_s += after_s
        decisions = self.core.schedule(self.now_s, 100)
        self.last = {one.key.removeprefix("default/"): one for one in decisions}
        return {
            name: one.node if isinstance(one, BindDecision) else one.message.partition(AVAILABLE)[2].partition(".")[0]
            for name, one in self.last.items()
        }


def on(name: str) -> Object:
    match = [{"key": "metadata.name", "operator": "In", "values": [name]}]
    return {"nodeSelector": {"nodeSelectorTerms": [{"matchFields": match}]}}


def test_pod_waits_for_devices_and_is_placed_on_their_node() -> None:
    core = SchedulerCore(1)
    for name in ("n1", "n2", "n3"):
        core.node_changed(None, node(name), 0.0)
    waits = pod("p", resourceClaims=[{"name": "gpu", "resourceClaimTemplateName": "one"}])
    made = claim(request(), name="p-gpu-x")

    def outcome(now_s: float) -> str:
        (decision,) = core.schedule(now_s, 10)
        return decision.node if isinstance(decision, BindDecision) else decision.message.partition(AVAILABLE)[2]

    core.pod_changed("default/p", None, waits, 0.0)
    assert outcome(0.0).startswith('pod "default/p": ResourceClaim not created yet. preemption: ')
    noted = waits | {"status": {"resourceClaimStatuses": [{"name": "gpu", "resourceClaimName": "p-gpu-x"}]}}
    core.pod_changed("default/p", waits, noted, 10.0)
    assert outcome(10.0).startswith('resourceclaim.resource.k8s.io "p-gpu-x" not found')
    core.on_resource_claim_changed("default/p-gpu-x", made, 30.0)
    assert outcome(30.0).startswith(
        "ResourceClaim default/p-gpu-x was not created for pod default/p (pod is not owner)"
    )
    made["metadata"]["ownerReferences"] = [{"uid": "uid-p", "controller": True}]
    core.on_resource_claim_changed("default/p-gpu-x", made, 60.0)
    assert outcome(60.0).startswith("request gpu: device class gpu does not exist")
    core.device_claims.allocator.classes.on_class_changed("gpu", device_class())
    core.on_resource_slices_changed(90.0)
    assert outcome(90.0).startswith("3 cannot allocate all claims. preemption: ")
    core.on_resource_claim_changed("default/p-gpu-x", made | {"status": {"allocation": on("n2")}}, 120.0)
    assert outcome(120.0) == "n2"


def test_pods_get_distinct_devices_and_excess_pods_wait() -> None:
    world = World(a_slice(device("a"), device("b"), pool="n1"), a_slice(device("c"), pool="n2"))
    claims = [claim(request(), name=f"c{i}") for i in range(4)]
    for i, one in enumerate(claims):
        world.claim(one)
        world.pod(f"p{i}", f"c{i}")
    found = world.decide()
    assert sorted(found.values()) == ["3 cannot allocate all claims", "n1", "n1", "n2"]
    bound = [one for one in world.last.values() if isinstance(one, BindDecision)]
    given = [one.allocation["devices"]["results"][0]["device"] for each in bound for one in each.devices]
    assert sorted(given) == ["a", "b", "c"]

    first = bound[0]
    (index,) = (i for i in range(4) if first.devices[0].key == f"default/c{i}")
    world.claim(claims[index], allocation=first.devices[0].allocation)
    world.core.drop_pending_device_allocations(first.devices, world.now_s)
    assert world.decide() == {}  # what was written is still in use
    world.claim(claims[index])
    assert list(world.decide().values()) == [first.node]


def test_a_pod_may_name_one_claim_twice() -> None:
    world = World(a_slice(device("a"), pool="n1"))
    world.pod("p", "c", "c")
    assert world.decide() == {"p": "resourceclaim"}
    world.claim(claim(request(), name="c"))
    assert world.decide() == {"p": "n1"}
    assert [each.key for each in world.last["p"].devices] == ["default/c"]


def test_devices_are_freed_if_allocation_was_not_written() -> None:
    world = World(a_slice(device("a")))
    for name in ("c", "d"):
        world.claim(claim(request(), name=name))
        world.pod(f"of-{name}", name)
    found = world.decide()
    winner = next(one for one in world.last.values() if isinstance(one, BindDecision))
    assert sorted(found.values()) == ["3 cannot allocate all claims", "n1"]
    world.core.drop_pending_device_allocations(winner.devices, world.now_s)
    world.core.binding_failed(winner.key, world.now_s)
    assert sorted(world.decide().values()) == ["3 cannot allocate all claims", "n1"]


def test_pods_with_a_shared_claim_and_their_own_go_to_different_nodes() -> None:
    network = a_slice(device("net"), pool="all", allNodes=True)
    world = World(network, a_slice(device("a"), pool="n1"), a_slice(device("a"), pool="n2"))
    result = {"request": "gpu", "driver": DRIVER, "pool": "all", "device": "net"}
    world.claim(claim(request(), name="shared"), allocation={"devices": {"results": [result]}})
    for name in "ab":
        world.claim(claim(request(), name=name))
        world.pod(name, "shared", name)
    assert sorted(world.decide().values()) == ["n1", "n2"]


def test_pods_sharing_claim_are_placed_with_its_devices() -> None:
    world = World(a_slice(device("a"), pool="n2"))
    shared = claim(request())
    world.claim(shared)
    world.pod("first", "c")
    world.pod("second", "c")
    assert world.decide() == {"first": "n2", "second": "resource claim default/c is in the process of being allocated"}
    bound = world.last["first"]
    world.claim(shared, allocation=bound.devices[0].allocation, reservedFor=[{"uid": "uid-first"}])
    world.core.drop_pending_device_allocations(bound.devices, world.now_s)
    assert world.decide() == {"second": "n2"}
    assert world.last["second"].devices == (("default/c", None),)  # to be reserved only


def test_claim_is_deallocated_if_pod_does_not_fit_on_its_node() -> None:
    """As after a crash between the allocation and the binding, when others took the node meanwhile."""
    world = World(a_slice(device("a"), pool="n1"), a_slice(device("b"), pool="n2"))
    held = claim(request())
    allocation = {
        "devices": {"results": [{"request": "gpu", "driver": DRIVER, "pool": "n1", "device": "a"}]},
        **on("n1"),
    }
    world.claim(held, allocation=allocation, reservedFor=[{"uid": "uid-p"}])
    world.core.pod_changed("default/full", None, pod("full", cpu="4", on="n1"), 0.0)
    world.pod("p", "c", cpu="1")
    world.decide()
    assert world.last["p"].claims_to_deallocate == ("default/c",)
    world.claim(held)
    assert world.decide() == {"p": "n2"}

    world.claim(held, allocation=allocation, reservedFor=[{"uid": "uid-p"}, {"uid": "uid-other"}])
    world.pod("q", "c", cpu="1")
    world.decide()
    assert world.last["q"].claims_to_deallocate == ()


def test_no_preemption_on_node_without_devices() -> None:
    world = World(a_slice(device("a"), pool="n2"), nodes=2)
    for name in ("n1", "n2"):
        world.core.pod_changed(f"default/{name}", None, pod(name, cpu="4", on=name), 0.0)
    world.claim(claim(request()))
    world.pod("p", "c", cpu="1", priority=10)
    assert world.decide() == {"p": "2 Insufficient cpu"}
    decision = world.last["p"]
    assert (decision.nominated, [one.key for one in decision.victims]) == ("n2", ["default/n2"])


def test_node_with_preferred_alternative_wins() -> None:
    world = World(
        a_slice(device("plain"), pool="n1"), a_slice(device("best", attributes={"fast": {"bool": True}}), pool="n3")
    )
    fast = selectors(f"device.attributes['{DRIVER}'].?fast.orValue(false)")
    either = [{"name": "fast", **wanted(selectors=fast)}, {"name": "any", **wanted()}]
    for i in range(2):
        world.claim(claim({"name": "gpu", "firstAvailable": either}, name=f"c{i}"))
        world.pod(f"p{i}", f"c{i}")
        assert list(world.decide().values()) == [("n3", "n1")[i]]


@pytest.mark.parametrize(
    ("expression", "expected"),
    [
        ("device.attributes['x'].y == 1", f"claim default/c: selector #0 on device {DRIVER}/n1/a: CEL runtime error"),
        ("device.", "claim default/c: selector #0: CEL compile error"),
    ],
)
def test_selector_error_is_reported(expression: str, expected: str) -> None:
    world = World(a_slice(device("a")))
    world.claim(claim(request(selectors=selectors(expression))))
    world.pod("p", "c")
    world.decide()
    assert world.last["p"].reason == "SchedulerError"
    assert world.last["p"].message.startswith(f'running "DynamicResources" filter plugin: {expected}')


@pytest.mark.parametrize(("good", "bad"), [("n1", "n2"), ("n2", "n1")])
def test_selector_that_fails_on_one_node_keeps_the_pod_off_all(good: str, bad: str) -> None:
    world = World(a_slice(device("a", attributes={"ok": {"bool": True}}), pool=good), a_slice(device("b"), pool=bad))
    world.claim(claim(request(selectors=selectors(f"device.attributes['{DRIVER}'].ok"))))
    world.pod("p", "c")
    assert world.decide() != {"p": good}
    assert f"on device {DRIVER}/{bad}/b: CEL runtime error" in world.last["p"].message
    world.pod("pinned", "c", nodeSelector={"kubernetes.io/hostname": good})
    assert world.decide()["pinned"] == good, "only nodes that pass the other filters count"


def test_a_restored_claim_replaces_a_copy_with_a_higher_version():
    cache = ResourceClaimCache()
    restored, lost = ({"metadata": {"name": "a", "resourceVersion": version}, "spec": {}} for version in "59")
    cache.on_claim_changed("default/a", lost)
    cache.on_claim_changed("default/a", restored)  # looks like a late event
    assert (cache.claims_up_to("8"), cache.claims_up_to("9")) == ({}, {"default/a": lost})
    cache.on_claim_changed("default/a", restored, replaced=lost)
    assert cache.get_claim("default/a") is restored
