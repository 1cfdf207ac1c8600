"""The state actor's bus handlers for keys, watches, leases and status.

Any member serves reads from memory, after it has applied the log up to the leader's read index. Only the leader accepts
writes, and it responds once a quorum has persisted them. Other members return NOT_LEADER with the leader's name. Leases
expire by the leader's clock, and a new leader resets each lease to its full TTL.
"""

import asyncio
import hashlib
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence

from kubus.actors.state import errors
from kubus.actors.state import messages as m
from kubus.actors.state.committer import Committer
from kubus.actors.state.core import AppliedCommand
from kubus.actors.state.mvcc import lease, txn
from kubus.actors.state.mvcc.store import Store
from kubus.actors.state.mvcc.watch import WatchHub, event_bytes
from kubus.actors.state.state_machine.commands import (
    CompactCommand,
    GrantCommand,
    RevokeCommand,
    SkipRevisionsCommand,
    TxnCommand,
)
from kubus.actors.state.state_machine.machine import CommandOutcome
from kubus.actors.state.wal.frames import FORMAT_VERSION
from kubus.bus.errors import BusError, Unavailable, to_wire
from kubus.bus.record import Record
from kubus.bus.server import Context, Server
from kubus.runtime.clock import Clock

MAX_REPLY_BYTES = 48 << 20  # keys and values per reply, because bus frames are limited to 64 MiB
STORAGE_QUOTA_BYTES = 2 << 30  # etcd's default quota for keys and values; above it, puts are rejected
ReplyOrAwaitable = Record | Awaitable[Record]
QUOTA_ALARM = f"the keys and values exceed {STORAGE_QUOTA_BYTES} bytes"


