"""How many control-plane nodes may fail."""

import pytest

from kubus.cluster.control_plane.datastore_health import NO_QUORUM, OK, DatastoreHealth, MemberHealth
from kubus.cluster.control_plane.tolerance import evaluate_tolerance

ROLES = ("state", "apiserver", "scheduler", "controller-manager")


def lines(count, *, down=(), missing=(), learners=(), reached=None, health=OK):
    nodes = [f"m{number}" for number in range(1, count + 1)]
    actors = {f"{role}@{node}": f"{role}@{node}" not in down for node in nodes for role in ROLES}
    members = [
        MemberHealth(name, "unreachable" if name in down else OK, votes=name not in learners)
        for name in (f"state@{node}" for node in nodes)
    ]
    present = {name: serves for name, serves in actors.items() if name not in missing}
    return evaluate_tolerance(DatastoreHealth(health, "state@m1", members), present, reached or {}).describe()


@pytest.mark.parametrize(("count", "may_fail"), [(1, 0), (2, 0), (3, 1), (4, 1), (5, 2)])
def test_a_healthy_control_plane_is_limited_by_its_quorum(count, may_fail):
    assert lines(count) == [f"control plane: {may_fail} of {count} nodes may fail"]


def test_a_failed_member_uses_up_one():
    assert lines(5, down=["state@m2"]) == [
        "control plane: degraded, 1 of 5 nodes may fail",
        "  state@m2 is not healthy: unreachable",
    ]


def test_a_learner_adds_nothing():
    assert lines(3, learners=["state@m3"]) == ["control plane: 0 of 3 nodes may fail"]


def test_none_may_fail_without_a_quorum():
    assert "degraded, 0 of 3" in lines(3, down=["state@m2", "state@m3"], health=NO_QUORUM)[0]


def test_a_failed_scheduler_counts_only_if_too_few_remain():
    assert lines(3, down=["scheduler@m2"])[0] == "control plane: degraded, 1 of 3 nodes may fail"
    assert lines(3, down=["scheduler@m2"], missing=["scheduler@m3"]) == [
        "control plane: degraded, 0 of 3 nodes may fail",
        "  scheduler@m2 is not serving",
        "  only m1 can serve as scheduler",
    ]


def test_a_role_that_only_one_node_has_is_a_limit_and_no_fault():
    assert lines(3, missing=["controller-manager@m2", "controller-manager@m3"]) == [
        "control plane: 0 of 3 nodes may fail",
        "  only m1 can serve as controller-manager",
    ]


def test_the_machine_that_reaches_the_fewest_api_servers_decides():
    reached = {f"w{number}": ["apiserver@m1"] for number in range(7)} | {
        "old": None,
        "m1": ["apiserver@m1", "apiserver@m2"],
    }
    assert lines(3, reached=reached) == [
        "control plane: degraded, 0 of 3 nodes may fail",
        "  w0, w1, w2, w3, w4 and 2 more cannot reach the API server on m2, m3",
        "  m1 cannot reach the API server on m3",
        "  not checked: which API servers old can reach",
    ]


def test_nobody_is_blamed_for_missing_an_api_server_that_is_down():
    found = lines(3, down=["apiserver@m3"], reached={"w1": ["apiserver@m1", "apiserver@m2"]})
    assert found == ["control plane: degraded, 1 of 3 nodes may fail", "  apiserver@m3 is not serving"]
