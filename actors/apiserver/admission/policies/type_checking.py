"""Type-checks the expressions of a ValidatingAdmissionPolicy to produce the warnings in its status.

Each expression is compiled once per kind that the policy's rules name. Wildcards and subresources are not checked, and
fields without a schema are dynamically typed. A policy with warnings is still evaluated.
"""

from collections.abc import Iterable, Iterator

from kubus.actors.apiserver.admission.policies.expressions import ALL_VARIABLES
from kubus.actors.apiserver.customresources.schema.declare import cel_type_for_schema
from kubus.actors.apiserver.customresources.schema.shape import CustomResourceSchema
from kubus.actors.apiserver.resources import schema
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.resources.schema.shapes import (
    CompiledSchema,
    ListSchema,
    MapSchema,
    ObjectSchema,
    ScalarSchema,
)
from kubus.api.meta import Object
from kubus.cel import declared
from kubus.cel.declared import ANYTHING, Declared
from kubus.cel.environment import Environment
from kubus.cel.errors import CompileError
from kubus.cel.typecheck import checking_environment

MAX_KINDS = 10  # kinds checked per policy, as in Kubernetes
MAX_NESTING = 12  # deeper structs are dynamically typed; a CronJob's Pod template has nine levels
_SCALAR_TYPES = {
    "string": Declared(declared.STRING),
    "quantity": Declared(declared.STRING),
    "bool": Declared(declared.BOOL),
    "int32": Declared(declared.INT),
    "int64": Declared(declared.INT),
    "double": Declared(declared.DOUBLE),
}
_RESULT_TYPES = {"BOOL": declared.BOOL, "STRING": declared.STRING, "INT": declared.INT, "DOUBLE": declared.DOUBLE}


def expression_warnings(policy: Object, resources: Iterable[Resource]) -> list[Object]:
    """Return the expressionWarnings of a policy's status."""
    spec = policy.get("spec") or {}
    known = list(resources)
    environments = [
        (f"{kind.api_version}, Kind={kind.kind}", _environment_for_kind(kind, spec, known))
        for kind in _matched_kinds(spec, known)
    ]
    found: list[Object] = []
    for at, expression in _iter_policy_expressions(spec):
        problems = [(name, _compile_error_message(environment, expression)) for name, environment in environments]
        if any(problem for _, problem in problems):
            warning = "\n".join(f"{name}: {problem}\n" for name, problem in problems if problem)
            found.append({"fieldRef": at, "warning": warning})
    return found


def _iter_policy_expressions(spec: Object) -> Iterator[tuple[str, str]]:
    for i, validation in enumerate(spec.get("validations") or ()):
        yield f"spec.validations[{i}].expression", validation["expression"]
        if validation.get("messageExpression"):
            yield f"spec.validations[{i}].messageExpression", validation["messageExpression"]


def _compile_error_message(environment: Environment, expression: str) -> str:
    try:
        environment.compile(expression)
    except CompileError as error:
        return str(error)
    return ""


def _matched_kinds(spec: Object, resources: list[Resource]) -> list[Resource]:
    """Return the resources that a policy's resourceRules list explicitly, in sorted order."""
    found: dict[tuple[str, str], Resource] = {}
    for rule in (spec.get("matchConstraints") or {}).get("resourceRules") or ():
        groups, versions, names = (rule.get(part) or () for part in ("apiGroups", "apiVersions", "resources"))
        if "*" in groups or "*" in versions:
            continue
        for one in resources:
            if one.group in groups and one.version in versions and one.plural in names and not one.is_virtual:
                found[one.api_version, one.kind] = one
    return [found[name] for name in sorted(found)][:MAX_KINDS]


def _environment_for_kind(kind: Resource, spec: Object, resources: list[Resource]) -> Environment:
    """Return the CEL environment for objects of one kind. Each policy variable is typed independently."""
    of_kind = _cel_type_for_kind(kind)
    types: dict[str, Declared] = {name: ANYTHING for name in ALL_VARIABLES}
    types |= {"object": of_kind, "oldObject": of_kind, "params": _params_type(spec, resources)}
    declared_variables = spec.get("variables") or ()
    if not declared_variables:
        return checking_environment(types)
    alone = checking_environment(types)
    fields = {one["name"]: Declared(_result_type(alone, one["expression"])) for one in declared_variables}
    return checking_environment({**types, "variables": Declared(declared.OBJECT, fields=fields)})


def _result_type(environment: Environment, expression: str) -> str:
    try:
        result = environment.compile(expression).result_type()
    except CompileError:
        return declared.DYN
    return _RESULT_TYPES.get(result, declared.DYN)


def _params_type(spec: Object, resources: list[Resource]) -> Declared:
    kind = spec.get("paramKind") or {}
    wanted = kind.get("apiVersion"), kind.get("kind")
    found = next((one for one in resources if (one.api_version, one.kind) == wanted), None)
    return ANYTHING if found is None else _cel_type_for_kind(found)


def _cel_type_for_kind(resource: Resource) -> Declared:
    shape = schema.schema_for_kind(resource.api_version, resource.kind)
    if isinstance(shape, ObjectSchema):
        return _cel_type_for_schema(shape, 0)
    if not isinstance(shape, CustomResourceSchema) or shape.schema.preserve:
        return ANYTHING
    return Declared(declared.OBJECT, fields={**cel_type_for_schema(shape.schema).fields, "metadata": ANYTHING})


def _cel_type_for_schema(shape: CompiledSchema, depth: int) -> Declared:
    if isinstance(shape, ScalarSchema):
        return _SCALAR_TYPES.get(shape.leaf.name, ANYTHING)
    if isinstance(shape, ListSchema):
        return declared.list_of(_cel_type_for_schema(shape.item, depth))
    if isinstance(shape, MapSchema):
        return declared.map_of(_cel_type_for_schema(shape.value, depth))
    if not isinstance(shape, ObjectSchema) or depth >= MAX_NESTING:
        return ANYTHING
    fields = {
        declared.escape(name): _cel_type_for_schema(field.shape, depth + 1)
        for name, field in shape.resolve_fields().fields.items()
    }
    fields.pop("", None)
    return Declared(declared.OBJECT, fields=fields) if fields else ANYTHING
