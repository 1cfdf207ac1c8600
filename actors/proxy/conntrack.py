"""Deletion of conntrack entries for UDP flows whose endpoint no longer exists.

The kernel picks a flow's endpoint on its first packet. A TCP client notices a dead endpoint and reconnects, but a UDP
client may keep sending to a deleted Pod forever. At startup and after each change, flows to anything other than a
serving endpoint are therefore deleted. Traffic policies and topology hints are ignored, because they apply only to new
flows. Without the `conntrack` tool, stale flows are left to time out.
"""

import re
from collections.abc import Collection, Iterable, Mapping
from typing import Any, NamedTuple

from kubus.actors.proxy.endpoints import SlicesByPort, serving_addresses
from kubus.actors.proxy.nftables.family import IPV4, IpFamily
from kubus.actors.proxy.service import service_ports
from kubus.runtime.system.command import CommandError, run

# Captures the original destination address and port, and the source address of the reply.
_CONNTRACK_LINE_PATTERN = re.compile(r"\bdst=(\S+) sport=\d+ dport=(\d+) .*?\bsrc=(\S+)")


class Frontend(NamedTuple):
    """A Service address and port that clients send to. `ip` is empty for a node port."""

    ip: str
    port: int


class Flow(NamedTuple):
    """A conntrack entry, reduced to its original destination and the endpoint that replies."""

    ip: str
    port: int
    answered_by: str


EndpointsByFrontend = Mapping[Frontend, frozenset[str]]  # endpoint addresses by frontend


def udp_frontends(
    service: dict[str, Any] | None, slices: Iterable[dict[str, Any]], families: Iterable[IpFamily] = (IPV4,)
) -> EndpointsByFrontend:
    frontends: dict[Frontend, frozenset[str]] = {}
    listed = list(slices)
    if service is None:
        return frontends
    for family in families:
        found = SlicesByPort(listed, family)
        for port in service_ports(service, family):
            if port.protocol != "udp":
                continue
            addresses = serving_addresses(found, port.port_name, port.protocol)
            for ip in port.cluster_ips + port.external_ips + port.load_balancer_ips:
                frontends[Frontend(ip, port.port)] = addresses
            if port.node_port:
                at_nodes = Frontend("", port.node_port)  # shared by both IP families
                frontends[at_nodes] = frontends.get(at_nodes, frozenset()) | addresses
    return frontends


def parse_flows(listing: str) -> list[Flow]:
    """Parse the output of `conntrack -L`."""
    found = map(_CONNTRACK_LINE_PATTERN.search, listing.splitlines())
    return [Flow(match[1], int(match[2]), match[3]) for match in found if match]


def find_stale_flows(flows: Iterable[Flow], answering: EndpointsByFrontend, node_ips: Collection[str]) -> list[Flow]:
    """Return the distinct UDP flows to a Service address that are answered by an IP that is no longer an endpoint."""

    def is_stale(flow: Flow) -> bool:
        endpoints = answering.get(Frontend(flow.ip, flow.port))
        if endpoints is None and flow.ip in node_ips:
            endpoints = answering.get(Frontend("", flow.port))
        return endpoints is not None and flow.answered_by not in endpoints

    return sorted(set(filter(is_stale, flows)))


class UdpServices:
    """The endpoints of all UDP Service ports, and whether they changed since the last cleanup."""

    def __init__(self) -> None:
        self._by_service: dict[str, EndpointsByFrontend] = {}
        self._answering: dict[Frontend, frozenset[str]] = {}
        self._gone: set[Frontend] = set()  # deleted frontends whose flows are not yet cleaned up
        self.changed = False

    def set_frontends(self, service: str, frontends: EndpointsByFrontend) -> None:
        """Replace the UDP addresses and endpoints of a Service. Pass an empty mapping for a deleted Service."""
        before = self._by_service.pop(service, {})
        if frontends:
            self._by_service[service] = frontends
        gone = before.keys() - frontends.keys()
        self._answering |= dict.fromkeys(gone, frozenset())
        self._answering |= frontends
        self._gone = (self._gone | gone) - frontends.keys()
        self.changed = self.changed or before != frontends

    def snapshot_and_reset(self) -> EndpointsByFrontend:
        """Return the endpoints by frontend, including frontends deleted since the last call, and reset `changed`."""
        answering = dict(self._answering)
        for frontend in self._gone:
            del self._answering[frontend]
        self._gone, self.changed = set(), False
        return answering


async def delete_stale_flows(
    answering: EndpointsByFrontend, node_ips: Collection[str], families: Iterable[IpFamily] = (IPV4,)
) -> int:
    """Delete stale flows and return how many distinct ones there were. Raises CommandError if `conntrack` fails."""
    count = 0
    for family in families:
        listing = await run("conntrack", "-L", "-p", "udp", "-f", family.slices.lower())
        for flow in find_stale_flows(parse_flows(listing), answering, node_ips):
            await _delete_flow(flow)
            count += 1
    return count


async def _delete_flow(flow: Flow) -> None:
    way = ("--orig-dst", flow.ip, "--orig-port-dst", str(flow.port), "--reply-src", flow.answered_by)
    try:
        await run("conntrack", "-D", "-p", "udp", *way)
    except CommandError as error:
        if "0 flow entries" not in str(error):  # the flow has already expired
            raise
