"""Map a structural schema to CEL types, for type checking and cost estimation, and convert its values for CEL.

Strings with the format date or date-time become timestamps, duration becomes a duration, and byte becomes bytes. Values
of type number are always doubles. Lists of type set or map compare equal in any order. A nullable property that is null
counts as absent. Property names that are not CEL identifiers are escaped. Most schemas need none of this, and their
values are passed to CEL unchanged.
"""

import base64
import datetime
import re
from collections.abc import Callable
from typing import Any

from kubus.actors.apiserver.customresources.schema import formats, structural
from kubus.actors.apiserver.customresources.schema.structural_schema import StructuralSchema
from kubus.actors.apiserver.resources.validation.field import MAX_VALUE_CHARS
from kubus.api import features
from kubus.cel import declared
from kubus.cel.declared import ANYTHING, Declared
from kubus.cel.environment import DURATION, TIMESTAMP
from kubus.cel.values import MapList, SetList

ValueConverter = Callable[[Any], Any]

_SCALARS = {
    "integer": Declared(declared.INT, smallest_bytes=1),
    "number": Declared(declared.DOUBLE, smallest_bytes=1),
    "boolean": Declared(declared.BOOL, smallest_bytes=len("true")),
}
_TYPES_BY_FORMAT = {  # with the maximum and minimum length of the quoted string
    "date": Declared(declared.TIMESTAMP, len('"2006-01-02"'), len('"2006-01-02"')),
    "date-time": Declared(declared.TIMESTAMP, 32, len('"2006-01-02T15:04:05"')),
    "duration": Declared(declared.DURATION, 32, len('"0"')),
}
_MAX_BYTES_PER_CHARACTER = 4  # UTF-8 maximum; converts maxLength to a bound in bytes
_MAX_NAME_LENGTHS = {"name": 253, "generateName": 252}  # a generated name has a suffix
# What a rule can read as a date-time. Unlike the format, it must be in upper case, but needs no time zone.
_is_readable_date_time = re.compile(r"[\d-]{10}T\d\d:\d\d:[\d.,]+(Z|[+-]\d\d:\d\d)?").fullmatch


def cel_type_for_schema(schema: StructuralSchema) -> Declared:
    """Return the CEL type declaration for the values of a schema."""
    return _optional_cel_type(schema) or ANYTHING


def _optional_cel_type(schema: StructuralSchema) -> Declared | None:
    """Return the CEL type declaration, or None if the schema has no type. CEL rules cannot access such values."""
    source = schema.source
    if source.get(structural.INT_OR_STRING):
        longest = source.get("maxLength") if features.enabled("CelIntOrStringLength") else None
        return ANYTHING if longest is None else Declared(declared.DYN, max(longest, 0) * _MAX_BYTES_PER_CHARACTER)
    if schema.wanted == "string":
        return _cel_string_type(source)
    if schema.wanted in _SCALARS:
        return _SCALARS[schema.wanted]
    if schema.wanted == "array":
        element = None if schema.items is None else _optional_cel_type(schema.items)
        return None if element is None else declared.list_of(element, source.get("maxItems"))
    if schema.wanted != "object":
        return None
    if isinstance(schema.additional, StructuralSchema):
        element = _optional_cel_type(schema.additional)
        return None if element is None else declared.map_of(element, source.get("maxProperties"))
    return _cel_object_type(schema)


def _cel_object_type(schema: StructuralSchema) -> Declared:
    fields: dict[str, Declared] = {}
    smallest = len("{}")
    for name, one in schema.properties.items():
        made = _optional_cel_type(one)
        if made is None:
            continue
        if escaped := declared.escape(name):
            fields[escaped] = made
        if escaped == f"__{name}__":  # a reserved word, which also works without the escape
            fields[name] = made
        if name in schema.required and not one.default_bytes:
            smallest += len(name) + made.smallest_bytes + len('"":,')
    if schema.root or schema.embedded:
        fields |= _type_and_object_meta(schema)
    return Declared(declared.OBJECT, smallest_bytes=smallest, fields=fields)


def _type_and_object_meta(schema: StructuralSchema) -> dict[str, Declared]:
    """Return the implicit fields of a resource. As in Kubernetes, a schema that declares all four keeps its own."""
    names = schema.properties["metadata"].properties if "metadata" in schema.properties else {}
    explicit = (*map(schema.properties.get, ("apiVersion", "kind")), *map(names.get, _MAX_NAME_LENGTHS))
    if all(field is not None and field.wanted == "string" for field in explicit):
        return {}
    fields = dict.fromkeys(_MAX_NAME_LENGTHS, declared.ANY_STRING)
    if features.enabled("CelNameLength"):
        for name, limit in _MAX_NAME_LENGTHS.items():
            own_limit = names[name].source.get("maxLength", limit) if name in names else limit
            fields[name] = _cel_string_type({"maxLength": min(limit, own_limit)})
    metadata = Declared(declared.OBJECT, smallest_bytes=2, fields=fields)
    return {"apiVersion": declared.ANY_STRING, "kind": declared.ANY_STRING, "metadata": metadata}


def _cel_string_type(source: Any) -> Declared:
    kind, longest = source.get("format", ""), source.get("maxLength")
    if kind in _TYPES_BY_FORMAT:
        return _TYPES_BY_FORMAT[kind]
    if kind == "byte":
        most = declared.ANY_STRING.max_size if longest is None else max(longest, 0)
        return Declared(declared.BYTES, most, declared.ANY_STRING.smallest_bytes)
    if longest is not None:
        most = max(longest, 0) * _MAX_BYTES_PER_CHARACTER
    elif source.get("enum"):
        most = max((len(one.encode()) for one in source["enum"] if isinstance(one, str)), default=0)
    else:
        return declared.ANY_STRING
    return Declared(declared.STRING, most, declared.ANY_STRING.smallest_bytes)


