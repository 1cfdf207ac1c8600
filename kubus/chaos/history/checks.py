"""Judges a history.

A check fails only for what the history proves. If too little was recorded to tell, the judgement has a doubt instead,
which makes the test inconclusive.
"""

import bisect
import inspect
import math
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from operator import attrgetter
from typing import Any

import msgspec
from msgspec.structs import replace

from kubus.chaos.history.linearizability import SearchLimitError, find_counterexample
from kubus.chaos.history.operations import History, Kind, Operation, Status, is_route, is_set_read
from kubus.chaos.history.staleness import StaleRead, stale_register_reads, stale_set_reads
from kubus.chaos.history.temporary_loss import cut_register_reads, temporary_losses, without_cut_answers
from kubus.verdict import counted

MIN_OPERATIONS = 10  # with fewer acknowledged writes, or reads for linearizability, a pass would say next to nothing
MAX_SHOWN_OPERATIONS = 12  # of a counterexample; its end is shown, where the contradiction arises

# The name of a built-in check, or a function that fails by an assertion, or by returning False or the reasons.
Check = str | Callable[[History], object]

_by_start = attrgetter("start_s")


class Anomaly(msgspec.Struct, frozen=True):
    """A failed check, with the fewest operations that show the failure."""

    check: str
    summary: str
    counterexample: tuple[Operation, ...] = ()
    remark: str = ""  # continues the description of the last operation, because that omits the values of a set

    def __str__(self) -> str:
        omitted = len(self.counterexample[:-MAX_SHOWN_OPERATIONS])
        lines = [self.summary]
        if omitted:
            lines.append(f"({counted(omitted, 'earlier operation')})")
        return "\n    ".join([*lines, *map(str, self.counterexample[omitted:])]) + self.remark


class Judgement(msgspec.Struct, frozen=True):
    """The result of the checks, in the terms of `kubus.verdict.decide`."""

    anomalies: tuple[Anomaly, ...] = ()
    doubts: tuple[str, ...] = ()
    work: tuple[str, ...] = ()  # phrases that complete a sentence about the application
    lost: tuple[Operation, ...] = ()  # all acknowledged writes that were lost, in the order of their starts
    stale: tuple[Operation, ...] = ()  # all stale reads, whether or not a check forbids them
    unproved: tuple[str, ...] = ()  # the anomalies that disappear if the unclear replies were errors


class _Object:
    """The operations on the set or on one register."""

    def __init__(self, key: str | None, operations: list[Operation]) -> None:
        self.key, self.operations = key, operations
        self.writes = [each for each in operations if each.kind is not Kind.READ and each.swapped]
        self.acknowledged = [each for each in self.writes if each.status is Status.ACKNOWLEDGED]
        self.reads = [each for each in operations if each.kind is Kind.READ and each.status is Status.ACKNOWLEDGED]
        # A member's final read is repeated while the member catches up, so only its last attempt counts.
        self.attempts = {each.member: each for each in sorted(filter(attrgetter("final"), operations), key=_by_start)}
        self.final_reads = [each for _, each in sorted(self.attempts.items()) if each.status is Status.ACKNOWLEDGED]

    def values_of(self, read: Operation) -> Sequence[Any]:
        if self.key is None:
            return list(read.value)
        return [] if read.value is None else [read.value]

    def writes_of(self, value: object) -> list[Operation]:
        return [each for each in self.writes if each.value == value]

    def missing_writes(self) -> list[Operation]:
        """Return the acknowledged writes that no final read reflects."""
        if not self.final_reads:
            return []
        read_s = min(read.start_s for read in self.final_reads)
        found = {value for read in self.final_reads for value in self.values_of(read)}
        missing = [each for each in self.acknowledged if each.value not in found and each.end_s < read_s]
        if self.key is None:
            return missing
        # A register's write is lost only if the final value is certainly older, and so cannot have replaced it.
        deadlines_s = (max((each.deadline_s for each in self.writes_of(value)), default=math.inf) for value in found)
        written_s = max(deadlines_s, default=-math.inf)
        return [each for each in missing if each.start_s > written_s]


