"""Behaviour of Kubernetes that only real writes show. tests/judges/differential/api/long_sequences.py compares it."""

import re

import orjson
import yaml

from kubus.actors.apiserver.request.call import ApiCall
from kubus.actors.apiserver.resources.registry import REGISTRY
from tests.actors.apiserver.admission.plugins.hooks import ALL, add, allow, configure, install, patch, webhook
from tests.actors.apiserver.api_harness import ADMIN, config_map, pod, with_account, with_api
from tests.actors.apiserver.customresources.definitions import established
from tests.support.pages import ROOT

DEFAULT = "/api/v1/namespaces/default"
CONFIG_MAPS, PODS = f"{DEFAULT}/configmaps", f"{DEFAULT}/pods"
CRDS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"


async def install_webhook(api, phase, respond):
    hooks = install(api)
    hooks.answers["a.b.c"] = respond
    await configure(api, phase, "all", webhook("a.b.c", ALL))
    return hooks.requests


@with_api()
async def test_a_mutating_webhook_runs_before_the_server_sets_its_fields(api):
    await with_account(api)
    reviews = await install_webhook(api, "Mutating", patch(add("/metadata/generateName", "hook-")))
    created = await api.must("POST", PODS, pod("") | {"metadata": {"generateName": "web-"}})
    assert created["metadata"]["name"].startswith("hook-") and created["metadata"]["uid"]
    assert not reviews[0][1]["object"]["metadata"].keys() & {"name", "uid", "creationTimestamp", "generation"}
    change = {"spec": {"activeDeadlineSeconds": 5}, "status": {"phase": "Failed"}}
    _, updated = await api.patch(f"{PODS}/{created['metadata']['name']}", change)
    states = [(obj["metadata"]["generation"], obj["status"]["phase"]) for obj in (reviews[-1][1]["object"], updated)]
    assert states == [(1, "Failed"), (2, "Pending")]


@with_api()
async def test_a_mutating_webhook_without_a_patch_changes_no_kind(api):
    seeds = yaml.load((ROOT / "tests/judges/differential/api/seeds.yaml").read_text(), yaml.CSafeLoader)["seeds"]
    generated = re.compile(rb'\w{8}(-\w{4}){3}-\w{12}|[\d-]+T[\d:.]+Z|kube-api-access-\w+|odePort":\d+|10\.[\d.]+')

    async def create_all():
        for seed in seeds:
            if (resource := REGISTRY.by_kind(seed["apiVersion"], seed["kind"])) and not resource.is_virtual:
                root = f"/apis/{resource.api_version}" if resource.group else "/api/v1"
                path = f"{root}{'/namespaces/default' * resource.namespaced}/{resource.plural}?dryRun=All"
                yield orjson.loads(generated.sub(mask, (await api.raw("POST", path, seed)).body))

    def mask(match):
        return b'odePort":0' if match[0].startswith(b"odePort") else b""

    await with_account(api)
    expected = [result async for result in create_all()]
    reviews = await install_webhook(api, "Mutating", allow)
    assert [result async for result in create_all()] == expected
    assert len(reviews) > len(seeds) // 2


@with_api()
async def test_a_webhook_cannot_move_an_object_to_another_namespace(api):
    await install_webhook(api, "Mutating", patch(add("/metadata/namespace", "kube-system")))
    assert (await api.call("POST", CONFIG_MAPS, config_map("one")))[0] == 400


@with_api()
async def test_a_denied_update_has_the_stored_version_and_returns_the_warnings(api):
    version = (await api.must("POST", CONFIG_MAPS, config_map("one")))["metadata"]["resourceVersion"]
    reviews = await install_webhook(api, "Validating", lambda request: {"allowed": False, "warnings": ["a", "a", ""]})
    assert (await api.raw("PUT", f"{CONFIG_MAPS}/one", config_map("one"))).warnings == ["a"]
    assert reviews[-1][1]["object"]["metadata"]["resourceVersion"] == version


@with_api()
async def test_an_eviction_is_not_reviewed_as_a_deletion(api):
    await with_account(api)
    reviews = await install_webhook(api, "Validating", allow)
    await api.must("POST", PODS, pod("web"))
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "web"}}
    await api.must("POST", f"{PODS}/web/eviction", eviction)
    assert [review["operation"] for _, review in reviews] == ["CREATE", "CREATE"]


@with_api()
async def test_a_forced_deletion_stores_its_grace_period_first(api):
    await with_account(api)
    version = (await api.must("POST", PODS, pod("web", "n1")))["metadata"]["resourceVersion"]
    watch = await api.watch(f"{PODS}?watch=true&resourceVersion={version}&fieldSelector=spec.host=n1")
    for seconds in (30, 0):
        await api.must("DELETE", f"{PODS}/web?gracePeriodSeconds={seconds}")
    for expected in (("MODIFIED", 30), ("MODIFIED", 0), ("DELETED", 0)):
        event, obj = await watch.next()
        assert (event, obj["metadata"]["deletionGracePeriodSeconds"]) == expected
    await watch.close()


@with_api()
async def test_a_second_delete_does_not_change_a_namespace(api):
    await api.must("POST", "/api/v1/namespaces", {"metadata": {"name": "team"}})
    first = await api.must("DELETE", "/api/v1/namespaces/team")
    assert await api.must("DELETE", "/api/v1/namespaces/team?propagationPolicy=Orphan") == first


