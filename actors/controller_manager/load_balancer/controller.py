"""The service controller, which acts as the cloud provider for Services of type LoadBalancer.

Allocations of pool addresses and node ports are kept in memory. A new leader rebuilds them from the status of all
Services. A Service that cannot get an allocation waits until another Service releases one. If it waits for a port, it
is meanwhile published at its cluster IPs, which keep working after it has moved to the nodes' addresses.

An address is claimed among the clusters of this machine before it is published, so no client reads one that leads to
another cluster. Such a cluster sends no events, so a Service that waits for it is tried again periodically.
"""

from collections.abc import Iterable
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import Action, Failure, RequeueAfter
from kubus.actors.controller_manager.control_loop.controller import Controller
from kubus.actors.controller_manager.endpoints.slices import ENDPOINT_SLICES
from kubus.actors.controller_manager.load_balancer.backends import (
    BackendNode,
    backend_for_node,
    backends_for_family,
    backends_with_free_ports,
    can_add_address,
    choose_announcing_node,
    dual_stack_addresses_of_node,
    eligible_addresses,
    is_offline_node,
    nodes_with_endpoints,
    truncate_address_list,
)
from kubus.actors.controller_manager.load_balancer.contention import Contention
from kubus.actors.controller_manager.load_balancer.node_ports import (
    NodePortAllocator,
    Port,
    PortInUseError,
    cluster_reserved_ports,
    service_ports,
)
from kubus.actors.controller_manager.load_balancer.pool import (
    AddressPool,
    AddressUnavailableError,
    service_ip_families,
    supported_ip_families,
)
from kubus.actors.controller_manager.load_balancer.reconcile import (
    SERVICES,
    LoadBalancerAddresses,
    at_cluster_ips,
    build_ingress,
    hand_over_service_to_other_controller,
    ingress_ips,
    publish_addresses,
    report_sync_failure,
    unpublish_addresses,
)
from kubus.api.load_balancer import (
    BY_NOBODY,
    BY_NODES,
    LOAD_BALANCER,
    NO_NODE_ADDRESS,
    PORT_IN_USE,
    announcer,
    has_load_balancer,
    is_managed_by_kubus,
    is_waiting_for_port,
)
from kubus.api.machine.conntrack import local_addresses
from kubus.api.machine.port_claims import Claim
from kubus.api.meta import is_terminating, key_of, now_rfc3339
from kubus.api.objects.nodes import internal_ips
from kubus.api.objects.pods import host_ports, is_active
from kubus.api.objects.services import load_balancer_ingress, service_key_of_slice
from kubus.api.selectors import from_labels
from kubus.runtime.objects import ResourceName

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Node, Pod, Service
    from kubus.api_types.discovery_v1 import EndpointSlice

CLAIM_RETRY_PERIOD_S = 5.0  # until a Service moves to an address that another cluster has released
_BY_TYPE = "type"
_BY_SERVICE_NAME = "named service"
_BY_HOST_PORT = "host port"


