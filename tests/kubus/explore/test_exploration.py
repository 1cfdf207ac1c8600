"""Whole explorations of scripted operators, on a fake cluster with a virtual clock."""

import itertools
import threading
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from types import SimpleNamespace
from xml.etree import ElementTree

import pytest

from kubus.explore import run
from kubus.explore import schedule as schedule_module
from kubus.explore.exploration import Exploration
from kubus.explore.options import Options
from kubus.explore.report import Outcome, Report
from kubus.explore.report_files import render_html, render_junit
from kubus.explore.scenario import Action, ExplorationError, IgnoreRule, Scenario, Variant
from kubus.explore.schedule import Phase, Schedule
from kubus.explore.states import REPLACED, SKIPPED, Difference
from tests.kubus.explore.fake_testbed import SPEC, request_work
from tests.kubus.explore.scripts import (
    explore_variants,
    give_up_after_an_error,
    on_each_spec,
    report_of_variants,
    set_spec,
)


@pytest.mark.parametrize(("delay_s", "verdict"), [(0.5, "passed"), (8.0, "passed"), (20.0, "finding")])
def test_a_retry_within_the_patience_passes_even_if_a_read_precedes_it(explore, delay_s, verdict):
    def script(api):
        while not api.write({"state": "done"}):
            yield delay_s
            api.send("get")
            yield 0.1

    assert [each.verdict for each in explore(script, patience_s=12).outcomes] == [verdict]


@pytest.mark.parametrize("key", ["retry", "retry-{}"])
def test_an_operator_that_announces_retries_forever_is_a_finding(explore, key):
    def script(api):
        if not api.write({"state": "done"}):
            for number in itertools.count():
                api.write({key.format(number): f"{number} at {api.date(60)}"})
                yield 1.0

    (finding,) = explore(script).findings
    assert "metadata.annotations.state" in [each.path for each in finding.differences]


@pytest.mark.parametrize(
    ("delays_s", "verdict"), [([60], "passed"), ([60, 60], "passed"), ([60] * 5, "finding"), ([600], "slow")]
)
def test_retries_that_the_status_announces_are_slow_and_not_wrong(explore, delays_s, verdict):
    def script(api):
        if not api.write({"state": "done"}):
            for delay_s in delays_s:
                api.store({"size": "1"}, status={"kopf": {"progress": {"create": {"delayed": str(api.date(delay_s))}}}})
                yield delay_s
            api.store(None)
            yield 0.5
            api.write({"state": "done"})

    report = explore(script)
    assert [outcome.verdict for outcome in report.outcomes] == [verdict]
    slow = f"after {report.outcomes[0].fault}, the operator will retry in 588 s; raise --patience to wait for that"
    assert report.verdict.reasons == {"passed": (), "finding": ("1 bug",), "slow": (slow,)}[verdict]


def test_denied_requests_are_reported_if_a_check_fails_without_any_fault(explore):
    def script(api):
        api.send("patch", code=403)
        yield 1.0

    report = explore(script, checks=[Action("is_done", lambda cluster: False)])
    assert [each.fault for each in report.findings] == [""]
    assert report.conduct.denied == {"patch configmaps default/a": 1}


def worker(interval_s: float, *, retries: bool = True):
    def script(api):
        while True:
            api.send("list")
            if api.is_requested and not api.written.is_set() and not api.write({"state": "done"}):
                api.is_requested = retries
            yield interval_s

    return script


@pytest.mark.parametrize("interval_s", [0.2, 5.0, 14.0])
@pytest.mark.parametrize(("retries", "verdict"), [(True, "passed"), (False, "finding")])
def test_a_step_lasts_until_an_operator_without_watches_has_polled(explore, interval_s, retries, verdict):
    report = explore(worker(interval_s, retries=retries), step=request_work, watches=False)
    assert [each.verdict for each in report.outcomes] == [verdict]


