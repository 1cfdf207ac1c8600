"""Drives Raft nodes step by step: a test gives one input, and gets the messages that the node sends because of it."""

import random
from collections import deque
from collections.abc import Iterable, Mapping

from kubus.actors.state.raft.entries import RaftLog
from kubus.actors.state.raft.node import Node, RaftTiming
from kubus.actors.state.raft.ready import RaftRole, Ready
from kubus.actors.state.raft.records import (
    AppendEntries,
    AppendEntriesResponse,
    Entry,
    HardState,
    Message,
    RequestVoteResponse,
)
from tests.simulated.faults.raft_world import Disk

TIMING = RaftTiming(election=16, heartbeat=4, succession=3, campaign=4)
MAX_ROUNDS = 1000  # of output or delivery; a node that needs more is in a loop

Sent = list[tuple[str, Message]]  # (receiver, message)


def group(voters: str, learners: str = "") -> dict[str, bool]:
    """Return a membership in which each letter is a member."""
    return dict.fromkeys(voters, True) | dict.fromkeys(learners, False)


def entries(*terms: int, after: int = 0) -> list[Entry]:
    """Return consecutive entries with these terms."""
    return [Entry(index, term, b"x") for index, term in enumerate(terms, after + 1)]


def to(receiver: str, sent: Sent) -> list[Message]:
    return [message for name, message in sent if name == receiver]


def of_type(kind: type, sent: Sent) -> Sent:
    return [(name, message) for name, message in sent if isinstance(message, kind)]


class Member:
    """A node with its disk. `log` has the terms of the entries after `snapshot`, which is an index and a term."""

    def __init__(
        self,
        name: str = "a",
        members: Mapping[str, bool] | None = None,
        *,
        log: Iterable[int] = (),
        term: int | None = None,
        vote: str = "",
        commit: int = 0,
        snapshot: tuple[int, int] = (0, 0),
        seed: int = 0,
    ):
        stored = entries(*log, after=snapshot[0])
        if term is None:
            term = stored[-1].term if stored else snapshot[1]
        self.name = name
        members = group("abc") if members is None else dict(members)
        self.disk = Disk(HardState(term, vote, commit), *snapshot, stored, snapshot_members=members)
        self._random = random.Random(seed)
        self.restart()

    def restart(self) -> None:
        """Start from the disk. A write in progress is lost."""
        disk = self.disk
        log = RaftLog(disk.offset, disk.offset_term, disk.entries)
        self.node = Node(self.name, disk.snapshot_members, log, disk.hard, randomness=self._random, timing=TIMING)
        self.is_disk_slow = False  # if set, only `sync` completes a write
        self.writing: Ready | None = None
        self.applied: list[int] = []  # indexes
        self.reads: list[tuple[int, int]] = []
        self.lost_reads: list[int] = []

    @property
    def state(self) -> tuple[RaftRole, int, str]:
        return self.node.role, self.node.term, self.node.leader

    @property
    def commit(self) -> int:
        return self.node.log.commit

    @property
    def stored_terms(self) -> list[int]:
        return [entry.term for entry in self.disk.entries]

    def receive(self, sender: str, message: Message) -> Sent:
        self.node.step(sender, message)
        return self.run()

    def acknowledge(self, sender: str, index: int, round_: int = 0) -> Sent:
        return self.receive(sender, AppendEntriesResponse(self.node.term, index, round=round_))

    def propose(self, *commands: bytes) -> Sent:
        for command in commands:
            self.node.propose(command)
        return self.run()

    def read(self, *contexts: int) -> Sent:
        for context in contexts:
            self.node.read(context)
        return self.run()

    def campaign(self) -> Sent:
        self.node.campaign()
        return self.run()

    def tick(self, count: int = 1) -> Sent:
        sent = []
        for _ in range(count):
            self.node.tick()
            sent += self.run()
        return sent

    def ticks_until_output(self) -> int | None:
        """Return after how many ticks the node sends a message, or None if it stays silent."""
        return next((count for count in range(1, 4 * TIMING.election) if self.tick()), None)

    def run(self) -> Sent:
        """Process all output of the node."""
        sent: Sent = []
        for _ in range(MAX_ROUNDS):
            if self.writing is not None and not self.is_disk_slow:
                sent += self._finish_write()
            if (ready := self.node.ready()) is None:
                return sent
            assert all(each.sender == self.name for each in ready.messages)
            sent += [(each.to, each.message) for each in ready.messages]
            if ready.must_persist:
                assert self.writing is None, "two writes are in progress"
                self.writing = ready
            else:
                assert (ready.entries, ready.hard_state, ready.snapshot) == ([], None, None)
            for entry in ready.committed:
                self.applied.append(entry.index)
                self.node.mark_applied(entry.index)
            self.reads += ready.reads
            self.lost_reads += ready.lost_reads
        raise AssertionError("the node's output does not end")

    def sync(self) -> Sent:
        """Complete the write in progress."""
        return self._finish_write() + self.run()

    def _finish_write(self) -> Sent:
        ready, self.writing = self.writing, None
        assert ready is not None, "no write is in progress"
        self.disk.write(ready, ())
        messages = self.node.mark_persisted(ready)
        assert all(each.sender == self.name for each in messages)
        return [(each.to, each.message) for each in messages]

    def grant_votes(self, *, pre: bool) -> Sent:
        """Let the other voters grant their votes in name order, until the node has a quorum."""
        role, sent = self.node.role, []
        for voter in sorted(self.node.members.voters - {self.name}):
            if self.node.role is role:
                sent += self.receive(voter, RequestVoteResponse(self.node.term + pre, True, pre=pre))
        return sent

    def win_election(self) -> Sent:
        """Become the leader of the next term, and return the first messages as leader."""
        sent = self.campaign() + self.grant_votes(pre=True) + self.grant_votes(pre=False)
        assert self.node.role is RaftRole.LEADER
        return of_type(AppendEntries, sent)


