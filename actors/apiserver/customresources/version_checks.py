"""Validate the versions of a CRD: names, schemas, defaults, printer columns, selectable fields and subresources."""

from dataclasses import replace

import orjson

from kubus.actors.apiserver.customresources import columns
from kubus.actors.apiserver.customresources.jsonpath import JsonPathError, compile_path, parse_simple_path
from kubus.actors.apiserver.customresources.schema import formats, keywords, structural
from kubus.actors.apiserver.customresources.schema.checks import IntOrStringCause
from kubus.actors.apiserver.customresources.schema.embedded import validate_embedded
from kubus.actors.apiserver.customresources.schema.structural_schema import StructuralSchema
from kubus.actors.apiserver.resources.validation import field
from kubus.api import names
from kubus.api.errors import Cause
from kubus.api.meta import Object


def validate_defaults(schema: StructuralSchema, path: str) -> list[Cause]:
    """Validate that each default value in a schema satisfies its own schema and has no unknown fields.

    As in Kubernetes, nested defaults are not applied first, and defaults below additionalProperties are not checked.
    """
    causes: list[Cause] = []
    if schema.root and schema.default_bytes:
        causes.append(field.forbidden(f"{path}.default", "must be unset at the root"))
    _validate_defaults_recursively(schema, path, causes)
    return causes


def _validate_defaults_recursively(schema: StructuralSchema, path: str, causes: list[Cause]) -> None:
    if schema.default_bytes and not schema.root:
        _validate_default_value(schema, path, causes)
    for name, inner in schema.properties.items():
        if schema.root and name == "metadata":
            continue
        _validate_defaults_recursively(inner, f"{path}.properties[{name}]", causes)
    if schema.items is not None:
        _validate_defaults_recursively(schema.items, f"{path}.items", causes)


def _validate_default_value(schema: StructuralSchema, path: str, causes: list[Cause]) -> None:
    where, value = f"{path}.default", orjson.loads(schema.default_bytes)
    if value is None and not schema.nullable:
        causes.append(field.invalid(where, None, "must not be null"))
        return
    unknown: list[str] = []
    schema.prune(value, "", unknown)
    embedded = [
        (part, f"{at}." if at else "") for inner, part, at in schema.parts_with_extensions(value, "") if inner.embedded
    ]
    in_metadata = tuple(f"{prefix}metadata." for _, prefix in embedded)  # pruned only when the default is applied
    if any(not at.startswith(in_metadata) for at in unknown) or any(schema.objects_without_schema(value)):
        detail = "must not have unknown fields"
        causes.append(field.invalid(where, orjson.loads(schema.default_bytes), detail))
    relative: list[Cause] = []
    for part, prefix in embedded:
        if type(part) is dict:
            validate_embedded(part, prefix, relative)
    if not relative:
        with formats.validating_default():
            schema.validate_constraints(orjson.loads(schema.default_bytes), "", relative)
    causes += [
        replace(cause, field=where if cause.field in ("", "<nil>") else f"{where}.{cause.field.removeprefix('.')}")
        for cause in relative
        if not isinstance(cause, IntOrStringCause)  # Kubernetes checks this only in objects
    ]


# If all versions agree on one of these fields, its errors use the v1beta1 field path.
_SHAREABLE_FIELDS = ("subresources", "additionalPrinterColumns", "selectableFields")
_SIMPLE_PATH_MESSAGE = "must be a simple json path starting with ."
MAX_SELECTABLE_FIELDS = 8  # upstream limit; a selector reads each field from every object


