"""Build the OpenAPI documents that kubectl and client generators read.

OpenAPI v2 is a single document. v3 has one for each group version and each discovery path. URLs in the v3 index contain
a hash of the document's inputs, so clients can cache a document until it changes.

A document is assembled from compressed parts and is never held in memory in full. Parts for built-in resources are
built once and stored in the cache directory. The part for a custom resource is built on first request and kept while
the resource exists. Building yields to the event loop after each part (`Steps`).
"""

import hashlib
from collections.abc import Iterable, Mapping
from enum import Enum
from typing import Any, NamedTuple

import msgspec
import orjson

from kubus.actors.apiserver.request.steps import Steps
from kubus.actors.apiserver.resources import schema
from kubus.actors.apiserver.resources.discovery import openapi_custom
from kubus.actors.apiserver.resources.discovery.openapi_operations import DELETE_OPTIONS, PATCH, STATUS, WATCH_EVENT
from kubus.actors.apiserver.resources.discovery.openapi_parts import Document, Part, Zipped, joined, of_file, to_file
from kubus.actors.apiserver.resources.discovery.openapi_paths import (
    LOG_FILE,
    PathItem,
    paths_of,
    root_of_version,
    roots,
)
from kubus.actors.apiserver.resources.discovery.openapi_rendering import (
    DEFINITIONS,
    SCHEMAS,
    shared_parameters,
    version_three,
    version_two,
)
from kubus.actors.apiserver.resources.discovery.openapi_schemas import DEFINITIONS_PER_STEP, definitions_of, kinds_of
from kubus.actors.apiserver.resources.resource import Registry, Resource
from kubus.actors.apiserver.resources.schema.definitions import SCHEMA_VERSION, SOURCE_VERSION, write_atomically
from kubus.actors.apiserver.serializer.protobuf import openapi_v2 as protobuf

FORMAT = 9  # increment whenever the content of the documents changes, to invalidate caches
HASH_CHARS = 32

_INFO = {"title": "Kubernetes", "version": SCHEMA_VERSION}
_BEARER = "BearerToken"
_IN_HEADER = {"description": "Bearer Token authentication", "name": "authorization", "in": "header"}
_SECURED: list[dict[str, list[str]]] = [{_BEARER: []}]
_ALWAYS = (DELETE_OPTIONS, STATUS, PATCH, WATCH_EVENT)
_OF_CUSTOM = (DELETE_OPTIONS, STATUS, PATCH, openapi_custom.OBJECT_META, openapi_custom.LIST_META)
_SCALE = "io.k8s.api.autoscaling.v1.Scale"


class Form(Enum):
    V2 = "v2"
    V2_PROTOBUF = "v2-protobuf"
    V3 = "v3"


class _Cached(NamedTuple):
    """A cached value, which is valid until the resources in `rows` change."""

    rows: list[Resource]
    made: Any


