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
from kubus.cel.errors import EvaluationError
from kubus.cel.evaluation import macros, operators
from kubus.cel.evaluation.calls import SPECIAL, caller, set_membership
from kubus.cel.evaluation.field_access import of_attribute, presence, qualified, reader
from kubus.cel.evaluation.frames import Attribute, Frame, Qualifier, Run, Step, constant
from kubus.cel.evaluation.functions import function_of
from kubus.cel.evaluation.loops import Loop, Turns, binding, listing, mapping, quantifier, single
from kubus.cel.values import MISSING, Optional, TypeOf, Uint

_CONVERSIONS = frozenset({"bool", "bytes", "double", "duration", "dyn", "int", "string", "timestamp", "type", "uint"})


class Interpreter:
    """A compiler from checked ASTs to closures. `names` are the variables; any other identifier is a type name."""

    def __init__(self, names: frozenset[str], is_typed: bool) -> None:
        self._names = names
        self._is_typed = is_typed

    def compile(self, serialized: bytes) -> Run:
        """Return a closure that evaluates a serialized AST."""
        parsed = tree.parse(serialized)
        return _Compilation(self._names, self._is_typed, parsed.overloads).step(parsed.root).run


class _Compilation:
    def __init__(self, names: frozenset[str], is_typed: bool, overloads: Mapping[int, tuple[str, ...]]) -> None:
        self._names = names
        self._is_typed = is_typed
        self._overloads = overloads
        self._local: dict[str, int] = {}  # variables of the enclosing loops, with their nesting counts
        self._late: set[str] = set()  # names of accumulators and `cel.bind` variables

    def step(self, node: Any) -> Step:
        made = getattr(self, "_" + tree.kind_of(node).removesuffix("_expr"))(node)
        assert isinstance(made, Step)
        return made

    def _const(self, node: Any) -> Step:
        kind = tree.constant_kind(node)
        value = getattr(node.const_expr, kind)
        return constant(
            {"null_value": None, "uint64_value": Uint(value)}.get(kind, value) if kind in _SPECIAL else value
        )

    def _ident(self, node: Any) -> Step:
        name = node.ident_expr.name.removeprefix(".")
        if name not in self._local and name not in self._names:
            return constant(TypeOf(name))
        is_plain = name not in self._late
        return of_attribute(Attribute(reader(name, is_plain), name, is_plain, False, ()))

    def _select(self, node: Any) -> Step:
        select = node.select_expr
        operand = self.step(select.operand)
        if select.test_only:
            return presence(operand, select.field)
        return qualified(operand, Qualifier(select.field, None, False))

    def _list(self, node: Any) -> Step:
        listed = node.list_expr
        steps = [self.step(one) for one in listed.elements]
        optional = frozenset(listed.optional_indices)
        if not optional and all(one.constant is not MISSING for one in steps):
            return constant([one.constant for one in steps])
        return Step(_list_maker([one.run for one in steps], optional))

    def _struct(self, node: Any) -> Step:
        entries = [
            (self.step(one.map_key), self.step(one.value), one.optional_entry) for one in node.struct_expr.entries
        ]
        if all(
            not option and type(key.constant) in _KEYS and value.constant is not MISSING
            for key, value, option in entries
        ):
            made = {key.constant: value.constant for key, value, _ in entries}
            if len(made) == len(entries):  # a duplicate key must fail at evaluation time
                return constant(made)
        return Step(_map_maker([(key.run, value.run, option) for key, value, option in entries]))

    def _comprehension(self, node: Any) -> Step:
        loop = node.comprehension_expr
        self._late.add(loop.accu_var)
        if tree.is_bind(loop):
            start = self.step(loop.accu_init)
            with_name = self._step_in_scope((loop.accu_var,), loop.result)
            return Step(binding(loop.accu_var, start.run, with_name.run))
        names = (loop.accu_var, loop.iter_var, *([loop.iter_var2] if loop.iter_var2 else []))
        ranged = self.step(loop.iter_range)
        turns = Turns(ranged.run, loop.iter_var, loop.iter_var2)
        if (found := macros.quantifier(loop)) is not None:
            predicate, decider = found
            return Step(quantifier(turns, self._step_in_scope(names[1:], predicate).run, decider))
        if (only := macros.single(loop)) is not None:
            return Step(single(turns, self._step_in_scope(names[1:], only).run))
        if (listed := macros.listing(loop)) is not None:
            condition, element = listed
            kept = None if condition is None else self._step_in_scope(names[1:], condition).run
            return Step(listing(turns, kept, self._step_in_scope(names[1:], element).run))
        if (mapped := macros.mapping(loop)) is not None:
            condition, parts = mapped
            kept = None if condition is None else self._step_in_scope(names[1:], condition).run
            return Step(mapping(turns, kept, [self._step_in_scope(names[1:], part).run for part in parts]))
        start = self.step(loop.accu_init)
        going_on = self._step_in_scope(names, loop.loop_condition)
        step = self._step_in_scope(names, loop.loop_step)
        result = self._step_in_scope((loop.accu_var,), loop.result)
        return Step(Loop(turns, loop.accu_var, start.run, going_on, step.run, result.run).run)

    def _step_in_scope(self, names: tuple[str, ...], node: Any) -> Step:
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
        if name in SPECIAL:
            return SPECIAL[name](steps)
        overloads = self._overloads.get(node.id, ())
        if name == "@in" and (member := set_membership(steps, overloads)) is not None:
            return member
        charge = charges.charge_of(name, overloads, self._is_typed)
        made = Step(caller(function_of(name, len(steps)), steps, charge))
        if name in _CONVERSIONS and len(steps) == 1 and steps[0].constant is not MISSING:
            return _folded(made)
        return made


_SPECIAL = frozenset({"null_value", "uint64_value"})
_KEYS = (str, int, bool, Uint)  # valid map key types


def _folded(step: Step) -> Step:
    """Fold a conversion of a constant. If the conversion fails, defer the error to evaluation time."""
    try:
        return constant(step.run(Frame({}, Budget())))
    except EvaluationError:
        return step


# --- lists and maps


def _list_maker(runs: list[Run], optional: frozenset[int]) -> Run:
    def run(frame: Frame) -> list[Any]:
        values = [one(frame) for one in runs]
        frame.cost += charges.LIST
        if not optional:
            return values
        return [
            _unwrap(one) if i in optional else one
            for i, one in enumerate(values)
            if i not in optional or _has_value(one)
        ]

    return run


def _map_maker(entries: list[tuple[Run, Run, bool]]) -> Run:
    def run(frame: Frame) -> dict[Any, Any]:
        made: dict[Any, Any] = {}
        for key_of, value_of, option in entries:
            key, value = key_of(frame), value_of(frame)
            if type(key) not in _KEYS:
                raise EvaluationError(f"unsupported key type: {type(key).__name__}")
            if operators.in_(key, made):
                raise EvaluationError(f"Failed with repeated key: {key}")
            if not option:
                made[key] = value
            elif _has_value(value):
                made[key] = _unwrap(value)
        frame.cost += charges.MAP
        return made

    return run


def _has_value(option: Any) -> bool:
    if type(option) is not Optional:
        raise EvaluationError("cannot initialize optional entry from non-optional value")
    return option.value is not MISSING


def _unwrap(option: Optional) -> Any:
    return option.value
