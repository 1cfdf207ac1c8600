"""Decode the checked AST (cel.expr.CheckedExpr) that the compiler serializes.

The Protobuf messages are defined at run time with the upstream field numbers. Unused fields are omitted.
"""

from collections.abc import Iterator
from functools import lru_cache
from typing import Any

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

_Field = descriptor_pb2.FieldDescriptorProto
_PACKAGE = "kubus.cel.tree"
_SCALAR_FIELD_TYPES = {
    "string": _Field.TYPE_STRING,
    "int64": _Field.TYPE_INT64,
    "int32": _Field.TYPE_INT32,
    "uint64": _Field.TYPE_UINT64,
    "double": _Field.TYPE_DOUBLE,
    "bytes": _Field.TYPE_BYTES,
    "bool": _Field.TYPE_BOOL,
}
_MESSAGE_FIELDS: dict[str, tuple[tuple[str, int, str], ...]] = {  # (field, number, type); a type with * is repeated
    "Checked": (
        ("references", 2, "ReferenceEntry*"), ("types", 3, "TypeEntry*"), ("expr", 4, "Expr"),
        ("source_info", 5, "SourceInfo"),
    ),
    "SourceInfo": (("positions", 4, "PositionEntry*"),),
    "PositionEntry": (("key", 1, "int64"), ("value", 2, "int32")),
    "ReferenceEntry": (("key", 1, "int64"), ("value", 2, "Reference")),
    "Reference": (("name", 1, "string"), ("overload_id", 3, "string*")),
    "TypeEntry": (("key", 1, "int64"), ("value", 2, "Type")),
    "Type": (
        ("dyn", 1, "Empty"), ("null", 2, "int32"), ("primitive", 3, "int32"), ("wrapper", 4, "int32"),
        ("well_known", 5, "int32"), ("list_type", 6, "ListType"), ("map_type", 7, "MapType"),
        ("message_type", 9, "string"), ("abstract_type", 14, "AbstractType"),
    ),
    "Empty": (),
    "ListType": (("elem_type", 1, "Type"),),
    "MapType": (("key_type", 1, "Type"), ("value_type", 2, "Type")),
    "AbstractType": (("name", 1, "string"), ("parameter_types", 2, "Type*")),
    "Expr": (
        ("id", 2, "int64"), ("const_expr", 3, "Constant"), ("ident_expr", 4, "Ident"), ("select_expr", 5, "Select"),
        ("call_expr", 6, "Call"), ("list_expr", 7, "List"), ("struct_expr", 8, "Struct"),
        ("comprehension_expr", 9, "Comprehension"),
    ),
    "Constant": (
        ("null_value", 1, "int32"), ("bool_value", 2, "bool"), ("int64_value", 3, "int64"),
        ("uint64_value", 4, "uint64"), ("double_value", 5, "double"), ("string_value", 6, "string"),
        ("bytes_value", 7, "bytes"),
    ),
    "Ident": (("name", 1, "string"),),
    "Select": (("operand", 1, "Expr"), ("field", 2, "string"), ("test_only", 3, "bool")),
    "Call": (("target", 1, "Expr"), ("function", 2, "string"), ("args", 3, "Expr*")),
    "List": (("elements", 1, "Expr*"), ("optional_indices", 2, "int32*")),
    "Entry": (("map_key", 3, "Expr"), ("value", 4, "Expr"), ("optional_entry", 5, "bool")),
    "Struct": (("message_name", 1, "string"), ("entries", 2, "Entry*")),
    "Comprehension": (
        ("iter_var", 1, "string"), ("iter_range", 2, "Expr"), ("accu_var", 3, "string"), ("accu_init", 4, "Expr"),
        ("loop_condition", 5, "Expr"), ("loop_step", 6, "Expr"), ("result", 7, "Expr"), ("iter_var2", 8, "string"),
    ),
}  # fmt: skip
_ONEOF_FIELDS = frozenset({"Constant", "Expr"})  # messages whose fields, except for the ID, form a oneof


