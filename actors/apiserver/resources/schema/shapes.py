"""Compiled schemas (shapes), which are used to type-check and normalize objects and to apply strategic merge patches.

`fits(value)` is the fast path, which nearly all requests take. It returns True if the value has the right types and is
already in the form that Go would serialize, without nulls or unknown fields.

`check_and_normalize` is the slow path. It drops nulls and omitted empty values, adds zero values and normalizes
scalars. It drops and reports unknown fields, and raises `TypeMismatchError` for a wrong type. Its `path` includes
indexes and keys and is used for unknown fields. Its `field` is the form in Go's type errors, such as
`EnvVar.spec.containers.env.value`.

`fill_zero_values` gives a normalized value the empty fields that Go would serialize. Objects are stored with them.
Decoding leaves out those that are null, so that defaulting and validation never have to expect None.

Structs are compiled on first use.
"""

from collections.abc import Callable, Iterable, Mapping
from typing import Any, NoReturn, Protocol

from kubus.actors.apiserver.resources.schema.leaves import SCALAR_TYPES, ScalarType, ScalarTypeError, scalar_type_error

_NUMERIC_LEAF_NAMES = frozenset({"bool", "int32", "int64", "double"})
_ZERO_TIME = "0001-01-01T00:00:00"
_DEPRECATED_EVENT_TIMES = ("deprecatedFirstTimestamp", "deprecatedLastTimestamp")  # even a zero time counts as set
_MAX_FAST_PATH_DEPTH = 10  # each level may repeat a failed `fits`, so normalization stops trying it below this depth
_BULK_FIELDS = ("containers", "template")  # if their parent does not fit, these rarely do, and the attempt is slow

MAY_BE_EMPTY: Mapping[str, frozenset[str]] = {  # required strings that may be empty
    "io.k8s.api.core.v1.HTTPHeader": frozenset({"value"}),
    "io.k8s.api.core.v1.Sysctl": frozenset({"value"}),
    "io.k8s.api.storage.v1.TokenRequest": frozenset({"audience"}),
}
# Fields that get a default if they are absent, but not if they are empty.
_KEPT_IF_EMPTY = {
    "io.k8s.api.autoscaling.v2.HPAScalingRules": ("policies",),
    "io.k8s.api.core.v1.NodeStatus": ("allocatable",),
}

VALIDATED_CONSTANTS: dict[int, Any] = {}  # by id; holding the values keeps their ids unique


def register_known_valid_value(value: dict[str, Any]) -> dict[str, Any]:
    """Mark a constant value as valid, so that schema checks skip it in every object that contains it. Return it."""
    VALIDATED_CONSTANTS[id(value)] = value
    return value


class TypeMismatchError(ValueError):
    """A value in an object has the wrong type. The message matches Go's JSON decoder."""


class DecodeReport:
    """The paths of the unknown fields that were found while an object was decoded.

    If `keeps_empty` is set, as for server-side apply, decoding keeps empty values and nulls and adds no zero values.
    If `omits_map_keys` is set, as for a strategic merge patch, the paths lack the keys of maps.
    """

    __slots__ = ("keeps_empty", "omits_map_keys", "unknown")

    def __init__(self, *, keeps_empty: bool = False, omits_map_keys: bool = False) -> None:
        self.unknown: list[str] = []
        self.keeps_empty = keeps_empty
        self.omits_map_keys = omits_map_keys


class CompiledSchema(Protocol):
    """The interface of a compiled schema for a scalar, an object, a list or a map."""

    fits: Callable[[Any], bool]

    def check_and_normalize(self, value: Any, path: str, field: str, report: DecodeReport) -> Any: ...

    def value_for_null(self) -> Any: ...


class CustomKindSchema(Protocol):
    """The compiled schema of a custom resource. It supports decoding, but not strategic merge patch.

    `structural` is the openAPIV3Schema, and `digest` is a hash of that schema.
    """

    @property
    def structural(self) -> Mapping[str, Any]: ...

    @property
    def digest(self) -> str: ...

    @property
    def merge_type(self) -> Any: ...

    def null_errors(self, value: Any) -> list[Any]: ...

    def lists_with_keys(self, value: Any) -> Iterable[tuple[Mapping[str, Any], list[Any], str]]: ...

    @property
    def fields(self) -> Mapping[str, Any]: ...

    def fits(self, value: Any) -> bool: ...

    def check_and_normalize(self, value: Any, path: str, field: str, report: DecodeReport) -> dict: ...


