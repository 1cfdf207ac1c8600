"""The chunks of a snapshot and the file that holds them: both are read completely and consistently, or not at all."""

import msgspec
import pytest
from msgspec.structs import replace

from kubus.actors.state.messages import KeyValue, Put, Txn
from kubus.actors.state.snapshots import image, snapshot
from kubus.actors.state.snapshots.image import (
    CachedResponsesChunk,
    InvalidImageError,
    KeyChangesChunk,
    OldestKeyVersionsChunk,
    SnapshotHeader,
)
from kubus.actors.state.state_machine.commands import RevokeCommand, TxnCommand
from kubus.actors.state.state_machine.machine import StateMachine
from kubus.actors.state.state_machine.response_cache import CachedResponse
from kubus.actors.state.wal import frames
from kubus.actors.state.wal.damage import NewerFormatError, UnusableDataError
from tests.actors.state.mvcc.sample_history import LAST, apply, sample, through_snapshot
from tests.actors.state.recording_disk import RecordingDisk

FIRST, SECOND, GONE = KeyValue(b"k", b"1", 2, 2, 1), KeyValue(b"k", b"2", 2, 3, 2), KeyValue(b"k", b"", 0, 3, 0)


def encoded(*chunks):
    return list(map(msgspec.msgpack.encode, chunks))


def test_the_header_describes_the_state_at_the_capture_whatever_happens_later():
    machine, model = sample()
    machine.store.compact(7)
    taken = image.capture_state(machine, 3, {"a": True}, "cluster")
    apply(machine, TxnCommand(Txn([], [Put(b"b", b"later")]), "later"))
    apply(machine, RevokeCommand(7))
    machine.store.compact(LAST + 2)
    machine.store.history.prune(100)
    chunks = list(taken.chunks())
    expected = SnapshotHeader(LAST + 1, 3, LAST, 7, [(7, 70), (8, 80)], 5, 7, {"a": True}, "cluster", 1)
    assert image.decode_header(chunks[0]) == expected
    state = image.restore_state(chunks)
    assert (state.machine.applied, state.term, state.members, state.cluster_id) == (LAST + 1, 3, {"a": True}, "cluster")
    assert state.machine.store.current_key_values() == [kv for _, kv in sorted(model.at[LAST].items())]


def test_a_lease_that_only_the_history_names_need_not_exist():
    machine, _ = sample()
    apply(machine, RevokeCommand(7))
    assert through_snapshot(machine).store.keys_in(b"a", b"\0") == [b"b", b"d"]


def test_a_snapshot_of_format_1_has_no_members_and_no_responses():
    state = image.restore_state(encoded(["head", 5, 1, 2, 0, [], 0, 1], ["changes", [FIRST]]))
    assert (state.machine.applied, state.machine.store.get(b"k"), state.members, state.cluster_id) == (5, FIRST, {}, "")


@pytest.mark.parametrize(("key_bytes", "value_bytes"), [(2, 98), (98, 2)])
def test_a_large_state_is_cut_into_chunks_and_steps_of_limited_size(key_bytes, value_bytes, monkeypatch):
    for name, value in (("CHUNK_BYTES", 2000), ("RESPONSES_PER_CHUNK", 50), ("VERSIONS_PER_FILTER_STEP", 50)):
        monkeypatch.setattr(image, name, value)
    machine, steps = StateMachine(), []
    for number in range(150):
        put = Put(number.to_bytes(key_bytes, "big"), bytes(value_bytes))
        apply(machine, TxnCommand(Txn([], [put]), f"id-{number}"))
    machine.store.compact(75)
    chunks = list(image.capture_state(machine, 1).chunks(lambda: steps.append(1)))
    assert max(map(len, chunks)) < 4000 and len(chunks) < 15 and len(steps) == len(chunks) + 3
    restored = image.restore_state(chunks).machine
    assert restored.store.current_key_values() == machine.store.current_key_values()
    assert restored.answers.all_responses() == machine.answers.all_responses()
    for missing in range(len(chunks)):
        with pytest.raises(InvalidImageError):
            image.restore_state(chunks[:missing] + chunks[missing + 1 :])


@pytest.mark.parametrize(
    "chunk", [b"\xc1", *encoded(KeyChangesChunk([FIRST]), CachedResponsesChunk([CachedResponse("id", 1, None)], 0))]
)
def test_a_chunk_that_the_header_does_not_announce_is_refused(chunk):
    with pytest.raises(InvalidImageError):
        image.restore_state([*image.capture_state(StateMachine(), 1).chunks(), chunk])


