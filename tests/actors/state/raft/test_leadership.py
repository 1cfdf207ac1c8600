"""How a leader gives up: when it has no quorum (thesis, 6.2), and by a transfer (thesis, 3.10)."""

import pytest

from kubus.actors.state.raft.ready import NotLeaderError, RaftRole
from kubus.actors.state.raft.records import (
    AppendEntriesResponse,
    RequestVote,
    RequestVoteResponse,
    TimeoutNow,
)
from tests.actors.state.raft.driver import (
    TIMING,
    candidate,
    exchange,
    follower,
    group,
    hung_leader,
    leader,
    new_leader,
    of_type,
)

FOLLOWER, LEADER = RaftRole.FOLLOWER, RaftRole.LEADER


def transfer(member, successor):
    member.node.transfer_leadership(successor)
    return member.run()


# The quorum check


@pytest.mark.parametrize("refused", [False, True])
@pytest.mark.parametrize(
    ("voters", "responding", "stays"),
    [
        ("a", "", True),
        ("ab", "", False),
        ("ab", "b", True),
        ("abc", "c", True),
        ("abc", "lx", False),  # a learner and a stranger
        ("abcd", "b", False),
        ("abcde", "b", False),
        ("abcde", "de", True),
    ],
)
def test_leader_needs_responses_from_a_majority_in_each_election_timeout(refused, voters, responding, stays):
    member = leader(group(voters, learners="l"))
    member.tick(TIMING.election)
    for name in responding:
        member.receive(name, AppendEntriesResponse(1, 1, refused))
    member.tick(TIMING.election - 1)
    assert member.node.role is LEADER
    member.tick()
    assert member.state == ((LEADER, 1, "a") if stays else (FOLLOWER, 1, ""))


def test_new_leader_has_a_whole_election_timeout_to_get_responses():
    member = candidate()
    member.tick(TIMING.campaign - 1)
    member.grant_votes(pre=False)
    member.tick(TIMING.election - 1)
    assert member.node.role is LEADER
    member.tick()
    assert member.node.role is FOLLOWER


@pytest.mark.parametrize("successor", "bc")
def test_leader_without_a_quorum_nominates_the_most_up_to_date_voter(successor):
    member = leader(group("abc", learners="l"))
    member.propose(b"2", b"3")
    member.acknowledge(successor, 2)
    member.acknowledge("l", 3)
    assert of_type(TimeoutNow, member.tick(2 * TIMING.election)) == [(successor, TimeoutNow(1))]
    assert member.node.leadership_candidates() == []
    assert member.receive(successor, RequestVote(1, 9, 1)) == [(successor, RequestVoteResponse(1, False))]


def test_leader_with_a_hung_disk_nominates_a_successor_too():
    assert len(of_type(TimeoutNow, hung_leader().tick(2 * TIMING.election))) == 1


def test_leader_without_any_response_nominates_another_member():
    member = follower("c", term=1)
    member.win_election()
    assert [name for name, _ in of_type(TimeoutNow, member.tick(TIMING.election))] in (["a"], ["b"])


# Successors


@pytest.mark.parametrize("order", ["bcd", "dbc", "cdb"])
def test_successors_are_the_other_active_voters_with_the_most_up_to_date_first(order):
    member = new_leader(group("abcde", learners="l"))
    member.propose(b"2", b"3", b"4")
    for name, index in zip("l" + order, (4, 3, 2, 1), strict=True):
        member.acknowledge(name, index)
    assert member.node.leadership_candidates() == list(order)


def test_member_that_voted_for_a_new_leader_is_a_successor_at_once():
    member = candidate(group("abcde"))
    for name, granted in (("b", False), ("c", True), ("e", True)):
        member.receive(name, RequestVoteResponse(1, granted))
    assert sorted(member.node.leadership_candidates()) == ["c", "e"]


def test_added_voter_is_no_successor_before_it_responds():
    member = leader(group("ab"))
    member.node.propose_members(member.node.members.with_voter("c"))
    assert member.node.leadership_candidates() == ["b"]


def test_deposed_leader_has_no_successors():
    member = leader()
    member.receive("b", AppendEntriesResponse(2, 0))
    assert member.node.leadership_candidates() == []


