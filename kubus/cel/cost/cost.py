"""Estimate the cost of an expression statically, from its AST and the declared sizes of its variables.

The estimate is an upper bound of the runtime cost. It follows Kubernetes and cel-go exactly, so a
CustomResourceDefinition rule that Kubernetes rejects is rejected here by the same factor. This includes upstream
quirks:

- Numbers that a schema declares and map keys have size 0, so comparing them is free.
- An optional selection, such as `self.?name`, has no path and therefore no known size.
- A path with an unknown first element is resolved from `self`. The elements of `has(self.a) ? self.a : []`
  therefore have the size of `self`, and so does the type name in `type(self.a) == string`.
"""

from dataclasses import dataclass
from typing import Any

from kubus.api import features
from kubus.cel import declared, tree
from kubus.cel.cost.charges import LIST, MAP, STRUCT
from kubus.cel.cost.estimates import Call, estimate_call
from kubus.cel.cost.ranges import MAX, NOTHING, ONE, UNKNOWN, Range, exactly
from kubus.cel.declared import ANYTHING, Declared

_ITEMS, _KEYS, _VALUES, _INDICES = "@items", "@keys", "@values", "@indices"
_SCALAR_KINDS = frozenset({declared.BOOL, declared.DOUBLE, declared.INT, declared.DURATION, declared.TIMESTAMP})
_SELECTABLE_KINDS = frozenset({declared.MAP, declared.OBJECT})
_PRIMITIVE_KINDS = {
    1: declared.BOOL, 2: declared.INT, 3: declared.INT, 4: declared.DOUBLE, 5: declared.STRING, 6: declared.BYTES,
}  # fmt: skip
_WELL_KNOWN_KINDS = {2: declared.TIMESTAMP, 3: declared.DURATION}
_TERNARY, _AND, _OR, _INDEX = "_?_:_", "_&&_", "_||_", "_[_]"

Path = tuple[str, ...]


def estimate(serialized: bytes, variables: dict[str, Declared], bound: str = "") -> int:
    """Return the maximum cost of evaluating an expression.

    `bound` names the variable of a `cel.bind` that wraps the expression only for type checking. That wrapper is free.
    """
    parsed = tree.parse(serialized)
    estimator = _create_estimator(parsed, variables)
    if bound:
        assert parsed.root.comprehension_expr.accu_var == bound, "the expression must be wrapped in cel.bind"
        return estimator.cost(parsed.root.comprehension_expr.result).most
    return estimator.cost(parsed.root).most


def bounds(serialized: bytes, variables: dict[str, Declared]) -> Range:
    """Return the minimum and maximum cost of evaluating an expression."""
    parsed = tree.parse(serialized)
    return _create_estimator(parsed, variables).cost(parsed.root)


@dataclass(frozen=True, slots=True)
class _ContainerEntrySizes:
    """The size ranges of the keys and values of a list or map."""

    kind: str
    key: Range
    value: Range

    def __or__(self, other: _ContainerEntrySizes) -> _ContainerEntrySizes:
        return _ContainerEntrySizes(self.kind, self.key | other.key, self.value | other.value)


@dataclass(frozen=True, slots=True)
class _LocalVariable:
    """A variable that a comprehension or `cel.bind` introduces."""

    path: Path
    size: Range | None
    entries: _ContainerEntrySizes | None


@dataclass(frozen=True, slots=True)
class _ArgumentInfo:
    type: Declared
    size: Range
    known_size: Range | None
    member_size: Range | None
    literal: object


