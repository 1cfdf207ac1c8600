"""Tests a workload without faults, because a mistake in its functions would later hide a loss or look like one.

The functions are also called once without a network, which shows what they do when the application is down.
"""

import asyncio
import contextlib
import itertools
import random
import re
from collections import Counter
from collections.abc import AsyncIterator

from kubus.chaos.history.operations import is_route
from kubus.chaos.recording.observer import NotSteady
from kubus.chaos.workload.application import NOT_RUNNING, Application, list_errors
from kubus.chaos.workload.definition import locate
from kubus.chaos.workload.replies import CallError, Reply, ReplyPattern
from kubus.chaos.workload.session import PERMANENT_ERRORS, TEST_VALUES, Calibration, Value

RETRY_INTERVAL_S = 0.25
CONFIRMED_WRITES = 4  # enough to show which parts of a reply vary; no counter looks like an HTTP success this often
PATIENCE_S = 5.0  # an answer that stays the same for this long is no longer put down to a start or to replication
VALUE_GAP = 1_000_000  # between the values of two runs, because the last writes of a run can appear late
# A member with such an error does not refuse reads, but is down.
NO_ANSWER = re.compile(rf"connection ?refused|(to|n't|not) connect|timed out|no result within|{NOT_RUNNING}", re.I)


class SelfTest:
    def __init__(self, application: Application, key: str | None) -> None:
        self._application, self._workload, self._key = application, application.workload, key
        self._now_s = application.recorder.elapsed_s
        self._replies: dict[int, Reply | None] = {}  # by value, in order; None after an error
        self._seen: set[Value] = set()  # in the reads that had one of those values
        self._first_text: set[Value] | None = None  # what the first of them had besides integers
        self._errors: dict[str, str] = {}  # of the current step, by member
        self._writer = self._reader = ""  # members that have answered
        self.refusals: dict[str, str] = {}  # the errors of the members that answer no read

    async def run(self) -> Calibration:
        """Raises NotSteady, with the place of the function that has to change."""
        if self._workload.setup is not None:
            await self._set_up()
        began_s = self._now_s()
        await self._write_until_confirmed()
        if self._workload.read is None:
            await self._write_to_routes()
            return Calibration(self._learn_replies())
        patience_s = PATIENCE_S + self._now_s() - began_s
        hides_read_errors = await self._call_offline()
        await self._read_twice(patience_s)
        if self._key is not None:
            await self._read_missing_key()
        numbers = {each for each in self._seen if isinstance(each, int) and 0 < each < TEST_VALUES.start}
        first_value = (round(max(numbers) / VALUE_GAP) + 1) * VALUE_GAP + 1 if numbers else 1
        return Calibration(self._learn_replies(), first_value, frozenset(self._seen - numbers), hides_read_errors)

    async def _rounds(self, goal: str, min_count: int = 1) -> AsyncIterator[float]:
        """Yield the time that has passed, until it is over or waiting cannot help."""
        began_s, self._errors = self._now_s(), {}
        for count in itertools.count(1):
            yield self._now_s() - began_s
            if any(error.startswith(PERMANENT_ERRORS) for error in self._errors.values()):
                return
            if count >= min_count or self._errors:
                if self._now_s() - began_s > self._application.recovery_timeout_s:
                    return
                await asyncio.sleep(RETRY_INTERVAL_S)
                await self._application.refresh()
            if count == min_count + 2 and self._errors:
                self._application.recorder.report_progress(f"for {goal} to succeed ({list_errors(self._errors)})")

    def _blame(self, function: str, problem: str, advice: str = "") -> NotSteady:
        place = locate(getattr(self._workload, function))
        return NotSteady(f"{problem}; " + (f"change {place} {advice}" if advice else f"check {place}"))

    async def _set_up(self) -> None:
        async for _ in self._rounds("setup"):
            for name in self._application.expected_members():
                try:
                    await self._application.call("setup", name)
                    return
                except CallError as error:
                    self._errors[name] = str(error)
        raise self._blame("setup", f"setup did not succeed ({list_errors(self._errors)})")

    async def _write(self, name: str, *, is_offline: bool = False) -> Reply:
        self._replies[value := random.SystemRandom().choice(TEST_VALUES)] = None
        reply = Reply(*await self._application.call("write", name, self._key, value, is_offline=is_offline))
        self._replies[value] = reply
        if self._workload.read is None and not reply.has_error_status:
            self._seen.add(value)  # nothing else can confirm it
        return reply

    async def _read(self, name: str) -> list[Value]:
        if self._workload.model == "queue":
            values, error = await self._application.call("drain", name)
            self._seen.update(values)
            if error:
                raise CallError(error)
            return list(values)
        result = await self._application.call("read", name, self._key)
        values = result if self._key is None else [result]
        if not self._replies.keys().isdisjoint(values):
            self._seen.update(values)
            self._reader, text = name, {each for each in values if isinstance(each, str)}
            if self._first_text is None:
                self._first_text = set(text)
            elif invented := text - self._first_text:
                problem = f"read returned {min(invented)!r:.100}, which nobody wrote"
                raise self._blame("read", problem, "to return only the values")
        return list(values)

    def _replies_of(self, *, seen: bool) -> list[Reply]:
        return [reply for value, reply in self._replies.items() if reply and (value in self._seen) == seen]

    def _learn_replies(self) -> ReplyPattern:
        return ReplyPattern.learn(self._replies_of(seen=True), self._replies_of(seen=False))

    async def _write_until_confirmed(self) -> None:
        """Write to every member, until reads have shown what the replies to successful writes look like."""
        lacks: dict[str, str] = {}  # the errors of the reads that have succeeded, but lack the value
        async for _ in self._rounds("the first write", CONFIRMED_WRITES):
            for name in self._application.expected_members():
                await self._try_write(name)
                try:
                    if self._workload.read is not None:
                        values = await self._read(name)
                        if next(reversed(self._replies)) not in values:
                            lacks[name] = _describe_lack(values)
                            raise CallError(lacks[name])
                except CallError as error:
                    self._errors.setdefault(name, str(error))
            if len(self._replies_of(seen=True)) >= CONFIRMED_WRITES:
                return
        function = "read" if self._writer and self._workload.read else "write"
        problem = f"the first {function} did not succeed ({list_errors(self._errors)})"
        if any(self._errors.get(name) == lack for name, lack in lacks.items()):
            problem += f", or {locate(self._workload.write)} writes nothing"
        raise self._blame(function, problem)

    async def _write_to_routes(self) -> None:
        """Without a read, a route that accepts no write would not be tested at all."""
        waiting = list(filter(is_route, self._application.seats))
        async for _ in self._rounds("a write on each route"):
            if not (waiting := [name for name in waiting if not await self._try_write(name)]):
                return
        raise self._blame("write", f"the first write did not succeed ({list_errors(self._errors)})")

    async def _try_write(self, name: str) -> bool:
        self._errors.pop(name, None)
        try:
            if (reply := await self._write(name)).has_error_status:
                raise CallError(f"write returned {reply}")
            self._writer = name
        except CallError as error:
            self._errors[name] = str(error)
        return name not in self._errors

    async def _call_offline(self) -> bool:
        """Write and read without a network, and return whether a read that fails looks like one of no data."""

        async def write() -> None:
            with contextlib.suppress(CallError):  # as it should
                await self._write(self._writer, is_offline=True)

        async def read() -> bool:
            with contextlib.suppress(CallError):
                return await self._application.call("read", self._reader, self._key, is_offline=True) in (None, [])
            return False

        _, hides_errors = await asyncio.gather(write(), read())
        if hides_errors and self._key is not None:
            problem = "read returns nothing when the application is unreachable, which would look like a lost write"
            raise self._blame("read", problem, "to fail then, and to return nothing only for a missing key")
        return hides_errors

    def _acknowledged_values(self) -> list[int]:
        pattern, values = self._learn_replies(), []
        for value, reply in self._replies.items():
            with contextlib.suppress(CallError):  # it was refused
                if reply and pattern.matches(reply):
                    values.append(value)
        return values

    async def _read_twice(self, patience_s: float) -> None:
        """Wait until each member has twice returned everything that was acknowledged, or keeps refusing reads."""
        acknowledged, is_queue = self._acknowledged_values(), self._workload.model == "queue"
        expected = set(acknowledged if self._key is None else acknowledged[-1:])
        unknown = set() if self._key is None else self._replies.keys() - acknowledged  # these may have replaced it
        complete: Counter[str] = Counter()
        latest: dict[str, list[Value]] = {}
        patience_s = min(patience_s, self._application.recovery_timeout_s / 2)
        async for waited_s in self._rounds("the first read", 2):
            names, self._errors = self._application.expected_members(), {}
            for name in (name for name in names if complete[name] < 2):
                try:
                    latest[name] = values = await self._read(name)
                    if is_queue and complete[name] and expected.intersection(values):
                        raise self._blame("read", "read does not consume", 'to do so, or use the model "set"')
                    if not (expected.issubset(self._seen if is_queue else values) or unknown.intersection(values)):
                        raise CallError(_describe_lack(values))
                    complete[name] += 1
                except CallError as error:
                    self._errors[name] = str(error)
            if waited_s > patience_s and latest:
                self._check_returned(expected, {value for values in latest.values() for value in values})
                errors = self._errors.items()
                self.refusals = {name: text for name, text in errors if not (name in latest or NO_ANSWER.search(text))}
            if all(complete[name] >= 2 or name in self.refusals for name in names):
                return
        raise self._blame("read", f"the first read did not succeed ({list_errors(self._errors)})")

    def _check_returned(self, expected: set[int], returned: set[Value]) -> None:
        """Raise NotSteady for an acknowledged value that no member returns."""
        if unwritten := expected - self._seen:
            problem = (
                f"a write that had no effect returned {self._replies[min(unwritten)]}, as a successful one does, "
                "so every error would look like a lost write"
            )
            raise self._blame("write", problem, "to fail if the application is unreachable or refuses")
        if self._workload.model != "queue" and not expected <= returned:
            problem = "read returned a value once and not again, which would look like a lost write"
            raise self._blame("read", problem, 'to return all data and consume none, or use the model "queue"')

    async def _read_missing_key(self) -> None:
        advice = "to return None for a missing key (a command prints nothing, and exits with 0)"
        async for waited_s in self._rounds("the read of a missing key"):
            try:
                value = await self._application.call("read", self._reader, f"{self._key}x")
            except CallError as error:
                self._errors[self._reader] = str(error)
                if waited_s > PATIENCE_S:
                    break
            else:
                if value is None:
                    return
                raise self._blame("read", f"read returned {value!r:.100} for a key that was never written", advice)
        problem = f"read fails for a key that was never written ({list_errors(self._errors)}), so it cannot show a loss"
        raise self._blame("read", problem, advice)


def _describe_lack(values: list[Value]) -> str:
    return f"read returned {values!r:.100}, which lacks the integer that was written"
