"""Log matching, the repair of divergent logs, and flow control (paper, 5.3)."""

import pytest

from kubus.actors.state.raft.entries import MAX_ENTRIES_PER_SLICE
from kubus.actors.state.raft.leader import MAX_MESSAGE_BYTES
from kubus.actors.state.raft.node import MAX_UNCOMMITTED_BYTES
from kubus.actors.state.raft.progress import MAX_IN_FLIGHT_BYTES, MAX_IN_FLIGHT_MESSAGES
from kubus.actors.state.raft.ready import UncommittedLimitError
from kubus.actors.state.raft.records import AppendEntries, AppendEntriesResponse, Entry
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

FULL_MESSAGE = bytes(MAX_MESSAGE_BYTES)


def appends(sent, receiver="b"):
    """Return the preceding index and the number of entries of each message."""
    return [(message.prev_index, len(message.entries)) for message in to(receiver, sent)]


def rejection(member, index, hint_index, hint_term):
    return member.receive("b", AppendEntriesResponse(member.node.term, index, True, hint_index, hint_term))


# The follower


@pytest.mark.parametrize(
    ("previous", "terms", "stored", "acknowledged"),
    [
        ((3, 2), [2, 4], [1, 2, 2, 2, 4], 5),
        ((3, 2), [], [1, 2, 2], 3),
        ((2, 2), [4], [1, 2, 4], 3),
        ((1, 1), [3], [1, 3], 2),
        ((0, 0), [4], [4], 1),
        ((0, 0), [1, 2, 4, 4], [1, 2, 4, 4], 4),
        ((1, 1), [2, 2, 3], [1, 2, 2, 3], 4),
        ((0, 0), [1, 2], [1, 2, 2], 2),  # a delayed message removes nothing
        ((1, 1), [], [1, 2, 2], 1),
    ],
)
def test_follower_appends_after_a_matching_entry_and_truncates_only_at_a_conflict(
    previous, terms, stored, acknowledged
):
    member = follower(log=[1, 2, 2], term=4)
    sent = member.receive("a", AppendEntries(4, *previous, entries(*terms, after=previous[0]), 0, round=6))
    assert (sent, member.stored_terms) == ([("a", AppendEntriesResponse(4, acknowledged, round=6))], stored)


@pytest.mark.parametrize("has_entries", [False, True])
@pytest.mark.parametrize(
    ("disk", "previous", "hint"),
    [
        ({}, (1, 1), (0, 0)),
        ({"log": [1, 1]}, (3, 1), (2, 1)),
        ({"log": [1, 1]}, (9, 4), (2, 1)),
        ({"log": [1, 1, 1]}, (2, 4), (2, 1)),
        ({"log": [1, 2, 3, 3, 3]}, (5, 2), (2, 2)),
        ({"log": [1, 3, 3]}, (9, 2), (1, 1)),
        ({"log": [3, 3]}, (2, 2), (0, 0)),
        ({"log": [3, 3], "snapshot": (5, 1)}, (7, 2), (5, 1)),
    ],
    ids=str,
)
def test_follower_rejects_entries_without_their_predecessor_and_hints_where_to_retry(has_entries, disk, previous, hint):
    member = follower(term=4, **disk)
    before = member.stored_terms, member.commit
    new = entries(4, after=previous[0]) if has_entries else []
    sent = member.receive("a", AppendEntries(4, *previous, new, previous[0], round=6))
    assert sent == [("a", AppendEntriesResponse(4, previous[0], True, *hint, round=6))]
    assert (member.stored_terms, member.commit) == before


@pytest.mark.parametrize("disk", [{"log": [1, 1, 1, 1], "commit": 3}, {"log": [1], "snapshot": (3, 1)}], ids=str)
def test_follower_responds_to_entries_before_its_commit_index_with_that_index(disk):
    member = follower(term=2, **disk)
    assert member.receive("a", AppendEntries(2, 2, 1, entries(1, after=2), 3)) == [("a", AppendEntriesResponse(2, 3))]
    assert member.receive("a", AppendEntries(2, 3, 1, entries(2, after=3), 3)) == [("a", AppendEntriesResponse(2, 4))]
    assert member.stored_terms[-1] == 2


def test_repeated_entries_are_not_written_again():
    member = follower(log=[1, 1])
    member.is_disk_slow = True
    member.receive("a", AppendEntries(1, 0, 0, entries(1, 1, 1), 0))
    assert member.writing.entries == entries(1, after=2)


# The leader


def test_leader_sends_each_entry_once_with_its_predecessor_and_the_commit_index():
    member = leader(log=[1, 1], term=4)
    assert member.node.propose(b"x") == Entry(4, 5, b"x")
    assert member.propose(b"y") == [
        (name, AppendEntries(5, 3, 5, [Entry(4, 5, b"x"), Entry(5, 5, b"y")], 3)) for name in "bc"
    ]
    assert (appends(member.propose(b"z")), member.run()) == ([(5, 1)], [])