def test_a_step_that_needs_the_stopped_operator_is_no_finding(explore):
    def call_webhook(api):
        assert not api.is_blocked, "failed calling webhook"
        request_work(api)

    report = explore(worker(0.2), step=call_webhook, fault="down")
    assert [each.verdict for each in report.outcomes] == ["not triggered"]


@pytest.mark.parametrize(
    ("fault", "error", "verdict"),
    [
        ("kill", "", "passed"),
        ("down", "", "passed"),
        ("kill", "failed calling webhook", "not triggered"),
        ("kill", "timed out", "finding"),
    ],
)
def test_the_operator_restarts_during_a_step_that_waits_for_it(explore, monkeypatch, fault, error, verdict):
    monkeypatch.setattr(run, "WAITING_STEP_S", 0.0)

    def request_and_wait(api):
        request_work(api)
        if threading.current_thread().name.startswith("kubus-explore-step"):  # the fake operator runs only in polls
            assert api.written.wait(60)
            assert not error, error

    report = explore(worker(0.2), step=request_and_wait, fault=fault)
    assert [each.verdict for each in report.outcomes] == [verdict]


@pytest.mark.parametrize(
    ("rule", "verdict"),
    [
        (IgnoreRule("configmaps"), "passed"),
        (IgnoreRule("configmaps", "default/*", "metadata.annotations"), "passed"),
        (IgnoreRule("configmaps", path="metadata.annotations.attempt"), "finding"),
        (IgnoreRule("configmaps", "default/b"), "finding"),
        (IgnoreRule("secrets"), "finding"),
    ],
)
def test_a_scenario_can_ignore_differences(explore, rule, verdict):
    def script(api):
        for number in itertools.count():
            if api.write({"attempts": str(number)}):
                return
            yield 0.1

    assert [each.verdict for each in explore(script, ignore=[rule]).outcomes] == [verdict]


def test_each_started_cluster_is_removed_if_it_is_unsuitable():
    running = []

    def start_cluster():
        running.append(SimpleNamespace(end=running.pop, _names=SimpleNamespace(work_of_role=lambda role: [])))
        return running[-1]

    with pytest.raises(ExplorationError, match="needs one API server process"):
        Exploration(Scenario([], [], []), SPEC, start_cluster, Options(jobs=1), str).run()
    assert running == []


@pytest.mark.parametrize(("ignore", "verdict"), [([], "finding"), ([IgnoreRule("operator")], "passed")])
def test_a_crash_after_a_fault_is_a_finding_even_if_the_restart_repairs_the_state(explore, ignore, verdict):
    def script(api):
        if not api.write({"state": "done"}):
            api.crashes.append("exited with status 2")
            yield 0.1
            api.write({"state": "done"})

    assert explore(script, ignore=ignore).outcomes[0].verdict == verdict


@pytest.mark.parametrize("subresource", ["", "exec"])
@pytest.mark.parametrize("is_skipped", [False, True])
def test_a_skipped_action_that_leaves_no_object_is_a_finding(explore, subresource, is_skipped):
    def script(api):
        is_retry = not api.write({"state": "done"}) and api.write({"state": "done"})
        yield 0.5
        if not (is_retry and is_skipped):
            api.send("create", "backup", subresource, changed=not subresource)

    (outcome,) = explore(script, replay="500:0:patch:configmaps:default/a:1").outcomes
    message = f"configmaps default/backup: {subresource or 'create'}: happens only without the fault"
    assert [str(difference) for difference in outcome.differences] == ([message] if is_skipped else [])


@pytest.mark.parametrize(
    ("codes", "is_stuck"), [([422, 422], True), ([422], False), ([422, 422, 200], False), ([409] * 3, False)]
)
def test_an_operator_that_is_stuck_without_a_fault_is_reported(explore, codes, is_stuck):
    def script(api):
        for code in codes:
            api.send("create", "b", code=code)
            yield 0.1

    assert ("configmaps default/b: create: keeps failing with status 422" in str(explore(script).verdict)) == is_stuck


