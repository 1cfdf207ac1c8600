"""Linearizable reads with a read index (thesis, 6.4)."""

import pytest

from kubus.actors.state.raft.leader import MAX_PENDING_READS
from kubus.actors.state.raft.records import (
    AppendEntries,
    AppendEntriesResponse,
    ReadIndex,
    ReadIndexResponse,
    RequestVote,
)
from tests.actors.state.raft.driver import (
    TIMING,
    Member,
    candidate,
    exchange,
    follower,
    group,
    leader,
    new_leader,
    of_type,
    pre_candidate,
    to,
)


def round_of(sent):
    """Return the round of the heartbeats that a leader has sent."""
    (round_,) = {message.round for _, message in of_type(AppendEntries, sent)}
    return round_


# The leader


@pytest.mark.parametrize(
    ("voters", "confirming", "is_served"),
    [
        ("a", "", True),
        ("ab", "", False),
        ("ab", "b", True),
        ("abc", "", False),
        ("abc", "c", True),
        ("abc", "lx", False),  # a learner and a stranger
        ("abcd", "bb", False),
        ("abcde", "b", False),
        ("abcde", "de", True),
    ],
)
def test_read_waits_until_a_majority_has_confirmed_the_leader(voters, confirming, is_served):
    member = leader(group(voters, learners="l"), log=[1, 1])
    round_ = round_of(member.read(7))
    for name in confirming:
        member.acknowledge(name, 3, round_)
    assert (member.reads, member.lost_reads) == ([(7, 3)] if is_served else [], [])


def test_response_to_a_heartbeat_from_before_the_read_confirms_nothing():
    member = leader()
    for context in (7, 8):
        before = round_of(member.tick(TIMING.heartbeat))
        after = round_of(member.read(context))
        member.acknowledge("b", 1, before)
        member.acknowledge("c", 1, before)
        assert member.reads == []
        member.acknowledge("b", 1, after)
        assert member.reads.pop() == (context, 1)


def test_confirmation_from_an_earlier_term_confirms_nothing():
    member = leader()
    earlier = AppendEntriesResponse(1, 1, round=round_of(member.read(7)))
    member.receive("b", earlier)
    member.receive("b", AppendEntriesResponse(2, 0))
    member.win_election()
    member.acknowledge("c", 2)
    member.read(8)
    member.receive("b", earlier)
    assert member.reads == [(7, 1)]


def test_delayed_response_does_not_undo_a_confirmation():
    member = leader(group("abcde"))
    round_ = round_of(member.read(7))
    for name, acknowledged in (("b", round_), ("b", 0), ("c", round_)):
        member.acknowledge(name, 1, acknowledged)
    assert member.reads == [(7, 1)]


def test_follower_that_rejects_the_entries_still_confirms_the_leader():
    member = leader()
    member.receive("b", AppendEntriesResponse(1, 1, refused=True, round=round_of(member.read(7))))
    assert member.reads == [(7, 1)]


def test_simultaneous_reads_share_one_round_which_new_entries_carry_too():
    member = leader()
    member.node.propose(b"x")
    sent = member.read(7, 8)
    assert [(name, len(message.entries)) for name, message in sent] == [("b", 1), ("c", 1)]
    member.acknowledge("b", 1, round_of(sent))
    assert member.reads == [(7, 1), (8, 1)]


def test_round_confirms_the_reads_up_to_it_each_at_the_commit_index_of_its_start():
    member, rounds = leader(), []
    for index in (2, 3, 4):
        member.propose(b"x")
        rounds.append(round_of(member.read(10 + index)))
        member.acknowledge("c", index)
    member.acknowledge("b", 1, rounds[1])
    assert member.reads == [(12, 1), (13, 2)]
    member.acknowledge("b", 1, round_of(member.tick(TIMING.heartbeat)))  # the heartbeat of the last read was lost
    assert member.reads == [(12, 1), (13, 2), (14, 3)]


def test_new_leader_serves_no_read_before_its_first_entry_is_committed():
    member = new_leader(log=[1, 1], commit=2)
    assert member.read(7) == []
    member.acknowledge("b", 2, round_of(member.tick(TIMING.heartbeat)))
    round_ = round_of(member.acknowledge("b", 3))
    assert member.reads == []
    member.acknowledge("b", 3, round_)
    assert member.reads == [(7, 3)]


