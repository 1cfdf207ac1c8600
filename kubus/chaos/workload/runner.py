"""Runs a workload: a self-test, concurrent clients during the faults, and a final read from every member.

The application keeps its data between runs, as in a replay. Each run therefore has its own keys and values, and its
reads omit those of earlier runs.
"""

import asyncio
import secrets
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack
from functools import partial
from operator import attrgetter

from msgspec.structs import replace

from kubus.chaos.checks.observations import (
    FAULT_INJECTED,
    FAULT_REVERTED,
    FAULT_VERIFIED,
    RESTART_EVENT,
    WorkloadRecord,
)
from kubus.chaos.faults import Promise
from kubus.chaos.history.behavior import judge_recovery, measure, time_per_value
from kubus.chaos.history.checks import judge
from kubus.chaos.history.operations import History, Kind, Operation, Status, is_set_read
from kubus.chaos.recording.observer import NotSteady, Observer
from kubus.chaos.recording.timeline import TimelineRecorder
from kubus.chaos.workload.application import Application, list_errors
from kubus.chaos.workload.definition import Member, Workload
from kubus.chaos.workload.final_reads import FinalReader
from kubus.chaos.workload.forked import ClientEnvironment
from kubus.chaos.workload.pool import ClientPool
from kubus.chaos.workload.preflight import SelfTest
from kubus.chaos.workload.session import Calibration

POLL_INTERVAL_S = 0.5
BRIEF_POLL_INTERVAL_S = 0.1  # between the final restarts, whose delays add up
REGISTERS = 3  # that are written throughout; few, so that clients often meet on one
BASELINE_TIME_S = 2.0  # the first fault of a schedule is due no earlier
# The baseline is extended until it has this many operations of each member. A share of errors needs more of them.
UNIFORM_SAMPLE, MIXED_SAMPLE, MAX_BASELINE_TIME_S = 10, 100, 10.0
# Members that agree may still load their data, or discard it to follow a new leader. They get this long to change.
SETTLE_TIME_S = 10.0
BUSY_CATCH_UP_S = 10.0  # after which the writers pause, because a correct replica can be slower than they are