class ScalarSchema:
    __slots__ = ("fits", "leaf")

    def __init__(self, leaf: ScalarType) -> None:
        self.leaf = leaf
        self.fits = leaf.fits

    def check_and_normalize(self, value: Any, path: str, field: str, report: DecodeReport) -> Any:
        try:
            return self.leaf.conform(value)
        except ScalarTypeError as error:
            raise TypeMismatchError(error.message_for_field(field)) from error

    def value_for_null(self) -> Any:
        return self.leaf.zero


class ObjectSchema:
    """The compiled schema of an object with declared fields. `name` is the definition name, which ends in the Go type
    name.

    `omitted` lists the fields that are dropped when empty. `serialized` holds the zero value of each field that Go
    always serializes. After `resolve_fields`, `zeros` holds those that decoding adds, because they are valid values.
    """

    __slots__ = (
        "_children", "_compact", "_optional_times", "_resolve", "fields", "fits", "go_name", "name", "omitted",
        "required", "serialized", "zeros",
    )  # fmt: skip

    fits: Callable[[Any], bool]

    def __init__(self, name: str, compact: dict, resolve: Callable[[Any], CompiledSchema]) -> None:
        self.name = name
        self.go_name = name.rpartition(".")[2]
        self.required: tuple[str, ...] = tuple(compact["required"])
        self.omitted: frozenset[str] = frozenset(compact["omitted"]).difference(_KEPT_IF_EMPTY.get(name, ()))
        self.fields: dict[str, Field] = {}
        self.serialized: dict[str, Any] = compact.get("zeros", {})
        self.zeros: dict[str, Any] = {}
        self._children: dict[str, Any] = {}
        self._optional_times: tuple[str, ...] = ()  # pointers, for which the zero time differs from an absent one
        self._compact: dict | None = compact
        self._resolve = resolve
        self.fits = self._compile_then_fits

    def resolve_fields(self) -> ObjectSchema:
        """Compile the schemas of this object's fields if needed, and return self. Nested objects compile later."""
        compact = self._compact
        if compact is not None:
            for field, kind in compact["fields"].items():
                self.fields[field] = Field(self._resolve(kind), kind if isinstance(kind, dict) else {})
            self._children = {
                name: field.shape
                for name, field in self.fields.items()
                if _contains_objects(field.shape) and name != "managedFields"
            }
            self._optional_times = tuple(
                name
                for name, kind in compact["fields"].items()
                if (kind in ("time", "microtime") and name not in self.serialized and name != "creationTimestamp")
                or name in _DEPRECATED_EVENT_TIMES
            )
            self.zeros = {name: zero for name, zero in self.serialized.items() if self._is_zero_value_valid(name)}
            self.fits = self._compile_fits()
            self._compact = None  # last, so that a concurrent thread either repeats the work or sees it complete
        return self

    def _compile_fits(self) -> Callable[[Any], bool]:
        return _compile_object_check(self.fields, self.omitted, tuple(self.zeros))

    def _is_zero_value_valid(self, name: str) -> bool:
        shape = self.fields[name].shape
        if not isinstance(shape, ScalarSchema) or self.serialized[name] is None:
            return False
        return shape.leaf.name in _NUMERIC_LEAF_NAMES or name in MAY_BE_EMPTY.get(self.name, ())

    def fill_zero_values(self, value: dict[str, Any], nulls: bool) -> None:
        """Drop the empty fields that Go omits and add those that it serializes, in place and recursively.

        Without `nulls`, only the fields that are stored as null are dropped, and none is added.
        """
        if id(value) in VALIDATED_CONSTANTS:
            return
        if self._compact is not None:
            self.resolve_fields()
        serialized, children = self.serialized, self._children
        if not all(value.values()):
            for name in [name for name, part in value.items() if not part]:
                if value[name] is None or (name in self.omitted and (nulls or name in serialized)):
                    del value[name]
        for name in serialized:
            if name not in value and ((zero := serialized[name]) is not None or nulls):
                value[name] = {} if name in children and zero is not None else zero
        if nulls:
            for name in self._optional_times:
                if (value.get(name) or "").startswith(_ZERO_TIME):
                    value[name] = None
        if children:
            for name, part in value.items():
                if name in children and part is not None:
                    children[name].fill_zero_values(part, nulls)

    def _compile_then_fits(self, value: Any) -> bool:
        return self.resolve_fields().fits(value)

    def check_and_normalize(self, value: Any, path: str, field: str, report: DecodeReport) -> dict:
        if type(value) is not dict:
            _raise_mismatch(value, _go_type(self), field)
        fields, omitted = self.resolve_fields().fields, self.omitted
        names = [self.go_name, *field.split(".")[1:]]
        tries_fast_path = len(names) <= _MAX_FAST_PATH_DEPTH
        conformed = {}
        for key, part in value.items():
            known = fields.get(key)
            if part and known is not None and tries_fast_path and key not in _BULK_FIELDS and known.shape.fits(part):
                conformed[key] = part
                continue
            where = f"{path}.{key}" if path else key
            if known is None:
                report.unknown.append(where)
                continue
            found = (
                None if part is None else known.shape.check_and_normalize(part, where, ".".join((*names, key)), report)
            )
            if found is None and part is not None and key in self._optional_times:
                found = f"{_ZERO_TIME}.000000Z" if known.shape is SCALAR_SCHEMAS["microtime"] else f"{_ZERO_TIME}Z"
            # An empty list that is stored as null still has an owner in managedFields.
            if found or report.keeps_empty or (found is not None and (key not in omitted or key in self.serialized)):
                conformed[key] = found
        for key in self.zeros if not report.keeps_empty else ():
            conformed.setdefault(key, self.zeros[key])
        return conformed

    def value_for_null(self) -> dict:
        return {}


