"""A compiled structural schema, which validates, prunes and defaults custom objects.

`fits` is the fast path. It returns True if a value is valid and needs no pruning or defaulting, which is true of most
writes. In the slow path, `prune` drops unknown fields, `default` sets defaults and removes nulls, and `validate`
collects errors.

Updates use validation ratcheting (KEP-4008): unchanged values are not validated again. Old and new values are matched
by property name, map key, or the keys of a list of type map. Items of other lists have no old value.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import lru_cache
from itertools import chain
from typing import Any, NamedTuple

import orjson

from kubus.actors.apiserver.customresources.schema import formats, structural
from kubus.actors.apiserver.customresources.schema.checks import compile_value_checks, shown_value, wrong_type_cause
from kubus.actors.apiserver.customresources.schema.embedded import prune_metadata, validate_embedded
from kubus.actors.apiserver.resources.schema.memo import json_digest, memoize_predicate
from kubus.actors.apiserver.resources.validation import field
from kubus.api.errors import Cause

MAX_CAUSES = 200  # validation of an object stops after this many errors
MAX_SHARED_LEAVES, MAX_SHARED_LEAF_BYTES = 256, 512  # enough for one large CRD, and for the schema of a quantity
UNSET: Any = object()  # no old value

_PYTHON_TYPES: Mapping[str, tuple[type, ...]] = {
    "string": (str,),
    "integer": (int,),
    "number": (int, float),
    "boolean": (bool,),
    "object": (dict,),
    "array": (list,),
}
_TYPE_META = ("apiVersion", "kind")
# What kube-openapi adds to the match count for each value that a schema visits, whether or not the value is valid.
_MATCHES_BY_TYPE: Mapping[type, int] = {bool: 4, str: 5, dict: 5, int: 6, float: 6, list: 6}
_FORMAT_MATCHES = 3
_UNSHARED_KEYWORDS = frozenset({"properties", "additionalProperties", "items", structural.VALIDATIONS_KEYWORD})


def json_equal(value: Any, old: Any) -> bool:
    """Return whether two values are equal as JSON, where 1 differs from true."""
    if type(value) is not type(old) or value != old:
        return False
    if type(value) not in (dict, list):
        return True
    return _canonical_json(value) == _canonical_json(old)


def _canonical_json(value: Any) -> bytes:
    return orjson.dumps(value, option=orjson.OPT_SORT_KEYS)


def _nonempty_objects(value: Any, path: str) -> Iterator[tuple[str, dict[str, Any]]]:
    if type(value) is dict and value:
        yield path, value
    elif type(value) is list:
        for i, part in enumerate(value):
            yield from _nonempty_objects(part, f"{path}[{i}]")


class StructuralSchema:
    """A compiled node of a CRD's structural schema. Nodes under allOf, anyOf, oneOf or not only validate values."""

    __slots__ = (
        "additional", "checks", "default_bytes", "defaulted", "embedded", "fits", "is_closed", "items", "junctions",
        "list_keys", "list_type", "nullable", "preserve", "properties", "required", "root", "source",
        "types", "wanted", "has_extensions", "has_rules",
    )  # fmt: skip

    def __init__(self, source: Mapping[str, Any], inside: bool = False, root: bool = False) -> None:
        self.source = source
        self.root = root
        kind = source.get("type") or ("object" if root else "")
        self.types = _PYTHON_TYPES.get(kind, ())
        self.wanted = kind
        if source.get(structural.INT_OR_STRING):
            self.types, self.wanted = (int, str), "integer,string"
        self.nullable = bool(source.get("nullable"))
        self.preserve = inside or bool(source.get(structural.PRESERVE_UNKNOWN_FIELDS))
        self.embedded = bool(source.get(structural.EMBEDDED_RESOURCE))
        self.required: tuple[str, ...] = tuple(source.get("required") or ())
        self.list_type: str = source.get(structural.LIST_TYPE) or "atomic"
        self.list_keys: tuple[str, ...] = tuple(source.get(structural.LIST_KEYS) or ())
        self.default_bytes = orjson.dumps(source["default"]) if "default" in source else b""
        self.properties = {name: _compile_child(one, inside) for name, one in (source.get("properties") or {}).items()}
        extra, items = source.get("additionalProperties"), source.get("items")
        self.additional: StructuralSchema | bool = (
            StructuralSchema(extra, inside) if isinstance(extra, dict) else bool(extra)
        )
        self.is_closed = extra is False  # other properties are errors, instead of being pruned
        self.items = _compile_child(items, inside) if isinstance(items, dict) else None
        self.has_extensions: bool = self.embedded or self.list_type != "atomic"  # here or in a nested schema
        self.has_rules: bool = bool(source.get(structural.VALIDATIONS_KEYWORD))  # likewise
        for child in (*self.properties.values(), self.additional, self.items):
            if isinstance(child, StructuralSchema):
                self.has_extensions |= child.has_extensions
                self.has_rules |= child.has_rules
        self.checks = compile_value_checks(dict(source))
        self.junctions = _LogicalSubschemas(source) if structural.has_junctors(source) else None
        self.defaulted = tuple(name for name, one in self.properties.items() if one.default_bytes)
        self.fits: Callable[[Any], bool] = self._compile_validity_predicate()

    def _has_child_schemas(self) -> bool:
        return bool(self.properties or self.required or self.additional or self.items)

    def has_type(self, value: Any) -> bool:
        kind = type(value)
        if not self.types or kind in self.types:
            return True
        return kind is float and int in self.types and value.is_integer()

    # --- slow path

    def validate(self, value: Any, path: str, causes: list[Cause], old: Any = UNSET) -> None:
        """Append the validation errors of a value to `causes`. Parts that equal `old` are skipped."""
        self.validate_constraints(value, path, causes, old)
        self.validate_extensions(value, path, causes, old)

    def is_unchanged(self, value: Any, old: Any) -> bool:
        """Return whether ratcheting excuses the errors of a value.

        As in Kubernetes, the order of a list of type map does not count, and a field without a schema always counts
        as changed. Fields that `additionalProperties: false` forbids are exempt, because earlier releases stored them.
        """
        if type(value) is type(old) is dict and not self.is_closed:
            return value.keys() == old.keys() and all(
                isinstance(schema := self.properties.get(name, self.additional), StructuralSchema)
                and schema.is_unchanged(part, old[name])
                for name, part in value.items()
            )
        if type(value) is type(old) is list and self.list_type == "map" and self.items is not None:
            pairs = self.items_with_old_values(value, old)
            return len(value) == len(old) and all(self.items.is_unchanged(part, past) for part, past in pairs)
        return json_equal(value, old)

    def validate_extensions(self, value: Any, path: str, causes: list[Cause], old: Any) -> None:
        """Append the errors of embedded resources, and then those of list types."""
        parts = list(self.parts_with_extensions(value, path, old))
        for schema, part, at in parts:
            if schema.embedded and type(part) is dict and len(causes) <= MAX_CAUSES:
                validate_embedded(part, f"{at}." if at else "", causes)
        for schema, part, at in parts:
            if type(part) is list and schema.list_type != "atomic" and len(causes) <= MAX_CAUSES:
                schema._validate_unique_items(part, at, causes)

    def parts_with_extensions(
        self, value: Any, path: str, old: Any = UNSET
    ) -> Iterator[tuple[StructuralSchema, Any, str]]:
        """Yield the schema, value and path of each changed embedded resource, set and list of type map."""
        if not self.has_extensions or (old is not UNSET and json_equal(value, old)):
            return
        if self.embedded or self.list_type != "atomic":
            yield self, value, path
        if type(value) is dict:
            before = old if type(old) is dict else {}
            for name, part in value.items():
                if isinstance(schema := self.properties.get(name, self.additional), StructuralSchema):
                    at = f"{path}[{name}]" if schema is self.additional else f"{path}.{name}" if path else name
                    yield from schema.parts_with_extensions(part, at, before.get(name, UNSET))
        elif type(value) is list and self.items is not None:
            for i, (part, past) in enumerate(self.items_with_old_values(value, old)):
                yield from self.items.parts_with_extensions(part, f"{path}[{i}]", past)

    def validate_constraints(self, value: Any, path: str, causes: list[Cause], old: Any = UNSET) -> int:
        """Append the errors of the OpenAPI keywords, in the order in which Kubernetes checks them.

        Return the match count, by which Kubernetes chooses the alternative of anyOf or oneOf whose errors it reports.
        """
        if len(causes) > MAX_CAUSES or (old is not UNSET and self.is_unchanged(value, old)):
            return 0
        if value is None:
            if not self.nullable and self.types:
                causes.append(wrong_type_cause(value, self.wanted, path))
            if self.source.get("enum"):
                causes += [cause for check in self.checks if (cause := check(value, path))]
            return 1
        matches = _MATCHES_BY_TYPE.get(type(value), 0)
        if type(value) is str and self.source.get("format") in formats.KNOWN_FORMATS:
            matches += _FORMAT_MATCHES
        if self.has_type(value):
            matches += bool(self.types)
        else:
            causes.append(wrong_type_cause(value, self.wanted, path, self.source.get("format", "")))
        if self.junctions is not None:
            matches += self.junctions.validate(value, path, causes)
        if type(value) is list and self.items is not None:
            for i, (part, past) in enumerate(self.items_with_old_values(value, old)):
                matches += self.items.validate_constraints(part, f"{path}[{i}]", causes, past)
        for check in self.checks:
            if cause := check(value, path):
                causes.append(cause)
        if type(value) is dict:
            matches += self._validate_object(value, path, causes, old)
        return matches

    def _validate_object(self, value: dict[str, Any], path: str, causes: list[Cause], old: Any) -> int:
        matches = 0
        prefix = path + "." if path else ""
        before = old if type(old) is dict else {}
        for name, part in value.items():
            schema = self.properties.get(name, self.additional)
            if isinstance(schema, StructuralSchema):
                at = f"{path}.{name}" if schema is self.additional else prefix + name  # Kubernetes keeps a leading dot
                matches += schema.validate_constraints(part, at, causes, before.get(name, UNSET))
            elif self.is_closed:
                causes.append(field.invalid(path, name, f"{prefix}{name} in body is a forbidden property"))
        causes += [field.required(prefix + name) for name in self.required if name not in value]
        return matches

    def items_with_old_values(self, value: list[Any], old: Any) -> Iterator[tuple[Any, Any]]:
        before = self.index_by_list_map_key(old) if self.list_type == "map" and type(old) is list else {}
        return ((part, before.get(self.list_map_key(part), UNSET) if before else UNSET) for part in value)

    def _validate_unique_items(self, value: list[Any], path: str, causes: list[Cause]) -> None:
        for i, part in enumerate(value) if self.list_type == "map" else ():
            if part is not None and type(part) is not dict:
                causes.append(field.invalid(f"{path}[{i}]", part, "must be an object for an array of list-type map"))
                return
        seen: Counter[Any] = Counter()
        for i, part in enumerate(value):
            identity = self.list_item_uniqueness_key(part)
            if seen[identity] == 1:  # only the first duplicate is reported
                shown = part
                if self.list_type == "map" and type(part) is dict:
                    shown = {key: part[key] for key in self.list_keys if key in part}
                causes.append(field.duplicate(f"{path}[{i}]", shown_value(shown)))
            seen[identity] += 1

    def list_item_uniqueness_key(self, part: Any) -> Any:
        """Return the key that must be unique among the items of a list of type set or map."""
        if self.list_type == "map":
            return self.list_map_key(part)
        return _canonical_json(part)

    def list_map_key(self, part: Any) -> bytes:
        """Return the encoded key fields of an item in a list of type map."""
        if type(part) is not dict:
            return b""
        defaults = self.items.properties if self.items is not None else {}
        return orjson.dumps([part.get(key, _decode_default(defaults.get(key))) for key in self.list_keys])

    def index_by_list_map_key(self, items: list[Any]) -> dict[bytes, Any]:
        return {self.list_map_key(part): part for part in items}

    def prune(self, value: Any, path: str, unknown: list[str], keeps: bool = False) -> None:
        """Drop unknown fields in place and append their paths to `unknown`.

        `keeps` is set for the items of a list that preserves unknown fields.
        """
        keeps = keeps or self.preserve
        if type(value) is dict:
            self._prune_object(value, path, unknown, keeps)
        elif type(value) is list and self.items is not None:
            for i, part in enumerate(value):
                self.items.prune(part, f"{path}[{i}]", unknown, keeps)
        elif type(value) is list and self.types and not keeps:  # the wrong type, which validation reports
            for where, untyped in _nonempty_objects(value, path):
                unknown += [f"{where}.{name}" for name in untyped]
                untyped.clear()

    def _prune_object(self, value: dict[str, Any], path: str, unknown: list[str], keeps: bool) -> None:
        prefix = path + "." if path else ""
        for name in list(value):
            if (self.root or self.embedded) and (name in _TYPE_META or name == "metadata"):
                if name == "metadata" and self.embedded:
                    prune_metadata(value, prefix, unknown)
                continue
            schema = self.properties.get(name, self.additional)
            if isinstance(schema, StructuralSchema):
                schema.prune(value[name], prefix + name, unknown)
            elif not keeps and not self.additional and not self.is_closed:
                unknown.append(prefix + name)
                del value[name]

    def objects_without_schema(self, value: Any, path: str = "") -> Iterator[tuple[str, dict[str, Any]]]:
        """Yield the nested objects below a boolean `additionalProperties`. Kubernetes prunes their fields."""
        if type(value) is list and self.items is not None:
            for i, part in enumerate(value):
                yield from self.items.objects_without_schema(part, f"{path}[{i}]")
        elif type(value) is dict:
            for name, part in value.items():
                schema, where = self.properties.get(name, self.additional), f"{path}.{name}" if path else name
                if isinstance(schema, StructuralSchema):
                    yield from schema.objects_without_schema(part, where)
                elif (schema or self.is_closed) and not self.preserve:
                    yield from _nonempty_objects(part, where)

    def prune_nulls(self, value: Any) -> None:
        """Remove the null fields that are not nullable and have no default, in place."""
        if type(value) is list and self.items is not None:
            for part in value:
                self.items.prune_nulls(part)
        elif type(value) is dict:
            for name in list(value):
                schema = self.properties.get(name, self.additional)
                if not isinstance(schema, StructuralSchema):
                    continue
                if value[name] is not None:
                    schema.prune_nulls(value[name])
                elif not schema.nullable and not schema.default_bytes:
                    del value[name]

    def null_errors(self, value: Any, path: str) -> Iterator[Cause]:
        """Yield the type errors of the fields that `prune_nulls` would remove."""
        if type(value) is list and self.items is not None:
            for i, part in enumerate(value):
                yield from self.items.null_errors(part, f"{path}[{i}]")
        elif type(value) is dict:
            for name, part in value.items():
                schema = self.properties.get(name, self.additional)
                if not isinstance(schema, StructuralSchema) or (self.embedded and name == "metadata"):
                    continue
                if type(part) in (dict, list):
                    yield from schema.null_errors(part, f"{path}.{name}" if path else name)
                elif part is None and schema.types and not schema.nullable and not schema.default_bytes:
                    yield wrong_type_cause(None, schema.wanted, f"{path}.{name}" if path else name)

    def default(self, value: Any) -> None:
        """Fill in defaults, and remove nulls that the schema does not allow, in place."""
        if type(value) is list:
            if self.items is not None:
                for i, part in enumerate(value):
                    if part is None and not self.items.nullable and self.items.default_bytes:
                        value[i] = orjson.loads(self.items.default_bytes)
                    self.items.default(value[i])
            return
        if type(value) is not dict:
            return
        for name in self.defaulted:
            schema = self.properties[name]
            if name not in value or (value[name] is None and not schema.nullable):
                value[name] = orjson.loads(schema.default_bytes)
        for name in list(value):
            inner = self.properties.get(name, self.additional)
            if not isinstance(inner, StructuralSchema):
                continue
            if value[name] is None:
                if not inner.nullable and inner.default_bytes:
                    value[name] = orjson.loads(inner.default_bytes)
                elif not inner.nullable:
                    del value[name]
            else:
                inner.default(value[name])

    # --- fast path

    def _compile_validity_predicate(self) -> Callable[[Any], bool]:
        own = self._compile_non_null_fast_check()
        if self.nullable and not self.source.get("enum"):
            return lambda value: value is None or own(value)
        return own

    def _compile_non_null_fast_check(self) -> Callable[[Any], bool]:
        if self.wanted == "object" and not self.embedded:
            return self._compile_object_check()
        if self.wanted == "array":
            return self._compile_list_check()
        checks, junctions, kinds = self.checks, self.junctions, self.types
        if len(kinds) == 1 and not checks and junctions is None and kinds[0] in (str, int, bool):
            kind = kinds[0]
            return lambda value: type(value) is kind
        if self.embedded:
            return lambda value: False  # embedded metadata always takes the slow path
        if not kinds and not checks and junctions is None and not self._has_child_schemas():
            return lambda value: value is not None  # any other value is preserved

        def is_valid_value(value: Any) -> bool:
            if value is None or (kinds and type(value) not in kinds):
                return False
            for check in checks:
                if check(value, ""):
                    return False
            if type(value) is dict or type(value) is list:
                return False
            return junctions is None or junctions.are_valid(value)

        return is_valid_value

    def _compile_object_check(self) -> Callable[[Any], bool]:
        fits_of = {name: schema.fits for name, schema in self.properties.items()}
        if self.root:
            for name, schema in self.properties.items():
                if name != "metadata" and schema._has_child_schemas():  # a write checks its spec about six times
                    fits_of[name] = memoize_predicate(schema.fits, json_digest)
            for name in (*_TYPE_META, "metadata"):
                fits_of.setdefault(name, lambda value: True)
        extra = self.additional.fits if isinstance(self.additional, StructuralSchema) else None
        anything = (self.preserve and not self.is_closed) or self.additional is True
        checks, junctions = self.checks, self.junctions
        needed = frozenset((*self.required, *self.defaulted))

        def is_valid_object(value: Any) -> bool:
            if type(value) is not dict or not needed <= value.keys():
                return False
            for key, part in value.items():
                inner = fits_of.get(key)
                if inner is None:
                    inner = extra
                    if inner is None:
                        if anything:
                            continue
                        return False
                if not inner(part):
                    return False
            for check in checks:
                if check(value, ""):
                    return False
            return junctions is None or junctions.are_valid(value)

        return is_valid_object

    def _compile_list_check(self) -> Callable[[Any], bool]:
        inner = self.items.fits if self.items is not None else (lambda value: True)
        checks, junctions, is_atomic = self.checks, self.junctions, self.list_type == "atomic"

        def is_valid_list(value: Any) -> bool:
            if type(value) is not list or not all(map(inner, value)):
                return False
            for check in checks:
                if check(value, ""):
                    return False
            if (
                not is_atomic
                and len(value) > 1
                and len({self.list_item_uniqueness_key(part) for part in value}) != len(value)
            ):
                return False
            return junctions is None or junctions.are_valid(value)

        return is_valid_list


