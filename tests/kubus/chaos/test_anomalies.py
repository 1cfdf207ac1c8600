"""The rules of each check at their boundaries, on the smallest histories, with the operations that a user is shown."""

import pytest

from kubus.chaos.history.checks import MAX_SHOWN_OPERATIONS, Anomaly, Judgement, judge
from kubus.chaos.history.operations import History, Operation, Status
from tests.kubus.chaos.histories import cas, read, write


def add(value, *times, **fields) -> Operation:
    return write(value, *times, key=None, **fields)


def final(value, member="a", start_s=20, **fields) -> Operation:
    """Return a final read of the set if `value` is a list, and otherwise of a register."""
    fields = {"key": None if isinstance(value, list) else "k"} | fields
    return read(value, start_s, start_s + 1, member=member, final=True, **fields)


def judged(check: str, *operations: Operation) -> Judgement:
    members = tuple(sorted({each.member for each in operations if each.final}))
    return judge(History(list(operations), members), [check], min_operations=0)


LOSSES = {
    "a write that ended before the final read": ([add(1, 0, 19.9), final([])], [1]),
    "not one that ended as the read began": ([add(1, 0, 20), final([])], []),
    "not one that ended after any member's read began": ([add(1, 0, 25), final([]), final([], "b", 30)], []),
    "not an unknown or failed one": ([add(1, 0), add(2, 0, 1, status=Status.FAILED), final([])], []),
    "not one that some member has": ([add(1, 0, 1), add(2, 0, 1), final([1]), final([2], "b")], []),
    "one that only an earlier read had": ([add(1, 0, 1), read([1], 2, 3, key=None), final([])], [1]),
    "one that only an earlier attempt had": ([add(1, 0, 1), final([], start_s=30), final([1])], [1]),
    "a write that began after that of the final value": ([write(1, 0, 2), write(2, 2.1, 3), final(1)], [2]),
    "not one that the final value may have replaced": ([write(1, 0, 2), write(2, 2, 3), final(1)], []),
    "not one before a repetition of the value": ([write(1, 0, 1), write(2, 2, 3), write(1, 4, 5), final(1)], []),
    "only what is newer than every member's value": (
        [write(1, 0, 1), write(2, 2, 3), write(3, 4, 5), write(4, 6, 7), final(1), final(3, "b")],
        [4],
    ),
    "a swap, but not a mismatch": ([cas(None, 1, 0, 1), cas(None, 2, 2, 3, swapped=False), final(None)], [1]),
    "a write of any register, in the order of the starts": (
        [write(1, 4, 5), write(2, 0, 9, key="j"), write(1, 2, 3, key="i")]
        + [final(None), final(None, key="j"), final(1, key="i")],
        [2, 1],
    ),
}


@pytest.mark.parametrize(("operations", "lost"), LOSSES.values(), ids=LOSSES)
def test_lost_is(operations, lost):
    judgement = judged("lost", *operations)
    assert [each.value for each in judgement.lost] == lost
    assert (len(judgement.anomalies), judgement.doubts) == (bool(lost), ())


def test_a_loss_in_a_register_shows_the_last_write_of_the_value_that_returned():
    shown = write(1, 2, 3), write(2, 4, 5), final(1)
    assert judged("lost", write(1, 0, 1), final(1, "b"), *shown).anomalies == (
        Anomaly("lost", "1 of 3 acknowledged writes was lost, written between 4.0 s and 5.0 s", shown),
    )


UNREADABLE = {
    "the last attempt failed": (
        History([add(1, 0, 1), final([1]), final([], start_s=22, status=Status.FAILED, error="refused")], ("a",)),
        ["a could not be read: refused"],
    ),
    "only an ordinary read exists": (
        History([add(1, 0, 1), read([], 2, 3, key=None)]),
        ["the application could not be read"],
    ),
    "clients used other members": (
        History([*(add(1, 0, 1, member=member) for member in "edcb"), final([], status=Status.UNKNOWN)]),
        [f"{member} could not be read" for member in "abcde"],
    ),
    "unless such a member has left": (History([add(1, 0, 1, member="b"), final([1])], ("a",)), []),
    "one register of two was read": (
        History([write(1, 0, 1), write(2, 0, 1, key="j"), final(1)], ("a",)),
        ["a could not be read"],
    ),
    "unless the other has no writes": (History([write(1, 0, 1), read(None, 0, 1, key="j"), final(1)], ("a",)), []),
    "each member once": (
        History([write(1, 0), write(2, 0, key="j"), final(None, status=Status.UNKNOWN, error="late")], ("a", "b")),
        ["a could not be read: late", "b could not be read"],
    ),
}


