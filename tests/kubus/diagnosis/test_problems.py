"""The list of everything that does not work, in an in-process cluster."""

import pytest

from kubus.api.errors import ApiError
from kubus.diagnosis.problems import DEFINITIONS, find_problems
from tests.kubus.diagnosis.objects import app, claim, create, job, named, service
from tests.kubus.diagnosis.places import from_trace
from tests.processes.python.workloads import CRASHES, apply, workload


def problems_of(cluster, namespace=None):
    return {
        f"{problem.resource}/{problem.name}": problem for problem in cluster.run(find_problems(cluster.api, namespace))
    }


def test_each_top_owner_is_listed_once_with_the_cause_that_a_trace_gives(start_cluster):
    cluster = start_cluster(nodes=1)
    apply(cluster, workload("Deployment", "healthy"))
    cluster.advance(3)
    assert not problems_of(cluster)
    refused = workload("Deployment", "refused")
    refused["spec"]["template"]["spec"]["serviceAccountName"] = "absent"
    slow = workload("Deployment", "a-slow-one", minReadySeconds=500)
    for obj in (refused, slow, workload("Deployment", "crashing", CRASHES, replicas=3)):
        apply(cluster, obj)
    template = {"spec": job({"backoffLimit": 0}, annotations=CRASHES)[1]["spec"]}
    create(cluster, *named("cronjobs.batch", {"schedule": "* * * * *", "jobTemplate": template}))
    create(cluster, *claim(storageClassName="ssd"))
    create(cluster, *service(selector={"app": "nothing"}))
    cluster.run(cluster.api.create("nodes", {"metadata": {"name": "lost"}}))
    cluster.advance(75)
    expected = {
        "nodes/lost": "it is not ready",
        "persistentvolumeclaims/web": "StorageClass ssd",
        "deployments.apps/crashing": "exited with status 3",
        "deployments.apps/refused": '"absent" not found',
        "cronjobs.batch/web": "exited with status 3",
        "services/web": "matches no Pod",
        "deployments.apps/a-slow-one": "is progressing",
    }
    problems = problems_of(cluster)
    assert list(problems) == list(expected)
    for target, cause in expected.items():
        lines = [line.strip() for line in str(problems[target]).splitlines()]
        assert cause in str(problems[target]) and len(lines) <= 3 and lines == from_trace(cluster, target)[: len(lines)]
    assert list(problems_of(cluster, "default")) == list(expected)[1:] and not problems_of(cluster, "kube-public")
    with pytest.raises(ApiError, match="not found"):
        problems_of(cluster, "defualt")


def test_a_stuck_deletion_is_listed_although_its_workload_works(start_cluster):
    cluster = start_cluster(nodes=1)
    held = workload("Deployment")
    held["spec"]["template"]["metadata"]["finalizers"] = ["example.com/hold"]
    apply(cluster, held)
    cluster.advance(3)
    (name,) = (pod["metadata"]["name"] for pod in cluster.run(cluster.api.list("pods", "default"))["items"])
    cluster.run(cluster.api.delete("pods", name, "default"))
    cluster.advance(3)
    assert not problems_of(cluster)
    cluster.advance(60)
    assert "example.com/hold" in str(problems_of(cluster)[f"pods/{name}"])


@pytest.mark.parametrize(
    ("condition", "listed"), [("Degraded", "sites.example.com/shop"), ("Ready", "deployments.apps/web")]
)
def test_a_custom_resource_stands_for_its_workload_unless_it_claims_to_work(start_cluster, condition, listed):
    cluster = start_cluster(nodes=1)
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    spec = {"group": "example.com", "scope": "Namespaced", "names": {"kind": "Site", "plural": "sites"}}
    spec["versions"] = [{"name": "v1", "served": True, "storage": True, "schema": schema}]
    cluster.run(cluster.api.create(DEFINITIONS, {"metadata": {"name": "sites.example.com"}, "spec": spec}))
    create(cluster, "secrets", {"metadata": {"name": "login"}, "stringData": {"password": "hunter2"}})
    cluster.advance(1)
    head = {"apiVersion": "example.com/v1", "kind": "Site"}
    status = {"conditions": [{"type": condition, "status": "True", "message": "with hunter2"}]}
    site = cluster.run(
        cluster.api.create("sites.example.com/v1", head | {"metadata": {"name": "shop"}, "status": status}, "default")
    )
    owned = workload("Deployment", annotations=CRASHES)
    owned["metadata"]["ownerReferences"] = [head | {"name": "shop", "uid": site["metadata"]["uid"], "controller": True}]
    apply(cluster, owned)
    cluster.advance(45)
    ((target, problem),) = problems_of(cluster).items()
    assert target == listed and "exited with status 3" in str(problem) and "hunter2" not in repr(problem)


def test_whole_lists_give_the_same_problems_as_single_queries(start_cluster, monkeypatch):
    cluster = start_cluster(nodes=1)
    create(cluster, *app(container={"image": "registry.invalid/web:1"}, spec={"replicas": 2}))
    create(cluster, *claim(storageClassName="ssd"))
    cluster.advance(5)
    expected = problems_of(cluster)
    monkeypatch.setattr("kubus.diagnosis.reader.MAX_SINGLE_QUERIES", 0)
    assert len(expected) == 2 and problems_of(cluster) == expected