def test_the_findings_of_one_cause_are_one_bug_that_the_offered_line_accepts(explore):
    report = explore(give_up_after_an_error, fault="500 429 lost-response")
    (bug,) = report.bugs
    assert len(bug.findings) == 9 and report.verdict.reasons == ("1 bug",)
    assert bug.findings[0].fault.endswith(":default/a:1")
    assert bug.headline.endswith(", and then configmaps default/a is missing")
    accepted = [line.rpartition(" ")[2] for line in report.conclusion().splitlines() if "--accepted" in line]
    assert explore(give_up_after_an_error, fault="500 429 lost-response", accepted=accepted).verdict.passed
    assert explore(give_up_after_an_error, accepted=["cause:write-error:secrets"]).findings
    with pytest.raises(ExplorationError, match="not the name of a cause"):
        explore(give_up_after_an_error, accepted=["cause:error:configmaps"])


def test_shards_divide_the_faults_and_a_budget_ends_them(explore):
    def faults(**options):
        return [outcome.fault for outcome in explore(give_up_after_an_error, fault="500 429", **options).outcomes]

    everything = faults()
    parts = [faults(shard=number, shards=3) for number in (1, 2, 3)]
    assert sorted(itertools.chain(*parts)) == sorted(everything) and everything not in parts
    assert faults(budget_s=10) == everything[:1]


def test_reports_keep_the_operators_output_as_text_and_skip_accepted_findings(explore):
    report = explore(give_up_after_an_error, accepted=["500:0:patch:configmaps:default/a:2"])
    assert report.summary() == "3 faults: 2 findings, 1 accepted"
    report.outcomes[0] = replace(report.outcomes[0], log="\x1b[31m<script>\0]]>")
    suite = ElementTree.fromstring(render_junit(report).encode())
    assert [suite.get(name) for name in ("tests", "failures", "skipped")] == ["3", "2", "1"]
    assert " <script>]]>" in suite.findtext("testcase/failure")
    page = render_html(report)
    assert "<mark>patch configmaps default/a (500)  &lt;- 500</mark>" in page
    assert "<details><summary>Last output of the operator</summary><pre>&lt;script&gt;" in page
    assert '<a href="#1">Bug 1</a>' in page and '<h2 id="1">Bug 1</h2>' in page


def test_a_crash_and_an_error_in_one_write_are_separate_findings(explore):
    def script(api):
        api.send("list")
        if not api.is_requested:
            request_work(api)
            api.write({"state": "done"})
        yield 0.1

    assert len(explore(script, fault="kill 500").bugs) == 2


def test_a_finding_omits_the_writes_of_other_objects(explore):
    def script(api):
        for number in range(24):
            api.send("patch", f"other-{number}", changed=True)
        api.write({"state": "done"})
        yield 0.1

    (finding,) = explore(script, replay="500:0:patch:configmaps:default/a:1").findings
    assert finding.writes == ("step 0: patch configmaps default/a (500)  <- 500", "(24 unrelated writes)")


def test_one_skipped_command_among_several_in_a_pod_is_a_finding(explore):
    def script(api):
        is_retry = not api.write({"state": "done"}) and api.write({"state": "done"})
        for command in ["status", f"ping {api.now}", *(["reload"] if not is_retry else [])]:
            api.send("get", "db", "exec", code=101, command=command)
        yield 0.1

    assert [difference.path for difference in explore(script).findings[0].differences] == ["exec reload"]


def test_the_trust_bundle_of_each_cluster_is_no_difference(explore):
    def script(api):
        api.store({"ca": "pem"}, f"kubernetes.io:kube-apiserver-serving:{api.now:.0f}")
        while not api.write({"state": "done"}):
            yield 0.1

    assert explore(script).summary() == "1 fault: 0 findings, 1 passed"


