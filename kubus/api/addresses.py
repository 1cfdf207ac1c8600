"""Derive the listen addresses of API servers, balancers and bus endpoints from the cluster config.

API servers on the same machine get consecutive ports in config order, as do state actors that serve the etcd API. If a
node has an `address`, its actors also listen there for bus requests, on a port that depends on the role. Other machines
can therefore find them from the config alone. Actors on the same machine connect through the run directory.
"""

import ipaddress
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from kubus.api.config import ClusterConfig, NodeConfig

# The order determines port numbers. Never reorder roles; append new ones.
ROLES = ("state", "apiserver", "scheduler", "controller-manager", "kubelet", "proxy", "balancer")
MASTER_ROLES = frozenset({"state", "apiserver", "scheduler", "controller-manager"})
PORT_FOR_PODS = 6443  # the same for all API servers, because a Service has one target port
NAME_SERVER_PORT = 53
DNS_LISTEN_PORT = 10253  # the proxy redirects port 53 here, which leaves port 53 free for other programs
BALANCER = "balancer"  # this role always runs in the host network, where the clients are
DNS = "dns"  # this role receives no bus requests, so it needs no bus ports
OWN_IPV6 = ipaddress.IPv6Address("fd6b:7562:7573::")  # prefix for nodes with their own network namespace (RFC 4193)
PORTS_PER_NODE = 2 * len(ROLES)  # two ports per role; the second is for custom actors
MAX_OWN_ACTORS = len(ROLES)  # limit of custom actors on a node that other machines connect to


class Address(NamedTuple):
    """A host (without IPv6 brackets) and a port. Port 0 lets the kernel choose the port at bind time."""

    host: str
    port: int

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


def parse_address(text: str) -> Address:
    """Parse `host:port`, as produced by `str(Address)`."""
    host, _, port = text.strip().rpartition(":")
    return Address(host.strip("[]"), int(port))


def nodes_of_role(config: ClusterConfig, role: str) -> list[str]:
    """Return the names of the nodes with a role, in the config's order."""
    return [name for name, node in config.nodes.items() if role in node.roles]


def roles_of(node: NodeConfig) -> list[str]:
    """Return the roles that a node runs according to the config: Kubernetes components and user-written components."""
    return [*node.roles, *node.actors]


def nodes_on_same_machine(config: ClusterConfig, node: str) -> list[str]:
    """Return all nodes on the same machine as `node`, including `node`."""
    address = config.nodes[node].address
    return [name for name, other in config.nodes.items() if other.address == address]


def kubelet_names(config: ClusterConfig, nodes: Iterable[str]) -> list[str]:
    """Return the host names and addresses from the config that clients may use to reach these kubelets."""
    names = ["localhost", "127.0.0.1"]
    for name in nodes:
        names += [name, config.nodes[name].address]
    return [name for name in dict.fromkeys(names) if name and not is_unspecified(name)]


def processes_of(config: ClusterConfig, role: str, node: str) -> list[str]:
    """Return the names of the actor processes that run a role on a node.

    Only API servers that share a port have more than one. The first has no numeric suffix, and the others start once it
    is serving.
    """
    count = config.apiserver.processes if role == "apiserver" else 1
    return [f"{role}@{node}", *(f"{role}@{node}.{number}" for number in range(2, count + 1))]


def apiserver_bind(config: ClusterConfig, node: str) -> Address:
    """Return where the API server of a node listens."""
    return _listen_address(config, node, "apiserver", Address(config.apiserver.bind, config.apiserver.port))


def address_for_pods(config: ClusterConfig, node: str) -> Address | None:
    """Return the address at which Pods reach an API server that listens only on the host, or None if not needed.

    The address is one of the last in the Pod CIDR. The proxy assigns it to the loopback interface and blocks all
    clients other than Pods.
    """
    own = config.nodes[node].address
    if own or not (is_loopback(config.apiserver.bind) or is_unspecified(config.apiserver.bind)):
        return None
    if not any(_runs_real_pods(other) for other in config.nodes.values() if other.address == own):
        return None
    servers = [name for name in nodes_of_role(config, "apiserver") if config.nodes[name].address == own]
    last = ipaddress.IPv4Network(config.network.pod_cidrs[0]).broadcast_address
    return Address(str(last - 1 - servers.index(node)), PORT_FOR_PODS)


