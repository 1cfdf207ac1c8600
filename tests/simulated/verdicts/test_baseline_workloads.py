"""A reset waits for the workloads that worked at the baseline, and for no others."""

from unittest import mock

import pytest

from kubus.harness import baseline_workloads
from kubus.harness.baseline_workloads import BaselineWorkloads
from kubus.harness.clean_state import ResetTimeoutError
from tests.processes.python.workloads import apply, workload

SLOW = {"simulated.kubus.dev/start-latency-ms": "5000"}
BROKEN = {"simulated.kubus.dev/start-error": "no such file"}


@pytest.fixture
def baseline(in_process_cluster):
    apply(in_process_cluster, workload("Deployment", annotations=SLOW))
    apply(in_process_cluster, workload("Deployment", "broken", annotations=BROKEN))
    in_process_cluster.advance(10)
    workloads = BaselineWorkloads()
    in_process_cluster.run(workloads.add_working(in_process_cluster.api))
    return workloads


def test_it_waits_for_the_replacement_of_a_pod(in_process_cluster, baseline):
    cluster, api = in_process_cluster, in_process_cluster.api
    for pod in cluster.run(api.list("pods", "default"))["items"]:
        cluster.run(api.delete("pods", pod["metadata"]["name"], "default", grace_period_s=0))
    cluster.run(baseline.wait(api, revisions=1))
    pods = cluster.run(api.list("pods", "default"))["items"]
    assert [pod["status"]["containerStatuses"][0]["ready"] for pod in pods].count(True) == 1


def test_it_sends_no_request_if_no_workload_has_changed(in_process_cluster, baseline):
    in_process_cluster.run(baseline.wait(in_process_cluster.api, revisions=1))
    in_process_cluster.run(baseline.wait(api := mock.Mock(), revisions=1))
    assert api.mock_calls == []


def test_it_names_the_workload_that_does_not_recover(in_process_cluster, baseline, monkeypatch):
    monkeypatch.setattr(baseline_workloads, "RECOVERY_TIMEOUT_S", 0)
    apply(in_process_cluster, workload("Deployment", annotations=BROKEN))
    in_process_cluster.advance(10)
    with pytest.raises(ResetTimeoutError, match="(?s)Deployment default/web .*no such file"):
        in_process_cluster.run(baseline.wait(in_process_cluster.api, revisions=1))
