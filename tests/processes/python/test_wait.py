"""What `wait` accepts as a ready workload, and what it reports about one that is not."""

import asyncio

import pytest

from kubus.diagnosis import containers
from kubus.diagnosis.facts import MIN_UPTIME_S
from kubus.harness.cluster import ResettableCluster
from tests.kubus.diagnosis.places import wait
from tests.processes.python.workloads import CRASHES, KINDS, apply, workload
from tests.support.real_tier import need_real

POLL_S = 0.1


def poll(cluster, kind, condition=None, *, limit_s=5):
    """Wait in virtual time. Return the seconds that this took, and the error of a shorter wait at the beginning."""
    arguments, start_s = (KINDS[kind][1], "web", condition) if kind else (), cluster.now_s
    if early := wait(cluster, *arguments, limit_s=0.25):
        wait(cluster, *arguments, limit_s=limit_s)
    return cluster.now_s - start_s, str(early or "")


@pytest.mark.parametrize("kind", KINDS)
def test_min_ready_seconds_is_honoured(in_process_cluster, kind):
    apply(in_process_cluster, workload(kind, minReadySeconds=3))
    waited_s, reasons = poll(in_process_cluster, kind)
    assert 2 <= waited_s < 5, "timestamps are rounded down to seconds"
    assert "of which 0 have passed minReadySeconds" in reasons


def test_a_partitioned_stateful_set_is_accepted_with_its_old_pods(in_process_cluster):
    spec = {"replicas": 3, "updateStrategy": {"rollingUpdate": {"partition": 2}}}
    apply(in_process_cluster, workload("StatefulSet", **spec))
    in_process_cluster.settle()
    apply(in_process_cluster, workload("StatefulSet", script="sleep 2000", **spec))
    assert poll(in_process_cluster, "StatefulSet")[0] < 5
    pods = in_process_cluster.run(in_process_cluster.api.list("pods", "default"))["items"]
    assert [pod["spec"]["containers"][0]["command"][-1] for pod in pods] == ["sleep 1000", "sleep 1000", "sleep 2000"]


@pytest.mark.parametrize(
    ("kind", "awaited", "condition"),
    [*((kind, kind, None) for kind in KINDS), ("Deployment", "Deployment", "Available"), ("Deployment", None, None)],
)
def test_a_container_that_is_ready_only_until_it_crashes_is_not_accepted(in_process_cluster, kind, awaited, condition):
    apply(in_process_cluster, workload(kind, annotations=CRASHES))
    waited_s, reasons = poll(in_process_cluster, awaited, condition)
    assert waited_s >= 5 and "container c has stayed up for only" in reasons


@pytest.mark.parametrize("kind", ["Deployment", None])
def test_only_new_containers_that_can_exit_are_observed(in_process_cluster, kind, monkeypatch):
    apply(in_process_cluster, workload("Deployment"))
    assert poll(in_process_cluster, kind)[0] < 1
    monkeypatch.setattr(containers, "is_simulated", lambda pod: False)
    start_s = in_process_cluster.now_s
    assert wait(in_process_cluster, *(("deploy", "web") if kind else ())) is None
    assert 1 < in_process_cluster.now_s - start_s < MIN_UPTIME_S + 2 * POLL_S
    in_process_cluster.advance(1)
    assert poll(in_process_cluster, kind)[1] == ""


def test_an_async_condition_is_awaited_within_the_limit(in_process_cluster):
    def error_of(condition):
        return wait(in_process_cluster, "ns", "default", condition, limit_s=1)

    assert error_of(lambda found: asyncio.sleep(0, True)) is None
    assert "returned False" in str(error_of(lambda found: asyncio.sleep(0, False)))
    assert "the predicate timed out" in str(error_of(lambda found: asyncio.sleep(9, True)))
    with pytest.raises(TypeError, match="generator"):
        error_of(lambda found: (False for _ in found))


@pytest.mark.real
@pytest.mark.timeout(300)
def test_a_deployment_that_cannot_start_fails_with_its_last_output():
    need_real()
    cluster = ResettableCluster(real=True)
    try:
        cluster.wait(*cluster.apply(workload("Deployment", "healthy")))
        assert cluster.verdicts[-1].evidence.work == ("exists", "has 1 container that stayed up for 2 s")
        [broken] = cluster.apply(workload("Deployment", script="echo no $((1 + 1)) databases; exit 3"))
        with pytest.raises(AssertionError, match="waiting for deployments.apps.* default/web"):
            cluster.wait(broken, timeout_s=3)

        def is_backing_off(pod):
            return pod["status"]["containerStatuses"][0]["state"]["waiting"]["reason"] == "CrashLoopBackOff"

        [pod] = cluster.objects("pods", "default", label_selector="app=web")
        cluster.wait("pods", pod["metadata"]["name"], is_backing_off)
        for target in (broken, None):
            with pytest.raises(AssertionError, match=r"(?s)exited with status 3.*Log of Pod .*\n  no 2 databases"):
                cluster.wait(target, timeout_s=0)
            assert cluster.verdicts[-1].outcome == "failed" and "no 2 databases" in cluster.verdicts[-1].output
    finally:
        cluster.end()
