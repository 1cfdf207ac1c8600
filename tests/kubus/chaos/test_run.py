"""What a run records of each fault, and which of several runs gives the verdict."""

import asyncio
import contextlib
from pathlib import Path
from unittest import mock

import pytest

from kubus.actors.kubelet.faults.messages import KillContainers
from kubus.bus import Unavailable
from kubus.chaos.checks.observations import UNPROVED, Event
from kubus.chaos.checks.verdict import evaluate_timeline
from kubus.chaos.faults import KillFault, PauseFault, PodFault, PodKillFault, PodSelection, ScheduledFault
from kubus.chaos.faults.facts import NO_FACTS
from kubus.chaos.faults.processes import NoEffectError
from kubus.chaos.faults.site import LocalClusterLayout
from kubus.chaos.planning.plan import MIN_WORK_TIME_S
from kubus.chaos.programs import schedule
from kubus.chaos.programs.options import ChaosOptions
from kubus.chaos.programs.run import ChaosRunner
from kubus.chaos.programs.schedule import ScheduleRunner
from kubus.chaos.recording.observer import NotSteady
from kubus.chaos.recording.session import Recording
from kubus.chaos.recording.timeline import ProgressPrinter, Timeline, TimelineRecorder
from kubus.runtime.clock import ManualClock
from tests.kubus.chaos.timelines import timeline
from tests.simulated.faults import virtual_time

KILL, POD_KILL = KillFault("state@m1"), PodKillFault("default", "app=db")
POD_FAULT = PodFault(PodSelection(("default",)), KillContainers(), for_s=2)


def injected(*steps: ScheduledFault, error=None, has_recovered=True, duration_s=1.0) -> Timeline:
    """Run a schedule. With an error, a fault of an actor is never proved, and a fault of Pods is interrupted."""
    run = timeline(steps=list(steps), events=[])
    run.duration_s = duration_s

    async def inject(fault, report_evidence):
        if error:
            raise error
        report_evidence("it has exited")
        await asyncio.sleep(fault.for_s)

    @contextlib.asynccontextmanager
    async def holding(fault):
        yield mock.Mock(evidence="they have exited", struck=["default/db-0"], facts=NO_FACTS)
        if error:
            raise error

    async def scenario():
        recorder = TimelineRecorder(run, asyncio.get_running_loop().time, lambda event: None)
        injectors, recovery = (
            (mock.Mock(inject=inject), mock.Mock(holding=holding)),
            mock.AsyncMock(return_value=has_recovered),
        )

        @contextlib.asynccontextmanager
        async def quiet():
            recorder.record_event("stopped", "")
            yield
            recorder.record_event("resumed", "")

        recording = Recording(recorder, [mock.AsyncMock(wait_until_working=recovery, quiet=quiet)])
        await ScheduleRunner(*injectors, mock.Mock(), mock.Mock(), recording).run([])
        run.watched_s = recorder.elapsed_s()

    virtual_time.run(scenario())
    return run


def test_each_fault_is_recorded_at_its_time_or_after_the_last_fault_of_its_target():
    run = injected(ScheduledFault(1, POD_FAULT), ScheduledFault(2, POD_FAULT), ScheduledFault(2.5, KILL))
    assert [(event.step, event.what, event.at_s) for event in run.events] == [
        *[(0, "struck", 1), (0, "proved", 1), (2, "struck", 2.5), (2, "proved", 2.5), (2, "undone", 2.5)],
        *[(0, "undone", 3), (1, "struck", 3), (1, "proved", 3), (1, "undone", 5)],
    ]
    assert evaluate_timeline(run).passed


@pytest.mark.parametrize(
    ("step", "conditions", "doubt"),
    [
        (ScheduledFault(1, KILL), {"error": NoEffectError("no process")}, "the fault did not take effect: no process"),
        (ScheduledFault(1, KILL), {"error": Unavailable("no reply")}, "the fault did not take effect: no reply"),
        (ScheduledFault(1, POD_FAULT), {"error": NoEffectError("interrupted\ndetails")}, "interrupted"),
        (
            ScheduledFault(1, POD_FAULT, after_recovery=True),
            {"has_recovered": False},
            "the fault did not take effect: no further fault is injected, because the application has not recovered",
        ),
        (ScheduledFault(1, POD_FAULT, after_recovery=True), {}, ""),
        (ScheduledFault(1, POD_FAULT), {"has_recovered": False}, ""),
    ],
)
def test_a_fault_that_did_not_work_as_planned_makes_the_run_inconclusive(step, conditions, doubt):
    verdict = evaluate_timeline(injected(step, **conditions))
    assert (verdict.outcome, *verdict.reasons) == (("inconclusive", f"{step.fault}: {doubt}") if doubt else ("passed",))


