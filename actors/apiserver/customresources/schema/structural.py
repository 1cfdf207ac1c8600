"""Validate that a schema is structural, which pruning, defaulting and server-side apply require.

A structural schema specifies types, properties and items outside the logical junctors (`allOf`, `anyOf`, `oneOf`,
`not`). Junctors may only add value constraints. The rules and messages follow apiextensions-apiserver. A schema that
passes this module and `keywords` can be compiled without further checks.
"""

from collections.abc import Iterator, Mapping
from typing import Any

from kubus.actors.apiserver.resources.validation import field
from kubus.api import features
from kubus.api.errors import Cause
from kubus.api.patterns import BadPattern, compile_pattern

MAX_NESTING = 100  # maximum schema depth, which protects the stack

JUNCTORS = ("allOf", "anyOf", "oneOf")
_JUNCTOR_KEYWORDS = frozenset({*JUNCTORS, "not"})

INT_OR_STRING = "x-kubernetes-int-or-string"
PRESERVE_UNKNOWN_FIELDS = "x-kubernetes-preserve-unknown-fields"
EMBEDDED_RESOURCE = "x-kubernetes-embedded-resource"
LIST_TYPE, LIST_KEYS, MAP_TYPE = "x-kubernetes-list-type", "x-kubernetes-list-map-keys", "x-kubernetes-map-type"
VALIDATIONS_KEYWORD = "x-kubernetes-validations"

_ROOT, _FIELD, _ITEM = "at the root", "for specified object fields", "for specified array items"
_EMPTY, _FALSE, _UNDEFINED = "must be empty", "must be false", "must be undefined"
_FORBIDDEN_IN_JUNCTORS = {  # keywords that are forbidden inside junctors
    "type": _EMPTY, "additionalProperties": _UNDEFINED, "default": _UNDEFINED, "title": _EMPTY, "description": _EMPTY,
    "nullable": _FALSE, PRESERVE_UNKNOWN_FIELDS: _FALSE, EMBEDDED_RESOURCE: _FALSE,
    INT_OR_STRING: _FALSE, LIST_KEYS: _EMPTY,
    LIST_TYPE: _UNDEFINED, MAP_TYPE: _UNDEFINED, VALIDATIONS_KEYWORD: _EMPTY,
}  # fmt: skip
_INTEGER_OR_STRING = [{"type": "integer"}, {"type": "string"}]  # the only types allowed in a junctor, in this order
_DOCUMENTATION_KEYWORDS = ("example", "externalDocs")
_METADATA_KEYWORDS = frozenset({"type", "description", "title", "properties", "default"})

_PLAIN_KEYWORDS = frozenset({"type", "description", "format"})
_SCALAR_TYPES = ("string", "integer", "boolean", "number")

Schema = dict[str, Any]


def is_plain_scalar(schema: Mapping[str, Any]) -> bool:
    """Return whether a schema has only a scalar type and a format. Most do, and need no checks as fields or items."""
    return schema.keys() <= _PLAIN_KEYWORDS and schema.get("type") in _SCALAR_TYPES


def has_junctors(schema: Mapping[str, Any]) -> bool:
    return not _JUNCTOR_KEYWORDS.isdisjoint(schema)


def validate_structural(schema: Schema, path: str) -> list[Cause]:
    """Return all violations of the structural schema rules."""
    causes: list[Cause] = []
    _check_structure(schema, path, _ROOT, causes, 0)
    return sorted(causes, key=lambda cause: f"{cause.field}: {cause.message}")


def child_schemas(schema: Schema, path: str) -> Iterator[tuple[Schema, str]]:
    """Yield the schemas of an object's properties, a map's values and a list's items, with their paths."""
    for name, inner in (schema.get("properties") or {}).items():
        yield inner, f"{path}.properties[{name}]"
    if isinstance(schema.get("additionalProperties"), dict):
        yield schema["additionalProperties"], f"{path}.additionalProperties"
    if isinstance(schema.get("items"), dict):
        yield schema["items"], f"{path}.items"