class _CostEstimator:
    def __init__(self, parsed: tree.Tree, variables: dict[str, Declared]) -> None:
        self._types, self._overloads, self._variables = parsed.types, parsed.overloads, variables
        self._root = next(iter(variables.values()), None)  # the first variable, usually `self`
        self._paths: dict[int, Path] = {}
        self._sizes: dict[int, Range] = {}
        self._entries: dict[int, _ContainerEntrySizes] = {}
        self._locals: dict[str, list[_LocalVariable]] = {}

    def cost(self, node: Any) -> Range:
        made = getattr(self, "_" + tree.kind_of(node).removesuffix("_expr"))(node)
        assert isinstance(made, Range)
        return made

    def _const(self, node: Any) -> Range:
        return NOTHING

    def _ident(self, node: Any) -> Range:
        name = node.ident_expr.name
        local = self._find_local_variable(name)
        self._paths[node.id] = (name,) if local is None else local.path
        return ONE

    def _select(self, node: Any) -> Range:
        select = node.select_expr
        total = self.cost(select.operand)
        if select.test_only:
            return total
        if self._type_of_node(select.operand).kind in _SELECTABLE_KINDS:
            total = total + ONE
        self._paths[node.id] = (*self._path_of_node(select.operand), select.field)
        return total

    def _list(self, node: Any) -> Range:
        total, members = NOTHING, Range(MAX, 0) if node.list_expr.elements else NOTHING
        for one in node.list_expr.elements:
            total = total + self.cost(one)
            members = members | self._size_or_unknown(one)
        self._entries[node.id] = _ContainerEntrySizes(declared.LIST, ONE, members)
        return total + exactly(LIST)

    def _struct(self, node: Any) -> Range:
        entries = node.struct_expr.entries
        total, empty = NOTHING, Range(MAX, 0) if entries else NOTHING
        keys = values = empty
        for one in entries:
            total = total + self.cost(one.map_key) + self.cost(one.value)
            keys = keys | self._size_or_unknown(one.map_key)
            values = values | self._size_or_unknown(one.value)
        self._entries[node.id] = _ContainerEntrySizes(declared.MAP, keys, values)
        return total + exactly(STRUCT if node.struct_expr.message_name else MAP)

    # --- loops

    def _comprehension(self, node: Any) -> Range:
        loop = node.comprehension_expr
        if tree.is_bind(loop):
            return self._cel_bind_cost(node, loop)
        total = self.cost(loop.iter_range) + self.cost(loop.accu_init)
        self._push_local(loop.accu_var, self._local_variable_for_value(loop.accu_init))
        if loop.iter_var2:
            self._push_local(loop.iter_var, self._loop_key_variable(loop.iter_range))
            self._push_local(loop.iter_var2, self._loop_value_variable(loop.iter_range))
        else:
            of_list = self._container_kind(loop.iter_range) == declared.LIST
            self._push_local(
                loop.iter_var, (self._loop_value_variable if of_list else self._loop_key_variable)(loop.iter_range)
            )
        turn = self.cost(loop.loop_condition) + self.cost(loop.loop_step)
        self._locals[loop.iter_var].pop()
        if loop.iter_var2:
            self._locals[loop.iter_var2].pop()
        total = total + self.cost(loop.result)
        self._locals[loop.accu_var].pop()
        turns = self._size_or_unknown(loop.iter_range)
        self._record_comprehension_result_size(node, loop, turns)
        return total + turns * turn

    def _record_comprehension_result_size(self, node: Any, loop: Any, turns: Range) -> None:
        kind = tree.kind_of(loop.accu_init)
        if kind == "const_expr":
            self._set_size(node, self._size_of_node(loop.accu_init))
        elif kind in ("list_expr", "struct_expr"):
            self._set_size(node, turns)
            self._set_entry_sizes(node, self._entry_sizes_of(loop.loop_step))

    def _cel_bind_cost(self, node: Any, loop: Any) -> Range:
        total = self.cost(loop.iter_range) + self.cost(loop.accu_init)
        self._push_local(loop.accu_var, self._local_variable_for_value(loop.accu_init))
        total = total + self.cost(loop.result)
        self._locals[loop.accu_var].pop()
        self._copy_sizes(loop.result, node)
        return total

    def _push_local(self, name: str, local: _LocalVariable) -> None:
        self._locals.setdefault(name, []).append(local)

    def _local_variable_for_value(self, node: Any) -> _LocalVariable:
        return _LocalVariable(self._path_of_node(node), self._size_of_node(node), self._entry_sizes_of(node))

    def _loop_key_variable(self, ranged: Any) -> _LocalVariable:
        entries = self._entry_sizes_of(ranged)
        step = _INDICES if self._container_kind(ranged) == declared.LIST else _KEYS
        return _LocalVariable(self._child_path(ranged, step), entries.key if entries else None, None)

    def _loop_value_variable(self, ranged: Any) -> _LocalVariable:
        entries = self._entry_sizes_of(ranged)
        step = _ITEMS if self._container_kind(ranged) == declared.LIST else _VALUES
        return _LocalVariable(self._child_path(ranged, step), entries.value if entries else None, None)

    def _container_kind(self, node: Any) -> str:
        entries = self._entry_sizes_of(node)
        return entries.kind if entries else self._type_of_node(node).kind

    def _child_path(self, node: Any, step: str) -> Path:
        return (*self._path_of_node(node), step)

    # --- calls

    def _call(self, node: Any) -> Range:
        call = node.call_expr
        parts = ([call.target] if call.HasField("target") else []) + list(call.args)
        costs = [self.cost(part) for part in parts]
        total = sum(costs, NOTHING)
        if call.function == "dyn":
            self._copy_sizes(parts[0], node)
            return total + ONE
        if call.function in (_AND, _OR):
            return Range(costs[0].least, total.most)
        if call.function == _TERNARY:
            return self._ternary_cost(node, parts, costs)
        made = self._overloads_cost(node, call.function, parts)
        return total + made

    def _ternary_cost(self, node: Any, parts: list[Any], costs: list[Range]) -> Range:
        self._set_size(node, self._size_or_unknown(parts[1]) | self._size_or_unknown(parts[2]))
        one, other = self._entry_sizes_of(parts[1]), self._entry_sizes_of(parts[2])
        self._set_entry_sizes(node, one | other if one and other else None)
        return costs[0] + (costs[1] | costs[2])

    def _overloads_cost(self, node: Any, function: str, parts: list[Any]) -> Range:
        args: list[Any] = [self._argument_type_and_size(part) for part in parts]
        cost, size = Range(MAX, 0), None
        for overload in self._overloads.get(node.id, ()) or ("",):
            made: Call = estimate_call(function, overload, args)
            cost = cost | made.cost
            if made.size is not None:
                size = made.size if size is None else size | made.size
        if function == "_+_" and (one := self._entry_sizes_of(parts[0])) and (other := self._entry_sizes_of(parts[1])):
            self._set_entry_sizes(node, one | other)
        if function == _INDEX and self._type_of_node(parts[0]).kind != declared.OPTIONAL:
            of_list = self._container_kind(parts[0]) == declared.LIST
            self._paths[node.id] = self._child_path(parts[0], _ITEMS if of_list else _VALUES)
            entries = self._entry_sizes_of(parts[0])
            size = entries.value if entries else None
        self._set_size(node, size if size is not None else self._size_of_node(node))
        return cost

    def _argument_type_and_size(self, node: Any) -> _ArgumentInfo:
        size = self._size_of_node(node)
        literal = None
        if node.HasField("const_expr"):
            literal = getattr(node.const_expr, tree.constant_kind(node))
        return _ArgumentInfo(self._type_of_node(node), size or UNKNOWN, size, self._element_size(node), literal)

    def _element_size(self, node: Any) -> Range | None:
        path = self._path_of_node(node)
        return self._declared_size_at((*path, _ITEMS)) if path else None

    # --- paths, types and sizes of AST nodes

    def _find_local_variable(self, name: str) -> _LocalVariable | None:
        stack = self._locals.get(name)
        return stack[-1] if stack else None

    def _path_of_node(self, node: Any) -> Path:
        path = self._paths.get(node.id, ())
        if node.HasField("ident_expr") and (local := self._find_local_variable(node.ident_expr.name)) is not None:
            path = local.path
        return () if path and path[0] in ("@result", "__result__") else path

    def _declared_type_at(self, path: Path) -> Declared | None:
        """Return the schema type of the field at a path, such as `self.spec.ports`, or None if it has none."""
        return _resolve_path(self._variables.get(path[0]), path[1:]) if path else None

    def _declared_size_at(self, path: Path) -> Range | None:
        """Return the minimum and maximum size that the schema allows for the field at a path, or None if unknown."""
        found = _resolve_path(self._variables.get(path[0], self._root), path[1:]) if path else None
        return None if found is None else Range(0, found.max_size)

    def _type_of_node(self, node: Any) -> Declared:
        """Return the type of an AST node, from the schema if possible and otherwise from the CEL type checker."""
        path = self._path_of_node(node)
        if path and (found := self._declared_type_at(path)) is not None:
            return found
        return _to_declared_type(self._types.get(node.id))

    def _size_or_unknown(self, node: Any) -> Range:
        return self._size_of_node(node) or UNKNOWN

    def _size_of_node(self, node: Any) -> Range | None:
        if (known := self._sizes.get(node.id)) is not None:
            return known
        if (written := _literal_size(node)) is not None:
            return written
        if (size := self._declared_size_at(self._path_of_node(node))) is not None:
            self._sizes[node.id] = size
            return size
        if self._has_scalar_type(node):
            return ONE
        if node.HasField("ident_expr") and (local := self._find_local_variable(node.ident_expr.name)) is not None:
            return local.size
        return None

    def _has_scalar_type(self, node: Any) -> bool:
        return _is_scalar(_to_declared_type(self._types.get(node.id)))

    def _copy_sizes(self, source: Any, node: Any) -> None:
        self._set_size(node, self._size_of_node(source))
        self._set_entry_sizes(node, self._entry_sizes_of(source))

    def _set_size(self, node: Any, size: Range | None) -> None:
        if size is not None:
            self._sizes[node.id] = size

    def _set_entry_sizes(self, node: Any, entries: _ContainerEntrySizes | None) -> None:
        if entries is not None:
            self._entries[node.id] = entries

    def _entry_sizes_of(self, node: Any) -> _ContainerEntrySizes | None:
        if (known := self._entries.get(node.id)) is not None:
            return known
        if node.HasField("ident_expr") and (local := self._find_local_variable(node.ident_expr.name)) is not None:
            return local.entries
        return None


