"""Keeps the watch cache in sync with the datastore, using one snapshot followed by one watch of all keys.

The first snapshot is of a slightly older revision, so the cache has history from before its start and clients can
resume their watches after an API server restart. The watch also covers keys outside /registry/, so it reaches every
revision that a consistent read may wait for. A broken watch resumes after the last applied revision. If that was
compacted, or the datastore no longer has the same history, the cache is reloaded and client watches end with 410.
"""

import asyncio
import math
from collections.abc import AsyncIterator
from typing import Any

from kubus.actors.apiserver.storage.cache.entry import Entry
from kubus.actors.apiserver.storage.cache.watch_cache import REGISTRY_PREFIX, CacheLoad, WatchCache
from kubus.actors.apiserver.storage.client import StateClient
from kubus.actors.apiserver.storage.encryption.client import RELOAD_REQUIRED
from kubus.actors.apiserver.storage.encryption.selection import ALLOCATION_KEY_PREFIX
from kubus.actors.state.messages import (
    COMPACTED,
    FUTURE_REVISION,
    REQUEST_TOO_LARGE,
    KeyValue,
    Range,
    WatchRequest,
)
from kubus.api.errors import ApiError
from kubus.backoff import ExponentialBackoff
from kubus.bus import BusError, RemoteError

FIRST_PAGE_KEYS = 500  # keys in the first page of a snapshot
MAX_PAGE_KEYS = 5_000  # bounds the time that the datastore and this process spend on one page
PAGE_BYTES = 8 << 20  # target size of later pages; large, because each page at an old revision scans the history
PROGRESS_INTERVAL_MS = 5_000  # interval of progress notifications on an idle watch
HISTORY_REVISIONS = 2_000  # replayed at startup; takes about 30 ms and covers minutes in a quiet cluster
# A client may resume from a bookmark that is a minute old. In that time, each node renews its Lease six times.
HISTORY_REVISIONS_PER_NODE = 10
MAX_HISTORY_REVISIONS = 60_000  # takes a few seconds to replay
NODES_PREFIX, NODES_END = b"/registry/nodes/", b"/registry/nodes0"
INITIAL_BACKOFF_S = 0.05
MAX_BACKOFF_S = 2.0
ALL_KEYS = b"\0"
MAX_LOGGED_UNREADABLE = 3  # unreadable objects to log; they usually share one cause
ROOT_END = b"/registry0"  # the first key after all that begin with /registry/


def _startup_history_revisions(nodes: int) -> int:
    return min(HISTORY_REVISIONS + HISTORY_REVISIONS_PER_NODE * nodes, MAX_HISTORY_REVISIONS)


