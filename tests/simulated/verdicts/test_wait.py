"""The verdicts of `wait`, in an in-process cluster."""

import json
from functools import partial

import pytest

from kubus.client.failure_report import describe_custom_actors
from kubus.client.objects import WaitError
from kubus.client.wait_loop import Waiter
from kubus.diagnosis.model import Health
from kubus.simulation.cluster import InProcessCluster
from tests.kubus.diagnosis import places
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
    assert explanation in str(verdict)
    assert (verdict.outcome == "inconclusive") == (subject in ("denied", "idle"))


@pytest.mark.parametrize(
    ("annotations", "spec", "explanation"),
    [
        ({}, {}, "passed: jobs default/web has succeeded, has 1 container"),
        ({}, {"suspend": True}, "failed: Job default/web is suspended"),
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


def create_task(cluster, kind, exit_code, annotations=(), **spec):
    """Create a Job or Pod that stays up for long enough to work, and then exits."""
    ending = {"simulated.kubus.dev/exit-code": str(exit_code), "simulated.kubus.dev/run-seconds": "8"}
    template = workload("Deployment", annotations=ending | dict(annotations))["spec"]["template"]
    template["spec"]["restartPolicy"] = "Never"
    job = {"metadata": {}, "spec": {"template": template, "backoffLimit": 0} | spec}
    task = job if kind == "Job" else template
    task["metadata"]["name"] = "task"
    return cluster.run(cluster.api.create("jobs.batch" if kind == "Job" else "pods", task, "default"))


@pytest.mark.parametrize("exit_code", [0, 3])
@pytest.mark.parametrize("form", ["object", "name", "all"])
@pytest.mark.parametrize(
    ("kind", "options"),
    [("Job", {}), ("Job", {"ttlSecondsAfterFinished": 0}), ("Pod", {"annotations": {"helm.sh/hook": "test"}})],
)
def test_a_task_must_succeed_and_its_failure_ends_the_wait(start_cluster, kind, options, form, exit_code):
    cluster = start_cluster(nodes=1)
    task = create_task(cluster, kind, exit_code, **options)
    arguments = {"object": [task], "name": [f"{kind.lower()}s", "task"], "all": []}[form]
    error = places.wait(cluster, *arguments, limit_s=60)
    if exit_code:
        assert str(error).startswith("stopped waiting for") and error.verdict.outcome == "failed"
        assert f"{kind} default/task" in str(error)
    else:
        assert error is None


@pytest.mark.parametrize(("kind", "condition"), [("Job", Health.WORKING), ("Pod", None), ("Pod", "Ready")])
def test_what_only_has_to_run_passes_until_it_fails(start_cluster, kind, condition):
    cluster = start_cluster(nodes=1)
    task = create_task(cluster, kind, 3)
    assert places.wait(cluster, task, None, condition) is None
    assert places.wait(cluster, task, None, Health.FAILED) is None
    assert str(places.wait(cluster, task, None, condition)).startswith("stopped waiting for")


def test_a_timeout_names_the_job_that_still_runs(start_cluster):
    cluster = start_cluster(nodes=1)
    create_task(cluster, "Job", 0)
    assert "Job default/task has not finished" in str(places.wait(cluster, limit_s=5))
