"""Tests that the watch cache reuses the entries that this process wrote, and no others."""

import asyncio

import pytest

from kubus.actors.apiserver.resources.registry import REGISTRY
from kubus.actors.apiserver.storage.cache import watch_cache
from kubus.actors.apiserver.storage.cache.entry import Entry
from kubus.actors.apiserver.storage.cache.watch_cache import WatchCache
from kubus.actors.apiserver.storage.object_leases import ObjectLeases
from kubus.actors.apiserver.storage.store import Store
from kubus.actors.state.messages import Event, KeyValue, TxnReply, TxnResult
from kubus.runtime.clock import SystemClock

KEY = b"/registry/configmaps/default/c"
VALUE = b'{"kind":"ConfigMap","apiVersion":"v1","metadata":{"resourceVersion":"","name":"c"},"data":{"k":"%b"}}'


def written(data: bytes, revision: int) -> Entry:
    return Entry.from_stored(KEY, VALUE % data, revision)


def watch_events(data: bytes, revision: int) -> list[Event]:
    return [Event(KeyValue(KEY, VALUE % data, 1, revision, 1), False)]


def cached(cache: WatchCache) -> Entry:
    return cache.for_prefix(b"/registry/configmaps/").entries[KEY]


async def loaded() -> WatchCache:
    cache = WatchCache(REGISTRY)
    cache.replace([], 10)
    return cache


def test_entry_of_a_local_write_is_reused():
    async def main():
        cache, own = await loaded(), written(b"mine", 11)
        cache.remember_written_object(own)
        cache.apply(watch_events(b"mine", 11), 11)
        assert cached(cache) is own

    asyncio.run(main())


def test_other_write_to_the_same_key_is_not_confused_with_a_local_one():
    async def main():
        cache, own = await loaded(), written(b"mine", 12)
        cache.remember_written_object(own)
        cache.apply(watch_events(b"theirs", 11), 11)
        assert cached(cache).body == written(b"theirs", 11).body
        cache.apply(watch_events(b"mine", 12), 12)
        assert cached(cache).body == own.body

    asyncio.run(main())


def test_write_whose_event_arrived_first_is_not_remembered(monkeypatch):
    async def main():
        cache = await loaded()
        cache.apply(watch_events(b"mine", 11), 11)
        cache.remember_written_object(written(b"mine", 11))
        assert not cache._own
        monkeypatch.setattr(watch_cache, "MAX_PENDING_OWN_WRITES", 2)
        for revision in range(12, 20):  # the watch never delivers these revisions
            entry = written(b"lost", revision)
            entry.key += b"%d" % revision
            cache.remember_written_object(entry)
        assert len(cache._own) <= 2

    asyncio.run(main())


class Answering:
    """A state that stores everything, at revision 11."""

    async def txn(self, txn):
        return TxnReply(11, TxnResult(True, []))


@pytest.mark.parametrize(
    ("group", "plural", "waits"),
    [
        ("", "configmaps", False),
        ("", "nodes", False),
        ("", "namespaces", True),
        ("rbac.authorization.k8s.io", "rolebindings", True),
        ("admissionregistration.k8s.io", "validatingwebhookconfigurations", True),
    ],
)
def test_write_that_affects_other_requests_waits_for_the_cache(group, plural, waits):
    async def main():
        cache = await loaded()
        store = Store(Answering(), cache, ObjectLeases(Answering(), SystemClock(), {}))
        resource = REGISTRY.lookup(group, "v1", plural)
        obj = {"kind": resource.kind, "apiVersion": resource.api_version, "metadata": {"name": "a"}}
        writing = asyncio.ensure_future(store.create(resource, "default" if resource.namespaced else "", "a", obj))
        if waits:
            await asyncio.sleep(0.01)
            assert not writing.done()
            cache.apply([], 11)
        assert (await writing).revision == 11

    asyncio.run(main())
