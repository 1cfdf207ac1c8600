"""Runs a scenario without faults, and proves that the result can be the reference.

Two runs show what to expect. A third one waits longer after each step, and shows whether the operator pauses for longer
than the quiet period. All three end before the first fault, so no result rests on a reference that is replaced later.
"""

import contextlib
import threading
import time
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field, replace
from functools import partial

from kubus.explore import completion, health, timers
from kubus.explore.faults import CHANGE_STEP
from kubus.explore.options import Options
from kubus.explore.reference import Reference, RunResult, build_reference
from kubus.explore.run import Run, Timing
from kubus.explore.scenario import CANCELLATION_POLL_S, OperatorError, Scenario, StepFailedError, Variant
from kubus.explore.states import SURPLUS, Difference, places_of
from kubus.explore.workers import Worker, WorkerPool

SLOW_FACTOR = 3.0  # times the quiet period, for the third run and for the first run of a fault
PAUSE_MARGIN = 1.5  # the time to wait, relative to the operator's longest pause
BUDGET_SHARE = 0.3  # for one pause of an unfinished operator, so that there is time left to say what it waits for
NO_REACTION = Difference("operator", "", "reaction", "does nothing when a sample is changed, deleted or created again")


class PendingRetryError(OperatorError):
    """The operator keeps announcing retries. The run ends at once, because each further step would take a minute."""

    def __init__(self, run: RunResult, problems: Sequence[Difference], output: str) -> None:
        super().__init__(len(run.steps) - 1, str(problems[0]), output)
        self.run, self.problems = run, problems


@dataclass
class Case:
    """The main scenario or that of a changed field, with its fault-free runs."""

    scenario: Scenario
    quiet_s: float
    reference: Reference
    long_quiet_s: float = 0.0  # of the last fault-free run
    lock: threading.Lock = field(default_factory=threading.Lock)  # held while a timer is examined
    restart_effects: list[list[Difference]] | None = None  # by step
    waited_until: int = -1  # the last step in which the effect of a timer is known
    has_hidden_state: bool = False  # a resumed run has differed, and its replay from the start has not

    @property
    def timer_s(self) -> float:
        return PAUSE_MARGIN * max(run.awaited_s for run in self.reference.runs)


