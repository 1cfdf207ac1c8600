"""For how long an exploration waits for a repair, and what it says about that."""

import contextlib
import itertools

import pytest

from kubus.explore import exploration
from kubus.explore.scenario import Action
from kubus.explore.schedule import Schedule
from kubus.explore.states import REPLACED
from tests.kubus.explore.fake_testbed import request_work
from tests.kubus.explore.scripts import on_each_spec, report_of_variants


@pytest.fixture(params=["alone", "offering its replay"], autouse=True)
def job(request, monkeypatch):
    """The fake testbed has one job, which therefore takes its own offers."""
    has_turn = request.param != "alone"
    monkeypatch.setattr(Schedule, "turn_to_offer", lambda self: contextlib.nullcontext(has_turn))
    monkeypatch.setattr(Schedule, "help", lambda self, worker: self._offers.clear())


def resyncing(period_s):
    def script(api):
        api.send("list")
        while not api.is_requested:
            yield 0.1
        while not api.write({"state": "done"}):
            yield period_s

    return script


def handle_once(api):
    """An operator that records its attempt, so that not even a restart repeats it."""
    api.send("list")
    while not api.is_requested:
        yield 0.1
    if not api.stored:
        api.store({"handled": "yes"})
        api.write({"state": "done"})


@pytest.mark.parametrize(("period_s", "options"), [(20, {}), (60, {}), (30, {"patience_s": 40})])
def test_a_repair_at_the_next_resync_passes_and_is_reported_as_late(explore, period_s, options):
    report = explore(resyncing(period_s), step=request_work, **options)
    (outcome,) = report.outcomes
    assert report.verdict.passed and outcome.late_s == pytest.approx(period_s, abs=2)
    assert f"(late: repaired after {outcome.late_s:.0f} s)" in str(outcome)
    assert "Late repairs" in report.conclusion() and report.summary().endswith("1 passed (1 late)")
    assert report.as_json()["outcomes"][0]["late_s"] == pytest.approx(period_s, abs=2)


def test_a_repair_within_the_default_patience_is_not_late(explore):
    report = explore(resyncing(8), step=request_work)
    assert report.verdict.passed and "late" not in str(report).lower()


@pytest.mark.parametrize(
    ("script", "options", "waited_s", "mentions_restart"),
    [(resyncing(600), {}, 65, True), (handle_once, {}, 12, False), (resyncing(30), {"patience_s": 20}, 20, False)],
)
def test_a_finding_says_how_long_kubus_waited(explore, script, options, waited_s, mentions_restart):
    report = explore(script, step=request_work, **options)
    (finding,) = report.findings
    assert finding.waited_s == pytest.approx(waited_s, abs=1)
    for text in (str(finding), report.conclusion()):
        assert f"Kubus waited {finding.waited_s:.0f} s for a repair" in text and "raise --patience" in text
        assert ("A restart of the operator repairs it" in text) == mentions_restart
    assert finding.writes == ("step 1: patch configmaps default/a (500)  <- 500",)


def test_a_check_waits_for_the_resync_too(explore):
    def script(api):
        api.send("list")
        if not api.write({"state": "done"}):
            api.write({"state": "done"})
            yield 30.0
        api.spec_value = "registered"  # stands for a system outside the cluster

    report = explore(script, [Action("is_registered", lambda api: api.spec_value == "registered")])
    assert [round(each.late_s, -1) for each in report.outcomes] == [30] and report.verdict.passed


def test_an_update_waits_for_the_resync_too(explore):
    def handle(api, previous):
        yield 30.0 * bool(previous)
        api.write({"size": api.spec_value})

    report = report_of_variants(explore, on_each_spec(handle), "large", replay="update:2@large")
    assert [(each.verdict, round(each.late_s, -1)) for each in report.outcomes] == [("passed", 30)]


def test_an_ignored_update_is_a_finding_although_the_operator_cannot_restart_after_it(explore):
    def handle(api, previous):
        if not previous:
            api.write({"size": api.spec_value})

    def script(api):
        if not api.spec_value:
            yield from on_each_spec(handle)(api)

    assert report_of_variants(explore, script, "large", replay="update:2@large").findings


def test_a_bug_does_not_vouch_for_the_same_effect_of_another_fault(explore):
    def script(api):
        api.send("list")
        if not api.stored:
            api.store({"handled": "yes"})
            while not api.write({"state": "done"}):
                yield 8.0

    outcomes = explore(script, fault="kill 500").outcomes
    assert [(each.fault.partition(":")[0], each.verdict) for each in outcomes] == [
        ("kill", "finding"),
        ("500", "passed"),
    ]


def test_one_bug_gets_only_one_long_wait(explore):
    report = explore(resyncing(600), step=request_work, fault="500 429")
    assert [round(each.waited_s) for each in report.findings] == [65, 12]
    assert "Kubus waited 65 s" in report.conclusion()


def test_a_replaced_object_needs_no_wait(explore):
    uids = itertools.count()

    def script(api):
        api.send("list")
        api.put("secrets", "key", metadata={"uid": str(next(uids))}, type="Opaque")
        while not api.is_requested:
            yield 0.1
        while not api.write({"state": "done"}):
            api.put("secrets", "key", metadata={"uid": str(next(uids))}, type="Opaque")

    (finding,) = explore(script, step=request_work, patience_s=600).findings
    assert finding.differences[0].message == REPLACED and "--patience" not in str(finding)
    assert exploration.time.monotonic() < 600
