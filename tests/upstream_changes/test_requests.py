"""Changes in the responses of the API server."""

from tests.actors.apiserver.api_harness import pod
from tests.actors.apiserver.customresources.definitions import (
    DEFINITIONS,
    TABS,
    cron_tab,
    definition,
    established,
    version,
)
from tests.upstream_changes.probes import changes_in

PODS = "/api/v1/namespaces/default/pods"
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


@changes_in("1.35", before=[0, 1, 1], after=[0, 0, 1])
async def test_service_level_metric_counts_no_scrapes_or_dry_runs(api):
    def count() -> float:
        samples = (sample for family in api.metrics.collect() for sample in family.samples)
        return sum(sample.value for sample in samples if sample.name == "apiserver_request_sli_duration_seconds_count")

    increases = []
    for request in (("GET", "/metrics"), ("POST", f"{PODS}?dryRun=All", pod("a")), ("POST", PODS, pod("a"))):
        before = count()
        await api.must(*request)
        increases.append(count() - before)
    return increases