@pytest.mark.parametrize(("history", "doubts"), UNREADABLE.values(), ids=UNREADABLE)
def test_an_end_state_is_unknown_if(history, doubts):
    judgement = judge(history, ["lost"], min_operations=0)
    assert (judgement.anomalies, judgement.doubts) == ((), tuple(f"the end state of {each}" for each in doubts))


def test_a_value_is_invented_unless_a_write_of_its_key_may_have_taken_effect():
    first = read(2, 2, 3)
    others = write(1, 0), write(2, 0, 1, key="j"), cas(7, 3, 0, 1, swapped=False), read(4, 0, 1, status=Status.FAILED)
    assert judged("invented", *others, read(1, 1, 2), first, read(3, 4, 5), final(2), final(2, key="j")).anomalies == (
        Anomaly("invented", "reads returned 2 invented values, such as 2, which no client wrote", (first,)),
    )
    refused = add(1, 0, 1, status=Status.FAILED)
    assert judged("invented", refused, add(1, 2, 3, status=Status.FAILED), final([1])).anomalies == (
        Anomaly("invented", "reads returned 1 invented value, such as 1, whose write failed", (refused, final([1]))),
    )


@pytest.mark.parametrize(
    ("statuses", "copies", "is_duplicated"),
    [
        (["acknowledged"], 1, False),
        (["acknowledged"], 2, True),
        (["unknown"], 2, True),
        (["acknowledged", "unknown"], 2, False),
        (["acknowledged", "unknown"], 3, True),
        (["acknowledged", "failed"], 2, True),
        (["failed"], 2, False),  # it is invented
    ],
)
def test_a_value_is_duplicated_if_it_is_read_more_often_than_it_may_have_been_written(statuses, copies, is_duplicated):
    writes, early = [add(1, 0, 1, status=Status(status)) for status in statuses], read([1] * copies, 2, 3, key=None)
    summary = f"reads returned 1 duplicated value, such as 1 {copies} times"
    expected = (
        (Anomaly("duplicated", summary, (*writes, early), f", with {copies} copies of 1"),) if is_duplicated else ()
    )
    assert judged("duplicated", *writes, add(2, 0, 1), early, final([1, 2])).anomalies == expected


def test_a_register_has_no_duplicates():
    assert judged("duplicated", write("aa", 0, 1), write("a", 0, 1), final("aa")).anomalies == ()


@pytest.mark.parametrize(
    ("a", "c", "subject"),
    [
        ([1, 2, 3], [1], "2 values, such as 2, which c lacks"),
        ([1], [1, 3], "1 value, such as 3, which a lacks"),
        ([1, 2], [3, 1], "2 values, such as 2, which c lacks"),
        (1, 2, "k"),
        (None, 2, "k"),
    ],
)
def test_the_first_member_that_disagrees_with_the_first_is_shown(a, c, subject):
    agreed = final(1, key="j"), final(1, "b", key="j")
    assert judged("agree", *agreed, final(c, "d"), final(c, "c"), final(a, "b"), final(a)).anomalies == (
        Anomaly("agree", f"a and c disagree on {subject}", (final(a), final(c, "c"))),
    )


UNEXPLAINED = "no order of the operations on k explains their results"


