"""etcd's Watch service, which multiplexes watches on one stream and delivers each event once, in order.

One loop serves the watches round-robin, as fast as the client reads. A slow client blocks only its own stream, and its
watches fall back to reading history. Because a single loop writes all responses, a progress notification never
overtakes earlier events.
"""

import asyncio
import functools
from collections import deque
from collections.abc import AsyncIterator, Iterator
from typing import Any

from kubus.actors.state import messages as m
from kubus.actors.state.committer import Committer
from kubus.actors.state.etcd import translate
from kubus.actors.state.etcd.fault import EtcdError
from kubus.actors.state.etcd.header import ResponseHeaderFactory
from kubus.actors.state.mvcc.watch import Watcher, WatchHub, event_bytes
from kubus.api.etcd import faults
from kubus.api.etcd.proto import kv_pb2, rpc_pb2
from kubus.bus.errors import BusError, RemoteError

FRAGMENT_BYTES = 1 << 20  # event data per response if the watch allows fragments
POLL_S = 1.0  # interval between checks for due progress notifications and leader loss
NO_WATCH_ID = -1  # the watch ID of a response that belongs to no single watch
MAX_WATCHES = 100_000  # on one stream; each costs about 2 KB


class StreamWatch:
    """The state of one etcd watch. A gRPC Watch stream can carry many watches."""

    __slots__ = ("filters", "id", "is_queued", "request", "seen", "sent_s", "watcher")

    def __init__(self, number: int, request: rpc_pb2.WatchCreateRequest, watcher: Watcher, seen: int):
        self.id = number
        self.request = request
        self.watcher = watcher
        self.filters = set(request.filters)
        self.seen = seen  # the revision up to which all events were sent
        self.sent_s = 0.0  # time of the last response
        self.is_queued = False

    def filter_events(self, events: list[m.Event]) -> list[m.Event]:
        if not self.filters:
            return events
        no_put = rpc_pb2.WatchCreateRequest.NOPUT in self.filters
        no_delete = rpc_pb2.WatchCreateRequest.NODELETE in self.filters
        return [event for event in events if not (no_delete if event.deleted else no_put)]


class WatchService:
    """etcd's Watch service. If a client sets the `hasleader` metadata, its stream fails while there is no leader."""

    def __init__(self, hub: WatchHub, committer: Committer, headers: ResponseHeaderFactory, progress_notify_s: float):
        self.hub = hub
        self.committer = committer
        self.headers = headers
        self.progress_notify_s = progress_notify_s

    async def Watch(
        self, requests: AsyncIterator[rpc_pb2.WatchRequest], context: Any
    ) -> AsyncIterator[rpc_pb2.WatchResponse]:
        stream = _WatchStream(self, _requires_leader(context))
        reading = asyncio.ensure_future(stream.read(requests))
        reading.add_done_callback(stream.on_requests_closed)
        try:
            async for response in stream.responses():
                yield response
            await reading  # re-raises the reader's exception
        finally:
            reading.cancel()
            stream.close()


