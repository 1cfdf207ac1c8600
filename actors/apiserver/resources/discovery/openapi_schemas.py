"""Collect the schema definitions of built-in resources, and all that they reference, for OpenAPI v2 and v3."""

from collections.abc import Iterable
from functools import cache
from pathlib import Path

import msgspec

from kubus.actors.apiserver.resources import schema
from kubus.actors.apiserver.resources.discovery import openapi_custom
from kubus.actors.apiserver.resources.discovery.openapi_rendering import V2_REF_PREFIX, V3_REF_PREFIX
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.resources.schema.definitions import OPENAPI_FILE, non_null_type, read_definitions, ref_name
from kubus.api import features
from kubus.api.meta import Object
from kubus.runtime.time_slice import Steps
from kubus.runtime.user_files.documents import MANIFESTS, parse_document

_OMITTED_KEYWORDS = ("type", "enum", "properties", "items", "additionalProperties", "oneOf", "$ref")
KEYWORDS_FILE = Path(__file__).with_name("openapi_keywords.yaml")
_ADDED_ENUM_VALUES = (  # the values in KEYWORDS_FILE that older versions lack, with the change that added them
    ("QuotaScopeEnum", "core.ResourceQuotaSpec.scopes", ("VolumeAttributesClass",)),
    ("QuotaScopeEnum", "core.ScopedResourceSelectorRequirement.scopeName", ("VolumeAttributesClass",)),
    ("TolerationOperatorEnum", "core.Toleration.operator", ("Gt", "Lt")),
    ("DeviceTaintEffectEnum", "resource.DeviceTaint.effect", ("None",)),
)
INT_OR_STRING = "io.k8s.apimachinery.pkg.util.intstr.IntOrString"
DEFINITIONS_PER_STEP = 20  # definitions processed before yielding to the event loop


def definition_names_by_kind(resources: Iterable[Resource]) -> dict[str, str]:
    """Return the definition name for each "apiVersion/Kind" that the resources and their subresources use."""
    names: dict[str, str] = {}
    for resource in resources:
        used = [(resource.api_version, kind) for kind in (resource.kind, resource.list_kind)]
        used += [(part.group_version, part.kind) for part in resource.subresources.values()]
        for version, kind in used:
            if name := schema.current().definition_name(version, kind):
                names[f"{version}/{kind}"] = name
        if resource.custom is not None:
            names |= openapi_custom.component_names(resource)
    return names


def collect_definitions(names: Iterable[str], is_v2: bool) -> Steps[Object]:
    """Return the named Kubernetes OpenAPI definitions and all definitions that they reference, sorted by name."""
    full, found, waiting = _definitions(features.current().version), {}, list(names)
    enums, defaults = _published_keywords()
    while waiting:
        name = waiting.pop()
        if name in found or name not in full:
            continue
        made = to_openapi_schema(msgspec.json.decode(full[name]), V2_REF_PREFIX if is_v2 else V3_REF_PREFIX, waiting)
        _add_missing_openapi_keywords(name, made, enums, {} if is_v2 else defaults)
        found[name] = _to_v2_schema(made) if is_v2 else made
        if len(found) % DEFINITIONS_PER_STEP == 0:
            yield
    return dict(sorted(found.items()))


@cache
def _definitions(version: str) -> dict[str, bytes]:
    return read_definitions(OPENAPI_FILE, version)


@cache
def _keywords() -> Object:
    return parse_document(KEYWORDS_FILE.read_bytes(), KEYWORDS_FILE.name, MANIFESTS).value


def _published_keywords() -> tuple[dict[str, list[str]], Object]:
    """Return the enums and the defaults that the cluster's version publishes, by field."""
    enums = {field: enum["values"] for enum in _keywords()["enums"] for field in enum["fields"]}
    defaults = dict(_keywords()["defaults"])
    for change, field, added in _ADDED_ENUM_VALUES:
        if not features.enabled(change):
            enums[field] = [value for value in enums[field] if value not in added]
    if not features.enabled("ReinvocationPolicyWithoutEnum"):
        enums["admissionregistration.MutatingWebhook.reinvocationPolicy"] = ["IfNeeded", "Never"]
    if not features.enabled("PublishedReplicasDefault"):
        del defaults["core.ReplicationControllerSpec.replicas"]
    return enums, defaults


def _add_missing_openapi_keywords(name: str, definition: Object, enums: dict[str, list[str]], defaults: Object) -> None:
    """Add the formats, enums and defaults that the bundled schemas lack and that client generators rely on."""
    if name == INT_OR_STRING:
        definition |= {"format": "int-or-string", "oneOf": [{"type": "integer"}, {"type": "string"}]}
    group, _, type_name = name.split(".")[-3:]
    for key, field in definition.get("properties", {}).items():
        path = f"{group}.{type_name}.{key}"
        if path in enums:
            (field.get("items") or field.get("additionalProperties") or field)["enum"] = enums[path]
        if path in defaults:
            field["default"] = defaults[path]


def to_openapi_schema(source: Object, prefix: str, references: list[str]) -> Object:
    """Convert a JSON Schema to OpenAPI, with a single non-null type. Append referenced names to `references`."""
    target = {key: value for key, value in source.items() if key not in _OMITTED_KEYWORDS}
    if name := ref_name(source):
        references.append(name)
        reference = {"$ref": prefix + name}
        return {**target, "allOf": [reference]} if target else reference
    if kind := non_null_type(source):
        target["type"] = kind
    if "properties" in source:
        target["properties"] = {
            key: to_openapi_schema(value, prefix, references) for key, value in source["properties"].items()
        }
    for key in ("items", "additionalProperties"):
        if key in source:
            target[key] = to_openapi_schema(source[key], prefix, references)
    if "oneOf" in source:
        target["oneOf"] = [to_openapi_schema(part, prefix, references) for part in source["oneOf"]]
    return target


def _to_v2_schema(source: Object) -> Object:
    """Convert an OpenAPI v3 schema to v2, in which `$ref` can have a sibling description and oneOf does not exist."""
    target = {key: value for key, value in source.items() if key not in ("allOf", "oneOf")}
    for part in source.get("allOf", ()):
        target |= part
    if "oneOf" in source:
        target["type"] = "string"
    if "properties" in source:
        target["properties"] = {key: _to_v2_schema(value) for key, value in source["properties"].items()}
    for key in ("items", "additionalProperties"):
        if isinstance(source.get(key), dict):
            target[key] = _to_v2_schema(source[key])
    return target
