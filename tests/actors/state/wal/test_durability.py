"""Each change of a data directory is atomic and durable, whichever call to the disk is the last or fails."""

import errno

import pytest
from msgspec.structs import replace

from kubus.actors.state.raft.records import HardState
from kubus.actors.state.snapshots import snapshot
from kubus.actors.state.wal import damage_marker, log
from kubus.actors.state.wal.damage import NoSpaceError
from kubus.actors.state.wal.data_dir import Storage
from tests.actors.state.follower_storage import (
    GROUP,
    SEGMENT_BYTES,
    capture,
    entries,
    filled,
    open_storage,
    receive_snapshot,
    recover,
    segment_names,
    take_snapshot,
)
from tests.actors.state.recording_disk import ALLOCATING_CALLS, RecordingDisk

FILES = filled(15, commit=3).disk.files  # in segments of six entries
LARGE = bytes([1]) * SEGMENT_BYTES
VOTE = HardState(2, "c", 3)


@pytest.fixture(autouse=True)
def small_reserve(monkeypatch):
    monkeypatch.setattr(log, "MIN_FREE_SPACE_BYTES", SEGMENT_BYTES)


def content(files):
    """Return what a member that starts with these files knows."""
    storage = Storage(RecordingDisk(files), SEGMENT_BYTES, "a", GROUP)
    state = storage.recover()
    raft_log = state.entries
    return {
        "group": replace(storage.group, birth=""),
        "hard": state.hard,
        "applied": (state.machine.applied, state.machine.store.current_key_values()),
        "unapplied": raft_log.entries_between(raft_log.applied, raft_log.last_index),
        "last": (raft_log.last_index, raft_log.last_term),
    }


def installing(index):
    def prepare(storage):
        size_bytes = receive_snapshot(storage.disk, capture(index, term=2))
        return lambda: storage.install_received_snapshot(index, size_bytes)

    return prepare


# Each returns the call that makes the change.
CHANGES = {
    "append": lambda storage: lambda: storage.append(entries(1, 16)),
    "vote": lambda storage: lambda: storage.append([], VOTE),
    "overwrite": lambda storage: lambda: storage.append(entries(2, 9), VOTE),
    "append to a new segment": lambda storage: lambda: storage.append(entries(2, 16, value=LARGE), VOTE),
    "rotate": lambda storage: storage.log.rotate_segment,
    "reserve": lambda storage: storage.log.reserve_space,
    "save a snapshot": lambda storage: lambda: storage.save_snapshot(capture(2)),
    "install a snapshot beyond the log": installing(20),
    "install a snapshot within the first segment": installing(5),
    "install a snapshot that ends with a segment": installing(6),
    "join": lambda storage: lambda: storage.record_cluster_id("joined"),
}


def prepared(change):
    storage = open_storage(RecordingDisk(FILES))
    return storage, storage.disk, change(storage)


def crash_states_during(disk, action):
    states = set()
    disk.before_call = lambda call: states.update(disk.crash_states())
    action()
    disk.repair()
    return states | disk.crash_states()


def assert_atomic_and_durable(disk, action):
    before = content(disk.files)
    states = crash_states_during(disk, action)
    after = content(disk.files)
    assert content(disk.synced_files) == after
    assert sorted(disk.synced_files) == disk.names()
    for state in states:
        assert content(state) in (before, after), sorted(dict(state))


@pytest.mark.parametrize("name", CHANGES)
def test_a_change_is_durable_when_it_returns_and_a_crash_leaves_all_or_nothing(name):
    _, disk, action = prepared(CHANGES[name])
    assert_atomic_and_durable(disk, action)
    assert disk.open_files == 1


def test_old_files_are_removed_only_when_the_snapshot_is_durable():
    storage = filled(20)
    take_snapshot(storage, capture(3))
    assert_atomic_and_durable(storage.disk, lambda: take_snapshot(storage, capture(20)))
    assert (len(segment_names(storage.disk)), snapshot.list_snapshot_indexes(storage.disk)) == (1, [20])


def test_a_crash_during_the_first_start_leaves_a_usable_directory():
    disk = RecordingDisk()
    assert_atomic_and_durable(disk, lambda: open_storage(disk))


def allocating_calls(change):
    _, disk, action = prepared(change)
    disk.calls.clear()
    action()
    return sum(call in ALLOCATING_CALLS for call in disk.calls), content(disk.files)


