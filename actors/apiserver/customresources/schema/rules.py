"""Evaluate the CEL rules of a schema (x-kubernetes-validations). Rules are compiled on first use.

`self` is the value at the rule's location, and `oldSelf` is that value before an update. A rule that uses oldSelf is a
transition rule. It runs only if there is an old value, unless optionalOldSelf is set, which makes oldSelf an optional.
If another rule is false for an unchanged value, that is only a warning (ratcheting). An evaluation error always rejects
the object. An unchanged value that has passed is remembered, so that status updates do not evaluate the spec again.

All rules of an object share one cost budget. If it runs out, or one rule exceeds the per-call limit, the object is
rejected and no further rules run.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

from kubus.actors.apiserver.customresources.schema import structural
from kubus.actors.apiserver.customresources.schema.declare import (
    ValueConverter,
    conversion_error,
    make_json_to_cel_converter,
)
from kubus.actors.apiserver.customresources.schema.structural_schema import UNSET, StructuralSchema, json_equal
from kubus.actors.apiserver.resources.schema.memo import PassedValues, json_digest
from kubus.actors.apiserver.resources.validation import field
from kubus.api import features
from kubus.api.errors import Cause
from kubus.api.loop_budget import LoopBudgetExceededError, has_loop_budget
from kubus.api.meta import Object
from kubus.cel import environment, tree
from kubus.cel.cost.limits import OUT_OF_BUDGET, RUNTIME_COST_BUDGET, Budget
from kubus.cel.environment import Program
from kubus.cel.errors import CelError, CostExceeded, NoSuchOverloadError, OutOfBudget
from kubus.cel.values import NONE, Optional

MAX_MESSAGE_BYTES = 5 * 1024  # upstream limit on the result of a messageExpression

SELF, OLD_SELF = "self", "oldSelf"
_OUT_OF_BUDGET_FOR_MESSAGE = OUT_OF_BUDGET.replace("validation failed", "messageExpression evaluation failed")

_REASONS = {
    "FieldValueForbidden": lambda path, value, detail: field.forbidden(path, detail),
    "FieldValueRequired": lambda path, value, detail: field.required(path, detail),
    "FieldValueDuplicate": lambda path, value, detail: field.duplicate(path, value),
}


@dataclass(frozen=True, slots=True)
class Rule:
    """A compiled CEL rule. `path` is its fieldPath, and `label` identifies it in error messages."""

    program: Program
    message: str
    label: str
    message_program: Program | None
    message_source: str
    reason: str
    path: str
    uses_old: bool
    optional_old: bool


def compile_rule(source: Object) -> Rule:
    """Compile a rule of a validated CRD. Raises CompileError."""
    env = environment.prechecked_environment(SELF, OLD_SELF)
    rule = env.compile(source["rule"])
    written = source.get("messageExpression") or ""
    optional, text = bool(source.get("optionalOldSelf")), source["rule"].strip()
    message = (source.get("message") or "").strip()
    return Rule(
        program=rule,
        message=message or f"failed rule: {text}",
        label=message or text,
        message_program=env.compile(written) if written else None,
        message_source=written,
        reason=source.get("reason") or "",
        path=source.get("fieldPath") or "",
        uses_old=optional or (OLD_SELF in text and OLD_SELF in tree.identifiers(rule.serialized())),
        optional_old=optional,
    )


class SchemaRules:
    """The compiled CEL validation rules of a CRD schema and of its nested schemas."""

    __slots__ = ("_convert", "_passed", "_rules", "_sources", "fields", "items", "kind", "schema", "values")

    def __init__(self, schema: StructuralSchema) -> None:
        self.schema = schema
        self.kind = schema.source.get("type", "")
        self._sources = schema.source.get(structural.VALIDATIONS_KEYWORD) or ()
        self._rules: tuple[Rule, ...] = ()
        self._convert: ValueConverter | None = None
        self.fields = {
            name: one for name, inner in schema.properties.items() if (one := compile_schema_rules(inner)) is not None
        }
        self.values = (
            compile_schema_rules(schema.additional) if isinstance(schema.additional, StructuralSchema) else None
        )
        self.items = compile_schema_rules(schema.items) if schema.items is not None else None
        self._passed = PassedValues()

    def evaluate_object(self, obj: Any, old: Any) -> RuleEvaluation:
        run = RuleEvaluation()
        self.evaluate_rules(obj, "", old, run)
        return run

    def evaluate_rules(
        self, value: Any, path: str, old: Any, run: RuleEvaluation, is_ratcheted: Callable[[], bool] = lambda: False
    ) -> None:
        """Evaluate the rules on a value and its children. Without an old value, the parent's `is_ratcheted` applies."""
        if value is None or run.is_over:
            return
        digest, failures = b"", len(run.causes) + len(run.ratcheted)
        transition_rules = run.transition_rules
        if old is not UNSET:
            if json_equal(value, old) and (digest := json_digest(value)) in self._passed:
                return
            is_ratcheted = _Comparison(self.schema, value, old)
        if self._sources:
            self._evaluate_own_rules(ValidatedField(path or "<nil>", value, self.kind, is_ratcheted), old, run)
        for inner, part, at, past in self._children_with_rules(value, path, old):
            inner.evaluate_rules(part, at, past, run, is_ratcheted)
        if not digest and path == "spec" and transition_rules == run.transition_rules:
            digest = json_digest(value)  # the result does not depend on the old value, so it holds for a status update
        if digest and failures == len(run.causes) + len(run.ratcheted):
            self._passed.add(digest)

    def _children_with_rules(self, value: Any, path: str, old: Any) -> Iterator[tuple[SchemaRules, Any, str, Any]]:
        """Yield the rules, value, path and old value of each child."""
        if type(value) is dict:
            before = old if type(old) is dict else {}
            for name, part in value.items():
                if name in self.fields:
                    yield self.fields[name], part, f"{path}.{name}" if path else name, before.get(name, UNSET)
                elif self.values is not None and name not in self.schema.properties:
                    yield self.values, part, f"{path}[{name}]", before.get(name, UNSET)
        elif type(value) is list and self.items is not None:
            for i, (part, past) in enumerate(self.schema.items_with_old_values(value, old)):
                yield self.items, part, f"{path}[{i}]", past

    def _compile_own_rules(self) -> None:
        """Compile the rules when an object first has this field, because objects use few fields of a large CRD."""
        if has_loop_budget():
            raise LoopBudgetExceededError()
        self._convert = make_json_to_cel_converter(self.schema)
        self._rules = tuple(map(compile_rule, self._sources))  # last, because other threads test it

    def _evaluate_own_rules(self, subject: ValidatedField, old: Any, run: RuleEvaluation) -> None:
        if not self._rules:
            self._compile_own_rules()
        has_old = old is not UNSET and old is not None
        convert, value = self._convert, subject.value
        if self.kind == "integer" and type(value) is float and value.is_integer() and subject.is_ratcheted():
            value = int(value)  # Kubernetes would have stored it as an integer
        seen = value if convert is None else convert(value)
        seen_old = (old if convert is None else convert(old)) if has_old else None
        unreadable = conversion_error(self.schema, seen)
        for rule in self._rules:
            run.transition_rules += rule.uses_old
            if run.is_over or (rule.uses_old and not has_old and not rule.optional_old):
                continue
            if unreadable and SELF in tree.identifiers(rule.program.serialized()):
                run.causes.append(subject.error(f"{unreadable} evaluating rule: {rule.label}"))
                continue
            before = (Optional(seen_old) if has_old else NONE) if rule.optional_old else seen_old
            run.evaluate_rule(rule, {SELF: seen, OLD_SELF: before}, subject)


