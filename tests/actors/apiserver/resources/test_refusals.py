"""Tests for the field paths and messages of validation errors, by kind."""

import pytest

from kubus.api.errors import ApiError
from tests.actors.apiserver.resources.objects import created

CONTAINER = {"name": "c", "image": "i"}


def pod(**spec) -> dict:
    return {"metadata": {"name": "x"}, "spec": {"containers": [CONTAINER], **spec}}


def job(restart: str = "Never", **spec) -> dict:
    template = {"spec": {"restartPolicy": restart, "containers": [CONTAINER]}}
    return {"metadata": {"name": "x"}, "spec": {"template": template, **spec}}


def failures(**rule) -> dict:
    return {"podFailurePolicy": {"rules": [rule]}}


def enough(completions: int = 3, **rule) -> dict:
    return job(completionMode="Indexed", completions=completions, successPolicy={"rules": [rule]})


def many(**spec) -> dict:
    return job(completionMode="Indexed", completions=100_001, parallelism=1, backoffLimitPerIndex=1, **spec)


def cron(**spec) -> dict:
    return {"metadata": {"name": "x"}, "spec": {"schedule": "@daily", "jobTemplate": {"spec": job(**spec)["spec"]}}}


def service(**spec) -> dict:
    return {"metadata": {"name": "x"}, "spec": {"ports": [{"port": 80}], **spec}}


def backend(name: str) -> dict:
    return {"service": {"name": name, "port": {"number": 80}}}


def queues(count: int, hand: int, length: int) -> dict:
    queuing = {"queues": count, "handSize": hand, "queueLengthLimit": length}
    limited = {"limitResponse": {"type": "Queue", "queuing": queuing}}
    return {"metadata": {"name": "x"}, "spec": {"type": "Limited", "limited": limited}}


def quota(*scopes: str) -> dict:
    return {"metadata": {"name": "x"}, "spec": {"hard": {"pods": "1"}, "scopes": list(scopes)}}


CODES = {"operator": "In", "values": [1]}
APPARMOR = [{**CONTAINER, "securityContext": {"appArmorProfile": {"type": "X"}}}]
RULE = "spec.podFailurePolicy.rules[0]"
QUEUING = "spec.limited.limitResponse.queuing"
INDEXES, COUNT = (f"spec.successPolicy.rules[0].{name}" for name in ("succeededIndexes", "succeededCount"))
ZERO, UNORDERED, ELSEWHERE = {**CODES, "values": [0]}, {**CODES, "values": [2, 1]}, {**CODES, "containerName": "z"}


