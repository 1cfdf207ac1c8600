"""An index of objects by spec.nodeName, so that a request for the Pods of one node does not examine all Pods.

The index catches up with the cache's history when a request needs it. The API server also updates the index of Pods
periodically, because the Node authorizer cannot yield to other requests while the index is rebuilt.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Set
from typing import TYPE_CHECKING

from kubus.actors.apiserver.storage.cache.entry import ADDED, DELETED, CacheEvent, Entry
from kubus.runtime.time_slice import TimeSlice

if TYPE_CHECKING:
    from .resource_cache import ResourceCache

NO_REVISION = -1  # before the history of every cache


class NodeIndex:
    def __init__(self, cache: ResourceCache, node_of: Callable[[Entry], str]) -> None:
        self._cache = cache
        self.node_of = node_of
        self._keys: dict[str, set[bytes]] = {}
        self._queue: deque[CacheEvent] = deque()
        self._queued_revision = NO_REVISION  # all events up to this revision are applied or queued
        self._updating = asyncio.Lock()

    @property
    def is_current(self) -> bool:
        return self._queued_revision == self._cache.changed_revision and not self._queue

    def keys_on_node(self, node: str) -> Set[bytes]:
        """Return the keys of a node's objects. The result is complete only if the index is current."""
        return self._keys.get(node, frozenset())

    async def update(self) -> None:
        """Make the index current, until the caller's next await."""
        async with self._updating:
            time_slice = TimeSlice()
            while not self.is_current:
                self._queue_new_events()
                while self._queue:
                    self._apply_event(self._queue.popleft())
                    if time_slice.has_ended():
                        await time_slice.wait_for_next()

    def update_without_yielding(self) -> None:
        """Like `update`, for a caller that cannot await."""
        if not self.is_current:
            self._queue_new_events()
            while self._queue:
                self._apply_event(self._queue.popleft())

    def _queue_new_events(self) -> None:
        cache = self._cache
        events = cache.events_since(self._queued_revision)
        if events is None:
            self._keys.clear()
            self._queue.clear()
            events = [CacheEvent(ADDED, entry, None) for entry in cache.entries.values()]
        self._queue.extend(events)
        self._queued_revision = cache.changed_revision

    def _apply_event(self, event: CacheEvent) -> None:
        if event.previous is not None:
            node = self.node_of(event.previous)
            keys = self._keys.get(node, set())
            keys.discard(event.entry.key)
            if not keys:
                self._keys.pop(node, None)
        if event.kind != DELETED:
            self._keys.setdefault(self.node_of(event.entry), set()).add(event.entry.key)