class DatastoreService:
    """The handlers of the key, watch, lease and status requests that one datastore member serves."""

    def __init__(self, member: str, committer: Committer, clock: Clock):
        self.member = member
        self.store: Store = committer.core.machine.store
        self.hub = WatchHub(self.store)
        self.lessor = lease.LeaseExpiryTracker()
        self.committer = committer
        self.etcd_url = ""  # set once the etcd API is being served
        self._clock = clock
        self.lessor.renew_all(self.store.leases.items(), clock.monotonic())

    def register(self, server: Server) -> None:
        server.register(m.RangeRequest, self.range)
        server.register(m.TxnRequest, self.txn)
        server.register(m.TxnsRequest, self.txns)
        server.register(m.RevisionRequest, self.revision)
        server.register(m.CompactRequest, self.compact)
        server.register(m.WatchRequest, self.watch)
        server.register(m.LeaseGrantRequest, self.lease_grant)
        server.register(m.LeaseKeepAliveRequest, self.lease_keep_alive)
        server.register(m.LeaseRevokeRequest, self.lease_revoke)
        server.register(m.LeaseTimeToLiveRequest, self.lease_time_to_live)
        server.register(m.LeaseListRequest, self.lease_list)
        server.register(m.StatusRequest, self.status)

    def on_leadership_changed(self, leads: bool) -> None:
        """Reset all leases to their full TTL when this member becomes the leader."""
        if leads:
            self.lessor.renew_all(self.store.leases.items(), self._clock.monotonic())

    def lease_time_s(self) -> float:
        """Return the time by which leases expire, which follows an advance of cluster time."""
        return self._clock.monotonic()

    def on_snapshot_installed(self, revision: int) -> None:
        """Resume watches from `revision` and reset lease timers, after a snapshot has replaced the store's content."""
        self.hub.resume(revision)
        self.lessor.renew_all(self.store.leases.items(), self._clock.monotonic())

    def on_applied(self, applied: AppliedCommand) -> None:
        """Notify watchers of an applied command's changes, and start or stop lease timers."""
        outcome = applied.outcome
        if outcome.changes:
            self.hub.publish(outcome.revision, outcome.changes)
        if outcome.result is None:
            if isinstance(applied.command, GrantCommand):
                self.lessor.renew(applied.command.lease, applied.command.ttl_s, self._clock.monotonic())
            elif isinstance(applied.command, RevokeCommand):
                self.lessor.forget(applied.command.lease)
            elif isinstance(applied.command, SkipRevisionsCommand) and outcome.revision == applied.command.revision:
                # Watch caches must relist, or they would accept the skipped revisions as their own.
                self.hub.resume(applied.command.restored_revision)

    @property
    def alarms(self) -> list[str]:
        no_space = self.committer.alarm or self.committer.storage.space_waiter.alarm
        found = [] if no_space is None else [f"NOSPACE: {no_space}"]
        found += [f"LOSTDATA: {reason}" for reason in list(self.committer.data_loss_reports.values())[:1]]
        found += [f"RECOVERING: {reason}" for reason in (self.committer.recovery_alarm,) if reason]
        return [*found, f"NOSPACE: {QUOTA_ALARM}"] if self.store.live_bytes > STORAGE_QUOTA_BYTES else found

    # Keys

    def range(self, request: m.RangeRequest, context: Context) -> ReplyOrAwaitable:
        txn.validate_range(request.range)
        if request.serializable:
            return self._read_range(request.range)
        return self._read_linearizably(lambda: self._read_range(request.range))

    def _read_range(self, wanted: m.Range) -> Record:
        result = self.store.range(wanted)
        _check_reply_size(result.kvs)
        return m.RangeReply(self.store.revision, result)

    def txn(self, request: m.TxnRequest, context: Context) -> ReplyOrAwaitable:
        return self._handle_txn(request.txn, context.message_id, request.repeats_since)

    def txns(self, request: m.TxnsRequest, context: Context) -> ReplyOrAwaitable:
        self.committer.core.require_leader()  # otherwise each transaction would be rejected and retried separately
        if len(request.txns) == 1 and not txn.is_read_only(request.txns[0]):
            txn.validate_txn(request.txns[0])
            return self._propose_txn(
                request.txns[0], m.batch_item_message_id(context.message_id, 0), self._build_single_txn_batch_reply
            )
        responses: list[ReplyOrAwaitable | BusError] = []
        last = len(request.txns) - 1
        for number, wanted in enumerate(request.txns):
            try:
                message_id = m.batch_item_message_id(context.message_id, number)
                responses.append(self._handle_txn(wanted, message_id, more_follow=number < last))
            except BusError as error:
                responses.append(error)
        return self._await_batch_outcomes(responses)

    async def _await_batch_outcomes(self, answers: list[ReplyOrAwaitable | BusError]) -> Record:
        return m.TxnsReply(await collect_txn_outcomes(answers), self.store.revision)

    def _handle_txn(
        self, wanted: m.Txn, message_id: str, repeats_since: int = -1, *, more_follow: bool = False
    ) -> ReplyOrAwaitable:
        txn.validate_txn(wanted)
        if txn.is_read_only(wanted):
            return self._read_linearizably(lambda: self._read_txn(wanted))
        return self._propose_txn(wanted, message_id, _build_txn_reply, repeats_since, more_follow=more_follow)

    def _propose_txn(
        self,
        wanted: m.Txn,
        message_id: str,
        reply: Callable[[CommandOutcome], Record],
        repeats_since: int = -1,
        *,
        more_follow: bool = False,
    ) -> asyncio.Future[Record]:
        if self.store.live_bytes > STORAGE_QUOTA_BYTES and txn.has_put(wanted):
            raise errors.no_space(QUOTA_ALARM)
        command = TxnCommand(wanted, message_id, repeats_since)
        return self.committer.propose(command, reply, more_follow=more_follow)

    def _build_single_txn_batch_reply(self, outcome: CommandOutcome) -> Record:
        """Build the response to a batch that has one transaction. If the transaction fails, the whole request fails."""
        return m.TxnsReply([m.TxnOutcome(_build_txn_reply(outcome))], self.store.revision)

    def _read_txn(self, wanted: m.Txn) -> Record:
        result = txn.run_txn(self.store, wanted)
        _check_reply_size(_key_values_in_result(result))
        return m.TxnReply(self.store.revision, result)

    def revision(self, request: m.RevisionRequest, context: Context) -> ReplyOrAwaitable:
        return self._read_linearizably(self._revision_reply)

    def compact(self, request: m.CompactRequest, context: Context) -> asyncio.Future[Record]:
        return self.committer.propose(CompactCommand(request.revision), lambda outcome: self._revision_reply())

    # Watches

    async def watch(self, request: m.WatchRequest, context: Context) -> AsyncIterator[Record]:
        """Stream a watch: its starting revision, then batches of events, and progress notifications while idle."""
        if request.progress_ms < 0:
            raise errors.invalid(f"progress_ms must not be negative: {request.progress_ms}")
        if not request.start_revision and (current := self.committer.read_barrier()) is not None:
            await current  # start at the leader's current revision
        watcher = self.hub.watch(request.key, request.range_end, request.start_revision, request.prev_kv)
        try:
            awake = asyncio.Event()
            watcher.wake = awake.set
            yield m.WatchBatch(_initial_watch_revision(request.start_revision, self.store.revision), [])
            while True:
                if (batch := watcher.next_batch()) is not None:
                    _check_watch_batch_size(batch)
                    if batch.events:
                        yield batch
                    await asyncio.sleep(0)  # yield to other tasks while a watcher catches up
                    continue
                awake.clear()
                if not await _wait_for_event(awake, request.progress_ms / 1000 or None):
                    yield watcher.progress_batch()
        finally:
            self.hub.cancel(watcher)

    # Leases

    def lease_grant(self, request: m.LeaseGrantRequest, context: Context) -> asyncio.Future[Record]:
        lease.check_ttl(request.ttl_s)
        if request.lease < 0:
            raise errors.invalid(f"a lease id must not be negative: {request.lease}")
        lease_id = request.lease or _derive_lease_id(context.message_id)
        command = GrantCommand(lease_id, request.ttl_s, context.message_id)
        return self.committer.propose(command, lambda outcome: m.LeaseReply(command.lease, command.ttl_s,
                                                                             command.ttl_s))  # fmt: skip

    def lease_keep_alive(self, request: m.LeaseKeepAliveRequest, context: Context) -> ReplyOrAwaitable:
        self.committer.core.require_leader()
        return self._read_linearizably(lambda: self._renew_lease(request.lease))

    def _renew_lease(self, lease_id: int) -> Record:
        self.committer.core.require_leader()
        ttl_s = self.store.leases.ttl_s(lease_id)
        self.lessor.renew(lease_id, ttl_s, self._clock.monotonic())
        return m.LeaseReply(lease_id, ttl_s, ttl_s)

    def lease_revoke(self, request: m.LeaseRevokeRequest, context: Context) -> asyncio.Future[Record]:
        self.committer.core.require_leader()
        self.store.leases.ttl_s(request.lease)  # rejects an unknown lease without a log entry
        return self.committer.propose(RevokeCommand(request.lease), lambda outcome: self._revision_reply())

    def lease_time_to_live(self, request: m.LeaseTimeToLiveRequest, context: Context) -> ReplyOrAwaitable:
        self.committer.core.require_leader()
        return self._read_linearizably(lambda: self._lease_ttl_reply(request))

    def _lease_ttl_reply(self, request: m.LeaseTimeToLiveRequest) -> Record:
        self.committer.core.require_leader()
        if request.lease not in self.store.leases:
            return m.LeaseReply(request.lease, -1)
        left_s = self.lessor.remaining_s(request.lease, self._clock.monotonic())
        keys = self.store.leases.keys(request.lease) if request.keys else []
        return m.LeaseReply(request.lease, int(left_s), self.store.leases.ttl_s(request.lease), keys)

    def lease_list(self, request: m.LeaseListRequest, context: Context) -> ReplyOrAwaitable:
        return self._read_linearizably(lambda: m.LeaseListReply(self.lessor.sort_by_expiry(self.store.leases.ids())))

    # The member

    def status(self, request: m.StatusRequest, context: Context) -> Record:
        core = self.committer.core
        node = core.node
        return m.StatusReply(
            self.member,
            core.leader,
            self.store.revision,
            self.store.compact_revision,
            len(self.store),
            self.committer.storage.log.size_bytes,
            FORMAT_VERSION,
            self.alarms,
            node.term,
            node.log.last_index,
            node.log.commit,
            core.machine.applied,
            self.member not in node.members.voters,
            self.committer.storage.group.cluster_id,
            self.etcd_url,
            self.store.live_bytes,
            list(node.members.votes),
            node.may_vote,
            core.missing_voters,
            node.members.disks.get(self.member, ""),
        )

    def _read_linearizably(self, read: Callable[[], Record]) -> ReplyOrAwaitable:
        """Run `read` linearizably. Return its result, or an awaitable if the read index is needed first."""
        current = self.committer.read_barrier()
        return read() if current is None else _read_after_barrier(current, read)

    def _revision_reply(self) -> Record:
        return m.RevisionReply(self.store.revision, self.store.compact_revision)


