"""sig-apps and sig-scheduling on containerd: evicted and preempted Pods."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.conformance.access import Api, Object
from tests.conformance.pods import SLEEP, Space, condition_of, container, is_ready, pod
from tests.polling import eventually

pytestmark = [pytest.mark.real, pytest.mark.timeout(180)]

JOBS = "batch/v1/jobs"


def test_an_evicted_pod_is_no_failure_of_its_job(space: Space, tmp_path: Path):
    """Ensure pod failure policy allows to ignore failure matching on the DisruptionTarget condition"""
    marked = 'test -e /marks/$JOB_COMPLETION_INDEX && exit 0; touch /marks/$JOB_COMPLETION_INDEX; trap "exit 1" TERM; '
    once = container(marked + "sleep 1000000 & wait", volumeMounts=[{"name": "marks", "mountPath": "/marks"}])
    volume = {"name": "marks", "hostPath": {"path": str(tmp_path)}}
    rule = {"action": "Ignore", "onPodConditions": [{"type": "DisruptionTarget", "status": "True"}]}
    spec = {
        "completionMode": "Indexed",
        "completions": 2,
        "parallelism": 2,
        "backoffLimit": 0,
        "podFailurePolicy": {"rules": [rule]},
        "template": {"metadata": {"labels": {"of": "once"}}, "spec": pod(once, volumes=[volume])["spec"]},
    }
    space.create(JOBS, {"kind": "Job", "metadata": {"name": "once"}, "spec": spec})
    for index in ("0", "1"):
        eventually((tmp_path / index).exists, f"index {index} has begun", 60)
    for name in [one["metadata"]["name"] for one in space.list("pods", "of=once")]:
        body = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
        space.api.json("POST", space.path("pods", name, "eviction"), body)
    eventually(lambda: condition_of(space.get(JOBS, "once"), "Complete") == "True", "the job is complete", 60)
    status = space.get(JOBS, "once")["status"]
    assert (status["succeeded"], status.get("failed", 0)) == (2, 0)
    space.api.json("DELETE", space.path(JOBS, "once"), {"propagationPolicy": "Background"})


@pytest.fixture
def nearly_full(space: Space) -> Iterator[Object]:
    """A node with room for one pod of the size that is returned."""
    (node,) = Space(space.api, "").list("nodes")
    amount = {"example.com/slot": "1"}
    status = {"capacity": amount, "allocatable": amount}
    Space(space.api, "").patch("nodes", node["metadata"]["name"], {"status": status}, "status")
    yield {"requests": amount, "limits": amount}
    status = {"capacity": {"example.com/slot": None}, "allocatable": {"example.com/slot": None}}
    Space(space.api, "").patch("nodes", node["metadata"]["name"], {"status": status}, "status")


def test_kubelet_admits_the_preemptor_when_its_victim_is_gone(api: Api, space: Space, nearly_full: Object):
    """The victim keeps its grace period until the test shortens it."""
    stubborn = container('trap "" TERM; sleep 1000000 & wait; wait', resources=nearly_full)
    space.ready(space.start(pod(stubborn, name="victim", terminationGracePeriodSeconds=60)))
    system = Space(api, "kube-system")
    critical = pod(container(SLEEP, resources=nearly_full), name="takes-over", priorityClassName="system-node-critical")
    system.start(critical)
    found = system.when("takes-over", lambda one: one["status"].get("nominatedNodeName"), "it has a promise", 20)
    assert not found["spec"].get("nodeName") and is_ready(space.get("pods", "victim"))
    space.delete("pods", "victim", grace_s=1)
    system.ready("takes-over")
    assert not space.has("pods", "victim")
    system.remove("takes-over")