def test_an_application_that_has_only_just_recovered_gets_time_to_work_and_the_run_lasts_its_duration():
    after = [ScheduledFault(at_s, KILL, after_recovery=True) for at_s in (1, 20)]
    run = injected(*after, ScheduledFault(0, PauseFault(KILL.actor, 10)), duration_s=60)
    assert [event.at_s for event in run.events if event.what == "struck"] == [0, 10 + MIN_WORK_TIME_S, 20]
    assert run.watched_s == 60


def test_an_overlapping_fault_is_as_late_as_the_one_that_it_overlaps_and_the_next_waits_for_both():
    steps = [ScheduledFault(at_s, POD_FAULT, overlaps=at_s == 1.5) for at_s in (0, 1, 1.5, 3)]
    assert [event.at_s for event in injected(*steps).events if event.what == "struck"] == [0, 2, 2.5, 4.5]


def test_an_overlapping_fault_does_not_strike_alone():
    steps = ScheduledFault(0, POD_FAULT, after_recovery=True), ScheduledFault(1, KILL, overlaps=True)
    assert (
        evaluate_timeline(injected(*steps, has_recovered=False)).reasons[1] == f"{KILL}: the fault did not take effect"
    )


def test_the_writers_stop_only_until_a_quiet_fault_has_struck():
    events = [(event.what, event.at_s) for event in injected(ScheduledFault(1, POD_FAULT, is_quiet=True)).events]
    assert events == [("struck", 1), ("stopped", 1), ("resumed", 1), ("proved", 1), ("undone", 3)]


def test_a_later_kill_does_not_erase_a_pod_that_was_not_replaced(monkeypatch):
    monkeypatch.setattr(schedule.PodKiller, "kill", mock.AsyncMock(side_effect=["no replacement", ""]))
    verdict = evaluate_timeline(injected(ScheduledFault(1, POD_KILL), ScheduledFault(2, POD_KILL)))
    assert (verdict.outcome, *verdict.reasons) == ("failed", "no replacement")


def repeated(outcomes: list[str]) -> Timeline:
    """Repeat a schedule whose runs have these outcomes. A run's `began` is its index."""
    changes = {"passed": {}, "failed": {"found": None}, "inconclusive": {"events": []}}
    runs = [
        timeline(began=str(index), **changes[outcome]) if outcome in changes else NotSteady(outcome)
        for index, outcome in enumerate(outcomes)
    ]
    layout = LocalClusterLayout(Path(), ["unused"])
    runner = ChaosRunner(mock.Mock(sender="cli"), layout, ManualClock(), mock.Mock(), mock.Mock())
    runner.build_schedule, runner.run = mock.AsyncMock(return_value=[]), mock.AsyncMock(side_effect=runs)
    return virtual_time.run(runner.plan_and_run(ChaosOptions(0, 1.0, None, repeat=len(outcomes)), lambda event: None))


@pytest.mark.parametrize(
    ("outcomes", "index", "summary"),
    [
        (["passed", "passed"], 0, "passed in 2 of 2 runs"),
        (["passed", "passed", "inconclusive"], 2, "inconclusive in 1 of 3 runs"),
        (["inconclusive", "failed", "failed", "passed"], 1, "failed in 2 of 4 runs"),
        (["failed", "the cluster is broken", "passed"], 0, "failed in 1 of 1 run"),
    ],
)
def test_the_first_run_with_the_worst_outcome_gives_the_verdict(outcomes, index, summary):
    run = repeated(outcomes)
    assert (run.began, run.result.outcome) == (str(index), outcomes[index]) and summary in str(run.result)


def test_runs_that_could_not_all_begin_do_not_pass():
    with pytest.raises(NotSteady, match="the cluster is broken"):
        repeated(["passed", "the cluster is broken"])


def test_the_progress_gives_a_repeated_reason_for_skipped_faults_once():
    lines = []
    print_progress = ProgressPrinter(lines.append)
    for step, reason in enumerate(("no recovery", "no recovery", "no process")):
        print_progress(Event(1.0, UNPROVED, reason, step=step))
    assert [line.rpartition(": ")[2] for line in lines] == ["no recovery", "no process"]
