"""Tries one fault, and decides whether its differences are a finding.

A finding needs two runs that differ in the same place, and one of them must have waited long enough for a repair. The
first run has little patience, and the operator is then restarted to learn how long is enough. If another job can do
that in a replay, the first run does the waiting instead, so that both overlap.
"""

from collections.abc import Callable, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial

from kubus.explore.baseline import SLOW_FACTOR, Baseline, Case
from kubus.explore.faults import Fault
from kubus.explore.findings import Findings, passed
from kubus.explore.options import Options
from kubus.explore.reference import RunResult
from kubus.explore.report import Outcome
from kubus.explore.schedule import Offer, Schedule
from kubus.explore.states import REPLACED, Difference, places_of
from kubus.explore.timers import RepairWaits, may_be_repaired
from kubus.explore.workers import Worker

REPLAYS = 2  # a bug may need a race that the fault does not always provoke


@dataclass(frozen=True)
class Context:
    """What the trials of an exploration share."""

    options: Options
    baseline: Baseline
    schedule: Schedule
    waits: RepairWaits
    findings: Findings
    run_fault: Callable[..., RunResult]  # takes a worker, a case, a fault, the patience and the options of a run


class Trial:
    def __init__(self, context: Context, case: Case, fault: Fault, worker: Worker) -> None:
        self._context, self._case, self._fault, self._worker = context, case, fault, worker
        self._least_s = max(context.options.least_patience_s, case.quiet_s)
        self._brief_s = min(SLOW_FACTOR * case.quiet_s, self._least_s) + case.timer_s
        self._replay: Offer[RunResult] | None = None
        self._offers = ExitStack()
        self.differences: Sequence[Difference] = ()  # to report if the exploration ends before the trial does

    def close(self) -> None:
        self._offers.close()

    def run_first(self, **shortcuts: bool) -> RunResult:
        first = self._run(self._worker, self._brief_s, extend=self._extend, restarts=self._restarts_first, **shortcuts)
        self.differences = first.differences
        return first

    def _run(self, worker: Worker, patience_s: float, **options: object) -> RunResult:
        return self._context.run_fault(worker, self._case, self._fault, patience_s, **options)

    def _finding(self, run: RunResult, differences: Sequence[Difference]) -> Outcome:
        return self._context.findings.describe(self._case, self._fault, run, differences)

    def _is_settled(self, run: RunResult) -> bool:
        finding, findings = self._finding(run, run.differences), self._context.findings
        return findings.is_accepted(finding) or (run.fired and findings.is_known(finding))

    def _restarts_first(self, run: RunResult) -> bool:
        return self._replay is None and self._context.waits.needs_restart(run) and not self._is_settled(run)

    def _extend(self, run: RunResult) -> float:
        """Return the patience with which the first run goes on, now that it has differed for a while."""
        context, self.differences = self._context, run.differences
        if self._replay or not run.fired or run.distant_retry_s or self._is_settled(run):
            return 0.0
        if not may_be_repaired(run.differences) or not self._offers.enter_context(context.schedule.turn_to_offer()):
            return 0.0
        replay = partial(self._run, patience_s=self._brief_s, restarts=context.waits.needs_restart)
        self._replay = context.schedule.offer(replay)
        if context.baseline.may_be_timer(run.differences):
            context.schedule.offer(partial(context.baseline.find_restart_effects, case=self._case))
        return self._least_s

    def confirm(self, first: RunResult) -> Outcome:
        """Replay a fault whose first run has differed, unless the result is accepted or known."""
        if self._is_settled(first):
            return self._finding(first, first.differences)
        reference, runs, attempts = self._case.reference, [first], REPLAYS
        patience_s = self._needed_s(runs)
        while len(runs) <= attempts:
            replay = self._next_run(runs, patience_s)
            seen = [difference for run in runs for difference in self._case.reference.unexcused(run)]
            pause_s = max(replay.longest_pause_s, replay.repair_s)  # a check can see a repair that changes no object
            was_slow = pause_s >= self._brief_s and all(each.message != REPLACED for each in seen)
            if replay.fired and not replay.differences and (was_slow or not seen):
                return passed(self._case, self._fault, replay)
            if replay.fired and replay.distant_retry_s > 0:
                reason = f"the operator will retry in {replay.distant_retry_s:.0f} s; raise --patience to wait for that"
                return self._context.findings.without_finding(self._case, self._fault, "slow", reason=reason)
            is_repeated = replay.fired and places_of(replay.differences) & places_of(seen)
            if is_repeated:
                self._context.baseline.allow_for_timer(
                    self._worker, self._case, len(replay.steps) - 1, replay.differences
                )
            runs.append(replay)
            reference = self._case.reference
            if is_repeated and (places := places_of(reference.unexcused(replay))):
                alike = [run for run in reversed(runs) if run.fired and places & places_of(reference.unexcused(run))]
                longest, patience_s = max(alike, key=lambda run: run.patience_s), self._needed_s(alike)
                if longest.patience_s >= patience_s or not may_be_repaired(replay.differences) or not replay.patience_s:
                    return self._conclude(longest, alike)
                attempts = len(runs) - 1 + REPLAYS
            elif replay.differences and not reference.unexcused(replay):  # the later steps have yet to be compared
                attempts = len(runs) - 1 + REPLAYS
        seen = next(filter(None, map(reference.unexcused, reversed(runs))), first.differences)
        return self._context.findings.seen_once(self._case, self._fault, seen, "not reproduced")

    def _next_run(self, runs: Sequence[RunResult], patience_s: float) -> RunResult:
        if self._replay and len(runs) == 1:
            replay = self._replay.result(self._worker)
            self._offers.close()
            return replay
        self._context.schedule.help(self._worker)  # another trial is closer to its end
        waits, known = self._context.waits, places_of([each for run in runs for each in run.differences])

        def restarts(run: RunResult) -> bool:
            return waits.needs_restart(run) and known.isdisjoint(places_of(run.differences))

        replay = self._run(self._worker, patience_s, restarts=restarts)
        waits.note_repair(replay)
        return replay

    def _needed_s(self, runs: Sequence[RunResult]) -> float:
        """Return for how long the differences of the first of these runs must last."""
        if not may_be_repaired(runs[0].differences):
            return self._brief_s
        cause = self._finding(runs[0], runs[0].differences).cause
        return max(self._context.waits.patience_s(cause, runs), self._brief_s)

    def _conclude(self, longest: RunResult, alike: Sequence[RunResult]) -> Outcome:
        longest.is_repaired_by_restart = any(run.is_repaired_by_restart for run in alike)
        finding = self._finding(longest, self._case.reference.unexcused(longest))
        self._context.waits.note_finding(finding.cause, longest)
        return finding
