"""Runs one seed in membership mode, with faults that end or, in liveness mode, with permanent ones.

Besides the ordinary invariants, a seed demands these:

    answer-is-true           a command that succeeds is committed, and one that is refused has no effect
    change-is-requested      the members change only on request, and a promotion brings back no removed member
    change-keeps-quorum      after a change, the members that had not failed before it can form a quorum
    safe-removal-succeeds    an undisturbed removal succeeds if a healthy majority remains
    refusal-changes-nothing  an undisturbed removal that is refused for the quorum's sake leaves the leader in office
    liveness                 after the last fault, each member votes and has every write, and members can be added
"""

import asyncio
import contextlib
import itertools
import math
from collections.abc import Coroutine, Sequence, Set
from random import Random
from typing import Any

from kubus.actors.state.actor import StateActor
from kubus.actors.state.core import MemberCore
from kubus.actors.state.messages import StatusRequest
from kubus.api.addresses import nodes_of_role
from kubus.api.client import ApiClient
from kubus.bus import BusError
from kubus.bus.address import node_of
from kubus.simulation.campaign.evidence import SeedObservations
from kubus.simulation.campaign.records import RunOptions
from kubus.simulation.cluster import RUN_LIMIT_S, InProcessCluster
from kubus.simulation.faults.injector import FaultInjector
from kubus.simulation.faults.plan import Fault
from kubus.simulation.faults.strike import Strike
from kubus.simulation.invariants import Invariants, Violation
from kubus.simulation.invariants.live_actors import LiveInvariants
from kubus.simulation.invariants.members import HUNG_DISK_S, MemberLedger, voters_of
from kubus.simulation.liveness.injector import inject_permanently
from kubus.simulation.liveness.plan import MIN_MASTERS, PermanentFault, plan_permanent_faults
from kubus.simulation.liveness.progress import INVARIANT, PROGRESS_LIMIT_S, ProgressCheck
from kubus.simulation.membership.administrator import Administrator
from kubus.simulation.membership.plan import STOPPING_KINDS, SUBJECT, Episode, MemberStep, plan_episodes
from kubus.simulation.workload.counter import run_counter
from kubus.simulation.workload.keys import KeyWriter
from kubus.simulation.workload.retries import RETRY_PERIOD_S, run_concurrently
from kubus.simulation.workload.step import Step
from kubus.verdict import counted

LIVENESS_PHASE_S = 12.0  # of episodes, before the permanent faults and again during them
PROPOSAL_WAIT_S = 2.0  # after which a step or a fault begins without one
REACTIONS_S = (0.0, 0.0, 0.001, 0.003)  # to a proposal: before it is sent, while it is stored, and when it is committed
TRIM_PERIODS_S = (0.5, 3.0, math.inf)  # a seed draws one
RECOVERY_S = 3.0  # after the end of a fault: for a restart, an election and the writes that a slow disk has queued


