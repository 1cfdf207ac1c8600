"""The I/O loop of a datastore member, which persists Raft entries, sends messages and applies committed commands.

Commands that arrive during an fsync are written together in the next one, in a thread. Responses follow log order.

A full disk raises an alarm, and writes fail with NO_SPACE until a check, made every second, finds free space. A
single-member group discards the entries that it could not store. A member of a larger group transfers leadership and
retries the write. Any other disk error stops the actor, because the file's content is unknown until it is read again.
"""

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any

from prometheus_client import CollectorRegistry

from kubus.actors.state import errors
from kubus.actors.state.core import AppliedCommand, MemberCore
from kubus.actors.state.group.group import cluster_reset_message
from kubus.actors.state.group.handover import LeaderHandover
from kubus.actors.state.group.peers import PeerTransport
from kubus.actors.state.raft import recovery
from kubus.actors.state.raft.members import Members
from kubus.actors.state.raft.ready import Ready
from kubus.actors.state.raft.records import AddressedMessage, InstallSnapshot, Message
from kubus.actors.state.reads import LinearizableReads
from kubus.actors.state.snapshots.image import RestoredState
from kubus.actors.state.snapshots.snapshots import ReceivedSnapshot, SnapshotManager
from kubus.actors.state.state_machine.commands import Command
from kubus.actors.state.state_machine.machine import CommandOutcome
from kubus.actors.state.ticker import Ticker
from kubus.actors.state.wal.batch_writer import BatchWriter
from kubus.actors.state.wal.damage import NoSpaceError
from kubus.actors.state.wal.data_dir import Storage
from kubus.actors.state.wal.disk_space import DISK_SPACE_POLL_S
from kubus.bus.errors import BusError, RemoteError, Unavailable
from kubus.bus.periodic import next_period
from kubus.bus.record import Record
from kubus.runtime import failpoint
from kubus.runtime.actor import CannotServe
from kubus.runtime.clock import Clock
from kubus.runtime.problems import set_problem

ReplyBuilder = Callable[[CommandOutcome], Record]


class PendingProposals:
    """The futures of the writes that this member proposed to Raft and that are not yet applied.

    An entry is identified by index and term. If another leader's entry replaces it, the write's outcome is unknown.
    """

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._waiting: dict[int, tuple[int, asyncio.Future[Record], ReplyBuilder]] = {}

    def __len__(self) -> int:
        return len(self._waiting)

    def add(self, index: int, term: int, build_reply: ReplyBuilder) -> asyncio.Future[Record]:
        future: asyncio.Future[Record] = self._loop.create_future()
        self._waiting[index] = term, future, build_reply
        return future

    def complete(self, applied: AppliedCommand) -> None:
        """Pass the result of an applied command to the request that proposed it, if that request is still waiting."""
        found = self._waiting.pop(applied.index, None)
        if found is None:
            return
        term, future, response = found
        if future.done():  # the caller cancelled; the command was still applied
            return
        result = applied.outcome.result
        if term != applied.term:
            replaced = Unavailable("the write's log entry was replaced by another leader; its outcome is unknown")
            errors.fail_request(future, replaced)
        elif isinstance(result, RemoteError):
            errors.fail_request(future, result)
        else:
            future.set_result(response(applied.outcome))

    def fail_all(self, error: Callable[[], BusError]) -> None:
        waiting, self._waiting = self._waiting, {}
        for _, future, _ in waiting.values():
            if not future.done():
                errors.fail_request(future, error())


LEADERSHIP_TRANSFER_TIMEOUT_S = 1.0  # timeout for the leadership transfer before shutdown
MAX_PROPOSALS_PER_ITERATION = 32  # then an iteration runs early, so that replication overlaps with reading more
MAX_READY_BATCHES_PER_ITERATION = 4  # Ready batches handled per iteration before yielding to the event loop

TaskSpawner = Callable[[Coroutine[Any, Any, None], str], "asyncio.Task[None]"]


