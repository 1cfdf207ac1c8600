"""Recognizes which CEL macro a comprehension in the AST was expanded from, so that a faster loop can evaluate it.

This covers `all`, `exists`, `exists_one`, `map`, `filter`, `transformList`, `transformMap` and `transformMapEntry`.
"""

from typing import Any


def match_quantifier(loop: Any) -> tuple[Any, bool] | None:
    """If a comprehension is CEL's `all` or `exists`, return its predicate and short-circuit value, or else None."""
    if not loop.accu_init.HasField("const_expr") or loop.accu_init.const_expr.WhichOneof("kind") != "bool_value":
        return None
    decider = not loop.accu_init.const_expr.bool_value
    checked = _single_argument_of_call(loop.loop_condition, "@not_strictly_false")
    if decider and checked is not None:
        checked = _single_argument_of_call(checked, "!_")
    step = loop.loop_step.call_expr
    if checked is None or step.function != ("_||_" if decider else "_&&_") or len(step.args) != 2:
        return None
    if not all(_is_accumulator(one, loop) for one in (checked, step.args[0], loop.result)):
        return None
    return step.args[1], decider


def match_exists_one(loop: Any) -> Any | None:
    """If a comprehension was expanded from the CEL macro `exists_one`, return its predicate, or else None."""
    step, result = loop.loop_step.call_expr, loop.result.call_expr
    has_no_condition = loop.loop_condition.HasField("const_expr") and loop.loop_condition.const_expr.bool_value
    if (
        not has_no_condition
        or not _is_integer_literal(loop.accu_init, 0)
        or step.function != "_?_:_"
        or result.function != "_==_"
    ):
        return None
    more = step.args[1].call_expr
    counts = more.function == "_+_" and _is_accumulator(more.args[0], loop) and _is_integer_literal(more.args[1], 1)
    if not counts or not all(_is_accumulator(one, loop) for one in (step.args[2], result.args[0])):
        return None
    return step.args[0] if _is_integer_literal(result.args[1], 1) else None


def match_list_comprehension(loop: Any) -> tuple[Any | None, Any] | None:
    """If a CEL comprehension builds a list, return its filter (or None) and element expression, or else None."""
    starts_empty = loop.accu_init.HasField("list_expr") and not loop.accu_init.list_expr.elements
    has_no_condition = loop.loop_condition.HasField("const_expr") and loop.loop_condition.const_expr.bool_value
    if not starts_empty or not has_no_condition or not _is_accumulator(loop.result, loop):
        return None
    step = loop.loop_step.call_expr
    if step.function == "_?_:_" and _is_accumulator(step.args[2], loop):
        element = _appended_element(step.args[1], loop)
        return None if element is None else (step.args[0], element)
    element = _appended_element(loop.loop_step, loop)
    return None if element is None else (None, element)


def match_map_comprehension(loop: Any) -> tuple[Any | None, list[Any]] | None:
    """If a CEL comprehension builds a map, return its filter (or None) and the inserted values, or else None.

    The inserted values are either a key and a value, or a map of entries.
    """
    if (
        not loop.accu_init.HasField("struct_expr")
        or loop.accu_init.struct_expr.entries
        or not _is_accumulator(loop.result, loop)
    ):
        return None
    step, condition = loop.loop_step, None
    if step.call_expr.function == "_?_:_" and _is_accumulator(step.call_expr.args[2], loop):
        condition, step = step.call_expr.args[0], step.call_expr.args[1]
    call = step.call_expr
    if call.function != "cel.@mapInsert" or not _is_accumulator(call.args[0], loop):
        return None
    return condition, list(call.args[1:])


def _appended_element(node: Any, loop: Any) -> Any | None:
    """Return the element that a loop step appends to the accumulator, or None if the step does something else."""
    call = node.call_expr
    if call.function != "_+_" or len(call.args) != 2 or not _is_accumulator(call.args[0], loop):
        return None
    listed = call.args[1].list_expr
    if not call.args[1].HasField("list_expr") or len(listed.elements) != 1 or listed.optional_indices:
        return None
    return listed.elements[0]


def _is_integer_literal(node: Any, value: int) -> bool:
    constant = node.const_expr
    return (
        node.HasField("const_expr") and constant.WhichOneof("kind") == "int64_value" and constant.int64_value == value
    )


def _single_argument_of_call(node: Any, function: str) -> Any | None:
    call = node.call_expr
    return call.args[0] if call.function == function and len(call.args) == 1 else None


def _is_accumulator(node: Any, loop: Any) -> bool:
    return node.HasField("ident_expr") and node.ident_expr.name == loop.accu_var
