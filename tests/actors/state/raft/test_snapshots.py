"""Log compaction, and snapshots for followers that need compacted entries (paper, 7)."""

import pytest

from kubus.actors.state.raft.entries import CompactedError, RaftLog
from kubus.actors.state.raft.records import (
    AppendEntries,
    AppendEntriesResponse,
    Entry,
    InstallSnapshot,
    RequestVote,
    TimeoutNow,
)
from tests.actors.state.raft.driver import TIMING, entries, exchange, follower, group, leader, new_leader, of_type, to

OFFER = InstallSnapshot(3, 5, 2, group("abc"))


def compacted_leader():
    """Return the leader of term 3, with a snapshot up to index 5 and entries up to 7."""
    return new_leader(snapshot=(5, 2), log=[2])


def reject(member, name, last_index, last_term=1):
    return member.receive(name, AppendEntriesResponse(3, 6, True, last_index, last_term))


def offering_leader():
    member = compacted_leader()
    assert reject(member, "b", 4) == [("b", OFFER)]
    return member


# The leader


@pytest.mark.parametrize(("last_index", "last_term"), [(0, 0), (1, 1), (4, 2)])
def test_follower_that_needs_compacted_entries_is_offered_a_snapshot(last_index, last_term):
    assert reject(compacted_leader(), "b", last_index, last_term) == [("b", OFFER)]


def test_follower_that_has_the_last_compacted_entry_needs_no_snapshot():
    assert reject(compacted_leader(), "b", 5, 2) == [
        ("b", AppendEntries(3, 5, 2, [Entry(6, 2, b"x"), Entry(7, 3, b"")], 5))
    ]


@pytest.mark.parametrize("log", [[], [1, 1], [1] * 9], ids=["empty", "short", "divergent"])
def test_follower_catches_up_through_a_snapshot(log):
    a, b = compacted_leader(), follower(log=log)
    delivered = exchange(a, a.tick(TIMING.heartbeat), b)
    assert of_type(InstallSnapshot, delivered) == [("b", OFFER)]
    assert (b.disk.offset, b.disk.entries, b.applied) == (5, a.disk.entries, [6, 7])


def test_follower_gets_only_heartbeats_that_match_any_log_until_it_has_the_snapshot():
    member = offering_leader()
    member.node.report_unreachable("b")
    member.node.report_snapshot("b", arrived=True)
    sent = member.propose(b"x") + reject(member, "b", 4) + member.tick(TIMING.heartbeat)
    assert to("b", sent) == [AppendEntries(3, 0, 0, [], 0)]
    assert member.acknowledge("b", 4) == []
    assert [(each.prev_index, len(each.entries)) for each in to("b", member.acknowledge("b", 5))] == [(5, 3)]
    assert len(to("b", member.propose(b"y"))) == 1


def test_leader_continues_after_a_snapshot_that_was_newer_than_its_offer():
    assert [each.prev_index for each in to("b", offering_leader().acknowledge("b", 6))] == [6]


def test_failed_snapshot_is_offered_again():
    member = offering_leader()
    member.node.report_snapshot("b", arrived=False)
    assert member.run() == [("b", OFFER)]


def test_offer_waits_neither_for_the_disk_nor_for_a_response_after_a_quorum_check():
    member = offering_leader()
    member.tick(TIMING.election)
    member.is_disk_slow = True
    member.node.report_snapshot("b", arrived=False)
    assert member.run() == [("b", OFFER)]


def test_silent_follower_is_offered_no_snapshot_until_it_responds():
    member = new_leader()  # with the vote of b
    member.acknowledge("b", 1)
    member.node.compact(1)
    assert to("c", member.tick(TIMING.heartbeat)) == [AppendEntries(1, 0, 0, [], 0)]
    assert member.acknowledge("c", 0) == [("c", InstallSnapshot(1, 1, 1, group("abc")))]


@pytest.mark.parametrize(("index", "members"), [(2, group("abc")), (3, group("abc", "d")), (4, group("abc", "d"))])
def test_snapshot_has_the_membership_at_its_index(index, members):
    member = leader()
    member.propose(b"2")
    member.node.propose_members(member.node.members.with_learner("d"))
    member.propose(b"4")
    member.acknowledge("c", 4)
    member.node.propose_members(member.node.members.with_voter("d"))
    member.node.compact(index)
    member.node.report_unreachable("b")
    assert to("b", member.run()) == [InstallSnapshot(1, index, 1, members)]
    assert (member.node.members.votes, member.node.may_change_members) == (group("abcd"), False)


def test_compaction_keeps_the_later_entries_and_the_term_of_the_last_dropped_one():
    member = leader(log=[1, 2, 3])
    for index in (1, 2, 2, 1):
        member.node.compact(index)
    sent = member.receive("b", AppendEntriesResponse(4, 4, True, 2, 2))
    assert sent == [("b", AppendEntries(4, 2, 2, [Entry(3, 3, b"x"), Entry(4, 4, b"")], 4))]
    assert [member.node.log.term(index) for index in range(6)] == [None, None, 2, 3, 4, None]


# The follower


