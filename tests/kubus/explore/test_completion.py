"""An operator that has not finished is no reference. tests/processes/operators/long_first_run.py follows the advice."""

import pytest
import yaml

from kubus.explore.advice import advise
from kubus.explore.connections import Attempt, Target
from kubus.explore.faults import StepTrace
from kubus.explore.scenario import Action, IgnoreRule, Scenario
from kubus.explore.states import Difference
from tests.kubus.explore.fake_testbed import WIDGETS, request_work
from tests.kubus.explore.scripts import CORRECT, offered_rules, on_each_spec, reconciling, report_of_variants, set_spec

POD = {"spec": {"containers": [{"ports": [{"name": "db", "containerPort": 5432}]}]}, "status": {"podIP": "10.1.0.7"}}


def conditions(**values):
    return {"conditions": [{"type": name, "status": str(value)} for name, value in values.items()]}


def reporting(status):
    return reconciling(lambda api: api.put(WIDGETS, "w", status=status))


def entries(advice: str) -> dict:
    return yaml.safe_load(advice.partition("\n\n")[2])


@pytest.mark.parametrize(
    "status",
    [
        {"phase": "Pending"}, {"PostgresClusterStatus": "Creating"}, {"phase": "Setting up primary"},
        {"state": "NotReady"}, {"phase": "Waiting for the instances to become active"}, {"ready": False},
        "INITIALIZING", conditions(Ready=False), conditions(PodsReady=False), conditions(Progressing=True),
    ],
)  # fmt: skip
def test_a_status_that_stays_unfinished_ends_the_exploration(explore, status):
    report = explore(reporting(status), step=request_work)
    assert (report.verdict.outcome, report.outcomes) == ("inconclusive", [])
    accepted = explore(reporting(status), step=request_work, ignore=offered_rules(report.verdict))
    assert accepted.verdict and "default/w: completion (the scenario ignores it)" in accepted.conclusion()


@pytest.mark.parametrize(
    "status",
    [
        None, {"phase": "RUNNING"}, {"phase": "Cluster in healthy state"}, {"state": "ScalingComplete"},
        conditions(Available=True, Progressing=True), conditions(Ready=True, BackupReady=False),
        conditions(Ready=False, Complete=True), conditions(Running=True, UpgradeAvailable=False),
    ],
)  # fmt: skip
def test_a_finished_status_is_a_reference(explore, status):
    assert explore(reporting(status), step=request_work).verdict


@pytest.mark.parametrize(("retries", "verdict"), [(True, "passed"), (False, "finding")])
def test_faults_reach_the_work_after_several_requeues(explore, retries, verdict):
    def handle(api, previous):
        for phase in ("Creating", "Starting", "Joining"):
            api.put(WIDGETS, "w", status={"phase": phase})
            yield 30.0
        while not api.write({"state": "done"}) and retries:
            yield 0.1
        api.put(WIDGETS, "w", status={"phase": "Ready"})

    assert [each.verdict for each in explore(on_each_spec(handle), step=set_spec("a").work).outcomes] == [verdict]


@pytest.mark.parametrize(("phases", "outcome"), [("Pending Ready", "passed"), ("Ready Pending", "inconclusive")])
def test_a_later_step_may_let_the_operator_finish(explore, phases, outcome):
    def handle(api, previous):
        api.put(WIDGETS, "w", status={"phase": api.spec_value})
        while not api.write({"state": api.spec_value}):
            yield 0.1

    scenario = Scenario([], [*map(set_spec, phases.split())], [])
    assert explore(on_each_spec(handle), scenario=scenario).verdict.outcome == outcome


@pytest.mark.parametrize(
    ("poll", "entry"),
    [
        ({"verb": "list", "unmatched_selector": "app=db,role=primary"}, {"labels": {"role": "primary"}, "pod": "db-0"}),
        ({"verb": "get", "subresource": "exec", "command": 'say "a": #'}, {"exec": 'say "a": #', "stdout": ""}),
    ],
)
@pytest.mark.parametrize("repeats", [1, 1000])
def test_polling_without_an_answer_is_not_quiet(explore, poll, entry, repeats):
    def handle(api):
        api.put("pods", "db-0", metadata={"labels": {"app": "db"}}, **POD)
        for _ in range(repeats):
            api.send(resource="pods", **poll)
            yield 5.0

    report = explore(reconciling(handle), step=request_work)
    assert (report.verdict.passed, entries(report.advice)) == (
        (True, None) if repeats == 1 else (False, {"responses": [entry]})
    )


def test_an_operator_that_hangs_after_the_creation_is_no_reference(explore):
    report = explore(CORRECT, scenario=Scenario([], [Action("step", request_work)] * 3, [], variants=[]))
    assert "does nothing when a sample is changed, deleted" in report.verdict.reasons[0] and not report.outcomes


def test_an_operator_that_reacts_only_to_changes_is_not_idle(explore):
    def handle(api, previous):
        while "large" in (previous, api.spec_value) and previous and not api.write({"size": api.spec_value}):
            yield 0.1

    def script(api):  # it must see every step, like an operator with a watch
        return (pause_s / 10 for pause_s in on_each_spec(handle)(api))

    assert report_of_variants(explore, script, "other", "large", fault="500 update").verdict


