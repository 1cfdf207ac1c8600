"""Watches, which deliver each change of a key or range once and in order, or fail with an error.

The reader calls `next_batch` when it is ready for another batch, so a slow reader costs almost nothing. Changes are
queued by reference. When a queue overflows, it is dropped and the watcher catches up from the store's history. If that
history has been compacted, `next_batch` raises COMPACTED and the reader must relist.

Events of one revision are never split. The cost of a put depends only on the watchers of its key.
"""

from collections import deque
from collections.abc import Callable, Iterable

from kubus.actors.state import errors
from kubus.actors.state.messages import Event, KeyValue, WatchBatch
from kubus.actors.state.mvcc.store import Store, is_within_bounds, key_bounds
from kubus.actors.state.mvcc.watch_index import WatchIndex

MAX_QUEUED_EVENTS = 1_024  # per watcher; above this, the watcher scans history instead
MAX_QUEUED_BYTES = 1_048_576  # keys and values per watcher; limits how much compacted data a queue keeps alive
MAX_BATCH_EVENTS = 1_000  # as in etcd's own sync; a batch is longer only to keep a revision whole
MAX_BATCH_BYTES = 1_048_576  # of keys and values; longer only to keep a revision whole
MAX_CHANGES_PER_SCAN = 4_096  # changes scanned per `next_batch` while catching up, about 1 ms of work


class Watcher:
    """One watch on a key or key range, with its queued events and its position in the revision history."""

    __slots__ = ("_hub", "_queue", "_queued_bytes", "_queued_events", "_reread_from", "key", "prev_kv", "range_end",
                 "start_revision", "wake")  # fmt: skip

    def __init__(self, hub: WatchHub, key: bytes, range_end: bytes, start_revision: int, prev_kv: bool):
        self.key = key
        self.range_end = range_end
        self.start_revision = start_revision  # earlier events are skipped; may be a future revision
        self.prev_kv = prev_kv
        self.wake: Callable[[], None] = lambda: None  # called when `next_batch` may have a new batch
        self._hub = hub
        self._queue: deque[tuple[int, list[Event], int]] = deque()
        self._queued_events = 0
        self._queued_bytes = 0
        self._reread_from: int | None = None  # while catching up, the first undelivered revision

    def next_batch(self) -> WatchBatch | None:
        """Return the next batch of watch events, or None if there are none. Raises COMPACTED if history is missing.

        A batch without events reports progress while the watcher is replaying a long history.
        """
        if self._reread_from is not None:
            return self._take_from_history()
        if self._queue:
            return self._take_from_queue()
        return None

    def progress_batch(self) -> WatchBatch:
        """Return an empty batch with the current revision. Call it only after `next_batch` returned None."""
        assert self._reread_from is None and not self._queue, "the watcher still has undelivered events"
        return WatchBatch(self._hub.store.revision, [])

    def push(self, revision: int, events: list[Event], size_bytes: int) -> None:
        """Queue the watch events of one revision for delivery to this watcher, which takes over the list."""
        if revision < self.start_revision or self._reread_from is not None:
            return
        if self._queue and (
            self._queued_events + len(events) > MAX_QUEUED_EVENTS or self._queued_bytes + size_bytes > MAX_QUEUED_BYTES
        ):
            self._reread_from = self._queue[0][0]
            self._queue.clear()
            self._queued_events = self._queued_bytes = 0
            return
        self._queue.append((revision, events, size_bytes))
        self._queued_events += len(events)
        self._queued_bytes += size_bytes
        if len(self._queue) == 1:
            self.wake()

    def resume(self, revision: int) -> None:
        """Replay the changes after `revision`, because a snapshot has replaced the store's content."""
        if self._reread_from is None:
            wanted = self._queue[0][0] if self._queue else revision + 1
            self._reread_from = max(wanted, self.start_revision)
            self._queue.clear()
            self._queued_events = self._queued_bytes = 0
        self.wake()

    def start_at(self, revision: int) -> None:
        """Make this watcher start by replaying the stored changes from `revision` on."""
        self._reread_from = revision

    def _take_from_queue(self) -> WatchBatch:
        revision, events, size_bytes = self._queue.popleft()
        while self._queue and len(events) < MAX_BATCH_EVENTS and size_bytes + self._queue[0][2] <= MAX_BATCH_BYTES:
            revision, more, more_bytes = self._queue.popleft()
            events += more
            size_bytes += more_bytes
        self._queued_events -= len(events)
        self._queued_bytes -= size_bytes
        return WatchBatch(revision if self._queue else self._hub.store.revision, events)

    def _take_from_history(self) -> WatchBatch | None:
        store = self._hub.store
        wanted = self._reread_from
        assert wanted is not None
        if wanted > store.revision:  # everything was seen; only a watch that starts at the next revision gets here
            self._reread_from = None
            return None
        if wanted < store.compact_revision:
            raise errors.compacted_error(wanted, store.compact_revision)
        changes, seen = self._read_key_history(wanted) if not self.range_end else self._read_range_history(wanted)
        changes, cut_before = _limit_to_one_batch(changes)
        revision = cut_before - 1 if cut_before else seen
        self._reread_from = revision + 1 if revision < store.revision else None
        return WatchBatch(revision, [self._hub.event(kv, self.prev_kv) for kv in changes])

    def _read_key_history(self, wanted: int) -> tuple[list[KeyValue], int]:
        """Return the watched key's changes from a revision on, and the store's current revision."""
        store = self._hub.store
        changes = store.history.versions_since(self.key, wanted)
        latest = store.get(self.key)
        if latest is not None and latest.mod_revision >= wanted:
            changes.append(latest)
        return changes, store.revision

    def _read_range_history(self, wanted: int) -> tuple[list[KeyValue], int]:
        """Read the next part of the history, and return the changes in the watched range and the last revision read."""
        store = self._hub.store
        changes = store.history.changes_between(wanted, MAX_CHANGES_PER_SCAN)
        bounds = key_bounds(self.key, self.range_end)
        seen = changes[-1].mod_revision if len(changes) >= MAX_CHANGES_PER_SCAN else store.revision
        return [kv for kv in changes if is_within_bounds(kv.key, bounds)], seen