@pytest.mark.parametrize("log", [[], [1, 2], [1] * 5, [1] * 9], ids=["empty", "short", "conflict", "long conflict"])
def test_snapshot_replaces_a_log_that_lacks_its_last_entry(log):
    member = follower(log=log, term=3)
    member.is_disk_slow = True
    assert member.receive("a", InstallSnapshot(3, 5, 2, group("abd"))) == []
    assert member.sync() == [("a", AppendEntriesResponse(3, 5))]
    assert (member.disk.offset, member.stored_terms, member.commit, member.applied) == (5, [], 5, [])
    assert member.campaign() == [(name, RequestVote(4, 5, 2, pre=True)) for name in "ad"]
    member.node.compact(5)  # the snapshot counts as applied
    assert member.writing is None


@pytest.mark.parametrize(("commit", "acknowledged"), [(0, 5), (4, 5), (5, 5), (6, 6)])
def test_snapshot_of_entries_that_the_follower_has_only_commits_them(commit, acknowledged):
    member = follower(log=[1, 1, 2, 2, 2, 2, 3], commit=commit)
    assert member.receive("a", OFFER) == [("a", AppendEntriesResponse(3, acknowledged))]
    assert (member.disk.offset, len(member.stored_terms), member.applied) == (0, 7, list(range(1, acknowledged + 1)))


def test_delayed_snapshot_does_not_replace_a_newer_one():
    member = follower(snapshot=(6, 2), log=[3])
    assert member.receive("a", OFFER) == [("a", AppendEntriesResponse(3, 6))]
    assert (member.disk.offset, member.stored_terms) == (6, [3])


def test_snapshot_of_the_next_entry_is_installed():
    member = follower(log=[1, 1, 1, 1], term=3, commit=4)
    assert (member.receive("a", OFFER), member.disk.offset) == ([("a", AppendEntriesResponse(3, 5))], 5)


def test_entries_after_a_snapshot_are_applied_once_both_are_stored():
    member = follower(term=3)
    member.is_disk_slow = True
    member.receive("a", AppendEntries(3, 0, 0, entries(1), 1))
    member.receive("a", OFFER)
    member.receive("a", AppendEntries(3, 5, 2, entries(3, after=5), 6))
    member.sync()
    assert member.applied == []
    assert member.sync() == [("a", AppendEntriesResponse(3, 5)), ("a", AppendEntriesResponse(3, 6))]
    assert (member.disk.offset, member.stored_terms, member.applied) == (5, [3], [6])


def test_write_from_before_a_snapshot_does_not_store_the_entries_after_it():
    member = follower(term=2)
    member.is_disk_slow = True
    member.receive("a", AppendEntries(2, 0, 0, entries(2, 2, 2, 2, 2, 2), 0))
    member.receive("c", AppendEntries(3, 0, 0, entries(3), 0))
    member.receive("a", InstallSnapshot(4, 5, 2, group("abc")))
    member.receive("a", AppendEntries(4, 5, 2, entries(2, after=5), 6))  # the last entry of the write in progress
    member.sync()
    assert member.applied == []
    assert member.sync()[-1] == ("a", AppendEntriesResponse(4, 6))
    assert (member.disk.offset, member.stored_terms, member.applied) == (5, [2], [6])


def test_member_does_not_campaign_while_a_snapshot_waits_for_the_disk():
    member = follower(term=3)
    member.is_disk_slow = True
    member.receive("a", AppendEntries(3, 0, 0, entries(1), 0))
    member.receive("a", OFFER)
    assert member.receive("a", TimeoutNow(3)) + member.tick(2 * TIMING.election) == []
    assert member.node.term == 3


# The log's own guards, which stop a member rather than let it lose committed entries


@pytest.mark.parametrize(
    ("misuse", "error"),
    [
        (lambda log: log.append(entries(3, after=6)), AssertionError),
        (lambda log: log.append(entries(3, after=9)), AssertionError),
        (lambda log: log.push(Entry(8, 3, b"")), AssertionError),
        (lambda log: log.push(Entry(10, 3, b"")), AssertionError),
        (lambda log: log.commit_to(9), AssertionError),
        (lambda log: log.truncate_after(6), AssertionError),
        (lambda log: log.compact(6), AssertionError),
        (lambda log: log.entries_after(4, 100), CompactedError),
        (lambda log: log.entries_between(4, 8), CompactedError),
    ],
    ids=[
        "replace committed",
        "leave a gap",
        "push a duplicate",
        "push after a gap",
        "commit beyond the end",
        "truncate committed",
        "compact unapplied",
        "read after compacted",
        "read from compacted",
    ],
)
def test_log_rejects_what_would_break_its_invariants(misuse, error):
    log = RaftLog(5, 1, entries(2, 2, 2, after=5))
    log.commit_to(7)
    with pytest.raises(error):
        misuse(log)
    assert (log.entries_between(5, 9), log.commit) == (entries(2, 2, 2, after=5), 7)


def test_truncation_after_compaction_keeps_the_entries_up_to_its_index():
    log = RaftLog(5, 1, entries(2, 2, 2, after=5))
    log.truncate_after(6)
    assert (log.last_index, log.entries_between(5, 9)) == (6, entries(2, after=5))
