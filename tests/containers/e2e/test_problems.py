"""`kubus problems` and `Cluster.problems`."""

import json

import pytest

import kubus
from tests.conftest import brought_up
from tests.processes.python.workloads import workload
from tests.support.cluster import Cluster
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = pytest.mark.processes


def test_the_exit_status_and_both_formats_follow_the_health(shared_cluster: Cluster):
    def problems(*words: str, status: int):
        return shared_cluster.kubus("problems", "-n", "problems", *words, status=status)

    assert '"problems" not found' in problems(status=1).stderr
    web = workload("Deployment", minReadySeconds=500) | {"metadata": {"name": "web", "namespace": "problems"}}
    with kubus.connect(shared_cluster.data_dir) as client:
        client.create("namespaces", {"metadata": {"name": "problems"}})
        try:
            assert problems(status=0).stdout == "No problems found in the namespace problems.\n"
            client.apply(web)
            assert problems(status=7).stdout.startswith("Deployment problems/web is progressing")
            web["spec"]["template"]["spec"]["containers"][0]["image"] = "registry.invalid/web:1"
            client.apply(web)
            client.wait(web, condition=lambda _: client.problems("problems")[0].diagnosis.health == "failed")
            verdict, cause, _, summary = problems(status=1).stdout.splitlines()
            assert "has failed" in verdict and "registry.invalid" in cause and summary == "1 failed, 0 progressing."
            (problem,) = json.loads(problems("-o", "json", status=1).stdout)["problems"]
            assert (problem["resource"], problem["namespace"], problem["name"]) == (
                "deployments.apps",
                "problems",
                "web",
            )
            assert "registry.invalid" in problem["diagnosis"]["causes"][-1]["text"]
        finally:
            client.delete("namespaces", "problems")


@pytest.fixture
def new_cluster():
    need_real()
    yield from brought_up(real=True)


@pytest.mark.real
def test_a_new_cluster_with_containers_has_no_problem(new_cluster: Cluster):
    with kubus.connect(new_cluster.data_dir) as client:
        client.wait("services", "kube-scheduler", kubus.Health.WORKING, namespace="kube-system")
        eventually(lambda: not client.problems(), "the cluster's own objects work")
    assert new_cluster.kubus("problems").stdout == "No problems found in the cluster.\n"
