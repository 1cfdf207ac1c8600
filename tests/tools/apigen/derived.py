"""Derive the OpenAPI definitions of a version from its Go modules, in the dialect of kubernetes-validate.

The modules describe every type, but do not say which kinds kube-apiserver publishes. Those follow from the version
before: a kind is published from the version that first registers it, until it is deleted or its lifecycle ends.
"""

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import replace
from typing import Any

from kubus.actors.apiserver.resources.schema.definitions import ref_name
from tests.tools.apigen.inputs import Definitions, Kind, Release, as_numbers, split_name

Schema = dict[str, Any]

KINDS = "x-kubernetes-group-version-kind"
WITHOUT_KIND = ("io.k8s.apimachinery.pkg.apis.meta.v1.Patch", "io.k8s.apimachinery.pkg.version.Info")
_UNIONS = {
    "io.k8s.apimachinery.pkg.api.resource.Quantity": ("string", "number"),
    "io.k8s.apimachinery.pkg.util.intstr.IntOrString": ("string", "integer"),
}
_UNPUBLISHED_KEYWORDS = ("default", "enum")  # the swagger.json of Kubernetes omits them


def derive_release(previous: Release, modules: Release) -> Release:
    """Return `modules`, whose definitions are the output of openapi-gen, with the definitions that it publishes."""
    kinds = _published_kinds(previous, modules)
    names = sorted(_reachable(modules.definitions, *kinds, *WITHOUT_KIND))
    definitions = {name: _to_dialect(name, modules.definitions[name], kinds.get(name, [])) for name in names}
    return replace(modules, definitions=definitions)


def _reachable(definitions: Definitions, *roots: str) -> set[str]:
    waiting, reached = [*roots], set()
    while waiting:
        if (name := waiting.pop()) not in reached:
            reached.add(name)
            waiting += _references(definitions.get(name, {}))
    return reached


def _published_kinds(previous: Release, modules: Release) -> dict[str, list[Kind]]:
    """Return the kinds by the name of their definition."""
    names = {Kind(**kind): name for name, schema in previous.definitions.items() for kind in schema.get(KINDS, ())}
    for kind in previous.registered.keys() - modules.registered.keys():
        names.pop(kind, None)
    for kind, (name, removed_in) in modules.registered.items():
        is_options = split_name(name)[0] == "meta_v1" and name not in previous.definitions  # such as ListOptions
        if 0 < removed_in <= as_numbers(modules.version)[1]:
            names.pop(kind, None)
        elif kind not in previous.registered and not is_options:
            # The payload of a webhook is a kind too, but contains types that have no definition.
            names |= {kind: name} if _reachable(modules.definitions, name) <= modules.definitions.keys() else {}
    kinds = defaultdict(list)
    for kind, name in sorted(names.items()):
        kinds[name].append(kind)
    return kinds


def _to_dialect(name: str, source: Schema, kinds: list[Kind]) -> Schema:
    if name in _UNIONS:
        return {"oneOf": [{"type": [member, "null"]} for member in _UNIONS[name]]}
    listed = [{"group": group, "kind": kind, "version": version} for group, version, kind in kinds]
    schema = _convert(source | ({KINDS: listed} if kinds else {}), is_required=False)
    for key, values in (
        ("apiVersion", [f"{group}/{version}".lstrip("/") for group, version, _ in kinds]),
        ("kind", [kind for _, _, kind in kinds]),
    ):
        if values and key in schema["properties"]:
            schema["properties"][key]["enum"] = [*dict.fromkeys(values)]
    return schema


def _convert(source: Schema, *, is_required: bool) -> Schema:
    """Sort the keywords, and let every value be null unless it is a required field."""
    schema = {key: value for key, value in sorted(source.items()) if key not in _UNPUBLISHED_KEYWORDS}
    if "type" in schema and not is_required:
        schema["type"] = [schema["type"], "null"]
    for key in {"items", "additionalProperties"} & schema.keys():
        schema[key] = _convert(schema[key], is_required=False)
    if "properties" in schema:
        schema["properties"] = {
            key: _convert(inner, is_required=key in schema.get("required", ()))
            for key, inner in sorted(schema["properties"].items())
        }
    return schema


def _references(schema: Schema) -> Iterator[str]:
    if name := ref_name(schema):
        yield name
    for inner in (schema.get("items"), schema.get("additionalProperties"), *schema.get("properties", {}).values()):
        yield from _references(inner) if inner else ()
