"""Helpers that declare CEL functions to the type checker and register their implementations."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from kubus.cel.compiler.static_types import Type

BOOL, INT, DOUBLE, STRING, DYN = Type.BOOL, Type.INT, Type.DOUBLE, Type.STRING, Type.DYN
UINT, BYTES, TIMESTAMP, DURATION = Type.UINT, Type.BYTES, Type.TIMESTAMP, Type.DURATION
QUANTITY, IP, CIDR, URL, SEMVER, AUTHORIZER, FORMAT = (
    Type(f"kubernetes.{name}") for name in ("Quantity", "IP", "CIDR", "URL", "Semver", "Authorizer", "Format")
)  # the type names from opaque.py


@dataclass(frozen=True, slots=True)
class Implementation:
    """One overload of a CEL function: its signature and its Python function (`do`), which is None for built-ins."""

    overload: str
    result: Type
    parameters: list[Type]
    do: Callable[..., Any] | None
    is_member: bool = False


Declaration = tuple[str, tuple[Implementation, ...]]  # a function's name and overloads

IMPLEMENTED: dict[str, list[Implementation]] = {}  # overloads by function name


def declare(name: str, *overloads: Implementation) -> Declaration:
    """Register the overloads of a function and return its declaration for the type checker."""
    IMPLEMENTED[name] = list(overloads)
    return name, overloads


def function(overload: str, result: Type, parameters: list[Type], do: Callable[..., Any] | None) -> Implementation:
    """Define an overload of a global CEL function, which is called as `name(a, b)`."""
    return Implementation(overload, result, parameters, do)


def method(overload: str, result: Type, parameters: list[Type], do: Callable[..., Any] | None) -> Implementation:
    """Define an overload of a CEL member function, which is called as `a.name(b)`."""
    return Implementation(overload, result, parameters, do, is_member=True)


def succeeds(parse: Callable[..., Any]) -> Callable[..., bool]:
    """Return a predicate that tests whether `parse` accepts its arguments without raising ValueError."""

    def is_parsable(*arguments: Any) -> bool:
        try:
            parse(*arguments)
        except ValueError:
            return False
        return True

    return is_parsable
