"""Derives the verdict of a seed from what its subjects did, and from the faults that struck them meanwhile.

The subjects are the custom actors, or the cluster with the built-in workload if there are none.
"""

from collections.abc import Collection, Sequence
from typing import NamedTuple

from kubus.bus.address import role_of
from kubus.simulation.campaign.convergence import ACCESS
from kubus.simulation.faults.strike import Strike
from kubus.simulation.faults.subjects import Subject
from kubus.simulation.invariants import Violation
from kubus.simulation.world.process import LogLine
from kubus.verdict import Evidence, Verdict, counted, decide

RECENT_WRITE_S = 0.25  # an actor is still considered to be working for this long after a write
API_ROLES = ("state", "apiserver")  # every actor depends on these


class SeedObservations(NamedTuple):
    subjects: Collection[Subject]
    strikes: Sequence[Strike] | None  # None if the user has asked for a run without faults
    workload_changes: int  # committed while the workload was running
    workload_ended_s: float
    passed_checks: int
    log: Sequence[LogLine]
    unfinished: Sequence[str] = ()  # the reconciles that have outlasted the run
    scope: str = ""  # what else the run has covered


def judge_seed(observed: SeedObservations, violation: Violation | None) -> Verdict:
    idle = [f"{subject.role} changed no object" for subject in observed.subjects if not subject.write_times_s]
    failures: list[str] = []
    if violation is None:
        doubts = [*(idle or _describe_undisturbed(observed)), *observed.unfinished]
    elif violation.invariant == ACCESS:
        doubts = [violation.detail]
    elif idle and violation.invariant in ("check", "convergence"):  # nothing has been tested yet
        doubts = [*idle, violation.detail]
    else:
        failures, doubts = [violation.detail], []
    actors = [actor for subject in observed.subjects for actor in subject.actors]
    output = "\n".join(str(line) for line in observed.log if line.process in actors)
    return decide(_evidence(observed), failures=failures, doubts=doubts, output=output)


def _describe_undisturbed(observed: SeedObservations) -> list[str]:
    if observed.strikes is None:
        return []
    first_s = min((strike.began_s for strike in observed.strikes if strike.struck), default=0.0)
    return [
        f"{subject.role} made its last change at {subject.write_times_s[-1]:.1f} s, before the first fault"
        if subject.write_times_s[-1] < first_s
        else f"no fault struck while {subject.role} was working"
        for subject in observed.subjects
        if not any(_has_disturbed(strike, subject) for strike in observed.strikes)
    ]


def _has_disturbed(strike: Strike, subject: Subject) -> bool:
    times_s = subject.write_times_s
    overlaps = bool(times_s) and times_s[0] <= strike.ended_s and strike.began_s <= times_s[-1] + RECENT_WRITE_S
    return overlaps and any(actor in subject.actors or role_of(actor) in API_ROLES for actor in strike.struck)


def _evidence(observed: SeedObservations) -> Evidence:
    subjects, strikes = observed.subjects, observed.strikes or ()
    if subjects:
        changes = sum(len(subject.write_times_s) for subject in subjects)
        struck = [strike for strike in strikes if any(_has_disturbed(strike, subject) for subject in subjects)]
    else:
        changes = observed.workload_changes
        struck = [strike for strike in strikes if strike.struck and strike.began_s <= observed.workload_ended_s]
    work = [f"made {counted(changes, 'change')}"] if changes else []
    if work and observed.passed_checks:
        work.append(f"met the checks {counted(observed.passed_checks, 'time')}")
    faults = None if observed.strikes is None else tuple(strike.text for strike in struck)
    name = " and ".join(subject.role for subject in subjects) or "the cluster"
    return Evidence(name, tuple(work), faults, observed.scope)
