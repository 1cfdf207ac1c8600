"""Runs a workload: a first write, concurrent clients during the faults, and a final read from every member.

The application keeps its data between runs, as in a replay. Each run therefore has its own keys and values, and its
reads omit those of earlier runs.
"""

import asyncio
import contextlib
import itertools
import random
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Sequence
from functools import partial
from operator import attrgetter
from typing import Any, Literal

from msgspec.structs import replace

from kubus.chaos.history.checks import judge
from kubus.chaos.history.operations import History, Kind, Operation, Status
from kubus.chaos.observations import OPERATIONS_EVENT, WorkloadRecord
from kubus.chaos.steady_state import NotSteady
from kubus.chaos.timeline import TimelineRecorder
from kubus.chaos.workload.client import PERMANENT_ERRORS, CallError, ClientPlan, Job, Journal, Value
from kubus.chaos.workload.definition import Member, Workload
from kubus.chaos.workload.forked import ClientEnvironment, call_forked

JOURNAL_POLL_S = 0.1
RETRY_INTERVAL_S = 0.5  # also for listing the members
PROGRESS_INTERVAL_S = 10.0
REGISTERS = 3  # few, so that clients often meet on one
# Members that agree may still load their data, or discard it to follow a new leader. They get this long to change.
SETTLE_TIME_S = 10.0
VALUE_GAP = 1_000_000  # between the values of two runs, because the last writes of a run can appear late
FIRST_WRITE_VALUES = range(2_000_000_000, 2**31)  # above the clients' values, and within a column of 32 bits


