"""The decisions of an advance of time: whether a cluster may be advanced, is quiet, and which timer is next."""

import pytest

from kubus.api.config import ClusterConfig, NodeConfig, StateConfig
from kubus.cluster.time_advance import quiet
from kubus.cluster.time_advance.service import refusal_reason
from kubus.runtime.messages import Activity, NextTimer

pytestmark = pytest.mark.processes

QUIET = {
    "state@m1": Activity([], revision=7, leader=True, sent_items={"a": 3}),
    "apiserver@m1": Activity([], revision=7, read_items={"a": 3}, sent_items={"b": 2, "external": 9}),
    "scheduler@m1": Activity([], read_items={"b": 2}, leader=True),
    "scheduler@m2": Activity([], leader=False),
}


def test_a_cluster_without_work_is_quiet():
    assert quiet.busy_reasons(QUIET) == []


@pytest.mark.parametrize(
    ("name", "report", "reason"),
    [
        ("scheduler@m2", Activity(["is starting"]), "is starting"),
        ("state@m2", Activity([], revision=6, leader=False), "is at revision 6, but the datastore is at 7"),
        ("scheduler@m2", Activity([], read_items={"b": 1}), "has not received all events of its watches"),
        ("scheduler@m2", Activity([], read_items={"opening": 0}), "has not received all events of its watches"),
        ("widgets@w1", Activity([], leader=False), "its role has no leader"),
    ],
)
def test_each_kind_of_work_is_reported(name, report, reason):
    assert quiet.busy_reasons(QUIET | {name: report}) == [f"{name}: {reason}"]


def test_work_between_two_rounds_is_detected():
    after = QUIET | {"scheduler@m2": Activity([], operations=1, leader=False), "kubelet@w2": Activity([])}
    assert quiet.changed_actors(QUIET, QUIET) == []
    assert quiet.changed_actors(QUIET, after) == ["scheduler@m2", "kubelet@w2"]


def test_a_poll_needs_a_step_only_after_a_change():
    reports = {
        "a@m1": Activity([], next_timer=NextTimer(60, "cron")),
        "b@m1": Activity([], next_poll=NextTimer(15, "hpa")),
    }
    assert quiet.next_timer(reports, has_changes=False) == NextTimer(60, "a@m1: cron")
    assert quiet.next_timer(reports, has_changes=True) == NextTimer(15, "b@m1: hpa")


@pytest.mark.parametrize(
    ("node", "state", "reason"),
    [
        ({"runtime": "containerd"}, {}, "real nodes"),
        ({"runtime": "docker"}, {}, "real nodes"),
        ({"runtime": "simulated", "address": "192.0.2.1"}, {}, "several machines"),
        ({"runtime": "simulated"}, {"backend": "etcd"}, "external etcd"),
    ],
)
def test_clusters_with_other_clocks_are_refused(node, state, reason):
    config = ClusterConfig(nodes={"w1": NodeConfig(roles=["kubelet"], **node)}, state=StateConfig(**state))
    assert reason in refusal_reason(config)
