"""The runs whose fault is a change of an object: by another client, or by an update of a sample."""

import threading

from kubus.api.meta import Object
from kubus.explore import excuses
from kubus.explore.dependents import edit_of
from kubus.explore.faults import CREATION_STEP
from kubus.explore.run import FaultRun, Run, Timing
from kubus.explore.scenario import Scenario
from kubus.explore.states import Difference
from kubus.explore.testbed import Testbed
from kubus.explore.updates import DirectCreation, records_history


class DependentRun(FaultRun):
    """Deletes or edits one of the operator's objects after a step, and ends when that object is as before.

    Other objects are not compared, because the operator may rightly restart Pods or record the repair.
    """

    first_resumed_step = CREATION_STEP  # applying the samples again changes nothing, and the fault follows it

    def _run_step(self, step: int) -> bool:
        should_continue = super()._run_step(step)
        if step < self._fault.step or self._result.differences:
            return should_continue
        normalizer = self._reference.expectations.normalizer
        for (resource, _), obj in self._observer.objects.items():
            if ":".join(normalizer.identity(resource, obj)) == self._fault.target:
                self._disturb(resource, obj)
                self._settle(step)
                break
        return False

    def _perform_with_fault(self, step: int) -> None:
        self._perform(step)

    def _disturb(self, resource: str, obj: Object) -> None:
        patch = edit_of(resource, obj) if self._fault.type == "edited" else None
        if patch or self._fault.type == "deleted":
            self._result.fired = self._testbed.disturb(resource, obj, patch)

    def _compare(self, step: int) -> list[Difference]:
        if not self._result.fired:
            return super()._compare(step)
        differences = self._reference.expectations.compare(step, self._observer.objects)
        differences = [each for each in differences if f"{each.resource}:{each.name}" == self._fault.target]
        excused = excuses.excuse(excuses.HISTORY, step, filter(records_history, differences))
        excused += self._reference.excuses_for(step, self._result, differences)
        differences, self._result.excused[step] = excuses.apply(self._scenario, step, differences, excused)
        return differences


class UpdateRun(Run):
    """A run without faults whose last step must end in the same state as a direct creation."""

    def __init__(
        self, testbed: Testbed, scenario: Scenario, cancelled: threading.Event, timing: Timing, direct: DirectCreation
    ) -> None:
        super().__init__(testbed, scenario, cancelled, timing)
        self._direct = direct

    def _compare(self, step: int) -> list[Difference]:
        compared = self._direct.compare(self._result.steps[: step + 1], self._observer.objects)
        differences, self._result.excused[step] = excuses.apply(self._scenario, step, *compared)
        return differences

    def _run_checks(self) -> list[Difference]:
        observer, version, differences = self._observer, -1, list[Difference]()
        began_s = observer.waited_s
        while True:
            if version != observer.version:
                version, has_differed = observer.version, bool(differences)
                differences = self._compare(len(self._scenario.steps))
                self._result.repair_s = observer.waited_s if has_differed and not differences else 0.0
            is_overdue = observer.waited_s > began_s + self._timing.step_timeout_s + self._patience_s
            if not differences or (
                (observer.quiet_s >= self._patience_s or is_overdue) and self._gives_up(differences)
            ):
                observer.trace.snapshot = dict(observer.objects)
                return differences
            self._poll()