class WorkloadRunner:
    def __init__(
        self,
        workload: Workload,
        record: WorkloadRecord,
        list_members: Callable[[], Awaitable[list[Member]]],
        environment: ClientEnvironment,
        recorder: TimelineRecorder,
    ) -> None:
        self._workload, self._record, self._list_members = workload, record, list_members
        self._environment, self._recorder, self._history = environment, recorder, recorder.timeline.history
        self._random = random.SystemRandom()  # a replay must not repeat the keys
        prefix = f"k{self._random.getrandbits(24):06x}"  # letters and digits are valid in nearly any kind of name
        keys = [f"{prefix}r{number}" if workload.model == "register" else None for number in range(REGISTERS + 1)]
        self._first_key, self._keys = keys[0], list(dict.fromkeys(keys[1:]))
        self._first_value = 1
        self._earlier_values: set[Value] = set()
        self._members: dict[str, Member] = {}  # the running ones
        self._seats: list[str] = []  # the member of each group of clients; a replacement takes over a vacant seat
        self._is_stopped = False
        self._last_write_s = -1.0  # the latest start of an acknowledged write
        self._counts: Counter[Status] = Counter()
        self._last_errors: dict[str, str] = {}  # of a write, by member

    # -- before the faults

    async def prepare(self) -> None:
        """Wait until a write is acknowledged and every member returns it. Raises NotSteady.

        This finds the mistakes in the user's functions, which would later look like lost or invented writes.
        """
        await self._refresh_members()
        self._seats = sorted(self._members)
        if not self._seats:
            raise NotSteady(
                f"no running Pod matches {self._record.selector!r} in the namespace {self._record.namespace}"
            )
        if self._workload.setup is not None:
            await self._retry("setup", partial(self._call, "setup"))
        await self._retry("the first write", self._write_first)
        values: set[Value] = set()
        for seat in range(len(self._seats)):
            values.update(await self._retry("the first read", self._read_first, seat))
        self._earlier_values |= values
        if numbers := [each for each in values if isinstance(each, int) and 0 < each < FIRST_WRITE_VALUES.start]:
            self._first_value = (round(max(numbers) / VALUE_GAP) + 1) * VALUE_GAP + 1

    async def _retry(self, action: str, attempt: Callable[[str], Awaitable[Any]], seat: int | None = None) -> Any:
        """Return the result of the first successful attempt on the member in a seat, or else on any member."""
        deadline_s, errors = self._now_s() + self._workload.recovery_timeout_s, {}
        for round_number in itertools.count():
            for name in self._seats if seat is None else [self._seats[seat]]:
                try:
                    return await attempt(name)
                except CallError as error:
                    errors[name] = str(error)
            if self._now_s() > deadline_s or any(each.startswith(PERMANENT_ERRORS) for each in errors.values()):
                break
            if round_number == 1:
                self._recorder.report_progress(f"for {action} to succeed ({_list_errors(errors)})")
            await asyncio.sleep(RETRY_INTERVAL_S)
            await self._refresh_members()
        raise NotSteady(f"{action} did not succeed ({_list_errors(errors)})")

    async def _write_first(self, name: str) -> None:
        self._earlier_values.add(value := self._random.choice(FIRST_WRITE_VALUES))
        await self._call("write", name, self._first_key, value)

    async def _read_first(self, name: str) -> list[Value]:
        result = await self._call("read", name, self._first_key)
        values: list[Value] = result if self._first_key is None else [result]
        if self._earlier_values.isdisjoint(values):
            raise CallError(f"read returned {result!r:.100}, which lacks the integer that was written")
        return values

    async def _call(
        self, action: Literal["setup", "write", "read"], name: str, key: str | None = None, value: int = 0
    ) -> Any:
        """Call a function with a new connection. It gets more time than an operation, because it may read all data."""
        if (member := self._members.get(name)) is None:
            raise CallError("the Pod is not running")
        timeout_s = max(self._workload.timeout_s, self._workload.recovery_timeout_s / 2)
        return await call_forked(Job(action, self._workload, member, key, value), self._environment, timeout_s)

    async def _refresh_members(self) -> None:
        self._members = {member.name: member for member in await self._list_members()}
        unseated = iter(sorted(self._members.keys() - self._seats))
        self._seats = [name if name in self._members else next(unseated, name) for name in self._seats]

    def _now_s(self) -> float:
        return time.monotonic() - self._recorder.began_s

    # -- during the faults

    async def run_clients(self) -> None:
        """Run the clients until `stop_clients`.

        Readers are clients of their own, because the writers of an isolated member spend their time waiting.
        """
        kinds = [Kind.WRITE, Kind.READ] if self._workload.model == "register" else [Kind.WRITE]
        clients = list(itertools.product(range(len(self._seats)), kinds * self._workload.clients))
        async with asyncio.TaskGroup() as tasks:
            for number, (seat, kind) in enumerate(clients):
                value = self._first_value + number
                plan = ClientPlan(number, kind, self._keys, value, len(clients), self._recorder.began_s)
                tasks.create_task(self._keep_client_running(seat, plan))
            reported_s = 0.0
            while not self._is_stopped:
                await asyncio.sleep(RETRY_INTERVAL_S)
                await self._refresh_members()
                if self._now_s() > reported_s + PROGRESS_INTERVAL_S:
                    reported_s, counts = self._now_s(), (f"{self._counts[status]} {status}" for status in Status)
                    self._recorder.report_progress(", ".join(counts), OPERATIONS_EVENT)

    def stop_clients(self) -> None:
        self._is_stopped = True

    async def _keep_client_running(self, seat: int, plan: ClientPlan) -> None:
        while not self._is_stopped:
            if member := self._members.get(self._seats[seat]):
                with contextlib.closing(Journal()) as journal:
                    count = await self._run_process(member, plan, journal)
                plan = plan._replace(next_value=plan.next_value + count * plan.stride)
            await asyncio.sleep(JOURNAL_POLL_S)

    async def _run_process(self, member: Member, plan: ClientPlan, journal: Journal) -> int:
        """Run a client until it exits or hangs, or its member moves. Return the number of its operations."""
        job = Job("client", self._workload, member, plan=plan, journal=journal.descriptor)
        process = asyncio.ensure_future(call_forked(job, self._environment, None))
        count, error, timeout_s = 0, "", self._workload.timeout_s
        try:
            while not (error or process.done()):
                if self._is_stopped:
                    journal.request_stop()
                await asyncio.wait([process], timeout=JOURNAL_POLL_S)
                count += self._add(journal.read_completed())
                if journal.pending is None and self._is_stopped:
                    error = "the run has ended"
                elif journal.pending and self._now_s() > journal.pending.start_s + timeout_s:
                    error = f"no result within {timeout_s:g} s"
                elif self._members.get(member.name) != member:
                    error = "the Pod has stopped or has a new address"
        finally:
            process.cancel()
            await asyncio.wait([process])
        try:
            if not process.cancelled():
                process.result()
        except CallError as crash:
            error = str(crash)
        count += self._add(journal.read_completed())
        return count + self._add(
            [replace(journal.pending, end_s=self._now_s(), error=error)] if journal.pending else []
        )

    def _add(self, operations: Sequence[Operation]) -> int:
        self._history.extend(operations)
        for operation in operations:
            self._counts[operation.status] += 1
            if operation.kind is Kind.WRITE and operation.status is Status.ACKNOWLEDGED:
                self._last_write_s = max(self._last_write_s, operation.start_s)
            elif operation.kind is Kind.WRITE:
                self._last_errors[operation.member] = operation.error
        return len(operations)

    async def wait_for_write(self) -> bool:
        """Return whether a write that begins from now on is acknowledged in time. Otherwise, the run has failed."""
        began_s, limit_s = self._now_s(), self._workload.recovery_timeout_s
        while self._last_write_s < began_s and not self._record.unavailable:
            if self._now_s() > began_s + limit_s:
                errors = _list_errors(self._last_errors)
                self._record.unavailable = f"no write was acknowledged in {limit_s:g} s of recovery ({errors})"
            await asyncio.sleep(JOURNAL_POLL_S)
        return not self._record.unavailable

    # -- after the faults

    async def read_and_check(self) -> None:
        """Read from every member until their data has settled or the time is over, and judge the history."""
        self._history.sort(key=attrgetter("start_s"))
        changed_s, previous = self._now_s(), None
        deadline_s = changed_s + self._workload.recovery_timeout_s
        while True:
            await self._refresh_members()
            names = tuple(sorted({*self._seats, *self._members}))
            reads = await asyncio.gather(*itertools.starmap(self._read_final, itertools.product(names, self._keys)))
            if (state := _agreed_state(reads)) != previous:
                changed_s, previous = self._now_s(), state
            if self._now_s() > deadline_s or (state and self._now_s() > changed_s + SETTLE_TIME_S):
                break
            await asyncio.sleep(2 * RETRY_INTERVAL_S)
        self._history.extend(reads)
        self._record.members = names
        self._record.check = judge(History(self._history, names), self._workload.all_checks)

    async def _read_final(self, name: str, key: str | None) -> Operation:
        read = Operation(Kind.READ, key, None, Status.UNKNOWN, self._now_s(), 0.0, member=name, final=True)
        try:
            value = await self._call("read", name, key)
        except CallError as error:
            return replace(read, end_s=self._now_s(), error=str(error))
        if key is None:
            value = list(itertools.filterfalse(self._is_from_earlier, value))
        return replace(read, value=value, status=Status.ACKNOWLEDGED, end_s=self._now_s())

    def _is_from_earlier(self, value: Value) -> bool:
        is_reserved = isinstance(value, int) and (0 < value < self._first_value or value in FIRST_WRITE_VALUES)
        return is_reserved or value in self._earlier_values


def _agreed_state(reads: Iterable[Operation]) -> dict[str | None, object] | None:
    """Return the value of each key, unless a read has failed or two members differ."""
    state: dict[str | None, object] = {}
    for read in reads:
        if read.status is not Status.ACKNOWLEDGED:
            return None
        value = set(read.value) if read.key is None else read.value
        if state.setdefault(read.key, value) != value:
            return None
    return state


def _list_errors(errors: dict[str, str]) -> str:
    members = {error: [name for name in sorted(errors) if errors[name] == error] for error in errors.values()}
    return "; ".join(f"{', '.join(names)}: {error}" for error, names in members.items())
