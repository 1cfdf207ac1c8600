"""The ResourceQuota control loop, which reads a quota, lists the objects it counts, and updates its status.

This order ensures that the lists include everything that was charged when the quota was read. A later charge changes
the quota's resourceVersion, so the update conflicts and is retried. A recount therefore never undoes a charge. If
there is nothing to update, the quota is read again instead, because such a charge may have hidden a release.
"""

import asyncio
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

from kubus.actors.controller_manager.control_loop.actions import Action, Failure, RequeueAfter, Update
from kubus.actors.controller_manager.control_loop.controller import Controller
from kubus.actors.controller_manager.control_loop.discovery import discover_resources
from kubus.actors.controller_manager.control_loop.relations import namespace_of
from kubus.api.client.list_watch import LIST_PAGE
from kubus.api.errors import none_if_not_found
from kubus.api.meta import Object, key_of
from kubus.api.objects.held_resources import held_spec
from kubus.api.objects.pods import init_and_regular_containers, is_terminal
from kubus.api.objects.quota.amounts import Amounts, add_amounts, amounts, to_resource_list
from kubus.api.objects.quota.usage import (
    DEVICE_CLASSES,
    RESOURCE_CLAIMS,
    DeviceContext,
    counted_resources,
    total,
    usage,
)
from kubus.runtime.cluster_time import Pace
from kubus.runtime.informer import Informer
from kubus.runtime.objects import ResourceName

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import ResourceQuota


def reconcile(
    quota: ResourceQuota,
    content: Mapping[str, Sequence[Object]],
    now: float,
    device_classes: Sequence[Object] = (),
    counted: Amounts | None = None,
) -> list[Action]:
    """Return the update that corrects a ResourceQuota's usage. `content` has the existing objects by resource.

    `counted` is the usage of objects that are not in `content`. As in Kubernetes, a name in `spec.hard` that matches no
    resource gets no `used` entry.
    """
    pods = {pod["metadata"]["name"]: pod for pod in content.get("pods", ())}
    used: Amounts = counted or {}
    for resource, objs in content.items():
        used = add_amounts(used, total(quota, resource, objs, now, DeviceContext(device_classes, pods.get)))
    hard = (quota.get("spec") or {}).get("hard") or {}
    status = quota.get("status") or {}
    if _quantities_equal(status.get("hard"), hard) and _quantities_equal(status.get("used"), to_resource_list(used)):
        return []
    wanted = {"hard": hard, "used": to_resource_list(used)}
    return [Update("resourcequotas", {**quota, "status": wanted}, subresource="status")]


def _quantities_equal(one: Mapping[str, str] | None, other: Mapping[str, str]) -> bool:
    left, right = amounts(one), amounts(other)
    return left.keys() == right.keys() and all(left[name].value == right[name].value for name in left)


def may_release_quota(resource: str, old: Object | None, new: Object | None) -> bool:
    """Return whether an object change may lower quota usage. Admission has already counted any increase."""
    if old is None:
        return False
    if new is None:
        return True
    if resource == "pods":
        return is_terminal(new) and not is_terminal(old) or _pod_resource_fields(new) != _pod_resource_fields(old)
    if resource == "services":
        return usage(resource, old, 0) != usage(resource, new, 0)
    if resource == "persistentvolumeclaims":
        return _pvc_resource_fields(old) != _pvc_resource_fields(new)
    return False


def _pod_resource_fields(pod: Object) -> list[Any]:
    """Return the mutable Pod fields that affect its quota usage and scopes, including resources in its status."""
    spec = held_spec({"spec": {}} | pod)
    containers = init_and_regular_containers(spec)
    return [spec.get("activeDeadlineSeconds"), spec.get("resources"), *(one.get("resources") for one in containers)]


def _pvc_resource_fields(claim: Object) -> list[Any]:
    spec, status = claim.get("spec") or {}, claim.get("status") or {}
    in_status = ("allocatedResources", "currentVolumeAttributesClassName", "modifyVolumeStatus")
    return [*map(spec.get, ("resources", "volumeAttributesClassName")), *map(status.get, in_status)]


QUOTAS = "resourcequotas"
CRD_RESOURCE = "customresourcedefinitions.apiextensions.k8s.io"
BY_COUNTED_RESOURCE = "by counted resource"
RESYNC_S = 300.0  # full recount interval, as in Kubernetes; catches changes that produced no watch event
# The least time between recounts, which merges a burst of deletions. The first is not delayed, because a controller
# replaces a Pod at once, and backs off for long if the quota rejects that.
RECOUNT_INTERVAL_S = 0.2
CRD_RECOUNT_DELAY_S = 1.0  # time for a CRD change to take effect in the API server
# Resources whose updates can also release quota. Other controllers already cache them in full.
_FULLY_CACHED_RESOURCES = ("pods", "services", "persistentvolumeclaims")


