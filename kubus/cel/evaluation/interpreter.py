"""Evaluate a checked CEL AST and track its runtime cost as Kubernetes does.

Each AST node is compiled to a closure that adds its cost to the frame and returns its value. Errors are exceptions,
which `&&`, `||` and the list macros may absorb.

The costs match cel-go as Kubernetes configures it. A variable lookup, field selection or index costs 1, and `charges`
defines the cost of calls. Constants (including constant lists and maps), `&&`, `||` and `?:` are free. So is a variable
that is a branch of `?:` or the operand of `has`. A failing step is still charged, as are the steps that its error
propagates through.
"""

from collections.abc import Mapping
from typing import Any

from kubus.cel import tree
from kubus.cel.cost import charges
from kubus.cel.cost.limits import Budget
from kubus.cel.errors import EvaluationError, no_such_overload
from kubus.cel.evaluation import macros
from kubus.cel.evaluation.calls import SPECIAL_FORMS, compile_call, set_membership
from kubus.cel.evaluation.field_access import (
    add_qualifier,
    compile_attribute,
    compile_has_macro,
    compile_variable_lookup,
)
from kubus.cel.evaluation.frames import Attribute, Frame, Qualifier, Run, Step, constant
from kubus.cel.evaluation.functions import resolve_function
from kubus.cel.evaluation.loops import (
    Loop,
    LoopRange,
    compile_bind,
    compile_exists_one,
    compile_list_comprehension,
    compile_map_comprehension,
    compile_quantifier,
)
from kubus.cel.values import MISSING, Optional, TypeOf, Uint

_CONVERSIONS = frozenset({"bool", "bytes", "double", "duration", "dyn", "int", "string", "timestamp", "type", "uint"})


class Interpreter:
    """A compiler from type-checked CEL ASTs to Python closures. Identifiers not in `names` are type names."""

    def __init__(self, names: frozenset[str], is_typed: bool) -> None:
        self._names = names
        self._is_typed = is_typed

    def compile(self, serialized: bytes) -> Run:
        """Return a closure that evaluates a serialized AST."""
        parsed = tree.parse(serialized)
        return _AstCompiler(self._names, self._is_typed, parsed.overloads).step(parsed.root).run


