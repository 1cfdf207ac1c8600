"""Record Kubernetes Events on a best-effort basis, without blocking the caller.

Identical events about an object are aggregated into one Event with a count. Bursts about one object are limited, as by
client-go's spam filter. An event is dropped and counted if the queue is full or the API server rejects it.

An `EventBroadcaster` sends the events of all recorders in a process, one at a time, at the kubelet's default rate limit
(`--event-qps`, `--event-burst`). Otherwise, when many Pods start, Events would be most of all writes and would delay
more important ones. For the same reason, events are briefly deferred while the process is busy.

An Event reports what has already happened, so it belongs to no leader's term, and is still sent after that has ended.
"""

import asyncio
import hashlib
from collections import OrderedDict, deque
from typing import Any

from kubus.api.client import ApiClient
from kubus.api.client.term import TermScope
from kubus.api.errors import ApiError
from kubus.api.meta import Object, object_reference, rfc3339
from kubus.bus import BusError
from kubus.runtime import cluster_time, tracing
from kubus.runtime.background import spawn
from kubus.runtime.clock import Clock
from kubus.runtime.objects import ReadOnlyObject

MAX_QUEUED_EVENTS = 1000  # maximum queued events per process; further events are dropped
EVENT_QPS = 50.0  # sustained send rate
EVENT_BURST = 100  # burst size of the send rate limit
MAX_DEFERRAL_S = 3.0  # maximum delay while the process is busy; enough for 30 Pods to become Ready
FLUSH_S = 1.0  # timeout for sending queued events at shutdown
MAX_CACHED_EVENTS = 4096  # size of the cache that aggregates repeated events
BURST = 25  # burst of events per object and type; after that, one per `REFILL_S`
REFILL_S = 300.0
MAX_MESSAGE_BYTES = 1024  # the API's limit for an Event's message
NAME_HASH_BYTES = 2  # replace the end of the time in an Event's name, which leaves ticks of 66 microseconds

_AggregationKey = tuple[str, ...]


