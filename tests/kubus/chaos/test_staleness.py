"""Stale reads and temporary losses."""

import random

import pytest
from msgspec.structs import replace

from kubus.chaos.history.checks import judge
from kubus.chaos.history.operations import History, Kind, Status
from tests.kubus.chaos.histories import correct_register, read, write

LENGTH = 100


@pytest.mark.parametrize("seed", range(5))
def test_exactly_the_planted_reads_of_a_register_are_stale(seed):
    operations = correct_register(rng := random.Random(seed), 300, [Kind.READ, Kind.WRITE], 0.1)
    old = History(operations).writes("acknowledged")[0].value
    planted = [read(rng.choice([old, None]), start_s, start_s + 1) for start_s in range(100, 300, 10)]
    assert list(judge(History(operations + planted), ["linearizable"]).stale) == planted


def history_of(sizes: dict, read_only: str = "") -> History:
    """Each member is read twice a second, and has as many of the values as its function of the due number says."""
    operations = []
    for client, (member, size_of) in enumerate(sizes.items()):
        previous, fields = set(), {"key": None, "member": member, "client": client}
        for number in range(LENGTH):
            at_s, values = number / 2, set(range(size_of(number)))
            operations.append(read(list(values - previous), at_s, at_s, removed=tuple(previous - values), **fields))
            attempt, previous = write(number, at_s + 0.1, at_s + 0.2, **fields), values
            if client == 0 or member == read_only:
                operations.append(replace(attempt, value=-1, status=Status.FAILED) if client else attempt)
        operations.append(read(list(range(LENGTH)), LENGTH, LENGTH, final=True, **fields))
    return History(operations)


def having(size: int, numbers: range):
    return lambda number: size if number in numbers else number


CASES = {
    "a replica lags": ({"a": int, "b": having(50, range(51, 90))}, "", 39, (0, 0)),
    "a route sometimes reaches it": ({"service/a": having(50, range(55, 90, 5))}, "", 7, (0, 0)),
    "a server forgets its last writes": ({"a": having(47, range(50, 53))}, "", 3, (1, 0)),
    "only one read sees the loss": ({"a": having(0, range(50, 51))}, "", 1, (1, 0)),
    "a route is no other member": ({"a": having(0, range(50, 51)), "service/a": int}, "", 1, (1, 0)),
    "a member catches up with another": ({"a": int, "b": having(0, range(50, 70))}, "", 20, (0, 0)),
    "the other has only the oldest": ({"a": having(0, range(50, 53)), "b": having(9, range(10, 60))}, "", 53, (1, 0)),
    "both forget": ({"a": having(0, range(50, 53)), "b": having(0, range(51, 55))}, "", 7, (1, 0)),
    "a replica has what its leader lacks": ({"a": having(0, range(50, 53)), "b": int}, "b", 3, (0, 0)),
    "a read-only replica starts empty": ({"a": int, "b": having(0, range(50, 53))}, "b", 3, (0, 0)),
    "a route can be either": ({"service/a": having(0, range(50, 53))}, "", 3, (0, 1)),
}


@pytest.mark.parametrize(("sizes", "read_only", "stale", "anomalies_and_doubts"), CASES.values(), ids=CASES)
def test_a_set_has_lost_data_only_if_it_goes_backwards(sizes, read_only, stale, anomalies_and_doubts):
    judgement = judge(history := history_of(sizes, read_only), ["lost"])
    assert (len(judgement.stale), len(judgement.anomalies), len(judgement.doubts)) == (stale, *anomalies_and_doubts)
    assert judge(history, ["fresh"]).anomalies


def refusing_reads(history: History, member: str, start_s: float, end_s: float) -> History:
    """The member's next answer reports the values of the refused reads."""
    operations, unreported = [], []
    for each in history.operations:
        if each.kind is not Kind.READ or each.member != member:
            operations.append(each)
        elif start_s <= each.start_s < end_s:
            unreported += each.value
            operations.append(replace(each, value=None, status=Status.FAILED))
        else:
            operations.append(replace(each, value=unreported + each.value))
            unreported = []
    return History(operations)


@pytest.mark.parametrize(
    ("crash_s", "reads", "is_lost"), [(25.5, 1, False), (26, 2, True), (10, 1, True), (40, 1, True)]
)
def test_a_crash_excuses_only_one_short_answer_near_it(crash_s, reads, is_lost):
    history = history_of({"a": having(0, range(50, 50 + reads))})
    for crashed in refusing_reads(history, "a", crash_s, crash_s + 1), replace(history, restarts=(("a", crash_s),)):
        assert bool(judge(crashed, ["lost"]).anomalies) == is_lost


@pytest.mark.parametrize(
    ("crash_s", "reads", "is_stale"), [(25.5, 1, False), (26, 2, True), (23.5, 1, True), (40, 1, True)]
)
def test_only_the_last_answer_before_a_crash_may_lack_the_latest_write(crash_s, reads, is_stale):
    history = history_of({"a": having(49, range(50, 50 + reads))})
    for crashed in refusing_reads(history, "a", crash_s, crash_s + 1), replace(history, restarts=(("a", crash_s),)):
        assert bool(judge(crashed, ["fresh"]).anomalies) == is_stale


@pytest.mark.parametrize(
    ("crash_s", "empty_s", "unclear", "outcome"),
    [
        (11, [10.5], "nothing", "passed"),
        (11, [10.5, 11.5], "nothing", "inconclusive"),
        (25, [10.5], "nothing", "inconclusive"),
        (11, [10.5], "", "failed"),  # the second attempt was empty too
    ],
)
def test_a_crash_excuses_only_one_empty_answer_for_a_register(crash_s, empty_s, unclear, outcome):
    operations = [write(at_s, at_s, at_s + 0.1) for at_s in range(30)]
    operations += [read(at_s, at_s + 0.2, at_s + 0.3) for at_s in range(30)]
    operations += [read(None, at_s, at_s + 0.1, unclear=unclear) for at_s in empty_s]
    found = judge(History(operations, restarts=(("a", crash_s),)), ["linearizable"])
    assert ("failed" if found.anomalies else "inconclusive" if found.unproved else "passed") == outcome


def test_only_a_restarted_member_may_be_empty_while_the_other_is_down():
    history = refusing_reads(history_of({"a": int, "b": having(0, range(50, 53))}), "a", 24, 28)
    assert judge(history, ["lost"]).anomalies
    assert not judge(replace(history, restarts=(("b", 26.0),)), ["lost"]).anomalies


def test_a_member_is_no_read_only_replica_if_all_have_accepted_writes():
    history = refusing_reads(history_of({"a": int, "b": having(0, range(50, 53))}, "b"), "a", 24, 28)
    assert not judge(history, ["lost"]).anomalies
    history.operations.append(write(0, 0.05, 0.06, key=None, member="b"))
    (loss,) = judge(history, ["lost"]).anomalies
    assert loss.summary.startswith("b lost ")


def test_a_users_check_gets_only_the_final_reads():
    assert not judge(history_of({"a": int}), ["fresh", lambda history: len(history.reads()) == 1]).anomalies


def test_a_loss_mentions_reads_that_look_limited_to_a_page():
    writes = [write(value, value, value, key=None) for value in range(20)]
    for size, has_hint in (2, True), (1, False):
        reads = [read([0, 1][:size], at_s, at_s, key=None, removed=(), size=size) for at_s in range(2, 20)]
        (loss,) = judge(History([*writes, *reads, read([0, 1], 30, 30, key=None, final=True)]), ["lost"]).anomalies
        assert ("every page" in loss.summary) == has_hint