@pytest.mark.parametrize(("retries", "verdict"), [(True, "passed"), (False, "finding")])
def test_an_operator_must_not_take_a_failed_read_for_an_answer(explore, retries, verdict):
    def script(api):
        api.send("list")
        while not api.is_requested:
            yield 0.1
        api.write({"exists": str(api.read() or (retries and api.read()))})

    (outcome,) = explore(script, step=request_work, fault="read-error").outcomes
    assert (outcome.fault, outcome.verdict) == ("read-error:1:get:configmaps:default/a:1", verdict)


@pytest.mark.parametrize(
    ("needs_write", "verdicts"),
    [
        (lambda stored: "b" not in stored, ["finding", "finding"]),
        (lambda stored: not stored.get("b"), ["passed", "finding"]),
        (lambda stored: stored.get("b") != {"size": "1"}, ["passed", "passed"]),
    ],
)
def test_a_deleted_or_edited_dependent_must_be_restored(explore, needs_write, verdicts):
    def script(api):
        while True:
            if needs_write(api.stored):
                api.write({"repaired": str("b" in api.stored)})
                api.store({"size": "1"})
                api.send("create", "b", code=201, changed=True, uid="b")
            yield 0.1

    outcomes = sorted(explore(script, fault="deleted edited").outcomes, key=lambda outcome: outcome.fault)
    assert [outcome.fault for outcome in outcomes] == [
        "deleted:0:configmaps:default/b",
        "edited:0:configmaps:default/b",
    ]
    assert [outcome.verdict for outcome in outcomes] == verdicts


@pytest.mark.parametrize(("finalization_s", "faults"), [(5.0, 1), (60.0, 1), (90.0, 0)])
def test_a_step_waits_for_a_finalizer_as_long_as_for_a_timer(explore, finalization_s, faults):
    def delete(api):
        api.store({"size": "1"}, deletionTimestamp="2020-01-01T00:00:00Z", finalizers=["example.com/drain"])

    def script(api):
        api.send("list")
        while not api.stored:
            yield 0.1
        yield finalization_s
        while not api.write({"state": "drained"}):
            yield 0.1
        api.store(None)

    assert [outcome.verdict for outcome in explore(script, step=delete).outcomes] == ["passed"] * faults


def test_the_startup_timeout_is_adjustable(explore):
    def script(api):
        yield 100.0
        api.send("list")

    assert "no request within 90 s" in str(explore(script).verdict)
    assert "changed nothing" in str(explore(script, startup_timeout_s=120).verdict)


def explore_changes(explore, render, *values, delay_s=0.0, **options) -> dict[str, str]:
    """`render` returns the ConfigMap's annotations for the specs that the operator has seen."""

    def script(api):
        api.send("list")
        seen = []
        while True:
            if api.spec_value not in ("", *seen[-1:]):
                seen.append(api.spec_value)
                api.crashes += ["exited with status 2"] if api.spec_value == "fatal" else []
                yield delay_s * (len(seen) > 1)
                while not api.write(render(seen)):
                    yield 0.1
            yield 0.1

    return explore_variants(explore, script, *values, **options)


def latest(seen):
    return {"size": seen[-1]}


@pytest.mark.parametrize(
    ("render", "value", "verdicts"),
    [
        (latest, "large", ["passed", "passed"]),
        (lambda seen: {"size": seen[0]}, "large", ["finding", "passed"]),
        (lambda seen: {"size": min(seen)}, "large", ["passed", "finding"]),
        (lambda seen: latest(seen) | dict.fromkeys(seen[1:], "2026-01-01T00:00:00Z"), "large", ["passed", "passed"]),
        (lambda seen: {"revision": str(len(seen))}, "large", ["passed", "passed"]),
        (latest, "rejected", ["not triggered", "not triggered"]),
        (latest, "fatal", ["finding", "passed"]),
        (latest, "final", ["passed", "not triggered"]),
    ],
)
def test_an_update_must_end_like_a_direct_creation(explore, render, value, verdicts):
    assert list(explore_changes(explore, render, value).values()) == verdicts