class _PathOnlyEstimator(_CostEstimator):
    """The estimator before `CelElementSizeEstimates`, which takes the size of an element only from its path."""

    def _entry_sizes_of(self, node: Any) -> None:
        return None

    def _copy_sizes(self, source: Any, node: Any) -> None:
        """The results of `dyn` and `cel.bind` have no known size."""

    def _local_variable_for_value(self, node: Any) -> _LocalVariable:
        return _LocalVariable((), None, None)

    def _push_local(self, name: str, local: _LocalVariable) -> None:
        super()._push_local(name, _LocalVariable(local.path or (name,), None, None))

    def _has_scalar_type(self, node: Any) -> bool:
        return _to_declared_type(self._types.get(node.id)).kind in _SCALAR_KINDS

    def _record_comprehension_result_size(self, node: Any, loop: Any, turns: Range) -> None:
        self._set_size(node, turns)


def _create_estimator(parsed: tree.Tree, variables: dict[str, Declared]) -> _CostEstimator:
    estimator = _CostEstimator if features.enabled("CelElementSizeEstimates") else _PathOnlyEstimator
    return estimator(parsed, variables)


def _resolve_path(found: Declared | None, steps: Path) -> Declared | None:
    for step in steps:
        if found is None:
            return None
        if step in (_ITEMS, _VALUES):
            found = found.element
        elif step == _KEYS:
            found = declared.KEY if found.kind == declared.MAP else None
        else:
            found = found.fields.get(step, found.element if found.sizes_selected_values else None)
    return found


