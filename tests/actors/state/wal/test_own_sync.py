"""Which writes are synced in the loop's own thread: the rule, and a process that follows it."""

import asyncio
import threading
import time

import pytest

from kubus.actors.state import messages as m
from kubus.actors.state.wal.batch_writer import (
    FAST_SYNC_LIMIT_S,
    MAX_INLINE_ENTRIES,
    MAX_INLINE_ENTRY_BYTES,
    REQUIRED_FAST_SYNCS,
    EventLoopFsyncPolicy,
)
from kubus.bus import Client, RemoteError
from kubus.runtime.system.disk import DirectoryFile
from tests.actors.state.state_group import StateGroup
from tests.actors.state.state_process import StateProcess


def put(key):
    return m.TxnRequest(m.Txn([], [m.Put(key, b"v")]))


def after(*took_s):
    own = EventLoopFsyncPolicy()
    for each in took_s:
        own.record_sync_duration(each)
    return own


QUICK = (FAST_SYNC_LIMIT_S / 2,) * REQUIRED_FAST_SYNCS


@pytest.mark.parametrize(
    "took_s, sizes_bytes, waiting, is_worth",
    [
        (QUICK, [1000], 1, True),
        (QUICK, [1000] * MAX_INLINE_ENTRIES, MAX_INLINE_ENTRIES, True),
        (QUICK[1:], [1000], 1, False),  # not known well enough
        ((*QUICK, FAST_SYNC_LIMIT_S), [1000], 1, False),  # it was slow just now
        ((*QUICK, FAST_SYNC_LIMIT_S, *QUICK), [1000], 1, True),
        (QUICK, [1000], 2, False),  # another one waits
        (QUICK, [1000] * (MAX_INLINE_ENTRIES + 1), MAX_INLINE_ENTRIES + 1, False),
        (QUICK, [MAX_INLINE_ENTRY_BYTES], 1, False),
        (QUICK, [], 0, False),  # nobody waits for it
    ],
)
def test_a_small_write_that_is_alone_is_synced_here_while_the_disk_is_quick(took_s, sizes_bytes, waiting, is_worth):
    assert after(*took_s).should_sync_inline(sizes_bytes, waiting) is is_worth


def record_syncs(path):
    """Make a member report the threads in which it syncs, and treat its disk as slow while a marker file exists."""

    def install():
        sync, took = DirectoryFile.sync, EventLoopFsyncPolicy.record_sync_duration

        def recording_sync(file):
            sync(file)
            with (path / "syncs").open("a") as out:
                out.write(threading.current_thread().name + "\n")

        DirectoryFile.sync = recording_sync
        EventLoopFsyncPolicy.record_sync_duration = lambda own, seconds: took(
            own, FAST_SYNC_LIMIT_S if (path / "slow").exists() else 0.0
        )

    return install


def syncs(path):
    """Return the threads of the syncs since the last call."""
    found = (path / "syncs").read_text().split()
    (path / "syncs").write_text("")
    return found


@pytest.fixture
def state(tmp_path):
    process = StateProcess(tmp_path, before=record_syncs(tmp_path))
    yield process.start()
    process.kill()


@pytest.mark.processes
def test_a_group_of_one_syncs_lone_writes_in_its_loop_and_others_beside_it(state, tmp_path):
    def own_syncs_of(count, limit_s=20.0):
        """Write one by one until so many were synced in the loop."""
        end_s, found = time.monotonic() + limit_s, 0
        while found < count and time.monotonic() < end_s:
            state.send_request(put(b"k"))
            found += syncs(tmp_path).count("MainThread")
        return found

    assert own_syncs_of(3) == 3
    (tmp_path / "slow").touch()
    state.send_request(put(b"slow"))
    (tmp_path / "slow").unlink()
    syncs(tmp_path)
    for _ in range(REQUIRED_FAST_SYNCS - 1):
        state.send_request(put(b"k"))
    assert set(syncs(tmp_path)) <= {"disk"}, "not before the disk has been quick for a while"
    assert own_syncs_of(3) == 3
    asyncio.run(write_at_once(state.endpoint, 200))
    assert syncs(tmp_path).count("disk") > 0
    state.kill()
    state.start()
    assert state.send_request(m.RangeRequest(m.Range(b"/", b"0", count_only=True))).result.count == 200


async def write_at_once(endpoint, count):
    client = Client("apiserver@m1")
    await asyncio.gather(*(client.request(endpoint, put(b"/%d" % number)) for number in range(count)))
    client.close()


@pytest.mark.processes
def test_members_that_owe_others_a_sign_of_life_never_sync_in_their_loops(tmp_path):
    group = StateGroup(tmp_path, is_patient=True)
    for member in group.members.values():
        member.before = record_syncs(tmp_path)
    try:
        group.start()
        leader = group.wait_for_leader()
        syncs(tmp_path)
        for number in range(3 * REQUIRED_FAST_SYNCS):
            leader.send_request(put(b"/%d" % number))
        found = syncs(tmp_path)
        assert "disk" in found and "MainThread" not in found
    finally:
        group.stop()


@pytest.mark.processes
def test_one_txn_in_a_message_is_answered_as_each_of_several_is(state):
    def commit(*txns):
        return state.send_request(m.TxnsRequest(list(txns))).outcomes

    absent = m.Compare(b"/a", "mod", "=", 0)
    write, read = m.Txn([absent], [m.Put(b"/a", b"1")], [m.Range(b"/a")]), m.Txn([], [m.Range(b"/a")])
    (outcome,) = commit(write)
    assert outcome.reply.result.succeeded and outcome.error is None
    assert commit(write) == commit(write, write)[:1]
    assert commit(read) == commit(read, read)[:1]
    for refused in (m.Txn([], [m.Put(b"", b"")]), m.Txn([], [m.Put(b"/a", b"", 7)])):
        kind = commit(refused, refused)[0].error[3]
        with pytest.raises(RemoteError) as error:
            commit(refused)
        assert error.value.kind == kind
