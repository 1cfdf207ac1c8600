"""Build the OpenAPI documents that kubectl and client generators read.

OpenAPI v2 is a single document. v3 has one for each group version and each discovery path. URLs in the v3 index contain
a hash of the document's inputs, so clients can cache a document until it changes.

A document is assembled from compressed parts and is never held in memory in full. Parts for built-in resources are
built on first request and kept. The part for a custom resource is kept while the resource exists.
Building yields to the event loop after each part (`Steps`).
"""

import hashlib
import itertools
from collections.abc import Iterable, Mapping
from enum import Enum
from typing import Any, NamedTuple

import orjson

from kubus.actors.apiserver.resources.discovery import openapi_custom
from kubus.actors.apiserver.resources.discovery.openapi_operations import DELETE_OPTIONS, PATCH, STATUS, WATCH_EVENT
from kubus.actors.apiserver.resources.discovery.openapi_parts import (
    CompressedBytes,
    Document,
    DocumentPart,
    assemble_json_document,
)
from kubus.actors.apiserver.resources.discovery.openapi_paths import (
    LOG_FILE_PATH,
    PathItem,
    group_version_path,
    non_resource_paths,
    resource_paths,
)
from kubus.actors.apiserver.resources.discovery.openapi_rendering import (
    V2_REF_PREFIX,
    V3_REF_PREFIX,
    render_v2_path,
    render_v3_path,
    shared_parameters,
)
from kubus.actors.apiserver.resources.discovery.openapi_schemas import (
    DEFINITIONS_PER_STEP,
    collect_definitions,
    definition_names_by_kind,
)
from kubus.actors.apiserver.resources.resource import Registry, Resource
from kubus.actors.apiserver.resources.schema.definitions import openapi_checksum
from kubus.actors.apiserver.serializer.protobuf import openapi_v2 as protobuf
from kubus.api import features
from kubus.runtime.time_slice import Steps

CACHE_FORMAT_VERSION = 12  # increment whenever the content of the documents changes, to invalidate clients' caches
HASH_CHARS = 32

_BEARER_SCHEME_NAME = "BearerToken"
_SECURITY_SCHEMES = {
    _BEARER_SCHEME_NAME: {
        "type": "apiKey",
        "description": "Bearer Token authentication",
        "name": "authorization",
        "in": "header",
    }
}
_SECURITY_REQUIREMENTS: list[dict[str, list[str]]] = [{_BEARER_SCHEME_NAME: []}]
_COMMON_DEFINITIONS = (DELETE_OPTIONS, STATUS, PATCH, WATCH_EVENT)
_CUSTOM_RESOURCE_DEFINITIONS = (DELETE_OPTIONS, STATUS, PATCH, openapi_custom.OBJECT_META, openapi_custom.LIST_META)
_SCALE_DEFINITION = "io.k8s.api.autoscaling.v1.Scale"


class DocumentFormat(Enum):
    V2 = "v2"
    V2_PROTOBUF = "v2-protobuf"
    V3 = "v3"


class _CacheEntry(NamedTuple):
    """A cached part or hash of an OpenAPI document, which is valid until the resources that it describes change."""

    rows: list[Resource]
    value: Any


