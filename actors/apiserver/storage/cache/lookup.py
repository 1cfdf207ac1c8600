"""Finds the objects that a list or a new watch selects, at the current revision or at one in the cache's history.

A page without selectors examines only the objects that it returns. A field selector for one name or one node examines
only the objects that can match. Other selectors scan until the page is full, and let other requests run in between.
"""

from collections.abc import Iterable, Iterator
from itertools import islice
from typing import NamedTuple

from kubus.actors.apiserver.storage.cache.entry import Entry
from kubus.actors.apiserver.storage.cache.resource_cache import NAME_FIELD, NODE_FIELD, ResourceCache
from kubus.actors.apiserver.storage.cache.revision_view import RevisionView
from kubus.actors.apiserver.storage.cache.selection import Selection
from kubus.runtime.time_slice import TimeSlice

SCAN_BATCH = 1000  # objects that a scan takes from the cache at a time


class CachedPage(NamedTuple):
    """One page of a list. `following` is the first key of the next page, or empty on the last page."""

    entries: list[Entry]
    following: bytes = b""
    remaining: int | None = None  # the number of objects on later pages; known only without selectors


async def read_page(
    cache: ResourceCache, prefix: bytes, selection: Selection, limit: int, revision: int, start: bytes
) -> CachedPage | None:
    """Return up to `limit` objects under a prefix from the key `start`, or all of them if `limit` is 0.

    Return None if the revision is no longer in the cache's history.
    """
    if not selection.is_everything:
        return await _scan_page(cache, prefix, selection, limit, revision, start)
    view = cache.view_at(revision)
    if view is None:
        return None
    entries = list(islice(view.entries_with_prefix(prefix, start), limit + 1 if limit else None))
    if not limit or len(entries) <= limit:
        return CachedPage(entries)
    following = entries.pop().key
    return CachedPage(entries, following, view.count(prefix, following))


async def update_index(cache: ResourceCache, selection: Selection) -> None:
    """Update the index that these selectors can use, if there is one. It stays current until the next await."""
    if selection.pins.get(NODE_FIELD):
        await cache.node_index.update()


def current_candidates(cache: ResourceCache, prefix: bytes, selection: Selection) -> list[Entry]:
    """Return current objects in key order, including all that match. Call `update_index` immediately before."""
    return list(_candidates(cache, RevisionView(cache.entries, cache.changed_revision), prefix, selection, prefix))


async def _scan_page(
    cache: ResourceCache, prefix: bytes, selection: Selection, limit: int, revision: int, start: bytes
) -> CachedPage | None:
    found: list[Entry] = []
    time_slice = TimeSlice()
    while True:
        await update_index(cache, selection)
        view = cache.view_at(revision)
        if view is None:
            return None
        batch = list(islice(_candidates(cache, view, prefix, selection, start), SCAN_BATCH))
        for entry in batch:
            if selection.matches(entry):
                if limit and len(found) == limit:
                    return CachedPage(found, entry.key)
                found.append(entry)
            if time_slice.has_ended():
                await time_slice.wait_for_next()
        if len(batch) < SCAN_BATCH:
            return CachedPage(found)
        start = batch[-1].key + b"\0"


def _candidates(
    cache: ResourceCache, view: RevisionView, prefix: bytes, selection: Selection, start: bytes
) -> Iterator[Entry]:
    name, node = selection.pins.get(NAME_FIELD), selection.pins.get(NODE_FIELD)
    keys: Iterable[bytes]
    if name and not _spans_namespaces(view, prefix):
        keys = (prefix + name.encode(errors="replace"),)
    elif node and cache.node_index.is_current:
        keys = {*cache.node_index.keys_on_node(node), *view.changed}
    else:
        return view.entries_with_prefix(prefix, start)
    return view.entries_at(sorted(key for key in keys if key >= start and key.startswith(prefix)))


def _spans_namespaces(view: RevisionView, prefix: bytes) -> bool:
    """Return whether the keys under a prefix have a namespace before the object's name."""
    first = next(view.entries_with_prefix(prefix, prefix), None)
    return first is not None and b"/" in first.key[len(prefix) :]
