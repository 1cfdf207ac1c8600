"""sig-node: the deadlines, overhead and deletion of simulated Pods."""

import pytest

from tests.judges.conformance.pods import Space, condition_of, container, pod, status_of
from tests.judges.conformance.watching import watching

pytestmark = pytest.mark.sweep


def test_watch_follows_a_pod_from_creation_to_graceful_deletion(space: Space):
    """Pods, lifecycle"""
    empty = space.api.json("GET", space.path("pods"), labelSelector="of=life")
    assert empty["items"] == []
    start = empty["metadata"]["resourceVersion"]
    with watching(space.api, space.path("pods"), labelSelector="of=life", resourceVersion=start) as watch:
        name = space.start(pod(container(None), labels={"of": "life"}))
        assert len(space.list("pods", "of=life")) == 1
        assert watch.next()[0] == "ADDED"
        space.ready(name)
        space.delete("pods", name, grace_s=30)
        last = watch.until("DELETED", name)
    assert last["metadata"]["deletionTimestamp"] and last["spec"]["terminationGracePeriodSeconds"] > 0
    assert space.list("pods", "of=life") == []


def test_deadline_that_is_added_ends_a_running_pod(space: Space):
    """Pods, ActiveDeadlineSeconds"""
    name, deadline_s = space.start(pod(container(None), restartPolicy="Always")), 30
    space.ready(name)
    space.modify("pods", name, lambda found: found["spec"].update(activeDeadlineSeconds=deadline_s))
    space.ready(name)
    space.api.cluster.advance(deadline_s)
    found = space.ended(name)
    assert (found["status"]["phase"], found["status"]["reason"]) == ("Failed", "DeadlineExceeded")
    assert "terminated" in status_of(found)["state"]


def test_pod_gets_the_overhead_of_its_runtime_class(space: Space, whole: Space):
    """RuntimeClass Overhead field must be respected."""
    overhead = {"cpu": "10m", "memory": "1Mi"}
    fields = {"handler": "runc", "overhead": {"podFixed": overhead}}
    whole.create("node.k8s.io/v1/runtimeclasses", {"kind": "RuntimeClass", "metadata": {"name": "heavy"}, **fields})
    name = space.start(pod(container(None), runtimeClassName="heavy"))
    found = space.when(name, lambda found: condition_of(found, "PodScheduled") == "True", "it is scheduled")
    assert (found["spec"]["runtimeClassName"], found["spec"]["overhead"]) == ("heavy", overhead)
