"""The commands of the log, and the cache that makes their retries harmless."""

import pytest

from kubus.actors.state.messages import (
    DeleteRangeResult,
    KeyValue,
    Put,
    PutResult,
    Range,
    RangeResult,
    Txn,
    TxnResult,
)
from kubus.actors.state.state_machine import response_cache
from kubus.actors.state.state_machine.commands import (
    CompactCommand,
    GrantCommand,
    RevokeCommand,
    SkipRevisionsCommand,
    TxnCommand,
    decode_command,
    encode_command,
)
from kubus.actors.state.state_machine.machine import CommandOutcome, StateMachine
from kubus.actors.state.state_machine.response_cache import RESPONSE_OVERHEAD_BYTES, CachedResponse, ResponseCache
from tests.actors.state.mvcc.sample_history import apply, through_snapshot

PUT = Txn([], [Put(b"k", b"v")])
DONE = TxnResult(True, [PutResult()])


@pytest.mark.parametrize(
    ("data", "command"),
    [
        (b"\x92\xa3txn\x93\xa3txn\x90\x90", TxnCommand(Txn([], []), "", -1)),
        (b"\x94\xa3txn\x93\xa3txn\x90\x90\xa2id\x05", TxnCommand(Txn([], []), id="id", repeats_since=5)),
        (b"\x92\xa7compact\x05", CompactCommand(5)),
        (b"\x93\xa5grant\x07\x3c", GrantCommand(lease=7, ttl_s=60, id="")),
        (b"\x92\xa6revoke\x07", RevokeCommand(7)),
        (b"\x93\xa4skip\x05\x09", SkipRevisionsCommand(restored_revision=5, revision=9)),
    ],
)
def test_the_commands_in_existing_logs_stay_readable(data, command):
    assert decode_command(data) == decode_command(encode_command(command)) == command


def test_entries_are_applied_in_order_and_a_refused_one_counts():
    machine = StateMachine()
    assert machine.apply(1, CompactCommand(1)) == CommandOutcome(None, 1, [])
    assert machine.apply(2, CompactCommand(1)).result.kind == "compacted"
    machine.skip(3)
    for index in (3, 5):
        for call in (machine.skip, lambda index: machine.apply(index, TxnCommand(PUT))):
            with pytest.raises(AssertionError):
                call(index)
    assert (machine.applied, machine.store.revision, machine.store.compact_revision) == (3, 1, 1)


def test_revisions_are_skipped_only_from_the_restored_revision():
    machine = StateMachine()
    apply(machine, TxnCommand(PUT))
    skips = [SkipRevisionsCommand(*each) for each in ((1, 50), (3, 60), (2, 70), (2, 80))]
    assert [apply(machine, skip).revision for skip in skips] == [2, 2, 70, 70]
    assert (machine.store.compact_revision, apply(machine, TxnCommand(PUT)).revision) == (70, 71)


@pytest.mark.parametrize("is_restored", [False, True])
def test_a_retry_gets_the_first_outcome_and_changes_nothing(is_restored):
    machine = StateMachine()
    for command in (GrantCommand(7, 60, "grant"), TxnCommand(PUT, "put"), TxnCommand(PUT), TxnCommand(PUT)):
        apply(machine, command)
    if is_restored:
        restored, machine = through_snapshot(machine), StateMachine()
        machine.replace_content(restored)
    assert machine.apply(5, TxnCommand(PUT, "put", 1)) == CommandOutcome(DONE, 2, [])
    assert machine.apply(6, GrantCommand(8, 60, "grant")) == CommandOutcome(None, 1, [])
    assert (machine.store.revision, machine.store.leases.ids(), len(machine.answers)) == (4, [7], 2)


def test_a_request_that_changed_nothing_runs_again():
    machine = StateMachine()
    read, leased = TxnCommand(Txn([], [Range(b"k")]), "read"), TxnCommand(Txn([], [Put(b"k", b"", 7)]), "put")
    for command in (read, leased, GrantCommand(7, 60)):
        apply(machine, command)
    assert (apply(machine, leased).revision, apply(machine, read).result.responses[0].count) == (2, 1)


@pytest.mark.parametrize(
    ("evicted", "repeats_since", "is_refused"),
    [(0, 0, False), (2, -1, False), (2, 0, True), (2, 3, True), (2, 4, False)],
)
def test_a_retry_is_refused_if_its_first_outcome_may_have_been_evicted(evicted, repeats_since, is_refused, monkeypatch):
    monkeypatch.setattr(response_cache, "MAX_CACHED_RESPONSES", 2)
    machine = StateMachine()
    for number in range(2 + evicted):  # revisions from 2 on
        apply(machine, TxnCommand(PUT, f"id-{number}"))
    assert [each.id for each in machine.answers.all_responses()] == [f"id-{evicted}", f"id-{evicted + 1}"]
    for each in (through_snapshot(machine), machine):
        outcome = apply(each, TxnCommand(PUT, "id-unknown", repeats_since))
        assert (outcome.result.kind == "unknown_outcome" and not outcome.changes) if is_refused else outcome.changes


KV = KeyValue(b"key", b"value", 2, 2, 1)
ALL_KINDS = [PutResult(KV), PutResult(), RangeResult([KV, KV], 2), DeleteRangeResult(1, [KV])]


@pytest.mark.parametrize(
    ("result", "responses", "versions"),
    [
        (None, 1, 0),
        (TxnResult(True, ALL_KINDS), 1, 4),
        (TxnResult(True, [PutResult(KV), TxnResult(True, ALL_KINDS)]), 2, 5),
    ],
)
@pytest.mark.parametrize(("missing_bytes", "kept"), [(0, 3), (1, 2)])
def test_the_oldest_responses_are_evicted_by_size(result, responses, versions, missing_bytes, kept, monkeypatch):
    size_bytes = (responses + versions) * RESPONSE_OVERHEAD_BYTES + versions * len(b"keyvalue")
    monkeypatch.setattr(response_cache, "MAX_CACHE_BYTES", 3 * size_bytes - missing_bytes)
    cache, expected = ResponseCache(), [CachedResponse(str(revision), revision, result) for revision in range(6)]
    cache.load(expected[:2], -1)
    for each in expected[2:]:
        cache.put(each.id, each.revision, result)
    assert (cache.all_responses(), cache.forgotten_revision) == (expected[-kept:], 5 - kept)


def test_a_large_response_evicts_as_many_as_it_needs(monkeypatch):
    monkeypatch.setattr(response_cache, "MAX_CACHE_BYTES", 4 * RESPONSE_OVERHEAD_BYTES)
    cache = ResponseCache()
    for revision in range(4):
        cache.put(str(revision), revision, None)
    cache.put("large", 4, TxnResult(True, [PutResult(KV)]))
    assert [each.id for each in cache.all_responses()] == ["3", "large"]