class ListSchema:
    """The compiled schema of a list whose items all have the same schema."""

    __slots__ = ("fits", "item")

    def __init__(self, item: CompiledSchema) -> None:
        self.item = item
        self.fits = _compile_list_check(item)

    def check_and_normalize(self, value: Any, path: str, field: str, report: DecodeReport) -> list:
        if type(value) is not list:
            _raise_mismatch(value, f"[]{_go_type(self.item)}", field)
        item = self.item
        return [
            item.value_for_null() if part is None else item.check_and_normalize(part, f"{path}[{i}]", field, report)
            for i, part in enumerate(value)
        ]

    def fill_zero_values(self, value: list, nulls: bool) -> None:
        fill = self.item.fill_zero_values  # type: ignore[attr-defined]  # called only for lists of structs
        for part in value:
            fill(part, nulls)

    def value_for_null(self) -> None:
        return None


class MapSchema:
    """The compiled schema of a map with arbitrary keys whose values all have the same schema."""

    __slots__ = ("fits", "value")

    def __init__(self, value: CompiledSchema) -> None:
        self.value = value
        self.fits = _compile_map_check(value)

    def check_and_normalize(self, value: Any, path: str, field: str, report: DecodeReport) -> dict:
        if type(value) is not dict:
            is_resource_list = self.value is SCALAR_SCHEMAS["quantity"]
            go_type = "v1.ResourceList" if is_resource_list else f"map[string]{_go_type(self.value)}"
            _raise_mismatch(value, go_type, field)
        inner = self.value
        return {
            key: inner.value_for_null()
            if part is None
            else inner.check_and_normalize(part, path if report.omits_map_keys else f"{path}.{key}", field, report)
            for key, part in value.items()
        }

    def fill_zero_values(self, value: dict, nulls: bool) -> None:
        fill = self.value.fill_zero_values  # type: ignore[attr-defined]  # called only for maps of structs
        for part in value.values():
            fill(part, nulls)

    def value_for_null(self) -> None:
        return None


class SchemaUnion:
    """The compiled schema of a CRD field that holds either a schema or a boolean, a list of schemas or a list of names.

    Kubernetes decodes such fields separately. It ignores their unknown fields, and reads a scalar as an empty list.
    """

    __slots__ = ("fits", "other", "schema")

    def __init__(self, schema: ObjectSchema, other: CompiledSchema) -> None:
        self.schema = schema
        self.other = other
        self.fits: Callable[[Any], bool] = lambda value: (schema if type(value) is dict else other).fits(value)

    def check_and_normalize(self, value: Any, path: str, field: str, report: DecodeReport) -> Any:
        if type(value) not in (dict, list) and isinstance(self.other, ListSchema):
            return []
        if type(value) not in (dict, bool) and isinstance(self.other, ScalarSchema):
            raise TypeMismatchError("boolean or JSON schema expected")
        shape = self.schema if type(value) is dict else self.other
        return shape.check_and_normalize(value, path, field, DecodeReport(keeps_empty=report.keeps_empty))

    def value_for_null(self) -> None:
        return None


