"""Rendering of a node's CNI configuration and nftables rules.

Pods attach to a bridge and get addresses from the node's podCIDR through host-local. Masquerading and host ports do not
use CNI plugins, whose per-Pod iptables chains would outlive a killed node. One nftables table per node and IP family
handles both, so deleting it removes everything.
"""

import ipaddress
import json
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from kubus.actors.kubelet.runtime.runtime import PortMapping
from kubus.api.machine.exposure import own_machine_matches

CNI_VERSION = "0.4.0"  # the newest version that Ubuntu 22.04's plugins (0.9.1) support
HOST_PORT_MARK = 0x6B7573  # "kus"; marks host port connections that must be masqueraded
CONFLIST_NAME = "10-kubus.conflist"
MULTICAST_CIDRS = {4: "224.0.0.0/4", 6: "ff00::/8"}
ALL_ADDRESSES_CIDRS = {4: "0.0.0.0/0", 6: "::/0"}
LOOPBACK_CIDR = "127.0.0.0/8"
KEYS = "_keys"  # the suffix of the set with a map's keys; older kernels, such as 6.1, cannot match against a map


@dataclass(frozen=True, slots=True)
class PodNetwork:
    """The name, bridge and subnets of one node's Pod network."""

    name: str  # the CNI network name, which appears in file names that are shared machine-wide
    bridge: str
    subnets: Sequence[str]  # the node's podCIDRs
    cluster_cidrs: Sequence[str]  # destinations that are not masqueraded
    addresses: str  # host-local's data directory
    mtu: int = 0  # 0: the kernel's default
    masquerade: bool = True
    dns_ips: Sequence[str] = ()  # local addresses of the node that get no host ports
    ignores_other_hosts: bool = False  # whether host ports are only for this machine

    @property
    def has_ipv6(self) -> bool:
        return any(":" in subnet for subnet in self.subnets)


def render_cni_conflist(network: PodNetwork) -> str:
    """Return the CNI configuration."""
    families = [ipaddress.ip_network(subnet).version for subnet in network.subnets]
    bridge: dict[str, Any] = {
        "type": "bridge",
        "bridge": network.bridge,
        "isGateway": True,
        "isDefaultGateway": False,
        "forceAddress": True,
        "ipMasq": False,
        "hairpinMode": True,
        "ipam": {
            "type": "host-local",
            "dataDir": network.addresses,
            "ranges": [[{"subnet": subnet}] for subnet in network.subnets],
            "routes": [{"dst": ALL_ADDRESSES_CIDRS[family]} for family in sorted(set(families))],
        },
    }
    if network.mtu:
        bridge["mtu"] = network.mtu
    return json.dumps({"cniVersion": CNI_VERSION, "name": network.name, "plugins": [bridge]}, indent=2) + "\n"


def table_name(instance: str) -> str:
    return f"kubus-{instance}-cni"


def gateway_address(subnet: str) -> str:
    """Return the bridge's address with its prefix length: the subnet's first host, as host-local assumes."""
    network = ipaddress.ip_network(subnet)
    return f"{network.network_address + 1}/{network.prefixlen}"


def render_nftables_tables(instance: str, network: PodNetwork, host_ports: Sequence[HostPort]) -> str:
    """Return an nft transaction that recreates the node's tables with the given host ports."""
    text = []
    for version, family in ((4, "ip"), (6, "ip6")):
        subnets = _filter_by_ip_version(network.subnets, version)
        if not subnets:
            continue
        table = f"{family} {table_name(instance)}"
        chains = _drop_pod_traffic_to_loopback_chain(network.bridge) if version == 4 else ""
        chains += _host_port_chains(family, subnets, network, version)
        chains += _postrouting_chain(family, subnets, network, version)
        text.append(f"table {table}\ndelete table {table}\ntable {table} {{\n{chains}}}\n")
    return "".join(text) + add_host_ports_commands(instance, host_ports)


def _postrouting_chain(family: str, subnets: Sequence[str], network: PodNetwork, version: int) -> str:
    """Return the chain that masquerades traffic that leaves the cluster, and local traffic to host ports."""
    rules = [f"ct mark {HOST_PORT_MARK:#x} masquerade fully-random"]
    if network.masquerade:
        inside = ", ".join([*_filter_by_ip_version(network.cluster_cidrs, version), MULTICAST_CIDRS[version]])
        source = ", ".join(subnets)
        rules.append(f"{family} saddr {{ {source} }} {family} daddr != {{ {inside} }} masquerade fully-random")
    return _render_chain("postrouting", "type nat hook postrouting priority srcnat; policy accept;", *rules)


def _drop_pod_traffic_to_loopback_chain(bridge: str) -> str:
    """Return the nftables chain that keeps Pods from reaching the node's 127.0.0.1 despite `route_localnet`."""
    drop = f'iifname "{bridge}" ip daddr {LOOPBACK_CIDR} drop'
    return _render_chain("guard", "type filter hook prerouting priority raw; policy accept;", drop)


