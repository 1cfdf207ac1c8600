"""Validate the CEL rules of a schema: they must type-check and stay within the estimated cost limits.

These checks run once, when a CRD is written. `rules` evaluates the rules on objects.
"""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from itertools import islice
from typing import Any, NamedTuple

import orjson

from kubus.actors.apiserver.customresources.jsonpath import JsonPathError, parse_simple_path
from kubus.actors.apiserver.customresources.schema import structural
from kubus.actors.apiserver.customresources.schema.declare import cel_type_for_schema
from kubus.actors.apiserver.customresources.schema.rules import (
    OLD_SELF,
    SELF,
    RuleEvaluation,
    compile_schema_rules,
)
from kubus.actors.apiserver.customresources.schema.structural_schema import MAX_CAUSES, UNSET, StructuralSchema
from kubus.actors.apiserver.resources.schema.memo import json_digest
from kubus.actors.apiserver.resources.validation import field as causes_
from kubus.actors.apiserver.resources.validation import go_structs
from kubus.api import features
from kubus.api.errors import Cause
from kubus.cel import declared, literal_checks, tree, typecheck
from kubus.cel.cost import cost
from kubus.cel.cost.ranges import MAX
from kubus.cel.declared import MAX_REQUEST_BYTES, Declared
from kubus.cel.environment import Environment
from kubus.cel.errors import CompileError, InstantiationError

RULE_COST_LIMIT = 10_000_000  # upstream limit on the estimated cost of one rule over all values that it may run on
SCHEMA_COST_LIMIT = 100_000_000  # limit on the total estimated cost of a schema's rules
REASONS = ("FieldValueInvalid", "FieldValueForbidden", "FieldValueRequired", "FieldValueDuplicate")

_MAX_REPORTED_COSTS = 4  # Kubernetes names only the most expensive rules
_REPORTED_COST_FRACTION = 100  # if the schema limit is exceeded, report each rule that uses over 1/100 of it
MAX_CHECKED_SCHEMAS = 4_096  # several times the distinct schemas with rules of a large operator; about 3 MB
MAX_CACHED_RULES = 32  # of one schema, which bounds the size of a cache entry


class _CheckedRule(NamedTuple):
    """The result of compiling a rule. Both mappings have the keys `rule` and `messageExpression`, where they apply."""

    costs: dict[str, int]
    errors: dict[str, str]
    uses_old: bool


class _CheckedSchema(NamedTuple):
    smallest_bytes: int
    rules: list[_CheckedRule]


_checked_schemas: dict[tuple[bytes, bool, features.FeatureSet], _CheckedSchema] = {}


@dataclass(slots=True)
class _RuleErrorsAndCosts:
    field_errors: list[Cause]
    causes: list[Cause] = field(default_factory=list)
    costs: list[tuple[str, int]] = field(default_factory=list)


def validate_rules(schema: StructuralSchema, path: str, keyword_errors: Sequence[Cause] = ()) -> list[Cause]:
    """Return `keyword_errors`, followed by the errors in the CEL rules of the schema at the field path `path`."""
    found = _RuleErrorsAndCosts([*keyword_errors, *validate_rule_fields(schema.source, path)])
    if len(found.field_errors) > MAX_CAUSES:
        return found.field_errors
    _validate_rules_recursively(schema, path, 1, "", found)
    total = min(MAX, sum(one for _, one in found.costs))
    if total > SCHEMA_COST_LIMIT:
        for where, one in sorted(found.costs, key=lambda entry: -entry[1])[:_MAX_REPORTED_COSTS]:
            if one > SCHEMA_COST_LIMIT // _REPORTED_COST_FRACTION:
                detail = "contributed to estimated rule cost total exceeding cost limit for entire "
                found.causes.append(causes_.forbidden(where, detail + "OpenAPIv3 schema"))
        name = "x-kubernetes-validations estimated rule cost total for entire OpenAPIv3 schema"
        found.causes.append(causes_.forbidden(path, _over_budget_message(name, total, SCHEMA_COST_LIMIT)))
    return found.field_errors + found.causes


