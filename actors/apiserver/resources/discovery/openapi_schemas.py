"""Collect the schema definitions of built-in resources, and all that they reference, for OpenAPI v2 and v3."""

from collections.abc import Iterable
from typing import Any

import msgspec

from kubus.actors.apiserver.request.steps import Steps
from kubus.actors.apiserver.resources import schema
from kubus.actors.apiserver.resources.discovery import openapi_custom
from kubus.actors.apiserver.resources.discovery.openapi_rendering import DEFINITIONS, SCHEMAS
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.resources.schema.definitions import plain_type, read_full, ref_name

_LEFT_OUT = ("type", "enum", "properties", "items", "additionalProperties", "oneOf", "$ref")
DEFINITIONS_PER_STEP = 20  # definitions processed before yielding to the event loop


def kinds_of(resources: Iterable[Resource]) -> dict[str, str]:
    """Return the definition name for each "apiVersion/Kind" that the resources and their subresources use."""
    names: dict[str, str] = {}
    for resource in resources:
        used = [(resource.api_version, kind) for kind in (resource.kind, resource.list_kind)]
        used += [(part.group_version, part.kind) for part in resource.subresources.values()]
        for version, kind in used:
            if name := schema.SCHEMAS.definition_name(version, kind):
                names[f"{version}/{kind}"] = name
        if openapi_custom.is_custom(resource):
            names |= openapi_custom.component_names(resource)
    return names


def definitions_of(names: Iterable[str], is_v2: bool) -> Steps[dict[str, Any]]:
    """Return the named upstream definitions and all that they reference, sorted by name."""
    full, found, waiting = read_full(), {}, list(names)
    while waiting:
        name = waiting.pop()
        if name in found or name not in full:
            continue
        made = plain(msgspec.json.decode(full[name]), DEFINITIONS if is_v2 else SCHEMAS, waiting)
        found[name] = _v2(made) if is_v2 else made
        if len(found) % DEFINITIONS_PER_STEP == 0:
            yield
    return dict(sorted(found.items()))


def plain(source: dict[str, Any], prefix: str, references: list[str]) -> dict[str, Any]:
    """Convert a JSON Schema to OpenAPI, with a single non-null type. Append referenced names to `references`."""
    target = {key: value for key, value in source.items() if key not in _LEFT_OUT}
    if name := ref_name(source):
        references.append(name)
        reference = {"$ref": prefix + name}
        return {**target, "allOf": [reference]} if target else reference
    if kind := plain_type(source):
        target["type"] = kind
    if "properties" in source:
        target["properties"] = {key: plain(value, prefix, references) for key, value in source["properties"].items()}
    for key in ("items", "additionalProperties"):
        if key in source:
            target[key] = plain(source[key], prefix, references)
    if "oneOf" in source:
        target["oneOf"] = [plain(part, prefix, references) for part in source["oneOf"]]
    return target


def _v2(source: dict[str, Any]) -> dict[str, Any]:
    """Convert a v3 schema to v2, which puts a description beside a $ref and has no oneOf (Quantity, IntOrString)."""
    target = {key: value for key, value in source.items() if key not in ("allOf", "oneOf")}
    for part in source.get("allOf", ()):
        target |= part
    if "oneOf" in source:
        target["type"] = "string"
    if "properties" in source:
        target["properties"] = {key: _v2(value) for key, value in source["properties"].items()}
    for key in ("items", "additionalProperties"):
        if isinstance(source.get(key), dict):
            target[key] = _v2(source[key])
    return target
