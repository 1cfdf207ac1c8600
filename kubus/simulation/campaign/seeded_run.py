"""Runs the workload and the faults of one seed, checks the invariants, and shrinks a failure.

The user's objects are edited in rounds, and faults are aimed at the custom actors in these rounds. If the user has
selected actors, nothing else runs, and each round ends with the checks. Otherwise, the rounds run on a schedule beside
the built-in workload and the faults of the cluster.
"""

import asyncio
import contextlib
import math
import time
import traceback
from collections.abc import Callable
from pathlib import Path
from random import Random

from msgspec.structs import replace

from kubus.api.client import ApiClient
from kubus.bus.address import role_of
from kubus.chaos.planning.plan import minimize_failing_schedule
from kubus.cluster.client.manifests import ManifestObject
from kubus.cluster.up.manifests import ManifestError
from kubus.cluster.up.pool_nodes import node_names
from kubus.simulation.campaign.configs import custom_actors, membership_config, recovery_config
from kubus.simulation.campaign.convergence import CONVERGENCE_LIMIT_S, Convergence
from kubus.simulation.campaign.evidence import SeedObservations, judge_seed
from kubus.simulation.campaign.records import INVALID_INPUT, RunOptions, RunResult, aborted_run
from kubus.simulation.campaign.trace import format_trace
from kubus.simulation.campaign.user_code import InvalidCheckError, UserChecks, unload_user_modules
from kubus.simulation.cluster import InProcessCluster, NotSettledError
from kubus.simulation.faults.aimed import AimedFaultInjector
from kubus.simulation.faults.injector import FaultInjector
from kubus.simulation.faults.plan import FAULT_WINDOW, Fault, plan_aimed_faults, plan_faults
from kubus.simulation.faults.subjects import SubjectMonitor
from kubus.simulation.invariants import Invariants, Violation
from kubus.simulation.invariants.live_actors import LiveInvariants
from kubus.simulation.liveness.run import LivenessRun
from kubus.simulation.machine import ActorFailedError
from kubus.simulation.membership.run import MembershipRun
from kubus.simulation.recovery.run import RecoveryRun
from kubus.simulation.workload import plan_workload, run_workload
from kubus.simulation.workload.retries import run_concurrently
from kubus.simulation.workload.user_objects import UserObjects
from kubus.verdict import Outcome, counted

MAX_LATENCIES_S = (0.0005, 0.002, 0.01)  # a seed draws one for its network
SECONDS_PER_ROUND = 3.0  # about what a round takes, with the recovery from its faults
MIN_ROUNDS = 3

ProgressListener = Callable[[str], None]  # is called in every second of virtual time


def run_and_shrink(options: RunOptions, seed: int, on_progress: ProgressListener = lambda text: None) -> RunResult:
    """Run a seed. If it fails, return the run with the fewest faults that breaks the same invariant."""
    result = run_seed(options, seed, on_progress)
    if not options.shrinks or not result.invariant or not result.begun_numbers:
        return result
    search = minimize_failing_schedule(result.begun_numbers)
    numbers, cpu_s, virtual_s = next(search), result.cpu_s, result.virtual_s

    def report_attempt(text: str) -> None:
        faults = counted(len(result.begun_numbers), "fault")
        on_progress(f"has failed with {faults}, and is being repeated with {len(numbers)}; it {text}")

    while True:
        attempt = run_seed(replace(options, kept_faults=numbers), seed, report_attempt)
        cpu_s, virtual_s = cpu_s + attempt.cpu_s, virtual_s + attempt.virtual_s
        result = attempt if attempt.invariant == result.invariant else result
        try:
            numbers = search.send(result is attempt)
        except StopIteration:
            return replace(result, cpu_s=cpu_s, total_virtual_s=virtual_s)


def run_seed(options: RunOptions, seed: int, on_progress: ProgressListener = lambda text: None) -> RunResult:
    began_s = time.process_time()
    config = options.odd_seed_config if seed % 2 and options.odd_seed_config else options.config
    config = membership_config(config, seed) if options.changes_members else config
    config = recovery_config(seed, is_liveness=options.is_liveness) if options.is_recovery else config
    with contextlib.closing(InProcessCluster(config=config, seed=seed)) as cluster:
        cluster.client_process.spawn(_report_progress(on_progress))
        try:
            run = _create_run(cluster, options)
            violation = _find_violation(run)
        except (ManifestError, InvalidCheckError) as error:
            return aborted_run(seed, INVALID_INPUT, str(error))
        verdict = judge_seed(run.observations(), violation)
        return RunResult(
            seed,
            verdict,
            violation.invariant if violation and verdict.outcome == Outcome.FAILED else "",
            fault_numbers=run.fault_numbers,
            begun_numbers=sorted(run.strikes),
            faults=list(run.injected),
            trace_hash=cluster.trace_hash,
            virtual_s=round(cluster.now_s, 3),
            total_virtual_s=round(cluster.now_s, 3),
            cpu_s=round(time.process_time() - began_s, 3),
            trace=format_trace(cluster) if options.has_trace else [],
        )


def _create_run(cluster: InProcessCluster, options: RunOptions) -> _Run | LivenessRun | MembershipRun | RecoveryRun:
    if options.is_recovery:
        return RecoveryRun(cluster, options)
    if options.changes_members:
        return MembershipRun(cluster, options)
    return LivenessRun(cluster, options) if options.is_liveness else _Run(cluster, options)


def _find_violation(run: _Run | LivenessRun | MembershipRun | RecoveryRun) -> Violation | None:
    try:
        run.execute()
    except Violation as violation:
        return violation
    except ActorFailedError as error:
        return Violation("no-crash", f"{error}\n{''.join(traceback.format_exception(error.__cause__))}".strip())
    except (NotSettledError, TimeoutError) as error:
        return Violation("progress", str(error))
    return None