class Reflector:
    def __init__(self, state: StateClient, cache: WatchCache, log: Any) -> None:
        self._state = state
        self._cache = cache
        self._log = log
        self.connected = False
        self.changed_at_s = -math.inf  # the event loop's time when the last change arrived
        self._last_change: KeyValue | None = None  # since the last load

    @property
    def resumable_revisions(self) -> int:
        """How many revisions a client may be behind and still resume its watch after an API server restart."""
        return _startup_history_revisions(len(self._cache.for_prefix(NODES_PREFIX).entries))

    async def load(self) -> None:
        """Load the cache from a snapshot. Raises BusError if the datastore cannot be read."""
        history_revisions = await self._history_to_load()
        while True:
            began_s = asyncio.get_running_loop().time()
            now = await self._state.revision()
            revision = max(now.revision - history_revisions, now.compact_revision, 1)
            try:
                entries, unreadable = await self._read_snapshot(revision)
            except RemoteError as error:
                if error.kind != COMPACTED:
                    raise
                history_revisions = (now.revision - revision) // 2  # otherwise the next compaction may overtake it too
                continue
            await self._cache.prepare_reload(entries)
            # A reload leaves no earlier version valid, not even one that happens to equal its revision.
            self._cache.load = CacheLoad(began_s, 0 if self._cache.revision else now.revision)
            self._cache.replace(entries, revision, unreadable)
            self._last_change = None
            self._log.info("watch cache loaded", objects=len(entries), revision=revision)
            for problem in list(unreadable.values())[:MAX_LOGGED_UNREADABLE]:
                self._log.error(
                    "failed to decrypt or decode a stored object", error=problem.message, others=len(unreadable) - 1
                )
            return

    async def run(self) -> None:
        """Watch the datastore until cancelled, reconnecting after every error."""
        backoff = ExponentialBackoff(INITIAL_BACKOFF_S, MAX_BACKOFF_S)
        while True:
            try:
                is_resumed = self._cache.loaded
                if not is_resumed:
                    await self.load()
                await self._watch_datastore(is_resumed=is_resumed)
                backoff.reset()
            except BusError as error:
                if isinstance(error, RemoteError) and error.kind in (COMPACTED, FUTURE_REVISION, RELOAD_REQUIRED):
                    self._log.warning("datastore watch cannot resume; reloading the cache", error=error.message)
                    self._cache.loaded = False
                    continue
                if self.connected:
                    backoff.reset()
                self._log.warning("datastore watch failed", error=str(error), retry_s=backoff.delay_s)
            self.connected = False
            await asyncio.sleep(backoff.step())

    async def _watch_datastore(self, *, is_resumed: bool) -> None:
        request = WatchRequest(
            key=ALL_KEYS, range_end=ALL_KEYS, start_revision=self._cache.revision + 1, progress_ms=PROGRESS_INTERVAL_MS
        )
        now_s = asyncio.get_running_loop().time
        async with self._state.watch(request) as batches:
            async for batch in batches:
                self.connected = True
                if is_resumed:
                    await self._check_history()
                    is_resumed = False
                if batch.events:  # a member that is cut off still sends progress notifications
                    self.changed_at_s, self._last_change = now_s(), batch.events[-1].kv
                self._cache.apply(batch.events, batch.revision)

    async def _check_history(self) -> None:
        """Raise RemoteError unless the datastore has the cache's revision, and the last change that the cache has seen.

        A datastore whose data was replaced may have used that revision for another change. The watch must already be
        open, so that a later replacement breaks it.
        """
        last, revision = self._last_change, self._cache.revision
        found = (await self._state.range(Range(last.key if last else REGISTRY_PREFIX, revision=revision))).result.kvs
        expected = [(last.mod_revision, last.value)] if last and last.version else []
        if [(each.mod_revision, each.value) for each in found] != expected:
            raise RemoteError(f"the datastore has another history up to revision {revision}", kind=RELOAD_REQUIRED)

    async def _history_to_load(self) -> int:
        """Return by how many revisions the snapshot should precede the current revision.

        At startup it is slightly old, so that clients can resume their watches. On a reload it is the current revision,
        so that reads never return older data than before.
        """
        if self._cache.revision:
            return 0
        nodes = await self._state.range(Range(NODES_PREFIX, NODES_END, count_only=True))
        return _startup_history_revisions(nodes.result.count)

    async def _read_snapshot(self, revision: int) -> tuple[list[Entry], dict[bytes, ApiError]]:
        """Return all objects at a revision, and the errors of unreadable objects."""
        entries: list[Entry] = []
        unreadable: dict[bytes, ApiError] = {}
        async for page in self._read_pages(revision):
            for kv in page:
                if kv.key.startswith(ALLOCATION_KEY_PREFIX):
                    continue
                try:
                    entries.append(self._reuse_cached(Entry.from_stored(kv.key, kv.value, kv.mod_revision)))
                except ApiError as error:
                    unreadable[kv.key] = error
        return entries, unreadable

    def _reuse_cached(self, entry: Entry) -> Entry:
        """Return the cached entry if it is identical, so that a reload does not hold every object twice."""
        cache = self._cache.for_key(entry.key) if self._cache.revision else None
        cached = None if cache is None else cache.entries.get(entry.key)
        return cached if cached is not None and cached.body == entry.body else entry

    async def _read_pages(self, revision: int) -> AsyncIterator[list[KeyValue]]:
        """Yield all keys under /registry/ at a revision, in pages whose length follows the size of the objects."""
        start, limit = REGISTRY_PREFIX, FIRST_PAGE_KEYS
        while True:
            try:
                result = (await self._state.range(Range(start, ROOT_END, limit=limit, revision=revision))).result
            except RemoteError as error:
                if error.kind != REQUEST_TOO_LARGE or limit == 1:
                    raise
                limit = max(1, limit // 4)
                continue
            yield result.kvs
            if not result.more:
                return
            size_bytes = sum([len(kv.key) + len(kv.value) for kv in result.kvs])
            start = result.kvs[-1].key + b"\0"
            limit = max(1, min(limit * PAGE_BYTES // size_bytes, MAX_PAGE_KEYS))