class Documents:
    """The OpenAPI documents of a registry. Methods return `Steps` and cache parts between calls."""

    def __init__(self, registry: Registry) -> None:
        self._registry = registry
        self._bases: dict[str, list[Part]] = {}
        self._parts: dict[tuple[Form, str, str], _Cached] = {}  # by form, apiVersion and plural
        self._hashes: dict[tuple[str, str], _Cached] = {}
        self._index: tuple[int, dict[str, str]] = (-1, {})
        self._pruned = -1

    def index(self) -> Steps[Mapping[str, str]]:
        """Return the hash of each v3 document by its name: `api/v1`, `apis/apps/v1`, `version`."""
        registry = self._registry
        generation = registry.generation
        if self._index[0] == generation:
            return self._index[1]
        groups = registry.groups()
        found = {name: _hash([name]) for name in roots(_builtin_groups(registry))}
        for group, versions in groups.items():
            for version in versions:
                found[f"apis/{group}/{version}" if group else f"api/{version}"] = yield from self._hash(group, version)
        self._index = generation, found
        return found

    def version_two_tag(self, form: Form) -> Steps[str]:
        """Return the ETag of the v2 document without building the document."""
        index = yield from self.index()
        return _hash([form.value, *(f"{name}:{digest}" for name, digest in sorted(index.items()))])

    def version_two(self, form: Form) -> Steps[Document]:
        """Return the OpenAPI v2 document, which most client generators use."""
        rows = list(self._registry)
        custom = sorted(filter(openapi_custom.is_custom, rows), key=lambda row: (row.group, row.version, row.plural))
        builtin = [row for row in rows if row.custom is None]
        items = [*roots(_groups_of(builtin)).values(), LOG_FILE]
        items += [root_of_version(*found) for found in dict.fromkeys((row.group, row.version) for row in builtin)]
        parts = [*(yield from self._base("", form, builtin, items, _ALWAYS))]
        for row in custom:
            parts.append((yield from self._custom(row, form)))
        if form is Form.V2_PROTOBUF:
            return Document([(b"", part.definitions) for part in parts], b"")
        rest = {"parameters": shared_parameters(), "securityDefinitions": {_BEARER: {"type": "apiKey", **_IN_HEADER}}}
        start = b'{"swagger":"2.0","info":' + orjson.dumps(_INFO) + b',"paths":{'
        return joined(start, parts, b'},"definitions":{', b"}," + orjson.dumps({**rest, "security": _SECURED})[1:])

    def version_three(self, name: str) -> Steps[Document | None]:
        """Return the OpenAPI v3 document with this name, or None if it does not exist."""
        found = roots(_builtin_groups(self._registry)).get(name)
        if found is not None:
            items = [found, LOG_FILE] if name == "logs" else [found]
            return _version_three((yield from self._base(name, Form.V3, [], items, ())))
        group, version = group_version_of(name)
        rows = self._registry.of_group_version(group, version)
        if not rows:
            return None
        builtin = [row for row in rows if row.custom is None]
        custom = [row for row in rows if row.custom is not None]
        items = [root_of_version(group, version)] if builtin else []
        needed = (*(_ALWAYS if builtin else ()), *((*_OF_CUSTOM, _SCALE) if custom else ()))
        parts = [*(yield from self._base(name if builtin else "custom", Form.V3, builtin, items, needed))]
        for row in custom:
            parts.append((yield from self._custom(row, Form.V3)))
        return _version_three(parts)

    def _hash(self, group: str, version: str) -> Steps[str]:
        """Return a hash of the inputs of a group version's document."""
        rows, kept = self._registry.of_group_version(group, version), self._hashes.get((group, version))
        if kept is not None and kept.rows == rows:
            return kept.made
        digests = []
        for row in rows:
            digests.append(_fingerprint(row))
            if row.custom is not None:
                yield
        self._hashes[group, version] = _Cached(rows, _hash(digests))
        return self._hashes[group, version].made

    def _custom(self, row: Resource, form: Form) -> Steps[Part]:
        """Return the document part for a custom resource."""
        self._prune()
        key = (form, row.api_version, row.plural)
        kept = self._parts.get(key)
        if kept is None or kept.rows != [row]:
            prefix, is_v2 = (SCHEMAS, False) if form is Form.V3 else (DEFINITIONS, True)
            paths = _paths(form, paths_of(row, kinds_of([row])))
            kept = self._parts[key] = _Cached([row], _part(form, paths, openapi_custom.components(row, prefix, is_v2)))
            yield
        return kept.made

    def _prune(self) -> None:
        """Drop the cached parts of resources that no longer exist."""
        registry = self._registry
        if self._pruned == registry.generation:
            return
        self._pruned = registry.generation
        there = {(row.api_version, row.plural): row for row in registry if row.custom is not None}
        gone = [key for key, kept in self._parts.items() if there.get(key[1:]) is not kept.rows[0]]
        for key in gone:
            del self._parts[key]
        for version in [key for key in self._hashes if not registry.of_group_version(*key)]:
            del self._hashes[version]

    def _base(
        self, name: str, form: Form, rows: list[Resource], items: list[PathItem], needed: Iterable[str]
    ) -> Steps[list[Part]]:
        """Return the parts for built-in resources from memory or the cache directory, or else build them.

        They include the definitions for `rows`, for the responses of `items`, and for the names in `needed`.
        """
        digest = _hash([name, form.value, *map(_fingerprint, rows), *(item.path for item in items), *needed])
        file = f"openapi-{form.value}-{name.replace('/', '_')}-{digest}"
        if file not in self._bases:
            parts = _read(file)
            if parts is None:
                parts = yield from _build_builtin_parts(form, rows, items, needed)
                _write(file, parts)
            self._bases[file] = parts
        return self._bases[file]


