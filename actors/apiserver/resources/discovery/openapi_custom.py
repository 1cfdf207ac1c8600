"""OpenAPI definitions for custom resources and their lists.

v3 publishes the whole schema. kubectl validates a List against v2, where it rejects every field that is not listed and
every required field that is null. As in Kubernetes, v2 therefore omits whatever would make it reject a valid object.
"""

from kubus.actors.apiserver.resources import schema
from kubus.actors.apiserver.resources.discovery.openapi_operations import META_V1_PREFIX
from kubus.actors.apiserver.resources.resource import Resource
from kubus.api.meta import Object

OBJECT_META, LIST_META = META_V1_PREFIX + "ObjectMeta", META_V1_PREFIX + "ListMeta"
PRESERVE_UNKNOWN_FIELDS = "x-kubernetes-preserve-unknown-fields"

_V3_ONLY_KEYWORDS = frozenset({"oneOf", "anyOf", "allOf", "not", "nullable", "default"})
_INT_OR_STRING = [{"type": "integer"}, {"type": "string"}]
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
    return "" if shape is None else " ".join([shape.digest, *resource.selectable_fields])


def component_names(resource: Resource) -> dict[str, str]:
    """Return the OpenAPI definition names of a custom resource and its list, keyed by "apiVersion/Kind"."""
    start = ".".join([*reversed(resource.group.split(".")), resource.version])
    return {f"{resource.api_version}/{kind}": f"{start}.{kind}" for kind in (resource.kind, resource.list_kind)}


def build_component_schemas(resource: Resource, prefix: str, is_v2: bool) -> Object:
    """Return the schemas of a custom resource by name. They refer to OBJECT_META and LIST_META."""
    names = component_names(resource)
    name = names[f"{resource.api_version}/{resource.kind}"]
    own = structural_schema(resource)

    def reference(target: str) -> Object:
        return {"$ref": prefix + target}

    def described(target: str, text: str) -> Object:
        """In v3, a reference cannot have other keywords beside it."""
        return {"description": text} | (reference(target) if is_v2 else {"allOf": [reference(target)]})

    standard: Object = {field: {"description": text, "type": "string"} for field, text in _FIELD_DESCRIPTIONS.items()}
    standard["metadata"] = described(OBJECT_META, _FIELD_DESCRIPTIONS["metadata"])
    made: Object = {}
    if not (is_v2 and own.get(PRESERVE_UNKNOWN_FIELDS)):
        made = _published_schema(own, standard, is_v2)
        made["properties"] = made.get("properties", {}) | standard
    made |= {"type": "object", "x-kubernetes-group-version-kind": [_group_version_kind(resource)]}
    selectable = [{"fieldPath": path} for path in resource.selectable_fields]
    extensions = {"x-kubernetes-selectable-fields": selectable} if selectable else {}
    item = reference(name)
    listed = {
        "description": f"{resource.list_kind} is a list of {resource.kind}",
        "type": "object",
        "required": ["items"],
        "properties": {
            "apiVersion": standard["apiVersion"],
            "kind": standard["kind"],
            "metadata": described(LIST_META, "Standard list metadata."),
            "items": {"description": f"List of {resource.plural}.", "type": "array", "items": item},
        },
        "x-kubernetes-group-version-kind": [{**_group_version_kind(resource), "kind": resource.list_kind}],
    }
    return {name: made | extensions, names[f"{resource.api_version}/{resource.list_kind}"]: listed | extensions}


def _group_version_kind(resource: Resource) -> dict[str, str]:
    return {"group": resource.group, "version": resource.version, "kind": resource.kind}


def _published_schema(source: Object, standard: Object, is_v2: bool) -> Object:
    """Return a schema as clients get it. `standard` has the properties that every embedded object has implicitly."""
    made = _without_v3_features(source) if is_v2 else _with_int_or_string_types(source)
    made = {key: value for key, value in made.items() if key not in ("example", "externalDocs")}  # as in Kubernetes
    if "properties" in made:
        properties = made["properties"].items()
        made["properties"] = {name: _published_schema(inner, standard, is_v2) for name, inner in properties}
    for key in ("items", "additionalProperties"):
        if isinstance(made.get(key), dict):
            made[key] = _published_schema(made[key], standard, is_v2)
    if made.get("x-kubernetes-embedded-resource") and not (is_v2 and made.get(PRESERVE_UNKNOWN_FIELDS)):
        made["properties"] = made.get("properties", {}) | standard
        made["required"] = list(dict.fromkeys([*made.get("required", ()), "kind", "apiVersion"]))
    return made


def _without_v3_features(source: Object) -> Object:
    omitted = {*_V3_ONLY_KEYWORDS, "required"}
    if source.get("nullable") or (
        source.get(PRESERVE_UNKNOWN_FIELDS) and source.get("type") in (None, "object", "array")
    ):
        omitted |= {"type", "properties", "items"}  # kubectl accepts any value for a field without a type
    made = {key: value for key, value in source.items() if key not in omitted}
    properties, others = made.get("properties", {}), made.get("additionalProperties")
    other = others if isinstance(others, dict) else {}
    required = [name for name in source.get("required", ()) if not properties.get(name, other).get("nullable")]
    return made | {"required": required} if required else made


def _with_int_or_string_types(source: Object) -> Object:
    """Spell out x-kubernetes-int-or-string for the clients that know only OpenAPI."""
    all_of = source.get("allOf", [])
    is_spelled_out = any(each.get("anyOf") == _INT_OR_STRING for each in (source, *all_of[:1]))
    if is_spelled_out or not source.get("x-kubernetes-int-or-string"):
        return dict(source)
    return source | (
        {"allOf": [{"anyOf": _INT_OR_STRING}, *all_of]} if "anyOf" in source else {"anyOf": _INT_OR_STRING}
    )
