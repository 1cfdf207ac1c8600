"""Runs the fault-free runs and then all faults, on several clusters side by side, and confirms each finding.

Two fault-free runs show what to expect. A third one waits longer after each step, and shows whether the operator
pauses for longer than the quiet period. In that case, the exploration begins again with a longer quiet period.
"""

import math
import os
import shlex
import threading
import time
import zlib
from collections import deque
from collections.abc import Callable, Collection, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import msgspec

from kubus.api.config import ClusterConfig
from kubus.api.errors import ApiError
from kubus.cluster.up.records import running_config
from kubus.explore.conduct import conduct_report, stuck_requests
from kubus.explore.faults import FAULT_TYPES, Fault, generated_prefixes, parse_fault, plan_faults, written_name
from kubus.explore.operators import OperatorSpec
from kubus.explore.report import Outcome, Report, describe_writes, timeline_of
from kubus.explore.run import FaultRun, Reference, Run, RunResult
from kubus.explore.scenario import CancelledError, ExplorationError, Function, Scenario, build_scenario, load_scenario
from kubus.explore.states import Difference, Expectations, Normalizer, learn_names
from kubus.explore.testbed import Testbed, adapt_config, start_cluster
from kubus.harness.cluster import Cluster

FIRST_PATIENCE_FACTOR = 3.0  # times the quiet period; only the replay of a difference waits for the full patience
REPLAYS = 2  # a bug may need a race that the fault does not always provoke
PAUSE_MARGIN = 1.5  # the quiet period, relative to the operator's longest pause
UNSTABLE_COUNT_WARNING = (
    "Warning: the number of {} differs between fault-free runs, so Kubus can miss duplicates that a fault causes. "
    "Check whether the operator creates such an object again because its cache is stale."
)
NO_WRITES_WARNING = (
    "Warning: the operator changed nothing. If it acts on a timer, set --quiet above the timer's interval. "
    "Otherwise check that the steps create objects that the operator handles."
)


@dataclass(frozen=True)
class Options:
    jobs: int = 1
    faults: Sequence[str] = FAULT_TYPES
    replay: str = ""
    fail_fast: bool = False
    quiet_s: float = 1.0
    patience_s: float = 12.0
    budget_s: float = math.inf  # after which no further fault starts
    shard: int = 1
    shards: int = 1
    accepted: Collection[str] = ()  # names of faults whose findings are known

    def __post_init__(self) -> None:
        if unknown := [each for each in self.faults if each not in FAULT_TYPES]:
            raise ExplorationError(f"unknown fault type {unknown[0]!r}; expected some of {', '.join(FAULT_TYPES)}")
        if self.jobs < 1 or not 0 < self.quiet_s <= self.patience_s:
            raise ExplorationError("jobs and the quiet period must be positive, and the patience at least as long")
        if not 1 <= self.shard <= self.shards:
            raise ExplorationError(f"the shard must be between 1 and the number of shards, which is {self.shards}")

    def is_in_shard(self, fault: Fault) -> bool:
        """Decide by name and not by position, because timing makes the plans of two shards differ slightly."""
        return zlib.crc32(str(fault).encode()) % self.shards == self.shard - 1


def default_jobs() -> int:
    """Return a number of clusters that keeps the CPUs busy, because a run mostly waits."""
    return min(2 * (os.cpu_count() or 1), 8)


class _Worker:
    """A thread with its own testbed, which is created on first use."""

    def __init__(self, create: Callable[["_Worker"], Testbed]) -> None:
        self.thread = ThreadPoolExecutor(1, "kubus-explore")
        self.cluster: Cluster | None = None  # set if the exploration has started it
        self.created: Testbed | None = None
        self._create = create

    @property
    def testbed(self) -> Testbed:
        if self.created is None:
            self.created = self._create(self)
        return self.created

    def close(self) -> None:
        if self.cluster is not None:
            self.cluster.end()
        elif self.created is not None:
            self.created.restore()


