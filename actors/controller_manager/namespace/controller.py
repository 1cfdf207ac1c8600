"""The namespace controller, which lists the objects that remain in a terminating Namespace."""

import asyncio
from collections.abc import Iterable
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import Action, Failure
from kubus.actors.controller_manager.control_loop.controller import Controller
from kubus.actors.controller_manager.control_loop.discovery import ResourceType, discover_resources
from kubus.actors.controller_manager.control_loop.relations import namespace_of
from kubus.actors.controller_manager.namespace.reconcile import NAMESPACES, needs_cleanup, reconcile
from kubus.api.errors import none_if_not_found
from kubus.api.meta import Object
from kubus.runtime.informer import Informer
from kubus.runtime.objects import ResourceName

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Namespace, Pod

# Maximum objects listed per resource in one reconcile. Later reconciles handle the rest.
LIST_PAGE_SIZE = 500
# Concurrent list requests, so that an empty Namespace does not need one sequential round trip per resource.
CONCURRENT_LISTS = 8


class NamespaceController(Controller):
    name = "namespace"
    workers = 4
    max_retry_delay_s = 60.0  # as in Kubernetes

    def register_watches(self) -> None:
        self.namespaces: Informer[Namespace] = self.watch(ResourceName["Namespace"](NAMESPACES))
        self.pods = self.cache(ResourceName["Pod"]("pods"))
        self.pods.on_change(self._on_pod_changed)
        self._lists = asyncio.Semaphore(CONCURRENT_LISTS)

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        cached = self.namespaces.get(key)
        if cached is None or not needs_cleanup(cached):
            return []
        namespace = await none_if_not_found(self.api.get(ResourceName["Namespace"](NAMESPACES), key))
        # Do not delete the content of a new Namespace that has the same name.
        if (
            namespace is None
            or namespace["metadata"]["uid"] != cached["metadata"]["uid"]
            or not needs_cleanup(namespace)
        ):
            return []
        discovered = await discover_resources(self.api)
        content = await self._list_remaining_objects(key, discovered.types)
        return reconcile(namespace, content, discovered.failures, failure, self.clock.wall())

    async def _list_remaining_objects(
        self, namespace: str, types: Iterable[ResourceType]
    ) -> dict[ResourceType, list[Object]]:
        emptied = [type_ for type_ in types if type_.namespaced and {"list", "delete"} <= type_.verbs]
        lists = await asyncio.gather(*(self._list_objects(namespace, type_) for type_ in emptied))
        return dict(zip(emptied, lists, strict=True))

    async def _list_objects(self, namespace: str, type_: ResourceType) -> list[Object]:
        async with self._lists:
            found = await none_if_not_found(self.api.list(type_.resource, namespace, limit=LIST_PAGE_SIZE))
        return (found or {}).get("items") or []  # NotFound means that the resource is no longer served

    def _on_pod_changed(self, key: str, old: Pod | None, new: Pod | None) -> None:
        """Enqueue a terminating Namespace when one of its Pods is deleted, because deletion waits for the Pods."""
        if new is None and old is not None:
            namespace = self.namespaces.get(namespace_of(old))
            if namespace is not None and needs_cleanup(namespace):
                self.queue.add(namespace["metadata"]["name"])
