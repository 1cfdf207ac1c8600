"""Resolve the names and check the types of a parsed expression, and write the checked AST.

Each method for a kind of node fills in the corresponding Protobuf message (`out`) and returns the node's type.
"""

from collections.abc import Mapping, Sequence
from functools import cache
from typing import Any, NamedTuple

from kubus.cel import library, opaque, tree
from kubus.cel.compiler.inference import TOO_COMPLEX, Inference
from kubus.cel.compiler.parser import parse
from kubus.cel.compiler.static_types import LIST, MAP, OPTIONAL, PRIMITIVES, TYPE, VARIABLE, Type, from_declared
from kubus.cel.compiler.syntax import TOO_DEEP, Kind, Node, SourceError, to_compile_error
from kubus.cel.errors import CompileError
from kubus.cel.library import lists
from kubus.cel.library.declarations import Implementation
from kubus.cel.values import Uint

MAX_TOTAL_TYPE_SIZE = 500_000  # of all nodes together; writing as many takes about half a second

_CONSTANTS: dict[type, tuple[str, Type]] = {
    type(None): ("null_value", Type.NULL),
    bool: ("bool_value", Type.BOOL),
    int: ("int64_value", Type.INT),
    Uint: ("uint64_value", Type.UINT),
    float: ("double_value", Type.DOUBLE),
    str: ("string_value", Type.STRING),
    bytes: ("bytes_value", Type.BYTES),
}
_DYNAMIC_MESSAGES = (
    "Any", "Empty", "Struct", "Value", "ListValue", "BoolValue", "BytesValue", "DoubleValue", "FloatValue",
    "Int32Value", "Int64Value", "StringValue", "UInt32Value", "UInt64Value",
)  # fmt: skip
_MESSAGE_TYPES = {
    "google.protobuf.Timestamp": Type.TIMESTAMP,
    "google.protobuf.Duration": Type.DURATION,
    **{f"google.protobuf.{name}": Type.DYN for name in _DYNAMIC_MESSAGES},
    **{f"{opaque.PACKAGE}.{name}": Type(f"{opaque.PACKAGE}.{name}") for name in opaque.TYPE_NAMES},
}
_NAMED_TYPES = {
    **_MESSAGE_TYPES,
    **{type_.kind: type_ for type_ in (*PRIMITIVES, Type.DYN, Type(TYPE))},
    LIST: Type.List(Type.DYN),
    MAP: Type.Map(Type.DYN, Type.DYN),
    OPTIONAL: Type.Optional(Type.DYN),
    "null_type": Type.NULL,
}
_PREDECLARED = {name: Type(TYPE, type_) for name, type_ in _NAMED_TYPES.items()}
_NULL_ENUM = "google.protobuf.NullValue.NULL_VALUE"  # the only enum constant
_WELL_KNOWN_NUMBERS = {Type.TIMESTAMP: 2, Type.DURATION: 3}  # cel.expr.Type.WellKnownType
_UNKNOWN_KINDS = (Type.DYN.kind, Type.ERROR.kind, VARIABLE)


class CheckedExpression(NamedTuple):
    serialized: bytes
    result_type: Type


def check(
    source: str, variables: Mapping[str, Type], is_new: bool = False, is_prechecked: bool = False
) -> CheckedExpression:
    """Parse and type-check an expression. Raises CompileError if it is invalid.

    Set `is_prechecked` if the expression has passed a check with more exact types. Calls then infer no types of their
    arguments, because with `dyn` variables another overload could match first, and contradict the rest.
    """
    checker = _TypeChecker(variables, is_new, is_prechecked)
    try:
        checked = checker.check(parse(source))
    except SourceError as error:
        raise to_compile_error(source, [error]) from None
    except RecursionError:  # a long chain of type variables, or a caller that has used most of the stack
        raise CompileError(TOO_DEEP) from None
    if checker.errors:
        raise to_compile_error(source, checker.errors)
    return checked


@cache
def _functions(is_new: bool) -> dict[str, Sequence[Implementation]]:
    return {**dict(library.functions()), **(lists.exact_signatures() if is_new else {})}