class EventBroadcaster:
    """A queue that sends the events of a process in order. Events that cannot be sent are dropped."""

    def __init__(self, api: ApiClient, clock: Clock):
        self._api, self._clock = api, clock
        self._tracer = tracing.of_process()
        # Each entry starts with its enqueue time.
        self._queue: deque[tuple[float, _AggregationKey, Object, tracing.Step | None]] = deque()
        self._sent_events: OrderedDict[_AggregationKey, tuple[str, str, int]] = OrderedDict()  # name, namespace, count
        self._sending: asyncio.Task[None] | None = None
        self._tokens, self._refilled_at_s = float(EVENT_BURST), clock.monotonic()
        self._flushing = asyncio.Event()
        self._idle: asyncio.Event | None = None
        self.dropped = 0

    def give_way(self, calm: asyncio.Event) -> None:
        """Delay Events while the process is busy: until `calm` is set, but for at most MAX_DEFERRAL_S each."""
        self._idle = calm

    @property
    def is_full(self) -> bool:
        return len(self._queue) >= MAX_QUEUED_EVENTS

    def put(self, key: _AggregationKey, event: Object) -> None:
        """Queue an event without blocking."""
        self._queue.append((self._clock.monotonic(), key, event, self._tracer.capture()))
        if self._sending is None or self._sending.done():
            with TermScope(None):
                self._sending = spawn(self._send_queued_events(), "events")

    async def flush(self) -> None:
        """Stop deferring and rate-limiting events, and wait up to FLUSH_S for the queue to drain."""
        self._flushing.set()
        if self._sending is not None:
            await asyncio.wait((self._sending,), timeout=FLUSH_S)

    async def _send_queued_events(self) -> None:
        while self._queue:
            with cluster_time.busy("Events are waiting to be sent"):
                await self._wait_until_idle(self._queue[0][0])
                await self._wait_for_rate_limit()
            _, key, event, step = self._queue.popleft()
            try:
                with self._tracer.resume(step):
                    self._remember_sent_event(key, await self._send_event(key, event))
            except ApiError, BusError:
                self.dropped += 1

    async def _wait_until_idle(self, queued_at_s: float) -> None:
        """Wait until the process is idle or the event has been queued for MAX_DEFERRAL_S."""
        left_s = queued_at_s + MAX_DEFERRAL_S - self._clock.monotonic()
        if self._idle is None or self._idle.is_set() or self._flushing.is_set() or left_s <= 0.0:
            return
        either = [asyncio.ensure_future(event.wait()) for event in (self._idle, self._flushing)]
        try:
            await asyncio.wait(either, timeout=left_s, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for waiting in either:
                waiting.cancel()

    async def _wait_for_rate_limit(self) -> None:
        """Wait until the rate limit allows the next event."""
        now_s = self._clock.monotonic()
        self._tokens = min(float(EVENT_BURST), self._tokens + (now_s - self._refilled_at_s) * EVENT_QPS) - 1.0
        self._refilled_at_s = now_s
        if self._tokens < 0.0 and not self._flushing.is_set():
            try:
                async with asyncio.timeout(-self._tokens / EVENT_QPS):
                    await self._flushing.wait()
            except TimeoutError:
                return

    async def _send_event(self, key: _AggregationKey, event: Object) -> Object:
        known = self._sent_events.get(key)
        if known is not None:
            name, namespace, count = known
            patch: Any = {"count": count + 1, "lastTimestamp": event["lastTimestamp"]}
            try:
                return await self._api.patch("events", name, patch, namespace)
            except ApiError as error:
                if error.reason != "NotFound":
                    raise
        return await self._api.create("events", event)

    def _remember_sent_event(self, key: _AggregationKey, event: Object) -> None:
        metadata = event["metadata"]
        self._sent_events[key] = metadata["name"], metadata["namespace"], event["count"]
        self._sent_events.move_to_end(key)
        if len(self._sent_events) > MAX_CACHED_EVENTS:
            self._sent_events.popitem(last=False)


class EventRecorder:
    """A recorder that emits Events on behalf of one component and, optionally, one node."""

    def __init__(self, broadcaster: EventBroadcaster, component: str, host: str, clock: Clock):
        self._broadcaster = broadcaster
        self._source = {"component": component, "host": host} if host else {"component": component}
        self._clock = clock
        self._tokens: OrderedDict[str, tuple[float, float]] = OrderedDict()
        self._last_tick = 0
        self.dropped = 0

    def event(self, obj: ReadOnlyObject, kind: str, reason: str, message: str, field_path: str = "") -> None:
        """Emit an Event without blocking. `kind` is Normal or Warning. `field_path` identifies a part of the object."""
        if self._broadcaster.is_full:
            self.dropped += 1
            return
        reference = object_reference(obj)
        if field_path:
            reference["fieldPath"] = field_path
        subject = reference.get("uid") or reference.get("name", "")
        # Each type has its own limit, so that many Normal Events do not suppress a Warning.
        if not self._passes_spam_filter(f"{subject} {kind}"):
            self.dropped += 1
            return
        message = message.encode()[:MAX_MESSAGE_BYTES].decode(errors="ignore")
        component, host = self._source["component"], self._source.get("host", "")
        about = (reference.get("uid", ""), reference.get("fieldPath", ""))
        self._broadcaster.put(
            (component, host, *about, kind, reason, message), self._build_event(reference, kind, reason, message)
        )

    def _passes_spam_filter(self, about: str) -> bool:
        now = self._clock.monotonic()
        tokens, at = self._tokens.pop(about, (float(BURST), now))
        tokens = min(float(BURST), tokens + (now - at) / REFILL_S)
        allowed = tokens >= 1
        self._tokens[about] = (tokens - 1 if allowed else tokens, now)
        if len(self._tokens) > MAX_CACHED_EVENTS:
            self._tokens.popitem(last=False)
        return allowed

    def _name_suffix(self, now_s: float, text: str) -> str:
        """Return the time in hexadecimal nanoseconds, because kubectl lists the Events of one second by name.

        A clock can stand still, so each name takes a later tick, and its last digits tell the components apart.
        """
        self._last_tick = max(int(now_s * 1e9) >> (8 * NAME_HASH_BYTES), self._last_tick + 1)
        digest = hashlib.blake2b(f"{self._source}{text}".encode(), digest_size=NAME_HASH_BYTES).hexdigest()
        return f"{self._last_tick:012x}{digest}"

    def _build_event(self, reference: ReadOnlyObject, kind: str, reason: str, message: str) -> Object:
        now_s = self._clock.wall()
        now = rfc3339(now_s)
        suffix = self._name_suffix(now_s, f"{reason}{message}")
        namespace = reference.get("namespace") or "default"
        return {
            "apiVersion": "v1",
            "kind": "Event",
            "metadata": {"name": f"{reference.get('name', 'unknown')}.{suffix}", "namespace": namespace},
            "involvedObject": reference,
            "reason": reason,
            "message": message,
            "source": self._source,
            "firstTimestamp": now,
            "lastTimestamp": now,
            "count": 1,
            "type": kind,
            "reportingComponent": self._source["component"],
            "reportingInstance": self._source.get("host", ""),
        }
