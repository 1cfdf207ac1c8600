"""A member that has lost the end of its log breaks none of the promises that it has forgotten."""

import pytest

from kubus.actors.state.raft.node import MAX_PERSIST_BATCH_BYTES
from kubus.actors.state.raft.ready import RaftRole
from kubus.actors.state.raft.records import (
    AppendEntries,
    AppendEntriesResponse,
    Entry,
    InstallSnapshot,
    RequestVote,
    RequestVoteResponse,
    TimeoutNow,
)
from kubus.actors.state.raft.recovery import LogLossRecovery, members_yet_to_respond
from tests.actors.state.raft.driver import (
    TIMING,
    Member,
    entries,
    exchange,
    follower,
    group,
    hung_leader,
    in_role,
    leader,
)

QUERY = RequestVote(0, 0, 0, pre=True)  # as every release sends it


def damaged(members=None, contacts="", **disk):
    member = Member("b", members, **disk)
    member.node.recovery = LogLossRecovery(contacts)
    return member


def report(member, sender, *, term=3, last_index=4, last_term=2, members="abc"):
    member.receive(sender, RequestVoteResponse(term, False, True, last_index, last_term, list(members)))


def catching_up():
    """Return a member in term 3 that needs entry 4 of term 2."""
    member = damaged(log=[1])
    report(member, "a")
    report(member, "c", term=1, last_index=9, last_term=1)
    return member


def awaited(member):
    return "".join(members_yet_to_respond(member.node, member.node.recovery))


@pytest.mark.parametrize("role", RaftRole)
def test_every_role_reports_its_term_log_and_members(role):
    member = in_role(role, term=5)
    position = (1, 5) if role is RaftRole.LEADER else (0, 0)
    assert member.receive("b", QUERY) == [("b", RequestVoteResponse(5, False, True, *position, ["a", "b", "c"]))]
    assert member.state[:2] == (role, 5)


def test_report_does_not_wait_for_the_disk_and_includes_the_entries_that_do():
    """The damaged member may have acknowledged them, and the leader will count that once its own write ends."""
    assert hung_leader().receive("b", QUERY) == [("b", RequestVoteResponse(1, False, True, 2, 1, ["a", "b", "c"]))]


def test_damaged_member_reports_too():
    member = damaged(group("ab", "l"), log=[1, 1, 2], term=4)
    assert member.receive("a", QUERY) == [("a", RequestVoteResponse(4, False, True, 3, 2, ["a", "b", "l"]))]


def test_member_without_a_term_does_not_take_the_query_for_a_pre_vote():
    assert Member().receive("b", QUERY) == [("b", RequestVoteResponse(0, False, True, 0, 0, ["a", "b", "c"]))]


def test_healthy_member_ignores_a_report():
    member = follower()
    report(member, "c", term=9)
    assert member.state == (RaftRole.FOLLOWER, 1, "a")


# Until all members have reported


def test_members_learners_and_earlier_contacts_are_queried_once_in_each_election_timeout():
    member = damaged(group("abc", "l"), contacts="bx")
    for _ in range(3):
        assert member.tick() == [(name, QUERY) for name in "aclx"]
        assert member.tick(TIMING.election - 1) == []


@pytest.mark.parametrize(
    "message",
    [
        AppendEntries(3, 0, 0, entries(1), 1),
        InstallSnapshot(3, 9, 3, group("abc")),
        RequestVote(4, 9, 3),
        RequestVote(4, 9, 3, pre=True),
        TimeoutNow(3),
        RequestVoteResponse(3, False, pre=True),  # how a release without reports responds to the query
    ],
    ids=str,
)
def test_majority_of_reports_is_not_enough_to_take_part(message):
    member = damaged(group("abcde"))
    for name in "acd":
        report(member, name, members="abcde")
    assert member.receive("e", message) + member.campaign() == []
    assert (member.state, member.stored_terms, awaited(member)) == ((RaftRole.FOLLOWER, 0, ""), [], "e")


@pytest.mark.parametrize(
    ("reports", "missing"),
    [
        ([], "acx"),
        ([("a", 5, "abc")], "c"),
        ([("a", 5, "abd")], "d"),  # c was removed and d was added in the lost entries
        ([("a", 1, "abd")], "cd"),  # the own log is newer, but a member of it knows d
        ([("a", 1, "ab")], "c"),
        ([("c", 1, "bce"), ("a", 5, "abd")], "d"),  # e is known only to a removed member
        ([("a", 5, "abd"), ("d", 6, "abde")], "e"),
        ([("a", 5, "abd"), ("d", 4, "abde")], "e"),
    ],
)
def test_reports_decide_which_members_must_report(reports, missing):
    member = damaged(log=[2, 2, 2], contacts="x")
    for sender, last_index, members in reports:
        report(member, sender, last_index=last_index, members=members)
    assert awaited(member) == missing
    assert {name for name, _ in member.tick()} >= set(missing)


@pytest.mark.parametrize(("last_index", "last_term", "missing"), [(1, 3, "d"), (9, 1, "cd")])
def test_term_of_the_last_entry_decides_whose_membership_is_newest(last_index, last_term, missing):
    member = damaged(log=[2, 2, 2])
    report(member, "a", last_index=last_index, last_term=last_term, members="abd")
    assert awaited(member) == missing


