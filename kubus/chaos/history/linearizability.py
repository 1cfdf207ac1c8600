"""Decides whether the operations on one register are linearizable, and finds a minimal counterexample if not.

They are linearizable if each can be given an instant between its start and its deadline at which it takes effect.
Several registers are linearizable if each of them is (Herlihy and Wing).

If no value is written twice, each read names its write, and sorting decides (Gibbons and Korach). That takes
O(n log n) time however many outcomes are unknown. With repeated values the problem is NP-complete. Such histories, and
those with a CAS, get the search of Wing and Gong with Lowe's memoization, which can give up.
"""

import bisect
import contextlib
import heapq
import math
from collections.abc import Iterable, Iterator, Sequence
from operator import attrgetter
from typing import NamedTuple

from msgspec.structs import replace

from kubus.chaos.history.operations import Kind, Operation, Status

MAX_SEARCH_STEPS = 5_000_000  # for one register; bounds the time to several seconds, and with it the memory
MAX_SHRINK_STEPS = 200_000  # afterwards a counterexample is still valid, but may not be minimal
MAX_COMPARED_CONFLICTS = 8  # of one register; each is shrunk, and the smallest result is shown

_by_start = attrgetter("start_s")


class SearchLimitError(Exception):
    """The search has given up, so the operations may or may not be linearizable."""


def find_counterexample(operations: Iterable[Operation], max_steps: int = MAX_SEARCH_STEPS) -> list[Operation]:
    """Return operations of one register that have no valid order, or [] if the register is linearizable.

    Raises SearchLimitError.
    """
    effective = [
        each
        for each in operations
        if each.status is Status.ACKNOWLEDGED or (each.status is Status.UNKNOWN and each.kind is not Kind.READ)
    ]
    writes = [each for each in effective if each.kind is not Kind.READ]
    if len({each.value for each in writes if each.kind is Kind.WRITE} - {None}) == len(writes):
        conflicts = heapq.nsmallest(MAX_COMPARED_CONFLICTS, _conflicts(writes, effective), key=len)
        return min(map(_shrink, conflicts), key=len, default=[])
    stuck_s = _Search(max_steps).find_dead_end(effective)
    return [] if stuck_s is None else _shrink(_known_at(effective, stuck_s))


class _Zone:
    """A write and the reads of its value, which are adjacent in every valid order.

    The value was written by `written_by_s`, and was in the register at some time from `present_at_s` on.
    """

    __slots__ = ("first_to_end", "last_to_start", "present_at_s", "write", "written_by_s")

    def __init__(self, write: Operation | None) -> None:
        self.write = self.first_to_end = self.last_to_start = write  # the initial value has no write
        self.written_by_s = write.deadline_s if write else -math.inf
        self.present_at_s = write.start_s if write else -math.inf

    def add(self, read: Operation) -> None:
        if read.end_s < self.written_by_s:
            self.written_by_s, self.first_to_end = read.end_s, read
        if read.start_s > self.present_at_s:
            self.present_at_s, self.last_to_start = read.start_s, read

    def witnesses(self) -> list[Operation]:
        return [each for each in dict.fromkeys((self.write, self.first_to_end, self.last_to_start)) if each]


def _conflicts(writes: Iterable[Operation], operations: Iterable[Operation]) -> Iterator[list[Operation]]:
    """Yield counterexamples of at most six operations, for a register whose writes have distinct values.

    Zone A must precede zone B if A.written_by_s < B.present_at_s. If that relation has a cycle, it has one of two
    zones: the cycle's zone that was written first must also precede its own predecessor.
    """
    by_value = {None: _Zone(None)} | {write.value: _Zone(write) for write in writes}
    for read in operations:
        if read.kind is not Kind.READ:
            continue
        if (zone := by_value.get(read.value)) is None:
            yield [read]
        elif zone.write and read.end_s < zone.write.start_s:
            yield [read, zone.write]
        else:
            zone.add(read)
    written_by_s: list[float] = []
    last_present: list[_Zone] = []  # of the zones up to each index, the one with the highest present_at_s
    for zone in sorted(by_value.values(), key=attrgetter("written_by_s")):
        predecessors = bisect.bisect_left(written_by_s, zone.present_at_s)
        if predecessors and zone.written_by_s < (rival := last_present[predecessors - 1]).present_at_s:
            yield rival.witnesses() + zone.witnesses()
        written_by_s.append(zone.written_by_s)
        is_last = not last_present or zone.present_at_s > last_present[-1].present_at_s
        last_present.append(zone if is_last else last_present[-1])


class _State(NamedTuple):
    """A point of the search. Acknowledged operations are required, and unknown ones are optional."""

    first: int  # the index of the first required operation that is not done
    done: int  # a bit mask of the required operations from `first` on, which keeps it short
    value: object
    used: int  # a bit mask of the optional operations

    def after(self, done: int, value: object, used: int = 0) -> _State:
        first, done = self.first, self.done | done
        while done & 1:
            first, done = first + 1, done >> 1
        return _State(first, done, value, self.used | used)


