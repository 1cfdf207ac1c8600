"""When the log begins, releases and truncates segments, and which damage it refuses."""

import errno

import msgspec
import pytest

from kubus.actors.state.group import incarnations
from kubus.actors.state.raft.records import Entry, HardState
from kubus.actors.state.wal import damage_marker, frames, log
from kubus.actors.state.wal.damage import DamagedLogError, NoSpaceError, UnusableDataError, member_repair_message
from kubus.actors.state.wal.log import LogBatch, TruncatedWrite, WriteAheadLog
from kubus.simulation.world.disk import SimulatedDisk
from tests.actors.state.follower_storage import SEGMENT_BYTES, entries, segment_names
from tests.actors.state.recording_disk import RecordingDisk

HARD = HardState(3, "b", 0)


def open_log(disk, segment_bytes=SEGMENT_BYTES):
    return WriteAheadLog.open(disk, segment_bytes)


def log_of(*segments):
    """Return a disk and its log. Each segment is a list of indexes, with one batch for each."""
    disk = RecordingDisk()
    wal = open_log(disk)
    for number, indexes in enumerate(segments):
        if number:
            wal.rotate_segment()
        wal.append([], HARD)
        for index in indexes:
            wal.append(entries(1, index))
    return disk, wal


def stored_indexes(disk):
    return [entry.index for batch in WriteAheadLog.open_read_only(disk).batches() for entry in batch.entries]


def end_of(disk, name):
    data = disk.read(name)
    return frames.scan_frames(data, frames.parse_header(data, log.MAGIC)).end


def test_batches_are_read_as_they_were_written_also_after_a_restart():
    disk = RecordingDisk()
    written = [LogBatch(entries(1, 1, 2), HARD), LogBatch([], HardState(4, "", 1)), LogBatch(entries(4, 2, 3))]
    for batch in written:
        wal = open_log(disk)
        wal.append(batch.entries, batch.hard)
    assert wal.last_index == 3
    wal = open_log(disk)
    assert (list(wal.batches()), wal.last_index, wal.cut, disk.names()) == (written, 3, None, ["0000000000000001.log"])


@pytest.mark.parametrize(
    ("segments", "last_index"), [([[]], 0), ([[1, 2], [3]], 3), ([[1, 2, 3], [2]], 2), ([[1], [2, 3, 2], []], 2)]
)
def test_the_last_index_is_that_of_the_last_entry_written(segments, last_index):
    disk, wal = log_of(*segments)
    wal.append([], HARD)
    size_bytes = sum(end_of(disk, name) for name in disk.names())
    for each in (wal, open_log(disk)):
        assert (each.last_index, each.segment_count, each.size_bytes) == (last_index, len(segments), size_bytes)


def test_an_entry_after_a_gap_is_not_written_unless_a_snapshot_covers_the_gap():
    disk, wal = log_of([1, 2])
    wal.skip_to_index(1)
    assert wal.last_index == 2
    with pytest.raises(AssertionError):
        wal.append(entries(1, 4))
    wal.skip_to_index(3)
    assert wal.last_index == 3
    wal.append(entries(1, 4))
    assert stored_indexes(disk) == [1, 2, 4]


@pytest.mark.parametrize(("missing_bytes", "segment_count"), [(0, 1), (1, 2)])
def test_a_segment_is_filled_to_its_last_byte_and_never_grows(missing_bytes, segment_count):
    disk = RecordingDisk()
    segment_bytes = log_of([1, 2])[1].size_bytes - missing_bytes
    wal = open_log(disk, segment_bytes)
    for batch in (([], HARD), (entries(1, 1),), (entries(1, 2),)):
        wal.append(*batch)
    assert [disk.size_bytes(name) for name in disk.names()] == [segment_bytes] * segment_count
    assert stored_indexes(disk) == [1, 2]


