"""The faults that an exploration skips."""

import pytest

from kubus.actors.apiserver.fault_injection.messages import RecordedRequest
from kubus.explore.equivalence import LaterSteps, ThrottlingRetries, without_repeated_step
from kubus.explore.faults import Fault, StepTrace, plan_faults
from kubus.explore.reference import RunResult
from kubus.explore.scenario import Action, Scenario
from kubus.explore.states import Difference, Normalizer
from tests.kubus.explore.fake_testbed import WITHOUT_DELETION


def write(resource: str, time: float = 0.0, **outcome) -> RecordedRequest:
    return RecordedRequest(time, "create", "", resource, "", "default", "a", **(outcome or {"changed": True}))


@pytest.mark.parametrize(
    ("third_step", "steps"), [(["secrets"], [1]), (["secrets", "services"], [1, 3, 3]), (["services"], [1, 3])]
)
def test_only_a_step_with_the_same_writes_loses_its_faults(third_step, steps):
    run = [StepTrace(), StepTrace([write("secrets")]), StepTrace(), StepTrace([*map(write, third_step)])]
    faults = [*plan_faults([run], Normalizer(), ["kill"]), Fault("down", 1, 1), Fault("down", 3, 3)]
    kept = without_repeated_step(faults, run, Normalizer(), 1, 3)
    assert sorted(fault.step for fault in kept if fault.type == "kill") == steps
    assert kept[-2:] == faults[-2:]


def throttle(retries: ThrottlingRetries, resource: str, delay_s: float | None = 1.01, has_passed: bool = True) -> None:
    later = [] if delay_s is None else [write(resource, 5 + delay_s)]
    retries.note([StepTrace([write(resource, 5, code=429, fault="429"), *later])], has_passed=has_passed)


def test_retries_are_automatic_after_three_different_writes():
    retries = ThrottlingRetries()
    for resource in ("secrets", "secrets", "services"):
        throttle(retries, resource)
    assert not retries.are_automatic
    throttle(retries, "pods")
    assert retries.are_automatic


@pytest.mark.parametrize(("delay_s", "has_passed"), [(None, True), (0.005, True), (10, True), (1.01, False)])
def test_one_write_that_the_library_does_not_repeat_keeps_all_faults(delay_s, has_passed):
    retries = ThrottlingRetries()
    throttle(retries, "configmaps", delay_s, has_passed)
    for resource in ("secrets", "services", "pods"):
        throttle(retries, resource)
    assert not retries.are_automatic


@pytest.mark.parametrize(
    ("runs", "is_covered"),
    [
        ([], False),
        ([("kill", 4, False)], True),
        ([("500", 4, False)], False),
        ([("kill", 2, False)], False),
        ([("kill", 2, True), ("kill", 4, False)], True),
        ([("kill", 4, False), ("kill", 3, True)], False),
    ],
)
def test_later_steps_are_omitted_once_they_have_passed_and_never_failed_after_such_a_fault(runs, is_covered):
    later_steps = LaterSteps()
    for fault_type, steps, differs in runs:
        differences = [Difference("configmaps", "default/a", "", "is missing")] * differs
        later_steps.note(Fault(fault_type, 1, 1), RunResult([StepTrace()] * steps, differences, fired=True))
    assert later_steps.are_covered(Fault("kill", 1, 1)) == is_covered


@pytest.mark.parametrize(
    ("fault", "is_hurt", "verdict", "whole_runs"),
    [("", False, "passed", 1), ("500", False, "passed", 3), ("", True, "finding", 4)],
)
def test_runs_end_after_the_creation_unless_a_fault_has_a_later_effect(explore, fault, is_hurt, verdict, whole_runs):
    runs = []  # in which step 2 has followed an error; the first finding also has a replay

    def set_spec(value):
        return Action(f"set {value}", lambda api: setattr(api, "spec_value", value))

    def script(api):
        api.send("list")
        while not api.spec_value:
            yield 0.1
        has_failed = api._has_fault == "500"
        for number in range(3):
            while not api.write({"created": str(number)}):
                yield 0.1
        while api.spec_value == "small":
            yield 0.1
        runs.extend([api.now] if has_failed else [])
        if not (is_hurt and has_failed):
            api.store({"size": "large"})

    scenario = Scenario(
        [], [set_spec("small"), set_spec("large")], [], [WITHOUT_DELETION], variants=[], is_resumable=True
    )
    outcomes = explore(script, scenario=scenario, fault=fault).outcomes
    assert [each.verdict for each in outcomes if each.fault.startswith("500:1")] == [verdict] * 3
    assert len(runs) == whole_runs
