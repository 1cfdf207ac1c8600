"""An exploration does not pass if its fault-free runs disagree, or if the result of a fault is open."""

import itertools
from dataclasses import replace

import pytest

from kubus.explore.report import Outcome, Report
from kubus.explore.scenario import IgnoreRule
from tests.kubus.explore.fake_testbed import request_work
from tests.kubus.explore.scripts import on_each_spec, reconciling, report_of_variants

SECRETS = "secrets default/password-*"
PASSED = Outcome("kill:1", "", "passed", struck_during_work=True)


def create_secret(api, number, verb="create"):
    api.put("secrets", f"password-{number:05}", verb=verb, metadata={"generateName": "password-"}, data={})


def creating(*counts, verb="create"):
    """Return an operator that creates these numbers of Secrets in its first runs, and one in all further runs."""
    remaining = itertools.chain(counts, itertools.repeat(1))

    def handle(api):
        for number in range(next(remaining)):
            create_secret(api, number, verb)

    return reconciling(handle)


@pytest.mark.parametrize("counts", [(2, 1, 1), (1, 2, 1), (1, 1, 2), (2, 2, 1), (1, 2, 2)], ids=str)
def test_duplicates_without_any_fault_are_a_finding(explore, counts):
    report = explore(creating(*counts), step=request_work)
    assert report.verdict.exit_status == 1 and report.as_json()["unstable_counts"] == [SECRETS]
    assert f"Bug 1: the result varies without any fault: {SECRETS} has 2 objects, expected 1." in report.conclusion()


def test_the_first_finding_can_end_the_exploration_before_any_fault(explore):
    report = explore(creating(2), step=request_work, fail_fast=True)
    assert [(each.fault, each.verdict) for each in report.outcomes] == [("", "finding")]
    assert report.untried == report.planned


@pytest.mark.parametrize(
    "options", [{"accepted": ["cause:no-fault:secrets:leak"]}, {"ignore": [IgnoreRule("secrets")]}], ids=str
)
def test_known_duplicates_can_be_accepted(explore, options):
    assert explore(creating(2), step=request_work, **options).verdict


def test_an_object_that_only_some_runs_have_is_a_finding(explore):
    report = explore(creating(1, 1, 0), step=request_work)
    assert [str(each) for each in report.findings[0].differences] == [f"{SECRETS}: exists only in some runs"]


def test_an_object_that_is_missing_once_in_a_brief_run_is_inconclusive(explore):
    report = explore(creating(0), step=request_work)
    assert report.verdict.exit_status == 7
    assert f"Seen once: the result varies without any fault: {SECRETS}" in report.conclusion()
    assert explore(creating(0), step=request_work, accepted=["cause:no-fault:secrets"]).verdict


def test_the_operator_is_not_blamed_for_the_objects_of_others(explore):
    report = explore(creating(2, verb=""), step=request_work)
    assert report.verdict and f"step 1: {SECRETS}: existence (varies without any fault)" in report.conclusion()


@pytest.mark.parametrize(("first", "outcome"), [(0, "passed"), (1, "inconclusive")])
def test_an_object_that_only_longer_runs_have_is_no_finding(explore, first, outcome):
    """The timer fires early in the second step of the longer runs, so that they see no long pause."""

    def script(api):
        api.send("list")
        for number in range(first):
            create_secret(api, number)
        started = api.now
        while not api.is_requested:
            yield 0.1
        if api.now - started > 2.5:
            create_secret(api, first)
        while not api.write({"state": "done"}):
            yield 0.1

    assert explore(script, step=request_work).verdict.outcome == outcome


def test_duplicates_after_a_changed_field_are_a_finding(explore):
    changes = itertools.count()

    def handle(api, previous):
        while not api.write({"size": api.spec_value}):
            yield 0.1
        if api.spec_value == "large":
            for number in range(1 if next(changes) else 2):
                create_secret(api, number)

    report = report_of_variants(explore, on_each_spec(handle), "large", fault="500")
    assert [each.cause for each in report.findings] == ["cause:no-fault:secrets"]


def test_a_continued_exploration_keeps_the_finding(explore, tmp_path):
    options = {"step": request_work, "fault": "500 kill down", "journal": tmp_path / "journal"}
    assert explore(creating(2), budget_s=14, **options).untried
    assert len(explore(creating(), **options).bugs) == 1


@pytest.mark.parametrize("verdict", ["not reproduced", "unconfirmed", "slow"])
def test_one_open_fault_prevents_a_pass(verdict):
    report = Report([PASSED], planned=2, work=("made 1 write",))
    assert report.verdict
    report.outcomes.append(replace(PASSED, fault="kill:2", verdict=verdict, reason="it retries later"))
    assert report.verdict.exit_status == 7


def test_the_verdict_is_the_last_line():
    doubts = ["the first doubt is long" * 5, "the second doubt\nhas two lines"]
    lines = Report(doubts=doubts, log="a line of the log").conclusion().splitlines()
    assert lines[-1] == f"inconclusive: {doubts[0]} (and more, see above)"
    assert {"has two lines", "a line of the log"} <= {line.strip() for line in lines}
