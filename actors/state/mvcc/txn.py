"""Atomic transactions, which compare, then read and write at one revision.

`validate_txn` validates a transaction without a store, before it is proposed. `run_txn` has three steps. It evaluates
all compares, including nested ones, against the state before the transaction. It then rejects operations that cannot
succeed, such as those with a revoked lease or a compacted revision. Finally it executes, which cannot fail.

A read sees the earlier writes of its transaction. As in etcd, a key may be written only once per transaction.
"""

import operator
from collections.abc import Callable, Sequence
from typing import NamedTuple

from kubus.actors.state import errors
from kubus.actors.state.messages import (
    MAX_TXN_OPERATIONS,
    Compare,
    DeleteRange,
    DeleteRangeResult,
    KeyValue,
    Operation,
    Put,
    PutResult,
    Range,
    Result,
    Txn,
    TxnResult,
)
from kubus.actors.state.mvcc.store import SORT_TARGETS, KeyBounds, Store, is_within_bounds, key_bounds

_COMPARE_FIELD_GETTERS: dict[str, Callable[[KeyValue], int | bytes]] = {
    "value": operator.attrgetter("value"),
    "version": operator.attrgetter("version"),
    "create": operator.attrgetter("create_revision"),
    "mod": operator.attrgetter("mod_revision"),
    "lease": operator.attrgetter("lease"),
}
_COMPARE_OPERATORS: dict[str, Callable[[int | bytes, int | bytes], bool]] = {
    "=": operator.eq,
    "!=": operator.ne,
    "<": operator.lt,
    ">": operator.gt,
}
_MISSING_KEY_VALUE = KeyValue(b"", b"", 0, 0, 0)
_EMPTY_PUT_RESULT = PutResult(None)


# Checking, without a store


def validate_txn(txn: Txn) -> None:
    """Raise if a transaction is invalid regardless of the store's content."""
    _check_operation_counts(txn, MAX_TXN_OPERATIONS)
    _check_txn_fields(txn)
    for branch in (txn.success, txn.failure):
        if len(branch) > 1:
            _collect_writes(branch)
        elif branch and isinstance(branch[0], Txn):
            validate_txn(branch[0])


def is_read_only(txn: Txn) -> bool:
    """Return whether no branch of a transaction writes, so that it needs no log entry."""
    for branch in (txn.success, txn.failure):
        for each in branch:
            if type(each) is not Range and not (type(each) is Txn and is_read_only(each)):
                return False
    return True


def has_put(txn: Txn) -> bool:
    """Return whether any branch of a transaction puts a key."""
    return any(
        isinstance(each, Put) or (isinstance(each, Txn) and has_put(each)) for each in (*txn.success, *txn.failure)
    )


def validate_range(wanted: Range) -> None:
    """Raise INVALID if a range request is malformed."""
    if not wanted.key:
        raise errors.invalid("key is not provided")
    if wanted.sort_target not in SORT_TARGETS:
        raise errors.invalid(f"sort target must be one of {', '.join(sorted(SORT_TARGETS))}, not {wanted.sort_target}")
    if wanted.limit < 0 or wanted.revision < 0:
        raise errors.invalid(f"limit and revision must not be negative: {wanted.limit}, {wanted.revision}")


def _check_operation_counts(txn: Txn, most: int) -> None:
    count = max(len(txn.compare), len(txn.success), len(txn.failure))
    if count > most:
        raise errors.too_many_operations(MAX_TXN_OPERATIONS - most + count)
    for branch in (txn.success, txn.failure):
        for each in branch:
            if type(each) is Txn:
                _check_operation_counts(each, most - count)


def _check_txn_fields(txn: Txn) -> None:
    for compare in txn.compare:
        _check_compare(compare)
    for branch in (txn.success, txn.failure):
        for each in branch:
            if isinstance(each, Txn):
                _check_txn_fields(each)
            elif type(each) is Range:
                validate_range(each)
            elif not each.key:
                raise errors.invalid("key is not provided")


def _check_compare(compare: Compare) -> None:
    if not compare.key:
        raise errors.invalid("a transaction condition has no key")
    if compare.target not in _COMPARE_FIELD_GETTERS:
        raise errors.invalid(f"compare target must be one of {', '.join(_COMPARE_FIELD_GETTERS)}, not {compare.target}")
    if compare.result not in _COMPARE_OPERATORS:
        raise errors.invalid(f"compare result must be one of {' '.join(_COMPARE_OPERATORS)}, not {compare.result}")
    if isinstance(compare.operand, bytes) != (compare.target == "value"):
        raise errors.invalid(f"cannot compare a key's {compare.target} with {compare.operand!r}")


