"""Compares the changes of the datastore's membership with the commands that asked for them, and with their answers."""

import math
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from typing import Literal, NamedTuple

from kubus.actors.state.actor import StateActor
from kubus.actors.state.messages import MEMBER_NOT_FOUND
from kubus.actors.state.raft.node import Node
from kubus.actors.state.raft.ready import RaftRole
from kubus.bus.address import node_of
from kubus.runtime.actor import Actor
from kubus.simulation.cluster import InProcessCluster
from kubus.simulation.invariants.violation import Violation

HUNG_DISK_S = 60.0  # for each write; longer than any command waits

Votes = Mapping[str, bool]  # whether each member votes
Outcome = Literal["done", "refused", "unknown"]
# The commands that can take a member from one state to another. None is a non-member, False a learner and True a voter.
AUTHORS: dict[tuple[bool | None, bool | None], tuple[str, ...]] = {
    (None, False): ("add", "add-learner"),
    (False, True): ("add", "promote"),
    (False, None): ("remove",),
    (True, None): ("remove",),
}
GOALS: dict[str, tuple[bool | None, ...]] = {
    "add": (True,), "add-learner": (False, True), "promote": (True,), "remove": (None,),
}  # fmt: skip


@dataclass(eq=False, slots=True)
class Command:
    action: str
    member: str
    began_s: float
    pending_until_s: float  # after which no member works on it any more
    outcome: Outcome = "unknown"
    answer: str = ""

    def __str__(self) -> str:
        return f"`{self.action} {self.member}` of {self.began_s:.3f} s"

    def is_met_by(self, votes: Votes) -> bool:
        return votes.get(self.member) in GOALS[self.action]


class Membership(NamedTuple):
    votes: Votes
    since_s: float  # when it was committed
    authors: list[Command]  # those that can have caused it


def voters_of(votes: Votes) -> set[str]:
    return {name for name, is_voter in votes.items() if is_voter}


def has_majority(votes: Votes, names: set[str]) -> bool:
    voters = voters_of(votes)
    return 2 * len(voters & names) > len(voters)


