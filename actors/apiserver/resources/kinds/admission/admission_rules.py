"""Defaulting and validation of the rules, selectors and match conditions that webhooks and policies share."""

from typing import TYPE_CHECKING

from kubus.actors.apiserver.resources.validation import field
from kubus.api import names
from kubus.api.errors import Cause
from kubus.api.meta import Object

if TYPE_CHECKING:
    from kubus.cel.declared import Declared

OPERATIONS = ("*", "CONNECT", "CREATE", "DELETE", "UPDATE")
SCOPES = ("*", "Cluster", "Namespaced")
FAILURE_POLICIES = ("Fail", "Ignore")
MATCH_POLICIES = ("Equivalent", "Exact")
REINVOCATION_POLICIES = ("IfNeeded", "Never")
MAX_MATCH_CONDITIONS = 64
BOOL, STRING, STRING_OR_NULL = ("BOOL",), ("STRING",), ("STRING", "NULL")  # result types of CEL expressions
_TYPE_NAMES = {"BOOL": "bool", "STRING": "string", "NULL": "null_type"}


def default_rules(rules: list[Object] | None) -> None:
    for rule in rules or ():
        rule.setdefault("scope", "*")


def validate_rule(rule: Object, at: str) -> list[Cause]:
    causes = []
    operations = rule.get("operations") or []
    if not operations:
        causes.append(field.required(f"{at}.operations"))
    if len(operations) > 1 and "*" in operations:
        detail = "if '*' is present, must not specify other operations"
        causes.append(field.invalid(f"{at}.operations", operations, detail))
    for i, operation in enumerate(operations):
        causes += field.one_of(f"{at}.operations[{i}]", operation, OPERATIONS)
    for name, wildcard in (("apiGroups", "groups"), ("apiVersions", "versions")):
        values = rule.get(name) or []
        if not values:
            causes.append(field.required(f"{at}.{name}"))
        if len(values) > 1 and "*" in values:
            detail = f"if '*' is present, must not specify other API {wildcard}"
            causes.append(field.invalid(f"{at}.{name}", values, detail))
    causes += [
        field.required(f"{at}.apiVersions[{i}]") for i, one in enumerate(rule.get("apiVersions") or ()) if not one
    ]
    causes += _validate_resources(rule.get("resources") or [], f"{at}.resources")
    return causes + field.one_of(f"{at}.scope", rule.get("scope", "*"), SCOPES)


def _validate_resources(resources: list[str], at: str) -> list[Cause]:
    """Validate the `resources` of an admission rule, which must not list a resource that a wildcard already covers."""
    causes = [] if resources else [field.required(at)]
    if len(resources) > 1 and "*/*" in resources:
        causes.append(field.invalid(at, resources, "if '*/*' is present, must not specify other resources"))
    plain = [one for one in resources if one and "/" not in one]
    if "*" in plain and plain[-1] != "*":
        causes.append(
            field.invalid(at, resources, "if '*' is present, must not specify other resources without subresources")
        )
    seen: set[str] = set()
    for i, one in enumerate(resources):
        resource, slash, subresource = one.partition("/")
        if not one:
            causes.append(field.required(f"{at}[{i}]"))
        for wildcard in (f"{resource}/*", f"*/{subresource}") if slash else ():
            if wildcard in seen:
                causes.append(field.invalid(f"{at}[{i}]", one, f"if '{wildcard}' is present, must not specify {one}"))
        seen.add(one)
    return causes


def validate_match_conditions(
    conditions: list[Object] | None, at: str, extra_variable_names: tuple[str, ...] = ()
) -> list[Cause]:
    """Validate match conditions. `extra_variable_names` lists CEL variables in addition to the standard ones."""
    causes: list[Cause] = []
    if len(conditions or ()) > MAX_MATCH_CONDITIONS:
        causes.append(field.too_many(at, len(conditions or ()), MAX_MATCH_CONDITIONS))
    seen: set[str] = set()
    for i, condition in enumerate(conditions or ()):
        expression = condition.get("expression") or ""
        if expression.strip():
            causes += validate_expression(expression, f"{at}[{i}].expression", BOOL, extra_variable_names)
        else:
            causes.append(field.required(f"{at}[{i}].expression"))
        name = condition.get("name", "")
        causes += field.validate_required_name(f"{at}[{i}].name", name, names.qualified_name)
        if name in seen:
            causes.append(field.duplicate(f"{at}[{i}].name", name))
        seen.add(name)
    return causes


def validate_expression(
    expression: str,
    at: str,
    wanted: tuple[str, ...],
    extra_variable_names: tuple[str, ...],
    variables: dict[str, Declared] | None = None,
    mutates: bool = False,
    declares: str = "",
) -> list[Cause]:
    """Validate that a CEL expression compiles and, if `wanted` is not empty, has one of those result types.

    `variables` are the policy's variables. `mutates` is set for the variables and mutations of a mutating policy.
    `declares` is the name under which the type of the expression is added to `variables`.
    """
    from kubus.actors.apiserver.admission.policies.declared_inputs import check_expression
    from kubus.cel.compiler.static_types import Type, to_declared
    from kubus.cel.errors import CompileError, InstantiationError  # imported lazily because it loads CEL

    result = Type.DYN
    try:
        result = check_expression(expression, extra_variable_names, variables or {}, mutates)
    except InstantiationError as error:
        return [field.internal(at, str(error))]
    except CompileError as error:
        return [field.invalid(at, expression, f"compilation failed: {error}")]
    finally:
        if declares and variables is not None:
            variables[declares] = to_declared(result)
    if not wanted or result.name() in wanted:
        return []
    names_of = [_TYPE_NAMES[one] for one in wanted]
    expected = names_of[0] if len(names_of) == 1 else f"one of [{' '.join(names_of)}]"
    return [field.invalid(at, expression, f"must evaluate to {expected} but got {result}")]
