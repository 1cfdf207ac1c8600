"""Tests for the discovery order of CRDs and extension API servers, which follows APIService priorities."""

from typing import Any

from tests.actors.apiserver.api_harness import Api, with_api
from tests.actors.apiserver.customresources.definitions import definition, established, version

API_SERVICES = "/apis/apiregistration.k8s.io/v1/apiservices"
AGGREGATED = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"


def api_service(group: str, of: str, most: int, priority: int) -> dict[str, Any]:
    spec = {"group": group, "version": of, "groupPriorityMinimum": most, "versionPriority": priority}
    service = {"name": "server", "namespace": "default"}
    return {
        "apiVersion": "apiregistration.k8s.io/v1",
        "kind": "APIService",
        "metadata": {"name": f"{of}.{group}"},
        "spec": {**spec, "service": service},
    }


async def discovered_versions(api: Api) -> dict[str, list[str]]:
    """Return the groups and versions in order, and check that both discovery formats agree."""
    groups = (await api.must("GET", "/apis"))["groups"]
    assert all(group["preferredVersion"] == group["versions"][0] for group in groups)
    listed = {group["name"]: [one["version"] for one in group["versions"]] for group in groups}
    items = (await api.must("GET", "/apis", accept=AGGREGATED))["items"]
    assert [(one["metadata"]["name"], [v["version"] for v in one["versions"]]) for one in items] == list(listed.items())
    return listed


@with_api()
async def test_crds_and_extension_servers_are_ordered_by_priority(api: Api):
    await established(api, definition(versions=[version("v1beta1"), version("v1", storage=False)]))
    for one in (
        api_service("early.example.com", "v1", 17_900, 1),
        api_service("late.example.com", "v1", 50, 1),
        api_service("stable.example.com", "v0", 1_000, 900),
    ):
        await api.must("POST", API_SERVICES, one)
    await api.server.barrier.wait_until_fresh()
    found = await discovered_versions(api)
    assert list(found)[:3] == ["apiregistration.k8s.io", "early.example.com", "apps"]
    assert list(found)[-3:] == ["stable.example.com", "metrics.k8s.io", "late.example.com"]
    assert found["stable.example.com"] == ["v0", "v1", "v1beta1"]
    one = await api.must("GET", "/apis/stable.example.com")
    assert one["preferredVersion"]["version"] == "v0"


@with_api()
async def test_outdated_local_api_services_are_updated(api: Api):
    """APIServices of an earlier release get the current priorities once. Those of extension servers are unchanged."""
    old = api_service("apps", "v1", 17_000, 15)
    del old["spec"]["service"]
    old["metadata"]["labels"] = {"kube-aggregator.kubernetes.io/automanaged": "onstart"}
    await api.must("POST", API_SERVICES, old)
    await api.must("POST", API_SERVICES, api_service("policy", "v1", 5, 5))
    await api.server.barrier.wait_until_fresh()
    await api.extensions.availability.reconcile_once()
    made = await api.must("GET", f"{API_SERVICES}/v1.apps")
    assert made["spec"]["groupPriorityMinimum"] == 17_800
    assert (await api.must("GET", f"{API_SERVICES}/v1.policy"))["spec"]["groupPriorityMinimum"] == 5
    await api.patch(f"{API_SERVICES}/v1.apps", {"spec": {"groupPriorityMinimum": 3}})
    await api.server.barrier.wait_until_fresh()
    await api.extensions.availability.reconcile_once()
    assert (await api.must("GET", f"{API_SERVICES}/v1.apps"))["spec"]["groupPriorityMinimum"] == 3
    assert (await api.get(f"{API_SERVICES}/v1.apiregistration.k8s.io"))[0] == 404
