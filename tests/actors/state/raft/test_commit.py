"""When a leader and a follower commit an entry (paper, 5.3 and 5.4.2)."""

import pytest

from kubus.actors.state.raft.records import AppendEntries, AppendEntriesResponse
from tests.actors.state.raft.driver import TIMING, entries, follower, group, leader, new_leader, to


@pytest.mark.parametrize(
    ("voters", "acknowledged", "commit"),
    [
        ("a", {}, 4),
        ("ab", {}, 0),
        ("ab", {"b": 3}, 3),
        ("abc", {}, 0),
        ("abc", {"c": 1}, 1),
        ("abc", {"b": 2, "c": 3}, 3),
        ("abc", {"b": 4, "c": 2}, 4),
        ("abcd", {"b": 4}, 0),
        ("abcd", {"b": 4, "c": 2, "d": 1}, 2),
        ("abcde", {"b": 4}, 0),
        ("abcde", {"b": 4, "c": 1, "d": 3, "e": 2}, 3),
        ("abc", {"l": 4, "x": 4}, 0),  # a learner and a stranger
        ("ab", {"b": 2, "l": 4}, 2),
    ],
    ids=str,
)
def test_leader_commits_what_a_majority_of_the_voters_has_stored(voters, acknowledged, commit):
    member = new_leader(group(voters, learners="l"))
    member.propose(b"2", b"3", b"4")
    for name, index in acknowledged.items():
        member.acknowledge(name, index)
        member.acknowledge(name, index)  # a duplicate counts once
    assert (member.commit, member.applied) == (commit, list(range(1, commit + 1)))


@pytest.mark.parametrize(
    ("members", "acknowledging"),
    [
        (group("a"), ""),
        (group("a", learners="l"), "l"),
        (group("ab"), "b"),
        (group("abc"), "b"),
        (group("abcde"), "de"),
    ],
    ids=str,
)
def test_leader_counts_itself_only_for_the_entries_on_its_disk(members, acknowledging):
    member = leader(members)
    member.is_disk_slow = True
    member.propose(b"2")
    member.propose(b"3")
    for name in acknowledging:
        member.acknowledge(name, 3)
    assert member.commit == 1
    member.sync()
    assert (member.commit, member.applied) == (2, [1, 2])
    member.sync()
    assert (member.commit, member.applied) == (3, [1, 2, 3])


def test_entry_of_an_earlier_term_is_committed_only_with_one_of_the_leaders_term():
    member = new_leader(log=[1, 2], term=3)
    member.acknowledge("b", 2)
    member.acknowledge("c", 2)
    assert (member.commit, member.applied) == (0, [])
    member.acknowledge("b", 3)
    assert (member.commit, member.applied) == (3, [1, 2, 3])


@pytest.mark.parametrize(
    "response",
    [AppendEntriesResponse(4, 2), AppendEntriesResponse(5, 2, True, 1, 1)],
    ids=["earlier term", "rejection"],
)
def test_only_an_acknowledgement_in_the_leaders_term_counts(response):
    member = new_leader(log=[1], term=4)
    member.receive("b", response)
    member.propose(b"x")
    assert member.commit == 0


def test_reelected_leader_forgets_the_acknowledgements_of_its_earlier_term():
    member = leader(group("abcde"))
    member.propose(b"2", b"3", b"4")
    member.acknowledge("b", 4)
    member.receive("e", AppendEntries(2, 1, 1, entries(2, after=1), 1))
    member.win_election()
    member.acknowledge("c", 3)
    assert (member.stored_terms, member.commit) == ([1, 2, 3], 1)


def test_deposed_leader_commits_nothing():
    member = leader()
    member.is_disk_slow = True
    member.propose(b"x")
    member.acknowledge("b", 2)
    member.receive("c", AppendEntriesResponse(2, 0))
    member.sync()
    member.acknowledge("c", 2)
    assert member.commit == 1


def test_delayed_acknowledgement_does_not_undo_a_later_one():
    member = leader(group("abcde"))
    member.propose(b"2", b"3")
    for name, index in (("b", 3), ("b", 2), ("c", 3)):
        member.acknowledge(name, index)
    assert member.commit == 3


def test_entry_that_a_follower_has_lost_no_longer_counts():
    member = new_leader(group("abcde"))
    member.acknowledge("b", 1)
    member.receive("b", AppendEntriesResponse(1, 1, refused=True))
    member.acknowledge("c", 1)
    assert member.commit == 0


def test_leader_announces_a_commit_at_once_and_only_as_far_as_each_follower_matches():
    member = leader()
    member.propose(b"x")
    assert member.acknowledge("b", 2) == [("b", AppendEntries(1, 2, 1, [], 2)), ("c", AppendEntries(1, 2, 1, [], 1))]
    assert member.acknowledge("c", 2) == []
    assert to("c", member.tick(TIMING.heartbeat)) == [AppendEntries(1, 2, 1, [], 2)]


def test_leader_announces_no_commit_of_an_entry_that_only_a_minority_has():
    member = leader(group("abcde"))
    member.propose(b"2")
    member.acknowledge("b", 2)
    sent = member.tick(TIMING.heartbeat) + member.propose(b"3")
    assert [message.commit for message in to("b", sent)] == [1, 1]


@pytest.mark.parametrize(
    ("previous", "terms", "leader_commit", "commit"),
    [
        ((4, 2), [], 3, 3),
        ((4, 2), [], 9, 4),
        ((4, 2), [3, 3], 5, 5),
        ((4, 2), [3, 3], 9, 6),
        ((4, 2), [3], 0, 1),  # a new leader may know less
        ((2, 1), [], 4, 2),  # entries 3 and 4 may be those of a deposed leader
        ((1, 1), [1], 4, 2),
        ((1, 1), [1, 2], 4, 3),
        ((0, 0), [], 4, 1),
        ((2, 1), [3], 4, 3),
        ((4, 3), [], 4, 1),  # rejected
    ],
)
def test_follower_commits_only_the_entries_that_it_has_matched(previous, terms, leader_commit, commit):
    member = follower(log=[1, 1, 2, 2], term=3, commit=1)
    member.receive("a", AppendEntries(3, *previous, entries(*terms, after=previous[0]), leader_commit))
    assert (member.commit, member.applied) == (commit, list(range(1, commit + 1)))


def test_follower_commits_nothing_by_storing_it():
    member = follower("b", group("ab"))
    member.receive("a", AppendEntries(1, 0, 0, entries(1, 1), 0))
    assert (member.commit, member.applied) == (0, [])
