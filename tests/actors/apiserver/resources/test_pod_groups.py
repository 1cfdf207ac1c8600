"""Workloads and PodGroups of scheduling.k8s.io/v1beta1, which are stored but have no effect."""

import asyncio

import pytest
import yaml

from kubus.api import features
from tests.actors.apiserver.api_harness import Api, pod, serving, with_account
from tests.actors.apiserver.states import MemoryState

GROUP_VERSION = "scheduling.k8s.io/v1beta1"
ROOT = f"/apis/{GROUP_VERSION}/namespaces/default"
GANG = {"schedulingPolicy": {"gang": {"minCount": 2}}}


def run(scenario, version: str = "1.38", is_enabled: bool = True):
    async def main():
        async with serving(MemoryState(), bootstrap=False) as api:
            await api.must("POST", "/api/v1/namespaces", {"metadata": {"name": "default"}})
            return await scenario(api)

    with features.using(features.FeatureSet.of(version, {"GenericWorkload": True}, {GROUP_VERSION: is_enabled})):
        return asyncio.run(main())


def invalid_fields(response: tuple[int, dict]) -> list[str]:
    status, body = response
    return [] if status < 300 else [cause["field"] for cause in body["details"]["causes"]]


def test_the_api_needs_its_gate_and_a_version_that_has_it():
    assert [run(lambda api: api.get(f"{ROOT}/workloads"), is_enabled=each)[0] for each in (True, False)] == [200, 404]
    with pytest.raises(features.FeatureError, match="needs the feature gate GenericWorkload"):
        features.FeatureSet.of("1.37", {}, {GROUP_VERSION: True})
    with pytest.raises(features.FeatureError, match="does not serve the API that it has in Kubernetes 1.36"):
        features.FeatureSet.of("1.36", {"GenericWorkload": True})


@pytest.mark.parametrize(("version", "kept"), [("1.37", {}), ("1.38", {"preemptionPolicy": "Never"})])
def test_a_group_and_its_pods_are_stored_with_a_warning(version, kept):
    async def scenario(api: Api):
        await with_account(api)
        spec = GANG | {"preemptionPolicy": "Never", "parentCompositePodGroupName": "a"}
        group = await api.raw("POST", f"{ROOT}/podgroups", {"metadata": {"name": "g"}, "spec": spec})
        member = await api.raw(
            "POST", "/api/v1/namespaces/default/pods", pod("a", schedulingGroup={"podGroupName": "g"})
        )
        assert all("each Pod is scheduled on its own" in str(each.warnings) for each in (group, member))
        return (await api.must("GET", f"{ROOT}/podgroups/g"))["spec"]

    assert run(scenario, version) == GANG | {"disruptionMode": {"single": {}}} | kept


@pytest.mark.parametrize(
    ("resource", "spec", "fields"),
    [
        ("podgroups", "{schedulingPolicy: {}}", ["spec.schedulingPolicy"]),
        ("podgroups", "{schedulingPolicy: {basic: {}, gang: {minCount: 1}}}", ["spec.schedulingPolicy"]),
        ("podgroups", "{schedulingPolicy: {gang: {minCount: -1}}}", ["spec.schedulingPolicy.gang.minCount"]),
        (
            "podgroups",
            "{schedulingPolicy: {basic: {}}, workloadRef: {workloadName: A, templateName: a}}",
            ["spec.workloadRef.workloadName"],
        ),
        ("workloads", "{}", ["spec"]),
        (
            "workloads",
            "{podGroupTemplates: [{name: a.b, schedulingPolicy: {basic: {}}}]}",
            ["spec.podGroupTemplates[0].name"],
        ),
        (
            "workloads",
            "{podGroupTemplates: [&a {name: a, schedulingPolicy: {basic: {}}}, *a]}",
            ["spec.podGroupTemplates[1]"],
        ),
    ],
)
def test_an_invalid_spec_is_rejected(resource, spec, fields):
    body = {"metadata": {"name": "a"}, "spec": yaml.safe_load(spec)}
    assert invalid_fields(run(lambda api: api.post(f"{ROOT}/{resource}", body))) == fields


@pytest.mark.parametrize(
    ("template", "fields"),
    [
        ({"schedulingPolicy": {"gang": {"minCount": 3}}}, []),
        ({"schedulingPolicy": {"basic": {}}}, ["spec.podGroupTemplates[0].schedulingPolicy.basic"]),
        ({"priority": 1}, ["spec.podGroupTemplates[0].priority"]),
        ({"name": "b"}, ["spec.podGroupTemplates[0]", "spec.podGroupTemplates"]),
    ],
)
def test_only_the_size_of_a_gang_can_change(template, fields):
    async def scenario(api: Api):
        spec = {"podGroupTemplates": [GANG | {"name": "a"}]}
        await api.must("POST", f"{ROOT}/workloads", {"metadata": {"name": "w"}, "spec": spec})
        return await api.patch(
            f"{ROOT}/workloads/w", {"spec": {"podGroupTemplates": [GANG | {"name": "a"} | template]}}
        )

    assert invalid_fields(run(scenario)) == fields
