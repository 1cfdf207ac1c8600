"""Persistence of Raft batches, one at a time, in the disk thread or directly on the event loop.

Write durations feed the metrics and the choice of thread. Errors are passed to the completion callback. After
any error other than `NoSpaceError`, the content of the disk is unknown.
"""

import functools
from collections.abc import Callable

from prometheus_client import CollectorRegistry, Histogram

from kubus.actors.state.raft.ready import Ready
from kubus.actors.state.snapshots.snapshots import ReceivedSnapshot
from kubus.actors.state.wal.data_dir import Storage
from kubus.actors.state.wal.disk_thread import DiskThread, call_and_capture_outcome
from kubus.runtime import failpoint
from kubus.runtime.clock import Clock

MAX_INLINE_ENTRIES = 8  # with more entries, overlapping other work saves more than the wakeups cost
MAX_INLINE_ENTRY_BYTES = 32 << 10  # of an entry
FAST_SYNC_LIMIT_S = 0.004  # limit for a fast sync; longer than a normal sync on a busy machine
REQUIRED_FAST_SYNCS = 16  # consecutive fast syncs required before syncing inline


class EventLoopFsyncPolicy:
    """The policy for syncing a write directly on the event loop, which saves two thread wakeups.

    The wakeups add about 10% to a single put on an idle machine, and exceed the sync time on a busy one. An inline sync
    blocks the event loop, so it is used only by a single-member group (which sends no heartbeats), for a few small
    writes with no others waiting, and while the disk is fast. If the disk suddenly stalls, all requests wait, including
    reads. Writes then use the disk thread until the disk has been fast for a while.
    """

    def __init__(self) -> None:
        self._fast_sync_count = 0

    def record_sync_duration(self, seconds: float) -> None:
        """Record how long an fsync took, whether it ran on the event loop or in the disk thread."""
        self._fast_sync_count = self._fast_sync_count + 1 if seconds < FAST_SYNC_LIMIT_S else 0

    def should_sync_inline(self, sizes_bytes: list[int], waiting: int) -> bool:
        """Return whether a write is small enough, and the disk fast enough, to fsync directly on the event loop."""
        if self._fast_sync_count < REQUIRED_FAST_SYNCS or waiting != len(sizes_bytes) or waiting > MAX_INLINE_ENTRIES:
            return False
        return max(sizes_bytes, default=MAX_INLINE_ENTRY_BYTES) < MAX_INLINE_ENTRY_BYTES


SYNC_BUCKETS_S = (0.0002, 0.0005, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.5, 1.0)
BATCH_BUCKETS = (1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1024)

WriteCallback = Callable[[Ready, Exception | None], None]


class BatchWriter:
    def __init__(self, storage: Storage, done: WriteCallback, clock: Clock, metrics: CollectorRegistry):
        """Create the log writer. It calls `done` on the event loop with each finished batch and its error, if any."""
        self.disk = DiskThread()
        self.received: ReceivedSnapshot | None = None  # a fetched snapshot that is not installed yet
        self._storage, self._done, self._clock = storage, done, clock
        self._inline_sync = EventLoopFsyncPolicy()
        self._is_writing_inline = False  # prevents recursive inline writes from the `done` callback
        self._begin_s = 0.0  # start of the current or last write
        self._sync_s = Histogram("state_sync_seconds", "Seconds to write and sync a batch", buckets=SYNC_BUCKETS_S,
                                 registry=metrics)  # fmt: skip
        self._batch = Histogram(
            "state_batch_entries", "Number of log entries per batch", buckets=BATCH_BUCKETS, registry=metrics
        )

    def start_write(self, ready: Ready, *, is_alone: bool, waiting: int) -> None:
        """Start writing a batch of Raft entries to disk.

        `waiting` is the number of pending commands, and `is_alone` is set for a single-member group.
        """
        failpoint.trigger_if_armed("state.before_persist")
        self._begin_s = self._clock.monotonic()
        if is_alone and self._should_write_inline(ready, waiting):
            self._is_writing_inline = True
            self._on_write_done(ready, *call_and_capture_outcome(self._write, ready))
            self._is_writing_inline = False
        else:
            self.disk.submit_with_callback(functools.partial(self._on_write_done, ready), self._write, ready)

    def _should_write_inline(self, ready: Ready, waiting: int) -> bool:
        if not self.disk.is_idle or ready.snapshot is not None or self._is_writing_inline:
            return False
        return self._inline_sync.should_sync_inline([len(entry.data) for entry in ready.entries], waiting)

    def _write(self, ready: Ready) -> None:
        """Write a batch. Runs in the disk thread, or on the event loop while that thread is idle."""
        if ready.snapshot is not None:
            received = self.received
            assert received is not None, "Raft accepted a snapshot whose data was not received"
            if not received.is_adopted:
                self._storage.install_received_snapshot(ready.snapshot.index, received.size_bytes)
                received.is_adopted = True
        self._storage.append(ready.entries, ready.hard_state)

    def _on_write_done(self, ready: Ready, result: None, failure: Exception | None) -> None:
        if failure is None:
            took_s = self._clock.monotonic() - self._begin_s
            self._sync_s.observe(took_s)
            self._inline_sync.record_sync_duration(took_s)
            self._batch.observe(len(ready.entries))
        self._done(ready, failure)
