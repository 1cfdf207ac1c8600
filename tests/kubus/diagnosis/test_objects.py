"""Diagnoses of broken and healthy objects in an in-process cluster, which all features must agree on."""

from functools import partial

import pytest

from kubus.diagnosis.reader import Diagnostician, list_objects
from kubus.diagnosis.rules import diagnose
from kubus.simulation.cluster import InProcessCluster
from tests.kubus.diagnosis.objects import (
    app,
    claim,
    create,
    ingress,
    job,
    labeled_app,
    mounting,
    named,
    policy,
    service,
)
from tests.kubus.diagnosis.places import from_chaos, from_dashboard, from_trace, from_wait, wait
from tests.processes.python.workloads import CRASHES, apply, workload
from tests.support.in_process import SEED

BAD_IMAGE, PORT = {"image": "a.invalid/b:1"}, {"ports": [{"containerPort": 80}]}
QUOTA = named("resourcequotas", {"hard": {"pods": "0"}})
WITH_CLAIM = mounting(persistentVolumeClaim={"claimName": "web"})
SECRET = "secrets", {"metadata": {"name": "web"}, "stringData": {"password": "hunter22"}}
TARGET = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}
AUTOSCALER = named("horizontalpodautoscalers.autoscaling/v2", {"scaleTargetRef": TARGET, "maxReplicas": 2})
INIT_FAILS = {"simulated.kubus.dev/container.i.exit-code": "4"}

# By namespace: the health and a part of the cause of the last object.
CASES = {
    "cpu": ("failed", "Insufficient cpu", app(container={"resources": {"requests": {"cpu": "9999"}}})),
    "selector": ("failed", "nodeSelector disk=ssd", app(nodeSelector={"disk": "ssd"})),
    "scheduler": ("failed", "schedulerName mine", app(schedulerName="mine")),
    "gate": ("progressing", "scheduling gates a.io/b", app(schedulingGates=[{"name": "a.io/b"}])),
    "readiness-gate": ("progressing", "readiness gate a.io/b", app(readinessGates=[{"conditionType": "a.io/b"}])),
    "quota": ("failed", "exceeded quota", QUOTA, app()),
    "job-quota": ("failed", "exceeded quota", QUOTA, job()),
    "account": ("failed", '"absent" not found', app("StatefulSet", serviceAccountName="absent")),
    "priority": ("failed", "no PriorityClass", app("DaemonSet", priorityClassName="absent")),
    "image": ("failed", "cannot get the image a.invalid/b:1", app(container=BAD_IMAGE)),
    "job-image": ("failed", "cannot get the image", job(container=BAD_IMAGE)),
    "claim": ("failed", "PersistentVolumeClaim claim/web: it does not exist", WITH_CLAIM),
    "class": ("failed", "StorageClass fast: it does", claim(storageClassName="fast"), WITH_CLAIM, service(), ingress()),
    "crash": ("failed", "container c exited with status 3", app(annotations=CRASHES)),
    "ends": ("failed", "command that keeps running", app(annotations={"simulated.kubus.dev/run-seconds": "0.5"})),
    "init": (
        "failed",
        "init container i exited",
        app(annotations=INIT_FAILS, initContainers=[{"name": "i", "image": "i"}]),
    ),
    "redacted": (
        "failed",
        "bad <redacted>",
        SECRET,
        app(annotations={"simulated.kubus.dev/start-error": "bad hunter22"}),
    ),
    "job": ("failed", "exited with status 3", job({"backoffLimit": 0}, annotations=CRASHES)),
    "retry": ("progressing", "exited with status 3", job(annotations=CRASHES)),
    "paused": ("progressing", "spec.paused", app(spec={"paused": True})),
    "labels": ("failed", "closest labels are app=web", labeled_app("big"), app(), service(selector={"app": "wbe"})),
    "port": ("working", "only simulated", app(container=PORT), service(8080)),
    "port-name": ("failed", "targetPort http/TCP", app(), service("http")),
    "backend": ("failed", "no port 81, only 80", app(), service(), ingress(81)),
    "ingress-class": ("failed", "IngressClass other", app(), service(), ingress()),
    "scale-target": ("failed", "Deployment scale-target/web: it does not exist", AUTOSCALER),
    "no-request": ("progressing", "cannot scale: ", app(), AUTOSCALER),
    "closed": ("failed", "NetworkPolicy closed/deny: it denies", policy("deny"), app(), service()),
    "opened": ("working", "1 working Pod", policy("deny"), policy("allow", ingress=[{}]), app(), service()),
    "egress": ("working", "1 working Pod", policy("deny", policyTypes=["Egress"]), app(), service()),
    "others": ("working", "1 working Pod", policy("deny", podSelector={"matchLabels": {"a": "b"}}), app(), service()),
    "undeclared": ("working", "1 working Pod", app(), service(8080)),
    "zero": ("working", "wants none", app(spec={"replicas": 0}), service()),
    "unused": ("working", "when a Pod uses it", claim(storageClassName="late")),
    "optional": ("working", "1 available Pod", mounting(configMap={"name": "absent", "optional": True})),
    "suspended": ("working", "suspended", job({"suspend": True})),
    "secret": ("working", "no problem", SECRET),
    "budget": (
        "working",
        "0 evictions, because minAvailable=1",
        app(),
        named("poddisruptionbudgets.policy", {"minAvailable": 1, "selector": {}}),
    ),
    "policy-port": (
        "failed",
        "opens the targetPort 8080",
        policy("web", ingress=[{"ports": [{"port": 80}]}]),
        app(),
        service(8080),
    ),
    "balancer": (
        "progressing",
        "no external address",
        app(spec={"replicas": 0}),
        service(type="LoadBalancer", loadBalancerClass="a.io/b"),
    ),
    "ordinal": ("failed", "until web-0 is ready", app("StatefulSet", BAD_IMAGE, spec={"replicas": 2})),
}


