"""Runs the fault-free runs and then all faults, on several clusters side by side, and confirms each finding.

Two fault-free runs show what to expect. A third one waits longer after each step, and shows whether the operator
pauses for longer than the quiet period. In that case, the exploration begins again with a longer quiet period. If the
operator does not work in these runs, no fault is tried.

With generated steps, each changed field is first tried without faults. Of the fields to which the operator reacts with
the same writes, only the first gets faults. Its further fault-free runs happen only when those faults are next.
"""

import threading
import time
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, field, replace
from functools import partial

from kubus.api.errors import ApiError
from kubus.explore import causes, health, timers
from kubus.explore.conduct import conduct_report, stuck_requests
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
    with_ranks,
    written_objects,
)
from kubus.explore.operators import OperatorSpec
from kubus.explore.options import Options
from kubus.explore.progress import Phase, format_duration
from kubus.explore.reference import Reference, RunResult, build_reference, remaining_differences
from kubus.explore.report import FaultVerdict, Outcome, Report, describe_writes, timeline_of
from kubus.explore.run import NO_SHORTCUTS, DependentRun, FaultRun, MainRun, RestartRun, Run, Shortcuts, UpdateRun
from kubus.explore.scenario import (
    CancelledError,
    ExplorationError,
    OperatorError,
    Scenario,
    StepFailedError,
    Variant,
    describe_problem,
)
from kubus.explore.schedule import Schedule
from kubus.explore.states import Difference, places_of
from kubus.explore.testbed import Testbed
from kubus.explore.updates import DirectCreation, comparable_faults, find_refusal, has_invalid_write, is_unusable
from kubus.explore.workers import Worker, WorkerPool
from kubus.harness.cluster import Cluster

FIRST_PATIENCE_FACTOR = 3.0  # times the quiet period; only the replay of a difference waits for the full patience
REPLAYS = 2  # a bug may need a race that the fault does not always provoke
PAUSE_MARGIN = 1.5  # the quiet period, relative to the operator's longest pause
MAIN_WEIGHT = 3  # the main scenario has most of the writes, so it gets this many faults for each one of a changed field
PLAN_RANK = 0.5  # of the further fault-free runs of a changed field; the best faults of the main scenario come first
UNSTABLE_COUNT_WARNING = (
    "Warning: the number of {} differs between fault-free runs, so Kubus can miss duplicates that a fault causes. "
    "Check whether the operator creates such an object again because its cache is stale."
)
MAX_PROBLEMS = 5  # that an inconclusive verdict names; the later ones are usually consequences


@dataclass
class _Case:
    """The main scenario or that of a changed field, with its fault-free runs."""

    scenario: Scenario
    quiet_s: float
    reference: Reference
    lock: threading.Lock = field(default_factory=threading.Lock)  # held while the reference grows
    has_run_ahead: bool = False  # whether the effect of a timer has been examined
    has_hidden_state: bool = False  # a resumed run has differed, and its replay from the start has not


class _FieldSelection:
    """Selects the first field for each reaction of the operator.

    Fields are considered in their given order and not as their runs end, so that all shards select the same ones.
    """

    def __init__(self, fields: Sequence[str]) -> None:
        self._undecided = deque(fields)
        self._reactions: dict[str, frozenset[str]] = {}
        self._seen: set[frozenset[str]] = {frozenset()}
        self._lock = threading.Lock()

    def add(self, name: str, reaction: frozenset[str]) -> list[str]:
        """Return the fields that are selected now that this one's reaction is known."""
        selected = []
        with self._lock:
            self._reactions[name] = reaction
            while self._undecided and self._undecided[0] in self._reactions:
                candidate = self._undecided.popleft()
                if self._reactions[candidate] not in self._seen:
                    self._seen.add(self._reactions[candidate])
                    selected.append(candidate)
        return selected


