"""Load the upstream OpenAPI definitions and reduce them to the compact form that decoding and patching need.

`definitions.json.gz` holds over 1 MB of JSON, mostly descriptions (see `NOTICE` for its authors). The compact form is a
tenth of that and is cached on disk, so only the first process reads the full file. A damaged cache is rebuilt, and an
unwritable one only causes a warning. Definitions stay raw JSON until first use.

A compact type is a leaf name ("string", "int32", "quantity", ...), {"ref": name}, {"list": type} or {"map": type}. The
dicts may also have "strategy" and "key" for strategic merge patch. For server-side apply they may have "topology"
("map" or "set" for lists, otherwise "atomic" or "granular") and "keys".

A compact definition is {"fields": {name: type}, "required": [name], "omitted": [name], "zeros": {name: value}}, plus
"topology" if it is atomic. "omitted" lists the fields that are dropped when empty, and "zeros" those that never are.
"""

import os
import zlib
from pathlib import Path
from typing import Any

import msgspec

from kubus.actors.apiserver.resources.schema.omitempty import omitempty_fields, zero_values
from kubus.runtime.process.logging import get_logger
from kubus.runtime.system.files import atomic_write
from kubus.thread_safety import prepared

# After changing one of these versions, regenerate SOURCE with `python -m tests.vendor_schemas`.
SCHEMA_VERSION = "v1.36.0"
SOURCE_VERSION = "1.37.0"  # the release of kubernetes-validate that SOURCE is taken from; part of every cache key
DEFINITIONS_FILE = Path(__file__).with_name("definitions.json.gz")
GZIP_FORMAT = 16 + zlib.MAX_WBITS
CACHE_FORMAT_VERSION = 7  # increment whenever the output of `to_compact_definitions` changes, to invalidate caches

LOG = get_logger("apiserver.schema")

_LEAF_TYPES_BY_DEFINITION = {
    "io.k8s.apimachinery.pkg.api.resource.Quantity": "quantity",
    "io.k8s.apimachinery.pkg.util.intstr.IntOrString": "intstr",
    "io.k8s.apimachinery.pkg.apis.meta.v1.Time": "time",
    "io.k8s.apimachinery.pkg.apis.meta.v1.MicroTime": "microtime",
}
_LEAF_TYPES_BY_FORMAT = {"byte": "bytes", "int32": "int32", "int64": "int64", "date-time": "time", "double": "double"}
_LEAF_TYPES_BY_JSON_TYPE = {"string": "string", "boolean": "bool", "integer": "int64", "number": "double"}


class CompactDefinitions(msgspec.Struct):
    """The content of the cache file: compact definitions by name, and definition names by "apiVersion/Kind"."""

    kinds: dict[str, str]
    definitions: dict[str, msgspec.Raw]


def read_full_definitions() -> dict[str, msgspec.Raw]:
    """Return the full definitions by name, each still JSON text."""
    document = msgspec.json.decode(
        zlib.decompress(DEFINITIONS_FILE.read_bytes(), GZIP_FORMAT), type=dict[str, msgspec.Raw]
    )
    return msgspec.json.decode(document["$defs"], type=dict[str, msgspec.Raw])


def non_null_type(schema: dict) -> str:
    """Return the non-null type of a schema. The source file writes `type: string` as `type: [string, null]`."""
    kind = schema.get("type", "")
    if isinstance(kind, list):
        return next((k for k in kind if k != "null"), "")
    return kind


def ref_name(schema: dict) -> str:
    """Return the name of the OpenAPI definition that a schema's `$ref` points to, or "" if it has no `$ref`."""
    return schema.get("$ref", "").rpartition("/")[2]


