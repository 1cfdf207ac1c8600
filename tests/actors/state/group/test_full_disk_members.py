"""A member whose disk fills up at any of its writes raises an alarm, and continues when there is space."""

import errno
import os
from fnmatch import fnmatch

import pytest

from kubus.actors.state import committer
from kubus.actors.state import messages as m
from kubus.actors.state.wal import disk_space
from kubus.bus import RemoteError
from kubus.runtime.system.disk import DirectoryDisk
from tests.actors.state.state_group import StateGroup, eventually
from tests.actors.state.state_process import StateProcess

pytestmark = pytest.mark.processes


@pytest.fixture
def fill(tmp_path, monkeypatch):
    """Return a function that makes the creation of the matching files fail, in the members that start afterwards."""
    record, create = tmp_path / "full", DirectoryDisk.create

    def create_unless_full(disk, name):
        if fnmatch(f"{disk.path.name}/{name}", record.read_text()):
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC), name)
        return create(disk, name)

    def set_pattern(pattern):
        record.with_suffix(".new").write_text(pattern)
        record.with_suffix(".new").replace(record)

    set_pattern("")
    monkeypatch.setattr(DirectoryDisk, "create", create_unless_full)
    for module in (committer, disk_space):
        monkeypatch.setattr(module, "DISK_SPACE_POLL_S", 0.02)
    return set_pattern


def put(key, value=b"v"):
    return m.TxnRequest(m.Txn([], [m.Put(key, value)]))


def keys_of(member):
    reply = member.send_request(m.RangeRequest(m.Range(b"\0", b"\0", keys_only=True), serializable=True))
    return [kv.key for kv in reply.result.kvs]


def wait_for_alarm(group, name, file):
    eventually(lambda: any(alarm.startswith("NOSPACE") and file in alarm for alarm in group.status(name).alarms))


def test_a_joining_member_waits_for_space_at_each_step(tmp_path, fill):
    group = StateGroup(tmp_path, size=1, is_patient=True).start()
    try:
        leader = group.wait_for_leader()
        leader.send_request(put(b"before"))
        leader.send_request(m.DefragmentRequest(), sender="cli@m1")
        leader.kill()
        leader.start()  # its log now begins after the snapshot, so a new member needs that
        fill("state@m2/births.tmp")
        joining = group.start_another("state@m2")
        leader.send_request(m.MemberAddRequest(joining.name, as_learner=True), sender="cli@m1")
        for file in ("births.tmp", "group.tmp", "incoming.tmp", "segment.tmp"):
            fill(f"state@m2/{file}")
            wait_for_alarm(group, joining.name, file)
        leader.send_request(put(b"during"))
        fill("")
        eventually(lambda: group.agree() and not group.status(joining.name).alarms)
        assert keys_of(joining) == [b"before", b"during"]
        joining.kill()
        joining.start()
        eventually(lambda: keys_of(joining) == [b"before", b"during"])

        fill("state@m1/births.tmp")
        joining.kill()
        leader.send_request(m.MemberRemoveRequest(joining.name), sender="cli@m1")
        wait_for_alarm(group, leader.name, "births.tmp")
        fill("")
        eventually(lambda: not group.status(leader.name).alarms)
        assert joining.name not in (tmp_path / "actors/state@m1/births").read_text()
    finally:
        group.stop()


def test_an_initial_member_waits_for_space_to_finish_the_bootstrap(tmp_path, fill):
    group = StateGroup(tmp_path, size=2, is_patient=True)
    try:
        group.members["state@m1"].start()
        fill("state@m1/group.tmp")
        group.members["state@m2"].start()
        wait_for_alarm(group, "state@m1", "group.tmp")
        fill("")
        group.wait_for_leader().send_request(put(b"key"))
    finally:
        group.stop()


def test_a_snapshot_that_cannot_be_created_is_an_error_of_the_request(tmp_path, fill):
    member = StateProcess(tmp_path).start()
    try:
        member.send_request(put(b"key"))
        fill("*/snapshot.tmp")
        with pytest.raises(RemoteError, match="no disk space for a snapshot"):
            member.send_request(m.DefragmentRequest(), sender="cli@m1")
        fill("")
        member.send_request(m.DefragmentRequest(), sender="cli@m1")
    finally:
        member.kill()
