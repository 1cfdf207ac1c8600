"""A deduplicating work queue for reconcilers, with delayed and rate-limited adds.

It gives the same guarantees as client-go's. A key is never processed by two workers concurrently. A key that is added
while it is being processed is queued again afterwards. Adding a waiting key has no effect. Delays are independent of
adds: a key keeps its earliest delay however often it is processed meanwhile. Otherwise each event would replace a
pending retry with a later one. `follow_up` withdraws only a delay that it or `retry` has set.

While tracing is on, the time from `get` to `done` is a step, with the causes of the steps that have added the key.
"""

import asyncio
from collections import deque
from collections.abc import Hashable
from typing import Any, NamedTuple

from kubus.backoff import backoff_delay_s
from kubus.errors import KubusError
from kubus.runtime import cluster_time, tracing
from kubus.runtime.clock import Clock
from kubus.runtime.cluster_time import Pace
from kubus.runtime.histograms import Histogram
from kubus.runtime.progress import Backlog, WorkTracker

BASE_DELAY_S = 0.005  # after a key's first failure; doubles with each further failure
MAX_DELAY_S = 1000.0
WAIT_BUCKETS_S = (1e-5, 1e-4, 1e-3, 1e-2, 0.1, 1.0, 10.0)


class QueueShutDownError(KubusError):
    """The queue was shut down and is empty."""


class RetryLimiter:
    """Per-key exponential backoff."""

    def __init__(self, base_s: float = BASE_DELAY_S, limit_s: float = MAX_DELAY_S):
        self._base_s = base_s
        self._limit_s = limit_s
        self._failures: dict[Hashable, int] = {}

    def delay_s(self, key: Hashable) -> float:
        """Record a failure of this key and return the delay before its retry."""
        failures = self._failures[key] = self._failures.get(key, 0) + 1
        return backoff_delay_s(failures, self._base_s, self._limit_s)

    def failures(self, key: Hashable) -> int:
        return self._failures.get(key, 0)

    def forget(self, key: Hashable) -> None:
        self._failures.pop(key, None)


class _Slot(NamedTuple):
    """Of the delays in one slot, the earliest applies."""

    key: Any
    pace: Pace = Pace.DEADLINE  # an advance skips some paces
    is_follow_up: bool = False


