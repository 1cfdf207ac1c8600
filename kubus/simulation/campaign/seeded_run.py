"""Runs the workload and the faults of one seed, checks the invariants, and shrinks a failure."""

import asyncio
import contextlib
import time
import traceback
from collections.abc import Callable
from pathlib import Path
from random import Random

from msgspec.structs import replace

from kubus.api.client import ApiClient
from kubus.chaos.plan import minimize_failing_schedule
from kubus.cluster.client.manifests import ManifestObject
from kubus.cluster.up.manifests import FIRST_KINDS, ManifestError, apply_manifests
from kubus.cluster.up.pool_nodes import node_names
from kubus.simulation.campaign.records import INVALID_INPUT, RunOptions, RunResult
from kubus.simulation.campaign.trace import format_trace
from kubus.simulation.cluster import InProcessCluster, NotSettledError
from kubus.simulation.faults.injector import FaultInjector
from kubus.simulation.faults.plan import Fault, plan_faults
from kubus.simulation.invariants import Invariants, Violation
from kubus.simulation.invariants.live_actors import LiveInvariants
from kubus.simulation.machine import ActorFailedError
from kubus.simulation.workload import plan_workload, run_workload
from kubus.simulation.workload.retries import run_concurrently

CONVERGENCE_LIMIT_S = 1100.0  # a controller backs off for up to 1,000 s, as in Kubernetes
CONVERGENCE_MESSAGES_PER_ACTOR = 30_000  # about twice what an idle cluster sends in that time; ends a livelock sooner
CONVERGENCE_CHECK_PERIOD_S = 2.0
MAX_LATENCIES_S = (0.0005, 0.002, 0.01)  # a seed draws one for its network
MAX_REPORTED_DIFFERENCES = 10
# Custom actors need these to start. The user's other objects are applied while faults are injected.
SETUP_KINDS = (*FIRST_KINDS, "ServiceAccount", "Role", "ClusterRole", "RoleBinding", "ClusterRoleBinding")


def run_and_shrink(options: RunOptions, seed: int, on_progress: Callable[[], None] = lambda: None) -> RunResult:
    """Run a seed. If it fails, return the run with the fewest faults that breaks the same invariant."""
    result = run_seed(options, seed, on_progress)
    if not options.shrinks or result.invariant in ("", INVALID_INPUT) or not result.fault_numbers:
        return result
    search = minimize_failing_schedule(result.fault_numbers)
    numbers = next(search)
    while True:
        attempt = run_seed(replace(options, kept_faults=numbers), seed, on_progress)
        result = attempt if attempt.invariant == result.invariant else result
        try:
            numbers = search.send(result is attempt)
        except StopIteration:
            return result


def run_seed(options: RunOptions, seed: int, on_progress: Callable[[], None] = lambda: None) -> RunResult:
    began_s, invariant, detail = time.process_time(), "", ""
    with contextlib.closing(InProcessCluster(config=options.config, seed=seed)) as cluster:
        cluster.client_process.spawn(_report_progress(on_progress))
        run = _Run(cluster, options)
        try:
            run.execute()
        except Violation as violation:
            invariant, detail = violation.invariant, violation.detail
        except ActorFailedError as error:
            invariant, detail = "no-crash", f"{error}\n{''.join(traceback.format_exception(error.__cause__))}".strip()
        except (NotSettledError, TimeoutError) as error:
            invariant, detail = "progress", str(error)
        except ManifestError as error:
            invariant, detail = INVALID_INPUT, str(error)
        return RunResult(
            seed,
            invariant,
            detail,
            fault_numbers=[fault.number for fault in run.faults],
            faults=list(run.injector.injected),
            trace_hash=cluster.trace_hash,
            virtual_s=round(cluster.now_s, 3),
            cpu_s=round(time.process_time() - began_s, 3),
            trace=format_trace(cluster) if options.has_trace else [],
        )


async def _report_progress(on_progress: Callable[[], None]) -> None:
    while True:
        on_progress()
        await asyncio.sleep(1)


class _Run:
    def __init__(self, cluster: InProcessCluster, options: RunOptions) -> None:
        self._cluster, self._options = cluster, options
        seed, kept = cluster.world.seed, options.kept_faults
        random = Random(f"{seed} faults")
        cluster.network.delay_s = (cluster.network.delay_s[0], random.choice(MAX_LATENCIES_S))
        planned = plan_faults(random, cluster.directory.names, options.duration_s, options.fault_kinds)
        self.faults = [fault for fault in planned if kept is None or fault.number in kept]
        self._manifests_at_s = random.choice([fault.at_s for fault in planned] or [0.0])
        self._manifests = [
            ManifestObject(file=Path(file), line=line, content=content) for file, line, content in options.manifests
        ]
        self._steps = plan_workload(Random(f"{seed} workload"), node_names(cluster.config), options.duration_s)
        self._invariants = Invariants(is_calm=True)
        self.injector = FaultInjector(cluster, self._on_fault)
        cluster.observe(self._invariants.observe)
        cluster.after_step.append(LiveInvariants(cluster).check)

    def execute(self) -> None:
        cluster = self._cluster
        cluster.power_on()
        cluster.run(
            apply_manifests(cluster.api, [item for item in self._manifests if item.content["kind"] in SETUP_KINDS])
        )
        cluster.settle()
        servers = [ApiClient(cluster.bus, [endpoint]) for endpoint in cluster.directory.work_of_role("apiserver")]
        work = [run_workload(cluster.api, self._steps, servers), self._inject_faults()]
        cluster.run(run_concurrently(work), self._options.duration_s + CONVERGENCE_LIMIT_S)
        deadline_s = cluster.now_s + CONVERGENCE_LIMIT_S
        max_messages = cluster.network.delivered + CONVERGENCE_MESSAGES_PER_ACTOR * len(cluster.directory.names)
        while differences := self._invariants.unconverged() or cluster.busy_reasons():
            if cluster.now_s >= deadline_s or cluster.network.delivered > max_messages:
                raise Violation("convergence", "\n".join(differences[:MAX_REPORTED_DIFFERENCES]))
            cluster.advance(CONVERGENCE_CHECK_PERIOD_S)

    async def _inject_faults(self) -> None:
        faults = asyncio.gather(*map(self.injector.inject, self.faults))
        await asyncio.sleep(self._manifests_at_s)
        try:
            await apply_manifests(self._cluster.api, self._manifests)
        except ManifestError:  # it is the user's error only if it outlasts the faults
            await faults
            await apply_manifests(self._cluster.api, self._manifests)
        await faults

    def _on_fault(self, fault: Fault) -> None:
        invariants = self._invariants
        invariants.only_watches_lag = fault.kind == "stale-watches" and (
            invariants.is_calm or invariants.only_watches_lag
        )
        invariants.is_calm = False