def test_a_slow_update_passes(explore):
    assert explore_changes(explore, latest, "large", delay_s=5, replay="update:2@large") == {"update:2@large": "passed"}


def test_only_one_of_the_fields_with_the_same_writes_gets_faults_but_each_can_be_replayed(explore):
    name = "500:{}:patch:configmaps:default/a:1{}".format
    planned = [name(1, ""), name(2, "@large"), name(3, "@large")]
    assert explore_changes(explore, latest, "large", "huge", fault="500") == dict.fromkeys(planned, "passed")
    assert explore_changes(explore, latest, "large", "huge", replay=name(2, "@huge")) == {name(2, "@huge"): "passed"}
    with pytest.raises(ExplorationError, match="no generated step changes tiny"):
        explore_changes(explore, latest, "large", replay="update:2@tiny")


def test_faults_begin_before_the_fields_are_changed_and_a_field_is_repeated_only_for_its_faults(explore):
    starts = []

    def handle(api, previous):
        starts.append(api.spec_value)
        while not api.write({"size": api.spec_value}):
            yield 0.1

    outcomes = explore_variants(explore, on_each_spec(handle), "large", "huge", fault="500 update")
    assert [name.partition(":")[0] for name in outcomes][:2] == ["500", "update"] and len(outcomes) == 7
    assert starts.count("huge") == 2  # its update and its direct creation


def test_a_free_job_waits_for_the_tasks_that_a_running_one_adds():
    schedule, both = Schedule(Phase("", 0.0), threading.Event()), threading.Barrier(2, timeout=60)
    schedule.add("update", 0, lambda worker: [schedule.add("kill", 0, lambda worker: both.wait()) for _ in range(2)])
    with ThreadPoolExecutor(2) as jobs:
        list(jobs.map(schedule.work, [None, None]))
    assert (schedule.phase.done, schedule.phase.total) == (3, 3)


@pytest.mark.parametrize(
    ("idle_cpus", "free_bytes", "tasks", "works"),
    [(7.0, 8 << 30, 9, True), (6.1, 8 << 30, 9, False), (7.0, 1 << 30, 9, False), (7.0, 8 << 30, 2, False)],
)
def test_a_spare_job_starts_only_with_capacity_and_a_backlog(monkeypatch, idle_cpus, free_bytes, tasks, works):
    monkeypatch.setattr(schedule_module, "SAMPLE_S", 0.001)
    samples, is_busy, is_decided, used = itertools.count(), threading.Event(), threading.Event(), set()

    def cpu_times():
        if (sample := next(samples)) == 4:
            is_decided.set()
        return SimpleNamespace(idle=sample * idle_cpus * 0.001)

    def task(worker):
        used.add(worker is spare)
        (is_decided if worker is spare else is_busy).set()
        assert is_decided.wait(60)

    monkeypatch.setattr(schedule_module, "psutil", SimpleNamespace(cpu_times=cpu_times, cpu_count=lambda: 8))
    monkeypatch.setattr(schedule_module, "usable_cores", lambda: 2)
    monkeypatch.setattr(schedule_module, "available_memory_bytes", lambda: free_bytes)
    schedule, spare = Schedule(Phase("", 0.0), threading.Event()), SimpleNamespace(prepare=list)
    for _ in range(tasks):
        schedule.add("kill", 0, task)
    with ThreadPoolExecutor(1) as jobs:
        regular = jobs.submit(schedule.work, None)
        assert is_busy.wait(60)
        schedule.work_as_spare(spare)
        regular.result()
    assert (True in used, schedule.phase.done) == (works, tasks)


