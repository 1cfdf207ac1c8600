"""Compiles CEL variable lookups, field selections, indexing and the `has` macro to Python closures.

Each lookup, selection or index costs 1. A variable that is a branch of `?:` or the operand of `has` has no cost.
"""

from dataclasses import replace
from typing import Any

from kubus.cel.errors import EvaluationError, NoSuchKeyError
from kubus.cel.evaluation import operators
from kubus.cel.evaluation.frames import Attribute, Frame, Qualifier, Run, Step
from kubus.cel.values import MISSING, NONE, Domains, Lookup, Optional, Uint, type_of


class LazyValue:
    """The value of a `cel.bind`, computed when it is first read."""

    __slots__ = ("_made", "_run")

    def __init__(self, run: Run) -> None:
        self._run = run
        self._made: Any = MISSING

    def value(self, frame: Frame) -> Any:
        if self._made is MISSING:
            self._made = self._run(frame)
        return self._made


def compile_variable_lookup(name: str, is_plain: bool) -> Run:
    """Return a closure that reads a CEL variable. `is_plain` is false for accumulators and `cel.bind` variables."""
    if is_plain:
        return lambda frame: frame.variables[name]

    def read_variable(frame: Frame) -> Any:
        value = frame.variables[name]
        if value.__class__ is EvaluationError:  # an accumulator that holds an error
            raise value
        if value.__class__ is LazyValue:
            return value.value(frame)
        return value

    return read_variable


def add_qualifier(operand: Step, qualifier: Qualifier) -> Step:
    attribute = operand.attribute
    if attribute is None:
        attribute = Attribute(operand.run, "", False, False, ())
    return compile_attribute(replace(attribute, qualifiers=(*attribute.qualifiers, qualifier)))


def compile_attribute(attribute: Attribute) -> Step:
    own = 0 if attribute.is_choice else 1
    bare = _compile_qualifiers(attribute)
    if not attribute.is_choice and all(one.compute is None and not one.is_optional for one in attribute.qualifiers):
        return Step(_compile_constant_path(attribute, 1), bare, attribute=attribute)

    def read_attribute(frame: Frame) -> Any:
        frame.cost += own
        return bare(frame)

    return Step(read_attribute, bare, attribute=attribute)


def _compile_qualifiers(attribute: Attribute) -> Run:
    if all(one.compute is None and not one.is_optional for one in attribute.qualifiers):
        return _compile_constant_path(attribute, 0)
    root, qualifiers = attribute.root, attribute.qualifiers

    def apply_qualifiers(frame: Frame) -> Any:
        value = root(frame)
        for one in qualifiers:
            key = one.key if one.compute is None else one.compute(frame)
            if one.is_optional:
                value = _get_optional_member(value, key)
                frame.cost += value.value is not MISSING
            else:
                frame.cost += 1
                value = _get_member(value, key)
        return value

    return apply_qualifiers


def _compile_constant_path(attribute: Attribute, own: int) -> Run:
    """Return a closure that reads a path of constant keys from a CEL variable, such as `self.spec.replicas`."""
    root, keys = attribute.root, tuple(one.key for one in attribute.qualifiers)
    cost = own + len(keys)
    if not keys:
        if not own:
            return root

        name = attribute.name
        if attribute.is_plain:

            def read_plain_variable(frame: Frame) -> Any:
                frame.cost += 1
                return frame.variables[name]

            return read_plain_variable

        def read_variable(frame: Frame) -> Any:
            frame.cost += 1
            return root(frame)

        return read_variable

    def read_path(frame: Frame) -> Any:
        frame.cost += cost
        value = root(frame)
        for key in keys:
            if value.__class__ is dict and key.__class__ is str:
                try:
                    value = value[key]
                except KeyError:
                    raise NoSuchKeyError(f"no such key: {key}") from None
            else:
                value = _get_member(value, key)
        return value

    return read_path


def _get_member(value: Any, key: Any) -> Any:
    """Return a value's field or element for `key`. Raises EvaluationError if there is none."""
    if type(value) is Optional:
        return NONE if value.value is MISSING else _get_optional_member(value.value, key)
    found = _find_member(value, key)
    if found is not MISSING:
        return found
    if isinstance(value, list):
        raise EvaluationError(f"index out of bounds: {key}")
    raise NoSuchKeyError(f"no such key: {key}")


def _get_optional_member(value: Any, key: Any) -> Optional:
    if type(value) is Optional:
        if value.value is MISSING:
            return NONE
        value = value.value
    found = _find_member(value, key)
    return NONE if found is MISSING else Optional(found)


def _find_member(value: Any, key: Any) -> Any:
    if type(value) is dict:
        return value.get(key, MISSING) if operators.in_(key, value) else MISSING
    if isinstance(value, list):
        if type(key) is float and key.is_integer():
            key = int(key)
        if type(key) is float:
            raise EvaluationError(f"unsupported index value {key} in list")
        if type(key) not in (int, Uint):
            raise EvaluationError(f"unsupported index type '{type_of(key).name}' in list")
        return value[key] if 0 <= key < len(value) else MISSING
    if type(value) is Domains:
        return value[key] if type(key) is str else MISSING
    return value.member(key) if isinstance(value, Lookup) and type(key) is str else MISSING


def compile_has_macro(operand: Step, name: str) -> Step:
    """Compile the CEL macro `has(operand.name)`, which tests whether a field is present."""
    subject = operand.bare or operand.run

    def has_field(frame: Frame) -> bool:
        frame.cost += 1
        value = subject(frame)
        if value.__class__ is dict or value.__class__ is Domains:
            return name in value
        if type(value) is Optional:
            return value.value is not MISSING and _find_member(value.value, name) is not MISSING
        return isinstance(value, Lookup) and value.has(name)  # scalars have no fields

    return Step(has_field)
