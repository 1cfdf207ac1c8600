"""Evaluates the CEL expressions of one policy for one request.

Policy variables are evaluated lazily and at most once. A variable that fails affects only expressions that read it. For
example, `has(object.x) && variables.y > 0` is false if x is absent, regardless of y.
"""

from collections.abc import Sequence
from typing import Any

from kubus.actors.apiserver.admission.policies.literals import rewrite_object_literals
from kubus.actors.apiserver.admission.webhooks.conditions import VARIABLE_NAMES as INPUTS
from kubus.api.meta import Object
from kubus.cel.cost.limits import RUNTIME_COST_BUDGET, Budget
from kubus.cel.environment import Program, dynamic_environment
from kubus.cel.errors import CostExceeded, EvaluationError
from kubus.cel.values import MISSING, Lookup

# available to policies but not to webhook match conditions
POLICY_ONLY_VARIABLES = ("namespaceObject", "params", "variables")
ALL_VARIABLES = (*INPUTS, *POLICY_ONLY_VARIABLES)


def compile_expression(expression: str) -> Program:
    """Compile a CEL expression. Raises CompileError if it is invalid."""
    return dynamic_environment(*ALL_VARIABLES).compile(rewrite_object_literals(expression))


class PolicyEvaluation:
    """The evaluation of one policy for one request and one parameter object.

    `inputs` holds all CEL variables except `variables`. The expressions share one CEL cost budget, and a policy
    variable is charged to the first expression that reads it. Use it inside `evaluate_with_authorizer`.
    """

    def __init__(self, inputs: Object, variables: Sequence[tuple[str, str]]) -> None:
        self._declared = tuple(variables)
        self._inputs = inputs
        self._budget = Budget(RUNTIME_COST_BUDGET)
        self._seen = inputs | {"variables": _LazyVariables(self._declared, inputs, self._budget)}

    def evaluate(self, expression: str) -> Any:
        """Evaluate an expression. Raises CelError, or OutOfBudget, after which no other expression can be evaluated."""
        return compile_expression(expression).evaluate(self._seen, self._budget)

    def with_new_budget(self) -> PolicyEvaluation:
        """Return a copy of this evaluation with a new cost budget."""
        return PolicyEvaluation(self._inputs, self._declared)

    def with_object(self, obj: Object | None) -> PolicyEvaluation:
        """Return a copy of this evaluation with an updated `object` and a new cost budget."""
        return PolicyEvaluation(self._inputs | {"object": obj}, self._declared)


class _LazyVariables(Lookup):
    """The lazily evaluated variables of a policy. A variable may reference earlier ones."""

    __slots__ = ("_budget", "_declared", "_errors", "_inputs", "_values")

    def __init__(self, declared: Sequence[tuple[str, str]], inputs: Object, budget: Budget) -> None:
        self._declared = dict(declared)
        self._inputs = inputs
        self._budget = budget
        self._values: Object = {}
        self._errors: dict[str, EvaluationError] = {}

    def has(self, name: str) -> bool:
        return name in self._declared or name in self._values or name in self._errors

    def member(self, name: str) -> Any:
        if name in self._values:
            return self._values[name]
        if name in self._errors:
            raise self._errors[name]
        expression = self._declared.pop(name, None)  # removed first, so that a self-reference finds nothing
        if expression is None:
            return MISSING
        program = compile_expression(expression)
        try:
            value = program.raw(self._inputs | {"variables": self}, self._budget)
        except (EvaluationError, CostExceeded) as error:
            failed = EvaluationError(f"composited variable {name!r} fails to evaluate: {error}")
            self._errors[name] = failed
            raise failed from error
        self._values[name] = value
        return value
