"""Expand CEL macros, such as `has(a.b)` and `a.all(x, x > 0)`, to presence tests and comprehensions.

Costs are computed from the expanded AST, so each expansion must have the same shape as in Kubernetes.
`evaluation.macros` recognizes these shapes.
"""

from collections.abc import Callable, Sequence

from kubus.cel.compiler.syntax import Kind, Node, SourceError
from kubus.cel.values import Uint

_ACCUMULATOR, _SORT_INPUT, _UNUSED = "@result", "@__sortBy_input__", "#unused"  # no identifier can collide with these
_EXTREMA = {"least": "math.@min", "greatest": "math.@max"}


def expand_macro(call: Node) -> Node:
    """Return the expansion of a call, or the call itself if it is not a macro. Raises SourceError."""
    if call.kind is Kind.CALL:
        return _presence_test(call) if call.value == "has" and len(call.children) == 1 else call
    receiver, *arguments = call.children
    namespace = receiver.value if receiver.kind is Kind.IDENTIFIER else ""
    if namespace == "math" and call.value in _EXTREMA:
        return _extremum(call, arguments)
    if namespace == "cel" and call.value == "bind" and len(arguments) == 3:
        return _Expansion(call, 1).bind()
    if macro := _MACROS.get((call.value, len(arguments))):
        expand, variable_count = macro
        return expand(_Expansion(call, variable_count))
    return call


def _presence_test(call: Node) -> Node:
    selection = call.children[0]
    if selection.kind is not Kind.SELECT:
        raise SourceError(selection.offset, "invalid argument to has() macro")
    return Node(Kind.HAS, call.offset, selection.value, *selection.children)


def _extremum(call: Node, arguments: list[Node]) -> Node:
    numbers = arguments[0].children if len(arguments) == 1 and arguments[0].kind is Kind.LIST else arguments
    if not numbers:
        raise SourceError(call.children[0].offset, f"math.{call.value}() requires at least one argument")
    for number in numbers:
        is_other_constant = number.kind is Kind.CONSTANT and type(number.value) not in (int, Uint, float)
        if is_other_constant or number.kind in (Kind.LIST, Kind.MAP):
            raise SourceError(number.offset, f"math.{call.value}() simple literal arguments must be numeric")
    if len(arguments) > 2:
        arguments = [Node(Kind.LIST, call.offset, (), *arguments)]
    return Node(Kind.CALL, call.offset, _EXTREMA[call.value], *arguments)


def _variable_names(macro: str, variables: Sequence[Node]) -> list[str]:
    names = []
    for variable in variables:
        if variable.kind is not Kind.IDENTIFIER or variable.value.startswith("."):
            problem = "is not an identifier" if macro in ("map", "filter", "sortBy") else "must be a simple name"
            raise SourceError(variable.offset, f"argument {problem}")
        if variable.value in names:
            raise SourceError(variable.offset, f"duplicate variable name: {variable.value}")
        if variable.value == "__result__" and macro != "bind":
            raise SourceError(variable.offset, "iteration variable overwrites accumulator variable")
        names.append(variable.value)
    return names


