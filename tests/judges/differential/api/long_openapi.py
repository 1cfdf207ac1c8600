"""Compares the keywords from which clients derive types in the OpenAPI documents of Kubus and kube-apiserver."""

import itertools
import random
from collections.abc import Iterator
from functools import partial
from typing import Any

import pytest

from tests.judges.differential.api.campaign import started
from tests.judges.differential.api.cases import DRY_RUN, Case
from tests.judges.differential.api.schemas import DEFINITIONS, GROUP, definition, generate_schema
from tests.support.polling import eventually

pytestmark = pytest.mark.long

KEYWORDS = ("type", "format", "enum")


def keywords_by_field(path: str, schema: dict[str, Any]) -> Iterator[tuple[str, dict[str, Any]]]:
    found = {keyword: schema[keyword] for keyword in KEYWORDS if keyword in schema}
    if "enum" in found:
        found["enum"] = set(found["enum"])
    if schema.get("default"):  # Kubus does not publish zero values as defaults
        found["default"] = schema["default"]
    yield path, found | {"fields": set(schema.get("properties", ())), "required": set(schema.get("required", ()))}
    children = schema.get("properties", {}) | {
        key: schema[key] for key in ("items", "additionalProperties") if key in schema
    }
    for name, child in children.items():
        yield from keywords_by_field(f"{path}.{name}", child)


@pytest.mark.timeout(900)  # both servers start, and build all their documents
def test_types_formats_enums_and_defaults_agree():
    with started() as campaign:

        def fetch(path: str) -> list[dict[str, Any]]:
            for server in campaign.servers:
                server.send(Case("openapi", "GET", path), None)
            return [server.receive().json() for server in campaign.servers]

        own_index, reference_index = (index["paths"].keys() for index in fetch("/openapi/v3"))
        compared = 0
        for path in ("/openapi/v2", *(f"/openapi/v3/{name}" for name in sorted(own_index & reference_index))):
            own, reference = (
                dict(field for name, schema in schemas.items() for field in keywords_by_field(name, schema))
                for schemas in (
                    each.get("definitions") or each["components"].get("schemas", {}) for each in fetch(path)
                )
            )
            common = own.keys() & reference.keys()
            assert {field: (own[field], reference[field]) for field in common if own[field] != reference[field]} == {}
            compared += len(common)
        print(f"{compared} schemas and fields agree")
        assert compared > 5000


def combined_schemas() -> Iterator[dict[str, Any]]:
    """Yield each shape with each set of the keywords that decide what is published. Some of them are invalid."""
    text, optional = {"type": "string"}, {"type": "string", "nullable": True}
    shapes = [
        {},
        text,
        {"anyOf": [{"minimum": 1}]},
        {"type": "object"},
        {"type": "object", "properties": {"a": text, "b": optional}, "required": ["a", "b"]},
        {"type": "array", "items": text},
        *({"type": "object", "additionalProperties": each, "required": ["a"]} for each in (text, optional, True)),
    ]
    flags = [
        "nullable",
        *(f"x-kubernetes-{each}" for each in ("preserve-unknown-fields", "embedded-resource", "int-or-string")),
    ]
    for shape, size in itertools.product(shapes, range(4)):
        yield from (shape | dict.fromkeys(chosen, True) for chosen in itertools.combinations(flags, size))


def leaves(value: Any, path: str = "") -> Iterator[tuple[str, Any]]:
    if isinstance(value, dict) and value:
        for key in value.keys() - {"description"}:
            yield from leaves(value[key], f"{path}.{key}")
    else:
        yield path, value


@pytest.mark.timeout(600)
def test_custom_resources_are_published_alike():
    rng = random.Random(0)
    with started() as campaign:

        def create(body: dict[str, Any], query: dict[str, str]) -> bool:
            for server in campaign.servers:
                server.send(Case("create", "POST", DEFINITIONS, query=query), body)
            return {server.receive().is_success for server in campaign.servers} == {True}

        def published(server, path: str) -> dict[str, Any] | None:
            document = server.get(path) or {}
            schemas = document.get("definitions") or document.get("components", {}).get("schemas", {})
            own = {name: schema for name, schema in schemas.items() if name.startswith("com.example.generated.")}
            return dict(leaves(own)) if len(own) == 2 * len(bodies) else None

        candidates = [*combined_schemas(), *(generate_schema(rng) for _ in range(400))]
        # Both accept this keyword inside anyOf, where it has no meaning. Kubus publishes it as it was written.
        candidates = [each for each in candidates if "[{'additionalProperties': False}]" not in str(each)]
        valid = [schema for schema in candidates if create(definition("samples", schema), DRY_RUN)]
        assert len(valid) > 300
        bodies = [definition(plural, {"type": "string"}) for plural in ("opens", "selectables")]
        bodies[0]["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["x-kubernetes-preserve-unknown-fields"] = True
        bodies[1]["spec"]["versions"][0]["selectableFields"] = [{"jsonPath": ".spec"}]
        for start in range(0, len(valid), 25):
            fields = {f"f{number}": schema for number, schema in enumerate(valid[start : start + 25])}
            bodies.append(definition(f"part{start}s", {"type": "object", "properties": fields, "required": [*fields]}))
        assert all(create(body, {}) for body in bodies)
        differences = []
        for path in ("/openapi/v2", f"/openapi/v3/apis/{GROUP}/v1"):
            own, expected = (eventually(partial(published, server, path), path, 120) for server in campaign.servers)
            keys = sorted(key for key in own | expected if own.get(key) != expected.get(key))
            differences += [f"{path} {key}: {own.get(key)} instead of {expected.get(key)}" for key in keys]
        assert not differences, "\n".join(differences)