@pytest.mark.parametrize(
    ("disk", "terms", "vote"),
    [
        ({"term": 1}, (3, 5), (5, "b")),
        ({"term": 1, "vote": "a"}, (5, 3), (5, "b")),
        ({"term": 7}, (3, 5), (7, "b")),
        ({"term": 5, "vote": "c"}, (3, 5), (5, "c")),
        ({"term": 0, "log": [6]}, (3, 5), (6, "b")),
    ],
    ids=str,
)
def test_member_adopts_the_highest_term_and_treats_its_vote_as_cast(disk, terms, vote):
    member = damaged(**disk)
    report(member, "a", term=terms[0])
    report(member, "a", term=0)  # delayed
    report(member, "c", term=terms[1])
    assert (member.state, member.node.durable_vote) == ((RaftRole.FOLLOWER, vote[0], ""), vote)
    assert member.receive("a", RequestVote(vote[0], 9, 9)) == [("a", RequestVoteResponse(vote[0], False))]


@pytest.mark.parametrize("log", [[], [1]])
def test_only_member_recovers_without_reports(log):
    member = damaged(group("b"), log=log)
    member.tick(2)
    assert member.node.may_vote


# Until its log has caught up


@pytest.mark.parametrize("pre", [True, False])
@pytest.mark.parametrize(
    ("last_index", "last_term", "is_granted"), [(4, 2, True), (1, 3, True), (3, 2, False), (9, 1, False)]
)
def test_member_votes_only_for_a_log_as_up_to_date_as_every_reported_one(pre, last_index, last_term, is_granted):
    ((_, response),) = catching_up().receive("c", RequestVote(4, last_index, last_term, pre))
    assert response.granted is is_granted


def test_member_does_not_campaign():
    member = catching_up()
    sent = member.campaign() + member.receive("a", TimeoutNow(3)) + member.tick(3 * TIMING.election)
    assert ({message for _, message in sent}, member.node.may_vote) == ({QUERY}, False)


def test_member_rejects_a_leader_that_it_may_have_helped_to_depose():
    sent = catching_up().receive("c", AppendEntries(2, 1, 1, entries(2, after=1), 0))
    assert sent == [("c", AppendEntriesResponse(3, 0, refused=True))]


def has_recovered(member):
    member.tick()
    return member.node.may_vote


def test_recovery_ends_when_the_reported_entries_are_on_disk():
    member = catching_up()
    member.is_disk_slow = True
    last = Entry(4, 2, bytes(MAX_PERSIST_BATCH_BYTES))  # needs a write of its own
    member.receive("a", AppendEntries(3, 1, 1, [*entries(2, 2, after=1), last], 0))
    for _ in range(2):
        assert not has_recovered(member)
        member.sync()
    assert has_recovered(member)
    assert member.state == (RaftRole.FOLLOWER, 3, "a")
    assert member.campaign() == [(name, RequestVote(4, 4, 2, pre=True)) for name in "ac"]


def test_long_log_of_an_earlier_term_does_not_end_the_recovery():
    member = catching_up()
    member.receive("a", AppendEntries(3, 1, 1, entries(1, 1, 1, 1, after=1), 0))
    member.is_disk_slow = True
    member.receive("a", AppendEntries(3, 5, 1, entries(3, after=5), 0))
    assert not has_recovered(member)
    member.sync()
    assert has_recovered(member)


def test_recovery_ends_although_the_disk_is_never_idle():
    member = catching_up()
    member.receive("a", AppendEntries(3, 1, 1, entries(2, 2, 2, after=1), 0))
    member.is_disk_slow = True
    member.receive("a", AppendEntries(3, 4, 2, entries(3, after=4), 0))
    assert has_recovered(member)


@pytest.mark.parametrize("is_queued", [False, True])
def test_recovery_through_a_snapshot_ends_when_that_is_on_disk(is_queued):
    member = catching_up()
    member.is_disk_slow = True
    if is_queued:
        member.receive("a", AppendEntries(3, 1, 1, entries(1, after=1), 0))
    member.receive("a", InstallSnapshot(3, 9, 2, group("abc")))
    for _ in range(1 + is_queued):
        assert not has_recovered(member)
        member.sync()
    assert has_recovered(member)


@pytest.mark.parametrize("term", [2, 3], ids=["vote", "term"])
def test_recovery_without_lost_entries_ends_when_the_term_and_vote_are_on_disk(term):
    member = damaged(log=[2, 2, 2, 2])
    member.is_disk_slow = True
    for name in "ac":
        report(member, name, term=term)
    assert not has_recovered(member)
    member.sync()
    assert has_recovered(member)


@pytest.mark.parametrize(("later_index", "needed_index"), [(9, 4), (3, 3)], ids=["grown", "shrunk"])
def test_lowest_report_of_a_member_is_the_one_to_reach(later_index, needed_index):
    member = catching_up()
    report(member, "a", last_index=later_index)
    for index in range(2, needed_index + 1):
        assert not has_recovered(member)
        member.receive("a", AppendEntries(3, index - 1, min(index - 1, 2), entries(2, after=index - 1), 0))
    assert has_recovered(member)


def test_member_recovers_under_the_leader_that_counted_its_lost_entries():
    a, b, c = leader(log=[1, 1]), damaged(log=[1]), follower("c", log=[1, 1, 2])
    exchange(b, b.tick(), a, c)
    exchange(a, a.tick(TIMING.heartbeat), b, c)
    assert has_recovered(b)
    assert (b.disk.entries, a.state) == (a.disk.entries, (RaftRole.LEADER, 2, "a"))
