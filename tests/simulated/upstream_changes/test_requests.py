"""Changes in the responses of the API server."""

import orjson
from prometheus_client.parser import text_string_to_metric_families

from kubus.actors.apiserver.request.call import ApiCall
from kubus.api.meta import parse_time
from kubus.runtime.exposition import render_metrics_text
from kubus.runtime.time_slice import run_in_slices
from tests.actors.apiserver.admission.plugins.policy_objects import CONFIG_MAPS, binding, policy
from tests.actors.apiserver.api_harness import ADMIN, config_map, pod
from tests.actors.apiserver.customresources.definitions import (
    DEFINITIONS,
    TABS,
    cron_tab,
    definition,
    established,
    version,
)
from tests.simulated.upstream_changes.probes import changes_in, holds_in

PODS = "/api/v1/namespaces/default/pods"
ADMISSION = "/apis/admissionregistration.k8s.io/v1"
APPLY = "application/apply-patch+yaml"


@changes_in("1.36", before=[True, False], after=[False, True])
async def test_status_apply_owns_labels_of_a_crd_but_not_of_a_custom_resource(api):
    crd = await established(api, definition(versions=[version(subresources={"status": {}})]))
    owns_labels = []
    for path, obj in ((TABS, await api.must("POST", TABS, cron_tab())), (DEFINITIONS, crd)):
        metadata = {"name": obj["metadata"]["name"], "labels": {"a": "b"}}
        body = {"apiVersion": obj["apiVersion"], "kind": obj["kind"], "metadata": metadata}
        applied = await api.must("PATCH", f"{path}/{metadata['name']}/status?fieldManager=a", body, content_type=APPLY)
        own = [entry["fieldsV1"] for entry in applied["metadata"]["managedFields"] if entry["manager"] == "a"]
        owns_labels.append(any("f:metadata" in fields for fields in own))
    return owns_labels


@changes_in(
    "1.36",
    before=[None] * 4,
    after=[
        None,
        ("NodeCapacity", "node didn't have enough allocatable resources: cpu, requested: 2001, allocatable: 2000"),
        ("UnsupportedPlatform", 'pod resize is only supported on linux nodes, node "windows" is "windows"'),
        None,
    ],
)
async def test_infeasible_resize_is_forbidden(api):
    for name in ("linux", "windows"):
        metadata = {"name": name, "labels": {"kubernetes.io/os": name}}
        await api.must("POST", "/api/v1/nodes", {"metadata": metadata, "status": {"capacity": {"cpu": "2"}}})
    await api.server.barrier.wait_until_fresh()
    errors = []
    for i, (node, cpu) in enumerate([("linux", "2"), ("linux", "2001m"), ("windows", "2"), ("", "3")]):
        container = {"name": "a", "image": "a", "resources": {"requests": {"cpu": "1"}}}
        await api.must("POST", PODS, pod(f"p{i}", node, containers=[container]))
        container["resources"]["requests"]["cpu"] = cpu
        status, body = await api.patch(f"{PODS}/p{i}/resize", {"spec": {"containers": [container]}}, "strategic")
        assert status in (200, 403), body
        reason = body.get("message", "").partition("forbidden: ")[2]
        errors.append((body["details"]["causes"][0]["reason"], reason) if reason else None)
    return errors


@changes_in("1.35", before=[0, 0, 1, 1], after=[0, 0, 0, 1])
async def test_service_level_metric_counts_no_scrapes_or_dry_runs(api):
    async def count() -> float:
        families = text_string_to_metric_families(await run_in_slices(render_metrics_text(api.metrics)))
        samples = (sample for family in families for sample in family.samples)
        return sum(sample.value for sample in samples if sample.name == "apiserver_request_sli_duration_seconds_count")

    increases = []
    creates = [("POST", f"{PODS}{query}", pod("a")) for query in ("?dryRun=All", "")]
    for request in (("GET", "/metrics"), ("GET", "/version"), *creates):
        before = await count()
        await api.must(*request)
        increases.append(await count() - before)
    return increases


@changes_in("1.37", before=201, after=422)
async def test_binding_needs_a_valid_node_name(api):
    await api.must("POST", PODS, pod("a"))
    return (await api.post(f"{PODS}/a/binding", {"metadata": {"name": "a"}, "target": {"name": "Not_A_Node"}}))[0]


