"""Rendering of a Service and its EndpointSlices into ruleset items, for one IP family.

A cluster IP with few endpoints needs only map elements (see `base.endpoint_map_name`). Any other address maps to a
chain that picks a random endpoint, so the cost per packet does not grow with the number of Services.

    service-…    any endpoint of the port
    local-…      the endpoints on this node, for the Local traffic policy
    external-…   the entry point for node ports, external IPs and load balancer IPs
    endpoint-…   one endpoint, used only with session affinity to record the client

nft reads all chains and sets before each transaction, so their number must not grow with the Services. Ports with the
same small number of endpoints therefore share their chains (`…-shared-…`), which find endpoint i of a packet's Service
in the map `endpoints-…-i`. Only a port with many endpoints or with session affinity has its own chains.

Traffic is rejected if the Service has no endpoints, and dropped if the policy is Local and this node has none. Traffic
from outside the Pod network or through a node address is masqueraded, so that replies return through this node. So is
hairpin traffic from a Pod to itself.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

from kubus.actors.proxy.endpoints import Endpoint, Endpoints, ProxyLocality, SlicesByPort, endpoints_of
from kubus.actors.proxy.nftables.base import (
    CLUSTER_IPS,
    FIREWALL_IPS,
    HAIRPIN_SET,
    LOAD_BALANCER_IPS,
    LOCALHOST_PORTS,
    MARK_FOR_MASQUERADE,
    MAX_ENDPOINTS_IN_MAPS,
    NO_ENDPOINT_NODEPORTS,
    NO_ENDPOINT_SERVICES,
    REJECT_CHAIN,
    SERVICE_IPS,
    SERVICE_NODEPORTS,
    endpoint_map_name,
)
from kubus.actors.proxy.nftables.model import (
    AffinitySet,
    Chain,
    Element,
    EndpointMap,
    ItemValue,
    RulesetFragment,
    RulesetItem,
    unique_object_name,
)
from kubus.actors.proxy.service import ServicePort, load_balancer_ips, service_ports
from kubus.api.addresses import Address
from kubus.api.load_balancer import has_pool_addresses
from kubus.api.meta import Object
from kubus.api.objects import ingress

ADDRESS, NODE_PORT, LOCALHOST = "address", "nodeport", "localhost"


class _Frontend(NamedTuple):
    """One way to reach a Service port, with its key in the nftables maps of that kind."""

    kind: str  # ADDRESS, NODE_PORT or LOCALHOST
    key: str


def render_service(
    service: Object | None,
    slices: Iterable[Object],
    locality: ProxyLocality,
    localhost_ports: Mapping[tuple[str, int], int] | None = None,
    foreign: Collection[tuple[str, str, int]] = (),
) -> RulesetFragment:
    """Return the ruleset items of a Service, or none if it was deleted.

    `localhost_ports` maps a protocol and port at 127.0.0.1 to the Service port that it leads to. While the built-in
    Ingress has no endpoints, it has no rules for any load balancer IP. `foreign` has the address, protocol and port of
    what belongs to a program or another cluster, with the address "" for a node port.
    """
    at_localhost: dict[tuple[str, int], list[int]] = {}
    for (protocol, number), service_port in (localhost_ports or {}).items():
        at_localhost.setdefault((protocol, service_port), []).append(number)
    items: dict[RulesetItem, ItemValue] = {}
    found = SlicesByPort(slices, locality.family)
    for port in service_ports(service, locality.family) if service else ():
        endpoints = endpoints_of(found, port.port_name, port.protocol, locality)
        if (port.namespace, port.name) == (ingress.NAMESPACE, ingress.NAME) and not endpoints.cluster:
            port = replace(port, load_balancer_ips=())
        if foreign:
            port = _without_foreign_ports(port, foreign)
        items |= _PortRenderer(port, endpoints, locality).render(at_localhost.get((port.protocol, port.port), ()))
    if service and has_pool_addresses(service):
        items |= {Element(LOAD_BALANCER_IPS, ip): "" for ip in load_balancer_ips(service, locality.family)}
    return items


def _without_foreign_ports(port: ServicePort, foreign: Collection[tuple[str, str, int]]) -> ServicePort:
    def own(addresses: Iterable[str]) -> tuple[str, ...]:
        return tuple(ip for ip in addresses if (ip, port.protocol, port.port) not in foreign)

    return replace(
        port,
        node_port=0 if ("", port.protocol, port.node_port) in foreign else port.node_port,
        external_ips=own(port.external_ips),
        load_balancer_ips=own(port.load_balancer_ips),
    )


class _PortRenderer:
    """The renderer for one Service port. It creates each chain when a rule first refers to it."""

    def __init__(self, port: ServicePort, endpoints: Endpoints, locality: ProxyLocality) -> None:
        self._port = port
        self._endpoints = endpoints
        self._locality = locality
        self._ip = locality.family.name
        self._items: dict[RulesetItem, ItemValue] = {}
        has_few_endpoints = max(len(endpoints.cluster), len(endpoints.local)) <= MAX_ENDPOINTS_IN_MAPS
        self._shares_chains = has_few_endpoints and not port.affinity_timeout_s

    def render(self, localhost_ports: Iterable[int]) -> dict[RulesetItem, ItemValue]:
        port = self._port
        for ip in port.cluster_ips:
            self._items[Element(CLUSTER_IPS, ip)] = ""
            if self._can_use_endpoint_maps():
                self._add_endpoint_map_elements(ip)
            else:
                frontend = self._address_frontend(ip)
                self._add_nft_verdicts(frontend, *self._cluster_ip_verdicts(frontend))
        external = [self._address_frontend(ip) for ip in port.external_ips + port.load_balancer_ips]
        if port.node_port:
            external.append(_Frontend(NODE_PORT, f"{port.protocol} . {port.node_port}"))
        for frontend in external:
            self._add_nft_verdicts(frontend, *self._external_traffic_verdicts(frontend))
        for number in localhost_ports if self._endpoints.cluster else ():
            frontend = _Frontend(LOCALHOST, f"{port.protocol} . {number}")
            self._items[Element(LOCALHOST_PORTS, frontend.key)] = self._external_traffic_verdicts(frontend)[0]
        if port.source_ranges:
            self._add_source_range_firewall()
        for endpoint in {*self._endpoints.cluster, *self._endpoints.local}:
            self._items[Element(HAIRPIN_SET, f"{endpoint.ip} . {endpoint.ip}")] = ""
        return self._items

    def _can_use_endpoint_maps(self) -> bool:
        """Return whether the Service port is simple enough to use the shared nftables maps instead of its own chain."""
        is_plain = not (self._port.internal_local or self._port.affinity_timeout_s)
        return is_plain and 0 < len(self._endpoints.cluster) <= MAX_ENDPOINTS_IN_MAPS

    def _add_endpoint_map_elements(self, ip: str) -> None:
        endpoints = self._endpoints.cluster
        for number, endpoint in enumerate(endpoints):
            key = f"{ip} . {self._port.protocol} . {self._port.port}"
            self._items[Element(endpoint_map_name(number, len(endpoints)), key)] = f"{endpoint.ip} . {endpoint.port}"

    def _address_frontend(self, ip: str) -> _Frontend:
        return _Frontend(ADDRESS, f"{ip} . {self._port.protocol} . {self._port.port}")

    def _add_nft_verdicts(self, frontend: _Frontend, accepted: str, refused: str) -> None:
        is_address = frontend.kind == ADDRESS
        if accepted:
            self._items[Element(SERVICE_IPS if is_address else SERVICE_NODEPORTS, frontend.key)] = accepted
        if refused:
            self._items[Element(NO_ENDPOINT_SERVICES if is_address else NO_ENDPOINT_NODEPORTS, frontend.key)] = refused

    def _cluster_ip_verdicts(self, frontend: _Frontend) -> tuple[str, str]:
        """Return the nftables verdicts that forward and that refuse traffic to the cluster IP. One is empty."""
        if not self._endpoints.cluster:
            return "", f"goto {REJECT_CHAIN}"
        if not self._port.internal_local:
            return f"goto {self._service_chain(frontend)}", ""
        return (f"goto {self._local_chain(frontend)}", "") if self._endpoints.local else ("", "drop")

    def _external_traffic_verdicts(self, frontend: _Frontend) -> tuple[str, str]:
        """Return the nftables verdicts that forward and that refuse external traffic. Both are set for a Local traffic
        policy without local endpoints, because the node and its Pods can still connect.
        """
        endpoints, is_local = self._endpoints, self._port.external_local
        if not endpoints.cluster:
            return "", f"goto {REJECT_CHAIN}"
        service = self._service_chain(frontend)
        if is_local:
            rules = [
                f"{self._ip} saddr {self._locality.pod_cidr} goto {service}",
                f"fib saddr type local jump {MARK_FOR_MASQUERADE}",
                f"fib saddr type local goto {service}",
                *([f"goto {self._local_chain(frontend)}"] if endpoints.local else ()),
            ]
        else:
            rules = [f"jump {MARK_FOR_MASQUERADE}", f"goto {service}"]
        if self._shares_chains:
            suffix = f"-local-{len(endpoints.local)}" if is_local else ""
            chain = Chain(f"external-shared-{frontend.kind}-{len(endpoints.cluster)}{suffix}")
        else:
            chain = Chain(self._nft_object_name("external"))
        self._items[chain] = tuple(rules)
        return f"goto {chain.name}", "drop" if is_local and not endpoints.local else ""

    def _service_chain(self, frontend: _Frontend) -> str:
        return self._load_balancing_chain("service", frontend, self._endpoints.cluster)

    def _local_chain(self, frontend: _Frontend) -> str:
        return self._load_balancing_chain("local", frontend, self._endpoints.local)

    def _load_balancing_chain(self, kind: str, frontend: _Frontend, endpoints: tuple[Endpoint, ...]) -> str:
        if self._shares_chains:
            return self._shared_load_balancing_chain(kind, frontend, endpoints)
        chain = Chain(self._nft_object_name(kind))
        if chain not in self._items:
            with_affinity = self._port.affinity_timeout_s > 0
            self._items[chain] = (
                self._affinity_rules(endpoints) if with_affinity else self._random_endpoint_rules(endpoints)
            )
        return chain.name

    def _shared_load_balancing_chain(self, kind: str, frontend: _Frontend, endpoints: tuple[Endpoint, ...]) -> str:
        """Add the endpoints to the shared maps, and return the chain that picks one of that many endpoints.

        The last rule uses map 0, so a packet still finds an endpoint if a transaction removes others meanwhile.
        """
        address = self._locality.family.address
        key, key_type = "meta l4proto . th dport", "inet_proto . inet_service"
        if frontend.kind == ADDRESS:
            key, key_type = f"{self._ip} daddr . {key}", f"{address} . {key_type}"
        statements = []
        for number, endpoint in enumerate(endpoints):
            name = f"endpoints-{kind}-{frontend.kind}-{number}"
            self._items[EndpointMap(name)] = f"{key_type} : {address} . inet_service"
            self._items[Element(name, frontend.key)] = f"{endpoint.ip} . {endpoint.port}"
            statements.append(f"dnat {self._ip} to {key} map @{name}")
        chain = Chain(f"{kind}-shared-{frontend.kind}-{len(endpoints)}")
        self._items[chain] = _random_choice_rules(statements)
        return chain.name

    def _random_endpoint_rules(self, endpoints: tuple[Endpoint, ...]) -> tuple[str, ...]:
        if len(endpoints) == 1:  # an anonymous map would slow down every later transaction
            return (f"meta l4proto {self._port.protocol} dnat {self._ip} to {Address(*endpoints[0])}",)
        picks = ", ".join(f"{number} : {e.ip} . {e.port}" for number, e in enumerate(endpoints))
        picked = f"numgen random mod {len(endpoints)} map {{ {picks} }}"
        return (f"meta l4proto {self._port.protocol} dnat {self._ip} to {picked}",)

    def _affinity_rules(self, endpoints: tuple[Endpoint, ...]) -> tuple[str, ...]:
        """Return rules that send a known client to its previous endpoint, and other clients to a random one."""
        known, picks = [], []
        for endpoint in endpoints:
            chain, clients = self._add_affinity_endpoint_chain(endpoint)
            known.append(f"{self._ip} saddr @{clients} goto {chain}")
            picks.append(f"goto {chain}")
        return (*known, *_random_choice_rules(picks))

    def _add_affinity_endpoint_chain(self, endpoint: Endpoint) -> tuple[str, str]:
        timeout_s = self._port.affinity_timeout_s
        about = f"{endpoint.ip}/{endpoint.port}"
        chain = self._nft_object_name("endpoint", about)
        # a set's timeout is immutable, so it is part of the name
        clients = self._nft_object_name("affinity", f"{about}/{timeout_s}s")
        self._items[AffinitySet(clients)] = timeout_s
        self._items[Chain(chain)] = (
            f"update @{clients} {{ {self._ip} saddr }}",
            f"meta l4proto {self._port.protocol} dnat {self._ip} to {Address(*endpoint)}",
        )
        return chain, clients

    def _add_source_range_firewall(self) -> None:
        ranges = ", ".join(sorted(set(self._port.source_ranges)))
        chain = Chain(unique_object_name("firewall", ranges, readable=""))  # shared by Services with the same ranges
        self._items[chain] = (f"{self._ip} saddr != {{ {ranges} }} drop",)
        for ip in self._port.load_balancer_ips:
            key = f"{ip} . {self._port.protocol} . {self._port.port}"
            self._items[Element(FIREWALL_IPS, key)] = f"goto {chain.name}"

    def _nft_object_name(self, kind: str, about: str = "") -> str:
        return unique_object_name(kind, f"{self._port.identity}/{about}" if about else self._port.identity)


def _random_choice_rules(statements: Sequence[str]) -> tuple[str, ...]:
    """Return rules that run one of the statements, each with the same probability. The last rule runs the first one."""
    rules = [f"numgen random mod {number} == 0 {statement}" for number, statement in enumerate(statements[1:], 2)]
    return (*reversed(rules), statements[0])
