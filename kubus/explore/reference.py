"""The result of a run, and what the results of the fault-free runs let Kubus expect of the others."""

from collections.abc import Collection, Sequence
from dataclasses import dataclass, field, replace

from kubus.actors.apiserver.fault_injection.messages import RecordedRequest
from kubus.explore import faults
from kubus.explore.excuses import VARIES, Excuse
from kubus.explore.faults import Fault, StepTrace, transient_actions, transient_objects, written_objects
from kubus.explore.states import SKIPPED, Difference, Expectations, Identity, Normalizer, Snapshot, learn_names


@dataclass
class RunResult:
    steps: list[StepTrace] = field(default_factory=list)
    differences: list[Difference] = field(default_factory=list)  # after the last of `steps`
    fired: bool = False
    longest_pause_s: float = 0.0  # between two changes within a step
    awaited_s: float = 0.0  # the longest pause after which the operator has continued work that was visibly unfinished
    periodic: set[tuple[Identity, str]] = field(default_factory=set)
    log: str = ""
    crash: str = ""  # how the first process ended that failed by itself
    panic: str = ""  # from which the operator has recovered
    duration_s: float = 0.0
    distant_retry_s: float = 0.0  # the time until an announced retry that was too far away to wait for
    settled: tuple[int, Snapshot] | None = None  # the last step and state that were as expected
    is_resumed: bool = False  # if so, the first steps are those of a fault-free run
    excused: dict[int, list[Excuse]] = field(default_factory=dict)  # what the last comparison of each step has needed
    memory_bytes: int = 0  # of the operator
    patience_s: float = 0.0  # the quiet time that the differences have outlasted, or 0 if they needed no wait
    waited_s: float = 0.0  # for a repair of the differences, including the operator's activity and announced retries
    repair_s: float = 0.0  # the longest time until a state was as expected, beyond that of a fault-free step
    is_repaired_by_restart: bool = False  # whether the differences were gone after a further restart of the operator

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
    transient: Expectations  # of the objects that do not outlast their step
    excuses: frozenset[Excuse] = frozenset()  # for the work of a timer

    def varying_fields(self) -> list[Excuse]:
        """Return the fields of the operator's objects whose values are not compared."""
        written = written_objects(self.runs[0].steps, self.expectations.normalizer)
        steps = [*enumerate(self.expectations.varying_by_step), *enumerate(self.transient.varying_by_step)]
        return [Excuse(VARIES, *key, path, step) for step, fields in steps for key, path in fields if key in written]

    def excuses_for(self, step: int, run: RunResult, differences: Sequence[Difference]) -> list[Excuse]:
        """An excuse of an earlier step applies only while the difference stays exactly as that step has left it."""
        pairs = [(excuse, each) for each in differences for excuse in self.excuses if excuse.covers(each)]
        first = min(run.settled[0] + 1, step) if run.settled else 0
        inherited = self.expectations.compare(*run.settled) if pairs and run.settled else []
        valid = [excuse for excuse, each in pairs if first <= excuse.step <= step or each in inherited]
        return [replace(excuse, step=step) for excuse in valid]

    def unexcused(self, run: RunResult) -> list[Difference]:
        """Return a run's differences without those for which an excuse has been found since."""
        return [each for each in run.differences if not self.excuses_for(len(run.steps) - 1, run, [each])]

    def watched(self, step: int) -> frozenset[str]:
        return frozenset.intersection(*(run.steps[step].watched for run in self.runs))

    def has_work_during(self, fault: Fault) -> bool:
        return any(trace.actions for run in self.runs for trace in run.steps[fault.step : fault.last + 1])

    def compare(self, step: int, run: RunResult, snapshot: Snapshot) -> list[Difference]:
        """Return how the state and the actions of a run's step differ from those of all fault-free runs."""
        normalizer = self.expectations.normalizer
        differences = self.expectations.compare(step, snapshot, run.settled)
        if (run.settled[0] + 1 if run.settled else 0) != step:  # the operator has missed a step, or repeats one
            return differences
        expected = set.intersection(*(transient_actions(other.steps[step], normalizer) for other in self.runs))
        if expected:
            since_step = StepTrace([each for trace in run.steps[step:] for each in trace.requests], snapshot=snapshot)
            differing = {(difference.resource, difference.name) for difference in differences}
            skipped = expected - transient_actions(since_step, normalizer)
            missing = sorted(action for action in skipped if action[:2] not in differing)
            has_words = {action[:2] for action in missing if action[2].startswith("exec ")}
            missing = [action for action in missing if action[2] != "exec" or action[:2] not in has_words]
            differences += [Difference(*action, SKIPPED) for action in missing]
            gone = transient_objects(run.steps[step], snapshot, normalizer)
            differences += [difference for difference in self.transient.compare(step, gone) if difference.path]
        return differences


def build_reference(runs: Sequence[RunResult], random: Collection[tuple[Identity, str]] = ()) -> Reference:
    written = []
    for run in runs:
        generated = faults.generated_prefixes(run.steps)
        writes = [write for step in run.steps for write in step.writes]
        written.append({(each.group_resource, faults.written_name(each, Normalizer(), generated)) for each in writes})
    snapshots = [run.snapshots for run in runs]
    periodic = {field for run in runs for field in run.periodic}
    normalizer = learn_names(snapshots, written)
    gone = [[transient_objects(trace, trace.snapshot, normalizer) for trace in run.steps] for run in runs]
    expectations = Expectations(snapshots, normalizer, periodic, random)
    return Reference(runs, expectations, Expectations(gone, normalizer, random=random))
