"""The list of everything that does not work, in an in-process cluster."""

import pytest

from kubus.api.errors import ApiError
from kubus.diagnosis.pods import diagnose_pod
from kubus.diagnosis.problems import DEFINITIONS, find_problems
from kubus.diagnosis.reader import Diagnostician, list_objects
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


def create_pod_with_claim(cluster, name, claim_name, namespace="default"):
    volumes = [{"name": "data", "persistentVolumeClaim": {"claimName": claim_name}}]
    spec = {"containers": [{"name": "main", "image": "app"}], "volumes": volumes}
    cluster.run(cluster.api.create("pods", {"metadata": {"name": name}, "spec": spec}, namespace))


def explained_pods(cluster):
    """Return what the report of a failed test and a timeout say, by subject."""
    pods = cluster.run(list_objects(cluster.api, "pods"))
    return {
        each.causes[0].subject: str(each) for each in cluster.run(Diagnostician(cluster.api).explain_problems(pods))
    }


@pytest.mark.parametrize("reference", ["shared/data", "/data", "data/", "../..", "a%2Fb", "a b/c"])
def test_a_reference_that_is_no_name_is_the_cause_of_its_own_pod(start_cluster, reference):
    cluster = start_cluster(nodes=1)
    create_pod_with_claim(cluster, "mistaken", reference)
    create_pod_with_claim(cluster, "other", "absent")
    cluster.advance(20)
    problems = problems_of(cluster)
    assert list(problems) == ["pods/mistaken", "pods/other"]
    for text in (str(problems["pods/mistaken"]), explained_pods(cluster)["Pod default/mistaken"]):
        assert reference in text and "it does not exist" in text


@pytest.fixture
def two_broken_pods(start_cluster):
    cluster = start_cluster(nodes=1)
    cluster.run(cluster.api.create("namespaces", {"metadata": {"name": "odd"}}))
    create(cluster, "secrets", {"metadata": {"name": "login"}, "stringData": {"password": "hunter2"}})
    cluster.advance(1)
    create_pod_with_claim(cluster, "first", "quoted", "odd")
    create_pod_with_claim(cluster, "second", "absent")
    cluster.advance(20)
    return cluster


def fail_requests(monkeypatch, cluster, part_of_path, code=500):
    call = cluster.api.call

    async def call_or_fail(verb, path, *arguments, **options):
        if part_of_path in path:
            raise ApiError(code, "InternalError", "planted error")
        return await call(verb, path, *arguments, **options)

    monkeypatch.setattr(cluster.api, "call", call_or_fail)


def test_an_object_whose_facts_cannot_be_read_is_one_finding(two_broken_pods, monkeypatch):
    create(two_broken_pods, *claim(storageClassName="ssd"))
    fail_requests(monkeypatch, two_broken_pods, "/storageclasses")
    problems = problems_of(two_broken_pods)
    assert "it cannot be diagnosed: planted error" in str(problems.pop("persistentvolumeclaims/web"))
    assert len(problems) == 2 and all("it does not exist" in str(each) for each in problems.values())


def test_unreadable_secrets_hide_only_the_causes_in_their_namespace(two_broken_pods, monkeypatch):
    fail_requests(monkeypatch, two_broken_pods, "/namespaces/odd/secrets")
    for second, first in (problems_of(two_broken_pods).values(), explained_pods(two_broken_pods).values()):
        assert "Pod odd/first" in str(first) and "planted error" in str(first) and "quoted" not in str(first)
        assert "PersistentVolumeClaim default/absent" in str(second)


def test_an_object_for_which_a_rule_raises_is_one_finding(two_broken_pods, monkeypatch):
    def diagnose_or_raise(pod, facts):
        return int("hunter2") if pod["metadata"]["name"] == "second" else diagnose_pod(pod, facts)

    monkeypatch.setattr("kubus.diagnosis.rules.diagnose_pod", diagnose_or_raise)
    problems = problems_of(two_broken_pods)
    explained = explained_pods(two_broken_pods)
    for text in (str(problems["pods/second"]), explained["Pod default/second"]):
        assert "it cannot be diagnosed: ValueError" in text and "hunter2" not in text
    assert "odd/quoted" in str(problems["pods/first"]) and "odd/quoted" in explained["Pod odd/first"]


@pytest.mark.parametrize("resource", ["ingresses", "networkpolicies", "customresourcedefinitions"])
def test_a_resource_that_cannot_be_listed_is_one_finding(two_broken_pods, monkeypatch, resource):
    fail_requests(monkeypatch, two_broken_pods, f"/v1/{resource}")
    unlisted, *others = problems_of(two_broken_pods).values()
    assert resource in str(unlisted) and "planted error" in str(unlisted)
    assert {problem.name for problem in others} == {"first", "second"}


def test_an_api_that_answers_no_request_is_an_error_and_no_finding(two_broken_pods, monkeypatch):
    fail_requests(monkeypatch, two_broken_pods, "/", code=503)
    with pytest.raises(ApiError, match="planted error"):
        problems_of(two_broken_pods)
