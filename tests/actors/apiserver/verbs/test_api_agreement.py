"""Responses that the comparison with kube-apiserver established, for behavior that all kinds share."""

import asyncio
from typing import Any

import pytest

from kubus.actors.apiserver.request.call import ApiCall
from kubus.api.meta import deep_copy
from tests.actors.apiserver.api_harness import config_map, pod, serving, with_account
from tests.actors.apiserver.resources.objects import created, resource
from tests.actors.apiserver.verbs.apply_requests import apply

CMS = "/api/v1/namespaces/default/configmaps"
PODS = "/api/v1/namespaces/default/pods"
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"
TOKEN = "/api/v1/namespaces/default/serviceaccounts/default/token"
TIME, ZERO_TIME = "2020-01-02T03:04:05Z", "0001-01-01T00:00:00Z"


def with_one_api(test):
    """Run an async test on the default datastore only, because nothing here depends on the datastore."""

    def run():
        async def main():
            async with serving() as api:
                await with_account(api)
                await test(api)

        asyncio.run(main())

    return run


def deployment(name: str = "d") -> dict[str, Any]:
    spec = {key: created("Deployment")["spec"][key] for key in ("selector", "template")}
    return {"kind": "Deployment", "apiVersion": "apps/v1", "metadata": {"name": name}, "spec": spec | {"replicas": 2}}


def fields_of(obj: dict[str, Any], subresource: str = "") -> dict[str, Any]:
    entries = obj["metadata"]["managedFields"]
    return next(entry["fieldsV1"] for entry in entries if entry.get("subresource", "") == subresource)


@with_one_api
async def test_objects_have_the_zero_values_of_go(api):
    role = await api.must(
        "POST", "/apis/rbac.authorization.k8s.io/v1/clusterroles", {"metadata": {"name": "r"}, "rules": []}
    )
    assert role["rules"] is None
    lease = await api.must(
        "POST", "/apis/coordination.k8s.io/v1/namespaces/default/leases", {"metadata": {"name": "l"}}
    )
    assert lease["spec"] == {}
    secret = await api.must(
        "POST", "/api/v1/namespaces/default/secrets", {"metadata": {"name": "s"}, "data": {"a": None}}
    )
    assert secret["data"] == {"a": ""}

    made = await api.must("POST", PODS, pod("p"))
    copy = {"metadata": {"name": "copy"}, "spec": made["spec"]}  # its token volume is validated like any other
    assert (await api.must("POST", PODS, copy))["spec"] == made["spec"]
    condition = {"type": "Tested", "lastTransitionTime": ZERO_TIME}
    _, patched = await api.patch(f"{PODS}/p/status", {"status": {"conditions": [condition]}})
    expected = {"type": "Tested", "status": "", "lastProbeTime": None, "lastTransitionTime": None}
    assert patched["status"]["conditions"] == [expected]
    owned = fields_of(patched, "status")["f:status"]["f:conditions"]['k:{"type":"Tested"}']
    assert set(owned) == {".", *(f"f:{name}" for name in expected)}
    assert await api.must("PUT", f"{PODS}/p/status", patched) == patched, "writing it back changes nothing"


