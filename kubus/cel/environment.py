"""Compile CEL expressions and evaluate them within cost limits.

Values are JSON types, bytes, and Protobuf Timestamp and Duration.
"""

from collections.abc import Mapping
from functools import lru_cache

from google.protobuf.duration_pb2 import Duration
from google.protobuf.timestamp_pb2 import Timestamp

from kubus.cel.compiler.static_types import Type
from kubus.cel.errors import CompileError
from kubus.cel.evaluation.interpreter import Interpreter
from kubus.cel.program import Checker, Program

MAX_EXPRESSION_CHARS = 100_000  # the parser's limit in Kubernetes, in code points
CACHED_PROGRAMS = 1024  # per environment; a program takes about 15 KB

DYN = Type.DYN
TIMESTAMP, DURATION = Timestamp, Duration


class Environment:
    """A compiler for CEL expressions. `variables` maps each variable name to its CEL type.

    Set `is_typed` if the expressions were type-checked elsewhere, so that call costs are computed as if their types
    were known. `is_new` selects the exact signatures of list functions, which a stored expression may violate.
    """

    def __init__(self, variables: Mapping[str, Type], is_typed: bool = False, is_new: bool = False) -> None:
        self._interpreter = Interpreter(frozenset(variables), is_typed)
        self._checker = Checker(variables, is_new, is_prechecked=is_typed)
        self.compile = lru_cache(maxsize=CACHED_PROGRAMS)(self._compile)

    def _compile(self, expression: str) -> Program:
        """Compile an expression. Raises CompileError if it is invalid or too long."""
        if len(expression) > MAX_EXPRESSION_CHARS:
            raise CompileError(f"expression is longer than {MAX_EXPRESSION_CHARS} characters")
        return Program(expression, self._checker.compile(expression), self._interpreter)


@lru_cache(maxsize=64)
def dynamic_environment(*names: str) -> Environment:
    """Return an environment whose variables have these names and are dynamically typed."""
    return Environment({name: DYN for name in names})


@lru_cache(maxsize=16)
def prechecked_environment(*names: str) -> Environment:
    """Return a dynamically typed environment for expressions that were already type-checked, such as CRD rules."""
    return Environment({name: DYN for name in names}, is_typed=True)