@pytest.mark.parametrize(
    ("kind", "obj", "field", "expected"),
    [
        ("Pod", pod(ephemeralContainers=[CONTAINER]), "spec.ephemeralContainers", "cannot be set on create"),
        ("Pod", pod(nodeName="n", schedulingGates=[{"name": "g"}]), "spec.nodeName", "until all schedulingGates"),
        ("Pod", pod(containers=APPARMOR), "spec.containers[0].securityContext.appArmorProfile.type", "Unsupported"),
        ("Job", job(manualSelector=True), "spec.selector", "Required value"),
        (
            "Job",
            job(manualSelector=True, selector={"matchLabels": {"a": "b"}}),
            "spec.template.metadata.labels",
            "`selector` does not match template `labels`",
        ),
        ("Job", job(**failures(action="X", onExitCodes=CODES)), f"{RULE}.action", "Unsupported value"),
        (
            "Job",
            job(**failures(action="FailIndex", onExitCodes=CODES)),
            f"{RULE}.action",
            "requires the backoff",
        ),
        (
            "Job",
            job(**failures(action="Ignore")),
            RULE,
            "specifying one of OnExitCodes and OnPodConditions is required",
        ),
        (
            "Job",
            job(**failures(action="Ignore", onExitCodes=ZERO)),
            f"{RULE}.onExitCodes.values[0]",
            "0",
        ),
        (
            "Job",
            job(**failures(action="Ignore", onExitCodes=UNORDERED)),
            f"{RULE}.onExitCodes.values",
            "ord",
        ),
        (
            "Job",
            job(**failures(action="Ignore", onExitCodes=ELSEWHERE)),
            f"{RULE}.onExitCodes.containerName",
            "must be one of the container or initContainer names",
        ),
        (
            "Job",
            job("OnFailure", **failures(action="Ignore", onExitCodes=CODES)),
            "spec.template.spec.restartPolicy",
            'only "Never" is supported when podFailurePolicy is specified',
        ),
        ("Job", job(backoffLimitPerIndex=1), "spec.backoffLimitPerIndex", "requires indexed completion mode"),
        ("Job", job(successPolicy={"rules": [{"succeededCount": 1}]}), "spec.successPolicy", "requires indexed"),
        (
            "Job",
            job(completionMode="Indexed", completions=1, successPolicy={"rules": [{}]}),
            "spec.successPolicy.rules[0]",
            "at least one of succeededCount or succeededIndexes",
        ),
        ("Job", enough(succeededIndexes="2-1"), INDEXES, "non-increasing order, previous: 2, current: 1"),
        ("Job", enough(succeededIndexes="1,0"), INDEXES, "non-increasing order, previous: 1, current: 0"),
        ("Job", enough(succeededIndexes="0-1-2"), INDEXES, "at most two parts separated by '-'"),
        ("Job", enough(succeededIndexes="all"), INDEXES, 'cannot convert string to integer for index: "all"'),
        ("Job", enough(succeededIndexes="1-3"), INDEXES, 'too large index: "3"'),
        ("Job", enough(succeededCount=4), COUNT, "must be less than or equal to 3 (the number of specified compl"),
        ("Job", enough(succeededCount=3, succeededIndexes="0,2"), COUNT, "equal to 2 (the number of indexes in the"),
        ("Job", many(), "spec.maxFailedIndexes", "must be specified when completions is above 100000"),
        ("Job", many(maxFailedIndexes=10_001), "spec.maxFailedIndexes", "less than or equal to 10000 when completions"),
        (
            "Job",
            {**job(completionMode="Indexed", completions=101), "metadata": {"name": "x" * 60}},
            "metadata.name",
            f"will not able to create pod with invalid DNS label: {'x' * 60}-100",
        ),
        ("CronJob", cron(selector={}), "spec.jobTemplate.spec.selector", "`selector` will be auto-generated"),
        (
            "CronJob",
            cron(manualSelector=True),
            "spec.jobTemplate.spec.manualSelector",
            'supported values: "nil", "false"',
        ),
        ("ControllerRevision", {"metadata": {"name": "x"}, "data": [1]}, "data", "data must be a valid JSON object"),
        ("ResourceQuota", quota("X"), "spec.scopes", "unsupported scope"),
        ("ResourceQuota", quota("BestEffort", "NotBestEffort"), "spec.scopes", "conflicting scopes"),
        ("Service", service(loadBalancerClass="a/b"), "spec.loadBalancerClass", "may only be used when `type`"),
        ("Service", service(externalIPs=["127.0.0.1"]), "spec.externalIPs[0]", "may not be in the loopback range"),
        ("Service", service(trafficDistribution="X"), "spec.trafficDistribution", "Unsupported value"),
        ("Service", service(ports=[{"port": 80, "appProtocol": "a b"}]), "spec.ports[0].appProtocol", "Invalid value"),
        ("PriorityClass", {"metadata": {"name": "system-x"}, "value": 1}, "metadata.name", "x is not a known system"),
        ("StorageClass", {"metadata": {"name": "x"}, "provisioner": "a b/c"}, "provisioner", "Invalid value"),
        (
            "PriorityLevelConfiguration",
            queues(2, 10, -1),
            f"{QUEUING}.handSize",
            "should not be greater than queues (2)",
        ),
        ("PriorityLevelConfiguration", queues(2, 10, -1), f"{QUEUING}.queueLengthLimit", "must be positive"),
        (
            "DeviceClass",
            {"metadata": {"name": "x"}, "spec": {"selectors": [{"cel": {"expression": "device +"}}]}},
            "spec.selectors[0].cel.expression",
            "compilation failed",
        ),
    ],
)
def test_invalid_object_is_rejected_with_field_and_message(kind, obj, field, expected):
    with pytest.raises(ApiError) as caught:
        created(kind, obj)
    found = {cause["field"]: cause["message"] for cause in caught.value.details["causes"]}
    assert expected in found.get(field, ""), found


@pytest.mark.parametrize(
    ("kind", "obj"),
    [
        ("Job", job(**failures(action="FailJob", onPodConditions=[{"type": "DisruptionTarget"}]))),
        ("Job", job(completionMode="Indexed", completions=2, backoffLimitPerIndex=1, maxFailedIndexes=2)),
        ("Job", enough(succeededIndexes="0,2", succeededCount=2)),
        ("Job", many(maxFailedIndexes=10_000)),
        ("Service", service(type="LoadBalancer", loadBalancerClass="a/b", trafficDistribution="PreferSameZone")),
        ("Service", {**service(), "metadata": {"name": "3scale"}}),
        ("Ingress", {"metadata": {"name": "x"}, "spec": {"defaultBackend": backend("3scale")}}),
        ("ResourceQuota", quota("Terminating", "PriorityClass")),
        (
            "DeviceClass",
            {"metadata": {"name": "x"}, "spec": {"selectors": [{"cel": {"expression": "device.driver == 'a'"}}]}},
        ),
    ],
)
def test_valid_object_is_accepted(kind, obj):
    assert created(kind, obj)