class Baseline:
    def __init__(self, scenario: Scenario, options: Options, cancelled: threading.Event) -> None:
        self.cases: dict[str, Case] = {}  # by changed field, which is "" for the main scenario
        self.rejections: dict[str, str] = {}  # why a step of a changed field has failed
        self._scenario, self._options, self._cancelled = scenario, options, cancelled
        self._abandoned: set[tuple[str, str, str]] = set()

    def run_main(self, pool: WorkerPool, quiet_s: float) -> Case:
        has_ended = threading.Event()

        def run(quiet_s: float, worker: Worker, awaits_polls: bool = False) -> RunResult:
            timer_s = min(timers.LONGEST_TIMER_S, BUDGET_SHARE * self._options.budget_s)
            timing = self._options.timing(quiet_s, 0, timer_s)
            try:
                main = _MainRun(worker.testbed, self._scenario, self._cancelled, timing)
                main.abandoned, main.awaits_polls = self._abandoned, awaits_polls
                return main.execute()
            finally:
                has_ended.set()

        def start_cluster(worker: Worker) -> None:
            # Before the first run has ended, it would take the CPUs from the clusters that are needed first.
            while not (has_ended.wait(CANCELLATION_POLL_S) or self._cancelled.is_set()):
                pass
            if not self._cancelled.is_set():
                worker.prepare()

        tasks = [partial(run, quiet_s), partial(run, quiet_s), partial(run, SLOW_FACTOR * quiet_s, awaits_polls=True)]
        has_free_job = len(pool.workers[: self._options.jobs]) > len(tasks) and not self._options.replay
        *runs, slow = pool.run([*tasks, *([start_cluster] if has_free_job else [])], self._options.jobs)[: len(tasks)]
        expected, long_quiet_s = build_reference(runs).expectations, SLOW_FACTOR * quiet_s
        if _needed_quiet_s(slow) > quiet_s and any(expected.compare(*step) for step in enumerate(slow.snapshots)):
            quiet_s = _needed_quiet_s(slow)
            runs = pool.run([partial(run, quiet_s)] * 2, self._options.jobs)
        reference = build_reference([*runs, slow])
        if self._scenario.is_resumable:  # both creations do the same, so what varies in one can vary in the other
            reference = build_reference(reference.runs, reference.expectations.varying)
        self.cases[""] = Case(self._scenario, quiet_s, reference, long_quiet_s)
        return self.cases[""]

    def find_problems(self, variants: Sequence[Variant], worker: Worker) -> list[Difference]:
        """Return why the main runs cannot be the reference. Fields are changed until the operator reacts."""
        reference = self.cases[""].reference
        problems = self._scenario.without_ignored(health.find_problems(reference.runs)) + self._lasting_errors(worker)
        if self._scenario.variants is None or any(map(health.reacts_after_creation, reference.runs)):
            return problems
        changes = (self.run_change(variant, worker) for variant in variants if not problems)
        reacts = any(case and health.reacts_after_creation(case.reference.runs[0]) for case in changes)
        is_blocked = not reacts and not health.explain_idleness(reference.runs)
        return problems + self._scenario.without_ignored([NO_REACTION] if is_blocked else [])

    def _lasting_errors(self, worker: Worker) -> list[Difference]:
        scenario, main = replace(self._scenario, checks=[]), self.cases[""]
        errors: list[Difference] = []
        for step in health.steps_with_errors(main.reference.runs, scenario):
            errors += health.fruitless_errors(main.reference.runs[0], step, scenario)
            unexplained = replace(scenario, ignore=[*scenario.ignore, *map(health.ignore_rule, errors)])
            if health.errors_in(main.reference.runs[0], step, unexplained):
                timing = self.timing(main.quiet_s, patience_s=main.quiet_s)
                run = timers.RestartingRun(worker.testbed, scenario.until(step), self._cancelled, timing)
                errors += health.recurring_errors(main.reference.runs[0], run.execute(), unexplained)
        return list({health.ignore_rule(error): error for error in errors}.values())

    def timing(self, quiet_s: float, patience_s: float = 0.0) -> Timing:
        timing = self._options.timing(quiet_s, patience_s, self.cases[""].timer_s)
        longest_s = max(trace.duration_s for trace in self.cases[""].reference.runs[0].steps)
        return replace(timing, step_timeout_s=timing.step_timeout_s + longest_s)

    def run(self, worker: Worker, scenario: Scenario, quiet_s: float) -> RunResult:
        return Run(worker.testbed, scenario, self._cancelled, self.timing(quiet_s)).execute()

    def run_change(self, variant: Variant, worker: Worker) -> Case | None:
        """Run the steps of a changed field as far as they are accepted, unless that has been done."""
        scenario, quiet_s = variant.updated, self.cases[""].quiet_s
        while variant.field not in self.cases and len(scenario.steps) >= CHANGE_STEP:
            try:
                run = self.run(worker, scenario, quiet_s)
                self.cases[variant.field] = Case(scenario, quiet_s, self._reference_of([run]))
            except StepFailedError as error:
                scenario, self.rejections[variant.field] = scenario.until(max(error.step - 1, 0)), str(error)
        return self.cases.get(variant.field)

    def complete(self, case: Case, worker: Worker) -> None:
        """Add the further fault-free runs of a changed field."""
        case.long_quiet_s = SLOW_FACTOR * case.quiet_s
        runs, slow = list(case.reference.runs), self.run(worker, case.scenario, case.long_quiet_s)
        if _needed_quiet_s(slow) > case.quiet_s:
            runs, case.quiet_s = [], _needed_quiet_s(slow)
        runs += [self.run(worker, case.scenario, case.quiet_s) for _ in range(2 - len(runs))]
        case.reference = self._reference_of([*runs, slow])

    def _reference_of(self, runs: Sequence[RunResult]) -> Reference:
        """Only the main scenario is sure to run on two clusters, which shows the values that differ, such as the CA."""
        main = self.cases[""].reference
        return build_reference(runs, main.expectations.varying | main.transient.varying)

    def may_be_timer(self, differences: Sequence[Difference]) -> bool:
        """Return whether the differences can be the early work of the operator's timer."""
        may_be_added = any(each.name and (each.path or each.message == SURPLUS) for each in differences)
        return timers.may_be_progress(differences) or (may_be_added and not self._options.patience_s)

    def find_restart_effects(self, worker: Worker, case: Case) -> list[list[Difference]]:
        """Return what a restart without any fault changes after each step."""
        scenario, expected = replace(case.scenario, checks=[]), case.reference.expectations
        with case.lock, contextlib.suppress(StepFailedError):  # a restart does harm, so the finding stands
            if case.restart_effects is None:
                case.restart_effects = []
                run = timers.RestartingRun(worker.testbed, scenario, self._cancelled, self.timing(case.quiet_s))
                states = enumerate(run.execute().snapshots)
                case.restart_effects = [scenario.without_ignored(expected.compare(*each)) for each in states]
        return case.restart_effects or []

    def allow_for_timer(self, worker: Worker, case: Case, step: int, differences: Sequence[Difference]) -> None:
        """Excuse what the operator's timer changes up to a step, if that can explain one of its differences."""
        if not self.may_be_timer(differences):
            return
        scenario, timing = replace(case.scenario, checks=[]), self.timing(case.quiet_s)
        expected, effects = case.reference.expectations, self.find_restart_effects(worker, case)
        with case.lock, contextlib.suppress(StepFailedError):
            if case.waited_until < step < len(effects) and places_of(effects[step]) & places_of(differences):
                run = timers.WaitingRun(worker.testbed, scenario.until(step), self._cancelled, timing)
                excuses = case.reference.excuses.union(run.find_excuses(expected, effects))
                case.reference, case.waited_until = replace(case.reference, excuses=excuses), step


