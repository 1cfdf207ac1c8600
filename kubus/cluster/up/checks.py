"""Semantic validation of a config: roles, ports, networks, names and counts.

Every error names the file, line and key.
"""

import ipaddress
import re
from collections.abc import Collection

from kubus.api import features, names
from kubus.api.addresses import (
    PORTS_PER_NODE,
    apiserver_bind,
    balancer_bind,
    etcd_bind,
    is_loopback,
    nodes_of_role,
)
from kubus.api.config import ClusterConfig, NodeConfig
from kubus.cluster.placement import is_multi_machine
from kubus.cluster.up.dns_placement import check_dns
from kubus.cluster.up.network_checks import check_ipv6_networks, check_load_balancer, check_original
from kubus.cluster.up.node_checks import OWN_NETWORK_REQUIREMENT, check_node, is_ip_address, may_have_own_network
from kubus.cluster.up.pool_checks import check_pools
from kubus.cluster.up.pool_nodes import node_names, pod_subnet_count, too_few_subnets_message, without_pool_nodes
from kubus.cluster.up.ranges import check_ranges
from kubus.cluster.up.registries import check_registries
from kubus.runtime.config import LoadedConfig, suggest_key
from kubus.runtime.names import InvalidNameError, parse_node_name

ROLES = ("state", "apiserver", "scheduler", "controller-manager", "kubelet", "proxy", "balancer", "dns")
MAX_STATE_MEMBERS = 5  # more members only slow down writes
MIN_NODE_CIDR_PREFIX = 20  # so that an address's index fits into an interface name
MAX_NODE_NAME_LENGTH = 63  # of the value of the label kubernetes.io/hostname
MAX_MACHINE_NODE_NAME_LENGTH = 52  # a machine requests a certificate for system:node:NAME, which X.509 limits to 64

_ETCD_ENDPOINT_PATTERN = re.compile(r"https?://[^/:\s]+:\d+$|https?://\[[0-9a-fA-F:.]+\]:\d+$")
_BRIDGE_NAME_PATTERN = re.compile(r"[A-Za-z0-9][-A-Za-z0-9_.]{0,14}")  # the kernel's limit
_PORT_RANGE_PATTERN = re.compile(r"(\d+)-(\d+)$")


def check(loaded: LoadedConfig[ClusterConfig]) -> None:
    """Validate a cluster config, and raise ConfigError for the first invalid setting."""
    check_ranges(loaded)
    _check_cluster_and_node_names(loaded)
    _check_roles(loaded)
    _check_ports(loaded)
    _check_bind_addresses(loaded)
    _check_addresses(loaded)
    _check_initial_members(loaded)
    _check_networks(loaded)
    _check_proxy(loaded)
    check_dns(loaded)
    check_load_balancer(loaded)
    check_original(loaded)
    _check_leader_election(loaded)
    _check_snapshots(loaded)
    check_registries(loaded)
    for index, path in enumerate(loaded.value.manifests or ()):
        if not path or "://" in path:
            raise loaded.error(["manifests", index], "expected the path of a local file or directory")
    for name, node in loaded.value.nodes.items():
        check_node(loaded, node, ["nodes", name])
    if loaded.value.system_workloads and not loaded.value.mirror_pods:
        raise loaded.error(["system_workloads"], "allowed only with `mirror_pods: true`")
    check_pools(loaded)
    _check_kubernetes_version(loaded)


def _check_kubernetes_version(loaded: LoadedConfig[ClusterConfig]) -> None:
    """The gates are checked later, because the version can also come from a flag or from the data directory."""
    if isinstance(version := loaded.value.kubernetes_version, str | float):
        try:
            features.parse_version(str(version))
        except features.FeatureError as error:
            raise loaded.error(["kubernetes_version"], str(error)) from error


def _check_snapshots(loaded: LoadedConfig[ClusterConfig]) -> None:
    if (snapshots := loaded.value.snapshots) and snapshots.directory and not snapshots.directory.startswith("/"):
        raise loaded.error(["snapshots", "directory"], f"expected an absolute path, got {snapshots.directory!r}")