def advertised_address(config: ClusterConfig, node: str, bound: Address) -> Address:
    """Return the address that the API server of a node, which is bound to `bound`, publishes for Pods."""
    if config.nodes[node].address:
        return client_address(config, node, bound)
    return address_for_pods(config, node) or bound


def serves_remote_kubelets(config: ClusterConfig, address: str) -> bool:
    """Return whether the machine at `address` runs a control plane that has kubelets on worker-only machines."""
    masters = {other.address for other in config.nodes.values() if not MASTER_ROLES.isdisjoint(other.roles)}
    kubelet_hosts = {other.address for other in config.nodes.values() if "kubelet" in other.roles}
    return address in masters and not kubelet_hosts <= masters


def _runs_real_pods(node: NodeConfig) -> bool:
    return "proxy" in node.roles and node.runtime != "simulated"


def name_server(text: str) -> Address:
    """Parse a name server from the config: an IP address with an optional port. Raises ValueError if invalid."""
    has_port = "]:" in text or text.count(":") == 1
    return parse_address(text) if has_port else Address(text.strip("[]"), NAME_SERVER_PORT)


def is_name_server(text: str) -> bool:
    """Return whether the text is an IP address with an optional port."""
    try:
        host, port = name_server(text)
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return 0 < port < 65536


def dns_address(config: ClusterConfig) -> str:
    """Return the cluster DNS address. It is the same on all machines, and each machine runs its own server on it."""
    return config.dns.address or str(ipaddress.IPv4Network(config.network.service_cidrs[0]).network_address + 10)


def dns_addresses(config: ClusterConfig) -> list[str]:
    """Return all cluster DNS addresses. A dual-stack cluster also uses the tenth address of the IPv6 Service CIDR."""
    second = map(ipaddress.IPv6Network, config.network.service_cidrs[1:])
    return [dns_address(config), *(str(each[10]) for each in second if each.num_addresses > 10)]


def proxy_address(service_cidr: str) -> str:
    """Return the address that the Service proxy reserves for localhost ports and Ingress. No Service can have it."""
    return str(ipaddress.ip_network(service_cidr).network_address)


def has_dns(config: ClusterConfig, node: str) -> bool:
    """Return whether a DNS server runs on the node's machine."""
    own = config.nodes[node].address
    return any(config.nodes[name].address == own for name in nodes_of_role(config, DNS))


def etcd_bind(config: ClusterConfig, node: str) -> Address:
    """Return the address on which a node's datastore member serves the etcd API."""
    assert config.state.etcd is not None, "the etcd API is not enabled in the config"
    return _listen_address(config, node, "state", Address(config.state.etcd.bind, config.state.etcd.port))


def _listen_address(config: ClusterConfig, node: str, role: str, first: Address) -> Address:
    """Return a server's listen address. Servers of one role on a machine use consecutive ports, starting at `first`."""
    own = config.nodes[node].address
    before = nodes_of_role(config, role)
    before = before[: before.index(node)]
    index = sum(1 for name in before if config.nodes[name].address == own)
    return Address(own if own and is_loopback(first.host) else first.host, first.port + index if first.port else 0)


def balancer_bind(config: ClusterConfig, node: str) -> Address:
    """Return the listen address of a node's API server load balancer. By default, only local clients can reach it."""
    return Address(config.balancer.bind, config.balancer.port)


def connectable_address(address: Address) -> Address:
    """Return the address that local clients use for a bound address. A wildcard address becomes the loopback
    address.
    """
    try:
        host = ipaddress.ip_address(address.host)
    except ValueError:
        return address
    if host.is_unspecified:
        return address._replace(host="127.0.0.1" if host.version == 4 else "::1")
    return address


def apiserver_address(config: ClusterConfig, node: str) -> Address:
    """Return where clients reach the API server of a node."""
    return client_address(config, node, apiserver_bind(config, node))


def client_address(config: ClusterConfig, node: str, bound: Address) -> Address:
    """Return the address at which clients reach a server that is bound to `bound` on a node."""
    own = config.nodes[node].address
    if own and is_unspecified(bound.host):
        return bound._replace(host=own)
    return connectable_address(bound)


def bus_endpoints(config: ClusterConfig) -> dict[str, dict[str, str]]:
    """Return the TCP endpoints at which other machines reach the actors, keyed by actor and socket name.

    Only the request socket (`work`) is exposed. An actor's published messages reveal other clients' requests, and any
    node's key could read them.
    """
    found = {}
    for name, (address, first) in node_bus_addresses(config).items():
        for role in (role for role in config.nodes[name].roles if role in ROLES):
            if role == BALANCER and config.nodes[name].own_network:
                continue
            found[f"{role}@{name}"] = _tcp_endpoints(address, first + 2 * ROLES.index(role))
        for index, role in enumerate(config.nodes[name].actors):
            found[f"{role}@{name}"] = _tcp_endpoints(address, first + 2 * index + 1)
    return found