@pytest.fixture(scope="module")
def cluster():
    with InProcessCluster(seed=SEED, nodes=1) as started:
        for name in CASES:
            create(started, "namespaces", {"metadata": {"name": name}}, None)
        late = {"metadata": {"name": "late"}, "provisioner": "a.io/b", "volumeBindingMode": "WaitForFirstConsumer"}
        create(started, "storageclasses.storage.k8s.io", late, None)
        started.settle()
        for name, (_, _, *objects) in CASES.items():
            for resource, obj in objects:
                create(started, resource, obj, name)
                started.advance(0.05)
        started.advance(33)
        yield started


@pytest.mark.parametrize("name", CASES)
def test_each_feature_names_the_same_cause(cluster, name):
    health, cause, *_, (resource, obj) = CASES[name]
    target = f"{resource.partition('/')[0]}/web"
    lines = from_trace(cluster, target, name)
    assert f" {health}: " in lines[0] and cause in " ".join(lines[:2])
    assert from_dashboard(cluster, target, name) == lines
    problem = [] if health == "working" else lines
    assert from_wait(cluster, target, name) == problem
    if "template" in obj.get("spec", ()):
        assert from_chaos(cluster, "app=web", name) == problem


def test_other_kinds_than_workloads_must_exist_and_not_have_failed(cluster):
    assert wait(cluster, "hpa", "web", namespace="no-request", limit_s=0) is None
    assert "matches no Pod" in str(wait(cluster, "services", "web", namespace="labels", limit_s=0))


def test_a_silent_kubelet_is_doubted_at_once_and_its_node_fails_later(start_cluster):
    cluster = start_cluster(nodes=1)
    apply(cluster, workload("Deployment", annotations={"simulated.kubus.dev/run-seconds": "9999"}))
    assert wait(cluster, limit_s=5) is None
    cluster.advance(1)
    cluster.stop_actor("kubelet@w1")
    assert from_wait(cluster, "deploy/web")[1] == "Cause: Node w1: its kubelet does not respond"
    cluster.advance(70)
    outcome, cause, _ = from_trace(cluster, "deploy/web")
    assert "has failed" in outcome and cause.startswith("Cause: Node w1: it is not ready")


