"""The copy is true in the end, whatever the watch loses."""

import asyncio
import contextlib
import functools

import pytest

from kubus.bus import StreamLost
from kubus.runtime.clock import SystemClock
from kubus.runtime.informer import HEALTHY_AFTER_S, RELIST_BATCH_SIZE, Informer
from kubus.runtime.lister_watcher import ListedPage, ListWatchError, VersionExpiredError
from kubus.runtime.problems import current_problems
from kubus.runtime.retry_log import RetryLog
from tests.simulated.faults import virtual_time


def obj(name, version, **more):
    return {"metadata": {"name": name, "uid": name, "resourceVersion": str(version)}, **more}


class Scripted:
    """A source that follows a script of lists and watches; a watch ends with its last step."""

    def __init__(self, *steps):
        self.steps = list(steps)
        self.done = asyncio.Event()

    async def list(self):
        kind, *rest = self._next()
        assert kind == "list"
        if isinstance(rest[0], Exception):
            raise rest[0]
        return {o["metadata"]["name"]: o for o in rest[0]}, rest[1]

    async def watch(self, version):
        if not self.steps:
            self.done.set()
            await asyncio.Event().wait()
        kind, expected, *events = self._next()
        assert (kind, expected) == ("watch", version)
        for event in events:
            if isinstance(event, Exception):
                raise event
            yield event

    def _next(self):
        return self.steps.pop(0)


@contextlib.asynccontextmanager
async def informed(*steps):
    source = Scripted(*steps)
    informer = Informer(source, name="test", clock=SystemClock())
    informer.add_index("color", lambda o: [o["color"]] if "color" in o else [])
    changes = []
    informer.on_change(lambda key, old, new: changes.append((key, old is not None, new is not None)))
    task = asyncio.ensure_future(informer.run())
    async with asyncio.timeout(20):
        await source.done.wait()
    try:
        yield informer, changes
    finally:
        task.cancel()


def test_an_informer_lists_and_then_follows_changes():
    async def scenario():
        steps = [
            ("list", [obj("a", 1, color="red"), obj("b", 2, color="red")], "5"),
            (
                "watch",
                "5",
                ("a", None, "6"),
                ("c", obj("c", 7, color="blue"), "7"),
                ("b", obj("b", 8, color="blue"), "8"),
            ),
        ]
        async with informed(*steps) as (informer, changes):
            assert sorted(informer.keys()) == ["b", "c"]
            assert sorted(o["metadata"]["name"] for o in informer.by_index("color", "blue")) == ["b", "c"]
            assert informer.by_index("color", "red") == []
            assert changes == [
                ("a", False, True), ("b", False, True), ("a", True, False), ("c", False, True), ("b", True, True),
            ]  # fmt: skip

    asyncio.run(scenario())


def test_the_problem_of_an_outage_ends_while_the_resumed_watch_lasts(monkeypatch):
    async def scenario():
        log = functools.partial(RetryLog, monotonic=asyncio.get_running_loop().time)
        monkeypatch.setattr("kubus.runtime.informer.RetryLog", log)
        source = Scripted(("list", [], "1"), *[("watch", "1", StreamLost("outage"))] * 20)
        running = asyncio.ensure_future(Informer(source, name="test", clock=SystemClock()).run())
        await source.done.wait()
        assert "test: outage" in "".join(current_problems())
        await asyncio.sleep(HEALTHY_AFTER_S + 1)
        assert "test: outage" not in "".join(current_problems()) and not running.done()
        running.cancel()

    virtual_time.run(scenario())


def test_a_lost_watch_resumes_where_it_was():
    async def scenario():
        steps = [
            ("list", [obj("a", 1)], "1"),
            ("watch", "1", ("", None, "9"), StreamLost("gone")),
            ("watch", "9", ("b", obj("b", 10), "10")),
        ]
        async with informed(*steps) as (informer, _):
            assert sorted(informer.keys()) == ["a", "b"]
            assert informer.relists == 1

    asyncio.run(scenario())


@pytest.mark.parametrize("in_slices", [False, True])
def test_large_list_is_applied_atomically_or_in_slices(in_slices):
    async def scenario():
        source = Scripted(("list", [obj(str(number), 1) for number in range(3 * RELIST_BATCH_SIZE)], "1"))
        informer = Informer(source, name="test", in_slices=in_slices)
        task = asyncio.ensure_future(informer.run())
        seen = set()
        async with asyncio.timeout(20):
            while not informer.has_synced:
                seen.add(len(informer))
                await asyncio.sleep(0)
        task.cancel()
        assert len(informer) == 3 * RELIST_BATCH_SIZE
        assert seen == ({0, RELIST_BATCH_SIZE, 2 * RELIST_BATCH_SIZE, 3 * RELIST_BATCH_SIZE} if in_slices else {0})

    asyncio.run(scenario())


