"""Tests that every field of every kind decodes the same from JSON and from Protobuf."""

import random
from typing import Any

import orjson
import pytest

from kubus.actors.apiserver.resources import schema
from kubus.actors.apiserver.resources.registry import REGISTRY
from kubus.actors.apiserver.resources.resource import GET_LIST_VERBS, Resource
from kubus.actors.apiserver.resources.schema.shapes import (
    CompiledSchema,
    ListSchema,
    MapSchema,
    ObjectSchema,
    ScalarSchema,
)
from kubus.actors.apiserver.serializer.decode import IGNORE, normalize_to_schema
from kubus.actors.apiserver.serializer.protobuf import encode, wire
from tests.actors.apiserver.api_harness import with_api
from tests.actors.apiserver.resources.documents import DOCUMENTS, path_of

FULL = {
    "string": "a", "bool": True, "int32": 7, "int64": -8, "double": 1.5, "bytes": "YQ==", "quantity": "5", "intstr": 9,
    "time": "2026-01-01T00:00:00Z", "microtime": "2026-01-01T00:00:00.000005Z", "any": {"a": [1]},
}  # fmt: skip
ZERO = FULL | {"string": "", "bool": False, "int32": 0, "int64": 0, "double": 0, "quantity": "0"}
SCHEMAS_WITHIN = "JSONSchemaProps"  # what is `any` in the schema of a schema has a form in Protobuf: test_documents
TYPES = ("kind", "apiVersion")  # of claim templates: known by their place, and not in Protobuf
EMPTY_STRUCT_FIELDS = ("status", "all", "single", "basic")  # the schema does not show that they have no fields
KINDS = [resource for resource in REGISTRY if resource.verbs != GET_LIST_VERBS]


def filled(shape: CompiledSchema, leaves: dict[str, Any], within: tuple[str, ...] = ()) -> Any:
    """Return a value of a shape with something in each field; None where it would be within itself."""
    if isinstance(shape, ScalarSchema):
        return leaves[shape.leaf.name]
    if isinstance(shape, ListSchema | MapSchema):
        part = filled(shape.item if isinstance(shape, ListSchema) else shape.value, leaves, within)
        return None if part is None else [part] if isinstance(shape, ListSchema) else {"k": part}
    assert isinstance(shape, ObjectSchema)
    if shape.name in within or shape.go_name == SCHEMAS_WITHIN:
        return None
    made = {}
    for name, field in shape.resolve_fields().fields.items():
        if name not in TYPES or "kind" not in shape.fields or "spec" not in shape.fields:
            made[name] = filled(field.shape, leaves, (*within, shape.name))
    for name in EMPTY_STRUCT_FIELDS:
        if made.get(name) == leaves["any"]:
            made[name] = {}
    return {name: value for name, value in made.items() if value is not None}


def conformed(obj: dict[str, Any]) -> dict[str, Any]:
    """Return an object as the API server keeps it."""
    return normalize_to_schema(orjson.loads(orjson.dumps(obj)), obj["apiVersion"], obj["kind"], IGNORE, [])[0]


def is_empty(shape: CompiledSchema, value: Any) -> bool:
    if isinstance(shape, ObjectSchema):
        return all(is_empty(shape.fields[name].shape, part) for name, part in value.items())
    return isinstance(shape, ScalarSchema) and not value


def lean(shape: CompiledSchema, value: Any) -> Any:
    """Omit the empty strings and zero objects that Go writes in JSON but not in Protobuf."""
    if isinstance(shape, ListSchema):
        return [lean(shape.item, part) for part in value]
    if isinstance(shape, MapSchema):
        return {key: lean(shape.value, part) for key, part in value.items()}
    if not isinstance(shape, ObjectSchema):
        return value
    fields = shape.resolve_fields().fields
    parts = {name: lean(fields[name].shape, part) for name, part in value.items()}
    always = {*shape.required, *shape.serialized}
    return {
        name: part
        for name, part in parts.items()
        if not (part == "" and name in always) and not (isinstance(part, dict) and is_empty(fields[name].shape, part))
    }


@pytest.mark.parametrize("leaves", [FULL, ZERO], ids=["full", "zero"])
@pytest.mark.parametrize("resource", KINDS, ids=lambda resource: f"{resource.api_version}/{resource.kind}")
def test_every_field_decodes_the_same_from_json_and_protobuf(resource: Resource, leaves: dict[str, Any]) -> None:
    shape = schema.schema_for_kind(resource.api_version, resource.kind)
    assert isinstance(shape, ObjectSchema)
    obj = filled(shape, leaves) | {"kind": resource.kind, "apiVersion": resource.api_version}
    assert lean(shape, conformed(wire.decode(encode.encode(obj)))) == lean(shape, conformed(obj))


@with_api()
async def test_documents_sent_in_protobuf(api):
    for needed in ("Namespace", "ServiceAccount"):
        obj = next(obj for obj in DOCUMENTS if obj["kind"] == needed)
        await api.must("POST", path_of(api, obj), obj)
    for obj in DOCUMENTS:
        if obj["kind"] in ("Namespace", "ServiceAccount"):
            continue
        path = path_of(api, obj) + "?dryRun=All"
        answers = []
        for body, media in ((obj, "application/json"), (encode.encode(conformed(obj)), wire.MEDIA_TYPE)):
            api.server.random = random.Random(1)  # for addresses and names that are chosen
            made = await api.must("POST", path, body, content_type=media)
            uid = made["metadata"].pop("uid")
            made["metadata"].pop("managedFields")
            answers.append(orjson.loads(orjson.dumps(made).replace(uid.encode(), b"UID")))
        assert answers[0] == answers[1], obj["kind"]
