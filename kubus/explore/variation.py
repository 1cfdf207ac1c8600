"""Judges the objects whose number differs between fault-free runs.

The comparison accepts any number in that range, so a varying number hides the duplicates that a fault causes. If the
operator writes such an object, the usual reason is a race with its own cache. But the runs can also differ because two
of them are brief: they may end a step too early, or before a timer fires. Further long runs tell these reasons apart.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

from kubus.explore import causes, excuses
from kubus.explore.baseline import Case
from kubus.explore.confirmation import REPLAYS
from kubus.explore.faults import written_objects
from kubus.explore.findings import Findings
from kubus.explore.reference import RunResult
from kubus.explore.report import FaultVerdict, Outcome
from kubus.explore.states import Difference, Identity, count_difference

SOMETIMES = "exists only in some runs"


class Variation(NamedTuple):
    step: int
    identity: Identity
    verdict: FaultVerdict  # "passed" if the variation is excused
    counts: list[int]
    run: RunResult  # with the highest count

    @property
    def difference(self) -> Difference:
        most, fewest = max(self.counts), min(self.counts)
        return Difference(*self.identity, "", SOMETIMES) if most == 1 else count_difference(self.identity, most, fewest)

    @property
    def excuse(self) -> excuses.Excuse:
        return excuses.Excuse(excuses.VARIES, *self.identity, "", self.step)


def judge(brief: Sequence[int], long: Sequence[int]) -> FaultVerdict:
    """Return the verdict for the unequal numbers of an object in the brief and the long runs."""
    if len(set(long)) > 1 or max(brief) > max(*long, 1):
        return "finding"
    if len(set(brief)) > 1:
        return "not reproduced"
    return "slow" if max(long) > 1 else "passed"  # the number depends only on the time


def find_variations(case: Case, run_again: Callable[[], RunResult]) -> Iterator[Variation]:
    """`run_again` repeats the last of the fault-free runs, which is the long one."""
    runs, normalizer = list(case.reference.runs), case.reference.expectations.normalizer
    written, brief = {identity for run in runs for identity in written_objects(run.steps, normalizer)}, len(runs) - 1
    for step, identity in case.reference.expectations.unstable_counts():
        is_judged = identity in written and case.scenario.without_ignored([Difference(*identity, "", "")])
        while True:
            counts = [len(normalizer.state(run.snapshots[step]).get(identity, ())) for run in runs]
            verdict = judge(counts[:brief], counts[brief:]) if is_judged else "passed"
            if not is_judged or verdict == "finding" or len(runs) > brief + REPLAYS:
                break
            runs.append(run_again())
        yield Variation(step, identity, verdict, counts, runs[counts.index(max(counts))])


def outcome_of(variation: Variation, case: Case, findings: Findings) -> Outcome:
    differences, change = [variation.difference], case.scenario.change
    run = replace(variation.run, steps=variation.run.steps[: variation.step + 1], differences=differences)
    reason = f"the number of {' '.join(variation.identity)} grows with time; raise --quiet, or ignore these objects"
    return replace(
        findings.describe(case, None, run, differences),
        description="the result varies without any fault" + (f" (an update changes {change})" if change else ""),
        verdict=variation.verdict,
        cause=f"{causes.PREFIX}{causes.NO_FAULT}:{variation.identity[0]}",
        reason=reason if variation.verdict == "slow" else "",
    )
