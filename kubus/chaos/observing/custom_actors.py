"""Observes what custom actors do during a test, because the cluster's own checks pass even if they do nothing."""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Sequence

import msgspec

from kubus.bus import BusError
from kubus.bus.address import role_of
from kubus.chaos.checks.observations import CustomActorRecord
from kubus.chaos.faults import ApplicationFault, FailpointFault, Fault, struck_actors
from kubus.chaos.faults.processes import ActorProcesses
from kubus.chaos.recording.observer import Observer
from kubus.chaos.recording.timeline import TimelineRecorder
from kubus.cluster.control_plane.rolling_restart import SERVING
from kubus.runtime.messages import InspectRequest
from kubus.runtime.own_methods import WORK_REPORT_KEY, WorkReport
from kubus.runtime.supervisor.messages import ChildStatus

SAMPLE_INTERVAL_S = 0.25  # the work of a process since the last sample is not counted if it is killed
REQUEST_TIMEOUT_S = 1.0  # the actor may be paused
RECOVERY_TIMEOUT_S = 30.0  # after the last fault; twice the time for which a dead leader's Lease stays valid
RESTARTED_WORK_TIMEOUT_S = 5.0  # the part of that time for which an actor that serves and has no retries may be idle
# The default of `stuck_after_s` suits a warning, but a correct reconcile can wait longer, for example for a rollout.
# A test without a stated limit waits this long. It then fails for a deadlock, and is inconclusive for other work.
SLOW_WORK_TIMEOUT_S = 120.0


