"""What each part of a transaction does, and which transactions are refused."""

import itertools

import pytest

from kubus.actors.state.messages import (
    MAX_TXN_OPERATIONS,
    Compare,
    DeleteRange,
    DeleteRangeResult,
    KeyValue,
    Put,
    PutResult,
    Range,
    RangeResult,
    Txn,
    TxnResult,
)
from kubus.actors.state.mvcc import txn
from kubus.actors.state.state_machine.commands import TxnCommand
from kubus.bus.errors import RemoteError
from tests.actors.state.mvcc.sample_history import LAST, apply, sample

TRUE, FALSE = Compare(b"a", "version", "=", 1), Compare(b"a", "version", "=", 2)
A, B = KeyValue(b"a", b"again", 7, 7, 1, 7), KeyValue(b"b", b"3", 2, 8, 3, 8)
NEXT = LAST + 1


def run(*operations):
    return apply(sample()[0], TxnCommand(Txn([], list(operations))))


def refusal(wanted):
    try:
        txn.validate_txn(wanted)
    except RemoteError as error:
        return error.kind
    return None


@pytest.mark.parametrize("target", ["value", "version", "create", "mod", "lease"])
def test_every_comparison_agrees_with_the_model(target):
    machine, model = sample()
    places = [(b"b", b""), (b"missing", b""), (b"a", b"c"), (b"aa", b"c"), (b"c", b"\0"), (b"x", b"z")]
    operands = [b"", b"3", b"6", b"z"] if target == "value" else range(NEXT + 1)
    for (key, end), result, operand in itertools.product(places, ("=", "!=", "<", ">"), operands):
        compare = Compare(key, target, result, operand, end)
        txn.validate_txn(Txn([compare], []))
        assert txn.run_txn(machine.store, Txn([compare], [])).succeeded is model.holds(compare), compare


@pytest.mark.parametrize(
    ("compares", "succeeded"), [([], True), ([TRUE, TRUE], True), ([TRUE, FALSE], False), ([FALSE, TRUE], False)]
)
def test_one_branch_runs_and_success_needs_every_comparison(compares, succeeded):
    outcome = apply(sample()[0], TxnCommand(Txn(compares, [Put(b"k", b"True")], [Put(b"k", b"False")])))
    assert outcome.result == TxnResult(succeeded, [PutResult()])
    assert outcome.changes == [KeyValue(b"k", str(succeeded).encode(), NEXT, NEXT, 1)]


def test_each_nested_transaction_takes_its_own_branch():
    inner = Txn([FALSE], [Put(b"no", b"", lease=99)], [Range(b"a"), Txn([TRUE], [Range(b"b")])])
    assert run(Put(b"k", b""), inner, Txn([TRUE], [])).result.responses == [
        PutResult(),
        TxnResult(False, [RangeResult([A], 1), TxnResult(True, [RangeResult([B], 1)])]),
        TxnResult(True, []),
    ]


def tombstone(key):
    return KeyValue(key, b"", 0, NEXT, 0)


@pytest.mark.parametrize(
    ("operation", "result", "changes"),
    [
        (Put(b"k", b"v", 7, prev_kv=True), PutResult(None), [KeyValue(b"k", b"v", NEXT, NEXT, 1, 7)]),
        (Put(b"b", b"v"), PutResult(None), [KeyValue(b"b", b"v", 2, NEXT, 4, 0)]),
        (Put(b"b", b"v", 7, prev_kv=True), PutResult(B), [KeyValue(b"b", b"v", 2, NEXT, 4, 7)]),
        (Put(b"b", b"v", 7, True, ignore_value=True), PutResult(B), [KeyValue(b"b", b"3", 2, NEXT, 4, 7)]),
        (Put(b"b", b"v", ignore_lease=True), PutResult(None), [KeyValue(b"b", b"v", 2, NEXT, 4, 8)]),
        (Put(b"b", b"", ignore_value=True, ignore_lease=True), PutResult(None), [KeyValue(b"b", b"3", 2, NEXT, 4, 8)]),
        (DeleteRange(b"a"), DeleteRangeResult(1, []), [tombstone(b"a")]),
        (DeleteRange(b"a", b"c", prev_kv=True), DeleteRangeResult(2, [A, B]), [tombstone(b"a"), tombstone(b"b")]),
        (DeleteRange(b"e"), DeleteRangeResult(0, []), []),
        (Range(b"a", b"c"), RangeResult([A, B], 2), []),
    ],
)
def test_an_operation_has_its_result_and_only_a_change_takes_a_revision(operation, result, changes):
    outcome = run(operation)
    assert (outcome.result, outcome.changes) == (TxnResult(True, [result]), changes)
    assert outcome.revision == (NEXT if changes else LAST)


