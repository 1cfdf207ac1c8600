"""One member's Raft node: its state, role transitions and the `Ready` batches that the driver processes.

The interface enforces the order: persist, send the messages that depend on it, apply, respond.

    ready = node.ready()         # at any time; None when there is nothing to do
    send ready.messages          # immediately: they do not depend on the disk
    persist ready.hard_state and ready.entries, with one sync; then
    send node.mark_persisted(ready)   # votes and acknowledgements
    apply ready.committed in order, then node.mark_applied(index)
    serve ready.reads, each once its index is applied

Only one write is in progress at a time, during which `ready` still returns messages, commits and reads. Proposals may
raise `NotLeaderError`, but incoming messages never raise.
"""

import random
from collections.abc import Mapping
from dataclasses import dataclass

from kubus.actors.state.raft.entries import RaftLog
from kubus.actors.state.raft.members import Members, MembershipChangeError, MembershipHistory
from kubus.actors.state.raft.progress import FollowerProgress
from kubus.actors.state.raft.ready import NotLeaderError, RaftRole, Ready, UncommittedLimitError
from kubus.actors.state.raft.records import (
    AddressedMessage,
    AppendEntries,
    AppendEntriesResponse,
    Entry,
    HardState,
    InstallSnapshot,
    Message,
    ReadIndex,
    ReadIndexResponse,
    RequestVote,
    RequestVoteResponse,
    TimeoutNow,
)

from . import election, follower, leader, recovery, terms

MAX_PERSIST_BATCH_BYTES = 4 << 20  # entries persisted per Ready: 10 to 40 ms on a slow disk
MAX_APPLY_BATCH_BYTES = 1 << 20  # committed entries per Ready: about 30 ms of work
MAX_CAMPAIGN_BACKOFF_DOUBLINGS = 8  # of the wait between campaigns
HEARTBEAT_SLACK_TICKS = 2  # one for the phase between two clocks, and one for the network
MAX_UNCOMMITTED_BYTES = 64 << 20  # limit on uncommitted data; further proposals are rejected


@dataclass(frozen=True, slots=True)
class RaftTiming:
    """Raft timeouts, in ticks. An election starts after one to two times `election` ticks without a leader."""

    election: int = 10
    heartbeat: int = 1
    succession: int = 3  # stagger between campaigns after the leader disconnects; longer than a vote takes
    campaign: int = 4  # initial retry timeout of an undecided campaign; doubles up to `election`


