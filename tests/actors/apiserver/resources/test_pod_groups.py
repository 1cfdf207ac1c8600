"""Workloads and PodGroups of scheduling.k8s.io/v1beta1, which are stored but have no effect."""

import asyncio

import pytest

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
        assert all("leaves the Pods of a PodGroup pending" in str(each.warnings) for each in (group, member))
        return (await api.must("GET", f"{ROOT}/podgroups/g"))["spec"]

    assert run(scenario, version) == GANG | {"disruptionMode": {"single": {}}} | kept
