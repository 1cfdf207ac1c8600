"""The EndpointSlice, Endpoints and EndpointSlice mirroring controllers.

Pods are indexed by label, and Services by one label of their selector. A Pod's Services and a Service's Pods can
therefore be found without scanning the namespace.
"""

from collections.abc import Iterable
from typing import TYPE_CHECKING, Any

from kubus.actors.controller_manager.control_loop.actions import Action, Delete, Failure, RequeueAfter
from kubus.actors.controller_manager.control_loop.controller import Controller
from kubus.actors.controller_manager.control_loop.relations import index_by_label, namespace_of, select_by_labels
from kubus.actors.controller_manager.endpoints import components, legacy, mirror, slices, zones
from kubus.actors.controller_manager.endpoints.addresses import has_automatic_topology, selects_pods
from kubus.api.addresses import NAME_SERVER_PORT
from kubus.api.meta import is_terminating, key_of
from kubus.api.monitoring.targets import NODE_ROLES, is_actor_pod
from kubus.api.objects.pods import is_ready, is_terminal
from kubus.api.objects.services import service_key_of_slice
from kubus.api.selectors import from_labels
from kubus.runtime.objects import ResourceName

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Endpoints, Node, Pod, Service
    from kubus.api_types.discovery_v1 import EndpointSlice

SERVICES = "services"
ENDPOINTS: ResourceName[Endpoints] = ResourceName(legacy.ENDPOINTS)
_BY_SELECTOR = "selector"
_BY_COMPONENT = "component"
_BY_SERVICE = "service"
_AUTOMATIC_TOPOLOGY = "automatic-topology"  # the name of an index, and its only value
_BY_MIRRORED_ENDPOINTS = "mirrored"


class _ServiceEndpointsController(Controller):
    """Base of the EndpointSlice and Endpoints controllers, which watches Services and the Pods that they select."""

    throttles_slow_keys = True

    def register_watches(self) -> None:
        self.services = self.watch(ResourceName["Service"](SERVICES), self._keys_affected_by_service)
        self.pods = self.watch(ResourceName["Pod"]("pods"), self._keys_affected_by_pod, after_sync=True)
        self.caches.index(self.services, _BY_SELECTOR, _selector_index_values)
        self.nodes = self.watch(ResourceName["Node"]("nodes"), self._keys_affected_by_node)
        self.caches.index(self.services, _BY_COMPONENT, components.roles_selected_by_service)
        index_by_label(self.caches, self.pods)

    def selected_pods(self, service: Service) -> list[Pod]:
        """Return the Pods that a Service selects, sorted by name, and the selected Kubus components as Pods."""
        actors = []
        if components.roles_selected_by_service(service):
            actors = components.components_selected_by_service(service, self.context.config, self.nodes.list())
        if not selects_pods(service):
            return actors
        selector = from_labels(service["spec"]["selector"])
        matching = select_by_labels(self.pods, namespace_of(service), selector)
        # Mirror Pods would be second endpoints. That of the DNS server has CoreDNS' labels, but no DNS port.
        if actors or any(port["port"] == NAME_SERVER_PORT for port in service["spec"].get("ports") or ()):
            matching = [pod for pod in matching if not is_actor_pod(pod)]
        return sorted(matching, key=lambda pod: pod["metadata"]["name"]) + actors

    def _keys_affected_by_node(self, key: str, old: Node | None, new: Node | None) -> Iterable[str]:
        if components.node_metrics_addresses_annotation(old) == components.node_metrics_addresses_annotation(new):
            return ()
        return {key_of(service) for role in NODE_ROLES for service in self.services.by_index(_BY_COMPONENT, role)}

    def _keys_affected_by_service(self, key: str, old: Service | None, new: Service | None) -> Iterable[str]:
        return (key,)

    def _keys_affected_by_pod(self, key: str, old: Pod | None, new: Pod | None) -> Iterable[str]:
        if old is None or new is None or old["metadata"].get("labels") != new["metadata"].get("labels"):
            return self._keys_of_services_selecting(old) + self._keys_of_services_selecting(new)
        keys = self._keys_of_services_selecting(new)
        return keys if keys and _relevant_fields(old) != _relevant_fields(new) else ()

    def _keys_of_services_selecting(self, pod: Pod | None) -> list[str]:
        if pod is None:
            return []
        namespace, labels = namespace_of(pod), (pod["metadata"].get("labels") or {}).items()
        return [
            key_of(service)
            for label, value in labels
            for service in self.services.by_index(_BY_SELECTOR, f"{namespace}/{label}={value}")
            if service["spec"]["selector"].items() <= labels
        ]