class OpenApiDocuments:
    """The builder and cache of the OpenAPI documents. Its methods are generators that pause to let other tasks run."""

    def __init__(self, registry: Registry) -> None:
        self._registry = registry
        self._builtin_parts: dict[str, list[DocumentPart]] = {}
        self._parts: dict[tuple[DocumentFormat, str, str], _CacheEntry] = {}  # by form, apiVersion and plural
        self._hashes: dict[tuple[str, str], _CacheEntry] = {}
        self._index: tuple[int, dict[str, str]] = (-1, {})
        self._evicted_at_generation = -1

    def v3_index(self) -> Steps[Mapping[str, str]]:
        """Return the hash of each v3 document by its name: `api/v1`, `apis/apps/v1`, `version`."""
        registry = self._registry
        generation = registry.generation
        if self._index[0] == generation:
            return self._index[1]
        groups = registry.groups()
        found = {name: _hash_document_inputs([name]) for name in non_resource_paths(_builtin_groups(registry))}
        for group, versions in groups.items():
            for version in versions:
                found[f"apis/{group}/{version}" if group else f"api/{version}"] = yield from self._hash_group_version(
                    group, version
                )
        self._index = generation, found
        return found

    def v2_etag(self, form: DocumentFormat) -> Steps[str]:
        """Return the ETag of the v2 document without building the document."""
        index = yield from self.v3_index()
        return _hash_document_inputs([form.value, *(f"{name}:{digest}" for name, digest in sorted(index.items()))])

    def v2_document(self, form: DocumentFormat) -> Steps[Document]:
        """Return the OpenAPI v2 document, which most client generators use."""
        rows = list(self._registry)
        custom = [row for row in rows if row.custom is not None]
        custom.sort(key=lambda row: (row.group, row.version, row.plural))
        builtin = [row for row in rows if row.custom is None]
        items = [*non_resource_paths(_builtin_groups(self._registry)).values(), LOG_FILE_PATH]
        items += [group_version_path(*found) for found in dict.fromkeys((row.group, row.version) for row in builtin)]
        parts = [*(yield from self._cached_builtin_document_parts("", form, builtin, items, _COMMON_DEFINITIONS))]
        for row in custom:
            parts.append((yield from self._document_part_for_crd(row, form)))
        if form is DocumentFormat.V2_PROTOBUF:
            return Document([(b"", part.definitions) for part in parts], b"")
        rest = {"parameters": shared_parameters(), "securityDefinitions": _SECURITY_SCHEMES}
        start = b'{"swagger":"2.0","info":' + orjson.dumps(_document_info()) + b',"paths":{'
        return assemble_json_document(
            start, parts, b'},"definitions":{', b"}," + orjson.dumps({**rest, "security": _SECURITY_REQUIREMENTS})[1:]
        )

    def v3_document(self, name: str) -> Steps[Document | None]:
        """Return the OpenAPI v3 document with this name, or None if it does not exist."""
        found = non_resource_paths(_builtin_groups(self._registry)).get(name)
        if found is not None:
            items = [found, LOG_FILE_PATH] if name == "logs" else [found]
            return _assemble_v3_document(
                (yield from self._cached_builtin_document_parts(name, DocumentFormat.V3, [], items, ()))
            )
        group, version = parse_document_name(name)
        rows = self._registry.resources_in_group_version(group, version)
        if not rows:
            return None
        builtin = [row for row in rows if row.custom is None]
        custom = [row for row in rows if row.custom is not None]
        items = [group_version_path(group, version)] if builtin else []
        needed = (
            *(_COMMON_DEFINITIONS if builtin else ()),
            *((*_CUSTOM_RESOURCE_DEFINITIONS, _SCALE_DEFINITION) if custom else ()),
        )
        cache_name = name if builtin else "custom"
        parts = [
            *(yield from self._cached_builtin_document_parts(cache_name, DocumentFormat.V3, builtin, items, needed))
        ]
        for row in custom:
            parts.append((yield from self._document_part_for_crd(row, DocumentFormat.V3)))
        return _assemble_v3_document(parts)

    def _hash_group_version(self, group: str, version: str) -> Steps[str]:
        """Return a hash that changes whenever the OpenAPI v3 document of a group version changes."""
        rows, cached = self._registry.resources_in_group_version(group, version), self._hashes.get((group, version))
        if cached is not None and cached.rows == rows:
            return cached.value
        digests = []
        for row in rows:
            digests.append(_resource_fingerprint(row))
            if row.custom is not None:
                yield
        self._hashes[group, version] = _CacheEntry(rows, _hash_document_inputs(digests))
        return self._hashes[group, version].value

    def _document_part_for_crd(self, row: Resource, form: DocumentFormat) -> Steps[DocumentPart]:
        """Return the compressed OpenAPI paths and definitions of one custom resource."""
        self._evict_deleted_crds()
        key = (form, row.api_version, row.plural)
        cached = self._parts.get(key)
        if cached is None or cached.rows != [row]:
            prefix, is_v2 = (V3_REF_PREFIX, False) if form is DocumentFormat.V3 else (V2_REF_PREFIX, True)
            paths = _render_paths(form, resource_paths(row, definition_names_by_kind([row])))
            cached = self._parts[key] = _CacheEntry(
                [row], _encode_document_part(form, paths, openapi_custom.build_component_schemas(row, prefix, is_v2))
            )
            yield
        return cached.value

    def _evict_deleted_crds(self) -> None:
        """Drop the cached OpenAPI paths and definitions of custom resources that no longer exist."""
        registry = self._registry
        if self._evicted_at_generation == registry.generation:
            return
        self._evicted_at_generation = registry.generation
        existing = {(row.api_version, row.plural): row for row in registry if row.custom is not None}
        gone = [key for key, cached in self._parts.items() if existing.get(key[1:]) is not cached.rows[0]]
        for key in gone:
            del self._parts[key]
        for version in [key for key in self._hashes if not registry.resources_in_group_version(*key)]:
            del self._hashes[version]

    def _cached_builtin_document_parts(
        self, name: str, form: DocumentFormat, rows: list[Resource], items: list[PathItem], needed: Iterable[str]
    ) -> Steps[list[DocumentPart]]:
        """Return the compressed OpenAPI paths and definitions of built-in resources, from the cache if possible.

        The definitions cover the resources in `rows`, the responses of the paths in `items`, and the names in `needed`.
        """
        digest = _hash_document_inputs(
            [name, form.value, *map(_resource_fingerprint, rows), *(item.path for item in items), *needed]
        )
        if digest not in self._builtin_parts:
            self._builtin_parts[digest] = yield from _build_builtin_document_parts(form, rows, items, needed)
        return self._builtin_parts[digest]