class _Checker:
    """The built-in checks. Each yields its anomalies, and its doubts as strings."""

    def __init__(self, history: History, min_operations: int, unread: str) -> None:
        by_key: dict[str | None, list[Operation]] = defaultdict(list)
        for operation in history.operations:
            by_key[operation.key].append(operation)
        self._objects = {key: _Object(key, operations) for key, operations in by_key.items()}
        self._members = history.members or sorted({each.member for each in history.operations})
        self._min_operations = min_operations
        self.write_count = sum(len(each.acknowledged) for each in self._objects.values())
        self.read_count = sum(len(each.reads) for each in self._objects.values())
        self.lost: list[Operation] = []
        self._unread, self._restarts = unread, history.restarts
        self._linearizable: set[str | None] = set()  # the keys that the check has passed
        self._stale_in_set: list[StaleRead] = []
        if target := self._objects.get(None):
            gone = {each.value for each in target.missing_writes()}  # they would make every later read stale
            kept = (each for each in target.acknowledged if each.value not in gone)
            self._stale_in_set += stale_set_reads(kept, (each for each in target.reads if not each.final))

    def stale_reads(self) -> list[Operation]:
        registers = (each for key, each in self._objects.items() if key not in (None, *self._linearizable))
        reads = [read for each in registers for read in stale_register_reads(each.writes, each.reads)]
        return sorted(reads + [each.read for each in self._stale_in_set], key=_by_start)

    def _unreadable_members(self) -> Iterator[str]:
        for member in self._members:
            for attempt in (each.attempts.get(member) for each in self._objects.values() if each.writes):
                if attempt is None or attempt.status is not Status.ACKNOWLEDGED:
                    error = f": {attempt.error}" if attempt and attempt.error else ""
                    yield f"the end state of {member or 'the application'} could not be read{error}"
                    break

    def find_lost(self) -> Iterator[Anomaly | str]:
        yield from (unreadable := list(self._unreadable_members()))
        missing = sorted((write for each in self._objects.values() for write in each.missing_writes()), key=_by_start)
        count = f"{len(missing)} of {counted(self.write_count, 'acknowledged write')}"
        if missing and unreadable:
            yield f"the members that could be read lack {count}"
        elif missing and self._unread:
            yield f"the reads lack {count}, but may have left or dropped them: {self._unread}"
        elif missing:
            self.lost, first = missing, missing[0]
            target = self._objects[first.key]
            read = target.final_reads[0]
            older = [] if first.key is None else target.writes_of(read.value)[-1:]
            period = f"written between {first.start_s:.1f} s and {missing[-1].end_s:.1f} s"
            summary = f"{count} {'was' if len(missing) == 1 else 'were'} lost, {period}"
            if first.key is None and _stopped_growing(target.reads, len(read.value), missing[-1].start_s):
                summary += (
                    f" (the reads stopped growing at {len(read.value)} values; check that read returns every page)"
                )
            remark = f", without {first.value!r}" if first.key is None else ""
            yield Anomaly("lost", summary, (*older, first, read), remark)
        else:
            yield from self._find_temporary_loss()

    def _find_temporary_loss(self) -> Iterator[Anomaly | str]:
        """Find values that no member returns for a while. A read-only replica may forget them while it copies them.

        If every member has accepted its first write, none is such a replica, and one that refuses is merely failing.
        """
        if not self._stale_in_set:
            return
        target, writes = self._objects[None], defaultdict(list)
        for write in sorted(target.writes, key=_by_start):
            writes[write.member].append(write)
        acknowledged = sorted(target.acknowledged, key=_by_start)
        has_replicas = any(own[0].status is not Status.ACKNOWLEDGED for own in writes.values())
        for read, lost in temporary_losses(filter(is_set_read, target.operations), self._stale_in_set, self._restarts):
            own, anyone = _next_after(writes[read.member], read), _next_after(acknowledged, read)
            is_read_only = has_replicas and own and own.status is not Status.ACKNOWLEDGED
            if is_read_only and anyone and anyone.member != read.member:
                continue
            count = counted(len(lost), "acknowledged write")
            summary = f"{read.member} lost {count} for a while, from {read.start_s:.1f} s"
            if is_route(read.member):
                yield f"{summary}, or read from a replica that lags; add the route `pods` to tell which"
            else:
                yield Anomaly("lost", summary, (lost[0], read), f", without {lost[0].value!r}")
            return

    def find_stale(self) -> Iterator[Anomaly | str]:
        reads = sum(not read.final for each in self._objects.values() for read in each.reads)
        if reads < self._min_operations:
            yield f"the application answered only {counted(reads, 'read')}, of {self._min_operations} required"
        operations = self._objects[None].operations if self._stale_in_set else []
        if stale := without_cut_answers(self._stale_in_set, filter(is_set_read, operations), self._restarts):
            read, (missed, *_), *_ = max(stale, key=lambda each: each.read.start_s - each.missing[0].end_s)
            summary = (
                f"{len(stale)} of {counted(reads, 'read')} were stale, by up to {read.start_s - missed.end_s:.3g} s"
            )
            yield Anomaly("fresh", summary, (missed, read), f", without {missed.value!r}")

    def find_invented(self) -> Iterator[Anomaly | str]:
        yield from self._unreadable_members()
        invented: dict[tuple[str | None, object], Operation] = {}
        for key, target in self._objects.items():
            written = {each.value for each in target.writes if each.status is not Status.FAILED}
            for read in target.reads:
                for value in target.values_of(read):
                    if value not in written:
                        invented.setdefault((key, value), read)
        if invented:
            (key, value), read = next(iter(invented.items()))
            failed = self._objects[key].writes_of(value)[:1]
            example = f"{value!r}, {'whose write failed' if failed else 'which no client wrote'}"
            summary = f"reads returned {counted(len(invented), 'invented value')}, such as {example}"
            yield Anomaly("invented", summary, (*failed, read))

    def find_duplicated(self) -> Iterator[Anomaly | str]:
        yield from self._unreadable_members()
        if (target := self._objects.get(None)) is None:
            return
        written = Counter(each.value for each in target.writes if each.status is not Status.FAILED)
        duplicated = {
            value: (count, read)
            for read in target.reads
            for value, count in Counter(read.value).items()
            if count > written[value] > 0
        }
        if duplicated:
            value, (count, read) = next(iter(duplicated.items()))
            summary = f"reads returned {counted(len(duplicated), 'duplicated value')}, such as {value!r} {count} times"
            yield Anomaly(
                "duplicated", summary, (*target.writes_of(value), read), f", with {count} copies of {value!r}"
            )

    def find_diverged(self) -> Iterator[Anomaly | str]:
        yield from self._unreadable_members()
        for key, target in self._objects.items():
            for other in target.final_reads[1:]:
                first = target.final_reads[0]
                if not (disputed := set(target.values_of(first)).symmetric_difference(target.values_of(other))):
                    continue
                subject = key
                if key is None:
                    value = next(each for each in (*first.value, *other.value) if each in disputed)
                    lacking = other if value in first.value else first
                    subject = f"{counted(len(disputed), 'value')}, such as {value!r}, which {lacking.member} lacks"
                yield Anomaly("agree", f"{first.member} and {other.member} disagree on {subject}", (first, other))
                return

    def find_nonlinearizable(self) -> Iterator[Anomaly | str]:
        registers = [each for key, each in self._objects.items() if key is not None]
        reads = sum(not read.final and read.value is not None for each in registers for read in each.reads)
        if reads < self._min_operations:
            yield f"only {counted(reads, 'read')} of a register returned a value, of {self._min_operations} required"
        counterexamples = []
        for register in registers:
            try:
                if found := find_counterexample(register.operations):
                    counterexamples.append(found)
                else:
                    self._linearizable.add(register.key)
            except SearchLimitError as error:
                yield f"register {register.key}: {error}; write each value only once, or use more keys"
        if counterexamples:
            smallest = min(counterexamples, key=len)
            count = f"{len(counterexamples)} of {counted(len(registers), 'register')}"
            summary = f"{count} {'is' if len(counterexamples) == 1 else 'are'} not linearizable"
            yield Anomaly("linearizable", f"{summary}: {_explain(smallest)}", tuple(smallest))


