"""Runs one seed in recovery mode. Each disaster follows a backup and further writes, and ends with the checks."""

import asyncio
import itertools
import math
from collections.abc import Callable, Iterable, Iterator
from random import Random

from kubus.actors.state.actor import StateActor
from kubus.api.addresses import nodes_of_role
from kubus.bus.address import node_of
from kubus.runtime.actor import Actor
from kubus.simulation.campaign.evidence import SeedObservations
from kubus.simulation.campaign.records import RunOptions
from kubus.simulation.cluster import InProcessCluster
from kubus.simulation.faults.strike import Strike
from kubus.simulation.invariants import Violation
from kubus.simulation.invariants.live_actors import LiveInvariants
from kubus.simulation.liveness.injector import inject_permanently
from kubus.simulation.liveness.plan import LivenessPlan, plan_permanent_faults
from kubus.simulation.liveness.progress import INVARIANT, ProgressCheck
from kubus.simulation.recovery.agreement import CLIENTS_HOST, Agreement, Problem
from kubus.simulation.recovery.disasters import DISASTER_KINDS, UNNOTICED_KINDS, Disasters
from kubus.simulation.recovery.workload import Workload

DISASTERS_PER_SEED = 2  # the second can repeat the first, or undo it
PLANNED_KINDS = ("restore", "reset")  # every seed has one of these
WRITING_S = (0.3, 0.6, 1.2)  # between a backup and the disaster, and after the disaster
BACKUP_DELAY_S = 0.2  # after which new Pods have started, unless they are slow
OUTAGES_S = (0.1, 0.1, 0.1, 1.0, 1.0, 7.0)  # on both sides of the leaders' renewal deadline
MIN_RECREATION_S = 1.0  # a purge and a start take longer, and a cluster knows its age only to the second
ABSENCES_S = (0.0, 0.5, 3.0)  # for how long after the outage a host stays cut off
BLIND_S = 0.3  # before a disaster, in which a host that is cut off misses changes
MAX_OVERTAKING_WRITES = 100
ELECTION_S = 1.5  # in which the members that run elect a leader if they can
AGREEMENT_LIMIT_S = 90.0  # a controller waits for a minute to see a write of its own, which may be lost
POLL_PERIOD_S = 0.25
MAX_EXACT_REVISION = 2**53  # JavaScript's numbers are exact up to here, and Go's int64 beyond


