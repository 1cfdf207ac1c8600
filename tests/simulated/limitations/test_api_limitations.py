"""Limitations of the API server. If a test fails because one is gone, update limitations.md and coverage.yaml."""

import asyncio

import pytest

from kubus.api import features
from tests.actors.apiserver.api_harness import pod, serving, with_account

PODS = "/api/v1/namespaces/default/pods"


def request(method: str, path: str, body: dict | None = None) -> tuple[int, dict]:
    """Return the status and the body of a new API server's response."""

    async def send() -> tuple[int, dict]:
        async with serving() as api:
            await with_account(api)
            return await api.call(method, path, body)

    return asyncio.run(send())


@features.using(features.FeatureSet.of("1.32", {"InPlacePodVerticalScaling": True}, {}))
def test_enabled_alpha_gate_has_its_latest_behavior():
    container = {"name": "c", "image": "i", "resources": {"requests": {"cpu": "1"}}}
    _, created = request("POST", PODS, pod("a", containers=[container]))
    assert "resizePolicy" not in created["spec"]["containers"][0]


@features.using(features.FeatureSet("1.34"))
def test_cluster_ip_is_validated_strictly_without_the_gate():
    assert not features.enabled("StrictIPCIDRValidation")
    service = {"metadata": {"name": "a"}, "spec": {"clusterIP": "010.96.0.20", "ports": [{"port": 80}]}}
    code, status = request("POST", "/api/v1/namespaces/default/services", service)
    assert code == 422 and "spec.clusterIP" in status["message"]


def test_composite_pod_groups_cannot_be_enabled():
    with pytest.raises(features.FeatureError, match="cannot switch the API"):
        features.FeatureSet.of(
            "1.38", {"GenericWorkload": True}, {"scheduling.k8s.io/v1beta1/compositepodgroups": True}
        )


def test_openapi_has_no_zero_defaults():
    schemas = request("GET", "/openapi/v3/apis/coordination.k8s.io/v1")[1]["components"]["schemas"]
    assert "default" not in schemas["io.k8s.api.coordination.v1.Lease"]["properties"]["spec"]


def test_policy_has_at_most_1000_variables():
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods"]}
    spec = {
        "matchConstraints": {"resourceRules": [rule]},
        "validations": [{"expression": "true"}],
        "variables": [{"name": f"v{number}", "expression": "1"} for number in range(1001)],
    }
    path = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies"
    code, status = request("POST", path, {"metadata": {"name": "a"}, "spec": spec})
    assert code == 422 and "at most 1000" in status["message"]