def _literal_size(node: Any) -> Range | None:
    """Return the size of a constant, list or map literal, or None for any other node."""
    kind = tree.kind_of(node)
    if kind == "const_expr":
        value = getattr(node.const_expr, tree.constant_kind(node))
        return exactly(len(value) if isinstance(value, str | bytes) else 1)
    if kind == "list_expr":
        elements = node.list_expr.elements
        absent = sum(elements[i].call_expr.function == "optional.none" for i in node.list_expr.optional_indices)
        return exactly(len(elements) - (absent if absent and features.enabled("CelResultSizeEstimates") else 0))
    return exactly(len(node.struct_expr.entries)) if kind == "struct_expr" else None


def _is_scalar(kind: Declared) -> bool:
    if kind.kind == declared.OPTIONAL and kind.element is not None:
        return _is_scalar(kind.element)
    return kind.kind in _SCALAR_KINDS


def _to_declared_type(found: Any) -> Declared:
    """Convert a type from the CEL type checker to the `Declared` representation that cost estimation uses."""
    if found is None:
        return ANYTHING
    if found.HasField("list_type"):
        return Declared(declared.LIST, element=_to_declared_type(found.list_type.elem_type))
    if found.HasField("map_type"):
        return Declared(declared.MAP, element=_to_declared_type(found.map_type.value_type))
    if found.message_type:
        is_opaque = found.message_type.startswith("kubernetes.")
        return Declared(declared.OPAQUE if is_opaque else declared.OBJECT, name=found.message_type)
    if found.HasField("abstract_type") and found.abstract_type.parameter_types:
        return Declared(declared.OPTIONAL, element=_to_declared_type(found.abstract_type.parameter_types[0]))
    kind = _PRIMITIVE_KINDS.get(found.primitive or found.wrapper) or _WELL_KNOWN_KINDS.get(found.well_known)
    return ANYTHING if kind is None else Declared(kind)