class Exploration:
    """`cluster` is either a running cluster, or a function that starts one for each job."""

    def __init__(
        self,
        scenario: Scenario,
        operator: OperatorSpec,
        cluster: Cluster | Callable[[], Cluster],
        options: Options,
        replay_command: Callable[[str], str],
        on_progress: Callable[[Outcome | str], None] = lambda progress: None,
    ) -> None:
        self._scenario = scenario
        self._operator = operator
        self._cluster = cluster
        self._options = options
        self._replay_command = replay_command
        self._on_progress = on_progress
        self._replayed = parse_fault(options.replay, len(scenario.steps)) if options.replay else None
        self._workers = [_Worker(self._create_testbed) for _ in range(options.jobs)]
        self._quiet_s = options.quiet_s
        self._cancelled = threading.Event()
        self._reference_lock, self._report_lock = threading.Lock(), threading.Lock()
        # With fail_fast, other jobs leave the CPUs to the replay that will probably end the exploration.
        self._confirming: AbstractContextManager[object] = threading.Lock() if options.fail_fast else nullcontext()
        self._accepted = {str(parse_fault(name, len(scenario.steps))) for name in options.accepted}
        self._deadline = time.monotonic() + options.budget_s
        self.report = Report()  # grows during the exploration, so that an interrupted one has a part of it
        self._faulted: list[RunResult] = []

    def run(self) -> Report:
        """Raises ExplorationError, BusError or ResetTimeoutError."""
        try:
            while True:
                quiet_s = self._quiet_s
                self._explore()
                if self._quiet_s == quiet_s:
                    return self.report
                self._on_progress(f"The operator pauses between changes. Restarting with --quiet {self._quiet_s:g}.")
        finally:
            self._cancelled.set()
            for closed in [worker.thread.submit(worker.close) for worker in self._workers]:
                closed.result()
            for worker in self._workers:
                worker.thread.shutdown()

    def _create_testbed(self, worker: _Worker) -> Testbed:
        if isinstance(self._cluster, Cluster):
            return Testbed(self._cluster, self._scenario, self._operator)
        worker.cluster = self._cluster()
        testbed = Testbed(worker.cluster, self._scenario, self._operator)
        try:
            testbed.install_definitions()
        except ApiError as error:
            raise ExplorationError(f"the setup failed: {error}") from error
        return testbed

    def _in_parallel(self, work: Callable[[_Worker], Any], count: int) -> list[Any]:
        def guarded(worker: _Worker) -> Any:
            if self._cancelled.is_set():  # a worker whose testbed has failed must not start a second cluster
                return None
            try:
                return work(worker)
            except CancelledError:
                return None
            except BaseException:
                self._cancelled.set()
                raise

        workers = [self._workers[number % len(self._workers)] for number in range(count)]
        return [each.result() for each in [worker.thread.submit(guarded, worker) for worker in workers]]

    def _explore(self) -> None:
        self._cancelled.clear()
        self.report = Report()
        runs = self._in_parallel(lambda worker: self._run_without_fault(worker, self._quiet_s), 2)
        if failed := next((run for run in runs if run.differences), None):
            self._add(self._finding(None, failed, failed.differences))
            self._report_conduct(failed, [])  # a denied request may be the cause
            return
        self._reference = _build_reference(runs)
        self.report.unstable_counts = [" ".join(each) for each in self._reference.expectations.unstable_counts()]
        for objects in self.report.unstable_counts:
            self._on_progress(UNSTABLE_COUNT_WARNING.format(objects))
        self.report.timeline = timeline_of(runs[0])
        stuck = self._scenario.without_ignored(stuck_requests([run.requests for run in runs]))
        self.report.stuck_requests = [str(request) for request in stuck]
        for request in stuck:
            self._on_progress(f"Warning: without any fault, {request}.")
        if any(run.has_crashed for run in runs):
            self._on_progress("Warning: the operator crashes even without a fault, so a crash is no finding.")
        normalizer = self._reference.expectations.normalizer
        heartbeats = {identity for identity, _ in self._reference.expectations.periodic}
        faults = plan_faults([run.steps for run in runs], normalizer, self._options.faults, heartbeats)
        queue = deque([self._replayed] if self._replayed else filter(self._options.is_in_shard, faults))
        self.report.planned = len(queue)
        writes = sum(len(step.writes) for step in runs[0].steps)
        self._on_progress(f"Writes of the operator without faults: {writes}. Faults to try: {len(queue)}.")
        if not writes:
            self._on_progress(NO_WRITES_WARNING)
        self._in_parallel(lambda worker: self._work(worker, queue), min(len(self._workers), len(queue) + 1))
        *earlier, last = self._reference.runs
        self._report_conduct(last, [*earlier, *self._faulted])

    def _report_conduct(self, run: RunResult, others: Sequence[RunResult]) -> None:
        objects, user = run.steps[-1].snapshot.values(), self._workers[0].testbed.operator.user
        faulted = [request for other in others for request in other.requests]
        self.report.conduct = conduct_report(run.requests, objects, user=user, faulted=faulted)

    def _run_without_fault(self, worker: _Worker, quiet_s: float) -> RunResult:
        return Run(worker.testbed, self._cancelled, quiet_s, self._options.patience_s).execute()

    def _work(self, worker: _Worker, queue: deque[Fault]) -> None:
        if worker is self._workers[1 % len(self._workers)] and len(self._workers) > 1:
            self._complete_reference(worker)
        while True:
            with self._confirming, self._report_lock:
                if not queue or self._cancelled.is_set() or time.monotonic() > self._deadline:
                    return
                fault = queue.popleft()
            first = self._run_with_fault(worker, fault, self._first_patience_s)
            if first.differences and str(fault) in self._accepted:
                self._add(Outcome(str(fault), fault.describe(), "accepted", differences=tuple(first.differences)))
            elif first.differences:
                with self._confirming:
                    self._add(self._confirm(worker, fault, first))
            else:
                self._add(Outcome(str(fault), fault.describe(), "passed" if first.fired else "not triggered"))

    @property
    def _first_patience_s(self) -> float:
        return min(FIRST_PATIENCE_FACTOR * self._quiet_s, max(self._options.patience_s, self._quiet_s))

    def _complete_reference(self, worker: _Worker) -> None:
        """Add the third fault-free run, unless that has been done."""
        with self._reference_lock:
            if len(self._reference.runs) < 3 and not self._cancelled.is_set():
                run = self._run_without_fault(worker, FIRST_PATIENCE_FACTOR * self._quiet_s)
                differs = any(self._reference.expectations.compare(*each) for each in enumerate(_snapshots(run)))
                if differs and run.longest_pause_s * PAUSE_MARGIN > self._quiet_s:
                    self._quiet_s = round(run.longest_pause_s * PAUSE_MARGIN + 0.1, 1)
                    self._cancelled.set()
                else:
                    self._reference = _build_reference([*self._reference.runs, run])
        if self._cancelled.is_set():
            raise CancelledError

    def _run_with_fault(self, worker: _Worker, fault: Fault, patience_s: float) -> RunResult:
        if self._cancelled.is_set():
            raise CancelledError
        result = FaultRun(worker.testbed, self._cancelled, self._quiet_s, patience_s, self._reference, fault).execute()
        self._faulted.append(replace(result, settled=None, steps=[replace(step, snapshot={}) for step in result.steps]))
        return result

    def _confirm(self, worker: _Worker, fault: Fault, first: RunResult) -> Outcome:
        """Replay a fault whose first run has differed."""
        first_patience_s = self._first_patience_s
        finding = self._finding(fault, first, first.differences)
        effect = finding.after, finding.differences
        equal = [known for known in self.report.findings if (known.after, known.differences) == effect]
        if first.fired and equal:  # another bug can have the same effect, so only the same place makes a duplicate
            place = finding.fault.partition(":")[2]
            duplicates = (known.fault for known in equal if known.fault.partition(":")[2] == place)
            return replace(finding, same_as=next(duplicates, ""))
        for _ in range(REPLAYS):
            reference = self._reference
            replay = self._run_with_fault(worker, fault, max(self._options.patience_s, first_patience_s))
            if replay.fired and not replay.differences and replay.longest_pause_s >= first_patience_s:
                return Outcome(str(fault), fault.describe(), "passed")  # the operator was only slow
            if replay.fired and _places(replay.differences) & _places(first.differences):
                self._complete_reference(worker)
                if differences := self._remaining_differences(replay, reference):
                    return self._finding(fault, replay, differences)
        return Outcome(str(fault), fault.describe(), "not reproduced", differences=tuple(first.differences))

    def _remaining_differences(self, run: RunResult, used: Reference) -> list[Difference]:
        """Return a run's differences without those that a later fault-free run has shown too."""
        step, snapshot = len(run.steps) - 1, run.steps[-1].snapshot
        before, after = (reference.compare(step, run, snapshot) for reference in (used, self._reference))
        explained = _places(before) - _places(after)
        return [each for each in run.differences if not _places([each]) & explained]

    def _finding(self, fault: Fault | None, run: RunResult, differences: Sequence[Difference]) -> Outcome:
        return Outcome(
            fault=str(fault or ""),
            description=fault.describe() if fault else "a check fails without any fault",
            verdict="finding",
            after=self._scenario.describe_step(len(run.steps) - 1),
            differences=tuple(differences),
            writes=describe_writes(
                run, fault.last if fault and fault.type == "stale-restart" else fault.step if fault else 0
            ),
            log=run.log,
            timeline=timeline_of(run),
            replay=self._replay_command(str(fault)) if fault else "",
        )

    def _add(self, outcome: Outcome) -> None:
        with self._report_lock:
            if self._cancelled.is_set():
                return
            self.report.outcomes.append(outcome)
            self._on_progress(outcome)
            if outcome.verdict == "finding" and self._options.fail_fast:
                self._cancelled.set()