def _build_builtin_document_parts(
    form: DocumentFormat, rows: list[Resource], items: list[PathItem], needed: Iterable[str]
) -> Steps[list[DocumentPart]]:
    """Build the compressed OpenAPI paths and definitions of built-in resources."""
    names = definition_names_by_kind(rows)
    responses = [name for item in items for op in item.operations for name in op.responses.values()]
    definitions = yield from collect_definitions([*names.values(), *responses, *needed], form is not DocumentFormat.V3)
    found = list(definitions.items())
    parts = [_encode_document_part(form, _render_paths(form, items), {})]
    if form is DocumentFormat.V2_PROTOBUF:
        header = protobuf.encode_document_header(_document_info(), shared_parameters())
        parts.insert(0, DocumentPart(CompressedBytes.compress(b""), CompressedBytes.compress(header)))
    for row in rows:
        parts.append(_encode_document_part(form, _render_paths(form, resource_paths(row, names)), {}))
        yield
    for some in itertools.batched(found, DEFINITIONS_PER_STEP, strict=False):
        parts.append(_encode_document_part(form, {}, dict(some)))
        yield
    return parts


def parse_document_name(name: str) -> tuple[str, str]:
    """Return the group and version in a document name such as `api/v1` or `apis/apps/v1`."""
    first, _, rest = name.partition("/")
    group, _, version = rest.rpartition("/")
    return (group, version) if (first == "apis") == bool(group) and first in ("api", "apis") else ("", "")


def _document_info() -> dict[str, str]:
    return {"title": "Kubernetes", "version": features.current().git_version}


def _builtin_groups(registry: Registry) -> dict[str, None]:
    return dict.fromkeys(row.group for row in registry if row.custom is None)


def _hash_document_inputs(parts: Iterable[str]) -> str:
    text = "\n".join([features.current().version, openapi_checksum(), str(CACHE_FORMAT_VERSION), *parts])
    return hashlib.sha256(text.encode()).hexdigest().upper()[:HASH_CHARS]


def _resource_fingerprint(row: Resource) -> str:
    """Return a string that changes whenever the OpenAPI description of a resource changes."""
    parts = [f"{part.name}:{part.group_version}:{part.kind}:{part.verbs}" for part in row.subresources.values()]
    digest = "" if row.custom is None else openapi_custom.schema_digest(row)
    return " ".join(
        [row.api_version, row.kind, row.list_kind, row.plural, str(row.namespaced), *row.verbs, *parts, digest]
    )


def _render_paths(form: DocumentFormat, items: Iterable[PathItem]) -> dict[str, Any]:
    write = render_v3_path if form is DocumentFormat.V3 else render_v2_path
    return {item.path: write(item) for item in items}


def _encode_document_part(form: DocumentFormat, paths: dict[str, Any], definitions: dict[str, Any]) -> DocumentPart:
    if form is DocumentFormat.V2_PROTOBUF:
        return DocumentPart(
            CompressedBytes.compress(b""), CompressedBytes.compress(protobuf.encode(paths, definitions))
        )
    return DocumentPart(
        CompressedBytes.compress(orjson.dumps(paths)[1:-1]), CompressedBytes.compress(orjson.dumps(definitions)[1:-1])
    )


def _assemble_v3_document(parts: list[DocumentPart]) -> Document:
    start = b'{"openapi":"3.0.0","info":' + orjson.dumps(_document_info()) + b',"paths":{'
    schemes, requirements = orjson.dumps(_SECURITY_SCHEMES), orjson.dumps(_SECURITY_REQUIREMENTS)
    end = b'},"securitySchemes":%b},"security":%b}' % (schemes, requirements)
    return assemble_json_document(start, parts, b'},"components":{"schemas":{', end)
