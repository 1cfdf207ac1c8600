"""Tests that rate-limited watch channels deliver each event exactly once and in order."""

import asyncio

from kubus.actors.apiserver.resources.registry import REGISTRY
from kubus.actors.apiserver.storage.cache.channel import (
    MAX_DELAY_S,
    RATE_LIMITED_WATCHERS,
    SERIES_DELAY_S,
    SERIES_GAP_S,
    UNDELAYED_SERIES_LENGTH,
    WATCHERS_PER_ITERATION,
    WatchChannel,
)
from kubus.actors.apiserver.storage.cache.entry import ADDED, CacheEvent, Entry
from kubus.actors.apiserver.storage.cache.resource_cache import WINDOW_S, ResourceCache
from kubus.actors.apiserver.storage.cache.selection import MATCH_ALL
from kubus.actors.apiserver.storage.cache.stored_cache import ServedVersionCache
from kubus.actors.apiserver.storage.cache.watch_cache import WatchCache
from kubus.actors.apiserver.storage.cache.watcher import READ_CHUNK_BYTES, Watcher
from tests.simulated.faults import virtual_time

PREFIX = b"/registry/configmaps/"


def event(number: int) -> CacheEvent:
    body = b'{"kind":"ConfigMap","apiVersion":"v1","metadata":{"resourceVersion":"%d","name":"c%d"}}' % (number, number)
    return CacheEvent(ADDED, Entry(PREFIX + b"default/c%d" % number, body, number), None)


def seen(watcher: Watcher) -> list[int]:
    """Return the revisions that a watcher has received since the previous call."""
    return [int(line.split(b'"resourceVersion":"')[1].split(b'"')[0]) for line in watcher.take_buffered().splitlines()]


def joined(cache: ResourceCache, channel: WatchChannel, count: int) -> list[Watcher]:
    watchers = [Watcher(lambda closed: None) for _ in range(count)]
    for watcher in watchers:
        cache.subscribe(channel, watcher)
    return watchers


def test_few_watchers_receive_events_immediately():
    async def scenario():
        cache = ResourceCache(PREFIX, {})
        channel = cache.channel(PREFIX, MATCH_ALL, "json", None)
        (watcher,) = joined(cache, channel, 1)
        for number in range(1, 4):
            channel.push([event(number)])
            assert seen(watcher) == [number]

    virtual_time.run(scenario())


def test_many_watchers_receive_the_first_event_immediately_and_the_rest_batched():
    async def scenario():
        cache = ResourceCache(PREFIX, {})
        channel = cache.channel(PREFIX, MATCH_ALL, "json", None)
        watchers = joined(cache, channel, RATE_LIMITED_WATCHERS)
        for number in range(1, 6):
            channel.push([event(number)])
        assert [seen(watcher) for watcher in watchers] == [[1]] * RATE_LIMITED_WATCHERS
        await asyncio.sleep(MAX_DELAY_S)
        assert [seen(watcher) for watcher in watchers] == [[2, 3, 4, 5]] * RATE_LIMITED_WATCHERS

    virtual_time.run(scenario())


def test_new_watcher_does_not_receive_earlier_pending_events():
    async def scenario():
        cache = ResourceCache(PREFIX, {})
        channel = cache.channel(PREFIX, MATCH_ALL, "json", None)
        watchers = joined(cache, channel, RATE_LIMITED_WATCHERS)
        channel.push([event(1)])
        channel.push([event(2)])
        (late,) = joined(cache, channel, 1)
        assert seen(late) == []
        assert seen(watchers[0]) == [1, 2]

    virtual_time.run(scenario())


def test_bookmark_never_overtakes_pending_events():
    async def scenario():
        cache = ResourceCache(PREFIX, {})
        channel = cache.channel(PREFIX, MATCH_ALL, "json", None)
        watchers = joined(cache, channel, RATE_LIMITED_WATCHERS)
        channel.push([event(1)])
        channel.push([event(2)])
        cache.flush()
        assert seen(watchers[3]) == [1, 2]

    virtual_time.run(scenario())


def test_bookmark_never_overtakes_events_that_wait_for_version_conversion():
    prefix, watch_cache = b"/registry/example.com/widgets/", WatchCache(REGISTRY)
    stored, served = watch_cache.add(prefix), ServedVersionCache(prefix, {})
    stored.followers.append(served)
    (watcher,) = joined(served, served.channel(prefix, MATCH_ALL, "json", None), 1)
    watcher.bookmark = lambda revision: b"bookmark"
    stored.put(event(1).entry)
    watch_cache.send_bookmarks(0, 60)
    assert watcher.take_buffered() == b""
    served.put(event(1).entry)
    watch_cache.send_bookmarks(0, 60)
    assert watcher.take_buffered() == b"bookmark"


MANY = 2 * WATCHERS_PER_ITERATION + 1  # watchers, notified in three iterations


def test_delivery_to_many_watchers_yields_to_the_event_loop():
    async def scenario():
        cache = ResourceCache(PREFIX, {})
        channel = cache.channel(PREFIX, MATCH_ALL, "json", None)
        watchers = joined(cache, channel, MANY)
        notified = []
        channel.push([event(1)])
        for _ in range(3):
            notified.append(sum(seen(watcher) == [1] for watcher in watchers))
            await asyncio.sleep(0)
        assert notified == [WATCHERS_PER_ITERATION, WATCHERS_PER_ITERATION, 1]

    virtual_time.run(scenario())