@pytest.mark.parametrize(("indexes", "hard", "segment_count"), [([], None, 1), ([1], None, 2), ([1], HARD, 3)])
def test_a_large_batch_gets_a_segment_that_is_allocated_for_it(indexes, hard, segment_count):
    disk = RecordingDisk()
    wal = open_log(disk)
    for index in indexes:
        wal.append(entries(1, index), hard)
        wal.rotate_segment()
    sizes = []
    disk.before_call = lambda call: call == "rename" and sizes.append(disk.size_bytes(log.TEMP_FILE_NAME))
    wal.append([Entry(len(indexes) + 1, 1, b"x" * 2 * SEGMENT_BYTES)])
    assert sizes == [end_of(disk, disk.names()[-1])]
    assert wal.segment_count == len(disk.names()) == segment_count, "it replaces an empty segment"


def test_a_segment_keeps_its_size_if_the_configured_size_shrinks_and_is_extended_if_it_grows():
    disk, _ = log_of([1])
    wal = open_log(disk, 64)
    disk.fail(["write"])
    with pytest.raises(NoSpaceError):
        wal.append(entries(1, 2))
    disk.repair()
    wal.append([], HARD)
    assert [disk.size_bytes(name) for name in disk.names()] == [SEGMENT_BYTES]
    open_log(disk, 2 * SEGMENT_BYTES)
    assert [disk.size_bytes(name) for name in disk.names()] == [2 * SEGMENT_BYTES]


def test_each_segment_has_its_own_salt():
    disk, _ = log_of([1], [2], [3])
    assert len({frames.parse_header(data, log.MAGIC).salt for data in disk.files.values()}) == 3


@pytest.mark.parametrize("is_restarted", [False, True])
def test_a_new_segment_begins_with_the_last_hard_state(is_restarted):
    disk, wal = log_of([1])
    wal.append([], HardState(4, "c", 1))
    wal.append(entries(4, 2))
    if is_restarted:
        wal = open_log(disk)
        list(wal.batches())
    wal.rotate_segment()
    disk.remove(disk.names()[0])
    assert list(open_log(disk).batches()) == [LogBatch([], HardState(4, "c", 1))]


@pytest.mark.parametrize("is_restarted", [False, True])
@pytest.mark.parametrize(("through_index", "count"), [(1, 0), (2, 2), (4, 2), (5, 4), (9, 4)])
def test_only_leading_segments_that_a_snapshot_covers_are_released(through_index, count, is_restarted):
    disk, wal = log_of([1, 2], [], [3, 4, 5], [4], [5, 6])
    wal = open_log(disk) if is_restarted else wal
    assert wal.release_segments(through_index) == disk.names()[:count]
    assert (wal.segment_count, len(disk.names())) == (5 - count, 5)


def test_rotation_returns_the_index_that_releases_all_older_segments():
    _, wal = log_of([1, 2, 3], [2])
    assert wal.rotate_segment() == 3
    assert len(wal.release_segments(3)) == 2


@pytest.mark.parametrize("hard", [None, HARD])
def test_segments_that_an_interrupted_restart_has_left_are_ignored_and_removed(hard):
    disk = RecordingDisk()
    wal = open_log(disk)
    wal.restart_after(1)
    wal.append(entries(1, 2, 5), hard)
    old_files = disk.files | {"0.notes": b""}
    wal.restart_after(3)
    wal.append(entries(2, 4))
    wal.rotate_segment()
    interrupted = RecordingDisk(old_files | disk.files)
    assert stored_indexes(interrupted) == [4]
    assert open_log(interrupted).segment_count == 2
    assert interrupted.synced_files == disk.files | {"0.notes": b""}


def test_a_restart_after_a_snapshot_leaves_one_segment_with_a_reserve():
    disk, wal = log_of([1, 2], [3, 4, 5])
    wal.restart_after(3)
    assert (wal.last_index, wal.segment_count, len(disk.names())) == (3, 1, 1)
    assert disk.size_bytes(disk.names()[0]) >= log.MIN_FREE_SPACE_BYTES


