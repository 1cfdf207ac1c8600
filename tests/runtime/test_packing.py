"""Packed documents are unchanged for every reader, in the datastore and in the API server's cache."""

import random
import sys

import msgspec
import orjson
import pytest

from kubus.actors.apiserver.storage.cache.entry import Entry, PackedEntry
from kubus.actors.apiserver.storage.cache.resource_cache import WINDOW_S, ResourceCache
from kubus.actors.state.messages import Range
from kubus.actors.state.mvcc.keyspace_hash import collect_versions_to_hash
from kubus.actors.state.mvcc.versions import PackedKeyValue
from kubus.actors.state.snapshots import image
from kubus.actors.state.state_machine.machine import StateMachine
from kubus.runtime import packing

PREFIX = b"/registry/pods/"


@pytest.fixture
def every_collection_is_large(monkeypatch):
    monkeypatch.setattr(packing, "MIN_COLLECTION_BYTES", 0)
    monkeypatch.setattr(packing, "DOCUMENTS_PER_STEP", 3)
    monkeypatch.setattr(packing, "DOCUMENTS_PER_BATCH", 20)


def replica(number: int, phase: str = "Running") -> bytes:
    metadata = {"resourceVersion": "", "name": f"pod-{number}", "annotations": {"note": '100% "%b" ' * 150}}
    return orjson.dumps({"kind": "Pod", "metadata": metadata, "status": {"phase": phase}})


@pytest.mark.parametrize("seed", range(20))
def test_any_bytes_are_restored(seed):
    rng, packer, count = random.Random(seed), packing.Packer(), 0
    pieces = [b'"', b"%", b"%b", b"%%", b"\\", b"\0", b"\xff", b"", b"x" * 50]
    original = rng.choices(pieces, k=600)
    changing = rng.sample(range(len(original)), 2)
    for _ in range(200):
        others = pieces if rng.random() < 0.1 else pieces[1:]  # a quote shifts all later tokens
        document = b"".join(rng.choice(others) if at in changing else piece for at, piece in enumerate(original))
        if packed := packer.pack(document):
            assert packing.unpack(*packed) == document
            count += 1
    assert count > 50


def test_replicas_share_one_template_and_keep_only_their_own_strings():
    packer = packing.Packer()
    packed = [packer.pack(replica(number)) for number in range(100)][2:]
    assert len({id(template) for template, _ in packed}) == 1
    assert packed[-1][1] == ((0, 1), b'{"pod-99')


def test_a_repeated_string_is_kept_once_and_long_parts_avoid_the_c_heap():
    packer, shared = packing.Packer(), "x" * 9000
    documents = [orjson.dumps([shared, *[f"{number:600}", f"time-{number}"] * 3]) for number in range(10)]
    packed = [packer.pack(document) for document in documents][2:]
    assert [packing.unpack(*each) for each in packed] == documents[2:]
    order, *chunks = packed[-1][1]
    assert order is packed[0][1][0]
    assert b"".join(chunks).count(b"time-9") == 1
    assert [sys.getsizeof(chunk) for chunk in chunks] == [512, 163]  # CPython's own allocator holds up to 512 bytes


def test_alternating_variants_of_the_same_length_each_get_a_template():
    packer, managers = packing.Packer(), ["kubelet" * 100, "controller" * 100]
    documents = [orjson.dumps([f"pod-{number}", *managers[:: (-1) ** number]]) for number in range(100)]
    packed = [packer.pack(document) for document in documents][4:]
    assert [packing.unpack(*each) for each in packed] == documents[4:]
    assert len({template for template, _ in packed}) == 2


def test_unlike_documents_stay_unpacked():
    rng, packer = random.Random(1), packing.Packer()
    assert not any(packer.pack(orjson.dumps({"data": rng.randbytes(1000).hex()})) for _ in range(20))


def read_history(history, key, revision):
    changes = history.changes_since(revision), history.changes_between(revision, 7)
    return changes, history.versions_since(key, revision), history.superseded_bytes


