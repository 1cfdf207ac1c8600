"""The types of the CEL type checker."""

from typing import ClassVar

from kubus.cel import declared
from kubus.cel.declared import Declared
from kubus.cel.errors import CompileError

MAX_TYPE_DEPTH = 48  # each level takes two of the 100 levels that Protobuf decodes
MAX_TYPE_SIZE = 128  # each `.map(x, {x: x})` doubles the size of a type
MAX_DECLARED_DEPTH = 16  # directly nested lists and maps of a schema; deeper values are dynamically typed

LIST, MAP, OPTIONAL, TYPE, OBJECT, VARIABLE = "list", "map", "optional_type", "type", "object", "variable"


class Type:
    """A static type, such as `map(string, int)`. Raises CompileError if it exceeds the size limits.

    An object type is identified by its `schema`. Each instance of the kind VARIABLE is a distinct type variable.
    """

    __slots__ = ("depth", "has_variables", "kind", "parameters", "schema", "size")

    BOOL: ClassVar[Type]
    INT: ClassVar[Type]
    UINT: ClassVar[Type]
    DOUBLE: ClassVar[Type]
    STRING: ClassVar[Type]
    BYTES: ClassVar[Type]
    TIMESTAMP: ClassVar[Type]
    DURATION: ClassVar[Type]
    NULL: ClassVar[Type]
    DYN: ClassVar[Type]
    ERROR: ClassVar[Type]  # of an invalid subexpression; matches every type, so that it causes no further errors

    def __init__(self, kind: str = "dyn", *parameters: Type, schema: Declared | None = None) -> None:
        self.kind, self.parameters, self.schema = kind, parameters, schema
        self.has_variables: bool = kind == VARIABLE
        self.size: int = 1
        self.depth: int = 1
        for parameter in parameters:
            self.has_variables |= parameter.has_variables
            self.size += parameter.size
            self.depth = max(self.depth, parameter.depth + 1)
        if self.size > MAX_TYPE_SIZE or self.depth > MAX_TYPE_DEPTH:
            raise CompileError("expression has a type with too many nested lists, maps or optionals")

    @staticmethod
    def List(element: Type) -> Type:
        return Type(LIST, element)

    @staticmethod
    def Map(key: Type, value: Type) -> Type:
        return Type(MAP, key, value)

    @staticmethod
    def Optional(value: Type) -> Type:
        return Type(OPTIONAL, value)

    def name(self) -> str:
        """Return the name that `Program.result_type` reports, such as BOOL or LIST<INT>."""
        name = self.kind if "." in self.kind or self.kind == OPTIONAL else self.kind.upper()
        return f"{name}<{', '.join(map(Type.name, self.parameters))}>" if self.parameters else name

    def __str__(self) -> str:
        return f"{self.kind}({', '.join(map(str, self.parameters))})" if self.parameters else self.kind


Type.BOOL, Type.INT, Type.UINT, Type.DOUBLE = map(Type, ("bool", "int", "uint", "double"))
Type.STRING, Type.BYTES, Type.TIMESTAMP, Type.DURATION = map(Type, ("string", "bytes", "timestamp", "duration"))
Type.NULL, Type.DYN, Type.ERROR = map(Type, ("null", "dyn", "!error!"))

PRIMITIVES = (Type.BOOL, Type.INT, Type.UINT, Type.DOUBLE, Type.STRING, Type.BYTES)  # in the order of cel.expr.Type
_SCALARS = {scalar.kind: scalar for scalar in (*PRIMITIVES, Type.TIMESTAMP, Type.DURATION, Type.NULL)}


def from_declared(value: Declared, depth: int = 0) -> Type:
    """Return the type of a declared value. The fields of an object are converted when an expression selects them."""
    if value.kind == declared.OBJECT:
        return Type(OBJECT, schema=value)
    if value.kind == declared.OPAQUE:
        return Type(value.name)
    if value.element is None or depth >= MAX_DECLARED_DEPTH:
        return _SCALARS.get(value.kind, Type.DYN)
    element = from_declared(value.element, depth + 1)
    if value.kind == declared.MAP:
        return Type.Map(from_declared(value.key, depth + 1) if value.key else Type.STRING, element)
    return Type.List(element) if value.kind == declared.LIST else Type.Optional(element)


def to_declared(type_: Type) -> Declared:
    """Declare a policy variable with the type of its expression. Only scalars, lists and maps keep their types."""
    if type_.kind == LIST:
        return Declared(declared.LIST, element=to_declared(type_.parameters[0]))
    if type_.kind == MAP:
        return Declared(declared.MAP, key=to_declared(type_.parameters[0]), element=to_declared(type_.parameters[1]))
    return Declared(type_.kind) if type_.kind in _SCALARS else declared.ANYTHING
