"""The garbage collector controller, which builds an ownership graph from metadata caches and queues objects by UID.

A cache miss alone never causes a deletion. An owner that is not in the graph is read from the API server. It counts as
absent only if no object has that name, or the object has a different UID.
"""

import asyncio
import contextlib
from collections import OrderedDict
from typing import TYPE_CHECKING, Any

from kubus.actors.controller_manager.control_loop.actions import Action, Failure, RequeueAfter
from kubus.actors.controller_manager.control_loop.controller import Controller, ControllerContext
from kubus.actors.controller_manager.control_loop.discovery import ResourceType, discover_resources
from kubus.actors.controller_manager.control_loop.execute import CONCURRENT_WRITES
from kubus.actors.controller_manager.control_loop.triggers import describe_change
from kubus.actors.controller_manager.garbage_collector.collect import OwnerState, collect_object
from kubus.actors.controller_manager.garbage_collector.graph import (
    GraphNode,
    OwnershipGraph,
    build_graph_node,
    group_and_kind,
)
from kubus.api.errors import ApiError, none_if_not_found
from kubus.api.meta import Object
from kubus.bus import BusError
from kubus.runtime import cluster_time
from kubus.runtime.cluster_time import Pace
from kubus.runtime.informer import Informer

if TYPE_CHECKING:
    from kubus.api_types.meta_v1 import OwnerReference

# Events are neither owners nor dependents, and watching them would cost more than all other resources combined.
IGNORED_RESOURCES = frozenset({"events", "events.events.k8s.io"})
NEEDED_VERBS = frozenset({"list", "watch", "delete", "patch"})

DISCOVERY_RETRY_S = 1.0  # retry delay after failed discovery
CACHE_SYNC_TIMEOUT_S = 30.0  # for the initial sync, so that a resource that cannot be listed does not block the others
REDISCOVERY_INTERVAL_S = 30.0  # interval for discovering new resources, as in Kubernetes
API_DEFINING_RESOURCES = frozenset(
    {"customresourcedefinitions.apiextensions.k8s.io", "apiservices.apiregistration.k8s.io"}
)
# delay after a CRD or APIService change; they arrive in bursts and are served slightly later
REDISCOVERY_DEBOUNCE_S = 1.0
# A dependent often reaches its cache before its owner does. Wait this long before querying the API server.
OWNER_LOOKUP_DELAY_S = 1.0
# Poll interval for owners that exist but are not in the graph. Their kind is not watched, so no event reports their
# deletion.
UNWATCHED_OWNER_POLL_S = 60.0
ABSENT_OWNER_CACHE_SIZE = 5_000  # size of the FIFO cache of deleted owners' UIDs, which are never reused