class WorkloadRunner(Observer):
    def __init__(
        self,
        workload: Workload,
        record: WorkloadRecord,
        list_members: Callable[[], Awaitable[list[Member]]],
        environment: ClientEnvironment,
        recorder: TimelineRecorder,
    ) -> None:
        self._workload, self._record, self._recorder = workload, record, recorder
        self._history = recorder.timeline.history
        self._application = Application(workload, list_members, environment, recorder)
        prefix = f"k{secrets.token_hex(3)}"  # letters and digits are valid in nearly any kind of name
        keys = [f"{prefix}r{number}" if workload.model == "register" else None for number in range(REGISTERS + 2)]
        self._self_test, self._keys = SelfTest(self._application, keys[0]), list(dict.fromkeys(keys[1:]))
        self._calibration = Calibration()
        self._pool = ClientPool(self._application, self._keys)
        self._resting: AsyncExitStack | None = None  # holds the writers from the last restart on
        self._is_ending = False  # whether the final restarts have begun
        self._recovered_events = 0  # the number of events of faults from which the members have recovered
        # Without the check `agree`, members may be shards. The first comparison then shows whether they are replicas.
        self._are_replicas = True if "agree" in workload.all_checks else None
        record.has_read = workload.read is not None
        record.checks = [check for check in workload.all_checks if isinstance(check, str)]

    async def prepare(self) -> None:
        self._recorder.report_progress("for the workload's self-test")
        await self._application.refresh()
        if not self._application.seats:
            raise NotSteady(
                f"no running Pod matches {self._record.selector!r} in the namespace {self._record.namespace}"
            )
        self._calibration = await self._self_test.run()

    async def run(self) -> None:
        await self._pool.run(self._calibration)

    def quiet(self) -> AbstractAsyncContextManager[object]:
        return self._pool.pausing_writers()

    async def wait_until_working(self) -> bool:
        """Every member must recover from each fault, because the next one could repair it by a restart."""
        if not self._record.baseline:
            await self._take_baseline()
        elif self._count_fault_events() > self._recovered_events:
            await self._wait_for_recovery()
        return not self._record.unavailable

    async def wait_until_caught_up(self) -> bool:
        can_compare = self._workload.read is not None and self._workload.model != "queue"
        if not can_compare or self._are_replicas is False:
            return True
        reader, limit_s = self._create_reader(), self._application.recovery_timeout_s
        lag = await reader.find_lasting_lag(min(BUSY_CATCH_UP_S, limit_s))
        self._are_replicas = self._are_replicas or not lag
        if lag and self._are_replicas:
            self._recorder.report_progress(f"for the members to catch up, because {lag}")
            async with self.quiet():
                lag = await reader.find_lasting_lag(limit_s)
            if lag and "agree" in self._workload.all_checks:
                self._record.unavailable = f"a member did not catch up within {limit_s:g} s: {lag}"
            self._are_replicas = not lag
        return not self._record.unavailable

    async def watch_for_relapse(self) -> None:
        if not self._recorder.timeline.unreplaced:
            await self._wait_for_recovery(self._recorder.elapsed_s())
        self._is_ending = True

    async def check_steps(self, count: int, *, ends_promise: bool) -> bool:
        """A read would consume the values of a queue, so the promises of a queue are judged together at the end."""
        if self._workload.model == "queue":
            return await self.wait_until_working()
        if not await self.wait_until_working():
            return False
        async with self.quiet():
            reads, members = await self._read_end_state(self._create_reader(), has_settled=True)
            found = judge(self._history_of(members, reads), self._workload.all_checks or None)
            if found.anomalies:  # these reads are the final ones, because later writes can hide the loss of a register
                await self._pool.stop()
                self._history.extend(reads)
                self._record.members, self._record.check = members, found
            elif not (found.doubts or found.unproved):
                self._recorder.timeline.checked_steps = count
        return not found.anomalies

    async def rest(self) -> None:
        self._resting = AsyncExitStack()
        await self._resting.enter_async_context(self.quiet())

    async def settle(self) -> None:
        if self._resting:
            await self._resting.aclose()
        if not (self._recorder.timeline.unreplaced or self._record.check.anomalies):
            await self._wait_for_recovery(None if self._resting else self._recorder.faults_ended_s)
        await self._pool.stop()

    async def finish(self) -> None:
        self._history.sort(key=attrgetter("start_s"))
        record, unread = self._record, ""
        if record.check.anomalies:
            return
        record.members = tuple(self._application.expected_members())
        if self._workload.read is not None:
            self._recorder.report_progress("for the final read from every member")
            reader = self._create_reader()
            reads, record.members = await self._read_end_state(reader, has_settled=self._resting is not None)
            self._history.extend(reads)
            unread = reader.consume_error
        record.check = judge(self._history_of(record.members), self._workload.all_checks or None, unread=unread)

    async def close(self) -> None:
        if self._recorder.timeline.interrupted and not self._record.check.anomalies:
            checks = self._record.checks  # the user's own checks expect final reads
            self._record.check = replace(judge(self._history_of(()), checks or None), doubts=())
        timeline = self._recorder.timeline
        timeline.history = []
        for each in self._history:
            (timeline.set_reads if is_set_read(each) and not each.final else timeline.history).append(each)

    async def _read_end_state(
        self, reader: FinalReader, *, has_settled: bool
    ) -> tuple[list[Operation], tuple[str, ...]]:
        """If the members have had their time to settle, only the latest writes may still need it."""
        if has_settled and self._workload.model != "queue":
            reads, members = await reader.read(0.0)
            if not judge(History([*self._history, *reads], members), ["lost"]).lost:
                return reads, members
        has_given_up = bool(self._record.unavailable or self._recorder.timeline.unreplaced)
        return await reader.read(SETTLE_TIME_S, awaits_all=not has_given_up)

    def _create_reader(self) -> FinalReader:
        refusals = self._self_test.refusals
        return FinalReader(self._application, self._calibration, self._keys, self._record.baseline, refusals)

    def _count_fault_events(self) -> int:
        return sum(event.what in (FAULT_INJECTED, FAULT_VERIFIED) for event in self._recorder.timeline.events)

    def _history_of(self, members: tuple[str, ...], reads: Sequence[Operation] = ()) -> History:
        restarts = (event for event in self._recorder.timeline.events if event.what == RESTART_EVENT)
        operations = sorted([*self._history, *reads], key=attrgetter("start_s"))
        return History(operations, members, tuple((pod, event.at_s) for event in restarts for pod in event.pods))

    async def _take_baseline(self) -> None:
        """Watch every member without faults, until one has acknowledged a write."""
        began_s = self._recorder.elapsed_s()
        kinds = 1 if self._workload.read is None or self._workload.model == "queue" else 2
        while True:
            await asyncio.sleep(POLL_INTERVAL_S)
            baseline, waited_s = measure(self._history), self._recorder.elapsed_s() - began_s
            is_vague = any(
                each.attempts < (MIXED_SAMPLE if 0 < each.error_share < 1 else UNIFORM_SAMPLE) for each in baseline
            )
            is_complete = len(baseline) >= kinds * len(self._application.running) and not self._explain_no_write(0)
            is_long_enough = waited_s >= (MAX_BASELINE_TIME_S if is_vague else BASELINE_TIME_S)
            if (is_complete and is_long_enough) or waited_s > self._application.recovery_timeout_s:
                self._record.baseline, self._record.unavailable = baseline, self._explain_no_write(0)
                return

    async def _wait_for_recovery(self, ended_s: float | None = None) -> None:
        """Wait until the members work as well as in the baseline. Otherwise, the record says what is worse.

        With `ended_s`, the time at which the faults ended, they must keep that up for longer.
        """
        record, application = self._record, self._application
        since_s, self._recovered_events = self._recorder.elapsed_s(), self._count_fault_events()
        first = len(self._history)
        is_brief = ended_s is None and self._workload.model != "queue" and (self._is_ending or self._is_watched_later())
        if is_brief:  # a member usually serves before its Pod is seen to be ready, and those operations count too
            events = self._recorder.timeline.events
            ended_s = max(
                (each.at_s for each in events if each.what in (FAULT_VERIFIED, FAULT_REVERTED)), default=since_s
            )
        earlier = [] if ended_s is None else [each for each in self._history if each.start_s >= ended_s]
        judge_now = partial(
            judge_recovery,
            faults_ended_s=ended_s,
            value_read_s=time_per_value(self._history),
            is_brief=is_brief,
        )
        while not record.unavailable:
            await asyncio.sleep(BRIEF_POLL_INTERVAL_S if is_brief else POLL_INTERVAL_S)
            members, times_s = application.running or application.seats, (since_s, self._recorder.elapsed_s())
            found = judge_now(
                record.baseline, earlier + self._history[first:], members, *times_s, application.recovery_timeout_s
            )
            if found is not None:
                record.unavailable = self._explain_no_write(ended_s or since_s) or "; ".join(found.failures)
                record.unexplained = record.unexplained or "; ".join(found.doubts)
                return

    def _is_watched_later(self) -> bool:
        """Return whether the long watch before the final restarts will see any harm, because no restart precedes it.

        That watch also follows a crash, so it sees the harm that the opening crashes of all members would leave.
        """
        timeline = self._recorder.timeline
        latest = max((event.step for event in timeline.events), default=-1)
        ahead = timeline.steps[latest + 1 :]
        if latest >= 0 and timeline.steps[latest].promise in (Promise.CRASH_OF_ALL, Promise.POWER_LOSS):
            return any(step.strikes_in_turn for step in ahead)
        restart = next((step for step in ahead if step.may_restart_pods), None)
        return restart is not None and restart.strikes_in_turn

    def _explain_no_write(self, since_s: float) -> str:
        writes = [each for each in self._history if each.start_s >= since_s and each.kind is Kind.WRITE]
        if any(each.status is Status.ACKNOWLEDGED for each in writes):
            return ""
        errors = list_errors({each.member: each.error for each in writes})
        return f"no write was acknowledged in {self._application.recovery_timeout_s:g} s of recovery ({errors})"
