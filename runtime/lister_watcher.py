"""The interface between an informer and its source. An API client implements it without importing the informer."""

from collections.abc import AsyncIterator, Callable
from typing import Any, NamedTuple, Protocol, runtime_checkable

from kubus.runtime.objects import Object, ReadOnlyObject

Lookup = Callable[[str], Any]  # returns the cached object for a key, or None


class VersionExpiredError(Exception):
    """The version to resume the watch from has expired, so the collection must be relisted."""


class ListWatchError(Exception):
    """A list or watch request failed or was rejected. The informer retries it later."""


class ListerWatcher[ObjectT: ReadOnlyObject = Object](Protocol):
    """A collection that can be listed and watched. Keys are strings, versions opaque."""

    async def list(self) -> tuple[dict[str, ObjectT], str]:
        """Return all objects by key, and the version to watch from. Raises ListWatchError or BusError."""

    def watch(self, version: str) -> AsyncIterator[tuple[str, ObjectT | None, str]]:
        """Yield a (key, object, version) tuple for each change. The object is None for a deletion.

        A tuple with an empty key is a bookmark. Raises VersionExpiredError, ListWatchError or BusError.
        """


class ListedPage(NamedTuple):
    """A part of a list. All pages of one list have the same version."""

    objects: dict[str, Any]
    version: str
    is_last: bool


@runtime_checkable
class PagedLister(Protocol):
    """An optional interface of a ListerWatcher whose collection can be large."""

    def list_pages(self, cached: Lookup) -> AsyncIterator[ListedPage]:
        """Yield the collection in pages. An object that has not changed may be taken from `cached`."""
