"""An etcd watch that yields batches of events. The events of one revision are always in the same batch.

A member can hang while its connection stays open, so an idle watch reads a key from it, and is closed if there is no
response. A progress request would not serve: etcd ignores it while a watch starts at a future revision or catches up,
and some releases answer it ahead of events. The watch's revision advances only with events and unsolicited progress
notifications. A watch of all keys is also closed if it lags behind a revision seen in another response.
"""

import asyncio
from collections.abc import AsyncIterator, Callable
from typing import Any

from grpc import StatusCode, aio
from grpc.aio import AioRpcError

from kubus.actors.apiserver.storage.etcd import translate
from kubus.actors.apiserver.storage.etcd.peers import MemberConnection
from kubus.actors.apiserver.storage.etcd.translate import permanent_error
from kubus.actors.state.messages import COMPACTED, FUTURE_REVISION, Event, WatchBatch, WatchRequest
from kubus.api.etcd.proto import rpc_pb2
from kubus.bus import RemoteError, StreamLost, Unavailable

OPEN_TIMEOUT_S = 10.0  # timeout for creating the watch
HEALTH_TIMEOUT_S = 5.0  # timeout for the health check of an idle watch
STALL_TIMEOUT_S = 1.0  # how long a watch of all keys may lag behind a known revision
POLL_INTERVAL_S = 0.5  # interval between checks for that lag
PROGRESS_INTERVAL_S = 5.0  # default interval of health checks, each of which yields an empty batch
ALL_KEYS = b"\0"
REQUIRE_LEADER = (("hasleader", "true"),)  # close the watch if the member has no leader


class EtcdWatch:
    def __init__(self, peer: MemberConnection, request: WatchRequest, newest: Callable[[], int]) -> None:
        """Prepare a watch on one etcd member. The function `newest` returns the latest known revision."""
        self._peer = peer
        self._request = request
        self._newest = newest
        self._is_of_everything = request.key == request.range_end == ALL_KEYS
        self._call: Any = peer.call("Watch")(metadata=REQUIRE_LEADER)
        self._reading: asyncio.Task[Any] | None = None
        self._seen = 0  # all events up to this revision have been yielded
        self.is_lost = False  # the member failed to serve the watch

    async def open(self) -> None:
        """Create the watch. Raises Unavailable, or RemoteError (FUTURE_REVISION) if etcd has an older revision."""
        request = self._request
        create = rpc_pb2.WatchCreateRequest(
            key=request.key,
            range_end=request.range_end,
            start_revision=request.start_revision,
            prev_kv=request.prev_kv,
            progress_notify=True,
            fragment=True,
        )
        try:
            await self._call.write(rpc_pb2.WatchRequest(create_request=create))
        except (AioRpcError, asyncio.InvalidStateError) as error:
            self.is_lost = True
            raise Unavailable(f"etcd: the watch cannot be opened: {error!r}") from error
        response = await self._next_response(OPEN_TIMEOUT_S)
        if response is None:
            self.is_lost = True
            raise Unavailable("etcd: no response to a watch request")
        revision, start = response.header.revision, request.start_revision
        if response.canceled:
            raise self._watch_cancelled_error(response)
        if start > revision + 1:
            raise RemoteError(f"cannot watch from revision {start}: etcd is only at {revision}", kind=FUTURE_REVISION)
        self._seen = min(start - 1, revision) if start else revision

    async def batches(self) -> AsyncIterator[WatchBatch]:
        """Yield batches of events. Raises RemoteError (COMPACTED) or StreamLost."""
        yield WatchBatch(self._seen, [])
        every_s = self._request.progress_ms / 1000 or PROGRESS_INTERVAL_S
        events: list[Event] = []
        while True:
            if (response := await self._next_response_unless_stalled(every_s)) is None:
                await self._check_member_responds()
                yield WatchBatch(self._seen, [])
                continue
            if response.canceled:
                raise self._watch_cancelled_error(response)
            events += map(translate.event_from_etcd, response.events)
            if response.fragment:
                continue
            if events:
                self._seen = events[-1].kv.mod_revision
            else:
                self._seen = max(self._seen, response.header.revision)
            yield WatchBatch(self._seen, events)
            events = []

    def close(self) -> None:
        self._call.cancel()
        if self._reading is not None:
            self._reading.cancel()

    async def _next_response_unless_stalled(self, limit_s: float) -> rpc_pb2.WatchResponse | None:
        """Return the next response, or None after `limit_s`. Raises StreamLost if the watch is stalled."""
        loop = asyncio.get_running_loop()
        end_s = stalled_s = loop.time()
        end_s += limit_s
        while (left_s := end_s - loop.time()) > 0:
            if (response := await self._next_response(min(left_s, POLL_INTERVAL_S))) is not None:
                return response
            if not self._is_of_everything or self._seen >= self._newest():
                stalled_s = loop.time()
            elif loop.time() - stalled_s > STALL_TIMEOUT_S:
                raise self._stream_lost_error(f"the watch stalled at revision {self._seen} of {self._newest()}")
        return None

    async def _check_member_responds(self) -> None:
        """Raise StreamLost if the member hangs. A refusal is a response too, and the stream reports a disconnection."""
        request = rpc_pb2.RangeRequest(key=self._request.key or ALL_KEYS, serializable=True, count_only=True)
        try:
            await self._peer.call("Range")(request, timeout=HEALTH_TIMEOUT_S)
        except AioRpcError as error:
            if error.code() is StatusCode.DEADLINE_EXCEEDED:
                raise self._stream_lost_error("etcd did not respond to a health check") from error

    async def _next_response(self, limit_s: float) -> rpc_pb2.WatchResponse | None:
        """Return the next response, or None after `limit_s`."""
        if self._reading is None:  # the read stays pending, because cancelling it would cancel the stream
            self._reading = asyncio.ensure_future(self._call.read())
        done, _ = await asyncio.wait((self._reading,), timeout=limit_s)
        if not done:
            return None
        reading, self._reading = self._reading, None
        try:
            response = reading.result()
        except AioRpcError as error:
            if (refusal := permanent_error(error)) is not None:
                raise refusal from error
            raise self._stream_lost_error(error.details() or error.code().name) from error
        if response is aio.EOF:
            raise self._stream_lost_error("etcd closed the watch stream")
        return response

    def _watch_cancelled_error(self, response: rpc_pb2.WatchResponse) -> Exception:
        if response.compact_revision:
            detail = {"compact_revision": response.compact_revision}
            return RemoteError(response.cancel_reason or "compacted", detail, kind=COMPACTED)
        return self._stream_lost_error(response.cancel_reason or "etcd cancelled it")

    def _stream_lost_error(self, reason: str) -> StreamLost:
        self.is_lost = True
        return StreamLost(f"the etcd watch failed: {reason}")
