"""Turns the result of a run into the outcome of its fault, and recognizes the findings that need no replay."""

from collections.abc import Callable, Collection, Sequence

from kubus.explore import causes
from kubus.explore.baseline import Case
from kubus.explore.changes import FieldChange
from kubus.explore.dependents import edit_of
from kubus.explore.faults import CHANGE_STEP, REVERSAL_STEP, Fault, written_objects
from kubus.explore.options import PATIENCE_S
from kubus.explore.reference import RunResult
from kubus.explore.report import FaultVerdict, Outcome, Report, describe_writes, timeline_of
from kubus.explore.states import Difference
from kubus.explore.timers import may_be_repaired
from kubus.explore.updates import has_invalid_write


def describe_fault(case: Case, fault: Fault) -> str:
    """Return what a fault does, with the field that it or its scenario changes, and both values."""
    change = case.scenario.change
    if change and fault.type == "update":
        return fault.describe(str(change.reversed() if fault.step == REVERSAL_STEP else change))
    if change:
        reversal = f", and step {REVERSAL_STEP} changes it back" if fault.last == REVERSAL_STEP else ""
        return f"{fault.describe(_edit(case, fault))} (step {CHANGE_STEP} changes {change}{reversal})"
    return fault.describe(_edit(case, fault))


def _edit(case: Case, fault: Fault) -> str:
    normalizer, steps = case.reference.expectations.normalizer, case.reference.runs[0].steps
    if fault.type == "edited" and fault.step < len(steps):
        for (resource, _), obj in steps[fault.step].snapshot.items():
            if ":".join(normalizer.identity(resource, obj)) == fault.target and (patch := edit_of(resource, obj)):
                return str(FieldChange.of_patch(obj, patch))
    return ""


def passed(case: Case, fault: Fault, run: RunResult) -> Outcome:
    """A repair is late if the default patience would not cover it, whatever patience the user has chosen."""
    late_s = run.repair_s if run.repair_s > PATIENCE_S else 0.0
    reason = f"late: repaired after {late_s:.0f} s" if late_s else ""
    return Outcome(str(fault), describe_fault(case, fault), "passed", reason=reason, late_s=late_s)


class Findings:
    """`accepted` has the names of causes and faults. `report` has the findings so far."""

    def __init__(self, report: Report, accepted: Collection[str], replay_command: Callable[[str], str]) -> None:
        self._report, self._accepted, self._replay_command = report, set(accepted), replay_command

    def is_accepted(self, finding: Outcome) -> bool:
        return not self._accepted.isdisjoint([finding.fault, finding.cause, finding.accepting_line])

    def is_known(self, finding: Outcome) -> bool:
        """The same effect is not enough, because the operator may repair it after another type of fault."""

        def signature(outcome: Outcome) -> object:
            return outcome.fault.partition(":")[0], outcome.cause, outcome.after, outcome.differences

        return signature(finding) in map(signature, self._report.findings)

    def without_finding(self, case: Case, fault: Fault, verdict: FaultVerdict, reason: str = "") -> Outcome:
        return Outcome(str(fault), describe_fault(case, fault), verdict, reason=reason)

    def seen_once(self, case: Case, fault: Fault, differences: Sequence[Difference], verdict: FaultVerdict) -> Outcome:
        ordered, replay = tuple(sorted(differences, key=causes.harm_of)), self._replay_command(str(fault))
        return Outcome(str(fault), describe_fault(case, fault), verdict, differences=ordered, replay=replay)

    def describe(self, case: Case, fault: Fault | None, run: RunResult, differences: Sequence[Difference]) -> Outcome:
        fault_free = case.reference.runs[0]
        written = written_objects([*fault_free.steps, *run.steps], case.reference.expectations.normalizer)

        def significance(difference: Difference) -> tuple[bool, bool]:
            is_consequence = bool(difference.name) and (difference.resource, difference.name) not in written
            return is_consequence, difference.path.startswith("status.")

        def loss_first(difference: Difference) -> causes.Harm:
            harm = min(causes.harm_of(difference), causes.Harm.OTHER)
            is_derived = difference.resource in ("pods", "replicasets.apps") and significance(difference)[0]
            return causes.Harm.OTHER if is_derived else harm

        ordered = sorted(differences, key=significance)
        fault_step = fault.last if fault and fault.type == "stale-restart" else fault.step if fault else 0
        return Outcome(
            fault=str(fault or ""),
            description=describe_fault(case, fault) if fault else "a check fails without any fault",
            verdict="finding",
            after=case.scenario.describe_step(len(run.steps) - 1),
            differences=tuple(sorted(ordered, key=loss_first)),
            cause=causes.cause_of(fault, ordered, has_invalid_write=has_invalid_write(run.steps[-1])) if fault else "",
            writes=describe_writes(run, fault_step),
            log=run.log,
            timeline=timeline_of(run),
            fault_free_timeline=timeline_of(fault_free),
            replay=self._replay_command(str(fault)) if fault else "",
            waited_s=run.waited_s if may_be_repaired(differences) else 0.0,
            is_repaired_by_restart=run.is_repaired_by_restart,
        )
