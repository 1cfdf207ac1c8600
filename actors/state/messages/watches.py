"""Bus records for watches."""

from typing import ClassVar

from kubus.actors.state.messages.keyspace import KeyValue
from kubus.api.state_messages import READER_ROLES
from kubus.bus.record import Record, Request


class Event(Record, frozen=True, array_like=True, gc=False):
    """A watch event for one key. For a deletion, `kv` has the key, the revision, an empty value and version 0."""

    kv: KeyValue
    deleted: bool = False
    prev_kv: KeyValue | None = None


class WatchBatch(Record, frozen=True, array_like=True, gc=False):
    """The events since the previous batch, up to and including `revision`. An empty batch reports progress.

    Events of one revision never span two batches.
    """

    revision: int
    events: list[Event]


class WatchRequest(Request, frozen=True, array_like=True, gc=False):
    """A request to stream each change of a range once and in order, from `start_revision` (0 means now).

    Fails with COMPACTED if the start revision was compacted. A progress batch is sent at the start, and every
    `progress_ms` while the watch is idle (0 disables this).
    """

    method: ClassVar[str] = "state.watch"
    roles: ClassVar[frozenset[str]] = READER_ROLES
    reply: ClassVar[type[Record]] = WatchBatch
    stream: ClassVar[bool] = True

    key: bytes
    range_end: bytes = b""
    start_revision: int = 0
    prev_kv: bool = False
    progress_ms: int = 0