def _check_cluster_and_node_names(loaded: LoadedConfig[ClusterConfig]) -> None:
    if names.dns_label(loaded.value.name):
        problem = f"expected lower-case letters, digits and '-', got {loaded.value.name!r}"
        raise loaded.error(["name"], f"{problem}; at most {names.DNS_LABEL_MAX}")
    max_length = MAX_MACHINE_NODE_NAME_LENGTH if is_multi_machine(loaded.value) else MAX_NODE_NAME_LENGTH
    for name in loaded.value.nodes:
        try:
            parse_node_name(name, max_length)
        except InvalidNameError as error:
            raise loaded.error(["nodes", name], str(error)) from error


def _check_roles(loaded: LoadedConfig[ClusterConfig]) -> None:
    nodes = loaded.value.nodes
    for name, node in nodes.items():
        for index, role in enumerate(node.roles):
            if role not in ROLES:
                problem = f"{role!r} is not a valid role; {suggest_key(role, ROLES)}"
                raise loaded.error(["nodes", name, "roles", index], problem)
            if role in node.roles[:index]:
                raise loaded.error(["nodes", name, "roles", index], f"{role} is listed twice")
    if not nodes_of_role(loaded.value, "apiserver"):
        raise loaded.error(["nodes"], "no node has the role apiserver; add it to a node's roles")
    _check_datastore_backend(loaded)


def _check_datastore_backend(loaded: LoadedConfig[ClusterConfig]) -> None:
    """Check that the config uses either the built-in datastore or an external etcd."""
    state = loaded.value.state
    holders = nodes_of_role(loaded.value, "state")
    if state.backend == "etcd":
        if not state.endpoints:
            raise loaded.error(
                ["state"], "key endpoints is missing: list the URLs of the etcd cluster, such as https://10.0.0.1:2379"
            )
        for index, endpoint in enumerate(state.endpoints):
            if not _ETCD_ENDPOINT_PATTERN.match(endpoint):
                raise loaded.error(["state", "endpoints", index], "expected http://HOST:PORT or https://HOST:PORT")
        if holders:
            problem = "state.backend is etcd, so no node may have the role state"
            raise loaded.error(["nodes", holders[0], "roles"], problem)
        return
    for key in ("endpoints", "tls"):
        if getattr(state, key):
            raise loaded.error(["state", key], "allowed only if state.backend is etcd")
    if not holders:
        raise loaded.error(["nodes"], "no node has the role state; add it to a node's roles")
    if len(holders) > MAX_STATE_MEMBERS:
        place = ["nodes", holders[MAX_STATE_MEMBERS], "roles"]
        raise loaded.error(place, f"at most {MAX_STATE_MEMBERS} nodes may have the role state")


def _check_initial_members(loaded: LoadedConfig[ClusterConfig]) -> None:
    """Check that each name in `state.initial_members` is a datastore member that the cluster config defines."""
    known = [f"state@{name}" for name in nodes_of_role(loaded.value, "state")]
    for index, name in enumerate(loaded.value.state.initial_members):
        if name not in known:
            problem = f"{name} is not a state actor of this cluster; {suggest_key(name, known)}"
            raise loaded.error(["state", "initial_members", index], problem)


def _check_ports(loaded: LoadedConfig[ClusterConfig]) -> None:
    config = loaded.value
    found = _PORT_RANGE_PATTERN.match(config.network.node_ports)
    if found is None or not 1 <= int(found[1]) <= int(found[2]) <= 65535:
        raise loaded.error(["network", "node_ports"], "expected a range of ports, such as 30000-32767")
    for key in ("apiserver", "balancer"):
        port = getattr(config, key).port
        if int(found[1]) <= port <= int(found[2]) and nodes_of_role(config, key):
            raise loaded.error([key, "port"], f"{port} is within network.node_ports")
    _check_listen_addresses(loaded)


