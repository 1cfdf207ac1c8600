"""The limits of time and memory, and the continuation of an exploration."""

import os
import threading

import pytest

from kubus.explore import exploration, workers
from kubus.explore.journal import journal_file
from kubus.explore.report import Outcome, Report
from tests.kubus.explore.scripts import give_up_after_an_error, on_each_spec, report_of_variants


def write_ten_times(api, previous=""):
    for number in range(10):
        while not api.write({"state": f"{api.spec_value} {number}"}):
            yield 0.1


@pytest.mark.parametrize("budget_s", [3, 12, 20])
def test_the_budget_ends_a_run_that_is_waiting(explore, budget_s):
    report = explore(give_up_after_an_error, budget_s=budget_s, patience_s=60)
    assert exploration.time.monotonic() <= 1.1 * budget_s and report.verdict.outcome == "inconclusive"
    assert ("Seen once: " in report.conclusion()) == (budget_s > 3)


def test_a_pass_needs_each_type_of_fault_and_says_how_much_was_tried(explore):
    short, longer = (explore(write_ten_times, fault="kill 500 429", budget_s=budget_s) for budget_s in (7, 10))
    assert short.outcomes and "before any fault of type 429" in short.verdict.reasons[0]
    assert longer.verdict and f"tried {len(longer.outcomes)} of 30 planned faults before the" in str(longer.verdict)


def test_repeated_runs_complete_the_plan_and_then_start_anew(explore, tmp_path):
    def faults(**options):
        report = report_of_variants(explore, on_each_spec(write_ten_times), "a", "b", fault="500 update", **options)
        assert report.planned == len(report.outcomes) + len(report.pending)
        return sorted(each.fault for each in report.outcomes)

    journal = tmp_path / "journal.json"
    journal.write_text("{damaged")
    results = [faults(budget_s=65, journal=journal)]
    while journal.exists():
        results.append(faults(budget_s=65, journal=journal))
        assert len(results[-1]) > len(results[-2])
    assert len(results) > 1 and results[-1] == faults()


def test_a_continued_run_keeps_its_findings_and_repeats_an_unconfirmed_fault(explore, tmp_path):
    journal = tmp_path / "journal.json"
    assert explore(give_up_after_an_error, budget_s=12, journal=journal).seen_once
    findings = explore(give_up_after_an_error, budget_s=76, journal=journal).findings
    assert findings and explore(give_up_after_an_error, budget_s=1, journal=journal).findings == findings


@pytest.mark.parametrize(
    ("name", "is_input"),
    [
        ("project/lib/util.py", True),
        ("project/start", True),
        ("manager", True),
        ("project/out.log", False),
        ("project/rbac.yaml", False),
    ],
)
def test_a_changed_input_selects_another_journal(tmp_path, monkeypatch, name, is_input):
    (tmp_path / "project/lib").mkdir(parents=True)
    (tmp_path / "project/start").write_text("exec ../manager")
    (tmp_path / name).touch()
    monkeypatch.chdir(tmp_path / "project")
    monkeypatch.delenv("PYTHONPATH", raising=False)
    arguments = "options", ["sh", "start"], [tmp_path / "project/rbac.yaml"]
    before = journal_file(*arguments)
    os.utime(tmp_path / name, (1, 1))
    assert (journal_file(*arguments) != before) == is_input


@pytest.mark.parametrize(("gigabytes", "counts"), [(0, (1, 1)), (3, (5, 2)), (64, (8, 8))])
def test_all_jobs_fit_into_the_memory(monkeypatch, gigabytes, counts):
    monkeypatch.setattr(workers, "available_memory_bytes", lambda: gigabytes << 30)
    pool = workers.WorkerPool(8, None, threading.Event(), list)
    before = len(set(pool.run([id] * 8)))
    pool.fit_into_memory(1 << 30)
    assert (before, len(set(pool.run([id] * 8)))) == counts
    pool.close()


def test_the_report_says_what_the_budget_did_not_reach(explore):
    def report_with(**options):
        return report_of_variants(explore, on_each_spec(write_ten_times), "a", "b", fault="500 update", **options)

    report = report_with(budget_s=40)
    faults, fields = report.as_json()["not_reached"].values()
    assert len(faults) == report.untried > 0 and fields == ["a"]  # the change of b causes the same writes
    count = sum(fault.startswith("500") for fault in faults)
    assert f"Not reached within --budget:\n  Planned faults: 500 ({count} of 10)" in report.conclusion()
    assert "All faults in changes of: a\n" in report.conclusion()
    assert report_with().as_json()["not_reached"] == {"faults": [], "fields": []}


@pytest.mark.parametrize(
    ("fields", "rest"), [({"size"}, "further faults were planned"), (set(), "the remaining runs had finished")]
)
def test_a_budget_that_sufficed_for_the_planned_faults_says_what_it_cut_short(fields, rest):
    report = Report([Outcome("kill:1", "", "passed")], planned=1, is_cut_short=True, unplanned_fields=fields)
    assert report.verdict.evidence.scope == f"tried 1 of 1 planned fault, but the budget ended before {rest}"