def _build_checked_expr_class() -> Any:
    file = descriptor_pb2.FileDescriptorProto(name="kubus/cel/tree.proto", package=_PACKAGE, syntax="proto3")
    for name, fields in _MESSAGE_FIELDS.items():
        message = file.message_type.add(name=name)
        if name in _ONEOF_FIELDS:
            message.oneof_decl.add(name="kind")
        for field, number, kind in fields:
            label = _Field.LABEL_REPEATED if kind.endswith("*") else _Field.LABEL_OPTIONAL
            made = message.field.add(name=field, number=number, label=label)
            if name in _ONEOF_FIELDS and field != "id":
                made.oneof_index = 0
            kind = kind.rstrip("*")
            if kind in _SCALAR_FIELD_TYPES:
                made.type = _SCALAR_FIELD_TYPES[kind]
            else:
                made.type, made.type_name = _Field.TYPE_MESSAGE, f".{_PACKAGE}.{kind}"
    pool = descriptor_pool.DescriptorPool()
    pool.AddSerializedFile(file.SerializeToString())
    return message_factory.GetMessageClass(pool.FindMessageTypeByName(f"{_PACKAGE}.Checked"))


CheckedExpr = _build_checked_expr_class()


class Tree:
    """A checked AST: its root, and the candidate overloads, type and source offset of each node, keyed by node ID."""

    __slots__ = ("offsets", "overloads", "root", "types")

    def __init__(self, serialized: bytes) -> None:
        checked = CheckedExpr.FromString(serialized)
        self.root = checked.expr
        self.overloads = {entry.key: tuple(entry.value.overload_id) for entry in checked.references}
        self.types = {entry.key: entry.value for entry in checked.types}
        self.offsets = {entry.key: entry.value for entry in checked.source_info.positions}


@lru_cache(maxsize=256)
def parse(serialized: bytes) -> Tree:
    """Decode a serialized checked expression."""
    return Tree(serialized)


def kind_of(node: Any) -> str:
    """Return the name of the field that determines a node's kind. An empty node counts as const_expr."""
    return node.WhichOneof("kind") or "const_expr"


def constant_kind(node: Any) -> str:
    """Return the name of the field that holds a constant's value, such as null_value or int64_value."""
    return node.const_expr.WhichOneof("kind") or "null_value"


def is_bind(loop: Any) -> bool:
    """Return whether a comprehension is the expansion of `cel.bind`, which binds a variable without looping."""
    return (
        loop.iter_range.HasField("list_expr")
        and not loop.iter_range.list_expr.elements
        and loop.loop_condition.HasField("const_expr")
        and not loop.loop_condition.const_expr.bool_value
    )


def subexpressions(root: Any) -> Iterator[tuple[str, Any]]:
    """Yield the kind and the node of an expression and of all its subexpressions, from right to left."""
    waiting = [root]
    while waiting:
        node = waiting.pop()
        kind = kind_of(node)
        yield kind, node
        if kind == "select_expr":
            waiting.append(node.select_expr.operand)
        elif kind == "call_expr":
            call = node.call_expr
            waiting += (call.target, *call.args) if call.HasField("target") else call.args
        elif kind == "list_expr":
            waiting += node.list_expr.elements
        elif kind == "struct_expr":
            waiting += [part for entry in node.struct_expr.entries for part in (entry.map_key, entry.value)]
        elif kind == "comprehension_expr":
            loop = node.comprehension_expr
            waiting += (loop.iter_range, loop.accu_init, loop.loop_condition, loop.loop_step, loop.result)


def identifiers(serialized: bytes, *, is_bound: bool = False) -> frozenset[str]:
    """Return the identifiers that an expression uses, including loop variables.

    If `is_bound` is set, the expression is wrapped in a `cel.bind`, and only the body is searched.
    """
    root = parse(serialized).root
    return frozenset(
        node.ident_expr.name
        for kind, node in subexpressions(root.comprehension_expr.result if is_bound else root)
        if kind == "ident_expr"
    )
