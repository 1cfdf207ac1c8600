"""Compares how an application answers after a fault with how it did before any.

Pods are compared by rank and not by name: the best with the former best, and so on. A leader and a follower may thus
change places, but as many Pods as before must work. A Service or an Ingress is compared with itself.
"""

import math
import re
import statistics
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from operator import attrgetter
from typing import NamedTuple

import msgspec

from kubus.chaos.history.operations import Kind, Operation, Status, is_route, is_set_read
from kubus.verdict import counted

PROBE = "the probe"  # the member of a probe's attempts, which are recorded as writes
MIN_SAMPLE = 20  # a member that fails a third of its operations gets through this many once in 3,000 times
SLOW_SAMPLE = 3  # suffices for operations that are too slow for that
# For how long the members must work as before. The final window is the watch for a relapse after the last fault.
BRIEF_WINDOW_S, MIN_WINDOW_S, MAX_WINDOW_S, FINAL_WINDOW_S = 1.0, 3.0, 15.0, 20.0
STANDARD_ERRORS = 3  # by which a share of errors that was above 0 may grow by chance
SLOWDOWN_FACTOR, SLOWDOWN_S = 10, 0.5  # a median latency may grow by either, because a busy machine does that
RECOVERY_FACTOR = 2  # by which slow reads of a growing set must speed up


class Behavior(msgspec.Struct, frozen=True):
    """How one member or route has answered one kind of operation."""

    member: str
    kind: Kind
    attempts: int
    errors: dict[str, int]  # counts by text
    latency_s: float  # the median of the successes; 0 for the reads of a set, which slow down as it grows

    @property
    def error_count(self) -> int:
        return sum(self.errors.values())

    @property
    def error_share(self) -> float:
        return self.error_count / self.attempts if self.attempts else 1.0


class Comparison(NamedTuple):
    failures: list[str]
    doubts: list[str]


def error_class(error: str) -> str:
    """Return what similar errors have in common: an exception's class or an exit status, and any HTTP status."""
    status = re.search(r"(?:[Ee]rror:?|status|HTTP/\S+) ([345]\d\d)\b", error)
    return error.partition("\n")[0].partition(":")[0] + (f" {status[1]}" if status else "")


def measure(operations: Iterable[Operation]) -> list[Behavior]:
    return [_measure(*key, own) for key, own in sorted(_group(operations).items())]


def judge_recovery(
    baseline: Sequence[Behavior],
    operations: Iterable[Operation],
    members: Collection[str],
    since_s: float,
    now_s: float,
    limit_s: float,
    *,
    faults_ended_s: float | None = None,
    value_read_s: float = 0.0,
    is_brief: bool = False,
) -> Comparison | None:
    """Return what is worse than in the baseline, or None while the application has to be watched for longer.

    The compared window grows with the wait, so that an application that fails now and then cannot pass by luck. After
    the last fault it is long from the start, because nothing later would reveal a relapse, and it may reach back
    to `faults_ended_s`. `value_read_s` is the result of `time_per_value` before the wait.

    `is_brief` is for a caller that then reads from every member itself. A full sample of the reads of a large set would
    take many seconds.
    """
    waited_s, longest_s = now_s - since_s, min(MAX_WINDOW_S, limit_s / 4)
    shortest_s, first_s = (MIN_WINDOW_S, since_s) if faults_ended_s is None else (FINAL_WINDOW_S, faults_ended_s)
    window_s = max(min(waited_s / 2, longest_s), min(BRIEF_WINDOW_S if is_brief else shortest_s, limit_s / 3))
    is_over = waited_s > limit_s + window_s  # it may have recovered at the last moment
    groups, current = _group(each for each in operations if each.start_s >= first_s), []
    samples = dict.fromkeys(Kind, MIN_SAMPLE) | {Kind.READ: 1 if is_brief else MIN_SAMPLE}
    for member, kind in sorted({(member, each.kind) for member in members for each in baseline}):
        own = groups[member, kind]
        size = max(SLOW_SAMPLE if is_over else samples[kind], sum(each.end_s >= now_s - window_s for each in own))
        current.append(_measure(member, kind, own[-size:]))
    most = MIN_SAMPLE if waited_s < longest_s else SLOW_SAMPLE
    has_samples = all(each.attempts >= min(samples[each.kind], most) for each in current)
    comparison = compare(baseline, current)
    for member in sorted(members) if value_read_s else ():
        comparison.doubts.extend(_find_slow_set_reads(groups[member, Kind.READ], value_read_s))
    return comparison if is_over or (now_s - first_s >= window_s and has_samples and not any(comparison)) else None