def validate_rule_fields(schema: Mapping[str, Any], path: str, depth: int = 0) -> list[Cause]:
    """Validate the parts of a schema's rules that need no compilation. The schema does not have to be structural."""
    causes: list[Cause] = []
    for inner, where in structural.child_schemas(dict(schema), path) if depth < structural.MAX_NESTING else ():
        if not structural.is_plain_scalar(inner):
            causes += validate_rule_fields(inner, where, depth + 1)
    for i, rule in enumerate(schema.get(structural.VALIDATIONS_KEYWORD) or ()):
        _check_rule_fields(rule, f"{path}.{structural.VALIDATIONS_KEYWORD}[{i}]", schema, causes)
    return causes


def validate_defaults_against_rules(schema: StructuralSchema, path: str, errors: Sequence[Cause]) -> list[Cause]:
    """Evaluate the CEL rules on the schema's default values, except on those that already have `errors`.

    As in Kubernetes, this precedes the validation of the rules. All defaults therefore share one cost budget, and a
    rule that does not compile is reported at the default.
    """
    run, waiting = RuleEvaluation(), [(schema, path)]
    while waiting and len(errors) + len(run.causes) <= MAX_CAUSES:
        schema, path = waiting.pop()
        if not schema.has_rules:
            continue
        if schema.default_bytes and not any(error.field.startswith(f"{path}.default") for error in errors):
            _evaluate_default(schema, f"{path}.default", run)
        waiting += [(inner, f"{path}.properties[{name}]") for name, inner in reversed(schema.properties.items())]
        if schema.items is not None:
            waiting.append((schema.items, f"{path}.items"))
    return run.causes


def _evaluate_default(schema: StructuralSchema, path: str, run: RuleEvaluation) -> None:
    value = orjson.loads(schema.default_bytes)
    if _check_rules_compile(schema, {path: value}, run.causes) and (rules := compile_schema_rules(schema)) is not None:
        rules.evaluate_rules(value, path, UNSET, run)
        rules.evaluate_rules(value, path, value, run)  # for transition rules


def _check_rules_compile(schema: StructuralSchema, values: dict[str, Any], causes: list[Cause]) -> bool:
    """Return whether all rules in a schema compile. Report a rule that does not at the path of each of its values."""
    results = []
    if rules := schema.source.get(structural.VALIDATIONS_KEYWORD):
        if (checked := _compile_rules(schema, rules)) is None:
            return False
        for rule, result in zip(rules, checked.rules, strict=True):
            if "rule" in result.errors and len(causes) <= MAX_CAUSES:
                kind, detail = schema.source.get("type", ""), f"rule compile error: {result.errors['rule']}"
                causes += [causes_.invalid(path, kind, detail) for path in islice(values, MAX_CAUSES)]
            # Only an expression that is not blank and that compiles has a cost.
            results.append(
                "rule" in result.costs and (not rule.get("messageExpression") or "messageExpression" in result.costs)
            )
    children: dict[object, dict[str, Any]] = defaultdict(dict)  # the values by their schema and path
    for path, value in values.items():
        for key, part in value.items() if type(value) is dict else enumerate(value) if type(value) is list else ():
            if part is not None:
                at = f"{path}.{key}" if key in schema.properties else f"{path}[{key}]"
                children[schema.properties.get(key, schema.items or schema.additional)][at] = part
    for inner in (*schema.properties.values(), schema.additional, schema.items):
        if isinstance(inner, StructuralSchema) and inner.has_rules:
            results.append(_check_rules_compile(inner, children[inner], causes))
    return all(results)


