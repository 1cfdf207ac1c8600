"""A filter for the informers of a kubelet process that simulates several nodes."""

from collections.abc import AsyncIterator, Callable

from kubus.api.client.list_watch import ListWatch
from kubus.runtime.lister_watcher import ListedPage, Lookup
from kubus.runtime.objects import Object, ReadOnlyObject


class OwnObjects[ObjectT: ReadOnlyObject = Object]:
    """An informer source that omits the objects of other processes. A field selector cannot name a set of nodes."""

    def __init__(self, source: ListWatch[ObjectT], is_own: Callable[[ObjectT], bool]):
        """`is_own` must return the same result for all versions of an object."""
        self._source, self._is_own = source, is_own

    async def list(self) -> tuple[dict[str, ObjectT], str]:
        objects, version = await self._source.list()
        return self._filter(objects), version

    async def list_pages(self, cached: Lookup) -> AsyncIterator[ListedPage]:
        async for page in self._source.list_pages(cached):
            yield page._replace(objects=self._filter(page.objects))

    async def watch(self, version: str) -> AsyncIterator[tuple[str, ObjectT | None, str]]:
        async for key, found, seen in self._source.watch(version):
            yield key, found if found is not None and self._is_own(found) else None, seen

    def _filter(self, objects: dict[str, ObjectT]) -> dict[str, ObjectT]:
        return {key: found for key, found in objects.items() if self._is_own(found)}