@pytest.mark.parametrize(("missing_bytes", "segment_count"), [(0, 2), (1, 3)])
def test_writes_resume_only_with_a_reserve_of_allocated_space(missing_bytes, segment_count, monkeypatch):
    disk, wal = log_of([1, 2], [3])
    reserve_bytes = SEGMENT_BYTES - end_of(disk, disk.names()[-1]) + missing_bytes
    monkeypatch.setattr(log, "MIN_FREE_SPACE_BYTES", reserve_bytes)
    wal.reserve_space()
    assert wal.segment_count == segment_count
    monkeypatch.setattr(log, "MIN_FREE_SPACE_BYTES", 2 * SEGMENT_BYTES)
    wal.reserve_space()
    assert disk.size_bytes(disk.names()[-1]) - end_of(disk, disk.names()[-1]) >= 2 * SEGMENT_BYTES
    monkeypatch.setattr(log, "MIN_FREE_SPACE_BYTES", SEGMENT_BYTES)
    wal.reserve_space()
    assert wal.segment_count == segment_count + 1


def test_closing_releases_the_file_once():
    disk, wal = log_of([1], [2])
    wal.close()
    wal.close()
    assert disk.open_files == 0


def torn():
    disk, _ = log_of([1], [2])
    files, name = disk.files, disk.names()[-1]
    disk.open(name).write_at(end_of(disk, name), b"torn")
    return RecordingDisk(disk.files), name, files


def test_a_torn_write_is_erased_durably_and_reported():
    disk, name, files = torn()
    assert open_log(disk).cut == TruncatedWrite(f"/data/{name}", end_of(disk, name), 4)
    assert disk.synced_files == files


def test_reading_without_opening_skips_a_torn_write_and_changes_nothing():
    disk, _, _ = torn()
    assert (stored_indexes(disk), disk.calls, disk.open_files) == ([1, 2], [], 0)


def test_a_log_on_a_full_disk_opens_and_writes_only_to_allocated_space():
    disk, _, _ = torn()
    disk.fail(["reserve"])
    wal = open_log(disk)
    with pytest.raises(NoSpaceError):
        wal.append(entries(1, 3))
    disk.repair()
    wal.append(entries(1, 3))
    assert stored_indexes(disk) == [1, 2, 3]


@pytest.mark.parametrize("call", ["truncate", "reserve", "sync"])
def test_a_log_on_a_failing_disk_does_not_open(call):
    disk, _, _ = torn()
    disk.fail([call], errno.EIO)
    with pytest.raises(OSError, match="Input/output"):
        open_log(disk)


def refusal(disk):
    disk.calls.clear()
    with pytest.raises(UnusableDataError) as refused:
        open_log(disk)
    assert disk.calls == [], "nothing was changed"
    return refused.value


def test_damage_before_a_valid_frame_names_both_offsets_and_the_repair():
    disk, _ = log_of([1])
    name, valid_at = disk.names()[0], log_of([])[1].size_bytes
    disk.open(name).write_at(32, b"!")
    error = refusal(disk)
    assert (type(error), error.file, error.offset, error.is_damage) == (DamagedLogError, f"/data/{name}", 32, True)
    assert error.finding.startswith(f"/data/{name}: ") and error.finding.endswith(" at byte 32")
    assert f"from byte {valid_at} on" in error.finding
    assert error.repair == "truncate this file to 32 bytes"
    assert str(error).startswith(error.finding) and str(error).endswith(error.repair)
    for part in (error.finding, error.repair, "`kubus restart state@m2`"):
        assert part in member_repair_message(error, "state@m2")


def test_a_torn_end_is_damage_if_a_later_segment_exists():
    disk, _ = log_of([1], [2], [3], [4])
    _, damaged, *later = disk.names()
    end = end_of(disk, damaged)
    disk.open(damaged).write_at(end, b"torn")
    error = refusal(disk)
    assert f"from {later[0]} on" in error.finding
    assert error.repair == f"truncate this file to {end} bytes and move {later[0]}, {later[1]} away"


def overlap(disk, last_name):
    """Append to the segment before the last one."""
    files = disk.files
    disk.remove(last_name)
    open_log(disk).append([], HARD)
    disk.create(last_name).write_at(0, files[last_name])