def to_compact_type(schema: dict, leaves: dict[str, str]) -> Any:
    """Reduce an OpenAPI schema to the type information that decoding and patching need.

    `leaves` maps the names of the definitions that are not objects, such as Quantity, to their scalar types.
    """
    if ref := ref_name(schema):
        found: Any = leaves.get(ref) or {"ref": ref}
    elif non_null_type(schema) == "array":
        found = {"list": to_compact_type(schema["items"], leaves)}
    elif "additionalProperties" in schema:
        found = {"map": to_compact_type(schema["additionalProperties"], leaves)}
    elif non_null_type(schema) == "object" or not non_null_type(schema):
        found = "any"
    else:
        found = _LEAF_TYPES_BY_FORMAT.get(schema.get("format", "")) or _LEAF_TYPES_BY_JSON_TYPE[non_null_type(schema)]
    return _add_patch_strategy(_add_list_or_map_topology(found, schema), schema)


def _add_list_or_map_topology(found: Any, schema: dict) -> Any:
    """Copy x-kubernetes-list-type, its keys or x-kubernetes-map-type from an OpenAPI schema to its reduced form."""
    topology = schema.get("x-kubernetes-list-type") or schema.get("x-kubernetes-map-type") or ""
    if isinstance(found, str) or not topology or ("list" in found and topology == "atomic"):
        return found
    found["topology"] = topology
    if keys := schema.get("x-kubernetes-list-map-keys"):
        found["keys"] = keys
    return found


def _add_patch_strategy(found: Any, schema: dict) -> Any:
    strategy = schema.get("x-kubernetes-patch-strategy", "")
    if not strategy or isinstance(found, str):
        return found
    found["strategy"] = strategy.split(",")
    if key := schema.get("x-kubernetes-patch-merge-key"):
        found["key"] = key
    return found


def to_compact_definitions(full: dict[str, msgspec.Raw]) -> CompactDefinitions:
    """Reduce all OpenAPI definitions to the type information that decoding and patching need."""
    schemas: dict[str, dict] = {name: msgspec.json.decode(raw) for name, raw in full.items()}
    leaves = {name: _scalar_type_name(name, schema) for name, schema in schemas.items() if "properties" not in schema}
    kinds: dict[str, str] = {}
    definitions: dict[str, msgspec.Raw] = {}
    for name, schema in schemas.items():
        if name in leaves:
            continue
        for gvk in schema.get("x-kubernetes-group-version-kind", ()):
            kinds[f"{gvk['group']}/{gvk['version']}/{gvk['kind']}".lstrip("/")] = name
        fields = {key: to_compact_type(value, leaves) for key, value in schema["properties"].items()}
        required = schema.get("required", [])
        shape = {"fields": fields, "required": required, "omitted": omitempty_fields(name, fields, required)}
        shape["zeros"] = zero_values(name, fields, required)
        if topology := schema.get("x-kubernetes-map-type"):
            shape["topology"] = topology
        definitions[name] = msgspec.Raw(msgspec.json.encode(shape))
    return CompactDefinitions(kinds, definitions)


def _scalar_type_name(name: str, schema: dict) -> str:
    return _LEAF_TYPES_BY_DEFINITION.get(name) or _LEAF_TYPES_BY_JSON_TYPE.get(non_null_type(schema), "any")


def write_atomically(path: Path, data: bytes) -> None:
    """Write a cache file atomically. An OSError is only logged, because the cache is optional."""
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        atomic_write(path, data, beside=f"{os.getpid()}.new")
    except OSError as error:
        LOG.warning("could not write a schema cache file", path=str(path), error=str(error))


def read_compact_definitions(cache_dir: Path | None) -> CompactDefinitions:
    """Return the reduced OpenAPI definitions from the cache directory, or build them and write them there."""
    if cache_dir is None:
        return to_compact_definitions(read_full_definitions())
    path = cache_dir / f"schemas-{SCHEMA_VERSION}-{SOURCE_VERSION}-{CACHE_FORMAT_VERSION}.json"
    try:
        return msgspec.json.decode(path.read_bytes(), type=prepared(CompactDefinitions))
    except FileNotFoundError:
        LOG.info("compiling schemas", path=str(path))
    except (OSError, msgspec.DecodeError) as error:
        LOG.warning("the schema cache is damaged; rebuilding it", path=str(path), error=str(error))
    made = to_compact_definitions(read_full_definitions())
    write_atomically(path, msgspec.json.encode(made))
    return made
