"""How `kubus status` classifies the members of the datastore."""

import msgspec
import pytest

from kubus.actors.state.messages import Member, MembersReply, StatusReply
from kubus.cluster.control_plane.datastore_health import evaluate_health

pytestmark = pytest.mark.processes

NAMES = ["state@m1", "state@m2", "state@m3"]
COMMITTED = 100


def status(name, **fields):
    healthy = StatusReply(name, "state@m1", 1, 0, 0, 0, 2, applied_index=COMMITTED, members=NAMES)
    return msgspec.structs.replace(healthy, **fields)


def evaluated(third, *, is_active=True):
    statuses = {name: status(name) for name in NAMES[:2]} | ({"state@m3": third} if third else {})
    group = MembersReply("state@m1", [Member(name, True, is_active or name != "state@m3") for name in NAMES])
    return evaluate_health(NAMES, statuses, group, COMMITTED)


def test_a_group_in_step_is_ok():
    assert evaluated(status("state@m3")).health == "ok"


@pytest.mark.parametrize(
    ("third", "is_active", "health", "reason"),
    [
        (None, False, "unreachable", ""),
        (status("state@m3", applied_index=40), True, "behind", "it has applied 40 of 100 log entries"),
        (status("state@m3", alarms=["NOSPACE: full"]), True, "alarm", "NOSPACE: full"),
        (status("state@m3", leader=""), False, "no-leader", "the leader cannot reach this member"),
    ],
)
def test_one_unhealthy_member_degrades_the_group(third, is_active, health, reason):
    found = evaluated(third, is_active=is_active)
    assert found.health == "degraded"
    assert [(each.health, each.reason) for each in found.members] == [("ok", ""), ("ok", ""), (health, reason)]


def test_without_a_leader_the_members_of_the_log_are_listed():
    found = evaluate_health([*NAMES, "state@removed"], {"state@m2": status("state@m2", leader="")}, None, 0)
    assert found.health == "no-quorum"
    assert [each.health for each in found.members] == ["unreachable", "no-leader", "unreachable"]


def test_a_running_state_actor_that_is_not_a_member_is_reported():
    statuses = {"state@m1": status("state@m1"), "state@m2": status("state@m2", leader="")}
    group = MembersReply("state@m1", [Member("state@m1", True)])
    assert evaluate_health(NAMES, statuses, group, COMMITTED).health == "ok"
    found = evaluate_health(NAMES, statuses, group, COMMITTED, running=["state@m2"])
    assert found.health == "degraded"
    assert "`kubus member add state@m2`" in found.members[1].reason