class EndpointSliceController(_ServiceEndpointsController):
    name = "endpoint-slice"

    def register_watches(self) -> None:
        super().register_watches()
        self.slices = self.watch(
            ResourceName["EndpointSlice"](slices.ENDPOINT_SLICES),
            lambda key, old, new: _service_keys(slices.MANAGED_BY, old, new),
        )
        self.caches.index(self.slices, _BY_SERVICE, lambda found: _service_keys(slices.MANAGED_BY, found))
        self.caches.index(
            self.services, _AUTOMATIC_TOPOLOGY, lambda one: [_AUTOMATIC_TOPOLOGY] if has_automatic_topology(one) else []
        )

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        service = self.services.get(key)
        if service is None or not _has_managed_endpoints(service) or is_terminating(service):
            return []  # the garbage collector deletes the slices of a deleted Service
        existing = sorted(self.slices.by_index(_BY_SERVICE, key), key=lambda found: found["metadata"]["name"])
        pods, valid_s = self.selected_pods(service), None
        if self.context.endpoint_lag and not service["spec"].get("publishNotReadyAddresses"):
            pods, valid_s = self.context.endpoint_lag.apply(key, pods, self.clock.monotonic())
        shares = zones.cpu_shares(self.nodes.list()) if has_automatic_topology(service) else None
        now = self.clock.wall()
        actions = await self.decide(key, slices.reconcile, service, pods, existing, self.nodes.get, now, shares)
        return actions if valid_s is None else [*actions, RequeueAfter(valid_s)]

    def _keys_affected_by_node(self, key: str, old: Node | None, new: Node | None) -> Iterable[str]:
        keys = super()._keys_affected_by_node(key, old, new)
        automatic = self.services.by_index(_AUTOMATIC_TOPOLOGY, _AUTOMATIC_TOPOLOGY)
        if automatic and zones.zone_and_cpu(old) != zones.zone_and_cpu(new):
            return [*keys, *map(key_of, automatic)]
        return keys

    def _keys_affected_by_pod(self, key: str, old: Pod | None, new: Pod | None) -> Iterable[str]:
        if self.context.endpoint_lag and old is not None:
            self.context.endpoint_lag.observe(old, new, self._keys_of_services_selecting(old), self.clock.monotonic())
        return super()._keys_affected_by_pod(key, old, new)


class EndpointsController(_ServiceEndpointsController):
    name = "endpoint"

    def register_watches(self) -> None:
        super().register_watches()
        self.endpoints = self.watch(ENDPOINTS)
        self._left_behind: dict[str, str] = {}  # UIDs of the Endpoints of deleted Services, by key

    def _keys_affected_by_service(self, key: str, old: Service | None, new: Service | None) -> Iterable[str]:
        if new is None and (current := self.endpoints.get(key)) is not None:
            self._left_behind[key] = current["metadata"]["uid"]
        return (key,)

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        service, current = self.services.get(key), self.endpoints.get(key)
        if service is None and current is not None and not is_terminating(current):
            # User-managed Endpoints are deleted with their Service, but may be created before it.
            metadata = current["metadata"]
            is_ours = (metadata.get("labels") or {}).get(legacy.MANAGED_BY_LABEL) == legacy.MANAGED_BY
            if is_ours or self._left_behind.get(key) == metadata["uid"]:
                return [Delete.of(legacy.ENDPOINTS, current)]
        self._left_behind.pop(key, None)
        if service is None or not _has_managed_endpoints(service) or is_terminating(service):
            return []
        return await self.decide(key, legacy.reconcile, service, self.selected_pods(service), current)


class EndpointSliceMirroringController(Controller):
    """A controller that mirrors user-managed Endpoints to EndpointSlices."""

    name = "endpoint-slice-mirroring"

    def register_watches(self) -> None:
        self.services = self.watch(ResourceName["Service"](SERVICES))
        self.endpoints = self.watch(ENDPOINTS)
        self.slices = self.watch(
            ResourceName["EndpointSlice"](slices.ENDPOINT_SLICES),
            lambda key, old, new: _service_keys(mirror.MANAGED_BY, old, new),
        )
        self.caches.index(self.slices, _BY_MIRRORED_ENDPOINTS, lambda found: _service_keys(mirror.MANAGED_BY, found))

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        endpoints, service = self.endpoints.get(key), self.services.get(key)
        existing = self.slices.by_index(_BY_MIRRORED_ENDPOINTS, key)
        if endpoints is None or is_terminating(endpoints) or not mirror.is_mirrored(endpoints, service):
            return [Delete.of(slices.ENDPOINT_SLICES, found) for found in existing if not is_terminating(found)]
        return mirror.reconcile(endpoints, existing)


def _has_managed_endpoints(service: Service) -> bool:
    return selects_pods(service) or components.is_builtin_dns_service(service)


def _selector_index_values(service: Service) -> tuple[str, ...]:
    """Return the index key of a Service, built from one label of its selector, so that Pods can find the Service."""
    if not selects_pods(service):
        return ()
    label, value = min(service["spec"]["selector"].items())
    return (f"{namespace_of(service)}/{label}={value}",)


def _service_keys(manager: str, *endpoint_slices: EndpointSlice | None) -> set[str]:
    """Return the keys of the Services of those EndpointSlices whose managed-by label is `manager`."""
    return {
        key
        for found in endpoint_slices
        if found is not None
        and (found["metadata"].get("labels") or {}).get(slices.MANAGED_BY_LABEL) == manager
        and (key := service_key_of_slice(found))
    }


def _relevant_fields(pod: Pod) -> tuple[Any, ...]:
    """Return the Pod fields that affect its endpoint. Most Pod updates change none of them."""
    metadata, spec, status = pod["metadata"], pod["spec"], pod.get("status") or {}
    return (
        metadata["uid"],
        metadata.get("labels"),
        is_terminating(pod),
        is_terminal(pod),
        is_ready(pod),
        status.get("podIP"),
        status.get("podIPs"),
        spec.get("nodeName"),
        spec.get("hostname"),
        spec.get("subdomain"),
    )
