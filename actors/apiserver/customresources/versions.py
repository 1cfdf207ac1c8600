"""Serve the stored objects of a custom resource in one of its versions.

A stored object has the storage version and schema of the time when it was written. Readers get a view of it: the object
with the current defaults of its stored version, converted to the requested version, and pruned. Usually nothing
changes, and the view is the stored bytes.

Events are queued in order while a webhook converts objects, the schema is compiled, or a thread converts a large
object. Lists wait for the queue and fail if the webhook fails, and the next read retries. A single object does not wait
for a webhook's queue, and is converted alone. Watchers receive no events until the conversion succeeds. If the only
revisions that fail have been replaced or deleted since, the watches end, and the cache starts again from the current
objects. It makes no difference whether the webhook has refused them or is down.
"""

import asyncio
import itertools
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from hashlib import sha256
from typing import NamedTuple

from kubus.actors.apiserver.customresources.scale import CustomScale
from kubus.actors.apiserver.customresources.schema.shape import CustomResourceSchema
from kubus.actors.apiserver.request.offload import LARGE_OBJECT_BYTES, offload_if_large
from kubus.actors.apiserver.resources.selectable import FieldReader
from kubus.actors.apiserver.storage.cache.entry import (
    ADDED,
    DELETED,
    CacheEvent,
    Entry,
    Fields,
    with_resource_version,
)
from kubus.actors.apiserver.storage.cache.stored_cache import ServedVersionCache, StorageVersionCache
from kubus.actors.apiserver.storage.stored import encode_unversioned
from kubus.api.errors import ApiError
from kubus.api.meta import Object, deep_copy
from kubus.backoff import ExponentialBackoff
from kubus.bus import BusError
from kubus.runtime.background import spawn
from kubus.runtime.time_slice import TimeSlice

RETRY_FIRST_S, RETRY_MAX_S = 0.5, 30.0  # backoff after a failed webhook call while there are watchers
MAX_CONVERSION_BATCH = 500  # objects per ConversionReview, typically a few MB

# A write is converted for its response, for the watch cache, and for the next update. Each version therefore remembers
# this many recent objects that need no change, in about 100 KB.
MAX_UNCHANGED_DIGESTS = 1024

ConvertedEntries = dict[Entry, Entry | None]  # stored entry -> its view in one version, or None if not yet converted
# (objects, apiVersion) -> converted objects
BatchConverter = Callable[[Sequence[Object], str], Awaitable[list[Object]]]


class ConversionSettings(NamedTuple):
    """The conversion settings of one CRD. If `convert` is None, conversion changes only apiVersion."""

    storage_version: str
    convert: BatchConverter | None
    shapes: Mapping[str, CustomResourceSchema]  # by apiVersion, including the versions that are not served


