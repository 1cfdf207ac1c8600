"""sig-apps: the ordering and updates of StatefulSets, with simulated Pods."""

from typing import Any

import pytest

from tests.judges.conformance.access import STRATEGIC, Object
from tests.judges.conformance.pods import IMAGE, Space, container, is_ready, pod
from tests.judges.conformance.watching import watching

pytestmark = pytest.mark.sweep

STATEFUL_SETS = "apps/v1/statefulsets"
READY = "simulated.kubus.dev/ready"
PORT = 21017


def creates(space: Space, replicas: int, spec: Object | None = None, **fields: Any) -> None:
    """Create the StatefulSet `s`, with pods that can be made unready."""
    probed = container(None, readinessProbe={"httpGet": {"port": 80}, "periodSeconds": 1})
    of_pod = {**pod(probed)["spec"], "restartPolicy": "Always", **(spec or {})}
    template = {"metadata": {"labels": {"of": "s"}, "annotations": {READY: "true"}}, "spec": of_pod}
    wanted = {"replicas": replicas, "serviceName": "s", "selector": {"matchLabels": {"of": "s"}}, **fields}
    space.create(
        STATEFUL_SETS, {"kind": "StatefulSet", "metadata": {"name": "s"}, "spec": {**wanted, "template": template}}
    )


def pods_of(space: Space) -> dict[str, Object]:
    return {one["metadata"]["name"]: one for one in space.list("pods", "of=s")}


def has_ready(space: Space, count: int) -> dict[str, Object]:
    """Assert that the settled cluster has this many Pods, all of them ready, and return them."""
    space.settle()
    pods = pods_of(space)
    assert [is_ready(pod) for pod in pods.values()] == [True] * count
    return pods


def set_ready(space: Space, name: str, to_be_ready: bool) -> None:
    space.patch("pods", name, {"metadata": {"annotations": {READY: str(to_be_ready).lower()}}})


def make_ready(space: Space, are_ready: bool) -> None:
    """Set the readiness of all Pods, and wait until the controller has observed it."""
    pods = pods_of(space)
    for name in pods:
        set_ready(space, name, are_ready)
        space.when(name, lambda one: is_ready(one) is are_ready, "its readiness has changed", 20)
    count = space.get(STATEFUL_SETS, "s")["status"].get("readyReplicas", 0)
    assert count >= len(pods) if are_ready else count == 0


def scale(space: Space, replicas: int) -> None:
    """Scale the StatefulSet, and wait until the controller has observed the new replica count."""
    wanted = space.patch(STATEFUL_SETS, "s", {"spec": {"replicas": replicas}})["metadata"]["generation"]
    space.settle()
    assert space.get(STATEFUL_SETS, "s")["status"]["observedGeneration"] == wanted, "it has seen it"


def test_stateful_set_scaling(space: Space):
    """StatefulSet, Scaling"""
    with watching(space.api, space.path("pods"), labelSelector="of=s") as watch:
        creates(space, 1)
        has_ready(space, 1)
        make_ready(space, False)
        scale(space, 3)
        assert list(pods_of(space)) == ["s-0"], "it waits for the first"
        make_ready(space, True)
        has_ready(space, 3)
        assert watch.order("ADDED", 3) == ["s-0", "s-1", "s-2"]
        make_ready(space, False)
        scale(space, 0)
        assert list(pods_of(space)) == ["s-0", "s-1", "s-2"], "it waits for those that are unwell"
        for name in ("s-2", "s-1"):  # the lowest unready Pod, s-0, is deleted without becoming ready
            set_ready(space, name, True)
        assert watch.order("DELETED", 3) == ["s-2", "s-1", "s-0"]


def test_stateful_set_burst_scaling(space: Space):
    """StatefulSet, Burst Scaling"""
    creates(space, 1, podManagementPolicy="Parallel")
    has_ready(space, 1)
    make_ready(space, False)
    scale(space, 3)
    space.settle()
    assert len(pods_of(space)) == 3, "the unwell one keeps nobody from coming"
    make_ready(space, False)
    scale(space, 0)
    space.settle()
    assert not pods_of(space), "nor from going"