async def _report_progress(on_progress: ProgressListener) -> None:
    while True:
        on_progress(f"is at {asyncio.get_running_loop().time():.0f} s of virtual time")
        await asyncio.sleep(1)


class _Run:
    def __init__(self, cluster: InProcessCluster, options: RunOptions) -> None:
        self._cluster, self._options = cluster, options
        self._actors = options.actors or custom_actors(cluster.config)
        seed, kept = cluster.world.seed, options.kept_faults
        manifests = [ManifestObject(Path(file), content, line) for file, line, content in options.manifests]
        self._objects = UserObjects(cluster.api, manifests, cluster.client_process.create_logger("manifests"))
        rounds = max(MIN_ROUNDS, round(options.duration_s / SECONDS_PER_ROUND))
        self._edits = self._objects.plan(Random(f"{seed} manifests"), rounds)
        self.faults = [fault for fault in self._plan_faults(rounds) if kept is None or fault.number in kept]
        self._invariants = Invariants(is_calm=True)
        self.injector = FaultInjector(cluster, self._on_fault)
        self.fault_numbers = [fault.number for fault in self.faults]
        self.strikes, self.injected = self.injector.strikes, self.injector.injected
        self._monitor = SubjectMonitor(cluster, self._actors)
        self._aimed_injector = AimedFaultInjector(cluster, self.injector, self._monitor)
        self._checks = UserChecks(cluster, options.checks)
        self._convergence = Convergence(cluster, self._invariants, self._monitor, self._checks, options.check_timeout_s)
        self._workload_changes, self._workload_ended_s = 0, math.inf
        cluster.observe(self._invariants.observe)
        cluster.after_step.append(LiveInvariants(cluster).check)
        for machine in cluster.machines.values():
            machine.before_user_code = lambda: unload_user_modules(cluster.config.python_path)

    def execute(self) -> None:
        cluster, limit_s = self._cluster, self._options.duration_s + CONVERGENCE_LIMIT_S
        self._start()
        if self._options.actors:
            for number in range(len(self._edits)):
                cluster.run(self._run_round(number), limit_s)
                self._convergence.wait()
        else:
            faults = [self.injector.inject(fault) for fault in self.faults if fault.round is None]
            cluster.run(run_concurrently([self._run_workload(), *faults, self._run_scheduled_rounds()]), limit_s)
            if self._options.checks:  # the next step hides what a deletion has left behind
                self._convergence.wait()
        cluster.run(self._objects.restore(self._options.check_timeout_s), limit_s + self._options.check_timeout_s)
        self._convergence.wait(is_final=True)

    def observations(self) -> SeedObservations:
        return SeedObservations(
            self._monitor.subjects.values(),
            None if self._options.kept_faults == [] else list(self.injector.strikes.values()),
            self._workload_changes,
            self._workload_ended_s,
            self._checks.pass_count,
            self._cluster.world.log,
            self._convergence.unfinished,
        )

    def _plan_faults(self, rounds: int) -> list[Fault]:
        cluster, options = self._cluster, self._options
        random = Random(f"{cluster.world.seed} faults")
        cluster.network.delay_s = (cluster.network.delay_s[0], random.choice(MAX_LATENCIES_S))
        names, roles = cluster.directory.names, list(dict.fromkeys(map(role_of, self._actors)))
        planned = [] if options.actors else plan_faults(random, names, options.duration_s, options.fault_kinds)
        return planned + plan_aimed_faults(random, roles, rounds, options.fault_kinds, len(planned) + 1)

    def _start(self) -> None:
        """Start the custom actors last, so that they have their permissions and need not let the cluster settle."""
        cluster, custom = self._cluster, custom_actors(self._cluster.config)
        for actor in custom:
            cluster.stop_actor(actor)
        cluster.power_on()
        cluster.run(self._objects.apply_static())
        cluster.settle()
        for actor in custom:
            cluster.start_actor(actor)
        if custom:
            self._convergence.wait(runs_checks=False)

    async def _run_workload(self) -> None:
        cluster, first_change = self._cluster, len(self._cluster.feed.changes)
        random = Random(f"{cluster.world.seed} workload")
        steps = plan_workload(random, node_names(cluster.config), self._options.duration_s)
        servers = [ApiClient(cluster.bus, [endpoint]) for endpoint in cluster.directory.work_of_role("apiserver")]
        await run_workload(cluster.api, steps, servers)
        self._workload_changes, self._workload_ended_s = len(cluster.feed.changes) - first_change, cluster.now_s

    async def _run_scheduled_rounds(self) -> None:
        began_s, period_s = self._cluster.now_s, FAULT_WINDOW * self._options.duration_s / len(self._edits)
        faults: list[asyncio.Future[None]] = []
        for number, edits in enumerate(self._edits):
            await asyncio.sleep(began_s + number * period_s - self._cluster.now_s)
            faults.append(asyncio.ensure_future(self._inject_aimed_faults(number)))
            await run_concurrently(map(self._objects.edit, edits))
        await asyncio.gather(*faults)

    async def _run_round(self, number: int) -> None:
        await run_concurrently([self._inject_aimed_faults(number), *map(self._objects.edit, self._edits[number])])

    async def _inject_aimed_faults(self, number: int) -> None:
        await run_concurrently(self._aimed_injector.inject(fault) for fault in self.faults if fault.round == number)

    def _on_fault(self, fault: Fault) -> None:
        invariants = self._invariants
        invariants.only_watches_lag = fault.kind == "stale-watches" and (
            invariants.is_calm or invariants.only_watches_lag
        )
        invariants.is_calm = False