def _compile_child(source: Mapping[str, Any], inside: bool) -> StructuralSchema:
    """Compile the schema of a property or of list items. Equal leaves, which are most of a CRD, share one node."""
    if not inside and _UNSHARED_KEYWORDS.isdisjoint(source):
        encoded = orjson.dumps({**source, "description": ""})
        if len(encoded) <= MAX_SHARED_LEAF_BYTES:
            return _shared_leaf(encoded.decode())  # the bytes have spare capacity
    return StructuralSchema(source, inside)


@lru_cache(maxsize=MAX_SHARED_LEAVES)
def _shared_leaf(encoded: str) -> StructuralSchema:
    return StructuralSchema(orjson.loads(encoded))


class _LogicalSubschemas:
    """The compiled allOf, anyOf, oneOf and not keywords of one schema."""

    __slots__ = ("all_of", "any_of", "not_", "one_of")

    def __init__(self, source: Mapping[str, Any]) -> None:
        self.all_of, self.any_of, self.one_of = (
            tuple(StructuralSchema(one, inside=True) for one in source.get(name) or ()) for name in structural.JUNCTORS
        )
        self.not_ = StructuralSchema(source["not"], inside=True) if source.get("not") is not None else None

    def are_valid(self, value: Any) -> bool:
        causes: list[Cause] = []
        self.validate(value, "", causes)
        return not causes

    def validate(self, value: Any, path: str, causes: list[Cause]) -> int:
        """Append the errors and return the match count. Of invalid alternatives, only the best match is reported."""
        matches = 0
        if self.any_of:
            best = _best_match(_validate_subschema(schema, value, path) for schema in self.any_of)
            if best.causes:
                causes += [_logical_subschema_error(path, "must validate at least one schema (anyOf)"), *best.causes]
            matches += best.matches
        if self.one_of:
            results = [_validate_subschema(schema, value, path) for schema in self.one_of]
            best = _best_match(results)
            if (count := sum(not result.causes for result in results)) != 1:
                found = "Found none valid" if not count else f"Found {count} valid alternatives"
                causes.append(_logical_subschema_error(path, f"must validate one and only one schema (oneOf). {found}"))
                causes += best.causes
            matches += best.matches if count <= 1 else 0
        results = [_validate_subschema(schema, value, path) for schema in self.all_of]
        if failures := [result.causes for result in results if result.causes]:
            causes += chain.from_iterable(failures)
            found = ". None validated" if len(failures) == len(results) else ""
            causes.append(_logical_subschema_error(path, f"must validate all the schemas (allOf){found}"))
        if self.not_ is not None and not _validate_subschema(self.not_, value, path).causes:
            causes.append(_logical_subschema_error(path, "must not validate the schema (not)"))
        return matches + sum(result.matches for result in results)


class _SubschemaResult(NamedTuple):
    causes: list[Cause]
    matches: int


def _validate_subschema(schema: StructuralSchema, value: Any, path: str) -> _SubschemaResult:
    causes: list[Cause] = []
    return _SubschemaResult(causes, schema.validate_constraints(value, path, causes))


def _best_match(results: Iterable[_SubschemaResult]) -> _SubschemaResult:
    """Return the first valid alternative, or else the first with the highest match count."""
    failures = []
    for result in results:
        if not result.causes:
            return result
        failures.append(result)
    return max(failures, key=lambda result: result.matches)


def _logical_subschema_error(path: str, detail: str) -> Cause:
    return field.invalid("<nil>", "", f'"{path}" {detail}')


def _decode_default(schema: StructuralSchema | None) -> Any:
    return orjson.loads(schema.default_bytes) if schema is not None and schema.default_bytes else None
