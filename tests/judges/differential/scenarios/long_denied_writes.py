"""Compares what the controllers and the scheduler report, in statuses and Events, when a webhook denies their writes.

The webhook denies a request if the object's name, which its dependents inherit, has the form `no-OPERATION-RESOURCE`.
"""

import asyncio
import re
from pathlib import Path

import pytest

from tests.judges.differential.scenarios import campaign, clusters, snapshot
from tests.judges.differential.scenarios.clusters import View
from tests.judges.differential.scenarios.runner import Runner
from tests.judges.differential.scenarios.steps import Object, Step, create, kubelet, node, patch, wait
from tests.judges.differential.scenarios.workloads import APP, pod, template, workload
from tests.processes.envtest.contract import ADMISSION, named, webhook_server

pytestmark = pytest.mark.long

DENIAL = "not by this name"
GENERATED = re.compile(r"s\d{6}|\w{8}(-\w{4}){3}-\w{12}|(?<=-)[b-df-hj-np-tv-z0-9]{5,10}\b")
# Kubernetes records this Event about Endpoints without a namespace, so it does not appear beside the Service.
KNOWN = "Event/Service Warning FailedToCreateEndpoint"
CLAIM = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
JOB_TEMPLATE = template(restartPolicy="Never")
NEW_IMAGE = {"spec": {"template": {"spec": {"containers": [{"name": "main", "image": "v2"}]}}}}


def renamed(name: str, creation: Step) -> Step:
    return create(creation["object"] | named(name))


def denied(name: str, creation: Step, *changes: Object) -> list[Step]:
    patches = [patch(creation["kind"], name, change) for change in changes]
    return [node("a"), renamed(name, creation), *([kubelet("ready"), *patches] if changes else ())]


SERVICE = create({"kind": "Service", "spec": {"selector": APP, "ports": [{"port": 80}]}})
SCALED = ("ReplicaSet", "ReplicationController", "Deployment", "StatefulSet")
SCENARIOS = {
    **{f"{kind} creates a Pod": denied("no-create-pods", workload(kind)) for kind in (*SCALED, "DaemonSet")},
    **{f"{kind} deletes a Pod": denied("no-delete-pods", workload(kind), {"spec": {"replicas": 0}}) for kind in SCALED},
    "DaemonSet deletes a Pod": denied("no-delete-pods", workload("DaemonSet"), NEW_IMAGE),
    "Job creates a Pod": denied("no-create-pods", workload("Job", JOB_TEMPLATE)),
    "Job deletes a Pod": [  # not a ready one, which Kubernetes subtracts from status.ready although it stays
        *denied("no-delete-pods", workload("Job", JOB_TEMPLATE)),
        patch("Job", "no-delete-pods", {"spec": {"parallelism": 0}}),
    ],
    "Deployment creates a ReplicaSet": denied("no-create-replicasets", workload("Deployment")),
    "StatefulSet creates a claim": denied(
        "no-create-persistentvolumeclaims",
        workload("StatefulSet", volumeClaimTemplates=[named("data") | {"spec": CLAIM}]),
    ),
    "CronJob creates a Job": [
        *denied(
            "no-create-jobs",
            create(
                {
                    "kind": "CronJob",
                    "spec": {"schedule": "* * * * *", "jobTemplate": {"spec": {"template": JOB_TEMPLATE}}},
                }
            ),
        ),
        wait(61),
    ],
    "Service creates Endpoints": denied("no-create-endpoints", SERVICE),
    "Service creates an EndpointSlice": denied("no-create-endpointslices", SERVICE),
    "Service updates Endpoints": [*denied("no-update-endpoints", SERVICE), pod("a"), kubelet("ready")],
    "Service updates an EndpointSlice": [
        node("a"),
        pod("a"),
        kubelet("ready"),
        renamed("no-update-endpointslices", SERVICE),
        kubelet("unready"),
    ],
    "Pod creates an ephemeral claim": denied(
        "no-create-persistentvolumeclaims",
        pod("", volumes=[{"name": "data", "ephemeral": {"volumeClaimTemplate": {"spec": CLAIM}}}]),
    ),
    "scheduler binds a Pod": denied("no-create-binding", pod("")),
}


def respond(path: str, request: Object) -> Object:
    metadata = (request.get("object") or request["oldObject"])["metadata"]
    rule = f"no-{request['operation'].lower()}-{request.get('subResource') or request['resource']['resource']}"
    is_denied = re.search(rf"{rule}\b", metadata.get("name") or metadata["generateName"])
    return {"allowed": False, "status": {"code": 403, "message": DENIAL}} if is_denied else {"allowed": True}


def event_differences(kubus: View, reference: View) -> list[str]:
    """Also compare the messages of the Events that report the denial."""
    own, expected = (
        {key: GENERATED.sub("*", message) for key, message in view.events.items() if DENIAL in message}
        for view in (kubus, reference)
    )
    differing = (key for key in own | expected if own.get(key) != expected.get(key))
    messages = [f"Event/{' '.join(key)}: kubus={own.get(key)} reference={expected.get(key)}" for key in differing]
    return [line for line in messages + snapshot.event_differences(kubus, reference) if not line.startswith(KNOWN)]


async def compare(endpoints, client_config: Object) -> campaign.Report:
    rule = {"apiGroups": ["*"], "apiVersions": ["*"], "operations": ["*"], "scope": "Namespaced"}
    resources = ["pods", "pods/binding", "replicasets", "jobs", "persistentvolumeclaims", "endpoints", "endpointslices"]
    hook = {"name": "deny.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None"}
    hook |= {"clientConfig": client_config, "rules": [rule | {"resources": resources}]}
    hook["matchConditions"] = [{"name": "named", "expression": "request.name.contains('no-')"}]
    probe = template() | named("no-create-pods")
    async with clusters.connected(endpoints) as planes:
        for plane in planes:
            await plane.require(
                "POST", f"{ADMISSION}/validatingwebhookconfigurations", named("deny") | {"webhooks": [hook]}
            )
            async with asyncio.timeout(clusters.RESPONSE_TIMEOUT_S):
                while DENIAL not in str(
                    await plane.request("POST", "/api/v1/namespaces/default/pods?dryRun=All", probe)
                ):
                    await asyncio.sleep(clusters.PROBE_PERIOD_S)
        runner = Runner(planes, campaign.CONCURRENCY, event_differences=event_differences)
        return await campaign.compare(runner, SCENARIOS, shrunk=0, attempts=1)


@pytest.mark.timeout(1800)
def test_denied_writes_are_reported_alike(tmp_path: Path):
    with clusters.started() as endpoints, webhook_server(tmp_path, respond) as client_config:
        report = asyncio.run(compare(endpoints, client_config))
    print(report.summary())
    report.check()
