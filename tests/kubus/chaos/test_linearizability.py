"""The linearizability checker agrees with brute force, and its counterexamples are valid and minimal."""

import random
from collections import Counter

import pytest

from kubus.chaos.history import linearizability
from kubus.chaos.history.linearizability import SearchLimitError, find_counterexample
from kubus.chaos.history.operations import Kind, Operation, Status
from tests.kubus.chaos.histories import cas, correct_register, operation, read, write


@pytest.mark.parametrize(
    "history",
    [
        [],
        [write(1, 0, 1), read(1, 2, 3)],
        [write(1, 0, 1), read(None, 1, 2)],  # equal times do not order two operations
        [write(1, 0, 5), read(None, 1, 2), read(1, 3, 4)],
        [write(1, 0, 9), write(2, 0, 9), read(2, 1, 2), read(1, 3, 4)],
        [cas(None, 1, 0, 1), cas(None, 2, 2, 3, swapped=False), read(1, 4, 5)],
        [write(1, 0, 1), write(2, 2), read(1, 3, 4), read(2, 5, 6)],
        [write(1, 0, 1), write(2, 2), read(1, 3, 4), read(1, 5, 6)],
        [write(1, 0, 1), cas(1, 2, 2), read(1, 3, 4), read(2, 90, 91)],
        [write(1, 0, 1), write(None, 2, 3), read(None, 4, 5)],
    ],
)
def test_a_valid_history_is_accepted(history):
    assert find_counterexample(history) == []


@pytest.mark.parametrize(
    "history",
    [
        [read(2, 1, 2), write(2, 5)],
        [write(1, 0, 1), read(None, 2, 3)],
        [write(1, 0, 1), write(2, 2, 3), read(1, 4, 5)],
        [write(1, 0, 9), read(1, 1, 2), read(None, 3, 4)],
        [write(1, 0, 1), write(2, 2), read(2, 3, 4), read(1, 5, 6)],
        [write(1, 0, 1), cas(1, 2, 2, 3), cas(1, 3, 4, 5)],
        [cas(None, 1, 0, 3), cas(None, 2, 1, 4)],
    ],
)
def test_the_counterexample_has_only_the_operations_that_contradict_each_other(history):
    assert find_counterexample([read(None, -2, -1), *history, write(7, 10, 11), read(7, 12, 13)]) == history


@pytest.mark.parametrize(
    ("history", "shown"),
    [
        (  # of two contradictions, the smaller one
            [write(1, 0, 1), write(2, 2, 3), read(1, 4, 5), read(9, 6, 7)],
            [read(9, 6, 7)],
        ),
        (  # a running update explains a read, although its outcome was not known yet
            [cas(None, 1, 0, 9), read(1, 1, 2), read(None, 3, 4)],
            [cas(None, 1, 0, 9, status=Status.UNKNOWN), read(1, 1, 2), read(None, 3, 4)],
        ),
        ([read(9, 0, 4), read(1, 1, 4), cas(None, 1, 4, 9)], [read(9, 0, 4)]),  # even if it has only just begun
        ([read(1, 0, 1), cas(None, 1, 2, 3)], [read(1, 0, 1)]),  # a later one does not
        ([cas(5, 1, 0, 9, swapped=False), read(1, 1, 2)], [read(1, 1, 2)]),  # nor does a mismatch
    ],
)
def test_the_counterexample_blames_no_operation_that_has_an_explanation(history, shown):
    assert find_counterexample(history) == shown


def test_a_counterexample_that_is_too_costly_to_shrink_is_shown_whole(monkeypatch):
    monkeypatch.setattr(linearizability, "MAX_SHRINK_STEPS", 0)
    history = [cas(None, 1, 0, 1), read(1, 2, 3), read(9, 4, 5)]
    assert find_counterexample(history) == history


def has_valid_order(remaining: list[Operation], value: object = None) -> bool:
    """Try every order, straight from the definition."""
    required = [each for each in remaining if each.status == "acknowledged"]
    for each in remaining:
        if each.status == "failed" or any(other.end_s < each.start_s for other in required):
            continue
        is_legal = {"write": True, "read": each.value == value, "cas": (each.expected == value) == each.swapped}
        rest = [other for other in remaining if other is not each]
        if is_legal[each.kind] and has_valid_order(rest, each.value if each.swapped else value):
            return True
    return not required


def random_history(rng: random.Random, flavor: str) -> list[Operation]:
    kinds = rng.choices([Kind.WRITE, Kind.READ, *([Kind.CAS] if flavor == "cas" else [])], k=rng.randint(2, 8))
    history, values, start_s = [], [None], 0
    for number, kind in enumerate(kinds):
        start_s += rng.randint(-2, 4)  # whole numbers, so that times are often equal
        (status,) = rng.choices(list(Status), [12, 1, 4])
        fields = {"status": status, "client": number}
        if kind is Kind.CAS:
            fields |= {"expected": rng.choice(values[-2:]), "swapped": status != "acknowledged" or rng.random() < 0.6}
        if kind is not Kind.READ:
            values.append(number if flavor == "unique" else rng.randrange(3))
        value = rng.choice(values[-3:]) if kind is Kind.READ else values[-1]
        history.append(operation(kind, value, start_s, start_s + rng.choice([0, 1, 2, 7]), **fields))
    return rng.sample(history, len(history))


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.sweep) for seed in range(1, 4))])
@pytest.mark.parametrize("flavor", ["unique", "repeated", "cas"])
def test_the_verdict_agrees_with_brute_force(flavor, seed):
    rng, verdicts = random.Random(seed), Counter()
    for _ in range(1000):
        history = random_history(rng, flavor)
        found = find_counterexample(history)
        assert has_valid_order(history) == has_valid_order(found) == (not found), history
        for needed in (each for each in found if each.kind is Kind.READ):
            assert has_valid_order([each for each in found if each is not needed]), history
        verdicts[bool(found)] += 1
    assert min(verdicts[True], verdicts[False]) > 200


@pytest.mark.parametrize("seed", range(100))
def test_a_correct_register_with_cas_is_accepted_unless_a_fault_is_planted(seed):
    history = correct_register(random.Random(seed), 60, list(Kind), 0.05)
    assert find_counterexample(history) == []
    assert find_counterexample([*history, invented := read("never written", 70, 71)]) == [invented]


def test_thousands_of_unknown_writes_of_unique_values_need_no_search():
    history = correct_register(random.Random(0), 20_000, [Kind.WRITE, Kind.READ], 0.5)
    assert find_counterexample(history, max_steps=0) == []
    old = next(each for each in history if each.kind is Kind.WRITE and each.status is Status.ACKNOWLEDGED)
    first, newer, last = find_counterexample([*history, stale := read(old.value, 9000, 9001)], max_steps=0)
    assert (first, last) == (old, stale) and old.end_s < newer.start_s < newer.end_s < stale.start_s


def test_a_search_that_gives_up_says_so():
    with pytest.raises(SearchLimitError):
        find_counterexample([*(write(number // 2, 0, 1) for number in range(40)), read(99, 2, 3)], max_steps=1000)
    with pytest.raises(SearchLimitError):
        find_counterexample([write(1, 2 * number, 2 * number + 1) for number in range(20)], max_steps=10)


def test_the_search_does_not_try_every_subset_of_the_unknown_operations():
    history = correct_register(random.Random(0), 1000, list(Kind), 0.05)
    assert find_counterexample(history, max_steps=200_000) == []