class Committer:
    """The I/O loop of one datastore member. It proposes commands to Raft and returns futures of their responses."""

    def __init__(
        self,
        core: MemberCore,
        storage: Storage,
        peers: PeerTransport,
        *,
        known: list[str],
        snapshot_every_bytes: int,
        spawn: TaskSpawner,
        fail: Callable[[BaseException], None],
        log: Any,
        clock: Clock,
        metrics: CollectorRegistry,
    ):
        self.core = core
        self.storage = storage
        self.alarm: str | None = None  # the reason why writes are rejected
        self.data_loss_reports: dict[str, str] = {}  # peers that report that this member lost its data, with the reason
        self._reporters_commit: dict[str, int] = {}  # the commit index of each such peer; 0 if it is unknown
        self.listeners: list[Callable[[AppliedCommand], None]] = []  # called for each command before its response
        self.leadership_listeners: list[
            Callable[[bool], None]
        ] = []  # called when this member gains or loses leadership
        self.snapshot_listeners: list[Callable[[int], None]] = []  # called with the revision before a snapshot install
        self.reads = LinearizableReads(core, clock)
        self._peers = peers
        self._handover = LeaderHandover(core.node, peers, log)
        self._known = known  # configured members, used while the log names none
        self._feeds: set[str] = set()  # the members whose message streams are read
        self._fail = fail
        self._log = log
        self._proposals = PendingProposals()
        self._led_term = 0  # the term in which this member leads, or 0
        self._leader = ""
        self._members: Members | None = None  # by which the disks were last judged
        self._iteration_is_due = False
        self._proposed = 0  # since the last iteration
        self._waiters: list[tuple[Callable[[], bool], asyncio.Future[None]]] = []
        self._blocked: Ready | None = None  # not stored because the disk is full
        self._to_store: Ready | None = None  # at the end of this iteration
        self._idle = asyncio.Event()
        self._idle.set()
        self._is_closing = False
        self._ended = asyncio.Event()  # by `close` or a fatal error
        self._ticker = Ticker(self._advance_clock, self._run_iteration)
        self._loop = asyncio.get_running_loop()
        self._writer = BatchWriter(storage, self._on_batch_persisted, clock, metrics)
        self._disk = self._writer.disk
        self.snapshots = SnapshotManager(
            self, peers, self._disk, snapshot_every_bytes, spawn=spawn, log=log, clock=clock
        )

    # Interface for handlers and peers

    def propose(
        self, command: Command, build_reply: ReplyBuilder, *, more_follow: bool = False
    ) -> asyncio.Future[Record]:
        """Propose a command and return the future of its response.

        Raises NOT_LEADER, NO_SPACE, REQUEST_TOO_LARGE, Overloaded or Unavailable. If leadership is lost later, the
        future fails with Unavailable and the outcome is unknown. Set `more_follow` to share one sync with the next
        command.
        """
        if self.alarm is not None and self.core.is_leader:
            raise errors.no_space(self.alarm)
        if self._is_closing:
            raise Unavailable("the state actor is stopping")
        index, term = self.core.propose(command)
        future = self._proposals.add(index, term, build_reply)
        self._idle.clear()
        self._proposed += 1
        if self._proposed >= MAX_PROPOSALS_PER_ITERATION and not more_follow:
            self._run_iteration()
        else:
            self.schedule_processing()
        return future

    def read_barrier(self) -> asyncio.Future[None] | None:
        """Return the future that a linearizable read must await, or None if it can proceed immediately."""
        if self.core.is_single_member_leader:
            return None
        self.schedule_processing()
        return self.reads.wait()

    async def wait_until(self, condition: Callable[[], bool], limit_s: float) -> bool:
        """Wait until `condition()` is true, checking it whenever Raft makes progress. Return False on timeout."""
        waiter: tuple[Callable[[], bool], asyncio.Future[None]] = condition, self._loop.create_future()
        self._waiters.append(waiter)
        self.schedule_processing()
        try:
            async with asyncio.timeout(limit_s):
                await waiter[1]
        except TimeoutError:
            return False
        finally:
            self._waiters.remove(waiter)
        return True

    def receive(self, sender: str, messages: list[Message]) -> None:
        """Process Raft messages from a peer."""
        self._ticker.catch_up()
        for message in messages:
            if isinstance(message, InstallSnapshot):
                self.snapshots.fetch(sender, message)
            else:
                self.core.step(sender, message)
        self.schedule_processing()

    def on_peer_unreachable(self, peer: str) -> None:
        """Report to Raft that messages for a peer were dropped."""
        self.core.node.report_unreachable(peer)

    def on_peer_disconnected(self, peer: str) -> None:
        """Handle a broken connection to a peer. Messages in flight may be lost, and the peer may be down."""
        self._ticker.catch_up()
        self.core.node.report_unreachable(peer)
        self.snapshots.on_peer_disconnected(peer)
        if self.core.leader == peer:
            self.core.node.on_leader_disconnected()
            self.schedule_processing()

    def on_data_loss_reported(self, peer: str, reason: str, commit: int = 0) -> None:
        """Record that a peer with this commit index rejects this member's disk. An empty `reason` clears the record."""
        if reason:
            self.data_loss_reports[peer], self._reporters_commit[peer] = reason, commit
        else:
            self.data_loss_reports.pop(peer, None)
        self._review_own_disk()

    def _review_own_disk(self) -> None:
        """Keep out of elections while a peer rejects this member's disk, or its own log records another one.

        If the log records this disk, a peer that has committed no more has missed the replacement, and is ignored.
        """
        node, birth = self.core.node, self.storage.group.birth
        recorded = node.members.disks.get(node.name)
        if recorded == birth:
            for peer in [peer for peer in self.data_loss_reports if self._reporters_commit[peer] <= node.log.commit]:
                del self.data_loss_reports[peer]
        # A repaired log may end before this disk's record too, but the recovery has its own rule for votes.
        is_catching_up = recorded not in (None, birth) and node.recovery is None and not node.is_single_member
        node.is_excluded_from_voting = is_catching_up or bool(self.data_loss_reports)

    def is_disk_recorded(self, name: str) -> bool:
        """Return whether a follower has stored the entry that records its disk, if it has an ID to record."""
        node = self.core.node
        stored = node.history.members_at(max(node.progress[name].match, node.log.offset))
        return not self._peers.is_disk_unrecorded(name) and stored.disks.get(name) == node.members.disks.get(name)

    def on_reset_reported(self, peer: str) -> None:
        """Stop this member and mark its data as obsolete, because the datastore was re-formed without this member."""
        if not self._ended.is_set():
            self._on_fatal_error(CannotServe(cluster_reset_message(self.core.node.name, peer)))
            try:
                self.storage.mark_obsolete_after_reset(peer)
            except NoSpaceError as error:  # the peers report the reset again at the next start
                self._log.warning("no disk space to mark the data as obsolete", reason=str(error))

    def install_snapshot(self, sender: str, offer: InstallSnapshot, received: ReceivedSnapshot) -> None:
        """Pass a fully received snapshot to Raft, which ignores it if it is no longer needed."""
        self._writer.received = received
        restored = received.restored
        covered = InstallSnapshot(offer.term, restored.machine.applied, restored.term, restored.members, restored.disks)
        self._ticker.catch_up()
        self.core.step(sender, covered)
        self.schedule_processing()

    def schedule_processing(self) -> None:
        if not self._iteration_is_due:
            self._iteration_is_due = True
            self._loop.call_soon(self._run_iteration)

    # Lifecycle

    def campaign_if_single_member(self) -> None:
        """Make this member the Raft leader immediately if it is the only member, so that no request has to wait."""
        if self.core.node.is_single_member:
            self.core.node.campaign()
            self._run_iteration()

    async def run(self) -> None:
        """Advance Raft's clock until the committer is closed or fails."""
        node = self.core.node
        if node.members.votes and node.recovery is None:  # a crash may have come before the IDs were stored
            self._peers.on_membership_committed(node.log.applied)
        self._ticker.start()
        self.schedule_processing()
        try:
            await self._ended.wait()
        finally:
            self._ticker.stop()

    def _advance_clock(self, ticks: int) -> None:
        for _ in range(ticks):
            self.core.tick()
        self.reads.tick()
        self.snapshots.tick()
        self._handover.advance(ticks)
        self._connect_to_peers()
        self._peers.record_disks()

    def _plan_next_tick(self) -> None:
        """Skip ticks only at rest. The only member has no deadline, and stops its clock until another is added."""
        if self.core.is_single_member_leader and self._feeds == {self.core.node.name} and not self.reads.has_requests:
            self._ticker.plan(0)
        elif self._proposals or self.reads.has_requests or self._feeds != self.core.node.members.votes.keys():
            self._ticker.plan(1)
        else:
            self._ticker.plan(self.core.node.ticks_until_due)

    def _connect_to_peers(self) -> None:
        """Open a stream of Raft messages from each other member.

        An outdated log may not list the current members, so until a leader is known, also connect to every peer that
        has connected to this member.
        """
        node = self.core.node
        names = set(node.members.votes or self._known)
        if node.recovery is not None:
            names |= recovery.members_to_query_after_log_loss(node, node.recovery)
        names |= {node.leader} if node.leader else self._peers.subscribers
        if names != self._feeds:
            self._feeds = names
            self._peers.connect(names)
            for name in sorted(self.data_loss_reports.keys() - names):
                self.on_data_loss_reported(name, "")

    @property
    def recovery_alarm(self) -> str:
        """The alarm message while this member recovers from a damaged Raft log, or "" if it is not recovering."""
        node = self.core.node
        if node.recovery is None:
            return ""
        if not node.is_awaiting_recovery_reports:
            return "its log was repaired or replaced, and it is fetching the lost entries"
        missing = ", ".join(recovery.members_yet_to_respond(node, node.recovery))
        return (
            f"its log was repaired or replaced, and it cannot vote or replicate until it has contacted {missing}; "
            "start these members"
        )

    async def poll_disk_space(self) -> None:
        """Check periodically whether a full disk has free space again, and resume writes if it has."""
        while True:
            await next_period(DISK_SPACE_POLL_S)
            set_problem("cannot record the length of the log", self.storage.high_water_mark_error)
            if self.alarm is None:
                continue
            if (blocked := self._blocked) is not None:
                self._blocked = None
                self._queue_for_persistence(blocked)
                self.schedule_processing()
                continue
            try:
                await self._disk.submit(self.storage.log.reserve_space)
            except NoSpaceError as error:
                self.alarm = str(error)
            else:
                if self._blocked is None:  # a write may have failed meanwhile, and is retried only during an alarm
                    self._clear_space_alarm()

    async def close(self) -> None:
        """Transfer leadership, reject new commands, finish pending ones and close the files."""
        await self._transfer_leadership()
        self._is_closing = True
        if self.alarm is None and not self._ended.is_set():
            await self._idle.wait()
        await self.snapshots.close()
        self._ended.set()  # no iteration runs after this
        await self._disk.submit(self.storage.close)
        self._disk.close()

    async def _transfer_leadership(self) -> None:
        core = self.core
        if not (successors := core.node.leadership_candidates()):
            return
        core.node.transfer_leadership(successors[0])
        await self.wait_until(lambda: not core.is_leader, LEADERSHIP_TRANSFER_TIMEOUT_S)

    # One iteration

    def _run_iteration(self) -> None:
        self._iteration_is_due = False
        self._proposed = 0
        if self._ended.is_set():
            return
        try:
            self._ticker.catch_up()
            self._process_ready_batches()
            self._review_identities()
            self._wake_waiters()
            self._plan_next_tick()
            self._start_pending_write()
        except Exception as error:  # noqa: BLE001 - it ends the process, which a callback's exception would not
            self._on_fatal_error(error)

    def _process_ready_batches(self) -> None:
        if self.alarm is not None and self.core.node.is_single_member:
            return  # no progress is possible while the disk is full
        self.reads.request_read_index()
        for _ in range(MAX_READY_BATCHES_PER_ITERATION):
            ready = self.core.ready()
            if ready is None:
                break
            self._send_raft_messages(ready.messages)
            if ready.must_persist:
                self._queue_for_persistence(ready)
            if ready.committed:
                self._apply_committed_entries(ready)
            for context, index in ready.reads:
                self.reads.on_read_index(context, index)
            for context in ready.lost_reads:
                self.reads.on_request_dropped(context)
            self.reads.on_applied(self.core.machine.applied)
        else:
            self.schedule_processing()
        self._handle_leader_change()

    def _review_identities(self) -> None:
        if self.core.node.members is not self._members:
            self._members = self.core.node.members
            self._peers.review_peers()
            self._review_own_disk()
        elif self.data_loss_reports:
            self._review_own_disk()

    def _wake_waiters(self) -> None:
        for condition, future in self._waiters:
            if not future.done() and condition():
                future.set_result(None)
        if not self._proposals:
            self._idle.set()

    def _send_raft_messages(self, envelopes: list[AddressedMessage]) -> None:
        for envelope in envelopes:
            if isinstance(envelope.message, InstallSnapshot):
                self.snapshots.on_snapshot_offered(envelope.to)
        self._peers.send(envelopes)

    def _apply_committed_entries(self, ready: Ready) -> None:
        for entry in ready.committed:
            if entry.votes is not None:
                self._peers.on_membership_committed(entry.index)
        for applied in self.core.apply(ready.committed):
            for listener in self.listeners:
                listener(applied)
            self._proposals.complete(applied)

    def _queue_for_persistence(self, ready: Ready) -> None:
        """Queue Raft's new entries and state for writing to disk. Output without any is processed immediately."""
        hard = ready.hard_state
        is_same_vote = hard is None or (hard.term, hard.vote) == self.core.node.durable_vote
        if not ready.entries and ready.snapshot is None and is_same_vote:
            self._send_raft_messages(self.core.mark_persisted(ready))
            return
        self._to_store = ready

    def _start_pending_write(self) -> None:
        """Start writing the queued Raft batch to disk.

        Call this last in an event loop iteration, so that the disk thread gets the GIL without delay. Any work after it
        adds about 10% to the latency of a single put.
        """
        ready, self._to_store = self._to_store, None
        if ready is not None:
            self._writer.start_write(ready, is_alone=self.core.is_single_member_leader, waiting=len(self._proposals))

    def _on_batch_persisted(self, ready: Ready, failure: Exception | None) -> None:
        if self._ended.is_set():
            return
        if isinstance(failure, NoSpaceError):
            self._on_no_space(ready, str(failure))
            return
        if failure is not None:
            self._on_fatal_error(failure)
            return
        failpoint.trigger_if_armed("state.persisted")
        if self.alarm is not None:
            self._clear_space_alarm()
        self._send_raft_messages(self.core.mark_persisted(ready))
        if ready.snapshot is not None:
            self._on_snapshot_persisted()
        self.snapshots.take_snapshot_if_due()
        self._run_iteration()

    def _on_snapshot_persisted(self) -> None:
        received, self._writer.received = self._writer.received, None
        assert received is not None
        restored: RestoredState = received.restored
        before = self.core.machine.store.revision
        self.core.install_snapshot(restored)
        self._peers.on_membership_committed(self.core.node.log.offset)
        self._log.info(
            "installed a snapshot from the leader", index=restored.machine.applied, bytes=received.size_bytes
        )
        for listener in self.snapshot_listeners:
            listener(before)

    def _handle_leader_change(self) -> None:
        """Log a change of leader, and notify listeners if this member gained or lost leadership."""
        node = self.core.node
        if node.leader != self._leader:
            self._leader = node.leader
            self._log.info("leader", leader=node.leader, term=node.term)
            self._peers.review_peers()
        led_term = node.term if self.core.is_leader else 0
        if led_term == self._led_term:
            return
        if self._led_term:
            self._fail_pending_proposals()
        self._led_term = led_term
        for listener in self.leadership_listeners:
            listener(self.core.is_leader)

    def _fail_pending_proposals(self) -> None:
        self.core.drop_pending_commands()
        self._proposals.fail_all(
            lambda: Unavailable("leadership was lost before the write was committed; it may still be applied")
        )

    # Failures

    def _on_no_space(self, ready: Ready, reason: str) -> None:
        self.alarm = reason
        self._log.error("the disk is full; rejecting writes", reason=reason, refused=len(self._proposals))
        if self.core.may_discard_unpersisted:
            self.core.discard_unpersisted(ready)
            self._proposals.fail_all(lambda: errors.no_space(reason))
        else:
            self._blocked = ready
            if successors := self.core.node.leadership_candidates():
                self.core.node.transfer_leadership(successors[0])
        self.schedule_processing()

    def _clear_space_alarm(self) -> None:
        self.alarm = None
        self._log.info("disk space is available again; accepting writes")
        if self.core.node.is_single_member:
            self.core.node.campaign()
        self.schedule_processing()

    def _on_fatal_error(self, error: Exception) -> None:
        self._ended.set()
        self._idle.set()
        self._fail(error)
