"""Resolve CEL function names to their Python implementations."""

from collections.abc import Callable, Sequence
from typing import Any

from google.protobuf.duration_pb2 import Duration
from google.protobuf.message import Message
from google.protobuf.timestamp_pb2 import Timestamp

from kubus.cel.errors import CompileError, EvaluationError, no_such_overload
from kubus.cel.evaluation.conversions import CONVERSIONS
from kubus.cel.evaluation.operators import NATIVE
from kubus.cel.library.declarations import IMPLEMENTED, Implementation
from kubus.cel.library.numbers import NUMBERS
from kubus.cel.library.sequences import SEQUENCES
from kubus.cel.library.times import GETTERS
from kubus.cel.values import Uint

Function = Callable[..., Any]

_BUILTIN_FUNCTIONS: dict[str, Function] = {**CONVERSIONS, **GETTERS, **SEQUENCES, **NUMBERS}
_TYPE_CHECKS: dict[str, Callable[[Any], bool]] = {
    "DYN": lambda value: True,
    "STRING": lambda value: type(value) is str,
    "INT": lambda value: type(value) is int,
    "UINT": lambda value: type(value) is Uint,
    "DOUBLE": lambda value: type(value) is float,
    "BOOL": lambda value: type(value) is bool,
    "BYTES": lambda value: type(value) is bytes,
    "LIST": lambda value: isinstance(value, list),
    "MAP": lambda value: type(value) is dict,
    "TIMESTAMP": lambda value: isinstance(value, Timestamp),
    "DURATION": lambda value: isinstance(value, Duration),
}


def resolve_function(name: str, count: int) -> Function:
    """Return the implementation for a call with `count` arguments, including the receiver.

    Raises CompileError if the function is unknown.
    """
    found = NATIVE.get((name, count)) or _BUILTIN_FUNCTIONS.get(name)
    if found is not None:
        return found
    if name not in IMPLEMENTED:
        raise CompileError(f"undeclared reference to '{name}'")
    return _overload_dispatcher(name, IMPLEMENTED[name])


def _overload_dispatcher(name: str, overloads: Sequence[Implementation]) -> Function:
    choices = [(one, tuple(_make_type_predicate(kind) for kind in one.parameters)) for one in overloads]

    def call_matching_overload(*args: Any) -> Any:
        for one, checks in choices:
            if len(checks) == len(args) and all(check(arg) for check, arg in zip(checks, args, strict=True)):
                return _call_overload(one, args)
        raise no_such_overload(name, *args)

    return call_matching_overload


def _make_type_predicate(kind: Any) -> Callable[[Any], bool]:
    name = kind.name().partition("<")[0]
    return _TYPE_CHECKS.get(name) or (lambda value: isinstance(value, Message) and value.DESCRIPTOR.full_name == name)


def _call_overload(one: Implementation, args: Sequence[Any]) -> Any:
    assert one.do is not None, "built-in overloads must be resolved before dispatch"
    try:
        return one.do(*args)
    except EvaluationError:
        raise
    except (ValueError, TypeError, ArithmeticError) as error:
        raise EvaluationError(str(error)) from error