class ServiceController(Controller):
    name = "service"

    def register_watches(self) -> None:
        self._config = self.context.config.load_balancer
        self._claims = self.context.port_claims
        self._has_met_other_cluster = False  # during the current reconcile
        self._pool = AddressPool(self._config.addresses, self._is_foreign_pool_address)
        self._ports = NodePortAllocator(cluster_reserved_ports(self.context.config))
        self._allocator = self._pool if self._config.addresses else self._ports
        self._waiting: set[str] = set()
        self._offline_nodes: set[str] = set()
        self._backends: dict[str, BackendNode] = {}
        self._given: dict[str, tuple[tuple[str, ...], ...]] = {}  # per Service, its previous and its assigned addresses
        self._contention = Contention()
        self.services = self.watch(ResourceName["Service"](SERVICES), self._keys_affected_by_service)
        self.caches.index(self.services, _BY_TYPE, lambda service: [service["spec"].get("type", "")])
        self.nodes = self.watch(ResourceName["Node"]("nodes"), self._keys_affected_by_node)
        self.slices = self.watch(ResourceName["EndpointSlice"](ENDPOINT_SLICES), self._keys_affected_by_slice)
        self.caches.index(self.slices, _BY_SERVICE_NAME, lambda found: [service_key_of_slice(found)])
        self.pods = self.watch(ResourceName["Pod"]("pods"), self._keys_affected_by_pod)
        self.caches.index(self.pods, _BY_HOST_PORT, lambda pod: map(str, _occupied_host_ports(pod)))

    async def on_caches_synced(self) -> None:
        for service in self.services.by_index(_BY_TYPE, LOAD_BALANCER):
            if self._should_handle_service(service) and (present := ingress_ips(service)):
                try:
                    self._restore_allocation(key_of(service), service, present)
                except AddressUnavailableError as error:
                    self.log.info(
                        "could not restore a Service's address allocation", key=key_of(service), error=str(error)
                    )

    def _restore_allocation(self, key: str, service: Service, present: Iterable[str]) -> None:
        if self._config.addresses:
            self._pool.reserve_existing(key, present)
        elif not is_waiting_for_port(service):
            self._ports.allocate(key, service_ports(service))

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        allocated = self._allocator.allocated_to(key)
        self._has_met_other_cluster = False
        actions = self._reconcile_service(key, self.services.get(key))
        if self._has_met_other_cluster and key in self._waiting:
            actions.append(RequeueAfter(CLAIM_RETRY_PERIOD_S))
        if self._claims is not None and not self._allocator.allocated_to(key):
            self._claims.hold(key, ())
        if allocated - self._allocator.allocated_to(key):
            for other in sorted(self._waiting - {key}):
                self.queue.add(other)
        return actions

    def _reconcile_service(self, key: str, service: Service | None) -> list[Action]:
        if (
            service is None
            or is_terminating(service)
            or not self._should_handle_service(service)
            or self._is_managed_externally(key, service)
        ):
            self._waiting.discard(key)
            if service is not None and is_managed_by_kubus(service):
                if self._is_managed_externally(key, service):
                    return hand_over_service_to_other_controller(service)
                return unpublish_addresses(service)
            self._allocator.release(key)  # the addresses no longer receive traffic
            self._given.pop(key, None)
            self._contention.forget(key)
            return []
        if backoff := self._contention.back_off(key, service, self.clock.monotonic()):
            return backoff
        try:
            assign = self._assign_pool_addresses if self._config.addresses else self._assign_node_addresses
            assigned = assign(key, service)
            self._claim(key, service, assigned)
        except AddressUnavailableError as error:
            self._waiting.add(key)
            if isinstance(error, PortInUseError) and not service["spec"].get("loadBalancerIP"):
                return self._publish_addresses(key, service, at_cluster_ips(service, PORT_IN_USE, str(error)))
            failure = report_sync_failure(service, str(error))
            if not is_managed_by_kubus(service):
                return failure
            return [*self._publish_addresses(key, service, LoadBalancerAddresses((), BY_NOBODY)), *failure]
        self._waiting.discard(key)
        return self._publish_addresses(key, service, assigned)

    def _claim(self, key: str, service: Service, assigned: LoadBalancerAddresses) -> None:
        """Raises AddressUnavailableError. The proxies of other machines report the conflicts there."""
        if self._claims is None:
            return
        if self._config.addresses:
            wanted = [Claim("", 0, address) for address in assigned.addresses]
        else:
            here = local_addresses().intersection(assigned.addresses)
            wanted = [Claim(port.protocol.lower(), port.number, ip) for port in service_ports(service) for ip in here]
        if refused := self._claims.hold(key, wanted):
            self._has_met_other_cluster = True
            self._allocator.release(key)
            if self._config.addresses:
                raise AddressUnavailableError(f"{min(refused).address} belongs to another cluster on this machine")
            raise PortInUseError(f"{min(refused)} belongs to another cluster on this machine")

    def _is_foreign_pool_address(self, address: str) -> bool:
        is_foreign = self._claims is not None and self._claims.is_foreign(Claim("", 0, address))
        self._has_met_other_cluster |= is_foreign
        return is_foreign

    def _publish_addresses(self, key: str, service: Service, assigned: LoadBalancerAddresses) -> list[Action]:
        self._given[key] = (tuple(ingress_ips(service)), assigned.addresses)
        return publish_addresses(service, assigned, now_rfc3339(self.clock))

    def _is_managed_externally(self, key: str, service: Service) -> bool:
        """Return whether another controller, such as MetalLB, assigned the Service's address.

        This controller then yields, so that the two do not overwrite each other forever. An address outside the pool or
        the nodes counts as external, unless this controller assigned it earlier and has not replaced it since.
        """
        present = tuple(ingress_ips(service))
        if not load_balancer_ingress(service) or (present and all(map(self._is_managed_address, present))):
            return False
        return not is_managed_by_kubus(service) or present not in self._given.get(key, (present,))

    def _is_managed_address(self, address: str) -> bool:
        if self._config.addresses:
            return address in self._pool
        known = any(address in (backend.address, backend.ipv6) for backend in self._backends.values())
        return known or any(address in internal_ips(node) for node in self.nodes.list())

    def _should_handle_service(self, service: Service) -> bool:
        spec, config = service["spec"], self._config
        is_served = config.enabled and (spec.get("loadBalancerClass") or "") == config.class_name
        return is_served and spec.get("type") == LOAD_BALANCER

    def _assign_pool_addresses(self, key: str, service: Service) -> LoadBalancerAddresses:
        families = supported_ip_families(service, self._pool.families)
        addresses = self._pool.allocate(
            key, families, service["spec"].get("loadBalancerIP") or "", ingress_ips(service)
        )
        by = announcer(service)
        nodes = eligible_addresses(self._backends, self._local_endpoint_nodes(service), {by})
        return LoadBalancerAddresses(addresses, choose_announcing_node(nodes, key, by) if nodes else by or BY_NOBODY)

    def _assign_node_addresses(self, key: str, service: Service) -> LoadBalancerAddresses:
        """Return the node IPs to publish for a LoadBalancer Service, skipping nodes on which its ports are in use."""
        ports, present = service_ports(service), ingress_ips(service)
        requested = service["spec"].get("loadBalancerIP") or ""
        self._ports.allocate(key, ports)
        if not self._backends and not requested and (self._offline_nodes or present == service["spec"]["clusterIPs"]):
            return at_cluster_ips(service, NO_NODE_ADDRESS, "no Ready node has an address other than loopback")
        if not self._backends and present and requested in ("", *present):
            # No node is Ready, or the control plane is partitioned.
            return LoadBalancerAddresses(tuple(present), BY_NODES)
        free = backends_with_free_ports(self._backends, ports, self._nodes_with_port_conflict(service, ports))
        endpoint_nodes = self._local_endpoint_nodes(service)
        found = {
            family: eligible_addresses(backends_for_family(free, family), endpoint_nodes, present)
            for family in service_ip_families(service)
        }
        if requested:
            node_addresses = dual_stack_addresses_of_node(self._backends, requested)
            found = {
                family: [each for each in addresses if each in node_addresses] for family, addresses in found.items()
            }
        if not any(found.values()):
            which = f"node at {requested}" if requested else "Ready node"
            raise AddressUnavailableError(f"no {which} has {', '.join(map(str, sorted(ports)))} free")
        served = supported_ip_families(service, [family for family, addresses in found.items() if addresses])
        return LoadBalancerAddresses(
            tuple(each for family in served for each in truncate_address_list(found[family], present)), BY_NODES
        )

    def _nodes_with_port_conflict(self, service: Service, ports: Iterable[Port]) -> set[str]:
        """Return the nodes where a Pod that the Service does not select uses one of the ports as a hostPort."""
        selector = from_labels(service["spec"].get("selector") or {})
        return {
            pod["spec"]["nodeName"]
            for port in ports
            for pod in self.pods.by_index(_BY_HOST_PORT, str(port))
            if not (service["spec"].get("selector") and selector.matches(pod["metadata"].get("labels")))
        }

    def _local_endpoint_nodes(self, service: Service) -> set[str] | None:
        """Return the nodes with a ready endpoint if `externalTrafficPolicy` is Local, otherwise None."""
        if service["spec"].get("externalTrafficPolicy") != "Local":
            return None
        return nodes_with_endpoints(self.slices.by_index(_BY_SERVICE_NAME, key_of(service)))

    def _keys_affected_by_service(self, key: str, old: Service | None, new: Service | None) -> Iterable[str]:
        if not any(service is not None and has_load_balancer(service) for service in (old, new)):
            return []
        if old is None or new is None or old["metadata"]["uid"] != new["metadata"]["uid"]:
            self._contention.forget(key)
            return [key]
        published = (
            build_ingress(new, self._given[key][1]) if key in self._given and self._should_handle_service(new) else []
        )
        if published and load_balancer_ingress(old) == published != load_balancer_ingress(new):
            self._contention.record_overwrite(key, self.clock.monotonic())
        self._contention.observe(key, new)
        return [key]

    def _keys_affected_by_node(self, key: str, old: Node | None, new: Node | None) -> Iterable[str]:
        before, backend = self._backends.pop(key, None), backend_for_node(new)
        if backend is not None:
            self._backends[key] = backend
        had_offline_nodes = bool(self._offline_nodes)
        self._offline_nodes.discard(key)
        if is_offline_node(new):
            self._offline_nodes.add(key)
        if had_offline_nodes != bool(self._offline_nodes):
            return [key_of(service) for service in self.services.by_index(_BY_TYPE, LOAD_BALANCER)]
        if before == backend:
            return []
        served = self.services.by_index(_BY_TYPE, LOAD_BALANCER)
        return [key_of(service) for service in served if self._is_affected_by_node_change(service, before, backend)]

    def _is_affected_by_node_change(
        self, service: Service, before: BackendNode | None, now: BackendNode | None
    ) -> bool:
        """Return whether a change to a Node can change a Service's load balancer addresses."""
        if self._local_endpoint_nodes(service) is not None:
            return True
        if self._config.addresses:
            by = announcer(service)
            return not by or (before is not None and before.address == by)
        present = ingress_ips(service)
        allocated = before is not None and not {before.address, before.ipv6}.isdisjoint(present)
        return allocated or (now is not None and can_add_address(present, service_ip_families(service), now))

    def _keys_affected_by_slice(self, key: str, old: EndpointSlice | None, new: EndpointSlice | None) -> Iterable[str]:
        found = new or old
        service = self.services.get(service_key_of_slice(found)) if found is not None else None
        return [key_of(service)] if service is not None and self._local_endpoint_nodes(service) is not None else []

    def _keys_affected_by_pod(self, key: str, old: Pod | None, new: Pod | None) -> Iterable[str]:
        changed = _occupied_host_ports(old) ^ _occupied_host_ports(new)
        return {holder for port in changed if (holder := self._ports.service_using(port))}


def _occupied_host_ports(pod: Pod | None) -> set[Port]:
    """Return the host ports that an active Pod occupies on any address of its node."""
    if pod is None or not pod["spec"].get("nodeName") or not (ports := host_ports(pod["spec"])) or not is_active(pod):
        return set()
    return {Port(protocol, number) for _, protocol, number in ports}
