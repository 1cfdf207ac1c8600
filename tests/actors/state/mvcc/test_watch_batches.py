"""Exactly which batches a watcher gets from its queue, from the history and after a snapshot."""

import itertools
import pickle

import pytest

from kubus.actors.state.messages import Event, KeyValue, Txn, WatchBatch
from kubus.actors.state.mvcc import watch
from kubus.actors.state.mvcc.store import Store
from kubus.actors.state.mvcc.watch import WatchHub
from kubus.actors.state.mvcc.watch_index import WatchIndex
from kubus.actors.state.state_machine.commands import TxnCommand
from kubus.bus.errors import RemoteError
from tests.actors.state.mvcc.sample_history import LAST, WRITES, apply, sample, through_snapshot

PLACES = [(b"a", b""), (b"b", b""), (b"c", b""), (b"e", b""), (b"b", b"c"), (b"b", b"e"), (b"c", b"\0")]


def contains(place, key):
    start, end = place
    return start <= key and (end == b"\0" or key < end) if end else key == start


def batches_of(watcher):
    return list(itertools.islice(iter(watcher.next_batch, None), 50))


def revisions_of(watcher):
    return [(batch.revision, [event.kv.mod_revision for event in batch.events]) for batch in batches_of(watcher)]


def write(hub, *revisions):
    """Commit one revision for each string, whose letters are keys. Each key and its value have ten bytes."""
    for keys in revisions:
        for key in keys:
            hub.store.put(key.encode(), bytes(9))
        hub.publish(hub.store.revision + 1, hub.store.commit())


def compact(hub):
    hub.store.compact(hub.store.revision)
    hub.store.history.prune(100)


@pytest.mark.parametrize("start", [0, 1, 4, 5, 6, 7])
@pytest.mark.parametrize("source", ["queue", "history", "snapshot", "queue and snapshot", "history and snapshot"])
@pytest.mark.parametrize("max_queued_events", [2, 100])
def test_every_change_from_the_start_on_is_delivered_once(source, start, max_queued_events, monkeypatch):
    monkeypatch.setattr(watch, "MAX_QUEUED_EVENTS", max_queued_events)
    (machine, _), (complete, model) = sample(5), sample()
    hub, woken = WatchHub(machine.store), set()
    watchers = {key: hub.watch(*key[0], start, key[1]) for key in itertools.product(PLACES, (False, True))}
    events = {key: [] for key in watchers}
    for key, watcher in watchers.items():
        if "history" not in source:
            events[key] += [event for batch in batches_of(watcher) for event in batch.events]
        watcher.wake = lambda key=key: woken.add(key)
    for revision in range(6, {"snapshot": 6, "queue": LAST + 1, "history": LAST + 1}.get(source, 9)):
        hub.publish(revision, apply(machine, TxnCommand(Txn([], WRITES[revision]))).changes)
    if "snapshot" in source:
        before = machine.store.revision
        machine.replace_content(through_snapshot(complete))
        hub.resume(before)
        assert woken == set(watchers)
    for (place, has_previous), watcher in watchers.items():
        assert events[place, has_previous] + [event for batch in batches_of(watcher) for event in batch.events] == [
            Event(kv, not kv.version, model.at[revision - 1].get(kv.key) if has_previous else None)
            for revision, kv in model.changes
            if revision >= (start or 6) and contains(place, kv.key)
        ]
        assert watcher.progress_batch() == WatchBatch(LAST, [])


def test_a_watch_has_no_previous_versions_unless_it_asks_and_ends_when_it_is_cancelled():
    hub = WatchHub(Store())
    write(hub, "k")
    kept, cancelled = hub.watch(b"k"), hub.watch(b"k", b"z")
    assert (len(hub), kept.next_batch()) == (2, None)
    hub.cancel(cancelled)
    write(hub, "k", "x")
    assert batches_of(kept) == [WatchBatch(4, [Event(KeyValue(b"k", bytes(9), 2, 3, 2))])]
    hub.resume(1)
    assert (len(hub), cancelled.next_batch()) == (1, None)


@pytest.mark.parametrize(("key", "start", "kind"), [(b"", 0, "invalid"), (b"k", -1, "invalid"), (b"k", 1, "compacted")])
def test_a_watch_without_a_key_or_a_readable_start_is_refused(key, start, kind):
    hub = WatchHub(Store())
    write(hub, "k")
    compact(hub)
    with pytest.raises(RemoteError) as refused:
        hub.watch(key, start_revision=start)
    assert (refused.value.kind, len(hub)) == (kind, 0)


@pytest.mark.parametrize(("start", "expected"), [(0, []), (9, [(9, [])])])
def test_a_watch_can_start_now_or_at_a_compaction_without_changes(start, expected):
    hub = WatchHub(Store())
    write(hub, "k")
    hub.store.skip_to_revision(9)
    watcher = hub.watch(b"a", b"z", start)
    assert revisions_of(watcher) == expected
    write(hub, "k")
    assert revisions_of(watcher) == [(10, [10])]