class RecoveryRun:
    def __init__(self, cluster: InProcessCluster, options: RunOptions) -> None:
        self.fault_numbers: list[int] = []
        self.strikes: dict[int, Strike] = {}
        self.injected: list[str] = []
        self._cluster, self._options = cluster, options
        self._log = cluster.client_process.create_logger("faults")
        self._disasters = Disasters(cluster, self._on_data_replaced)
        self._agreement = Agreement(cluster)
        self._workload = Workload(cluster.api, Random(f"{cluster.world.seed} workload"))
        self._live = LiveInvariants(cluster)
        self._used_revision = 0  # the highest that a client may have seen before the last disaster, or 0
        cluster.after_step.append(self._check_member)

    def execute(self) -> None:
        self._cluster.power_on()
        self._cluster.run(self._run())

    def observations(self) -> SeedObservations:
        strikes = None if self._options.kept_faults == [] else list(self.strikes.values())
        cluster = self._cluster
        return SeedObservations((), strikes, len(cluster.feed.changes), cluster.now_s, 0, cluster.world.log)

    async def _run(self) -> None:
        random = Random(f"{self._cluster.world.seed} disasters")
        await self._demand_agreement()
        plan, progress = None, None
        if self._options.is_liveness:
            leader = node_of(self._disasters.leader())
            plan = plan_permanent_faults(random, self._cluster.config, leader, self._options.fault_kinds)
            progress = ProgressCheck(self._cluster, plan.majority)
        for number, kind in enumerate(self._draw_kinds(random), 1):
            if self._is_kept(number):
                await self._undergo(number, kind, Random(f"{self._cluster.world.seed} disaster {number}"))
            if plan is None or number < DISASTERS_PER_SEED:
                await self._demand_agreement()
        if plan is not None and progress is not None:
            await self._recover_with_permanent_faults(plan, progress)

    def _draw_kinds(self, random: Random) -> list[str]:
        kinds = self._options.fault_kinds
        if self._options.is_liveness:  # an API server that starts after another one has written misses a rollback
            kinds = [kind for kind in DISASTER_KINDS if kind != "rollback"]
        drawn = random.choices(kinds, [DISASTER_KINDS[kind] for kind in kinds], k=DISASTERS_PER_SEED)
        if (planned := [kind for kind in kinds if kind in PLANNED_KINDS]) and not set(drawn) & set(planned):
            drawn[random.randrange(len(drawn))] = random.choice(planned)
        return drawn

    async def _recover_with_permanent_faults(self, plan: LivenessPlan, progress: ProgressCheck) -> None:
        """The faults strike as soon as the datastore works, while everything else is still catching up."""
        await self._demand_working_datastore()
        for number, (_, fault) in enumerate(plan.faults.values(), DISASTERS_PER_SEED + 1):
            if self._is_kept(number):
                inject_permanently(self._cluster, fault)
                self._record(number, fault.target, str(fault))
        await progress.demand("late", renewed_since_s=self._cluster.now_s)
        await self._demand(lambda: self._agreement.problems(plan.majority))

    # -- a disaster

    async def _undergo(self, number: int, kind: str, random: Random) -> None:
        self._agreement.start_plain_watchers()
        writing = asyncio.create_task(self._workload.run())
        try:
            await self._workload.create_changing_pods()
            await asyncio.sleep(BACKUP_DELAY_S)
            self._disasters.back_up()
            await self._workload.release_gated_pod()
            await self._workload.delete_changing_pod()
            await asyncio.sleep(random.choice(WRITING_S))
            await self._strike(number, kind, random)
            await asyncio.sleep(random.choice(WRITING_S))
            await self._workload.release_gated_pod()
            if writing.done():
                writing.result()
        finally:
            writing.cancel()

    async def _strike(self, number: int, kind: str, random: Random) -> None:
        cluster, disasters = self._cluster, self._disasters
        servers, masters = nodes_of_role(cluster.config, "apiserver"), nodes_of_role(cluster.config, "state")
        followers = [name for name in disasters.members if name != disasters.leader()]
        lagging = random.choice(followers or disasters.members)
        absent = [host for host in (*nodes_of_role(cluster.config, "kubelet"), CLIENTS_HOST) if random.random() < 0.4]
        for host, server in itertools.product(absent, servers):
            cluster.network.partition(host, server)
        if followers and kind in ("reset", "older-copy"):
            disasters.power_off([lagging])
        await self._workload.write_new_object()
        await asyncio.sleep(BLIND_S)
        self._agreement.note_running_containers()
        lost_revision = cluster.feed.revision
        self._used_revision = 0
        if followers and kind == "older-copy":
            detail, outage_s = disasters.replace_follower_with_copy(lagging, random), ELECTION_S
        else:
            for node in (*masters, *(servers if kind == "new-cluster" or random.random() < 0.3 else ())):
                cluster.machines[node].power_off()
            detail, outage_s = self._replace_data(kind, lagging, random), random.choice(OUTAGES_S)
        self._record(number, lagging, f"{kind} {detail}" + (f", with {', '.join(absent)} cut off" if absent else ""))
        await asyncio.sleep(max(outage_s, MIN_RECREATION_S) if kind == "new-cluster" else outage_s)
        cluster.power_on()
        await self._demand(lambda: [] if cluster.feed.revision else [(INVARIANT, "no member runs")])
        self._agreement.note_restored_pods()
        if kind == "reset":
            await disasters.grow()
        if absent:
            await self._keep_absent(kind, lost_revision, random)
            cluster.network.heal()

    def _replace_data(self, kind: str, survivor: str, random: Random) -> str:
        disasters = self._disasters
        if kind in UNNOTICED_KINDS:
            self._agreement.stop_plain_watchers()
            return disasters.roll_back(random) if kind == "rollback" else disasters.create_new_cluster()
        self._used_revision = self._cluster.feed.revision
        if kind == "older-copy":
            return disasters.replace_only_member_with_copy()
        return disasters.restore(random) if kind == "restore" else disasters.reset(survivor, random)

    async def _keep_absent(self, kind: str, lost_revision: int, random: Random) -> None:
        """A client cannot tell from the revision that it has missed a disaster, if the datastore has overtaken it."""
        await asyncio.sleep(random.choice(ABSENCES_S))
        if kind in UNNOTICED_KINDS and random.random() < 0.7:
            for _ in range(MAX_OVERTAKING_WRITES):
                if 0 <= lost_revision - self._cluster.feed.revision < MAX_OVERTAKING_WRITES:
                    is_written = await self._workload.write_new_object()
                    await asyncio.sleep(0 if is_written else POLL_PERIOD_S)
        if kind != "rollback" and random.random() < 0.3:
            for name in self._cluster.directory.of_role("apiserver"):
                self._cluster.kill(name)

    def _on_data_replaced(self) -> None:
        self._cluster.feed.restart()
        self._live = LiveInvariants(self._cluster, has_data=True)

    def _check_member(self, actor: Actor) -> None:
        """The other live invariants do not hold, because lost writes act like forced deletions of Pods and Leases."""
        if isinstance(actor, StateActor):
            self._live.check(actor)

    def _is_kept(self, number: int) -> bool:
        if self._options.kept_faults is None or number in self._options.kept_faults:
            self.fault_numbers.append(number)
        return number in self.fault_numbers

    def _record(self, number: int, victim: str, text: str) -> None:
        now_s = self._cluster.now_s
        self.strikes[number] = Strike(now_s, math.inf, [victim], text=text)
        self.injected.append(f"fault {number} at {now_s:.3f} s: {text}")
        self._log.warning(f"fault {number}: {text}")

    # -- the checks

    async def _demand_agreement(self) -> None:
        await self._demand_working_datastore()
        await self._demand(lambda: self._agreement.problems(self._cluster.config.nodes))

    async def _demand(self, list_problems: Callable[[], Iterable[Problem]]) -> None:
        deadline_s = self._cluster.now_s + AGREEMENT_LIMIT_S
        while (problem := next(iter(list_problems()), None)) is not None:
            if self._cluster.now_s >= deadline_s:
                raise Violation(problem[0], f"{problem[1]} after {AGREEMENT_LIMIT_S:g} s")
            await asyncio.sleep(POLL_PERIOD_S)

    async def _demand_working_datastore(self) -> None:
        await self._demand(self._member_problems)
        deadline_s = self._cluster.now_s + AGREEMENT_LIMIT_S
        while not await self._workload.write_new_object():
            if self._cluster.now_s >= deadline_s:
                raise Violation(INVARIANT, f"no ConfigMap was created within {AGREEMENT_LIMIT_S:g} s")
            await asyncio.sleep(POLL_PERIOD_S)
        actor = self._cluster.actors[self._disasters.leader()]
        revision, compacted, used = (
            self._cluster.feed.revision,
            actor.inspect()["compact_revision"],
            self._used_revision,
        )
        if (used and compacted <= used) or revision >= MAX_EXACT_REVISION:
            detail = f"the datastore is at revision {revision}, and compacted to {compacted}; clients have seen {used}"
            raise Violation("revision-is-new", detail)

    def _member_problems(self) -> Iterator[Problem]:
        for name in self._disasters.members:
            actor = self._cluster.actors.get(name)
            node = actor.service.committer.core.node if isinstance(actor, StateActor) and actor.service else None
            if node is None or not (node.leader and node.may_campaign):
                yield INVARIANT, f"{name} does not vote, or has no leader"
