"""Runs the fault-free runs and then all faults, on several clusters side by side, and confirms each finding.

With generated steps, each changed field is first tried without faults. Of the fields to which the operator reacts with
the same writes, only the first gets faults. Its further fault-free runs happen only when those faults are next.
"""

import contextlib
import threading
import time
from collections import Counter, deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from kubus import progress
from kubus.api.errors import ApiError
from kubus.explore import causes, excuses, health, timers, variation
from kubus.explore.advice import advise
from kubus.explore.baseline import SLOW_FACTOR, Baseline, Case, PendingRetryError
from kubus.explore.change_runs import DependentRun, UpdateRun
from kubus.explore.conduct import conduct_report, stuck_requests
from kubus.explore.confirmation import Context, Trial
from kubus.explore.equivalence import LaterSteps, ThrottlingRetries, without_repeated_step
from kubus.explore.faults import (
    CHANGE_STEP,
    CREATION_STEP,
    DELETION_STEP,
    DEPENDENT_FAULT_TYPES,
    FAULT_TYPES,
    RECREATION_STEP,
    REVERSAL_STEP,
    SCENARIO_FAULT_TYPES,
    Fault,
    parse_fault,
    plan_faults,
    reaction_to_change,
)
from kubus.explore.findings import Findings, passed
from kubus.explore.journal import load_journal
from kubus.explore.operators import OperatorSpec
from kubus.explore.options import Options
from kubus.explore.reference import RunResult
from kubus.explore.report import FaultVerdict, Outcome, Report, timeline_of
from kubus.explore.run import FaultRun
from kubus.explore.scenario import CancelledError, ExplorationError, OperatorError, Scenario, StepFailedError, Variant
from kubus.explore.schedule import CHANGES, Phase, Schedule
from kubus.explore.states import Difference
from kubus.explore.testbed import Testbed
from kubus.explore.updates import DirectCreation, comparable_faults, find_refusal, is_unusable
from kubus.explore.workers import Cancellation, Worker, WorkerPool
from kubus.harness.cluster import ResettableCluster

GRACE_FACTOR = 1.05  # times the budget, after which the runs in progress are abandoned
MAIN_WEIGHT = 3  # the main scenario has most of the writes, so it gets this many faults for each one of a changed field
PLAN_DELAY = 1.5  # the further fault-free runs of a changed field come after the first runs of the next field
TRYING_FAULTS = "trying faults"
MAX_PROBLEMS = 5  # that an inconclusive verdict names; the advice has all of them


class _FieldSelection:
    """Selects the first field for each reaction of the operator.

    Fields are considered in their given order and not as their runs end, so that all shards select the same ones.
    """

    def __init__(self, fields: Sequence[str]) -> None:
        self._undecided = deque(fields)
        self._reactions: dict[str, frozenset[str]] = {}
        self._seen: set[frozenset[str]] = {frozenset()}
        self._lock = threading.Lock()

    def add(self, name: str, reaction: frozenset[str]) -> dict[str, bool]:
        """Return the fields that are decided now that this one's reaction is known, and whether they are selected."""
        decided = {}
        with self._lock:
            self._reactions[name] = reaction
            while self._undecided and self._undecided[0] in self._reactions:
                candidate = self._undecided.popleft()
                decided[candidate] = self._reactions[candidate] not in self._seen
                self._seen.add(self._reactions[candidate])
        return decided


