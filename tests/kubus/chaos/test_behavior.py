"""Whether an application works as well as before the faults."""

import random

import pytest

from kubus.chaos.history.behavior import Behavior, compare, judge_recovery, time_per_value
from kubus.chaos.history.operations import Kind, Status
from tests.kubus.chaos.histories import read, write

WORKS, FOLLOWS, BROKEN = {}, {"NotLeader: ask a": 100}, {"HTTP status 500": 100}
CASES = {
    "a leader becomes a follower": ([WORKS, FOLLOWS], [{"NotLeader: ask b": 100}, WORKS], (0, 0)),
    "no leader is left": ([WORKS, FOLLOWS], [FOLLOWS, FOLLOWS], (1, 0)),
    "a replica stays broken": ([WORKS, WORKS], [BROKEN, WORKS], (1, 0)),
    "a follower has a new error": ([WORKS, FOLLOWS], [BROKEN, WORKS], (0, 1)),
    "a member is removed": ([WORKS, FOLLOWS], [WORKS], (0, 0)),
    "a follower is added": ([WORKS, FOLLOWS], [WORKS, FOLLOWS, FOLLOWS], (0, 0)),
    "an added member is broken": ([WORKS], [WORKS, BROKEN], (0, 1)),
    "a share varies": ([{"Busy": 30}], [{"Busy": 40}], (0, 0)),
    "a share grows": ([{"Busy": 30}], [{"Busy": 60}], (1, 0)),
    "a share has another cause": ([{"Busy": 30}], [{"HTTP status 500": 30}], (1, 0)),
}


def behaviors(errors, prefix="", latency_s=0.01) -> list[Behavior]:
    return [Behavior(f"{prefix}{number}", Kind.WRITE, 100, each, latency_s) for number, each in enumerate(errors)]


@pytest.mark.parametrize(("before", "after", "failures_and_doubts"), CASES.values(), ids=CASES)
def test_pods_are_compared_by_rank(before, after, failures_and_doubts):
    assert tuple(map(len, compare(behaviors(before), behaviors(after)))) == failures_and_doubts


def test_routes_cannot_change_places():
    assert compare(behaviors([WORKS, FOLLOWS], "service/"), behaviors([FOLLOWS, WORKS], "service/")).failures


@pytest.mark.parametrize(("before_s", "after_s", "doubts"), [(0.01, 0.4, 0), (0.2, 1, 0), (0.01, 1, 1)])
def test_only_a_large_slowdown_is_a_doubt(before_s, after_s, doubts):
    found = compare(behaviors([WORKS], "", before_s), behaviors([WORKS], "", after_s))
    assert (found.failures, len(found.doubts)) == ([], doubts)


def recovers(fails, **options) -> bool:
    operations = []
    for now_s in range(1, 100):
        statuses = (Status.UNKNOWN if fails(now_s) else Status.ACKNOWLEDGED for _ in range(10))
        operations += [write(1, now_s, now_s, status=status, member="0") for status in statuses]
        if (found := judge_recovery(behaviors([WORKS]), operations, ["0"], 0, now_s, 60, **options)) is not None:
            return not any(found)
    raise AssertionError("the wait does not end")


def test_the_whole_limit_can_be_used_but_luck_does_not_help():
    assert recovers(lambda now_s: now_s <= 60) and not recovers(lambda now_s: now_s <= 62)
    rng = random.Random(1)
    assert not any(recovers(lambda now_s: rng.random() < 1 / 3) for _ in range(20))


def test_a_relapse_after_the_last_fault_is_seen():
    assert recovers(lambda now_s: now_s % 12 == 0)
    assert not recovers(lambda now_s: now_s % 12 == 0, faults_ended_s=0)
    assert recovers(lambda now_s: now_s == 12, faults_ended_s=0)


@pytest.mark.parametrize(("size", "doubts"), [(200, 1), (20_000, 0)])
def test_a_set_may_be_read_more_slowly_only_as_it_grows(size, doubts):
    value_read_s = time_per_value([read([], 0, 0.01, key=None, size=100)])
    reads = [read([], at_s, at_s + 2, key=None, member="0", size=size) for at_s in range(0, 100, 2)]
    found = judge_recovery([Behavior("0", Kind.READ, 10, {}, 0)], reads, ["0"], 0, 100, 60, value_read_s=value_read_s)
    assert (found.failures, len(found.doubts)) == ([], doubts)


def test_the_fixed_cost_of_reading_a_small_set_hardly_counts():
    reads = [read([], 0, 0.08, key=None, size=size) for size in range(25, 425, 25)]
    assert time_per_value(reads) == 0.08 / 350


@pytest.mark.parametrize(("later_s", "doubts"), [(2, 1), (0.9, 0)])
def test_slow_reads_do_not_recover_merely_because_the_set_grows(later_s, doubts):
    reads = [
        read([], at_s, at_s + (2 if at_s < 20 else later_s), key=None, member="0", size=400 + 40 * at_s)
        for at_s in range(0, 100, 4)
    ]
    found = judge_recovery([Behavior("0", Kind.READ, 10, {}, 0)], reads, ["0"], 0, 100, 60, value_read_s=1e-4)
    assert (found.failures, len(found.doubts)) == ([], doubts)


@pytest.mark.parametrize(
    ("end_s", "is_brief", "has_recovered"), [(4, True, True), (4, False, False), (None, True, False)]
)
def test_a_brief_wait_needs_one_answered_read(end_s, is_brief, has_recovered):
    baseline, reads = [Behavior("0", Kind.READ, 10, {}, 0)], [read([], 3, end_s, key=None, member="0")]
    assert (judge_recovery(baseline, reads, ["0"], 0, 4, 60, is_brief=is_brief) is not None) == has_recovered
