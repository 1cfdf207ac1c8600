"""Background tasks of the state actor: lease expiry, history compaction and freeing of compacted history.

Only the leader proposes revocations and compactions, which go through the log like other writes. Each member frees its
own memory. All tasks yield to client requests.
"""

import asyncio
import contextlib
import itertools
from collections import deque
from typing import Any

from kubus.actors.state.core import AppliedCommand
from kubus.actors.state.group.peers import PeerTransport
from kubus.actors.state.messages import LEASE_NOT_FOUND, HistoryAgesReply, HistoryAgesRequest
from kubus.actors.state.mvcc.history import PRUNE_BATCH_SIZE
from kubus.actors.state.service import DatastoreService
from kubus.actors.state.state_machine.commands import CompactCommand, GrantCommand, RevokeCommand
from kubus.bus import Context
from kubus.bus.errors import BusError, RemoteError
from kubus.bus.periodic import next_period
from kubus.bus.record import Empty
from kubus.runtime import cluster_time
from kubus.runtime.clock import Clock
from kubus.runtime.linux import libc
from kubus.runtime.time_slice import run_in_slices

# Above this size of superseded versions, only the last SHORT_HISTORY_RETENTION_S are retained. Both limits apply to
# the unpacked size, which is the same on all members.
HISTORY_SOFT_LIMIT_BYTES = 128 << 20
SHORT_HISTORY_RETENTION_S = 30.0  # longer than the lag of a healthy reader
HISTORY_HARD_LIMIT_BYTES = 512 << 20  # above this size, no history is retained


class CompactionPolicy:
    """The policy that decides when to compact history, and up to which revision.

    As in kube-apiserver, each interval compacts to the revision of one interval ago, so a watch or list younger than
    that never loses its revision. If history grows too large, less of it is retained. Lagging readers then get
    COMPACTED and relist, which keeps memory bounded. Times are seconds on a monotonic clock.
    """

    def __init__(self, interval_s: float, now_s: float, revision: int):
        self._interval_s = interval_s
        self._next_s = now_s + interval_s
        self._seen: deque[tuple[float, int]] = deque([(now_s, revision)])

    def tick(self, now_s: float, revision: int, compact_revision: int, superseded_bytes: int) -> int | None:
        """Return the revision to compact to, or None. Call it regularly, more often than SHORT_HISTORY_RETENTION_S."""
        self._seen.append((now_s, revision))
        if superseded_bytes > HISTORY_SOFT_LIMIT_BYTES:
            keep_s = (
                0.0 if superseded_bytes > HISTORY_HARD_LIMIT_BYTES else min(SHORT_HISTORY_RETENTION_S, self._interval_s)
            )
        elif now_s >= self._next_s:
            keep_s = self._interval_s
            self._next_s = now_s + self._interval_s
        else:
            return None
        wanted = compact_revision
        while self._seen and self._seen[0][0] <= now_s - keep_s:
            wanted = self._seen.popleft()[1]
        return wanted if wanted > compact_revision else None

    def ages(self, now_s: float) -> HistoryAgesReply:
        return HistoryAgesReply(self._next_s - now_s, [(now_s - seen_s, revision) for seen_s, revision in self._seen])

    def adopt(self, now_s: float, ages: HistoryAgesReply) -> None:
        """Take over what a member that has run longer knows. The log has no times, so a restart forgets them."""
        first_s = self._seen[0][0] if self._seen else now_s
        earlier = [(now_s - age_s, revision) for age_s, revision in ages.revisions if now_s - age_s < first_s]
        self._seen.extendleft(reversed(earlier))
        self._next_s = min(self._next_s, now_s + ages.due_in_s)


LEASE_TICK_S = 0.5  # maximum delay of a lease expiry, as in etcd
MAX_CONCURRENT_REVOCATIONS = 500  # revocations proposed at a time, so that other writes are not starved
COMPACTION_TICK_S = 1.0  # interval between checks for a due compaction
AGES_REQUEST_TICK = 5  # by then, a restarted member is connected to its peers, and knows who they are
AGES_TIMEOUT_S = 1.0


