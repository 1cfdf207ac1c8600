"""Injects the faults of a schedule when they are due, and records what becomes of them."""

import asyncio
import itertools
import math
from collections import defaultdict
from collections.abc import Mapping, Sequence
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass, field

from msgspec.structs import replace

from kubus.api.errors import ApiError
from kubus.bus import BusError
from kubus.chaos.faults import (
    WRITERS_STOPPED,
    CrashPods,
    CustomFault,
    DeletePods,
    Disrupt,
    PodFault,
    PodKillFault,
    PodSelection,
    ScheduledFault,
    fault_targets,
)
from kubus.chaos.faults.facts import (
    NO_FACTS,
    StrikeFacts,
)
from kubus.chaos.faults.injector import FaultInjector
from kubus.chaos.faults.pod_injector import PodInjector
from kubus.chaos.faults.pods import PodKiller
from kubus.chaos.faults.processes import FaultsStoppedError, NoEffectError
from kubus.chaos.faults.restarts import AMBUSH_WAIT_S, PodRestarter
from kubus.chaos.history.behavior import FINAL_WINDOW_S
from kubus.chaos.history.operations import History, Status
from kubus.chaos.planning.plan import MIN_WORK_TIME_S
from kubus.chaos.programs.actions import Action, performing
from kubus.chaos.recording.session import Recording
from kubus.chaos.recording.timeline import Prove, struck_pods
from kubus.chaos.web.disruptions import Disruptor
from kubus.chaos.workload.members import LeaderFinder, PodMembers
from kubus.cluster.redirection.redirection import Launch, unchanged_launch
from kubus.runtime.system.command import CommandError
from kubus.verdict import counted

FAULT_ERRORS = (NoEffectError, ApiError, BusError, CommandError)  # they spoil one step, and the run continues
MAX_AIMED_CRASHES = 8  # in one step; files with random names would make each change look like a new kind
# One member stays down for this long before its second crash. The others make a few thousand writes meanwhile, after
# which many stores have compacted their log, so that it has to catch up from a snapshot.
FALLING_BEHIND_S = 30.0
WRITE_POLL_S = 0.05
WRITE_WAIT_SHARE = 2 / 3  # of a fault, in which a step that overlaps it waits for a write; the rest is for that step
# For the estimate of a test's duration: from the end of a fault to the next, and for the checks between promises
USUAL_RECOVERY_S, USUAL_CHECK_S = 8.0, 12.0