def test_updates_without_effect_are_one_behaviour_to_confirm_but_a_crash_or_an_invalid_write_is_a_bug(explore):
    def handle(api, previous):
        api.crashes += ["exited with status 2"] if api.spec_value == "fatal" else []
        if not previous:
            api.write({"size": api.spec_value})
        elif api.spec_value == "immutable":
            api.send("patch", code=422)

    report = report_of_variants(explore, on_each_spec(handle), "large", "huge", "fatal", "immutable").as_json()
    assert [group["faults"] for group in report["to_confirm"]] == [["update:2@large", "update:2@huge"]]
    assert sorted(group["faults"] for group in report["bugs"]) == [["update:2@fatal"], ["update:2@immutable"]]


@pytest.mark.parametrize(("status", "has_step", "bugs"), [(1, False, 0), (2, False, 1), (1, True, 1)])
def test_only_a_deliberate_exit_during_the_start_may_be_intended(explore, status, has_step, bugs):
    def script(api):
        api.send("list")
        while has_step and not api.is_requested:
            yield 0.1
        while not api.write({"state": "done"}):
            api.crashes.append(f"exited with status {status}")
            yield 0.1

    step = request_work if has_step else None
    report = explore(script, step=step)
    assert (len(report.bugs), len(report.to_confirm)) == (bugs, 1 - bugs)
    (group,) = report.titled_groups().values()
    assert explore(script, step=step, accepted=group.accepting_lines).verdict.passed


def test_a_crash_that_needs_a_direct_creation_is_a_bug(explore):
    def handle(api, previous):
        api.crashes += ["exited with status 2"] if api.spec_value == "fatal" and not previous else []
        api.write({"size": api.spec_value})

    (bug,) = report_of_variants(explore, on_each_spec(handle), "fatal").bugs
    assert bug.accepting_lines == ["cause:crash:update"]


def report_condition(api, reason: str) -> None:
    api.store({"size": "1"}, "sample", {"conditions": [{"type": "Ready", "status": "False", "reason": reason}]})


@pytest.mark.parametrize(
    ("reason", "code", "delay_s", "verdict"),
    [
        ("UnsupportedChange", 200, 0, "not triggered"),
        ("UnsupportedChange", 200, 5, "not triggered"),
        ("UnsupportedValue", 422, 0, "finding"),
        ("Error", 200, 0, "finding"),
    ],
)
def test_an_update_that_the_operator_declares_unsupported_is_no_finding(explore, reason, code, delay_s, verdict):
    def handle(api, previous):
        if previous:
            yield delay_s
            api.send("patch", code=code)
            report_condition(api, reason)
        else:
            api.write({"size": api.spec_value})

    assert explore_variants(explore, on_each_spec(handle), "large")["update:2@large"] == verdict


@pytest.mark.parametrize(("reason", "verdict"), [("InvalidSpec", "not triggered"), ("Disabled", "finding")])
def test_objects_may_outlast_an_update_to_a_spec_that_the_operator_reports_as_invalid(explore, reason, verdict):
    def handle(api, previous):
        if api.spec_value == "off":
            report_condition(api, reason)
        else:
            api.store({"size": "1"})
            api.send("create", "b", code=201, changed=True)

    assert explore_variants(explore, on_each_spec(handle), "off")["update:2@off"] == verdict


def test_a_fault_in_a_change_may_run_on_another_cluster_than_its_fault_free_runs(explore):
    authorities = itertools.chain("AB", "AAA", itertools.repeat("B"))

    def handle(api, previous):
        if not previous:
            api.store({"ca.crt": next(authorities)})
        while not api.write({"size": api.spec_value}):
            yield 0.1

    fault = "500:2:patch:configmaps:default/a:1@large"
    assert explore_variants(explore, on_each_spec(handle), "large", replay=fault) == {fault: "passed"}


