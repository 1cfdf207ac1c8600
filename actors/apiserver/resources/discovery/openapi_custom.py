"""OpenAPI definitions for custom resources and their lists.

v3 publishes the whole schema with all extensions. v2 omits what it cannot express, such as oneOf and nullable. It also
omits the type of free-form objects, which old kubectl versions would treat as having no fields.
"""

from kubus.actors.apiserver.resources import schema
from kubus.actors.apiserver.resources.discovery.openapi_operations import META_V1_PREFIX
from kubus.actors.apiserver.resources.resource import Resource
from kubus.api.meta import Object

OBJECT_META, LIST_META = META_V1_PREFIX + "ObjectMeta", META_V1_PREFIX + "ListMeta"
PRESERVE_UNKNOWN_FIELDS = "x-kubernetes-preserve-unknown-fields"

_V3_ONLY_KEYWORDS = frozenset(
    {"oneOf", "anyOf", "allOf", "not", "nullable", "x-kubernetes-validations", "x-kubernetes-int-or-string"}
)
_FIELD_DESCRIPTIONS = {
    "apiVersion": (
        "APIVersion defines the versioned schema of this representation of an object. Servers should convert "
        "recognized schemas to the latest internal value, and may reject unrecognized values. More info: https://git.k8s.io/"
        "community/contributors/devel/sig-architecture/api-conventions.md#resources"
    ),
    "kind": (
        "Kind is a string value representing the REST resource this object represents. Servers may infer this from the "
        "endpoint the client submits requests to. Cannot be updated. In CamelCase. More info: https://git.k8s.io/"
        "community/contributors/devel/sig-architecture/api-conventions.md#types-kinds"
    ),
    "metadata": (
        "Standard object's metadata. More info: https://git.k8s.io/community/contributors/devel/sig-architecture/"
        "api-conventions.md#metadata"
    ),
}


def structural_schema(resource: Resource) -> Object:
    shape = schema.custom_schemas().get((resource.api_version, resource.kind))
    return dict(shape.structural) if shape is not None else {"type": "object"}


def schema_digest(resource: Resource) -> str:
    shape = schema.custom_schemas().get((resource.api_version, resource.kind))
    return "" if shape is None else shape.digest


def component_names(resource: Resource) -> dict[str, str]:
    """Return the OpenAPI definition names of a custom resource and its list, keyed by "apiVersion/Kind"."""
    start = ".".join([*reversed(resource.group.split(".")), resource.version])
    return {f"{resource.api_version}/{kind}": f"{start}.{kind}" for kind in (resource.kind, resource.list_kind)}


def build_component_schemas(resource: Resource, prefix: str, is_v2: bool) -> Object:
    """Return the schemas of a custom resource by name. They refer to OBJECT_META and LIST_META."""
    names = component_names(resource)
    name = names[f"{resource.api_version}/{resource.kind}"]
    own = structural_schema(resource)
    made = _to_v2_schema(own) if is_v2 else dict(own)
    properties = dict(made.get("properties") or {})
    for field in ("apiVersion", "kind"):
        properties[field] = {"description": _FIELD_DESCRIPTIONS[field], "type": "string"}
    reference = {"$ref": prefix + OBJECT_META}
    description = {"description": _FIELD_DESCRIPTIONS["metadata"]}
    properties["metadata"] = {**description, **(reference if is_v2 else {"allOf": [reference]})}
    made |= {
        "type": "object",
        "properties": properties,
        "x-kubernetes-group-version-kind": [_group_version_kind(resource)],
    }
    item = {"$ref": prefix + name}
    listed = {
        "description": f"{resource.list_kind} is a list of {resource.kind}",
        "type": "object",
        "required": ["items"],
        "properties": {
            "apiVersion": properties["apiVersion"],
            "kind": properties["kind"],
            "metadata": {"$ref": prefix + LIST_META},
            "items": {"description": f"List of {resource.plural}.", "type": "array", "items": item},
        },
        "x-kubernetes-group-version-kind": [{**_group_version_kind(resource), "kind": resource.list_kind}],
    }
    return {name: made, names[f"{resource.api_version}/{resource.list_kind}"]: listed}


def _group_version_kind(resource: Resource) -> dict[str, str]:
    return {"group": resource.group, "version": resource.version, "kind": resource.kind}


def _to_v2_schema(source: Object) -> Object:
    """Return a schema without the keywords that OpenAPI v2 cannot express."""
    made = {key: value for key, value in source.items() if key not in _V3_ONLY_KEYWORDS}
    if source.get(PRESERVE_UNKNOWN_FIELDS) and source.get("type") == "object" and not source.get("properties"):
        made.pop("type")
    if "properties" in source:
        made["properties"] = {name: _to_v2_schema(inner) for name, inner in source["properties"].items()}
    for key in ("items", "additionalProperties"):
        if isinstance(source.get(key), dict):
            made[key] = _to_v2_schema(source[key])
    return made
