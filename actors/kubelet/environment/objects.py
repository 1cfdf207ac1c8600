"""A cache of the ConfigMaps, Secrets, PVCs and ClusterTrustBundles that this node's Pods reference.

A kubelet is only authorized to read the objects that its Pods reference, so each object has its own watch. The watch is
shared between Pods and stops when the last one releases it.
"""

import asyncio
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any

from kubus.api.client import ApiClient
from kubus.runtime.clock import Clock
from kubus.runtime.informer import Informer
from kubus.runtime.objects import Object, ReadOnlyObject, ResourceName

if TYPE_CHECKING:
    from structlog.typing import FilteringBoundLogger

    from kubus.api_types.certificates_v1 import ClusterTrustBundle

WATCH_BATCH_SIZE = 100  # watches to start before yielding to the event loop; takes a few milliseconds

ObjectReference = tuple[str, str, str]  # (kind, namespace, name)
# Pods select bundles by label, and every kubelet may read all of them, so they share one watch.
ALL_TRUST_BUNDLES: ObjectReference = ("clustertrustbundles.certificates.k8s.io", "", "")


class _ObjectWatch:
    __slots__ = ("informer", "task", "users")

    def __init__(self, informer: Informer[Any], task: asyncio.Task[None]):
        self.informer, self.task = informer, task
        self.users: set[str] = set()


class ObjectCache:
    def __init__(
        self,
        api: ApiClient,
        spawn: Callable[[Any, str], asyncio.Task[None]],
        on_change: Callable[[str], None],
        log: FilteringBoundLogger,
        clock: Clock,
    ):
        """Create an empty cache. `on_change` is called with the UID of each Pod that references a changed object."""
        self._api, self._spawn, self._on_change, self._log, self._clock = api, spawn, on_change, log, clock
        self._watched: dict[ObjectReference, _ObjectWatch] = {}

    async def acquire(self, uid: str, references: Iterable[ObjectReference]) -> None:
        """Watch the ConfigMaps, Secrets and PVCs that a Pod references, and wait until they are cached."""
        wanted = sorted(set(references))
        for number, reference in enumerate(wanted):
            self._ensure_watch(reference).users.add(uid)
            if number % WATCH_BATCH_SIZE == WATCH_BATCH_SIZE - 1:
                await asyncio.sleep(0)
        self._release_watches(uid, keep=set(wanted))
        await asyncio.gather(*(self._watched[item].informer.synced() for item in wanted))

    def release(self, uid: str) -> None:
        self._release_watches(uid, keep=set())

    def get[ObjectT: ReadOnlyObject = Object](
        self, kind: ResourceName[ObjectT] | str, namespace: str, name: str
    ) -> ObjectT | None:
        watched = self._watched.get((str(kind), namespace, name))
        return watched.informer.get(f"{namespace}/{name}") if watched else None

    def trust_bundles(self) -> list[ClusterTrustBundle] | None:
        watched = self._watched.get(ALL_TRUST_BUNDLES)
        return list(watched.informer.list()) if watched else None

    def __len__(self) -> int:
        return len(self._watched)

    def _ensure_watch(self, reference: ObjectReference) -> _ObjectWatch:
        watched = self._watched.get(reference)
        if watched is None:
            kind, namespace, name = reference
            selector = "" if reference == ALL_TRUST_BUNDLES else f"metadata.name={name}"
            source = self._api.source(kind, namespace, field_selector=selector)
            informer = Informer(source, name=f"{kind}/{namespace}/{name}", log=self._log, clock=self._clock)
            watched = _ObjectWatch(informer, self._spawn(informer.run(), informer.name))
            informer.on_change(lambda key, old, new: self._notify_referencing_pods(watched))
            self._watched[reference] = watched
        return watched

    def _notify_referencing_pods(self, watched: _ObjectWatch) -> None:
        for uid in sorted(watched.users):
            self._on_change(uid)

    def _release_watches(self, uid: str, keep: set[ObjectReference]) -> None:
        for reference, watched in list(self._watched.items()):
            if reference in keep or uid not in watched.users:
                continue
            watched.users.discard(uid)
            if not watched.users:
                watched.task.cancel()
                del self._watched[reference]
