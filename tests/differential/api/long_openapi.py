"""Compares the keywords from which clients derive types in the OpenAPI documents of Kubus and kube-apiserver."""

from collections.abc import Iterator
from typing import Any

import pytest

from tests.differential.api.campaign import started
from tests.differential.api.cases import Case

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