class _Expansion:
    """The expansions of a call `receiver.macro(variables..., [operand,] body)`."""

    def __init__(self, call: Node, variable_count: int) -> None:
        self._offset = call.offset
        self._receiver, *arguments, self._body = call.children
        self._variables, self._operands = arguments[:variable_count], arguments[variable_count:]
        self._names = _variable_names(call.value, self._variables)
        self._accumulator = self._node(Kind.IDENTIFIER, _ACCUMULATOR)

    def all(self) -> Node:
        condition = self._call("@not_strictly_false", self._accumulator)
        return self._loop(self._constant(True), self._call("_&&_", self._accumulator, self._body), condition)

    def exists(self) -> Node:
        condition = self._call("@not_strictly_false", self._call("!_", self._accumulator))
        return self._loop(self._constant(False), self._call("_||_", self._accumulator, self._body), condition)

    def exists_one(self) -> Node:
        step = self._only_if([self._body], self._call("_+_", self._accumulator, self._constant(1)))
        return self._loop(self._constant(0), step, result=self._call("_==_", self._accumulator, self._constant(1)))

    def map(self) -> Node:
        return self._list_loop(self._operands, self._body)

    def filter(self) -> Node:
        return self._list_loop([self._body], self._variables[0])

    def transform_map(self) -> Node:
        return self._map_loop(self._variables[0], self._body)

    def transform_map_entry(self) -> Node:
        return self._map_loop(self._body)

    def sort_by(self) -> Node:
        unsorted = self._node(Kind.IDENTIFIER, _SORT_INPUT)
        keys = expand_macro(self._node(Kind.METHOD, "map", unsorted, self._variables[0], self._body))
        result = self._node(Kind.METHOD, "@sortByAssociatedKeys", unsorted, keys)
        return self._binding(_SORT_INPUT, self._receiver, result)

    def bind(self) -> Node:
        return self._binding(self._names[0], self._operands[0], self._body)

    def opt_map(self) -> Node:
        return self._if_present(self._call("optional.of", self._body_with_value()))

    def opt_flat_map(self) -> Node:
        return self._if_present(self._body_with_value())

    def _body_with_value(self) -> Node:
        return self._binding(self._names[0], self._node(Kind.METHOD, "value", self._receiver), self._body)

    def _if_present(self, result: Node) -> Node:
        is_present = self._node(Kind.METHOD, "hasValue", self._receiver)
        return self._call("_?_:_", is_present, result, self._call("optional.none"))

    def _list_loop(self, filters: list[Node], element: Node) -> Node:
        step = self._call("_+_", self._accumulator, self._node(Kind.LIST, (), element))
        return self._loop(self._node(Kind.LIST, ()), self._only_if(filters, step))

    def _map_loop(self, *inserted: Node) -> Node:
        step = self._call("cel.@mapInsert", self._accumulator, *inserted)
        return self._loop(self._node(Kind.MAP, ()), self._only_if(self._operands, step))

    def _only_if(self, filters: list[Node], step: Node) -> Node:
        return self._call("_?_:_", filters[0], step, self._accumulator) if filters else step

    def _loop(self, initial: Node, step: Node, condition: Node | None = None, result: Node | None = None) -> Node:
        parts = initial, condition or self._constant(True), step, result or self._accumulator
        return self._node(Kind.LOOP, (_ACCUMULATOR, *self._names), self._receiver, *parts)

    def _binding(self, name: str, value: Node, result: Node) -> Node:
        """Return a loop over an empty list, whose accumulator serves as a local variable."""
        parts = value, self._constant(False), self._node(Kind.IDENTIFIER, name), result
        return self._node(Kind.LOOP, (name, _UNUSED), self._node(Kind.LIST, ()), *parts)

    def _call(self, function: str, *arguments: Node) -> Node:
        return self._node(Kind.CALL, function, *arguments)

    def _constant(self, value: int) -> Node:
        return self._node(Kind.CONSTANT, value)

    def _node(self, kind: Kind, value: object, *children: Node) -> Node:
        return Node(kind, self._offset, value, *children)


# (name, number of arguments): (expansion, number of arguments that are variables)
_MACROS: dict[tuple[str, int], tuple[Callable[[_Expansion], Node], int]] = {
    ("all", 2): (_Expansion.all, 1),
    ("all", 3): (_Expansion.all, 2),
    ("exists", 2): (_Expansion.exists, 1),
    ("exists", 3): (_Expansion.exists, 2),
    ("exists_one", 2): (_Expansion.exists_one, 1),
    ("exists_one", 3): (_Expansion.exists_one, 2),
    ("existsOne", 3): (_Expansion.exists_one, 2),
    ("map", 2): (_Expansion.map, 1),
    ("map", 3): (_Expansion.map, 1),
    ("filter", 2): (_Expansion.filter, 1),
    ("transformList", 3): (_Expansion.map, 2),
    ("transformList", 4): (_Expansion.map, 2),
    ("transformMap", 3): (_Expansion.transform_map, 2),
    ("transformMap", 4): (_Expansion.transform_map, 2),
    ("transformMapEntry", 3): (_Expansion.transform_map_entry, 2),
    ("transformMapEntry", 4): (_Expansion.transform_map_entry, 2),
    ("sortBy", 2): (_Expansion.sort_by, 1),
    ("optMap", 2): (_Expansion.opt_map, 1),
    ("optFlatMap", 2): (_Expansion.opt_flat_map, 1),
}
