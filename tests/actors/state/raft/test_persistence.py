"""A node promises nothing that is not on its disk, and keeps its promises after a restart."""

import pytest

from kubus.actors.state.raft.entries import MAX_ENTRIES_PER_SLICE
from kubus.actors.state.raft.members import Members
from kubus.actors.state.raft.node import MAX_APPLY_BATCH_BYTES, MAX_PERSIST_BATCH_BYTES, MAX_UNCOMMITTED_BYTES
from kubus.actors.state.raft.ready import RaftRole
from kubus.actors.state.raft.records import (
    AppendEntries,
    AppendEntriesResponse,
    Entry,
    HardState,
    RequestVote,
    RequestVoteResponse,
)
from tests.actors.state.raft.driver import Member, entries, follower, group, leader, pre_candidate, to


def test_idle_node_has_no_output():
    assert [member.node.ready() for member in (Member(), follower(), leader())] == [None, None, None]


@pytest.mark.parametrize("term", [1, 2], ids=["same term", "later term"])
def test_vote_is_sent_after_it_is_stored_and_binds_after_a_restart(term):
    voter = Member("b", term=1)
    voter.is_disk_slow = True
    assert voter.receive("a", RequestVote(term, 0, 0)) == []
    assert voter.node.durable_vote == (1, "")
    assert voter.sync() == [("a", RequestVoteResponse(term, True))]
    assert (voter.disk.hard, voter.node.durable_vote) == (HardState(term, "a", 0), (term, "a"))
    voter.restart()
    assert voter.receive("c", RequestVote(term, 0, 0)) == [("c", RequestVoteResponse(term, False))]


def test_vote_does_not_leave_with_a_write_that_began_before_it():
    voter = Member("b", term=1)
    voter.is_disk_slow = True
    voter.receive("c", RequestVoteResponse(2, False))
    assert voter.receive("a", RequestVote(2, 0, 0)) == []
    assert voter.sync() == []
    assert voter.sync() == [("a", RequestVoteResponse(2, True))]


def test_candidate_requests_votes_after_storing_its_own():
    member = pre_candidate(term=1)
    member.is_disk_slow = True
    assert member.grant_votes(pre=True) == []
    assert member.sync() == [("b", RequestVote(2, 0, 0)), ("c", RequestVote(2, 0, 0))]
    assert member.disk.hard == HardState(2, "a", 0)


def test_only_voter_replicates_after_storing_its_term():
    member = Member("a", group("a", learners="b"))
    member.is_disk_slow = True
    assert (member.campaign(), member.state) == ([], (RaftRole.LEADER, 1, "a"))
    assert to("b", member.sync())[0].entries == [Entry(1, 1, b"")]


def test_later_term_is_stored_even_if_nothing_is_sent():
    member = Member(term=1, vote="b")
    assert member.receive("c", AppendEntriesResponse(3, 0)) == []
    assert member.disk.hard == HardState(3, "", 0)


def test_entries_are_acknowledged_by_the_write_that_holds_them():
    member = follower()
    member.is_disk_slow = True
    assert member.receive("a", AppendEntries(1, 0, 0, entries(1), 0, round=3)) == []
    assert member.receive("a", AppendEntries(1, 1, 1, entries(1, 1, after=1), 0, round=4)) == []
    assert (member.sync(), member.stored_terms) == ([("a", AppendEntriesResponse(1, 1, round=3))], [1])
    assert (member.sync(), member.stored_terms) == ([("a", AppendEntriesResponse(1, 3, round=4))], [1, 1, 1])
    assert member.writing is None


