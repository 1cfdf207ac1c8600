"""The cache of one resource, with its objects in key order and a history (the window) of recent events.

`WatchCache` applies every change in revision order. The window lets a watch resume from a recent revision. Resuming
from before the window fails with 410 Expired, so a watch never has a gap.

The window may use as much memory as the current objects, within fixed limits. The more a new list would cost, the
further a client can therefore fall behind without needing one.
"""

import asyncio
import operator
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping

from sortedcontainers import SortedDict

from kubus.actors.apiserver.storage.cache.channel import ObjectRenderer, WatchChannel
from kubus.actors.apiserver.storage.cache.entry import (
    ADDED,
    DELETED,
    MODIFIED,
    CacheEvent,
    Entry,
    Fields,
    trait_index,
)
from kubus.actors.apiserver.storage.cache.revision_view import RevisionView
from kubus.actors.apiserver.storage.cache.selection import Selection
from kubus.actors.apiserver.storage.cache.watcher import Watcher
from kubus.runtime import packing
from kubus.runtime.time_slice import Steps

from .node_index import NodeIndex

WINDOW_EVENTS = 200_000  # maximum events in the window, which bounds the time to find the events after a revision
MIN_WINDOW_BYTES = 16 << 20  # memory that the window of any resource may use; enough for a briefly disconnected client
MAX_WINDOW_BYTES = 160 << 20  # about 30,000 changes of Pods, which is half a minute at the highest write rate
EVENT_OVERHEAD_BYTES = 500  # memory of an event and its entry, apart from the JSON
WINDOW_S = 300.0  # maximum age of an event, matching the etcd compaction interval in Kubernetes
MAX_REVISION_VIEWS = 16  # about the number of lists in progress; a view that was dropped is rebuilt from the window
NAME_FIELD = "metadata.name"
NODE_FIELD = "spec.nodeName"
TRIGGER_FIELDS = (NODE_FIELD, NAME_FIELD)  # watches that select one value of these fields are indexed by it
KEY_PREFIX = "key prefix"  # the index of the remaining watches that are limited to a namespace
_NO_CHANNELS: dict[tuple, WatchChannel] = {}

changed_revision_of = operator.attrgetter("changed_revision")  # a fast accessor for checks that run on every request


