"""What keeps an exploration from passing although no fault changes the state. See also tests/simulated/verdicts/."""

import itertools
import threading
from pathlib import Path
from xml.etree import ElementTree

import pytest

from kubus.explore.report import Outcome, Report
from kubus.explore.report_files import render_html, render_junit
from kubus.explore.scenario import Action, ExplorationError, IgnoreRule, build_scenario
from kubus.explore.schedule import Phase
from kubus.explore.states import Difference
from kubus.explore.workers import WorkerPool
from tests.kubus.explore.fake_testbed import WIDGETS, request_work
from tests.kubus.explore.scripts import CORRECT, offered_rules, on_each_spec, reconciling, report_of_variants

GO_ERROR = '{}\tERROR\tReconciler error\t{{"reconcileID": "7f3a-{}", "error": "dial tcp 10.0.0.7:2181: i/o timeout"}}'


def fail_after_a_creation(api):
    api.send("create", "b", code=201, changed=True)
    api.print(GO_ERROR.format(api.date(), api.now))


def raise_once(api):
    if not api.stored:
        api.store({"handled": "yes"})
        api.print("Traceback (most recent call last):\n  File 'operator.py', line 3\nKeyError: 'size'")


def retry_forever(api):
    while True:
        api.write({"kopf/create": f'{{"delayed":"{api.date(60)}","success":false}}'})
        yield 60.0


def lose_connections(api):
    for _ in range(2):
        api.send("get", "db", "portforward", code=500)


def report_an_error(api):
    api.send("patch", "b", "status", changed=True)
    api.put(WIDGETS, "b", status={"conditions": [{"type": "Ready", "status": "False", "reason": "ReconcileError"}]})


@pytest.mark.parametrize(
    ("handle", "cause"),
    [
        (fail_after_a_creation, "10.0.0.7:2181: i/o timeout"),
        (raise_once, "keeps reporting `KeyError: 'size'`"),
        (retry_forever, "configmaps default/a: retry: is still pending"),
        (lose_connections, "default/db: get portforward: keeps failing with status 500"),
        (report_an_error, "its condition Ready is False: ReconcileError"),
        (lambda api: api.send("list", "", code=403), "configmaps default: list: is denied"),
        (lambda api: api.crashes.append("exited with status 1"), "operator: exited with status 1"),
    ],
)
def test_a_failing_operator_is_no_reference_unless_the_offered_entry_accepts_it(explore, handle, cause):
    report = explore(reconciling(handle), step=request_work)
    assert (report.verdict.outcome, report.outcomes) == ("inconclusive", [])
    assert cause in report.verdict.reasons[0]
    replay = "500:1:patch:configmaps:default/a:1"
    assert explore(reconciling(handle), step=request_work, ignore=offered_rules(report.verdict), replay=replay).verdict


def fail_until_ready(api):
    if not api.stored:
        api.send("create", "b", code=201, changed=True)
        for _ in range(3):
            api.print(GO_ERROR.format(api.date(), api.now))
            yield 0.1
        api.store({"ready": "yes"})


def retry_twice(api):
    for _ in range(2):
        api.write({"kopf/create": f'{{"delayed":"{api.date(10)}"}}'})
        yield 10.0
    api.write({"state": "retried"})


def retry_after_a_minute(api):
    api.store({"size": "1"}, status={"nextRetryTime": api.date(60).isoformat()})
    yield 60.0
    api.store(None)


@pytest.mark.parametrize(
    "handle",
    [
        fail_until_ready,
        retry_twice,
        retry_after_a_minute,
        lambda api: api.print("ERROR the object has been modified; please apply your changes"),
        lambda api: api.print("INFO reconciled with 0 errors"),
    ],
)
def test_an_operator_that_overcomes_its_errors_passes(explore, handle):
    assert explore(reconciling(handle), step=request_work, replay="500:1:patch:configmaps:default/a:1").verdict


def test_work_at_the_start_is_evidence_only_in_a_scenario_without_steps(explore):
    def script(api):
        api.print("ERROR the optional API is missing")
        while not api.write({"certificate": "issued"}):
            yield 0.1

    assert explore(script).verdict.passed
    assert "changed nothing after its start" in explore(script, step=request_work).verdict.reasons[0]


def test_an_operator_that_reacts_after_the_quiet_period_is_not_idle(explore):
    def script(api):
        api.send("list")
        while not api.is_requested:
            yield 0.1
        yield 2.0
        yield from CORRECT(api)

    assert explore(script, step=request_work).verdict.passed


@pytest.mark.parametrize(
    ("options", "cause"),
    [
        ({"budget_s": 1}, "raise --budget"),
        ({"shard": 1, "shards": 1000}, "no fault applies"),
        ({"fault": "409"}, "no fault applies"),
        ({"replay": "missed-events:1:secrets"}, "no fault struck while the operator was working"),
        ({"replay": "down:0"}, "no fault struck while the operator was working"),
    ],
)
def test_a_pass_needs_a_fault_during_the_operators_work(explore, options, cause):
    report = explore(CORRECT, step=request_work, **options)
    assert report.verdict.exit_status == 7 and cause in report.verdict.reasons[0]
    assert report.as_json()["verdict"]["outcome"] == "inconclusive"
    assert cause in ElementTree.fromstring(render_junit(report).encode()).findtext("testcase/error")
    assert "Fault exploration: inconclusive" in render_html(report) and cause in render_html(report)


def test_a_pass_states_its_evidence(explore):
    report = explore(CORRECT, [Action("is_done", lambda cluster: True)], step=request_work)
    text = "passed: the operator made 1 write, passed 1 check; 1 fault struck meanwhile (500:1:patch:configmaps:"
    assert all(text in output for output in (str(report), render_junit(report), render_html(report)))