BUILT_IN_CHECKS = {
    "lost": _Checker.find_lost,
    "invented": _Checker.find_invented,
    "duplicated": _Checker.find_duplicated,
    "agree": _Checker.find_diverged,
    "linearizable": _Checker.find_nonlinearizable,
    "fresh": _Checker.find_stale,
}
SET_CHECKS = ("lost", "invented", "duplicated", "agree", "fresh")
QUEUE_CHECKS = ("lost", "invented", "duplicated")
REGISTER_CHECKS = ("lost", "invented", "agree", "linearizable")
FRESHNESS_CHECKS = ("fresh", "linearizable")


def validate_checks(checks: Sequence[Check]) -> None:
    """Raise ValueError unless `judge` can run these checks."""
    choices = f"{', '.join(BUILT_IN_CHECKS)} or a function of the history"
    if isinstance(checks, str) or callable(checks) or not checks:
        raise ValueError(f"the checks must be a list with at least one of {choices}")
    for check in checks:
        if inspect.iscoroutinefunction(check):
            raise ValueError(f"the check {_name_of(check)} must not be async")
        if not callable(check) and not (isinstance(check, str) and check in BUILT_IN_CHECKS):
            raise ValueError(f"unknown check {check!r}; use {choices}")


def judge(
    history: History, checks: Sequence[Check] | None, *, min_operations: int = MIN_OPERATIONS, unread: str = ""
) -> Judgement:
    """Run the checks on a history, or with None only count its operations. Raises ValueError for an unknown check.

    `unread` says why the final reads may lack values that the application had. An operation with an unclear reply
    counts as a success for a pass, and as unknown for a failure.
    """
    if checks is not None:
        validate_checks(checks)
    if cut := cut_register_reads(history):
        history = replace(history, operations=[each for each in history.operations if each not in cut])
    strict = _judge(history, checks or (), min_operations, unread)
    if not (strict.anomalies and any(each.unclear for each in history.operations)):
        return strict
    operations = [replace(each, status=Status.UNKNOWN) if each.unclear else each for each in history.operations]
    lenient = _judge(replace(history, operations=operations), checks or (), min_operations, unread)
    return lenient if lenient.anomalies else replace(lenient, unproved=tuple(each.summary for each in strict.anomalies))


