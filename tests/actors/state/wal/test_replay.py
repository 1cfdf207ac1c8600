"""Which entries a starting member applies, keeps and discards."""

import pytest

from kubus.actors.state.messages import Compare, Txn
from kubus.actors.state.raft.records import Entry, HardState
from kubus.actors.state.snapshots import image
from kubus.actors.state.state_machine.commands import TxnCommand, encode_command
from kubus.actors.state.state_machine.machine import StateMachine
from kubus.actors.state.wal import recovery
from kubus.actors.state.wal.log import LogBatch
from kubus.actors.state.wal.recovery import LogGapError, LogReplay, SnapshotConflictError
from tests.actors.state.follower_storage import capture, entries

ALONE, TWO, THREE = {"a": True}, {"a": True, "b": True}, {"a": True, "b": True, "c": True}


def replay(*batches, snapshot_index=0, members=THREE):
    """Replay batches on member "a". A number stands for a hard state with that commit index. Snapshots have term 2."""
    restored = image.restore_state(capture(snapshot_index, 2 if snapshot_index else 0, members).chunks())
    replayed = LogReplay(restored, "a")
    replayed.replay_batches(
        LogBatch([], HardState(5, "b", batch)) if isinstance(batch, int) else LogBatch(batch) for batch in batches
    )
    return replayed


def terms(replayed):
    """Return the term of each index that the Raft log knows, beginning with the one before its first entry."""
    log = replayed.entries()
    return {index: log.term(index) for index in range(log.offset, log.last_index + 1)}


@pytest.mark.parametrize(
    ("batches", "applied", "expected"),
    [
        ([], 0, []),
        ([entries(1, 1, 3)], 0, [1, 1, 1]),
        ([entries(1, 1), entries(2, 2, 4)], 0, [1, 2, 2, 2]),
        ([entries(1, 1, 3), 1], 1, [1, 1, 1]),
        ([entries(1, 1, 3), 2, 1], 2, [1, 1, 1]),
        ([entries(1, 1, 2), 9, entries(1, 3)], 2, [1, 1, 1]),
        ([entries(1, 1, 4), 1, entries(2, 3), 3], 3, [1, 1, 2]),
        ([entries(1, 1, 4), 1, entries(2, 2)], 1, [1, 2]),
        ([entries(1, 1, 3), 2, entries(1, 1, 2) + entries(2, 3, 4)], 2, [1, 1, 2, 2]),
    ],
)
def test_only_committed_entries_are_applied_and_a_later_batch_replaces_the_rest(batches, applied, expected):
    replayed = replay(*batches)
    log, machine = replayed.entries(), replayed.machine
    assert terms(replayed) == dict(enumerate([0, *expected]))
    assert (machine.applied, replayed.replayed, log.commit, log.applying, log.applied) == (applied,) * 5
    assert machine.store.keys_in(b"\0", b"\0") == [b"%d" % index for index in range(1, applied + 1)]
    assert (replayed.apply_unconfirmed_entries(), machine.applied) == (len(expected) - applied, len(expected))


def test_a_hard_state_commits_the_entries_of_its_own_batch_and_the_last_one_counts():
    replayed = replay()
    assert replayed.hard == HardState(0, "", 0)
    replayed.replay_batches([LogBatch([], HardState(1, "c", 0)), LogBatch(entries(2, 1, 2), HardState(2, "b", 1))])
    replayed.replay_batches([LogBatch(entries(2, 3))])
    assert (replayed.hard, replayed.machine.applied) == (HardState(2, "b", 1), 1)


@pytest.mark.parametrize(
    ("batches", "expected"),
    [
        ([], {}),
        ([entries(1, 1, 2)], {}),
        ([entries(2, 4)], {4: 2}),
        ([entries(2, 3, 4)], {4: 2}),
        ([entries(1, 1, 2) + entries(2, 3) + entries(3, 4, 5)], {4: 3, 5: 3}),
        ([entries(1, 1, 5), entries(2, 3)], {}),
        ([entries(1, 1, 5), entries(2, 2)], {}),
        ([entries(1, 1, 2), entries(3, 4)], {4: 3}),
    ],
)
def test_the_log_continues_after_the_snapshot(batches, expected):
    replayed = replay(*batches, 9, snapshot_index=3)
    assert terms(replayed) == {3: 2} | expected
    assert (replayed.replayed, replayed.machine.store.revision) == (len(expected), 4 + len(expected))


