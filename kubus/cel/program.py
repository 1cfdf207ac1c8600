"""Parse and type-check CEL expressions with cel-expr-python (`Checker`), and evaluate the result (`Program`)."""

from collections.abc import Mapping
from typing import Any

from cel_expr_python import cel

from kubus.cel import library
from kubus.cel.cost.limits import PER_CALL, Budget
from kubus.cel.errors import CostExceeded, EvaluationError, compile_error
from kubus.cel.evaluation.frames import Frame, Run
from kubus.cel.evaluation.interpreter import Interpreter
from kubus.cel.library import standard
from kubus.cel.values import to_python

_ENVIRONMENT_CONFIG_YAML = """
name: kubernetes
extensions:
- name: lists
- name: sets
- name: two-var-comprehensions
- name: optional
- name: math
- name: bindings
- name: encoders
stdlib:
  exclude_functions:
""" + "".join(f'  - name: "{name}"\n' for name in standard.REDECLARED)


class Checker:
    """A type checker for a set of variables. `pool` is the Protobuf descriptor pool of their message types."""

    def __init__(self, variables: Mapping[str, Any], pool: Any = None) -> None:
        """Create the CEL environment. Raises CompileError if the declarations are invalid."""
        options = {"descriptor_pool": pool} if pool is not None else {}
        try:
            self._env = cel.NewEnv(
                config=cel.NewEnvConfigFromYaml(_ENVIRONMENT_CONFIG_YAML),
                variables=dict(variables),
                functions=list(library.functions()),
                **options,
            )
        except (RuntimeError, TypeError) as error:
            raise compile_error(error) from error

    def compile(self, expression: str) -> Any:
        """Parse and type-check an expression. Raises CompileError if it is invalid."""
        try:
            return self._env.compile(expression)
        except (RuntimeError, TypeError) as error:
            raise compile_error(error) from error


class Program:
    """A compiled expression."""

    __slots__ = ("_compiled", "_interpreter", "_run", "source")

    def __init__(self, source: str, compiled: Any, interpreter: Interpreter) -> None:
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
        return self._compiled.return_type().name()

    def serialized(self) -> bytes:
        """Return the checked AST as serialized Protobuf."""
        return self._compiled.serialize()
