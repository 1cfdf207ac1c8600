"""Tests for Kubernetes behavior that manifests, charts and clients rely on."""

import asyncio

import pytest

from kubus.actors.apiserver.aggregator.api_service import AUTOMANAGED_LABEL
from kubus.actors.apiserver.authorization.rules import Attributes
from kubus.actors.apiserver.request.call import AUTHENTICATED, Identity
from kubus.actors.apiserver.resources.bootstrap.system_objects import recreate_deleted_objects
from kubus.api import names
from tests.actors.apiserver.api_harness import LIMIT_S, config_map, serving, with_api
from tests.actors.apiserver.customresources.definitions import DEFINITIONS, cron_tab, definition

METRICS = "/apis/metrics.k8s.io/v1beta1"
SERVICES = "/api/v1/namespaces/default/services"
BINDINGS = "/apis/rbac.authorization.k8s.io/v1/namespaces/default/rolebindings"
API_SERVICES = "/apis/apiregistration.k8s.io/v1/apiservices"


def metrics_server(**spec) -> dict:
    spec = {"group": "metrics.k8s.io", "version": "v1beta1", "groupPriorityMinimum": 100, "versionPriority": 100} | spec
    metadata = {"name": "v1beta1.metrics.k8s.io"}
    return {"kind": "APIService", "apiVersion": "apiregistration.k8s.io/v1", "metadata": metadata, "spec": spec}


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("10.0.0.1", ""),
        ("FE80::0001", ""),
        ("::ffff", ""),
        ("010.0.0.1", "must not have leading 0s"),
        ("10.0.00.1", "must not have leading 0s"),
        ("::ffff:10.0.0.1", "must not be an IPv4-mapped IPv6 address"),
        ("::ffff:0a00:0001", "must not be an IPv4-mapped IPv6 address"),
        ("fe80::1%eth0", "must be a valid IP address"),
        ("10.0.0.256", "must be a valid IP address"),
        ("", "must be a valid IP address"),
    ],
)
def test_only_unambiguous_ip_addresses_are_valid(text, expected):
    found = names.ip_address(text)
    assert [message.startswith(expected) for message in found] == ([True] if expected else [])


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("10.0.0.0/8", ""),
        ("0.0.0.0/0", ""),
        ("FD00:0::/64", ""),
        ("10.0.0.1/32", ""),
        ("10.0.0.1/8", "must not have bits set beyond the prefix length"),
        ("010.0.0.0/8", "must not have leading 0s in IP or prefix length"),
        ("10.0.0.0/08", "must not have leading 0s in IP or prefix length"),
        ("::ffff:10.0.0.0/104", "must not have an IPv4-mapped IPv6 address"),
        ("10.0.0.0/255.0.0.0", "must be a valid CIDR value"),
        ("10.0.0.0/33", "must be a valid CIDR value"),
        ("10.0.0.0", "must be a valid CIDR value"),
    ],
)
def test_only_unambiguous_cidrs_are_valid(text, expected):
    found = names.cidr(text)
    assert [message.startswith(expected) for message in found] == ([True] if expected else [])


@with_api()
async def test_stored_invalid_object_can_still_be_updated(api):
    made = {"kind": "Service", "apiVersion": "v1", "metadata": {"name": "a"}}
    made["spec"] = {"ports": [{"port": 80}], "externalIPs": ["192.0.2.1"]}
    stored = await api.must("POST", SERVICES, made)
    resource = api.server.registry.by_kind("v1", "Service")
    stored["spec"]["externalIPs"] = ["192.0.2.01", "192.0.2.2"]  # as an earlier version took them
    await api.server.store.create(resource, "default", "b", stored | {"metadata": stored["metadata"] | {"name": "b"}})
    changed = await api.must("GET", f"{SERVICES}/b")
    changed["spec"]["externalIPs"] = ["192.0.2.2", "192.0.2.01"]
    await api.must("PUT", f"{SERVICES}/b", changed)
    status, refusal = await api.patch(f"{SERVICES}/b", {"spec": {"externalIPs": ["192.0.2.01", "192.0.2.03"]}})
    assert status == 422
    assert [cause["field"] for cause in refusal["details"]["causes"]] == ["spec.externalIPs[1]"]


@with_api()
async def test_role_binding_service_accounts_default_to_its_namespace(api):
    role = {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "view"}
    binding = {"kind": "RoleBinding", "apiVersion": "rbac.authorization.k8s.io/v1", "metadata": {"name": "viewers"}}
    binding |= {"roleRef": role, "subjects": [{"kind": "ServiceAccount", "name": "someone"}]}
    await api.must("POST", BINDINGS, binding)
    await api.server.barrier.wait_until_fresh()
    for namespace, may in (("default", True), ("kube-system", False)):
        someone = Identity(f"system:serviceaccount:{namespace}:someone", (AUTHENTICATED,))
        assert await api.server.authorizer.allows(someone, Attributes("list", "", "pods", "", "default", "")) == may


