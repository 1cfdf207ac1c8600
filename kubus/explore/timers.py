"""Recognizes an operator that does part of its work in a periodic reconcile, although it looks finished before.

Its fault-free runs become quiet too early. A fault that causes one more reconcile then brings it further than they got,
which is no bug. Waiting for the timer in each step would make the exploration ten times slower. So one run restarts the
operator after each step, which shows where waiting is worthwhile, and another one waits there. Only the values that
this second run reaches are excused, because a restart may also do harm.

A fault can also leave such an operator behind until its timer fires. A timer or a resync reconciles an unchanged
object, and so does a restart. If a restart repairs a difference, or a status lags, a replay waits for the timer.
"""

import time
from collections.abc import Sequence

from kubus.explore.causes import question_about
from kubus.explore.excuses import TIMER, Excuse, excuse
from kubus.explore.reference import RunResult
from kubus.explore.run import Run
from kubus.explore.states import REPLACED, Difference, Expectations

LONGEST_TIMER_S = 65.0  # most operators requeue within a minute
TIMER_MARGIN = 1.5  # for jitter, and for a timer that was partly over when its measurement began


def may_be_progress(differences: Sequence[Difference]) -> bool:
    """A reconcile that gets further almost always says so in a status."""
    return any(difference.path.startswith("status.") for difference in differences)


def may_be_repaired(differences: Sequence[Difference]) -> bool:
    """No wait brings back an object that has been replaced."""
    return all(difference.message != REPLACED for difference in differences)


class RepairWaits:
    """Decides for how long a difference must last to be a finding. Jobs share an instance.

    `chosen_s` is the patience that the user has set, who then knows how slow the operator is.
    """

    def __init__(self, chosen_s: float | None, least_s: float) -> None:
        self._chosen_s, self._least_s = chosen_s, least_s
        self._period_s = 0.0  # of the operator's timer, once it has repaired something
        self._fruitless: set[str] = set()

    def needs_restart(self, run: RunResult) -> bool:
        """Return whether the patience for a run's differences depends on whether a restart repairs them."""
        is_open = not (self._chosen_s or self._period_s or run.distant_retry_s) and may_be_repaired(run.differences)
        return is_open and run.patience_s > 0

    def patience_s(self, cause: str, runs: Sequence[RunResult]) -> float:
        """Return the patience for the differences that these runs share."""
        if self._chosen_s:
            return self._chosen_s
        if self._period_s:
            return max(LONGEST_TIMER_S, self._period_s * TIMER_MARGIN)
        has_sign = any(run.is_repaired_by_restart or may_be_progress(run.differences) for run in runs)
        return LONGEST_TIMER_S if has_sign and _subject_of(cause) not in self._fruitless else self._least_s

    def note_repair(self, replay: RunResult) -> None:
        if not replay.differences and replay.longest_pause_s > self._least_s:
            self._period_s = max(self._period_s, replay.longest_pause_s)

    def note_finding(self, cause: str, run: RunResult) -> None:
        if run.patience_s >= LONGEST_TIMER_S:
            self._fruitless.add(_subject_of(cause))


def _subject_of(cause: str) -> str:
    """Each bug gets its own long wait. The behaviours to confirm are many, so those of one type share one."""
    return question_about(cause) or cause


class RestartingRun(Run):
    """Restarts the operator after each step. The output of a step is that after the restart."""

    def _run_step(self, step: int) -> bool:
        super()._run_step(step)
        if step or not self._scenario.steps:
            self._new_output()
            self._take_operator_down()
            self._exits = 0
            self._start_operator()
            self._wait_for_end(step, self._observer.finalizing_objects())
        return True


class WaitingRun(Run):
    """Waits after each step until the operator has made that step's `changes` by itself, or its timer is overdue."""

    def find_excuses(self, expected: Expectations, changes: Sequence[Sequence[Difference]]) -> list[Excuse]:
        self._expected, self._changes = expected, changes
        states = enumerate(self.execute().snapshots)
        return [each for step, state in states for each in excuse(TIMER, step, expected.compare(step, state))]

    def _run_step(self, step: int) -> bool:
        super()._run_step(step)
        observer, version, missing = self._observer, -1, set(self._changes[step])
        deadline = time.monotonic() + LONGEST_TIMER_S
        while missing and time.monotonic() < deadline:
            self._poll(LONGEST_TIMER_S)
            if version != observer.version:
                version = observer.version
                missing.difference_update(self._expected.compare(step, observer.objects))
        return True
