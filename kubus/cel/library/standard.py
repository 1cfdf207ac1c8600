"""The signatures of CEL's operators, standard functions and extensions.

`evaluation.functions` finds their implementations, which check the types of their arguments themselves. The cost
estimator refers to some overloads by ID.

The first overload that matches decides the type of an argument that has none yet, such as an element of `[]`. The
order of the overloads is therefore chosen to infer the same types as cel-go.
"""

from collections.abc import Iterator
from itertools import product

from kubus.cel.compiler.static_types import TYPE, VARIABLE, Type
from kubus.cel.library.declarations import (
    BOOL,
    BYTES,
    CIDR,
    DOUBLE,
    DURATION,
    DYN,
    INT,
    IP,
    STRING,
    TIMESTAMP,
    UINT,
    Declaration,
    Implementation,
    declare,
)
from kubus.cel.library.times import DURATION_ACCESSOR_UNITS, GETTERS

_K, _V = Type(VARIABLE), Type(VARIABLE)
_LIST, _MAP, _OPTIONAL = Type.List(_V), Type.Map(_K, _V), Type.Optional(_V)
_NUMBERS = (INT, UINT, DOUBLE)
_ORDERED = (BOOL, *_NUMBERS, STRING, BYTES, TIMESTAMP, DURATION)
_COMPARISONS = {"_<_": "less", "_<=_": "less_equals", "_>_": "greater", "_>=_": "greater_equals"}
_CONVERSION_SOURCES = {
    BOOL: (BOOL, STRING),
    INT: (*_NUMBERS, STRING, TIMESTAMP, DURATION),
    UINT: (UINT, INT, DOUBLE, STRING),
    DOUBLE: (DOUBLE, INT, UINT, STRING),
    STRING: (STRING, BOOL, *_NUMBERS, BYTES, TIMESTAMP, DURATION, IP, CIDR),
    BYTES: (BYTES, STRING),
    TIMESTAMP: (TIMESTAMP, INT, STRING),
    DURATION: (DURATION, INT, STRING),
}

_Signature = tuple[str, Implementation]


def functions() -> list[Declaration]:
    overloads: dict[str, list[Implementation]] = {}
    for name, overload in (*_operators(), *_standard_functions(), *_optionals(), *_collections(), *_math()):
        overloads.setdefault(name, []).append(overload)
    return [declare(name, *signatures) for name, signatures in overloads.items()]


def _function(name: str, parameters: list[Type], result: Type, overload: str = "") -> _Signature:
    return name, Implementation(overload or name, result, parameters, None)


def _method(name: str, parameters: list[Type], result: Type, overload: str = "") -> _Signature:
    return name, Implementation(overload or name, result, parameters, None, is_member=True)


def _operators() -> Iterator[_Signature]:
    """Yield the operators except `&&`, `||` and `.?`, which have their own rules in the type checker."""
    yield _function("_?_:_", [BOOL, _V, _V], _V)
    yield _function("!_", [BOOL], BOOL)
    yield _function("@not_strictly_false", [BOOL], BOOL)
    yield _function("_==_", [_V, _V], BOOL)
    yield _function("_!=_", [_V, _V], BOOL, "not_equals")
    for (name, overload), left in product(_COMPARISONS.items(), _ORDERED):
        for right in dict.fromkeys((left, *_NUMBERS)) if left in _NUMBERS else (left,):
            yield _function(name, [left, right], BOOL, f"{overload}_{left}")
    for operand in (BYTES, DOUBLE, DURATION, INT, _LIST, STRING, UINT):
        yield _function("_+_", [operand, operand], operand, f"add_{operand.kind}")
    arithmetic = product(("_-_", "_*_", "_/_"), (DOUBLE, INT, UINT))
    for name, operand in (*arithmetic, ("_-_", DURATION), ("_%_", INT), ("_%_", UINT)):
        yield _function(name, [operand, operand], operand)
    yield _function("_+_", [TIMESTAMP, DURATION], TIMESTAMP)
    yield _function("_+_", [DURATION, TIMESTAMP], TIMESTAMP)
    yield _function("_-_", [TIMESTAMP, DURATION], TIMESTAMP)
    yield _function("_-_", [TIMESTAMP, TIMESTAMP], DURATION)
    yield _function("-_", [DOUBLE], DOUBLE)
    yield _function("-_", [INT], INT)
    yield _function("_[_]", [_LIST, INT], _V)
    yield _function("_[_]", [_MAP, _K], _V)
    yield _function("@in", [_V, _LIST], BOOL, "in_list")
    yield _function("@in", [_K, _MAP], BOOL, "in_map")