def _validate_rules_recursively(
    schema: StructuralSchema, path: str, times: int | None, uncorrelatable: str, found: _RuleErrorsAndCosts
) -> None:
    """Validate the rules of a schema and of its nested schemas.

    `times` is the maximum number of values that the schema applies to, or None if only the request size limits it.
    `uncorrelatable` is the path of an enclosing list in which old values cannot be matched to new ones.
    """
    if not schema.has_rules:
        return
    within = times
    if schema.wanted == "object" and "additionalProperties" in schema.source:  # this also counts for the properties
        within = _multiply_cardinality(times, schema.source.get("maxProperties"))
    for name, inner in schema.properties.items():
        _validate_rules_recursively(inner, f"{path}.properties[{name}]", within, uncorrelatable, found)
    if isinstance(schema.additional, StructuralSchema):
        _validate_rules_recursively(schema.additional, f"{path}.additionalProperties", within, uncorrelatable, found)
    if schema.items is not None:
        lost = uncorrelatable or ("" if schema.list_type == "map" else path)
        _validate_rules_recursively(
            schema.items, f"{path}.items", _multiply_cardinality(times, schema.source.get("maxItems")), lost, found
        )
    if rules := schema.source.get(structural.VALIDATIONS_KEYWORD):
        _check_schema_rules(schema, rules, path, times, uncorrelatable, found)


def _multiply_cardinality(times: int | None, most: int | None) -> int | None:
    return None if times is None or most is None else times * max(most, 0)


def _check_schema_rules(
    schema: StructuralSchema,
    rules: list[Any],
    path: str,
    times: int | None,
    uncorrelatable: str,
    found: _RuleErrorsAndCosts,
) -> None:
    if any(error.field.startswith(f"{path}.") for error in found.field_errors):
        return  # Kubernetes does not compile the rules of a schema that has other errors
    checked = _compile_rules(schema, rules)
    if checked is None:
        detail = (
            "internal error: failed to construct type information for x-kubernetes-validations rules: "
            "unable to convert structural schema to CEL declarations"
        )
        found.causes.append(causes_.internal(f"{path}.{structural.VALIDATIONS_KEYWORD}", detail))
        return
    if times is None:
        times = MAX_REQUEST_BYTES // (checked.smallest_bytes + 1)
    for i, rule in enumerate(rules):
        where = f"{path}.{structural.VALIDATIONS_KEYWORD}[{i}]"
        _check_rule(rule, where, checked.rules[i], times, uncorrelatable, found)


def _check_rule_fields(rule: dict[str, Any], where: str, schema: Mapping[str, Any], causes: list[Cause]) -> None:
    message = rule.get("message", "")
    if not (rule.get("rule") or "").strip():
        causes.append(causes_.required(f"{where}.rule", "rule is not specified"))
    if message and not message.strip():
        detail = "must be non-empty if specified"
        causes.append(causes_.invalid(f"{where}.message", message, detail))
    elif _has_newlines(message.strip()):
        causes.append(causes_.invalid(f"{where}.message", message, "must not contain line breaks"))
    elif _has_newlines((rule.get("rule") or "").strip()) and not message:
        detail = "message must be specified if rule contains line breaks"
        causes.append(causes_.required(f"{where}.message", detail))
    if rule.get("messageExpression") and not rule["messageExpression"].strip():
        detail = "messageExpression must be non-empty if specified"
        causes.append(causes_.required(f"{where}.messageExpression", detail))
    if "reason" in rule:
        causes += causes_.one_of(f"{where}.reason", rule["reason"], REASONS)
    if (path := rule.get("fieldPath")) and not _is_field_of_schema(path, schema):
        causes.append(causes_.invalid(f"{where}.fieldPath", path, "must be a valid path"))


def _has_newlines(text: str) -> bool:
    return "\n" in text or "\r" in text


def _is_field_of_schema(path: str, schema: Mapping[str, Any]) -> bool:
    try:
        steps = parse_simple_path(path)
    except JsonPathError:
        return False
    for step in steps:
        inner = (schema.get("properties") or {}).get(step, schema.get("additionalProperties"))
        if not isinstance(inner, dict):
            return False
        schema = inner
    return True