class GarbageCollector(Controller):
    name = "garbage-collector"
    workers = CONCURRENT_WRITES  # a reconcile deletes one object, and concurrent deletes of Pods share a batch
    throttles_slow_keys = True  # an owner in foreground deletion is reconciled for each deleted dependent

    def __init__(self, context: ControllerContext):
        self.graph = OwnershipGraph()
        self._types: dict[str, ResourceType] = {}
        self._kinds: dict[tuple[str, str], ResourceType] = {}
        self._absent: OrderedDict[str, None] = OrderedDict()
        self._synced = False
        self._definitions_changed = asyncio.Event()
        super().__init__(context)

    def register_watches(self) -> None:
        """Do nothing, because the resources to watch are discovered later, in `on_caches_synced`."""

    async def on_caches_synced(self) -> None:
        while True:
            if await self._sync_watched_resources():
                break
            await asyncio.sleep(DISCOVERY_RETRY_S)
        self._synced = True
        for uid in self.graph.uids_to_reconcile():
            self.queue.add(uid)

    async def run(self) -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(super().run(), name="garbage collection")
            group.create_task(self._run_discovery_loop(), name="rediscovery")

    def object_of_key(self, key: str) -> Object | None:
        if (item := self.graph.get(key)) is None:
            return None
        metadata = {"namespace": item.namespace, "name": item.name, "uid": item.uid}
        return {"apiVersion": item.api_version, "kind": item.kind, "metadata": metadata}

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        item = self.graph.get(key)
        if item is None:
            return []
        dependents = self.graph.dependents(key)
        if item.is_deleting:
            return await self.decide(key, collect_object, item, {}, dependents)
        owners: dict[str, OwnerState] = {}
        needs_polling = False
        for reference in item.owners:
            state, is_watched = await self._owner_state(item, reference)
            owners[reference["uid"]] = state
            needs_polling = needs_polling or not is_watched
        item = self.graph.get(key)  # the graph may have changed during the awaits
        if item is None or {reference["uid"] for reference in item.owners} != owners.keys():
            return [RequeueAfter(OWNER_LOOKUP_DELAY_S)] if item is not None else []
        actions = collect_object(item, owners, self.graph.dependents(key))
        return [*actions, RequeueAfter(UNWATCHED_OWNER_POLL_S, Pace.POLL)] if needs_polling else actions

    async def _owner_state(self, item: GraphNode, reference: OwnerReference) -> tuple[OwnerState, bool]:
        """Return the state of an object's owner, and whether a watch reports changes to that state."""
        uid = reference["uid"]
        owner = self.graph.get(uid)
        if owner is not None and owner.is_owner_of(item, reference):
            return (OwnerState.DELETING_DEPENDENTS if owner.is_deleting_dependents else OwnerState.EXISTS), True
        if owner is not None and owner.namespace not in ("", item.namespace):
            self._report_invalid_owner(item, reference)
        type_ = self._kinds.get(group_and_kind(reference["apiVersion"], reference["kind"]))
        if type_ is not None and type_.namespaced and not item.namespace:
            return OwnerState.UNRESOLVABLE, True
        if uid in self._absent:
            return OwnerState.ABSENT, True
        if type_ is None:
            self.log.info("owner reference has an unknown kind", owner=reference["kind"], of=item.name)
            return OwnerState.UNRESOLVABLE, False
        if await self._is_owner_absent(type_, item, reference):
            return OwnerState.ABSENT, True
        return OwnerState.EXISTS, False

    async def _is_owner_absent(self, type_: ResourceType, item: GraphNode, reference: OwnerReference) -> bool:
        namespace = item.namespace if type_.namespaced else None
        found = await none_if_not_found(self.api.get(type_.resource, reference["name"], namespace))
        if found is not None and found["metadata"]["uid"] == reference["uid"]:
            return False
        if self.graph.get(reference["uid"]) is None:  # if the UID exists elsewhere, only this reference is wrong
            self._cache_absent_owner(reference["uid"])
        return True

    def _report_invalid_owner(self, item: GraphNode, reference: OwnerReference) -> None:
        about = {
            "apiVersion": item.api_version,
            "kind": item.kind,
            "metadata": {
                "name": item.name,
                "uid": item.uid,
                **({"namespace": item.namespace} if item.namespace else {}),
            },
        }
        message = f'ownerRef {reference["kind"]}/{reference["name"]} does not exist in namespace "{item.namespace}"'
        self.recorder.event(about, "Warning", "OwnerRefInvalidNamespace", message)

    def _cache_absent_owner(self, uid: str) -> None:
        self._absent[uid] = None
        if len(self._absent) > ABSENT_OWNER_CACHE_SIZE:
            self._absent.popitem(last=False)

    async def _run_discovery_loop(self) -> None:
        while True:
            await self._wait_for_next_discovery()
            if self._synced and await self._sync_watched_resources():
                for uid in self.graph.uids_to_reconcile():
                    self.queue.add_after(uid, OWNER_LOOKUP_DELAY_S)

    async def _wait_for_next_discovery(self) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(REDISCOVERY_INTERVAL_S):
                await self._definitions_changed.wait()
                await cluster_time.sleep(REDISCOVERY_DEBOUNCE_S)
        self._definitions_changed.clear()

    async def _sync_watched_resources(self) -> bool:
        """Update the watches to match the served resources. Return whether any resource was added."""
        try:
            discovered = await discover_resources(self.api)
        except (ApiError, BusError) as error:
            self.log.info("discovery failed", error=str(error))
            return False
        served = {group_and_kind(type_.api_version, type_.kind): type_ for type_ in discovered.types}
        self._kinds |= served
        wanted = {type_.resource: type_ for type_ in discovered.types if _supports_garbage_collection(type_)}
        if not discovered.failures:  # a group whose discovery failed may still exist
            for resource in sorted(self._types.keys() - wanted.keys()):
                self._stop_watching_resource(resource)
            if vanished := self._kinds.keys() - served.keys():
                # The dependents of a deleted CRD's objects still need its kind, to find that their owners are gone.
                for kind in vanished - self.graph.kinds_of_missing_owners():
                    del self._kinds[kind]
        added = [type_ for resource, type_ in wanted.items() if resource not in self._types]
        informers = [self._watch_metadata(type_) for type_ in added]
        await self._wait_for_sync(informers)
        return bool(added)

    async def _wait_for_sync(self, informers: list[Informer]) -> None:
        """Wait a limited time for the informers to sync. Owners missing from the caches are read from the API later."""
        try:
            async with asyncio.timeout(CACHE_SYNC_TIMEOUT_S):
                for informer in informers:
                    await informer.synced()
        except TimeoutError:
            missing = [informer.name for informer in informers if not informer.has_synced]
            self.log.warning("continuing although some caches have not synced", resources=missing)

    def _watch_metadata(self, type_: ResourceType) -> Informer:
        self._types[type_.resource] = type_
        informer = self.caches.informer(type_.resource, metadata_only=True)

        def on_object_changed(name: str, old: Object | None, new: Object | None) -> None:
            if old is None or new is None or not self.graph.try_update_version(old["metadata"], new["metadata"]):
                self._update_graph(type_, old, new, name if informer.has_synced else "")
            if self.expectations.awaited_objects:
                for key in sorted(self.expectations.observe(type_.resource, name, new)):
                    self.queue.add(key)

        for found in informer.list():  # a shared cache may already contain objects
            self._update_graph(type_, None, found)
        informer.on_change(on_object_changed)
        self._watched_informers[type_.resource] = informer
        return informer

    def _update_graph(self, type_: ResourceType, old: Object | None, new: Object | None, changed_key: str = "") -> None:
        """Queue the objects that a change affects. `changed_key` is empty for an object from the initial list."""
        affected: set[str] = set()
        if type_.resource in API_DEFINING_RESOURCES and (old is None or new is None):
            self._definitions_changed.set()
        if old is not None and (new is None or old["metadata"]["uid"] != new["metadata"]["uid"]):
            self._cache_absent_owner(old["metadata"]["uid"])
            self.waits.pop(old["metadata"]["uid"], None)  # a deleted object is not reconciled again
            affected |= self.graph.remove(old["metadata"]["uid"])
        if new is not None:
            uid = new["metadata"]["uid"]
            node = build_graph_node(type_.resource, type_.api_version, type_.kind, new)
            affected |= self.graph.put(node)
            if self._synced and uid in affected and not node.is_deleting and self._awaits_owner(node):
                affected.discard(uid)
                self.queue.add_after(uid, OWNER_LOOKUP_DELAY_S)
        if self._synced and affected:
            change = describe_change(type_.resource, changed_key, old, new) if changed_key else None
            self.triggers.enqueue(self.graph.in_order_of_change(affected), change)

    def _awaits_owner(self, item: GraphNode) -> bool:
        """Return whether an owner may still reach the caches, because it is neither there nor known to be deleted."""
        return any(self.graph.get(owner["uid"]) is None and owner["uid"] not in self._absent for owner in item.owners)

    def _stop_watching_resource(self, resource: str) -> None:
        """Stop watching a resource that is no longer served and remove its objects from the graph."""
        del self._types[resource]
        self._watched_informers.pop(resource, None)
        self.caches.drop(resource)
        for uid in self.graph.uids_of_resource(resource):
            self.waits.pop(uid, None)
            for dependent in sorted(self.graph.remove(uid)):
                self.queue.add(dependent)

    def inspect(self) -> dict[str, Any]:
        return {**super().inspect(), "objects": len(self.graph), "resources": len(self._types)}


def _supports_garbage_collection(type_: ResourceType) -> bool:
    return type_.name not in IGNORED_RESOURCES and type_.verbs >= NEEDED_VERBS
