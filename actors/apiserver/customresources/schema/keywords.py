"""Validate individual keywords of a CRD schema: types, list types, list map keys, and unsupported keywords.

These rules apply everywhere in a schema, including inside `allOf`, `anyOf`, `oneOf` and `not`. They follow the OpenAPI
schema validation of apiextensions-apiserver.
"""

from kubus.actors.apiserver.customresources.schema.structural import (
    EMBEDDED_RESOURCE,
    LIST_KEYS,
    LIST_TYPE,
    MAP_TYPE,
    MAX_NESTING,
    PRESERVE_UNKNOWN_FIELDS,
    Schema,
    child_schemas,
    is_plain_scalar,
    logical_subschemas,
)
from kubus.actors.apiserver.resources.validation import field
from kubus.api.errors import Cause

SCHEMA_TYPES = ("array", "boolean", "integer", "number", "object", "string")
LIST_TYPES, MAP_TYPES = ("atomic", "set", "map"), ("atomic", "granular")

_UNSUPPORTED_KEYWORDS = ("id", "additionalItems", "patternProperties", "definitions", "dependencies", "$ref", "$schema")
_OBJECT_META_FIELDS = ("metadata", "kind", "apiVersion")


def validate_keywords(schema: Schema, path: str, has_status: bool = False) -> list[Cause]:
    """Validate the keywords of a version's schema. `has_status` means that the status subresource is enabled."""
    causes: list[Cause] = []
    if has_status:
        _check_root_keywords(schema, path, causes)
    if schema.get("nullable"):
        causes.append(field.forbidden(f"{path}.nullable", "nullable cannot be true at the root"))
    _check_keywords_recursively(schema, path, causes, 0)
    for name in _OBJECT_META_FIELDS:
        inner = (schema.get("properties") or {}).get(name)
        if inner is not None:
            _forbid_defaults(inner, f"{path}.properties[{name}]", f"must not be set in top-level {name}", causes)
    return causes


_ALLOWED_AT_ROOT = {
    "description": "Description", "type": "Type", "format": "Format", "title": "Title", "maximum": "Maximum",
    "exclusiveMaximum": "ExclusiveMaximum", "minimum": "Minimum", "exclusiveMinimum": "ExclusiveMinimum",
    "maxLength": "MaxLength", "minLength": "MinLength", "pattern": "Pattern", "maxItems": "MaxItems",
    "minItems": "MinItems", "uniqueItems": "UniqueItems", "multipleOf": "MultipleOf", "required": "Required",
    "items": "Items", "properties": "Properties", "externalDocs": "ExternalDocs", "example": "Example",
    PRESERVE_UNKNOWN_FIELDS: "XPreserveUnknownFields", "x-kubernetes-validations": "XValidations",
}  # fmt: skip
_POINTER_KEYWORDS = ("not", "minProperties", "maxProperties")  # these count as set even if they are empty or zero


def _check_root_keywords(schema: Schema, path: str, causes: list[Cause]) -> None:
    """Reject the keywords that a CRD with a status subresource may not use at the root of its schema."""
    others = schema.keys() - _ALLOWED_AT_ROOT.keys()
    if any(schema[name] or (name in _POINTER_KEYWORDS and schema[name] is not None) for name in others):
        allowed = " ".join(_ALLOWED_AT_ROOT.values())
        detail = f"only [{allowed}] fields are allowed at the root of the schema if the status subresource is enabled"
        causes.append(field.invalid(path, "", detail))


def _check_keywords_recursively(
    schema: Schema, path: str, causes: list[Cause], depth: int, is_in_meta: bool = False
) -> None:
    if depth > MAX_NESTING:  # `structural` reports this error
        return
    _check_type(schema, path, causes)
    _check_unsupported_keywords(schema, path, causes)
    if is_in_meta and schema.get(EMBEDDED_RESOURCE):
        causes.append(field.forbidden(f"{path}.{EMBEDDED_RESOURCE}", "must not be used inside of resource meta"))
    for inner, where in (*child_schemas(schema, path), *logical_subschemas(schema, path)):
        if is_plain_scalar(inner):
            continue
        is_meta = (depth == 0 or bool(schema.get(EMBEDDED_RESOURCE))) and where.removeprefix(path) in _META_STEPS
        _check_keywords_recursively(inner, where, causes, depth + 1, is_in_meta or is_meta)
    _check_map_type(schema, path, causes)
    _check_list_type(schema, path, causes)


_META_STEPS = frozenset(f".properties[{name}]" for name in _OBJECT_META_FIELDS)


def _forbid_defaults(schema: Schema, path: str, detail: str, causes: list[Cause]) -> None:
    if schema.get("default") is not None:
        causes.append(field.forbidden(f"{path}.default", detail))
    for inner, where in child_schemas(schema, path):
        _forbid_defaults(inner, where, detail, causes)


def _check_type(schema: Schema, path: str, causes: list[Cause]) -> None:
    kind = schema.get("type") or ""
    if kind and kind not in SCHEMA_TYPES:
        causes.append(field.not_supported(f"{path}.type", kind, SCHEMA_TYPES))
    if kind == "null":
        causes.append(field.forbidden(f"{path}.type", "type cannot be set to null, use nullable as an alternative"))


def has_unsupported_keywords(causes: list[Cause]) -> bool:
    """Return whether the errors of `validate_keywords` make Kubernetes skip the rules for structural schemas."""
    unsupported = {("FieldValueForbidden", name) for name in (*_UNSUPPORTED_KEYWORDS, "items")}
    unsupported.add(("FieldValueInvalid", PRESERVE_UNKNOWN_FIELDS))
    return any((cause.reason, cause.field.rpartition(".")[2]) in unsupported for cause in causes)


