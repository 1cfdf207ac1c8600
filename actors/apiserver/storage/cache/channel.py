"""Delivers events to the watches of a resource that share a namespace, selectors and representation.

Each batch is filtered and encoded once per channel. An object that starts matching the selectors is sent as ADDED, and
one that stops matching as DELETED.

A channel is a group of such watches. A channel with many watchers is rate-limited. After a delivery, it waits several
times as long as the delivery took and then sends the accumulated events together. It also yields to the event loop
during a delivery, so most of the time remains for requests. Watchers marked `unhurried`, such as metadata caches, are
always rate-limited. The watches of Kubus' other components are rate-limited during a sustained series of writes, in
which waking each component for each write would take up to a third of the cluster's CPU time.
"""

import asyncio
from collections.abc import Callable, Iterable

from kubus.actors.apiserver.storage.cache.entry import ADDED, DELETED, MODIFIED, CacheEvent, Entry, encode_event
from kubus.actors.apiserver.storage.cache.selection import Selection
from kubus.actors.apiserver.storage.cache.watcher import Watcher

RATE_LIMITED_WATCHERS = 16  # channels with fewer watchers deliver immediately
DELAY_PER_WATCHER_S = 500e-6  # delay per watcher; about ten times the cost of encrypting and sending one chunk
MAX_DELAY_S = 0.05  # maximum delivery delay; twice as much would save only a sixth of the CPU time
UNHURRIED_DELAY_S = 0.02
# A series is a sequence of changes with shorter gaps than SERIES_GAP_S. The delay is longer than that, so a series ends
# at the first delay if the writer waits for the watcher.
SERIES_GAP_S = 0.012
SERIES_DELAY_S = 0.02
UNDELAYED_SERIES_LENGTH = 64  # so a writer that waits for the watcher is delayed only once in this many writes
WATCHERS_PER_ITERATION = 32  # watchers served per event loop iteration, which takes about 1 ms

ObjectRenderer = Callable[[bytes], bytes]  # converts an object's bytes to the channel's representation


class WatchChannel:
    """A group of identical watches on the keys under `prefix`. If `represent` is None, objects are sent as stored."""

    __slots__ = (
        "_changed_s", "_data", "_due", "_is_internal", "_pending_lines", "_remaining_watchers", "_series_length",
        "_timer", "identity", "prefix", "represent", "selection", "unhurried", "watchers",
    )  # fmt: skip

    def __init__(
        self,
        identity: tuple,
        prefix: bytes,
        selection: Selection,
        represent: ObjectRenderer | None,
        *,
        unhurried: bool = False,
        is_internal: bool = False,
    ) -> None:
        self.identity = identity
        self.prefix = prefix
        self.selection = selection
        self.represent = represent
        self.unhurried = unhurried
        self._is_internal = is_internal
        self._changed_s = 0.0  # event loop time of the latest change, if the channel is internal
        self._series_length = 0
        self.watchers: dict[Watcher, None] = {}  # ordered, so that a simulation is reproducible
        self._pending_lines: list[bytes] = []  # lines for the next delivery
        self._data = b""  # the data being delivered
        self._remaining_watchers: list[Watcher] = []  # watchers that have not received it yet
        self._due = 0.0  # event loop time of the earliest next delivery
        self._timer: asyncio.TimerHandle | None = None

    def encode_matching_events(self, events: Iterable[CacheEvent]) -> list[bytes]:
        """Return the JSON line of each event that matches the namespace and selectors of this group of watches."""
        prefix, represent, found = self.prefix, self.represent, []
        for event in events:
            if not event.entry.key.startswith(prefix):
                continue
            kind = self._event_type_after_selectors(event)
            if kind is None:
                continue
            body = event.body_for_event_type(kind)
            found.append(encode_event(kind, body if represent is None else represent(body)))
        return found

    def encode_initial_event(self, entry: Entry) -> bytes:
        """Return the ADDED line for an object that existed before the watch started."""
        return encode_event(ADDED, entry.body if self.represent is None else self.represent(entry.body))

    def push(self, events: Iterable[CacheEvent]) -> None:
        """Deliver events to the watchers, immediately or when the rate limit allows."""
        lines = self.encode_matching_events(events)
        if not lines:
            return
        self._pending_lines += lines
        if self._is_internal:
            previous_s, self._changed_s = self._changed_s, asyncio.get_running_loop().time()
            self._series_length = self._series_length + 1 if self._changed_s - previous_s < SERIES_GAP_S else 1
        if not self._remaining_watchers:
            self._deliver_when_due()

    def flush(self) -> None:
        """Deliver all pending watch events now. Call this before adding a watcher or sending it other data."""
        self._deliver_to_watchers(len(self._remaining_watchers))
        if self._pending_lines:
            self._begin_delivery()
            self._deliver_to_watchers(len(self._remaining_watchers))

    def _deliver_when_due(self) -> None:
        if self._timer is not None:
            return
        if self._delivery_interval_s():
            loop = asyncio.get_running_loop()
            if loop.time() < self._due:
                self._timer = loop.call_at(self._due, self._start_incremental_delivery)
                return
        self._start_incremental_delivery()

    def _start_incremental_delivery(self) -> None:
        """Start delivering the pending events, to a few watchers per event loop iteration."""
        self._begin_delivery()
        self._deliver_next_batch()

    def _begin_delivery(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        lines, self._pending_lines = self._pending_lines, []
        self._data = lines[0] if len(lines) == 1 else b"".join(lines)
        self._remaining_watchers = list(self.watchers)

    def _deliver_next_batch(self) -> None:
        if not self._remaining_watchers:
            return  # already flushed
        self._deliver_to_watchers(WATCHERS_PER_ITERATION)
        if self._remaining_watchers:
            asyncio.get_running_loop().call_soon(self._deliver_next_batch)
        elif self._pending_lines:
            self._deliver_when_due()

    def _deliver_to_watchers(self, count: int) -> None:
        """Send the current batch of encoded watch events to the next `count` watchers."""
        rest, data = self._remaining_watchers, self._data
        if not rest:
            return
        self._remaining_watchers = rest[count:]
        for watcher in rest[:count]:
            watcher.push(data)
        if not self._remaining_watchers:
            self._data = b""
            pace_s = self._delivery_interval_s()
            if pace_s:
                self._due = asyncio.get_running_loop().time() + pace_s

    def _delivery_interval_s(self) -> float:
        """Return the minimum delay between deliveries, or 0 if there is no rate limit."""
        if self.unhurried:
            return UNHURRIED_DELAY_S
        count = len(self.watchers)
        if count >= RATE_LIMITED_WATCHERS:
            return min(MAX_DELAY_S, count * DELAY_PER_WATCHER_S)
        return SERIES_DELAY_S if self._series_length >= UNDELAYED_SERIES_LENGTH else 0.0

    def _event_type_after_selectors(self, event: CacheEvent) -> str | None:
        """Return the event type that the watchers receive, given their selectors, or None if they receive no event."""
        selection = self.selection
        if selection.is_everything:
            return event.kind
        before = event.previous is not None and selection.matches(event.previous)
        after = event.kind != DELETED and selection.matches(event.entry)
        if before:
            return MODIFIED if after else DELETED
        return ADDED if after else None