async def collect_txn_outcomes(answers: list[ReplyOrAwaitable | BusError]) -> list[m.TxnOutcome]:
    """Return the outcome of each transaction in a batch.

    Results beyond the reply size limit are reported as Unavailable. The client can retry them individually by ID.
    """
    outcomes: list[m.TxnOutcome] = []
    size_bytes = 0
    for response in answers:
        try:
            if isinstance(response, BusError):
                raise response
            reply = response if isinstance(response, Record) else await response
            assert isinstance(reply, m.TxnReply), "each transaction of a batch has a TxnReply"
            size_bytes += sum(len(kv.key) + len(kv.value) for kv in _key_values_in_result(reply.result))
            if size_bytes > MAX_REPLY_BYTES:
                raise Unavailable("the combined responses are too large for one message")
            outcomes.append(m.TxnOutcome(reply))
        except BusError as error:
            outcomes.append(m.TxnOutcome(None, to_wire(error)))
    return outcomes


async def _read_after_barrier(current: asyncio.Future[None], read: Callable[[], Record]) -> Record:
    await current
    return read()


def _derive_lease_id(message_id: str) -> int:
    """Derive a lease ID from a message ID, so that a retry gets the same lease."""
    return int.from_bytes(hashlib.blake2b(message_id.encode(), digest_size=8).digest()) >> 1 or 1