def logical_subschemas(schema: Schema, path: str) -> Iterator[tuple[Schema, str]]:
    """Yield the subschemas under allOf, anyOf, oneOf and not, with their paths."""
    for junctor in JUNCTORS:
        for i, inner in enumerate(schema.get(junctor) or ()):
            yield inner, f"{path}.{junctor}[{i}]"
    if isinstance(schema.get("not"), dict):
        yield schema["not"], f"{path}.not"


def has_rules(schema: Any, depth: int = 0) -> bool:
    """Return whether a schema or any nested schema has CEL rules."""
    if schema.get(VALIDATIONS_KEYWORD):
        return True
    return depth <= MAX_NESTING and any(has_rules(inner, depth + 1) for inner, _ in child_schemas(schema, ""))


def _check_depth(path: str, causes: list[Cause], depth: int) -> bool:
    """Return whether a schema is within the nesting limit. If it is not, append an error to `causes`."""
    if depth > MAX_NESTING:
        causes.append(field.forbidden(path, f"schemas may not nest deeper than {MAX_NESTING} levels"))
    return depth <= MAX_NESTING


def _check_structure(schema: Schema, path: str, place: str, causes: list[Cause], depth: int) -> None:
    """Check recursively that a CRD schema is structural. `place` describes its location in error messages."""
    if not _check_depth(path, causes, depth) or (place != _ROOT and is_plain_scalar(schema)):
        return
    _check_type(schema, path, place, causes)
    _check_keyword_combinations(schema, path, place, causes)
    if place == _ROOT or schema.get(EMBEDDED_RESOURCE):
        _check_type_and_object_meta_schemas(schema, path, place, causes)
    _check_pattern(schema, path, causes)
    if has_junctors(schema):
        _check_junctor_subschemas(schema, path, causes, depth, _int_or_string_subschema_paths(schema))
    for inner, where in logical_subschemas(schema, path) if place == _ROOT else ():  # Kubernetes checks only the root
        _check_junctor_fields_are_declared(inner, schema, path, where, causes, depth)
    for inner, where in child_schemas(schema, path):
        _check_structure(inner, where, _ITEM if where.endswith(".items") else _FIELD, causes, depth + 1)


def _check_type(schema: Schema, path: str, place: str, causes: list[Cause]) -> None:
    kind, where = schema.get("type") or "", f"{path}.type"
    if schema.get(EMBEDDED_RESOURCE) and kind != "object":
        detail = f"must be object if {EMBEDDED_RESOURCE} is true"
        causes.append(field.invalid(where, kind, detail) if kind else field.required(where, detail))
    elif not kind and not schema.get(INT_OR_STRING) and not schema.get(PRESERVE_UNKNOWN_FIELDS):
        causes.append(field.required(where, f"must not be empty {place}"))
    if place == _ROOT and kind not in ("", "object"):
        causes.append(field.invalid(where, kind, "must be object at the root"))
    if kind == "array" and schema.get("items") is None:
        causes.append(field.required(f"{path}.items", "must be specified"))


def _check_keyword_combinations(schema: Schema, path: str, place: str, causes: list[Cause]) -> None:
    extra = schema.get("additionalProperties")
    if place == _ROOT and extra is not None:
        causes.append(field.forbidden(f"{path}.additionalProperties", "must not be used at the root"))
    if schema.get(INT_OR_STRING):
        for name in (PRESERVE_UNKNOWN_FIELDS, EMBEDDED_RESOURCE):
            if schema.get(name):
                causes.append(field.invalid(f"{path}.{name}", True, f"must be false if {INT_OR_STRING} is true"))
    if schema.get(EMBEDDED_RESOURCE):
        if extra is not None:
            detail = f"must not be used if {EMBEDDED_RESOURCE} is set"
            causes.append(field.forbidden(f"{path}.additionalProperties", detail))
        if not schema.get(PRESERVE_UNKNOWN_FIELDS) and not schema.get("properties"):
            detail = f"must not be empty if {EMBEDDED_RESOURCE} is true without {PRESERVE_UNKNOWN_FIELDS}"
            causes.append(field.required(f"{path}.properties", detail))