@dataclass(slots=True)
class _Comparison:
    """Tells whether a value is unchanged. It compares only after a rule has failed, and once for all list items."""

    schema: StructuralSchema
    value: Any
    old: Any
    is_unchanged: bool | None = None

    def __call__(self) -> bool:
        if self.is_unchanged is None:
            self.is_unchanged = self.schema.is_unchanged(self.value, self.old)
        return self.is_unchanged


@dataclass(frozen=True, slots=True)
class ValidatedField:
    """The field that a CEL rule validates. Error messages show its schema type (`kind`) instead of its value."""

    path: str
    value: Any
    kind: str
    is_ratcheted: Callable[[], bool]

    def error(self, detail: str) -> Cause:
        return field.invalid(self.path, self.kind, detail)


class RuleEvaluation:
    """The state of evaluating one object's CEL rules: the failures so far and the remaining cost budget."""

    def __init__(self) -> None:
        self._budget = Budget(RUNTIME_COST_BUDGET)
        self.causes: list[Cause] = []
        self.ratcheted: list[Cause] = []
        self.is_over = False
        self.transition_rules = 0  # including those that were skipped because there is no old value

    def evaluate_rule(self, rule: Rule, variables: Object, subject: ValidatedField) -> None:
        if self._budget.left <= 0:
            self._abort_with_error(subject.error(OUT_OF_BUDGET))
            return
        try:
            passed = rule.program.evaluate(variables, self._budget)
        except OutOfBudget:
            self._abort_with_error(subject.error(OUT_OF_BUDGET))
            return
        except CostExceeded as error:
            detail = "no further validation rules will be run due to call cost exceeds limit for rule"
            self._abort_with_error(subject.error(f"'{error}': {detail}: {rule.label}"))
            return
        except CelError as error:
            self.causes.append(subject.error(_evaluation_error_message(error, rule)))
            return
        if passed is not True:
            self._report_failure(rule, variables, subject)

    def _report_failure(self, rule: Rule, variables: Object, subject: ValidatedField) -> None:
        where = _join_path(subject.path, rule.path)
        try:
            message = self._failure_message(rule, variables)
        except OutOfBudget:
            self._abort_with_error(field.invalid(where, subject.kind, _OUT_OF_BUDGET_FOR_MESSAGE))
            return
        except CostExceeded:
            detail = "no further validation rules will be run due to call cost exceeds limit for messageExpression"
            self._abort_with_error(
                field.invalid(where, subject.kind, f"{detail}: {field.format_value(rule.message_source)}")
            )
            return
        failures = self.ratcheted if not rule.uses_old and subject.is_ratcheted() else self.causes
        failures.append(_failure_cause(rule, where, subject, message))

    def _failure_message(self, rule: Rule, variables: Object) -> str:
        """Return a failed rule's message, from messageExpression if possible. Raises OutOfBudget, CostExceeded."""
        if rule.message_program is None:
            return rule.message
        try:
            text = rule.message_program.evaluate(variables, self._budget)
        except OutOfBudget, CostExceeded:
            raise
        except CelError:
            return rule.message
        if type(text) is not str or not text.strip() or "\n" in text or len(text.encode()) > MAX_MESSAGE_BYTES:
            return rule.message
        return text.strip()

    def _abort_with_error(self, cause: Cause) -> None:
        self.is_over = True
        self.causes.append(cause)


def _evaluation_error_message(error: CelError, rule: Rule) -> str:
    if isinstance(error, NoSuchOverloadError):
        wrong = "call arguments did not match a supported operator, function or macro signature for rule"
        return f"'{error}': {wrong}: {rule.label}"
    return f"{error} evaluating rule: {rule.label}"


def _join_path(path: str, more: str) -> str:
    if not more:
        return path
    return more.removeprefix(".") if path == "<nil>" else path + (more if more.startswith("[") else "." + more[1:])


def _failure_cause(rule: Rule, path: str, subject: ValidatedField, detail: str) -> Cause:
    shows_value = features.enabled("RuleErrorsShowValues")
    value = subject.value if shows_value else subject.kind
    make = _REASONS.get(rule.reason)
    if make is not None:
        return make(path, value, detail)
    if shows_value and (type(value) in (dict, list) or rule.message_program is not None):
        return Cause("FieldValueInvalid", f"Invalid value: {detail}", path)
    return field.invalid(path, value, detail)


def compile_schema_rules(schema: StructuralSchema) -> SchemaRules | None:
    """Return the rules of a schema and its nested schemas, or None if there are none."""
    return SchemaRules(schema) if schema.has_rules else None