@pytest.mark.parametrize(
    ("operations", "explanation"),
    [
        ([write(1, 0, 1), write(2, 2, 3), read(1, 4.5, 6)], "a read of k was stale by 1.5 s"),
        ([write(1, 0, 1), read(None, 3, 4)], "a read of k was stale by 2 s"),
        ([write(1, 0, 9), write(2, 1, 2), read(1, 3, 4), read(2, 5, 6)], UNEXPLAINED),
        ([read(1, 0, 1)], UNEXPLAINED),
        ([read(1, 0, 1), write(1, 2, 3)], UNEXPLAINED),
        ([write(1, 0, 1), cas(None, 2, 2, 3)], UNEXPLAINED),
    ],
)
def test_a_register_that_is_not_linearizable_is_explained(operations, explanation):
    assert judged("linearizable", add(1, 0, 1), write(1, 0, 1, key="j"), *operations).anomalies == (
        Anomaly("linearizable", f"1 of 2 registers is not linearizable: {explanation}", tuple(operations)),
    )


def test_the_register_with_the_smallest_counterexample_is_shown():
    stale, invented = [write(1, 0, 1, key="j"), read(None, 2, 3, key="j")], read(1, 0, 1)
    assert judged("linearizable", *stale, invented).anomalies == (
        Anomaly("linearizable", f"2 of 2 registers are not linearizable: {UNEXPLAINED}", (invented,)),
    )


def test_a_pass_needs_enough_acknowledged_writes_and_ordinary_reads_of_a_value():
    counted = [write(1, 0, 1), cas(None, 2, 0, 1, key="j"), read(1, 2, 3), read(2, 2, 3, key="j")]
    refused = [write(3, 0, 1, status=Status.FAILED, error=error) for error in ("rare", "frequent", "frequent")]
    others = [*refused, cas(7, 8, 2, 3, swapped=False), read(None, 0, 1), read([], 0, 1, key=None), final(1)]
    others += [read(1, 2, error="of a read")] * 3
    history, work = History(counted + others), ("acknowledged 2 writes", "answered 5 reads")
    assert judge(history, ["linearizable", bool], min_operations=2) == Judgement(
        work=(*work, "passed 2 checks (linearizable, bool)")
    )
    assert judge(history, ["linearizable"], min_operations=3) == Judgement(
        doubts=(
            "the application acknowledged only 2 writes, of 3 required; the most frequent error was frequent",
            "only 2 reads of a register returned a value, of 3 required",
        ),
        work=work,
    )
    assert judge(History([read(None, 0, 1)]), ["lost"], min_operations=0) == Judgement(), "reads alone are no work"


def test_a_long_counterexample_shows_its_end():
    operations = [write(value, 0, 1) for value in range(MAX_SHOWN_OPERATIONS + 2)]
    lines = str(Anomaly("own", "summary", tuple(operations))).split("\n    ")
    assert lines == ["summary", "(2 earlier operations)", *map(str, operations[2:])]


@pytest.mark.parametrize(
    ("operation", "text"),
    [
        (write("x", 1, 2, client=3, member="a"), "1.0000-2.0000 s  client 3 on a: write k = 'x': acknowledged"),
        (add(7, 1, error="timeout"), "1.0000-1.0000 s  client 0: write 7: unknown (timeout)"),
        (cas(None, 7, 1, 2), "1.0000-2.0000 s  client 0: cas k from None to 7: acknowledged"),
        (cas(6, 7, 1, 2, swapped=False), "1.0000-2.0000 s  client 0: cas k from 6 to 7: mismatch"),
        (read("x", 1, 2), "1.0000-2.0000 s  client 0: read k: 'x'"),
        (read(None, 1, key=None), "1.0000-1.0000 s  client 0: read: unknown"),
        (final([7]), "20.0000-21.0000 s  client 0 on a: final read: 1 value"),
    ],
)
def test_an_operation_is_shown_with_its_result(operation, text):
    assert str(operation) == text


def test_a_users_check_can_select_operations_by_kind_and_status():
    written, swapped, unknown, answered, failed = (
        *(write(1, 0, 1), cas(1, 2, 2, 3), write(3, 4)),
        *(read(2, 5, 6), read(None, 7, 8, status=Status.FAILED)),
    )
    history = History([written, swapped, unknown, answered, failed, cas(7, 8, 9, 10, swapped=False)])
    statuses = None, "acknowledged", "unknown", "failed"
    assert list(map(history.writes, statuses)) == [[written, swapped, unknown], [written, swapped], [unknown], []]
    assert list(map(history.reads, statuses)) == [[answered, failed], [answered], [], [failed]]
