"""Selection of the endpoints that receive traffic for a Service port.

Ready endpoints are used. If none is ready, terminating endpoints that are still serving are used, so that a rollout of
a single replica drops no traffic. A Local traffic policy makes the same choice among this node's endpoints. Topology
hints apply if every ready endpoint has them and at least one matches this node or its zone. See KEP-1669, KEP-1672 and
KEP-4444.

Connection tracking keeps a connection on one endpoint. A UDP flow moves when its endpoint is removed, when the
`targetPort` changes, or when another Pod takes over its host port.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from kubus.actors.proxy.nftables.family import IPV4, IpFamily, family_of
from kubus.actors.proxy.service import service_ports
from kubus.api.machine.conntrack import EndpointsByFrontend, Frontend
from kubus.api.meta import Object
from kubus.api.names import unambiguous_address
from kubus.api.objects.services import is_endpoint_ready


@dataclass(frozen=True, slots=True)
class ProxyLocality:
    """The node, Pod CIDR and zone of this proxy."""

    node: str
    pod_cidr: str  # of the IP family being rendered
    zone: str = ""
    behind: frozenset[str] = frozenset()  # nodes reachable only through this machine; their endpoints count as local

    @property
    def family(self) -> IpFamily:
        return family_of(self.pod_cidr)

    @property
    def local_node_names(self) -> frozenset[str]:
        return self.behind | {self.node}


class Endpoint(NamedTuple):
    ip: str
    port: int


@dataclass(frozen=True, slots=True)
class _EndpointCandidate:
    endpoint: Endpoint
    ready: bool
    serving: bool
    terminating: bool
    local: bool
    for_nodes: frozenset[str]
    for_zones: frozenset[str]


@dataclass(frozen=True, slots=True)
class Endpoints:
    """The cluster-wide and node-local endpoints of a port, sorted so that the rendered rules are stable."""

    cluster: tuple[Endpoint, ...] = ()
    local: tuple[Endpoint, ...] = ()


class SlicesByPort:
    """A Service's EndpointSlices of one IP family, indexed by port name and protocol to handle thousands of ports."""

    def __init__(self, slices: Iterable[Object], family: IpFamily = IPV4) -> None:
        self._found: dict[tuple[str, str], list[tuple[Object, int]]] = defaultdict(list)
        for endpoint_slice in slices:
            is_ours = endpoint_slice.get("addressType") == family.slices
            for port in (endpoint_slice.get("ports") or ()) if is_ours else ():
                if port.get("port"):
                    named = port.get("name") or "", (port.get("protocol") or "TCP").lower()
                    self._found[named].append((endpoint_slice, port["port"]))

    def get(self, port_name: str, protocol: str) -> Sequence[tuple[Object, int]]:
        """Return the EndpointSlices that have this port, each with its port number."""
        return self._found.get((port_name, protocol), ())


def endpoints_of(slices: SlicesByPort, port_name: str, protocol: str, locality: ProxyLocality) -> Endpoints:
    """Return the cluster-wide and the node-local endpoints that receive traffic for a port."""
    found = _unique_candidates(slices, port_name, protocol, locality.local_node_names)
    return Endpoints(
        _ready_or_serving_endpoints(_filter_by_hints(found, locality)),
        _ready_or_serving_endpoints([candidate for candidate in found if candidate.local]),
    )


def udp_frontends(
    service: Object | None,
    slices: Iterable[Object],
    families: Iterable[IpFamily] = (IPV4,),
    localhost_ports: Mapping[tuple[str, int], int] | None = None,
) -> EndpointsByFrontend:
    """Return, for each UDP address of a Service, the endpoints whose conntrack entries are still valid.

    Traffic policies and topology hints are ignored, because they apply only to new flows.
    """
    frontends: dict[Frontend, frozenset[tuple[str, int]]] = {}
    listed = list(slices)
    if service is None:
        return frontends
    for family in families:
        found = SlicesByPort(listed, family)
        for port in service_ports(service, family):
            if port.protocol != "udp":
                continue
            endpoints = _serving_endpoints(found, port.port_name, port.protocol)
            for ip in port.cluster_ips + port.external_ips + port.load_balancer_ips:
                frontends[Frontend(ip, port.port)] = endpoints
            for (protocol, number), service_port in (localhost_ports or {}).items() if family is IPV4 else ():
                if (protocol, service_port) == ("udp", port.port):
                    frontends[Frontend("127.0.0.1", number)] = endpoints
            if port.node_port:
                at_nodes = Frontend("", port.node_port)  # shared by both IP families
                frontends[at_nodes] = frontends.get(at_nodes, frozenset()) | endpoints
    return frontends