def _needed_quiet_s(run: RunResult) -> float:
    return round(run.longest_pause_s * PAUSE_MARGIN, 1)


class _MainRun(Run):
    """A run of the main scenario. It is not compared with anything, so it has to show that it finishes each step."""

    abandoned: set[tuple[str, str, str]]  # the work for which a run has already waited in vain
    awaits_polls: bool

    def _run_step(self, step: int) -> bool:
        super()._run_step(step)
        trace = self._observer.trace
        self.abandoned.update(problem.place for problem in trace.unfinished)
        uid = next(iter(trace.unfinished.values()), "")  # if a later step finishes this object, the polls are over too
        trace.unfinished |= {poll: uid for poll, time_s in self._polls().items() if time_s >= completion.MIN_POLLING_S}
        return True

    def _polls(self) -> dict[Difference, float]:
        steps = self._result.steps
        is_open = len(steps) > 1 and (steps[-1].unfinished or (self.awaits_polls and not self.abandoned))
        return completion.find_polls(steps, self._observer.objects, self._scenario) if is_open else {}

    def _is_delayed(self, step: int, deadline: float | None) -> bool:
        is_early = time.monotonic() < self._observer.changed_at + self._patience_s
        return super()._is_delayed(step, deadline) or (is_early and bool(self._polls()))

    def _allowed_pause_s(self, unfinished: Collection[Difference]) -> float:
        if not places_of(list(unfinished)) <= self.abandoned:
            return super()._allowed_pause_s(unfinished)
        return self._patience_s if self._scenario.variants is None else self._quiet_s

    def _abandon_retries(self, step: int, retries: Sequence[Difference]) -> None:
        self._complete_trace()
        self._observer.trace.unfinished = dict(self._find_unfinished())
        others = self._scenario.without_ignored(health.find_problems([self._result]))
        errors = health.errors_in(self._result, step, self._scenario)
        raise PendingRetryError(self._result, [*retries, *others, *errors], self._operator.log())