def _host_port_chains(family: str, subnets: Sequence[str], network: PodNetwork, version: int) -> str:
    """Return the nftables maps and chains that forward host ports to Pods.

    The kernel cannot route ::1, so that address is excluded. Clients are then refused immediately and fall back to
    IPv4.
    """
    near = f"{family} saddr {{ {', '.join([*subnets, LOOPBACK_CIDR] if version == 4 else subnets)} }}"
    address, marked = f"ipv{version}_addr", f"ct mark set {HOST_PORT_MARK:#x}"
    port, address_port = "meta l4proto . th dport", f"{family} daddr . meta l4proto . th dport"
    here = f"fib daddr type local {'' if version == 4 else 'ip6 daddr != ::1 '}jump host_ports"
    senders = own_machine_matches(family, subnets) if network.ignores_other_hosts else [""]
    arriving = [f"{sender} {here}".lstrip() for sender in senders]
    return (
        f"  map ports {{ type inet_proto . inet_service : {address} . inet_service; }}\n"
        f"  map address_ports {{ type {address} . inet_proto . inet_service : {address} . inet_service; }}\n"
        f"  set ports{KEYS} {{ type inet_proto . inet_service; }}\n"
        f"  set address_ports{KEYS} {{ type {address} . inet_proto . inet_service; }}\n"
        + _render_chain("prerouting", "type nat hook prerouting priority dstnat; policy accept;", *arriving)
        + _render_chain("output", "type nat hook output priority -100; policy accept;", here)
        + _render_chain(
            "host_ports",
            *(f"{family} daddr {dns_ip} return" for dns_ip in _filter_by_ip_version(network.dns_ips, version)),
            f"{near} {port} @ports{KEYS} {marked}",
            f"{near} {address_port} @address_ports{KEYS} {marked}",
            f"dnat {family} to {address_port} map @address_ports",
            f"dnat {family} to {port} map @ports",
        )
    )


def _render_chain(name: str, *lines: str) -> str:
    return f"  chain {name} {{\n" + "".join(f"    {line}\n" for line in lines) + "  }\n"


@dataclass(frozen=True, slots=True)
class HostPort:
    """A port on the node that is forwarded to a Pod."""

    protocol: str  # tcp | udp | sctp
    port: int
    pod_ip: str
    pod_port: int
    host_ip: str = ""  # empty for all node addresses of the Pod's IP family

    def nft_map_name(self, instance: str) -> str:
        """Return the qualified name of the nftables map that holds this port."""
        family = "ip6" if ":" in self.pod_ip else "ip"
        return f"{family} {table_name(instance)} {'address_ports' if self.host_ip else 'ports'}"

    @property
    def key(self) -> str:
        return (f"{self.host_ip} . " if self.host_ip else "") + f"{self.protocol} . {self.port}"


def host_ports_of(mappings: Sequence[PortMapping], pod_ips: Sequence[str]) -> list[HostPort]:
    """Return a Pod's host ports, each forwarded to the Pod IP of the same family."""
    return [
        HostPort(mapping.protocol.lower(), mapping.host_port, pod_ip, mapping.container_port, host_ip)
        for mapping in mappings
        if mapping.host_port
        for pod_ip in pod_ips
        if (host_ip := _host_ip(mapping, pod_ip)) is not None
    ]


def _host_ip(mapping: PortMapping, pod_ip: str) -> str | None:
    """Return the host IP on which a host port listens: "" for all, or None if its IP family is not the Pod IP's."""
    if not mapping.host_ip:
        return ""
    address = ipaddress.ip_address(mapping.host_ip)
    if address.version != ipaddress.ip_address(pod_ip).version:
        return None
    return "" if address.is_unspecified else mapping.host_ip


def add_host_ports_commands(instance: str, ports: Sequence[HostPort]) -> str:
    """Return nft commands that add host ports. The whole transaction fails if one port is in use."""
    return "".join(
        f"create element {port.nft_map_name(instance)} {{ {port.key} : {port.pod_ip} . {port.pod_port} }}\n"
        f"add element {port.nft_map_name(instance)}{KEYS} {{ {port.key} }}\n"
        for port in ports
    )


def delete_host_ports_commands(instance: str, ports: Sequence[HostPort]) -> str:
    return "".join(
        f"delete element {port.nft_map_name(instance)}{suffix} {{ {port.key} }}\n"
        for port in ports
        for suffix in ("", KEYS)
    )


def _filter_by_ip_version(cidrs: Sequence[str], version: int) -> list[str]:
    return [cidr for cidr in cidrs if ipaddress.ip_network(cidr).version == version]


def iptables_forward_accept_rules(instance: str, bridge: str) -> list[list[str]]:
    """Return iptables rules that let pods' packets through a FORWARD chain whose policy is DROP, as Docker sets it."""
    comment = ["-m", "comment", "--comment", f"kubus-{instance}", "-j", "ACCEPT"]
    return [["FORWARD", "-i", bridge, *comment], ["FORWARD", "-o", bridge, *comment]]


def default_route_device(routes: str) -> str | None:
    """Return the device of the default route in /proc/net/route."""
    for line in routes.splitlines()[1:]:
        fields = line.split()
        if len(fields) > 7 and fields[1] == "00000000" and fields[7] == "00000000":
            return fields[0]
    return None
