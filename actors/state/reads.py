"""Linearizable reads. All reads that arrive in one event-loop iteration share one Raft ReadIndex request.

A read can be served once this member has applied everything that was committed when the read arrived. The leader
returns that index after a heartbeat round confirms its leadership. A lost request is retried until a timeout, after
which the read fails with Unavailable and the client can try another member.
"""

import asyncio
import itertools
from dataclasses import dataclass

from kubus.actors.state.core import MemberCore
from kubus.actors.state.errors import fail_request
from kubus.bus.errors import Unavailable
from kubus.runtime.clock import Clock

RETRY_S = 0.3  # retry interval: longer than a heartbeat round, shorter than an election
READ_TIMEOUT_S = 1.5  # longer than an election takes if a quorum is available
ReadFutures = list["asyncio.Future[None]"]


@dataclass(slots=True)
class _ReadBatch:
    waiting: ReadFutures
    since_s: float  # arrival time of the first read
    requested_at_s: float = 0.0


class LinearizableReads:
    """The pending linearizable reads of one member."""

    def __init__(self, core: MemberCore, clock: Clock):
        self._core = core
        self._clock = clock
        self._loop = asyncio.get_running_loop()
        self._contexts = itertools.count(1)
        self._new: ReadFutures = []
        self._reads_to_retry: list[_ReadBatch] = []
        self._requested: dict[int, _ReadBatch] = {}
        self._applying: list[tuple[int, ReadFutures]] = []  # (read index, futures), unordered

    def wait(self) -> asyncio.Future[None]:
        """Return a future that completes once this member has applied all writes committed before this call."""
        future: asyncio.Future[None] = self._loop.create_future()
        self._new.append(future)
        return future

    def request_read_index(self) -> None:
        """Send one ReadIndex request for all reads that arrived since the previous request."""
        if self._new:
            batch = _ReadBatch(self._new, self._clock.monotonic())
            self._new = []
            self._send_read_index_request(batch)

    @property
    def has_requests(self) -> bool:
        """Whether a request may need a retry."""
        return bool(self._requested or self._reads_to_retry)

    def tick(self) -> None:
        """Retry unanswered requests and fail the reads that have timed out."""
        if not self.has_requests:
            return
        now_s = self._clock.monotonic()
        late = [context for context, batch in self._requested.items() if now_s - batch.requested_at_s > RETRY_S]
        for context in late:
            self._core.node.forget_read(context)
            self._reads_to_retry.append(self._requested.pop(context))
        again, self._reads_to_retry = self._reads_to_retry, []
        for batch in again:
            if now_s - batch.since_s > READ_TIMEOUT_S:
                _fail_with_no_leader(batch.waiting)
            else:
                self._send_read_index_request(batch)

    def on_read_index(self, context: int, index: int) -> None:
        """Record the read index that Raft returned for a request."""
        batch = self._requested.pop(context, None)
        if batch is not None:
            self._applying.append((index, batch.waiting))

    def on_request_dropped(self, context: int) -> None:
        """Queue a request for retry after Raft dropped it."""
        batch = self._requested.pop(context, None)
        if batch is not None:
            self._reads_to_retry.append(batch)

    def on_applied(self, index: int) -> None:
        """Release the reads whose read index is at most the applied `index`."""
        if not self._applying:
            return
        still = []
        for wanted, waiting in self._applying:
            if wanted > index:
                still.append((wanted, waiting))
                continue
            for future in waiting:
                if not future.done():
                    future.set_result(None)
        self._applying = still

    def _send_read_index_request(self, batch: _ReadBatch) -> None:
        context = next(self._contexts)
        batch.requested_at_s = self._clock.monotonic()
        self._requested[context] = batch
        self._core.read(context)


def _fail_with_no_leader(waiting: ReadFutures) -> None:
    for future in waiting:
        if not future.done():
            fail_request(future, Unavailable("the datastore currently has no leader"))
