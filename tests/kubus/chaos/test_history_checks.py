"""Each check of a history fails for its own anomaly, and is inconclusive without evidence."""

import functools
import json

import msgspec
import pytest

from kubus.chaos.history import checks
from kubus.chaos.history.checks import REGISTER_CHECKS, Anomaly, Judgement, judge
from kubus.chaos.history.export import to_edn, to_json_lines
from kubus.chaos.history.operations import History, Operation, Status
from tests.kubus.chaos.histories import cas, read, write

END_STATE_CHECKS = ("lost", "invented", "duplicated", "agree")

VALUES, UNKNOWN, FAILED = list(range(10)), 10, 11


def final_reads(key: str | None, **values: object) -> list[Operation]:
    return [read(value, 20, 21, key=key, member=member, final=True) for member, value in values.items()]


def history_of(key: str | None, *others: Operation, **final_values: object) -> History:
    writes = [write(value, value, value + 0.5, key=key, member="a") for value in VALUES]
    writes += [write(UNKNOWN, 0, key=key), write(FAILED, 11, 12, key=key, status=Status.FAILED)]
    reads = [read(value, value + 0.6, value + 0.7, key=key) for value in VALUES if key]
    return History([*others, *writes, *reads, *final_reads(key, **final_values)], ("a", "b"))


def findings(judgement: Judgement) -> list[str]:
    return [*(anomaly.check for anomaly in judgement.anomalies), *judgement.doubts]


@pytest.mark.parametrize(
    ("a", "b", "failed"),
    [
        (VALUES, VALUES[::-1], []),
        ([*VALUES, UNKNOWN], [*VALUES, UNKNOWN], []),
        ([], [], ["lost"]),
        (VALUES, VALUES[1:], ["agree"]),
        (VALUES, [*VALUES, UNKNOWN], ["agree"]),
        (VALUES[2:], VALUES[1:], ["lost", "agree"]),
        ([*VALUES, FAILED], [*VALUES, FAILED], ["invented"]),
        ([*VALUES, "garbage"], [*VALUES, "garbage"], ["invented"]),
        (VALUES, [*VALUES, 3], ["duplicated"]),
    ],
)
def test_the_end_state_of_a_set(a, b, failed):
    assert findings(judge(history_of(None, a=a, b=b), END_STATE_CHECKS)) == failed


@pytest.mark.parametrize(
    ("a", "b", "failed", "lost"),
    [
        (9, 9, [], []),
        (UNKNOWN, UNKNOWN, [], []),  # it began first, but may have taken effect last
        (7, 7, ["lost", "linearizable"], [8, 9]),
        (None, None, ["lost", "linearizable"], VALUES),
        (9, 7, ["agree", "linearizable"], []),
        ("garbage", "garbage", ["invented", "linearizable"], []),
        (9, FAILED, ["invented", "agree", "linearizable"], []),
    ],
)
def test_the_end_state_of_a_register(a, b, failed, lost):
    judgement = judge(history_of("k", a=a, b=b), REGISTER_CHECKS)
    assert (findings(judgement), [each.value for each in judgement.lost]) == (failed, lost)


def test_a_loss_shows_the_first_lost_write_and_survives_json():
    judgement = judge(history_of(None, a=VALUES[:7], b=VALUES[:7]), END_STATE_CHECKS)
    assert str(*judgement.anomalies).splitlines() == [
        "3 of 10 acknowledged writes were lost, written between 7.0 s and 9.5 s",
        "    7.0000-7.5000 s  client 0 on a: write 7: acknowledged",
        "    20.0000-21.0000 s  client 0 on a: final read: 7 values, without 7",
    ]
    assert msgspec.json.decode(msgspec.json.encode(judgement), type=Judgement) == judgement


def test_only_the_last_final_read_of_a_member_counts():
    caught_up = read(VALUES, 22, 23, key=None, member="b", final=True)
    assert findings(judge(history_of(None, caught_up, a=VALUES, b=[]), END_STATE_CHECKS)) == []


@pytest.mark.parametrize("check", END_STATE_CHECKS)
def test_an_unreadable_member_is_a_doubt(check):
    assert findings(judge(history_of(None, a=VALUES), [check])) == ["the end state of b could not be read"]


def test_a_write_is_not_lost_while_an_unreadable_member_may_have_it():
    refused = read(None, 22, key=None, member="b", final=True, error="refused")
    assert findings(judge(history_of(None, refused, a=VALUES[1:]), END_STATE_CHECKS)) == [
        "the end state of b could not be read: refused",
        "the members that could be read lack 1 of 10 acknowledged writes",
    ]


def test_too_few_operations_are_a_doubt():
    history = History([write(1, 0, error="NameError: db"), *final_reads("k", a=None)], ("a",))
    assert findings(judge(history, REGISTER_CHECKS)) == [
        "the application acknowledged only 0 writes, of 10 required; the most frequent error was NameError: db",
        "only 0 reads of a register returned a value, of 10 required",
    ]
    assert judge(History(), END_STATE_CHECKS).doubts