def _check_type_and_object_meta_schemas(schema: Schema, path: str, place: str, causes: list[Cause]) -> None:
    properties = schema.get("properties") or {}
    for name, wanted in (("kind", "string"), ("apiVersion", "string"), ("metadata", "object")):
        if name in properties and properties[name].get("type") != wanted:
            where = f"{path}.properties[{name}].type"
            causes.append(field.invalid(where, properties[name].get("type") or "", f"must be {wanted}"))
    metadata = properties.get("metadata")
    if metadata is None or place != _ROOT:
        return
    named = (metadata.get("properties") or {}).keys() <= {"name", "generateName"}
    if not named or any(metadata.get(name) for name in metadata if name not in _METADATA_KEYWORDS):
        detail = "must not specify anything other than name and generateName, but metadata is implicitly specified"
        causes.append(field.forbidden(f"{path}.properties[metadata]", detail))


def _check_pattern(schema: Schema, path: str, causes: list[Cause]) -> None:
    if pattern := schema.get("pattern"):
        try:
            compile_pattern(pattern)
        except BadPattern as error:
            detail = f"must be a valid regular expression, but isn't: {error}"
            causes.append(field.invalid(f"{path}.pattern", pattern, detail))


def _int_or_string_subschema_paths(schema: Schema) -> tuple[str, ...]:
    """Return the paths of the anyOf and allOf subschemas that may declare a type because they mean int-or-string."""
    if _is_integer_or_string(schema):
        return (".anyOf[0]", ".anyOf[1]")
    if _is_integer_or_string((schema.get("allOf") or [{}])[0]):
        return (".allOf[0].anyOf[0]", ".allOf[0].anyOf[1]")
    return ()


def _is_integer_or_string(schema: Schema) -> bool:
    choices = schema.get("anyOf") or ()
    ignored = () if features.enabled("StructuralDocumentation") else _DOCUMENTATION_KEYWORDS
    return [{key: one[key] for key in one if key not in ignored} for one in choices] == _INTEGER_OR_STRING


def _check_junctor_subschemas(
    schema: Schema, path: str, causes: list[Cause], depth: int, typed: tuple[str, ...]
) -> None:
    for inner, where in logical_subschemas(schema, path):
        if where.removeprefix(path) in typed:
            continue
        within = tuple(one.removeprefix(where.removeprefix(path)) for one in typed)
        _check_junctor_subschema(inner, where, causes, depth + 1, within)


def _check_junctor_subschema(
    schema: Schema, path: str, causes: list[Cause], depth: int, typed: tuple[str, ...] = ()
) -> None:
    """Validate a subschema of allOf, anyOf, oneOf or not. It may constrain values but must not define fields."""
    if not _check_depth(path, causes, depth):
        return
    for name, must in _FORBIDDEN_IN_JUNCTORS.items():
        value = schema.get(name)
        if value or (must == _UNDEFINED and value is not None and (name, value) != ("additionalProperties", False)):
            causes.append(field.forbidden(f"{path}.{name}", f"{must} to be structural"))
    if "metadata" in (schema.get("properties") or {}):
        detail = "must not be specified in a nested context"
        causes.append(field.forbidden(f"{path}.properties[metadata]", detail))
    _check_pattern(schema, path, causes)
    _check_junctor_subschemas(schema, path, causes, depth, typed)
    for inner, where in child_schemas(schema, path):
        if not where.endswith(".additionalProperties"):  # already rejected as a whole
            _check_junctor_subschema(inner, where, causes, depth + 1)


def _check_junctor_fields_are_declared(
    inner: Schema, outside: Schema, path: str, where: str, causes: list[Cause], depth: int
) -> None:
    """Report fields that an allOf, anyOf, oneOf or not subschema uses but the enclosing schema does not define."""
    if depth > MAX_NESTING:
        return
    for part, place in logical_subschemas(inner, where):
        _check_junctor_fields_are_declared(part, outside, path, place, causes, depth + 1)
    for part, place in child_schemas(inner, where):
        step = place.removeprefix(where)
        if step == ".items":
            known = outside.get("items")
        elif step.startswith(".properties["):
            known = (outside.get("properties") or {}).get(step[len(".properties[") : -1])
        else:
            continue
        if isinstance(known, dict):
            _check_junctor_fields_are_declared(part, known, path + step, place, causes, depth + 1)
        else:
            causes.append(field.required(path + step, f"because it is defined in {place}"))