@pytest.mark.parametrize(
    ("count", "size_bytes"), [(1, MAX_PERSIST_BATCH_BYTES // 2), (MAX_ENTRIES_PER_SLICE // 2, 1)], ids=["large", "many"]
)
def test_backlog_that_takes_several_writes_is_acknowledged_write_by_write(count, size_bytes):
    member, data = follower(), bytes(size_bytes)
    member.is_disk_slow = True
    for after in range(0, 5 * count, count):
        batch = [Entry(after + offset + 1, 1, data) for offset in range(count)]
        member.node.step("a", AppendEntries(1, after, min(after, 1), batch, 0))
    assert member.run() == []
    for messages in ([1, 2], [3, 4], [5]):
        assert [message.index for message in to("a", member.sync())] == [number * count for number in messages]
        assert len(member.disk.entries) == messages[-1] * count


def test_backlog_delays_no_vote_and_no_rejection():
    member, data = follower(), bytes(MAX_PERSIST_BATCH_BYTES)
    member.is_disk_slow = True
    member.node.step("a", AppendEntries(1, 0, 0, [Entry(1, 1, data), Entry(2, 1, data)], 0))
    member.node.step("a", AppendEntries(1, 9, 1, [], 0))
    member.receive("c", RequestVote(2, 9, 1, transfer=True))
    assert member.sync() == [("a", AppendEntriesResponse(1, 9, True, 2, 1)), ("c", RequestVoteResponse(2, True))]
    assert member.sync() == [("a", AppendEntriesResponse(1, 2))]


def test_heartbeat_response_is_immediate_and_covers_only_stored_entries():
    member = follower()
    member.is_disk_slow = True
    member.receive("a", AppendEntries(1, 0, 0, entries(1), 0))
    assert member.receive("a", AppendEntries(1, 1, 1, [], 0, round=7)) == [("a", AppendEntriesResponse(1, 0, round=7))]
    member.sync()
    assert member.receive("a", AppendEntries(1, 1, 1, [], 0, round=8)) == [("a", AppendEntriesResponse(1, 1, round=8))]


def test_first_heartbeat_of_a_term_is_acknowledged_after_the_term_is_stored():
    member = follower()
    member.is_disk_slow = True
    assert member.receive("c", AppendEntries(2, 0, 0, [], 0)) == []
    assert (member.sync(), member.disk.hard.term) == ([("c", AppendEntriesResponse(2, 0))], 2)
    assert member.receive("c", AppendEntries(2, 0, 0, [], 0)) == [("c", AppendEntriesResponse(2, 0))]


@pytest.mark.parametrize("is_replaced_during_its_write", [False, True])
def test_entry_that_replaces_another_is_not_stored_until_its_own_write_ends(is_replaced_during_its_write):
    member = follower(log=[1])
    member.is_disk_slow = is_replaced_during_its_write
    member.receive("c", AppendEntries(3, 1, 1, entries(2, after=1), 0))
    member.is_disk_slow = True
    member.receive("c", AppendEntries(3, 1, 1, entries(3, after=1), 2))
    if is_replaced_during_its_write:
        member.sync()
    assert member.receive("c", AppendEntries(3, 2, 3, [], 2)) == [("c", AppendEntriesResponse(3, 1))]
    assert member.applied == [1]
    member.sync()
    assert (member.stored_terms, member.applied) == ([1, 3], [1, 2])


def test_write_of_a_replaced_entry_does_not_store_one_of_an_earlier_term():
    member = follower(term=4)
    member.is_disk_slow = True
    member.receive("a", AppendEntries(4, 0, 0, entries(3), 0))
    member.receive("c", AppendEntries(5, 0, 0, entries(2), 1))
    member.sync()
    assert member.applied == []
    member.sync()
    assert (member.stored_terms, member.applied) == ([2], [1])


def test_leader_replicates_while_it_writes_and_applies_afterwards():
    member = leader()
    member.is_disk_slow = True
    assert to("b", member.propose(b"x")) == [AppendEntries(1, 1, 1, [Entry(2, 1, b"x")], 1)]
    member.acknowledge("b", 2)
    member.acknowledge("c", 2)
    assert (member.commit, member.applied) == (2, [1])
    member.sync()
    assert member.applied == [1, 2]


def test_stored_entries_are_applied_during_a_later_write():
    member = follower(log=[1, 1])
    member.is_disk_slow = True
    member.receive("a", AppendEntries(1, 2, 1, entries(1, after=2), 0))
    member.receive("a", AppendEntries(1, 3, 1, [], 1))
    assert member.applied == [1]


def test_commit_index_is_stored_with_the_next_write_and_causes_none():
    member = follower(log=[1, 1])
    member.is_disk_slow = True
    member.receive("a", AppendEntries(1, 2, 1, [], 1))
    assert member.writing is None
    member.receive("a", AppendEntries(1, 2, 1, entries(1, after=2), 1))
    member.sync()
    assert member.disk.hard == HardState(1, "", 1)
    member.receive("a", AppendEntries(1, 3, 1, entries(1, after=3), 1))
    assert member.writing.hard_state is None


@pytest.mark.parametrize(
    ("snapshot", "commit", "applied"),
    [((0, 0), 0, []), ((0, 0), 2, [1, 2]), ((0, 0), 9, [1, 2, 3]), ((5, 1), 2, []), ((5, 1), 6, [6])],
)
def test_restart_applies_the_stored_entries_that_are_known_to_be_committed(snapshot, commit, applied):
    member = Member(log=[1, 1, 1], term=4, commit=commit, snapshot=snapshot)
    assert (member.run(), member.state) == ([], (RaftRole.FOLLOWER, 4, ""))
    assert (member.applied, member.commit) == (applied, snapshot[0] + len(applied))


@pytest.mark.parametrize(
    ("count", "size_bytes"),
    [(3, 2 * MAX_APPLY_BATCH_BYTES), (7, MAX_APPLY_BATCH_BYTES // 3), (2 * MAX_ENTRIES_PER_SLICE, 0)],
    ids=["oversized", "large", "many"],
)
def test_long_backlog_is_applied_in_several_batches(count, size_bytes):
    member, data = follower(), bytes(size_bytes)
    member.receive("a", AppendEntries(1, 0, 0, [Entry(index + 1, 1, data) for index in range(count)], 0))
    member.node.step("a", AppendEntries(1, count, 1, [], count))
    batches = [ready.committed for ready in iter(member.node.ready, None)]
    assert [entry.index for batch in batches for entry in batch] == list(range(1, count + 1))
    assert len(batches) > 1 and (len(batches[0]) > 1) is (size_bytes < MAX_APPLY_BATCH_BYTES)
    member.node.step("a", AppendEntries(1, count, 1, [], count))
    assert member.node.ready().committed == [], "each entry is handed out once, however late it is applied"
    assert all(len(batch) == 1 or len(batch) * size_bytes <= MAX_APPLY_BATCH_BYTES for batch in batches)


def test_only_the_write_in_progress_can_end():
    member = leader(group("a"))
    member.is_disk_slow = True
    member.propose(b"x")
    finished = member.writing
    member.sync()
    for end in (member.node.mark_persisted, member.node.discard_unpersisted):
        with pytest.raises(AssertionError):
            end(finished)


def fail_write(member):
    ready, member.writing, member.is_disk_slow = member.writing, None, False
    member.node.discard_unpersisted(ready)


def test_single_member_discards_the_entries_of_a_failed_write_and_continues():
    member = leader(group("a"))
    member.is_disk_slow = True
    member.propose(bytes(MAX_UNCOMMITTED_BYTES - 1))
    member.propose(b"x")
    fail_write(member)
    assert (member.run(), member.stored_terms) == ([], [1])
    member.propose(bytes(MAX_UNCOMMITTED_BYTES))
    assert (member.stored_terms, member.applied) == ([1, 1], [1, 2])


def test_single_member_repeats_the_failed_write_of_its_term_and_keeps_its_earlier_entries():
    member = Member("a", group("a"), log=[1])
    member.is_disk_slow = True
    member.campaign()
    fail_write(member)
    member.propose(b"x")
    assert (member.disk.hard.term, member.disk.hard.vote, member.applied) == (2, "a", [1, 2])


@pytest.mark.parametrize("members", [group("ab"), group("a", learners="b")], ids=["voter", "learner"])
def test_entries_that_another_member_may_hold_are_never_discarded(members):
    """That includes the time until the other member's removal is stored, because discarding would undo it."""
    member = leader(members)
    member.is_disk_slow = True
    member.propose(b"sent to b")
    assert not member.node.may_discard_unpersisted
    member.node.propose_members(Members(group("a")))
    assert not member.node.may_discard_unpersisted
    with pytest.raises(AssertionError):
        member.node.discard_unpersisted(member.writing)
    member.sync()
    assert not member.node.may_discard_unpersisted
    member.sync()
    assert member.node.may_discard_unpersisted


def test_discarded_entries_are_not_acknowledged():
    member = follower("b", group("ab"))
    member.receive("a", AppendEntries(1, 0, 0, [Entry(1, 1, b"", group("b"))], 0))  # the leader removes itself
    member.is_disk_slow = True
    for after in (1, 2):
        member.receive("a", AppendEntries(1, after, 1, entries(1, after=after), 0))
    fail_write(member)
    assert (member.run(), member.stored_terms) == ([], [1])