class ServedVersion:
    """One served version of a CRD, available to verb handlers as `Resource.custom`.

    Its schema is compiled and its cache is built on first use.
    """

    def __init__(
        self,
        api_version: str,
        shape: CustomResourceSchema,
        conversion: ConversionSettings,
        stored: StorageVersionCache,
        fields: Mapping[str, FieldReader],
        scale: CustomScale | None,
    ) -> None:
        self.api_version = api_version
        self.shape = shape
        self.scale = scale
        self._conversion = conversion
        self._stored = stored
        self._fields = fields
        self._cache: ConvertedObjectCache | None = None
        self._views: asyncio.Task[ConvertedEntries] | None = None  # computes the initial content of the cache
        self._unchanged: set[bytes] = set()
        self._is_closed = False

    @property
    def stored_api_version(self) -> str:
        return self._conversion.storage_version

    @property
    def shapes(self) -> Mapping[str, CustomResourceSchema]:
        return self._conversion.shapes

    @property
    def has_conversion_webhook(self) -> bool:
        return self._conversion.convert is not None

    @property
    def fields(self) -> Fields:
        """The fields that field selectors can use."""
        return {**self._stored.fields, **self._fields}

    @property
    def cache(self) -> ConvertedObjectCache:
        """The watch cache that holds the custom objects, converted to this CRD version."""
        return self._cache or self._create_cache({})

    async def wait_for_cache_sync(self) -> None:
        """Wait until this version's watch cache has converted all stored changes. Raises ApiError if the conversion
        webhook fails.
        """
        await self._ensure_cache()
        await self.cache.wait_until_synced()

    async def _ensure_cache(self) -> None:
        """The first call converts the existing objects in batches, yielding to the event loop in between."""
        if self._cache is None:
            if self._views is None:
                self._views = asyncio.ensure_future(self._convert_existing_objects())
            views = await asyncio.shield(self._views)
            if self._cache is None:
                self._create_cache(views)
            self._views = None

    async def read(self, key: bytes) -> Entry | None:
        """Return an object in this version, or None. Raises ApiError only if this object cannot be converted."""
        await self._ensure_cache()
        cache = self.cache  # a change of the CRD can close it during the call
        if self.has_conversion_webhook and cache.has_queued_events:
            stored = self._stored.entries.get(key)
            view = None if stored is None else await self.convert_entry(stored)
            cache.schedule_queue_processing(0)  # so that later reads need no call
            return view
        await cache.wait_until_synced()
        return self.cache.entries.get(key)

    async def _convert_existing_objects(self) -> ConvertedEntries:
        """Convert the stored objects to this version. If there are none, the schema is not compiled."""
        if self._stored.entries or self._stored.recent_events():
            await self._ensure_schema_compiled()
        return await self._convert_all_entries() if self._conversion.convert is None else {}

    async def _ensure_schema_compiled(self) -> None:
        for shape in self._conversion.shapes.values():  # an object can be stored in any version
            if not shape.is_compiled(is_write=False):
                await shape.compile_in_thread(is_write=False)

    def _create_cache(self, views: ConvertedEntries) -> ConvertedObjectCache:
        self._cache = ConvertedObjectCache(self._stored, self.fields, self, views)
        if not self._is_closed:
            self._stored.followers.append(self._cache)
        return self._cache

    async def _convert_all_entries(self) -> ConvertedEntries:
        recent = (
            one for event in self._stored.recent_events() for one in (event.entry, event.previous) if one is not None
        )
        views: ConvertedEntries = dict.fromkeys((*self._stored.entries.values(), *recent))
        time_slice = TimeSlice()
        for entry in views:
            views[entry] = await offload_if_large(len(entry.body), self.try_convert, entry)
            if time_slice.has_ended():
                await time_slice.wait_for_next()
        return views

    def close(self) -> None:
        """Close all watches because the CRD changed or was deleted. Clients resume from their last resourceVersion.

        Requests in flight see the current objects but no later changes.
        """
        self._is_closed = True
        if self._cache is not None:
            self._stored.publish()  # the changes that arrived in one batch with that of the CRD
            self._stored.followers.remove(self._cache)
            self._cache.close()
            self._cache = None

    def try_convert_small_object(self, entry: Entry) -> Entry | None:
        """Convert a stored object to this version, or return None if that needs a thread, webhook or compilation."""
        return self.try_convert(entry) if len(entry.body) <= LARGE_OBJECT_BYTES else None

    def try_convert(self, entry: Entry) -> Entry | None:
        """Convert a stored object to this version. Return None if that needs a webhook call or schema compilation."""
        if not self.shape.is_compiled(is_write=False):
            return None
        digest = sha256(entry.body).digest()
        if digest in self._unchanged:
            return self._unchanged_view(entry)
        obj = entry.decode()
        changed = obj["apiVersion"] != self.api_version
        if changed:
            if self._conversion.convert is not None or not self._stored_shape(obj).is_compiled(is_write=False):
                return None
            self._with_stored_defaults(obj)["apiVersion"] = self.api_version
        view = self.prune_and_default(entry, obj, changed)
        if view.body is entry.body:
            if len(self._unchanged) >= MAX_UNCHANGED_DIGESTS:
                self._unchanged.clear()
            self._unchanged.add(digest)
        return view

    def _unchanged_view(self, entry: Entry) -> Entry:
        """Entries cache selectable field values, so a version with selectable fields needs its own Entry."""
        return Entry(entry.key, entry.body, entry.revision) if self._fields else entry

    def _stored_shape(self, obj: Object) -> CustomResourceSchema:
        return self._conversion.shapes.get(obj["apiVersion"], self.shape)

    def _with_stored_defaults(self, obj: Object) -> Object:
        self._stored_shape(obj).schema.default(obj)
        return obj

    def prune_and_default(self, entry: Entry, obj: Object, changed: bool) -> Entry:
        """Prune a custom object, apply the defaults unless its version has `changed`, and return its cache entry."""
        schema = self.shape.schema
        if not schema.fits(obj):
            before = encode_unversioned(obj)
            schema.prune(obj, "", [])
            if changed:
                schema.prune_nulls(obj)
            else:
                schema.default(obj)
            changed = changed or encode_unversioned(obj) != before
        if not changed:
            return self._unchanged_view(entry)
        body = encode_unversioned(obj)
        if entry.revision:  # the dry run of a create has none
            body = with_resource_version(body, entry.revision)
        return Entry(entry.key, body, entry.revision)

    async def convert_entry(self, entry: Entry) -> Entry:
        """Convert a stored object to this version. Raises ApiError if the conversion webhook fails."""
        return (await self.convert_entries([entry]))[0]

    async def convert_entries(self, entries: Sequence[Entry]) -> list[Entry]:
        """Convert stored objects to this version, in order. Raises ApiError if the conversion webhook fails."""
        await self._ensure_schema_compiled()
        shown = [await offload_if_large(len(entry.body), self.try_convert, entry) for entry in entries]
        waiting = [i for i, one in enumerate(shown) if one is None]
        for some in itertools.batched(waiting, MAX_CONVERSION_BATCH, strict=False):
            assert self._conversion.convert is not None, "an unconverted object requires a conversion webhook"
            stored = [self._with_stored_defaults(entries[i].decode()) for i in some]
            made = await self._conversion.convert(stored, self.api_version)
            for i, obj in zip(some, made, strict=True):
                shown[i] = self.prune_and_default(entries[i], obj, True)
        return [one for one in shown if one is not None]

    async def convert_object(self, obj: Object, api_version: str) -> Object:
        """Convert an object to any version, without pruning or defaulting. Raises ApiError if the webhook fails."""
        if self._conversion.convert is None:
            return {**obj, "apiVersion": api_version}
        return (await self._conversion.convert([obj], api_version))[0]

    async def to_storage_version(self, obj: Object, size_bytes: int, previous: Entry | None = None) -> Object:
        """Convert an object of this version to the storage version, and prune it with that version's schema.

        `previous` is the stored object that an update replaces. Raises ApiError if the conversion webhook fails.
        """
        if self.stored_api_version == self.api_version:
            return obj
        await self._ensure_schema_compiled()
        converted = await self.convert_object(obj, self.stored_api_version)
        size_bytes = max(size_bytes, len(previous.body) if previous else 0)
        return await offload_if_large(size_bytes, self._prune_for_storage, converted, previous)

    def _prune_for_storage(self, obj: Object, previous: Entry | None) -> Object:
        schema = self._stored_shape(obj).schema
        if schema.fits(obj):
            return obj
        if previous is not None and (old := previous.decode())["apiVersion"] == obj["apiVersion"]:
            undeclared: list[str] = []
            schema.prune(old, "", undeclared)
            if undeclared:  # earlier releases stored such fields, and an unrelated update must not delete them
                return obj
        pruned: Object = deep_copy(obj)
        schema.prune(pruned, "", [])
        schema.prune_nulls(pruned)
        return pruned


