"""Tests for the OpenAPI documents that `kubectl explain` and client generators read."""

import re
from collections.abc import Iterator
from importlib.metadata import distribution
from typing import Any

import orjson
import pytest

from kubus.actors.apiserver.resources.discovery.openapi import DocumentFormat, OpenApiDocuments
from kubus.actors.apiserver.resources.discovery.openapi_schemas import INT_OR_STRING, KEYWORDS_FILE
from kubus.actors.apiserver.resources.registry import build_registry
from kubus.api.network_config import NetworkConfig
from kubus.runtime.user_files.documents import MANIFESTS, parse_document
from tests.actors.apiserver.generators import run_generator_to_end

Object = dict[str, Any]
DOCUMENTS = OpenApiDocuments(build_registry(NetworkConfig()))
NEWER = {"shardSelector"}  # parameters that the client's release knows, and ours does not


def version_three(name: str) -> Object:
    document = run_generator_to_end(DOCUMENTS.v3_document(name))
    assert document is not None, name
    return orjson.loads(document.decompress())


@pytest.fixture(scope="module")
def documents() -> dict[str, Object]:
    return {name: version_three(name) for name in run_generator_to_end(DOCUMENTS.v3_index())}


@pytest.fixture(scope="module")
def old() -> Object:
    return orjson.loads(run_generator_to_end(DOCUMENTS.v2_document(DocumentFormat.V2)).decompress())


def strings(value: Any, key: str) -> Iterator[str]:
    """Yield every value under a key, at any depth."""
    if isinstance(value, dict):
        if key in value and isinstance(value[key], str):
            yield value[key]
        for part in value.values():
            yield from strings(part, key)
    elif isinstance(value, list):
        for part in value:
            yield from strings(part, key)


def operations(document: Object) -> Iterator[tuple[str, str, Object]]:
    for path, item in document["paths"].items():
        yield from ((path, method, operation) for method, operation in item.items() if method != "parameters")


def test_each_path_of_discovery_has_a_document(documents):
    assert {"api", "api/v1", "apis", "apis/apps", "apis/apps/v1", "version", "openid/v1/jwks"} <= documents.keys()
    assert list(documents["apis/apps"]["paths"]) == ["/apis/apps/"]
    assert run_generator_to_end(DOCUMENTS.v3_document("apis/nope/v1")) is None
    assert run_generator_to_end(DOCUMENTS.v3_document("nope")) is None


def test_references_resolve(documents, old):
    for path, document in documents.items():
        schemas = document["components"]["schemas"]
        for reference in strings(document, "$ref"):
            assert reference.removeprefix("#/components/schemas/") in schemas, (path, reference)
    for reference in strings(old, "$ref"):
        _, part, name = reference.split("/")
        assert name in old[part], reference


def test_types_are_plain(documents):
    def check(schema):
        assert not isinstance(schema.get("type"), list)
        for part in (*schema.get("properties", {}).values(), *schema.get("oneOf", ()), *schema.get("allOf", ())):
            check(part)
        for key in ("items", "additionalProperties"):
            if key in schema:
                check(schema[key])

    for document in documents.values():
        for schema in document["components"]["schemas"].values():
            check(schema)


def test_openapi_has_the_fields_that_kubectl_reads(documents):
    document = documents["apis/apps/v1"]
    gvk = {"group": "apps", "version": "v1", "kind": "Deployment"}
    patch = document["paths"]["/apis/apps/v1/namespaces/{namespace}/deployments/{name}"]["patch"]
    assert patch["x-kubernetes-group-version-kind"] == gvk
    assert {"fieldValidation", "dryRun", "fieldManager"} <= {p["name"] for p in patch["parameters"]}
    schemas = document["components"]["schemas"]
    assert gvk in schemas["io.k8s.api.apps.v1.Deployment"]["x-kubernetes-group-version-kind"]
    containers = schemas["io.k8s.api.core.v1.PodSpec"]["properties"]["containers"]
    assert (containers["type"], containers["x-kubernetes-patch-merge-key"]) == ("array", "name")


def test_openapi_v2_document(old):
    assert old["swagger"] == "2.0"
    patch = old["paths"]["/apis/apps/v1/namespaces/{namespace}/deployments/{name}"]["patch"]
    assert patch["consumes"] == [
        "application/json-patch+json", "application/merge-patch+json", "application/strategic-merge-patch+json",
        "application/apply-patch+yaml",
    ]  # fmt: skip
    body = old["parameters"][patch["parameters"][0]["$ref"].rpartition("/")[2]]
    assert body["schema"] == {"$ref": "#/definitions/io.k8s.apimachinery.pkg.apis.meta.v1.Patch"}
    assert patch["responses"]["200"]["schema"] == {"$ref": "#/definitions/io.k8s.api.apps.v1.Deployment"}
    assert patch["tags"] == ["apps_v1"]


