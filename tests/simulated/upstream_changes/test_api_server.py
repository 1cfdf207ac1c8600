"""Changes in the configuration, admission and background work of the API server, and in CEL."""

import base64
from unittest import mock

import orjson

from kubus.actors.apiserver.admission.policies.status_controller import PolicyStatusController
from kubus.actors.apiserver.aggregator.remote import identity_headers
from kubus.actors.apiserver.flowcontrol import defaults
from kubus.actors.apiserver.flowcontrol.ensurer import DefaultConfigReconciler
from kubus.actors.apiserver.monitoring.audit.auditor import Auditor
from kubus.actors.apiserver.monitoring.audit.policy import compile_policy
from kubus.actors.apiserver.request import resource_version
from kubus.actors.apiserver.request.call import AUTHENTICATED, Identity
from kubus.actors.apiserver.resources.registry import build_registry
from kubus.api import features
from kubus.api.network_config import NetworkConfig
from tests.actors.apiserver.admission.plugins import hooks
from tests.actors.apiserver.admission.plugins.policy_objects import CONFIG_MAPS, REGISTRATION, binding, install, policy
from tests.actors.apiserver.api_harness import config_map, pod
from tests.actors.apiserver.customresources.definitions import (
    DEFINITIONS,
    TABS,
    cron_tab,
    definition,
    established,
    version,
)
from tests.actors.apiserver.flowcontrol.objects import create_default_objects
from tests.actors.apiserver.storage.address_repair import looked_after
from tests.simulated.upstream_changes.probes import changes_in, holds_in

PODS, CMS = "/api/v1/namespaces/default/pods", "/api/v1/namespaces/default/configmaps"
CLASSES, CLAIMS = "/apis/storage.k8s.io/v1/storageclasses", "/apis/resource.k8s.io/v1/namespaces/default/resourceclaims"
SCHEMAS = "/apis/flowcontrol.apiserver.k8s.io/v1/flowschemas"
APPLY = "application/apply-patch+yaml"
KUBELET = Identity("system:node:w1", ("system:nodes", AUTHENTICATED), nodes=frozenset({"w1"}))


