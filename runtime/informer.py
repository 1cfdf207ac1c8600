"""An informer: a local cache of a collection that is kept current by list and watch, with handlers and indexes.

When a watch ends or fails, it is resumed. When its version has expired, the collection is relisted and compared with
the cache. Handlers therefore see every final state, including deletions, but may miss intermediate states. Cached
objects are shared and must not be modified, and neither must their nested values, which other objects may contain too.

A list of several pages is applied page by page, so that it neither blocks the event loop nor doubles the memory. The
collection is watched in the meantime, because the list's version could otherwise expire before the last page.
"""

import asyncio
import builtins
from collections.abc import AsyncIterator, Callable, Collection, Iterable, Mapping
from typing import Any

from kubus.backoff import ExponentialBackoff
from kubus.bus import BusError
from kubus.runtime import cluster_time, environment, tracing
from kubus.runtime.clock import Clock
from kubus.runtime.lister_watcher import (
    ListedPage,
    ListerWatcher,
    ListWatchError,
    Lookup,
    PagedLister,
    VersionExpiredError,
)
from kubus.runtime.objects import Object, ReadOnlyObject
from kubus.runtime.offload import is_large_data, run_in_thread_if
from kubus.runtime.process.logging import get_logger
from kubus.runtime.retry_log import RetryLog

INITIAL_BACKOFF_S = 0.05  # initial retry backoff; doubles each time
MAX_BACKOFF_S = 10.0
RELIST_BATCH_SIZE = 100  # listed objects to process before yielding to the event loop, with `in_slices`
HEALTHY_AFTER_S = 5.0  # a watch that lasted this long resets the backoff

type Handler[ObjectT: ReadOnlyObject = Object] = Callable[[str, ObjectT | None, ObjectT | None], None]
Transform = Callable[[Object], Object]


async def _list_pages(source: ListerWatcher[Any], cached: Lookup) -> AsyncIterator[ListedPage]:
    if isinstance(source, PagedLister):
        async for page in source.list_pages(cached):
            yield page
    else:
        yield ListedPage(*await source.list(), is_last=True)


class TransformingListerWatcher[ObjectT: ReadOnlyObject = Object]:
    """A ListerWatcher that applies a function to each object, typically to drop unneeded fields."""

    def __init__(
        self, source: ListerWatcher[Any], transform: Callable[[Any], ObjectT], *, is_expensive: bool = False
    ) -> None:
        """Wrap a ListerWatcher. With `is_expensive`, the transform runs in a thread for large objects."""
        self._source = source
        self._transform = transform
        self._is_expensive = is_expensive

    async def list(self) -> tuple[dict[str, ObjectT], str]:
        found, version = await self._source.list()
        return {key: await self._apply_transform(each) for key, each in found.items()}, version

    async def list_pages(self, cached: Lookup) -> AsyncIterator[ListedPage]:
        async for page in _list_pages(self._source, lambda key: None):  # cached objects are already transformed
            yield page._replace(objects={key: await self._apply_transform(each) for key, each in page.objects.items()})

    async def watch(self, version: str) -> AsyncIterator[tuple[str, ObjectT | None, str]]:
        async for key, found, seen in self._source.watch(version):
            if found is None:
                yield key, None, seen
            else:
                yield key, await self._apply_transform(found) if self._is_expensive else self._transform(found), seen

    async def _apply_transform(self, found: Object) -> ObjectT:
        return await run_in_thread_if(self._is_expensive and is_large_data(found), self._transform, found)