class _Search:
    """A depth-first search for a valid order. All its calls share one budget of steps."""

    def __init__(self, max_steps: int) -> None:
        self._steps_left = max_steps

    def spend(self, steps: int) -> None:
        self._steps_left -= steps
        if self._steps_left < 0:
            raise SearchLimitError("the search for a valid order gave up")

    def find_dead_end(self, operations: Sequence[Operation]) -> float | None:
        """Return the end of the first operation that no valid order gets past, or None if there is a complete order."""
        required = sorted((each for each in operations if each.status is Status.ACKNOWLEDGED), key=_by_start)
        optional = _observable((each for each in operations if each.status is Status.UNKNOWN), operations)
        stack, reached_s = [_State(0, 0, None, 0)], -math.inf
        seen: dict[tuple[int, int, object], list[int]] = {}
        while stack:
            if (state := stack.pop()).first == len(required):
                return None
            candidates, horizon_s = _candidates(required, state.first, state.done)
            self.spend(len(candidates) + len(optional))
            reached_s = max(reached_s, horizon_s)
            for successor in _successors(state, candidates, optional, horizon_s):
                # A state is redundant if another differs only in having more optional operations left.
                earlier_uses = seen.setdefault(successor[:3], [])
                self.spend(len(earlier_uses))
                if all(earlier & ~successor.used for earlier in earlier_uses):
                    earlier_uses.append(successor.used)
                    stack.append(successor)
        return reached_s


def _successors(
    state: _State, candidates: Sequence[tuple[int, Operation]], optional: Sequence[Operation], horizon_s: float
) -> Iterator[_State]:
    """Yield the states that can follow, the most promising one last."""
    possible = [(bit, each) for bit, each in candidates if _is_possible(each, state.value)]
    if observers := sum(bit for bit, each in possible if not _is_update(each)):
        yield state.after(observers, state.value)  # they change nothing, so waiting gains nothing
        return
    if blocked := [each for _, each in candidates if not _is_possible(each, state.value)]:
        # An optional operation can wait until a candidate needs its value, or an optional CAS that leads to one does.
        left = {
            1 << at: each for at, each in enumerate(optional) if each.start_s <= horizon_s and ~state.used >> at & 1
        }
        compared = {each.expected for each in left.values() if each.kind is Kind.CAS}
        for bit, update in left.items():
            is_needed = update.value in compared or any(_is_possible(each, update.value) for each in blocked)
            if is_needed and _is_possible(update, state.value):
                yield state.after(0, update.value, bit)
    yield from (state.after(bit, each.value) for bit, each in reversed(possible))


def _candidates(required: Sequence[Operation], first: int, done: int) -> tuple[list[tuple[int, Operation]], float]:
    """Return the remaining operations that can come next, each with its bit, and the earliest of their ends."""
    candidates, horizon_s = [], math.inf
    for index in range(first, len(required)):
        operation, bit = required[index], 1 << index - first
        if operation.start_s > horizon_s:
            break
        if not done & bit:
            candidates.append((bit, operation))
            horizon_s = min(horizon_s, operation.end_s)
    return candidates, horizon_s


def _is_update(operation: Operation) -> bool:
    return operation.kind is not Kind.READ and operation.swapped


def _is_possible(operation: Operation, value: object) -> bool:
    if operation.kind is Kind.CAS:
        return bool(operation.expected == value) == operation.swapped
    return operation.kind is Kind.WRITE or bool(operation.value == value)


def _observable(updates: Iterable[Operation], operations: Sequence[Operation]) -> list[Operation]:
    """Return the updates that could explain the result of one of the operations."""
    if not all(each.swapped for each in operations):
        return list(updates)  # any value can be the reason for a mismatch
    observed = {each.value for each in operations if each.kind is Kind.READ}
    observed |= {each.expected for each in operations if each.kind is Kind.CAS}
    return [each for each in updates if each.value in observed]


def _known_at(operations: Iterable[Operation], at_s: float) -> list[Operation]:
    """Return the history as it was at a given time, when the outcomes of the running updates were still unknown."""
    return [
        each if each.end_s <= at_s else replace(each, status=Status.UNKNOWN)
        for each in operations
        if each.end_s <= at_s or (each.start_s <= at_s and _is_update(each))
    ]


def _shrink(operations: Iterable[Operation]) -> list[Operation]:
    """Remove ever smaller runs of operations from a counterexample, as long as the rest is one too.

    An update stays while it could explain another operation. Otherwise any correct read would become a counterexample.
    """
    kept, search = sorted(operations, key=_by_start), _Search(MAX_SHRINK_STEPS)
    size = len(kept)
    with contextlib.suppress(SearchLimitError):
        while size:
            count = len(kept)
            for remaining in range(count, 0, -size):
                search.spend(len(kept))
                start = len(kept) - remaining
                before, after = kept[:start], kept[start + size :]
                updates = list(filter(_is_update, kept[start : start + size]))
                rest = before + updates + after if _observable(updates, before + after) else before + after
                if len(rest) < len(kept) and search.find_dead_end(rest) is not None:
                    kept = rest
            if size > 1 or len(kept) == count:
                size //= 2
    return kept
