"""Infer the types of generic calls and empty literals by unification.

CEL is gradually typed: `dyn` matches every type. A type variable that has matched both `int` and `dyn` therefore widens
to `dyn`, whereas `int` and `string` do not match.
"""

from collections.abc import Iterable, Sequence

from kubus.cel.compiler.static_types import LIST, MAP, PRIMITIVES, TYPE, VARIABLE, Type
from kubus.cel.errors import CompileError
from kubus.cel.library.declarations import Implementation

MAX_STEPS = 2_000_000  # about a second; a crafted chain of type variables would otherwise take quadratic time
TOO_COMPLEX = "expression is too complex to infer its types"

_NOT_NULLABLE = frozenset({LIST, MAP, TYPE, *(primitive.kind for primitive in PRIMITIVES)})


class Inference:
    """The bindings of the type variables of one expression. They never form a cycle."""

    def __init__(self) -> None:
        self._bindings: dict[Type, Type | None] = {}
        self._undo_log: list[tuple[Type, Type | None]] = []
        self._steps = 0

    def resolve(self, type_: Type, unbound: Type | None = None) -> Type:
        """Replace the type variables with their bindings, and the others with `unbound` if that is given."""
        if not type_.has_variables:
            return type_
        self._count_step()
        if type_.kind != VARIABLE:
            return Type(type_.kind, *[self.resolve(parameter, unbound) for parameter in type_.parameters])
        binding = self._bindings.get(type_)
        return self.resolve(binding, unbound) if binding else unbound or type_

    def match(self, actual: Iterable[Type], expected: Iterable[Type]) -> bool:
        """Unify the types pairwise. If a pair does not match, leave all bindings unchanged and return False."""
        self._undo_log.clear()
        if all(map(self._unify, actual, expected, strict=False)):
            return True
        self._bindings.update(reversed(self._undo_log))
        return False

    def common_type(self, types: Sequence[Type]) -> Type:
        """Return the element type of a literal whose elements have these types."""
        element = Type(VARIABLE)
        return self.resolve(element) if self.match(types, [element] * len(types)) else Type.DYN

    def resolve_call(self, overloads: Iterable[Implementation], arguments: list[Type]) -> tuple[list[str], Type]:
        """Return the IDs of the overloads that match, and their result type, which is `dyn` if they disagree."""
        matches: list[str] = []
        result = Type.ERROR
        for overload in overloads:
            variables: dict[Type, Type] = {}
            if self.match(arguments, [_instantiate(parameter, variables) for parameter in overload.parameters]):
                candidate = _instantiate(overload.result, variables)
                result = candidate if not matches or candidate is result else Type.DYN
                matches.append(overload.overload)
        return matches, self.resolve(result)

    def _unify(self, actual: Type, expected: Type) -> Type | None:
        """Return the type that covers both types, or None if they do not match."""
        if actual is expected:
            return actual
        if expected.kind == VARIABLE:
            return self._bind(expected, actual)
        if actual.kind == VARIABLE:
            return self._bind(actual, expected)
        if actual.kind != expected.kind:
            return _unify_different_kinds(actual, expected)
        if actual.kind == TYPE or not actual.parameters:
            return expected if actual.schema is expected.schema else None
        self._count_step()
        parameters = [*filter(None, map(self._unify, actual.parameters, expected.parameters, strict=False))]
        return Type(actual.kind, *parameters) if len(parameters) == len(actual.parameters) else None

    def _bind(self, variable: Type, other: Type) -> Type | None:
        self._count_step()
        previous = self._bindings.get(variable)
        binding = self._unify(other, previous) if previous else other
        if binding is None:
            return None
        binding = self.resolve(binding)
        if _contains(binding, variable):
            return variable if binding is variable else None
        self._undo_log.append((variable, previous))
        self._bindings[variable] = binding
        return binding

    def _count_step(self) -> None:
        self._steps += 1
        if self._steps > MAX_STEPS:
            raise CompileError(TOO_COMPLEX)


def _unify_different_kinds(first: Type, second: Type) -> Type | None:
    pair = first, second
    if Type.DYN in pair:
        return Type.DYN
    if Type.ERROR in pair:
        return second
    other = second if first is Type.NULL else first
    return other if Type.NULL in pair and other.kind not in _NOT_NULLABLE else None


def _contains(type_: Type, variable: Type) -> bool:
    return type_ is variable or (type_.has_variables and any(_contains(part, variable) for part in type_.parameters))


def _instantiate(type_: Type, variables: dict[Type, Type]) -> Type:
    """Replace the type variables of a signature with new ones, so that calls do not constrain each other."""
    if not type_.has_variables:
        return type_
    if type_.kind == VARIABLE:
        return variables.setdefault(type_, Type(VARIABLE))
    return Type(type_.kind, *[_instantiate(parameter, variables) for parameter in type_.parameters])