class _TypeChecker:
    def __init__(self, variables: Mapping[str, Type], is_new: bool = False, is_prechecked: bool = False) -> None:
        self.errors: list[SourceError] = []
        self._is_prechecked = is_prechecked
        self._globals = {**_PREDECLARED, **variables}
        self._functions = _functions(is_new)
        self._locals: dict[str, Type] = {}
        self._inference = Inference()
        self._checked = tree.CheckedExpr()
        self._types: dict[int, Type] = {}
        self._last_id = 0

    def check(self, root: Node) -> CheckedExpression:
        result = self._visit(root, self._checked.expr)
        types = {node_id: self._final(type_) for node_id, type_ in self._types.items()}
        if sum(type_.size for type_ in types.values()) > MAX_TOTAL_TYPE_SIZE:
            raise CompileError(TOO_COMPLEX)
        for node_id, type_ in types.items():
            _write_type(type_, self._checked.types.add(key=node_id).value)
        return CheckedExpression(self._checked.SerializeToString(), self._final(result))

    def _visit(self, node: Node, out: Any) -> Type:
        out.id = self._last_id = self._last_id + 1
        self._checked.source_info.positions.add(key=out.id, value=node.offset)
        match node.kind:
            case Kind.CONSTANT:
                field, type_ = _CONSTANTS[type(node.value)]
                setattr(out.const_expr, field, 0 if node.value is None else node.value)
            case Kind.IDENTIFIER:
                type_ = self._variable(node.value, out) or self._undeclared(node)
            case Kind.SELECT:
                type_ = self._variable(node.qualified_name(), out) or self._select(node, out.select_expr)
            case Kind.HAS:
                out.select_expr.test_only, type_ = True, Type.BOOL
                self._select(node, out.select_expr)
            case Kind.CALL | Kind.METHOD:
                type_ = self._call(node, out.id, out.call_expr)
            case Kind.LIST:
                type_ = self._list(node, out.list_expr)
            case Kind.MAP:
                type_ = self._map(node, out.struct_expr)
            case Kind.MESSAGE:
                type_ = self._message(node, out.struct_expr)
            case Kind.LOOP:
                type_ = self._loop(node, out.comprehension_expr)
        self._types[out.id] = type_
        return type_

    def _variable(self, name: str, out: Any) -> Type | None:
        """Resolve a name, which may be qualified. A local variable hides every global name that begins with it."""
        if name == _NULL_ENUM:
            out.const_expr.int64_value = 0
            return Type.INT
        scope = self._locals if name.partition(".")[0] in self._locals else self._globals
        if type_ := scope.get(name.removeprefix(".")):
            out.ident_expr.name = name.removeprefix(".")
        return type_

    def _select(self, node: Node, out: Any) -> Type:
        out.field = node.value
        return self._field_type(node, self._visit(node.children[0], out.operand), node.value)

    def _field_type(self, node: Node, operand: Type, field: str, is_optional: bool = False) -> Type:
        operand = self._inference.resolve(operand)
        if operand.kind == OPTIONAL:
            operand, is_optional = operand.parameters[0], True
        result = Type.DYN
        if operand.kind == MAP:
            result = operand.parameters[1]
        elif operand.schema is not None:
            value = operand.schema.fields.get(field)
            result = from_declared(value) if value else self._report(node, f"undefined field '{field}'")
        elif operand.kind not in _UNKNOWN_KINDS:
            self._report(node, f"type '{self._final(operand)}' does not support field selection")
        return Type.Optional(result) if is_optional else result

    def _call(self, node: Node, node_id: int, out: Any) -> Type:
        name, operands, is_member = node.value, node.children, node.kind is Kind.METHOD
        namespace = operands[0].qualified_name().removeprefix(".") if is_member else ""
        if f"{namespace}.{name}" in self._functions:
            name, operands, is_member = f"{namespace}.{name}", operands[1:], False
        out.function = name = name.removeprefix(".")
        arguments = [
            self._visit(operand, out.target if is_member and index == 0 else out.args.add())
            for index, operand in enumerate(operands)
        ]
        if name == "_?._":
            return self._field_type(node, arguments[0], operands[1].value, is_optional=True)
        if name in ("_&&_", "_||_"):
            are_valid = [*map(self._require, operands, arguments, (Type.BOOL, Type.BOOL), strict=False)]
            return Type.BOOL if all(are_valid) else Type.ERROR
        if name not in self._functions:
            return self._undeclared(node)
        candidates = [
            overload
            for overload in self._functions[name]
            if overload.is_member == is_member and len(overload.parameters) == len(arguments)
        ]
        if self._is_prechecked:
            arguments = [*map(self._final, arguments)]
        overloads, result = self._inference.resolve_call(candidates, arguments)
        if not overloads:
            names = [str(self._final(argument)) for argument in arguments]
            receiver = f"{names.pop(0)}." if is_member else ""
            self._report(node, f"found no matching overload for '{name}' applied to '{receiver}({', '.join(names)})'")
        self._checked.references.add(key=node_id).value.overload_id.extend(dict.fromkeys(overloads))
        return result

    def _list(self, node: Node, out: Any) -> Type:
        out.SetInParent()
        out.optional_indices.extend(sorted(node.value))
        elements = [
            self._element(child, out.elements.add(), index in node.value) for index, child in enumerate(node.children)
        ]
        return Type.List(self._inference.common_type(elements))

    def _map(self, node: Node, out: Any) -> Type:
        out.SetInParent()
        keys, values = [], []
        for index, (key, value) in enumerate(zip(node.children[::2], node.children[1::2], strict=True)):
            entry = out.entries.add(optional_entry=index in node.value)
            keys.append(self._visit(key, entry.map_key))
            values.append(self._element(value, entry.value, entry.optional_entry))
        return Type.Map(self._inference.common_type(keys), self._inference.common_type(values))

    def _element(self, node: Node, out: Any, is_optional: bool) -> Type:
        type_ = self._inference.resolve(self._visit(node, out))
        if is_optional and type_.kind == OPTIONAL:
            return type_.parameters[0]
        if is_optional and type_.kind not in _UNKNOWN_KINDS:
            self._report_mismatch(node, type_, Type.Optional(type_))
        return type_

    def _message(self, node: Node, out: Any) -> Type:
        """Check a Protobuf message literal. Its field names are not checked, because the interpreter rejects it."""
        out.message_name = node.value.removeprefix(".")
        if out.message_name not in _MESSAGE_TYPES:
            return self._undeclared(node)
        for value in node.children:
            self._visit(value, out.entries.add().value)
        return _MESSAGE_TYPES[out.message_name]

    def _loop(self, node: Node, out: Any) -> Type:
        accumulator, *names = node.value
        iterable, initial, condition, step, result = node.children
        out.accu_var, out.iter_var, out.iter_var2 = accumulator, names[0], "".join(names[1:])
        variable_types = self._loop_variable_types(iterable, self._visit(iterable, out.iter_range), len(names))
        outer_scope = self._locals
        result_scope = outer_scope | {accumulator: self._visit(initial, out.accu_init)}
        self._locals = result_scope | dict(zip(names, variable_types, strict=True))
        self._visit(condition, out.loop_condition)
        self._require(step, self._visit(step, out.loop_step), result_scope[accumulator])
        self._locals = result_scope
        result_type = self._visit(result, out.result)
        self._locals = outer_scope
        return self._inference.resolve(result_type)

    def _loop_variable_types(self, node: Node, iterable: Type, count: int) -> Sequence[Type]:
        iterable = self._inference.resolve(iterable)
        if iterable.kind == LIST:
            return (Type.INT, *iterable.parameters)[-count:]
        if iterable.kind == MAP:
            return iterable.parameters[:count]
        if iterable.kind in _UNKNOWN_KINDS:
            return [Type.DYN] * count
        problem = "cannot be range of a comprehension (must be list, map, or dynamic)"
        return [self._report(node, f"expression of type '{self._final(iterable)}' {problem}")] * count

    def _require(self, node: Node, actual: Type, expected: Type) -> bool:
        if not (is_match := self._inference.match([actual], [expected])):
            self._report_mismatch(node, actual, expected)
        return is_match

    def _final(self, type_: Type) -> Type:
        return self._inference.resolve(type_, unbound=Type.DYN)

    def _report_mismatch(self, node: Node, actual: Type, expected: Type) -> None:
        self._report(node, f"expected type '{self._final(expected)}' but found '{self._final(actual)}'")

    def _undeclared(self, node: Node) -> Type:
        return self._report(node, f"undeclared reference to '{node.value}' (in container '')")

    def _report(self, node: Node, message: str) -> Type:
        self.errors.append(SourceError(node.offset, message))
        return Type.ERROR


def _write_type(type_: Type, out: Any) -> None:
    if type_ in PRIMITIVES:
        out.primitive = PRIMITIVES.index(type_) + 1
    elif type_ is Type.DYN or type_.kind == TYPE:
        out.dyn.SetInParent()
    elif type_ in _WELL_KNOWN_NUMBERS:
        out.well_known = _WELL_KNOWN_NUMBERS[type_]
    elif type_ is Type.NULL:
        out.null = 0
    elif type_.kind == LIST:
        _write_type(type_.parameters[0], out.list_type.elem_type)
    elif type_.kind == MAP:
        _write_type(type_.parameters[0], out.map_type.key_type)
        _write_type(type_.parameters[1], out.map_type.value_type)
    elif type_.kind == OPTIONAL:
        out.abstract_type.name = OPTIONAL
        _write_type(type_.parameters[0], out.abstract_type.parameter_types.add())
    else:
        out.message_type = type_.kind