class WorkQueue:
    """A queue of keys to reconcile. A worker calls `key = await get()`, processes the key and calls `done(key)`.

    `clock` times the delays, so a custom actor passes `self.clock`.

    To reconcile an object after an event outside the API, pass `WorkQueue(self.clock)` to `Actor.reconcile`, and add
    the object's key. Two workers never hold the same key.
    """

    def __init__(self, clock: Clock, limiter: RetryLimiter | None = None, *, name: str = "reconcile"):
        """Create a queue. `name` is what traces and `kubus status` call the processing of a key."""
        self._clock = clock
        self._limiter = limiter or RetryLimiter()
        self._ready: deque[Any] = deque()
        self._dirty: dict[Any, float] = {}  # when each key was added, the oldest first
        self.tracker = WorkTracker(name, self._backlog)
        self._working = self.tracker.running
        self._timers: dict[_Slot, tuple[float, cluster_time.Timer]] = {}
        self._waiters: deque[asyncio.Future[None]] = deque()
        self._closed = self._is_paused = False
        self._name, self._tracer = name, tracing.of_process()
        self._causes = tracing.PendingCauses()
        self._timer_causes = tracing.PendingCauses()  # they count only if the timer fires
        self._scopes: dict[Any, tracing.Scope] = {}  # of the keys in progress
        self.adds = 0
        self.waits_s = Histogram(WAIT_BUCKETS_S)  # from `add` to `get`
        cluster_time.of_process().queues.add(self)

    def __len__(self) -> int:
        return len(self._ready)

    @property
    def working(self) -> int:
        """The number of keys that workers are currently processing."""
        return len(self._working)

    @property
    def is_paused(self) -> bool:
        return self._is_paused

    def keys_in_progress(self) -> dict[Any, asyncio.Task[Any] | None]:
        return {key: work.task for key, work in self._working.items()}

    def is_waiting(self, key: Any) -> bool:
        """Return whether the key is due to be processed. A key whose delay has not yet passed is not."""
        return key in self._dirty

    def add(self, key: Any) -> None:
        """Queue `key`, unless it is already waiting. A key that is being processed is queued again afterwards.

        This does not cancel a delay of the key.
        """
        if self._tracer.is_on:
            self.keep_causes(key)
        if self._closed or key in self._dirty:
            return
        self._dirty[key] = self._clock.monotonic()
        self.adds += 1
        if key not in self._working:
            self._ready.append(key)
            self._wake_one_worker()

    def add_after(self, key: Any, delay_s: float, pace: Pace = Pace.DEADLINE) -> None:
        """Add `key` after `delay_s` of cluster time. If the key is already scheduled, the earlier time applies.

        `pace` says how the timer behaves when a test advances the clock. See `Pace`.
        """
        self._schedule(_Slot(key, pace), delay_s)

    def follow_up(self, key: Any, delay_s: float | None) -> None:
        """Replace the key's pending follow-up or retry with one after `delay_s`, or with none."""
        slot = _Slot(key, is_follow_up=True)
        self._cancel(slot)
        if delay_s is not None:
            self._schedule(slot, delay_s)

    def cancel_delays(self, key: Any) -> None:
        """Withdraw the delays of `add_after` and `add_rate_limited`, for a key whose object is gone."""
        for pace in Pace:
            self._cancel(_Slot(key, pace))

    def _cancel(self, slot: _Slot) -> None:
        if waiting := self._timers.pop(slot, None):
            waiting[1].cancel()
            self._timer_causes.pop(slot.key, None)

    def retry(self, key: Any) -> None:
        """Like `add_rate_limited`, but `follow_up` replaces this delay."""
        self.keep_causes(key)
        self._schedule(_Slot(key, is_follow_up=True), self._limiter.delay_s(key))

    def _schedule(self, slot: _Slot, delay_s: float) -> None:
        key = slot.key
        if delay_s <= 0:
            self.add(key)
            return
        if self._closed:
            return
        if self._tracer.is_on:
            self._timer_causes.add(key, self._tracer.causes())
        due = self._clock.monotonic() + delay_s
        waiting = self._timers.get(slot)
        if waiting is not None:
            if waiting[0] <= due:
                return
            waiting[1].cancel()
        timer = cluster_time.call_later(delay_s, self._on_timer, slot, pace=slot.pace)
        self._timers[slot] = (due, timer)

    def keep_causes(self, key: Any) -> None:
        """Pass the causes of the running step on to the next processing of a key, which must follow."""
        if not self._closed:
            self._causes.add(key, self._tracer.causes())

    def add_delayed_keys_now(self) -> None:
        """Add all keys that are waiting for a delay or a backoff."""
        for slot, (_, timer) in list(self._timers.items()):
            timer.cancel()
            self._on_timer(slot)

    def add_rate_limited(self, key: Any) -> None:
        """Add `key` after an exponential backoff, which doubles with each failure until `forget` resets it."""
        self.keep_causes(key)
        self.add_after(key, self._limiter.delay_s(key))

    def failures(self, key: Any) -> int:
        return self._limiter.failures(key)

    def forget(self, key: Any) -> None:
        """Reset the backoff of `key` after it was processed successfully."""
        self._limiter.forget(key)

    async def get(self) -> Any:
        """Wait for the next key and mark it as being processed. Raises QueueShutDownError after shutdown."""
        while self._is_paused or not self._ready:
            if self._closed:
                raise QueueShutDownError
            waiter = asyncio.get_running_loop().create_future()
            self._waiters.append(waiter)
            try:
                await waiter
            except asyncio.CancelledError:
                if waiter.done() and not waiter.cancelled():
                    self._wake_one_worker()  # pass the wake-up on to another waiter
                raise
        key = self._ready.popleft()
        self.waits_s.observe(self._clock.monotonic() - self._dirty.pop(key))
        self.tracker.begin(key, asyncio.current_task())
        causes = self._causes.pop(key, ()) if self._causes else ()
        if self._tracer.is_on:
            self._scopes[key] = self._tracer.work(self._name, key, causes)
            self._scopes[key].__enter__()
        return key

    def end_step(self, key: Any) -> None:
        """End the traced step of a key before `done`."""
        if key in self._scopes:
            self._scopes.pop(key).__exit__()

    def done(self, key: Any) -> None:
        """Mark `key` as processed, and requeue it if it was added in the meantime."""
        self.tracker.end(key)
        if self._scopes:
            self.end_step(key)
        if key in self._dirty:
            self._ready.append(key)
            self._wake_one_worker()

    def set_paused(self, is_paused: bool) -> None:
        """A paused queue collects keys, and gives none to its workers. The keys in progress are not affected."""
        self._is_paused = is_paused
        while self._waiters:
            self._wake_one_worker()

    def shut_down(self) -> None:
        self._closed = True
        self.tracker.close()
        for _, timer in self._timers.values():
            timer.cancel()
        self._timers.clear()
        while self._waiters:
            self._wake_one_worker()

    def _backlog(self) -> Backlog:
        now_s = self._clock.monotonic()
        return Backlog(len(self._dirty), now_s - next(iter(self._dirty.values()), now_s))

    def _on_timer(self, slot: _Slot) -> None:
        self._timers.pop(slot, None)
        key = slot.key
        if self._timer_causes:
            self._causes.add(key, self._timer_causes.pop(key, ()))
        self.add(key)

    def _wake_one_worker(self) -> None:
        while self._waiters:
            waiter = self._waiters.popleft()
            if not waiter.done():
                waiter.set_result(None)
                return