def _check_listen_addresses(loaded: LoadedConfig[ClusterConfig]) -> None:
    """Check that no two servers listen on the same address and port, except load balancers, which share it."""
    config = loaded.value
    taken: dict[tuple[str, str, int], str] = {}
    listen_addresses = [("apiserver", apiserver_bind, ["apiserver"]), ("balancer", balancer_bind, ["balancer"])]
    if config.state.etcd is not None:
        listen_addresses.append(("state", etcd_bind, ["state", "etcd"]))
        if not config.state.etcd.tls and not is_loopback(config.state.etcd.bind):
            raise loaded.error(["state", "etcd", "tls"], "without TLS, etcd clients can be served on loopback only")
    for role, bind, place in listen_addresses:
        for name in nodes_of_role(config, role):
            host, port = bind(config, name)
            if not port:
                continue
            other = taken.setdefault((config.nodes[name].address, host, port), f"{role}@{name}")
            is_shared = role == "balancer" and other.startswith("balancer@")
            if other != f"{role}@{name}" and not is_shared:
                problem = f"{role}@{name} and {other} would both listen on {host} port {port}; choose another one"
                raise loaded.error([*place, "port"], problem)


def _check_bind_addresses(loaded: LoadedConfig[ClusterConfig]) -> None:
    """Check that each bind address is an IP address or a host name, without a port."""
    config = loaded.value
    binds: list[tuple[list[str], str]] = [(["apiserver", "bind"], config.apiserver.bind)]
    binds.append((["balancer", "bind"], config.balancer.bind))
    if config.state.etcd is not None:
        binds.append((["state", "etcd", "bind"], config.state.etcd.bind))
    for place, text in binds:
        if not _is_ip_or_hostname(text):
            raise loaded.error(place, f"expected an IP address or a name, such as 127.0.0.1 or 0.0.0.0, got {text!r}")


def _is_ip_or_hostname(text: str) -> bool:
    is_mistyped = text.rpartition(".")[2].isdigit()  # a host name never ends in a number
    return is_ip_address(text) or not (is_mistyped or names.dns_subdomain(text.lower()))


def _check_addresses(loaded: LoadedConfig[ClusterConfig]) -> None:
    """Check that every node of a multi-machine cluster has an address, and that no bus ports overlap."""
    nodes = loaded.value.nodes
    if not is_multi_machine(loaded.value):
        _check_own_network_nodes(loaded)
        return
    ports: dict[tuple[str, int], str] = {}
    for name, node in nodes.items():
        if not node.address:
            raise loaded.error(
                ["nodes", name], "key address is missing: if one node has an address, all nodes need one"
            )
        _check_node_address(loaded, name, node)
        for (address, first), other in ports.items():
            if address == node.address and abs(first - node.bus_port) < PORTS_PER_NODE:
                problem = (
                    f"{other} uses overlapping ports at {address}: each node needs {PORTS_PER_NODE} ports starting "
                    "at bus_port; choose another bus_port"
                )
                raise loaded.error(["nodes", name, "bus_port"], problem)
        ports[node.address, node.bus_port] = name


def _check_own_network_nodes(loaded: LoadedConfig[ClusterConfig]) -> None:
    """Check the roles and addresses of nodes with `own_network` in a single-machine cluster."""
    network, taken = loaded.value.network.node_cidr, dict[str, str]()
    for name, node in loaded.value.nodes.items():
        if not node.own_network:
            continue
        if not may_have_own_network(node):
            raise loaded.error(["nodes", name, "own_network"], f"allowed only for {OWN_NETWORK_REQUIREMENT}")
        if node.address and not (
            network
            and is_ip_address(node.address)
            and ipaddress.ip_address(node.address) in ipaddress.ip_network(network)
        ):
            raise loaded.error(["nodes", name, "address"], "expected an address in network.node_cidr, or no address")
        if node.address and taken.setdefault(node.address, name) != name:
            raise loaded.error(["nodes", name, "address"], f"{taken[node.address]} has the same address")


