"""Tests of verdicts, and of serializing timelines."""

import msgspec
import pytest
from msgspec.structs import replace

from kubus.actors.kubelet.messages import SPARED_VOLUME
from kubus.chaos.observations import CustomActorRecord, Outage
from kubus.chaos.timeline import Timeline
from kubus.chaos.verdict import evaluate_timeline
from tests.kubus.chaos.timelines import timeline

KUBELET = CustomActorRecord("kubelet@w1", is_selected=True, has_served=True, calls=1)


@pytest.mark.parametrize(
    ("changes", "said"),
    [
        (
            {},
            "passed: the cluster kept 2 acknowledged objects, ran 3 rollouts, passed 4 probes (longest outage 0.00 s, "
            "slowest 0.00 s); 3 faults struck meanwhile (kill state@m1; ",
        ),
        ({"found": ["a"]}, "failed: 1 of 2 acknowledged objects were lost: b"),
        ({"found": None}, "failed: the test objects could not be read"),
        ({"behind": "1 of 2 Pods are ready"}, "failed: the last rollout did not converge: 1 of 2 Pods are ready"),
        ({"behind": None}, "failed: the last rollout did not converge: its status is unknown"),
        (
            {"outages": [Outage(0, 0.1, ""), Outage(0.5, 5.5, "exit status 1")]},
            "failed: the probe failed for 5.00 s from 0.5 s; the limit is 2 s; last attempt: exit status 1",
        ),
        ({"outages": [Outage(1, 3, "exit status 1")]}, "passed: "),
        ({"outages": [Outage(1, 1, "exit status 1")], "gap_s": 0}, "failed: the probe failed"),
        ({"answers": [0.5, 5.5], "gap_s": 0}, "passed: "),
        ({"unreplaced": "Pod a had no ready replacement"}, "failed: Pod a had no ready replacement"),
        ({"left": "a namespace is still there"}, "failed: a namespace is still there"),
        ({"answers": [], "probe": ""}, "passed: "),
        ({"events": []}, "inconclusive: kill state@m1: the fault did not take effect; pause kubelet@w1 for 1.5 s: "),
        ({"events": [], "steps": []}, "inconclusive: no fault struck while the cluster was working"),
        ({"custom_actors": [CustomActorRecord("a@w1", False, True, down="failed")]}, "failed: a@w1 did not recover"),
        ({"custom_actors": [CustomActorRecord("a@w1", False, True)]}, "passed: the cluster"),
        ({"custom_actors": [replace(KUBELET, last_work_s=0.5)]}, "inconclusive: no fault struck while kubelet was"),
        ({"custom_actors": [replace(KUBELET, last_work_s=3.0)]}, "passed: kubelet answered 1 call, passed 4 probes"),
        ({"events": [], "found": []}, "failed: 2 of 2 acknowledged objects were lost: a, b"),
    ],
)
def test_verdict_lists_passed_and_failed_checks(changes, said):
    assert str(evaluate_timeline(timeline(**changes))).startswith(said)


def test_a_timeline_is_read_as_it_was_written():
    written = timeline(outages=[Outage(1, 2, "exit status 1")])
    written.conclude(evaluate_timeline(written))
    assert written.held
    assert msgspec.json.decode(written.json(), type=Timeline) == written


@pytest.mark.parametrize(("changes", "word"), [({}, "held"), ({"found": []}, "broken"), ({"events": []}, "unproved")])
def test_the_field_verdict_keeps_its_released_form(changes, word):
    run = timeline(**changes)
    run.conclude(evaluate_timeline(run))
    stored = msgspec.json.decode(run.json())["verdict"]
    assert stored["outcome"] == word and str(run.verdict) == f"{word}: {'; '.join(stored['reasons'])}"


def test_a_verdict_names_the_volumes_that_a_power_loss_has_spared():
    run = timeline()
    run.events = [replace(event, text=f"db-0: volume data {SPARED_VOLUME}, stopped") for event in run.events]
    assert str(evaluate_timeline(run)).endswith("; volume data could not lose power, because it is no virtual disk")