def _compile_rules(schema: StructuralSchema, rules: list[Any]) -> _CheckedSchema | None:
    """Compile the rules of one schema, or return None if it has no CEL type.

    Generated CRDs repeat a Go type's schema in many fields, versions and CRDs, so results without errors are cached.
    They do not depend on the location of the schema.
    """
    digest = json_digest({**schema.source, "description": ""})
    key = (digest, schema.root, features.current())
    if checked := _checked_schemas.get(key):
        return checked
    own = cel_type_for_schema(schema)
    if own.kind == declared.DYN and not schema.source.get(structural.INT_OR_STRING):
        return None
    checked = _CheckedSchema(own.smallest_bytes, [_compile_rule(rule, own) for rule in rules])
    if digest and len(rules) <= MAX_CACHED_RULES and not any(rule.errors for rule in checked.rules):
        if len(_checked_schemas) >= MAX_CHECKED_SCHEMAS:
            _checked_schemas.clear()
        _checked_schemas[key] = checked
    return checked


def _compile_rule(rule: dict[str, Any], own: Declared) -> _CheckedRule:
    old = Declared(declared.OPTIONAL, element=own) if rule.get("optionalOldSelf") else own
    env = typecheck.checking_environment({SELF: own, OLD_SELF: old})
    costs: dict[str, int] = {}
    uses_old = False
    for name in ("rule", "messageExpression"):
        text = (rule.get(name) or "").strip()
        if not text:
            continue
        serialized, error = _compile_expression(env, name, text)
        if error:
            return _CheckedRule(costs, {name: error}, uses_old)
        costs[name] = cost.estimate(serialized, {SELF: own})  # oldSelf has the same sizes
        if name == "rule":
            uses_old = OLD_SELF in text and OLD_SELF in tree.identifiers(serialized)
    return _CheckedRule(costs, {}, uses_old)


def _check_rule(
    rule: dict[str, Any], where: str, checked: _CheckedRule, times: int, uncorrelatable: str, found: _RuleErrorsAndCosts
) -> None:
    for name, estimated in checked.costs.items():
        _check_cost(
            f"estimated {name} cost", estimated * times if name == "rule" else estimated, f"{where}.{name}", found
        )
    for name, error in checked.errors.items():
        shown = go_structs.format_struct(rule, "apiextensions_v1.ValidationRule")
        found.causes.append(causes_.invalid(f"{where}.{name}", shown, error))
    uses_old = checked.uses_old
    if rule.get("optionalOldSelf") is not None and not uses_old:
        detail = "may not be set if oldSelf is not used in rule"
        found.causes.append(causes_.invalid(f"{where}.optionalOldSelf", rule["optionalOldSelf"], detail))
    if uses_old and uncorrelatable:
        detail = f"oldSelf cannot be used on the uncorrelatable portion of the schema within {uncorrelatable}"
        found.causes.append(causes_.invalid(f"{where}.rule", rule["rule"], detail))


def _compile_expression(env: Environment, name: str, text: str) -> tuple[bytes, str]:
    """Compile the field `name` of a rule, and return the serialized program or else an error message."""
    failure = "compilation failed" if name == "rule" else f"{name} compilation failed"
    try:
        program = env.compile(text)
        serialized = program.serialized()
    except CompileError as error:
        return b"", f"{failure}: {error}"
    subject, wanted = ("cel expression", "BOOL") if name == "rule" else (name, "STRING")
    if program.result_type() != wanted:
        return b"", f"{subject} must evaluate to a {wanted.lower()}"
    if wrong := literal_checks.find_error(text, serialized):
        return b"", str(wrong) if isinstance(wrong, InstantiationError) else f"{failure}: {wrong}"
    return serialized, ""


def _check_cost(name: str, total: int, where: str, found: _RuleErrorsAndCosts) -> None:
    total = min(MAX, total)
    found.costs.append((where, total))
    if total > RULE_COST_LIMIT:
        found.causes.append(causes_.forbidden(where, _over_budget_message(name, total, RULE_COST_LIMIT)))


def _over_budget_message(name: str, total: int, limit: int) -> str:
    factor = total / limit
    if factor > 100:
        shown = "more than 100x"
    else:
        shown = f"{factor:.6f}x" if factor < 1.5 else f"{factor:.1f}x"
    return (
        f"{name} exceeds budget by factor of {shown} (try simplifying the rule, or adding maxItems, maxProperties, and "
        "maxLength where arrays, maps, and strings are declared)"
    )
