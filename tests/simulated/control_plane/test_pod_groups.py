"""The beta API of Workloads and PodGroups, which Kubus stores without scheduling by it."""

import re
from collections.abc import Iterator

import orjson
import pytest

from kubus.simulation.cluster import InProcessCluster
from tests.judges.conformance.access import Refused
from tests.judges.conformance.pods import Space
from tests.support.in_process import spaces_of

VERSION = "scheduling.k8s.io/v1beta1"
WORKLOADS, GROUPS = f"{VERSION}/workloads", f"{VERSION}/podgroups"
BASIC, GANG = {"schedulingPolicy": {"basic": {}}}, {"schedulingPolicy": {"gang": {"minCount": 2}}}
TEMPLATE = {"name": "a"} | GANG
POD = {"containers": [{"name": "a", "image": "a"}]}


@pytest.fixture(scope="module")
def space() -> Iterator[Space]:
    settings = {"feature_gates": {"GenericWorkload": True}, "runtime_config": {VERSION: True}}
    with InProcessCluster(seed=0, nodes=1, kubernetes_version="1.37", **settings) as cluster:
        space, _ = spaces_of(cluster)
        space.create(WORKLOADS, {"metadata": {"name": "stored"}, "spec": {"podGroupTemplates": [TEMPLATE]}})
        gated = {"schedulingConstraints": {"topology": [{"key": "a"}]}, "preemptionPolicy": "Never"}
        reference = {"workloadRef": {"workloadName": "stored", "templateName": "a"}}
        space.create(GROUPS, {"metadata": {"name": "stored"}, "spec": GANG | reference | gated})
        yield space


def test_group_is_defaulted_resized_and_listed(space: Space):
    spec = space.patch(GROUPS, "stored", {"spec": {"schedulingPolicy": {"gang": {"minCount": 3}}}})["spec"]
    assert sorted(spec) == ["disruptionMode", "schedulingPolicy", "workloadRef"]
    assert (spec["disruptionMode"], spec["schedulingPolicy"]) == ({"single": {}}, {"gang": {"minCount": 3}})
    condition = {"type": "PodGroupInitiallyScheduled", "status": "True", "reason": "Scheduled", "message": ""}
    conditions = [condition | {"lastTransitionTime": "2026-01-01T00:00:00Z"}]
    space.patch(GROUPS, "stored", {"status": {"conditions": conditions}}, "status")
    accept = "application/json;as=Table;v=v1;g=meta.k8s.io"
    table = orjson.loads(space.api.cluster.request("GET", f"/apis/{VERSION}/podgroups", accept=accept).body)
    assert [row["cells"][:4] for row in table["rows"]] == [["stored", "Gang", "stored", "Scheduled"]]


@pytest.mark.parametrize(
    ("resource", "spec", "error"),
    [
        (GROUPS, {}, 'spec.schedulingPolicy: Invalid value: "": must specify one of: `basic`, `gang`'),
        (GROUPS, {"schedulingPolicy": {"basic": {}, "gang": {"minCount": 1}}}, '"{basic, gang}": must specify exactly'),
        (GROUPS, {"schedulingPolicy": {"gang": {}}}, "gang.minCount: Required value"),
        (GROUPS, {"schedulingPolicy": {"gang": {"minCount": -1}}}, "greater than or equal to 1"),
        (GROUPS, BASIC | {"disruptionMode": {}}, "must specify one of: `single`, `all`"),
        (GROUPS, BASIC | {"priority": 1_000_000_001}, "spec.priority: Invalid value"),
        (GROUPS, BASIC | {"workloadRef": {"workloadName": "a"}}, "spec.workloadRef.templateName: Required value"),
        (WORKLOADS, {}, "must specify one of: `podGroupTemplates`"),
        (WORKLOADS, {"podGroupTemplates": [TEMPLATE] * 2}, "spec.podGroupTemplates[1]: Duplicate value"),
        (WORKLOADS, {"podGroupTemplates": [TEMPLATE] * 9}, "must have at most 8 items"),
        (WORKLOADS, {"podGroupTemplates": [TEMPLATE, BASIC | {"name": "b", "priority": 1}]}, "multiple priority"),
        (WORKLOADS, {"podGroupTemplates": [TEMPLATE], "controllerRef": {"kind": "a/b"}}, "controllerRef.kind: Invalid"),
        ("pods", POD | {"schedulingGroup": {"podGroupName": "A"}}, "spec.schedulingGroup.podGroupName: Invalid"),
    ],
)
def test_invalid_object_is_rejected(space: Space, resource: str, spec: dict, error: str):
    with pytest.raises(Refused, match=re.escape(error)):
        space.create(resource, {"metadata": {"name": "a"}, "spec": spec})


@pytest.mark.parametrize(
    ("resource", "spec", "error"),
    [
        (GROUPS, {"priority": 1}, "spec.priority: Invalid value: null: field is immutable"),
        (GROUPS, {"schedulingPolicy": {"gang": None, "basic": {}}}, "field cannot be cleared once set"),
        (WORKLOADS, {"podGroupTemplates": [TEMPLATE | {"name": "b"}]}, "item may not be added"),
        (WORKLOADS, {"podGroupTemplates": [TEMPLATE | {"name": "b"}]}, "item may not be removed"),
        (WORKLOADS, {"controllerRef": {"kind": "A", "name": "a"}}, "spec.controllerRef: Invalid value: null"),
    ],
)
def test_invalid_change_is_rejected(space: Space, resource: str, spec: dict, error: str):
    with pytest.raises(Refused, match=re.escape(error)):
        space.patch(resource, "stored", {"spec": spec})


def test_member_of_a_group_is_unschedulable(space: Space):
    group = {"podGroupName": "stored"}
    space.create("pods", {"metadata": {"name": "member"}, "spec": POD | {"schedulingGroup": group}})
    space.settle()
    member = space.get("pods", "member")
    assert "nodeName" not in member["spec"]
    assert "cannot schedule the Pods of a PodGroup" in member["status"]["conditions"][0]["message"]
