"""Recognizes an operator that does part of its work in a periodic reconcile, although it looks finished before.

Its fault-free runs become quiet too early. A fault that causes one more reconcile then brings it further than they got,
which is no bug. Waiting for the timer in each step would make the exploration ten times slower. So one run restarts the
operator after each step, which shows where waiting is worthwhile, and another one waits there. Only the values that
this second run reaches are excused, because a restart may also do harm.

A fault can also leave such an operator behind until its timer fires. The replays of such differences wait that long.
"""

import time
from collections.abc import Sequence

from kubus.explore.excuses import TIMER, Excuse, excuse
from kubus.explore.reference import RunResult
from kubus.explore.run import Run
from kubus.explore.states import Difference, Expectations

LONGEST_TIMER_S = 65.0  # most operators requeue within a minute
MAX_FRUITLESS_WAITS = 2  # replays that wait that long in vain, after which the operator is taken to have no timer
TIMER_MARGIN = 1.5  # for jitter, and for a timer that was partly over when its measurement began


def may_be_progress(differences: Sequence[Difference]) -> bool:
    """A reconcile that gets further almost always says so in a status."""
    return any(difference.path.startswith("status.") for difference in differences)


class TimerDetection:
    """Learns the period of the operator's timer. Jobs share an instance."""

    def __init__(self) -> None:
        self._period_s = 0.0
        self._fruitless_waits = 0

    def patience_s(self, differences: Sequence[Difference]) -> float:
        """Return for how long a replay should wait for a timer to remove these differences, or 0."""
        if self._period_s:
            return self._period_s * TIMER_MARGIN
        return LONGEST_TIMER_S if may_be_progress(differences) and self._fruitless_waits < MAX_FRUITLESS_WAITS else 0.0

    def note_replay(self, replay: RunResult, usual_patience_s: float, patience_s: float) -> None:
        if replay.differences:
            self._fruitless_waits += patience_s >= LONGEST_TIMER_S
        elif replay.longest_pause_s > usual_patience_s:
            self._period_s = max(self._period_s, replay.longest_pause_s)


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