@with_api()
async def test_fields_that_kubernetes_cannot_select_are_rejected(api):
    assert (await api.get("/api/v1/nodes?fieldSelector=metadata.namespace="))[0] == 400
    assert (await api.get("/api/v1/persistentvolumes?fieldSelector=metadata.namespace="))[0] == 200
    assert (await api.get("/apis/apps/v1/replicasets?fieldSelector=status.replicas=0"))[0] == 400


@with_api()
async def test_a_repeated_create_of_a_service_reports_its_node_port_first(api):
    for name, port, status in (("fixed", {"nodePort": 30007}, 422), ("free", {}, 409)):
        service = {"metadata": {"name": name}, "spec": {"type": "NodePort", "ports": [{"port": 80} | port]}}
        call = ApiCall(
            ADMIN, "POST", f"{DEFAULT}/services", content_type="application/json", body=orjson.dumps(service)
        )
        call.source = "127.0.0.1"
        assert [(await api.handler.handle(call)).status for _ in range(2)] == [201, status]


@with_api()
async def test_a_read_applies_the_defaults_of_the_stored_version(api):
    def version(name, defaulted):
        fields = {"a": {"type": "string"}, "b": {"type": "string"}, defaulted: {"type": "string", "default": name}}
        schema = {"openAPIV3Schema": {"type": "object", "properties": fields}}
        return {"name": name, "served": True, "storage": name == "v1", "schema": schema}

    spec = {"group": "example.com", "scope": "Cluster", "names": {"plural": "gears", "kind": "Gear"}}
    await established(
        api, {"metadata": {"name": "gears.example.com"}, "spec": spec | {"versions": [version("v1", "c")]}}
    )
    gear = {"apiVersion": "example.com/v1", "kind": "Gear", "metadata": {"name": "one"}}
    await api.must("POST", "/apis/example.com/v1/gears", gear)
    await api.patch(f"{CRDS}/gears.example.com", {"spec": {"versions": [version("v1", "a"), version("v2", "b")]}})
    gear = await api.must("GET", "/apis/example.com/v2/gears/one")
    assert (gear.get("a"), gear.get("b")) == ("v1", None)


def warned_pod(name: str, **spec):
    made = pod(name)
    made["spec"] |= {"nodeSelector": {"beta.kubernetes.io/os": "linux"}, **spec}
    return made


async def outcome(api, *request):
    """Return the status code, and the first word of each warning."""
    response = await api.raw(*request)
    return response.status, [warning.split()[0] for warning in response.warnings or ()]


@with_api()
async def test_a_failed_creation_returns_the_warnings_of_its_earlier_steps(api):
    await with_account(api)
    levels = {"pod-security.kubernetes.io/enforce": "baseline", "pod-security.kubernetes.io/warn": "restricted"}
    await api.patch(DEFAULT, {"metadata": {"labels": levels}})
    deprecated = "spec.nodeSelector[beta.kubernetes.io/os]:"
    assert await outcome(api, "POST", PODS, warned_pod("a", restartPolicy="x")) == (422, [])
    assert await outcome(api, "POST", PODS, warned_pod("a", hostPID=True)) == (403, [deprecated])
    assert await outcome(api, "POST", PODS, warned_pod("a")) == (201, [deprecated, "would"])
    assert await outcome(api, "POST", PODS, warned_pod("a")) == (409, [deprecated, "would"])


@with_api()
async def test_a_denied_change_of_a_job_returns_its_warnings(api):
    jobs = "/apis/batch/v1/namespaces/default/jobs"
    template = {"spec": warned_pod("", restartPolicy="Never")["spec"]}
    job = await api.must("POST", jobs, {"metadata": {"name": "a"}, "spec": {"template": template}})
    await install_webhook(api, "Validating", lambda request: {"allowed": False, "warnings": ["hook"]})
    job["spec"]["parallelism"] = 2
    deprecated = "spec.template.spec.nodeSelector[beta.kubernetes.io/os]:"
    assert await outcome(api, "PUT", f"{jobs}/a", job) == (400, [deprecated, "hook"])
    assert await outcome(api, "DELETE", f"{jobs}/a") == (400, ["child", "hook"])
    assert await outcome(api, "DELETE", jobs) == (400, ["child", "hook"])
    assert await outcome(api, "DELETE", f"{jobs}/absent") == (404, ["child"])


@with_api()
async def test_a_denied_subresource_returns_the_warnings(api):
    await with_account(api)
    await api.must("POST", PODS, pod("web"))
    await install_webhook(api, "Validating", lambda request: {"allowed": False, "warnings": ["hook"]})
    named = {"metadata": {"name": "web"}}
    for path, body in (
        (f"{PODS}/web/eviction", named | {"apiVersion": "policy/v1", "kind": "Eviction"}),
        (f"{PODS}/web/binding", named | {"apiVersion": "v1", "kind": "Binding", "target": {"name": "n1"}}),
        (f"{DEFAULT}/serviceaccounts/default/token", {"spec": {}}),
    ):
        assert await outcome(api, "POST", path, body) == (400, ["hook"])
