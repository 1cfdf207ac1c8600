"""sig-api-machinery: resumed, label-selected and concurrent watches of ConfigMaps."""

from contextlib import ExitStack

import pytest

from tests.judges.conformance.access import Api, Object
from tests.judges.conformance.pods import Space, config_map
from tests.judges.conformance.watching import watching

pytestmark = pytest.mark.sweep


def labelled(name: str, label: str, data: Object | None = None) -> Object:
    return {**config_map(name, data), "metadata": {"name": name, "labels": {"watch": label}}}


def test_watch_configmaps_closed_and_restarted(space: Space, api: Api):
    """watch-configmaps-closed-and-restarted"""
    path, query = space.path("configmaps"), {"labelSelector": "watch=restarted"}
    with watching(api, path, **query) as first:
        space.create("configmaps", labelled("restarted", "restarted"))
        first.until("ADDED", "restarted")
        space.patch("configmaps", "restarted", {"data": {"mutation": "1"}})
        last = first.until("MODIFIED", "restarted")["metadata"]["resourceVersion"]
    space.patch("configmaps", "restarted", {"data": {"mutation": "2"}})
    space.delete("configmaps", "restarted")
    with watching(api, path, resourceVersion=last, **query) as second:
        kind, found = second.next()
        assert (kind, found["data"]) == ("MODIFIED", {"mutation": "2"})
        kind, found = second.next()
        assert (kind, found["data"]) == ("DELETED", {"mutation": "2"})


def test_watch_starts_after_a_past_version(space: Space, api: Api):
    """watch-configmaps-from-resource-version"""
    space.create("configmaps", labelled("past", "past"))
    start = space.patch("configmaps", "past", {"data": {"step": "1"}})["metadata"]["resourceVersion"]
    second = space.patch("configmaps", "past", {"data": {"step": "2"}})
    space.delete("configmaps", "past")
    with watching(api, space.path("configmaps"), resourceVersion=start, labelSelector="watch=past") as watch:
        assert watch.next() == ("MODIFIED", second)
        assert watch.next()[0] == "DELETED"


def test_each_watch_receives_only_what_it_selects(space: Space, api: Api):
    """watch-configmaps-with-multiple-watchers"""
    path = space.path("configmaps")
    with (
        watching(api, path, labelSelector="watch in (a)") as of_a,
        watching(api, path, labelSelector="watch in (b)") as of_b,
        watching(api, path, labelSelector="watch in (a,b)") as of_both,
    ):
        for label, own in (("a", of_a), ("b", of_b), ("a", of_a)):  # the last round shows that `of_a` skipped b
            created = space.create("configmaps", labelled(label, label))
            changed = space.patch("configmaps", label, {"data": {"step": "1"}})
            space.delete("configmaps", label)
            for watch in (own, of_both):
                assert [watch.next(), watch.next()] == [("ADDED", created), ("MODIFIED", changed)]
                assert watch.next()[0] == "DELETED"


def test_watch_configmaps_label_changed(space: Space, api: Api):
    """watch-configmaps-label-changed"""
    with watching(api, space.path("configmaps"), labelSelector="watch=changing") as watch:
        space.create("configmaps", labelled("changing", "changing"))
        space.patch("configmaps", "changing", {"data": {"mutation": "1"}})
        space.patch("configmaps", "changing", {"metadata": {"labels": {"watch": "other"}}})
        assert watch.next_of("changing", 3) == ["ADDED", "MODIFIED", "DELETED"]
        space.patch("configmaps", "changing", {"data": {"mutation": "2"}})
        space.patch("configmaps", "changing", {"metadata": {"labels": {"watch": "changing"}}})
        kind, found = watch.next()
        assert (kind, found["data"]) == ("ADDED", {"mutation": "2"})
        space.patch("configmaps", "changing", {"data": {"mutation": "3"}})
        space.delete("configmaps", "changing")
        assert watch.next_of("changing", 2) == ["MODIFIED", "DELETED"]


def test_watch_consistency(space: Space, api: Api):
    """watch-consistency"""
    path, events = space.path("configmaps"), 30
    start = api.json("GET", path)["metadata"]["resourceVersion"]
    with ExitStack() as stack:
        watches = [stack.enter_context(watching(api, path, resourceVersion=start))]
        for number in range(events // 3):  # each further watch replays some events, and receives the rest live
            name = f"consistent-{number}"
            space.create("configmaps", labelled(name, "consistent"))
            space.patch("configmaps", name, {"data": {"mutation": "1"}})
            selected = watching(api, path, resourceVersion=start, labelSelector="watch=consistent")
            watches.append(stack.enter_context(selected))
            space.delete("configmaps", name)
        seen, *others = ([watch.next()[1]["metadata"]["resourceVersion"] for _ in range(events)] for watch in watches)
    assert all(versions == seen for versions in others)
    for index in range(0, events - 1, 4):
        assert _rest(api, path, seen[index], events - index - 1) == seen[index + 1 :]


def _rest(api: Api, path: str, after: str, count: int) -> list[str]:
    with watching(api, path, resourceVersion=after) as watch:
        return [watch.next()[1]["metadata"]["resourceVersion"] for _ in range(count)]