def test_deprecated_watch_paths_are_published(old):
    """Watches of the old form, which generators drop."""
    watches = {operation["operationId"]: operation for path, _, operation in operations(old) if "/watch/" in path}
    assert {
        "watchCoreV1NamespacedPodList", "watchCoreV1NamespacedPod", "watchCoreV1PodListForAllNamespaces",
        "watchCoreV1NodeList", "watchCoreV1Node", "watchAppsV1NamespacedDeploymentList",
    } <= watches.keys()  # fmt: skip
    assert watches["watchCoreV1Node"]["x-kubernetes-action"] == "watch"
    assert watches["watchCoreV1NodeList"]["x-kubernetes-action"] == "watchlist"
    assert watches["watchCoreV1Node"]["responses"]["200"]["schema"]["$ref"].endswith(".WatchEvent")
    path = old["paths"]["/api/v1/watch/namespaces/{namespace}/pods/{name}"]["parameters"]
    assert {"name"} == {parameter["name"] for parameter in path if "$ref" not in parameter}


def test_operation_ids_are_unique(documents, old):
    names = [operation["operationId"] for document in documents.values() for _, _, operation in operations(document)]
    assert len(names) == len(set(names))
    assert sorted(names) == sorted(operation["operationId"] for _, _, operation in operations(old))


def published() -> Iterator[tuple[str, str, str, set[str]]]:
    """Yield path, method, name and query of each operation of the client that is generated from Kubernetes' own."""
    package = distribution("kubernetes").locate_file("kubernetes/client/api")  # an import would compile it for seconds
    for file in sorted(package.glob("*_api.py")):
        if file.stem == "custom_objects_api":
            continue
        for part in file.read_text().split("\n    def _")[1:]:
            if path := re.search(r"resource_path='([^']*)'", part):
                method = re.search(r"method='(\w+)'", part)
                assert method is not None
                query = set(re.findall(r"_query_params.append\(\('(\w+)'", part))
                yield path[1], method[1].lower(), part.partition("_serialize(")[0], query - NEWER


def generated_name(operation: Object) -> str:
    """Return the name that the generator makes of an operation's id: without the tag, in snake case."""
    tag = operation["tags"][0].replace("_v", "V")
    name = re.sub(f"{tag[:1].upper()}{tag[1:]}", "", operation["operationId"], count=1)
    return re.sub(r"([a-z0-9])([A-Z])", r"\1_\2", re.sub(r"(.)([A-Z][a-z]+)", r"\1_\2", name)).lower()


def test_operations_are_those_of_the_published_client(old):
    """A client that is generated from Kubus' document must match the official one."""
    compared = 0
    for path, method, name, query in published():
        item = old["paths"].get(path) or old["paths"].get(f"{path}/")
        if item is None:  # a resource of a newer release, or an alpha
            continue
        operation = item[method]
        parameters = [*operation.get("parameters", ()), *item.get("parameters", ())]
        known = [old["parameters"][p["$ref"].rpartition("/")[2]] if "$ref" in p else p for p in parameters]
        assert generated_name(operation) == name, (path, method)
        assert {one["name"] for one in known if one["in"] == "query"} == query, (path, method)
        compared += 1
    assert compared > 500


def test_formats_enums_and_defaults_are_published(documents: dict[str, Object], old: Object) -> None:
    core, port = documents["api/v1"]["components"]["schemas"], "io.k8s.api.core.v1.ServicePort"
    for definitions in (core, old["definitions"]):
        assert definitions[INT_OR_STRING]["format"] == "int-or-string"
        assert definitions[port]["properties"]["protocol"]["enum"] == ["SCTP", "TCP", "UDP"]
        families = definitions["io.k8s.api.core.v1.ServiceSpec"]["properties"]["ipFamilies"]
        assert families["items"]["enum"] == ["", "IPv4", "IPv6"]
    assert core[port]["properties"]["protocol"]["default"] == "TCP"
    assert "default" not in old["definitions"][port]["properties"]["protocol"]


def test_every_field_with_added_keywords_exists(old: Object) -> None:
    keywords = parse_document(KEYWORDS_FILE.read_bytes(), KEYWORDS_FILE.name, MANIFESTS).value
    fields = {field for enum in keywords["enums"] for field in enum["fields"]} | keywords["defaults"].keys()
    published = {
        ".".join([*name.split(".")[-3::2], key])
        for name, definition in old["definitions"].items()
        for key in definition.get("properties", ())
    }
    assert fields - published == set()
    assert all(isinstance(value, str) for enum in keywords["enums"] for value in enum["values"])
