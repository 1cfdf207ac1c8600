"""The Python representation of CEL values, and their equality and size.

Values are JSON types, bytes, Protobuf Timestamp and Duration, opaque messages and the classes defined here. Numbers of
different types are equal if their values are equal, but `true` does not equal 1. Lists with the schema list type `set`
or `map` are compared regardless of order.
"""

from collections.abc import Callable
from datetime import UTC
from decimal import Decimal
from typing import Any

from google.protobuf.duration_pb2 import Duration
from google.protobuf.message import Message
from google.protobuf.timestamp_pb2 import Timestamp

from kubus.cel import opaque


class Uint(int):
    """A CEL unsigned integer, such as `1u` or `uint(1)`."""

    __slots__ = ()


class SetList(list):
    """A list with `x-kubernetes-list-type: set`. Equality ignores order, and `+` is the union."""

    __slots__ = ()


class MapList(list):
    """A list with `x-kubernetes-list-type: map`. Equality ignores order, and `+` replaces items with the same key."""

    __slots__ = ("key_of",)

    def __init__(self, items: list[Any], key_of: Callable[[Any], bytes]) -> None:
        super().__init__(items)
        self.key_of = key_of


class Domains(dict):
    """The attributes of a DRA device, grouped by domain. Looking up a missing domain returns an empty map."""

    __slots__ = ()

    def __missing__(self, key: Any) -> dict[str, Any]:
        return {}


class Optional:
    """A value of CEL's `optional` type, which either holds a value or is empty."""

    __slots__ = ("value",)

    def __init__(self, value: Any) -> None:
        self.value = value


MISSING: Any = object()
NONE = Optional(MISSING)


class TypeOf:
    """A CEL type used as a value, such as `int` or the result of `type(1)`."""

    __slots__ = ("name",)

    def __init__(self, name: str) -> None:
        self.name = name


class Lookup:
    """A value whose members are computed on access, such as the `variables` of an admission policy."""

    def member(self, name: str) -> Any:
        """Compute and return the member with this name, or MISSING if there is none. Raises CelError."""
        raise NotImplementedError

    def has(self, name: str) -> bool:
        raise NotImplementedError


_TYPE_NAMES: dict[type, str] = {
    bool: "bool", int: "int", Uint: "uint", float: "double", str: "string", bytes: "bytes", type(None): "null_type",
    list: "list", SetList: "list", MapList: "list", dict: "map", Domains: "map", Optional: "optional_type",
    TypeOf: "type",
}  # fmt: skip

_NUMERIC_TYPES = frozenset({int, float, Uint})


def type_of(value: Any) -> TypeOf:
    name = _TYPE_NAMES.get(type(value))
    if name is None:
        name = value.DESCRIPTOR.full_name if isinstance(value, Message) else type(value).__name__
    return TypeOf(name)


def are_equal(one: Any, other: Any) -> bool:
    """Return whether two values are equal under CEL's rules."""
    if one is other:
        return bool(one == other)  # NaN does not equal itself
    kind = type(one)
    if kind is str or kind is bytes or kind is bool:
        return kind is type(other) and one == other
    if kind is int or kind is float or kind is Uint:
        return type(other) in _NUMERIC_TYPES and (one == other or _equal_as_floats(one, other))
    if isinstance(one, list):
        return isinstance(other, list) and _are_lists_equal(one, other)
    if kind is dict:
        return (
            type(other) is dict
            and len(one) == len(other)
            and all(key in other and are_equal(part, other[key]) for key, part in one.items())
        )
    if kind is Optional:
        return type(other) is Optional and are_equal(one.value, other.value)
    if kind is TypeOf:
        return type(other) is TypeOf and one.name == other.name
    if kind is not type(other):
        return False
    if kind is Timestamp:  # the time zone offset does not count
        return (one.seconds, one.nanos) == (other.seconds, other.nanos)
    if kind.__name__ == "Quantity":
        return Decimal(opaque.text_of(one)) == Decimal(opaque.text_of(other))
    return one == other


def _equal_as_floats(one: Any, other: Any) -> bool:
    """Return whether an integer equals a float after conversion to float, which loses precision as in cel-go."""
    return type(one) is not type(other) and float in (type(one), type(other)) and float(one) == float(other)


def _are_lists_equal(one: list[Any], other: list[Any]) -> bool:
    if len(one) != len(other):
        return False
    if type(one) is list:
        one, other = other, one  # a plain list can have duplicates, so the items of a set or map list are looked up
    if isinstance(one, MapList):
        others = {one.key_of(item): item for item in other}
        return all((key := one.key_of(item)) in others and are_equal(item, others[key]) for item in one)
    if isinstance(one, SetList):
        return all(contains(other, item) for item in one)
    return all(are_equal(a, b) for a, b in zip(one, other, strict=True))


def contains(items: list[Any], wanted: Any) -> bool:
    if type(wanted) is str:
        return wanted in items
    return any(are_equal(item, wanted) for item in items)


def concatenate_lists(one: list[Any], other: list[Any]) -> list[Any]:
    """Concatenate two lists, merging them if the first is a set or map list."""
    if isinstance(one, MapList):
        merged, positions = MapList(one, one.key_of), {one.key_of(item): i for i, item in enumerate(one)}
        for item in other:  # as in Kubernetes, items that share a new key are all appended
            if (position := positions.get(one.key_of(item))) is None:
                merged.append(item)
            else:
                merged[position] = item
        return merged
    if isinstance(one, SetList):
        union = SetList(one)
        for item in other:
            if not contains(union, item):
                union.append(item)
        return union
    return [*one, *other]


def size_of(value: Any) -> int:
    """Return the length of a string, bytes, list or map, and 1 for any other value."""
    if isinstance(value, str | bytes | list | dict):
        return len(value)
    return 1


def to_python(value: Any) -> Any:
    """Convert a CEL value to plain Python: times become datetime or timedelta, and optionals are unwrapped."""
    if isinstance(value, list):
        return [to_python(item) for item in value]
    if type(value) is dict:
        return {key: to_python(part) for key, part in value.items()}
    if type(value) is Optional:
        return None if value.value is MISSING else to_python(value.value)
    if isinstance(value, Timestamp):
        return value.ToDatetime(tzinfo=UTC)
    if isinstance(value, Duration):
        return value.ToTimedelta()
    return value
