"""Keeps the proxy from serving a port that belongs to another cluster on its machine, and reports such conflicts."""

import asyncio
from collections.abc import Callable, Iterator, Sequence
from ipaddress import ip_network

from kubus.actors.proxy.nftables.family import IpFamily
from kubus.actors.proxy.service import service_ports
from kubus.api.client.events import EventRecorder
from kubus.api.load_balancer import has_pool_addresses
from kubus.api.machine.conntrack import local_addresses
from kubus.api.machine.port_claims import CONFLICT_LOG_EVENT, PORT_CONFLICT, Claim, PortClaims
from kubus.bus.periodic import next_period
from kubus.runtime.objects import Object
from kubus.runtime.process.logging import get_logger

LOG = get_logger("proxy.ports")
RETRY_PERIOD_S = 2.0  # how often to look whether the other cluster has released a port


class SharedPorts:
    """The node ports, external IPs and load balancer ports that this cluster holds."""

    def __init__(
        self, instance: str, node_port_networks: Sequence[str], families: Sequence[IpFamily], recorder: EventRecorder
    ) -> None:
        self._claims, self._families, self._recorder = PortClaims(instance), families, recorder
        networks = [ip_network(each, strict=False) for each in node_port_networks]
        has_only_addresses = bool(networks) and all(network.num_addresses == 1 for network in networks)
        self._node_port_addresses = [str(network[0]) for network in networks] if has_only_addresses else [""]
        self._refused: dict[str, frozenset[Claim]] = {}
        self._reported: dict[str, set[str]] = {}
        self._wake = asyncio.Event()

    def update_service(self, key: str, service: Object | None) -> frozenset[tuple[str, str, int]]:
        """Return the address, protocol and port of what must not be served. A node port has the address ""."""
        node_ports, others = (set(self._node_ports(service)), set(self._addresses(service))) if service else ((), ())
        refused = self._claims.hold(key, {*node_ports, *others})
        self._refused.pop(key, None)
        if refused:
            self._refused[key] = refused
            self._wake.set()
        return frozenset(("" if each in node_ports else each.address, each.protocol, each.port) for each in refused)

    def report(self, key: str, service: Object | None, localhost_conflicts: Sequence[str]) -> None:
        """Record an Event for each conflict of a Service that is new."""
        before = self._reported.pop(key, set())
        refused = sorted(self._refused.get(key, ()))
        messages = [f"{claim} belongs to another cluster on this machine, and leads there" for claim in refused]
        if service is not None and (messages := [*messages, *localhost_conflicts]):
            self._reported[key] = set(messages)
            for message in (each for each in messages if each not in before):
                self._recorder.event(service, "Warning", PORT_CONFLICT, message)
                LOG.warning(CONFLICT_LOG_EVENT, object=f"Service {key}", message=message)

    def must_take_precedence(self) -> bool:
        return self._claims.must_take_precedence()

    async def run(self, on_release: Callable[[str], None]) -> None:
        """Call `on_release` with the key of each Service for which a port has become free, until cancelled."""
        self._claims.mark_running()
        while await self._wake.wait():
            await next_period(RETRY_PERIOD_S)
            for key, claims in self._refused.items():
                if not all(map(self._claims.is_foreign, claims)):
                    on_release(key)
            if not self._refused:
                self._wake.clear()

    def _node_ports(self, service: Object) -> Iterator[Claim]:
        for port in (port for family in self._families for port in service_ports(service, family) if port.node_port):
            yield from (Claim(port.protocol, port.node_port, address) for address in self._node_port_addresses)

    def _addresses(self, service: Object) -> Iterator[Claim]:
        """The address of a node elsewhere is claimed there."""
        for port in (port for family in self._families for port in service_ports(service, family)):
            balanced = set(port.load_balancer_ips)
            if balanced and not has_pool_addresses(service):
                balanced &= local_addresses()
            yield from (Claim(port.protocol, port.port, address) for address in (*port.external_ips, *balanced))
