"""Single decisions of a Raft node that the simulation would show only as time lost."""

import random

from kubus.actors.state.raft.entries import RaftLog
from kubus.actors.state.raft.node import Node, RaftTiming
from kubus.actors.state.raft.ready import RaftRole
from kubus.actors.state.raft.records import (
    AppendEntries,
    AppendEntriesResponse,
    Entry,
    HardState,
    RequestVote,
    RequestVoteResponse,
    TimeoutNow,
)

NAMES = ["a", "b", "c"]
TIMING = RaftTiming(election=16, heartbeat=4)


def follower(name="b", term=1):
    node = Node(name, dict.fromkeys(NAMES, True), RaftLog(), HardState(term, "", 0), randomness=random.Random(0),
                timing=TIMING)  # fmt: skip
    node.step("a", AppendEntries(term, 0, 0, [], 0))
    work(node)
    return node


def work(node):
    """Store at once; return what is sent."""
    sent = []
    while (ready := node.ready()) is not None:
        sent += ready.messages
        if ready.must_persist:
            sent += node.mark_persisted(ready)
    return [(each.to, each.message) for each in sent]


def test_heartbeat_response_acknowledges_only_persisted_entries():
    node = follower()
    node.step("a", AppendEntries(1, 0, 0, [Entry(1, 1, b"x")], 0))
    ready = node.ready()
    assert ready.must_persist and ready.messages == []
    node.step("a", AppendEntries(1, 1, 1, [], 0, round=7))
    assert [each.message for each in node.ready().messages] == [AppendEntriesResponse(1, 0, round=7)]
    assert [each.message for each in node.mark_persisted(ready)] == [AppendEntriesResponse(1, 1)]
    node.step("a", AppendEntries(1, 1, 1, [], 1, round=8))
    assert work(node) == [("a", AppendEntriesResponse(1, 1, round=8))]


def test_first_heartbeat_of_a_term_is_acknowledged_after_the_term_is_persisted():
    node = follower()
    node.step("c", AppendEntries(2, 0, 0, [], 0))
    ready = node.ready()
    assert ready.must_persist and ready.messages == []
    assert [each.message for each in node.mark_persisted(ready)] == [AppendEntriesResponse(2, 0)]


def test_early_vote_request_is_granted_once_the_leader_is_lost():
    request = RequestVote(2, 0, 0, pre=True)
    node = follower()
    node.step("c", request)
    assert work(node) == [], "the node has an active leader"
    node.on_leader_disconnected()
    assert work(node) == [("c", RequestVoteResponse(2, True, pre=True))]
    node = follower()
    node.step("c", request)
    node.step("a", AppendEntries(1, 0, 0, [], 0))
    for _ in range(TIMING.election - 1):
        node.tick()
    assert (node.role, [to for to, message in work(node) if isinstance(message, RequestVoteResponse)]) == (
        RaftRole.FOLLOWER,
        [],
    )
    node.tick()
    assert ("c", RequestVoteResponse(2, True, pre=True)) in work(node)


def test_failed_election_is_retried_with_backoff():
    node = follower()
    node.on_leader_disconnected()
    waits, since = [], 0
    for _ in range(400):
        node.tick()
        since += 1
        if any(isinstance(message, RequestVote) for _, message in work(node)):
            waits.append(since)
            since = 0
    first, *rest = waits
    assert first <= TIMING.succession
    assert TIMING.campaign <= rest[0] < 2 * TIMING.campaign
    assert 2 * TIMING.campaign <= rest[1] < 4 * TIMING.campaign
    assert all(TIMING.election <= wait < 2 * TIMING.election for wait in rest[2:])
    node.step("a", AppendEntries(1, 0, 0, [], 0))
    assert (node.campaigns, node.leader) == (0, "a")


def test_entries_of_earlier_terms_are_not_committed_by_counting():
    """The paper's figure 8: until an entry of its own term is on a majority, a leader commits nothing."""
    entries = RaftLog(0, 0, [Entry(1, 2, b"old")])
    node = Node("a", dict.fromkeys(NAMES, True), entries, HardState(3, "", 0), randomness=random.Random(0))
    node.campaign()
    work(node)
    for message in (RequestVoteResponse(4, True, pre=True), RequestVoteResponse(4, True)):
        node.step("b", message)
        work(node)
    assert (node.role, node.term, node.log.last_index) == (RaftRole.LEADER, 4, 2)
    node.step("b", AppendEntriesResponse(4, 1))
    node.step("c", AppendEntriesResponse(4, 1))
    assert node.log.commit == 0
    node.step("b", AppendEntriesResponse(4, 2))
    assert node.log.commit == 2


def leader():
    """The node "a", which "b" voted for and which has received no other message yet."""
    node = Node("a", dict.fromkeys(NAMES, True), RaftLog(), HardState(0, "", 0), randomness=random.Random(0),
                timing=TIMING)  # fmt: skip
    node.campaign()
    for _ in range(2):  # the pre-vote and the vote
        requests = dict(work(node))
        node.step("b", RequestVoteResponse(requests["b"].term, True, pre=requests["b"].pre))
    assert node.role is RaftRole.LEADER
    return node


def test_voter_succeeds_a_lost_leader_immediately():
    assert leader().leadership_candidates() == ["b"]


def test_a_member_is_active_until_it_was_silent_from_one_look_to_the_next():
    node = leader()
    node.step("b", AppendEntriesResponse(node.term, 0))
    successors = []
    for _ in range(2 * TIMING.election):  # two looks
        node.step("c", AppendEntriesResponse(node.term, 0))
        node.tick()
        successors.append(node.leadership_candidates())
    first_look, last = TIMING.election - 1, 2 * TIMING.election - 1
    assert all("b" in each for each in successors[:last]) and successors[last] == ["c"]
    assert successors[first_look] == successors[first_look - 1] and node.role is RaftRole.LEADER


def test_leader_without_responses_nominates_a_successor():
    node = Node("a", dict.fromkeys(NAMES, True), RaftLog(), HardState(0, "", 0), randomness=random.Random(0),
                timing=TIMING)  # fmt: skip
    node.campaign()
    work(node)
    for message in (RequestVoteResponse(1, True, pre=True), RequestVoteResponse(1, True)):
        node.step("b", message)
        work(node)
    node.step("c", AppendEntriesResponse(1, 1))
    sent = []
    for _ in range(4 * TIMING.election):
        node.tick()
        sent += work(node)
        if node.role is RaftRole.FOLLOWER:
            break
    assert node.role is RaftRole.FOLLOWER and sent[-1] == ("c", TimeoutNow(1)), "c is known to have everything"
    heir = follower("c")
    heir.step("a", TimeoutNow(1))
    requests = [message for _, message in work(heir) if isinstance(message, RequestVote)]
    assert requests and all(message.transfer for message in requests), "followers of the old leader may still vote"
