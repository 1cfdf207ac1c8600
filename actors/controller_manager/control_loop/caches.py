"""Shared informers, so that all controllers use one list and one watch per collection.

Informers exist for one term of leadership. A standby controller manager caches nothing.
"""

import asyncio
from collections.abc import Callable, Iterable
from typing import Any, TypedDict

from kubus.api.client import ApiClient
from kubus.api.meta import Object
from kubus.runtime.clock import Clock
from kubus.runtime.informer import Informer, TransformingListerWatcher
from kubus.runtime.lister_watcher import ListerWatcher
from kubus.runtime.objects import ReadOnlyObject, ResourceName

# The fields that the ownership graph needs. Annotations and managedFields, the largest parts, are dropped.
_METADATA_FIELDS = (
    "name",
    "namespace",
    "uid",
    "resourceVersion",
    "ownerReferences",
    "finalizers",
    "deletionTimestamp",
    "deletionGracePeriodSeconds",
)


class _WithoutContent(TypedDict, total=False):
    """The part of an object that a metadata-only informer decodes. The schemas of all CRDs can have tens of MB."""

    apiVersion: str
    kind: str
    metadata: dict[str, Any]


class SharedInformers:
    def __init__(self, api: ApiClient, log: Any, clock: Clock):
        self._api = api
        self._log = log
        self._clock = clock
        self._informers: dict[tuple[str, str, bool], Informer[Any]] = {}
        self._tasks: dict[tuple[str, str, bool], asyncio.Task[None]] = {}
        self._indexed: set[tuple[int, str]] = set()
        self._group: asyncio.TaskGroup | None = None

    def informer[ObjectT: ReadOnlyObject = Object](
        self, resource: ResourceName[ObjectT] | str, *, field_selector: str = "", metadata_only: bool = False
    ) -> Informer[ObjectT]:
        """Return the shared informer for a resource across all namespaces.

        With `metadata_only`, only kind and metadata are cached, unless a full informer already exists.
        """
        resource = str(resource)
        whole = (resource, field_selector, False)
        if metadata_only and whole in self._informers:
            return self._informers[whole]
        name = (resource, field_selector, metadata_only)
        informer = self._informers.get(name)
        if informer is None:
            shape = _WithoutContent if metadata_only else None
            source: ListerWatcher = self._api.source(
                resource, field_selector=field_selector, unhurried=metadata_only, shape=shape
            )
            if metadata_only:
                source = TransformingListerWatcher(source, partial_metadata)
            informer = Informer(source, name=resource, log=self._log, clock=self._clock)
            self._informers[name] = informer
            self._start_informer(name)
        return informer

    def index[ObjectT: ReadOnlyObject](
        self, informer: Informer[ObjectT], name: str, values: Callable[[ObjectT], Iterable[str]]
    ) -> None:
        """Add an index to a shared informer, unless it already has one with this name."""
        if (id(informer), name) not in self._indexed:
            self._indexed.add((id(informer), name))
            informer.add_index(name, values)

    def drop(self, resource: str) -> None:
        """Stop the metadata-only informer of a resource that the API server no longer serves."""
        name = (resource, "", True)
        self._informers.pop(name, None)
        task = self._tasks.pop(name, None)
        if task is not None:
            task.cancel()

    async def run(self) -> None:
        """Run all informers until cancelled."""
        async with asyncio.TaskGroup() as group:
            self._group = group
            for name in list(self._informers):
                self._start_informer(name)
            await asyncio.get_running_loop().create_future()

    def _start_informer(self, name: tuple[str, str, bool]) -> None:
        if self._group is not None:
            self._tasks[name] = self._group.create_task(self._informers[name].run(), name=f"informer {name[0]}")

    def inspect(self) -> dict[str, int]:
        return {name[0] + (f" {name[1]}" if name[1] else ""): len(found) for name, found in self._informers.items()}


def partial_metadata(obj: Object) -> Object:
    """Return a copy of the object with only the fields needed to process owner references and finalizers."""
    metadata = obj["metadata"]
    return {
        "apiVersion": obj.get("apiVersion", ""),
        "kind": obj.get("kind", ""),
        "metadata": {name: metadata[name] for name in _METADATA_FIELDS if name in metadata},
    }
