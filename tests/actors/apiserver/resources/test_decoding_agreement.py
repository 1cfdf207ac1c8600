"""Requests with mistyped, empty or dropped values, and other edge cases from the comparison with kube-apiserver."""

from kubus.api import features
from tests.actors.apiserver.api_harness import pod, with_account, with_api
from tests.actors.apiserver.customresources.definitions import (
    DEFINITIONS,
    TABS,
    cron_tab,
    definition,
    established,
    version,
)

STRATEGIC, APPLY = "application/strategic-merge-patch+json", "application/apply-patch+yaml"


@with_api()
async def test_patches_have_their_own_type_errors(api):
    path = "/api/v1/namespaces/default/secrets"
    await api.must("POST", path, {"metadata": {"name": "a"}})
    for patch, ending in (
        ({"metadata": {"finalizers": 7}}, "cannot restore slice from int64"),
        ({"data": 1.5}, "cannot restore map from float64"),
        ({"metadata": "a"}, "cannot restore struct from: string"),
        ({"kind": 1.5}, "unrecognized type: string"),
        ({"data": {"a": "YQ"}}, "error decoding from json: illegal base64 data at input byte 0"),
    ):
        _, error = await api.call("PATCH", f"{path}/a", patch, content_type=STRATEGIC)
        assert error["message"].endswith(f": {ending}")
    _, error = await api.call("PATCH", f"{path}/a?fieldManager=a", {"apiVersion": "a/b/c"}, content_type=APPLY)
    assert error["message"] == "invalid object type: /, Kind="


@with_api()
async def test_unknown_field_in_a_strategic_patch_is_reported_without_map_keys(api):
    name = (await api.must("POST", DEFINITIONS, definition()))["metadata"]["name"]
    patch = {"spec": {"versions": [version(spec={"type": "string", "other": 1})]}}
    response = await api.raw("PATCH", f"{DEFINITIONS}/{name}", patch, content_type=STRATEGIC)
    assert response.warnings == ['unknown field "spec.versions[0].schema.openAPIV3Schema.properties.other"']


@with_api()
async def test_scalar_items_of_a_schema_are_dropped_but_count_as_a_change(api):
    versions = [version(spec={"type": "string", "items": "a"})]
    created = await api.must("POST", DEFINITIONS, definition(versions=versions))
    _, patched = await api.patch(f"{DEFINITIONS}/{created['metadata']['name']}", {"spec": {"versions": versions}})
    assert created["spec"]["versions"] == patched["spec"]["versions"] == [version(spec={"type": "string"})]
    assert patched["metadata"]["generation"] == 2


@with_api()
async def test_dropped_field_increments_the_generation_of_an_endpoint_slice(api):
    path, endpoint = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices", {"addresses": ["a.example"]}
    response = await api.raw("POST", path, {"metadata": {"name": "a"}, "addressType": "FQDN", "endpoints": [endpoint]})
    assert response.warnings == ["spec.addressType: FQDN endpoints are deprecated"]
    _, patched = await api.patch(f"{path}/a", {"endpoints": [endpoint | {"deprecatedTopology": {"a": "b"}}]})
    assert patched["metadata"]["generation"] == 2 and "deprecatedTopology" not in patched["endpoints"][0]


@with_api()
async def test_empty_allocatable_gets_a_default_without_an_owner(api):
    node = {
        "metadata": {"name": "a", "labels": {"a": "b"}},
        "status": {"capacity": {"cpu": "2"}, "allocatable": {"cpu": "1"}},
    }
    await api.must("POST", "/api/v1/nodes?fieldManager=first", node)
    node["status"]["allocatable"] = {}
    updated = await api.must("PUT", "/api/v1/nodes/a/status?fieldManager=second", node)
    assert updated["status"]["allocatable"] == {"cpu": "2"}
    assert [entry["manager"] for entry in updated["metadata"]["managedFields"]] == ["first"]


@with_api()
async def test_table_shows_only_known_access_modes(api):
    path = "/api/v1/namespaces/default/persistentvolumeclaims"
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1"}}, "volumeName": "a"}
    await api.must("POST", path, {"metadata": {"name": "a"}, "spec": spec})
    await api.patch(f"{path}/a/status", {"status": {"accessModes": ["ReadWriteOnce", "other"]}})
    table = await api.must("GET", path, accept="application/json;as=Table;g=meta.k8s.io;v=v1")
    assert table["rows"][0]["cells"][4] == "RWO"