def test_events_during_a_delivery_follow_it_in_order():
    async def scenario():
        cache = ResourceCache(PREFIX, {})
        channel = cache.channel(PREFIX, MATCH_ALL, "json", None)
        watchers = joined(cache, channel, MANY)
        channel.push([event(1)])
        channel.push([event(2)])
        await asyncio.sleep(0)
        channel.push([event(3)])
        await asyncio.sleep(0)
        assert [seen(watcher) for watcher in watchers] == [[1]] * MANY
        await asyncio.sleep(2 * MAX_DELAY_S)
        assert [seen(watcher) for watcher in watchers] == [[2, 3]] * MANY

    virtual_time.run(scenario())


def test_join_or_flush_during_a_delivery_loses_and_duplicates_nothing():
    async def scenario():
        cache = ResourceCache(PREFIX, {})
        channel = cache.channel(PREFIX, MATCH_ALL, "json", None)
        watchers = joined(cache, channel, MANY)
        channel.push([event(1)])
        channel.push([event(2)])
        (late,) = joined(cache, channel, 1)
        assert [seen(watcher) for watcher in watchers] == [[1, 2]] * MANY
        channel.push([event(3)])
        await asyncio.sleep(2 * MAX_DELAY_S)
        assert [seen(watcher) for watcher in [*watchers, late]] == [[3]] * (MANY + 1)
        channel.push([event(4)])
        cache.flush()
        assert [seen(watcher) for watcher in [*watchers, late]] == [[4]] * (MANY + 1)
        await asyncio.sleep(2 * MAX_DELAY_S)
        assert not any(seen(watcher) for watcher in watchers)

    virtual_time.run(scenario())


def test_watcher_leaving_during_a_delivery_does_not_block_others():
    async def scenario():
        cache = ResourceCache(PREFIX, {})
        channel = cache.channel(PREFIX, MATCH_ALL, "json", None)
        watchers = joined(cache, channel, MANY)
        channel.push([event(1)])
        for watcher in watchers[:-2]:
            watcher.on_close = lambda closed: cache.unsubscribe(channel, closed)
            watcher.close()
        channel.push([event(2)])
        await asyncio.sleep(2 * MAX_DELAY_S)
        assert [seen(watcher) for watcher in watchers[-2:]] == [[1, 2]] * 2

    virtual_time.run(scenario())


def test_unhurried_watchers_receive_the_first_event_immediately_and_the_rest_batched():
    async def scenario():
        cache = ResourceCache(PREFIX, {})
        channel = cache.channel(PREFIX, MATCH_ALL, "json", None, unhurried=True)
        hurried = cache.channel(PREFIX, MATCH_ALL, "json", None)
        assert channel is not hurried
        (watcher,), (other,) = joined(cache, channel, 1), joined(cache, hurried, 1)
        for number in range(1, 4):
            channel.push([event(number)])
            hurried.push([event(number)])
            assert seen(other) == [number]
        assert seen(watcher) == [1]
        await asyncio.sleep(MAX_DELAY_S)
        assert seen(watcher) == [2, 3]

    virtual_time.run(scenario())


def test_components_receive_a_long_series_in_batches_until_it_pauses():
    async def scenario():
        cache = ResourceCache(PREFIX, {})
        internal = cache.channel(PREFIX, MATCH_ALL, "json", None, is_internal=True)
        (component,) = joined(cache, internal, 1)
        external = cache.channel(PREFIX, MATCH_ALL, "json", None)
        (client,) = joined(cache, external, 1)
        for _ in range(2):
            for number in range(UNDELAYED_SERIES_LENGTH + 2):
                await asyncio.sleep(SERIES_GAP_S / 4)
                internal.push([event(number)])
                external.push([event(number)])
                assert seen(client) == [number]
                assert seen(component) == ([number] if number < UNDELAYED_SERIES_LENGTH else [])
            await asyncio.sleep(SERIES_DELAY_S)
            assert seen(component) == [UNDELAYED_SERIES_LENGTH, UNDELAYED_SERIES_LENGTH + 1]

    virtual_time.run(scenario())


def test_lagging_reader_receives_its_buffer_in_parts():
    """Buffered data is shared between watchers, but data that was taken is a copy that a slow reader would retain."""
    watcher = Watcher(lambda closed: None)
    pushed = [b"%d" % number * 10_000 for number in range(100)]
    for data in pushed:
        watcher.push(data)
    parts = list(iter(watcher.take_buffered, b""))
    assert b"".join(parts) == b"".join(pushed) and max(map(len, parts)) < READ_CHUNK_BYTES + 20_000


def test_events_stay_in_the_window_for_some_minutes():
    cache = ResourceCache(PREFIX, {})
    for number in range(1, 4):
        cache.put(event(number).entry)
    cache.drop_expired_events(0.0)
    cache.put(event(4).entry)
    cache.drop_expired_events(WINDOW_S - 1)
    assert [one.revision for one in cache.events_since(0) or ()] == [1, 2, 3, 4]
    cache.drop_expired_events(WINDOW_S)
    assert cache.events_since(2) is None
    assert [one.revision for one in cache.events_since(3) or ()] == [4]
    cache.drop_expired_events(2 * WINDOW_S)
    assert cache.recent_events() == [] and cache.events_since(4) == []
