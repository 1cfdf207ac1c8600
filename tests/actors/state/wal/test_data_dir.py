"""Which snapshot, group and format a data directory has, and which of its files are removed."""

import asyncio

import pytest
from msgspec.structs import replace

from kubus.actors.state.group import group
from kubus.actors.state.group.group import Group
from kubus.actors.state.raft.records import HardState
from kubus.actors.state.snapshots import image, snapshot
from kubus.actors.state.snapshots.revisions import REVISION_BUMP
from kubus.actors.state.wal import data_dir, log
from kubus.actors.state.wal.damage import NoSpaceError, RepairableError, UnusableDataError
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
from tests.actors.state.recording_disk import RecordingDisk


@pytest.fixture(autouse=True)
def small_reserve(monkeypatch):
    monkeypatch.setattr(log, "MIN_FREE_SPACE_BYTES", SEGMENT_BYTES)


def snapshots(storage):
    """Return the current snapshot's index and those on disk, after checking the size that the storage reports."""
    index = storage.snapshot_index
    assert storage.snapshot_bytes == (storage.disk.size_bytes(snapshot.file_name_for_index(index)) if index else 0)
    return index, snapshot.list_snapshot_indexes(storage.disk)


def refusal(files):
    with pytest.raises(UnusableDataError) as refused:
        recover(files)
    return refused.value


def test_the_newest_snapshot_is_opened_and_older_ones_are_removed():
    storage = filled(20)
    assert snapshots(storage) == (0, [])
    for index in (9, 17, 2):
        storage.save_snapshot(capture(index))
    storage = Storage(storage.disk, SEGMENT_BYTES, "a")
    state = storage.recover()
    assert snapshots(storage) == (17, [17])
    assert (state.snapshot_index, state.replayed, state.entries.offset, len(state.machine.store)) == (17, 3, 17, 20)


def test_a_damaged_newest_snapshot_is_not_replaced_by_an_older_one():
    storage = filled(3)
    storage.save_snapshot(capture(1))
    snapshot.write_snapshot(storage.disk, 2, [b"no image"])
    error = refusal(storage.disk.files)
    assert (error.file, error.is_damage) == ("/data/0000000000000002.snapshot", True)


def test_a_foreign_file_with_the_suffix_of_a_snapshot_has_to_be_moved_away():
    error = refusal(filled(1).disk.files | {"old.snapshot": b""})
    assert (type(error), error.file, error.is_damage) == (RepairableError, "/data/old.snapshot", False)


@pytest.mark.parametrize(("saved", "members"), [({"a": True, "d": False}, None), ({}, GROUP.founders)])
def test_the_members_come_from_the_snapshot_or_for_format_1_from_the_group(saved, members):
    storage = filled(3)
    take_snapshot(storage, capture(2, members=saved))
    assert recover(storage.disk.files).members == (members or saved)


def test_activating_a_snapshot_returns_what_it_makes_obsolete():
    storage = filled(20)
    storage.save_snapshot(capture(1))
    segments, steps = segment_names(storage.disk), []
    obsolete = storage.activate_snapshot(capture(20), storage.save_snapshot(capture(20), lambda: steps.append("save")))
    assert obsolete == [snapshot.file_name_for_index(1), *segments[:-1]]
    storage.remove(obsolete, lambda: steps.append("remove"))
    assert (snapshots(storage), segment_names(storage.disk)) == ((20, [20]), segments[-1:])
    assert steps.count("remove") == len(obsolete) and "save" in steps


def test_a_snapshot_does_not_remove_a_newer_one_whose_installation_waits_for_space():
    storage = filled(3)
    storage.save_snapshot(capture(9))
    take_snapshot(storage, capture(3))
    assert snapshots(storage) == (3, [3, 9])


def test_a_second_snapshot_at_the_same_index_releases_the_segments_that_were_closed_meanwhile():
    storage = filled(2)
    take_snapshot(storage, capture(2))
    storage.log.rotate_segment()
    take_snapshot(storage, capture(2))
    assert (snapshots(storage), len(segment_names(storage.disk))) == ((2, [2]), 1)


def test_a_snapshot_from_the_leader_replaces_the_log_and_outranks_an_own_one_in_progress():
    storage = filled(20)
    take_snapshot(storage, capture(5))
    storage.install_received_snapshot(30, receive_snapshot(storage.disk, capture(30, term=2)))
    assert (snapshots(storage), storage.log.last_index, len(segment_names(storage.disk))) == ((30, [30]), 30, 1)
    take_snapshot(storage, capture(29))
    assert snapshots(storage)[0] == recover(storage.disk.files).machine.applied == 30


@pytest.mark.parametrize("last", [2, 8])
def test_an_interrupted_installation_is_completed_at_the_next_start(last):
    storage = filled(last, commit=1)
    storage.save_snapshot(capture(5, term=2))
    storage = Storage(storage.disk, SEGMENT_BYTES, "a")
    state = storage.recover()
    assert (state.hard, state.entries.last_index, state.entries.last_term) == (HardState(1, "b", 1), 5, 2)
    assert storage.log.last_index == 5
    storage.append(entries(2, 6))
    state = recover(storage.disk.files)
    assert (state.hard, state.entries.entries_between(5, 9)) == (HardState(1, "b", 1), entries(2, 6))


def test_a_gap_is_blamed_on_the_segment_after_it():
    disk = filled(20).disk
    first, second, *_ = segment_names(disk)
    disk.remove(first)
    error = refusal(disk.files)
    assert (error.file, error.is_damage) == (f"/data/{second}", True)