@pytest.mark.parametrize(
    ("damage", "blamed", "offset", "finding"),
    [
        (lambda disk, names: disk.remove(names[1]), 2, None, "should follow"),
        (lambda disk, names: disk.rename(names[1], names[2]), 2, None, "does not match its file name"),
        (lambda disk, names: disk.rename(names[2], names[1]), 1, None, "does not match its file name"),
        (lambda disk, names: overlap(disk, names[2]), 2, None, "should follow"),
        (lambda disk, names: disk.open(names[1]).truncate(0), 1, 0, "not a valid log segment"),
    ],
)
def test_a_missing_renamed_or_empty_segment_is_refused(damage, blamed, offset, finding):
    disk, _ = log_of([1], [2], [3])
    names = disk.names()
    damage(disk, names)
    error = refusal(disk)
    assert (error.file, error.offset, error.is_damage) == (f"/data/{names[blamed]}", offset, True)
    assert finding in error.finding and ("at byte" in error.finding) == (offset is not None)
    for part in (error.finding, "`kubus member remove state@m2`"):
        assert part in member_repair_message(error, "state@m2")


@pytest.mark.parametrize("payload", [b"\xc1", b"\x92\x90\x93\x01\xa1\xff\x00"], ids=["msgpack", "utf-8"])
@pytest.mark.parametrize("position", range(3))
def test_a_valid_frame_without_a_batch_is_refused(payload, position):
    name, payloads = "0000000000000001.log", [msgspec.msgpack.encode(LogBatch(entries(1, 1)))] * 2
    payloads.insert(position, payload)
    data = b"".join(frames.pack_frame(5, sequence, each) for sequence, each in enumerate(payloads, 1))
    with pytest.raises(UnusableDataError) as refused:
        stored_indexes(RecordingDisk({name: frames.FileHeader(log.MAGIC, 5, 1).pack() + data}))
    assert (refused.value.file, refused.value.is_damage) == (f"/data/{name}", True)


def test_a_segment_of_a_newer_release_is_not_reported_as_damage():
    head = frames.FileHeader(log.MAGIC, 5, 1, frames.FORMAT_VERSION + 1)
    error = refusal(RecordingDisk({"0000000000000001.log": head.pack()}))
    assert (error.file, error.is_damage) == ("/data/0000000000000001.log", False)
    assert f"has format {head.format_version}" in error.finding


@pytest.mark.parametrize(
    ("segments", "was_truncated"),
    [
        ([b"x" * 100], False),  # full
        ([b"x" * 101], False),  # allocated for a large batch
        ([b"x" * 99], True),
        ([b"x" * 8], True),
        ([b"x" * 60 + bytes(frames.HEADER_BYTES)], False),  # allocated with a smaller configured size
        ([b"x" * 60 + bytes(frames.HEADER_BYTES - 1)], True),  # a frame can end in zeros
        ([b"x" * 99, b"x" * 100], False),
        ([bytes(100), b"x" * 99], True),
    ],
)
@pytest.mark.parametrize("can_preallocate", [True, False])
def test_a_short_last_segment_shows_an_operators_truncation(segments, was_truncated, can_preallocate, monkeypatch):
    monkeypatch.setattr(damage_marker, "CAN_PREALLOCATE", can_preallocate)
    disk = RecordingDisk({"format": b"x"} | {f"{number}.log": data for number, data in enumerate(segments)})
    assert damage_marker.was_log_truncated(disk, 100) is (was_truncated and can_preallocate)


def test_a_write_to_a_full_disk_does_not_look_like_a_truncation():
    disk = SimulatedDisk(0)
    wal = open_log(disk)
    wal.append(entries(1, 1))
    disk.rejects_writes = True
    with pytest.raises(NoSpaceError):
        wal.append(entries(1, 2))
    assert not damage_marker.was_log_truncated(disk, SEGMENT_BYTES)
    assert stored_indexes(disk) == [1]


def test_a_missing_log_was_deleted_if_the_member_has_met_peers():
    disk, _ = log_of([1])
    disk.remove(*segment_names(disk))
    assert not damage_marker.was_log_truncated(disk, SEGMENT_BYTES)
    disk.create(incarnations.FILE_NAME)
    assert damage_marker.was_log_truncated(disk, SEGMENT_BYTES)