def _build_txn_reply(outcome: CommandOutcome) -> m.TxnReply:
    assert isinstance(outcome.result, m.TxnResult), "a rejected transaction has no result to reply with"
    return m.TxnReply(outcome.revision, outcome.result)


def _initial_watch_revision(start_revision: int, revision: int) -> int:
    """Return the revision just before the first event that a new watch will deliver."""
    return min(start_revision - 1, revision) if start_revision else revision


async def _wait_for_event(event: asyncio.Event, timeout_s: float | None) -> bool:
    """Wait for an asyncio event and return False on timeout.

    If the event is set and the timeout has also passed, as when a paused process resumes, return True.
    """
    try:
        async with asyncio.timeout(timeout_s):
            await event.wait()
    except TimeoutError:
        return event.is_set()
    return True


def _check_reply_size(kvs: Sequence[m.KeyValue]) -> None:
    """Reject a reply that is too large for the bus, because sending it would break the connection."""
    if len(kvs) * m.MAX_REQUEST_BYTES <= MAX_REPLY_BYTES:
        return
    if sum(len(kv.key) + len(kv.value) for kv in kvs) > MAX_REPLY_BYTES:
        raise errors.reply_too_large(f"{len(kvs)} keys with their values", MAX_REPLY_BYTES)


def _check_watch_batch_size(batch: m.WatchBatch) -> None:
    """Reject a watch batch that is too large for one bus frame. The client must then relist."""
    if sum(map(event_bytes, batch.events)) > MAX_REPLY_BYTES:
        raise errors.reply_too_large(f"the changes of revision {batch.revision}", MAX_REPLY_BYTES)


def _key_values_in_result(result: m.TxnResult) -> list[m.KeyValue]:
    """Return the key-value pairs that a transaction read."""
    kvs: list[m.KeyValue] = []
    for each in result.responses:
        if isinstance(each, m.RangeResult):
            kvs += each.kvs
        elif isinstance(each, m.TxnResult):
            kvs += _key_values_in_result(each)
    return kvs