def test_idle_leader_sends_heartbeats_at_their_interval():
    member = leader(log=[1], term=4)
    for _ in range(3):
        assert member.tick(TIMING.heartbeat - 1) == []
        assert member.tick() == [(name, AppendEntries(5, 2, 5, [], 2)) for name in "bc"]


def test_entries_replace_a_heartbeat_that_is_due_but_do_not_postpone_the_next():
    member = leader()
    member.tick(TIMING.heartbeat - 1)
    member.node.tick()
    assert appends(member.propose(b"x")) == [(1, 1)]
    member.tick(TIMING.heartbeat - 1)
    member.propose(b"y")
    assert appends(member.tick()) == [(3, 0)]


@pytest.mark.parametrize(
    ("log", "probes"),
    [
        ([1, 1, 3, 3, 3, 5, 5, 5], [8]),
        ([1, 1, 3, 3, 3, 5, 5], [8, 7]),
        ([1], [8, 1]),
        ([], [8, 0]),
        ([1, 1, 3, 3, 3, 5, 5, 5, 5, 6], [8]),
        ([1, 1, 3, 3, 3, 3, 3, 3, 3], [8, 5]),
        ([1, 1, 3, 4, 4, 4, 4, 4], [8, 5, 3]),
        ([1, 1, 1, 2, 2, 2, 2, 2, 2, 2], [8, 2]),
        ([1, 6, 6, 6, 6, 6, 6, 6], [8, 1]),
        ([2, 2, 4, 4, 4, 4], [8, 5, 2, 0]),
    ],
    ids=str,
)
def test_leader_repairs_a_divergent_log_and_skips_a_term_with_each_probe(log, probes):
    a, b = Member("a", log=[1, 1, 3, 3, 3, 5, 5, 5], term=6), Member("b", log=log)
    delivered = exchange(a, a.win_election(), b)
    assert [after for after, count in appends(delivered) if count] == probes
    assert b.disk.entries == a.disk.entries
    assert a.applied == b.applied == list(range(1, 10))


def test_leader_probes_with_one_message_for_each_heartbeat_until_the_follower_responds():
    member = new_leader(log=[1, 1])
    assert member.propose(b"x") + member.tick(TIMING.heartbeat - 1) == []
    assert appends(member.tick()) == [(2, 2)]
    assert member.propose(b"y") == []
    assert appends(member.acknowledge("b", 3)) == [(3, 2)]
    assert appends(member.propose(b"z")) == [(5, 1)]


def test_lost_entries_are_noticed_at_the_next_heartbeat_and_sent_again():
    a, b = leader(), follower(log=[1])
    a.propose(b"x")
    a.propose(b"y")
    assert appends(exchange(a, a.tick(TIMING.heartbeat), b))[:2] == [(3, 0), (1, 2)]
    assert b.applied == [1, 2, 3]


def test_leader_probes_from_the_last_acknowledged_entry_after_messages_were_dropped():
    member = leader()
    member.propose(b"x")
    member.node.report_unreachable("b")
    sent = member.run()
    assert (appends(sent), appends(sent, "c")) == ([(1, 1)], [])
    assert appends(member.propose(b"y")) == []


def test_dropped_messages_do_not_restart_a_probe():
    member = new_leader(log=[1, 1])
    member.node.report_unreachable("b")
    assert member.run() == []
    assert appends(member.tick(TIMING.heartbeat)) == [(2, 1)]


def test_reports_and_responses_concern_only_a_leader_and_its_members():
    for member, name in ((leader(), "x"), (follower(), "c")):
        member.node.report_unreachable(name)
        member.node.report_snapshot(name, arrived=False)
        assert member.acknowledge(name, 1) == []


def test_rejection_of_an_earlier_probe_is_ignored():
    member = new_leader(log=[1, 1, 1, 1])
    assert appends(rejection(member, 4, 3, 1)) == [(3, 2)]
    assert rejection(member, 4, 3, 1) + rejection(member, 2, 1, 1) == []


def test_every_rejection_moves_the_probe_back():
    assert appends(rejection(new_leader(log=[1, 1, 1]), 3, 3, 1)) == [(2, 2)]


def test_follower_without_a_hint_term_is_probed_at_its_hint_index():
    assert appends(rejection(new_leader(log=[1, 1, 1]), 3, 1, 0)) == [(1, 3)]


def test_probe_does_not_go_back_beyond_the_acknowledged_entries():
    member = leader(log=[1, 1])
    member.propose(b"x", b"y")
    assert appends(rejection(member, 5, 1, 1)) == [(3, 2)]
    assert appends(member.propose(b"z")) == []


def test_rejection_of_a_message_of_an_earlier_term_is_ignored():
    assert rejection(new_leader(), 0, 0, 0) == []
    member = leader()
    member.propose(b"x")
    assert rejection(member, 0, 0, 0) == []
    assert to("b", member.tick(TIMING.heartbeat)) == [AppendEntries(1, 2, 1, [], 1)]