@pytest.mark.parametrize("kind", ["Deployment", "StatefulSet"])
def test_a_workload_that_precedes_its_service_account_never_fails(start_cluster, kind):
    cluster = start_cluster(nodes=1)
    create(cluster, *app(kind, serviceAccountName="late"))
    for second in range(0, 30, 3):
        if second == 12:
            create(cluster, "serviceaccounts", {"metadata": {"name": "late"}})
        cluster.advance(3)
        assert "has failed" not in from_trace(cluster, f"{kind.lower()}/web")[0]
    assert from_wait(cluster, f"{kind.lower()}/web") == []


def test_a_cron_job_and_a_finalizer(start_cluster):
    cluster = start_cluster(nodes=1)
    template = {"spec": job({"backoffLimit": 0}, annotations=CRASHES)[1]["spec"]}
    create(cluster, *named("cronjobs.batch", {"schedule": "* * * * *", "jobTemplate": template}))
    create(cluster, "configmaps", {"metadata": {"name": "held", "finalizers": ["a.io/b"]}})
    cluster.run(cluster.api.delete("configmaps", "held", "default"))
    assert "is progressing" in from_trace(cluster, "cm/held")[0]
    cluster.advance(65)
    assert "has failed: it is being deleted, and waits for the finalizers a.io/b" in from_trace(cluster, "cm/held")[0]
    assert "exited with status 3" in from_trace(cluster, "cronjob/web")[1]


def test_the_failed_attempt_of_a_complete_job_does_not_count(start_cluster):
    cluster = start_cluster(nodes=1)
    create(cluster, *job(annotations={"simulated.kubus.dev/run-seconds": "3"}))
    cluster.advance(1)
    (pod,) = cluster.run(cluster.api.list("pods", "default"))["items"]
    cluster.run(cluster.api.patch("pods", pod["metadata"]["name"], {"spec": {"activeDeadlineSeconds": 1}}, "default"))
    assert wait(cluster, "jobs", "web", "Complete", limit_s=30) is None
    assert "has failed" in from_trace(cluster, f"pod/{pod['metadata']['name']}")[0]
    assert wait(cluster, limit_s=0) is None


def test_a_rollout_is_judged_by_its_new_pods(start_cluster):
    cluster = start_cluster(nodes=1)
    apply(cluster, workload("Deployment", annotations=CRASHES))
    cluster.advance(4)
    apply(cluster, workload("Deployment", annotations={"simulated.kubus.dev/start-latency-ms": "9000"}))
    cluster.advance(1)
    outcome, cause = from_trace(cluster, "deploy/web")
    assert "is progressing" in outcome and "has not started" in cause


@pytest.mark.parametrize("kind", ["Deployment", "StatefulSet"])
def test_a_workload_fails_while_the_cluster_keeps_taking_its_pods_but_not_the_user(start_cluster, kind):
    cluster, target = start_cluster(nodes=1), f"{kind.lower()}/web"
    create(cluster, *app(kind, tolerations=[{"key": "spot", "effect": "NoExecute", "tolerationSeconds": 10}]))
    for _ in range(3):
        cluster.advance(3)
        (pod,) = cluster.run(cluster.api.list("pods", "default"))["items"]
        cluster.run(cluster.api.delete("pods", pod["metadata"]["name"], "default"))
    cluster.advance(3)
    assert from_wait(cluster, target) == []
    cluster.run(cluster.api.patch("nodes", "w1", {"spec": {"taints": [{"key": "spot", "effect": "NoExecute"}]}}))
    cluster.advance(15)
    assert from_wait(cluster, target) == []
    cluster.advance(10)
    outcome, cause = from_wait(cluster, target)
    assert "has failed: it keeps losing its Pods" in outcome and "spot:NoExecute" in cause
    cluster.run(cluster.api.patch("nodes", "w1", {"spec": {"taints": []}}))
    assert from_wait(cluster, target) == []


def test_lists_of_the_whole_cluster_give_the_same_diagnoses_as_requests(cluster):
    resources = ("pods", "events", "nodes", "services", "replicasets.apps", "deployments.apps")
    known = {resource: cluster.run(list_objects(cluster.api, resource)) for resource in resources}
    evaluate = partial(Diagnostician(cluster.api).evaluate, diagnose, known["deployments.apps"], explains=True)
    assert cluster.run(evaluate(known=known)) == cluster.run(evaluate()) != cluster.run(evaluate(known={"pods": []}))