class ResourceCache:
    """The cached objects, recent events and watchers of one resource. All events after revision `horizon` are kept."""

    def __init__(self, prefix: bytes, fields: Fields) -> None:
        self.prefix = prefix
        self.fields = fields
        self.entries: SortedDict = SortedDict()  # key -> Entry
        self.horizon = 0
        self.changed_revision = 0
        self._window: deque[CacheEvent] = deque()
        self._window_bytes = 0
        self._object_bytes = 0  # total size of the current objects
        self._ages: deque[tuple[float, int]] = deque()  # (time, latest revision at that time)
        self._pending: list[CacheEvent] = []
        self._expected: dict[bytes, list[asyncio.Future[None]]] = {}
        self._channels: dict[tuple, WatchChannel] = {}
        self._broad: dict[tuple, WatchChannel] = {}  # channels that check every event
        self._pinned: dict[str, dict[str, dict[tuple, WatchChannel]]] = {}  # field -> value -> channels
        self._views: dict[int, RevisionView] = {}  # by revision, least recently used first
        self._node_index: NodeIndex | None = None
        self._packed_revision = 0  # entries up to this revision have been packed, unless they are unlike the others

    def replace(self, entries: Iterable[Entry], revision: int) -> None:
        """Replace the contents with a snapshot at `revision`."""
        self.entries.clear()
        self.entries.update({entry.key: entry for entry in entries})
        self._object_bytes = sum([len(entry.body) for entry in self.entries.values()])
        self._window.clear()
        self._window_bytes = 0
        self._ages.clear()
        self._pending.clear()
        self._views.clear()
        self._node_index, self._packed_revision = None, 0
        self.horizon = self.changed_revision = revision

    def put(self, entry: Entry) -> CacheEvent:
        previous = self.entries.get(entry.key)
        event = CacheEvent(ADDED if previous is None else MODIFIED, entry, previous)
        self.entries[entry.key] = entry
        self._object_bytes += len(entry.body) - (0 if previous is None else len(previous.body))
        self._append_to_history(event)
        if self._expected:
            for waiter in self._expected.pop(entry.key, ()):
                if not waiter.done():
                    waiter.set_result(None)
        return event

    def delete(self, key: bytes, revision: int) -> CacheEvent | None:
        """Remove an object from the cache and return its DELETED event, or None if it was not cached."""
        previous = self.entries.pop(key, None)
        if previous is None:
            return None
        self._object_bytes -= len(previous.body)
        event = CacheEvent(DELETED, previous.at_revision(revision), previous)
        self._append_to_history(event)
        return event

    def take_pending_events(self) -> list[CacheEvent]:
        """Return and clear the events that have not been published yet."""
        events, self._pending = self._pending, []
        return events

    def publish(self) -> None:
        """Deliver the pending events to the watchers."""
        events = self.take_pending_events()
        if not self._channels:
            return
        for channel in list(self._broad.values()):
            channel.push(events)
        if self._pinned:
            self._publish_to_indexed_channels(events)

    def entries_with_prefix(self, prefix: bytes, after: bytes = b"") -> Iterator[Entry]:
        """Iterate over cached objects under a key prefix, from the key `after`. Do not await while iterating."""
        if prefix == self.prefix and not after:
            return map(self.entries.__getitem__, self.entries)
        return map(self.entries.__getitem__, self.entries.irange(max(prefix, after), prefix + b"\xff"))

    def count(self, prefix: bytes, after: bytes) -> int:
        """Return the number of keys under a prefix, starting at the key `after`."""
        return self.entries.bisect_left(prefix + b"\xff") - self.entries.bisect_left(after)

    def view_at(self, revision: int) -> RevisionView | None:
        """Return the objects at a revision, or None if it is before the window. The view is valid until an await."""
        if revision < self.horizon:  # first, because a rebuilt cache does not know the revisions of past deletions
            return None
        if self.changed_revision <= revision:
            return RevisionView(self.entries, revision)
        view = self._views.pop(revision) if revision in self._views else RevisionView(self.entries, revision)
        self._views[revision] = view
        if len(self._views) > MAX_REVISION_VIEWS:
            del self._views[next(iter(self._views))]
        view.undo(self.events_since(view.undone_revision) or ())
        return view

    @property
    def node_index(self) -> NodeIndex:
        """The index by spec.nodeName, which must be a selectable field of this resource."""
        if self._node_index is None:
            self._node_index = NodeIndex(self, self._index_reader(NODE_FIELD))
        return self._node_index

    async def wait_for_key(self, key: bytes) -> Entry:
        """Wait until the object with this key is cached, and return it. The caller must apply a timeout."""
        while (entry := self.entries.get(key)) is None:
            waiter = asyncio.get_running_loop().create_future()
            self._expected.setdefault(key, []).append(waiter)
            try:
                await waiter
            finally:
                waiters = self._expected.get(key, [])
                if waiter in waiters:
                    waiters.remove(waiter)
                if not waiters:
                    self._expected.pop(key, None)
        return entry

    def events_since(self, revision: int) -> list[CacheEvent] | None:
        """Return the events after a revision in order, or None if some of them have been dropped from the cache."""
        if revision < self.horizon:
            return None
        found: list[CacheEvent] = []
        for event in reversed(self._window):
            if event.entry.revision <= revision:
                break
            found.append(event)
        found.reverse()
        return found

    def changes_since(self, revision: int, known: Iterable[bytes]) -> Mapping[bytes, Entry | None]:
        """Return the entries that changed after a revision by key, with None for deleted ones.

        If some of the events have been dropped, return all entries, plus None for each key in `known` that is gone.
        """
        events = self.events_since(revision)
        if events is None:
            return {**dict.fromkeys(known), **self.entries}
        return {event.entry.key: None if event.kind == DELETED else event.entry for event in events}

    def recent_events(self) -> list[CacheEvent]:
        """Return the events that the cache keeps so that watches can resume, oldest first."""
        return list(self._window)

    def drop_expired_events(self, now: float) -> None:
        """Drop events older than WINDOW_S. Call this every few seconds, because it also timestamps new events."""
        ages = self._ages
        if self.changed_revision > (ages[-1][1] if ages else self.horizon):
            ages.append((now, self.changed_revision))
        while ages and ages[0][0] <= now - WINDOW_S:
            _, revision = ages.popleft()
            while self._window and self._window[0].revision <= revision:
                self._drop_oldest_event()
        for revision in [each for each in self._views if each < self.horizon]:
            del self._views[revision]

    def pack_entries(self) -> Steps[bool]:
        """Pack a large cache's new entries, and return whether that was due. The cache may change at each yield."""
        if self._object_bytes < packing.MIN_COLLECTION_BYTES:
            return False
        first = self._packed_revision + 1
        entries = [event.entry for event in self.events_since(max(first - 1, self.horizon)) or ()]
        if first <= self.horizon:  # the window no longer names all changed objects
            entries += dict.values(self.entries)  # in key order, this would take ten times as long
        elif len(entries) < packing.DOCUMENTS_PER_BATCH:
            return False
        self._packed_revision = self.changed_revision
        yield from packing.pack_in_steps(entries, lambda entry: entry.revision >= first, Entry.pack)
        return True

    def restore_history(self, events: Iterable[CacheEvent]) -> None:
        """Add earlier events to a rebuilt cache, so that watches can resume from before the rebuild."""
        self._window.extend(events)
        self._window_bytes = sum(map(_retained_bytes, self._window))

    async def wait_until_synced(self) -> None:
        """Wait until this resource's cache has applied all events received from the datastore. Raises ApiError."""

    async def to_served_version(self, entry: Entry) -> Entry:
        """Convert an object from the datastore to the API version that this cache serves. Raises ApiError."""
        return entry

    def channel(
        self,
        prefix: bytes,
        selection: Selection,
        form: str,
        represent: ObjectRenderer | None,
        *,
        unhurried: bool = False,
        is_internal: bool = False,
    ) -> WatchChannel:
        """Return the group of watches that have this key prefix, these selectors and the response format `form`."""
        identity = (prefix, selection.text, form, unhurried, is_internal)
        found = self._channels.get(identity)
        return found or WatchChannel(
            identity, prefix, selection, represent, unhurried=unhurried, is_internal=is_internal
        )

    def subscribe(self, channel: WatchChannel, watcher: Watcher) -> None:
        """Subscribe a watcher to future events, first flushing those that are pending for the other watchers."""
        channel.flush()
        if channel.identity not in self._channels:
            self._channels[channel.identity] = channel
            self._channel_index_for(channel)[channel.identity] = channel
        channel.watchers[watcher] = None

    def unsubscribe(self, channel: WatchChannel, watcher: Watcher) -> None:
        channel.watchers.pop(watcher, None)
        if channel.watchers or self._channels.get(channel.identity) is not channel:
            return
        del self._channels[channel.identity]
        self._channel_index_for(channel).pop(channel.identity, None)
        pin = self._indexed_field_selector(channel)
        if pin is not None and not self._pinned[pin[0]].get(pin[1], True):
            del self._pinned[pin[0]][pin[1]]
            if not self._pinned[pin[0]]:
                del self._pinned[pin[0]]

    def flush(self) -> None:
        """Deliver the watch events that have been delayed by rate limiting."""
        for channel in list(self._channels.values()):
            channel.flush()

    def watchers(self) -> list[Watcher]:
        return [watcher for channel in self._channels.values() for watcher in channel.watchers]

    @property
    def watcher_count(self) -> int:
        return sum(len(channel.watchers) for channel in self._channels.values())

    def _indexed_field_selector(self, channel: WatchChannel) -> tuple[str, str] | None:
        pins = channel.selection.pins
        for field in TRIGGER_FIELDS:
            if field in pins and field in self.fields:
                return field, pins[field]
        return None if channel.prefix == self.prefix else (KEY_PREFIX, channel.prefix.decode())

    def _channel_index_for(self, channel: WatchChannel) -> dict[tuple, WatchChannel]:
        pin = self._indexed_field_selector(channel)
        return self._broad if pin is None else self._pinned.setdefault(pin[0], {}).setdefault(pin[1], {})

    def _publish_to_indexed_channels(self, events: list[CacheEvent]) -> None:
        """Deliver each event to the watches whose field selector matches the object before or after the change."""
        wanted: dict[tuple, tuple[WatchChannel, list[CacheEvent]]] = {}
        for field, of_value in self._pinned.items():
            read = self._index_reader(field)
            for event in events:
                new = read(event.entry)
                old = new if event.previous is None else read(event.previous)
                for value in (new,) if new == old else (new, old):
                    for identity, channel in of_value.get(value, _NO_CHANNELS).items():
                        wanted.setdefault(identity, (channel, []))[1].append(event)
        for channel, its in wanted.values():
            channel.push(its)

    def _index_reader(self, field: str) -> Callable[[Entry], str]:
        """Return a function that reads the value by which watches are indexed, such as spec.nodeName, from an entry."""
        if field == NAME_FIELD:
            return lambda entry: entry.key.rpartition(b"/")[2].decode()
        if field == KEY_PREFIX:
            return lambda entry: entry.key[: entry.key.rindex(b"/") + 1].decode()
        fields, index = self.fields, trait_index(self.fields, field)
        return lambda entry: entry.traits(fields)[index]

    def _append_to_history(self, event: CacheEvent) -> None:
        self._window.append(event)
        self._window_bytes += _retained_bytes(event)
        self.changed_revision = event.entry.revision
        self._pending.append(event)
        if self._window_bytes > MIN_WINDOW_BYTES or len(self._window) > WINDOW_EVENTS:
            limit_bytes = min(max(MIN_WINDOW_BYTES, self._object_bytes), MAX_WINDOW_BYTES)
            while self._window_bytes > limit_bytes or len(self._window) > WINDOW_EVENTS:
                self._drop_oldest_event()

    def _drop_oldest_event(self) -> None:
        old = self._window.popleft()
        self._window_bytes -= _retained_bytes(old)
        self.horizon = max(self.horizon, old.entry.revision)


def _retained_bytes(event: CacheEvent) -> int:
    """Return the memory that dropping an event frees. Its new object is still current, or belongs to a later event."""
    if event.previous is None:
        return EVENT_OVERHEAD_BYTES
    return EVENT_OVERHEAD_BYTES + len(event.previous.body) * (2 if event.kind == DELETED else 1)