def test_leader_that_removes_itself_does_not_count_itself():
    member = leader()
    member.node.propose_members(member.node.members.without_member("a"))
    round_ = round_of(member.read(7))
    member.acknowledge("b", 1, round_)
    assert member.reads == []
    member.acknowledge("c", 1, round_)
    assert member.reads == [(7, 1)]


def test_deposed_leader_fails_all_pending_reads():
    member = leader(name="b")
    member.is_disk_slow = True
    member.node.step("a", ReadIndex(1, 20))
    member.read(7)
    member.node.step("c", ReadIndex(1, 30))
    member.node.read(8)
    sent = member.receive("a", AppendEntriesResponse(2, 0))
    assert sorted(sent) == [("a", ReadIndexResponse(2, 20, 0)), ("c", ReadIndexResponse(2, 30, 0))]
    assert (member.reads, sorted(member.lost_reads)) == ([], [7, 8])


def test_leader_without_a_quorum_fails_its_reads():
    member = leader()
    member.read(7)
    member.tick(2 * TIMING.election)
    assert (member.reads, member.lost_reads) == ([], [7])


@pytest.mark.parametrize("requester", "ac")
def test_leader_fails_the_reads_beyond_its_limit(requester):
    member = leader(name="b")
    member.is_disk_slow = True
    member.read(0)
    for context in range(1, MAX_PENDING_READS + 1):
        member.node.read(context)
    sent = member.receive(requester, ReadIndex(1, 20))
    assert of_type(ReadIndexResponse, sent) == [(requester, ReadIndexResponse(1, 20, 0))]
    member.acknowledge("a", 1, round_of(sent))
    assert (len(member.reads), member.lost_reads) == (MAX_PENDING_READS, [MAX_PENDING_READS])


def test_reads_need_no_write():
    a, b = leader(log=[1]), follower(log=[1, 2])
    a.is_disk_slow = b.is_disk_slow = True
    exchange(b, b.read(7), a)
    assert (a.reads, b.reads) == ([], [(7, 2)])


# Followers


@pytest.mark.parametrize("requester", "ac")
def test_leader_responds_to_a_follower_after_the_confirmation(requester):
    member = leader(name="b", log=[1, 1])
    sent = member.receive(requester, ReadIndex(2, 7))
    assert of_type(ReadIndexResponse, sent) == []
    assert member.acknowledge("a", 3, round_of(sent)) == [(requester, ReadIndexResponse(2, 7, 3))]


@pytest.mark.parametrize(("index", "reads", "lost_reads"), [(9, [(7, 9)], []), (1, [(7, 1)], []), (0, [], [7])])
def test_follower_reports_the_response_of_the_leader_once(index, reads, lost_reads):
    member = follower(term=3)
    assert member.read(7) == [("a", ReadIndex(3, 7))]
    for context in (6, 7, 7):
        member.receive("a", ReadIndexResponse(3, context, index))
    assert (member.reads, member.lost_reads) == (reads, lost_reads)


def test_forgotten_read_is_not_reported():
    member = follower()
    member.read(7, 8)
    member.node.forget_read(7)
    for context in (7, 8):
        member.receive("a", ReadIndexResponse(1, context, 5))
    assert (member.reads, member.lost_reads) == ([(8, 5)], [])


@pytest.mark.parametrize("make", [Member, pre_candidate, candidate])
def test_member_without_a_leader_fails_a_read(make):
    member = make()
    assert (member.read(7), member.reads, member.lost_reads) == ([], [], [7])
    member.receive("b", AppendEntries(1, 0, 0, [], 0))
    assert member.lost_reads == [7]


@pytest.mark.parametrize("make", [follower, candidate])
def test_only_a_leader_gives_a_read_index(make):
    member = make()
    member.is_disk_slow = True
    assert to("c", member.receive("c", ReadIndex(1, 7))) == [ReadIndexResponse(1, 7, 0)]


@pytest.mark.parametrize(
    "lose_leader",
    [
        lambda member: member.receive("c", AppendEntries(2, 0, 0, [], 0)),
        lambda member: member.receive("c", RequestVote(2, 0, 0, transfer=True)),
        lambda member: member.tick(2 * TIMING.election),
    ],
    ids=["new leader", "election", "timeout"],
)
def test_follower_fails_its_reads_when_it_loses_its_leader(lose_leader):
    member = follower()
    member.read(7, 8)
    member.receive("a", AppendEntries(1, 0, 0, [], 0))
    assert member.lost_reads == []
    lose_leader(member)
    member.receive("a", ReadIndexResponse(member.node.term, 7, 5))
    assert (member.reads, member.lost_reads) == ([], [7, 8])
