"""Runs one seed in liveness mode. The invariants of an ordinary seed are checked too."""

from random import Random

from kubus.bus.address import node_of
from kubus.bus.transport import HEARTBEAT_MS, HEARTBEAT_TIMEOUT_MS
from kubus.simulation.campaign.evidence import SeedObservations
from kubus.simulation.campaign.records import RunOptions
from kubus.simulation.cluster import InProcessCluster
from kubus.simulation.faults.strike import Strike
from kubus.simulation.invariants import Invariants
from kubus.simulation.invariants.live_actors import LiveInvariants
from kubus.simulation.liveness.injector import inject_permanently
from kubus.simulation.liveness.plan import PermanentFault, plan_permanent_faults
from kubus.simulation.liveness.progress import ProgressCheck
from kubus.simulation.workload.keys import KeyWriter

QUIET_S = 0.5  # a new cluster has no workload whose changes the controllers would batch
CONNECTIONS_BROKEN_S = (HEARTBEAT_MS + HEARTBEAT_TIMEOUT_MS) / 1000


class LivenessRun:
    """Demands progress twice: while the faults are new and silent, and after they have broken the connections."""

    def __init__(self, cluster: InProcessCluster, options: RunOptions) -> None:
        self.fault_numbers: list[int] = []
        self.strikes: dict[int, Strike] = {}
        self.injected: list[str] = []
        self._cluster, self._options = cluster, options
        self._log = cluster.client_process.create_logger("faults")
        self._changes_during_faults = 0
        cluster.observe(Invariants().observe)
        cluster.after_step.append(LiveInvariants(cluster).check)

    def execute(self) -> None:
        cluster, kept = self._cluster, self._options.kept_faults
        cluster.power_on()
        cluster.settle(QUIET_S)
        random, leader = Random(f"{cluster.world.seed} permanent faults"), node_of(cluster.leaders("state")[0])
        plan = plan_permanent_faults(random, cluster.config, leader, self._options.fault_kinds)
        self.fault_numbers = [number for number in plan.faults if kept is None or number in kept]
        self._log.info("healthy majority", masters=plan.majority, raft_leader=leader)
        progress, began_s = ProgressCheck(cluster, plan.majority), cluster.now_s
        for number, (at_s, fault) in plan.faults.items():
            cluster.advance(began_s + at_s - cluster.now_s)
            if number in self.fault_numbers:
                self._inject(number, fault)
        last_fault_s, first_change = cluster.now_s, len(cluster.feed.changes)
        cluster.run(progress.demand("early"))
        cluster.advance(max(0.0, last_fault_s + CONNECTIONS_BROKEN_S - cluster.now_s))
        cluster.run(progress.demand("late", renewed_since_s=last_fault_s))
        if any(plan.faults[number][1].kind == "slow-disk" for number in self.fault_numbers):
            cluster.run(KeyWriter(cluster).demand_fast_writes())
        self._changes_during_faults = len(cluster.feed.changes) - first_change

    def observations(self) -> SeedObservations:
        strikes = None if self._options.kept_faults == [] else list(self.strikes.values())
        cluster = self._cluster
        return SeedObservations((), strikes, self._changes_during_faults, cluster.now_s, 0, cluster.world.log)

    def _inject(self, number: int, fault: PermanentFault) -> None:
        now_s = self._cluster.now_s
        inject_permanently(self._cluster, fault)
        self.strikes[number] = Strike(now_s, float("inf"), [fault.target], text=str(fault))
        self.injected.append(f"fault {number} at {now_s:.3f} s: {fault}")
        self._log.warning(f"fault {number}: {fault}")