def test_first_rejection_of_pipelined_entries_starts_one_probe():
    member = leader()
    for command in (b"2", b"3", b"4"):
        member.propose(command)
    assert appends(rejection(member, 2, 1, 1) + rejection(member, 3, 1, 1)) == [(1, 3)]


@pytest.mark.parametrize("acknowledged", [1, 3])
def test_follower_that_lost_acknowledged_entries_gets_them_again(acknowledged):
    a, b = leader(log=[1] * (acknowledged - 1), term=1), follower(term=2)
    exchange(a, a.tick(TIMING.heartbeat), b)
    assert (b.disk.entries, len(b.applied)) == (a.disk.entries, acknowledged)


def test_delayed_acknowledgement_repeats_no_entry():
    member = leader()
    member.propose(b"x", b"y")
    member.acknowledge("b", 3)
    assert member.acknowledge("b", 1) == []
    assert to("b", member.tick(TIMING.heartbeat)) == [AppendEntries(1, 3, 1, [], 3)]


def test_leader_skips_the_entries_that_a_follower_reports_as_committed():
    member = leader(group("abcde"))
    member.node.propose(b"x")
    member.node.propose(b"y")
    assert appends(member.acknowledge("b", 2)) == [(2, 1)]


def test_leader_continues_after_the_stored_entries_if_a_probe_is_acknowledged_in_part():
    member = new_leader(log=[1, 1, 1])
    assert appends(member.acknowledge("b", 1)) == [(1, 3)]


# Flow control


@pytest.mark.parametrize(
    ("sizes", "counts"),
    [
        ([MAX_MESSAGE_BYTES // 2] * 2, [2]),
        ([MAX_MESSAGE_BYTES // 2] * 5, [2, 2, 1]),
        ([MAX_MESSAGE_BYTES, 1], [1, 1]),
        ([MAX_MESSAGE_BYTES + 1, 1, 1, MAX_MESSAGE_BYTES + 1], [1, 2, 1]),
        ([1] * (MAX_ENTRIES_PER_SLICE + 1), [MAX_ENTRIES_PER_SLICE, 1]),
    ],
    ids=["full", "halves", "one byte more", "oversized", "many"],
)
def test_message_has_a_limited_size_but_at_least_one_entry(sizes, counts):
    assert [count for _, count in appends(leader().propose(*map(bytes, sizes)))] == counts


WINDOWS = pytest.mark.parametrize(
    ("command", "window"),
    [(b"x", MAX_IN_FLIGHT_MESSAGES), (FULL_MESSAGE, MAX_IN_FLIGHT_BYTES // MAX_MESSAGE_BYTES)],
    ids=["messages", "bytes"],
)


def messages_with_entries(member, command, count):
    return sum(len(appends(member.propose(command))) for _ in range(count))


@WINDOWS
def test_leader_pipelines_up_to_a_window_that_acknowledgements_free(command, window):
    member = leader()
    assert messages_with_entries(member, command, window + 1) == window
    assert appends(member.tick(TIMING.heartbeat)) == [(1 + window, 0)]
    assert member.acknowledge("b", 1) == []
    assert appends(member.acknowledge("b", 2)) == [(1 + window, 1)]
    assert messages_with_entries(member, command, 1) == 0
    assert appends(member.acknowledge("b", 5)) == [(2 + window, 1)]
    assert messages_with_entries(member, command, 3) == 2


@WINDOWS
def test_dropped_messages_leave_the_window(command, window):
    member = leader()
    messages_with_entries(member, command, window)
    member.node.report_unreachable("b")
    assert len(appends(member.run())) == 1
    sent = appends(member.acknowledge("b", 2))
    assert len(sent) + messages_with_entries(member, command, window) == window


def test_window_closes_after_the_message_that_exceeds_it():
    assert messages_with_entries(leader(), bytes(MAX_IN_FLIGHT_BYTES - 1), 3) == 2


def test_slow_follower_does_not_delay_the_others():
    a, c = leader(), follower("c", log=[1])
    for _ in range(MAX_IN_FLIGHT_MESSAGES + 1):
        exchange(a, a.propose(b"x"), c)
    assert len(a.applied) == len(c.applied) == MAX_IN_FLIGHT_MESSAGES + 2


def test_leader_rejects_proposals_while_too_much_is_uncommitted():
    member = leader(log=[1, 1])  # whose inherited entries are committed, and make no room
    member.propose(b"12", b"345", bytes(MAX_UNCOMMITTED_BYTES - 5))
    for index, freed in ((3, b""), (4, b"12"), (5, b"345")):
        member.acknowledge("b", index)
        with pytest.raises(UncommittedLimitError):
            member.propose(freed + b"x")
        member.propose(freed)
    assert member.node.log.last_index == 9


def test_new_term_begins_without_the_uncommitted_bytes_of_the_last():
    member = leader(group("ab"))
    member.propose(bytes(MAX_UNCOMMITTED_BYTES))
    member.receive("b", AppendEntriesResponse(2, 0))
    member.win_election()
    assert member.node.propose(b"x") == Entry(4, 3, b"x")
