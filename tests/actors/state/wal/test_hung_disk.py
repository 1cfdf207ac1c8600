"""A leader whose disk hangs keeps sending heartbeats, but cannot acknowledge writes."""

import functools
import time

import pytest

from kubus.actors.state import messages as m
from kubus.actors.state.group import handover
from kubus.actors.state.mvcc.watch_index import prefix_end
from kubus.bus import DeadlineExceeded, Unavailable
from kubus.runtime.system.disk import DirectoryFile
from tests.actors.state.state_group import StateGroup, eventually

pytestmark = pytest.mark.processes


def put(key):
    return m.TxnRequest(m.Txn([], [m.Put(key, b"v")]))


def hang_while(file):
    sync = DirectoryFile.sync

    def hanging(self):
        while file.exists():
            time.sleep(0.01)
        sync(self)

    DirectoryFile.sync = hanging


def hangs(member):
    return member.path / f"{member.name} hangs"


@pytest.fixture
def group(tmp_path):
    made = StateGroup(tmp_path, is_patient=True)
    for member in made.members.values():
        member.before = functools.partial(hang_while, hangs(member))
    yield made.start()
    made.stop()


def test_leader_with_a_hung_disk_transfers_leadership_and_follows_later(group):
    leader = group.wait_for_leader()
    leader.send_request(put(b"/before"))
    hangs(leader).touch()
    with pytest.raises((DeadlineExceeded, Unavailable)):
        leader.send_request(put(b"/unknown"), timeout_s=20.0)
    successor = group.wait_for_leader(besides=leader.name)
    successor.send_request(put(b"/meanwhile"))
    assert "a disk write is hanging; transferring leadership" in leader.log
    hangs(leader).unlink()
    eventually(group.agree)
    keys = [kv.key for kv in leader.send_request(m.RangeRequest(m.Range(b"/", prefix_end(b"/")))).result.kvs]
    assert keys == [b"/before", b"/meanwhile", b"/unknown"], "it was stored by the others, and so it happened"


def test_follower_with_a_hung_disk_does_not_block_the_group(group):
    leader = group.wait_for_leader()
    follower = next(member for member in group.members.values() if member is not leader)
    hangs(follower).touch()
    end_s = time.monotonic() + 1.2 * handover.HUNG_WRITE_THRESHOLD_S  # in which a leader would have given up
    while time.monotonic() < end_s:
        leader.send_request(put(b"/k"))
    assert group.wait_for_leader(besides=follower.name) is leader
    hangs(follower).unlink()
    eventually(group.agree)
