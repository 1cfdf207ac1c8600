"""Traverse an object along its schema, and check the required fields and the validation rules of each type.

A rule in `kinds.type_rules` applies wherever its type or field occurs, in any kind. The validator is compiled once for
each type, and for each field only when an object first contains it. Whether a rule finds an error must not depend
on the path, because the plan of a Pod spec runs the rules without paths.
"""

from collections.abc import Callable
from functools import cache, partial
from typing import Any

from kubus.actors.apiserver.resources import schema
from kubus.actors.apiserver.resources.kinds.type_rules import TYPE_RULES, UNCHECKED_FIELDS, UNION_MEMBERS
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.resources.schema.plans import (
    NON_EMPTY_STRING,
    Plan,
    PodSpecSchema,
    StructPlan,
    TypeOf,
    satisfying,
)
from kubus.actors.apiserver.resources.schema.shapes import (
    VALIDATED_CONSTANTS,
    CompiledSchema,
    ListSchema,
    MapSchema,
    ObjectSchema,
    ScalarSchema,
)
from kubus.actors.apiserver.resources.validation import field
from kubus.api.errors import Cause

Validator = Callable[[Any, str, list[Cause]], None]  # appends the errors of the value at a path

_STRING_LEAF_TYPES = ("string", "bytes")


def validate_spec_and_data(resource: Resource, obj: dict[str, Any]) -> list[Cause]:
    """Validate all fields of an object except the metadata and the status."""
    shape = schema.schema_for_kind(resource.api_version, resource.kind)
    causes: list[Cause] = []
    if isinstance(shape, ObjectSchema):
        _compile_object_validator(shape, True, ("metadata", "status"))(obj, "", causes)
    return causes


def validate_status(resource: Resource, obj: dict[str, Any]) -> list[Cause]:
    """Validate the status. Kubernetes does not enforce the fields that the schema of a status marks as required."""
    shape = schema.schema_for_kind(resource.api_version, resource.kind)
    causes: list[Cause] = []
    if isinstance(shape, ObjectSchema) and (
        step := _compile_validator(shape.resolve_fields().fields["status"].shape, False)
    ):
        step(obj.get("status") or {}, "status", causes)
    return causes


def type_rule(type_name: str) -> field.ValidationRule:
    """Return the rules of a core/v1 type, for a strategy that validates a field that the traversal skips."""

    def validate(value: dict[str, Any], path: str) -> list[Cause]:
        causes: list[Cause] = []
        shape = schema.current().schema_for_definition(f"io.k8s.api.core.v1.{type_name}")
        _compile_object_validator(shape, True, ())(value, path, causes)
        return causes

    return validate


def _compile_validator(shape: CompiledSchema, enforces_required: bool) -> Validator | None:
    """Return a function that validates the values of a schema, or None if they contain no objects to validate."""
    if isinstance(shape, ObjectSchema):
        return _compile_object_validator(shape, enforces_required, ())
    is_list = isinstance(shape, ListSchema)
    item = _item_schema(shape)
    if not isinstance(item, ObjectSchema):
        return None
    step = _compile_object_validator(item, enforces_required, ())

    def validate_items(value: Any, path: str, causes: list[Cause]) -> None:
        for key, part in enumerate(value) if is_list else value.items():
            step(part, f"{path}[{key}]", causes)

    return validate_items


