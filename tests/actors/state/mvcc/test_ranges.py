"""Every kind of read at every revision, before and after compaction, pruning, packing and a snapshot."""

import itertools

import msgspec
import pytest
from crc32c import crc32c

from kubus.actors.state.messages import KeyValue, Range
from kubus.actors.state.mvcc.keyspace_hash import collect_versions_to_hash
from kubus.actors.state.mvcc.store import SORT_TARGETS, Store
from kubus.actors.state.mvcc.versions import PackedKeyValue, unpacked
from kubus.bus.errors import RemoteError
from kubus.runtime import packing
from tests.actors.state.mvcc.sample_history import LAST, sample, through_snapshot

RANGES = [(b"a", b""), (b"e", b""), (b"a", b"\0"), (b"b", b"d"), (b"d", b"e"), (b"e", b"\0"), (b"d", b"b")]


def assert_reads(store, model, wanted):
    result = store.range(wanted)
    assert (result.kvs, result.count, result.more) == model.range(wanted), wanted


def refusal(call, *arguments):
    with pytest.raises(RemoteError) as refused:
        call(*arguments)
    return refused.value.kind, refused.value.detail


@pytest.mark.parametrize("revision", [0, 1, 4, 5, 6, 7, LAST - 1, LAST])
@pytest.mark.parametrize("bystanders", [0, 20], ids=["more changes than keys", "more keys than changes"])
def test_every_read_agrees_with_the_model(revision, bystanders):
    machine, model = sample(bystanders=bystanders)
    for (key, end), limit, target, descending in itertools.product(RANGES, (0, 1, 3), SORT_TARGETS, (False, True)):
        assert_reads(machine.store, model, Range(key, end, limit, revision, sort_target=target, descending=descending))
    for (key, end), limit, is_count in itertools.product(RANGES, (0, 1), (False, True)):
        assert_reads(machine.store, model, Range(key, end, limit, revision, not is_count, is_count))


@pytest.mark.parametrize("revision", [0, 1500])
@pytest.mark.parametrize("options", [{"limit": 2}, {"count_only": True}])
def test_a_page_or_a_count_does_not_visit_the_whole_range(revision, options):
    visited = set()

    class Key(bytes):
        def __hash__(self):
            visited.add(bytes(self))
            return super().__hash__()

    store = Store()
    for number in range(1, 201):
        store.put(Key(b"%03d" % number), b"")
    store.commit()
    store.skip_to_revision(1500)
    store.put(b"later", b"")
    store.commit()
    visited.clear()
    assert store.range(Range(b"0", b"3", revision=revision, **options)).count == 200
    assert len(visited) < 10


def test_only_revisions_from_the_compaction_to_now_can_be_read_or_compacted():
    store = sample()[0].store
    store.compact(2)
    assert refusal(store.check_readable, 1) == ("compacted", {"compact_revision": 2})
    store.compact(5)
    for call, revision in ((store.check_readable, 4), (store.compact, 4), (store.compact, 5)):
        assert refusal(call, revision) == ("compacted", {"compact_revision": 5})
    for call in (store.check_readable, store.compact, lambda revision: collect_versions_to_hash(store, revision)):
        assert refusal(call, LAST + 1) == ("future_revision", None)
    store.compact(LAST)
    assert (store.compact_revision, store.revision) == (LAST, LAST)


def test_a_store_without_any_change_since_its_compaction_can_be_read():
    machine, model = sample()
    machine.store.skip_to_revision(99)
    machine.store.history.prune(100)
    assert machine.store.range(Range(b"a", revision=99)).kvs == [model.at[LAST][b"a"]]


def test_a_part_of_the_history_ends_with_a_whole_revision():
    machine, model = sample()
    for start, limit in itertools.product(range(1, LAST + 1), range(1, 7)):
        rest = [kv for revision, kv in model.changes if revision >= start]
        expected = [kv for kv in rest if kv.mod_revision <= rest[:limit][-1].mod_revision]
        assert machine.store.history.changes_between(start, limit) == expected
        assert machine.store.history.count_since(start) == len(rest)


def assert_has_history(store, model, compact_revision):
    for revision in range(max(1, compact_revision), model.revision + 1):
        assert_reads(store, model, Range(b"a", b"\0", revision=revision))
    changes = [kv for revision, kv in model.changes if revision >= compact_revision]
    assert store.history.changes_since(compact_revision) == changes
    for kv in changes:
        is_known = kv.mod_revision > compact_revision
        assert store.previous_version(kv) == (model.at[kv.mod_revision - 1].get(kv.key) if is_known else None)
        later = [each for each in changes if each.key == kv.key and each.mod_revision >= kv.mod_revision]
        assert store.history.versions_since(kv.key, kv.mod_revision) == [
            each for each in later if each != store.get(kv.key)
        ]


def superseded_bytes(model, compact_revision):
    """Return the size of all versions that can be read or watched, without the current ones."""
    needed = {kv for revision, kv in model.changes if revision >= compact_revision}
    needed |= set(model.at[max(1, compact_revision)].values())
    return sum(len(kv.key) + len(kv.value) for kv in needed - set(model.at[model.revision].values()))


@pytest.mark.parametrize("limit", [1, 3, 100])
@pytest.mark.parametrize("revisions", [[1], [4], [5], [5, 6], [5, 7], [4, 8], [8, 9], [LAST], [2, 3, 5, 8, LAST]])
def test_pruning_frees_exactly_what_compaction_has_made_unreadable(revisions, limit):
    machine, model = sample()
    store = machine.store
    assert store.history.superseded_bytes == superseded_bytes(model, 0)
    for revision in revisions:
        store.compact(revision)
        for _ in range(LAST + 1):
            length, has_more = len(store.history), store.history.prune(limit)
            assert length - len(store.history) <= limit + 4, "a step is longer only to finish a revision"
            assert_has_history(store, model, revision)
            if not has_more:
                break
        assert not store.history.prune(limit)
        assert store.history.superseded_bytes == superseded_bytes(model, revision)
        assert len(store.history) == sum(each >= revision for each, _ in model.changes)


