"""Tests for loading the watch cache from the datastore."""

import asyncio
from types import SimpleNamespace

import structlog

from kubus.actors.apiserver.admission.plugins.resource_quota import QUOTAS_PREFIX, QuotaAccessor
from kubus.actors.apiserver.resources.registry import REGISTRY
from kubus.actors.apiserver.storage.cache import reflector
from kubus.actors.apiserver.storage.cache.reflector import Reflector
from kubus.actors.apiserver.storage.cache.watch_cache import WatchCache
from kubus.actors.apiserver.storage.stored import encode_stored
from kubus.actors.state import errors
from kubus.actors.state.messages import Put, Range, RangeReply, Txn
from tests.actors.apiserver.states import MemoryState

CONFIG_MAPS = b"/registry/configmaps/"


async def write(state: MemoryState, prefix: bytes, *numbers: int) -> None:
    value = encode_stored({"kind": "K", "apiVersion": "v1", "metadata": {"name": "a"}})
    for number in numbers:
        await state.txn(Txn([], [Put(prefix + b"%d" % number, value)], []))


async def loaded(state: MemoryState, cache: WatchCache | None = None) -> WatchCache:
    cache = cache or WatchCache(REGISTRY)
    await Reflector(state, cache, structlog.get_logger()).load()
    return cache


def test_history_at_startup_grows_with_the_number_of_nodes(monkeypatch):
    monkeypatch.setattr(reflector, "HISTORY_REVISIONS", 5)

    async def scenario():
        state = MemoryState()
        await write(state, b"/registry/nodes/", 1, 2, 3)
        await write(state, CONFIG_MAPS, *range(50))
        cache = await loaded(state)
        assert state.machine.store.revision - cache.revision == 5 + 3 * reflector.HISTORY_REVISIONS_PER_NODE

    asyncio.run(scenario())


def test_load_succeeds_although_the_oldest_revision_is_compacted_continuously():
    class CompactingState(MemoryState):
        async def range(self, range_: Range) -> RangeReply:
            assert self.machine.store.compact_revision < 10, "the load does not get ahead of the compactions"
            await self.compact(self.machine.store.compact_revision + 2)
            return await super().range(range_)

    async def scenario():
        state = CompactingState()
        await write(state, CONFIG_MAPS, *range(50))
        assert (await loaded(state)).loaded

    asyncio.run(scenario())


def test_load_uses_shorter_pages_if_a_response_is_too_large(monkeypatch):
    monkeypatch.setattr(reflector, "HISTORY_REVISIONS", 0)

    class LimitedState(MemoryState):
        async def range(self, range_: Range) -> RangeReply:
            reply = await super().range(range_)
            if len(reply.result.kvs) > 3:
                raise errors.reply_too_large("4 keys", 1)
            return reply

    async def scenario():
        state = LimitedState()
        await write(state, CONFIG_MAPS, *range(20))
        assert len((await loaded(state)).for_prefix(CONFIG_MAPS).entries) == 20

    asyncio.run(scenario())


def test_reload_keeps_only_the_unchanged_entries(monkeypatch):
    monkeypatch.setattr(reflector, "HISTORY_REVISIONS", 0)

    async def scenario():
        state = MemoryState()
        await write(state, CONFIG_MAPS, 1, 2)
        cache = await loaded(state)
        unchanged, changed = cache.get(CONFIG_MAPS, "1"), cache.get(CONFIG_MAPS, "2")
        await write(state, CONFIG_MAPS, 2)
        await loaded(state, cache)
        assert cache.get(CONFIG_MAPS, "1") is unchanged and cache.get(CONFIG_MAPS, "2").revision > changed.revision

    asyncio.run(scenario())


def test_quota_admission_forgets_its_own_writes_after_a_reload(monkeypatch):
    monkeypatch.setattr(reflector, "HISTORY_REVISIONS", 0)

    async def scenario():
        state, accessor = MemoryState(), QuotaAccessor()
        await write(state, QUOTAS_PREFIX + b"default/", 1)
        deps = SimpleNamespace(cache=await loaded(state))
        (stored,) = accessor.quotas(deps, "default")
        accessor.cache_updated_quotas([lost := stored.at_revision(stored.revision + 5)])
        assert accessor.quotas(deps, "default") == [lost]
        await loaded(state, deps.cache)
        assert [each.revision for each in accessor.quotas(deps, "default")] == [stored.revision]

    asyncio.run(scenario())