def _check_node_address(loaded: LoadedConfig[ClusterConfig], name: str, node: NodeConfig) -> None:
    try:
        ipaddress.ip_address(node.address)
    except ValueError as error:
        raise loaded.error(["nodes", name, "address"], f"expected an IP address: {error}") from error
    if "apiserver" in node.roles and not loaded.value.apiserver.port:
        raise loaded.error(["apiserver", "port"], "a cluster on several machines needs a fixed port, not 0")


def _check_networks(loaded: LoadedConfig[ClusterConfig]) -> None:
    network = loaded.value.network
    if names.dns_subdomain(network.domain):
        raise loaded.error(
            ["network", "domain"], f"expected a DNS domain, such as cluster.local, got {network.domain!r}"
        )
    if network.bridge and not _BRIDGE_NAME_PATTERN.fullmatch(network.bridge):
        problem = f"expected the name of a network interface, up to 15 letters and digits, got {network.bridge!r}"
        raise loaded.error(["network", "bridge"], problem)
    pods = _parse_ipv4_network(loaded, "pod_cidr", network.pod_cidrs[0])
    services = _parse_ipv4_network(loaded, "service_cidr", network.service_cidrs[0])
    if pods.overlaps(services):
        raise loaded.error(["network", "service_cidr"], f"{services} overlaps pod_cidr {pods}")
    if network.node_cidr:
        _check_node_cidr(loaded, (pods, services))
    for text in network.node_port_addresses:
        _parse_ipv4_network(loaded, "node_port_addresses", text)
    if not pods.prefixlen <= network.node_cidr_mask <= pods.max_prefixlen - 2:
        expected = f"expected {pods.prefixlen} to {pods.max_prefixlen - 2}"
        raise loaded.error(["network", "node_cidr_mask"], f"{expected}, got {network.node_cidr_mask}")
    check_ipv6_networks(loaded)
    pooled = sum(pool.bounds[1] for pool in loaded.value.pools.values())
    if len(node_names(without_pool_nodes(loaded.value))) + pooled > pod_subnet_count(loaded.value):
        raise loaded.error(["network", "pod_cidr"], too_few_subnets_message(loaded.value))


def _check_node_cidr(loaded: LoadedConfig[ClusterConfig], others: Collection[ipaddress.IPv4Network]) -> None:
    nodes = _parse_ipv4_network(loaded, "node_cidr", loaded.value.network.node_cidr)
    if not MIN_NODE_CIDR_PREFIX <= nodes.prefixlen <= nodes.max_prefixlen - 2:
        expected = f"expected a network of /{MIN_NODE_CIDR_PREFIX} to /{nodes.max_prefixlen - 2}"
        raise loaded.error(["network", "node_cidr"], f"{expected}, got {nodes}")
    for other in others:
        if nodes.overlaps(other):
            raise loaded.error(["network", "node_cidr"], f"{nodes} overlaps {other}, the Pod or Service CIDR")


def _check_proxy(loaded: LoadedConfig[ClusterConfig]) -> None:
    text = loaded.value.proxy.healthz_bind_address
    host, _, port = text.rpartition(":")
    try:
        fine = not text or (bool(ipaddress.ip_address(host.strip("[]"))) and 0 < int(port) < 65536)
    except ValueError:
        fine = False
    if not fine:
        problem = f"expected an IP address and a port, such as 0.0.0.0:10256, got {text!r}"
        raise loaded.error(["proxy", "healthz_bind_address"], problem)


def _parse_ipv4_network(loaded: LoadedConfig[ClusterConfig], key: str, text: str) -> ipaddress.IPv4Network:
    try:
        return ipaddress.IPv4Network(text)
    except ValueError as error:
        raise loaded.error(["network", key], f"expected an IPv4 network, such as 10.96.0.0/16: {error}") from error


def _check_leader_election(loaded: LoadedConfig[ClusterConfig]) -> None:
    controllers = loaded.value.controllers
    if not controllers.lease_duration_s > controllers.renew_deadline_s > controllers.retry_period_s * 1.2:
        raise loaded.error(
            ["controllers", "lease_duration_s"], "expected lease_duration_s > renew_deadline_s > 1.2 * retry_period_s"
        )
