"""Tests that the watch cache finds the right objects at past revisions, and examines few others."""

import asyncio
import random

import pytest

from kubus.actors.apiserver.resources.registry import REGISTRY
from kubus.actors.apiserver.storage.cache import entry as entry_module
from kubus.actors.apiserver.storage.cache import lookup, resource_cache
from kubus.actors.apiserver.storage.cache.channel import WatchChannel
from kubus.actors.apiserver.storage.cache.entry import Entry
from kubus.actors.apiserver.storage.cache.lookup import read_page
from kubus.actors.apiserver.storage.cache.resource_cache import WINDOW_S
from kubus.actors.apiserver.storage.cache.selection import MATCH_ALL, Selection, parse_selectors
from kubus.actors.apiserver.storage.cache.watch_cache import WatchCache
from kubus.actors.apiserver.storage.cache.watcher import Watcher
from kubus.actors.apiserver.storage.stored import encode_stored
from kubus.runtime import time_slice

PODS = REGISTRY.lookup("", "v1", "pods")
PREFIX = PODS.storage_prefix


class Pods:
    """A cache of Pods that is changed without a datastore."""

    def __init__(self) -> None:
        self.cache = WatchCache(REGISTRY).for_resource(PODS)
        self.revision = 0

    def put(self, namespace: str, name: str, node: str = "", app: str = "a", padding: int = 0) -> Entry:
        metadata = {"name": name, "namespace": namespace, "labels": {"app": app}, "annotations": {"a": "x" * padding}}
        pod = {"kind": "Pod", "apiVersion": "v1", "metadata": metadata, "spec": {"nodeName": node}}
        self.revision += 1
        entry = Entry.from_stored(PODS.key(namespace, name), encode_stored(pod), self.revision)
        self.cache.put(entry)
        self.cache.publish()
        return entry

    def change_at_random(self, rng: random.Random) -> None:
        namespace, name = rng.choice(["a", "a-b", "b"]), f"p{rng.randrange(6)}"
        if rng.random() < 0.4 and self.cache.delete(PODS.key(namespace, name), self.revision + 1):
            self.revision += 1
        else:
            self.put(namespace, name, rng.choice(["", "n1", "n2"]), rng.choice("ab"))

    def select(self, fields: str = "", labels: str = "") -> Selection:
        return parse_selectors(PODS, {"fieldSelector": fields, "labelSelector": labels}, self.cache.fields)


@pytest.fixture
def examined(monkeypatch) -> list[Entry]:
    """The objects on which selectors have been evaluated."""
    entries, matches = [], Selection.matches
    monkeypatch.setattr(Selection, "matches", lambda self, entry: entries.append(entry) or matches(self, entry))
    return entries


@pytest.mark.parametrize("seed", range(5))
def test_pages_show_one_revision_while_objects_change(seed, monkeypatch):
    monkeypatch.setattr(lookup, "SCAN_BATCH", 4)
    monkeypatch.setattr(time_slice, "SLICE_S", 0)
    monkeypatch.setattr(resource_cache, "MAX_REVISION_VIEWS", 2)
    rng, pods = random.Random(seed), Pods()
    selections = [MATCH_ALL, pods.select(labels="app=a"), pods.select("spec.nodeName=n1"),
                  pods.select("spec.nodeName="), pods.select("metadata.name=p1")]  # fmt: skip

    async def check_list(selection: Selection, prefix: bytes) -> None:
        revision, start, limit, found = pods.revision, prefix, rng.randrange(4), []
        wanted = list(filter(selection.matches, pods.cache.entries_with_prefix(prefix)))
        while start:
            await asyncio.sleep(0)
            page = await read_page(pods.cache, prefix, selection, limit, revision, start)
            found += page.entries
            start = page.following
            assert not start or len(page.entries) == limit
            assert page.remaining == (len(wanted) - len(found) if start and selection is MATCH_ALL else None)
        assert found == wanted

    async def scenario():
        for _ in range(10):
            lists = [check_list(each, prefix) for each in selections for prefix in (PREFIX, PREFIX + b"a/")]
            running = asyncio.gather(*lists)
            while not running.done():
                if rng.random() < 0.7:
                    pods.change_at_random(rng)
                await asyncio.sleep(0)
            await running

    asyncio.run(scenario())


def test_revision_before_the_history_is_not_served_or_retained():
    pods = Pods()
    for node in ("n1", "n2", "n3"):
        pods.put("a", "p", node)
    assert asyncio.run(read_page(pods.cache, PREFIX, MATCH_ALL, 0, 1, PREFIX)).entries[0].revision == 1
    pods.cache.drop_expired_events(0)
    pods.cache.drop_expired_events(WINDOW_S)
    assert not pods.cache._views
    for selection in (MATCH_ALL, pods.select("spec.nodeName=n1")):
        assert asyncio.run(read_page(pods.cache, PREFIX, selection, 0, 1, PREFIX)) is None


