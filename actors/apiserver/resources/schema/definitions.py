"""Read the API definitions of a Kubernetes version.

`tests/tools/apigen` generates the files, and `NOTICE` names the authors.

`openapi.txt.gz` has the OpenAPI definitions, which are mostly descriptions. `compact.txt.gz` has only what decoding and
patching need. Each line is `NAME VERSIONS JSON`, so versions share a definition that has not changed. Definitions stay
raw JSON until first use.

A compact type is a leaf name ("string", "int32", "quantity", ...), {"ref": name}, {"list": type} or {"map": type}. The
dicts may also have "strategy" and "key" for strategic merge patch. For server-side apply they may have "topology"
("map" or "set" for lists, otherwise "atomic" or "granular") and "keys".

A compact definition is {"fields": {name: type}, "required": [name], "omitted": [name], "zeros": {name: value}}, plus
"topology" if it is atomic. "omitted" lists the fields that are dropped when empty, and "zeros" those that never are.
"""

import os
from functools import cache
from pathlib import Path

from isal import igzip

OPENAPI_FILE = Path(__file__).with_name("openapi.txt.gz")
COMPACT_FILE = Path(__file__).with_name("compact.txt.gz")
KINDS_RECORD = "kinds"  # in COMPACT_FILE: the definition names by "apiVersion/Kind"
_GZIP_TRAILER_BYTES = 8  # the CRC-32 and the size of the content


def read_definitions(path: Path, version: str) -> dict[str, bytes]:
    """Return the definitions of a version such as "1.36" by name, as JSON text."""
    definitions, wanted = {}, version.encode()
    with igzip.open(path) as lines:
        for line in lines:
            name, versions, text = line.split(b" ", 2)
            if wanted in versions.split(b","):
                definitions[name.decode()] = text
    assert definitions, f"{path} has no definitions for Kubernetes {version}"
    return definitions


@cache
def openapi_checksum() -> str:
    """Return a string that changes with the content of OPENAPI_FILE, for cache keys."""
    with OPENAPI_FILE.open("rb") as file:
        file.seek(-_GZIP_TRAILER_BYTES, os.SEEK_END)
        return file.read().hex()


def non_null_type(schema: dict) -> str:
    """Return the non-null type of a schema. The source file writes `type: string` as `type: [string, null]`."""
    kind = schema.get("type", "")
    if isinstance(kind, list):
        return next((k for k in kind if k != "null"), "")
    return kind


def ref_name(schema: dict) -> str:
    """Return the name of the OpenAPI definition that a schema's `$ref` points to, or "" if it has no `$ref`."""
    return schema.get("$ref", "").rpartition("/")[2]
