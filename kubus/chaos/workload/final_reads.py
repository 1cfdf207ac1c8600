"""Reads the end state of an application from every member, until it has settled."""

import asyncio
import itertools
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from msgspec.structs import replace

from kubus.chaos.history.behavior import MIN_SAMPLE, Behavior, error_class
from kubus.chaos.history.lag import describe_lags
from kubus.chaos.history.operations import History, Kind, Operation, Status, is_route
from kubus.chaos.workload.application import Application
from kubus.chaos.workload.replies import CallError
from kubus.chaos.workload.session import Calibration, Value

ROUND_INTERVAL_S = 1.0
ROUTE_READS = 3  # in each round, because each can reach another Pod


@dataclass
class FinalReader:
    application: Application
    calibration: Calibration
    keys: Sequence[str | None]
    baseline: Sequence[Behavior]
    refusals: Mapping[str, str]  # the errors of the members that answered no read in the self-test
    consume_error: str = ""  # that of a queue's read, which may have consumed values
    _consumed: dict[str, list[Value]] = field(default_factory=lambda: defaultdict(list))  # by member

    async def read(self, settle_time_s: float, *, awaits_all: bool = True) -> tuple[list[Operation], tuple[str, ...]]:
        """Return the reads to judge, and the members that had to answer them.

        Without `awaits_all`, a member that does not answer gets no more time than the others need to settle.
        """
        application, is_queue = self.application, self.application.workload.model == "queue"
        began_s = changed_s = self._now_s()
        previous, relapses = None, []
        while True:
            reads, refusing = await self.read_round()
            result = reads, tuple(name for name in application.expected_members() if name not in refusing)
            awaited = (read for read in reads if read.member not in refusing and (awaits_all or not read.error))
            state = self._state_of(list(awaited))
            if has_changed := state != previous:
                if state is None and not is_queue:
                    relapses.append(result)
                changed_s, previous = self._now_s(), state
            if state is not None and self._now_s() > changed_s + settle_time_s and not self._awaits_redelivery():
                return result
            if self._now_s() > began_s + application.recovery_timeout_s:
                if is_queue and has_changed:
                    self.consume_error = "the queue was not yet empty at the recovery timeout"
                return relapses[-1] if len(relapses) > 1 else result  # the last round may have agreed by luck
            await asyncio.sleep(0 if is_queue and has_changed else ROUND_INTERVAL_S)

    async def read_round(self) -> tuple[list[Operation], set[str]]:
        """Read every key from every member. Return the reads, and the members that need not answer."""
        await self.application.refresh()
        names = self.application.expected_members()
        groups = await asyncio.gather(*itertools.starmap(self._read_member, itertools.product(names, self.keys)))
        reads = [read for group in groups for read in group]
        return reads, self._refusing_members(reads)

    async def find_lasting_lag(self, limit_s: float) -> str:
        """Wait until every member has what any has now. Return what one still lacks after `limit_s`, or ""."""
        began_s, (first, refusing) = self._now_s(), await self.read_round()
        reads = first
        while True:
            lag, waited_s = next(describe_lags(first, reads), ""), self._now_s() - began_s
            has_errors = any(read.error and read.member not in refusing for read in reads)
            if waited_s > limit_s or not (lag or has_errors):
                return lag
            await asyncio.sleep(min(waited_s, ROUND_INTERVAL_S))  # a healthy replica is only moments behind
            reads, refusing = await self.read_round()

    def _awaits_redelivery(self) -> bool:
        """A queue hides a message from other readers until the reservation of a lost consumer has expired."""
        if self.application.workload.model != "queue":
            return False
        consumed = set(itertools.chain(*self._consumed.values()))
        writes = History(self.application.recorder.timeline.history).writes(Status.ACKNOWLEDGED)
        return any(write.value not in consumed for write in writes)

    async def _read_member(self, name: str, key: str | None) -> list[Operation]:
        first = await self._read(name, key)
        for _ in range(1, ROUTE_READS if is_route(name) and self.application.workload.model != "queue" else 1):
            other = await self._read(name, key)
            if not (first.error or other.error) and _agreed_state([first, other]) is None:
                return [first, replace(other, member=f"{name} (another connection)")]
        return [first]

    async def _read(self, name: str, key: str | None) -> Operation:
        """Repeat a read for as long as it fails in a way in which some, but not all, did before the faults."""
        mixed = (each for each in self.baseline if each.kind is Kind.READ and each.member not in self.refusals)
        passing_errors = {error_class(error) for each in mixed for error in each.errors}
        for _ in range(MIN_SAMPLE):
            read = Operation(Kind.READ, key, None, Status.UNKNOWN, self._now_s(), 0.0, member=name, final=True)
            try:
                value = await self._fetch(name, key)
                return replace(read, value=value, status=Status.ACKNOWLEDGED, end_s=self._now_s())
            except CallError as error:
                read = replace(read, end_s=self._now_s(), error=str(error))
            if error_class(read.error) not in passing_errors:
                break
        return read

    async def _fetch(self, name: str, key: str | None) -> object:
        if self.application.workload.model != "queue":
            result = await self.application.call("read", name, key)
            return self.calibration.of_this_run(result) if key is None else result
        try:
            values, error = await self.application.call("drain", name)
        except CallError as crash:
            values, error = [], str(crash)
        self._consumed[name] += self.calibration.of_this_run(values)
        if error and not self._is_refusal(error):
            self.consume_error = error
        if error and not self._consumed[name]:
            raise CallError(error)
        return self._consumed[name]

    def _is_refusal(self, error: str) -> bool:
        return error_class(error) in map(error_class, self.refusals.values())

    def _refusing_members(self, reads: Sequence[Operation]) -> set[str]:
        """Return the members that refuse as some did before the faults, provided that another one answers."""
        others = {read.member for read in reads if not self._is_refusal(read.error)}
        return {read.member for read in reads} - others if others else set()

    def _state_of(self, reads: Sequence[Operation]) -> object:
        """Return what must stay the same for a while, or None if the reads do not show one state."""
        if any(read.status is not Status.ACKNOWLEDGED for read in reads):
            return None
        is_queue = self.application.workload.model == "queue"
        return sum(len(read.value) for read in reads) if is_queue else _agreed_state(reads)

    def _now_s(self) -> float:
        return self.application.recorder.elapsed_s()


def _agreed_state(reads: Iterable[Operation]) -> dict[str | None, object] | None:
    """Return the value of each key, unless two reads differ."""
    state: dict[str | None, object] = {}
    for read in reads:
        value = set(read.value) if read.key is None else read.value
        if state.setdefault(read.key, value) != value:
            return None
    return state
