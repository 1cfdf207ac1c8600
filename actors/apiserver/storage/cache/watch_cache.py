"""The caches of all resources, fed by one datastore watch.

The cache contains every change up to its `revision`. For a linearizable read, `consistent_read` fetches the datastore's
current revision and waits until the cache has reached it.
"""

import asyncio
import heapq
import itertools
import math
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.storage.cache.entry import (
    CacheEvent,
    Entry,
    Fields,
    encode_error_event,
)
from kubus.actors.apiserver.storage.cache.resource_cache import ResourceCache
from kubus.actors.apiserver.storage.cache.stored_cache import StorageVersionCache
from kubus.actors.state.messages import Event, KeyValue
from kubus.api import errors
from kubus.runtime.time_slice import Steps, run_in_slices

REGISTRY_PREFIX = b"/registry/"
MAX_PENDING_OWN_WRITES = 1024  # writes of this process that are remembered until their watch events arrive

_COMMON_FIELDS = {
    "metadata.name": lambda obj: obj["metadata"]["name"],
    "metadata.namespace": lambda obj: obj["metadata"].get("namespace", ""),
}


class CacheLoad(NamedTuple):
    """A version that a client got before `began_s`, by the event loop's clock, is valid up to `last_valid_revision`."""

    began_s: float
    last_valid_revision: int


