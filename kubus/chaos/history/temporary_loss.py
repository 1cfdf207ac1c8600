"""Decides which of the reads that go backwards prove that a set has lost values for a while.

Such a read has two harmless explanations. Another member may still have the values, so that the read is only stale. Or
a crash may have cut the answer short. The second also applies to a register that seems to be missing once.
"""

import bisect
import math
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from operator import attrgetter
from typing import NamedTuple

from kubus.chaos.history.operations import History, Operation, Status, is_route
from kubus.chaos.history.staleness import StaleRead

NEAR_S = 3.0  # longer than a reader rests, and than it takes to notice a restart
ROUTE_RESTART_S = 10.0  # from a crash until the Pod runs again, including the time for which a test keeps it down

_by_start = attrgetter("start_s")


class Interruption(NamedTuple):
    """A period in which a member may have crashed, because it answered no read or was seen to restart."""

    member: str
    start_s: float
    end_s: float


class TemporaryLoss(NamedTuple):
    read: Operation
    writes: list[Operation]  # the oldest comes first


def temporary_losses(
    reads: Iterable[Operation], stale: Sequence[StaleRead], restarts: Iterable[tuple[str, float]]
) -> Iterator[TemporaryLoss]:
    """`reads` includes those that have failed. `restarts` has members, with the times at which that was noticed."""
    if not (suspects := [each for each in stale if each.forgotten_count]):
        return
    members = _Members(reads, stale, restarts)
    for suspect, following in zip(suspects, [*suspects[1:], None], strict=True):
        read = suspect.read
        is_repeated = (
            following and following.read.client == read.client and following.read.start_s <= read.end_s + NEAR_S
        )
        if (is_repeated or not members.may_have_crashed_near(read)) and (writes := members.kept_by_nobody(suspect)):
            yield TemporaryLoss(read, writes)


def without_cut_answers(
    stale: Sequence[StaleRead], reads: Iterable[Operation], restarts: Iterable[tuple[str, float]]
) -> list[StaleRead]:
    """Omit each single stale read that was a member's last answer before a crash, which may have cut it short."""
    by_client = defaultdict(list)
    for read in sorted((each for each in reads if not each.final), key=_by_start):
        by_client[read.client].append(read)
    known, restarts = {(each.read.client, each.read.start_s) for each in stale}, list(restarts)

    def may_be_cut(read: Operation) -> bool:
        own = by_client[read.client]
        index = bisect.bisect_left(own, read.start_s, key=_by_start)
        if any((each.client, each.start_s) in known for each in own[max(index - 1, 0) : index + 2] if each is not read):
            return False
        next_failed = any(each.status is not Status.ACKNOWLEDGED for each in own[index + 1 : index + 2])
        # Behind a route, the next read is answered by another Pod, long before the crashed one has started again.
        until_s = own[index + 1].end_s + NEAR_S if index + 1 < len(own) else math.inf
        until_s += ROUTE_RESTART_S * is_route(read.member)
        crashed = {member for member, at_s in restarts if read.start_s < at_s < until_s}
        return next_failed or read.member in crashed or bool(crashed and is_route(read.member))

    return [each for each in stale if not may_be_cut(each.read)]


def cut_register_reads(history: History) -> list[Operation]:
    """Return the empty answers for a register that a crash explains. The client's next attempt has had a value."""
    reads = history.reads()
    if not (empty := [each for each in reads if each.key is not None and each.value is None and each.unclear]):
        return []

    def is_repeated(read: Operation) -> bool:
        return sum(each.client == read.client and abs(each.start_s - read.start_s) <= NEAR_S for each in empty) > 1

    members = _Members(reads, (), history.restarts)
    return [read for read in empty if members.may_have_crashed_near(read) and not is_repeated(read)]


class _Members:
    def __init__(
        self, reads: Iterable[Operation], stale: Sequence[StaleRead], restarts: Iterable[tuple[str, float]]
    ) -> None:
        self._missing = {(each.read.client, each.read.start_s): each.missing for each in stale}
        self._restarts = [Interruption(member, at_s - NEAR_S, at_s) for member, at_s in restarts]
        self._silences: list[Interruption] = []
        self._answers: dict[str, list[Operation]] = defaultdict(list)
        attempts = sorted((each for each in reads if not each.final), key=_by_start)
        failing: set[str] = set()
        for read in attempts:
            if read.status is not Status.ACKNOWLEDGED:
                failing.add(read.member)
                continue
            answers = self._answers[read.member]
            if answers and (read.member in failing or read.end_s > answers[-1].end_s + NEAR_S):
                self._silences.append(Interruption(read.member, answers[-1].end_s, read.end_s))
            answers.append(read)
            failing.discard(read.member)
        for member, answers in self._answers.items():
            if member in failing or attempts[-1].end_s > answers[-1].end_s + NEAR_S:
                self._silences.append(Interruption(member, answers[-1].end_s, attempts[-1].end_s))

    def may_have_crashed_near(self, read: Operation) -> bool:
        """Any member counts, because the one that was asked may have forwarded the read."""
        crashes = self._silences + self._restarts
        return any(read.start_s - NEAR_S <= each.start_s <= read.end_s + NEAR_S for each in crashes)

    def kept_by_nobody(self, suspect: StaleRead) -> list[Operation]:
        """Return the forgotten writes that no other member returns in its next answer.

        A member that is silent meanwhile returns nothing. It still counts if the reader's member has restarted, which
        then has to wait for it to catch up. A route never counts, because it may lead to the reader's member.
        """
        read, writes = suspect.read, suspect.missing[: suspect.forgotten_count]
        has_restarted = _overlaps(self._silences + self._restarts, read.member, suspect.remembered_s, read.end_s)
        for member, answers in self._answers.items():
            if member == read.member or is_route(member):
                continue
            if has_restarted or not _overlaps(self._silences, member, read.start_s, read.end_s):
                answer = answers[min(bisect.bisect_left(answers, read.start_s, key=_by_start), len(answers) - 1)]
                lacking = {each.value for each in self._missing.get((answer.client, answer.start_s), ())}
                writes = [each for each in writes if each.value in lacking]
        return writes


def _overlaps(interruptions: Iterable[Interruption], member: str, start_s: float, end_s: float) -> bool:
    return any(each.member == member and each.start_s < end_s and start_s < each.end_s for each in interruptions)