async def eviction_causes(api, status: dict) -> list[tuple[str, str]]:
    """Evict a ready Pod whose budget has a status."""
    budgets = "/apis/policy/v1/namespaces/default/poddisruptionbudgets"
    await api.must("POST", PODS, pod("a", "w1"))
    await api.patch(
        f"{PODS}/a/status", {"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}}
    )
    await api.must("POST", budgets, {"metadata": {"name": "b"}, "spec": {"selector": {}, "minAvailable": 1}})
    assert (await api.patch(f"{budgets}/b/status", {"status": {"observedGeneration": 1} | status}))[0] == 200
    _, error = await api.post(f"{PODS}/a/eviction", {"metadata": {"name": "a"}})
    return [
        (cause["reason"], cause["message"].rpartition("currently")[2]) for cause in error["details"].get("causes", ())
    ]


@changes_in(
    "1.37", before=[], after=[("DisruptionBudget", ": too many pending evictions not confirmed by PDB controller")]
)
async def test_eviction_that_an_invalid_budget_forbids_has_a_cause(api):
    return await eviction_causes(api, {"disruptedPods": {f"p{i}": "2026-01-01T00:00:00Z" for i in range(2001)}})


@holds_in("1.35", [("DisruptionBudget", " because it failed sync: no scale")])
async def test_eviction_reports_a_budget_that_failed_to_sync(api):
    condition = {"type": "DisruptionAllowed", "status": "False", "reason": "SyncFailed", "message": "no scale"}
    return await eviction_causes(api, {"conditions": [condition | {"lastTransitionTime": "2026-01-01T00:00:00Z"}]})


@changes_in("1.37", before=400, after=["a"])
async def test_slices_are_selected_by_pool_name(api):
    slices = "/apis/resource.k8s.io/v1/resourceslices"
    for name in "ab":
        spec = {"driver": "a", "nodeName": "a", "pool": {"name": name, "resourceSliceCount": 1}}
        await api.must("POST", slices, {"metadata": {"name": name}, "spec": spec})
    status, body = await api.get(f"{slices}?fieldSelector=spec.pool.name%3Da")
    return [item["metadata"]["name"] for item in body["items"]] if status == 200 else status


@holds_in("1.37", [404, 200])
async def test_object_can_be_updated_after_its_namespace_is_gone(api):
    namespace = "/api/v1/namespaces/a"
    await api.must("POST", "/api/v1/namespaces", {"metadata": {"name": "a"}})
    await api.must("POST", f"{namespace}/configmaps", config_map("a"))
    await api.must("DELETE", namespace)
    await api.must("PUT", f"{namespace}/finalize", await api.must("GET", namespace) | {"spec": {}})
    return [(await api.get(namespace))[0], (await api.patch(f"{namespace}/configmaps/a", {"data": {"a": "b"}}))[0]]


@changes_in("1.33", before=[], after=["v1 Endpoints is deprecated in v1.33+; use discovery.k8s.io/v1 EndpointSlice"])
async def test_endpoints_are_deprecated(api):
    return (await api.raw("GET", "/api/v1/endpoints")).warnings or []


@changes_in("1.33", before=False, after=True)
async def test_streaming_lists_are_off_in_one_version(api):
    response = await api.raw("GET", f"{PODS}?watch=1&sendInitialEvents=true&resourceVersionMatch=NotOlderThan")
    return response.status == 422


@holds_in("1.33", True)
async def test_shorter_grace_period_does_not_end_in_the_past(api):
    await api.must("POST", PODS, pod("a", "w1"))
    await api.must("DELETE", f"{PODS}/a", {"gracePeriodSeconds": 60})
    api.clock.advance(50)
    deleted = await api.must("DELETE", f"{PODS}/a", {"gracePeriodSeconds": 10})
    return parse_time(deleted["metadata"]["deletionTimestamp"]) >= int(api.clock.wall())


@holds_in("1.34", ["kubernetes.io/vac-protection"])
async def test_attributes_class_gets_a_finalizer(api):
    obj = {"metadata": {"name": "a"}, "driverName": "a", "parameters": {"a": "b"}}
    return (await api.must("POST", "/apis/storage.k8s.io/v1/volumeattributesclasses", obj))["metadata"]["finalizers"]


@changes_in("1.34", before=201, after=409)
async def test_token_request_checks_the_uid_of_its_account(api):
    path = "/api/v1/namespaces/default/serviceaccounts/default/token"
    return (await api.post(path, {"metadata": {"uid": "another"}, "spec": {}}))[0]


@changes_in("1.34", before=[405, 404], after=[403, 403])
async def test_terminating_definition_allows_no_new_objects(api):
    crd = definition()
    crd["metadata"]["finalizers"] = ["a.example/keep"]
    await established(api, crd)
    await api.must("DELETE", f"{DEFINITIONS}/{crd['metadata']['name']}")
    await api.server.barrier.wait_until_fresh()
    applied = await api.call("PATCH", f"{TABS}/one?fieldManager=a", cron_tab(), content_type=APPLY)
    return [(await api.post(TABS, cron_tab()))[0], applied[0]]


@holds_in("1.36", {"a": "b"})
async def test_mutating_policy_applies_to_a_pod_with_duplicate_variables(api):
    expression = "Object{metadata: Object.metadata{labels: {'a': 'b'}}}"
    mutations = [{"patchType": "ApplyConfiguration", "applyConfiguration": {"expression": expression}}]
    rule = CONFIG_MAPS | {"resources": ["pods"]}
    mutating = policy(kind="Mutating", rule=rule, mutations=mutations, reinvocationPolicy="Never")
    await api.must("POST", f"{ADMISSION}/mutatingadmissionpolicies", mutating)
    await api.must("POST", f"{ADMISSION}/mutatingadmissionpolicybindings", binding(kind="Mutating"))
    await api.server.barrier.wait_until_fresh()
    containers = [{"name": "a", "image": "a", "env": [{"name": "A"}, {"name": "A"}]}]
    return (await api.must("POST", PODS, pod("a", containers=containers)))["metadata"]["labels"]


@holds_in("1.35", 400)
async def test_malformed_delete_options_are_a_bad_request(api):
    return (await api.delete(f"{PODS}/a", {"gracePeriodSeconds": "soon"}))[0]


@holds_in("1.37", [False, False])
async def test_create_by_update_or_apply_replaces_system_metadata(api):
    leases, past = "/apis/coordination.k8s.io/v1/namespaces/default/leases", "2001-01-01T00:00:00Z"
    keeps_time = []
    for method, content_type in (("PUT", "application/json"), ("PATCH", APPLY)):
        metadata = {"name": method.lower(), "creationTimestamp": past, "deletionTimestamp": past}
        lease = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": metadata}
        stored = await api.must(method, f"{leases}/{method.lower()}?fieldManager=a", lease, content_type=content_type)
        keeps_time.append(past in stored["metadata"].values())
    status, refusal = await api.call("PUT", f"{leases}/absent", {"metadata": {"name": "absent", "uid": "u"}})
    assert status == 409 and refusal["message"].endswith("UID in precondition: u, UID in object meta: ")
    return keeps_time


@holds_in("1.37", ["a", "b"])
async def test_audit_annotation_has_the_failures_of_all_bindings(api):
    await api.must("POST", f"{ADMISSION}/validatingadmissionpolicies", policy(validations=[{"expression": "false"}]))
    for name in "ab":
        await api.must(
            "POST", f"{ADMISSION}/validatingadmissionpolicybindings", binding(name, validationActions=["Audit"])
        )
    await api.server.barrier.wait_until_fresh()
    path, body = "/api/v1/namespaces/default/configmaps", orjson.dumps(config_map("a"))
    call = ApiCall(ADMIN, "POST", path, content_type="application/json", body=body)
    await api.handler.handle(call)
    failures = orjson.loads(call.annotations["validation.policy.admission.k8s.io/validation_failure"])
    return sorted(failure["binding"] for failure in failures)


@holds_in("1.37", 201)
async def test_webhooks_are_not_called_for_reviews(api):
    rule = {"apiGroups": ["*"], "apiVersions": ["*"], "operations": ["*"], "resources": ["*"]}
    webhook = {"name": "a.b.example", "rules": [rule], "sideEffects": "None", "admissionReviewVersions": ["v1"]}
    webhook["clientConfig"] = {"service": {"namespace": "default", "name": "absent"}}
    configuration = {"metadata": {"name": "a"}, "webhooks": [webhook]}
    await api.must("POST", f"{ADMISSION}/validatingwebhookconfigurations", configuration)
    await api.server.barrier.wait_until_fresh()
    assert (await api.post(PODS, pod("a")))[0] == 500
    return (await api.post("/apis/authentication.k8s.io/v1/tokenreviews", {"spec": {"token": "a"}}))[0]


async def custom_errors(api, properties: dict, values: dict) -> list[str]:
    await established(api, definition(versions=[version(spec={"type": "object", "properties": properties})]))
    _, body = await api.post(TABS, cron_tab() | {"spec": values})
    return sorted(f"{cause['field']}: {cause['message']}" for cause in body.get("details", {}).get("causes", ()))


@changes_in("1.36", before=[], after=["spec.float", "spec.int32"])
async def test_numbers_of_custom_resources_must_fit_their_format(api):
    types = {"int32": "integer", "int64": "integer", "float": "number", "double": "number"}
    properties = {name: {"type": kind, "format": name} for name, kind in types.items()}
    errors = await custom_errors(api, properties, {"int32": 2**31, "int64": 2**31, "float": 1e39, "double": 1e39})
    return [error.partition(":")[0] for error in errors]


@changes_in("1.35", before=['spec.a: Invalid value: "integer": no'], after=["spec.a: Invalid value: 7: no"])
async def test_failed_rule_shows_the_value(api):
    rules = [{"rule": "self < 0", "message": "no"}]
    return await custom_errors(api, {"a": {"type": "integer", "x-kubernetes-validations": rules}}, {"a": 7})


@changes_in("1.37", before=422, after=201)
async def test_cost_of_a_rule_assumes_the_length_of_a_name(api):
    crd = definition()
    rules = [{"rule": "self.metadata.name.contains(self.metadata.name)"}]
    crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["x-kubernetes-validations"] = rules
    return (await api.post(DEFINITIONS, crd))[0]


@holds_in("1.35", 200)
async def test_status_subresource_needs_no_status_in_the_schema(api):
    served = version(subresources={"status": {}}, schema={"openAPIV3Schema": {"type": "object"}})
    served["schema"]["openAPIV3Schema"]["x-kubernetes-preserve-unknown-fields"] = True
    await established(api, definition(versions=[served]))
    await api.must("POST", TABS, cron_tab())
    return (await api.patch(f"{TABS}/one/status", {"status": {"a": 1}}))[0]