class MembershipRun:
    def __init__(self, cluster: InProcessCluster, options: RunOptions) -> None:
        self._cluster, self._options = cluster, options
        self._random = Random(f"{cluster.world.seed} membership")
        self._numbers = itertools.count(1)
        self._faults: list[Fault] = []  # that have begun
        self._injector = FaultInjector(cluster, self._faults.append)
        self.fault_numbers: list[int] = []
        self.strikes, self.injected = self._injector.strikes, self._injector.injected
        self._ledger = MemberLedger(cluster)
        self._proposed = asyncio.Event()
        self._ledger.on_proposal = self._proposed.set
        self._administrator = Administrator(cluster, self._ledger, self._is_calm_since)
        self._keys = KeyWriter(cluster)
        self._members = cluster.directory.of_role("state")
        self._has_api = bool(nodes_of_role(cluster.config, "apiserver"))
        cluster.observe(Invariants().observe)
        cluster.after_step.append(LiveInvariants(cluster).check)

    def execute(self) -> None:
        cluster = self._cluster
        cluster.power_on()
        cluster.run(self._run(), RUN_LIMIT_S + self._options.duration_s)

    def observations(self) -> SeedObservations:
        strikes = None if self._options.kept_faults == [] else list(self.strikes.values())
        note = f"{counted(len(self._ledger.history) - 1, 'change')} of the membership"
        cluster, changes = self._cluster, len(self._keys.acknowledged) + len(self._cluster.feed.changes)
        return SeedObservations((), strikes, changes, cluster.now_s, 0, cluster.world.log, scope=note)

    async def _run(self) -> None:
        await self._demand_healthy_members()
        background = [self._keys.keep_writing(), self._keys.keep_reading(self._members), self._keep_trimming_logs()]
        main = self._run_with_permanent_faults() if self._options.is_liveness else self._run_with_passing_faults()
        await _run_until_first_ends([main, *background])

    async def _run_with_passing_faults(self) -> None:
        duration_s, cluster = self._options.duration_s, self._cluster
        work = [self._run_episodes(duration_s, self._options.fault_kinds)]
        progress = ProgressCheck(cluster, nodes_of_role(cluster.config, "state")) if self._has_api else None
        if progress is not None:
            await progress.demand("early")
            servers = [ApiClient(cluster.bus, [each]) for each in cluster.directory.work_of_role("apiserver")]
            work.append(
                run_counter(servers, Step(0.0, "counter", "count", "configmaps", "sim-counter", duration_s=duration_s))
            )
        await run_concurrently(work)
        await self._demand_healthy_members()
        await self._grow_to(len(self._ledger.history[0].votes) + 1)
        if progress is not None:
            await progress.demand("late")

    async def _run_with_permanent_faults(self) -> None:
        """The healthy majority is one of the members that the first episodes have left."""
        cluster, administrator = self._cluster, self._administrator
        await self._run_episodes(LIVENESS_PHASE_S, ["keep-down"])
        await self._demand_healthy_members()
        await self._grow_to(max(MIN_MASTERS, len(self._ledger.history[0].votes)))
        masters, leader = sorted(map(node_of, self._ledger.committed)), administrator.choose("leader", self._random)
        plan = plan_permanent_faults(self._random, cluster.config, node_of(leader), self._options.fault_kinds, masters)
        progress = ProgressCheck(cluster, plan.majority) if self._has_api else None
        faults = await self._inject_permanently(list(plan.faults.values()))
        faulty = {f"state@{fault.target.rpartition('@')[2]}" for fault in faults}.intersection(self._members)
        administrator.faulty = faulty
        administrator.are_faulty_dead = faulty <= {name for fault in faults for name in _members_stopped_by(fault)}
        await self._run_episodes(LIVENESS_PHASE_S, [])
        # A leader that keeps its quorum in a partial partition need not reach every healthy member.
        await self._demand_healthy_members(faulty, needs_all=all(fault.kind != "partition" for fault in faults))
        if progress is not None:
            await progress.demand("late")
        if any(fault.kind == "slow-disk" for fault in faults):
            await self._keys.demand_fast_writes()

    async def _inject_permanently(self, planned: Sequence[tuple[float, PermanentFault]]) -> list[PermanentFault]:
        cluster, began_s, injected = self._cluster, self._cluster.now_s, []
        for (at_s, fault), number in zip(planned, self._numbers, strict=False):
            await asyncio.sleep(began_s + at_s - cluster.now_s)
            names = [name for name in (fault.target, *fault.peers) if "@" in name]
            if set(names) <= set(cluster.directory.names) and self._is_kept(number):
                inject_permanently(cluster, fault)
                self._faults.append(Fault(number, at_s, fault.kind, fault.target, math.inf, False))
                self._record(number, fault.target, str(fault))
                injected.append(fault)
        await asyncio.sleep(REACTIONS_S[-1])  # a supervisor places a hold in its next time slice
        return injected

    # -- episodes

    async def _run_episodes(self, duration_s: float, kinds: Sequence[str]) -> None:
        episodes = plan_episodes(self._random, duration_s, kinds, self._numbers)
        for episode in episodes:
            for number in [*(step.number for step in episode.steps), *(fault.number for fault in episode.faults)]:
                self._is_kept(number)
        turn = asyncio.Lock()
        await run_concurrently(self._run_episode(episode, turn) for episode in episodes)

    def _is_kept(self, number: int) -> bool:
        if self._options.kept_faults is None or number in self._options.kept_faults:
            self.fault_numbers.append(number)
        return number in self.fault_numbers

    async def _run_episode(self, episode: Episode, turn: asyncio.Lock) -> None:
        await asyncio.sleep(episode.at_s)
        async with turn if episode.waits_for_previous else contextlib.nullcontext():
            await self._run_steps_and_faults(episode)

    async def _run_steps_and_faults(self, episode: Episode) -> None:
        subject = self._administrator.choose(episode.subject, self._random_of(-episode.steps[0].number))
        steps = [self._take_step(step, subject) for step in episode.steps if step.number in self.fault_numbers]
        faults = [self._strike(fault, subject) for fault in episode.faults if fault.number in self.fault_numbers]
        await run_concurrently([*faults, *steps])

    async def _take_step(self, step: MemberStep, subject: str) -> None:
        random = self._random_of(step.number)
        await self._wait_for_moment(step.at_s, step.follows_proposal, random)
        member = subject if step.target == SUBJECT else self._administrator.choose(step.target, random)
        ending = f", interrupted after {step.interrupted_after_s:g} s" if step.interrupted_after_s else ""
        self._record(step.number, member, f"{step.action} {member}{ending}")
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(step.interrupted_after_s):
                await self._administrator.perform(step.action, member, random)

    async def _strike(self, fault: Fault, subject: str) -> None:
        random = self._random_of(fault.number)
        await self._wait_for_moment(fault.at_s, fault.follows_write, random)
        member = subject if fault.target == SUBJECT else self._administrator.choose(fault.target, random)
        await self._injector.apply(fault, member, random)

    async def _wait_for_moment(self, at_s: float, follows_proposal: bool, random: Random) -> None:
        await asyncio.sleep(at_s)
        if follows_proposal:
            self._proposed.clear()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(PROPOSAL_WAIT_S):
                    await self._proposed.wait()
            await asyncio.sleep(random.choice(REACTIONS_S))

    def _random_of(self, number: int) -> Random:
        return Random(f"{self._cluster.world.seed} membership {number}")

    def _record(self, number: int, victim: str, text: str) -> None:
        now_s = self._cluster.now_s
        self.strikes[number] = Strike(now_s, math.inf, [victim], text=text)
        self.injected.append(f"fault {number} at {now_s:.3f} s: {text}")
        self._injector.log.warning(f"fault {number}: {text}")

    def _is_calm_since(self, time_s: float) -> bool:
        return self._administrator.last_disk_loss_s < time_s - RECOVERY_S and all(
            self.strikes[fault.number].began_s < time_s
            if fault.kind in STOPPING_KINDS
            else self.strikes[fault.number].ended_s < time_s - RECOVERY_S
            for fault in self._faults
        )

    async def _keep_trimming_logs(self) -> None:
        """Drop applied entries from memory, as megabytes of writes would, so that a lagging member needs a snapshot."""
        period_s = Random(f"{self._cluster.world.seed} trimming").choice(TRIM_PERIODS_S)
        while True:
            await asyncio.sleep(min(period_s, RUN_LIMIT_S))
            for machine in self._cluster.machines.values():
                for name, actor in machine.actors.items():
                    if isinstance(actor, StateActor) and actor.service is not None:
                        machine.processes[name].call_soon(_trim_log, actor.service.committer.core)

    # -- the end of a run

    async def _demand_healthy_members(self, faulty: Set[str] = frozenset(), *, needs_all: bool = True) -> None:
        """Wait for a write, and until each member votes and has all keys. Repair only what the manual says to."""
        deadline_s = self._cluster.now_s + PROGRESS_LIMIT_S
        while True:
            problems = [] if await self._keys.write() else ["no write was acknowledged"]
            names = sorted(set(self._ledger.committed) - faulty) if needs_all else []
            found = dict(zip(names, await asyncio.gather(*map(self._problem_of, names)), strict=True))
            problems += [f"{name} {problem}" for name, problem in found.items() if problem]
            if not problems and not self._ledger.pending():
                return
            if self._cluster.now_s >= deadline_s:
                raise Violation(INVARIANT, "\n".join(f"{text} after {PROGRESS_LIMIT_S:g} s" for text in problems))
            for name in names:
                if found[name] and name in self._administrator.lost:
                    await self._administrator.run_command("remove", name)
            for name in names:
                if found[name] and not self._ledger.committed.get(name) and name not in self._administrator.lost:
                    await self._administrator.run_command("add", name)
            await asyncio.sleep(RETRY_PERIOD_S)

    async def _problem_of(self, member: str) -> str:
        try:
            status = await self._cluster.bus.request(self._cluster.directory.work(member), StatusRequest())
            if status.alarms:
                return f"reports {status.alarms[0].partition('. ')[0]!r}"
            await self._keys.read(member, list(self._keys.acknowledged))
        except BusError as error:
            return f"serves no read ({error.message})"
        return "" if status.can_vote and self._ledger.committed.get(member) else "does not vote"

    async def _grow_to(self, size: int) -> None:
        """Add former members and spares, with whatever disks they have."""
        outsiders = [name for name in self._members if name not in self._ledger.committed]
        self._random.shuffle(outsiders)
        for name in outsiders[: max(0, size - len(voters_of(self._ledger.committed)))]:
            if await self._administrator.run_command("add", name) != "done":
                command = self._ledger.commands[-1]
                raise Violation(INVARIANT, f"{command} failed with {command.answer!r} in a healthy cluster")
        await self._demand_healthy_members()


def _trim_log(core: MemberCore) -> None:
    core.node.compact(min((core.node.log.applied, *core.pinned.values())))


def _members_stopped_by(fault: PermanentFault) -> list[str]:
    is_total = fault.kind in ("pause", "power-loss", "disk-full") or fault.delay_s >= HUNG_DISK_S
    return [fault.target if "@" in fault.target else f"state@{fault.target}"] if is_total else []


async def _run_until_first_ends(coroutines: Sequence[Coroutine[Any, Any, None]]) -> None:
    tasks = [asyncio.create_task(coroutine) for coroutine in coroutines]
    try:
        await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        await asyncio.gather(*(task for task in tasks if task.done()))
    finally:
        for task in tasks:
            task.cancel()