class ResourceQuotaController(Controller):
    name = "resourcequota"
    workers = 4

    def register_watches(self) -> None:
        self._followed: dict[str, Informer] = {}
        self._next_recount_s: dict[str, float] = {}  # by quota
        self.quotas = self.watch(ResourceName["ResourceQuota"](QUOTAS), self._keys_affected_by_quota)
        self.caches.index(self.quotas, BY_COUNTED_RESOURCE, counted_resources)
        self.caches.informer(CRD_RESOURCE, metadata_only=True).on_change(self._on_crd_changed)
        for resource in _FULLY_CACHED_RESOURCES:
            self._watch_counted_resource(resource, self.cache(resource))

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        cached = self.quotas.get(key)
        if cached is None:
            return []
        metadata = cached["metadata"]
        self._next_recount_s[key] = self.clock.monotonic() + RECOUNT_INTERVAL_S
        quota = await self._read(cached)
        if quota is None:
            return []
        wanted = counted_resources(quota)
        served = {resource: resource for resource in sorted(wanted) if resource in _FULLY_CACHED_RESOURCES}
        if len(served) < len(wanted):
            discovered = await discover_resources(self.api)
            served |= {type_.name: type_.resource for type_ in discovered.types if type_.name in wanted}
        for name, resource in served.items():
            informer = self.caches.informer(resource, metadata_only=True)
            if self._followed.get(name) is not informer:  # new resource, or its served version changed
                self._watch_counted_resource(name, informer)
        counted = None
        if "pods" in served and RESOURCE_CLAIMS not in served:  # the usage of a ResourceClaim depends on its Pod
            del served["pods"]
            counted = await self._count_pods(quota)
        lists = await asyncio.gather(
            *(self._list_objects(resource, metadata["namespace"]) for resource in served.values())
        )
        content = {name: objs for name, objs in zip(served, lists, strict=True) if objs is not None}
        classes = await self._list_objects(DEVICE_CLASSES, None) if content.get(RESOURCE_CLAIMS) else None
        actions = await self.decide(key, reconcile, quota, content, self.clock.wall(), classes or (), counted)
        if not actions and await self._read(quota) != quota:
            return [RequeueAfter(RECOUNT_INTERVAL_S)]
        return [*actions, RequeueAfter(RESYNC_S, Pace.POLL)]

    async def _read(self, quota: ResourceQuota) -> ResourceQuota | None:
        name, namespace = quota["metadata"]["name"], namespace_of(quota)
        return await none_if_not_found(self.context.api.get(ResourceName["ResourceQuota"](QUOTAS), name, namespace))

    async def _count_pods(self, quota: ResourceQuota) -> Amounts:
        """Return the usage of a namespace's Pods. They are counted page by page, because there can be very many."""
        used: Amounts = {}
        token = ""
        while True:
            page = await self.api.list("pods", namespace_of(quota), limit=LIST_PAGE, continue_token=token)
            used = add_amounts(used, total(quota, "pods", page.get("items") or (), self.clock.wall()))
            token = page["metadata"].get("continue", "")
            if not token:
                return used

    async def _list_objects(self, resource: str, namespace: str | None) -> list[Object] | None:
        found = await none_if_not_found(self.api.list(resource, namespace))  # None if no longer served
        return None if found is None else found.get("items") or []

    def _watch_counted_resource(self, name: str, informer: Informer) -> None:
        self._followed[name] = informer

        def on_object_changed(key: str, old: Object | None, new: Object | None) -> None:
            if len(self.quotas) and may_release_quota(name, old, new):
                self._schedule_recount(namespace_of(new or old or {}))

        informer.on_change(on_object_changed)

    def _on_crd_changed(self, name: str, old: Object | None, new: Object | None) -> None:
        for quota in self.quotas.by_index(BY_COUNTED_RESOURCE, name):
            self.queue.add_after(key_of(quota), CRD_RECOUNT_DELAY_S)

    def _schedule_recount(self, namespace: str) -> None:
        for quota in self.quotas.list():
            if quota["metadata"]["namespace"] == namespace:
                key, now_s = key_of(quota), self.clock.monotonic()
                self.queue.add_after(key, self._next_recount_s.get(key, now_s) - now_s)

    def _keys_affected_by_quota(
        self, key: str, old: ResourceQuota | None, new: ResourceQuota | None
    ) -> tuple[str, ...]:
        """Return a quota's key if the quota is new, its spec has changed or its status is incomplete."""
        if new is None:
            self._next_recount_s.pop(key, None)
            return ()
        spec, status = new.get("spec") or {}, new.get("status") or {}
        is_counted = status.get("hard") == spec.get("hard") and status.get("used") is not None
        same = old is not None and (old.get("spec") or {}) == spec
        return () if same and is_counted else (key,)