class UdpServices:
    """The endpoints of all UDP Service ports, and whether they have changed since conntrack was last cleaned up."""

    def __init__(self) -> None:
        self._by_service: dict[str, EndpointsByFrontend] = {}
        self._endpoints: dict[Frontend, frozenset[tuple[str, int]]] = {}
        self._deleted: set[Frontend] = set()  # deleted frontends whose flows are not yet cleaned up
        self.changed = False

    def set_frontends(self, service: str, frontends: EndpointsByFrontend) -> None:
        """Replace the UDP addresses and endpoints of a Service. Pass an empty mapping for a deleted Service."""
        before = self._by_service.pop(service, {})
        if frontends:
            self._by_service[service] = frontends
        gone = before.keys() - frontends.keys()
        self._endpoints |= dict.fromkeys(gone, frozenset())
        self._endpoints |= frontends
        self._deleted = (self._deleted | gone) - frontends.keys()
        self.changed = self.changed or before != frontends

    def take_endpoints_to_check(self) -> EndpointsByFrontend:
        """Return the endpoints of each current or just deleted UDP Service address, and clear the `changed` flag."""
        endpoints = dict(self._endpoints)
        for frontend in self._deleted:
            del self._endpoints[frontend]
        self._deleted, self.changed = set(), False
        return endpoints


def _serving_endpoints(slices: SlicesByPort, port_name: str, protocol: str) -> frozenset[Endpoint]:
    """Return all ready or serving endpoints, including those that receive no new traffic."""
    return frozenset(c.endpoint for c in _unique_candidates(slices, port_name, protocol, ()) if c.ready or c.serving)


def local_ready_addresses(slices: Iterable[Object], nodes: Collection[str], family: IpFamily = IPV4) -> frozenset[str]:
    """Return the addresses of the ready endpoints on the given nodes, for any port."""
    return frozenset(
        address
        for endpoint_slice in slices
        if endpoint_slice.get("addressType") == family.slices
        for endpoint in endpoint_slice.get("endpoints") or ()
        if endpoint.get("nodeName") in nodes and is_endpoint_ready(endpoint)
        for address in map(unambiguous_address, (endpoint.get("addresses") or ())[:1])
    )


def _unique_candidates(
    slices: SlicesByPort, port_name: str, protocol: str, nodes: Collection[str]
) -> list[_EndpointCandidate]:
    candidates: dict[Endpoint, _EndpointCandidate] = {}
    for endpoint_slice, number in slices.get(port_name, protocol):
        for candidate in _candidates_from_slice(endpoint_slice, number, nodes):
            known = candidates.get(candidate.endpoint)
            if known is None or (candidate.ready and not known.ready):
                candidates[candidate.endpoint] = candidate  # an endpoint can briefly be in two slices
    return sorted(candidates.values(), key=lambda candidate: candidate.endpoint)


def _filter_by_hints(candidates: list[_EndpointCandidate], locality: ProxyLocality) -> list[_EndpointCandidate]:
    """Filter endpoints by topology hints. Return them all if one lacks hints or none matches this node or zone."""
    ready = [candidate for candidate in candidates if candidate.ready]
    same_node = [candidate for candidate in ready if locality.node in candidate.for_nodes]
    if same_node and all(candidate.for_nodes for candidate in ready):
        return same_node
    same_zone = [candidate for candidate in ready if locality.zone in candidate.for_zones]
    if same_zone and all(candidate.for_zones for candidate in ready):
        return same_zone
    return candidates


def _ready_or_serving_endpoints(candidates: list[_EndpointCandidate]) -> tuple[Endpoint, ...]:
    ready = tuple(c.endpoint for c in candidates if c.ready)
    return ready or tuple(c.endpoint for c in candidates if c.serving and c.terminating)


def _candidates_from_slice(endpoint_slice: Object, number: int, nodes: Collection[str]) -> Iterable[_EndpointCandidate]:
    for endpoint in endpoint_slice.get("endpoints") or ():
        conditions = endpoint.get("conditions") or {}
        ready = is_endpoint_ready(endpoint)
        serving = conditions.get("serving")
        hints = endpoint.get("hints") or {}
        for address in (endpoint.get("addresses") or ())[:1]:  # further addresses are the same endpoint
            yield _EndpointCandidate(
                endpoint=Endpoint(unambiguous_address(address), number),
                ready=ready,
                serving=ready if serving is None else serving,
                terminating=bool(conditions.get("terminating")),
                local=endpoint.get("nodeName") in nodes,
                for_nodes=_topology_hint_names(hints.get("forNodes")),
                for_zones=_topology_hint_names(hints.get("forZones")),
            )


def _topology_hint_names(hints: Iterable[Object] | None) -> frozenset[str]:
    return frozenset(hint["name"] for hint in hints or ())
