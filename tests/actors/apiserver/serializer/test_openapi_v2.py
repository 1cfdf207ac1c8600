"""Tests for the OpenAPI v2 document in gnostic's Protobuf form."""

import orjson

from kubus.actors.apiserver.resources.discovery.openapi import DocumentFormat, OpenApiDocuments
from kubus.actors.apiserver.resources.registry import build_registry
from kubus.actors.apiserver.serializer.protobuf import wire
from kubus.actors.apiserver.serializer.protobuf.catalog import find_message
from kubus.actors.apiserver.serializer.protobuf.openapi_v2 import encode, encode_document_header
from kubus.api.network_config import NetworkConfig
from kubus.api.protobuf.wire import delimited
from tests.actors.apiserver.generators import run_generator_to_end


def read(data: bytes) -> dict:
    """Read a document as any reader of Protobuf does: messages of one field that follow each other are one."""
    found: dict[int, bytes] = {}
    for number, value in wire._iter_fields(data):
        found[number] = found.get(number, b"") + bytes(value)
    merged = b"".join(delimited(number, value) for number, value in found.items())
    return wire._decode_message(find_message("openapi_v2.Document"), merged, 0)


def definition(document: dict, name: str) -> dict:
    return next(one["value"] for one in document["definitions"]["additional_properties"] if one["name"] == name)


def test_protobuf_document_survives_a_round_trip():
    schema = {
        "type": "object",
        "required": ["a"],
        "properties": {
            "a": {"description": "An A.", "$ref": "#/definitions/A"},
            "b": {"type": "array", "items": {"type": "string"}, "x-kubernetes-list-type": "atomic", "maxItems": 300},
            "c": {"type": "object", "additionalProperties": {"type": "string", "default": "x"}},
            "d": {"type": "number", "minimum": 0.5, "additionalProperties": True, "enum": [1, 2]},
        },
    }
    made = read(
        encode_document_header({"title": "T", "version": "v1"}, {}) + encode({}, {"D": schema}) + encode({}, {"E": {}})
    )
    assert made["swagger"] == "2.0"
    assert made["info"] == {"title": "T", "version": "v1"}
    assert [one["name"] for one in made["definitions"]["additional_properties"]] == ["D", "E"]
    found = definition(made, "D")
    a, b, c, d = (one["value"] for one in found["properties"]["additional_properties"])
    assert found["required"] == ["a"]
    assert a == {"_ref": "#/definitions/A", "description": "An A."}
    assert (b["type"], b["maxItems"]) == ({"value": ["array"]}, 300)
    assert b["items"] == {"schema": [{"type": {"value": ["string"]}}]}
    assert b["vendor_extension"] == [{"name": "x-kubernetes-list-type", "value": {"yaml": '"atomic"\n'}}]
    assert c["additional_properties"]["schema"]["default"] == {"yaml": '"x"\n'}
    assert (d["minimum"], d["additional_properties"]) == (0.5, {"boolean": True})
    assert d["enum"] == [{"yaml": "1\n"}, {"yaml": "2\n"}]


def test_json_and_protobuf_documents_have_the_same_content():
    documents = OpenApiDocuments(build_registry(NetworkConfig()))
    written = orjson.loads(run_generator_to_end(documents.v2_document(DocumentFormat.V2)).decompress())
    made = read(run_generator_to_end(documents.v2_document(DocumentFormat.V2_PROTOBUF)).decompress())
    assert {one["name"] for one in made["definitions"]["additional_properties"]} == set(written["definitions"])
    of_pod = definition(made, "io.k8s.api.core.v1.Pod")
    kinds = next(one for one in of_pod["vendor_extension"] if one["name"] == "x-kubernetes-group-version-kind")
    assert orjson.loads(kinds["value"]["yaml"]) == [{"group": "", "version": "v1", "kind": "Pod"}]
    assert not any("oneOf" in schema or "allOf" in schema for schema in written["definitions"].values())
    assert [one["name"] for one in made["parameters"]["additional_properties"]] == list(written["parameters"])
    assert {one["name"] for one in made["paths"]["path"]} == set(written["paths"])


def test_patch_operation_lists_field_validation_and_dry_run():
    """kubectl detects both features from the parameters of the kind's patch operation."""
    made = read(
        run_generator_to_end(
            OpenApiDocuments(build_registry(NetworkConfig())).v2_document(DocumentFormat.V2_PROTOBUF)
        ).decompress()
    )
    path = "/apis/apps/v1/namespaces/{namespace}/deployments/{name}"
    patch = next(one["value"] for one in made["paths"]["path"] if one["name"] == path)["patch"]
    own = [one["parameter"]["non_body_parameter"] for one in patch["parameters"] if "parameter" in one]
    assert {one["query_parameter_sub_schema"]["name"] for one in own} == {"dryRun", "fieldValidation"}
    kinds = {one["name"]: orjson.loads(one["value"]["yaml"]) for one in patch["vendor_extension"]}
    assert kinds["x-kubernetes-group-version-kind"] == {"group": "apps", "version": "v1", "kind": "Deployment"}
