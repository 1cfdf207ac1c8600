"""The registry of all resources that this API server serves: built-in ones and those of established CRDs.

It follows CRDs in the watch cache synchronously, so a change is served by the time a client can read it. The served
resources depend only on the stored CRDs and their conditions, so all API servers agree.
"""

import hashlib
from collections.abc import Callable
from dataclasses import replace
from typing import NamedTuple

import orjson

from kubus.actors.apiserver.customresources import conditions
from kubus.actors.apiserver.customresources.definition import crd_resource
from kubus.actors.apiserver.customresources.resources import build_resources, crd_without_schemas, storage_prefix
from kubus.actors.apiserver.customresources.versions import BatchConverter, ServedVersion
from kubus.actors.apiserver.resources.registry import METRICS_GROUP
from kubus.actors.apiserver.resources.resource import Registry, Resource
from kubus.actors.apiserver.resources.schema import custom_schemas
from kubus.actors.apiserver.storage.cache.entry import DELETED, CacheEvent, Entry
from kubus.actors.apiserver.storage.cache.watch_cache import WatchCache
from kubus.api.meta import Object, is_terminating
from kubus.runtime.time_slice import Steps

Converter = Callable[[Object], BatchConverter | None]  # takes a CRD

# Groups that are add-ons in Kubernetes. Kubus serves them itself until an APIService names another server.
REPLACEABLE_GROUPS = frozenset({METRICS_GROUP})


