"""Evaluate comprehensions, which are the expansions of the list and map macros and of `cel.bind`.

An error in one iteration becomes the accumulator's value, and a later iteration may absorb it, as `&&` and `||` do. The
common macros have specialized loops. These have the same CEL cost as the generic loop, but are much faster and do not
copy the list on each iteration.
"""

from collections.abc import Callable
from typing import Any

from kubus.cel.cost.charges import LIST
from kubus.cel.errors import EvaluationError, no_such_overload
from kubus.cel.evaluation.field_access import LazyValue
from kubus.cel.evaluation.frames import Frame, Run, Step


def compile_bind(name: str, start: Run, result: Run) -> Run:
    def evaluate_with_binding(frame: Frame) -> Any:
        variables = frame.variables
        frame.variables = {**variables, name: LazyValue(_capture_scope(start, variables))}
        try:
            return result(frame)
        finally:
            frame.variables = variables

    return evaluate_with_binding


def _capture_scope(run: Run, variables: dict[str, Any]) -> Run:
    """Wrap a closure so that it runs with the variables of the scope in which it was defined."""

    def run_in_captured_scope(frame: Frame) -> Any:
        now, frame.variables = frame.variables, variables
        try:
            return run(frame)
        finally:
            frame.variables = now

    return run_in_captured_scope


class LoopRange:
    """The list or map that a CEL comprehension iterates over, and the names of its loop variables."""

    __slots__ = ("_first", "_range", "_second")

    def __init__(self, ranged: Run, first: str, second: str) -> None:
        self._range, self._first, self._second = ranged, first, second

    def start(self, frame: Frame) -> tuple[Any, str, str]:
        """Return the list or map to iterate over and the loop variable names. Raises EvaluationError otherwise."""
        ranged = self._range(frame)
        if not isinstance(ranged, list | dict):
            raise EvaluationError(f"got '{type(ranged).__name__}', expected iterable type")
        if not self._second:
            return ranged, self._first, ""
        return (ranged.items() if isinstance(ranged, dict) else enumerate(ranged)), self._first, self._second


def compile_quantifier(turns: LoopRange, predicate: Run, decider: bool) -> Run:
    """Compile the CEL macro `all` (if `decider` is False) or `exists` (if `decider` is True) to a closure."""
    condition_cost = 3 if decider else 2  # cost of the loop condition
    step = condition_cost + 1

    def evaluate_quantifier(frame: Frame) -> Any:
        ranged, first, second = turns.start(frame)
        outside = frame.variables
        frame.variables = variables = {**outside}
        outcome: Any = not decider
        try:
            for item in ranged:
                if outcome is decider:
                    frame.cost += condition_cost
                    break
                if second:
                    variables[first], variables[second] = item
                else:
                    variables[first] = item
                frame.cost += step
                try:
                    found = predicate(frame)
                    if found is decider:
                        outcome = decider
                    elif found.__class__ is not bool:
                        outcome = no_such_overload("_||_" if decider else "_&&_", found)
                except EvaluationError as error:
                    outcome = error
                frame.turn()
        finally:
            frame.variables = outside
        frame.cost += 1
        if outcome.__class__ is not bool:
            raise outcome
        return outcome

    return evaluate_quantifier


def compile_exists_one(turns: LoopRange, predicate: Run) -> Run:
    """Compile the CEL macro `exists_one` to a closure that evaluates the predicate for every element."""

    def evaluate_exists_one(frame: Frame) -> bool:
        ranged, first, second = turns.start(frame)
        outside = frame.variables
        frame.variables = variables = {**outside}
        count = 0
        failed: EvaluationError | None = None
        try:
            for item in ranged:
                if second:
                    variables[first], variables[second] = item
                else:
                    variables[first] = item
                try:
                    found = predicate(frame)
                    if found is True:
                        count += 1
                        frame.cost += 2  # read the accumulator and increment it
                    elif found is not False:
                        raise no_such_overload("_?_:_", found)
                except EvaluationError as error:
                    failed = failed or error
                frame.turn()
        finally:
            frame.variables = outside
        frame.cost += 2  # read the accumulator and compare it with 1
        if failed is not None:
            raise failed
        return count == 1

    return evaluate_exists_one


def compile_list_comprehension(turns: LoopRange, condition: Run | None, element: Run) -> Run:
    """Compile the CEL macro `map`, `filter` or `transformList` to a closure that builds a list."""
    added = 1 + LIST + 1  # read the accumulator, create a one-element list, concatenate
    return _compile_collecting_loop(turns, condition, list, added, lambda made, frame: made.append(element(frame)))


def compile_map_comprehension(turns: LoopRange, condition: Run | None, parts: list[Run]) -> Run:
    """Compile the CEL macro `transformMap` or `transformMapEntry` to a closure that builds a map."""
    inserted = 1 + 1  # read the accumulator and insert into it

    def insert_entries(made: dict[Any, Any], frame: Frame) -> None:
        _insert_map_entries(made, [part(frame) for part in parts])

    return _compile_collecting_loop(turns, condition, dict, inserted, insert_entries)


def _compile_collecting_loop(
    turns: LoopRange, condition: Run | None, kind: type, cost: int, add: Callable[[Any, Frame], None]
) -> Run:
    """Compile a loop that builds a list or map (`kind`) by calling `add` for each element that meets the condition."""

    def build_collection(frame: Frame) -> Any:
        ranged, first, second = turns.start(frame)
        outside = frame.variables
        frame.variables = variables = {**outside}
        made = kind()
        failed: EvaluationError | None = None
        try:
            for item in ranged:
                if second:
                    variables[first], variables[second] = item
                else:
                    variables[first] = item
                try:
                    if condition is not None:
                        kept = condition(frame)
                        if kept.__class__ is not bool:
                            raise no_such_overload("_?_:_", kept)
                        if not kept:
                            continue
                    frame.cost += cost
                    add(made, frame)
                except EvaluationError as error:
                    failed = failed or error
                finally:
                    frame.turn()
        finally:
            frame.variables = outside
        frame.cost += 1
        if failed is not None:
            raise failed
        return made

    return build_collection


def _insert_map_entries(made: dict[Any, Any], values: list[Any]) -> None:
    entries = values[0] if len(values) == 1 else {values[0]: values[1]}
    if type(entries) is not dict:
        raise no_such_overload("cel.@mapInsert", made, *values)
    for key, value in entries.items():
        if key in made:
            raise EvaluationError(f"insert failed: key {key} already exists")
        made[key] = value


class Loop:
    """The evaluator for any CEL comprehension. Common macros, such as `all` and `map`, use faster ones instead."""

    __slots__ = ("_accu", "_condition", "_has_no_condition", "_result", "_start", "_step", "_turns")

    def __init__(self, turns: LoopRange, accu: str, start: Run, condition: Step, step: Run, result: Run) -> None:
        self._turns, self._accu = turns, accu
        self._start, self._step, self._result = start, step, result
        self._condition = condition.run
        self._has_no_condition = condition.constant is True

    def run(self, frame: Frame) -> Any:
        ranged, first, second = self._turns.start(frame)
        outside = frame.variables
        frame.variables = variables = {**outside, self._accu: self._start(frame)}
        try:
            for item in ranged:
                if second:
                    variables[first], variables[second] = item
                else:
                    variables[first] = item
                if not self._has_no_condition and self._condition(frame) is False:
                    break
                try:
                    variables[self._accu] = self._step(frame)
                except EvaluationError as error:
                    variables[self._accu] = error
                frame.turn()
            return self._result(frame)
        finally:
            frame.variables = outside
