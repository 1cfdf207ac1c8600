"""Assigns IP addresses to the nodes that have their own network namespace, at startup and when a node is added.

When the first node with `own_network` is added to a running cluster, the machine's proxy is restarted, because it was
not watching other nodes. The other actors keep running and start listening on the node network.
"""

from collections.abc import Callable, Collection
from ipaddress import IPv4Network
from pathlib import Path

import msgspec

from kubus.api.addresses import DNS, has_node_networks, nodes_gateway, nodes_of_role
from kubus.api.config import ClusterConfig, NodeConfig
from kubus.api.machine.network import instance_id
from kubus.api.machine.state_inventory import nodes_with_runtime_state
from kubus.cluster.machine.collisions import networks_in_use
from kubus.cluster.machine.simulate import runs_containers
from kubus.cluster.node_network.addressing import assign_node_addresses
from kubus.cluster.placement import is_multi_machine
from kubus.cluster.up.free_settings import configs_of_other_clusters


def with_own_network_if_supported(config: ClusterConfig, name: str, node: NodeConfig) -> NodeConfig:
    """Return the config of a node that is added at run time, with `own_network` set if it is supported.

    An address that was copied from another node's config is cleared.
    """
    if is_multi_machine(config) or not runs_containers(node) or node.containerd_socket or node.runtime == "docker":
        return node
    roles = dict.fromkeys([*node.roles, "proxy", *([DNS] if nodes_of_role(config, DNS) else [])])
    taken = {other.address for known, other in config.nodes.items() if known != name}
    address = node.address if node.own_network and node.address not in taken else ""
    return msgspec.structs.replace(node, own_network=True, roles=list(roles), address=address)


def with_node_addresses(
    data_dir: Path, before: ClusterConfig | None, config: ClusterConfig, report: Callable[[str], None]
) -> ClusterConfig:
    """Assign an IP address to each node with its own network namespace. Raises AddressesExhaustedError."""
    if not any(has_node_networks(found) for found in (before, config) if found):
        return config
    there, instance = nodes_with_runtime_state(data_dir), instance_id(data_dir)
    others = (other.network.node_cidr for other in configs_of_other_clusters(data_dir))  # a reboot deletes bridges
    taken = [*networks_in_use(instance), *map(IPv4Network, filter(None, others))]
    return assign_node_addresses(before, config, there, taken, report, first=int(instance, 16))


def host_network_proxies(config: ClusterConfig) -> list[str]:
    """Return the Service proxies in the host's network namespace, or [] if no node has its own namespace."""
    if not nodes_gateway(config):
        return []
    return [f"proxy@{name}" for name in nodes_of_role(config, "proxy") if not config.nodes[name].own_network]


def without_stopped_own_network_nodes(config: ClusterConfig, names: Collection[str]) -> ClusterConfig:
    """Return the config without stopped nodes that have their own network namespace. `names` are running."""
    return msgspec.structs.replace(
        config, nodes={name: node for name, node in config.nodes.items() if not node.own_network or name in names}
    )