class Exploration:
    """`cluster` is either a running cluster, or a function that starts one for each job.

    `on_progress` receives results and warnings.
    An exploration that ends early saves its results in `journal_file`, from which the next one continues.
    """

    def __init__(
        self,
        scenario: Scenario,
        operator: OperatorSpec,
        cluster: ResettableCluster | Callable[[], ResettableCluster],
        options: Options,
        replay_command: Callable[[str], str],
        on_progress: Callable[[Outcome | str], None] = lambda outcome: None,
        journal_file: Path | None = None,
    ) -> None:
        self._scenario = scenario
        self._operator = operator
        self._cluster = cluster
        self._options = options
        self._on_progress = on_progress
        self._replayed = parse_fault(options.replay, len(scenario.steps)) if options.replay else None
        has_host_ports = operator.installation and not operator.sandbox and operator.installation.service_ports()
        if options.jobs > 1 and has_host_ports:
            raise ExplorationError("without a sandbox, several jobs would share the operator's ports; use one job")
        default_types = SCENARIO_FAULT_TYPES if scenario.variants is None else FAULT_TYPES
        self._types = default_types if options.faults is None else options.faults
        self._skips_equivalents = scenario.variants is not None and options.faults is None and not options.replay
        self._retries, self._later_steps = ThrottlingRetries(), LaterSteps()
        only = self._replayed and self._replayed.changed_field
        self._variants = [variant for variant in scenario.variants or () if only in (None, variant.field)]
        if only and not self._variants:
            raise ExplorationError(f"there is no fault {self._replayed}: no generated step changes {only}")
        self._began = time.monotonic()
        self._cancelled = Cancellation(lambda: time.monotonic() > self._began + GRACE_FACTOR * options.budget_s)
        self._baseline = Baseline(scenario, options, self._cancelled)
        self._cases = self._baseline.cases
        self._waits = timers.RepairWaits(options.patience_s, options.least_patience_s)
        size = options.jobs + options.spare_jobs
        self._pool = WorkerPool(size, self._create_testbed, self._cancelled, self._tick)
        self._shown = progress.Phases()
        self._report_lock = threading.Lock()
        self._accepted = {
            causes.parse_cause(name) if name.startswith(causes.PREFIX) else str(parse_fault(name, len(scenario.steps)))
            for name in options.accepted
        }
        self._phase = Phase("running the scenario without faults", self._began)
        self._journal_file, self._journal = journal_file, load_journal(journal_file, on_progress)
        self.report = self._journal.report  # grows during the exploration, so that an interrupted one has a part of it
        self._findings = Findings(self.report, self._accepted, replay_command)

    def run(self) -> Report:
        """Raises ExplorationError, BusError or ResetTimeoutError."""
        if self._variants:
            self._on_progress(f"Fields to change: {', '.join(variant.field for variant in self._variants)}.")
        self._shown.begin("Exploring")
        try:
            with contextlib.suppress(CancelledError):  # by the budget, or by the first finding
                self._explore()
            self.report.is_cut_short = time.monotonic() > self._began + self._options.budget_s and self._has_work_left
            if self._cases:
                self._conclude(self._cases[""])
        except PendingRetryError as error:
            self._doubt(error.problems, [error.run])
            self.report.log = error.output
        except OperatorError as error:
            self.report.doubts, self.report.log = [str(error)], error.output
            self.report.advice = advise([], [], self._scenario, error.output)
        finally:
            self._shown.current.detail = ""
            with self._shown, progress.waiting("Removing the temporary clusters"):
                self._pool.close()
            if self._journal_file:
                is_decided = self._options.fail_fast and self.report.findings
                self._journal.close(self._journal_file, self._on_progress, keep=self._has_work_left and not is_decided)
        return self.report

    @property
    def _has_work_left(self) -> bool:
        return self._phase.done < self._phase.total or self._phase.name != TRYING_FAULTS

    def _tick(self) -> None:
        self._shown.current.detail = self._phase.describe(time.monotonic())

    def _create_testbed(self, worker: Worker) -> Testbed:
        if isinstance(self._cluster, ResettableCluster):
            return Testbed(self._cluster, self._scenario, self._operator)
        worker.cluster = self._cluster()
        testbed = worker.created = Testbed(worker.cluster, self._scenario, self._operator)
        try:
            testbed.install_definitions()
        except ApiError as error:
            raise ExplorationError(f"the setup failed: {error}") from error
        for note in testbed.operator.install():
            if worker is self._pool.workers[0]:
                self._on_progress(note)
        return testbed

    def _explore(self) -> None:
        main = self._baseline.run_main(self._pool, self._journal.quiet_s or self._options.quiet_s)
        runs, self._journal.quiet_s = main.reference.runs, main.quiet_s
        if main.quiet_s > self._options.quiet_s:
            self._on_progress(f"The operator pauses between changes. Continuing with --quiet {main.quiet_s:g}.")
        for warning in self._pool.workers[0].testbed.operator.warnings():
            self._on_progress(f"Warning: {warning}")
        if any(run.differences for run in runs):
            return
        self._doubt(self._scenario.without_ignored(health.find_problems(runs)), runs)  # the budget may end here
        (problems,) = self._pool.run([partial(self._baseline.find_problems, self._scenario.variants or ())])
        self._doubt(problems, runs)
        runs = [run for case in self._cases.values() for run in case.reference.runs]
        if not self.report.doubts and (idleness := health.explain_idleness(runs)):
            self.report.doubts, self.report.advice = [idleness], advise(runs[0].steps, [], self._scenario)
        if not self.report.doubts:
            working = next(run for run in runs if not health.explain_idleness([run]))
            self.report.work = health.describe_work(working, len(self._scenario.checks))
            self._try_faults()

    def _doubt(self, problems: Sequence[Difference], runs: Sequence[RunResult]) -> None:
        if problems:  # a denied request may be their cause
            problems = [*self._scenario.without_ignored(health.survived_denials(runs)), *problems]
            self.report.doubts = [*map(health.describe_problem, problems[:MAX_PROBLEMS])]
            longest = max(runs, key=lambda run: run.duration_s)
            self.report.advice = advise(longest.steps, problems, self._scenario)

    def _try_faults(self) -> None:
        reference = self._cases[""].reference
        self._pool.fit_into_memory(max(run.memory_bytes for run in reference.runs))
        if len(self._pool.workers) < self._options.jobs:
            self._on_progress(f"Warning: the memory allows only {len(self._pool.workers)} of the jobs.")
        for denial in self._scenario.without_ignored(health.survived_denials(reference.runs)):
            self._on_progress(f"Warning: {denial}. The operator works nevertheless, so the exploration continues.")
        workers, deadline = self._pool.workers, self._began + self._options.budget_s
        task_s = reference.runs[0].duration_s / self._options.jobs
        self._phase = Phase(TRYING_FAULTS, time.monotonic(), task_s=task_s, deadline=deadline)
        regular, run_s = workers[: self._options.jobs], reference.runs[0].duration_s
        schedule = Schedule(self._phase, self._cancelled, len(regular), run_s, lambda: self.report.tried_types)
        context = Context(self._options, self._baseline, schedule, self._waits, self._findings, self._run_fault)
        self._schedule_changes(context)
        count, writes = self._schedule_faults(context, ""), sum(len(step.writes) for step in reference.runs[0].steps)
        self._on_progress(f"Writes of the operator without faults: {writes}. Faults to try: {count}.")
        self._pool.run([partial(self._judge_variations, "")])
        self._pool.run([schedule.work if worker in regular else schedule.work_as_spare for worker in workers])

    def _judge_variations(self, changed_field: str, worker: Worker) -> None:
        """Report each object once, also if a continued exploration or another changed field shows it again."""
        case, report = self._cases[changed_field], self.report
        run_again = partial(self._baseline.run, worker, case.scenario, case.long_quiet_s)
        for each in variation.find_variations(case, run_again):
            report.unstable_counts = sorted({*report.unstable_counts, " ".join(each.identity)})
            known = {(one.verdict, one.differences[0].place) for one in report.outcomes if not one.fault}
            if each.verdict == "passed":
                self._note(changed_field, [each.excuse])
            elif known.isdisjoint(
                (verdict, each.difference.place) for verdict in (each.verdict, "finding", "accepted")
            ):
                self._add(variation.outcome_of(each, case, self._findings))

    def _conclude(self, main: Case) -> None:
        report, runs = self.report, main.reference.runs
        changes = [case.reference.runs[0] for case in self._cases.values() if case is not main]
        if failed := next((run for run in runs if run.differences), None):
            report.outcomes.append(self._findings.describe(main, None, failed, failed.differences))
            self._on_progress(report.outcomes[-1])
        suspects = [*runs, *(changes if "update" not in self._types else [])]  # an update reports a crash as a finding
        undone = [denial for denial, is_work in health.survived_denials(runs).items() if is_work]
        problems = self._scenario.without_ignored([*health.find_crashes(suspects), *undone])
        report.doubts = report.doubts or [*map(health.describe_problem, problems)]
        report.misses_running_jobs = health.misses_running_jobs([*runs, *changes])
        report.log = next((run for run in suspects if run.crash), runs[0]).log
        stuck = self._scenario.without_ignored(stuck_requests([run.requests for run in runs]))
        report.stuck_requests = [str(request) for request in stuck]
        *earlier, last = runs
        objects, user = last.steps[-1].snapshot.values(), self._pool.workers[0].testbed.operator.user
        others = [request for other in (*earlier, *changes) for request in other.requests]
        self._journal.requests += others
        report.conduct = conduct_report(last.requests, objects, user=user, faulted=self._journal.requests, usual=others)

    def _schedule_changes(self, context: Context) -> None:
        selection = _FieldSelection([variant.field for variant in self._variants])
        variants, journal = {variant.field: variant for variant in self._variants}, self._journal
        ranks = {name: rank for rank, name in enumerate(variants)}
        has_faults = set([self._replayed.type] if self._replayed else self._types) - {"update"}
        self.report.unplanned_fields = set(variants) if has_faults else set()

        def plan(name: str, worker: Worker) -> None:
            is_done = name in journal.plans and self.report.pending.isdisjoint(map(str, journal.plans[name]))
            if not is_done and (case := self._baseline.run_change(variants[name], worker)):
                self._baseline.complete(case, worker)
                if self._is_finished(case, name):
                    self._judge_variations(name, worker)
                    self._on_progress(f"Further faults to try for {name}: {self._schedule_faults(context, name)}.")
            self.report.unplanned_fields.discard(name)

        def change(name: str, worker: Worker) -> None:
            faults = [fault for fault in self._comparisons(variants[name]) if str(fault) in self.report.pending]
            is_known = not faults and name in journal.reactions
            case = None if is_known else self._baseline.run_change(variants[name], worker)
            if case and self._is_finished(case, name):
                normalizer = self._cases[""].reference.expectations.normalizer
                journal.reactions.setdefault(name, reaction_to_change(case.reference.runs[0].steps, normalizer))
            reaction = journal.reactions.setdefault(name, frozenset())
            for decided, is_selected in ({name: True} if self._replayed else selection.add(name, reaction)).items():
                if is_selected and has_faults:
                    context.schedule.add(CHANGES, ranks[decided] + PLAN_DELAY, partial(plan, decided))
                else:
                    self.report.unplanned_fields.discard(decided)
            for fault in faults:
                self._try_update(worker, case, variants[name], fault)

        for variant in self._variants:
            if not journal.plans:
                self._add_to_plan(self._comparisons(variant))
            context.schedule.add(CHANGES, ranks[variant.field], partial(change, variant.field))

    def _is_finished(self, case: Case, changed_field: str) -> bool:
        """Return whether the runs of a changed field can be a reference, and otherwise report why not."""
        self._note_panic(case.reference.runs[0], f"a change of {changed_field}")
        steps = [(step, [*trace.unfinished]) for run in case.reference.runs for step, trace in enumerate(run.steps)]
        unreached = health.find_unreached(case.reference.runs[0].steps)
        steps.append((CHANGE_STEP, case.scenario.without_ignored(target.problem for target in unreached)))
        self._note(changed_field, *(excuses.excuse(excuses.UNFINISHED, *step) for step in steps))
        return not any(unfinished for _, unfinished in steps)

    def _note(self, changed_field: str, *groups: Iterable[excuses.Excuse]) -> None:
        used = [replace(each, message="", changed_field=changed_field) for group in groups for each in group]
        self.report.excuses.update(used)

    def _note_panic(self, run: RunResult, occasion: str) -> None:
        """Only the output shows such a panic, so it prevents a pass but is no finding."""
        problem = Difference("operator", "", "panic", run.panic)
        if run.panic and self._scenario.without_ignored([problem]):
            self.report.panics[occasion] = run.panic

    def _add_to_plan(self, faults: Sequence[Fault], equivalent: int = 0) -> None:
        with self._report_lock:
            self.report.planned += len(faults) + equivalent
            self.report.equivalent += equivalent
            self.report.pending.update(map(str, faults))

    def _schedule_faults(self, context: Context, changed_field: str) -> int:
        """Return the number of faults. The scenarios take turns."""
        reference, plans = self._cases[changed_field].reference, self._journal.plans
        normalizer = reference.expectations.normalizer
        self._note(changed_field, reference.varying_fields(), *reference.runs[0].excused.values())
        if changed_field not in plans:
            planned = faults = [fault for fault in [self._replayed] if fault and fault.changed_field == changed_field]
            if not self._replayed:
                planned = faults = self._faults_of(changed_field)
                if self._skips_equivalents:
                    steps = (CHANGE_STEP, REVERSAL_STEP) if changed_field else (CREATION_STEP, RECREATION_STEP)
                    faults = without_repeated_step(planned, reference.runs[0].steps, normalizer, *steps)
                planned, faults = (list(filter(self._options.is_in_shard, each)) for each in (planned, faults))
            self._add_to_plan(faults, len(planned) - len(faults))
            plans[changed_field] = faults
        faults = [fault for fault in plans[changed_field] if str(fault) in self.report.pending]
        counts: Counter[str] = Counter()
        for fault in faults:
            counts[fault.type] += 1
            rank = counts[fault.type] / (1 if changed_field else MAIN_WEIGHT)
            context.schedule.add(fault.type, rank, partial(self._try_fault, context, fault))
        return len(faults)

    def _faults_of(self, changed_field: str) -> list[Fault]:
        reference = self._cases[changed_field].reference
        heartbeats = {identity for identity, _ in reference.expectations.periodic}
        runs, first_step = [run.steps for run in reference.runs], CHANGE_STEP if changed_field else 0
        faults = plan_faults(runs, reference.expectations.normalizer, self._types, heartbeats)
        if changed_field or self._scenario.variants is not None:
            reversal = REVERSAL_STEP if changed_field else DELETION_STEP
            faults = comparable_faults(faults, runs[0], reference.expectations, reversal)
        return [replace(fault, changed_field=changed_field) for fault in faults if fault.step >= first_step]

    def _comparisons(self, variant: Variant) -> list[Fault]:
        faults = [Fault("update", step, step, changed_field=variant.field) for step in (CHANGE_STEP, REVERSAL_STEP)]
        if self._replayed:
            return [fault for fault in faults if fault == self._replayed]
        return list(filter(self._options.is_in_shard, faults)) if "update" in self._types else []

    def _try_update(self, worker: Worker, case: Case | None, variant: Variant, fault: Fault) -> None:
        try:
            if case is None or fault.step > len(case.scenario.steps):
                raise StepFailedError(fault.step, self._baseline.rejections[variant.field])
            outcome = self._compare_update(worker, case, variant, fault)
            self._add(replace(outcome, struck_during_work=case.reference.has_work_during(fault)))
        except StepFailedError as error:
            self._add(Outcome(str(fault), fault.describe(), "not triggered", reason=str(error)))

    def _compare_update(self, worker: Worker, case: Case, variant: Variant, fault: Fault) -> Outcome:
        """Raises StepFailedError if the changed sample cannot be created, or the operator refuses the update."""
        main, updated = self._cases[""].reference, case.reference.runs[0].steps[: fault.step + 1]
        is_first_crash = updated[-1].has_crashed and (fault.step == CHANGE_STEP or not updated[-2].has_crashed)
        if is_first_crash and (crash := self._confirm_crash(worker, case, fault, case.scenario.until(fault.step))):
            return crash
        direct = list(main.runs)
        if fault.step == CHANGE_STEP:
            direct = [self._baseline.run(worker, variant.direct, case.quiet_s)]
            self._note_panic(direct[0], f"a change of {variant.field}")
            if direct[0].crash and (crash := self._confirm_crash(worker, case, fault, variant.direct)):
                return crash
            if is_unusable(direct[0].steps[CREATION_STEP], updated[CREATION_STEP], is_guess=variant.is_guess):
                raise StepFailedError(CREATION_STEP, direct[0].panic or "the operator cannot use the generated value")
        if updated[-1].actions and health.explain_idleness([*main.runs, *direct]):
            raise StepFailedError(CREATION_STEP, "the operator acts only on changes, so no creation is comparable")
        creation, differences = self._compare_with_creation(case, fault, direct)
        if not differences and updated[-1].writes and not creation.shares_object_with(updated[-1]):
            raise StepFailedError(fault.step, "a direct creation has none of the objects that the update writes")
        if differences and (refusal := find_refusal(updated, direct[0].steps)):
            raise StepFailedError(fault.step, refusal)
        if not differences or str(fault) in self._accepted:
            verdict: FaultVerdict = "accepted" if differences else "passed"
            return Outcome(str(fault), fault.describe(), verdict, differences=tuple(differences))
        with self._replaying(case, fault, lambda: differences):
            return self._confirm_update(worker, case, variant, fault, direct)

    def _compare_with_creation(
        self, case: Case, fault: Fault, direct: Sequence[RunResult]
    ) -> tuple[DirectCreation, list[Difference]]:
        main, updated = self._cases[""].reference, case.reference.runs[0].steps[: fault.step + 1]
        creation = DirectCreation([run.steps for run in direct], main.expectations, main.excuses)
        differences, used = excuses.apply(case.scenario, fault.step, *creation.compare(updated, updated[-1].snapshot))
        self._note(fault.changed_field, used)
        return creation, differences

    def _confirm_update(
        self, worker: Worker, case: Case, variant: Variant, fault: Fault, direct: list[RunResult]
    ) -> Outcome:
        if fault.step == CHANGE_STEP:  # the new value may add random names and fields
            direct.append(self._baseline.run(worker, variant.direct, SLOW_FACTOR * case.quiet_s))
        _, differences = self._compare_with_creation(case, fault, direct)
        self._baseline.allow_for_timer(worker, self._cases[""], CREATION_STEP, differences)
        creation, differences = self._compare_with_creation(case, fault, direct)
        if not differences:
            return Outcome(str(fault), fault.describe(), "passed")
        replay = self._replay_update(worker, case, fault, creation, differences)
        if not replay.differences and max(replay.awaited_s, replay.longest_pause_s) >= case.quiet_s:  # only slow
            return passed(case, fault, replay)
        if not replay.differences:
            return self._findings.seen_once(case, fault, differences, "not reproduced")
        if refusal := find_refusal(replay.steps, direct[0].steps):
            raise StepFailedError(fault.step, refusal)
        finding = self._findings.describe(case, fault, replay, replay.differences)
        self._waits.note_finding(finding.cause, replay)
        return replace(finding, fault_free_timeline=timeline_of(direct[0])[: CREATION_STEP + 1])

    def _replay_update(
        self, worker: Worker, case: Case, fault: Fault, creation: DirectCreation, differences: list[Difference]
    ) -> RunResult:
        """Repeat an update, and once more if a restart shows that the operator's timer could complete it."""
        runs = [replace(case.reference.runs[0], differences=differences, patience_s=0.0)]
        cause = self._findings.describe(case, fault, runs[0], differences).cause
        while runs[-1].differences and (patience_s := self._waits.patience_s(cause, runs)) > runs[-1].patience_s:
            timing = self._baseline.timing(case.quiet_s, patience_s)
            run = UpdateRun(worker.testbed, case.scenario.until(fault.step), self._cancelled, timing, creation)
            runs.append(run.execute(restarts=self._waits.needs_restart))
            self._waits.note_repair(runs[-1])
        return runs[-1]

    def _confirm_crash(self, worker: Worker, case: Case, fault: Fault, scenario: Scenario) -> Outcome | None:
        """Return a finding if the operator crashes again in this scenario of a changed field."""
        crash = scenario.without_ignored([Difference("operator", "", "", "crashed")])
        if not crash or not (replay := self._baseline.run(worker, scenario, case.quiet_s)).crash:
            return None
        change = case.scenario.change
        change = change.reversed() if change and fault.step == REVERSAL_STEP else change
        description = f"an update changes {change or fault.changed_field}, without any fault"
        after = scenario.describe_step(len(scenario.steps))
        return replace(self._findings.describe(case, fault, replay, crash), description=description, after=after)

    def _try_fault(self, context: Context, fault: Fault, worker: Worker) -> None:
        case = self._cases[fault.changed_field]
        if fault.type == "429" and self._skips_equivalents and self._retries.are_automatic:
            with self._report_lock:
                self.report.equivalent += 1
                self.report.pending.discard(str(fault))
            return
        may_resume = case.scenario.is_resumable and not case.has_hidden_state and not self._replayed
        may_end_early = may_resume and self._skips_equivalents and self._later_steps.are_covered(fault)
        trial = Trial(context, case, fault, worker)
        with contextlib.closing(trial), self._replaying(case, fault, lambda: trial.differences):
            first = trial.run_first(may_resume=may_resume, may_end_early=may_end_early)
            self._later_steps.note(fault, first)
            self._retries.note(first.steps, has_passed=not first.differences)
            if first.differences:
                outcome = trial.confirm(first)
            elif first.fired:
                outcome = passed(case, fault, first)
            else:
                outcome = self._findings.without_finding(case, fault, "not triggered")
        case.has_hidden_state |= first.is_resumed and outcome.verdict == "not reproduced"
        self._note(fault.changed_field, case.reference.excuses)
        self._add(replace(outcome, struck_during_work=first.fired and case.reference.has_work_during(fault)))

    @contextlib.contextmanager
    def _replaying(self, case: Case, fault: Fault, differences: Callable[[], Sequence[Difference]]) -> Iterator[None]:
        """Report the differences even if the exploration ends before their replay does."""
        try:
            yield
        except CancelledError:
            if differences():
                self._add(self._findings.seen_once(case, fault, differences(), "unconfirmed"))
            raise

    def _run_fault(self, worker: Worker, case: Case, fault: Fault, patience_s: float, **options: Any) -> RunResult:
        run_type = DependentRun if fault.type in DEPENDENT_FAULT_TYPES else FaultRun
        timing = self._baseline.timing(case.quiet_s, patience_s)
        run = run_type(worker.testbed, case.scenario, self._cancelled, timing, case.reference, fault)
        result = run.execute(**options)
        self._journal.requests.extend(result.requests)
        self._note(fault.changed_field, *result.excused.values())
        self._note_panic(result, str(fault))
        return result

    def _add(self, outcome: Outcome) -> None:
        with self._report_lock:
            if self._options.fail_fast and self.report.findings:
                return
            if outcome.verdict != "unconfirmed":
                self.report.pending.discard(outcome.fault)
            if (outcome.verdict == "finding" or not outcome.fault) and self._findings.is_accepted(outcome):
                outcome = replace(outcome, verdict="accepted")
            elif outcome.verdict == "finding":
                outcome = replace(outcome, same_as=self.report.first_of_same_bug(outcome))
            self.report.outcomes.append(outcome)
            self._on_progress(outcome)
            if outcome.verdict == "finding" and self._options.fail_fast:
                self._cancelled.set()