def time_per_value(operations: Iterable[Operation]) -> float:
    """Return how long the faster reads of a set need for each value, or 0 without such reads.

    It includes a read's fixed cost, so it overestimates the time for a larger set. On a busy machine, that cost
    dominates the reads of a small set, so the larger half of the reads is also judged alone.
    """
    reads = sorted((each for each in operations if each.size), key=attrgetter("size"))
    samples = (sorted(_duration_s(each) / each.size for each in part) for part in (reads, reads[len(reads) // 2 :]))
    return min(times_s[len(times_s) // 4] for times_s in samples) if reads else 0.0


def _find_slow_set_reads(reads: Sequence[Operation], value_read_s: float) -> Iterator[str]:
    """The set grows during the wait, and with it the usual time. Reads that were slow must therefore become faster."""
    first, last = [each for each in reads if each.size][:SLOW_SAMPLE], reads[-SLOW_SAMPLE:]
    if not last or not all(each.size for each in last):
        return
    has_sped_up = min(map(_duration_s, last)) < min(map(_duration_s, first)) / RECOVERY_FACTOR
    for sample in (last,) if has_sped_up else (last, first):
        if all(_is_slower(_duration_s(each), each.size * value_read_s) for each in sample):
            yield _describe_slowdown(last[-1].member, "read", _duration_s(last[-1]), sample[-1].size * value_read_s)
            return


def _duration_s(operation: Operation) -> float:
    return operation.end_s - operation.start_s


def _is_slower(latency_s: float, usual_s: float) -> bool:
    return latency_s > max(SLOWDOWN_FACTOR * usual_s, usual_s + SLOWDOWN_S)


def _describe_slowdown(member: str, noun: str, latency_s: float, usual_s: float) -> str:
    return (
        f"{member} still needs {latency_s:.2g} s for each {noun}, "
        f"against {usual_s:.2g} s before the faults, which a busy machine can also cause"
    )


def compare(baseline: Sequence[Behavior], current: Sequence[Behavior]) -> Comparison:
    comparison = Comparison([], [])
    for before, now, peers in _pair(baseline, current):
        familiar = {error_class(error) for each in peers for error in each.errors}
        new_errors = {error: count for error, count in now.errors.items() if error_class(error) not in familiar}
        usual_s = max(each.latency_s for each in peers)
        if new_errors or _fails_more(before or peers[-1], now):
            # A follower or an added member may have a new reason to refuse, so its errors prove nothing.
            has_worked = before is not None and before.error_share < 1
            text = _describe_errors(before or peers[-1], now, new_errors or now.errors)
            (comparison.failures if has_worked else comparison.doubts).append(text)
        elif usual_s and _is_slower(now.latency_s, usual_s):
            comparison.doubts.append(_describe_slowdown(now.member, _noun(now), now.latency_s, usual_s))
    return comparison


def _group(operations: Iterable[Operation]) -> dict[tuple[str, Kind], list[Operation]]:
    groups = defaultdict(list)
    for operation in operations:
        groups[operation.member, operation.kind].append(operation)
    return groups


def _measure(member: str, kind: Kind, operations: Sequence[Operation]) -> Behavior:
    errors = Counter(each.error for each in operations if each.status is not Status.ACKNOWLEDGED)
    timed = [each for each in operations if each.status is Status.ACKNOWLEDGED and not is_set_read(each)]
    latency_s = statistics.median_low([each.end_s - each.start_s for each in timed] or [0.0])
    return Behavior(member, kind, len(operations), dict(errors), latency_s)


def _pair(
    baseline: Sequence[Behavior], current: Sequence[Behavior]
) -> Iterator[tuple[Behavior | None, Behavior, list[Behavior]]]:
    """Yield each current behavior, between the earlier one of its rank and all earlier ones of its group."""

    def ranked(behaviors: Sequence[Behavior]) -> dict[tuple[Kind, str], list[Behavior]]:
        groups = defaultdict(list)
        for each in sorted(behaviors, key=attrgetter("error_share")):
            groups[each.kind, each.member if is_route(each.member) else ""].append(each)
        return groups

    ranks = ranked(current)
    for group, peers in ranked(baseline).items():
        for rank, now in enumerate(ranks[group]):
            yield peers[rank] if rank < len(peers) else None, now, peers


def _fails_more(before: Behavior, now: Behavior) -> bool:
    if not before.errors or now.error_share == 1:
        return now.error_share > before.error_share
    share = (before.error_count + now.error_count) / (before.attempts + now.attempts)
    standard_error = math.sqrt(share * (1 - share) * (1 / before.attempts + 1 / now.attempts))
    return now.error_share - before.error_share > STANDARD_ERRORS * standard_error


def _describe_errors(before: Behavior, now: Behavior, errors: dict[str, int]) -> str:
    if not now.attempts:
        return f"{now.member} has completed no {_noun(now)} since the faults"
    earlier = f"{before.error_count} of {before.attempts}" + "".join(f" ({each})" for each in list(before.errors)[:1])
    return (
        f"{now.member} still fails {now.error_count} of {counted(now.attempts, _noun(now))} "
        f"({max(errors, key=errors.__getitem__)}), against {earlier} before the faults"
    )


def _noun(behavior: Behavior) -> str:
    return "attempt" if behavior.member == PROBE else behavior.kind.value
