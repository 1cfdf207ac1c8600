"""Recognizes an operator that finishes its work only in a periodic reconcile.

Its fault-free runs become quiet too early. A fault that causes one more reconcile then brings it further than they got,
which is no bug. Waiting for the timer in each step would make the exploration ten times slower. So one run restarts the
operator after each step instead, and another one checks that waiting has the same effect as a restart.

A fault can also leave such an operator behind until its timer fires. The replays of such differences wait that long.
"""

import threading
from collections.abc import Sequence
from dataclasses import replace

from kubus.actors.apiserver.fault_injection.messages import InjectRequest
from kubus.explore.reference import Reference, RunResult
from kubus.explore.run import Run, Timing
from kubus.explore.scenario import Scenario, StepFailedError
from kubus.explore.states import Difference, Expectations, places_of
from kubus.explore.testbed import Testbed

LONGEST_TIMER_S = 65.0  # most operators requeue within a minute
MAX_FRUITLESS_WAITS = 2  # replays that wait that long in vain, after which the operator is taken to have no timer
TIMER_MARGIN = 1.5  # for jitter, and for a timer that was partly over when its measurement began
MIN_PAUSE_IN_QUIET_TIMES = 2  # a change that comes sooner is a result that varies, and no timer
WARNING = (
    "Warning: the operator finishes step {step} only after a pause of {pause_s:.0f} s, so Kubus does not compare the "
    "fields that change then. To compare them, pass --quiet and --patience above that time."
)


def may_be_progress(differences: Sequence[Difference]) -> bool:
    """A reconcile that gets further almost always says so in a status."""
    return any(difference.path.startswith("status.") for difference in differences)


class TimerDetection:
    """Jobs share an instance. The timer is awaited only once."""

    def __init__(self, cancelled: threading.Event) -> None:
        self.warning = ""  # set if the operator has a timer
        self._cancelled = cancelled
        self._has_waited = self._needs_no_restart = False
        self._lock = threading.Lock()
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

    def run_ahead(self, testbed: Testbed, scenario: Scenario, timing: Timing, reference: Reference) -> RunResult | None:
        """Return a fault-free run with the states that the operator's timer leads to, if those differ."""
        scenario, expected = replace(scenario, checks=[]), reference.expectations
        try:
            ahead = _RestartingRun(testbed, scenario, self._cancelled, timing).execute()
        except StepFailedError:  # a restart does harm, so the finding stands
            return None
        changes = [scenario.without_ignored(expected.compare(*each)) for each in enumerate(ahead.snapshots)]
        step = next((step for step, differences in enumerate(changes) if differences), None)
        if step is None or ahead.crash:
            return None
        with self._lock:
            if not self._has_waited:
                shortened = scenario.until(step)
                run = _WaitingRun(testbed, shortened, self._cancelled, timing, expected, changes[step])
                self._needs_no_restart = not run.execute().differences
                if self._needs_no_restart and run.pause_s > MIN_PAUSE_IN_QUIET_TIMES * timing.quiet_s:
                    self._period_s = max(self._period_s, run.pause_s)
                    self.warning = WARNING.format(step=step, pause_s=run.pause_s)
                self._has_waited = True
        return ahead if self._needs_no_restart else None


class _RestartingRun(Run):
    _is_restarting = False

    def _run_step(self, step: int) -> bool:
        self._is_restarting = False
        super()._run_step(step)
        self._is_restarting = True
        return not step or super()._run_step(step)

    def _perform(self, step: int, faults: InjectRequest | None = None) -> None:
        if self._is_restarting:
            self._restart_operator()
        else:
            super()._perform(step, faults)


class _WaitingRun(Run):
    """Its differences are those `changes` that the operator does not make by itself after the last step."""

    def __init__(
        self,
        testbed: Testbed,
        scenario: Scenario,
        cancelled: threading.Event,
        timing: Timing,
        expected: Expectations,
        changes: Sequence[Difference],
    ) -> None:
        super().__init__(testbed, scenario, cancelled, timing)
        self.pause_s = 0.0
        self._expected, self._changes = expected, changes

    def _run_checks(self) -> list[Difference]:
        observer, version, missing = self._observer, -1, list(self._changes)
        observer.begin_wait()
        while missing and observer.waited_s < LONGEST_TIMER_S:
            self._poll(LONGEST_TIMER_S)
            if version != observer.version:
                version = observer.version
                changed = places_of(self._expected.compare(len(self._scenario.steps), observer.objects))
                missing = [change for change in missing if not places_of([change]) <= changed]
        self.pause_s = observer.waited_s + self._quiet_s
        return missing
