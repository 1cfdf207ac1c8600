"""Bootstrap of a group. A member that starts late must not create a second group."""

import pytest

from kubus.actors.state import messages as m
from kubus.runtime.process.exits import EXIT_CANNOT_SERVE
from tests.actors.state.state_group import StateGroup, eventually
from tests.actors.state.state_process import StateProcess

pytestmark = pytest.mark.processes

NAMES = ["state@m1", "state@m2", "state@m3"]


@pytest.fixture
def group(tmp_path):
    made = StateGroup(tmp_path)
    yield made
    made.stop()


def put(value):
    return m.TxnRequest(m.Txn([], [m.Put(b"k", value)]))


def read(member):
    return member.send_request(m.RangeRequest(m.Range(b"k"))).result.kvs[0].value


def waits(member):
    """Return how often a member has logged that it waits for another initial member."""
    return member.log.count("waiting for another initial member") if member.log_path.exists() else 0


def refusal(member):
    """Wait until a member exits, and return its error message."""
    member.process.join(20)
    assert member.process.exitcode == EXIT_CANNOT_SERVE
    return member.log


def test_members_that_come_late_do_not_found_a_second_group(group, tmp_path):
    alone = StateProcess(tmp_path, name="state@m1", names=NAMES[:1]).start()
    alone.send_request(put(b"old"))
    alone.kill()
    for member in group.members.values():
        member.launch()
    for late in NAMES[1:]:
        assert "bootstrapped without" in refusal(group.members[late])
    assert read(group.members["state@m1"]) == b"old"


def test_no_leader_is_elected_before_all_initial_members_meet_despite_crashes(group):
    first, second, third = group.members.values()
    first.launch()
    second.launch()
    eventually(lambda: waits(first) and waits(second))
    second.kill()
    second.launch()
    eventually(lambda: waits(second) > 1)
    assert group.leader() is None
    third.launch()
    eventually(group.leader)
    # Two members can elect a leader while the other one has yet to confirm the cluster ID.
    eventually(lambda: all("the Raft group is bootstrapped" in member.log for member in (first, second)))
    for member in group.members.values():
        member.kill()
    first.launch()
    second.launch()
    eventually(lambda: group.leader(besides="state@m3"))