@changes_in("1.37", before=["a (default)", "b (default)", "c (default)"], after=["a", "b (default)", "c"])
async def test_table_marks_the_effective_default_storage_class(api):
    for name, age_s in (("a", 5), ("b", 0), ("c", 0)):
        metadata = {"name": name, "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}
        await api.must("POST", CLASSES, {"metadata": metadata, "provisioner": "a"})
        api.clock.advance(age_s)
    table = await api.must("GET", CLASSES, accept="application/json;as=Table;g=meta.k8s.io;v=v1")
    return [row["cells"][0] for row in table["rows"]]


async def legacy_schemas(api) -> list[str]:
    await create_default_objects(api)
    stored = [schema["metadata"]["name"] for schema in (await api.must("GET", SCHEMAS))["items"]]
    return [name for name in stored if name in ("endpoint-controller", "workload-leader-election")]


@changes_in("1.34", before=["endpoint-controller", "workload-leader-election"], after=[])
async def test_two_flow_schemas_are_no_longer_created(api):
    return await legacy_schemas(api)


@holds_in("1.34", ["endpoint-controller"])
async def test_upgrade_deletes_a_former_default_flow_schema_unless_it_was_customized(api):
    with features.using(features.FeatureSet("1.33")):
        await create_default_objects(api)
    customized = {"metadata": {"annotations": {defaults.AUTOUPDATE_ANNOTATION: "false"}}}
    assert (await api.patch(f"{SCHEMAS}/endpoint-controller", customized))[0] == 200
    await api.server.barrier.wait_until_fresh()
    return await legacy_schemas(api)


@holds_in("1.34", [2, 0, 2])
async def test_former_flow_schemas_that_an_older_api_server_recreates_are_deleted_once_a_minute(api):
    with features.using(features.FeatureSet("1.33")):
        await create_default_objects(api)
    send, deletions = mock.AsyncMock(return_value=200), []  # the objects stay, as if they were recreated
    reconciler = DefaultConfigReconciler(api.cache, api.clock, send)
    for elapsed_s in (0, 59, 1):
        api.clock.advance(elapsed_s)
        send.reset_mock()
        await reconciler.reconcile()
        deletions.append(sum(call.args[0] == "DELETE" for call in send.call_args_list))
    return deletions


class AuditEvents(list):
    def append(self, line: bytes) -> None:
        super().append(orjson.loads(line))


def audit(api) -> AuditEvents:
    events = AuditEvents()
    rules = [{"level": "Request", "omitStages": ["RequestReceived", "ResponseStarted"]}]
    compiled = compile_policy({"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "rules": rules}, "test")
    api.handler.auditor = Auditor(compiled, events, api.clock, api.server.authorizer.decision_on)
    return events


@changes_in("1.36", before=[None] * 3, after=[None, "750ms", "2s"])
async def test_audit_event_of_a_slow_request_has_its_latency(api):
    events = audit(api)
    for duration_s in (0.25, 0.75, 2):
        watch = await api.watch(f"{CMS}?watch=1")
        api.clock.advance(duration_s)
        await watch.close()
    return [event["annotations"].get("apiserver.latency.k8s.io/total") for event in events]


@holds_in("1.37", [("patch", 400, False)])
async def test_malformed_patch_is_audited_without_its_body(api):
    await api.must("POST", CMS, config_map("a"))
    events = audit(api)
    await api.patch(f"{CMS}/a", b'{"data": ')
    return [(event["verb"], event["responseStatus"]["code"], "requestObject" in event) for event in events]


@changes_in("1.34", before=[(500, False), (500, False)], after=[(201, False), (500, True)])
async def test_undecodable_patch_follows_the_failure_policy(api):
    response = {"allowed": True, "patchType": "JSONPatch", "patch": base64.b64encode(b"{}").decode()}
    hooks.install(api).answers["a.b.c"] = lambda request: response
    results = []
    for name in ("Ignore", "Fail"):
        await hooks.configure(api, "Mutating", name.lower(), hooks.webhook("a.b.c", failurePolicy=name))
        status, body = await api.post(CMS, config_map(name.lower()))
        expected = 'failed calling webhook "a.b.c": received undecodable patch in webhook response: '
        results.append((status, expected in body.get("message", "")))
    return results


RULES = [
    "self.set + ['c', 'c', 'a'] == ['a', 'b', 'c']",
    "self.set != ['a', 'a'] && ['a', 'a'] != self.set",
    "self.map != [self.map[0], self.map[0]] && [self.map[0], self.map[0]] != self.map",
    "(self.map + self.map).map(item, item.key) == ['a', 'b']",
    "(self.map + self.set.map(key, self.map[0])).size() == 2",
]


@holds_in("1.37", [])
async def test_set_and_map_lists_in_cel_have_no_duplicates(api):
    text = {"type": "string", "maxLength": 1}
    item = {"type": "object", "required": ["key"], "properties": {"key": text}}
    keyed = {"x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["key"]}
    properties = {
        "set": {"type": "array", "maxItems": 2, "items": text, "x-kubernetes-list-type": "set"},
        "map": {"type": "array", "maxItems": 2, "items": item, **keyed},
    }
    spec = {"type": "object", "properties": properties, "x-kubernetes-validations": [{"rule": rule} for rule in RULES]}
    await established(api, definition(versions=[version(spec=spec)]))
    _, body = await api.post(TABS, cron_tab() | {"spec": {"set": ["a", "b"], "map": [{"key": "a"}, {"key": "b"}]}})
    return [cause["message"] for cause in body["details"]["causes"]] if body["kind"] == "Status" else []


@changes_in("1.34", before=422, after=201)
async def test_cost_of_a_rule_uses_the_length_of_an_int_or_string(api):
    rules = [{"rule": "type(self) == int || self.matches('^[a-z]+(-[a-z]+)*$')"}]
    item = {"x-kubernetes-int-or-string": True, "maxLength": 9, "x-kubernetes-validations": rules}
    spec = {"type": "object", "properties": {"a": {"type": "array", "maxItems": 100, "items": item}}}
    return (await api.post(DEFINITIONS, definition(versions=[version(spec=spec)])))[0]


@holds_in("1.33", [200, 422])
async def test_status_of_a_custom_resource_is_ratcheted(api):
    crd = await established(api, definition(versions=[version(subresources={"status": {}})]))
    await api.must("POST", TABS, cron_tab())
    assert (await api.patch(f"{TABS}/one/status", {"status": {"replicas": 9}}))[0] == 200
    status = crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["status"]
    status["properties"]["replicas"]["maximum"] = 5
    await api.must("PUT", f"{DEFINITIONS}/{crd['metadata']['name']}", crd)
    changes = ({"selector": "a"}, {"replicas": 8})
    return [(await api.patch(f"{TABS}/one/status", {"status": change}))[0] for change in changes]


@changes_in("1.35", before=None, after=1)
async def test_condition_of_a_crd_can_have_a_generation(api):
    """As in Kubernetes, the API server's own conditions have none."""
    crd = await established(api, definition())
    crd["status"]["conditions"].append({"type": "Own", "status": "True", "observedGeneration": 1})
    stored = await api.must("PUT", f"{DEFINITIONS}/{crd['metadata']['name']}/status", crd)
    return stored["status"]["conditions"][-1].get("observedGeneration")


@holds_in("1.35", {"observedGeneration": 1, "typeChecking": {}})
async def test_type_check_accepts_additional_properties(api):
    async def send(method: str, path: str, body: dict) -> int:
        return (await api.call(method, path, body))[0]

    await established(api, definition(versions=[version(spec={"type": "object", "additionalProperties": True})]))
    rule = CONFIG_MAPS | {"apiGroups": ["stable.example.com"], "apiVersions": ["v1"], "resources": ["crontabs"]}
    await install(api, policy(rule=rule, validations=[{"expression": "object.metadata.name != 'a'"}]))
    await PolicyStatusController(api.cache, api.server.registry, send).reconcile()
    return (await api.must("GET", f"{REGISTRATION}/validatingadmissionpolicies/p.example.com"))["status"]


@holds_in("1.35", [201, 422])
async def test_policy_finds_a_namespace_that_was_just_created(api):
    await install(api, policy(validations=[{"expression": "namespaceObject.metadata.name == 'a'"}]), binding())
    codes = []
    for name in "ab":
        await api.must("POST", "/api/v1/namespaces", {"metadata": {"name": name}})
        codes.append((await api.post(f"/api/v1/namespaces/{name}/configmaps", config_map("a")))[0])
    return codes


@holds_in("1.33", [403, 200])
async def test_node_reads_the_secret_of_a_new_ephemeral_container(api):
    secrets = "/api/v1/namespaces/default/secrets"
    await api.must("POST", secrets, {"metadata": {"name": "a"}})
    await api.must("POST", PODS, pod("a", "w1"))
    before, _ = await api.get(f"{secrets}/a", identity=KUBELET)
    added = {"name": "debug", "image": "a", "envFrom": [{"secretRef": {"name": "a"}}]}
    await api.patch(f"{PODS}/a/ephemeralcontainers", {"spec": {"ephemeralContainers": [added]}})
    await api.server.barrier.wait_until_fresh()
    return [before, (await api.get(f"{secrets}/a", identity=KUBELET))[0]]


@holds_in("1.37", [403, 200])
async def test_node_reads_the_claim_for_extended_resources(api):
    await api.must("POST", CLAIMS, {"metadata": {"name": "a"}, "spec": {"devices": {}}})
    containers = [{"name": "a", "image": "a", "resources": {"limits": {"a.example/gpu": "1"}}}]
    await api.must("POST", PODS, pod("a", "w1", containers=containers))
    before, _ = await api.get(f"{CLAIMS}/a", identity=KUBELET)
    mapping = {"containerName": "a", "resourceName": "a.example/gpu", "requestName": "a"}
    status = {"extendedResourceClaimStatus": {"resourceClaimName": "a", "requestMappings": [mapping]}}
    assert (await api.patch(f"{PODS}/a/status", {"status": status}))[0] == 200
    await api.server.barrier.wait_until_fresh()
    return [before, (await api.get(f"{CLAIMS}/a", identity=KUBELET))[0]]


def test_aggregated_server_receives_the_uid():
    assert ("X-Remote-Uid", "7") in identity_headers(Identity("a", uid="7"))


@holds_in("1.33", ["APIGroupDiscoveryList", "APIGroupList"])
async def test_aggregated_discovery_has_no_beta_version(api):
    accept = "application/json;g=apidiscovery.k8s.io;v={};as=APIGroupDiscoveryList,application/json"
    return [(await api.must("GET", "/apis", accept=accept.format(name)))["kind"] for name in ("v2", "v2beta1")]


@holds_in("1.34", (504, "ResourceVersionTooLarge"))
async def test_list_at_a_future_revision_times_out(api):
    with mock.patch.object(resource_version, "REVISION_WAIT_TIMEOUT_S", 0):
        status, body = await api.get(f"{CLASSES}?resourceVersion=999999&resourceVersionMatch=Exact")
    return status, body["details"]["causes"][0]["reason"]


@holds_in("1.33", None)
async def test_resize_is_not_proposed_in_the_status(api):
    container = {"name": "a", "image": "a", "resources": {"requests": {"cpu": "1"}}}
    await api.must("POST", PODS, pod("a", "w1", containers=[container]))
    container["resources"]["requests"]["cpu"] = "2"
    _, resized = await api.patch(f"{PODS}/a/resize", {"spec": {"containers": [container]}}, "strategic")
    return resized["status"].get("resize")


def test_beta_slice_keeps_the_newer_fields_of_a_device():
    basic = {"bindsToNode": True, "bindingConditions": ["a"], "bindingFailureConditions": ["b"]}
    basic |= {"allowMultipleAllocations": True, "capacity": {"a": {"value": "1"}}}
    with features.using(features.FeatureSet.of("1.36", {}, {"resource.k8s.io/v1beta1": True})):
        conversion = build_registry(NetworkConfig()).lookup("resource.k8s.io", "v1beta1", "resourceslices").conversion
    beta = {"apiVersion": "resource.k8s.io/v1beta1", "spec": {"devices": [{"name": "a", "basic": basic}]}}
    stored = conversion.to_stored(beta)
    assert stored["spec"]["devices"] == [{"name": "a", **basic}] and conversion.from_stored(stored) == beta


@holds_in("1.35", [None, "w1"])
async def test_binding_clears_the_nomination(api):
    await api.must("POST", PODS, pod("a"))
    assert (await api.patch(f"{PODS}/a/status", {"status": {"nominatedNodeName": "w1"}}))[0] == 200
    await api.must("POST", f"{PODS}/a/binding", {"metadata": {"name": "a"}, "target": {"name": "w1"}})
    bound = await api.must("GET", f"{PODS}/a")
    return [bound["status"].get("nominatedNodeName"), bound["spec"]["nodeName"]]


@holds_in("1.34", [403, 201])
async def test_quota_charges_the_claims_of_an_attributes_class(api):
    quotas, claims = (f"/api/v1/namespaces/default/{plural}" for plural in ("resourcequotas", "persistentvolumeclaims"))
    scope, hard = {"scopeName": "VolumeAttributesClass", "operator": "In", "values": ["a"]}, {"requests.storage": "1"}
    spec = {"hard": hard, "scopeSelector": {"matchExpressions": [scope]}}
    await api.must("POST", quotas, {"metadata": {"name": "a"}, "spec": spec})
    await api.patch(f"{quotas}/a/status", {"status": {"hard": hard, "used": {"requests.storage": "0"}}})
    await api.server.barrier.wait_until_fresh()
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "2"}}}
    objects = [{"metadata": {"name": name}, "spec": spec | {"volumeAttributesClassName": name}} for name in "ab"]
    return [(await api.post(claims, obj))[0] for obj in objects]


@holds_in("1.36", [True, True])
async def test_emptying_a_map_or_list_updates_the_time_of_its_manager(api):
    times = []
    for data, finalizers in (({"a": "b"}, ["a.example/a"]), ({}, ["a.example/a"]), ({}, [])):
        body = config_map("a", finalizers=finalizers) | {"data": data}
        applied = await api.must("PATCH", f"{CMS}/a?fieldManager=a", body, content_type=APPLY)
        times.append([entry["time"] for entry in applied["metadata"].get("managedFields", ())])
        api.clock.advance(5)
    return [times[0] != times[1] != [], times[1] != times[2]]


@holds_in("1.36", {"type": "AverageValue", "averageValue": "5"})
async def test_object_metric_with_an_average_survives_an_update_in_v1(api):
    path = "/apis/autoscaling/{}/namespaces/default/horizontalpodautoscalers"
    reference = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "a"}
    source = {"describedObject": reference, "metric": {"name": "a"}}
    source["target"] = {"type": "AverageValue", "averageValue": "5"}
    spec = {"scaleTargetRef": reference, "maxReplicas": 2, "metrics": [{"type": "Object", "object": source}]}
    await api.must("POST", path.format("v2"), {"metadata": {"name": "a"}, "spec": spec})
    status, body = await api.patch(f"{path.format('v1')}/a", {"spec": {"maxReplicas": 3}})
    assert status == 200, body
    return (await api.must("GET", f"{path.format('v2')}/a"))["spec"]["metrics"][0]["object"]["target"]