def test_only_a_log_without_any_hard_state_gets_one_from_its_entries():
    storage = open_storage(group=Group.single_member("a"))
    state = recover(storage.disk.files)
    assert (state.hard, state.entries.last_index, state.entries.last_term) == (HardState(0, "", 0), 0, 0)
    storage.append(entries(3, 1, 2))
    assert recover(storage.disk.files).hard == HardState(3, "", 2)
    storage.append([], HardState(4, "a", 1))
    assert recover(storage.disk.files).hard == HardState(4, "a", 1)


@pytest.mark.parametrize(("entry_term", "hard_term", "term"), [(0, 0, 1), (2, 3, 3), (3, 2, 3)])
def test_after_data_loss_a_single_member_continues_at_an_unused_revision(entry_term, hard_term, term):
    storage = open_storage(group=Group.single_member("a"))
    stored = entries(entry_term, 1, 2) if entry_term else []
    storage.append(stored, HardState(hard_term, "", 0))
    if stored:
        take_snapshot(storage, capture(1, entry_term, {"a": True}))
    index, revision = len(stored) + 1, len(stored) + 1 + REVISION_BUMP + 5_000_000
    for state in (storage.bump_revision_after_data_loss(storage.recover(), 5.0), recover(storage.disk.synced_files)):
        store = state.machine.store
        assert (store.revision, store.compact_revision, len(store)) == (revision, revision, len(stored))
        assert (state.hard, state.members) == (HardState(term, "a", 0), {"a": True})
        assert (state.entries.last_index, state.entries.last_term) == (index, term)
    assert snapshots(storage) == (index, [index])
    saved = image.restore_state(snapshot.read_snapshot(storage.disk, snapshot.file_name_for_index(index)))
    assert (saved.cluster_id, storage.log.last_index) == (storage.group.cluster_id, index)


def test_temporary_files_are_removed_at_the_start_and_other_files_are_kept():
    files = filled(1).disk.files | {"notes": b"x"}
    leftovers = dict.fromkeys(["segment.tmp", "snapshot.tmp", "incoming.tmp", "group.tmp", "births.tmp"], b"x")
    assert open_storage(RecordingDisk(files | leftovers)).disk.files == files


def test_the_group_is_founded_once_and_each_directory_has_its_own_incarnation():
    first, second = open_storage(), open_storage()
    assert replace(first.group, birth="") == GROUP and "" != first.group.birth != second.group.birth
    assert open_storage(first.disk, Group.single_member("other")).group == first.group


def test_the_incarnations_of_peers_outlive_a_restart():
    storage = open_storage()
    storage.incarnations.note("b", "birth")
    asyncio.run(storage.incarnations.save())
    assert open_storage(storage.disk).incarnations.names == {"b"}


def test_a_group_of_an_earlier_release_gets_an_incarnation_and_keeps_the_rest():
    disk = RecordingDisk()
    group.write_group_file(disk, Group("earlier", {"x": True}))
    found = open_storage(disk).group
    assert found.birth and replace(found, birth="") == Group("earlier", {"x": True})
    assert group.read_group_file(disk) == found


@pytest.mark.parametrize(
    ("change", "fields"),
    [
        (Storage.mark_bootstrapped, {"begun": True}),
        (lambda storage: storage.mark_obsolete_after_reset("b"), {"superseded_by": "b"}),
        (lambda storage: storage.record_cluster_id("id"), {"cluster_id": "id", "founders": {}, "begun": True}),
    ],
)
def test_a_change_of_the_group_counts_only_when_it_is_stored(change, fields):
    storage = open_storage()
    before = storage.group
    storage.disk.fail()
    with pytest.raises(NoSpaceError, match="/data/group: "):
        change(storage)
    assert storage.group == before
    storage.disk.repair()
    change(storage)
    assert storage.group == group.read_group_file(storage.disk) == replace(before, **fields)


@pytest.mark.parametrize(("after", "file"), [(0, "format"), (1, "group")])
def test_a_full_disk_at_the_first_start_names_the_file(after, file):
    disk = RecordingDisk()
    disk.fail(["create"], after=after)
    with pytest.raises(NoSpaceError, match=f"/data/{file}: "):
        open_storage(disk)


def test_an_existing_directory_opens_on_a_full_disk():
    storage = filled(3)
    storage.disk.fail(["create", "write", "reserve", "rename"])
    assert open_storage(storage.disk).log.last_index == 3


@pytest.mark.parametrize(
    ("files", "version"),
    [({}, None), ({"notes": b""}, None), ({"format": b"kubus-state 1\n"}, 1), ({"format": b"kubus-state 2"}, 2)],
)
def test_the_format_version_is_read(files, version):
    assert data_dir.read_format_version(RecordingDisk(files)) == version


@pytest.mark.parametrize(
    ("files", "is_damage"),
    [
        ({"1.log": b""}, True),
        ({"1.snapshot": b"", "notes": b""}, True),
        ({"format": b"kubus-state 2 more"}, True),
        ({"format": b"other 2"}, True),
        ({"format": b"kubus-state 3"}, False),
    ],
)
def test_a_directory_of_unknown_format_is_refused_unchanged(files, is_damage):
    disk = RecordingDisk(files | {"segment.tmp": b""})
    with pytest.raises(UnusableDataError) as refused:
        open_storage(disk)
    assert (refused.value.file, refused.value.is_damage, disk.calls) == ("/data/format", is_damage, [])


def test_closing_releases_the_log_and_the_directory():
    storage = filled(20)
    storage.close()
    assert (storage.disk.open_files, storage.disk.is_closed) == (0, True)
