"""CEL compilation and evaluation errors, with messages for the author of the expression."""

from kubus.cel.values import type_of


class CelError(ValueError):
    """The base class of errors in an expression or its input."""


class CompileError(CelError):
    """The expression has a syntax error or a type error."""


class InstantiationError(CompileError):
    """An error that Go finds only when it folds constants. Kubernetes reports it in another form."""

    def __init__(self, problem: object) -> None:
        super().__init__(f"program instantiation failed: {problem}")


class EvaluationError(CelError):
    """Evaluation failed for this input, for example because of a missing key or a division by zero."""


class NoSuchKeyError(EvaluationError):
    """A map or an object lacks a key."""


class NoSuchOverloadError(EvaluationError):
    """The arguments of a call have unsupported types."""


class EvaluationAbortedError(CelError):
    """A CEL evaluation exceeded a cost or time limit. The remaining expressions of the object are not evaluated."""


class CostExceeded(EvaluationAbortedError):
    """The expression exceeded the per-expression cost limit."""

    def __init__(self) -> None:
        super().__init__("operation cancelled: actual cost limit exceeded")


class OutOfBudget(EvaluationAbortedError):
    """The expressions of one object, policy or webhook exceeded their shared cost budget."""


class CpuTimeExceededError(OutOfBudget):
    """Evaluation exceeded the CPU time limit of its budget."""


def no_such_overload(function: str, *arguments: object) -> EvaluationError:
    """Return the error for a call with unsupported argument types. For operators, the message has no details."""
    if not function[0].isalpha():
        return NoSuchOverloadError("no such overload")
    return NoSuchOverloadError(f"no such overload: {function}({', '.join(type_of(one).name for one in arguments)})")
