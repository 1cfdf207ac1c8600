"""The compiled schema of each kind, in the Kubernetes version of the calling actor's cluster.

The schemas of built-in kinds depend only on the version, so clusters in one process share them. Those of custom
resources belong to one API server.
"""

from functools import cache
from typing import Any

import msgspec

from kubus.actors.apiserver.resources.schema.definitions import COMPACT_FILE, KINDS_RECORD, read_definitions
from kubus.actors.apiserver.resources.schema.plans import POD_SPEC_DEFINITION, PodSpecSchema
from kubus.actors.apiserver.resources.schema.shapes import (
    SCALAR_SCHEMAS,
    CompiledSchema,
    CustomKindSchema,
    ListSchema,
    MapSchema,
    ObjectSchema,
    SchemaUnion,
)
from kubus.api import features
from kubus.runtime import environment

CRD_SCHEMA = "io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.JSONSchemaProps"
_CRD_SCHEMA_UNIONS = {  # OpenAPI declares no type for these fields
    "items": {"schemaOr": {"list": {"ref": CRD_SCHEMA}}},
    "additionalItems": {"schemaOr": "bool"},
    "additionalProperties": {"schemaOr": "bool"},
    "dependencies": {"map": {"schemaOr": {"list": "string"}}},
}


class BuiltinSchemas:
    """The schemas of one Kubernetes version by OpenAPI definition name and by kind, compiled on first use."""

    def __init__(self, version: str) -> None:
        self._definitions = read_definitions(COMPACT_FILE, version)
        self._names: dict[str, str] = msgspec.json.decode(self._definitions.pop(KINDS_RECORD))
        self._structs: dict[str, ObjectSchema] = {}
        self._kinds: dict[tuple[str, str], ObjectSchema] = {}

    def schema_for_kind(self, api_version: str, kind: str) -> ObjectSchema | None:
        shape = self._kinds.get((api_version, kind))
        if shape is None and (name := self.definition_name(api_version, kind)):
            shape = self._kinds[api_version, kind] = self.schema_for_definition(name)
        return shape

    def definition_name(self, api_version: str, kind: str) -> str:
        """Return the OpenAPI definition name of a kind, or "" if it has none."""
        return self._names.get(f"{api_version}/{kind}", "")

    def schema_for_definition(self, name: str) -> ObjectSchema:
        struct = self._structs.get(name)
        if struct is None:
            compact = self.compact_definition(name)
            if name == CRD_SCHEMA:
                compact["fields"] |= _CRD_SCHEMA_UNIONS
            schema_type = PodSpecSchema if name == POD_SPEC_DEFINITION else ObjectSchema
            struct = self._structs[name] = schema_type(name, compact, self._compile_schema)
        return struct

    def compact_definition(self, name: str) -> dict[str, Any]:
        """Return an OpenAPI definition reduced to the form that decoding and patching need (see `definitions`)."""
        return msgspec.json.decode(self._definitions[name])

    def _compile_schema(self, compact: Any) -> CompiledSchema:
        if isinstance(compact, str):
            return SCALAR_SCHEMAS[compact]
        if "schemaOr" in compact:
            return SchemaUnion(self.schema_for_definition(CRD_SCHEMA), self._compile_schema(compact["schemaOr"]))
        if "ref" in compact:
            return self.schema_for_definition(compact["ref"])
        if "list" in compact:
            return ListSchema(self._compile_schema(compact["list"]))
        return MapSchema(self._compile_schema(compact["map"]))


class CustomSchemas(dict[tuple[str, str], CustomKindSchema]):
    """The schemas of the custom resources that an API server serves, by apiVersion and kind."""


@cache
def builtin_schemas(version: str) -> BuiltinSchemas:
    return BuiltinSchemas(version)


def current() -> BuiltinSchemas:
    return builtin_schemas(features.current().version)


def custom_schemas() -> CustomSchemas:
    return environment.current().local(CustomSchemas)


def schema_for_kind(api_version: str, kind: str) -> ObjectSchema | CustomKindSchema | None:
    """Return the compiled schema of a kind, or None if the kind has no schema."""
    # Each write calls this several times, so it inlines `custom_schemas` and `current`.
    custom = environment.current().local(CustomSchemas).get((api_version, kind))
    return custom or builtin_schemas(features.current().version).schema_for_kind(api_version, kind)


def fill_zero_values(obj: dict[str, Any], *, nulls: bool = True) -> dict[str, Any]:
    """Add the empty fields that Go would serialize to an object of a built-in kind, in place, and return the object."""
    shape = schema_for_kind(obj["apiVersion"], obj["kind"])
    if type(shape) is ObjectSchema:
        shape.fill_zero_values(obj, nulls)
    return obj