def supervisor_address(name: str, node: NodeConfig) -> tuple[Address, str] | None:
    """Return where other machines reach a node's supervisor, and the actor with whose key it identifies itself.

    It takes the node's last free port and borrows a key, so that it needs no firewall rule and no key of its own.
    The result is None if the node has no address, or its actors use all ports.
    """
    used = {2 * ROLES.index(role) for role in node.roles if role in ROLES} | set(range(1, 2 * len(node.actors), 2))
    free = set(range(PORTS_PER_NODE)) - used
    roles = [role for role in (*ROLES, DNS) if role in node.roles] or sorted(node.actors)
    if not (node.address and free and roles) or node.own_network:
        return None
    return Address(node.address, node.bus_port + max(free)), f"{roles[0]}@{name}"


def supervisor_name(nodes: Mapping[str, NodeConfig]) -> str:
    """Return the name of the supervisor of some nodes on one of several machines. It prefers the name of a Node."""
    return f"supervisor@{max(nodes, key=lambda name: 'kubelet' in nodes[name].roles)}"


def node_bus_addresses(config: ClusterConfig) -> dict[str, Address]:
    """Return the address and first port on which each node accepts bus connections from other networks.

    If some local nodes have their own network namespace, the nodes without a configured address share the address of
    the host's bridge, and each gets its own port range.
    """
    found = {name: Address(node.address, node.bus_port) for name, node in config.nodes.items() if node.address}
    if gateway := nodes_gateway(config):
        without = [
            name for name, node in config.nodes.items() if not node.address and not _is_simulated_kubelet_only(node)
        ]
        ports = range(NodeConfig([]).bus_port, 65536, PORTS_PER_NODE)
        found |= {name: Address(gateway, port) for name, port in zip(without, ports, strict=False)}
    return found


def _is_simulated_kubelet_only(node: NodeConfig) -> bool:
    """Return whether a node runs nothing but a simulated kubelet.

    Only API servers call these nodes. They are added and removed at run time, which must not shift other nodes' ports.
    """
    return node.runtime == "simulated" and roles_of(node) == ["kubelet"]


def has_node_networks(config: ClusterConfig) -> bool:
    """Return whether any node, or any node pool template, uses its own network namespace."""
    pooled = (pool.node for pool in config.pools.values() if not pool.hook)
    return any(node.own_network for node in (*config.nodes.values(), *pooled))


def nodes_gateway(config: ClusterConfig) -> str:
    """Return the host's address as seen from nodes with their own network namespace, or "" if there are no such
    nodes.
    """
    if not has_node_networks(config) or not config.network.node_cidr:
        return ""
    return str(ipaddress.IPv4Network(config.network.node_cidr).network_address + 1)


def serves_all_hosts(config: ClusterConfig) -> bool:
    """Return whether other hosts reach every port. The config of a cluster that predates the key leaves it unset."""
    has_addresses = any(node.address and not node.own_network for node in config.nodes.values())
    return config.network.serve_other_hosts is not False or has_addresses


def has_public_pool(config: ClusterConfig) -> bool:
    """Return whether the user has configured load balancer addresses. Those of a fork are chosen by Kubus."""
    return bool(config.load_balancer.enabled and config.load_balancer.addresses and not config.original)


def derive_ipv6_address(address: str) -> str:
    """Derive an IPv6 address from the IPv4 address of a node that has its own network namespace, or of its gateway.

    Clusters on the same machine use different IPv4 addresses, so the results do not collide.
    """
    return str(OWN_IPV6 + int(ipaddress.IPv4Address(address)))


def derive_ipv6_cidr(cidr: str) -> str:
    """Return the IPv6 address and prefix length that correspond to IPv4 ones in the network of the nodes."""
    own = ipaddress.IPv4Interface(cidr)
    return f"{derive_ipv6_address(str(own.ip))}/{96 + own.network.prefixlen}"


def _tcp_endpoints(address: str, port: int) -> dict[str, str]:
    return {"work": f"tcp://{Address(address, port)}"}


def is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def is_unspecified(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_unspecified
    except ValueError:
        return False