def test_a_large_value_has_a_chunk_of_its_own(monkeypatch):
    monkeypatch.setattr(image, "CHUNK_BYTES", 100)
    machine = StateMachine()
    apply(machine, TxnCommand(Txn([], [Put(b"%d" % number, bytes(100)) for number in range(3)])))
    assert max(map(len, image.capture_state(machine, 1).chunks())) < 200


@pytest.mark.parametrize(
    ("compact_revision", "leases", "base", "changes", "finding"),
    [
        (0, [(7, 1), (7, 2)], [], [], "lists a lease twice"),
        (2, [], [SECOND], [], "deleted or too new"),
        (3, [], [GONE], [], "deleted or too new"),
        (3, [], [FIRST], [SECOND], "contradicts its change"),
        (3, [], [FIRST], [GONE], "contradicts its change"),
        (3, [], [], [SECOND], "contradicts its change"),
        (0, [], [], [GONE], "which does not exist"),
        (0, [], [], [SECOND], "does not follow"),
        (0, [(8, 1)], [], [replace(FIRST, lease=7)], "lease 7"),
    ],
)
def test_a_snapshot_that_contradicts_itself_is_refused(compact_revision, leases, base, changes, finding):
    head = SnapshotHeader(5, 1, 3, compact_revision, leases, len(base), len(changes))
    with pytest.raises(InvalidImageError, match=finding):
        image.restore_state(encoded(head, OldestKeyVersionsChunk(base), KeyChangesChunk(changes)))


@pytest.mark.parametrize(
    "chunk",
    [*encoded(CachedResponsesChunk([], 0)), b"\xc1", b"\x9a\xa4head\x00\x00\x00\x00\x90\x00\x00\x80\xa1\xff"],
    ids=["type", "msgpack", "utf-8"],
)
def test_a_first_chunk_that_is_no_header_is_refused(chunk):
    for read in (image.decode_header, lambda chunk: image.restore_state([chunk])):
        with pytest.raises(InvalidImageError):
            read(chunk)


CHUNKS = [b"first", b"8 bytes!", b"third chunk"]
NAME = "000000000000001a.snapshot"


def written(chunks=CHUNKS):
    disk = RecordingDisk()
    assert snapshot.write_snapshot(disk, 26, chunks) == disk.size_bytes(NAME)
    return disk


def refusal(data):
    with pytest.raises(UnusableDataError) as refused:
        list(snapshot.read_snapshot(RecordingDisk({NAME: data}), NAME))
    assert refused.value.file == f"/data/{NAME}"
    return refused.value


def test_a_file_has_the_format_of_existing_snapshots():
    disk = written()
    head = frames.parse_header(disk.read(NAME), b"KUBUSSNP")
    assert frames.scan_frames(disk.synced_files[NAME], head).frames == [*CHUNKS, b"end"]
    assert (list(snapshot.read_snapshot(disk, NAME)), disk.names(), disk.open_files) == (CHUNKS, [NAME], 0)
    assert head.salt != frames.parse_header(written().read(NAME), b"KUBUSSNP").salt


@pytest.mark.parametrize(("size_bytes", "offset"), [(31, 0), (32, 32), (70, 64), (96, 96), (136, 136), (161, 136)])
def test_an_incomplete_file_is_refused_with_the_offset_of_the_damage(size_bytes, offset):
    error = refusal(written().read(NAME)[:size_bytes])
    assert (error.offset, error.is_damage) == (offset, True)


def test_a_file_of_a_newer_release_is_not_reported_as_damage():
    error = refusal(frames.FileHeader(snapshot.MAGIC, 0, 1, frames.FORMAT_VERSION + 1).pack())
    assert (type(error), error.is_damage) == (NewerFormatError, False)


@pytest.mark.parametrize("interval_bytes", [2 * 32 + 1, 3 * 32])
def test_a_long_file_is_synced_at_intervals(interval_bytes, monkeypatch):
    monkeypatch.setattr(snapshot, "SYNC_INTERVAL_BYTES", interval_bytes)
    calls = written([b"8 bytes!"] * 7).calls
    frames_between_syncs = [part.count("write") // 2 for part in " ".join(calls).split("sync ")[:-1]]
    assert frames_between_syncs == [4, 3, 2], "the header and the end marker are written like frames"


def test_snapshots_are_listed_by_index_and_only_older_ones_are_removed():
    disk = RecordingDisk(dict.fromkeys([*map(snapshot.file_name_for_index, (9, 26, 27)), "b.snapshot", "1.log"], b""))
    assert snapshot.list_snapshot_indexes(disk) == [9, 11, 26, 27]
    disk.remove("b.snapshot")
    snapshot.remove_older_snapshots(disk, 26)
    assert snapshot.list_snapshot_indexes(disk) == [26, 27]