class _AstCompiler:
    def __init__(self, names: frozenset[str], is_typed: bool, overloads: Mapping[int, tuple[str, ...]]) -> None:
        self._names = names
        self._is_typed = is_typed
        self._overloads = overloads
        self._local: dict[str, int] = {}  # variables of the enclosing loops, with their nesting counts
        self._accumulators: set[str] = set()  # names of accumulators and `cel.bind` variables

    def step(self, node: Any) -> Step:
        made = getattr(self, "_" + tree.kind_of(node).removesuffix("_expr"))(node)
        assert isinstance(made, Step)
        return made

    def _const(self, node: Any) -> Step:
        kind = tree.constant_kind(node)
        value = getattr(node.const_expr, kind)
        return constant(None if kind == "null_value" else Uint(value) if kind == "uint64_value" else value)

    def _ident(self, node: Any) -> Step:
        name = node.ident_expr.name
        if name not in self._local and name not in self._names:
            return constant(TypeOf(name))
        is_plain = name not in self._accumulators
        return compile_attribute(Attribute(compile_variable_lookup(name, is_plain), name, is_plain, False, ()))

    def _select(self, node: Any) -> Step:
        select = node.select_expr
        operand = self.step(select.operand)
        if select.test_only:
            return compile_has_macro(operand, select.field)
        return add_qualifier(operand, Qualifier(select.field, None, False))

    def _list(self, node: Any) -> Step:
        listed = node.list_expr
        steps = [self.step(one) for one in listed.elements]
        optional = frozenset(listed.optional_indices)
        if not optional and all(one.constant is not MISSING for one in steps):
            return constant([one.constant for one in steps])
        return Step(_compile_list_literal([one.run for one in steps], optional))

    def _struct(self, node: Any) -> Step:
        if node.struct_expr.message_name:
            return Step(_reject_message_literal)
        entries = [
            (self.step(one.map_key), self.step(one.value), one.optional_entry) for one in node.struct_expr.entries
        ]
        if all(
            not option and type(key.constant) in _MAP_KEY_TYPES and value.constant is not MISSING
            for key, value, option in entries
        ):
            return constant({key.constant: value.constant for key, value, _ in entries})
        return Step(_compile_map_literal([(key.run, value.run, option) for key, value, option in entries]))

    def _comprehension(self, node: Any) -> Step:
        loop = node.comprehension_expr
        self._accumulators.add(loop.accu_var)
        if tree.is_bind(loop):
            start = self.step(loop.accu_init)
            with_name = self._compile_in_scope((loop.accu_var,), loop.result)
            return Step(compile_bind(loop.accu_var, start.run, with_name.run))
        names = (loop.accu_var, loop.iter_var, *([loop.iter_var2] if loop.iter_var2 else []))
        ranged = self.step(loop.iter_range)
        loop_range = LoopRange(ranged.run, loop.iter_var, loop.iter_var2)
        if (found := macros.match_quantifier(loop)) is not None:
            predicate, decider = found
            return Step(compile_quantifier(loop_range, self._compile_in_scope(names[1:], predicate).run, decider))
        if (only := macros.match_exists_one(loop)) is not None:
            return Step(compile_exists_one(loop_range, self._compile_in_scope(names[1:], only).run))
        if (listed := macros.match_list_comprehension(loop)) is not None:
            condition, element = listed
            kept = None if condition is None else self._compile_in_scope(names[1:], condition).run
            return Step(compile_list_comprehension(loop_range, kept, self._compile_in_scope(names[1:], element).run))
        if (mapped := macros.match_map_comprehension(loop)) is not None:
            condition, parts = mapped
            kept = None if condition is None else self._compile_in_scope(names[1:], condition).run
            return Step(
                compile_map_comprehension(
                    loop_range, kept, [self._compile_in_scope(names[1:], part).run for part in parts]
                )
            )
        start = self.step(loop.accu_init)
        loop_condition = self._compile_in_scope(names, loop.loop_condition)
        step = self._compile_in_scope(names, loop.loop_step)
        result = self._compile_in_scope((loop.accu_var,), loop.result)
        return Step(Loop(loop_range, loop.accu_var, start.run, loop_condition, step.run, result.run).run)

    def _compile_in_scope(self, names: tuple[str, ...], node: Any) -> Step:
        for name in names:
            self._local[name] = self._local.get(name, 0) + 1
        made = self.step(node)
        for name in names:
            self._local[name] -= 1
            if not self._local[name]:
                del self._local[name]
        return made

    def _call(self, node: Any) -> Step:
        call = node.call_expr
        name, is_member = call.function, call.HasField("target")
        steps = [self.step(one) for one in ([call.target] if is_member else []) + list(call.args)]
        if name == "_==_" and call.args[1].call_expr.function in _QUANTITY_ARITHMETIC:
            return Step(compile_call(_fail_to_compare, steps, None))
        if name in SPECIAL_FORMS:
            return SPECIAL_FORMS[name](steps)
        overloads = self._overloads.get(node.id, ())
        if name == "@in" and (member := set_membership(steps, overloads)) is not None:
            return member
        charge = charges.find_cost_function(name, overloads, self._is_typed)
        made = Step(compile_call(resolve_function(name, len(steps)), steps, charge))
        if name in _CONVERSIONS and len(steps) == 1 and steps[0].constant is not MISSING:
            return _fold_constant(made)
        return made


_QUANTITY_ARITHMETIC = ("add", "sub")
_MAP_KEY_TYPES = (str, int, bool, Uint, float)  # as in cel-go, where a repeated key also takes the last value


def _fail_to_compare(one: Any, other: Any) -> Any:
    """Kubernetes cannot compare with a computed quantity on the right of `==`. A rule must not pass only in Kubus."""
    raise no_such_overload("_==_", one, other)


def _fold_constant(step: Step) -> Step:
    """Evaluate a type conversion of a constant at compile time. If it fails, the error is raised at run time."""
    try:
        return constant(step.run(Frame({}, Budget())))
    except EvaluationError:
        return step


# --- lists and maps


def _compile_list_literal(runs: list[Run], optional: frozenset[int]) -> Run:
    def build_list(frame: Frame) -> list[Any]:
        values = [one(frame) for one in runs]
        frame.cost += charges.LIST
        if not optional:
            return values
        return [
            one.value if i in optional else one for i, one in enumerate(values) if i not in optional or _has_value(one)
        ]

    return build_list


def _compile_map_literal(entries: list[tuple[Run, Run, bool]]) -> Run:
    def build_map(frame: Frame) -> dict[Any, Any]:
        made: dict[Any, Any] = {}
        for key_of, value_of, option in entries:
            key, value = key_of(frame), value_of(frame)
            if type(key) not in _MAP_KEY_TYPES:
                raise EvaluationError(f"unsupported key type: {type(key).__name__}")
            if not option:
                made[key] = value
            elif _has_value(value):
                made[key] = value.value
        frame.cost += charges.MAP
        return made

    return build_map


def _reject_message_literal(frame: Frame) -> Any:
    raise EvaluationError("Protobuf message literals are not supported")


def _has_value(option: Any) -> bool:
    if type(option) is not Optional:
        raise EvaluationError("cannot initialize optional entry from non-optional value")
    return option.value is not MISSING