@pytest.mark.parametrize("batches", [[entries(1, 1, 3)], [entries(3, 3, 5)], [entries(2, 1, 3), entries(3, 2, 4)]])
def test_a_log_with_another_term_at_the_snapshots_index_contradicts_it(batches):
    with pytest.raises(SnapshotConflictError):
        replay(*batches, snapshot_index=3)


@pytest.mark.parametrize(
    ("batches", "finding"),
    [
        ([entries(2, 5)], "entries 4 to 4 are missing"),
        ([entries(2, 4, 5), 4, entries(2, 8)], "entries 6 to 7 are missing"),
        ([entries(2, 4) + entries(2, 6)], "follow entry 4 are not consecutive"),
        ([entries(2, 4) + entries(2, 4)], "follow entry 4 are not consecutive"),
        ([[Entry(4, 2, b"\xc1")], 4], "entry 4 cannot be decoded"),
        ([[Entry(4, 2, b"\x94\xa5grant\x01\x01\xa1\xff")], 4], "entry 4 cannot be decoded"),
        ([[Entry(4, 2, encode_command(TxnCommand(Txn([Compare(b"k", "color", "=", 0)], []))))], 4], "4 is not a valid"),
        ([[Entry(4, 2, encode_command(TxnCommand(Txn([Compare(b"k", "mod", "<", b"")], []))))], 4], "4 is not a valid"),
    ],
)
def test_missing_and_invalid_entries_are_refused(batches, finding):
    with pytest.raises(LogGapError, match=finding):
        replay(*batches, snapshot_index=3)


@pytest.mark.parametrize("data", [entries(1, 1)[0].data, b"\x92\xa6revoke\x07"], ids=["txn", "revoke"])
def test_a_bug_in_applying_a_valid_entry_is_neither_ignored_nor_blamed_on_the_data(data, monkeypatch):
    monkeypatch.setattr(StateMachine, "apply", lambda machine, index, command: {}["bug"])
    with pytest.raises(KeyError, match="bug"):
        replay([Entry(1, 1, data)], 1)


@pytest.mark.parametrize(
    ("members", "changes", "commit", "is_alone"),
    [
        (ALONE, [], 0, True),
        ({"b": True}, [], 0, False),
        ({"a": False}, [], 0, False),
        ({"a": True, "b": False}, [], 0, False),
        (ALONE, [TWO], 0, False),
        (ALONE, [TWO], 1, False),
        (THREE, [TWO, ALONE], 0, True),
        (THREE, [TWO, ALONE], 2, True),
        (TWO, [ALONE, TWO], 1, False),
    ],
)
def test_every_stored_entry_is_committed_only_if_the_member_is_alone(members, changes, commit, is_alone):
    log = [Entry(index, 1, b"", votes) for index, votes in enumerate([*changes, None], 1)]
    replayed = replay(log, commit, members=members)
    assert replayed.machine.applied == (len(log) if is_alone else commit)
    assert (replayed.members_before_first_entry().votes, replayed.newest_members) == (members, [members, *changes][-1])


@pytest.mark.parametrize(("kept", "offset", "members"), [(3, 0, THREE), (2, 1, THREE), (1, 3, TWO), (0, 5, ALONE)])
def test_only_the_latest_applied_entries_stay_in_memory(kept, offset, members, monkeypatch):
    log = [*entries(10, 1), Entry(2, 20, b"", TWO), *entries(30, 3), Entry(4, 40, b"", ALONE), *entries(50, 5)]
    monkeypatch.setattr(recovery, "RETAINED_LOG_BYTES", kept * len(log[0].data))
    replayed = replay(log, 5)
    assert terms(replayed) == {index: 10 * index for index in range(offset, 6)}
    assert replayed.members_before_first_entry().votes == members
