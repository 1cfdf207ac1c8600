"""The result of a run, and what the results of the fault-free runs let Kubus expect of the others."""

from collections.abc import Sequence
from dataclasses import dataclass, field

from kubus.actors.apiserver.fault_injection.messages import RecordedRequest
from kubus.explore.faults import (
    Fault,
    StepTrace,
    abandoned_objects,
    generated_prefixes,
    transient_actions,
    written_name,
)
from kubus.explore.states import (
    SKIPPED,
    Difference,
    Expectations,
    Identity,
    Normalizer,
    Snapshot,
    learn_names,
    places_of,
)


@dataclass
class RunResult:
    steps: list[StepTrace] = field(default_factory=list)
    differences: list[Difference] = field(default_factory=list)  # after the last of `steps`
    fired: bool = False
    longest_pause_s: float = 0.0  # between two changes within a step
    finalization_s: float = 0.0  # the longest quiet time while a deletion waited for a finalizer
    periodic: set[tuple[Identity, str]] = field(default_factory=set)
    log: str = ""
    crash: str = ""  # how the first process ended that failed by itself
    duration_s: float = 0.0
    distant_retry_s: float = 0.0  # the time until an announced retry that was too far away to wait for
    settled: tuple[int, Snapshot] | None = None  # the last step and state that were as expected
    is_resumed: bool = False  # if so, the first steps are those of a fault-free run

    @property
    def requests(self) -> list[RecordedRequest]:
        return [request for step in self.steps for request in step.requests]

    @property
    def snapshots(self) -> list[Snapshot]:
        return [step.snapshot for step in self.steps]


@dataclass(frozen=True)
class Reference:
    """What the fault-free runs have shown."""

    runs: Sequence[RunResult]
    expectations: Expectations

    def watched(self, step: int) -> frozenset[str]:
        return frozenset.intersection(*(run.steps[step].watched for run in self.runs))

    def has_work_during(self, fault: Fault) -> bool:
        return any(trace.actions for run in self.runs for trace in run.steps[fault.step : fault.last + 1])

    def compare(self, step: int, run: RunResult, snapshot: Snapshot) -> list[Difference]:
        """Return how the state and the actions of a run's step differ from those of all fault-free runs."""
        normalizer = self.expectations.normalizer
        differences = self.expectations.compare(step, snapshot, run.settled)
        if differences:
            traces = (trace for other in self.runs for trace in other.steps[: step + 1])
            abandoned = set[Identity]().union(*(abandoned_objects(trace, normalizer) for trace in traces))
            differences = [each for each in differences if not (each.path and (each.resource, each.name) in abandoned)]
        if (run.settled[0] + 1 if run.settled else 0) != step:  # the operator has missed a step, or repeats one
            return differences
        expected = set.intersection(*(transient_actions(other.steps[step], normalizer) for other in self.runs))
        if expected:
            since_step = StepTrace(
                [request for trace in run.steps[step:] for request in trace.requests], snapshot=snapshot
            )
            differing = {(difference.resource, difference.name) for difference in differences}
            missing = sorted(
                action for action in expected - transient_actions(since_step, normalizer) if action[:2] not in differing
            )
            has_words = {action[:2] for action in missing if action[2].startswith("exec ")}
            missing = [action for action in missing if action[2] != "exec" or action[:2] not in has_words]
            differences += [Difference(*action, SKIPPED) for action in missing]
        return differences


def remaining_differences(run: RunResult, used: Reference, current: Reference) -> list[Difference]:
    """Return a run's differences without those that a later fault-free run has shown too."""
    step, snapshot = len(run.steps) - 1, run.steps[-1].snapshot
    before, after = (reference.compare(step, run, snapshot) for reference in (used, current))
    explained = places_of(before) - places_of(after)
    return [difference for difference in run.differences if not places_of([difference]) & explained]


def build_reference(runs: Sequence[RunResult]) -> Reference:
    written = []
    for run in runs:
        generated = generated_prefixes(run.steps)
        writes = [write for step in run.steps for write in step.writes]
        written.append({(write.group_resource, written_name(write, Normalizer(), generated)) for write in writes})
    snapshots = [run.snapshots for run in runs]
    periodic = {field for run in runs for field in run.periodic}
    return Reference(runs, Expectations(snapshots, learn_names(snapshots, written), periodic))
