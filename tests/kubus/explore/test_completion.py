"""An operator that has not finished is no reference. tests/operators/long_first_run.py follows the advice."""

import pytest
import yaml

from kubus.explore.advice import advise
from kubus.explore.faults import StepTrace
from kubus.explore.scenario import Action, Scenario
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

    assert report_of_variants(explore, on_each_spec(handle), "other", "large", fault="500 update").verdict


@pytest.mark.parametrize(
    ("output", "section", "expected"),
    [
        ("dial tcp 10.1.0.7:6379: connect: network is unreachable", "servers", {"port": 6379}),
        ("dial tcp: lookup db.default.svc on 127.0.0.11:53: refused", "servers", {"port": 5432, "service_port": 80}),
        (r'{"error": "Get \"http://db:80/ready?a\": dial tcp: lookup db"}', "responses", {"http": "GET /ready"}),
        ('Secret "login" not found', "setup", {"kind": "Secret"}),
        ('no matches for kind "Probe" in version "example.com/v1"', "setup", {"kind": "CustomResourceDefinition"}),
    ],
)
def test_the_output_says_what_to_supply(output, section, expected):
    named = {"metadata": {"name": "db"}}
    service = named | {"spec": {"ports": [{"port": 80, "targetPort": "db"}]}}
    trace = StepTrace(snapshot={("pods", "db"): named | POD, ("services", "db"): service}, output=output)
    ((name, (entry,)),) = entries(advise([trace], [], Scenario([], [], []))).items()
    assert name == section and expected.items() <= entry.get("apply", entry).items()