class WatchCache:
    """The caches of all resources, by storage prefix. It must not serve requests before it has loaded a snapshot."""

    def __init__(self, registry: Iterable[Resource]) -> None:
        self._caches: dict[bytes, ResourceCache] = {}
        for resource in sorted(registry, key=lambda r: r.conversion is not None):
            if not resource.is_virtual:
                self._add_builtin(resource)
        self.revision = 0
        self.loaded = False
        self.load = CacheLoad(-math.inf, 0)  # the latest
        self.unreadable: dict[bytes, errors.ApiError] = {}  # errors of stored objects that cannot be read, by key
        self._bookmarked_revision = 0  # the revision at which all watchers last received a bookmark
        self._first_load = asyncio.Event()
        self._order = itertools.count()
        self._waiting: list[tuple[int, int, asyncio.Future[None]]] = []
        self._own: dict[bytes, Entry] = {}  # entries of own writes whose watch events have not arrived
        self._on_replace: list[tuple[bytes, Callable[[list[Entry]], None]]] = []
        self._on_change: dict[bytes, list[Callable[[CacheEvent], None]]] = {}
        self._expecting: dict[bytes, Callable[[list[Entry]], Steps[None]]] = {}

    def observe(
        self,
        resource: Resource,
        on_replace: Callable[[list[Entry]], None],
        on_change: Callable[[CacheEvent], None],
        expect: Callable[[list[Entry]], Steps[None]] | None = None,
    ) -> None:
        """Register callbacks for every reload of a resource and for each of its changes, in order.

        The callbacks may call `add` and `discard`, because they run before other objects or later changes are applied.
        The optional generator function `expect` preprocesses the objects before a reload, pausing to let other tasks
        run.
        """
        if expect is not None:
            self._expecting[resource.storage_prefix] = expect
        self._on_replace.append((resource.storage_prefix, on_replace))
        self._on_change.setdefault(resource.storage_prefix, []).append(on_change)

    def add(self, prefix: bytes) -> StorageVersionCache:
        """Return the cache for a custom resource, creating an empty one if needed."""
        cache = self._caches.get(prefix)
        if cache is None:
            cache = self._caches[prefix] = StorageVersionCache(prefix, _COMMON_FIELDS)
            cache.horizon = cache.changed_revision = self.revision
        assert isinstance(cache, StorageVersionCache), f"{prefix!r} belongs to a built-in resource"
        return cache

    def discard(self, prefix: bytes) -> None:
        """Remove the cache of a custom resource."""
        self._caches.pop(prefix, None)

    def _add_builtin(self, resource: Resource) -> None:
        """Create the cache of a built-in resource, or extend the one that another API version of it already has."""
        prefix = resource.storage_prefix
        cache = self._caches.get(prefix)
        if cache is None:
            self._caches[prefix] = ResourceCache(prefix, {**_COMMON_FIELDS, **resource.selectable_fields})
        else:
            cache.fields = {**resource.selectable_fields, **cache.fields}

    def for_resource(self, resource: Resource) -> ResourceCache:
        """Return the cache that serves requests for a resource."""
        custom = resource.custom
        return self._caches[resource.storage_prefix] if custom is None else custom.cache

    def selectable_fields(self, resource: Resource) -> Fields:
        """Return the fields of a resource that field selectors can use, without creating a per-version cache."""
        custom = resource.custom
        return self._caches[resource.storage_prefix].fields if custom is None else custom.fields

    def for_prefix(self, prefix: bytes) -> ResourceCache:
        """Return the cache of the objects under a storage prefix, in their stored form."""
        return self._caches[prefix]

    def get(self, prefix: bytes, name: str) -> Entry | None:
        """Return a cached object in its stored form, or None. For a namespaced object, `name` is `namespace/name`."""
        return self._caches[prefix].entries.get(prefix + name.encode())

    def get_content(self, prefix: bytes, name: str) -> dict[str, Any]:
        """Like `get`, but return the decoded object for read-only use, or {} if it does not exist."""
        entry = self.get(prefix, name)
        return {} if entry is None else entry.content()

    def require(self, resource: Resource, namespace: str, name: str) -> Entry:
        """Return a cached object in the version of `resource`. Raises ApiError (NotFound)."""
        entry = self.for_resource(resource).entries.get(resource.key(namespace, name))
        if entry is None:
            raise errors.not_found(resource.group_resource, name)
        return entry

    def __iter__(self) -> Iterator[ResourceCache]:
        """Iterate over the caches that serve requests, including the per-version caches of custom resources."""
        for cache in list(self._caches.values()):
            if isinstance(cache, StorageVersionCache):
                yield from cache.followers
            else:
                yield cache

    def stored_caches(self) -> list[ResourceCache]:
        """Return one cache for each resource, with the objects in their stored form."""
        return list(self._caches.values())

    def for_key(self, key: bytes) -> ResourceCache | None:
        """Return the cache that a key belongs to, or None if its resource is not served."""
        end = key.find(b"/", len(REGISTRY_PREFIX)) + 1
        if not end or not key.startswith(REGISTRY_PREFIX):
            return None
        cache = self._caches.get(key[:end])
        if cache is None:
            end = key.find(b"/", end) + 1
            cache = self._caches.get(key[:end]) if end else None
        return cache

    async def prepare_reload(self, entries: Sequence[Entry]) -> None:
        """Run the callbacks that preprocess a datastore snapshot before it is loaded, without blocking other tasks."""
        for prefix, expect in self._expecting.items():
            await run_in_slices(expect([entry for entry in entries if entry.key.startswith(prefix)]))

    def check_readable(self, wanted: bytes) -> None:
        """Raise ApiError if the object at a key, or any object under a prefix, exists but is unreadable."""
        for key, error in self.unreadable.items():
            if key == wanted or (wanted.endswith(b"/") and key.startswith(wanted)):
                raise error.with_traceback(None)

    def replace(
        self, entries: Iterable[Entry], revision: int, unreadable: Mapping[bytes, errors.ApiError] | None = None
    ) -> None:
        """Reload from a snapshot. Open watches are closed, because they may have missed events."""
        self._own.clear()
        self.unreadable = dict(unreadable or {})
        entries = list(entries)
        for prefix, observer in self._on_replace:
            observer([entry for entry in entries if entry.key.startswith(prefix)])
        by_cache: dict[bytes, list[Entry]] = {prefix: [] for prefix in self._caches}
        for entry in entries:
            cache = self.for_key(entry.key)
            if cache is not None:
                by_cache[cache.prefix].append(entry)
        for prefix, cache in self._caches.items():
            cache.replace(by_cache[prefix], revision)
            for watcher in cache.watchers():
                watcher.close(encode_error_event(errors.gone("the watch cache was reloaded")))
        self.loaded = True
        self._first_load.set()
        self.revision = 0
        self._bookmarked_revision = revision
        self._advance_revision(revision)

    def apply(self, events: Iterable[Event], revision: int) -> None:
        """Apply all events up to `revision`, and then notify watchers and waiting readers."""
        touched: dict[bytes, ResourceCache] = {}
        own = self._own
        for event in events:
            kv = event.kv
            cache = self.for_key(kv.key)
            if cache is None:
                continue
            change: CacheEvent | None
            if self.unreadable:
                self.unreadable.pop(kv.key, None)
            if event.deleted:
                change = cache.delete(kv.key, kv.mod_revision)
            else:
                entry = own.pop(kv.key, None)
                if entry is None or entry.revision != kv.mod_revision:
                    try:
                        entry = Entry.from_stored(kv.key, kv.value, kv.mod_revision)
                    except errors.ApiError as error:
                        self._mark_unreadable(cache, kv, error)
                        continue
                change = cache.put(entry)
            touched[cache.prefix] = cache
            if change is not None:
                for observer in self._on_change.get(cache.prefix, ()):
                    observer(change)
        for cache in touched.values():
            cache.publish()
        self._advance_revision(revision)

    def _mark_unreadable(self, cache: ResourceCache, kv: KeyValue, error: errors.ApiError) -> None:
        """Record an unreadable object, and close the resource's watches with its error."""
        self.unreadable[kv.key] = error
        watchers = [watcher for one in (cache, *getattr(cache, "followers", ())) for watcher in one.watchers()]
        cache.replace([entry for entry in cache.entries.values() if entry.key != kv.key], kv.mod_revision)
        for watcher in watchers:
            watcher.close(encode_error_event(error))

    def remember_written_object(self, entry: Entry) -> None:
        """Remember an object that this server wrote, to reuse its cache entry when the watch event arrives."""
        if entry.revision > self.revision:
            if len(self._own) >= MAX_PENDING_OWN_WRITES:
                self._own.clear()
            self._own[entry.key] = entry

    def latest_known(self, prefix: bytes, key: bytes) -> Entry | None:
        """Return the version on which to base a write. It may be ahead of the cache, so reads must not use it."""
        return self._own.get(key) or self._caches[prefix].entries.get(key)

    async def wait_for(self, revision: int) -> None:
        """Wait until the cache has reached `revision`."""
        if self.revision < revision:
            waiter = asyncio.get_running_loop().create_future()
            self.resolve_future_at_revision(revision, waiter)
            await waiter

    async def wait_loaded(self) -> None:
        """Wait until the first snapshot is loaded."""
        await self._first_load.wait()

    def resolve_future_at_revision(self, revision: int, waiter: asyncio.Future[None]) -> None:
        """Resolve a future once the cache has reached `revision`."""
        if self.revision >= revision:
            if not waiter.done():
                waiter.set_result(None)
        else:
            heapq.heappush(self._waiting, (revision, next(self._order), waiter))

    def drop_expired_events(self, now: float) -> None:
        """Drop expired events from all caches, including idle ones."""
        for cache in {*self._caches.values(), *self}:
            cache.drop_expired_events(now)

    def send_bookmarks(self, now: float, period_s: float, period_revisions: float = math.inf) -> None:
        """Send a BOOKMARK event to the watchers that requested bookmarks, after either period has passed."""
        are_all_due = self.revision - self._bookmarked_revision >= period_revisions
        if are_all_due:
            self._bookmarked_revision = self.revision
        for cache in self:
            if max(cache.changed_revision, cache.horizon) < self._caches[cache.prefix].changed_revision:
                continue  # events are waiting for version conversion, and a client would skip them when it resumes
            cache.flush()
            for watcher in cache.watchers():
                if watcher.bookmark is not None and (are_all_due or now >= watcher.bookmark_due):
                    watcher.bookmark_due = now + period_s
                    watcher.push(watcher.bookmark(self.revision))

    def close_watches(self) -> None:
        """Close all watches without an error, so that clients reconnect to another API server."""
        for cache in self:
            cache.flush()
            for watcher in cache.watchers():
                watcher.close()

    def _advance_revision(self, revision: int) -> None:
        self.revision = max(revision, self.revision)  # a progress batch may name a revision that was seen already
        waiting = self._waiting
        while waiting and waiting[0][0] <= revision:
            waiter = heapq.heappop(waiting)[2]
            if not waiter.done():
                waiter.set_result(None)