def _collect_writes(operations: list[Operation]) -> tuple[set[bytes], list[KeyBounds]]:
    """Return the keys that the operations may put and the ranges that they may delete. Raises DUPLICATE_KEY."""
    puts: set[bytes] = set()
    deletes: list[KeyBounds] = []
    for each in operations:
        if isinstance(each, Put):
            _merge_disjoint_writes(puts, deletes, {each.key}, [])
        elif isinstance(each, DeleteRange):
            _merge_disjoint_writes(puts, deletes, set(), [_deleted_key_range(each)])
        elif isinstance(each, Txn):
            # Only one branch runs, so the branches may overlap each other but not the surrounding operations.
            then_puts, then_deletes = _collect_writes(each.success)
            else_puts, else_deletes = _collect_writes(each.failure)
            _merge_disjoint_writes(puts, deletes, then_puts | else_puts, then_deletes + else_deletes)
    return puts, deletes


def _merge_disjoint_writes(
    puts: set[bytes], deletes: list[KeyBounds], more_puts: set[bytes], more_deletes: list[KeyBounds]
) -> None:
    for key in more_puts:
        if key in puts or any(is_within_bounds(key, bounds) for bounds in deletes):
            raise errors.duplicate_key(key)
    for bounds in more_deletes:
        for key in puts:
            if is_within_bounds(key, bounds):
                raise errors.duplicate_key(key)
    puts |= more_puts
    deletes += more_deletes


def _deleted_key_range(delete: DeleteRange) -> KeyBounds:
    return key_bounds(delete.key, delete.range_end) if delete.range_end else (delete.key, delete.key + b"\0")


# Execution against a store


# This runs for every write on every member, so it uses `type() is` and avoids allocations.


class _EvaluatedTxn(NamedTuple):
    """A transaction whose conditions have been evaluated, with the operations of the chosen branch."""

    succeeded: bool
    operations: list[Operation]
    nested: Sequence[_EvaluatedTxn]


def run_txn(store: Store, txn: Txn) -> TxnResult:
    """Run a validated transaction. The caller must then commit the store. If this raises, the store is unchanged."""
    decided = _evaluate_compares(store, txn)
    _check_against_store(store, decided)
    return _execute_operations(store, decided)


def _evaluate_compares(store: Store, txn: Txn) -> _EvaluatedTxn:
    succeeded = True
    for compare in txn.compare:
        if not _is_compare_true(store, compare):
            succeeded = False
            break
    operations = txn.success if succeeded else txn.failure
    for each in operations:
        if type(each) is Txn:
            return _EvaluatedTxn(
                succeeded, operations, [_evaluate_compares(store, each) for each in operations if type(each) is Txn]
            )
    return _EvaluatedTxn(succeeded, operations, ())


def _check_against_store(store: Store, decided: _EvaluatedTxn) -> None:
    """Raise if an operation names a missing lease, a missing key or an unreadable revision."""
    for each in decided.operations:
        if type(each) is Put:
            if each.lease and each.lease not in store.leases:
                raise errors.lease_not_found(each.lease)
            if (each.ignore_value or each.ignore_lease) and store.get(each.key) is None:
                raise errors.key_not_found(each.key)
        elif type(each) is Range:
            store.check_readable(each.revision)
    for nested in decided.nested:
        _check_against_store(store, nested)


def _is_compare_true(store: Store, compare: Compare) -> bool:
    """Return whether a transaction's condition holds. A condition on a key range must hold for every key."""
    if compare.range_end:
        found = [kv for key in store.keys_in(compare.key, compare.range_end) if (kv := store.get(key)) is not None]
        if found:
            return all(_evaluate_compare(compare, kv) for kv in found)
    elif (kv := store.get(compare.key)) is not None:
        return _evaluate_compare(compare, kv)
    # A value compare on a missing key is always false.
    return compare.target != "value" and _evaluate_compare(compare, _MISSING_KEY_VALUE)


def _evaluate_compare(compare: Compare, kv: KeyValue) -> bool:
    return _COMPARE_OPERATORS[compare.result](_COMPARE_FIELD_GETTERS[compare.target](kv), compare.operand)


def _execute_operations(store: Store, decided: _EvaluatedTxn) -> TxnResult:
    nested = iter(decided.nested)
    responses: list[Result] = []
    for each in decided.operations:
        if type(each) is Put:
            old = _execute_put(store, each)
            responses.append(PutResult(old) if each.prev_kv else _EMPTY_PUT_RESULT)
        elif type(each) is Range:
            responses.append(store.range(each))
        elif type(each) is DeleteRange:
            old_kvs = [store.delete(key) for key in store.keys_in(each.key, each.range_end)]
            responses.append(DeleteRangeResult(len(old_kvs), old_kvs if each.prev_kv else []))
        else:
            responses.append(_execute_operations(store, next(nested)))
    return TxnResult(decided.succeeded, responses)


def _execute_put(store: Store, put: Put) -> KeyValue | None:
    if not (put.ignore_value or put.ignore_lease):
        return store.put(put.key, put.value, put.lease)
    kept = store.get(put.key)
    assert kept is not None, (
        "the key existed when the transaction was validated, and no other operation in it writes the key"
    )
    return store.put(
        put.key, kept.value if put.ignore_value else put.value, kept.lease if put.ignore_lease else put.lease
    )