class Node:
    def __init__(
        self,
        name: str,
        members: Mapping[str, bool],
        entries: RaftLog,
        hard_state: HardState,
        *,
        randomness: random.Random,
        timing: RaftTiming | None = None,
        disks: Mapping[str, str] | None = None,
    ):
        self.name = name
        self.history = MembershipHistory(entries.offset, Members(members, disks))
        self.log = entries
        self.term = hard_state.term
        self.vote = hard_state.vote
        self.role = RaftRole.FOLLOWER
        self.leader = ""
        self.timing = timing or RaftTiming()
        self.randomness = randomness
        self.elapsed = 0  # ticks since the last leader contact or, as leader, the last quorum check
        self.election_timeout = self.timing.election
        self.votes: dict[str, bool] = {}
        self.is_excluded_from_voting = False  # a peer reports that this member lost its data, so it must not vote
        self.recovery: recovery.LogLossRecovery | None = None  # set by the driver at startup after data loss
        self.campaigns = 0  # campaigns since the last known leader
        self.progress: dict[str, FollowerProgress] = {}  # empty unless this member leads
        self.leading = leader.LeaderState()
        self.following = follower.PendingReads()
        self._persisted_state = hard_state  # handed to the driver, and possibly still being written
        self._durable_state = hard_state  # on disk
        self.durable_term = hard_state.term
        self._outbox: list[AddressedMessage] = []
        self._after_persist: list[AddressedMessage] = []
        self._reads: list[tuple[int, int]] = []
        self._lost_reads: list[int] = []
        self.deferred_pre_votes: dict[str, RequestVote] = {}  # pre-votes received while the leader was still active
        self._snapshot: InstallSnapshot | None = None
        self._persisting: Ready | None = None
        self._persisting_messages: list[AddressedMessage] = []
        for entry in entries.entries_between(entries.offset, entries.last_index):
            if entry.votes is not None:
                self.history.add(entry.index, self.members.changed_to(entry.votes, entry.disks))
        # The stored commit index can be ahead of the stored log, whose entries are then all committed.
        self.log.commit_to(min(hard_state.commit, self.log.last_index))
        self.become_follower(self.term, "")

    # Called by the driver

    def tick(self) -> None:
        """Advance time by one tick."""
        self.elapsed += 1
        if self.recovery is not None:
            recovery.tick_recovery(self, self.recovery)
        if self.deferred_pre_votes and not self.has_active_leader:
            self._process_deferred_votes()
        if self.role is RaftRole.LEADER:
            leader.tick_leader(self)
        elif self.elapsed >= self.election_timeout and self.may_campaign:
            election.start_campaign(self, pre=True)
        elif self.elapsed >= self.election_timeout and self.leader:
            self.become_follower(self.term, "")  # only a member without a leader listens to peers that its log lacks

    @property
    def ticks_until_due(self) -> int:
        """How many ticks the driver may deliver together, because all but the last only advance counters.

        A follower stops skipping when a heartbeat is overdue, so that one stall cannot use up its election timeout.
        """
        if self.recovery is not None or self.deferred_pre_votes or self.leading.transferee or not self.leader:
            return 1
        if self.role is RaftRole.LEADER:
            until_heartbeat = self.timing.heartbeat - self.leading.heartbeat_elapsed
            if self.elapsed + until_heartbeat > self.timing.election and leader.has_active_quorum(self):
                return until_heartbeat  # the quorum check before it will pass
        else:
            until_heartbeat = self.timing.heartbeat + HEARTBEAT_SLACK_TICKS - self.elapsed
        timeout = min(self.timing.election, self.election_timeout)
        return max(1, min(until_heartbeat, timeout - self.elapsed))

    def campaign(self) -> None:
        """Start an election immediately, without waiting for the election timeout."""
        if self.role is RaftRole.FOLLOWER and self.may_campaign:
            election.start_campaign(self, pre=True)

    def on_leader_disconnected(self) -> None:
        """Start an election sooner after the leader disconnects. Voters wait in name order, to avoid a split vote."""
        if self.role is not RaftRole.FOLLOWER or not self.leader or not self.may_campaign:
            return
        successors = sorted(self.members.voters - {self.leader})
        self.elapsed = max(self.elapsed, self.timing.election)
        wait = 1 + self.timing.succession * successors.index(self.name)
        self.election_timeout = min(max(self.election_timeout, self.elapsed + 1), self.elapsed + wait)
        self._process_deferred_votes()

    def step(self, sender: str, message: Message) -> None:
        """Process a message from another member."""
        if type(message) is RequestVote and message == recovery.LOG_POSITION_QUERY:
            recovery.on_log_position_query(self, sender)
            return
        if type(message) is RequestVoteResponse and message.members is not None:
            recovery.on_log_position_report(self, sender, message)
            return
        if self.is_awaiting_recovery_reports:
            return  # it does not know its term, so it cannot tell a deposed leader from the current one
        # Past this point, a message is of the current term, unless it belongs to a pre-vote.
        if message.term > self.term:
            if terms.on_higher_term(self, sender, message):
                return
        elif message.term < self.term:
            terms.on_lower_term(self, sender, message)
            return
        match message:
            case RequestVote():
                election.on_vote_request(self, sender, message)
            case RequestVoteResponse():
                election.on_vote_response(self, sender, message)
            case AppendEntries() | InstallSnapshot():
                follower.on_leader_message(self, sender, message)
            case AppendEntriesResponse():
                leader.on_append_response(self, sender, message)
            case TimeoutNow():
                if self.may_campaign:
                    election.start_campaign(self, pre=False, transfer=True)
            case ReadIndex():
                leader.on_read_index(self, sender, message)
            case ReadIndexResponse():
                follower.on_read_index_response(self, message)

    def propose(self, data: bytes) -> Entry:
        """Append a command to the log and return its entry, which can still be lost until it is committed."""
        if self.role is not RaftRole.LEADER or self.leading.transferee:
            raise NotLeaderError("" if self.role is RaftRole.LEADER else self.leader)
        if self.leading.uncommitted_bytes + len(data) > MAX_UNCOMMITTED_BYTES:
            raise UncommittedLimitError
        return leader.append_leader_entry(self, data)

    @property
    def may_change_members(self) -> bool:
        """Whether the leader may change the membership: the last change and an entry of its term are committed.

        Quorums are sure to overlap only if their memberships are one change apart. The first condition keeps this
        leader from getting two changes ahead. The second keeps a member with an earlier leader's uncommitted change,
        which this leader may never have seen, from being elected.
        """
        return self.log.commit >= max(self.leading.first_index, self.history.newest_index)

    def propose_members(self, members: Members) -> Entry:
        """Append a new membership.

        Raises MembershipChangeError if a change is pending or more than one voter changes.
        """
        if self.role is not RaftRole.LEADER or self.leading.transferee:
            raise NotLeaderError("" if self.role is RaftRole.LEADER else self.leader)
        if not self.may_change_members:
            raise MembershipChangeError(
                "the previous membership change or this leader's first entry is not committed yet"
            )
        if not members.differs_by_at_most_one_voter(self.members):
            raise MembershipChangeError("only one voter can be added or removed at a time")
        return leader.append_leader_entry(self, b"", members)

    def read(self, context: int) -> None:
        """Request a read index for a linearizable read. A later `Ready` reports the result under the ID `context`."""
        if self.role is RaftRole.LEADER:
            leader.queue_read_request(self, self.name, context)
        else:
            follower.request_read_index(self, context)

    def forget_read(self, context: int) -> None:
        """Discard a pending read request."""
        self.following.contexts.discard(context)

    def transfer_leadership(self, to: str) -> None:
        """Start a leadership transfer, which is abandoned if it takes longer than an election timeout."""
        if self.role is RaftRole.LEADER and to in self.members.voters and to != self.name:
            leader.start_leadership_transfer(self, to)

    def ready(self) -> Ready | None:
        """Return the next batch of messages to send and entries to persist or apply, or None if there is none."""
        if self.role is RaftRole.LEADER and self.durable_term == self.term:
            leader.send_entries_and_heartbeats(self)  # needs a durable term, or a crash could repeat that term
        if not self._has_pending_output():
            return None
        ready = Ready()
        ready.messages, self._outbox = self._outbox, []
        ready.reads, self._reads = self._reads, []
        ready.lost_reads, self._lost_reads = self._lost_reads, []
        if self._persisting is None:
            self._add_unpersisted_state(ready)
        ready.committed = self.log.take_committed(MAX_APPLY_BATCH_BYTES)
        something = ready.messages or ready.must_persist or ready.committed or ready.reads or ready.lost_reads
        return ready if something else None

    def mark_persisted(self, ready: Ready) -> list[AddressedMessage]:
        """Record that the entries and state in `ready` are on disk, and return the messages that can now be sent."""
        assert ready is self._persisting, "only the write in progress can be marked as persisted"
        self._persisting = None
        if ready.hard_state is not None:
            self._durable_state = ready.hard_state
            self.durable_term = ready.hard_state.term
        # A waiting snapshot will erase this write. No entry after it is stable, and so none is applied, until then.
        if ready.entries and self._snapshot is None:
            last = ready.entries[-1]
            self.log.mark_persisted(last.index, last.term)
            if self.role is RaftRole.LEADER:
                leader.on_entries_persisted(self)
        messages, self._persisting_messages = self._persisting_messages, []
        return messages

    @property
    def may_discard_unpersisted(self) -> bool:
        """Whether this is the only member, also according to its disk.

        A leader reuses the index and term of a discarded entry, so no other member may hold that entry. A member whose
        removal is not persisted may hold it, and would be a member again after the discard.
        """
        return self.is_single_member and self.history.newest_index <= self.log.stable

    def discard_unpersisted(self, ready: Ready) -> None:
        """Discard all unpersisted entries after a failed write. Requires `may_discard_unpersisted`."""
        assert ready is self._persisting, "only the write in progress can be abandoned"
        assert self.may_discard_unpersisted and ready.snapshot is None, (
            "cannot abandon entries that other members may have received"
        )
        self._persisting = None
        self._persisted_state = self._durable_state
        self.log.truncate_after(self.log.stable)
        self._after_persist = []  # a leader that has removed itself may still wait for acknowledgements
        self.leading.uncommitted_bytes = 0

    def mark_applied(self, index: int) -> None:
        """Record that all entries up to `index` are applied."""
        self.log.applied = index

    def compact(self, index: int) -> None:
        """Drop the applied entries up to `index` from memory."""
        self.log.compact(index)
        self.history.compact(self.log.offset)

    def report_snapshot(self, to: str, *, arrived: bool) -> None:
        """Record whether a snapshot transfer to a member succeeded."""
        progress = self.progress.get(to)
        if progress is not None and not arrived:
            progress.become_probe()

    def report_unreachable(self, to: str) -> None:
        """Record that messages to a member may have been lost."""
        progress = self.progress.get(to)
        if progress is not None:
            progress.on_messages_lost()

    def leadership_candidates(self) -> list[str]:
        """Return the other active voters that could take over leadership, the most up to date first."""
        others = [(progress.match, name) for name, progress in self.progress.items() if progress.is_active]
        return [name for _, name in sorted(others, reverse=True) if name in self.members.voters and name != self.name]

    @property
    def durable_vote(self) -> tuple[int, str]:
        """The term and vote that are on disk."""
        return self._durable_state.term, self._durable_state.vote

    def has_persisted_up_to(self, position: tuple[int, int]) -> bool:
        """Return whether the current term and vote are on disk, as well as the log up to the given (term, index)."""
        if self._snapshot is not None or (self._persisting is not None and self._persisting.snapshot is not None):
            return False
        stored = self.log.term(self.log.stable) or 0, self.log.stable
        return self.durable_vote == (self.term, self.vote) and stored >= position

    # Shared by the role modules

    @property
    def members(self) -> Members:
        return self.history.newest

    def append_entries(self, entries: list[Entry]) -> None:
        """Append entries, replacing conflicting ones, and update the membership history."""
        self.log.append(entries)
        self.history.truncate_from(entries[0].index)
        for entry in entries:
            if entry.votes is not None:
                self.history.add(entry.index, self.members.changed_to(entry.votes, entry.disks))

    @property
    def is_single_member(self) -> bool:
        return self.history.newest.only == self.name

    @property
    def is_awaiting_recovery_reports(self) -> bool:
        """Whether this member lost part of its log and ignores Raft messages until every peer reports its log state."""
        return self.recovery is not None and self.recovery.floor is None

    @property
    def may_vote(self) -> bool:
        """Whether this member can vote normally. After a data loss, its votes are restricted until it has recovered."""
        return not self.is_excluded_from_voting and self.recovery is None

    @property
    def may_campaign(self) -> bool:
        """Whether this member may start an election: it is a voter, is not recovering and has no pending snapshot."""
        return self.name in self.members.voters and self._snapshot is None and self.may_vote

    @property
    def has_active_leader(self) -> bool:
        """Whether this member leads, or had contact with a leader within the minimum election timeout."""
        return bool(self.leader) and (self.role is RaftRole.LEADER or self.elapsed < self.timing.election)

    def send(self, to: str, message: Message) -> None:
        """Queue a Raft message that can be sent immediately, without waiting for a disk write."""
        self._outbox.append(AddressedMessage(self.name, to, message))

    def send_when_persisted(self, to: str, message: Message) -> None:
        """Queue a message that promises a term, a vote or entries, until a write has made the promise durable.

        The write in progress does not count, because it began before the promise.
        """
        self._after_persist.append(AddressedMessage(self.name, to, message))

    def become_follower(self, term: int, leader_name: str) -> None:
        if term > self.term:
            self.term, self.vote = term, ""  # only a new term frees the vote; stepping down within one does not
        if self.role is RaftRole.LEADER:
            self._lost_reads += leader.abandon_reads(self)
        if leader_name != self.leader:
            self._lost_reads += self.following.abandon()
        self.role = RaftRole.FOLLOWER
        self.leader = leader_name
        if leader_name:
            self.campaigns = 0
        self.deferred_pre_votes.clear()
        self._reset_election_timeout()

    def become_pre_candidate(self) -> None:
        self.role = RaftRole.PRE_CANDIDATE
        self.campaigns += 1
        self._clear_leader()

    def become_candidate(self) -> None:
        self.role = RaftRole.CANDIDATE
        self.term, self.vote = self.term + 1, self.name
        self._clear_leader()

    def become_leader(self) -> None:
        self.role = RaftRole.LEADER
        self.leader = self.name
        self.campaigns = 0
        self._reset_election_timeout()
        leader.start_leader_term(self)

    def complete_read(self, context: int, index: int) -> None:
        self._reads.append((context, index))

    def fail_read(self, context: int) -> None:
        self._lost_reads.append(context)

    def install_snapshot(self, snapshot: InstallSnapshot) -> None:
        """Replace the log with a snapshot."""
        self.log.restore(snapshot.index, snapshot.last_term)
        self.history = MembershipHistory(snapshot.index, Members(snapshot.members, snapshot.disks))
        self._snapshot = snapshot

    def _process_deferred_votes(self) -> None:
        """Handle the pre-vote requests that were postponed because the leader still appeared to be alive."""
        deferred_pre_votes, self.deferred_pre_votes = self.deferred_pre_votes, {}
        for sender, request in deferred_pre_votes.items():
            self.step(sender, request)

    def _clear_leader(self) -> None:
        self._lost_reads += self.following.abandon()
        self.leader = ""
        self.votes = {}  # a pre-vote, or a vote of an earlier term, binds nobody in this campaign
        self.deferred_pre_votes.clear()
        self._reset_election_timeout()

    def _reset_election_timeout(self) -> None:
        """Choose a new random election timeout. It is shorter during a campaign, which needs only one round trip."""
        wait = self.timing.election
        if self.campaigns:
            wait = min(wait, self.timing.campaign << min(self.campaigns - 1, MAX_CAMPAIGN_BACKOFF_DOUBLINGS))
        self.elapsed = 0
        self.election_timeout = wait + self.randomness.randrange(wait)

    def _has_pending_output(self) -> bool:
        """Return whether a Ready would contain any work. This is called very often and must be cheap."""
        log = self.log
        if self._outbox or self._reads or self._lost_reads or min(log.commit, log.stable) > log.applying:
            return True
        if self._persisting is not None:
            return False
        if self._after_persist or log.stable < log.last_index or self._snapshot is not None:
            return True
        before = self._persisted_state
        return self.term != before.term or self.vote != before.vote

    def _add_unpersisted_state(self, ready: Ready) -> None:
        state = HardState(self.term, self.vote, self.log.commit)
        before = self._persisted_state
        ready.entries = self.log.unstable_entries(MAX_PERSIST_BATCH_BYTES)
        ready.snapshot, self._snapshot = self._snapshot, None
        changed = (state.term, state.vote) != (before.term, before.vote)
        if not (changed or ready.entries or ready.snapshot or self._after_persist):
            return
        if state != before:
            ready.hard_state = self._persisted_state = state
        ready.must_persist = True
        self._persisting = ready
        self._persisting_messages = self._take_messages_covered_by(ready.entries)

    def _take_messages_covered_by(self, entries: list[Entry]) -> list[AddressedMessage]:
        """Return the waiting messages that may be sent once the current term and vote, and `entries`, are on disk.

        A write has a limited size. The leader counts an acknowledgement as a copy on disk, so one that reaches beyond
        this write waits for a later one.
        """
        waiting, self._after_persist = self._after_persist, []
        if not entries or entries[-1].index == self.log.last_index:
            return waiting
        covered = []
        for each in waiting:
            message = each.message
            if isinstance(message, AppendEntriesResponse) and not message.refused and message.index > entries[-1].index:
                self._after_persist.append(each)
            else:
                covered.append(each)
        return covered