def test_pruning_a_deletion_keeps_the_version_that_follows_it():
    store = Store()
    for value in (b"first", None, b"second", b"third"):  # revisions 2 to 5
        store.put(b"k", value) if value else store.delete(b"k")
        store.commit()
    store.compact(4)
    store.history.prune(100)
    assert store.range(Range(b"k", revision=4)).kvs == [KeyValue(b"k", b"second", 4, 4, 1)]


def test_a_compaction_during_pruning_leaves_nothing_behind():
    machine, model = sample()
    history = machine.store.history
    for revision in (5, 6, 9):
        machine.store.compact(revision)
        history.prune(1)
    history.prune(100)
    assert history.superseded_bytes == superseded_bytes(model, 9)
    assert list(history.merge_deleted_keys([], (b"a", None), False)) == []


@pytest.mark.parametrize("compact_revision", range(LAST + 1))
def test_a_snapshot_has_the_same_keys_history_leases_and_sizes(compact_revision):
    machine, model = sample()
    if compact_revision:
        machine.store.compact(compact_revision)
    store = Store()
    store.put(b"replaced", b"")
    store.replace_content(through_snapshot(machine).store)
    assert_has_history(store, model, compact_revision)
    current = [kv for _, kv in sorted(model.at[LAST].items())]
    assert (store.revision, store.compact_revision) == (LAST, compact_revision)
    assert (store.current_key_values(), len(store)) == (current, 4)
    assert store.live_bytes == machine.store.live_bytes == sum(len(kv.key) + len(kv.value) for kv in current)
    assert store.history.superseded_bytes == superseded_bytes(model, compact_revision)
    assert [(lease, store.leases.ttl_s(lease), store.leases.keys(lease)) for lease in store.leases.ids()] == [
        (7, 70, [b"a", b"c"]),
        (8, 80, [b"b"]),
    ]
    store.put(b"e", b"")
    assert store.commit() == [KeyValue(b"e", b"", LAST + 1, LAST + 1, 1)]
    store.compact(LAST + 1)
    store.history.prune(100)
    assert store.history.superseded_bytes == 0


@pytest.mark.parametrize("compact_revision", [0, 5, LAST])
def test_the_hash_covers_the_versions_at_the_compaction_in_key_order_and_then_each_change(compact_revision):
    machine, model = sample()
    if compact_revision:
        machine.store.compact(compact_revision)
    for store in (machine.store, through_snapshot(machine).store):
        for revision in (0, *range(max(1, compact_revision), LAST + 1)):
            versions = [kv for _, kv in sorted(model.at[max(1, compact_revision)].items())]
            versions += [kv for each, kv in model.changes if compact_revision < each <= (revision or LAST)]
            found = collect_versions_to_hash(store, revision)
            assert (found.revision, found.compact_revision) == (revision or LAST, compact_revision)
            assert found.hash() == crc32c(b"".join(map(msgspec.msgpack.encode, versions)))


def replica(number):
    return b'{"name":"%d","spec":"%s"}' % (number, b"x" * 2000)


def packed_keys(store):
    for _ in store.pack_values():
        pass
    return sorted({kv.key for kv in store.latest_and_oldest_versions() if isinstance(kv, PackedKeyValue)})


def test_a_large_store_packs_its_values_and_reads_them_unchanged(monkeypatch):
    store, keys = Store(), [b"%d" % number for number in range(8)]
    store.leases.grant(7, 60)
    for key in (*keys, b"4", *keys[5:]):  # revisions 2 to 13
        store.put(key, replica(store.revision), 7)
        store.commit()
    before = store.current_key_values()
    store.compact(12)
    monkeypatch.setattr(packing, "MIN_COLLECTION_BYTES", store.live_bytes + 1)
    assert packed_keys(store) == []
    monkeypatch.setattr(packing, "MIN_COLLECTION_BYTES", store.live_bytes)
    assert packed_keys(store) == keys[2:], "the first two give the template"
    assert store.current_key_values() == list(map(store.get, keys)) == before
    for wanted in (Range(b"0", b"9"), Range(b"0", b"9", sort_target="create"), Range(b"0", b"7", revision=12)):
        assert store.range(wanted).kvs == before[: 7 if wanted.revision else 8]
    assert sorted(map(unpacked, store.versions_at_compaction()), key=lambda kv: kv.key)[:7] == before[:7]
    assert (store.put(b"2", b""), store.delete(b"3")) == (before[2], before[3])


def test_a_key_can_be_deleted_while_the_store_is_packed(monkeypatch):
    monkeypatch.setattr(packing, "MIN_COLLECTION_BYTES", 0)
    monkeypatch.setattr(packing, "DOCUMENTS_PER_STEP", 1)
    store = Store()
    for number in range(3):
        store.put(b"%d" % number, replica(number))
    store.commit()
    store.skip_to_revision(9)
    store.history.prune(3)
    steps = store.pack_values()
    next(steps)
    deleted = store.delete(b"2")
    store.commit()
    assert list(steps)
    assert store.get(b"2") is None
    assert store.range(Range(b"2", revision=9)).kvs == [deleted]
    assert list(store.pack_values()) == [], "no value is examined twice"