@features.using(features.FeatureSet.of("1.32", {"InPlacePodVerticalScaling": True}))
@with_api()
async def test_resize_is_proposed_in_versions_without_resize_conditions(api):
    path = "/api/v1/namespaces/default/pods"
    await with_account(api)
    containers = [{"name": "a", "image": "a", "resources": {"requests": {"cpu": "1"}}}]
    stored = await api.must("POST", path, pod("a", containers=containers))
    assert "resize" not in (await api.must("PUT", f"{path}/a/resize", stored))["status"]
    stored["spec"]["containers"][0]["resources"]["requests"]["cpu"] = "2"
    assert (await api.must("PUT", f"{path}/a/resize", stored))["status"]["resize"] == "Proposed"


@with_api()
async def test_custom_object_with_an_empty_kind_or_version_is_rejected(api):
    await established(api, definition())
    assert [(await api.post(TABS, cron_tab() | {name: ""}))[0] for name in ("kind", "apiVersion")] == [400, 400]


@with_api()
async def test_zero_time_in_an_event_update_changes_nothing(api):
    path = "/apis/events.k8s.io/v1/namespaces/default/events"
    event = {"metadata": {"name": "a"}, "eventTime": "2020-01-01T00:00:00.000000Z", "type": "Normal"}
    event |= dict.fromkeys(("action", "reason", "reportingController", "reportingInstance"), "a")
    stored = await api.must("POST", path, event)
    _, patched = await api.patch(f"{path}/a?fieldManager=b", {"deprecatedLastTimestamp": "0001-01-01T00:00:00Z"})
    assert patched["metadata"] == stored["metadata"]


@with_api(node_ports="30000-30001")
async def test_health_check_port_is_not_also_a_node_port(api):
    path = "/api/v1/namespaces/default/services"
    spec = {"type": "LoadBalancer", "externalTrafficPolicy": "Local", "healthCheckNodePort": 30000}
    for ports, ending in (
        ([{"port": 1, "nodePort": 30000}], "provided port is already allocated"),
        ([{"name": "a", "port": 1}, {"name": "b", "port": 2}], "range is full"),
    ):
        _, error = await api.post(path, {"metadata": {"name": "a"}, "spec": spec | {"ports": ports}})
        assert error["message"].endswith(ending)


@with_api()
async def test_token_cannot_be_bound_to_a_name_with_a_slash(api):
    await with_account(api)
    request = {"spec": {"boundObjectRef": {"kind": "Pod", "name": "a/b"}}}
    _, error = await api.post("/api/v1/namespaces/default/serviceaccounts/default/token", request)
    assert error["message"] == "Name parameter invalid: \"a/b\": may not contain '/'"


@with_api()
async def test_namespace_that_does_not_orphan_is_deleted_in_the_foreground(api):
    await api.must("POST", "/api/v1/namespaces", {"metadata": {"name": "a"}})
    _, deleted = await api.call("DELETE", "/api/v1/namespaces/a", {"orphanDependents": False})
    assert deleted["metadata"]["finalizers"] == ["foregroundDeletion"]


@with_api()
async def test_empty_projected_source_gets_a_warning(api):
    await with_account(api)
    body = pod("a", volumes=[{"name": "b", "projected": {"sources": [{}]}}])
    response = await api.raw("POST", "/api/v1/namespaces/default/pods", body)
    assert response.warnings == ['volume "b" (Projected) has no sources provided']


@with_api()
async def test_custom_object_with_a_mistyped_spec_or_status_is_invalid(api):
    scale = {"specReplicasPath": ".spec.replicas", "statusReplicasPath": ".status.replicas"}
    await established(api, definition(versions=[version(subresources={"status": {}, "scale": scale})]))
    created = await api.must("POST", TABS, cron_tab(replicas=3))
    for field, suffix in (("spec", ""), ("status", "/status")):
        path = f"{TABS}/{created['metadata']['name']}{suffix}"
        for value in (1.5, 0, True, "a", [1]):
            assert (await api.call("PUT", path, created | {field: value}))[0] == 422
            patched = await api.call("PATCH", path, {field: value}, content_type="application/merge-patch+json")
            assert patched[0] == 422
