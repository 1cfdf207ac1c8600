"""Compiles CEL function calls and operators to Python closures.

Most calls evaluate all arguments, and `charges` defines their cost. `&&`, `||`, `?:`, `or` and `orValue` short-circuit
and have no cost. `x in ['a', 'b']` costs only the evaluation of `x`, because a constant list is treated as a set.
"""

from collections.abc import Callable, Mapping
from functools import partial
from typing import Any

from kubus.cel.cost import charges
from kubus.cel.errors import EvaluationError, no_such_overload
from kubus.cel.evaluation.field_access import add_qualifier
from kubus.cel.evaluation.frames import Attribute, Frame, Qualifier, Run, Step, constant
from kubus.cel.values import MISSING, Optional, Uint, are_equal


def compile_call(do: Callable[..., Any], steps: list[Step], charge: charges.Charge | None) -> Run:
    """Return a closure that evaluates all arguments, calls the implementation `do` and adds the cost of the call."""
    runs = [one.run for one in steps]
    if len(runs) == 2 and steps[1].constant is not MISSING:
        return _compile_call_with_constant(do, runs[0], steps[1].constant, charge)
    if len(runs) == 1:
        return _compile_unary_call(do, runs[0], charge)
    if len(runs) == 2:
        return _compile_binary_call(do, runs[0], runs[1], charge)

    def evaluate_call(frame: Frame) -> Any:
        try:
            args = [one(frame) for one in runs]
            value = do(*args)
        except EvaluationError:
            frame.cost += 1
            raise
        frame.cost += 1 if charge is None else charge(args, value)
        return value

    return evaluate_call


def _compile_unary_call(do: Callable[..., Any], argument: Run, charge: charges.Charge | None) -> Run:
    def evaluate_call(frame: Frame) -> Any:
        try:
            one = argument(frame)
            value = do(one)
        except EvaluationError:
            frame.cost += 1
            raise
        frame.cost += 1 if charge is None else charge((one,), value)
        return value

    return evaluate_call


def _compile_call_with_constant(do: Callable[..., Any], left: Run, other: Any, charge: charges.Charge | None) -> Run:
    def evaluate_call(frame: Frame) -> Any:
        try:
            one = left(frame)
            value = do(one, other)
        except EvaluationError:
            frame.cost += 1
            raise
        frame.cost += 1 if charge is None else charge((one, other), value)
        return value

    return evaluate_call


def _compile_binary_call(do: Callable[..., Any], left: Run, right: Run, charge: charges.Charge | None) -> Run:
    def evaluate_call(frame: Frame) -> Any:
        try:
            one = left(frame)
        except EvaluationError:
            frame.cost += 1
            _evaluate_only_to_count_cost(right, frame)
            raise
        try:
            other = right(frame)
            value = do(one, other)
        except EvaluationError:
            frame.cost += 1
            raise
        frame.cost += 1 if charge is None else charge((one, other), value)
        return value

    return evaluate_call


def _evaluate_only_to_count_cost(run: Run, frame: Frame) -> None:
    """Evaluate the remaining operand of a failed CEL call only to count its cost. The result is discarded."""
    try:
        run(frame)
    except EvaluationError:
        return


def set_membership(steps: list[Step], overloads: tuple[str, ...]) -> Step | None:
    """Compile the CEL expression `x in [...]` to a set lookup, or return None if the list is not all scalar
    constants.
    """
    members = steps[1].constant
    if overloads != ("in_list",) or not isinstance(members, list):
        return None
    if not members:
        return constant(False)
    if any(type(one) not in (str, int, float, bool, Uint, type(None)) for one in members):
        return None
    wanted = steps[0].run
    texts = frozenset(one for one in members if type(one) is str)
    others = [one for one in members if type(one) is not str]

    def is_member(frame: Frame) -> bool:
        value = wanted(frame)
        return value in texts if type(value) is str else any(are_equal(value, one) for one in others)

    return Step(is_member)


def _compile_logical_operator(steps: list[Step], short_circuit_value: bool) -> Step:
    """Compile CEL's `&&` or `||`. If either operand has the short-circuit value, an error in the other is ignored."""
    left, right = steps[0].run, steps[1].run

    def evaluate_operands(frame: Frame) -> bool:
        failed: EvaluationError | None = None
        try:
            one = left(frame)
            if one is short_circuit_value:
                return short_circuit_value
            if one.__class__ is not bool:
                failed = no_such_overload("_||_" if short_circuit_value else "_&&_", one)
        except EvaluationError as error:
            failed = error
        other = right(frame)
        if other is short_circuit_value:
            return short_circuit_value
        if other.__class__ is not bool:
            raise failed or no_such_overload("_||_" if short_circuit_value else "_&&_", other)
        if failed is not None:
            raise failed
        return not short_circuit_value

    return Step(evaluate_operands)


def _compile_ternary(steps: list[Step]) -> Step:
    condition = steps[0].run
    chosen, other = (one.bare or one.run for one in steps[1:])

    def evaluate_chosen_branch(frame: Frame) -> Any:
        which = condition(frame)
        if which is True:
            return chosen(frame)
        if which is False:
            return other(frame)
        raise no_such_overload("_?_:_", which)

    return Step(
        evaluate_chosen_branch, evaluate_chosen_branch, attribute=Attribute(evaluate_chosen_branch, "", False, True, ())
    )


def _compile_not_strictly_false(steps: list[Step]) -> Step:
    value = steps[0].run

    def is_not_false(frame: Frame) -> bool:
        try:
            found = value(frame) is not False
        except EvaluationError:
            found = True
        frame.cost += 1
        return found

    return Step(is_not_false)


def _compile_index_access(steps: list[Step], is_optional: bool) -> Step:
    operand, key = steps
    if key.constant is not MISSING:
        return add_qualifier(operand, Qualifier(key.constant, None, is_optional))
    return add_qualifier(operand, Qualifier(None, key.bare or key.run, is_optional))


def _compile_or_value(steps: list[Step]) -> Step:
    option, other = steps[0].run, steps[1].run

    def value_or_default(frame: Frame) -> Any:
        found = option(frame)
        if type(found) is not Optional:
            raise no_such_overload("orValue", found)
        return other(frame) if found.value is MISSING else found.value

    return Step(value_or_default)


def _compile_optional_or(steps: list[Step]) -> Step:
    option, other = steps[0].run, steps[1].run

    def first_present_optional(frame: Frame) -> Any:
        found = option(frame)
        if type(found) is not Optional:
            raise no_such_overload("or", found)
        return other(frame) if found.value is MISSING else found

    return Step(first_present_optional)


SPECIAL_FORMS: Mapping[str, Callable[[list[Step]], Step]] = {
    "_&&_": partial(_compile_logical_operator, short_circuit_value=False),
    "_||_": partial(_compile_logical_operator, short_circuit_value=True),
    "_?_:_": _compile_ternary,
    "@not_strictly_false": _compile_not_strictly_false,
    "_[_]": partial(_compile_index_access, is_optional=False),
    "_?._": partial(_compile_index_access, is_optional=True),
    "_[?_]": partial(_compile_index_access, is_optional=True),
    "orValue": _compile_or_value,
    "or": _compile_optional_or,
}