def _standard_functions() -> Iterator[_Signature]:
    for target, sources in _CONVERSION_SOURCES.items():
        for source in sources:
            yield _function(target.kind, [source], target, f"{source}_to_{target}")
    yield _function("dyn", [_V], DYN)
    yield _function("type", [_V], Type(TYPE, _V))
    for operand in (BYTES, _LIST, _MAP, STRING):
        yield _function("size", [operand], INT)
        yield _method("size", [operand], INT)
    yield _function("matches", [STRING, STRING], BOOL)
    yield _method("matches", [STRING, STRING], BOOL, "matches_string")
    yield _method("contains", [STRING, STRING], BOOL, "contains_string")
    yield _method("startsWith", [STRING, STRING], BOOL, "starts_with_string")
    yield _method("endsWith", [STRING, STRING], BOOL, "ends_with_string")
    for name in GETTERS:
        yield _method(name, [TIMESTAMP], INT)
        yield _method(name, [TIMESTAMP, STRING], INT)
    for name in DURATION_ACCESSOR_UNITS:
        yield _method(name, [DURATION], INT)
    yield _function("base64.encode", [BYTES], STRING)
    yield _function("base64.decode", [STRING], BYTES)


def _optionals() -> Iterator[_Signature]:
    yield _function("optional.of", [_V], _OPTIONAL)
    yield _function("optional.ofNonZeroValue", [_V], _OPTIONAL)
    yield _function("optional.none", [], _OPTIONAL)
    yield _function("optional.unwrap", [Type.List(_OPTIONAL)], _LIST)
    yield _method("unwrapOpt", [Type.List(_OPTIONAL)], _LIST)
    yield _method("value", [_OPTIONAL], _V)
    yield _method("hasValue", [_OPTIONAL], BOOL)
    yield _method("or", [_OPTIONAL, _OPTIONAL], _OPTIONAL)
    yield _method("orValue", [_OPTIONAL, _V], _V)
    yield _method("first", [_LIST], _OPTIONAL)
    yield _method("last", [_LIST], _OPTIONAL)
    for container, key in ((_LIST, INT), (_MAP, _K)):
        yield _function("_[?_]", [container, key], _OPTIONAL)
        yield _function("_[?_]", [Type.Optional(container), key], _OPTIONAL)
        yield _function("_[_]", [Type.Optional(container), key], _OPTIONAL)


def _collections() -> Iterator[_Signature]:
    yield _function("lists.range", [INT], Type.List(INT))
    yield _method("slice", [_LIST, INT, INT], _LIST)
    yield _method("flatten", [Type.List(DYN)], Type.List(DYN))
    yield _method("flatten", [Type.List(DYN), INT], Type.List(DYN))
    yield _method("distinct", [_LIST], _LIST)
    yield _method("reverse", [_LIST], _LIST)
    for sortable in map(Type.List, (*_NUMBERS, BOOL, DURATION, TIMESTAMP, STRING, BYTES)):
        yield _method("sort", [sortable], sortable)
        yield _method("@sortByAssociatedKeys", [_LIST, sortable], _LIST)
    for name in ("contains", "equivalent", "intersects"):
        yield _function(f"sets.{name}", [_LIST, _LIST], BOOL)
    yield _function("cel.@mapInsert", [_MAP, _K, _V], _MAP)
    yield _function("cel.@mapInsert", [_MAP, _MAP], _MAP)


def _math() -> Iterator[_Signature]:
    for name, number in product(("math.@min", "math.@max"), _NUMBERS):
        yield _function(name, [number], number)
        yield _function(name, [Type.List(number)], number)
        for other in _NUMBERS:
            yield _function(name, [number, other], number if number is other else DYN)
    for name in ("ceil", "floor", "round", "trunc"):
        yield _function(f"math.{name}", [DOUBLE], DOUBLE)
    for name in ("isNaN", "isInf", "isFinite"):
        yield _function(f"math.{name}", [DOUBLE], BOOL)
    for number in _NUMBERS:
        yield _function("math.abs", [number], number)
        yield _function("math.sign", [number], number)
        yield _function("math.sqrt", [number], DOUBLE)
    for integer in (INT, UINT):
        yield _function("math.bitNot", [integer], integer)
        for name in ("bitAnd", "bitOr", "bitXor"):
            yield _function(f"math.{name}", [integer, integer], integer)
        for name in ("bitShiftLeft", "bitShiftRight"):
            yield _function(f"math.{name}", [integer, INT], integer)