@pytest.mark.parametrize("failure", [VersionExpiredError("410")])
def test_relist_after_expiry_reports_missed_deletions(failure):
    async def scenario():
        steps = [
            ("list", [obj("a", 1, color="red"), obj("b", 2)], "2"),
            ("watch", "2", failure),
            ("list", ListWatchError("away")),
            ("list", [obj("b", 2), obj("c", 3)], "4"),
        ]
        async with informed(*steps) as (informer, changes):
            assert sorted(informer.keys()) == ["b", "c"]
            assert informer.by_index("color", "red") == []
            assert changes[2:] == [("a", True, False), ("c", False, True)]

    asyncio.run(scenario())


class Paged:
    """A source whose second list has two pages. The second page arrives after the watch has delivered `events`."""

    def __init__(self, events, last_page):
        self.events, self.last_page = events, last_page
        self.watched = []
        self.delivered, self.done = asyncio.Event(), asyncio.Event()

    async def list_pages(self, cached):
        if not self.watched:
            yield ListedPage({name: obj(name, 1) for name in ("kept", "missed", "recreated")}, "1", True)
            return
        yield ListedPage({"kept": cached("kept"), "early": obj("early", 4)}, "5", False)
        await self.delivered.wait()
        assert cached("early") is not None, "a page is applied before the next one is requested"
        yield ListedPage(self.last_page, "5", True)

    async def watch(self, version):
        self.watched.append(version)
        if len(self.watched) == 1:
            raise VersionExpiredError("410")
        if len(self.watched) == 2:
            self.delivered.set()
            for event in self.events:
                if isinstance(event, Exception):
                    raise event
                yield event
        else:
            self.done.set()
        await asyncio.Event().wait()


@pytest.mark.parametrize("ending", [[], [StreamLost("gone")]])
def test_changes_during_a_list_of_several_pages_override_its_pages(ending):
    async def scenario():
        events = [("changed", obj("changed", 6), "6"), ("deleted", None, "7"), ("recreated", obj("recreated", 8), "8")]
        source = Paged(events + ending, {name: obj(name, 3) for name in ("changed", "deleted", "late")})
        informer = Informer(source, name="test")
        task = asyncio.ensure_future(informer.run())
        async with asyncio.timeout(20):
            await source.done.wait()
        task.cancel()
        versions = {each["metadata"]["name"]: each["metadata"]["resourceVersion"] for each in informer.list()}
        assert versions == {"kept": "1", "early": "4", "late": "3", "changed": "6", "recreated": "8"}
        assert source.watched == ["1", "5", "8"]

    asyncio.run(scenario())


def test_cache_is_incomplete_until_the_deletions_of_a_relist_are_applied():
    async def scenario():
        source = Paged([], {})
        informer, seen = Informer(source, name="test"), {}
        informer.on_change(lambda key, old, new: seen.update({key: informer.is_complete}), after_sync=True)
        task = asyncio.ensure_future(informer.run())
        async with asyncio.timeout(20):
            await source.delivered.wait()
            await informer.wait_until_complete()
        task.cancel()
        assert seen == {"early": False, "missed": False, "recreated": False}
        assert set(informer.keys()) == {"kept", "early"}

    asyncio.run(scenario())


def test_an_after_sync_handler_skips_only_the_initial_list():
    async def scenario():
        source = Scripted(
            ("list", [obj("a", 1)], "1"),
            ("watch", "1", ("b", obj("b", 2), "2"), VersionExpiredError()),
            ("list", [obj("b", 2), obj("c", 3)], "4"),
        )
        informer, keys = Informer(source, name="test"), []
        informer.on_change(lambda key, old, new: keys.append(key), after_sync=True)
        task = asyncio.ensure_future(informer.run())
        async with asyncio.timeout(20):
            await source.done.wait()
        task.cancel()
        assert keys == ["b", "a", "c"]

    asyncio.run(scenario())


@pytest.mark.parametrize(("expiries", "backs_off"), [(1, False), (2, True)])
def test_only_the_first_expiry_after_an_outage_is_followed_by_an_immediate_list(expiries, backs_off):
    outage = [("list", [], "1"), *[("watch", "1", ListWatchError("away"))] * 10]
    expiry = [("watch", "1", VersionExpiredError()), ("list", [], "1")]
    times_s = []

    class Timed(Scripted):
        def _next(self):
            times_s.append(asyncio.get_running_loop().time())
            return super()._next()

    async def scenario():
        source = Timed(*outage, *expiry * expiries)
        task = asyncio.create_task(Informer(source, name="test", clock=SystemClock()).run())
        await source.done.wait()
        task.cancel()

    virtual_time.run(scenario())
    assert (times_s[-1] - times_s[-2] > 1) == backs_off