def validate_versions(spec: Object) -> list[Cause]:
    versions = spec.get("versions") or []
    if not versions:
        return [field.required("spec.versions", "must have at least one version")]
    causes = _validate_version_names(versions)
    storing = [version for version in versions if version.get("storage")]
    if len(storing) != 1:
        detail = "must have exactly one version marked as storage version"
        causes.append(field.invalid("spec.versions", [version.get("name") for version in versions], detail))
    schemas = [(version.get("schema") or {}).get("openAPIV3Schema") for version in versions]
    shared = all(one == schemas[0] for one in schemas)  # errors in a shared schema use the v1beta1 field path
    common = [
        name for name in _SHAREABLE_FIELDS if all(version.get(name) == versions[0].get(name) for version in versions)
    ]
    for i, (version, schema) in enumerate(zip(versions, schemas, strict=True)):
        where = f"spec.versions[{i}]"
        if schema is None:
            causes.append(field.required(f"{where}.schema.openAPIV3Schema"))
        elif not shared or i == 0:
            path = "spec.validation.openAPIV3Schema" if shared else f"{where}.schema.openAPIV3Schema"
            causes += validate_schema(schema, path, _has_status_subresource(versions if shared else [version]))
        subresources, printed, selectable = (
            f"spec.{name}" if name in common else f"{where}.{name}" for name in _SHAREABLE_FIELDS
        )
        causes += _validate_subresources(version.get("subresources") or {}, subresources)
        causes += _validate_columns(version.get("additionalPrinterColumns") or [], printed)
        causes += _validate_selectable_fields(version.get("selectableFields") or [], schema, selectable)
    return causes


def _has_status_subresource(versions: list[Object]) -> bool:
    return any((version.get("subresources") or {}).get("status") is not None for version in versions)


def validate_schema(schema: Object, path: str, has_status: bool = False) -> list[Cause]:
    """Validate the structure of a schema and, if that is valid, its defaults and CEL rules."""
    if not isinstance(schema, dict):
        return [field.invalid(path, schema, "must be a schema")]
    of_keywords = keywords.validate_keywords(schema, path, has_status)
    is_supported = not keywords.has_unsupported_keywords(of_keywords)
    if of_keywords:  # Kubernetes notices `$schema` only when it converts an otherwise valid schema
        of_keywords = [cause for cause in of_keywords if not cause.field.endswith(".$schema")] or [
            field.invalid(path, "", "OpenAPIV3Schema 'schema' is not supported")
        ]
    causes = structural.validate_structural(schema, path) if is_supported else []
    structural_schema = StructuralSchema(schema, root=True) if is_supported and not causes else None
    if structural_schema is not None:
        causes = validate_defaults(structural_schema, path)
    if not (structural.has_rules(schema) if structural_schema is None else structural_schema.has_rules):
        return causes + of_keywords
    from kubus.actors.apiserver.customresources.schema import rule_checks  # imported lazily because it loads CEL

    if structural_schema is not None:
        causes += rule_checks.validate_defaults_against_rules(structural_schema, path, causes)
    if causes or structural_schema is None:
        return causes + of_keywords + rule_checks.validate_rule_fields(schema, path)
    return rule_checks.validate_rules(structural_schema, path, of_keywords)


def _validate_version_names(versions: list[Object]) -> list[Cause]:
    causes: list[Cause] = []
    seen: set[str] = set()
    for i, version in enumerate(versions):
        name, where = version.get("name", ""), f"spec.versions[{i}].name"
        if not name:
            causes.append(field.required(where))
            continue
        causes += field.to_causes(where, name, names.dns_label_1035(name))
        if name in seen:
            causes.append(field.duplicate(where, name))
        seen.add(name)
        if version.get("deprecationWarning") and not version.get("deprecated"):
            detail = "can only be set for deprecated versions"
            where = f"spec.versions[{i}].deprecationWarning"
            causes.append(field.invalid(where, version["deprecationWarning"], detail))
    return causes


def _validate_subresources(subresources: Object, where: str) -> list[Cause]:
    scale = subresources.get("scale")
    if not scale:
        return []
    causes: list[Cause] = []
    for name, roots in (
        ("specReplicasPath", (".spec.",)),
        ("statusReplicasPath", (".status.",)),
        ("labelSelectorPath", (".spec.", ".status.")),
    ):
        path = scale.get(name, "")
        if not path:
            if name != "labelSelectorPath":
                causes.append(field.required(f"{where}.scale.{name}"))
            continue
        try:
            parse_simple_path(path)
        except JsonPathError:
            causes.append(field.invalid(f"{where}.scale.{name}", path, _SIMPLE_PATH_MESSAGE))
            continue
        if not path.startswith(roots):
            wanted = " or ".join(root[:-1] for root in roots)
            detail = f"should be a json path under {wanted}"
            causes.append(field.invalid(f"{where}.scale.{name}", path, detail))
    return causes


