"""Compares which requests the API server's metrics count, and under which labels."""

from collections import Counter

import pytest
from prometheus_client.parser import text_string_to_metric_families

from tests.judges.differential.api.campaign import Campaign, Server, started
from tests.judges.differential.api.cases import APPLY, DRY_RUN, PATCHES, Case
from tests.processes.envtest.contract import CRDS, named, pod
from tests.support.polling import eventually

pytestmark = pytest.mark.long

# The dashboards and alerts of kube-prometheus are built on these series.
SERIES = ("apiserver_request_total", "apiserver_request_duration_seconds_count",
          "apiserver_request_sli_duration_seconds_count")  # fmt: skip
# The servers send no requests of their own for these resources and paths.
RESOURCES = {"podtemplates", "replicationcontrollers", "gears", "selfsubjectreviews", "absent"}
PATHS = {"/version", "/livez", "/healthz", "/readyz", "/metrics", "/metrics/slis", "/openid/v1/jwks", "openapi/v3"}
CORE, GEARS = "/api/v1/namespaces/default", "/apis/example.com/v1/gears"
TEMPLATES, CONTROLLERS = f"{CORE}/podtemplates", f"{CORE}/replicationcontrollers"
POD = {"metadata": {"labels": {"a": "b"}}, "spec": pod("a")["spec"]}
TEMPLATE = named("a") | {"apiVersion": "v1", "kind": "PodTemplate", "template": POD}
GEAR = named("a") | {"apiVersion": "example.com/v1", "kind": "Gear"}
LABEL = {"metadata": {"labels": {"a": "b"}}}
WATCH = {"watch": "true", "timeoutSeconds": "1"}
MANAGER = {"fieldManager": "test"}
REQUESTS = [
    ("POST", TEMPLATES, TEMPLATE, DRY_RUN, {}),
    ("POST", TEMPLATES, TEMPLATE, {"dryRun": "Some"}, {}),
    ("POST", TEMPLATES, TEMPLATE, {}, {}),
    ("POST", TEMPLATES, TEMPLATE, {}, {}),
    ("POST", TEMPLATES, named("Not Valid"), {}, {}),
    ("POST", TEMPLATES, TEMPLATE, {}, {"Content-Type": "text/plain"}),
    ("GET", f"{TEMPLATES}/a", None, {}, {}),
    ("GET", f"{TEMPLATES}/absent", None, {}, {}),
    ("GET", f"{TEMPLATES}/a", None, {}, {"Impersonate-User": "nobody"}),
    ("GET", f"{TEMPLATES}/a/absent", None, {}, {}),
    ("GET", TEMPLATES, None, {}, {}),
    ("GET", TEMPLATES, None, {"fieldSelector": "metadata.name=a"}, {}),
    ("GET", "/api/v1/podtemplates", None, {}, {}),
    ("GET", TEMPLATES, None, WATCH, {}),
    ("GET", "/api/v1/watch/podtemplates", None, {"timeoutSeconds": "1"}, {}),
    ("PUT", f"{TEMPLATES}/a", TEMPLATE, {}, {}),
    ("PATCH", f"{TEMPLATES}/a", LABEL, {}, PATCHES["merge"]),
    ("PATCH", f"{TEMPLATES}/a", TEMPLATE, MANAGER, APPLY),
    ("POST", f"{TEMPLATES}/a", TEMPLATE, {}, {}),
    ("DELETE", f"{TEMPLATES}/a", None, {}, {}),
    ("DELETE", TEMPLATES, None, {}, {}),
    ("POST", CONTROLLERS, named("a") | {"spec": {"template": POD}}, {}, {}),
    ("GET", f"{CONTROLLERS}/a/scale", None, {}, {}),
    ("PATCH", f"{CONTROLLERS}/a/status", LABEL, {}, PATCHES["merge"]),
    ("POST", "/apis/authentication.k8s.io/v1/selfsubjectreviews", {}, {}, {}),
    ("POST", GEARS, GEAR, {}, {}),
    ("GET", GEARS, None, {}, {}),
    ("GET", GEARS, None, WATCH, {}),
    ("PATCH", f"{GEARS}/a", GEAR, MANAGER, APPLY),
    ("DELETE", f"{GEARS}/a", None, {}, {}),
    ("DELETE", GEARS, None, {}, {}),
    ("GET", "/api/v1/absent", None, {}, {}),
    ("GET", "/apis/example.com/v1/absent", None, {}, {}),
    *(("GET", "/" + path.removeprefix("/"), None, {}, {}) for path in sorted(PATHS)),
]


def counts(server: Server) -> Counter[str]:
    server.send(Case("get", "GET", "/metrics"), None)
    lines = [line for line in server.receive().body.decode().splitlines() if line.startswith(SERIES)]
    found: Counter[str] = Counter()
    for family in text_string_to_metric_families("\n".join(lines)):
        for name, labels, value, *_ in family.samples:
            if labels["resource"] in RESOURCES or labels["subresource"] in PATHS:
                found[f"{name} {sorted(item for item in labels.items() if item[1])}"] = int(value)
    return found


def install_crd(campaign: Campaign) -> None:
    version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object"}}}
    names = {"plural": "gears", "kind": "Gear"}
    spec = {"group": "example.com", "scope": "Cluster", "names": names, "versions": [version]}
    campaign._request(Case("create", "POST", CRDS, [named("gears.example.com") | {"spec": spec}] * 2))
    eventually(lambda: all("items" in server.get(GEARS) for server in campaign.servers), "the CRD")


@pytest.mark.timeout(600)
def test_the_same_requests_are_counted():
    differences, counted = [], 0
    with started() as campaign:
        install_crd(campaign)
        for method, url, body, query, headers in REQUESTS:
            before = [counts(server) for server in campaign.servers]
            campaign._request(Case(method, method, url, [body] * 2, query, headers))
            own, expected = (counts(server) - old for server, old in zip(campaign.servers, before, strict=True))
            counted += expected.total()
            request = f"{method} {url} {query} {headers}"
            differences += [f"{request}: only in Kubus: {series}" for series in own - expected]
            differences += [f"{request}: only in the reference: {series}" for series in expected - own]
    assert counted > len(REQUESTS) and not differences, "\n".join(differences)
