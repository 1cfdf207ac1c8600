"""Evaluates expressions with the C++ library, as a reference for Kubus' interpreter.

The library supports the language and its extensions, but none of the functions that Kubus declares.
"""

from collections.abc import Callable, Mapping
from datetime import UTC, datetime, timedelta
from functools import cache
from typing import Any

from cel_expr_python import cel
from google.protobuf.duration_pb2 import Duration
from google.protobuf.timestamp_pb2 import Timestamp

from kubus.cel.errors import CompileError, EvaluationError
from kubus.cel.values import TypeOf, Uint

_EXTENSIONS = ("lists", "sets", "two-var-comprehensions", "optional", "strings", "math", "bindings", "encoders")
_CONFIG = "name: standard\nextensions:\n" + "".join(f"- name: {name}\n" for name in _EXTENSIONS)
_TYPES = {
    "BOOL": "bool", "INT": "int", "UINT": "uint", "DOUBLE": "double", "STRING": "string", "BYTES": "bytes",
    "NULL": "null_type", "LIST": "list", "MAP": "map", "TYPE": "type", "TIMESTAMP": "google.protobuf.Timestamp",
    "DURATION": "google.protobuf.Duration",
}  # fmt: skip


@cache
def _environment(*names: str) -> Any:
    return cel.NewEnv(config=cel.NewEnvConfigFromYaml(_CONFIG), variables=dict.fromkeys(names, cel.Type.DYN))


def evaluator(expression: str, *names: str) -> Callable[[Mapping[str, Any]], Any]:
    """Return a function that evaluates an expression with the library. Raises CompileError."""
    try:
        compiled = _environment(*names).compile(expression)
    except RuntimeError as error:
        raise CompileError(str(error)) from error

    def evaluate(variables: Mapping[str, Any]) -> Any:
        try:
            result = compiled.eval(data=variables)
        except RuntimeError as error:  # as of a macro upon what is no map
            raise EvaluationError(str(error)) from error
        if result.type() == cel.Type.ERROR:
            raise EvaluationError(str(result.value()))
        value = result.plain_value()
        return Uint(value) if result.type() == cel.Type.UINT else value

    return evaluate


def plain(value: Any) -> Any:
    """Return a value of the library's as the interpreter has it."""
    if isinstance(value, datetime):
        moment = Timestamp()
        moment.FromDatetime(value.astimezone(UTC) if value.tzinfo else value)
        return moment
    if isinstance(value, timedelta):
        span = Duration()
        span.FromTimedelta(value)
        return span
    if isinstance(value, list):
        return [plain(item) for item in value]
    if isinstance(value, dict):
        return {plain(key): plain(part) for key, part in value.items()}
    return TypeOf(_TYPES.get(value.name(), value.name())) if isinstance(value, cel.Type) else value
