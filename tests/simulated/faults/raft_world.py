"""A seeded simulation of a Raft group: network, disks, crashes, pauses, membership changes and snapshots.

Time is a step count. Messages are delayed, lost, duplicated and reordered, and links fail in one or both directions. A
write can take longer than an election. A node can pause, or crash and lose its unpersisted state and possibly the end
of its log. After every step, the simulation checks election safety, log matching, leader completeness and state machine
safety over the whole history. An entry must be on the disks of a majority when it is committed, and so before it is
applied. A read must reflect every write that was acknowledged before it started.
"""

import heapq
import itertools
import random
from dataclasses import dataclass, field, replace

from kubus.actors.state.raft.entries import RaftLog
from kubus.actors.state.raft.members import Members, MembershipChangeError
from kubus.actors.state.raft.node import Node, RaftTiming
from kubus.actors.state.raft.progress import ReplicationMode
from kubus.actors.state.raft.ready import NotLeaderError, RaftRole, Ready, UncommittedLimitError
from kubus.actors.state.raft.records import AddressedMessage, Entry, HardState, InstallSnapshot
from kubus.actors.state.raft.recovery import LogLossRecovery

STEPS_PER_TICK = 3
SLOW_WRITE_STEPS = (10, 80)  # from a round trip to more than the longest election timeout
SHORT_TIMING = RaftTiming(election=10, heartbeat=2)


@dataclass
class Faults:
    """The probability of each fault in one step."""

    loss: float = 0.02
    double: float = 0.02
    delay: tuple[int, int] = (1, 5)
    slow: float = 0.02  # a message that takes ten times as long
    slow_write: float = 0.03  # a write that takes SLOW_WRITE_STEPS
    false_report: float = 0.1  # a leader takes a lost message for a failed snapshot, and forgets where it was probing
    cut: float = 0.003
    isolate: float = 0.0  # the latest leader loses all its links, and appends entries that will be replaced
    heal: float = 0.02
    crash: float = 0.003
    crash_after_write: float = 0.0  # right after the member has acknowledged a write
    damage: float = 0.0  # that a member comes back with its disk as it was some writes ago
    revive: float = 0.05
    pause: float = 0.003
    transfer: float = 0.003
    suspect: float = 0.003  # a member suspects, rightly or not, that its leader is gone
    change: float = 0.002
    compact: float = 0.01


@dataclass
class Disk:
    """The state that a node recovers after a crash."""

    hard: HardState = HardState(0, "", 0)
    offset: int = 0
    offset_term: int = 0
    entries: list[Entry] = field(default_factory=list)
    snapshot_state: tuple[bytes, ...] = ()  # the data of all entries up to `offset`
    snapshot_members: dict[str, bool] = field(default_factory=dict)

    def write(self, ready: Ready, state: tuple[bytes, ...] | None) -> None:
        if ready.snapshot is not None:
            assert state is not None
            self.offset, self.offset_term = ready.snapshot.index, ready.snapshot.last_term
            self.snapshot_state, self.snapshot_members = state, dict(ready.snapshot.members)
            self.entries = []
        if ready.entries:
            first = ready.entries[0].index
            assert self.offset < first <= self.offset + len(self.entries) + 1
            self.entries = self.entries[: first - self.offset - 1] + ready.entries
        if ready.hard_state is not None:
            self.hard = ready.hard_state

    def compact(self, index: int, state: tuple[bytes, ...], members: dict[str, bool]) -> None:
        self.offset_term = self.entries[index - self.offset - 1].term
        self.entries = self.entries[index - self.offset :]
        self.offset, self.snapshot_state, self.snapshot_members = index, state, members


@dataclass
class Member:
    name: str
    disk: Disk
    node: Node | None = None  # None while it is crashed
    applied: list[bytes] = field(default_factory=list)  # data of every applied entry, from the first on
    synced: dict[int, int] = field(default_factory=dict)  # index: term of each entry whose write has ended
    destroyed: set[tuple[int, int]] = field(default_factory=set)  # (index, term) that were synced, but lost to damage
    earlier_disks: list[Disk] = field(default_factory=list)  # what truncating its log could bring back
    contacts: set[str] = field(default_factory=set)  # the members that it has known
    is_damaged: bool = False  # until it has recovered
    writing: Ready | None = None
    writing_state: tuple[bytes, ...] | None = None
    write_done_at: int = 0
    paused_until: int = 0
    reads: dict[int, int] = field(default_factory=dict)  # context: the acknowledged index at the request
    waiting: list[tuple[int, int]] = field(default_factory=list)  # (context, index) to be applied first


