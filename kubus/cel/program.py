"""Parse and type-check CEL expressions (`Checker`), and evaluate the result (`Program`)."""

from collections.abc import Mapping
from typing import Any

from kubus.cel.compiler.static_types import Type
from kubus.cel.compiler.type_checker import CheckedExpression, check
from kubus.cel.cost.limits import PER_CALL, Budget
from kubus.cel.errors import CostExceeded, EvaluationError
from kubus.cel.evaluation.frames import Frame, Run
from kubus.cel.evaluation.interpreter import Interpreter
from kubus.cel.values import to_python


class Checker:
    """A type checker for a set of variables."""

    def __init__(self, variables: Mapping[str, Type], is_new: bool = False, is_prechecked: bool = False) -> None:
        self._is_new, self._is_prechecked = is_new, is_prechecked
        self._variables = dict(variables)

    def compile(self, expression: str) -> CheckedExpression:
        """Parse and type-check an expression. Raises CompileError if it is invalid."""
        return check(expression, self._variables, self._is_new, self._is_prechecked)


class Program:
    """A compiled expression."""

    __slots__ = ("_compiled", "_interpreter", "_run", "source")

    def __init__(self, source: str, compiled: CheckedExpression, interpreter: Interpreter) -> None:
        self.source = source
        self._compiled = compiled
        self._interpreter = interpreter
        self._run: Run | None = None

    def evaluate(self, variables: Mapping[str, Any], budget: Budget | None = None) -> Any:
        """Evaluate the expression. Raises EvaluationError on failure, or EvaluationAbortedError at a cost limit."""
        return to_python(self.raw(variables, budget or Budget()))

    def raw(self, variables: Mapping[str, Any], budget: Budget) -> Any:
        """Evaluate like `evaluate`, but return the internal CEL value for use in other expressions."""
        if self._run is None:
            self._run = self._interpreter.compile(self.serialized())
        frame = Frame(dict(variables), budget)
        failed: EvaluationError | None = None
        value = None
        try:
            value = self._run(frame)
        except EvaluationError as error:
            failed = error
        except RecursionError:
            failed = EvaluationError("max recursion depth exceeded")
        budget.spend(frame.cost)
        if frame.cost > PER_CALL:
            raise CostExceeded() from failed
        if failed is not None:
            raise failed
        return value

    def result_type(self) -> str:
        """Return the name of the result type, such as BOOL, STRING or DYN."""
        return self._compiled.result_type.name()

    def static_type(self) -> Type:
        return self._compiled.result_type

    def serialized(self) -> bytes:
        """Return the checked AST as serialized Protobuf."""
        return self._compiled.serialized
