"""A missed deadline on a starved machine is inconclusive, and lost or wrong data always fails."""

import os

import pytest

from kubus.chaos.checks.observations import ContainerCrash, Outage, WorkloadRecord
from kubus.chaos.checks.verdict import evaluate_timeline
from kubus.chaos.faults import PauseFault
from kubus.chaos.history.checks import Anomaly, Judgement
from kubus.chaos.observing import load
from tests.kubus.chaos.timelines import KILL, actor, struck

STARVED = "this machine was starved of CPU, with 45 runnable threads for each core"
LATE, LOST = "no write was acknowledged in 60 s", Judgement((Anomaly("lost", "a write was lost"),))


def judged(run, starved=range(100)):
    run.watched_s, run.load = 100.0, [(second + 1.0, 45.0 if second in starved else 1.0) for second in range(100)]
    return evaluate_timeline(run)


@pytest.mark.parametrize(
    "changes",
    [
        {"unreplaced": "db had only 0 of 1 Pods ready"},
        {"workload": WorkloadRecord("set", unavailable=LATE)},
        {"behind": "one Pod is pending"},
        {"found": None},
        {"left": "the namespace remains"},
        {"probe": "true", "outages": [Outage(20, 30, "timed out")]},
        {"probe": "true", "degraded_probe": "the probe still fails"},
        {"custom_actors": [actor(down="starting")]},
        {"custom_actors": [actor(stuck_keys=["default/a"])]},
    ],
    ids=lambda changes: "-".join(changes),
)
def test_a_missed_deadline_fails_only_if_the_machine_had_time(changes):
    calm, starved = judged(struck(KILL, **changes), ()), judged(struck(KILL, **changes))
    assert (calm.outcome, starved.outcome) == ("failed", "inconclusive")
    assert STARVED in str(starved) and set(calm.reasons) < set(starved.reasons)


@pytest.mark.parametrize(
    "changes",
    [
        {"workload": WorkloadRecord("set", unavailable=LATE, check=LOST)},
        {"found": ["a"], "behind": "one Pod is pending"},
        {"custom_actors": [actor(crashes=1, down="backoff")]},
        {"custom_actors": [actor(crashes=3, down="backoff", is_selected=False)]},
        {"custom_actors": [actor(failing_keys=["default/a: KeyError: 'size'"])]},
    ],
)
def test_a_loss_or_a_crash_fails_on_a_starved_machine_too(changes):
    verdict = judged(struck(KILL, **changes))
    assert verdict.outcome == "failed" and STARVED not in str(verdict)


@pytest.mark.parametrize(
    "changes",
    [
        {"unreplaced": "db had only 0 of 1 Pods ready"},
        {"workload": WorkloadRecord("set", unavailable=LATE)},
        {"probe": "true", "outages": [Outage(20, 30, "refused")]},
        {"probe": "true", "degraded_probe": "the probe still fails"},
    ],
    ids=lambda changes: "-".join(changes),
)
@pytest.mark.parametrize(
    ("at_s", "exit_code", "reason", "outcome"),
    [
        (25, 1, "Error", "failed"),
        (25, 137, "OOMKilled", "failed"),
        (25, 137, "Error", "inconclusive"),  # a fault, or a liveness probe with its own deadline
        (5, 1, "Error", "inconclusive"),  # it has recovered from that
    ],
)
def test_an_application_that_crashes_meanwhile_has_not_only_missed_a_deadline(
    changes, at_s, exit_code, reason, outcome
):
    crash = ContainerCrash("db-0", "db", at_s, exit_code, reason, "the log is damaged")
    assert judged(struck(KILL, crashes=[crash], **changes)).outcome == outcome


@pytest.mark.parametrize(("for_s", "outcome"), [(5, "failed"), (20, "inconclusive")])
def test_a_crash_during_a_lasting_fault_may_be_its_intended_effect(for_s, outcome):
    crash = ContainerCrash("db-0", "db", 25, 1, "Error", "")
    assert judged(struck(PauseFault("kubelet@w1", for_s), crashes=[crash], unreplaced="down")).outcome == outcome


def test_a_crash_of_the_application_says_nothing_about_a_deadline_of_the_cluster():
    crash = ContainerCrash("db-0", "db", 25, 1, "Error", "")
    assert judged(struck(KILL, crashes=[crash], behind="one Pod is pending")).outcome == "inconclusive"


def test_only_the_load_during_the_deadline_counts():
    assert judged(struck(KILL, KILL, unreplaced="down"), range(20)).outcome == "failed"
    assert judged(struck(KILL, KILL, unreplaced="down"), range(50, 55)).outcome == "failed"
    assert judged(struck(KILL, KILL, unreplaced="down"), range(50, 90)).outcome == "inconclusive"


def test_an_excused_outage_does_not_hide_a_shorter_one():
    run = struck(KILL, probe="true", outages=[Outage(20, 30, "timed out"), Outage(50, 53, "refused")])
    assert judged(run, range(20, 30)).reasons == (
        "the probe failed for 3.00 s from 50.0 s; the limit is 2 s; last attempt: refused",
    )


def test_the_load_is_the_current_number_of_runnable_threads_or_else_the_load_average(tmp_path, monkeypatch):
    monkeypatch.setattr(load, "LOAD_FILE", tmp_path / "loadavg")
    monkeypatch.setattr(os, "cpu_count", lambda: 2)
    monkeypatch.setattr(os, "getloadavg", lambda: (6.0, 0.0, 0.0))
    assert load.read_load() == 3
    load.LOAD_FILE.write_text("0.52 0.58 0.59 90/1234 5678\n")
    assert load.read_load() == 45