def _build_builtin_parts(
    form: Form, rows: list[Resource], items: list[PathItem], needed: Iterable[str]
) -> Steps[list[Part]]:
    """Build the document parts for built-in resources."""
    names = kinds_of(rows)
    answers = [name for item in items for op in item.operations for name in op.answers.values()]
    definitions = yield from definitions_of([*names.values(), *answers, *needed], form is not Form.V3)
    found = list(definitions.items())
    parts = [_part(form, _paths(form, items), {})]
    if form is Form.V2_PROTOBUF:
        parts.insert(0, Part(Zipped.of(b""), Zipped.of(protobuf.start(_INFO, shared_parameters()))))
    for row in rows:
        parts.append(_part(form, _paths(form, paths_of(row, names)), {}))
        yield
    for first in range(0, len(found), DEFINITIONS_PER_STEP):
        parts.append(_part(form, {}, dict(found[first : first + DEFINITIONS_PER_STEP])))
        yield
    return parts


def group_version_of(name: str) -> tuple[str, str]:
    """Return the group and version in a document name such as `api/v1` or `apis/apps/v1`."""
    first, _, rest = name.partition("/")
    group, _, version = rest.rpartition("/")
    return (group, version) if (first == "apis") == bool(group) and first in ("api", "apis") else ("", "")


def _groups_of(rows: Iterable[Resource]) -> dict[str, None]:
    return dict.fromkeys(row.group for row in rows)


def _builtin_groups(registry: Registry) -> dict[str, None]:
    return _groups_of(row for row in registry if row.custom is None)


def _hash(parts: Iterable[str]) -> str:
    text = "\n".join([SOURCE_VERSION, str(FORMAT), *parts])
    return hashlib.sha256(text.encode()).hexdigest().upper()[:HASH_CHARS]


def _fingerprint(row: Resource) -> str:
    """Return a string with every property of a resource that affects its documents, including a schema digest."""
    parts = [f"{part.name}:{part.group_version}:{part.kind}:{part.verbs}" for part in row.subresources.values()]
    digest = "" if row.custom is None else openapi_custom.digest_of(row)
    return " ".join(
        [row.api_version, row.kind, row.list_kind, row.plural, str(row.namespaced), *row.verbs, *parts, digest]
    )


def _paths(form: Form, items: Iterable[PathItem]) -> dict[str, Any]:
    write = version_three if form is Form.V3 else version_two
    return {item.path: write(item) for item in items}


def _part(form: Form, paths: dict[str, Any], definitions: dict[str, Any]) -> Part:
    if form is Form.V2_PROTOBUF:
        return Part(Zipped.of(b""), Zipped.of(protobuf.encode(paths, definitions)))
    return Part(Zipped.of(orjson.dumps(paths)[1:-1]), Zipped.of(orjson.dumps(definitions)[1:-1]))


def _version_three(parts: list[Part]) -> Document:
    scheme = {_BEARER: {"type": "apiKey", **_IN_HEADER}}
    start = b'{"openapi":"3.0.0","info":' + orjson.dumps(_INFO) + b',"paths":{'
    end = b'},"securitySchemes":' + orjson.dumps(scheme) + b'},"security":' + orjson.dumps(_SECURED) + b"}"
    return joined(start, parts, b'},"components":{"schemas":{', end)


def _read(name: str) -> list[Part] | None:
    """Read parts from the cache directory. Return None if the file is missing or unreadable."""
    if schema.SCHEMAS.cache_dir is None:
        return None
    try:
        return of_file((schema.SCHEMAS.cache_dir / name).read_bytes())
    except (OSError, msgspec.DecodeError):
        return None


def _write(name: str, parts: list[Part]) -> None:
    if schema.SCHEMAS.cache_dir is not None:
        write_atomically(schema.SCHEMAS.cache_dir / name, to_file(parts))