@pytest.mark.parametrize(
    ("output", "section", "expected"),
    [
        ('Secret "login" not found', "setup", {"kind": "Secret"}),
        ('no matches for kind "Probe" in version "example.com/v1"', "setup", {"kind": "CustomResourceDefinition"}),
    ],
)
def test_the_output_says_what_to_supply(output, section, expected):
    trace = StepTrace(output=output)
    ((name, (entry,)),) = entries(advise([trace], [], Scenario([], [], []))).items()
    assert name == section and expected.items() <= entry.get("apply", entry).items()


def connecting(target, *outcomes):
    def handle(api):
        api.put("pods", "db-0", **POD)
        api.put("services", "db", spec={"ports": [{"port": 80, "targetPort": "db"}]})
        api.connections.extend(Attempt(target, outcome) for outcome in outcomes)

    return reconciling(handle)


@pytest.mark.parametrize(
    ("target", "section", "expected"),
    [
        (Target("pods", "default/db-0", 6379), "servers", {"pod": "db-*", "port": 6379}),
        (Target("services", "default/db", 80), "servers", {"port": 5432, "service_port": 80}),
        (Target("hosts", "db", 80), "responses", {"http": "*", "pod": "db", "port": 80}),
        (Target("hosts", "vault.invalid"), "ignore", {"name": "vault.invalid", "path": "lookup"}),
    ],
)
def test_a_server_that_the_operator_never_reaches_prevents_a_pass(explore, target, section, expected):
    report = explore(connecting(target, False), step=request_work)
    ((name, (entry,)),) = entries(report.advice).items()
    assert (report.verdict.outcome, name) == ("inconclusive", section) and expected.items() <= entry.items()
    assert explore(connecting(target, False), step=request_work, ignore=offered_rules(report.verdict)).verdict
    assert explore(connecting(target, False, True, False), step=request_work).verdict


@pytest.mark.parametrize("is_installed", [True, False])
def test_only_a_service_that_the_steps_create_suggests_a_label(is_installed):
    named = {"metadata": {"name": "db"}}
    service = {("services", "db"): named | {"spec": {"selector": {"role": "primary"}}}}
    run = [StepTrace(snapshot=service if is_installed else {}), StepTrace(snapshot=service | {("pods", "db"): named})]
    assert ("primary" in advise(run, [], Scenario([], [], []))) != is_installed


def test_one_block_accepts_every_obstacle_and_nothing_else(explore):
    def handle(api, previous):
        api.put("pods", "db-0", verb="create", **POD)
        api.put(WIDGETS, "w", status={"phase": "Pending\nfor long"})
        api.crashes.append("exited with status 1")
        api.print(f"ERROR {api.now} no {api.spec_value}" + " at all" * 100)
        for number in range(10):
            api.send("get", str(number), code=403)
        while not api.write({}):
            yield 0.1
        while api.spec_value == "quota":
            api.send("get", "missing", resource="tables", code=404)
            yield 1.0

    steps, replay = [set_spec("licence"), set_spec("quota")], "500:1:patch:configmaps:default/a:1"
    report = explore(on_each_spec(handle), scenario=Scenario([], steps, []))
    assert '{resource: "configmaps", name: "default/9", path: "get"}  # is denied\n' in report.advice
    assert max(line.count("without any fault") for line in str(report.verdict).splitlines()) == 1
    pasted = Scenario([], steps, [], [IgnoreRule(**entry) for entry in entries(report.advice)["ignore"]])
    assert explore(on_each_spec(handle), scenario=pasted, replay=replay).verdict
    others = [Difference("operator", "", "panic", ""), Difference("output", "ERROR 7 no disk at all", "", "")]
    assert pasted.without_ignored(others) == others


def test_a_block_that_supplies_something_ignores_only_what_that_cannot_repair():
    problems = [Difference("nodes", "", "list", "is denied"), Difference(WIDGETS, "default/w", "completion", "waits")]
    advice = advise([StepTrace(output='Secret "login" not found')], problems, Scenario([], [], []))
    assert entries(advice)["ignore"] == [{"resource": "nodes", "name": "", "path": "list"}]
    assert entries(advice)["setup"] and "only if this remains: waits" in advice


@pytest.mark.parametrize(("status", "is_said"), [(None, False), ({"succeeded": 1}, True), ({"active": 1}, False)])
def test_the_verdict_says_that_no_change_met_a_running_job(explore, status, is_said):
    operator = reconciling(lambda api: status and api.put("jobs.batch", "work", status=status))
    verdict = explore(operator, scenario=Scenario([], [Action("step", request_work)] * 2, [])).verdict
    assert verdict and ("no change met a running Job" in str(verdict)) == is_said


@pytest.mark.parametrize(
    ("target", "passes"), [(Target("hosts", "db"), True), (Target("pods", "default/db", 80), False)]
)
def test_later_work_makes_up_for_a_missing_name_but_not_for_a_simulated_pod(explore, target, passes):
    def handle(api):
        api.connections.append(Attempt(target, has_succeeded=False))
        yield 0.5
        api.put("secrets", "login", verb="create", data={})

    assert explore(reconciling(handle), step=request_work).verdict.passed == passes