@pytest.mark.parametrize("first_pause_s", [0.2, 2.0])
def test_a_fault_is_not_compared_with_fault_free_runs_that_ended_too_early(explore, first_pause_s):
    pauses_s = itertools.chain([first_pause_s], itertools.repeat(2.0))

    def handle(api, previous):
        if api.spec_value == "large" and api.write({"reload": "pending"}):
            yield next(pauses_s)
            api.send("get", "db", "exec", code=101, command="reload")
        api.write({})

    fault = "500:2:patch:configmaps:default/a:1@large"
    assert explore_variants(explore, on_each_spec(handle), "large", replay=fault) == {fault: "finding"}


def explore_resumable(explore, render, **options):
    """Return the verdicts of errors in the steps that change a field, and how often the operator has started."""
    starts = []

    def script(api):
        starts.append(api.now)
        api.send("list")
        seen = []
        while True:
            if api.spec_value not in ("", *seen[-1:]):
                seen.append(api.spec_value)
                while not api.write(render(seen)) and "forgetful" not in seen:
                    yield 0.1
            yield 0.1

    create, value = set_spec("small"), options.pop("value", "large")
    updated = Scenario([], [create, set_spec(value), create], [], is_resumable=options.pop("is_resumable", True))
    variants = [Variant(value, updated, Scenario([], [set_spec(value)], []))]
    report = explore(script, step=create.work, variants=variants, **options)
    return {each.fault: each.verdict for each in report.outcomes if "@" in each.fault}, len(starts)


def test_a_run_resumes_from_the_end_of_the_previous_one(explore):
    expected = {f"500:{step}:patch:configmaps:default/a:1@large": "passed" for step in (2, 3)}
    verdicts, starts = explore_resumable(explore, latest, is_resumable=False)
    assert verdicts == expected
    assert explore_resumable(explore, latest) == (expected, starts - 2)


def test_a_run_does_not_resume_from_another_state(explore):
    def counting(seen):
        return latest(seen) | {"changes": str(len(seen))}

    assert explore_resumable(explore, counting) == explore_resumable(explore, counting, is_resumable=False)


def test_a_resumed_run_finds_a_bug(explore):
    verdicts, _ = explore_resumable(explore, latest, value="forgetful")
    assert list(verdicts.values()) == ["finding", "finding"]


def test_state_in_the_operators_memory_causes_no_finding_and_ends_the_resumptions(explore):
    def tiring(seen):
        return latest(seen) | ({"is": "tired"} if len(seen) > 3 else {})

    assert list(explore_resumable(explore, tiring)[0].values()) == ["not reproduced", "passed"]


@pytest.mark.parametrize(("timer_s", "verdict"), [(30.0, "passed"), (600.0, "finding")])
def test_progress_that_the_operators_timer_would_bring_is_no_finding(explore, timer_s, verdict):
    def script(api):
        api.send("list")
        if api.stored:  # it has been restarted
            yield 0.1
        else:
            while not api.is_requested:
                yield 0.1
            api.store({"size": "1"}, status={"phase": "Starting"})
            api.write({"state": "created"})
            yield timer_s
        api.store({"size": "1"}, status={"phase": "Ready"})
        api.write({"state": "created"})

    assert [each.verdict for each in explore(script, step=request_work, fault="kill").outcomes] == [verdict]


@pytest.mark.parametrize("pause_s", [0.1, 30.0])
def test_progress_that_only_later_runs_make_is_excused(explore, pause_s):
    creations = itertools.count(1)

    def script(api):
        api.send("list")
        if not api.stored:
            while not api.is_requested:
                yield 0.1
            api.store({"size": "1"}, status={"phase": "Starting"})
            api.write({"state": "created"})
            yield pause_s if next(creations) > 3 else 600.0
        api.store({"size": "1"}, status={"phase": "Ready"})
        api.write({"state": "created"})

    report = explore(script, step=request_work, fault="kill")
    assert [each.verdict for each in report.outcomes] == ["passed"]
    assert [(each.step, each.path) for each in report.excuses] == [(1, "status.phase")]