class CustomActorMonitor(Observer):
    """Records the work of the custom actors `names`. Those in `selected` are the subjects of the test.

    Any other actor of the `custom_roles` joins them when a block strikes it.
    """

    def __init__(
        self,
        processes: ActorProcesses,
        recorder: TimelineRecorder,
        names: Sequence[str],
        selected: Collection[str],
        read_output: Callable[[str], Awaitable[str]],
        limit_s: float | None = None,
        custom_roles: Collection[str] = (),
    ) -> None:
        self._processes, self._recorder = processes, recorder
        self._read_output, self._limit_s = read_output, limit_s or RECOVERY_TIMEOUT_S
        self._slow_work_limit_s = limit_s or SLOW_WORK_TIMEOUT_S
        self._has_stated_limit = limit_s is not None
        self._sampling = asyncio.Lock()  # two samples at once could count the same work twice
        self._records = {name: CustomActorRecord(name, is_selected=name in selected) for name in names}
        self._reports: dict[str, WorkReport] = {}  # the latest of each actor
        self._expected_restarts: dict[str, int] = {}  # apart from those that this test causes
        self._awaiting_leadership: set[str] = set()
        self._custom_roles = custom_roles
        self._armed_failpoints: Counter[str] = Counter()  # by actor; each explains one crash
        recorder.timeline.custom_actors = list(self._records.values())

    async def prepare(self) -> None:
        """Exclude the work and the restarts from before the test."""
        await self._sample()
        for record in self._records.values():
            record.writes, record.calls, record.last_work_s = 0, 0, None

    async def run(self) -> None:
        """Take samples until canceled."""
        while self._records or self._custom_roles:
            await asyncio.sleep(SAMPLE_INTERVAL_S)
            async with self._sampling:
                await self._sample()

    async def expect(self, fault: Fault) -> None:
        if isinstance(fault, ApplicationFault) or not self._custom_roles:
            return
        async with self._sampling:
            statuses = {status.name: status for status in await self._processes.fetch_statuses()}
            for name in struck_actors(fault, list(statuses)):
                if role_of(name) in self._custom_roles:
                    await self._include(statuses[name])
                    self._armed_failpoints[name] += isinstance(fault, FailpointFault)

    async def _include(self, status: ChildStatus) -> None:
        if (record := self._records.get(status.name)) is None:
            record = self._records[status.name] = CustomActorRecord(status.name, False, status.health == SERVING)
            self._recorder.timeline.custom_actors.append(record)
            await self._read_report(record)
            record.writes, record.calls, record.last_work_s = 0, 0, None
        if not record.is_struck_by_block:
            record.is_struck_by_block, self._expected_restarts[status.name] = True, status.restarts

    async def settle(self) -> None:
        """Wait until each actor serves and works again, or until it is clear that it will not."""
        await self._sampling.acquire()  # for good: the last sample here is the final state
        began_s = self._recorder.elapsed_s()
        while self._records:
            await self._sample()
            waited_s = self._recorder.elapsed_s() - began_s
            if not any(waited_s < self._patience_s(record) for record in self._records.values()):
                break
            await asyncio.sleep(SAMPLE_INTERVAL_S)
        for name, record in self._records.items():
            record.output = await self._read_output(name)

    def _patience_s(self, record: CustomActorRecord) -> float:
        if record.is_judged and record.crashes:
            return 0.0
        if record.down:
            return self._limit_s if record.has_served else 0.0
        if not record.is_judged or record.access_problems:
            return 0.0
        if record.stuck_keys or record.unfinished_keys:
            return self._limit_s
        # Work in progress either ends or becomes stuck. A new process may need the recovery time to even begin it.
        if (report := self._reports.get(record.name, WorkReport())).work_limit_s:
            return self._limit_s + (self._slow_work_limit_s if report.stuck_keys else report.work_limit_s)
        peers = [peer.name for peer in self._records.values() if peer.role == record.role]
        if record.failing_keys or self._awaiting_leadership.issuperset(peers):
            return self._limit_s
        return 0.0 if self._recorder.timeline.faults_during_work(record.role) else RESTARTED_WORK_TIMEOUT_S

    async def _sample(self) -> None:
        if not self._records:
            return
        for status in await self._processes.fetch_statuses():
            if (record := self._records.get(status.name)) is not None:
                self._count_crashes(record, status)
                record.has_served |= status.health == SERVING
                record.down = (
                    "" if status.health == SERVING else ": ".join(filter(None, (status.health, status.reason)))
                )
        await asyncio.gather(*(self._read_report(record) for record in self._records.values() if not record.down))

    def _count_crashes(self, record: CustomActorRecord, status: ChildStatus) -> None:
        name = status.name
        if not record.is_struck_by_block:
            unprovoked = status.restarts - self._processes.kills[name]
            record.crashes = max(0, unprovoked - self._expected_restarts.setdefault(name, unprovoked))
            return
        # The user's code can kill or restart an actor in ways that no step counts, so only the supervisor can tell.
        if status.restarts > self._expected_restarts[name] and status.last_failure:
            if self._armed_failpoints[name]:
                self._armed_failpoints[name] -= 1
            else:
                record.crashes += 1
        self._expected_restarts[name] = status.restarts

    async def _read_report(self, record: CustomActorRecord) -> None:
        try:
            state = (await self._processes.request(record.name, InspectRequest(), REQUEST_TIMEOUT_S)).state
        except BusError as error:
            record.down = f"unresponsive: {error.message}"
            return
        report = msgspec.convert(state.get(WORK_REPORT_KEY, {}), WorkReport)
        previous, self._reports[record.name] = self._reports.get(record.name), report
        if previous is None or previous.started_s != report.started_s:
            previous = WorkReport()
        if (report.writes, report.calls) != (previous.writes, previous.calls):
            record.last_work_s = self._recorder.elapsed_s()
        record.writes += report.writes - previous.writes
        record.calls += report.calls - previous.calls
        record.access_problems, record.failing_keys = report.access_problems, report.failing_keys
        is_overdue = report.exceeds_stated_limit or report.longest_work_s >= self._slow_work_limit_s
        is_failure = report.is_hung or self._has_stated_limit
        record.stuck_keys = report.stuck_keys if is_overdue and is_failure else []
        record.unfinished_keys = report.stuck_keys if is_overdue and not is_failure else []
        (self._awaiting_leadership.add if state.get("leader") is False else self._awaiting_leadership.discard)(
            record.name
        )