@dataclass
class ScheduleRunner:
    injector: FaultInjector
    pod_injector: PodInjector
    disruptor: Disruptor
    leaders: LeaderFinder
    recording: Recording
    actions: Mapping[str, Action] = field(default_factory=dict)
    launch: Launch = field(default_factory=unchanged_launch)  # of their commands
    _previous: ScheduledFault | None = None  # the latest step that does not overlap another
    _stopped: asyncio.Event = field(default_factory=asyncio.Event)  # set when the test has failed
    _stop_reason: str = ""
    _cut_short: asyncio.Event = field(default_factory=asyncio.Event)  # ends the fault of Pods that is in effect

    async def run(self, actors: Sequence[str]) -> None:
        timeline = self.recording.timeline
        self.recording.recorder.report_progress(f"for {counted(len(timeline.steps), 'fault')}{await self._estimate()}")
        locks: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        async with asyncio.TaskGroup() as tasks:
            for group in _group_overlapping(timeline.steps):
                targets = {name for number in group for name in fault_targets(timeline.steps[number].fault, actors)}
                if timeline.steps[group[0]].block:  # the steps of a recording keep their order
                    targets.add("Pods")
                tasks.create_task(self._run_when_due(group, [locks[name] for name in sorted(targets)]))
            await _sleep_unless(self._stopped, timeline.duration_s)

    async def _estimate(self) -> str:
        timeline = self.recording.timeline
        if any(step.disruption for step in timeline.steps):
            return ""
        end_s = max([timeline.duration_s, *(step.at_s + step.fault.for_s for step in timeline.steps)])
        if not any(step.after_recovery or step.strikes_in_turn for step in timeline.steps):
            return f", about {end_s:.0f} s"
        busy_s = FINAL_WINDOW_S + USUAL_CHECK_S * len(list(itertools.groupby(step.promise for step in timeline.steps)))
        for step, following in itertools.zip_longest(timeline.steps, timeline.steps[1:]):
            turns = 1
            if following and following.at_next_write:  # it usually lasts only moments
                continue
            if step.strikes_in_turn and isinstance(step.fault, PodFault):
                turns = step.strikes * len(await PodMembers(self.pod_injector.api, step.fault.pods)())
                if turns > step.strikes > 1:
                    busy_s += FALLING_BEHIND_S
            aiming_s = AMBUSH_WAIT_S * (step.aims_at_files and step.effect == CrashPods())
            busy_s += turns * (step.fault.for_s + USUAL_RECOVERY_S) + aiming_s
        stops_early = any(step.promise for step in timeline.steps)
        estimate = f", about {math.ceil(max(end_s, busy_s) / 60)} min"
        return f"{estimate} unless a promise breaks earlier" if stops_early else estimate

    def _stop(self, reason: str) -> NoEffectError:
        self._stop_reason = self._stop_reason or reason
        self._stopped.set()
        return FaultsStoppedError(self._stop_reason)

    async def _run_when_due(self, group: Sequence[int], locks: Sequence[asyncio.Lock]) -> None:
        """Run a step at its time, once no other affects its targets. Those that overlap it keep their distance."""
        steps = self.recording.timeline.steps
        first, has_begun = steps[group[0]], asyncio.Event()
        await _sleep_unless(self._stopped, first.at_s - self.recording.recorder.elapsed_s())
        async with AsyncExitStack() as stack, asyncio.TaskGroup() as tasks:
            for lock in locks:
                await stack.enter_async_context(lock)

            async def overlap(number: int) -> None:
                await has_begun.wait()
                await asyncio.sleep(steps[number].at_s - first.at_s)
                if steps[number].at_next_write:
                    await self._wait_for_write(first.fault.for_s * WRITE_WAIT_SHARE)
                await self._run_step(number, asyncio.Event())
                if steps[number].at_next_write:
                    self._cut_short.set()

            if any(steps[number].at_next_write for number in group):
                stack.callback(self._cut_short.clear)
            overlapping = [tasks.create_task(overlap(number)) for number in group[1:]]
            await self._run_step(group[0], has_begun)
            for task in () if has_begun.is_set() else overlapping:
                task.cancel()

    async def _wait_for_write(self, limit_s: float) -> None:
        """While a leader is silent, the next acknowledged write marks the end of an election."""
        recorder, history = self.recording.recorder, self.recording.timeline.history
        began_s, first = recorder.elapsed_s(), len(history)
        while recorder.elapsed_s() < began_s + limit_s:
            if any(write.start_s > began_s for write in History(history[first:]).writes(Status.ACKNOWLEDGED)):
                return
            await asyncio.sleep(WRITE_POLL_S)

    async def _run_step(self, number: int, has_begun: asyncio.Event) -> None:
        recorder = self.recording.recorder
        try:
            await self._check_steps_before(number)
            step = await self._take_aim(recorder.timeline.steps[number])
        except FAULT_ERRORS as error:
            recorder.record_unproved(number, error)
            return
        with suppress(*FAULT_ERRORS), recorder.step(number) as record_proof:  # which also records the error

            def prove(evidence: str, pods: tuple[str, ...] = (), facts: StrikeFacts = NO_FACTS) -> None:
                record_proof(evidence, pods=pods, facts=facts)
                has_begun.set()

            if isinstance(step.fault, CustomFault):  # a function is proved only when it has ended
                has_begun.set()
            await self._inject(step, prove)

    async def _take_aim(self, step: ScheduledFault) -> ScheduledFault:
        """Wait for the application if the step asks for that, and put the leader's name into its fault."""
        if step.strikes_in_turn:
            is_first = step is next(each for each in self.recording.timeline.steps if each.strikes_in_turn)
            if is_first:
                await self.recording.watch_for_relapse()
            await self._wait_for_application(step)
            if not is_first:  # the restarted members must get something new to lose
                await asyncio.sleep(MIN_WORK_TIME_S)
        elif step.after_recovery:
            await self._wait_for_application(step)
            if self.recording.recorder.elapsed_s() > step.at_s + MIN_WORK_TIME_S / 2:  # it has only just recovered
                await asyncio.sleep(MIN_WORK_TIME_S)
        if isinstance(fault := step.fault, PodFault) and step.strikes_leader:
            leader = replace(fault.pods, names=(await self.leaders.find(fault.pods),))
            return replace(step, fault=replace(fault, pods=leader))
        return step

    async def _check_steps_before(self, number: int) -> None:
        """Run the checks before each new kind of fault, whose harm would hide which promise is broken."""
        if self._stop_reason:
            raise self._stop(self._stop_reason)
        if (step := self.recording.timeline.steps[number]).overlaps:
            return
        previous, self._previous = self._previous, step
        if previous is None or not (previous.promise or step.promise):
            return
        ends_promise = previous.promise != step.promise
        if ends_promise or type(previous.effect) is not type(step.effect):
            if ends_promise:
                self.recording.recorder.report_progress(f"for the checks after {previous.promise or 'these faults'}")
            if not await self.recording.check_steps(number, ends_promise=ends_promise):
                raise self._stop("a check has failed")

    async def _wait_for_application(self, step: ScheduledFault, *, must_catch_up: bool = True) -> None:
        is_working = await self.recording.wait_until_working()
        if not is_working or (
            must_catch_up and step.may_restart_pods and not await self.recording.wait_until_caught_up()
        ):
            raise self._stop("the application has not recovered")

    async def _inject(self, step: ScheduledFault, prove: Prove) -> None:
        timeline = self.recording.timeline
        match fault := step.fault:
            case PodFault(effect=Disrupt() as effect):
                # The observer of traffic waits for the old Pods at the end, so their grace periods need not add up.
                async with self.disruptor.holding(fault.pods, effect, awaits_exit=not timeline.traffic) as proof:
                    prove(proof.evidence, pods=struck_pods(proof))
                    await asyncio.sleep(fault.for_s)
            case PodFault(effect=DeletePods() as deletion) if step.strikes_in_turn:
                await self._restart_in_turn(step, fault.pods, PodRestarter(self.pod_injector, deletion), prove)
            case PodFault():
                async with AsyncExitStack() as pause:
                    if step.is_quiet and step.promise and step is timeline.steps[-1]:
                        await self.recording.rest()
                    elif step.is_quiet:
                        await pause.enter_async_context(self.recording.quiet())
                    async with self.pod_injector.holding(fault) as proof:
                        await pause.aclose()
                        evidence = proof.evidence + (WRITERS_STOPPED if step.is_quiet else "")
                        prove(evidence, pods=struck_pods(proof), facts=proof.facts)
                        await _sleep_unless(self._cut_short, fault.for_s)
            case CustomFault():
                async with performing(self.actions[fault.name], self.launch) as is_lasting:
                    prove(f"it has begun, and lasts {fault.for_s:g} s" if is_lasting else "it has completed")
                    await asyncio.sleep(fault.for_s * is_lasting)
            case PodKillFault() if timeline.unreplaced:
                raise FaultsStoppedError("a killed Pod was not replaced")
            case PodKillFault():
                killer = PodKiller(self.pod_injector.api, timeline.recovery_timeout_s)
                timeline.unreplaced = await killer.kill(fault, self.pod_injector.crash, prove)
            case _ if step.block:
                await self.recording.expect(fault)
                await self.injector.repeat_block(step, prove)
            case _:
                await self.injector.inject(fault, prove)

    async def _restart_in_turn(
        self, step: ScheduledFault, selection: PodSelection, restarter: PodRestarter, prove: Prove
    ) -> None:
        """The wait for the application includes new writes, so that each strike has something to lose."""
        for original in (pods := await restarter.select(selection)):
            if original is not pods[0]:
                await self._wait_for_application(step)
            pod, strikes, changes = original, int(step.strikes), list[str]()
            is_aiming = step.aims_at_files and original is pods[0]
            while strikes:
                earlier, is_last_pod = await restarter.select(selection), original is pods[-1]
                if is_last_pod and step is self.recording.timeline.steps[-1] and strikes == 1 and not is_aiming:
                    await self.recording.rest()
                if is_aiming:
                    evidence, facts = await restarter.ambush(pod, changes)
                else:
                    falls_behind = is_last_pod and len(pods) > 1 and strikes > 1
                    evidence, facts = await restarter.restart(pod, FALLING_BEHIND_S if falls_behind else 0)
                prove(evidence, pods=(pod["metadata"]["name"],), facts=facts)
                changes.append(change := facts.killed_at)
                is_aiming, strikes = bool(change) and len(changes) < MAX_AIMED_CRASHES, strikes - (not change)
                if strikes:
                    await self._wait_for_application(step, must_catch_up=False)  # the same member is struck again
                    pod = await restarter.find_successor(selection, pod, earlier)


async def _sleep_unless(event: asyncio.Event, delay_s: float) -> None:
    with suppress(TimeoutError):
        async with asyncio.timeout(max(delay_s, 0)):
            await event.wait()


def _group_overlapping(steps: Sequence[ScheduledFault]) -> list[list[int]]:
    groups: list[list[int]] = []
    for number, step in enumerate(steps):
        if not (step.overlaps and groups):
            groups.append([])
        groups[-1].append(number)
    return groups
