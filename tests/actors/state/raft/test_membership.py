"""Membership changes of one voter at a time, and learners (thesis, 4.1 and 4.2)."""

import pytest

from kubus.actors.state.raft.members import MAX_MEMBERS, Members, MembershipChangeError
from kubus.actors.state.raft.ready import RaftRole
from kubus.actors.state.raft.records import (
    AppendEntries,
    Entry,
    InstallSnapshot,
    RequestVote,
    RequestVoteResponse,
    TimeoutNow,
)
from tests.actors.state.raft.driver import (
    TIMING,
    Member,
    entries,
    exchange,
    follower,
    group,
    leader,
    new_leader,
    to,
)

LETTERS = "abcdefghijklmnopqrstuvw"
FULL = group(LETTERS[: MAX_MEMBERS - 1], learners="z")


def change(member, members):
    member.node.propose_members(Members(members))
    return member.run()


@pytest.mark.parametrize(
    ("before", "method", "name", "after"),
    [
        (group("a"), "with_learner", "b", group("a", "b")),
        (group("a"), "with_voter", "b", group("ab")),
        (group("a", "b"), "with_voter", "b", group("ab")),
        (group("ab"), "without_member", "a", group("b")),
        (group("a", "b"), "without_member", "b", group("a")),
        (group(LETTERS[: MAX_MEMBERS - 1]), "with_learner", "z", FULL),
        (group(LETTERS[: MAX_MEMBERS - 1]), "with_voter", "z", FULL | {"z": True}),
        (FULL, "with_voter", "z", FULL | {"z": True}),
    ],
)
def test_valid_change_returns_a_new_membership(before, method, name, after):
    members = Members(before)
    assert (getattr(members, method)(name).votes, members.votes) == (after, before)


@pytest.mark.parametrize(
    ("before", "method", "name", "reason"),
    [
        (group("ab"), "with_learner", "b", "already a member"),
        (group("a", "b"), "with_learner", "b", "already a member"),
        (group("ab"), "with_voter", "b", "already a voter"),
        (group("ab"), "without_member", "c", "not a member"),
        (group("a"), "without_member", "a", "last voter"),
        (group("a", "b"), "without_member", "a", "last voter"),
        (FULL, "with_learner", "y", "at most"),
        (FULL, "with_voter", "y", "at most"),
    ],
)
def test_invalid_change_is_rejected(before, method, name, reason):
    with pytest.raises(MembershipChangeError, match=reason):
        getattr(Members(before), method)(name)


@pytest.mark.parametrize(
    ("names", "are_too_few"), [("a", True), ("al", True), ("ab", False), ("abcl", False), ("ax", False)]
)
def test_known_members_can_be_too_few_for_a_quorum(names, are_too_few):
    assert Members(group("abc", "l")).are_too_few_for_quorum(names) is are_too_few


def test_learners_alone_are_too_few_for_a_quorum():
    assert Members(group("", "l")).are_too_few_for_quorum("l")


@pytest.mark.parametrize(
    ("members", "is_single"),
    [(group("a"), True), (group("b"), False), (group("ab"), False), (group("a", "b"), False), (group("", "a"), False)],
)
def test_member_is_single_only_as_the_voter_of_a_group_of_one(members, is_single):
    assert Member("a", members).node.is_single_member is is_single


# The leader


@pytest.mark.parametrize("voters", ["abcde", "a", "abd"])
def test_change_of_two_voters_is_rejected(voters):
    member = leader()
    with pytest.raises(MembershipChangeError, match="one voter"):
        change(member, group(voters))
    assert (member.run(), member.node.members.votes) == ([], group("abc"))


def test_change_waits_for_the_previous_one():
    member = leader()
    member.propose(b"2")
    assert to("b", change(member, group("abc", "d")))[0].entries == [Entry(3, 1, b"", group("abc", "d"))]
    member.propose(b"4")
    member.acknowledge("b", 2)
    with pytest.raises(MembershipChangeError, match="not committed"):
        change(member, group("abcd"))
    member.acknowledge("b", 3)
    assert member.node.propose_members(Members(group("abcd"))) == Entry(5, 1, b"", group("abcd"))


def test_change_waits_for_the_first_entry_of_the_term():
    member = new_leader(log=[1], commit=1)
    with pytest.raises(MembershipChangeError, match="not committed"):
        change(member, group("abcd"))
    member.acknowledge("b", 2)
    assert member.node.may_change_members


@pytest.mark.parametrize(
    ("before", "after", "acknowledging"),
    [
        (group("a"), group("ab"), "b"),
        (group("abc"), group("abcd"), "bd"),
        (group("abc", "d"), group("abcd"), "db"),
        (group("abc"), group("abc", "d"), "db"),
        (group("abcd"), group("abc"), "db"),
        (group("abc"), group("ab"), "cb"),
        (group("abc"), group("bc"), "bc"),
    ],
)
def test_change_is_committed_by_a_majority_of_the_new_membership(before, after, acknowledging):
    member = leader(before)
    change(member, after)
    for name in acknowledging:
        assert member.commit == 1
        member.acknowledge(name, 2)
    assert member.commit == 2


