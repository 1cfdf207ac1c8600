"""The desired names, addresses and rules of the node networks. `kernel` applies them.

The machine has a bridge with the first address of the node network. A veth pair connects it to `eth0` in each node's
namespace. Traffic that leaves the cluster is masqueraded. In a dual-stack cluster, the bridge and the nodes also have
IPv6 addresses.
"""

import ipaddress
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from pathlib import Path

from kubus.api.addresses import derive_ipv6_cidr, nodes_gateway
from kubus.api.config import ClusterConfig
from kubus.api.machine.network import instance_id, namespace_name, nodes_bridge, veth_name

NETNS_DIRECTORY = Path("/run/netns")  # the directory that `ip netns` uses
INTERFACE = "eth0"


@dataclass(frozen=True, slots=True)
class NodeNetwork:
    """The network namespace and addresses of one node."""

    node: str
    namespace: Path
    host_veth: str  # name of the veth pair's end on the bridge
    address: str  # with its prefix length
    ipv6: str = ""  # with its prefix length; empty without dual-stack


@dataclass(frozen=True, slots=True)
class NodeNetworks:
    """The bridge and all node namespaces of one cluster on this machine."""

    instance: str
    data_dir: Path
    bridge: str
    gateway: str  # the machine's own address in the network, with its prefix length
    inside: tuple[str, ...]  # destination CIDRs that are not masqueraded
    nodes: tuple[NodeNetwork, ...]
    inside_ipv6: tuple[str, ...] = ()  # the IPv6 equivalent of `inside`; empty without dual-stack

    @property
    def nftables_table_name(self) -> str:
        return f"kubus-{self.instance}-nodes"

    @property
    def gateway_ipv6(self) -> str:
        return derive_ipv6_cidr(self.gateway) if self.inside_ipv6 else ""


def node_networks(config: ClusterConfig, data_dir: Path, names: Collection[str] = ()) -> NodeNetworks | None:
    """Return the desired bridge and network namespaces of the given nodes (default: all), or None if none is used."""
    gateway, instance = nodes_gateway(config), instance_id(data_dir)
    own = {name: node for name, node in config.nodes.items() if node.own_network and (not names or name in names)}
    if not gateway:
        return None
    network = ipaddress.IPv4Network(config.network.node_cidr)
    pods_ipv6 = config.network.pod_cidrs[1:]
    places = {name: f"{node.address}/{network.prefixlen}" for name, node in own.items()}
    nodes = [
        NodeNetwork(
            name,
            namespace_path(data_dir, name),
            veth_name(instance, int(ipaddress.IPv4Address(node.address)) - int(network.network_address)),
            places[name],
            derive_ipv6_cidr(places[name]) if pods_ipv6 else "",
        )
        for name, node in own.items()
    ]
    inside = (config.network.pod_cidrs[0], str(network))
    place = f"{gateway}/{network.prefixlen}"
    inside_ipv6 = (*pods_ipv6, derive_ipv6_cidr(str(network))) if pods_ipv6 else ()
    return NodeNetworks(instance, data_dir, nodes_bridge(instance), place, inside, tuple(nodes), inside_ipv6)


def namespace_path(data_dir: Path, node: str) -> Path:
    return NETNS_DIRECTORY / namespace_name(instance_id(data_dir), node)


def mac_address_for(address: str) -> str:
    """Derive a MAC address from an IP address.

    A recreated link must keep its MAC address, because peers cache the old one for half a minute.
    """
    return ":".join(f"{byte:02x}" for byte in (0x0A, 0x58, *ipaddress.IPv4Interface(address).ip.packed))


def masquerade_rules(networks: NodeNetworks) -> str:
    """Return the nftables transaction that masquerades traffic from the nodes to outside the cluster."""
    both = (("ip", networks.inside), ("ip6", networks.inside_ipv6))
    return "".join(_masquerade_table(family, networks.nftables_table_name, inside) for family, inside in both if inside)


def _masquerade_table(family: str, name: str, inside: tuple[str, ...]) -> str:
    table = f"table {family} {name}"
    rule = f"{family} saddr {inside[-1]} {family} daddr != {{ {', '.join(inside)} }} masquerade"
    chain = f"chain postrouting {{\ntype nat hook postrouting priority srcnat; policy accept;\n{rule}\n}}"
    return f"add {table}\ndelete {table}\n{table} {{\n{chain}\n}}\n"


def node_forwarding_rules(networks: NodeNetworks, links: Iterable[str]) -> str:
    """Return the nftables transaction that forwards node-to-node traffic directly between veth pairs.

    On the bridge, that traffic would pass through the host's rules and connection tracking. All of the cluster's veth
    pairs in `links` are included, even those of nodes that are not in `networks`.
    """
    table, start = f"table netdev {networks.nftables_table_name}", veth_name(networks.instance)
    first = ipaddress.IPv4Interface(networks.gateway).network.network_address
    veths = {int(link.removeprefix(start), 16): link for link in links if link.startswith(start)}
    if not veths:
        return f"add {table}\ndelete {table}\n"
    ways = ", ".join(f'{mac_address_for(str(first + number))} : "{host_veth}"' for number, host_veth in veths.items())
    hook = f"type filter hook ingress devices = {{ {', '.join(veths.values())} }} priority 0;"
    rule = f"fwd to ether daddr map {{ {ways} }}"
    return f"add {table}\ndelete {table}\n{table} {{\nchain arriving {{\n{hook}\n{rule}\n}}\n}}\n"


def firewall_rules(networks: NodeNetworks) -> list[list[str]]:
    """Return the iptables rules that accept the nodes' traffic to the control plane and to other machines."""
    comment = ["-m", "comment", "--comment", f"kubus-{networks.instance}", "-j", "ACCEPT"]
    ways = (("FORWARD", "-i"), ("FORWARD", "-o"), ("INPUT", "-i"))
    return [[chain, side, networks.bridge, *comment] for chain, side in ways]
