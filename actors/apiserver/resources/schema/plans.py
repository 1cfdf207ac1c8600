"""Plans: msgspec types that are generated from a schema, and show that a traversal in Python has nothing to do.

Most values need no normalization and have no errors. msgspec establishes that in C. A plan only ever answers "nothing
to do" or "unknown". In the second case the traversal runs, so it remains the only source of results and messages. A
plan may therefore be stricter than its traversal, but never more lenient.

Only Pod specs have plans. The other parts of built-in objects are small, or consist of timestamps and quantities, which
Python must check anyway.
"""

from collections.abc import Callable, Collection
from functools import cache, partial
from types import GenericAlias
from typing import Annotated, Any, NamedTuple

import msgspec
from msgspec import Meta

from kubus.actors.apiserver.resources.schema.leaves import INT32_RANGE, INT64_RANGE
from kubus.actors.apiserver.resources.schema.shapes import (
    CompiledSchema,
    ListSchema,
    MapSchema,
    ObjectSchema,
    ScalarSchema,
)

POD_SPEC_DEFINITION = "io.k8s.api.core.v1.PodSpec"
USES_BEFORE_COMPILING = 100  # these traversals cost about as much as the compilation, which small clusters never need

_NOT_EMPTY = Meta(min_length=1)
NON_EMPTY_STRING = Annotated[str, _NOT_EMPTY]
_INTEGER_RANGES = {"int32": INT32_RANGE, "int64": INT64_RANGE}

TypeOf = Callable[[CompiledSchema], Any]  # returns the msgspec type of an object, or of a list or map of objects


class StructPlan(NamedTuple):
    """The msgspec types of the fields of an object. With `is_open`, other fields may have any value."""

    types: dict[str, Any]
    required: Collection[str]
    is_open: bool = False


class Plan:
    """The plan of one traversal. `describe` translates one object schema, and the schemas must not be recursive."""

    def __init__(self, root: ObjectSchema, describe: Callable[[ObjectSchema, TypeOf], StructPlan]) -> None:
        self._root = root
        self._describe = describe
        self._uses = 0
        self._convert: Callable[[Any], object] | None = None

    def accepts(self, value: Any) -> bool:
        """Return True only if the traversal would neither change the value nor report anything."""
        if self._convert is None:
            self._uses += 1
            if self._uses <= USES_BEFORE_COMPILING:
                return False
            self._convert = partial(msgspec.convert, type=self._compile(), dec_hook=_run_predicate)
        try:
            self._convert(value)
        except msgspec.ValidationError, UnicodeError:
            return False
        return True

    def _compile(self) -> Any:
        def build_type(shape: CompiledSchema) -> Any:
            if isinstance(shape, ListSchema):
                return GenericAlias(list, type_of(shape.item))
            if isinstance(shape, MapSchema):
                return GenericAlias(dict, (str, type_of(shape.value)))
            assert isinstance(shape, ObjectSchema), "the plan of the enclosing object describes a scalar"
            types, required, is_open = self._describe(shape.resolve_fields(), type_of)
            fields: list[Any] = [field if field[0] in required else (*field, None) for field in types.items()]
            return msgspec.defstruct(shape.go_name, fields, kw_only=True, forbid_unknown_fields=not is_open, gc=False)

        type_of: Callable[..., Any] = cache(build_type)
        return type_of(self._root)


def satisfying(predicate: Callable[[Any], object]) -> type:
    """Return a type for which msgspec calls a predicate in Python. It does not include null."""
    return type("Checked", (), {"predicate": predicate, "__slots__": ()})


def _run_predicate(checked_type: Any, value: Any) -> object:
    if value is None or not checked_type.predicate(value):
        raise msgspec.ValidationError("the value needs the traversal")
    return checked_type()


class PodSpecSchema(ObjectSchema):
    """The compiled schema of a Pod spec, which asks its plans before it traverses a value."""

    __slots__ = ("_stored_form",)

    def __init__(self, name: str, compact: dict, resolve: Callable[[Any], CompiledSchema]) -> None:
        super().__init__(name, compact, resolve)
        self._stored_form = Plan(self, _describe_stored_form)

    def _compile_fits(self) -> Callable[[Any], bool]:
        plan, traverse = Plan(self, _describe_decoded_form), super()._compile_fits()
        return lambda value: plan.accepts(value) or traverse(value)

    def fill_zero_values(self, value: dict[str, Any], nulls: bool) -> None:
        # An empty spec is the placeholder of a write that keeps the stored spec.
        if not (value and self._stored_form.accepts(value)):
            super().fill_zero_values(value, nulls)


def _describe_decoded_form(struct: ObjectSchema, type_of: TypeOf) -> StructPlan:
    """Describe objects for which `fits` is true."""
    types = {name: _field_type(field.shape, type_of, name in struct.omitted) for name, field in struct.fields.items()}
    return StructPlan(types, struct.zeros)


def _describe_stored_form(struct: ObjectSchema, type_of: TypeOf) -> StructPlan:
    """Describe objects that `fill_zero_values` does not change."""
    return _describe_decoded_form(struct, type_of)._replace(required=struct.serialized)


def _field_type(shape: CompiledSchema, type_of: TypeOf, is_omitted_if_empty: bool) -> Any:
    """Return the type of the normalized values of a field."""
    if isinstance(shape, ScalarSchema):
        return _scalar_type(shape, is_omitted_if_empty)
    if isinstance(shape, ListSchema):
        collection = GenericAlias(list, _field_type(shape.item, type_of, False))
    elif isinstance(shape, MapSchema):
        collection = GenericAlias(dict, (str, _field_type(shape.value, type_of, False)))
    else:
        assert not is_omitted_if_empty, "Go does not omit an empty struct"
        return type_of(shape)
    return Annotated[collection, _NOT_EMPTY] if is_omitted_if_empty else collection


@cache
def _scalar_type(shape: ScalarSchema, is_omitted_if_empty: bool) -> Any:
    if shape.leaf.name == "string":
        return NON_EMPTY_STRING if is_omitted_if_empty else str
    if bounds := _INTEGER_RANGES.get(shape.leaf.name):
        return Annotated[int, Meta(ge=1 if is_omitted_if_empty else bounds[0], le=bounds[-1])]
    if is_omitted_if_empty:
        return satisfying(lambda value: value and shape.fits(value))
    return shape.leaf.exact or satisfying(shape.fits)