class MemberLedger:
    """The commands, and the memberships that leaders have proposed and committed. Its methods raise Violation."""

    def __init__(self, cluster: InProcessCluster) -> None:
        self.commands: list[Command] = []
        self.history = [Membership(dict.fromkeys(cluster.config.state.initial_members, True), 0.0, [])]
        self.on_proposal: Callable[[], None] = lambda: None
        self._cluster = cluster
        self._commit = 0
        self._proposals: dict[tuple[int, int], tuple[Votes, list[Command]]] = {}  # by index and term
        self._followed_s: dict[tuple[str, str], float] = {}  # when a member could last have stored a leader's entry
        cluster.after_step.append(self._check)

    @property
    def committed(self) -> Votes:
        return self.history[-1].votes

    @property
    def possible(self) -> list[Votes]:
        """The committed membership, and those that can still be committed."""
        return [self.committed, *(votes for (index, _), (votes, _) in self._proposals.items() if index > self._commit)]

    def pending(self, since_s: float = math.inf) -> list[Command]:
        """Return the commands on which a member can be working now, or can have worked since a time."""
        since_s = min(since_s, self._cluster.now_s)
        return [command for command in self.commands if command.pending_until_s >= since_s]

    def was_removed(self, member: str, since_s: float) -> bool:
        return any(member not in each.votes for each in self.history if each.since_s > since_s)

    def begin(self, action: str, member: str) -> Command:
        self.commands.append(Command(action, member, self._cluster.now_s, math.inf))
        return self.commands[-1]

    def end(self, command: Command, outcome: Outcome, answer: str, *, kind: str = "", lingers_s: float = 0.0) -> None:
        """Check an answer. A success must have been true at some moment, and a refusal must not hide an effect."""
        command.outcome, command.answer, command.pending_until_s = outcome, answer, self._cluster.now_s + lingers_s
        during = list(self._memberships_since(command.began_s))
        if outcome == "done" and not any(command.is_met_by(each.votes) for each in during):
            raise Violation("answer-is-true", f"{command} succeeded, but {_describe(self.committed)} is committed")
        if outcome != "refused":
            return
        if kind == MEMBER_NOT_FOUND and all(command.member in each.votes for each in during):
            raise Violation("answer-is-true", f"{command} was told {answer!r}, but no removal is committed")
        if command.is_met_by(self.committed) and any(
            each.authors == [command] and command.is_met_by(each.votes) for each in during
        ):
            raise Violation("answer-is-true", f"{command} has taken effect, but was told {answer!r}")

    def _memberships_since(self, time_s: float) -> Iterator[Membership]:
        for membership in reversed(self.history):
            yield membership
            if membership.since_s < time_s:
                return

    def _check(self, actor: Actor) -> None:
        if not isinstance(actor, StateActor) or actor.service is None:
            return
        node = actor.service.committer.core.node
        if node.leader and self._can_store_entries_of(node.name, node.leader):
            self._followed_s[node.name, node.leader] = self._cluster.now_s
        if node.role is RaftRole.LEADER:
            index = node.history.newest_index
            is_new = index > max(self._commit, node.log.offset) and (index, node.term) not in self._proposals
            if is_new and node.log.term(index) == node.term:
                self._check_proposal(node, index, node.history.members_at(index - 1).votes)
        if node.log.offset > self._commit:
            self._check_dropped_entries(node)
        if node.log.commit > self._commit:
            for entry in node.log.entries_between(self._commit, node.log.commit):
                if entry.votes is not None and entry.votes != self.committed:
                    self._record_commit(*self._proposals[entry.index, entry.term])
            self._commit = node.log.commit

    def _check_dropped_entries(self, node: Node) -> None:
        """A single member can propose an entry, commit it and drop it from memory in one time slice."""
        index, votes = node.log.offset, node.history.members_at(node.log.offset).votes
        if votes != self.committed:
            if votes not in self.possible:
                self._check_proposal(node, index, self.committed)
            self._record_commit(*next(each for each in reversed(self._proposals.values()) if each[0] == votes))
        self._commit = index

    def _can_store_entries_of(self, member: str, leader: str) -> bool:
        cluster = self._cluster
        process = cluster.machines[node_of(member)].processes.get(member)
        if process is None or process.loop.is_paused or process.loop.thread_delay_s[0] >= HUNG_DISK_S:
            return False
        return not cluster.disk(member).rejects_writes and cluster.network.can_connect(node_of(member), node_of(leader))

    def _has_worked(self, member: str, leader: str, since_s: float) -> bool:
        """A healthy member may not have run since then, so its present state counts too."""
        if self._followed_s.get((member, leader), -1.0) >= since_s:
            return True
        actor = self._cluster.actors.get(member)
        is_up = isinstance(actor, StateActor) and actor.service is not None
        return is_up and self._can_store_entries_of(member, leader)

    def _check_proposal(self, leader: Node, index: int, old: Votes) -> None:
        """A change takes effect before it is committed, so one without a quorum cannot be taken back."""
        new = leader.history.members_at(index).votes
        authors: list[Command] = []
        for name in (name for name in {**old, **new} if old.get(name) != new.get(name)):
            actions = AUTHORS.get((old.get(name), new.get(name)), ())
            asking = [each for each in self.commands if each.member == name and each.action in actions]
            authors = [each for each in asking if each in self.pending()] or [
                each for each in asking if each.outcome == "unknown"
            ]
            if not authors:
                change = f"from {_describe(old)} to {_describe(new)}"
                raise Violation("change-is-requested", f"{leader.name} has gone {change}, which no command asks for")
        self._proposals[index, leader.term] = new, authors
        if authors and voters_of(old) != voters_of(new):
            working = {name for name in new if self._has_worked(name, leader.name, authors[0].began_s)}
            if not has_majority(new, working):
                failed = ", ".join(sorted(voters_of(new) - working))
                detail = f"{leader.name} has accepted {authors[0]}, which leaves {_describe(new)}"
                raise Violation("change-keeps-quorum", f"{detail}, although {failed} had failed before")
        if authors:
            self.on_proposal()

    def _record_commit(self, votes: Votes, authors: list[Command]) -> None:
        self.history.append(Membership(votes, self._cluster.now_s, authors))
        if all(each.outcome == "refused" and each.is_met_by(votes) for each in authors):
            raise Violation("answer-is-true", f"{authors[0]} has taken effect after it was told {authors[0].answer!r}")


def _describe(votes: Votes) -> str:
    return "{" + ", ".join(name if votes[name] else f"{name} (learner)" for name in sorted(votes)) + "}"