def _places(differences: Sequence[Difference]) -> set[tuple[str, str, str]]:
    return {(each.resource, each.name, each.path) for each in differences}


def _snapshots(run: RunResult) -> list[Any]:
    return [step.snapshot for step in run.steps]


def _build_reference(runs: Sequence[RunResult]) -> Reference:
    written = []
    for run in runs:
        generated = generated_prefixes(run.steps)
        writes = [write for step in run.steps for write in step.writes]
        written.append({(write.group_resource, written_name(write, Normalizer(), generated)) for write in writes})
    snapshots = [_snapshots(run) for run in runs]
    periodic = {field for run in runs for field in run.periodic}
    return Reference(runs, Expectations(snapshots, learn_names(snapshots, written), periodic))


def explore_in_test(
    cluster: Cluster,
    command: Sequence[str | os.PathLike[str]] = (),
    *,
    actor: str = "",
    deployment: str = "",
    scenario: str | os.PathLike[str] | None = None,
    setup: Sequence[Function | Mapping[str, Any]] = (),
    steps: Sequence[Function | Mapping[str, Any]] = (),
    checks: Sequence[Function | Mapping[str, Any]] = (),
    ignore: Sequence[Mapping[str, str]] = (),
    service_account: str = "",
    own_rbac: bool = False,
    disable_controllers: Sequence[str] = (),
    raise_on_finding: bool = True,
    **options: Any,
) -> Report:
    """Implement `kubus_cluster.explore`. See docs/guides/fault-exploration.md."""
    __tracebackhide__ = True
    if isinstance(command, str | os.PathLike):
        raise TypeError('pass the command as a list, as in explore(["python", "my_operator.py"])')
    actions = build_scenario(Path.cwd(), setup=setup, steps=steps, checks=checks, ignore=ignore)
    if scenario is not None:
        loaded = load_scenario(Path(scenario))
        actions = Scenario(
            [*loaded.setup, *actions.setup],
            [*loaded.steps, *actions.steps],
            [*loaded.checks, *actions.checks],
            [*loaded.ignore, *actions.ignore],
        )
    operator = OperatorSpec([os.fspath(word) for word in command], actor, deployment, service_account, own_rbac)
    options.setdefault("replay", os.environ.get("KUBUS_EXPLORE_REPLAY", ""))
    chosen = Options(**options)
    config: ClusterConfig = msgspec.structs.replace(
        running_config(cluster.data_dir), kubernetes_version=cluster.kubernetes_version
    )
    adapted = adapt_config(config, operator, disable_controllers)
    test = os.environ.get("PYTEST_CURRENT_TEST", "").rpartition(" (")[0]
    report = Exploration(
        actions,
        operator,
        cluster if adapted == config and chosen.jobs == 1 else lambda: start_cluster(adapted, real=cluster.real),
        chosen,
        lambda fault: f"KUBUS_EXPLORE_REPLAY={shlex.quote(fault)} pytest {shlex.quote(test)}",
    ).run()
    if (report.findings or report.stuck_requests) and raise_on_finding:
        raise AssertionError(str(report))
    return report
