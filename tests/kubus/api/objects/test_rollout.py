"""When the rollout of each kind of workload is complete."""

import pytest

from kubus.api.objects.rollout import is_deployment_complete, is_rolled_out

PARTITIONED = {"updateStrategy": {"type": "RollingUpdate", "rollingUpdate": {"partition": 2}}}


def workload(kind, spec=None, **status):
    if kind == "DaemonSet":
        complete = dict.fromkeys(
            ("desiredNumberScheduled", "updatedNumberScheduled", "numberReady", "numberAvailable"), 3
        )
    else:
        complete = dict.fromkeys(("replicas", "updatedReplicas", "readyReplicas", "availableReplicas"), 3)
    return {
        "kind": kind,
        "metadata": {"generation": 2},
        "spec": {"replicas": 3} | (spec or {}),
        "status": {"observedGeneration": 2} | complete | status,
    }


@pytest.mark.parametrize("kind", ["Deployment", "ReplicaSet", "StatefulSet", "DaemonSet"])
def test_replicas_must_be_available_at_the_current_generation(kind):
    assert is_rolled_out(workload(kind))
    assert not is_rolled_out(workload(kind, observedGeneration=1))
    assert not is_rolled_out(workload(kind, availableReplicas=2, numberAvailable=2))


@pytest.mark.parametrize("kind", ["Deployment", "StatefulSet", "DaemonSet"])
def test_replicas_must_be_updated(kind):
    assert not is_rolled_out(workload(kind, updatedReplicas=2, updatedNumberScheduled=2))


def test_a_replica_set_has_no_updated_replicas():
    assert is_rolled_out(workload("ReplicaSet", updatedReplicas=0))


def test_a_partition_keeps_old_pods():
    assert [is_rolled_out(workload("StatefulSet", PARTITIONED, updatedReplicas=n)) for n in (0, 1, 3)] == [0, 1, 1]
    assert not is_rolled_out(workload("StatefulSet", PARTITIONED, updatedReplicas=1, availableReplicas=2))


@pytest.mark.parametrize("change", [{}, {"replicas": 4}, {"updatedReplicas": 2}, {"observedGeneration": 1}])
def test_a_deployment_is_complete_when_only_new_pods_remain(change):
    deployment = workload("Deployment", **change)
    assert is_deployment_complete(deployment, deployment["status"]) == is_rolled_out(deployment) == (not change)