class Housekeeping:
    """The background loops that expire leases and compact history on one datastore member."""

    def __init__(self, service: DatastoreService, compact_every_s: float, clock: Clock, log: Any):
        self._compactor = CompactionPolicy(compact_every_s, clock.monotonic(), service.store.revision)
        self._service = service
        self._store = service.store
        self._committer = service.committer
        self._clock = clock
        self._log = log
        self._may_free_memory = asyncio.Event()
        self._may_free_memory.set()  # a compaction before the restart may have left something to free
        self._expiry_changed = asyncio.Event()
        self._committer.leadership_listeners.append(lambda leads: self._expiry_changed.set())

    def on_applied(self, applied: AppliedCommand) -> None:
        if isinstance(applied.command, CompactCommand):
            self._may_free_memory.set()
        elif isinstance(applied.command, GrantCommand):
            self._expiry_changed.set()

    async def revoke_expired_leases(self) -> None:
        while True:
            await self._wait_for_expiry()
            if not self._committer.core.is_leader:
                continue
            expired = self._service.lessor.pop_expired(self._service.lease_time_s())
            for some in itertools.batched(expired, MAX_CONCURRENT_REVOCATIONS, strict=False):
                await asyncio.gather(*map(self._revoke_lease, some))

    async def _wait_for_expiry(self) -> None:
        """Wait until the next lease expires, or a grant or an election changes when that is."""
        self._expiry_changed.clear()
        expiry_s = self._service.lessor.next_expiry_s() if self._committer.core.is_leader else None
        delay_s = None if expiry_s is None else max(LEASE_TICK_S, expiry_s - self._service.lease_time_s())
        with contextlib.suppress(TimeoutError):
            async with cluster_time.timeout(delay_s, cluster_time.Pace.CLEANUP):
                await self._expiry_changed.wait()

    async def _revoke_lease(self, lease: int) -> None:
        try:
            await self._committer.propose(RevokeCommand(lease), lambda outcome: Empty())
        except BusError as error:
            if isinstance(error, RemoteError) and error.kind == LEASE_NOT_FOUND:
                self._service.lessor.forget(lease)  # its owner revoked it meanwhile
            else:  # disk full, overloaded or no longer the leader
                self._service.lessor.retry_revocation(lease, self._service.lease_time_s())

    async def compact_periodically(self, peers: PeerTransport) -> None:
        """Periodically compact the datastore's revision history when it is too old or too large."""
        store, wanted = self._store, 0
        for tick in itertools.count(1):
            await next_period(COMPACTION_TICK_S)
            if store.is_packing_due:
                self._may_free_memory.set()
            if tick == AGES_REQUEST_TICK:
                await self._adopt_history_ages(peers)
            due = self._compactor.tick(
                self._clock.monotonic(), store.revision, store.compact_revision, store.history.superseded_bytes
            )
            wanted = min(due or wanted, store.revision)
            if wanted <= store.compact_revision or not self._committer.core.is_leader:
                continue  # every member keeps track, so that a new leader does what its predecessor has missed
            try:
                await self._committer.propose(CompactCommand(wanted), lambda outcome: Empty())
            except BusError as error:
                self._log.warning("history compaction failed", revision=wanted, reason=error.message)
            else:
                self._log.info("history compacted", revision=wanted)
            wanted = 0

    async def report_history_ages(self, request: HistoryAgesRequest, context: Context) -> HistoryAgesReply:
        return self._compactor.ages(self._clock.monotonic())

    async def _adopt_history_ages(self, peers: PeerTransport) -> None:
        """Without this, members that all restart more often than the interval would never compact by age."""
        node = self._committer.core.node
        for name in sorted(set(node.members.voters) - {node.name}):
            try:
                ages = await peers.client.request(
                    peers.endpoint_of(name), HistoryAgesRequest(), timeout_s=AGES_TIMEOUT_S
                )
            except BusError as error:  # it is down
                self._log.debug("a member did not report the ages of its revisions", member=name, reason=error.message)
            else:
                self._compactor.adopt(self._clock.monotonic(), ages)

    async def free_compacted_history(self) -> None:
        """Free the compacted revisions and pack the values, in small steps so that requests are not delayed."""
        while True:
            await self._may_free_memory.wait()
            self._may_free_memory.clear()
            if self._store.history.prune(PRUNE_BATCH_SIZE):
                self._may_free_memory.set()
                await asyncio.sleep(0)
            elif self._store.is_packing_due:
                await run_in_slices(self._store.pack_values())
                libc.release_free_memory()
