"""The verdicts of `wait`, in an in-process cluster."""

import json
from functools import partial

import pytest

from kubus.client.failure_report import describe_custom_actors
from kubus.client.objects import WaitError
from kubus.client.wait_loop import Waiter, is_only_simulated
from kubus.simulation.cluster import InProcessCluster
from tests.processes.python.workloads import CRASHES, apply, workload
from tests.simulated.verdicts.custom_actors import binding_of, config_of
from tests.simulated.verdicts.subjects import assert_verdict, each_subject

pytestmark = pytest.mark.sweep

# The Deployment of each subject, and a part of the explanation. Only RBAC distinguishes "denied" from the last.
DEPLOYMENTS = {
    "dead": ({"annotations": {"simulated.kubus.dev/start-error": "no such file"}}, "0 of 1 Pods are ready"),
    "denied": ({}, "subject@w1: kubus:subject cannot patch deployments.apps"),
    "crashing": ({"annotations": CRASHES}, "exited with status 3"),
    "idle": ({"replicas": 0}, "nothing to wait for"),
    "never quiet": ({}, "has 1 container that Kubus only simulated, so nothing is known about the application"),
}


def wait(cluster, *arguments):
    verdicts = []
    actors = partial(describe_custom_actors, cluster.bus, cluster.directory, cluster.data_dir)
    try:
        cluster.run(Waiter(cluster.api, actors, verdicts.append).wait(*arguments, limit_s=3))
    except WaitError as error:
        assert verdicts == [error.verdict] and not error.verdict.passed
    else:
        assert verdicts[0].passed
    return verdicts[0]


@each_subject
def test_only_a_working_application_passes(subject):
    """An operator that writes all the time applies each Deployment."""
    options, explanation = DEPLOYMENTS[subject]
    with InProcessCluster(config=config_of("deployer")) as cluster:
        cluster.run(cluster.api.apply("clusterrolebindings.rbac.authorization.k8s.io", binding_of(subject)))
        order = {"metadata": {"name": "web"}, "data": {"deployment": json.dumps(workload("Deployment", **options))}}
        cluster.run(cluster.api.create("configmaps", order, "default"))
        verdict = wait(cluster)
        deployments = cluster.run(cluster.api.list("deployments.apps", "default"))["items"]
    assert len(deployments) == (subject != "denied")
    assert_verdict(subject, verdict)
    assert explanation in str(verdict) and is_only_simulated(verdict) == verdict.passed
    assert (verdict.outcome == "inconclusive") == (subject in ("denied", "idle"))


@pytest.mark.parametrize(
    ("annotations", "spec", "explanation"),
    [
        ({}, {}, "passed: jobs default/web exists, has 1 container"),
        ({}, {"suspend": True}, "passed: jobs default/web exists;"),
        (CRASHES, {"backoffLimit": 0}, "failed: Job default/web has failed: BackoffLimitExceeded"),
        (CRASHES, {}, "failed: Job default/web is progressing: none of its Pods has succeeded or stayed up"),
    ],
)
def test_a_job_must_not_only_exist(start_cluster, annotations, spec, explanation):
    cluster = start_cluster(nodes=1)
    template = workload("Deployment", annotations=annotations)["spec"]["template"]
    template["spec"]["restartPolicy"] = "Never"
    job = {"metadata": {"name": "web"}, "spec": {"template": template} | spec}
    cluster.run(cluster.api.create("jobs.batch", job, "default"))
    assert explanation in str(wait(cluster, "jobs", "web"))


def test_an_empty_cluster_and_a_daemon_set_without_nodes_are_inconclusive(in_process_cluster):
    assert wait(in_process_cluster).outcome == "inconclusive"
    daemon_set = workload("DaemonSet")
    daemon_set["spec"]["template"]["spec"]["nodeSelector"] = {"disk": "none"}
    apply(in_process_cluster, daemon_set)
    assert (
        str(wait(in_process_cluster, "ds", "web"))
        == "inconclusive: no node is eligible for its Pods: nodeSelector disk=none"
    )
