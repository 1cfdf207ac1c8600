"""Raft group membership and quorum calculation.

One member is added, removed or promoted at a time, so that any old quorum overlaps any new one. A member uses the
latest membership in its log, committed or not (thesis, 4.1), and must revert it if that entry is replaced. A learner
receives the log but does not vote.
"""

from collections.abc import Collection, Iterable, Mapping

MAX_MEMBERS = 9  # more make every write slower and nothing safer


class MembershipChangeError(ValueError):
    """A membership change is invalid or not yet allowed."""


class Members:
    """An immutable membership. `votes` maps each member's name to whether it votes.

    `disks` has the incarnation IDs of the members for which one is recorded (see `group.admission`).
    """

    def __init__(self, votes: Mapping[str, bool], disks: Mapping[str, str] | None = None):
        self.votes = dict(votes)
        self.disks = {name: disk for name, disk in (disks or {}).items() if name in votes}
        self.voters = frozenset(name for name, votes_ in votes.items() if votes_)
        self.quorum = len(self.voters) // 2 + 1  # more than half, so that any two quorums share a voter
        # The name of the only member, or empty if there are several.
        self.only = next(iter(self.voters)) if len(votes) == len(self.voters) == 1 else ""

    def __contains__(self, name: str) -> bool:
        return name in self.votes

    def other_members(self, name: str) -> list[str]:
        return [member for member in self.votes if member != name]

    def is_quorum(self, names: Iterable[str]) -> bool:
        return len(self.voters.intersection(names)) >= self.quorum

    def are_too_few_for_quorum(self, names: Collection[str]) -> bool:
        """Return whether the given members are too few for a quorum.

        Return False if a name is not a known member, because it may belong to a newer membership.
        """
        return set(names) <= self.votes.keys() and not self.is_quorum(names)

    def quorum_match_index(self, match: Mapping[str, int]) -> int:
        """Return the highest index that a quorum of voters has persisted."""
        ordered = sorted((match[name] for name in self.voters), reverse=True)
        return ordered[self.quorum - 1]

    def with_learner(self, name: str) -> Members:
        if name in self.votes:
            raise MembershipChangeError(f"{name} is already a member")
        if len(self.votes) >= MAX_MEMBERS:
            raise MembershipChangeError(f"a Raft group can have at most {MAX_MEMBERS} members")
        return Members(self.votes | {name: False}, self.disks)

    def with_voter(self, name: str) -> Members:
        """Add a voter, or promote a learner."""
        if self.votes.get(name):
            raise MembershipChangeError(f"{name} is already a voter")
        if name not in self.votes and len(self.votes) >= MAX_MEMBERS:
            raise MembershipChangeError(f"a Raft group can have at most {MAX_MEMBERS} members")
        return Members(self.votes | {name: True}, self.disks)

    def without_member(self, name: str) -> Members:
        if name not in self.votes:
            raise MembershipChangeError(f"{name} is not a member")
        rest = {member: votes for member, votes in self.votes.items() if member != name}
        if not any(rest.values()):
            raise MembershipChangeError(f"cannot remove {name}: it is the last voter")
        return Members(rest, self.disks)

    def with_disks(self, disks: Mapping[str, str]) -> Members:
        return Members(self.votes, {**self.disks, **disks})

    def changed_to(self, votes: Mapping[str, bool], disks: Mapping[str, str] | None) -> Members:
        """Return the membership after a log entry. The remaining members keep their IDs, also if the entry has none."""
        return Members(votes, {**self.disks, **(disks or {})})

    def differs_by_at_most_one_voter(self, other: Members) -> bool:
        """Return whether the two sets of voters differ by at most one member."""
        return len(self.voters ^ other.voters) <= 1


class MembershipHistory:
    """The sequence of membership configurations in a Raft log, with the index at which each took effect."""

    def __init__(self, offset: int, members: Members):
        self._changes: list[tuple[int, Members]] = [(offset, members)]

    @property
    def newest(self) -> Members:
        return self._changes[-1][1]

    @property
    def newest_index(self) -> int:
        return self._changes[-1][0]

    def members_at(self, index: int) -> Members:
        """Return the membership in force at an index of the log."""
        return next(members for changed, members in reversed(self._changes) if changed <= index)

    def add(self, index: int, members: Members) -> None:
        self._changes.append((index, members))

    def truncate_from(self, first: int) -> None:
        """Drop the membership changes at index `first` and later. The oldest is committed, and so stays."""
        while self._changes[-1][0] >= first:
            self._changes.pop()

    def compact(self, index: int) -> None:
        """Drop the membership changes that were superseded at or before `index`."""
        self._changes = [(index, self.members_at(index)), *(change for change in self._changes if change[0] > index)]