def test_member_is_a_successor_until_it_was_silent_between_two_quorum_checks():
    member, counts = leader(), []
    for _ in range(2 * TIMING.election):
        member.acknowledge("c", 1)
        member.tick()
        counts.append(len(member.node.leadership_candidates()))
    assert (counts, member.node.leadership_candidates()) == ([2] * (2 * TIMING.election - 1) + [1], ["c"])


# Transfers


def test_transfer_elects_the_successor_without_a_timeout():
    a, b, c = leader(), follower("b", log=[1]), follower("c", log=[1])
    exchange(a, transfer(a, "c"), b, c)
    assert [each.state for each in (a, b, c)] == [(FOLLOWER, 2, "c"), (FOLLOWER, 2, "c"), (LEADER, 2, "c")]


def test_successor_skips_the_pre_vote():
    member = follower(log=[1, 1])
    assert member.receive("a", TimeoutNow(1)) == [(name, RequestVote(2, 2, 1, transfer=True)) for name in "ac"]


@pytest.mark.parametrize("make", [follower, leader])
@pytest.mark.parametrize(("last_index", "is_granted"), [(9, True), (0, False)])
def test_transfer_overrides_an_active_leader_but_not_the_comparison_of_logs(make, last_index, is_granted):
    voter = make(log=[1])
    term = voter.node.term
    sent = voter.receive("c", RequestVote(term + 1, last_index, term if last_index else 0, transfer=True))
    assert (sent, voter.state) == ([("c", RequestVoteResponse(term + 1, is_granted))], (FOLLOWER, term + 1, ""))


def test_successor_is_nominated_when_it_has_the_whole_log():
    member = leader()
    member.propose(b"2", b"3")
    sent = transfer(member, "b") + member.acknowledge("b", 2) + member.acknowledge("c", 3)
    assert of_type(TimeoutNow, sent) == []
    assert of_type(TimeoutNow, member.acknowledge("b", 3)) == [("b", TimeoutNow(1))]


def test_leader_with_a_hung_disk_nominates_the_successor_when_that_has_the_unsynced_entries():
    member = hung_leader()
    assert transfer(member, "b") + member.acknowledge("b", 1) == []
    assert member.acknowledge("b", 2) == transfer(member, "b") == [("b", TimeoutNow(1))]


@pytest.mark.parametrize("successor", "ac")
def test_any_other_voter_can_be_the_successor(successor):
    member = leader(name="b")
    assert successor in member.node.leadership_candidates()
    assert transfer(member, successor) == [(successor, TimeoutNow(1))]


def test_nomination_is_repeated_with_each_response_of_the_successor():
    member = leader()
    assert transfer(member, "b") == member.acknowledge("b", 1) == [("b", TimeoutNow(1))]
    assert member.receive("b", AppendEntriesResponse(1, 0, refused=True)) == []


def assert_rejects_proposals(node):
    for propose in (lambda: node.propose(b"x"), lambda: node.propose_members(node.members.with_learner("d"))):
        with pytest.raises(NotLeaderError) as rejected:
            propose()
        assert rejected.value.leader == "", "a client must not be sent back to this member"


def test_leader_rejects_proposals_until_a_transfer_times_out():
    member = leader()
    for _ in range(2):
        member.tick(3)
        transfer(member, "b")
        for _ in range(TIMING.election):
            assert_rejects_proposals(member.node)
            member.acknowledge("c", 1)
            member.tick()
        assert member.node.propose(b"x").term == 1
    assert of_type(TimeoutNow, member.acknowledge("b", 3)) == []


def test_second_transfer_replaces_the_first():
    member = leader()
    member.propose(b"x")
    sent = transfer(member, "b") + transfer(member, "c") + member.acknowledge("b", 2) + member.acknowledge("c", 2)
    assert of_type(TimeoutNow, sent) == [("c", TimeoutNow(1))]


def test_transfer_ends_with_the_term():
    member = leader()
    transfer(member, "b")
    member.receive("b", AppendEntriesResponse(2, 0))
    member.win_election()
    assert member.node.propose(b"x").term == 3


@pytest.mark.parametrize("successor", ["a", "l", "x"], ids=["itself", "learner", "stranger"])
def test_transfer_to_anyone_but_another_voter_is_ignored(successor):
    member = leader(group("abc", learners="l"))
    assert transfer(member, successor) == []
    assert member.node.propose(b"x").index == 2


def test_follower_transfers_nothing():
    assert transfer(follower(), "c") == []