def test_removal_of_the_only_other_voter_commits_the_entries_that_waited_for_it():
    member = leader(group("ab"))
    member.propose(b"x")
    assert (change(member, group("a")), member.applied) == ([], [1, 2, 3])


def test_added_member_receives_the_whole_log_with_the_membership():
    a, d = leader(log=[1, 1]), Member("d", {})
    sent = change(a, group("abc", "d"))
    assert [(each.prev_index, len(each.entries)) for each in to("b", sent)] == [(3, 1)]
    probe = a.tick(TIMING.heartbeat)
    assert [each.prev_index for each in to("d", sent + probe)] == [4], "the search begins at the end of the log"
    exchange(a, probe, d)
    assert (d.disk.entries, d.node.members.votes) == (a.disk.entries, group("abc", "d"))


def test_removed_member_receives_nothing_more():
    member = leader()
    assert {name for name, _ in change(member, group("ab")) + member.tick(TIMING.heartbeat)} == {"b"}
    assert member.node.leadership_candidates() == ["b"]


@pytest.mark.parametrize("after", [group("bc"), group("bc", "a")], ids=["removed", "demoted"])
@pytest.mark.parametrize("last", [3, 4], ids=["alone", "with a later entry"])
def test_leader_steps_down_when_its_removal_is_committed(after, last):
    member = leader()
    member.propose(b"2")
    change(member, after)
    member.propose(b"4")
    for index, state in ((2, (RaftRole.LEADER, 1, "a")), (last, (RaftRole.FOLLOWER, 1, ""))):
        member.acknowledge("b", index)
        member.acknowledge("c", index)
        assert (member.commit, member.state) == (index, state)
    assert member.ticks_until_output() is None


# Followers


def follower_with_changes():
    """Return a follower whose uncommitted entries 2 and 4 add the voters d and e."""
    member = follower(log=[1])
    new = [Entry(2, 1, b"", group("abcd")), Entry(3, 1, b"x"), Entry(4, 1, b"", group("abcde"))]
    member.receive("a", AppendEntries(1, 1, 1, new, 0))
    return member


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize(("kept", "voters"), [(0, "abc"), (1, "abc"), (2, "abcd"), (3, "abcd"), (4, "abcde")])
def test_member_uses_the_latest_membership_in_its_log_and_reverts_a_replaced_one(restarts, kept, voters):
    member = follower_with_changes()
    if restarts:
        member.restart()
    member.receive("c", AppendEntries(2, kept, min(kept, 1), entries(2, 2, after=kept), 0))
    assert [name for name, _ in member.campaign()] == [name for name in voters if name != "b"]


def test_change_that_replaces_another_takes_effect():
    member = follower_with_changes()
    member.receive("c", AppendEntries(2, 1, 1, [Entry(2, 2, b"", group("bc"))], 0))
    assert member.node.members.votes == group("bc")


def test_restart_finds_a_change_in_the_first_entry_after_the_snapshot():
    member = follower(snapshot=(5, 1))
    member.receive("a", AppendEntries(1, 5, 1, [Entry(6, 1, b"", group("ab"))], 0))
    member.restart()
    assert member.node.members.votes == group("ab")


def test_change_can_be_reverted_after_a_compaction():
    member = follower_with_changes()
    member.receive("a", AppendEntries(1, 4, 1, [], 3))
    member.node.compact(3)
    member.node.compact(1)
    member.receive("c", AppendEntries(2, 3, 1, entries(2, after=3), 3))
    assert member.node.members.votes == group("abcd")


def test_snapshot_replaces_the_changes_in_the_log():
    member = follower_with_changes()
    member.receive("c", InstallSnapshot(2, 3, 2, group("bc")))
    assert member.node.members.votes == group("bc")


@pytest.mark.parametrize("members", [group("ac", "b"), group("ac"), {}], ids=["learner", "removed", "joining"])
def test_member_that_is_no_voter_never_campaigns(members):
    member = follower("b", members)
    member.node.on_leader_disconnected()
    assert member.campaign() + member.receive("a", TimeoutNow(1)) == []
    assert member.state == (RaftRole.FOLLOWER, 1, "a")
    assert (member.ticks_until_output(), member.state) == (None, (RaftRole.FOLLOWER, 1, ""))  # the leader is silent


@pytest.mark.parametrize("members", [group("ac", "b"), group("bc")], ids=["own promotion", "new candidate"])
def test_member_votes_although_it_has_missed_the_change_that_makes_this_necessary(members):
    assert Member("b", members).receive("a", RequestVote(1, 1, 1)) == [("a", RequestVoteResponse(1, True))]
