"""sig-api-machinery: server-side validation of unknown and duplicate fields."""

import json

import pytest

from tests.judges.conformance.access import Api, Object, Refused
from tests.judges.conformance.definitions import ANYTHING, Custom, definition, established, version
from tests.judges.conformance.pods import Space

pytestmark = pytest.mark.sweep

APPLY = "application/apply-patch+yaml"
TEMPLATE = {"metadata": {"labels": {"app": "web"}}, "spec": {"containers": [{"name": "c", "image": "i"}]}}
DEPLOYMENT = {
    "apiVersion": "apps/v1",
    "kind": "Deployment",
    "metadata": {"name": "web"},
    "spec": {"replicas": 0, "selector": {"matchLabels": {"app": "web"}}, "template": TEMPLATE},
}
PORTS = {
    "type": "object",
    "x-kubernetes-embedded-resource": True,
    "properties": {"spec": {"type": "object", "properties": {"knownField": {"type": "string"}}}},
}
SCHEMA = {
    "type": "object",
    "properties": {
        "spec": {
            "type": "object",
            "properties": {"knownField1": {"type": "string"}, "ports": {"type": "array", "items": {"type": "object",
                           "properties": {"containerPort": {"type": "integer"}, "protocol": {"type": "string"}}}},
                           "template": PORTS},
        }
    },
}  # fmt: skip


def refused(space: Space, method: str, resource: str, name: str, body: str, kind: str, **query: str) -> str:
    """Send a raw body, expect status 400, and return the error message."""
    answer = space.api.send_request(
        method, space.path(resource, name), body.encode(), {"Content-Type": kind}, fieldValidation="Strict", **query
    )
    assert answer.code == 400, answer.body
    return json.loads(answer.body)["message"]


def twice(obj: Object) -> str:
    """Return JSON with a duplicate `replicas` field."""
    return json.dumps(obj).replace('"replicas": 0', '"replicas": 0, "replicas": 1')


def test_server_side_field_validation_typed_object(space: Space):
    """Server side field validation, typed object"""
    resource = "apps/v1/deployments"
    odd = {**DEPLOYMENT, "spec": {**DEPLOYMENT["spec"], "unknownField": "foo"}}
    message = refused(space, "POST", resource, "", twice(odd), "application/json")
    assert 'unknown field "spec.unknownField"' in message and 'duplicate field "spec.replicas"' in message
    message = refused(space, "PATCH", resource, "web", json.dumps(odd), APPLY, fieldManager="me")
    assert ".spec.unknownField: field not declared in schema" in message
    assert not space.has(resource, "web")


def test_server_side_field_validation_typed_unknown_metadata(space: Space):
    """Server side field validation, typed unknown metadata"""
    template = {**TEMPLATE, "metadata": {**TEMPLATE["metadata"], "unknownInner": "foo"}}
    metadata = {"name": "web", "unknownMeta": "foo"}
    odd = {**DEPLOYMENT, "metadata": metadata, "spec": {**DEPLOYMENT["spec"], "template": template}}
    message = refused(space, "POST", "apps/v1/deployments", "", json.dumps(odd), "application/json")
    assert 'unknown field "metadata.unknownMeta"' in message
    assert 'unknown field "spec.template.metadata.unknownInner"' in message
    message = refused(space, "PATCH", "apps/v1/deployments", "web", json.dumps(odd), APPLY, fieldManager="me")
    assert ".metadata.unknownMeta: field not declared in schema" in message


@pytest.fixture
def custom(whole: Space):
    with established(whole, definition(version(schema=SCHEMA))) as made:
        yield made


def known(custom: Custom, **spec: object) -> Object:
    return custom.object("mine", spec={"knownField1": "val1", "ports": [{"containerPort": 80}], **spec})