@pytest.mark.parametrize("times", [1, float("inf")])
@pytest.mark.parametrize("name", CHANGES)
def test_a_change_that_finds_the_disk_full_can_be_repeated(name, times):
    count, expected = allocating_calls(CHANGES[name])
    for after in range(count):
        _, disk, action = prepared(CHANGES[name])
        disk.fail(after=after, times=times)
        with pytest.raises(NoSpaceError, match="No space left"):
            action()
        assert not {log.TEMP_FILE_NAME, snapshot.TEMP_FILE_NAME} & set(disk.names()), "it would hold the last blocks"
        assert disk.open_files == 1
        disk.repair()
        action()
        assert content(disk.synced_files) == expected


@pytest.mark.parametrize("times", [1, float("inf")])
@pytest.mark.parametrize("name", ["overwrite", "append to a new segment"])
def test_an_append_that_finds_the_disk_full_is_never_replayed(name, times):
    before = content(FILES)
    for after in range(allocating_calls(CHANGES[name])[0]):
        storage, disk, action = prepared(CHANGES[name])
        disk.fail(after=after, times=times)
        with pytest.raises(NoSpaceError):
            action()
        assert (storage.log.last_index, content(disk.files)) == (15, before)
        disk.repair()
        storage.append([], HardState(1, "b", 3))  # shorter than the failed write
        assert [content(state) for state in disk.crash_states()] == [before] * len(disk.crash_states())
        assert recover(disk.files).cut is None


def test_a_write_whose_sync_failed_is_erased_durably_and_the_segment_stays_allocated():
    storage, disk, action = prepared(CHANGES["append"])
    disk.fail(["sync"], times=1)
    with pytest.raises(NoSpaceError):
        action()
    assert disk.files == FILES
    assert "sync" in disk.calls[disk.calls.index("truncate") :], "the failed sync may have stored the write"
    disk.calls.clear()
    storage.append([], VOTE)
    assert disk.calls.count("sync") == 1, "it is erased only once"


@pytest.mark.parametrize("name", ["append", "rotate", "reserve"])
def test_an_erasure_that_found_the_disk_full_is_completed_before_the_next_change(name):
    storage, disk, action = prepared(CHANGES[name])
    disk.fail()
    with pytest.raises(NoSpaceError):
        storage.append([], VOTE)
    last = segment_names(disk)[-1]
    disk.repair()
    action()
    assert disk.size_bytes(last) == SEGMENT_BYTES, "a shorter segment looks as if an operator had truncated it"


@pytest.mark.parametrize("name", CHANGES)
def test_no_other_disk_error_is_swallowed_or_taken_for_a_full_disk(name):
    for after in range(allocating_calls(CHANGES[name])[0]):
        _, disk, action = prepared(CHANGES[name])
        disk.fail(code=errno.EIO, after=after, times=1)
        with pytest.raises(OSError, match="Input/output"):
            action()


def test_a_disk_error_while_a_failed_write_is_erased_is_fatal():
    _, disk, action = prepared(CHANGES["append"])

    def fail(call):
        raise OSError(errno.EIO if call == "truncate" else errno.ENOSPC, call)

    disk.before_call = fail
    with pytest.raises(OSError, match="truncate"):
        action()


class Killed(BaseException):
    """The process ends. The kernel keeps what it has written, until the power fails."""


@pytest.mark.parametrize("name", CHANGES)
def test_what_a_restarted_member_finds_is_durable_before_it_can_be_acknowledged(name):
    _, disk, action = prepared(CHANGES[name])
    disk.calls.clear()
    action()
    for last_call in range(len(disk.calls)):
        _, disk, action = prepared(CHANGES[name])
        disk.calls.clear()

        def kill(call, disk=disk, last_call=last_call):
            if len(disk.calls) == last_call:
                raise Killed

        disk.before_call = kill
        with pytest.raises(Killed):
            action()
        disk.repair()
        found = content(disk.files)
        states = crash_states_during(disk, lambda disk=disk: open_storage(disk))
        assert content(disk.synced_files) == found
        assert all(content(state) in (found, content(FILES)) for state in states)


def test_the_damage_marker_is_written_and_removed_durably():
    disk = RecordingDisk()
    assert not damage_marker.has_log_damage_marker(disk)
    damage_marker.write_damage_marker(disk)
    assert damage_marker.has_log_damage_marker(RecordingDisk(disk.synced_files))
    damage_marker.remove_damage_marker(disk)
    assert (disk.synced_files, disk.open_files) == ({}, 0)
