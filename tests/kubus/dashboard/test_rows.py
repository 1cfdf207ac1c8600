"""Tests of converting statuses and API objects to dashboard rows."""

import pytest

from kubus.dashboard import rows
from kubus.dashboard.state import OutageTracker

MADE = "2026-01-01T00:00:00Z"


def pod(**status):
    return {
        "metadata": {"name": "p", "creationTimestamp": MADE},
        "spec": {"containers": [{"name": "c"}]},
        "status": status,
    }


def waiting(reason):
    return {"name": "c", "ready": False, "restartCount": 3, "state": {"waiting": {"reason": reason}}}


@pytest.mark.parametrize(
    ("given", "status"),
    [
        (pod(phase="Pending", containerStatuses=[waiting("ContainerCreating")]), "Pending"),
        (pod(phase="Running", containerStatuses=[waiting("CrashLoopBackOff")]), "CrashLoopBackOff"),
        (pod(phase="Failed", reason="Evicted"), "Evicted"),
        (pod(), "Unknown"),
    ],
)
def test_pod_status_shows_the_most_relevant_reason(given, status):
    assert rows.pod_display_status(given) == status
    given["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z"
    assert rows.pod_display_status(given) == "Terminating"


def test_pod_row_is_a_tuple_without_field_names():
    crashing = {**waiting("CrashLoopBackOff"), "ready": True}
    assert rows.pod_row(pod(containerStatuses=[crashing]), 7.5) == ("", "CrashLoopBackOff", 1, 1, 3, 1767225600, 7.5)


def test_traffic_is_the_increase_since_the_last_sample():
    before = {"scheduler@m1": {"api.request": 10, "api.stream": 5}, "kubelet@w1": {"api.request": 7}}
    now = {"scheduler@m1": {"api.request": 30, "api.stream": 5}, "kubelet@w1": {"api.request": 7}}
    assert rows.traffic_rows(before, now, 2.0) == {"scheduler@m1": {"rate": 10.0, "methods": ["api.request"]}}


def test_restarted_actor_counts_from_zero():
    before = {"scheduler@m1": {"api.request": 100}}
    assert rows.traffic_rows(before, {"scheduler@m1": {"api.request": 4}}, 1.0)["scheduler@m1"]["rate"] == 4.0


def test_an_outage_lasts_from_the_first_sign_to_serving():
    outages = OutageTracker()
    assert outages.record_state("state@m1", "serving", 1.0) is None
    assert outages.record_state("state@m1", "killed", 2.0) is None
    assert outages.record_state("state@m1", "exited", 2.5) is None
    assert outages.record_state("state@m1", "starting", 2.6) is None
    assert outages.record_state("state@m1", "serving", 3.5) == 1.5
    assert outages.record_state("state@m1", "serving", 4.0) is None


def test_node_and_link_outages_are_tracked_separately():
    outages = OutageTracker()
    assert outages.record_state("link of w1", "disconnected", 1.0) is None
    assert outages.record_state("node w1", "not ready", 5.0) is None
    assert outages.record_state("link of w1", "connected", 6.0) == 5.0
    assert outages.record_state("node w1", "ready", 7.0) == 2.0