class ServedResources(Registry):
    """The resource registry of one API server. `on_change` is called with the name of each changed or deleted CRD."""

    def __init__(self, builtin: Registry, cache: WatchCache) -> None:
        super().__init__(builtin, builtin.internal.values())
        self._builtin_groups = dict(builtin.groups())
        self._cache = cache
        self._definitions: dict[str, Object] = {}  # without their schemas
        self._by_group: dict[str, dict[str, Object]] = {}
        self._read_ahead: dict[bytes, _CachedCrd] = {}  # CRDs decoded ahead of a cache reload
        self._rows: dict[str, list[Resource]] = {}  # by CRD name
        self._identities: dict[str, bytes] = {}  # digest of the CRD fields that `_rows` was built from
        self.converter_of: Converter = lambda definition: None
        self.on_change: Callable[[str], None] = lambda name: None
        self._by_version: dict[tuple[str, str], list[Resource]] = {}
        self._replaced_rows: dict[tuple[str, str], list[Resource]] = {}  # resources that an APIService took over
        self._indexed = -1
        cache.observe(crd_resource(), self._on_cache_reloaded, self._on_crd_event, self._decode_crds_before_reload)

    def crds(self) -> list[Object]:
        """Return all CRDs, without their schemas."""
        return list(self._definitions.values())

    def crds_in_group(self, group: str) -> list[Object]:
        """Return the CRDs of a group, without their schemas."""
        return list(self._by_group.get(group, {}).values())

    def definition(self, name: str) -> Object | None:
        return self._definitions.get(name)

    def is_builtin(self, group: str) -> bool:
        return group in self._builtin_groups

    def stop_serving(self, group: str, version: str) -> None:
        """Stop serving a built-in group version, because an APIService assigns it to an extension API server."""
        rows = self.resources_in_group_version(group, version)
        if group in REPLACEABLE_GROUPS and rows:
            for row in rows:
                self.remove(row)
            self._replaced_rows[group, version] = rows

    def resume_serving(self, group: str, version: str) -> None:
        """Resume serving a built-in group version that an APIService had assigned to an extension API server."""
        for row in self._replaced_rows.pop((group, version), ()):
            self.add(row)

    def resources_in_group_version(self, group: str, version: str) -> list[Resource]:
        """Return the resources of a group version, from an index that avoids scanning hundreds of CRDs."""
        if self._indexed != self.generation:
            self._by_version = {}
            for row in self:
                self._by_version.setdefault((row.group, row.version), []).append(row)
            self._indexed = self.generation
        return list(self._by_version.get((group, version), ()))

    def _decode_crds_before_reload(self, entries: list[Entry]) -> Steps[None]:
        """Decode all CRDs before a watch cache reload, yielding to other tasks because there may be thousands."""
        self._read_ahead = {}
        for entry in entries:
            self._read_ahead[entry.key] = _CachedCrd.from_entry(entry)
            yield

    def _on_cache_reloaded(self, entries: list[Entry]) -> None:
        read, self._read_ahead = self._read_ahead, {}
        names = set()
        for entry in entries:
            known = read.get(entry.key)
            names.add(
                self._register_crd(
                    known if known is not None and known.entry is entry else _CachedCrd.from_entry(entry)
                )
            )
        for name in [name for name in self._definitions if name not in names]:
            self._unregister_crd(name)

    def _on_crd_event(self, event: CacheEvent) -> None:
        if event.kind == DELETED:
            self._unregister_crd(event.entry.key.rpartition(b"/")[2].decode())
        else:
            self._register_crd(_CachedCrd.from_entry(event.entry))

    def _register_crd(self, known: _CachedCrd) -> str:
        definition, identity = known.definition, known.identity
        name: str = definition["metadata"]["name"]
        self._definitions[name] = definition
        self._by_group.setdefault(definition["spec"]["group"], {})[name] = definition
        if identity != self._identities.get(name, b""):
            self._remove_resources(name)
            if identity:
                self._add_resources(known)
                self._identities[name] = identity
        if identity and is_terminating(definition):
            self._stop_creation(name)
        self.on_change(name)
        return name

    def _unregister_crd(self, name: str) -> None:
        definition = self._definitions.pop(name, None)
        self._remove_resources(name)
        if definition is not None:
            group = self._by_group[definition["spec"]["group"]]
            del group[name]
            if not group:
                del self._by_group[definition["spec"]["group"]]
            self._cache.discard(storage_prefix(definition))
        self.on_change(name)

    def _add_resources(self, known: _CachedCrd) -> None:
        definition = known.definition
        stored = self._cache.add(storage_prefix(definition))
        rows = build_resources(definition, known.entry, stored, self.converter_of(definition))
        for row in rows:
            if self.lookup(row.group, row.version, row.plural) is None:  # never shadow a built-in resource
                self.add(row)
                assert isinstance(row.custom, ServedVersion)
                custom_schemas()[row.api_version, row.kind] = row.custom.shape
        self._rows[definition["metadata"]["name"]] = rows

    def _stop_creation(self, name: str) -> None:
        """Remove the verb `create`. The caches stay, because their watches must report the deletion of the objects."""
        rows = self._rows[name]
        for i, row in enumerate(rows):
            if "create" in row.verbs and self.lookup(row.group, row.version, row.plural) is row:
                rows[i] = replace(row, verbs=tuple(verb for verb in row.verbs if verb != "create"))
                self.remove(row)
                self.add(rows[i])

    def _remove_resources(self, name: str) -> None:
        self._identities.pop(name, None)
        for row in self._rows.pop(name, ()):
            if self.lookup(row.group, row.version, row.plural) is row:
                self.remove(row)
                custom_schemas().pop((row.api_version, row.kind), None)
            assert isinstance(row.custom, ServedVersion)
            row.custom.close()


class _CachedCrd(NamedTuple):
    """A CRD from the watch cache, without its schemas. `identity` changes when its resources must be rebuilt."""

    entry: Entry
    definition: Object
    identity: bytes

    @classmethod
    def from_entry(cls, entry: Entry) -> _CachedCrd:
        definition, spec = crd_without_schemas(entry)
        identity = _serving_config_digest(definition, bytes(spec)) if conditions.is_established(definition) else b""
        return cls(entry, definition, identity)


def _serving_config_digest(definition: Object, spec: bytes) -> bytes:
    """Return a digest of the CRD fields that determine how its resources are served. When the digest changes, the
    resources are rebuilt and their watches are closed.
    """
    parts = [definition["metadata"]["uid"], definition["status"]["acceptedNames"]]
    return hashlib.sha256(orjson.dumps(parts) + spec).digest()
