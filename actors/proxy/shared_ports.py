"""Keeps the proxy from serving a port that belongs to a program or another cluster on its machine, and reports that.

A program's port is not protected from the cluster's other nodes, which forward connections to a load balancer or
external IP themselves. A controller manager on another machine cannot see the conflict, so it publishes the node's
address anyway.
"""

import asyncio
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network
from typing import NamedTuple

from kubus.actors.proxy.nftables.family import IpFamily
from kubus.actors.proxy.service import service_ports
from kubus.api.client.events import EventRecorder
from kubus.api.config import ClusterConfig
from kubus.api.load_balancer import has_pool_addresses
from kubus.api.machine.conntrack import local_addresses
from kubus.api.machine.listeners import Listeners
from kubus.api.machine.port_claims import CONFLICT_LOG_EVENT, PORT_CONFLICT, Claim, PortClaims, describe_conflict
from kubus.bus.periodic import next_period
from kubus.runtime.objects import Object
from kubus.runtime.process.logging import get_logger

LOG = get_logger("proxy.ports")
CHECK_PERIOD_S = 2.0  # how often to look whether a port has changed its owner


def mapped_ports(config: ClusterConfig) -> set[tuple[str, int]]:
    """Return the protocol and number of the ports that the cluster itself binds for the nodes' `port_mappings`."""
    mappings = (port for node in config.nodes.values() for port in node.port_mappings or ())
    return {(port.protocol.lower(), port.host_port) for port in mappings}


class _Frontends(NamedTuple):
    node_ports: set[Claim]
    at_addresses: set[Claim]  # at external IPs and load balancer IPs
    pool_addresses: set[str]  # no program has clients there
    slices: Sequence[Object]