@with_one_api
async def test_an_update_keeps_the_template_that_an_earlier_release_stored(api):
    stored = deep_copy(await api.must("POST", f"{DEPLOYMENTS}?dryRun=All", deployment()))
    claim = {"spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}}
    template = stored["spec"]["template"]
    template["metadata"]["creationTimestamp"] = ZERO_TIME
    template["spec"]["volumes"] = [{"name": "v", "ephemeral": {"volumeClaimTemplate": claim}}]
    del template["spec"]["dnsPolicy"]
    await api.server.store.create(resource("Deployment"), "default", "d", stored)

    _, labeled = await api.patch(f"{DEPLOYMENTS}/d", {"metadata": {"labels": {"a": "b"}}})
    assert (labeled["spec"], labeled["metadata"]["generation"]) == (stored["spec"], 1)
    _, scaled = await api.patch(f"{DEPLOYMENTS}/d", {"spec": {"replicas": 5}})
    assert (scaled["spec"]["template"], scaled["spec"]["replicas"]) == (template, 5)
    _, edited = await api.patch(f"{DEPLOYMENTS}/d", {"spec": {"template": {"spec": {"hostname": "h"}}}})
    assert edited["spec"]["template"]["spec"]["volumes"][0]["ephemeral"]["volumeClaimTemplate"]["metadata"] == {}


@with_one_api
async def test_an_update_needs_a_name_and_cannot_start_a_deletion(api):
    await api.must("POST", CMS, config_map("a"))
    assert (await api.put(f"{CMS}/a", {"data": {}}))[0] == 400
    assert (await api.patch(f"{CMS}/a", {"metadata": None}))[0] == 400
    assert (await api.patch(f"{CMS}/a", {"apiVersion": None}))[0] == 400
    for name, value in (
        ("deletionTimestamp", TIME),
        ("deletionTimestamp", ZERO_TIME),
        ("deletionGracePeriodSeconds", 1),
        ("uid", "other"),
    ):
        status, error = await api.patch(f"{CMS}/a", {"metadata": {name: value}})
        assert (status, error["details"]["causes"][0]["field"]) == (422, f"metadata.{name}")
    assert "selfLink" not in (await api.patch(f"{CMS}/a", {"metadata": {"selfLink": "/"}}))[1]["metadata"]


@with_one_api
async def test_subresources_change_only_the_metadata_that_kubernetes_allows(api):
    await api.must("POST", PODS, pod("p"))
    owner = {"apiVersion": "v1", "kind": "Node", "name": "n", "uid": "u"}
    change = {"labels": {"a": "b"}, "finalizers": ["example.com/f"], "ownerReferences": [owner]}
    for subresource, expected in (
        ("ephemeralcontainers", set()),
        ("resize", set()),
        ("status", {"labels", "finalizers"}),
    ):
        _, patched = await api.patch(f"{PODS}/p/{subresource}", {"metadata": change})
        assert patched["metadata"].keys() & change.keys() == expected, subresource


@with_one_api
async def test_applying_null_conflicts_with_the_owner_of_a_value(api):
    await apply(api, f"{DEPLOYMENTS}/d", deployment())
    head = {"kind": "Deployment", "apiVersion": "apps/v1", "metadata": {"name": "d"}}
    assert (await apply(api, f"{DEPLOYMENTS}/d", head | {"spec": {"replicas": None}}, "fieldManager=b"))[0] == 409
    status, kept = await apply(api, f"{DEPLOYMENTS}/d", head | {"spec": None}, "fieldManager=b")
    assert (status, kept["spec"]["replicas"]) == (200, 2)


@with_one_api
async def test_list_items_have_a_kind_only_over_the_bus(api):
    for name in "ab":
        await api.must("POST", CMS, config_map(name))
    items = (await api.must("GET", CMS))["items"]
    assert [set(item) for item in items] == [{"metadata", "data"}] * 2
    call = ApiCall(api.identity, "GET", CMS)
    call.over_bus = True
    assert (await api.handler.handle(call)).body.count(b'{"kind":"ConfigMap","apiVersion":"v1",') == 2


@with_one_api
async def test_deletion_options(api):
    await api.must("POST", PODS, pod("unbound"))
    assert (await api.delete(f"{PODS}/unbound", {"propagationPolicy": ""}))[0] == 422
    assert (await api.post(f"{PODS}/unbound/eviction", {"metadata": {}}))[0] == 400
    eviction = {"metadata": {"name": "unbound"}, "deleteOptions": {"dryRun": ["Some"]}}
    assert (await api.post(f"{PODS}/unbound/eviction", eviction))[0] == 422
    assert (await api.must("DELETE", f"{PODS}/unbound"))["metadata"]["deletionGracePeriodSeconds"] == 0

    await api.must("POST", PODS, pod("p", "n1"))
    assert (await api.delete(f"{PODS}/p", {"orphanDependents": False}))[0] == 202
    await api.patch(f"{PODS}/p/status", {"status": {"phase": "Succeeded"}})
    await api.must("DELETE", f"{PODS}/p")
    assert (await api.must("GET", f"{PODS}/p"))["metadata"]["deletionGracePeriodSeconds"] == 30


@with_one_api
async def test_token_requests(api):
    for body, status in (
        ({"spec": {"boundObjectRef": {}}}, 400),
        ({"spec": {"expirationSeconds": 0}}, 422),
        ({"metadata": {"name": "other"}}, 422),
        ({"metadata": {"uid": "other"}}, 409),
    ):
        assert (await api.post(TOKEN, body))[0] == status, body
    issued = await api.must("POST", TOKEN, {"metadata": {"labels": {"a": "b"}}})
    account = await api.must("GET", TOKEN.removesuffix("/token"))
    assert (issued["metadata"]["uid"], issued["metadata"]["labels"]) == (account["metadata"]["uid"], {"a": "b"})


@with_one_api
async def test_an_access_review_reports_a_selector_that_it_ignores(api):
    attributes = {"verb": "list", "resource": "pods", "fieldSelector": {"rawSelector": "abc"}}
    path = "/apis/authorization.k8s.io/v1/subjectaccessreviews"
    review = await api.must("POST", path, {"spec": {"user": "u", "resourceAttributes": attributes}})
    assert review["status"]["evaluationError"] == "spec.resourceAttributes.fieldSelector ignored due to parse error"
    assert set(review["metadata"]) == {"managedFields"}


@pytest.mark.parametrize("part", ["items", "additionalProperties"])
def test_nested_schemas_of_a_definition_are_type_checked(part):
    @with_one_api
    async def check(api):
        schema = {"type": "object", "properties": {"a": {part: {"type": "object", "properties": "text"}}}}
        body = {"metadata": {"name": "as.b.c"}, "spec": {"versions": [{"schema": {"openAPIV3Schema": schema}}]}}
        assert (await api.post("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", body))[0] == 400

    check()


@with_one_api
async def test_some_subresources_have_no_table(api):
    await api.must("POST", PODS, pod("p"))
    table = "application/json;as=Table;g=meta.k8s.io;v=v1"
    assert (await api.must("GET", f"{PODS}/p/status", accept=table))["kind"] == "Table"
    assert (await api.get(f"{PODS}/p/resize", accept=table))[0] == 406
    assert (await api.must("GET", f"{PODS}/p/resize", accept=f"{table},application/json"))["kind"] == "Pod"