def make_json_to_cel_converter(schema: StructuralSchema) -> ValueConverter | None:
    """Return a function that converts values of the schema to CEL values, or None if no conversion is needed."""
    if schema.wanted == "string":
        return _CONVERTERS_BY_FORMAT.get(schema.source.get("format", ""))
    if schema.wanted == "number":
        return lambda value: float(value) if type(value) is int else value
    if schema.wanted == "array" and schema.items is not None:
        return _list_to_cel_converter(schema, make_json_to_cel_converter(schema.items))
    if isinstance(schema.additional, StructuralSchema):
        inner = make_json_to_cel_converter(schema.additional)
        return None if inner is None else lambda value: _convert_map_values(value, inner)
    if schema.properties:
        return _object_to_cel_converter(schema)
    return None


def conversion_error(schema: StructuralSchema, converted: Any) -> str:
    """Return why a rule cannot read a converted scalar, such as the integer `2.0` or a ratcheted date, if it cannot."""
    if schema.source.get(structural.INT_OR_STRING):
        is_readable = type(converted) in (int, str)
        return "" if is_readable else "invalid data, expected XIntOrString value to be either a string or integer"
    if schema.wanted == "integer" and type(converted) is float:
        return "invalid data, expected int, got float64"
    name = schema.source.get("format")
    if schema.wanted == "string" and type(converted) is str and name in _CONVERTERS_BY_FORMAT:
        return f"Invalid {name if name == 'duration' else f'{name} formatted string'} {converted[:MAX_VALUE_CHARS]}"
    return ""


def _list_to_cel_converter(schema: StructuralSchema, item: ValueConverter | None) -> ValueConverter | None:
    """Return a function that converts a list to a CEL value. Lists of type set or map compare equal in any order."""
    to_map_list: ValueConverter | None = None
    if schema.list_type == "set":
        to_map_list = _to_unordered_cel_list
    elif schema.list_type == "map":
        keys = tuple(declared.escape(key) or key for key in schema.list_keys)

        def to_map_list(value: Any) -> Any:
            return MapList(value, lambda part: _map_list_key(part, keys)) if isinstance(value, list) else value

    if item is None:
        return to_map_list
    if to_map_list is None:
        return lambda value: _convert_items(value, item)
    return lambda value: to_map_list(_convert_items(value, item))


def _to_unordered_cel_list(value: Any) -> Any:
    return SetList(value) if isinstance(value, list) else value


def _map_list_key(part: Any, keys: tuple[str, ...]) -> Any:
    return tuple(str(part.get(key)) for key in keys) if type(part) is dict else ()


def _object_to_cel_converter(schema: StructuralSchema) -> ValueConverter | None:
    """Return a converter that escapes property names, converts values and drops nullable properties that are null."""
    renamed = {name: declared.escape(name) for name in schema.properties if declared.escape(name) not in ("", name)}
    reserved = frozenset(name for name, escaped in renamed.items() if escaped == f"__{name}__")
    inner = {
        name: change
        for name, one in schema.properties.items()
        if (change := make_json_to_cel_converter(one)) is not None
    }
    nullable = frozenset(name for name, one in schema.properties.items() if one.nullable)
    if not renamed and not inner and not nullable:
        return None

    def convert_object(value: Any) -> Any:
        if type(value) is not dict:
            return value
        made = {}
        for name, part in value.items():
            if part is None and name in nullable:
                continue
            change = inner.get(name)
            made[renamed.get(name, name)] = part if change is None or part is None else change(part)
            if name in reserved:
                made[name] = made[renamed[name]]
        return made

    return convert_object


def _convert_items(value: Any, convert: ValueConverter) -> Any:
    return [None if part is None else convert(part) for part in value] if type(value) is list else value


def _convert_map_values(value: Any, convert: ValueConverter) -> Any:
    if type(value) is not dict:
        return value
    return {name: None if part is None else convert(part) for name, part in value.items()}


def _date_to_timestamp(value: Any) -> Any:
    day = datetime.datetime.strptime(value, "%Y-%m-%d").replace(tzinfo=datetime.UTC)
    return TIMESTAMP(seconds=int(day.timestamp()))


def _date_time_to_timestamp(value: Any) -> Any:
    if not _is_readable_date_time(value):
        raise ValueError(f"{value!r} is not a date-time")
    made = TIMESTAMP()
    made.FromDatetime(formats.parse_date_time(value))
    return made


def _to_cel_duration(value: Any) -> Any:
    return DURATION(seconds=(ns := formats.duration_ns(value)) // 10**9, nanos=ns % 10**9)


def _pass_through_on_parse_error(convert: ValueConverter) -> ValueConverter:
    """Wrap a string-to-CEL converter so that it returns a malformed string unchanged instead of failing."""

    def convert_or_keep(value: Any) -> Any:
        try:
            return convert(value)
        except ValueError, TypeError:
            return value

    return convert_or_keep


_CONVERTERS_BY_FORMAT: dict[str, ValueConverter] = {
    "date": _pass_through_on_parse_error(_date_to_timestamp),
    "date-time": _pass_through_on_parse_error(_date_time_to_timestamp),
    "duration": _pass_through_on_parse_error(_to_cel_duration),
    "byte": _pass_through_on_parse_error(
        lambda text: base64.b64decode(re.sub("[\r\n]", "", text), b"-_", validate=True)
    ),
}