class Informer[ObjectT: ReadOnlyObject = Object]:
    """A cache of one resource that a watch keeps up to date. A custom actor gets one from `Actor.informer`.

    A key is `NAMESPACE/NAME`, or `NAME` for a cluster-scoped object. Objects share values, so never modify them.

    If a CRD is deleted or no longer serves any version, the informer drops its objects. If the CRD only stops serving
    the informer's version, the cached objects keep their last state.
    """

    def __init__(
        self,
        source: ListerWatcher[ObjectT],
        *,
        name: str,
        log: Any = None,
        clock: Clock | None = None,
        in_slices: bool = False,
    ):
        """Create an informer. Other tasks may see a partly updated cache between the pages of a list.

        With `in_slices`, they also run while one page is applied.
        """
        self._source = source
        self._in_slices = in_slices
        self._log = log or get_logger()
        self.name = name
        self._clock = clock
        self._objects: dict[str, ObjectT] = {}
        self._version = ""
        self._handlers: list[Handler[ObjectT]] = []
        self._initial_list_handlers: list[Handler[ObjectT]] = []
        self._relist_handlers: list[Callable[[str], object]] = []
        self._indexes: dict[str, tuple[Callable[[ObjectT], Iterable[str]], dict[str, dict[str, None]]]] = {}
        self._synced = asyncio.Event()
        self._complete = asyncio.Event()
        self._tracer = tracing.of_process()
        self.relists = 0

    def on_change(self, handler: Handler[ObjectT], *, after_sync: bool = False) -> None:
        """Call `handler(key, old, new)` after each change to the cache. `new` is None for a deletion.

        With `after_sync`, the handler is not called until the initial list is complete.
        """
        self._handlers.append(handler)
        if not after_sync:
            self._initial_list_handlers.append(handler)

    def on_relist(self, handler: Callable[[str], object]) -> None:
        """Call `handler(version)` after each list except the first. The cache is current up to that resourceVersion.

        The datastore may have lost writes, as in a restore. If you keep the responses to your writes, discard them
        here, because they can have a higher resourceVersion than the objects that are stored.
        """
        self._relist_handlers.append(handler)

    def remove_handler(self, handler: Handler[ObjectT]) -> None:
        self._handlers = [each for each in self._handlers if each != handler]
        self._initial_list_handlers = [each for each in self._initial_list_handlers if each != handler]

    def replay(self, handler: Handler[ObjectT]) -> None:
        """Call `handler(key, None, object)` for each cached object, as if the object had just been listed."""
        for key, found in builtins.list(self._objects.items()):
            self._notify((handler,), key, None, found)

    def add_index(self, name: str, values: Callable[[ObjectT], Iterable[str]]) -> None:
        """Add the index `name`, which also covers cached objects. `values(obj)` returns an object's index keys."""
        keys_by_value: dict[str, dict[str, None]] = {}
        self._indexes[name] = (values, keys_by_value)
        for key, found in self._objects.items():
            _add_to_index(keys_by_value, key, values(found))

    def by_index(self, name: str, value: str) -> builtins.list[ObjectT]:
        """Return the objects that have `value` in the index `name`, which `add_index` created."""
        keys = self._indexes[name][1].get(value)
        return [self._objects[key] for key in keys] if keys else []

    def count_by_index(self, name: str, value: str) -> int:
        return len(self._indexes[name][1].get(value, ()))

    def get(self, key: str) -> ObjectT | None:
        """Return the cached object for `key`, which is `NAMESPACE/NAME` or `NAME`, or else None."""
        return self._objects.get(key)

    def list(self) -> Collection[ObjectT]:
        """Return all cached objects."""
        return self._objects.values()

    def keys(self) -> Collection[str]:
        """Return the keys of all cached objects."""
        return self._objects.keys()

    def __len__(self) -> int:
        return len(self._objects)

    @property
    def has_synced(self) -> bool:
        return self._synced.is_set()

    async def synced(self) -> None:
        """Wait until the cache has been filled by the initial list request."""
        await self._synced.wait()

    @property
    def is_complete(self) -> bool:
        """Whether no list is partly applied. Until a list's last page, the cache can contain deleted objects."""
        return self._complete.is_set()

    async def wait_until_complete(self) -> None:
        await self._complete.wait()

    async def run(self) -> None:
        """Keep the cache current until cancelled."""
        backoff = ExponentialBackoff(INITIAL_BACKOFF_S, MAX_BACKOFF_S)
        loop = asyncio.get_running_loop()
        retries = RetryLog(self._log, "list or watch failed; retrying")
        failure: Exception | None = None
        while True:
            begin = loop.time()
            follows_failed_watch, failure = failure is not None and bool(self._version), None
            try:
                if not self._version:
                    await self._relist()
                with retries.succeeding_after(HEALTHY_AFTER_S):
                    await self._watch_changes()
            except VersionExpiredError:
                self._version = ""
                self._log.info("watch expired; relisting", informer=self.name)
            except (ListWatchError, BusError) as error:
                failure = error
            if loop.time() - begin > HEALTHY_AFTER_S:
                backoff.reset()
                if self._version:  # otherwise the time went into a list that failed
                    retries.record_success()
            if failure is not None:
                retries.record_failure(failure, informer=self.name)
            elif follows_failed_watch and not self._version:
                continue  # the server is back, as after a restore, and the last backoff has spread out its clients
            await self._wait_before_retry(failure, backoff)

    async def _wait_before_retry(self, failure: Exception | None, backoff: ExponentialBackoff) -> None:
        """`failure` is None if the watch has ended or expired."""
        delay_s = backoff.step() * environment.random().uniform(0.8, 1.2)
        if isinstance(failure, ListWatchError):  # a rejection can last, so an advance of time does not wait for its end
            await cluster_time.sleep(delay_s, cluster_time.Pace.POLL)
        else:
            with cluster_time.busy(f"the informer of {self.name} is reconnecting"):
                await asyncio.sleep(delay_s)

    async def _relist(self) -> None:
        pages = _list_pages(self._source, self._objects.get)
        first = await anext(pages)
        self.relists += 1
        self._complete.clear()
        if first.is_last:
            await anext(pages, None)  # finishes the generator
            await self._apply_changes({key: None for key in self._objects if key not in first.objects})
            await self._apply_changes(first.objects)
            self._version = first.version
        else:
            self._version = await self._apply_pages(first, pages)
        is_relist = self._synced.is_set()
        self._synced.set()
        self._complete.set()
        for handler in self._relist_handlers if is_relist else ():
            handler(self._version)

    async def _apply_pages(self, page: ListedPage, later_pages: AsyncIterator[ListedPage]) -> str:
        """Apply a list of several pages and the changes that happen meanwhile. Return the version to watch from."""
        version = page.version
        unlisted = set(self._objects)
        watched: set[str] = set()  # keys whose cached state is newer than the list

        async def watch_meanwhile() -> None:
            nonlocal version
            try:
                async for key, found, version in self._source.watch(version):  # noqa: B020
                    if key:
                        watched.add(key)
                        self._update_cache(key, found, version)
            except (VersionExpiredError, ListWatchError, BusError) as error:  # `run` resumes the watch after the list
                self._log.debug("watch failed during a list", informer=self.name, error=str(error))

        watching = asyncio.create_task(watch_meanwhile(), name=f"watch {self.name}")
        try:
            while True:
                unlisted.difference_update(page.objects)
                await self._apply_changes(page.objects, watched)
                if page.is_last:
                    break
                page = await anext(later_pages)
            await anext(later_pages, None)  # finishes the generator
            await self._apply_changes(dict.fromkeys(sorted(unlisted)), watched, in_slices=True)
        finally:
            watching.cancel()
            await asyncio.wait((watching,))
            if not watching.cancelled():
                watching.result()  # raises the exception of a handler
        return version

    async def _apply_changes(
        self, changes: Mapping[str, ObjectT | None], skipped: Collection[str] = (), *, in_slices: bool = False
    ) -> None:
        for number, (key, found) in enumerate(changes.items(), 1):
            if key not in skipped:
                self._update_cache(key, found)
            if (in_slices or self._in_slices) and number % RELIST_BATCH_SIZE == 0:
                await asyncio.sleep(0)

    async def _watch_changes(self) -> None:
        async for key, found, version in self._source.watch(self._version):
            self._version = version
            if key:
                self._update_cache(key, found, version)

    def _update_cache(self, key: str, new: ObjectT | None, version: str = "") -> None:
        old = self._objects.get(key)
        if old is new:
            return
        if old is not None and new is not None and _object_version(old) == _object_version(new):
            return
        for values, keys_by_value in self._indexes.values():
            before = () if old is None else values(old)
            after = () if new is None else values(new)
            if before != after:
                _remove_from_index(keys_by_value, key, before)
                _add_to_index(keys_by_value, key, after)
        if new is None:
            del self._objects[key]
        else:
            self._objects[key] = new
        handlers = self._handlers if self._synced.is_set() else self._initial_list_handlers
        if self._tracer.is_on:
            self._notify(handlers, key, old, new, version)
        else:
            for handler in handlers:
                handler(key, old, new)

    def _notify(
        self,
        handlers: Iterable[Handler[ObjectT]],
        key: str,
        old: ObjectT | None,
        new: ObjectT | None,
        version: str = "",
    ) -> None:
        """Call handlers in a step whose cause is the watch event or, for a listed object, the object's last write."""
        scope = tracing.UNTRACED
        if self._tracer.is_on:
            scope = self._tracer.work(
                "handle", key, tracing.caused_by(version) or tracing.last_write_of(new), self.name
            )
        with scope:
            for handler in handlers:
                handler(key, old, new)


def _add_to_index(keys_by_value: dict[str, dict[str, None]], key: str, values: Iterable[str]) -> None:
    for value in values:
        keys_by_value.setdefault(value, {})[key] = None


def _remove_from_index(keys_by_value: dict[str, dict[str, None]], key: str, values: Iterable[str]) -> None:
    for value in values:
        keys = keys_by_value.get(value)
        if keys is not None:
            keys.pop(key, None)
            if not keys:
                del keys_by_value[value]


def _object_version(found: ReadOnlyObject) -> Any:
    """Return a value that identifies an object's version: its UID and resourceVersion, or the object itself."""
    metadata = found.get("metadata")
    if not isinstance(metadata, dict) or "resourceVersion" not in metadata:
        return found
    return metadata.get("uid"), metadata["resourceVersion"]
