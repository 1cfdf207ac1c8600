"""Render the schema files, whose format `kubus.actors.apiserver.resources.schema.definitions` describes."""

import json
from collections.abc import Iterator
from typing import Any

from kubus.actors.apiserver.resources.schema.definitions import KINDS_RECORD, non_null_type, ref_name
from kubus.actors.apiserver.resources.schema.leaves import SCALAR_TYPES
from tests.tools.apigen.inputs import Definitions, GoField, InputError, Release, is_stable

# Kubernetes corrects the `required` markers of OpenAPI in every release, without changing what it validates. The
# validation rules of Kubus complement the markers of this version, so all versions use them for the fields that it has.
REQUIRED_MARKERS_VERSION = "1.36"

_VERSION_INFO = "io.k8s.apimachinery.pkg.version.Info"  # the response of /version, which is never decoded
_GO_SCALARS = frozenset({"string", "bool", "int32", "int64", "float64"})
_LEAF_TYPES_BY_DEFINITION = {
    "io.k8s.apimachinery.pkg.api.resource.Quantity": "quantity",
    "io.k8s.apimachinery.pkg.util.intstr.IntOrString": "intstr",
    "io.k8s.apimachinery.pkg.apis.meta.v1.Time": "time",
    "io.k8s.apimachinery.pkg.apis.meta.v1.MicroTime": "microtime",
}
_LEAF_TYPES_BY_FORMAT = {"byte": "bytes", "int32": "int32", "int64": "int64", "date-time": "time", "double": "double"}
_LEAF_TYPES_BY_JSON_TYPE = {"string": "string", "boolean": "bool", "integer": "int64", "number": "double"}


def render_records(by_version: dict[str, Definitions]) -> bytes:
    """Return one line for each distinct value of each name. The values of a name are adjacent, to compress well."""
    lines = []
    for name in sorted({name for records in by_version.values() for name in records}):
        versions_by_text: dict[str, list[str]] = {}
        for version, records in by_version.items():
            if name in records:
                versions_by_text.setdefault(json.dumps(records[name], separators=(",", ":")), []).append(version)
        lines += [f"{name} {','.join(versions)} {text}\n" for text, versions in versions_by_text.items()]
    return "".join(lines).encode()


def compact_records(releases: list[Release]) -> dict[str, Definitions]:
    """Return the compact definitions of each version.

    A version also gets the stable types of later versions that it lacks, because Kubus stores the objects of a beta API
    in their stable form.
    """
    (baseline,) = (release.definitions for release in releases if release.version == REQUIRED_MARKERS_VERSION)
    records: dict[str, Definitions] = {}
    definitions: Definitions = {}
    kinds: dict[str, str] = {}
    for release in reversed(releases):
        definitions = {name: compact for name, compact in definitions.items() if is_stable(name)}
        definitions |= compact_definitions(release, baseline)
        kinds = {kind: name for kind, name in kinds.items() if is_stable(name)} | definitions_by_kind(release)
        records[release.version] = definitions | {KINDS_RECORD: dict(sorted(kinds.items()))}
    return dict(reversed(records.items()))


def definitions_by_kind(release: Release) -> dict[str, str]:
    return {
        f"{kind['group']}/{kind['version']}/{kind['kind']}".lstrip("/"): name
        for name, schema in release.definitions.items()
        for kind in schema.get("x-kubernetes-group-version-kind", ())
    }


def compact_definitions(release: Release, baseline: Definitions) -> Definitions:
    """Reduce the OpenAPI definitions of objects to what decoding and patching need."""
    leaves = {
        name: _LEAF_TYPES_BY_DEFINITION.get(name) or _LEAF_TYPES_BY_JSON_TYPE.get(non_null_type(schema), "any")
        for name, schema in release.definitions.items()
        if "properties" not in schema
    }
    definitions: Definitions = {}
    for name, schema in release.definitions.items():
        if name in leaves or name == _VERSION_INFO:
            continue
        fields = {key: to_compact_type(value, leaves) for key, value in schema["properties"].items()}
        go_fields = {field.name: field for field in _json_fields(release, name) if field.name in fields}
        if missing := sorted(fields.keys() - go_fields.keys()):
            raise InputError(f"the Go modules of {release.version} lack the fields {missing} of {name}")
        definitions[name] = {
            "fields": fields,
            "required": _required_fields(schema, baseline.get(name, schema)),
            "omitted": [key for key, compact in fields.items() if _is_omitted_when_empty(go_fields[key], compact)],
            "zeros": dict(_zero_values(go_fields, fields)),
        }
        if topology := schema.get("x-kubernetes-map-type"):
            definitions[name]["topology"] = topology
    return definitions