class _WatchStream:
    def __init__(self, service: WatchService, requires_leader: bool):
        self._service = service
        self._requires_leader = requires_leader
        self._loop = asyncio.get_running_loop()
        self._watches: dict[int, StreamWatch] = {}
        self._due: deque[StreamWatch] = deque()  # watches that may have events, without duplicates
        self._control: deque[rpc_pb2.WatchResponse] = deque()
        self._progress_is_wanted = False
        self._awake = asyncio.Event()
        self._is_over = False
        self._next_id = 0

    # Requests

    async def read(self, requests: AsyncIterator[rpc_pb2.WatchRequest]) -> None:
        async for request in requests:
            match request.WhichOneof("request_union"):
                case "create_request":
                    await self._create_watch(request.create_request)
                case "cancel_request":
                    self._cancel_watch(request.cancel_request.watch_id)
                case "progress_request":
                    self._progress_is_wanted = True
            self._awake.set()

    async def _create_watch(self, request: rpc_pb2.WatchCreateRequest) -> None:
        hub = self._service.hub
        key = request.key or b"\0"
        start = max(0, request.start_revision)
        number = request.watch_id or self._allocate_watch_id()
        if number in self._watches or len(self._watches) >= MAX_WATCHES:
            self._reject_watch("mvcc: duplicate watch ID provided on the WatchStream")
            return
        if request.range_end and request.range_end != b"\0" and request.range_end <= key:
            self._reject_watch("mvcc: watcher range is empty")
            return
        if not start and (current := self._service.committer.read_barrier()) is not None:
            try:
                await current  # start at the leader's current revision
            except BusError:
                self._reject_watch(faults.NO_LEADER[1])
                return
        try:
            watcher = hub.watch(key, request.range_end, start, request.prev_kv)
        except RemoteError as error:
            if error.kind != m.COMPACTED:
                raise
            self._queue_control_response(number, created=True)
            self._cancel_with_error(number, error)
            return
        revision = hub.store.revision
        watch = StreamWatch(number, request, watcher, min(start - 1, revision) if start else revision)
        watch.sent_s = self._loop.time()
        watcher.wake = functools.partial(self._schedule_watch, watch)
        self._watches[number] = watch
        self._queue_control_response(number, created=True)
        self._schedule_watch(watch)

    def _cancel_watch(self, number: int) -> None:
        if self._remove_watch(number):
            self._queue_control_response(number, canceled=True)

    def _allocate_watch_id(self) -> int:
        while self._next_id in self._watches:
            self._next_id += 1
        self._next_id += 1
        return self._next_id - 1

    def _remove_watch(self, number: int) -> bool:
        watch = self._watches.pop(number, None)
        if watch is None:
            return False
        self._service.hub.cancel(watch.watcher)
        return True

    # Responses

    async def responses(self) -> AsyncIterator[rpc_pb2.WatchResponse]:
        """Yield responses until the stream closes. Raises EtcdError if a leader is required and there is none."""
        while not self._is_over:
            for response in self._next_responses():
                yield response
            if self._control or self._due or self._progress_is_wanted:
                continue
            self._awake.clear()
            try:
                async with asyncio.timeout(POLL_S):
                    await self._awake.wait()
            except TimeoutError:
                self._run_periodic_checks()

    def on_requests_closed(self, reading: asyncio.Future[None]) -> None:
        """Handle the end of the request stream. Watches continue unless reading failed or was cancelled."""
        self._is_over = reading.cancelled() or reading.exception() is not None
        self._awake.set()

    def close(self) -> None:
        for number in list(self._watches):
            self._remove_watch(number)

    def _next_responses(self) -> Iterator[rpc_pb2.WatchResponse]:
        if self._control:
            yield self._control.popleft()
        elif self._progress_is_wanted:
            self._progress_is_wanted = False
            yield self._progress_notification()
        elif self._due:
            yield from self._take_next_batch(self._due.popleft())

    def _take_next_batch(self, watch: StreamWatch) -> Iterator[rpc_pb2.WatchResponse]:
        """Yield the responses for a watch's next events, then move the watch to the end of the round-robin queue."""
        watch.is_queued = False
        if self._watches.get(watch.id) is not watch:
            return  # cancelled
        try:
            batch = watch.watcher.next_batch()
        except RemoteError as error:
            self._remove_watch(watch.id)
            self._cancel_with_error(watch.id, error)
            return
        if batch is None:
            watch.seen = max(watch.seen, self._service.hub.store.revision)
            return
        self._schedule_watch(watch)
        events = watch.filter_events(batch.events)
        if events:
            watch.sent_s = self._loop.time()
            yield from self._build_event_responses(watch, events)
        watch.seen = max(watch.seen, batch.revision)

    def _build_event_responses(self, watch: StreamWatch, events: list[m.Event]) -> Iterator[rpc_pb2.WatchResponse]:
        pieces = list(_split_into_fragments(events)) if watch.request.fragment else [events]
        for position, piece in enumerate(pieces):
            made: list[kv_pb2.Event] = [translate.event_to_proto(event) for event in piece]
            is_part = position < len(pieces) - 1
            yield self._build_response(watch.id, events=made, fragment=is_part)

    def _progress_notification(self) -> rpc_pb2.WatchResponse:
        """Return a progress notification with the revision up to which all watches have received their events."""
        revision = self._service.hub.store.revision
        seen = min((watch.seen for watch in self._watches.values() if watch.is_queued), default=revision)
        response = self._build_response(NO_WATCH_ID)
        response.header.revision = min(seen, revision)
        return response

    def _run_periodic_checks(self) -> None:
        if self._requires_leader and not self._service.committer.core.leader:
            raise EtcdError(faults.NO_LEADER)
        now_s, every_s = self._loop.time(), self._service.progress_notify_s
        for watch in self._watches.values():
            if watch.request.progress_notify and not watch.is_queued and now_s - watch.sent_s >= every_s:
                watch.sent_s = now_s
                self._queue_control_response(watch.id)

    def _schedule_watch(self, watch: StreamWatch) -> None:
        if not watch.is_queued:
            watch.is_queued = True
            self._due.append(watch)
            self._awake.set()

    def _reject_watch(self, reason: str) -> None:
        self._queue_control_response(NO_WATCH_ID, created=True, canceled=True, cancel_reason=reason)

    def _cancel_with_error(self, number: int, error: RemoteError) -> None:
        compact_revision = (error.detail or {}).get("compact_revision", 0)
        reason = faults.BY_KIND[error.kind][1] if error.kind in faults.BY_KIND else f"etcdserver: {error.message}"
        self._queue_control_response(number, canceled=True, compact_revision=compact_revision, cancel_reason=reason)

    def _queue_control_response(self, number: int, **fields: Any) -> None:
        self._control.append(self._build_response(number, **fields))
        self._awake.set()

    def _build_response(self, number: int, **fields: Any) -> rpc_pb2.WatchResponse:
        return rpc_pb2.WatchResponse(header=self._service.headers.create(), watch_id=number, **fields)


def _split_into_fragments(events: list[m.Event]) -> Iterator[list[m.Event]]:
    piece: list[m.Event] = []
    size_bytes = 0
    for event in events:
        if piece and size_bytes + event_bytes(event) > FRAGMENT_BYTES:
            yield piece
            piece, size_bytes = [], 0
        piece.append(event)
        size_bytes += event_bytes(event)
    yield piece


def _requires_leader(context: Any) -> bool:
    return ("hasleader", "true") in [tuple(pair) for pair in context.invocation_metadata() or ()]