class ConvertedObjectCache(ServedVersionCache):
    """A watch cache of converted objects that follows the cache of stored objects event by event.

    Lists, watches and selectors use it like any other cache. `_waiting` holds the unapplied events, oldest first.
    """

    def __init__(
        self,
        stored: StorageVersionCache,
        fields: Mapping[str, FieldReader],
        version: ServedVersion,
        views: ConvertedEntries,
    ) -> None:
        super().__init__(stored.prefix, fields)
        self._stored = stored
        self._version = version
        self._waiting: list[CacheEvent] = []
        self._busy: asyncio.Future[None] | None = None
        self._retry: asyncio.TimerHandle | None = None
        self._backoff = ExponentialBackoff(RETRY_FIRST_S, RETRY_MAX_S)
        self._is_closed = False
        self._load_from_storage_version_cache(views)

    @property
    def has_queued_events(self) -> bool:
        return bool(self._waiting)

    def close(self) -> None:
        self._is_closed = True
        if self._retry is not None:
            self._retry.cancel()
        self.flush()
        for watcher in self.watchers():
            watcher.close()

    def rebuild(self) -> None:
        """Close all watches and rebuild the cache, because the stored objects were reloaded and events may be lost."""
        for watcher in self.watchers():
            watcher.close()
        self._waiting = []
        self._load_from_storage_version_cache({})

    def apply_storage_version_events(self, events: Iterable[CacheEvent]) -> None:
        """Apply changes of the stored objects, and queue those that cannot be converted immediately."""
        if self._waiting:
            self._waiting.extend(events)
            return
        events = list(events)
        for i, event in enumerate(events):
            if not self._apply_event(event, None):
                self._waiting = events[i:]
                self.schedule_queue_processing(0)
                break
        self.publish()

    async def wait_until_synced(self) -> None:
        """Wait until all queued events are applied. Raises ApiError if the conversion webhook fails."""
        while self._waiting and not self._is_closed:
            if self._busy is None:
                self._busy = asyncio.ensure_future(self._process_event_queue())
                self._busy.add_done_callback(self._on_queue_processed)
            await asyncio.shield(self._busy)

    async def to_served_version(self, entry: Entry) -> Entry:
        return await self._version.convert_entry(entry)

    def _load_from_storage_version_cache(self, known: ConvertedEntries) -> None:
        """Load the current objects and the recent events, so that watches can resume."""
        version = self._version
        memo = {
            entry: known[entry] if entry in known else version.try_convert_small_object(entry)
            for entry in self._stored.entries.values()
        }
        if any(view is None for view in memo.values()):
            self.replace([], self._stored.horizon)
            events = [CacheEvent(ADDED, entry, None) for entry in self._stored.entries.values()]
            self._waiting = sorted(events, key=lambda event: event.revision)
            self.horizon = max(self.horizon, self._stored.changed_revision)
            return
        self.replace([view for view in memo.values() if view is not None], self._stored.horizon)
        self._convert_event_history(self._stored.recent_events(), {**known, **memo})
        self.changed_revision = self._stored.changed_revision

    def _convert_event_history(self, events: list[CacheEvent], memo: ConvertedEntries) -> None:
        """Convert recent watch events to this API version so that watches can resume, unless that is slow."""

        def convert_cached(entry: Entry | None) -> Entry | None:
            if entry is None:
                return None
            if entry not in memo:
                memo[entry] = self._version.try_convert_small_object(entry)
            return memo[entry]

        made = []
        for event in events:
            entry, previous = convert_cached(event.entry), convert_cached(event.previous)
            if entry is None or (previous is None) != (event.previous is None):
                self.horizon = self._stored.changed_revision
                return
            made.append(CacheEvent(event.kind, entry, previous))
        self.restore_history(made)

    def _apply_event(self, event: CacheEvent, converted: Entry | None) -> bool:
        """Apply a watch event to this cache. Return False if converting its object to this version requires waiting."""
        if event.kind == DELETED:
            self.delete(event.entry.key, event.revision)
            return True
        shown = converted or self._version.try_convert_small_object(event.entry)
        if shown is None:
            return False
        self.put(shown)
        return True

    async def _process_event_queue(self) -> None:
        while (waiting := self._waiting) and not self._is_closed:
            some = waiting[:MAX_CONVERSION_BATCH]
            kept = [event for event in some if event.kind != DELETED]
            try:
                views = iter(await self._version.convert_entries([event.entry for event in kept]))
            except ApiError:
                await self._skip_refused_history([event.entry for event in kept])
                if self._waiting is waiting:
                    raise
                continue
            if self._waiting is not waiting:
                continue  # the cache was restarted in the meantime
            for event in some:
                self._apply_event(event, None if event.kind == DELETED else next(views))
            del waiting[: len(some)]
            self.publish()
        self._backoff.reset()

    async def _skip_refused_history(self, failed: list[Entry]) -> None:
        """Rebuild the cache if only outdated revisions block the queue. Raises ApiError if a current one fails too.

        A user can repair or delete an object that the webhook refuses, but cannot change its earlier revisions.
        """
        objects = self._stored.entries
        current = [one for one in failed if one.key in objects and objects[one.key].revision == one.revision]
        if len(current) < len(failed):
            await self._version.convert_entries(current)
            if not self._is_closed:
                self.rebuild()

    def _on_queue_processed(self, done: asyncio.Future[None]) -> None:
        """Schedule a retry with backoff if queued watch events failed version conversion and clients are watching."""
        self._busy = None
        if done.cancelled() or done.exception() is None:
            return
        if self.watcher_count and not self._is_closed:
            self.schedule_queue_processing(self._backoff.step())

    def schedule_queue_processing(self, delay_s: float) -> None:
        loop = asyncio.get_running_loop()
        if self._retry is not None:
            self._retry.cancel()
        self._retry = loop.call_later(delay_s, lambda: spawn(self._process_queue_in_background(), "conversion"))

    async def _process_queue_in_background(self) -> None:
        """Convert the queued watch events. Errors are ignored, because `_on_queue_processed` schedules a retry."""
        try:
            await self.wait_until_synced()
        except ApiError, BusError:
            return