def test_server_side_field_validation_valid_cr_with_validation_schema(space: Space, custom: Custom):
    """Server side field validation, valid CR with validation schema"""
    resource = custom.resource()
    made = space.create(resource, known(custom), fieldValidation="Strict")
    assert made["spec"] == known(custom)["spec"]
    applied = json.dumps({**known(custom), "metadata": {"name": "applied"}}).encode()
    path, query = space.path(resource, "applied"), {"fieldValidation": "Strict", "fieldManager": "me"}
    assert space.api.send_request("PATCH", path, applied, {"Content-Type": APPLY}, **query).code == 201


def test_server_side_field_validation_unknown_fields_cr_fails_validation(space: Space, custom: Custom):
    """Server side field validation, unknown fields CR fails validation"""
    resource, odd = custom.resource(), json.dumps(known(custom, unknown="foo"))
    doubled = odd.replace('"knownField1": "val1"', '"knownField1": "val1", "knownField1": "val2"')
    message = refused(space, "POST", resource, "", doubled, "application/json")
    assert 'unknown field "spec.unknown"' in message and 'duplicate field "spec.knownField1"' in message
    message = refused(space, "PATCH", resource, "odd", doubled.replace('"mine"', '"odd"'), APPLY, fieldManager="me")
    assert "spec.unknown" in message or "knownField1" in message
    assert not space.has(resource, "odd")
    with pytest.raises(Refused) as error:
        space.create(resource, {**known(custom), "extra": 1}, fieldValidation="Strict")
    assert 'unknown field "extra"' in str(error.value)


def test_server_side_field_validation_unknown_metadata(space: Space, custom: Custom):
    """Server side field validation, unknown metadata"""
    inner = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "inner", "unknownSubMeta": "foo"}, "spec": {}}
    odd = known(custom, template=inner)
    odd["metadata"]["unknownMeta"] = "foo"
    message = refused(space, "POST", custom.resource(), "", json.dumps(odd), "application/json")
    assert 'unknown field "metadata.unknownMeta"' in message
    assert 'unknown field "spec.template.metadata.unknownSubMeta"' in message
    odd["metadata"]["name"] = "odd"
    message = refused(space, "PATCH", custom.resource(), "odd", json.dumps(odd), APPLY, fieldManager="me")
    assert "unknownMeta" in message or "unknownSubMeta" in message
    assert not space.has(custom.resource(), "odd")


def manifest(custom: Custom, *spec: str) -> str:
    """Return the YAML of the object `free`. The first field of its spec is on line 5."""
    head = [f"apiVersion: {custom.group}/v1", f"kind: {custom.kind}", "metadata: {name: free}", "spec:"]
    return "\n".join([*head, *(f"  {line}" for line in spec)])


def test_strict_apply_accepts_any_field_without_a_schema(api: Api, whole: Space):
    """Server side field validation, unknown fields CR no validation schema"""
    with established(whole, definition(scope="Cluster")) as custom:
        path, body = whole.path(custom.resource(), "free"), manifest(custom, "size: 3", "parts: [{name: a}]")
        applied = api.json("PATCH", path, body.encode(), APPLY, fieldManager="me", fieldValidation="Strict")
        assert applied["spec"] == {"size": 3, "parts": [{"name": "a"}]}


def test_strict_apply_rejects_duplicates_among_preserved_fields(whole: Space):
    """Server side field validation, CR duplicates"""
    schema = {"type": "object", "properties": {"spec": ANYTHING | {"properties": {"colour": {"type": "string"}}}}}
    with established(whole, definition(version(schema=schema), scope="Cluster")) as custom:
        body = manifest(custom, "size: 3", "colour: red", "colour: green")
        message = refused(whole, "PATCH", custom.resource(), "free", body, APPLY, fieldManager="me")
        assert 'line 7: key "colour" already set in map' in message
        assert not whole.has(custom.resource(), "free")


def test_unknown_field_is_dropped_with_a_warning_by_default(api: Api, space: Space):
    """Server side field validation, typed object: by default a warning, and the field is dropped"""
    odd = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "warned"}, "what": "ever"}
    answer = api.send_request("POST", space.path("configmaps"), odd, {"Content-Type": "application/json"})
    assert (answer.code, answer.headers["warning"]) == (201, '299 - "unknown field \\"what\\""')