def test_node_index_is_rebuilt_after_lost_history_and_after_a_reload():
    pods = Pods()

    def on_node() -> list[Entry]:
        selection = pods.select("spec.nodeName=n1")
        return asyncio.run(read_page(pods.cache, PREFIX, selection, 0, pods.revision, PREFIX)).entries

    first = pods.put("a", "p", "n1")
    assert on_node() == [first]
    pods.put("a", "p", "n2")
    second = pods.put("a", "q", "n1")
    pods.cache.drop_expired_events(0)
    pods.cache.drop_expired_events(WINDOW_S)
    assert on_node() == [second]
    pods.cache.replace([first], pods.revision)
    assert on_node() == [first]


@pytest.mark.parametrize(
    ("fields", "limit", "count"), [("spec.nodeName=n7", 0, 3), ("metadata.name=p7", 0, 1), ("spec.nodeName!=", 10, 11)]
)
def test_page_examines_only_the_objects_that_it_needs(fields, limit, count, examined):
    pods = Pods()
    for number in range(300):
        pods.put("a", f"p{number}", f"n{number % 100}")
    asyncio.run(read_page(pods.cache, PREFIX + b"a/", pods.select(fields), limit, pods.revision, PREFIX + b"a/"))
    assert len(examined) == count


def test_change_is_offered_only_to_the_watches_that_can_match(monkeypatch):
    pods, offered = Pods(), []
    pods.put("ns1", "p2", "n3")
    for number in range(10):
        for prefix, fields in [
            (PREFIX + b"ns%d/" % number, ""),
            (PREFIX, f"metadata.name=p{number}"),
            (PREFIX, f"spec.nodeName=n{number}"),
        ]:
            channel = pods.cache.channel(prefix, pods.select(fields), "json", None)
            pods.cache.subscribe(channel, Watcher(lambda closed: None))
    monkeypatch.setattr(WatchChannel, "push", lambda self, events: offered.append(self.selection.text or self.prefix))
    pods.put("ns1", "p2", "n4")
    assert offered == [PREFIX + b"ns1/", "\nmetadata.name=p2", "\nspec.nodeName=n4", "\nspec.nodeName=n3"]


@pytest.mark.parametrize(("objects", "fewest", "most"), [(1, 8, 10), (30, 27, 30), (90, 47, 50)])
def test_history_grows_with_the_objects_within_limits(objects, fewest, most, monkeypatch):
    size_bytes = 10_000
    monkeypatch.setattr(resource_cache, "MIN_WINDOW_BYTES", 10 * size_bytes)
    monkeypatch.setattr(resource_cache, "MAX_WINDOW_BYTES", 51 * size_bytes)
    pods = Pods()
    for number in range(200):
        pods.put("a", f"p{number % objects}", padding=size_bytes)
    assert fewest <= len(pods.cache.recent_events()) <= most


@pytest.mark.parametrize("is_complete", [True, False])
def test_traits_of_a_pod_are_those_of_the_fully_decoded_pod(is_complete):
    fields = Pods().cache.fields
    pod = {"kind": "Pod", "apiVersion": "v1", "metadata": {"name": "a"}, "status": None}
    if is_complete:
        pod |= {"metadata": {"labels": {"app": "a"}}, "spec": {}, "status": {}}
        for path in fields:
            section, name = path.split(".")
            pod[section][name] = path
    entry = Entry.from_stored(PREFIX + b"default/a", encode_stored(pod), 1)
    wanted = pod["metadata"].get("labels", {}), {name: read(pod) for name, read in fields.items()}
    assert entry.labels_and_fields(fields) == wanted


def test_objects_share_equal_labels_and_field_values(monkeypatch):
    monkeypatch.setattr(entry_module, "_shared_values", {})
    monkeypatch.setattr(entry_module, "MAX_SHARED_VALUES", 20)
    pods = Pods()
    one, other, *_ = (pods.put("a", f"p{n}", "node-1").labels_and_fields(pods.cache.fields) for n in range(100))
    assert one[0] is other[0] and one[1]["spec.nodeName"] is other[1]["spec.nodeName"]
    assert (one[1]["metadata.name"], other[1]["metadata.name"]) == ("p0", "p1")
    assert len(entry_module._shared_values) <= 20 + len(pods.cache.fields)