def test_a_difference_that_is_seen_once_is_reported(explore):
    faults = []

    def script(api):
        api.send("list")
        while not api.write({"state": "created"}):
            faults.append(api.now)
            api.store({"raced": "once"} if len(faults) == 1 else None)
            yield 0.1

    report = explore(script)
    assert [each.verdict for each in report.outcomes] == ["not reproduced"]
    assert report.conclusion().startswith("Seen once: ") and "default/b exists, but should not" in render_html(report)
    assert report.verdict.exit_status == 7 and "1 difference was seen only once" in str(report.verdict)


@pytest.mark.parametrize(
    ("timer_s", "options", "verdict"),
    [(30.0, {}, "passed"), (90.0, {}, "finding"), (30.0, {"patience_s": 12}, "finding")],
)
def test_a_status_that_catches_up_at_the_operators_timer_is_no_finding(explore, timer_s, options, verdict):
    def script(api):
        api.send("list")
        api.store({"size": "1"}, status={"phase": "Starting"})
        while not api.write({"state": "created"}):
            yield timer_s
        api.store({"size": "1"}, status={"phase": "Ready"})

    assert [each.verdict for each in explore(script, **options).outcomes] == [verdict]


def test_the_reversal_of_a_change_is_skipped_and_counted_unless_the_faults_are_named(explore):
    assert "500:3:patch:configmaps:default/a:1@large" in explore_resumable(explore, latest, fault="500")[0]
    tried = explore_resumable(explore, latest, fault="")[0]
    assert [name for name in tried if name.startswith("500")] == ["500:2:patch:configmaps:default/a:1@large"]
    report = Report(planned=5, equivalent=3)
    assert report.summary() == "5 faults: 0 findings, 3 skipped as equivalent, 2 not tried"
    assert "3 skipped as equivalent" in str(render_junit(report))


@pytest.mark.parametrize(("resources", "bugs"), [("a b", 2), ("a b c", 1)])
def test_many_causes_of_the_same_differences_are_one_bug(resources, bugs):
    lost = (Difference("pods", "default/db", "exec", "happens only without the fault"),)
    causes = [f"cause:interruption:{resource}" for resource in resources.split()]
    report = Report([Outcome("kill", "", "finding", differences=lost, cause=cause) for cause in causes])
    assert len(report.bugs) == bugs
    assert [line for bug in report.bugs for line in bug.accepting_lines] == causes


def test_one_cause_is_several_bugs_if_the_damage_differs():
    def bugs(cause, differences_by_fault):
        report = Report()
        for fault, difference in differences_by_fault.items():
            finding = Outcome(fault, "", "finding", differences=(difference,), cause=cause)
            report.outcomes.append(replace(finding, same_as=report.first_of_same_bug(finding)))
        groups = [[finding.fault for finding in bug.findings] for bug in report.bugs]
        assert [each.fault for each in report.findings if not each.same_as] == sorted(group[0] for group in groups)
        return groups

    damages = {
        "kill:1": Difference("persistentvolumeclaims", "default/data", "spec.resources", "is 1, expected 2"),
        "kill:2": Difference("pods", "default/db", "exec", SKIPPED),
        "kill:3": Difference("pods", "default/db", "", REPLACED),
        "kill:4": Difference("persistentvolumeclaims", "default/logs", "", "is missing"),
        "kill:5": Difference("persistentvolumeclaims", "default/logs", "spec.resources", "is 1, expected 2"),
    }
    assert bugs("cause:interruption:statefulsets.apps", damages) == [
        ["kill:4"],
        ["kill:3"],
        ["kill:1", "kill:5"],
        ["kill:2"],
    ]
    crashes = dict.fromkeys(["update:2@a", "update:3@a", "update:2@b"], Difference("operator", "", "", "crashed"))
    assert bugs("cause:crash:update", crashes) == [["update:2@a", "update:3@a"], ["update:2@b"]]
