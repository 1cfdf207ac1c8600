"""Report type errors in an applied configuration with the messages of structured-merge-diff.

In Kubernetes, an apply checks types before decoding. A number in a ConfigMap therefore gives a different error than it
does in a create request, and Helm chart authors rely on these messages.
"""

from collections.abc import Iterator, Mapping
from typing import Any

from kubus.actors.apiserver.resources.apply import field_set
from kubus.actors.apiserver.resources.apply.merge_types import AssociativeList, GranularObject, MergeType
from kubus.actors.apiserver.resources.schema.shapes import (
    SCALAR_SCHEMAS,
    CompiledSchema,
    ListSchema,
    MapSchema,
    ObjectSchema,
    ScalarSchema,
)
from kubus.actors.apiserver.resources.validation.field import GO_TYPES, format_truncated, go_format, go_literal

_STRING_TYPES, _NUMBER_TYPES, _BOOLEAN_TYPES = (str,), (int, float), (bool,)
_SCALAR_PYTHON_TYPES: dict[str, tuple[type, ...]] = {
    **dict.fromkeys(("string", "bytes", "time", "microtime"), _STRING_TYPES),
    **dict.fromkeys(("int32", "int64", "double"), _NUMBER_TYPES),
    "bool": _BOOLEAN_TYPES,
    **dict.fromkeys(("intstr", "quantity"), _STRING_TYPES + _NUMBER_TYPES + _BOOLEAN_TYPES),
}
_CUSTOM_SCHEMA_NAME = ""  # the schema name for custom objects; built-in schemas have real names
_SCALAR_TYPE_NAMES = {"string": "string", "boolean": "bool", "integer": "int64", "number": "double"}


def compile_structural_schema(structural: Mapping[str, Any]) -> CompiledSchema:
    """Convert a CRD's structural schema to the form that type checking uses. The result accepts unknown fields."""
    kind = structural.get("type")
    if structural.get("x-kubernetes-int-or-string"):
        return SCALAR_SCHEMAS["intstr"]
    if kind == "array":
        return ListSchema(compile_structural_schema(structural.get("items") or {}))
    if kind != "object":
        return SCALAR_SCHEMAS[_SCALAR_TYPE_NAMES.get(str(kind), "any")]
    additional = structural.get("additionalProperties")
    if isinstance(additional, Mapping):
        return MapSchema(compile_structural_schema(additional))
    return ObjectSchema(
        _CUSTOM_SCHEMA_NAME,
        {"required": (), "omitted": (), "fields": structural.get("properties") or {}},
        compile_structural_schema,
    )


def type_errors(shape: CompiledSchema, merge_type: MergeType, value: Any, path: str = "") -> Iterator[str]:
    """Yield a message with the field path for each type error in a value. Null is valid for every type."""
    if value is None:
        return
    if isinstance(shape, ScalarSchema):
        wanted = _SCALAR_PYTHON_TYPES.get(shape.leaf.name)
        if wanted and type(value) not in wanted:
            yield f"{path}: {_scalar_mismatch_message(wanted, value)}"
    elif isinstance(shape, ListSchema):
        yield from _type_errors_in_list(shape, merge_type, value, path)
    elif isinstance(shape, ObjectSchema | MapSchema):
        yield from _type_errors_in_map(shape, merge_type, value, path)


def _type_errors_in_list(shape: ListSchema, merge_type: MergeType, value: Any, path: str) -> Iterator[str]:
    if type(value) is not list:
        yield f"{path}: expected list, got {_format_actual_value(value)}"
        return
    keyed = merge_type if isinstance(merge_type, AssociativeList) and merge_type.keys else None
    for i, item in enumerate(value):
        where = field_set.format_element(keyed.path_element(item)) if keyed else f"[{i}]"
        yield from type_errors(shape.item, keyed.item if keyed else None, item, path + where)


def _type_errors_in_map(shape: ObjectSchema | MapSchema, merge_type: MergeType, value: Any, path: str) -> Iterator[str]:
    if type(value) is not dict:
        yield f"{path}: expected map, got {_format_actual_value(value)}"
        return
    for name, part in value.items():
        inner = _child_schema(shape, name)
        if inner is None:
            yield f"{path}.{name}: field not declared in schema"
        else:
            child_type = (
                merge_type.field_path_element_and_type(name)[1] if isinstance(merge_type, GranularObject) else None
            )
            yield from type_errors(inner, child_type, part, f"{path}.{name}")


def _child_schema(shape: ObjectSchema | MapSchema, name: str) -> CompiledSchema | None:
    if isinstance(shape, MapSchema):
        return shape.value
    field = shape.resolve_fields().fields.get(name)
    return field.shape if field else SCALAR_SCHEMAS["any"] if shape.name == _CUSTOM_SCHEMA_NAME else None


def _scalar_mismatch_message(wanted: tuple[type, ...], value: Any) -> str:
    if wanted is _STRING_TYPES:
        return f"expected string, got &value.valueUnstructured{{Value:{format_truncated(go_literal, value)}}}"
    if wanted is _NUMBER_TYPES:
        return f"expected numeric (int or float), got {GO_TYPES[type(value)]}"
    return f"expected {'boolean' if wanted is _BOOLEAN_TYPES else 'any scalar'}, got {_format_actual_value(value)}"


def _format_actual_value(value: Any) -> str:
    return f"&{{{format_truncated(go_format, value)}}}"