@cache
def _compile_object_validator(struct: ObjectSchema, enforces_required: bool, skipped: tuple[str, ...]) -> Validator:
    type_name = _type_name(struct.resolve_fields())
    rule = TYPE_RULES.get(type_name)
    strings, others = _required_fields(struct, type_name) if enforces_required else ((), ())
    steps: dict[str, Validator | None] = dict.fromkeys(skipped)

    def validate_fields(value: dict[str, Any], path: str, causes: list[Cause]) -> None:
        if id(value) in VALIDATED_CONSTANTS:
            return
        prefix = path + "." if path else ""
        for name in strings:
            if not value.get(name):
                causes.append(field.required(prefix + name))
        for name in others:
            if value.get(name) is None:
                causes.append(field.required(prefix + name))
        for name, part in value.items():
            try:
                step = steps[name]
            except KeyError:
                if name not in struct.fields:
                    continue
                step = steps[name] = _compile_field_validator(struct, name, f"{type_name}.{name}", enforces_required)
            if step is not None and part is not None and (part != "" or name not in strings):
                step(part, prefix + name, causes)
        if rule is not None:
            causes += rule(value, path)

    if type_name in UNION_MEMBERS:
        return _skip_surplus_members(validate_fields, UNION_MEMBERS[type_name])
    if isinstance(struct, PodSpecSchema):
        plan = Plan(struct, _describe_valid_objects)
        return lambda spec, path, causes: None if plan.accepts(spec) else validate_fields(spec, path, causes)
    return validate_fields


def _type_name(struct: ObjectSchema) -> str:
    *_, group, _, kind = struct.name.split(".")
    return f"{group}.{kind}"


def _skip_surplus_members(validate: Validator, members: tuple[str, ...]) -> Validator:
    member_set = frozenset(members)

    def validate_first_member(value: dict[str, Any], path: str, causes: list[Cause]) -> None:
        if len(present := member_set.intersection(value)) > 1:
            surplus = sorted(present, key=members.index)[1:]
            value = {name: part for name, part in value.items() if name not in surplus}
        validate(value, path, causes)

    return validate_first_member


def _describe_valid_objects(struct: ObjectSchema, type_of: TypeOf) -> StructPlan:
    """Describe objects whose fields have no errors. msgspec checks the required fields, and calls Python for rules."""
    type_name = _type_name(struct)
    assert type_name not in TYPE_RULES, "the plan of the enclosing object runs the rule of a type"
    strings, others = _required_fields(struct, type_name)
    types: dict[str, Any] = dict.fromkeys(strings, NON_EMPTY_STRING) | dict.fromkeys(others, str | int | dict)
    for name, declared in struct.fields.items():
        full_name, item = f"{type_name}.{name}", _item_schema(declared.shape)
        if validate := _compile_field_validator(struct, name, full_name, True):
            if full_name not in TYPE_RULES and isinstance(item, ObjectSchema) and _type_name(item) not in TYPE_RULES:
                types[name] = type_of(declared.shape)
            else:
                types[name] = satisfying(partial(_is_set_and_valid, validate))
    return StructPlan(types, (*strings, *others), is_open=True)


def _is_set_and_valid(validate: Validator, value: Any) -> bool:
    if value == "":
        return False
    causes: list[Cause] = []
    validate(value, "", causes)
    return not causes


def _item_schema(shape: CompiledSchema) -> CompiledSchema:
    """Return the schema of the items of a list or map. Any other schema is returned itself."""
    return shape.item if isinstance(shape, ListSchema) else shape.value if isinstance(shape, MapSchema) else shape


def _compile_field_validator(
    struct: ObjectSchema, name: str, full_name: str, enforces_required: bool
) -> Validator | None:
    if full_name in UNCHECKED_FIELDS:
        return None
    rule = TYPE_RULES.get(full_name)
    if rule is None:
        return _compile_validator(struct.fields[name].shape, enforces_required)
    return lambda value, path, causes: causes.extend(rule(value, path))


def _required_fields(struct: ObjectSchema, type_name: str) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the required strings, which must not be empty, and the other fields that must be present.

    Numbers and booleans default to zero and are never missing. Lists are left to the rules, because the schemas mark
    some lists as required that may be empty.
    """
    strings, others = [], []
    for name in struct.required:
        if name not in struct.fields or name in struct.zeros or f"{type_name}.{name}" in UNCHECKED_FIELDS:
            continue
        shape = struct.fields[name].shape
        if isinstance(shape, ScalarSchema) and shape.leaf.name in _STRING_LEAF_TYPES:
            strings.append(name)
        elif not isinstance(shape, ListSchema):
            others.append(name)
    return tuple(strings), tuple(others)