@changes_in(
    "1.35",
    before=[],
    after=[
        ("Broken", "Configuration matches, but it is broken"),
        (
            "KubernetesDefaultServiceCIDRInconsistent",
            "The default ServiceCIDR [10.1.0.0/16] does not match the controller flag configurations [10.96.0.0/16]",
        ),
    ],
)
async def test_unusable_default_service_cidr_gets_events(api):
    cidrs = "/apis/networking.k8s.io/v1/servicecidrs"
    broken = {"type": "Ready", "status": "False", "reason": "Broken", "message": "it is broken"}
    status = {"conditions": [broken | {"lastTransitionTime": "2026-01-01T00:00:00Z"}]}
    for ranges in (list(api.server.config.network.service_cidrs), ["10.1.0.0/16"]):
        await api.must("POST", cidrs, {"metadata": {"name": "kubernetes"}, "spec": {"cidrs": ranges}})
        await api.patch(f"{cidrs}/kubernetes/status", {"status": status})
        await looked_after(api)
        await api.patch(f"{cidrs}/kubernetes", {"metadata": {"finalizers": None}})
        await api.must("DELETE", f"{cidrs}/kubernetes")
    events = (await api.must("GET", "/api/v1/namespaces/default/events"))["items"]
    assert all(event["involvedObject"]["kind"] == "ServiceCIDR" for event in events)
    return sorted((event["reason"], event["message"]) for event in events)