class Exploration:
    """`cluster` is either a running cluster, or a function that starts one for each job.

    `on_progress` receives results and warnings. `on_status` periodically receives a line about the remaining work.
    """

    def __init__(
        self,
        scenario: Scenario,
        operator: OperatorSpec,
        cluster: Cluster | Callable[[], Cluster],
        options: Options,
        replay_command: Callable[[str], str],
        on_progress: Callable[[Outcome | str], None] = lambda progress: None,
        on_status: Callable[[str], None] = lambda status: None,
    ) -> None:
        self._scenario = scenario
        self._operator = operator
        self._cluster = cluster
        self._options = options
        self._replay_command = replay_command
        self._on_progress = on_progress
        self._replayed = parse_fault(options.replay, len(scenario.steps)) if options.replay else None
        if (
            options.jobs > 1
            and operator.installation
            and not operator.sandbox
            and operator.installation.service_ports()
        ):
            raise ExplorationError("without a sandbox, several jobs would share the operator's ports; use one job")
        default_types = SCENARIO_FAULT_TYPES if scenario.variants is None else FAULT_TYPES
        self._types = default_types if options.faults is None else options.faults
        self._skips_equivalents = scenario.variants is not None and options.faults is None and not options.replay
        self._retries, self._later_steps = ThrottlingRetries(), LaterSteps()
        self._variants = _select_variants(scenario, self._replayed)
        self._cases: dict[str, _Case] = {}  # by changed field, which is "" for the main scenario
        self._quiet_s = options.quiet_s
        self._cancelled = threading.Event()
        self._timers = timers.TimerDetection(self._cancelled)
        size = options.jobs + options.spare_jobs
        self._pool = WorkerPool(size, self._create_testbed, self._cancelled, lambda: on_status(self._status()))
        self._report_lock = threading.Lock()
        # With fail_fast, other jobs leave the CPUs to the replay that will probably end the exploration.
        self._confirming: AbstractContextManager[object] = threading.Lock() if options.fail_fast else nullcontext()
        self._accepted = {
            causes.parse_cause(name) if name.startswith(causes.PREFIX) else str(parse_fault(name, len(scenario.steps)))
            for name in options.accepted
        }
        self._began = time.monotonic()
        self._phase = Phase("running the scenario without faults", self._began)
        self.report = Report()  # grows during the exploration, so that an interrupted one has a part of it
        self._faulted: list[RunResult] = []

    def run(self) -> Report:
        """Raises ExplorationError, BusError or ResetTimeoutError."""
        if self._variants:
            self._on_progress(f"Fields to change: {', '.join(variant.field for variant in self._variants)}.")
        try:
            while True:
                quiet_s = self._quiet_s
                self._explore()
                if self._quiet_s == quiet_s:
                    return self.report
                self._on_progress(f"The operator pauses between changes. Restarting with --quiet {self._quiet_s:g}.")
        except OperatorError as error:
            self.report.doubts, self.report.log = [str(error)], error.output
            return self.report
        finally:
            self._pool.close()

    def _status(self) -> str:
        now = time.monotonic()
        return f"After {format_duration(now - self._began)}: {self._phase.describe(now)}."

    def _create_testbed(self, worker: Worker) -> Testbed:
        if isinstance(self._cluster, Cluster):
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
        self._cancelled.clear()
        self.report, self._phase = Report(), Phase("running the scenario without faults", time.monotonic())
        runs = self._pool.run(lambda worker: self._run_without_fault(worker, self._scenario, self._quiet_s), 2)
        main = _Case(self._scenario, self._quiet_s, build_reference(runs))
        self._cases = {"": main}
        for warning in self._pool.workers[0].testbed.operator.warnings():
            self._on_progress(f"Warning: {warning}")
        if not any(run.differences for run in runs):
            self._pool.run(self._examine_operator, 1)
            if not self.report.doubts and not self._cancelled.is_set():
                self._try_faults()
        self._conclude(main)

    def _examine_operator(self, worker: Worker) -> None:
        """Record the reasons why the fault-free runs cannot be the reference."""
        main = self._cases[""]
        errors = self._lasting_errors(worker, main.reference.runs)
        if self._doubts(errors):
            self._complete_reference(worker, main)  # the operator may only be slow
            self.report.doubts = self._doubts(errors)

    def _lasting_errors(self, worker: Worker, runs: Sequence[RunResult]) -> list[Difference]:
        scenario, timing = self._scenario, self._options.timing(self._quiet_s)
        for step in health.steps_with_errors(runs, scenario):
            if errors := health.fruitless_errors(runs[0], step, scenario):
                return errors
            restarted = RestartRun(worker.testbed, scenario, self._cancelled, timing, step).execute()
            if errors := health.recurring_errors(restarted, scenario):
                return errors
        return []

    def _doubts(self, errors: Sequence[Difference]) -> list[str]:
        reference = self._cases[""].reference
        problems = [*self._scenario.without_ignored(health.find_problems(reference)), *errors][:MAX_PROBLEMS]
        return [*map(describe_problem, problems)] or [*filter(None, [health.explain_idleness(reference.runs)])]

    def _try_faults(self) -> None:
        reference = self._cases[""].reference
        self.report.work = health.describe_work(reference.runs[0], len(self._scenario.checks))
        self.report.unstable_counts = [" ".join(identity) for identity in reference.expectations.unstable_counts()]
        for objects in self.report.unstable_counts:
            self._on_progress(UNSTABLE_COUNT_WARNING.format(objects))
        workers, deadline = self._pool.workers, self._began + self._options.budget_s
        task_s = reference.runs[0].duration_s / self._options.jobs
        self._phase = Phase("trying faults", time.monotonic(), task_s=task_s, deadline=deadline)
        schedule = Schedule(self._phase, self._cancelled, self._confirming)
        self._schedule_changes(schedule)
        count, writes = self._schedule_faults(schedule, ""), sum(len(step.writes) for step in reference.runs[0].steps)
        self._on_progress(f"Writes of the operator without faults: {writes}. Faults to try: {count}.")

        def work(worker: Worker) -> None:
            regular = workers[: self._options.jobs]
            if worker in regular[1:2]:
                self._complete_reference(worker, self._cases[""])
            (schedule.work if worker in regular else schedule.work_as_spare)(worker)

        self._pool.run(work, len(workers))
        if schedule.changes and not self._cancelled.is_set():
            self._on_progress(f"Warning: the budget leaves no time to change {len(schedule.changes)} of the fields.")

    def _conclude(self, main: _Case) -> None:
        """Complete the report. A fault-free run that ended after the first fault began can also have failed."""
        report, runs = self.report, main.reference.runs
        changes = [case.reference.runs[0] for case in self._cases.values() if case is not main]
        if failed := next((run for run in runs if run.differences), None):
            report.outcomes.append(self._finding(main, None, failed, failed.differences))
            self._on_progress(report.outcomes[-1])
        suspects = [*runs, *changes * ("update" not in self._types)]  # an update reports a crash as a finding
        crashes = self._scenario.without_ignored(health.find_crashes(suspects))
        report.doubts = report.doubts or [*map(describe_problem, crashes)]
        report.log = next((run for run in suspects if run.crash), runs[0]).log
        stuck = self._scenario.without_ignored(stuck_requests([run.requests for run in runs]))
        report.stuck_requests = [str(request) for request in stuck]
        *earlier, last = runs
        objects, user = last.steps[-1].snapshot.values(), self._pool.workers[0].testbed.operator.user
        faulted = [request for other in (*earlier, *changes, *self._faulted) for request in other.requests]
        report.conduct = conduct_report(last.requests, objects, user=user, faulted=faulted)

    def _schedule_changes(self, schedule: Schedule) -> None:
        selection = _FieldSelection([variant.field for variant in self._variants])

        def plan(name: str, worker: Worker) -> None:
            # Faults must not be compared with unfinished steps.
            self._repeat_fault_free_run(self._cases[name], worker)
            self._complete_reference(worker, self._cases[name])
            self._on_progress(f"Further faults to try for {name}: {self._schedule_faults(schedule, name)}.")

        def change(variant: Variant, worker: Worker) -> None:
            case, rejection = self._run_change(variant, worker)
            normalizer = self._cases[""].reference.expectations.normalizer
            reaction = reaction_to_change(case.reference.runs[0].steps, normalizer) if case else frozenset()
            selected = [variant.field] if self._replayed and case else selection.add(variant.field, reaction)
            if set([self._replayed.type] if self._replayed else self._types) - {"update"}:
                for name in selected:
                    schedule.add_fault(PLAN_RANK, partial(plan, name))
            self._compare_updates(worker, case, variant, rejection)

        for variant in self._variants:
            self.report.planned += len(self._comparisons(variant))
            schedule.add_change(partial(change, variant))

    def _schedule_faults(self, schedule: Schedule, changed_field: str) -> int:
        """Return the number of faults. The scenarios take turns."""
        if self._replayed:
            planned = faults = [self._replayed] if self._replayed.changed_field == changed_field else []
        else:
            planned = self._faults_of(changed_field)
            faults = list(filter(self._options.is_in_shard, self._without_repetitions(planned, changed_field)))
            planned = list(filter(self._options.is_in_shard, planned))
        with self._report_lock:
            self.report.planned += len(planned)
            self.report.equivalent += len(planned) - len(faults)
        for rank, fault in with_ranks(faults):
            schedule.add_fault(rank if changed_field else rank / MAIN_WEIGHT, partial(self._try_fault, fault))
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

    def _without_repetitions(self, faults: list[Fault], changed_field: str) -> list[Fault]:
        if not self._skips_equivalents:
            return faults
        reference = self._cases[changed_field].reference
        steps = (CHANGE_STEP, REVERSAL_STEP) if changed_field else (CREATION_STEP, RECREATION_STEP)
        return without_repeated_step(faults, reference.runs[0].steps, reference.expectations.normalizer, *steps)

    def _run_without_fault(self, worker: Worker, scenario: Scenario, quiet_s: float) -> RunResult:
        run_type = MainRun if scenario is self._scenario else Run
        return run_type(worker.testbed, scenario, self._cancelled, self._options.timing(quiet_s)).execute()

    def _comparisons(self, variant: Variant) -> list[Fault]:
        faults = [Fault("update", step, step, changed_field=variant.field) for step in (CHANGE_STEP, REVERSAL_STEP)]
        if self._replayed:
            return [fault for fault in faults if fault == self._replayed]
        return list(filter(self._options.is_in_shard, faults)) if "update" in self._types else []

    def _run_change(self, variant: Variant, worker: Worker) -> tuple[_Case | None, str]:
        """Run the steps of a changed field as far as they are accepted. Also return why the next one is not."""
        scenario, case, reason = variant.updated, None, ""
        while case is None and len(scenario.steps) >= CHANGE_STEP:
            try:
                run = self._run_without_fault(worker, scenario, self._quiet_s)
                case = self._cases[variant.field] = _Case(scenario, self._quiet_s, self._reference_of([run]))
            except StepFailedError as error:
                scenario, reason = scenario.until(max(error.step - 1, 0)), str(error)
        return case, reason

    def _compare_updates(self, worker: Worker, case: _Case | None, variant: Variant, reason: str) -> None:
        for fault in self._comparisons(variant):
            try:
                if case is None or fault.step > len(case.scenario.steps):
                    raise StepFailedError(fault.step, reason)
                outcome = self._compare_update(worker, case, variant, fault)
                self._add(replace(outcome, struck_during_work=case.reference.has_work_during(fault)))
            except StepFailedError as error:
                self._add(Outcome(str(fault), fault.describe(), "not triggered", reason=str(error)))

    def _compare_update(self, worker: Worker, case: _Case, variant: Variant, fault: Fault) -> Outcome:
        """Raises StepFailedError if the changed sample cannot be created, or the operator refuses the update."""
        main, updated = self._cases[""].reference, case.reference.runs[0].steps[: fault.step + 1]
        is_first_crash = updated[-1].has_crashed and (fault.step == CHANGE_STEP or not updated[-2].has_crashed)
        if is_first_crash and (crash := self._confirm_crash(worker, case, fault, case.scenario.until(fault.step))):
            return crash
        direct = list(main.runs)
        if fault.step == CHANGE_STEP:
            direct = [self._run_without_fault(worker, variant.direct, case.quiet_s)]
            if direct[0].crash and (crash := self._confirm_crash(worker, case, fault, variant.direct)):
                return crash
            if is_unusable(direct[0].steps[CREATION_STEP], updated[CREATION_STEP], is_guess=variant.is_guess):
                raise StepFailedError(CREATION_STEP, "the operator cannot use the generated value")
        creation = DirectCreation([run.steps for run in direct], main.expectations)
        differences = case.scenario.without_ignored(creation.compare(updated, updated[-1].snapshot))
        if differences and (refusal := find_refusal(updated, direct[0].steps)):
            raise StepFailedError(fault.step, refusal)
        if not differences or str(fault) in self._accepted:
            verdict: FaultVerdict = "accepted" if differences else "passed"
            return Outcome(str(fault), fault.describe(), verdict, differences=tuple(differences))
        self._allow_for_timer(worker, self._cases[""], differences)
        if fault.step == CHANGE_STEP:  # the new value may add random names and fields
            direct.append(self._run_without_fault(worker, variant.direct, FIRST_PATIENCE_FACTOR * case.quiet_s))
        creation = DirectCreation([run.steps for run in direct], self._cases[""].reference.expectations)
        scenario = case.scenario.until(fault.step)
        timing = self._options.timing(case.quiet_s, self._replay_patience_s(differences))
        replay = UpdateRun(worker.testbed, scenario, self._cancelled, timing, creation).execute()
        self._timers.note_replay(replay, self._options.least_patience_s, timing.patience_s)
        if not replay.differences:  # the operator was only slow, or the values are random
            return Outcome(str(fault), fault.describe(), "passed")
        if refusal := find_refusal(replay.steps, direct[0].steps):
            raise StepFailedError(fault.step, refusal)
        finding = self._finding(case, fault, replay, replay.differences)
        return replace(finding, fault_free_timeline=timeline_of(direct[0])[: CREATION_STEP + 1])

    def _confirm_crash(self, worker: Worker, case: _Case, fault: Fault, scenario: Scenario) -> Outcome | None:
        """Return a finding if the operator crashes again in this scenario of a changed field."""
        crash = scenario.without_ignored([Difference("operator", "", "", "crashed")])
        if not crash or not (replay := self._run_without_fault(worker, scenario, case.quiet_s)).crash:
            return None
        description, after = (
            f"{fault.changed_field} changes, without any fault",
            scenario.describe_step(len(scenario.steps)),
        )
        return replace(self._finding(case, fault, replay, crash), description=description, after=after)

    def _try_fault(self, fault: Fault, worker: Worker) -> None:
        case = self._cases[fault.changed_field]
        if fault.type == "429" and self._skips_equivalents and self._retries.are_automatic:
            with self._report_lock:
                self.report.equivalent += 1
            return
        may_resume = case.scenario.is_resumable and not case.has_hidden_state and not self._replayed
        may_end_early = may_resume and self._skips_equivalents and self._later_steps.are_covered(fault)
        used, shortcuts = case.reference, Shortcuts(may_resume, may_end_early)
        first = self._run_with_fault(worker, case, fault, self._first_patience_s(case), shortcuts)
        self._later_steps.note(fault, first)
        self._retries.note(first.steps, has_passed=not first.differences)
        struck_during_work = first.fired and case.reference.has_work_during(fault)
        if not first.differences:
            verdict: FaultVerdict = "passed" if first.fired else "not triggered"
            self._add(Outcome(str(fault), fault.describe(), verdict, struck_during_work=struck_during_work))
            return
        with self._confirming:
            outcome = self._confirm(worker, case, fault, first, used)
            case.has_hidden_state |= first.is_resumed and outcome.verdict == "not reproduced"
            self._add(replace(outcome, struck_during_work=struck_during_work))

    def _first_patience_s(self, case: _Case) -> float:
        finalization_s = max(run.finalization_s for run in case.reference.runs)
        limit_s = max(self._options.least_patience_s, case.quiet_s)
        return min(FIRST_PATIENCE_FACTOR * case.quiet_s + finalization_s, limit_s)

    def _replay_patience_s(self, differences: Sequence[Difference]) -> float:
        """A user who sets the patience knows how slow the operator is."""
        return self._options.patience_s or max(self._options.least_patience_s, self._timers.patience_s(differences))

    def _reference_of(self, runs: Sequence[RunResult]) -> Reference:
        """Only the main scenario is sure to run on two clusters, which shows the values that differ, such as the CA."""
        reference = build_reference(runs)
        reference.expectations.varying |= self._cases[""].reference.expectations.varying
        return reference

    def _repeat_fault_free_run(self, case: _Case, worker: Worker) -> None:
        """Add the second fault-free run, unless that has been done."""
        if len(case.reference.runs) < 2:
            run = self._run_without_fault(worker, case.scenario, case.quiet_s)
            case.reference = self._reference_of([*case.reference.runs, run])

    def _complete_reference(self, worker: Worker, case: _Case) -> None:
        """Add the third fault-free run, unless that has been done."""
        with case.lock:
            if len(case.reference.runs) < 3 and not self._cancelled.is_set():
                run = self._run_without_fault(worker, case.scenario, FIRST_PATIENCE_FACTOR * case.quiet_s)
                differs = any(case.reference.expectations.compare(*step) for step in enumerate(run.snapshots))
                longer_s = round(run.longest_pause_s * PAUSE_MARGIN + 0.1, 1)
                is_main = case is self._cases[""]  # which needs a difference, because a restart discards all results
                if (is_main and not differs) or run.longest_pause_s * PAUSE_MARGIN <= case.quiet_s:
                    case.reference = self._reference_of([*case.reference.runs, run])
                elif is_main:
                    self._quiet_s = longer_s
                    self._cancelled.set()
                else:  # only the handling of this field pauses, so the results for the others stay valid
                    runs = [self._run_without_fault(worker, case.scenario, longer_s) for _ in range(2)]
                    case.reference, case.quiet_s = self._reference_of([*runs, run]), longer_s
        if self._cancelled.is_set():
            raise CancelledError

    def _allow_for_timer(self, worker: Worker, case: _Case, differences: Sequence[Difference]) -> None:
        """Add a fault-free run in which the operator gets as far as with its timer, if that can be the cause."""
        if case.has_run_ahead or not timers.may_be_progress(differences):
            return
        self._complete_reference(worker, case)
        with case.lock:
            if not case.has_run_ahead:
                timing, was_known = self._options.timing(case.quiet_s), self._timers.warning
                if run := self._timers.run_ahead(worker.testbed, case.scenario, timing, case.reference):
                    case.reference = self._reference_of([*case.reference.runs, run])
                case.has_run_ahead = True
                if self._timers.warning and not was_known:
                    self._on_progress(self._timers.warning)

    def _run_with_fault(
        self, worker: Worker, case: _Case, fault: Fault, patience_s: float, shortcuts: Shortcuts = NO_SHORTCUTS
    ) -> RunResult:
        if self._cancelled.is_set():
            raise CancelledError
        run_type = DependentRun if fault.type in DEPENDENT_FAULT_TYPES else FaultRun
        timing = self._options.timing(case.quiet_s, patience_s)
        run = run_type(worker.testbed, case.scenario, self._cancelled, timing, case.reference, fault, shortcuts)
        result = run.execute()
        self._faulted.append(replace(result, settled=None, steps=[replace(step, snapshot={}) for step in result.steps]))
        return result

    def _confirm(self, worker: Worker, case: _Case, fault: Fault, first: RunResult, used: Reference) -> Outcome:
        """Replay a fault whose first run has differed from `used`, unless the result is accepted or known."""
        first_patience_s = self._first_patience_s(case)
        finding = self._finding(case, fault, first, first.differences)
        effects = [(known.after, known.differences) for known in self.report.findings]
        if self._is_accepted(finding) or (first.fired and (finding.after, finding.differences) in effects):
            return finding
        for _ in range(REPLAYS):
            reference = case.reference
            patience_s = max(self._replay_patience_s(first.differences), first_patience_s)
            replay = self._run_with_fault(worker, case, fault, patience_s)
            self._timers.note_replay(replay, self._options.least_patience_s, patience_s)
            was_slow = replay.longest_pause_s >= first_patience_s
            is_explained = not remaining_differences(first, used, case.reference)  # by a later fault-free run
            if replay.fired and not replay.differences and (was_slow or is_explained):
                return Outcome(str(fault), fault.describe(), "passed")
            if replay.fired and replay.distant_retry_s > 0:
                reason = f"the operator will retry in {replay.distant_retry_s:.0f} s; raise --patience to wait for that"
                return Outcome(str(fault), fault.describe(), "slow", reason=reason)
            if replay.fired and places_of(replay.differences) & places_of(first.differences):
                self._complete_reference(worker, case)
                self._allow_for_timer(worker, case, replay.differences)
                if differences := remaining_differences(replay, reference, case.reference):
                    return self._finding(case, fault, replay, differences)
        return Outcome(str(fault), fault.describe(), "not reproduced", differences=tuple(first.differences))

    def _finding(self, case: _Case, fault: Fault | None, run: RunResult, differences: Sequence[Difference]) -> Outcome:
        fault_free = case.reference.runs[0]
        written = written_objects([*fault_free.steps, *run.steps], case.reference.expectations.normalizer)

        def significance(difference: Difference) -> tuple[bool, bool]:
            is_consequence = bool(difference.name) and (difference.resource, difference.name) not in written
            return is_consequence, difference.path.startswith("status.")

        ordered = tuple(sorted(differences, key=significance))
        return Outcome(
            fault=str(fault or ""),
            description=fault.describe() if fault else "a check fails without any fault",
            verdict="finding",
            after=case.scenario.describe_step(len(run.steps) - 1),
            differences=ordered,
            cause=causes.cause_of(fault, ordered, has_invalid_write=has_invalid_write(run.steps[-1])) if fault else "",
            writes=describe_writes(
                run, fault.last if fault and fault.type == "stale-restart" else fault.step if fault else 0
            ),
            log=run.log,
            timeline=timeline_of(run),
            fault_free_timeline=timeline_of(fault_free),
            replay=self._replay_command(str(fault)) if fault else "",
        )

    def _is_accepted(self, finding: Outcome) -> bool:
        return not self._accepted.isdisjoint([finding.fault, finding.cause])

    def _add(self, outcome: Outcome) -> None:
        with self._report_lock:
            if self._cancelled.is_set():
                return
            if outcome.verdict == "finding" and self._is_accepted(outcome):
                outcome = replace(outcome, verdict="accepted")
            elif outcome.verdict == "finding":
                outcome = replace(outcome, same_as=self.report.first_of_same_bug(outcome))
            self.report.outcomes.append(outcome)
            self._on_progress(outcome)
            if outcome.verdict == "finding" and self._options.fail_fast:
                self._cancelled.set()


def _select_variants(scenario: Scenario, replayed: Fault | None) -> list[Variant]:
    variants = [
        variant for variant in scenario.variants or () if not replayed or variant.field == replayed.changed_field
    ]
    if replayed and replayed.changed_field and not variants:
        raise ExplorationError(f"there is no fault {replayed}: no generated step changes {replayed.changed_field}")
    return variants