class Field:
    """A field of an object schema, with its own schema and its strategic merge patch settings."""

    __slots__ = ("merge_key", "shape", "strategies")

    def __init__(self, shape: CompiledSchema, compact: dict) -> None:
        self.shape = shape
        self.merge_key: str = compact.get("key", "")
        self.strategies: tuple[str, ...] = tuple(compact.get("strategy", ()))


def _raise_mismatch(value: Any, go_type: str, field: str) -> NoReturn:
    error = scalar_type_error(value, go_type)
    raise TypeMismatchError(error.message_for_field(field)) from error


def _go_type(shape: CompiledSchema) -> str:
    if isinstance(shape, ScalarSchema):
        return {"bytes": "[]uint8", "any": "interface {}"}.get(shape.leaf.name, shape.leaf.name)
    if isinstance(shape, ObjectSchema):
        return ".".join(shape.name.split(".")[-2:])
    return "[]..." if isinstance(shape, ListSchema) else "map[string]..."


def _contains_objects(shape: CompiledSchema) -> bool:
    """Return whether a schema describes an object with declared fields, or a list or map of such objects."""
    inner = shape.item if isinstance(shape, ListSchema) else shape.value if isinstance(shape, MapSchema) else shape
    return isinstance(inner, ObjectSchema)


def _compile_object_check(
    fields: dict[str, Field], omitted: frozenset[str], always: tuple[str, ...]
) -> Callable[[Any], bool]:
    """Build a fast function that returns whether an object matches its schema and needs no normalization."""
    exact: dict[str, type] = {}
    checks: dict[str, Callable[[Any], bool]] = {}
    for name, field in fields.items():
        shape = field.shape
        if isinstance(shape, ScalarSchema) and shape.leaf.exact is not None:
            exact[name] = shape.leaf.exact
        elif isinstance(shape, ObjectSchema):
            checks[name] = _make_lazily_compiled_check(shape, checks, name)
        else:
            checks[name] = shape.fits
    exact_of, check_of = exact.get, checks.get

    def is_canonical(value: Any) -> bool:
        if type(value) is not dict:
            return False
        for key, part in value.items():
            if not part and key in omitted:
                return False
            kind = exact_of(key)
            if kind is None:
                check = check_of(key)
                if check is None or part is None or not check(part):
                    return False
            elif type(part) is not kind:
                return False
        return True

    return _with_required_fields(is_canonical, always) if always else is_canonical


def _with_required_fields(fits: Callable[[Any], bool], always: tuple[str, ...]) -> Callable[[Any], bool]:
    """Wrap the type check `fits` so that it also returns False if one of the fields in `always` is missing."""

    def is_canonical_and_complete(value: Any) -> bool:
        if not fits(value):
            return False
        for name in always:  # noqa: SIM110 - there are two at the most, and a generator costs more
            if name not in value:
                return False
        return True

    return is_canonical_and_complete


def _make_lazily_compiled_check(
    struct: ObjectSchema, checks: dict[str, Callable[[Any], bool]], name: str
) -> Callable[[Any], bool]:
    """Return a function that type-checks objects against a schema, and compiles that schema on its first call."""

    def resolve_and_check(value: Any) -> bool:
        checks[name] = struct.resolve_fields().fits
        return checks[name](value)

    return resolve_and_check


def _compile_list_check(item: CompiledSchema) -> Callable[[Any], bool]:
    if isinstance(item, ScalarSchema) and item.leaf.exact is not None:
        kind = item.leaf.exact
        return lambda value: type(value) is list and all(type(part) is kind for part in value)

    def has_valid_items(value: Any) -> bool:
        if type(value) is not list:
            return False
        for part in value:  # noqa: SIM110 - a loop costs less than a generator
            if part is None or not item.fits(part):
                return False
        return True

    return has_valid_items


def _compile_map_check(inner: CompiledSchema) -> Callable[[Any], bool]:
    if isinstance(inner, ScalarSchema) and inner.leaf.exact is not None:
        kind = inner.leaf.exact

        def has_valid_values(value: Any) -> bool:
            if type(value) is not dict:
                return False
            for part in value.values():  # noqa: SIM110 - most maps are small, and cost less than a generator
                if type(part) is not kind:
                    return False
            return True

        return has_valid_values
    return lambda value: type(value) is dict and all(p is not None and inner.fits(p) for p in value.values())


SCALAR_SCHEMAS: dict[str, ScalarSchema] = {name: ScalarSchema(leaf) for name, leaf in SCALAR_TYPES.items()}