def _check_unsupported_keywords(schema: Schema, path: str, causes: list[Cause]) -> None:
    for name in filter(schema.__contains__, _UNSUPPORTED_KEYWORDS):
        if schema.get(name) or (name in ("additionalItems", "dependencies", "$ref") and schema.get(name) is not None):
            causes.append(field.forbidden(f"{path}.{name}", f"{name} is not supported"))
    if isinstance(schema.get("items"), list):
        causes.append(field.forbidden(f"{path}.items", "items must be a schema object and not an array"))
    if schema.get("uniqueItems"):
        detail = "uniqueItems cannot be set to true since the runtime complexity becomes quadratic"
        causes.append(field.forbidden(f"{path}.uniqueItems", detail))
    extra = schema.get("additionalProperties")
    if schema.get("properties") and extra is not None and extra is not True:
        detail = "additionalProperties and properties are mutual exclusive"
        causes.append(field.forbidden(f"{path}.additionalProperties", detail))
    if schema.get(PRESERVE_UNKNOWN_FIELDS) is False:
        causes.append(field.invalid(f"{path}.{PRESERVE_UNKNOWN_FIELDS}", False, "must be true or undefined"))


def _check_map_type(schema: Schema, path: str, causes: list[Cause]) -> None:
    if (map_type := schema.get(MAP_TYPE)) is None:
        return
    _require_type(schema, "object", MAP_TYPE, path, causes)
    causes += field.one_of(f"{path}.{MAP_TYPE}", map_type, MAP_TYPES)


def _require_type(schema: Schema, wanted: str, by: str, path: str, causes: list[Cause]) -> bool:
    kind, detail = schema.get("type") or "", f"must be {wanted} if {by} is specified"
    if kind != wanted:
        where = f"{path}.type"
        causes.append(field.invalid(where, kind, detail) if kind else field.required(where, detail))
    return kind == wanted


def _check_list_type(schema: Schema, path: str, causes: list[Cause]) -> None:
    list_type, keys = schema.get(LIST_TYPE), schema.get(LIST_KEYS) or []
    items = schema.get("items")
    if list_type is not None:
        if _require_type(schema, "array", LIST_TYPE, path, causes) and list_type == "set" and isinstance(items, dict):
            _check_set_items(items, path, causes)
        causes += field.one_of(f"{path}.{LIST_TYPE}", list_type, LIST_TYPES, keep_order=True)
    if keys and list_type != "map":
        where, detail = f"{path}.{LIST_TYPE}", f"must be map if {LIST_KEYS} is non-empty"
        causes.append(field.required(where, detail) if list_type is None else field.invalid(where, list_type, detail))
    if list_type == "map":
        _check_map_list(schema, keys, path, causes)
    if list_type in ("map", "set") and isinstance(items, dict) and items.get("nullable"):
        causes.append(field.forbidden(f"{path}.items.nullable", f"cannot be nullable when {LIST_TYPE} is {list_type}"))


def _check_set_items(items: Schema, path: str, causes: list[Cause]) -> None:
    detail = f"must be atomic as item of a list with {LIST_TYPE}=set"
    if items.get("type") == "array" and items.get(LIST_TYPE, "atomic") != "atomic":
        causes.append(field.invalid(f"{path}.items.{LIST_TYPE}", items[LIST_TYPE], detail))
    if items.get("type") == "object" and items.get(MAP_TYPE) != "atomic":
        causes.append(field.invalid(f"{path}.items.{MAP_TYPE}", items.get(LIST_TYPE), detail))


def _check_map_list(schema: Schema, keys: list[str], path: str, causes: list[Cause]) -> None:
    if not keys:
        causes.append(field.required(f"{path}.{LIST_KEYS}", f"must not be empty if {LIST_TYPE} is map"))
    items = schema.get("items")
    if not isinstance(items, dict):
        if items is None:
            causes.append(field.required(f"{path}.items", f"must have a schema if {LIST_TYPE} is map"))
        return
    if items.get("type") != "object":
        detail = f"must be object if parent array's {LIST_TYPE} is map"
        causes.append(field.invalid(f"{path}.items.type", items.get("type") or "", detail))
        return
    properties = items.get("properties") or {}
    for key in dict.fromkeys(keys):
        if key not in properties:
            detail = "entries must all be names of item properties"
            causes.append(field.invalid(f"{path}.{LIST_KEYS}", keys, detail))
        else:
            _check_list_map_key(key, properties[key], items, path, causes)
    if len(set(keys)) != len(keys):
        causes.append(field.invalid(f"{path}.{LIST_KEYS}", keys, "must not contain duplicate entries"))


def _check_list_map_key(key: str, schema: Schema, items: Schema, path: str, causes: list[Cause]) -> None:
    where, this = f"{path}.items.properties[{key}]", f"this property is in {LIST_KEYS}, so it"
    if schema.get("type") in ("array", "object"):
        detail = f"must be a scalar type if parent array's {LIST_TYPE} is map"
        causes.append(field.invalid(f"{where}.type", items["type"], detail))
    if key not in (items.get("required") or ()) and schema.get("default") is None:
        causes.append(field.required(f"{where}.default", f"{this} must have a default or be a required property"))
    if schema.get("nullable"):
        causes.append(field.forbidden(f"{where}.nullable", f"{this} cannot be nullable"))
