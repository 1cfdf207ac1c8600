"""sig-apps: the ordering and updates of StatefulSets, with simulated Pods."""

from collections.abc import Iterator
from typing import Any

import pytest

from tests.conformance.access import STRATEGIC, Api, Object
from tests.conformance.pods import Space, container, is_ready, pod, space_of
from tests.conformance.watching import watching
from tests.polling import eventually

pytestmark = pytest.mark.timeout(90)

STATEFUL_SETS = "apps/v1/statefulsets"
READY = "simulated.kubus.dev/ready"
PORT = 21017


@pytest.fixture
def own(api: Api, request: pytest.FixtureRequest) -> Iterator[Space]:
    with space_of(api, request.node.name.removeprefix("test_").replace("_", "-")) as space:
        yield space


def creates(own: Space, replicas: int, spec: Object | None = None, **fields: Any) -> None:
    """Create the StatefulSet `s`, with pods that can be made unready."""
    probed = container(None, readinessProbe={"httpGet": {"port": 80}, "periodSeconds": 1})
    of_pod = {**pod(probed)["spec"], "restartPolicy": "Always", **(spec or {})}
    template = {"metadata": {"labels": {"of": "s"}, "annotations": {READY: "true"}}, "spec": of_pod}
    wanted = {"replicas": replicas, "serviceName": "s", "selector": {"matchLabels": {"of": "s"}}, **fields}
    own.create(
        STATEFUL_SETS, {"kind": "StatefulSet", "metadata": {"name": "s"}, "spec": {**wanted, "template": template}}
    )


def pods_of(own: Space) -> dict[str, Object]:
    return {one["metadata"]["name"]: one for one in own.list("pods", "of=s")}


def has_ready(own: Space, count: int) -> dict[str, Object]:
    """Wait for this many ready Pods, and return them."""

    def found() -> bool:
        pods = pods_of(own)
        return len(pods) == count and all(map(is_ready, pods.values()))

    eventually(found, f"{count} pods are ready", 30)
    return pods_of(own)


def set_ready(own: Space, name: str, to_be_ready: bool) -> None:
    own.patch("pods", name, {"metadata": {"annotations": {READY: str(to_be_ready).lower()}}})


def make_ready(own: Space, are_ready: bool) -> None:
    """Set the readiness of all Pods, and wait until the controller has observed it."""
    pods = pods_of(own)
    for name in pods:
        set_ready(own, name, are_ready)
        own.when(name, lambda one: is_ready(one) is are_ready, "its readiness has changed", 20)

    def is_known() -> bool:
        count = own.get(STATEFUL_SETS, "s")["status"].get("readyReplicas", 0)
        return count >= len(pods) if are_ready else count == 0

    eventually(is_known, "the controller has seen it", 20)


def scale(own: Space, replicas: int) -> None:
    """Scale the StatefulSet, and wait until the controller has observed the new replica count."""
    wanted = own.patch(STATEFUL_SETS, "s", {"spec": {"replicas": replicas}})["metadata"]["generation"]
    eventually(lambda: own.get(STATEFUL_SETS, "s")["status"]["observedGeneration"] == wanted, "it has seen it", 20)


def test_stateful_set_scaling(own: Space):
    """StatefulSet, Scaling"""
    with watching(own.api, own.path("pods"), labelSelector="of=s") as watch:
        creates(own, 1)
        has_ready(own, 1)
        make_ready(own, False)
        scale(own, 3)
        assert list(pods_of(own)) == ["s-0"], "it waits for the first"
        make_ready(own, True)
        has_ready(own, 3)
        assert watch.order("ADDED", 3) == ["s-0", "s-1", "s-2"]
        make_ready(own, False)
        scale(own, 0)
        assert list(pods_of(own)) == ["s-0", "s-1", "s-2"], "it waits for those that are unwell"
        for name in ("s-2", "s-1"):  # the lowest unready Pod, s-0, is deleted without becoming ready
            set_ready(own, name, True)
        assert watch.order("DELETED", 3) == ["s-2", "s-1", "s-0"]


def test_stateful_set_burst_scaling(own: Space):
    """StatefulSet, Burst Scaling"""
    creates(own, 1, podManagementPolicy="Parallel")
    has_ready(own, 1)
    make_ready(own, False)
    scale(own, 3)
    eventually(lambda: len(pods_of(own)) == 3, "the unwell one keeps nobody from coming", 20)
    make_ready(own, False)
    scale(own, 0)
    eventually(lambda: not pods_of(own), "nor from going", 20)


def test_stateful_set_recreate_failed_pod(own: Space, whole: Space):
    """StatefulSet, Recreate Failed Pod"""
    place = {"nodeName": whole.list("nodes")[0]["metadata"]["name"]}
    taken = container(None, ports=[{"containerPort": PORT, "hostPort": PORT}])
    own.ready(own.start(pod(taken, name="in-the-way", **place)))
    with watching(own.api, own.path("pods"), labelSelector="of=s") as watch:
        creates(own, 1, {"containers": [taken], **place})
        while watch.until("MODIFIED", "s-0")["status"].get("phase") != "Failed":
            pass
        watch.until("DELETED", "s-0")
        watch.until("ADDED", "s-0")
    own.remove("in-the-way")
    has_ready(own, 1)


def test_stateful_set_rolling_update_with_partition(own: Space):
    """StatefulSet, Rolling Update with Partition"""

    def partition(ordinal: int) -> None:
        strategy = {"type": "RollingUpdate", "rollingUpdate": {"partition": ordinal}}
        own.patch(STATEFUL_SETS, "s", {"spec": {"updateStrategy": strategy}})

    def images() -> list[str]:
        pods = has_ready(own, 3)
        return [pods[name]["spec"]["containers"][0]["image"].rpartition("/")[2] for name in sorted(pods)]

    creates(own, 3)
    old, *_ = images()
    partition(3)
    new = {"containers": [{"name": "c", "image": "example.com/new:1"}]}
    own.patch(STATEFUL_SETS, "s", {"spec": {"template": {"spec": new}}}, kind=STRATEGIC)
    scale(own, 3)
    status = own.get(STATEFUL_SETS, "s")["status"]
    assert status["currentRevision"] != status["updateRevision"] and images() == [old] * 3
    partition(2)
    eventually(lambda: images() == [old, old, "new:1"], "the canary is new", 30)
    for name, before in pods_of(own).items():
        own.delete("pods", name)
        own.when(name, lambda one, uid=before["metadata"]["uid"]: one["metadata"]["uid"] != uid, "it is another", 20)
    assert images() == [old, old, "new:1"], "each has come back as it was"
    partition(0)
    eventually(lambda: images() == ["new:1"] * 3, "all are new", 30)

    def is_done() -> bool:
        status = own.get(STATEFUL_SETS, "s")["status"]
        return status["currentRevision"] == status["updateRevision"]

    eventually(is_done, "the new revision is the current one", 10)