def _validate_columns(given: list[Object], where: str) -> list[Cause]:
    causes: list[Cause] = []
    for i, column in enumerate(given):
        at = f"{where}[{i}]"
        if not column.get("name"):
            causes.append(field.required(f"{at}.name"))
        for name, supported in (("type", columns.COLUMN_TYPES), ("format", columns.COLUMN_FORMATS)):
            detail = f"must be one of {','.join(sorted(supported))}"
            if column.get(name) and column[name] not in supported:
                causes.append(field.invalid(f"{at}.{name}", column[name], detail))
            elif name == "type" and not column.get(name):
                causes.append(field.required(f"{at}.type", detail))
        path = column.get("jsonPath", "")
        if not path:
            causes.append(field.required(f"{at}.JSONPath"))
            continue
        try:
            compile_path(path)
        except JsonPathError as error:
            causes.append(
                field.invalid(f"{at}.JSONPath", path, str(error) if path.startswith(".") else _SIMPLE_PATH_MESSAGE)
            )
    return causes


def _validate_selectable_fields(given: list[Object], schema: Object | None, where: str) -> list[Cause]:
    if schema is None:
        return [field.invalid(where, "", "may only be set when validations.schema is included")] if given else []
    causes: list[Cause] = []
    if len(given) > MAX_SELECTABLE_FIELDS:
        causes.append(field.too_many(where, len(given), MAX_SELECTABLE_FIELDS))
    seen: set[str] = set()
    for i, selectable in enumerate(given):
        at, path = f"{where}[{i}].jsonPath", selectable.get("jsonPath", "")
        if not path:
            causes.append(field.required(at))
            continue
        try:
            steps = parse_simple_path(path)
        except JsonPathError as error:
            causes.append(field.invalid(at, path, f"is an invalid path: {error}"))
            continue
        if steps[0] == "metadata":
            causes.append(field.invalid(at, path, "must not point to fields in metadata"))
        elif (wrong := _selectable_path_error(steps, schema)) is not None:
            causes.append(field.invalid(at, path, wrong))
        if path in seen:
            causes.append(field.duplicate(at, path))
        seen.add(path)
    return causes


def _selectable_path_error(steps: list[str], schema: Object) -> str | None:
    """Return why a path is not valid in a CRD's selectableFields, or None if it is valid."""
    for step in steps:
        inner = (schema.get("properties") or {}).get(step)
        if not isinstance(inner, dict):
            return "is an invalid path: does not refer to a valid field"
        schema = inner
    if schema.get("type") not in ("string", "boolean", "integer"):
        return (
            "must point to a field of type string, boolean or integer. "
            "Enum string fields and strings with formats are allowed."
        )
    return None


def unrecognized_formats(spec: Object) -> list[str]:
    """Return the formats in a CRD's schemas that validation ignores."""
    declared = ((schema["format"], schema.get("type", "")) for schema in all_schemas(spec) if schema.get("format"))
    return [*dict.fromkeys(name for name, kind in declared if not formats.is_recognized(name, kind))]


def all_schemas(spec: Object) -> list[Object]:
    """Return the schema of each version of a CRD, and all nested schemas."""
    schemas = [(version.get("schema") or {}).get("openAPIV3Schema") or {} for version in spec.get("versions") or ()]
    for schema in schemas:
        if not structural.is_plain_scalar(schema):
            schemas += [inner for inner, _ in structural.child_schemas(schema, "")]
            schemas += [inner for inner, _ in structural.logical_subschemas(schema, "")]
    return schemas
