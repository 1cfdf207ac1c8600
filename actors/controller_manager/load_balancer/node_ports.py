"""Allocates ports on the nodes' own addresses to LoadBalancer Services, excluding ports that the cluster needs."""

from collections.abc import Iterable
from typing import TYPE_CHECKING, NamedTuple

from kubus.actors.controller_manager.load_balancer.pool import AddressUnavailableError
from kubus.api.addresses import (
    PORTS_PER_NODE,
    Address,
    apiserver_bind,
    balancer_bind,
    etcd_bind,
    is_loopback,
    node_bus_addresses,
    nodes_of_role,
    parse_address,
)
from kubus.api.config import ClusterConfig

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Service


class Port(NamedTuple):
    protocol: str  # TCP | UDP | SCTP
    number: int

    def __str__(self) -> str:
        return f"{self.number}/{self.protocol}"


# Ports that a Service must never take, because that would cut off administrators or Pods on other machines.
RESERVED_PORTS = {Port("TCP", 22): "SSH", Port("UDP", 4789): "the pod network"}


class PortInUseError(AddressUnavailableError):
    """Another Service or cluster has the port on the nodes' addresses."""


class NodePortAllocator:
    def __init__(self, needed: dict[Port, str]):
        self._needed = needed
        self._service_of_port: dict[Port, str] = {}
        self._ports_of_service: dict[str, frozenset[Port]] = {}

    def service_using(self, port: Port) -> str | None:
        return self._service_of_port.get(port)

    def allocate(self, service: str, ports: frozenset[Port]) -> None:
        """Reserve host ports for a Service. If one is taken, release them all and raise AddressUnavailableError."""
        self.release(service)
        for port in ports:
            if port in self._needed:
                raise AddressUnavailableError(f"port {port} of the nodes is reserved for {self._needed[port]}")
        for port in sorted(ports):
            if port in self._service_of_port:
                raise PortInUseError(f"port {port} of the nodes belongs to Service {self._service_of_port[port]}")
        self._ports_of_service[service] = ports
        self._service_of_port |= dict.fromkeys(ports, service)

    def allocated_to(self, service: str) -> frozenset[Port]:
        return self._ports_of_service.get(service, frozenset())

    def release(self, service: str) -> None:
        """Release all ports allocated to the Service."""
        for port in self._ports_of_service.pop(service, ()):
            del self._service_of_port[port]


def service_ports(service: Service) -> frozenset[Port]:
    return frozenset(Port(port.get("protocol") or "TCP", port["port"]) for port in service["spec"].get("ports") or ())


def cluster_reserved_ports(config: ClusterConfig) -> dict[Port, str]:
    """Return the host ports that the machines and Kubus components use, each with a description of its purpose."""
    found = {Port("TCP", port): what for port, what in _component_ports(config)}
    return found | RESERVED_PORTS


def _component_ports(config: ClusterConfig) -> Iterable[tuple[int, str]]:
    places: list[tuple[Address, str]] = []
    places += [(apiserver_bind(config, name), "the API server") for name in nodes_of_role(config, "apiserver")]
    places += [(balancer_bind(config, name), "the API server") for name in nodes_of_role(config, "balancer")]
    if config.state.etcd is not None:
        places += [(etcd_bind(config, name), "etcd's clients") for name in nodes_of_role(config, "state")]
    if config.proxy.healthz_bind_address:
        places.append((parse_address(config.proxy.healthz_bind_address), "health checks"))
    yield from ((address.port, what) for address, what in places if not is_loopback(address.host))
    for _, first in node_bus_addresses(config).values():
        yield from ((port, "the cluster's actors") for port in range(first, first + PORTS_PER_NODE))
