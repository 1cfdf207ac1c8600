"""Defaulting and validation for ValidatingAdmissionPolicies, MutatingAdmissionPolicies and their bindings."""

import re
from typing import TYPE_CHECKING

from kubus.actors.apiserver.resources.kinds.admission import admission_rules as rules
from kubus.actors.apiserver.resources.kinds.status_strategy import GenerationStrategy, StatusSubresourceStrategy
from kubus.actors.apiserver.resources.validation import field
from kubus.api import names
from kubus.api.errors import Cause
from kubus.api.meta import Object

if TYPE_CHECKING:
    from kubus.cel.declared import Declared

VALIDATION_REASONS = ("Forbidden", "Invalid", "RequestEntityTooLarge")
VALIDATION_ACTIONS = ("Audit", "Deny", "Warn")
PATCH_TYPES = ("ApplyConfiguration", "JSONPatch")
PARAM_NOT_FOUND_ACTIONS = ("Deny", "Allow")
MAX_AUDIT_ANNOTATIONS = 20
MAX_AUDIT_EXPRESSION_BYTES = 5 * 1024
MAX_VARIABLES = 1000  # per policy; not an upstream limit, but the type checker fails at a few thousand
_CEL_IDENTIFIER_PATTERN = re.compile(r"[_a-zA-Z][_a-zA-Z0-9]*")
_CEL_RESERVED = frozenset(
    {"true", "false", "null", "in", "as", "break", "const", "continue", "else", "for", "function", "if", "import",
     "let", "loop", "package", "namespace", "return", "var", "void", "while"}
)  # fmt: skip

# (top-level CEL variables, types under `variables`, whether the policy mutates)
DeclaredVariables = tuple[tuple[str, ...], dict[str, "Declared"], bool]
_FIELD_NAME_PATTERN = r"[^ .,\[\]$@{}]*+"
_is_field_reference = re.compile(  # a JSONPath: subscripts, fields, numbers and identifiers
    rf"(?:[ @$]|\[[^][]*+]|\.\.(?!\.\.)(?:\w{_FIELD_NAME_PATTERN})?+|\.(?!\.){_FIELD_NAME_PATTERN}|"
    rf"[+-]?\d++(?:\.\d*+)?+(?!\.)|[^\W\d]{_FIELD_NAME_PATTERN})*+"
).fullmatch


def default_match_resources(constraints: Object | None) -> None:
    if constraints is None:
        return
    constraints.setdefault("matchPolicy", "Equivalent")
    constraints.setdefault("namespaceSelector", {})
    constraints.setdefault("objectSelector", {})
    rules.default_rules(constraints.get("resourceRules"))
    rules.default_rules(constraints.get("excludeResourceRules"))


class ValidatingAdmissionPolicyStrategy(StatusSubresourceStrategy):
    allow_unconditional_update = False
    requires_qualified_finalizers = False

    def default(self, obj: Object) -> None:
        spec = obj.setdefault("spec", {})
        spec.setdefault("failurePolicy", "Fail")
        default_match_resources(spec.get("matchConstraints"))

    def validate(self, obj: Object) -> list[Cause]:
        spec = obj["spec"]
        known = _declared_variables(spec)
        causes = _validate_common_policy_spec(spec, known)
        validations, annotations = spec.get("validations") or [], spec.get("auditAnnotations") or []
        if not validations and not annotations:
            detail = "validations or auditAnnotations must contain at least one item"
            causes += [field.required("spec.validations", detail), field.required("spec.auditAnnotations", detail)]
        for i, one in enumerate(validations):
            causes += _validate_validation_rule(one, f"spec.validations[{i}]", known)
        return causes + _validate_audit_annotations(annotations, obj["metadata"].get("name", ""), known)


class MutatingAdmissionPolicyStrategy(GenerationStrategy):
    allow_unconditional_update = False
    requires_qualified_finalizers = False

    def default(self, obj: Object) -> None:
        spec = obj.setdefault("spec", {})
        spec.setdefault("failurePolicy", "Fail")
        spec.setdefault("reinvocationPolicy", "Never")
        default_match_resources(spec.get("matchConstraints"))

    def validate(self, obj: Object) -> list[Cause]:
        spec = obj["spec"]
        known = _declared_variables(spec)
        causes = _validate_common_policy_spec(spec, known)
        policy = spec.get("reinvocationPolicy")
        causes += field.validate_required_enum("spec.reinvocationPolicy", policy, rules.REINVOCATION_POLICIES)
        mutations = spec.get("mutations") or []
        if not mutations:
            causes.append(field.required("spec.mutations", "mutations must contain at least one item"))
        for i, one in enumerate(mutations):
            causes += _validate_mutation(one, f"spec.mutations[{i}]", known)
        return causes


