"""Tests that decoding, Protobuf and OpenAPI follow the version of each cluster, with two clusters in one process."""

import json
from collections.abc import Iterator

import pytest

from kubus.actors.apiserver.serializer.protobuf import encode, wire
from kubus.simulation.cluster import InProcessCluster
from tests.support.in_process import SEED
from tests.support.in_process_api import InProcessApi
from tests.support.pages import examples

PODS = "/api/v1/namespaces/default/pods"
JSON = {"Content-Type": "application/json"}
POD_SPEC = {"containers": [{"name": "c", "image": "nginx"}]}
POD = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a"}, "spec": POD_SPEC | {"hostnameOverride": "b"}}
UNKNOWN_FIELD = 'unknown field "spec.hostnameOverride"'  # new in 1.34


def serve(version: str) -> Iterator[InProcessApi]:
    with InProcessCluster(nodes=1, seed=SEED, kubernetes_version=version) as cluster:
        yield InProcessApi(cluster)


@pytest.fixture(scope="module")
def old() -> Iterator[InProcessApi]:
    yield from serve("1.33")


@pytest.fixture(scope="module")
def new() -> Iterator[InProcessApi]:
    yield from serve("1.37")


def test_a_field_of_a_later_version_is_unknown(old, new):
    assert new.json("POST", PODS, POD, dryRun="All", fieldValidation="Strict")["spec"]["hostnameOverride"] == "b"
    strict = old.send_request("POST", PODS, POD, JSON, dryRun="All", fieldValidation="Strict")
    assert strict.code == 400 and UNKNOWN_FIELD in json.loads(strict.body)["message"]
    warned = old.send_request("POST", PODS, POD, JSON, dryRun="All")
    assert json.dumps(UNKNOWN_FIELD) in warned.headers["warning"]
    assert warned.code == 201 and b"hostnameOverride" not in warned.body


def test_apply_rejects_a_field_of_a_later_version(old, new):
    request = ("PATCH", f"{PODS}/a", POD, {"Content-Type": "application/apply-patch+yaml"})
    assert b"f:hostnameOverride" in new.send_request(*request, dryRun="All", fieldManager="test").body
    rejected = old.send_request(*request, dryRun="All", fieldManager="test")
    assert b".spec.hostnameOverride: field not declared in schema" in rejected.body


def test_protobuf_skips_a_field_of_a_later_version(old, new):
    headers = {"Content-Type": wire.MEDIA_TYPE, "Accept": wire.MEDIA_TYPE}
    for api, expected in ((new, "b"), (old, None)):
        response = api.send_request("POST", PODS, encode.encode(POD), headers, dryRun="All", fieldValidation="Strict")
        assert response.code == 201 and "warning" not in response.headers
        assert wire.decode(response.body)["spec"].get("hostnameOverride") == expected


def test_an_empty_creation_timestamp_is_null_before_1_34(old, new):
    template = {"metadata": {"name": "a"}, "template": {"spec": POD_SPEC}}
    for api, expected in ((new, {}), (old, {"creationTimestamp": None})):
        created = api.json("POST", "/api/v1/namespaces/default/podtemplates", template, dryRun="All")
        assert created["template"]["metadata"] == expected


def test_gated_fields_of_token_requests_and_csi_nodes_are_dropped(new):
    request = {"spec": {"attestations": {"admissionReviewAPIGroups": ["apps"]}}}
    path = "/api/v1/namespaces/default/serviceaccounts/default/token"
    assert "attestations" not in new.json("POST", path, request, fieldValidation="Strict")["spec"]
    node = {"metadata": {"name": "a"}, "spec": {}, "status": {"storageHealth": [{"name": "b"}]}}
    assert not new.json("POST", "/apis/storage.k8s.io/v1/csinodes", node, fieldValidation="Strict").get("status")


def test_openapi_has_the_fields_of_the_version(old, new):
    urls = set()
    for api, version in ((new, "v1.37.0"), (old, "v1.33.0")):
        urls.add(url := api.json("GET", "/openapi/v3")["paths"]["apis/batch/v1"]["serverRelativeURL"])
        v2, v3 = api.json("GET", "/openapi/v2"), api.json("GET", url)
        assert v2["info"]["version"] == v3["info"]["version"] == version
        for definitions in (v2["definitions"], v3["components"]["schemas"]):
            assert ("hostnameOverride" in definitions["io.k8s.api.core.v1.PodSpec"]["properties"]) == (api is new)
            operator = definitions["io.k8s.api.core.v1.Toleration"]["properties"]["operator"]
            assert ("Gt" in operator["enum"]) == (api is new)
    assert len(urls) == 2, "kubectl caches a document by its URL"


def test_each_cluster_has_its_own_custom_resource_schemas(old, new):
    for api, field in ((old, "size"), (new, "weight")):
        schema = {"type": "object", "properties": {field: {"type": "integer"}}}
        version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": schema}}
        names = {"plural": "boxes", "kind": "Box"}
        spec = {"group": "example.com", "scope": "Cluster", "names": names, "versions": [version]}
        crd = {"metadata": {"name": "boxes.example.com"}, "spec": spec}
        api.json("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", crd)
        api.cluster.settle()
    box = {"apiVersion": "example.com/v1", "kind": "Box", "metadata": {"name": "a"}, "size": 1, "weight": 2}
    assert box.keys() - old.json("POST", "/apis/example.com/v1/boxes", box).keys() == {"weight"}
    assert box.keys() - new.json("POST", "/apis/example.com/v1/boxes", box).keys() == {"size"}


def test_the_typed_client_of_the_guide_works_with_every_version(old, new):
    (source,) = examples("python.md", "Typed objects")
    exec(source, example := {})
    template = {"metadata": {"labels": {"app": "a"}}, "spec": POD_SPEC}
    spec = {"replicas": 2, "selector": {"matchLabels": {"app": "a"}}, "template": template}
    for cluster in (old.cluster, new.cluster):
        cluster.run(cluster.api.create(example["DEPLOYMENTS"], {"metadata": {"name": "a"}, "spec": spec}, "default"))
        cluster.settle()
        assert cluster.run(example["count_replicas"](cluster.api)) == 2
        assert cluster.run(cluster.api.get(example["DEPLOYMENTS"], "a", "default"))["status"]["updatedReplicas"] == 2