class WatchHub:
    """The registry of all watches on a key-value store, which delivers each change to the matching watchers."""

    def __init__(self, store: Store):
        self.store = store
        self._index: WatchIndex[Watcher] = WatchIndex()
        self._watchers: dict[Watcher, None] = {}  # ordered, so that a simulation is reproducible

    def __len__(self) -> int:
        return len(self._watchers)

    def watch(self, key: bytes, range_end: bytes = b"", start_revision: int = 0, prev_kv: bool = False) -> Watcher:
        """Start a watch. `start_revision` 0 means the next revision. Raises COMPACTED if the start was compacted."""
        if not key:
            raise errors.invalid("key is not provided")
        if start_revision < 0:
            raise errors.invalid(f"start revision must not be negative: {start_revision}")
        if 0 < start_revision < self.store.compact_revision:
            raise errors.compacted_error(start_revision, self.store.compact_revision)
        watcher = Watcher(self, key, range_end, start_revision, prev_kv)
        if 0 < start_revision <= self.store.revision:
            watcher.start_at(start_revision)
        self._index.add(key, range_end, watcher)
        self._watchers[watcher] = None
        return watcher

    def cancel(self, watcher: Watcher) -> None:
        self._index.remove(watcher.key, watcher.range_end, watcher)
        self._watchers.pop(watcher, None)

    def resume(self, revision: int) -> None:
        """Make all watchers replay the changes after `revision`, because a snapshot has replaced the store."""
        for watcher in list(self._watchers):
            watcher.resume(revision)

    def publish(self, revision: int, changes: Iterable[KeyValue]) -> None:
        """Queue events for the watchers of the changed keys. Call it once per revision, in order."""
        concerned: dict[Watcher, tuple[list[Event], int]] = {}
        for kv in changes:
            plain: Event | None = None
            with_previous: Event | None = None
            for watcher in self._index.watchers_of_key(kv.key):
                if watcher.prev_kv:
                    event = with_previous = with_previous or self.event(kv, True)
                else:
                    event = plain = plain or self.event(kv, False)
                events, size_bytes = concerned.get(watcher) or ([], 0)
                events.append(event)
                concerned[watcher] = events, size_bytes + event_bytes(event)
        for watcher, (events, size_bytes) in concerned.items():
            watcher.push(revision, events, size_bytes)

    def event(self, kv: KeyValue, prev_kv: bool) -> Event:
        """Convert a change to a watch event. The previous version is omitted if it was compacted."""
        return Event(kv, kv.version == 0, self.store.previous_version(kv) if prev_kv else None)


def event_bytes(event: Event) -> int:
    """Return the size of an event's keys and values."""
    size_bytes = len(event.kv.key) + len(event.kv.value)
    if event.prev_kv is not None:
        size_bytes += len(event.prev_kv.key) + len(event.prev_kv.value)
    return size_bytes


def _limit_to_one_batch(changes: list[KeyValue]) -> tuple[list[KeyValue], int]:
    """Return the leading changes that fit in one watch response, and the first omitted revision (0 if none)."""
    size_bytes = 0
    for position, kv in enumerate(changes):
        starts_revision = position > 0 and changes[position - 1].mod_revision != kv.mod_revision
        if starts_revision and (position >= MAX_BATCH_EVENTS or size_bytes + len(kv.value) > MAX_BATCH_BYTES):
            return changes[:position], kv.mod_revision
        size_bytes += len(kv.key) + len(kv.value)
    return changes, 0
