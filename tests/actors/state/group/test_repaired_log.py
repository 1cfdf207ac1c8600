"""A member whose log is damaged does what its message advises."""

import os
import re

import pytest

from kubus.actors.state import messages as m
from kubus.bus import RemoteError
from tests.actors.state.state_group import StateGroup, eventually
from tests.actors.state.state_process import StateProcess

pytestmark = pytest.mark.processes


def put(key):
    return m.TxnRequest(m.Txn([], [m.Put(key, b"value")]))


def write(group, key):
    eventually(lambda: group.wait_for_leader().send_request(put(key)))


def directory_of(member):
    return member.path / "actors" / member.name


def damage_and_truncate(member, key):
    """Damage the frame with a key, let the member refuse to start, and truncate as it advises."""
    member.kill()
    (log,) = directory_of(member).glob("*.log")
    with log.open("r+b") as file:
        file.seek(file.read().index(key))
        file.write(b"XXXX")
    member.launch()
    member.process.join()
    os.truncate(log, int(re.findall(r"truncate this file to (\d+) bytes", member.log)[-1]))


@pytest.fixture
def group(tmp_path):
    started = StateGroup(tmp_path, is_patient=True, segment_bytes=1 << 20)
    try:
        started.start()
        for number in range(10):
            write(started, b"key-%d" % number)
        eventually(started.agree)
        yield started
    finally:
        started.stop()


def followers(group):
    leader = group.wait_for_leader()
    return [member for member in group.members.values() if member is not leader]


def test_a_follower_catches_up_under_the_same_leader_and_votes_again(group, tmp_path):
    leader, (repaired, _) = group.wait_for_leader(), followers(group)
    term = group.status(leader.name).term
    damage_and_truncate(repaired, b"key-3")
    assert f"then run `kubus restart {repaired.name} --data-dir {tmp_path}`" in repaired.log
    repaired.start()
    eventually(lambda: group.agree() and not (directory_of(repaired) / "damaged").exists())
    assert (group.status(leader.name).term, group.status(repaired.name).alarms) == (term, [])
    leader.kill()
    write(group, b"after")


def test_it_does_not_elect_a_member_that_lacks_the_entries_it_lost(group):
    leader, (repaired, lagging) = group.wait_for_leader(), followers(group)
    lagging.kill()
    for key in (b"only-on-two", b"later"):
        leader.send_request(put(key))
    leader.kill()
    damage_and_truncate(repaired, b"only-on-two")
    repaired.start()
    lagging.start()
    eventually(lambda: f"until it has contacted {leader.name};" in "".join(group.status(repaired.name).alarms))
    assert not group.status(repaired.name).can_vote
    leader.start()
    assert group.send_to_leader(m.RangeRequest(m.Range(b"only-on-two"))).result.count == 1
    eventually(lambda: group.agree() and group.status(repaired.name).can_vote)


def test_a_truncation_is_noticed_without_an_earlier_refusal(group):
    repaired, _ = followers(group)
    repaired.kill()
    (log,) = directory_of(repaired).glob("*.log")
    os.truncate(log, log.read_bytes().index(b"key-3"))
    repaired.start()
    eventually(lambda: "this member has caught up and is voting again" in repaired.log)
    eventually(group.agree)


def test_a_first_member_does_not_lead_alone_after_losing_the_entries_that_added_the_others(tmp_path):
    group = StateGroup(tmp_path, size=2, initial_members=["state@m1"], segment_bytes=1 << 20)
    first, second = group.members.values()
    try:
        first.start().send_request(put(b"while-alone"))
        second.start()
        first.send_request(m.MemberAddRequest(second.name), sender="cli@test")
        write(group, b"in-a-group")
        second.kill()
        damage_and_truncate(first, b"while-alone")
        with pytest.raises(RemoteError, match="not the leader"):
            first.start().send_request(put(b"split-brain"))
        second.start()
        assert group.send_to_leader(m.RangeRequest(m.Range(b"in-a-group"))).result.count == 1
    finally:
        group.stop()


def test_the_only_member_does_not_use_the_lost_revisions_again(tmp_path):
    member = StateProcess(tmp_path, segment_bytes=1 << 20).start()
    try:
        seen = [member.send_request(put(b"key-%d" % number)).revision for number in range(6)][-1]
        damage_and_truncate(member, b"key-3")
        revision = member.start().send_request(put(b"after")).revision
        assert revision > seen
        with pytest.raises(RemoteError, match="has been compacted"):
            member.send_request(m.RangeRequest(m.Range(b"key-0", revision=seen)))
        member.kill()
        found = member.start().send_request(m.RangeRequest(m.Range(b"a", b"z")))
        assert [kv.key for kv in found.result.kvs] == [b"after", b"key-0", b"key-1", b"key-2"]
        assert found.revision == revision
    finally:
        member.kill()


def test_a_member_follows_a_leader_that_joined_while_it_was_down(group):
    leader, (absent, _) = group.wait_for_leader(), followers(group)
    absent.kill()
    newcomer = group.start_another("state@m4")
    leader.send_request(m.MemberAddRequest(newcomer.name))
    leader.send_request(m.MoveLeaderRequest(newcomer.name))
    absent.start()
    eventually(lambda: group.status(absent.name).leader == newcomer.name and group.agree())