@pytest.mark.parametrize("seed", range(5))
def test_a_store_that_packs_answers_like_one_that_does_not(every_collection_is_large, seed):
    rng, machines = random.Random(seed), [StateMachine(), StateMachine()]
    packs, plain = stores = [machine.store for machine in machines]
    steps, most_packed, most_packed_past = iter(()), 0, 0
    for turn in range(400):
        number = rng.randrange(40)
        key = b"/%d" % number
        if plain.get(key) and rng.random() < 0.2:
            assert packs.delete(key) == plain.delete(key)
        else:
            value = replica(number, rng.choice(["Pending", "Running"]))
            assert packs.put(key, value) == plain.put(key, value)
        changes = [store.commit() for store in stores]
        assert packs.previous_version(changes[0][0]) == plain.previous_version(changes[1][0])
        if turn % 50 == 49:
            for store in stores:
                store.compact(store.revision - 35)
                store.history.prune(turn // 5)
        if next(steps, "ended") == "ended":  # so writes also happen during the packing
            steps = packs.pack_values()
        revision, target = rng.randint(plain.compact_revision, plain.revision), rng.choice(["key", "value"])
        for wanted in (Range(key, revision=revision), Range(b"/", b"0", revision=revision, sort_target=target)):
            assert packs.range(wanted) == plain.range(wanted)
        assert read_history(packs.history, key, revision) == read_history(plain.history, key, revision)
        past = [kv for versions in packs.history._past.values() for kv in versions]
        most_packed_past = max(most_packed_past, sum(isinstance(kv, PackedKeyValue) for kv in past))
        most_packed = max(most_packed, sum(isinstance(kv, PackedKeyValue) for kv in packs._live.values()))
    assert most_packed_past >= 15
    assert most_packed >= 15 and any(isinstance(kv, PackedKeyValue) for kv in packs._live.values())
    assert (packs.live_bytes, packs.current_key_values()) == (plain.live_bytes, plain.current_key_values())
    assert collect_versions_to_hash(packs).hash() == collect_versions_to_hash(plain).hash()
    assert list(image.capture_state(machines[0], 1).chunks()) == list(image.capture_state(machines[1], 1).chunks())


def old_cache() -> tuple[ResourceCache, list[Entry]]:
    cache, entries = ResourceCache(PREFIX, {}), []
    for number in range(20):
        entries.append(Entry.from_stored(PREFIX + b"%02d" % number, replica(number), number + 1))
        cache.put(entries[-1])
    for now in (0.0, WINDOW_S):
        cache.drop_expired_events(now)
    return cache, entries


def test_a_cache_serves_and_deletes_packed_entries(every_collection_is_large):
    cache, entries = old_cache()
    bodies = [each.body for each in entries]
    steps = cache.pack_entries()
    next(steps)
    cache.put(changed := Entry.from_stored(entries[10].key, replica(10, "Failed"), 21))
    cache.delete(entries[11].key, 22)
    list(steps)
    bodies[10:12] = [changed.body]
    assert [each.body for each in cache.entries.values()] == bodies
    assert sum(isinstance(each, PackedEntry) for each in cache.entries.values()) == 16
    assert cache.delete(entries[19].key, 23).entry.body == Entry.from_stored(b"", replica(19), 23).body


def test_a_cache_packs_its_window_once_it_has_a_batch_of_changes(every_collection_is_large):
    cache, bodies = ResourceCache(PREFIX, {}), []
    for revision in range(1, 21):
        assert list(cache.pack_entries()) == []
        entry = Entry.from_stored(PREFIX + b"%d" % (revision % 2), replica(revision), revision)
        bodies.append(entry.body)
        cache.put(entry)
    list(cache.pack_entries())
    events = cache.events_since(0)
    assert [event.entry.body for event in events] == bodies
    assert [event.previous.body for event in events[2:]] == bodies[:-2]
    packed = [event.previous for event in events if isinstance(event.previous, PackedEntry)]
    assert len(packed) == 16, "all but the two that give the template"
    assert not any(each in bodies for entry in packed for each in msgspec.structs.astuple(entry))


def test_a_small_cache_is_not_packed():
    cache, entries = old_cache()
    list(cache.pack_entries())
    assert not any(isinstance(each, PackedEntry) for each in entries)