@with_api()
async def test_finalizers_of_custom_objects_need_no_domain(api):
    await api.must("POST", DEFINITIONS, definition())
    path = "/apis/stable.example.com/v1/namespaces/default/crontabs"
    tab = cron_tab("a", cron="* * * * *")
    async with asyncio.timeout(LIMIT_S):
        while (await api.get(path))[0] != 200:
            await asyncio.sleep(0.01)
    answer = await api.raw("POST", path, tab | {"metadata": {"name": "a", "finalizers": ["cleanup.example.org"]}})
    assert answer.status == 201, answer.body
    assert "prefer a domain-qualified finalizer name" in answer.warnings[0]
    made = config_map("a", finalizers=["cleanup.example.org"])
    assert (await api.post("/api/v1/namespaces/default/configmaps", made))[0] == 422


@with_api()
async def test_namespace_of_cluster_scoped_object_is_dropped(api):
    role = {"kind": "ClusterRole", "apiVersion": "rbac.authorization.k8s.io/v1", "rules": []}
    path = "/apis/rbac.authorization.k8s.io/v1/clusterroles"
    made = await api.must("POST", path, role | {"metadata": {"name": "a", "namespace": "elsewhere"}})
    assert "namespace" not in made["metadata"]
    made["metadata"]["namespace"] = "elsewhere"
    assert "namespace" not in (await api.must("PUT", f"{path}/a", made))["metadata"]
    other = config_map("a", namespace="kube-system")
    assert (await api.post("/api/v1/namespaces/default/configmaps", other))[0] == 400


@with_api()
async def test_only_stored_objects_have_a_resource_version(api):
    path = "/api/v1/namespaces/default/configmaps"
    made = await api.must("POST", path, config_map("a", resourceVersion="0"))
    assert made["metadata"]["resourceVersion"] not in ("", "0")
    assert (await api.post(path, config_map("b", resourceVersion="7")))[0] == 400
    rehearsed = await api.must("POST", f"{path}?dryRun=All", config_map("b", resourceVersion="7"))
    assert rehearsed["metadata"]["resourceVersion"] == "7"
    assert "resourceVersion" not in (await api.must("POST", f"{path}?dryRun=All", config_map("b")))["metadata"]
    assert (await api.get(f"{path}/b"))[0] == 404
    await api.must("PUT", f"{path}/a", config_map("a", resourceVersion="0", data={"k": "w"}))


@with_api()
async def test_system_objects_are_recreated_or_cannot_be_deleted(api):
    upkeep = asyncio.ensure_future(recreate_deleted_objects(api.server, api.handler, ("127.0.0.1", 6443)))
    before = await api.must("GET", f"{SERVICES}/kubernetes")
    await api.must("DELETE", f"{SERVICES}/kubernetes")
    async with asyncio.timeout(LIMIT_S):
        while (await api.get(f"{SERVICES}/kubernetes"))[0] == 404:
            await asyncio.sleep(0.05)
    upkeep.cancel()
    assert (await api.must("GET", f"{SERVICES}/kubernetes"))["spec"] == before["spec"]
    classes = "/apis/scheduling.k8s.io/v1/priorityclasses"
    status, refusal = await api.delete(f"{classes}/system-node-critical")
    assert (status, refusal["reason"]) == (403, "Forbidden")
    assert "this is a system priority class and cannot be deleted" in refusal["message"]


def test_api_service_takes_over_the_metrics_api():
    async def main() -> None:
        async with serving() as api:
            await api.extensions.availability.reconcile_once()
            assert (await api.get(f"{API_SERVICES}/v1beta1.metrics.k8s.io"))[0] == 404
            service = {"name": "metrics-server", "namespace": "kube-system"}
            await api.must("POST", API_SERVICES, metrics_server(service=service, insecureSkipTLSVerify=True))
            assert (await api.get(f"{METRICS}/nodes"))[0] == 503
            groups = await api.must("GET", "/apis")
            (group,) = [group for group in groups["groups"] if group["name"] == "metrics.k8s.io"]
            assert [entry["version"] for entry in group["versions"]] == ["v1", "v1beta1"]
            await api.must("DELETE", f"{API_SERVICES}/v1beta1.metrics.k8s.io")
            api.kubelets.stats = _nothing
            assert (await api.get(f"{METRICS}/nodes"))[0] == 200

    asyncio.run(main())


async def _nothing(nodes: object) -> list:
    return []


def test_metrics_api_service_of_earlier_release_is_removed():
    async def main() -> None:
        async with serving() as api:
            old = metrics_server()
            old["metadata"]["labels"] = {AUTOMANAGED_LABEL: "onstart"}
            await api.must("POST", API_SERVICES, old)
            await api.extensions.availability.reconcile_once()
            await api.server.barrier.wait_until_fresh()
            assert (await api.get(f"{API_SERVICES}/v1beta1.metrics.k8s.io"))[0] == 404
            assert (await api.get(f"{API_SERVICES}/v1.apps"))[0] == 200

    asyncio.run(main())