class AdmissionPolicyBindingStrategy(GenerationStrategy):
    allow_unconditional_update = False
    requires_qualified_finalizers = False

    def __init__(self, *, mutating: bool) -> None:
        self._mutating = mutating

    def default(self, obj: Object) -> None:
        default_match_resources(obj.setdefault("spec", {}).get("matchResources"))

    def validate(self, obj: Object) -> list[Cause]:
        spec = obj["spec"]
        causes = field.validate_required_name("spec.policyName", spec.get("policyName"), names.dns_subdomain)
        causes += _validate_param_ref(spec.get("paramRef"), "spec.paramRef")
        causes += _validate_match_resources(spec.get("matchResources"), "spec.matchResources", needs_rules=False)
        return causes if self._mutating else causes + _validate_validation_actions(spec.get("validationActions") or [])


def _validate_common_policy_spec(spec: Object, known: DeclaredVariables) -> list[Cause]:
    causes = field.one_of("spec.failurePolicy", spec.get("failurePolicy", "Fail"), rules.FAILURE_POLICIES)
    if spec.get("matchConstraints") is None:
        causes.append(field.required("spec.matchConstraints"))
    causes += _validate_match_resources(spec.get("matchConstraints"), "spec.matchConstraints", needs_rules=True)
    more = tuple(name for name in cel_variable_names(spec) if name != "variables")
    causes += rules.validate_match_conditions(spec.get("matchConditions"), "spec.matchConditions", more)
    return causes + _validate_variables(spec, known)


def cel_variable_names(spec: Object) -> tuple[str, ...]:
    """Return the policy-specific CEL variables. `params` is included only if the policy has a paramKind."""
    return ("namespaceObject", *(("params",) if spec.get("paramKind") is not None else ()), "variables")


def _declared_variables(spec: Object) -> DeclaredVariables:
    return cel_variable_names(spec), {}, "mutations" in spec


def _validate_match_resources(constraints: Object | None, at: str, *, needs_rules: bool) -> list[Cause]:
    if constraints is None:
        return []
    causes = field.one_of(f"{at}.matchPolicy", constraints.get("matchPolicy", "Equivalent"), rules.MATCH_POLICIES)
    if needs_rules and not constraints.get("resourceRules"):
        causes.append(field.required(f"{at}.resourceRules"))
    for name in ("resourceRules", "excludeResourceRules"):
        for i, rule in enumerate(constraints.get(name) or ()):
            causes += rules.validate_rule(rule, f"{at}.{name}[{i}]")
    return causes


def _validate_variables(spec: Object, known: DeclaredVariables) -> list[Cause]:
    """Validate the variables in order, and add each to `known`, so that it can read only earlier ones."""
    causes: list[Cause] = []
    variables = spec.get("variables") or ()
    if len(variables) > MAX_VARIABLES:
        return [field.too_many("spec.variables", len(variables), MAX_VARIABLES)]
    for i, variable in enumerate(variables):
        at, name = f"spec.variables[{i}]", variable.get("name", "")
        if not name:
            causes.append(field.required(f"{at}.name", "name is not specified"))
        elif not _CEL_IDENTIFIER_PATTERN.fullmatch(name) or name in _CEL_RESERVED:
            causes.append(field.invalid(f"{at}.name", name, "must be a valid CEL identifier"))
        causes += _validate_expression(variable, f"{at}.expression", (), known, declares=name)
    return causes


def _validate_validation_rule(validation: Object, at: str, known: DeclaredVariables) -> list[Cause]:
    causes = _validate_expression(validation, f"{at}.expression", rules.BOOL, known)
    message, expression = validation.get("message"), (validation.get("expression") or "").strip()
    if message is not None:
        if not message.strip():
            causes.append(field.invalid(f"{at}.message", message, "must be non-empty if specified"))
        elif "\n" in message.strip():
            causes.append(field.invalid(f"{at}.message", message, "must not contain line breaks"))
    elif "\n" in expression:
        detail = "message must be specified if expression contains line breaks"
        causes.append(field.required(f"{at}.message", detail))
    if validation.get("messageExpression"):
        causes += rules.validate_expression(
            validation["messageExpression"], f"{at}.messageExpression", rules.STRING, *known
        )
    if "reason" in validation:
        causes += field.one_of(f"{at}.reason", validation["reason"], VALIDATION_REASONS)
    return causes