class SharedPorts:
    """The node ports, external IPs and load balancer ports that this cluster holds."""

    def __init__(
        self, instance: str, config: ClusterConfig, node: str, families: Sequence[IpFamily], recorder: EventRecorder
    ) -> None:
        self._claims, self._families, self._recorder = PortClaims(instance), families, recorder
        networks = [ip_network(each, strict=False) for each in config.network.node_port_addresses]
        has_only_addresses = bool(networks) and all(network.num_addresses == 1 for network in networks)
        self._node_port_addresses = [str(network[0]) for network in networks] if has_only_addresses else [""]
        self._node_port_networks: list[IPv4Network | IPv6Network] = []
        self._listeners = Listeners(ignored=(*config.network.pod_cidrs, *config.network.service_cidrs))
        self._mapped = () if config.nodes[node].own_network else mapped_ports(config)
        self._frontends: dict[str, _Frontends] = {}
        self._refused: dict[str, frozenset[Claim]] = {}  # the ports of other clusters
        self._occupied: dict[str, frozenset[Claim]] = {}  # the ports of programs
        self._reported: dict[str, set[str]] = {}
        self._wake = asyncio.Event()

    def begin_sync(self, node_port_networks: Iterable[str]) -> None:
        """Prepare for calls of `update_service`, which then see the programs that listen now."""
        self._node_port_networks = [ip_network(each, strict=False) for each in node_port_networks]
        self._listeners.refresh()

    def update_service(
        self, key: str, service: Object | None, slices: Sequence[Object]
    ) -> frozenset[tuple[str, str, int]]:
        """Return the address, protocol and port of what must not be served. A node port has the address ""."""
        found = self._frontends_of(service, slices) if service else _Frontends(set(), set(), set(), ())
        refused, occupied = self._claims.hold(key, found.node_ports | found.at_addresses), self._find_occupied(found)
        for by_service in (self._frontends, self._refused, self._occupied):
            by_service.pop(key, None)
        if found.node_ports or found.at_addresses:
            self._frontends[key], self._refused[key], self._occupied[key] = found, refused, occupied
            self._wake.set()
        return frozenset(
            ("" if each in found.node_ports else each.address, each.protocol, each.port) for each in refused | occupied
        )

    def report(self, key: str, service: Object | None, localhost_conflicts: Sequence[str]) -> None:
        """Record an Event for each conflict of a Service that is new."""
        before = self._reported.pop(key, set())
        if service is not None and (messages := [*self._describe_conflicts(key), *localhost_conflicts]):
            self._reported[key] = set(messages)
            for message in (each for each in messages if each not in before):
                self._recorder.event(service, "Warning", PORT_CONFLICT, message)
                LOG.warning(CONFLICT_LOG_EVENT, object=f"Service {key}", message=message)

    def _describe_conflicts(self, key: str) -> list[str]:
        occupied = self._occupied.get(key, frozenset())
        taken = sorted(occupied.union(self._refused.get(key, ())))
        return [describe_conflict(claim, is_of_program=claim in occupied) for claim in taken]

    def conflicts_by_service(self) -> dict[str, list[str]]:
        return {key: messages for key in self._frontends if (messages := self._describe_conflicts(key))}

    @property
    def problems(self) -> list[str]:
        found = sorted((key, claim) for key, claims in self._occupied.items() for claim in claims)
        return [f"Service {key}: {describe_conflict(claim, is_of_program=True)}" for key, claim in found]

    def must_take_precedence(self) -> bool:
        return self._claims.must_take_precedence()

    async def run(self, on_change: Callable[[str], None]) -> None:
        """Call `on_change` with the key of each Service that gains or loses a port, until cancelled."""
        self._claims.mark_running()
        while await self._wake.wait():
            await next_period(CHECK_PERIOD_S)
            self._listeners.refresh()
            for key, found in self._frontends.items():
                is_released = not all(map(self._claims.is_foreign, self._refused[key]))
                if is_released or self._find_occupied(found) != self._occupied[key]:
                    on_change(key)
            if not self._frontends:
                self._wake.clear()

    def _frontends_of(self, service: Object, slices: Sequence[Object]) -> _Frontends:
        """The address of a node elsewhere is claimed there."""
        found = _Frontends(set(), set(), set(), slices)
        for port in (port for family in self._families for port in service_ports(service, family)):
            if port.node_port:
                found.node_ports.update(Claim(port.protocol, port.node_port, ip) for ip in self._node_port_addresses)
            balanced = set(port.load_balancer_ips)
            if has_pool_addresses(service):
                found.pool_addresses.update(balanced)
            elif balanced:
                balanced &= local_addresses()
            found.at_addresses.update(Claim(port.protocol, port.port, ip) for ip in (*port.external_ips, *balanced))
        return found

    def _find_occupied(self, found: _Frontends) -> frozenset[Claim]:
        """A program that is an endpoint of the Service, such as a Pod with hostNetwork, is no rival."""
        bound = [
            claim
            for claim in found.node_ports | found.at_addresses
            if self._listeners.addresses(claim.protocol, claim.port) and claim[:2] not in self._mapped
        ]
        if not bound:
            return frozenset()
        here = local_addresses() - found.pool_addresses
        own = set(_local_endpoint_ports(found.slices, here))
        return frozenset(
            claim
            for claim in bound
            if claim[:2] not in own
            and any(self._listeners.has(claim.protocol, claim.port, ip) for ip in self._served_at(claim, here))
        )

    def _served_at(self, claim: Claim, here: Collection[str]) -> Iterator[str]:
        """The ports on loopback are assigned by `LocalhostPorts`."""
        for address in here:
            if claim.address:
                is_served = address == claim.address
            else:
                parsed = ip_address(address)
                is_served = not parsed.is_loopback and any(parsed in each for each in self._node_port_networks)
            if is_served:
                yield address


def _local_endpoint_ports(slices: Iterable[Object], here: set[str]) -> Iterator[tuple[str, int]]:
    for found in slices:
        if any(here.intersection(endpoint["addresses"]) for endpoint in found.get("endpoints") or ()):
            for port in found.get("ports") or ():
                yield (port.get("protocol") or "TCP").lower(), port.get("port") or 0