def _json_fields(release: Release, name: str) -> Iterator[GoField]:
    for field in release.structs.get(name, ()):
        if not field.is_inline:
            yield field
        else:
            yield from _json_fields(release, field.element)


def _required_fields(schema: dict, baseline: dict) -> list[str]:
    shared = [name for name in baseline.get("required", ()) if name in schema["properties"]]
    return shared + [name for name in schema.get("required", ()) if name not in baseline["properties"]]


def _is_collection(compact: Any) -> bool:
    return isinstance(compact, dict) and "ref" not in compact


def _is_omitted_when_empty(field: GoField, compact: Any) -> bool:
    """Lists and maps always are: Kubernetes stores Protobuf, in which an empty one is the same as an absent one."""
    return _is_collection(compact) or (field.type in {*_GO_SCALARS, "[]uint8"} and "omitempty" in field.options)


def _zero_values(go_fields: dict[str, GoField], fields: dict[str, Any]) -> Iterator[tuple[str, Any]]:
    """Yield the fields that Go serializes even if they are empty, with their values. `{}` is an empty struct."""
    for name, field in go_fields.items():
        compact = fields[name]
        can_be_nil = field.type.startswith(("*", "[]")) or _is_collection(compact)
        is_struct = not can_be_nil and field.type not in _GO_SCALARS  # `omitempty` has no effect on a struct
        if "omitzero" in field.options or ("omitempty" in field.options and not is_struct):
            continue
        yield name, None if can_be_nil else {} if isinstance(compact, dict) else SCALAR_TYPES[compact].zero


def to_compact_type(schema: dict, leaves: dict[str, str]) -> Any:
    """Reduce an OpenAPI schema to the type information that decoding and patching need.

    `leaves` maps the names of the definitions that are not objects, such as Quantity, to their scalar types.
    """
    if ref := ref_name(schema):
        compact: Any = leaves.get(ref) or {"ref": ref}
    elif non_null_type(schema) == "array":
        compact = {"list": to_compact_type(schema["items"], leaves)}
    elif "additionalProperties" in schema:
        compact = {"map": to_compact_type(schema["additionalProperties"], leaves)}
    elif non_null_type(schema) == "object" or not non_null_type(schema):
        compact = "any"
    else:
        compact = _LEAF_TYPES_BY_FORMAT.get(schema.get("format", "")) or _LEAF_TYPES_BY_JSON_TYPE[non_null_type(schema)]
    return _add_patch_strategy(_add_list_or_map_topology(compact, schema), schema)


def _add_list_or_map_topology(compact: Any, schema: dict) -> Any:
    """Copy x-kubernetes-list-type, its keys or x-kubernetes-map-type from an OpenAPI schema to its reduced form."""
    topology = schema.get("x-kubernetes-list-type") or schema.get("x-kubernetes-map-type") or ""
    if isinstance(compact, str) or not topology or ("list" in compact and topology == "atomic"):
        return compact
    compact["topology"] = topology
    if keys := schema.get("x-kubernetes-list-map-keys"):
        compact["keys"] = keys
    return compact


def _add_patch_strategy(compact: Any, schema: dict) -> Any:
    strategy = schema.get("x-kubernetes-patch-strategy", "")
    if not strategy or isinstance(compact, str):
        return compact
    compact["strategy"] = strategy.split(",")
    if key := schema.get("x-kubernetes-patch-merge-key"):
        compact["key"] = key
    return compact