def follower(name: str = "b", members: Mapping[str, bool] | None = None, **disk) -> Member:
    """Return a member that has just received a heartbeat from "a". Its term is at least 1."""
    member = Member(name, members, **disk)
    member.receive("a", AppendEntries(max(1, member.node.term), 0, 0, [], 0))
    return member


def pre_candidate(members: Mapping[str, bool] | None = None, **disk) -> Member:
    member = Member("a", members, **disk)
    member.campaign()
    return member


def candidate(members: Mapping[str, bool] | None = None, **disk) -> Member:
    member = pre_candidate(members, **disk)
    member.grant_votes(pre=True)
    assert member.node.role is RaftRole.CANDIDATE
    return member


def new_leader(members: Mapping[str, bool] | None = None, name: str = "a", **disk) -> Member:
    """Return a leader whose first entry no other member has acknowledged."""
    member = Member(name, members, **disk)
    member.win_election()
    return member


def leader(members: Mapping[str, bool] | None = None, name: str = "a", **disk) -> Member:
    """Return a leader whose whole log all members have acknowledged."""
    member = new_leader(members, name, **disk)
    for other in member.node.members.other_members(name):
        member.acknowledge(other, member.node.log.last_index)
    return member


def hung_leader(members: Mapping[str, bool] | None = None) -> Member:
    """Return the leader "a" with entry 1 committed, and entry 2 in a write that does not end."""
    member = leader(members)
    member.is_disk_slow = True
    member.propose(b"x")
    return member


def in_role(role: RaftRole, term: int) -> Member:
    """Return the member "a" in a role and term. A follower knows no leader."""
    if role in (RaftRole.FOLLOWER, RaftRole.PRE_CANDIDATE):
        return (Member if role is RaftRole.FOLLOWER else pre_candidate)(term=term)
    return (candidate if role is RaftRole.CANDIDATE else leader)(term=term - 1)


def exchange(sender: Member, sent: Sent, *others: Member) -> Sent:
    """Deliver messages and all that follow from them among the given members, and return the delivered ones."""
    members = {member.name: member for member in (sender, *others)}
    queue, delivered = deque((sender.name, *each) for each in sent), []
    while queue:
        source, receiver, message = queue.popleft()
        if receiver in members:
            delivered.append((receiver, message))
            assert len(delivered) < MAX_ROUNDS, "the exchange does not end"
            queue += ((receiver, *each) for each in members[receiver].receive(source, message))
    return delivered
