"""Tests of converting statuses and API objects to dashboard rows."""

import msgspec
import pytest

from kubus.dashboard import rows
from kubus.dashboard.state import OutageTracker
from kubus.dashboard.traffic import RATE_WINDOW_S, TrafficMeter

MADE = "2026-01-01T00:00:00Z"


def pod(**status):
    return {
        "metadata": {"name": "p", "creationTimestamp": MADE},
        "spec": {"containers": [{"name": "c"}]},
        "status": status,
    }


def waiting(reason):
    return {"name": "c", "ready": False, "restartCount": 3, "state": {"waiting": {"reason": reason}}}


def with_init(container, init_status, **status):
    given = pod(initContainerStatuses=[{**init_status, "name": "i"}], **status)
    given["spec"]["initContainers"] = [{"name": "i", **container}]
    return given


RUNS = {"name": "c", "started": True, "ready": True, "restartCount": 2, "state": {"running": {}}}
ENDED = {"name": "c", "state": {"terminated": {"exitCode": 1, "reason": "Error"}}}
GATED = {"type": "PodScheduled", "status": "False", "reason": "SchedulingGated"}


@pytest.mark.parametrize(
    ("given", "columns"),
    [
        (pod(phase="Pending", containerStatuses=[waiting("ContainerCreating")]), ("ContainerCreating", 0, 1, 3)),
        (pod(phase="Running", containerStatuses=[waiting("CrashLoopBackOff")]), ("CrashLoopBackOff", 0, 1, 3)),
        (pod(phase="Running", containerStatuses=[ENDED]), ("Error", 0, 1, 0)),
        (pod(phase="Pending", conditions=[GATED]), ("SchedulingGated", 0, 1, 0)),
        (with_init({}, waiting("CrashLoopBackOff"), phase="Pending"), ("Init:CrashLoopBackOff", 0, 1, 3)),
        (with_init({}, RUNS, phase="Pending"), ("Init:0/1", 0, 1, 2)),
        (with_init({"restartPolicy": "Always"}, RUNS, phase="Running", containerStatuses=[RUNS]), ("Running", 2, 2, 4)),
        (pod(), ("Unknown", 0, 1, 0)),
    ],
)
def test_a_pod_has_the_columns_of_kubectl(given, columns):
    kept = msgspec.convert(given, rows.PodSummary)  # the fields that the informer decodes
    assert rows.pod_row(kept)[1:5] == columns
    kept["metadata"]["deletionTimestamp"] = MADE
    assert rows.pod_row(kept).status == "Terminating"


def test_pod_row_is_a_tuple_without_field_names():
    row = rows.pod_row(pod(phase="Failed", reason="Evicted"), 7.5)
    assert row == ("", "Evicted", 0, 1, 0, 1767225600, 7.5, "", "")


def test_traffic_is_the_increase_within_the_window():
    meter = TrafficMeter(pid=1)
    meter.add_sample(0.0, {"scheduler@m1": {"api.request": 10, "api.stream": 5}, "proxy@w1": {"api.stream": 7}})
    counts = {"scheduler@m1": {"api.request": 30, "api.stream": 5}, "proxy@w1": {"api.stream": 7}}
    assert meter.add_sample(2.0, counts) == {
        "scheduler@m1": {"rate": 10.0, "methods": ["api.request"]},
        "proxy@w1": {"rate": 0, "methods": ["api.stream"]},
    }
    assert meter.add_sample(10.0, counts)["scheduler@m1"]["rate"] == 2.0
    assert meter.add_sample(2.0 + RATE_WINDOW_S, counts)["scheduler@m1"]["rate"] == 0


def test_traffic_omits_the_calls_that_only_observe_an_actor():
    assert TrafficMeter(pid=1).add_sample(0.0, {"cli@me": {"own.methods": 1}}) == {}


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


def test_the_pod_capacity_of_a_node_is_a_quantity():
    node = {"metadata": {"name": "n"}, "spec": {}, "status": {"allocatable": {"pods": "1k"}}}
    assert rows.node_row(node)["room"] == 1000