def _judge(history: History, checks: Sequence[Check], min_operations: int, unread: str) -> Judgement:
    checker = _Checker(history, min_operations, unread)
    writes = counted(checker.write_count, "write")
    findings: list[Anomaly | str] = []
    if checker.write_count < min_operations:
        errors = Counter(each.error for each in history.writes() if each.error)
        cause = "".join(f"; the most frequent error was {error}" for error, _ in errors.most_common(1))
        findings.append(f"the application acknowledged only {writes}, of {min_operations} required{cause}")
    for check in checks:
        findings += BUILT_IN_CHECKS[check](checker) if isinstance(check, str) else _run_function(check, history)
    anomalies = tuple(each for each in findings if isinstance(each, Anomaly))
    doubts = tuple(dict.fromkeys(each for each in findings if isinstance(each, str)))
    work = [f"acknowledged {writes}"]
    if checker.read_count:
        work.append(f"answered {counted(checker.read_count, 'read')}")
    if checks and not findings:
        work.append(f"passed {counted(len(checks), 'check')} ({', '.join(map(_name_of, checks))})")
    lost, stale = tuple(checker.lost), tuple(checker.stale_reads())
    return Judgement(anomalies, doubts, tuple(work) if checker.write_count else (), lost, stale)


def _stopped_growing(reads: Sequence[Operation], size: int, until_s: float) -> bool:
    sizes = [read.size for read in reads if read.end_s < until_s]
    return size > 0 and sizes.count(size) >= MIN_OPERATIONS and max(sizes) == size


def _next_after(ordered: Sequence[Operation], read: Operation) -> Operation | None:
    index = bisect.bisect(ordered, read.start_s, key=_by_start)
    return ordered[index] if index < len(ordered) else None


def _explain(counterexample: Sequence[Operation]) -> str:
    *earlier, last = counterexample
    if last.kind is Kind.READ and all(each.kind is Kind.WRITE for each in earlier):
        replaced_s = min((each.deadline_s for each in earlier if each.value != last.value), default=math.inf)
        if replaced_s < last.start_s:
            return f"a read of {last.key} was stale by {last.start_s - replaced_s:.3g} s"
    return f"no order of the operations on {last.key} explains their results"


def _name_of(check: Check) -> str:
    return check if isinstance(check, str) else getattr(check, "__name__", type(check).__name__)


def _run_function(check: Callable[[History], object], history: History) -> Iterator[Anomaly | str]:
    """Run a check of the user's. A bug in the check says nothing about the application, so it is only a doubt."""
    name = _name_of(check)
    # Such a check can rely on every read of a set having all values, and following all writes.
    operations = [each for each in history.operations if each.final or not is_set_read(each)]
    try:
        result: Any = check(replace(history, operations=operations))
        if isinstance(result, Iterable) and not isinstance(result, str):
            result = list(result)  # a generator has not run yet
    except AssertionError as error:
        result = str(error) or False
    except Exception as error:  # noqa: BLE001 - the user's code can raise anything
        yield f"the check {name} raised {type(error).__name__}: {error}"
        return
    match result:
        case None | True | "" | []:
            pass
        case False:
            yield Anomaly(name, f"the check {name} failed")
        case list(operations) if all(isinstance(each, Operation) for each in operations):
            yield Anomaly(name, f"the check {name} failed", tuple(operations))
        case str(reason) | [str(reason), *_]:
            yield Anomaly(name, f"the check {name} failed: {reason}")
        case _:
            yield f"the check {name} returned {result!r:.80}; return True, False, a reason or a list of operations"