class World:
    write_steps = 4  # a write that is not slow takes fewer

    def __init__(self, seed: int, size: int = 3, faults: Faults | None = None, timing: RaftTiming = SHORT_TIMING):
        self.timing = timing
        self.random = random.Random(seed)
        self.faults = faults or Faults()
        self.step_count = 0
        self.network: list[tuple[int, int, AddressedMessage, tuple[bytes, ...] | None]] = []
        self.tie = itertools.count()
        self.cuts: set[tuple[str, str]] = set()
        self.proposed = itertools.count(1)
        self.contexts = itertools.count(1)
        self.leaders: dict[int, str] = {}  # term: who led it
        self.committed: list[Entry] = []  # the one true log, as far as anybody applied it
        self.durable_terms: list[int] = []  # of the entries that any member has committed, applied or not
        self.committed_by: list[int] = []  # the term of who applied each entry first: it was committed in it, or before
        self.acknowledged = 0  # index of the last entry that some node applied
        self.reads_done = 0
        self.recoveries = 0
        self.calm = False
        self.arrived: dict[tuple[str, int, int], tuple[bytes, ...]] = {}  # states that snapshots brought
        names = [f"n{number}" for number in range(1, size + 1)]
        self.founders = dict.fromkeys(names, True)
        self.members = {name: self.make_member(name, self.founders) for name in names}
        for member in self.members.values():
            self.revive(member)

    def make_member(self, name: str, founders: dict[str, bool]) -> Member:
        return Member(name, Disk(snapshot_members=founders))

    # One step of the world

    def step(self) -> None:
        self.step_count += 1
        if not self.calm:
            self.make_trouble()
        self.deliver()
        for member in self.members.values():
            if self.is_up(member):
                self.live(member)
        self.check_leaders()

    def live(self, member: Member) -> None:
        node = self.up(member)
        if self.step_count % STEPS_PER_TICK == 0:
            node.tick()
        if node.role is RaftRole.LEADER and self.random.random() < (0.02 if self.calm else 0.3):
            self.propose(node)
        if self.random.random() < 0.1:
            context = next(self.contexts)
            member.reads[context] = self.acknowledged
            node.read(context)
        if member.is_damaged and node.recovery is None:
            member.is_damaged = False
            self.recoveries += 1
        if member.writing is not None and self.step_count >= member.write_done_at:
            self.finish_write(member)
        if member.node is not None:
            self.work(member)

    def propose(self, node: Node) -> None:
        try:
            node.propose(b"%d" % next(self.proposed))
        except NotLeaderError, UncommittedLimitError:
            return

    def work(self, member: Member) -> None:
        node = self.up(member)
        while (ready := node.ready()) is not None:
            self.send(member, ready.messages)
            if ready.must_persist:
                self.begin_write(member, ready)
                if ready.snapshot is not None:
                    state = self.arrived.pop((member.name, ready.snapshot.index, ready.snapshot.last_term))
                    member.writing_state = state
                    member.applied = list(state)
            for entry in ready.committed:
                self.apply(member, entry)
            for context, index in ready.reads:
                member.waiting.append((context, index))
            for context in ready.lost_reads:
                member.reads.pop(context, None)
            self.answer_reads(member)

    def begin_write(self, member: Member, ready: Ready) -> None:
        is_slow = not self.calm and self.random.random() < self.faults.slow_write
        member.writing = ready
        member.write_done_at = self.step_count + self.random.randrange(
            *(SLOW_WRITE_STEPS if is_slow else (0, self.write_steps))
        )

    def mark_persisted(self, member: Member, ready: Ready) -> None:
        """Record that the disk has synced a write, and tell the node."""
        if ready.snapshot is not None:
            member.synced.clear()
        if ready.entries:
            while member.synced and next(reversed(member.synced)) >= ready.entries[0].index:
                member.synced.popitem()
            member.synced.update((entry.index, entry.term) for entry in ready.entries)
        self.send(member, self.up(member).mark_persisted(ready))
        self.check_commit(member)

    def finish_write(self, member: Member) -> None:
        assert member.writing is not None
        ready, member.writing = member.writing, None
        if self.faults.damage:
            member.earlier_disks.append(replace(member.disk))
            member.contacts |= self.up(member).members.votes.keys()
        member.disk.write(ready, member.writing_state)
        member.writing_state = None
        self.mark_persisted(member, ready)
        if not self.calm and self.random.random() < self.faults.crash_after_write:
            self.crash(member)

    def apply(self, member: Member, entry: Entry) -> None:
        assert entry.index == len(member.applied) + 1, "entries are applied in order, each once"
        if entry.index <= len(self.committed):
            assert self.committed[entry.index - 1] == entry, f"state machine safety: {member.name} at {entry.index}"
        else:
            self.commit(member, entry)
        member.applied.append(entry.data)
        self.acknowledged = max(self.acknowledged, entry.index)
        node = self.up(member)
        node.mark_applied(entry.index)

    def commit(self, member: Member, entry: Entry) -> None:
        """Record the first application of an entry by any member."""
        assert entry.index == len(self.committed) + 1
        assert self.durable_terms[entry.index - 1 : entry.index] == [entry.term], (
            f"durability: {member.name} applies entry {entry.index}, which no majority has synced"
        )
        self.committed.append(entry)
        self.committed_by.append(self.up(member).term)

    def answer_reads(self, member: Member) -> None:
        for context, index in list(member.waiting):
            if len(member.applied) < index:
                continue
            member.waiting.remove((context, index))
            acknowledged = member.reads.pop(context, None)
            if acknowledged is not None:
                assert index >= acknowledged, f"stale read at {member.name}: {index} < {acknowledged}"
                self.reads_done += 1

    # The network

    def send(self, member: Member, envelopes: list[AddressedMessage]) -> None:
        for envelope in envelopes:
            state = None
            if isinstance(envelope.message, InstallSnapshot):
                state = member.disk.snapshot_state
                if member.disk.offset != envelope.message.index:
                    self.up(member).report_snapshot(envelope.to, arrived=False)
                    continue
            if not self.calm and self.random.random() < self.faults.loss:
                if state is not None:
                    self.up(member).report_snapshot(envelope.to, arrived=False)
                continue
            self.put_under_way(envelope, state)
            if not self.calm and self.random.random() < self.faults.double:
                self.put_under_way(envelope, state)

    def put_under_way(self, envelope: AddressedMessage, state: tuple[bytes, ...] | None) -> None:
        delay = self.random.randint(*(Faults.delay if self.calm else self.faults.delay))
        if not self.calm and self.random.random() < self.faults.slow:
            delay *= 10
        heapq.heappush(self.network, (self.step_count + delay, next(self.tie), envelope, state))

    def deliver(self) -> None:
        while self.network and self.network[0][0] <= self.step_count:
            _, _, envelope, state = heapq.heappop(self.network)
            receiver = self.members.get(envelope.to)
            is_unreachable = receiver is None or receiver.node is None or (envelope.sender, envelope.to) in self.cuts
            # which fetches no snapshot
            if is_unreachable or (state is not None and receiver.node.is_awaiting_recovery_reports):
                sender = self.members[envelope.sender]
                if sender.node is not None:
                    if state is not None or self.random.random() < self.faults.false_report:
                        sender.node.report_snapshot(envelope.to, arrived=False)
                    sender.node.report_unreachable(envelope.to)
                continue
            if receiver.paused_until > self.step_count:
                heapq.heappush(self.network, (receiver.paused_until, next(self.tie), envelope, state))
                continue
            if state is not None:
                assert isinstance(envelope.message, InstallSnapshot)
                self.arrived[(receiver.name, envelope.message.index, envelope.message.last_term)] = state
            receiver.node.step(envelope.sender, envelope.message)
            self.check_commit(receiver)

    # Trouble

    def make_trouble(self) -> None:
        chance, faults = self.random.random, self.faults
        names = list(self.members)
        if len(names) > 1 and chance() < faults.cut:
            one, other = self.random.sample(names, 2)
            self.cuts.add((one, other))
            if chance() < 0.5:
                self.cuts.add((other, one))
        if faults.isolate and self.leaders and chance() < faults.isolate:
            leader = self.leaders[max(self.leaders)]
            self.cuts = {link for name in names for link in ((leader, name), (name, leader))}
        if chance() < faults.heal:
            self.cuts.clear()
        member = self.members[self.random.choice(names)]
        if self.is_up(member):
            if chance() < faults.crash:
                self.crash(member)
            elif chance() < faults.pause:
                member.paused_until = self.step_count + self.random.randrange(10, 100)
            elif chance() < faults.compact:
                self.compact(member)
            elif chance() < faults.transfer:
                self.up(member).transfer_leadership(self.random.choice(names))
            elif chance() < faults.suspect:
                self.up(member).on_leader_disconnected()
            elif chance() < faults.change:
                self.change(member)
        elif member.node is None and chance() < faults.revive:
            if faults.damage and chance() < faults.damage:
                self.damage(member)
            self.revive(member)

    def crash(self, member: Member) -> None:
        """Crash a member. A write in progress is persisted completely or not at all, like a log frame."""
        if member.writing is not None and self.random.random() < 0.5:
            member.disk.write(member.writing, member.writing_state)
        member.node = member.writing = member.writing_state = None
        member.reads.clear()
        member.waiting.clear()
        for node in (other.node for other in self.members.values() if other.node is not None):
            if member.name in node.progress and node.progress[member.name].mode is ReplicationMode.SNAPSHOT:
                node.report_snapshot(member.name, arrived=False)  # as the shell does when the connection breaks

    def damage(self, member: Member) -> None:
        """Discard a crashed member's last writes, with its term and vote, and drop the messages to it.

        Only one member is damaged at a time, because two could hold the only copies of a committed entry.
        """
        if not member.earlier_disks or any(each.is_damaged for each in self.members.values() if each is not member):
            return
        lost_writes = min(len(member.earlier_disks), self.random.choice((1, 2, 5, 20, 1000)))
        member.disk = member.earlier_disks[-lost_writes]
        del member.earlier_disks[-lost_writes:]
        member.is_damaged = True
        member.destroyed.update(member.synced.items())  # its acknowledgements may still be under way
        member.synced.clear()
        self.network = [each for each in self.network if each[2].to != member.name]
        heapq.heapify(self.network)

    def revive(self, member: Member) -> None:
        disk = member.disk
        entries = RaftLog(disk.offset, disk.offset_term, disk.entries)
        member.applied = list(disk.snapshot_state)
        member.node = Node(
            member.name,
            disk.snapshot_members,
            entries,
            disk.hard,
            randomness=random.Random(self.random.random()),
            timing=self.timing,
        )
        self.check_recovered_log(member)
        if member.is_damaged:
            member.node.recovery = LogLossRecovery(member.contacts)
            for other in self.members.values():  # the shell gives up on a snapshot when the connection breaks
                if other.node is not None:
                    other.node.report_snapshot(member.name, arrived=False)

    def compact(self, member: Member) -> None:
        node = self.up(member)
        index = min(len(member.applied), node.log.stable)
        if index > member.disk.offset and member.writing is None and index == len(member.applied):
            member.disk.compact(index, tuple(member.applied[:index]), node.history.members_at(index).votes)
            node.compact(index)

    def change(self, member: Member) -> None:
        """Propose to add, promote or remove one member."""
        node = self.up(member)
        if node.role is not RaftRole.LEADER:
            return
        try:
            entry = node.propose_members(self.changed(node.members))
        except MembershipChangeError, NotLeaderError:
            return
        for name in entry.votes or ():
            if name not in self.members:
                self.members[name] = self.make_member(name, {})
                self.revive(self.members[name])

    def changed(self, members: Members) -> Members:
        learners = [name for name, votes in members.votes.items() if not votes]
        if learners:
            return members.with_voter(learners[0])
        if len(members.votes) > 3 and self.random.random() < 0.6:
            return members.without_member(self.random.choice(list(members.votes)))
        return members.with_learner(f"n{len(self.members) + 1}")

    # Checks

    def check_commit(self, member: Member) -> None:
        """Check a commit index as soon as it can have moved, while the node has the membership that it counted with."""
        node = self.up(member)
        log = node.log
        for index in range(len(self.durable_terms) + 1, log.commit + 1):
            term = log.term(index)
            voters = [self.members[name] for name in sorted(node.members.voters)]
            holders = [
                each.name for each in voters if each.synced.get(index) == term or (index, term) in each.destroyed
            ]
            assert 2 * len(holders) > len(voters), (
                f"durability: {member.name} commits entry {index}, which of {len(voters)} voters {holders} have synced"
            )
            self.durable_terms.append(term)
        if log.commit:
            assert log.term(log.commit) == self.durable_terms[log.commit - 1], (
                f"state machine safety: {member.name} commits another entry at {log.commit}"
            )

    def check_recovered_log(self, member: Member) -> None:
        """Check that a restarted member still has the committed entries that it had synced."""
        log = self.up(member).log
        for index, term in member.synced.items():
            if log.offset < index <= len(self.durable_terms) and self.durable_terms[index - 1] == term:
                assert log.term(index) == term, f"durability: {member.name} has lost entry {index} in a crash"
        member.synced = {entry.index: entry.term for entry in log.entries_between(log.offset, log.last_index)}
        self.check_commit(member)  # the only member of a group commits all that it finds on its disk

    def check_leaders(self) -> None:
        for member in self.members.values():
            node = member.node
            if node is None or node.role is not RaftRole.LEADER:
                continue
            if node.term not in self.leaders:
                self.leaders[node.term] = member.name
                self.check_completeness(node)
            known = self.leaders[node.term]
            assert known == member.name, f"election safety: {known} and {member.name} lead term {node.term}"

    def check_completeness(self, node: Node) -> None:
        """Check that a new leader has every entry that was committed in earlier terms.

        A leader whose last vote was delayed may start after a later term has committed more. It then steps down without
        committing anything.
        """
        for entry, term in zip(self.committed[node.log.offset :], self.committed_by[node.log.offset :], strict=True):
            if term < node.term:
                assert node.log.term(entry.index) == entry.term, f"leader completeness at {entry.index}"

    def check_at_the_end(self):
        self.check_matching()

    def check_matching(self) -> None:
        """Check that logs with the same index and term in one entry agree on all earlier entries."""
        seen: dict[tuple[int, int], tuple[int, bytes]] = {}
        for member in self.members.values():
            if member.node is None:
                continue
            log = member.node.log
            term_before = log.offset_term
            for entry in log.entries_between(log.offset, log.last_index):
                held = (term_before, entry.data)
                known = seen.setdefault((entry.index, entry.term), held)
                assert known == held, f"log matching at {entry.index} of {member.name}"
                term_before = entry.term

    # Helpers of the above

    def is_up(self, member: Member) -> bool:
        return member.node is not None and member.paused_until <= self.step_count

    def up(self, member: Member) -> Node:
        assert member.node is not None
        return member.node

    def calm_down(self) -> None:
        """Stop all faults: start every member and restore every link."""
        self.calm = True
        self.cuts.clear()
        for member in self.members.values():
            member.paused_until = 0
            if member.node is None:
                self.revive(member)

    def has_converged(self) -> bool:
        """Return whether all current members have applied the same entries and one of them is the leader."""
        votes = self.newest_members()
        inside = [self.members[name] for name in votes]
        leads = [member for member in inside if self.up(member).role is RaftRole.LEADER]
        if any(member.is_damaged for member in inside):
            return False
        return len(leads) == 1 and len({len(member.applied) for member in inside}) == 1

    def newest_members(self) -> dict[str, bool]:
        changes = [entry.votes for entry in self.committed if entry.votes is not None]
        return changes[-1] if changes else self.founders