@pytest.mark.parametrize(
    ("operation", "kind", "subject"),
    [
        (Put(b"k", b"", lease=99), "lease_not_found", "99"),
        (Put(b"missing", b"", ignore_value=True), "key_not_found", "missing"),
        (Put(b"missing", b"", ignore_lease=True), "key_not_found", "missing"),
        (Range(b"a", revision=NEXT), "future_revision", f"revision {NEXT} "),
    ],
)
def test_an_operation_that_cannot_succeed_prevents_the_writes_before_it(operation, kind, subject):
    for failing in (operation, Txn([FALSE], [], [Txn([], []), Txn([], [operation])])):
        machine, _ = sample()
        outcome = apply(machine, TxnCommand(Txn([], [DeleteRange(b"a"), failing])))
        assert (outcome.result.kind, outcome.revision, outcome.changes, machine.store.get(b"a")) == (kind, LAST, [], A)
        assert subject in outcome.result.message


def placements(*operations):
    """Return transactions with the operations in each branch, directly and nested."""
    direct = [Txn([], list(operations)), Txn([], [], list(operations))]
    nested = [[*before, each] for each in direct for before in ([], [Range(b"k")])]
    return [*direct, *(Txn([], each) for each in nested), *(Txn([], [], each) for each in nested)]


@pytest.mark.parametrize(
    ("operation", "is_read_only", "has_put"),
    [(Range(b"k"), True, False), (DeleteRange(b"k"), False, False), (Put(b"k", b""), False, True)],
)
def test_writes_are_found_in_every_branch(operation, is_read_only, has_put):
    for wanted in placements(operation):
        assert (txn.is_read_only(wanted), txn.has_put(wanted), refusal(wanted)) == (is_read_only, has_put, None)


@pytest.mark.parametrize(
    ("operations", "kind"),
    [
        ([Range(b"")], "invalid"),
        ([Range(b"k", revision=-1)], "invalid"),
        ([Range(b"k", limit=1, revision=1, sort_target="value")], None),
        ([Put(b"", b"")], "invalid"),
        ([Txn([TRUE, Compare(b"", "mod", "=", 0)], [])], "invalid"),
        ([Put(b"k", b""), Put(b"other", b""), Put(b"k", b"")], "duplicate_key"),
        ([DeleteRange(b"k"), DeleteRange(b"other"), Put(b"k", b"")], "duplicate_key"),
        ([Txn([], [], [DeleteRange(b"k")]), Put(b"k", b"")], "duplicate_key"),
        ([Put(b"z", b""), DeleteRange(b"k", b"\0")], "duplicate_key"),
        ([DeleteRange(b"k"), Put(b"k\0", b""), Put(b"l", b""), Range(b"l")], None),
        ([Put(b"l", b""), DeleteRange(b"k", b"l")], None),
        ([Txn([], [Put(b"k", b"")], [DeleteRange(b"k")])], None),
        ([Range(b"k")] * (MAX_TXN_OPERATIONS + 1), "too_many_operations"),
    ],
)
def test_every_branch_is_validated(operations, kind):
    assert {refusal(wanted) for wanted in placements(*operations)} == {kind}


def test_nested_operations_count_together_with_those_around_them():
    def nested(count):
        return Txn([TRUE] * 100, [], [Txn([], [Range(b"k")] * count)])

    assert refusal(nested(MAX_TXN_OPERATIONS - 100)) is None
    with pytest.raises(RemoteError, match=f": {MAX_TXN_OPERATIONS + 2}, at most"):
        txn.validate_txn(nested(MAX_TXN_OPERATIONS - 98))
