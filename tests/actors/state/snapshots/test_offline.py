"""Reading the directory of a stopped member."""

import pytest

from kubus.actors.state import messages as m
from kubus.actors.state.group.group import Group
from kubus.actors.state.snapshots import image
from kubus.actors.state.snapshots.offline import UnreadableStateError, read_stopped_member
from kubus.bus import BlockingClient
from tests.actors.state.state_process import StateProcess
from tests.actors.state.stopped_member import NAMES, write_follower


def contents(directory):
    return {path.name: (path.read_bytes(), path.stat().st_mtime_ns) for path in directory.iterdir()}


@pytest.fixture
def follower(tmp_path):
    """The directory of a follower that has stored five entries and recorded three of them as committed."""
    directory = tmp_path / "state@m2"
    write_follower(directory)
    return directory


def test_entries_beyond_the_recorded_commit_index_are_included(follower):
    member = read_stopped_member(follower)
    restored = image.restore_state(member.chunks())
    assert [kv.key for kv in restored.machine.store.current_key_values()] == [
        b"key-%d" % index for index in range(1, 6)
    ]
    assert member.unconfirmed_entries == 2
    assert (restored.machine.applied, restored.term, list(restored.members)) == (5, 1, NAMES)
    assert restored.cluster_id == Group.with_initial_members("test", NAMES).cluster_id


def test_no_file_changes_even_after_an_interrupted_write(follower):
    [log] = follower.glob("*.log")
    with log.open("r+b") as file:
        file.seek(4096)
        file.write(b"half a frame")
    (follower / "snapshot.tmp").write_bytes(b"unfinished")
    (follower / "lock").unlink()
    before = contents(follower)
    assert read_stopped_member(follower).machine.applied == 5
    assert contents(follower) == before


def test_a_damaged_log_is_reported(follower):
    [log] = follower.glob("*.log")
    with log.open("r+b") as file:
        file.seek(60)
        file.write(b"XXXX")
    with pytest.raises(UnreadableStateError, match="the log is damaged"):
        read_stopped_member(follower)


def test_a_missing_or_empty_directory_is_reported(tmp_path):
    with pytest.raises(UnreadableStateError, match="No such file"):
        read_stopped_member(tmp_path / "state@m1")
    (tmp_path / "state@m1").mkdir()
    with pytest.raises(UnreadableStateError, match="holds no data"):
        read_stopped_member(tmp_path / "state@m1")
    assert list((tmp_path / "state@m1").iterdir()) == []


@pytest.mark.processes
def test_the_chunks_equal_those_of_a_live_save(tmp_path):
    state = StateProcess(tmp_path, snapshot_every_bytes=1 << 16, segment_bytes=1 << 16).start()
    directory = tmp_path / "actors" / "state@m1"
    try:
        for number in range(40):
            state.send_request(m.TxnRequest(m.Txn([], [m.Put(b"key-%d" % (number % 7), bytes(5000))])))
        with BlockingClient("cli@test") as client:
            live = [chunk.data for chunk in client.stream(state.endpoint, m.SaveRequest())]
        with pytest.raises(UnreadableStateError, match="in use by another process"):
            read_stopped_member(directory)
    finally:
        state.stop()
    assert list(directory.glob("*.snapshot"))
    assert list(read_stopped_member(directory).chunks()) == live