def test_an_operator_that_hangs_after_its_restart_fails_although_the_state_is_right(explore):
    def script(api):
        if not api.stored:
            api.store({"size": "1"})
            api.write({})
        yield 0.1

    (finding,) = explore(script, fault="kill", ignore=[IgnoreRule("configmaps")]).findings
    assert "sent no request after its restart" in str(finding)


def test_a_check_that_fails_in_the_third_run_without_faults_is_a_finding(explore):
    calls = itertools.count()
    report = explore(lambda api: iter([api.send("list") or 1.0]), [Action("is_done", lambda cluster: next(calls) < 2)])
    assert "Bug 1: a check fails without any fault" in report.conclusion() and report.verdict.exit_status == 1


def test_a_check_whose_body_would_not_run_is_refused():
    async def check(cluster):
        raise AssertionError

    with pytest.raises(ExplorationError, match="entry 1 of checks: a call would not run"):
        build_scenario(Path(), checks=[check])


def test_busy_workers_cause_status_lines():
    ticked = threading.Event()
    pool = WorkerPool(1, None, threading.Event(), ticked.set)
    assert pool.run([lambda worker: ticked.wait(60)]) == [True]
    pool.close()


@pytest.mark.parametrize(
    ("done", "deadline", "left"), [(0, 1e9, "7 min"), (15, 1e9, "3 min"), (15, 60.0, "32 s"), (15, 0.0, "2 s")]
)
def test_the_expected_end_follows_the_speed_and_the_budget(done, deadline, left):
    phase = Phase("trying faults", 0.0, 100, 4.0, deadline, done)
    assert phase.describe(28.0) == f"trying faults, {done} of 100 tasks done, about {left} left" + (
        " of the budget" if deadline < 1e9 else ""
    )


@pytest.mark.parametrize(
    "line",
    [
        '{"level":"error","msg":"Observed a panic","name":"db","panic":"runtime error: nil pointer","stacktrace":""}',
        'ERROR\tObserved a panic\t{"name": "db", "panic": "runtime error: nil pointer"}',
        "INFO\tObserved a panic in reconciler: runtime error: nil pointer",
    ],
)
def test_a_recovered_panic_prevents_a_pass(explore, line):
    def handle(api, previous):
        api.print(line * (api.spec_value == "empty"))
        api.write({"size": api.spec_value})

    report = report_of_variants(explore, on_each_spec(handle), "large", "empty")
    assert report.verdict.outcome == "inconclusive"
    assert report.remarks() == ["Recovered panic after a change of empty: runtime error: nil pointer\n"]


def denied_at_the_start(verb, *, works=True, error='tables is forbidden: User "a" cannot list resource "tables"'):
    def script(api):
        for _ in range(2):
            api.send(verb, "", resource="tables", code=403)
            api.print(f"ERROR Request attempt failed: {error}")
        yield 0.1
        if works:
            yield from CORRECT(api)

    return script


@pytest.mark.parametrize(
    "error",
    [
        'tables is forbidden: User "a" cannot list resource "tables"',
        r'{"message": "tables \"a\" is forbidden: exceeded quota"}',
        "403, message='Forbidden', url='https://kubus/api/v1/namespaces/default/tables?limit=5'",
    ],
)
def test_a_denied_read_that_the_operator_survives_does_not_stop_the_exploration(explore, error):
    report = explore(denied_at_the_start("list", error=error), step=request_work)
    assert report.verdict.passed and report.stuck_requests == ["tables default: list: is denied"]


def test_a_denied_write_that_the_operator_survives_allows_faults_but_no_pass(explore):
    report = explore(denied_at_the_start("create"), step=request_work)
    assert [each.verdict for each in report.outcomes] == ["passed"]
    assert report.verdict.outcome == "inconclusive" and "create: is denied" in report.verdict.reasons[0]
    assert explore(denied_at_the_start("create"), step=request_work, ignore=offered_rules(report.verdict)).verdict


@pytest.mark.parametrize(
    "options",
    [
        {"works": False},
        {"error": "Forbidden: the licence has expired"},
        {"error": "Forbidden: the database user may not create tables"},
        {"error": "403 from https://db/admin/tables"},
        {"error": "timetables is forbidden"},
    ],
)
def test_a_denied_read_is_named_if_the_operator_is_idle_or_has_another_problem(explore, options):
    report = explore(denied_at_the_start("list", **options), step=request_work)
    assert not report.outcomes and "tables default: list: is denied" in report.verdict.reasons[0]


def test_the_controls_in_an_operators_output_are_shown_and_can_be_ignored(explore):
    def script(api):
        api.print("ERROR \x9bH\u202egnp.exe\n" * 2)
        yield from CORRECT(api)

    report = explore(script, step=request_work)
    assert r"`ERROR \x9bH\u202egnp.exe`" in str(report.verdict)
    assert not {"\x9b", "\u202e"} & set(str(report))
    assert explore(script, step=request_work, ignore=offered_rules(report.verdict)).verdict


def test_the_controls_in_a_checks_output_and_in_a_panic_are_shown():
    failed_check = Difference("", "", "check", "exit status 1\r\x9bH\u202e")
    finding = Outcome("", "a check fails", "finding", differences=(failed_check,))
    report = Report([finding], panics={"a change": "\r\x9bH\u202e"})
    assert str(report).count(r"\r\x9bH\u202e") == 2 and not set("\r\x9b\u202e") & set(str(report))