def test_a_snapshot_without_changes_or_before_the_start_delivers_nothing():
    hub = WatchHub(Store())
    current, future = hub.watch(b"k"), hub.watch(b"k", start_revision=4)
    hub.resume(1)
    assert (current.next_batch(), future.next_batch()) == (None, None)
    write(hub, "k", "k", "k")
    compact(hub)
    assert (revisions_of(current), revisions_of(future)) == ([(4, [2, 3, 4])], [(4, [4])])


@pytest.mark.parametrize("start", [0, 2], ids=["queue", "history"])
@pytest.mark.parametrize(
    ("limit", "value", "expected"),
    [
        ("MAX_BATCH_EVENTS", 2, [(3, [2, 3]), (4, [4, 4, 4]), (7, [5, 6])]),
        ("MAX_BATCH_EVENTS", 3, [(4, [2, 3, 4, 4, 4]), (7, [5, 6])]),
        ("MAX_BATCH_BYTES", 20, [(3, [2, 3]), (4, [4, 4, 4]), (7, [5, 6])]),
        ("MAX_BATCH_BYTES", 18, [(2, [2]), (3, [3]), (4, [4, 4, 4]), (5, [5]), (7, [6])]),
        ("MAX_BATCH_BYTES", 1, [(2, [2]), (3, [3]), (4, [4, 4, 4]), (5, [5]), (7, [6])]),
    ],
)
def test_a_batch_exceeds_its_limits_only_to_keep_a_revision_whole(limit, value, expected, start, monkeypatch):
    monkeypatch.setattr(watch, limit, value)
    hub = WatchHub(Store())
    watcher = hub.watch(b"a", b"x")
    write(hub, "a", "b", "abc", "a", "b", "x")
    assert revisions_of(hub.watch(b"a", b"x", start) if start else watcher) == expected


def test_a_long_history_is_scanned_in_steps_that_report_progress(monkeypatch):
    monkeypatch.setattr(watch, "MAX_CHANGES_PER_SCAN", 2)
    hub = WatchHub(Store())
    write(hub, "x", "a", "x", "xyz", "x", "x", "a")
    assert revisions_of(hub.watch(b"a", b"c", 1)) == [(3, [3]), (5, []), (7, []), (8, [8])]
    assert revisions_of(hub.watch(b"a", b"c", 7)) == [(8, [8])]
    assert revisions_of(hub.watch(b"a", b"", 1)) == [(8, [3, 8])], "a single key needs no scan"


@pytest.mark.parametrize(("limit", "value"), [("MAX_QUEUED_EVENTS", 3), ("MAX_QUEUED_BYTES", 30)])
def test_a_watcher_outlives_a_compaction_exactly_as_long_as_its_queue_has_not_overflowed(limit, value, monkeypatch):
    monkeypatch.setattr(watch, limit, value)
    hub = WatchHub(Store())
    watcher = hub.watch(b"a", b"x")
    for recovery in (None, "overflow", "snapshot"):  # each leaves the queue's full capacity
        if recovery:
            write(hub, *["a", "b", "abc"][: 3 if recovery == "overflow" else 2])
            if recovery == "snapshot":
                hub.resume(hub.store.revision)
            assert [len(batch.events) for batch in batches_of(watcher)] == [5 if recovery == "overflow" else 2]
        for revisions in (["a", "bc"], ["abcd"], ["ab", "c"]):
            write(hub, *revisions, "x")
            compact(hub)
            assert [len(batch.events) for batch in batches_of(watcher)] == [len("".join(revisions))]
    write(hub, "ab", "c", "d")
    compact(hub)
    with pytest.raises(RemoteError) as refused:
        watcher.next_batch()
    assert (refused.value.kind, refused.value.detail) == ("compacted", {"compact_revision": hub.store.revision})


def test_a_watcher_fails_if_a_snapshot_lacks_the_changes_that_it_has_missed():
    machine, _ = sample(5)
    hub = WatchHub(machine.store)
    watcher = hub.watch(b"c")
    newer, _ = sample()
    newer.store.compact(7)
    machine.replace_content(newer)
    hub.resume(5)
    with pytest.raises(RemoteError, match="revision 6 has been compacted"):
        watcher.next_batch()


def test_the_size_of_an_event_includes_its_previous_version():
    kv, previous = KeyValue(b"key", b"value", 2, 3, 2), KeyValue(b"key", b"previous", 2, 2, 1)
    assert (watch.event_bytes(Event(kv)), watch.event_bytes(Event(kv, False, previous))) == (8, 19)


def test_the_index_finds_each_watcher_of_a_key_once_while_watchers_come_and_go():
    bounds = [b"a", b"ab", b"ac", b"b", b"c", b"d"]
    places = 2 * [(start, end) for start in bounds for end in (b"", b"\0", *bounds) if not b"\0" < end <= start]
    index, present = WatchIndex(), set()
    for step in range(2 * len(places)):
        member = step * (5 if step < len(places) else 7) % len(places)  # two permutations
        (index.remove if member in present else index.add)(*places[member], member)
        present ^= {member}
        for key in (b"0", b"abc", b"z", *bounds):
            assert sorted(index.watchers_of_key(key)) == sorted(each for each in present if contains(places[each], key))
    assert pickle.dumps(index) == pickle.dumps(WatchIndex()), "nothing is left of former watchers"
