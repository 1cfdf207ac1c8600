"""sig-api-machinery: garbage collection of dependents."""

import pytest

from tests.judges.conformance.control_plane.workloads import (
    CONTROLLERS,
    DEPLOYMENTS,
    REPLICA_SETS,
    controller,
    delete,
    deployment,
    has_pods,
    living,
    owners,
    reference,
)
from tests.judges.conformance.pods import Space, container, pod
from tests.judges.conformance.watching import watching

pytestmark = pytest.mark.sweep


def test_a_deployment_in_the_background(space: Space):
    """Garbage Collector, delete deployment,  propagation policy background"""
    space.create(DEPLOYMENTS, deployment("background"))
    has_pods(space, "background", 2)
    assert len(space.list(REPLICA_SETS, "of=background")) == 1
    delete(space, DEPLOYMENTS, "background", "Background")
    assert not space.has(DEPLOYMENTS, "background")
    space.settle()
    assert space.list(REPLICA_SETS, "of=background") == [], "the ReplicaSet is gone"
    assert space.list("pods", "of=background") == [], "its pods are gone"


def test_garbage_collector_delete_deployment_propagation_policy_orphan(space: Space):
    """Garbage Collector, delete deployment, propagation policy orphan"""
    space.create(DEPLOYMENTS, deployment("orphan"))
    has_pods(space, "orphan", 2)
    (before,) = space.list(REPLICA_SETS, "of=orphan")
    assert owners(before) == ["orphan"]
    delete(space, DEPLOYMENTS, "orphan", "Orphan")
    space.settle()
    assert not space.has(DEPLOYMENTS, "orphan"), "the Deployment is gone"
    (after,) = space.list(REPLICA_SETS, "of=orphan")
    assert (after["metadata"]["uid"], owners(after)) == (before["metadata"]["uid"], [])
    pods = {item["metadata"]["uid"] for item in living(space, "orphan")}
    space.patch(REPLICA_SETS, after["metadata"]["name"], {"spec": {"replicas": 3}})
    assert {item["metadata"]["uid"] for item in has_pods(space, "orphan", 3)} > pods


def test_a_controller_in_the_background(space: Space):
    """Garbage Collector, delete replication controller, propagation policy background"""
    with watching(space.api, space.path("pods")) as watch:  # the deletion overlaps the creation of the second Pod
        space.create(CONTROLLERS, controller("rc-background", 2))
        assert watch.next()[0] == "ADDED"
    delete(space, CONTROLLERS, "rc-background", "Background")
    space.settle()
    assert not space.has(CONTROLLERS, "rc-background"), "the controller is gone"
    assert space.list("pods", "of=rc-background") == [], "its pods are gone"


def test_orphaned_pods_outlive_their_controller(space: Space):
    """Garbage Collector, delete replication controller, propagation policy orphan"""
    space.create(CONTROLLERS, controller("rc-orphan", 12))
    uids = [item["metadata"]["uid"] for item in has_pods(space, "rc-orphan", 12)]
    delete(space, CONTROLLERS, "rc-orphan", "Orphan")
    space.api.cluster.advance(30)  # the time in which a faulty garbage collector would delete them
    assert not space.has(CONTROLLERS, "rc-orphan")
    orphans = {item["metadata"]["uid"]: owners(item) for item in living(space, "rc-orphan")}
    assert orphans == {uid: [] for uid in uids}


def test_garbage_collector_delete_replication_controller_after_owned_pods(space: Space):
    """Garbage Collector, delete replication controller, after owned pods"""
    space.create(CONTROLLERS, controller("foreground", 12))
    held = has_pods(space, "foreground", 12)[0]["metadata"]["name"]
    space.patch("pods", held, {"metadata": {"finalizers": ["conformance.example.com/hold"]}})
    delete(space, CONTROLLERS, "foreground", "Foreground")
    assert "foregroundDeletion" in space.get(CONTROLLERS, "foreground")["metadata"]["finalizers"]
    space.settle()
    assert len(space.list("pods", "of=foreground")) == 1, "all pods but one are gone"
    assert space.has(CONTROLLERS, "foreground"), "it stays as long as one of its pods"
    space.patch("pods", held, {"metadata": {"finalizers": None}})
    space.settle()
    assert not space.has(CONTROLLERS, "foreground"), "the controller is gone"
    assert space.list("pods", "of=foreground") == []


def test_garbage_collector_multiple_owners(space: Space):
    """Garbage Collector, multiple owners"""
    space.create(CONTROLLERS, controller("to-be-deleted", 10))
    stays = {"apiVersion": "v1", **space.create(CONTROLLERS, controller("to-stay", 0))}
    pods = [item["metadata"]["name"] for item in has_pods(space, "to-be-deleted", 10)]
    half = set(pods[:5])
    for name in half:
        more = {"op": "add", "path": "/metadata/ownerReferences/-", "value": reference(stays)}
        space.patch("pods", name, [more], kind="application/json-patch+json")
    delete(space, CONTROLLERS, "to-be-deleted", "Foreground")
    space.settle()
    assert not space.has(CONTROLLERS, "to-be-deleted"), "the first owner is gone"
    left = space.list("pods", "of=to-be-deleted")
    assert {item["metadata"]["name"] for item in left} == half
    assert not any("deletionTimestamp" in item["metadata"] for item in left)
    assert all(owners(item) == ["to-stay"] for item in left)


def test_garbage_collector_dependency_cycle(space: Space):
    """Garbage Collector, dependency cycle"""
    made = [space.create("pods", pod(container(None), name=f"circle-{number}")) for number in range(3)]
    for number, one in enumerate(made):
        owner = reference(
            {"apiVersion": "v1", "kind": "Pod", **made[number - 1]}, controller=True, blockOwnerDeletion=True
        )
        space.patch("pods", one["metadata"]["name"], {"metadata": {"ownerReferences": [owner]}})
    delete(space, "pods", "circle-0", "Foreground")
    space.settle()
    assert space.list("pods") == []