def test_a_search_that_gives_up_is_a_doubt(monkeypatch):
    monkeypatch.setattr(checks, "find_counterexample", functools.partial(checks.find_counterexample, max_steps=5))
    history = history_of("k", write(9, 13, 14), a=9, b=9)
    (doubt,) = findings(judge(history, REGISTER_CHECKS))
    assert doubt.startswith("register k: the search for a valid order gave up")
    history.operations.append(read(1, 0, 1, key="j"))
    assert findings(judge(history, ["linearizable"])) == ["linearizable", doubt], "the other registers are checked"


def raising(error: Exception):
    def check(history):
        raise error

    return check


def failure(text: str = "", *operations: Operation) -> list[Anomaly]:
    return [Anomaly("own", f"the check own failed{text}", operations)]


UNCLEAR = "; return True, False, a reason or a list of operations"


@pytest.mark.parametrize(
    ("check", "expected"),
    [
        (lambda history: history == history_of(None), []),
        (lambda history: history.operations.clear(), []),
        (lambda history: history.reads("failed"), []),
        (lambda history: "", []),
        (lambda history: history.writes("failed"), failure("", write(FAILED, 11, 12, key=None, status=Status.FAILED))),
        (lambda history: False, failure()),
        (lambda history: "too slow", failure(": too slow")),
        (lambda history: (reason for reason in ["too slow", "too late"]), failure(": too slow")),
        (raising(AssertionError()), failure()),
        (raising(AssertionError("too slow")), failure(": too slow")),
        (raising(KeyError("a")), ["the check own raised KeyError: 'a'"]),
        (lambda history: 0, [f"the check own returned 0{UNCLEAR}"]),
        (lambda history: [7, write(1, 0)], [f"the check own returned {[7, write(1, 0)]!r:.80}{UNCLEAR}"]),
    ],
)
def test_a_function_of_the_user(check, expected):
    def own(history):
        return check(history)

    judgement = judge(history := history_of(None), [own])
    assert [*judgement.anomalies, *judgement.doubts] == expected
    assert history == history_of(None)


def test_a_misspelled_status_is_a_doubt_and_not_an_empty_list():
    (doubt,) = judge(history_of(None), [functools.partial(History.writes, status="misspelled")]).doubts
    assert doubt.startswith("the check partial raised ValueError")


def test_an_async_check_is_refused_because_it_would_never_run():
    async def own(history):
        return False

    with pytest.raises(ValueError, match="the check own must not be async"):
        judge(History(), ["lost", own])


@pytest.mark.parametrize("invalid", [[], "lost", ["lots"], [None], ["lost", []], bool])
def test_invalid_checks_are_refused(invalid):
    problem = "unknown check .*" if invalid and isinstance(invalid, list) else "must be a list .*"
    with pytest.raises(ValueError, match=f"{problem} lost, invented, duplicated, agree, linearizable"):
        judge(History(), invalid)


def test_an_exported_client_gets_a_new_process_after_an_unknown_outcome():
    history = History([read(2, 4, 5), write(1, 0, 1), write(2, 2), cas(1, 3, 6, 7, swapped=False)])
    events = map(json.loads, to_json_lines(history))
    assert [(each["process"], each["type"], each["f"], each["value"][1]) for each in events] == [
        *[(0, "invoke", "write", 1), (0, "ok", "write", 1), (0, "invoke", "write", 2), (0, "info", "write", 2)],
        *[(1, "invoke", "read", None), (1, "ok", "read", 2), (1, "invoke", "cas", [1, 3]), (1, "fail", "cas", [1, 3])],
    ]


def test_edn_quotes_the_text_of_an_error():
    _, line = to_edn(History([write(1, 2, key=None, member="a", error='"}\n')]))
    assert line.startswith("{:index 1, :time 2000000000, :process 0, :type :info, :f :add, :value 1, ")
    assert line.endswith(':node "a", :error "\\"}\\n"}\n')


def test_one_register_is_exported_with_plain_values():
    history = History([write(1, 0, 1), write(2, 2, 3, key="j"), read(1, 4, 5)])
    assert [json.loads(line)["value"] for line in to_json_lines(history, "k")] == [1, 1, None, 1]
    assert [json.loads(line)["key"] for line in to_json_lines(history)] == list("kkjjkk")
    with pytest.raises(ValueError, match="no register 'i'; it has j, k"):
        list(to_edn(history, "i"))


def test_values_that_a_failed_read_may_have_consumed_are_not_lost():
    (doubt,) = findings(judge(history_of(None, a=VALUES[1:], b=[]), ["lost"], unread="timeout"))
    assert doubt.startswith("the reads lack 1 of 10")