def _validate_audit_annotations(annotations: list[Object], policy_name: str, known: DeclaredVariables) -> list[Cause]:
    causes: list[Cause] = []
    seen: set[str] = set()
    if len(annotations) > MAX_AUDIT_ANNOTATIONS:
        return [field.too_many("spec.auditAnnotations", len(annotations), MAX_AUDIT_ANNOTATIONS)]
    for i, annotation in enumerate(annotations):
        at, key = f"spec.auditAnnotations[{i}]", annotation.get("key", "")
        causes += field.validate_name(f"{at}.key", f"{policy_name}/{key}", names.qualified_name)
        if key in seen:
            causes.append(field.duplicate(f"{at}.key", key))
        seen.add(key)
        value = {"expression": annotation.get("valueExpression") or ""}
        if len(value["expression"].strip().encode()) > MAX_AUDIT_EXPRESSION_BYTES:
            causes.append(field.too_long(f"{at}.valueExpression", MAX_AUDIT_EXPRESSION_BYTES))
        causes += _validate_expression(value, f"{at}.valueExpression", rules.STRING_OR_NULL, known)
    return causes


def _validate_mutation(mutation: Object, at: str, known: DeclaredVariables) -> list[Cause]:
    kind = mutation.get("patchType")
    causes = field.validate_required_enum(f"{at}.patchType", kind, PATCH_TYPES)
    for name, of_kind in (("applyConfiguration", "ApplyConfiguration"), ("jsonPatch", "JSONPatch")):
        part = mutation.get(name)
        if kind == of_kind:
            if part is None:
                causes.append(field.required(f"{at}.{name}", f"must be specified when patchType is {of_kind}"))
            else:
                causes += _validate_expression(part, f"{at}.{name}.expression", (), known)
        elif part is not None:
            causes.append(field.invalid(f"{at}.{name}", part, f"must not be specified when patchType is {kind}"))
    return causes


def _validate_expression(
    part: Object, at: str, wanted: tuple[str, ...], known: DeclaredVariables, declares: str = ""
) -> list[Cause]:
    expression = part.get("expression") or ""
    if not expression.strip():
        return [field.required(at, f"{at.rpartition('.')[2]} is not specified")]
    return rules.validate_expression(expression, at, wanted, *known, declares)


def _validate_param_ref(reference: Object | None, at: str) -> list[Cause]:
    if reference is None:
        return []
    name, selector = reference.get("name"), reference.get("selector")
    causes = field.validate_name(f"{at}.name", name, names.path_segment)
    if name and selector is not None:
        detail = "name and selector are mutually exclusive"
        causes += [field.forbidden(f"{at}.name", detail), field.forbidden(f"{at}.selector", detail)]
    elif not name and selector is None:
        causes.append(field.required(at, "one of name or selector must be specified"))
    action = reference.get("parameterNotFoundAction")
    return causes + field.validate_required_enum(
        f"{at}.parameterNotFoundAction", action, PARAM_NOT_FOUND_ACTIONS, keep_order=True
    )


def _validate_validation_actions(actions: list[str]) -> list[Cause]:
    at = "spec.validationActions"
    causes = [] if actions else [field.required(at, "at least one validation action is required")]
    for i, action in enumerate(actions):
        causes += field.one_of(f"{at}[{i}]", action, VALIDATION_ACTIONS)
    causes += [field.duplicate(f"{at}[{i}]", actions[i]) for i in field.duplicate_indexes(actions)]
    if "Deny" in actions and "Warn" in actions:
        detail = "must not contain both Deny and Warn (repeating the same validation failure information in the API "
        causes.append(field.invalid(at, actions, f"{detail}response and headers serves no purpose)"))
    return causes


def validate_param_kind(param_kind: Object, at: str) -> list[Cause]:
    causes = field.validate_required_name(f"{at}.apiVersion", param_kind.get("apiVersion"), _api_version_errors)
    return causes + field.validate_required_name(f"{at}.kind", param_kind.get("kind"), names.kind_name)


def _api_version_errors(api_version: str) -> list[str]:
    group, _, version = api_version.rpartition("/")
    return (names.dns_subdomain(group) if group else []) + names.dns_label_1035(version)


def validate_resource_names(resource_names: list[str], path: str) -> list[Cause]:
    causes = [field.duplicate(f"{path}[{i}]", resource_names[i]) for i in field.duplicate_indexes(resource_names)]
    for i, name in enumerate(resource_names):
        causes += field.to_causes(f"{path}[{i}]", name, names.path_segment(name))
    return causes


def validate_expression_warning(warning: Object, at: str) -> list[Cause]:
    causes = [field.required(f"{at}.{name}") for name in ("warning", "fieldRef") if not warning.get(name, "").strip()]
    if not _is_field_reference(reference := warning.get("fieldRef", "").strip()):
        causes.append(field.invalid(f"{at}.fieldRef", reference, "invalid JSONPath"))
    return causes