def test_stateful_set_recreate_failed_pod(space: Space, whole: Space):
    """StatefulSet, Recreate Failed Pod"""
    place = {"nodeName": whole.list("nodes")[0]["metadata"]["name"]}
    taken = container(None, ports=[{"containerPort": PORT, "hostPort": PORT}])
    space.ready(space.start(pod(taken, name="in-the-way", **place)))
    with watching(space.api, space.path("pods"), labelSelector="of=s") as watch:
        creates(space, 1, {"containers": [taken], **place})
        while watch.until("MODIFIED", "s-0")["status"].get("phase") != "Failed":
            pass
        watch.until("DELETED", "s-0")
        watch.until("ADDED", "s-0")
    space.remove("in-the-way")
    has_ready(space, 1)


def test_stateful_set_rolling_update_with_partition(space: Space):
    """StatefulSet, Rolling Update with Partition"""

    def partition(ordinal: int) -> None:
        strategy = {"type": "RollingUpdate", "rollingUpdate": {"partition": ordinal}}
        space.patch(STATEFUL_SETS, "s", {"spec": {"updateStrategy": strategy}})

    def images() -> list[str]:
        pods = has_ready(space, 3)
        return [pods[name]["spec"]["containers"][0]["image"].rpartition("/")[2] for name in sorted(pods)]

    creates(space, 3)
    old, *_ = images()
    partition(3)
    new = {"containers": [{"name": "c", "image": "example.com/new:1"}]}
    space.patch(STATEFUL_SETS, "s", {"spec": {"template": {"spec": new}}}, kind=STRATEGIC)
    scale(space, 3)
    status = space.get(STATEFUL_SETS, "s")["status"]
    assert status["currentRevision"] != status["updateRevision"] and images() == [old] * 3
    partition(2)
    assert images() == [old, old, "new:1"], "the canary is new"
    for name, before in pods_of(space).items():
        space.delete("pods", name)
        space.when(name, lambda one, uid=before["metadata"]["uid"]: one["metadata"]["uid"] != uid, "it is another", 20)
    assert images() == [old, old, "new:1"], "each has come back as it was"
    partition(0)
    assert images() == ["new:1"] * 3, "all are new"
    status = space.get(STATEFUL_SETS, "s")["status"]
    assert status["currentRevision"] == status["updateRevision"]


def test_stateful_set_rolls_forward_and_back(space: Space):
    """StatefulSet, Rolling Update"""

    def revisions() -> tuple[str, str]:
        space.settle()
        status = space.get(STATEFUL_SETS, "s")["status"]
        return status["currentRevision"], status["updateRevision"]

    def versions() -> list[tuple[str, str]]:
        return [
            (item["spec"]["containers"][0]["image"], item["metadata"]["labels"]["controller-revision-hash"])
            for item in pods_of(space).values()
        ]

    def roll_out(image: str) -> str:
        """Change the image while a Pod is unready, let the rollout finish, and return its revision."""
        before = versions()
        set_ready(space, "s-1", False)
        space.when("s-1", lambda found: not is_ready(found), "it is unready")
        change = {"spec": {"template": {"spec": {"containers": [{"name": "c", "image": image}]}}}}
        with watching(space.api, space.path("pods")) as watch:
            space.patch(STATEFUL_SETS, "s", change, kind=STRATEGIC)
            current, update = revisions()
            assert current != update and versions() == before
            set_ready(space, "s-1", True)
            assert watch.order("DELETED", 3) == ["s-2", "s-1", "s-0"]
        has_ready(space, 3)
        assert revisions() == (update, update)
        assert versions() == [(image, update)] * 3
        return update

    creates(space, 3)
    first, update = revisions()
    assert first == update and versions() == [(IMAGE, first)] * 3
    assert roll_out("example.com/new:1") != first
    assert roll_out(IMAGE) == first
    assert len(space.list("apps/v1/controllerrevisions")) == 2
