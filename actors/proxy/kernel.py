"""Kernel settings that the proxy needs besides nftables: forwarding, connection tracking, addresses and routes.

Bridged packets must traverse the IP hooks. When a Pod reaches another Pod on its node through a Service, the reply
crosses the bridge, and only the hooks can reverse the DNAT. The Service CIDR is routed to the bridge, so that a host
without a default route can reach Services. All settings apply to the caller's network namespace.
"""

import socket
from collections.abc import Iterable
from ipaddress import IPv4Network, IPv6Network, ip_network
from pathlib import Path

from kubus.actors.proxy.nftables.family import IPV4, IPV6, IpFamily
from kubus.api.machine import ipv6
from kubus.api.machine.network import loopback_label, metric_of
from kubus.api.machine.own_address import has_address
from kubus.path_checks import path_exists
from kubus.runtime.system.command import CommandError, run

SYSCTL_ROOT = Path("/proc/sys")
IP_FORWARD = "net/ipv4/ip_forward"
BRIDGE_NETFILTER_SYSCTLS = {  # despite their names, these also apply to nftables
    IPV4: "net/bridge/bridge-nf-call-iptables",
    IPV6: "net/bridge/bridge-nf-call-ip6tables",
}
TCP_BE_LIBERAL = "net/netfilter/nf_conntrack_tcp_be_liberal"
TCP_CLOSE_WAIT_TIMEOUT = "net/netfilter/nf_conntrack_tcp_timeout_close_wait"
CLOSE_WAIT_TIMEOUT_S = 3600  # as in kube-proxy
IPV4_ROUTE_TABLE_PATH = Path("/proc/self/net/route")


def write_sysctl(name: str, value: str) -> None:
    """Set a sysctl unless it already has the value. Raises CommandError."""
    path = SYSCTL_ROOT / name
    try:
        if path.read_text().strip() != value:
            path.write_text(value)
    except OSError as error:
        raise CommandError(f"sysctl {name.replace('/', '.')} could not be set to {value}: {error.strerror}") from error


async def enable_forwarding(families: Iterable[IpFamily] = (IPV4,)) -> list[str]:
    """Enable forwarding and bridge netfilter. Return a message for each failure, with its consequence."""
    problems = []
    try:
        write_sysctl(IP_FORWARD, "1")
    except CommandError as error:
        problems.append(f"{error}; traffic between pods and services is not forwarded")
    try:
        if not path_exists(SYSCTL_ROOT / BRIDGE_NETFILTER_SYSCTLS[IPV4]):
            await run("modprobe", "br_netfilter")
        for family in families:
            write_sysctl(BRIDGE_NETFILTER_SYSCTLS[family], "1")
    except CommandError as error:
        problems.append(f"{error}; pods may not reach pods of their own node through a service")
    try:
        if IPV6 in families:
            ipv6.enable_forwarding()
    except OSError as error:
        problems.append(f"IPv6 packets can't be forwarded: {error}")
    return problems


def configure_tcp_tracking() -> None:
    """Keep conntrack translating late TCP segments. Raises CommandError.

    Otherwise a segment outside the window keeps its untranslated addresses, and its receiver responds with a reset that
    closes the real connection. This is kube-proxy's `--conntrack-tcp-be-liberal`. A rule that drops invalid packets
    would instead break asymmetric routes. The kernel would also forget a half-closed connection after a minute, while
    its client still waits for the response. The sysctls exist only after the first rules have loaded their module.
    """
    write_sysctl(TCP_BE_LIBERAL, "1")
    write_sysctl(TCP_CLOSE_WAIT_TIMEOUT, str(CLOSE_WAIT_TIMEOUT_S))


async def ensure_address(address: str, instance: str) -> None:
    """Add an IP address to the loopback interface, labelled as this cluster's, unless the machine already has it."""
    if not has_address(address):
        await add_address(address, "lo", loopback_label(instance))


async def add_address(address: str, device: str, label: str) -> None:
    """Add a labelled address to an interface. Raises CommandError.

    IPv6 has no labels, so a metric is used instead. An IPv6 address is deprecated so that it is not used as a source.
    """
    of_ipv6 = ("metric", str(metric_of(label)), "nodad", "preferred_lft", "0")
    mark = of_ipv6 if ":" in address else ("label", label)
    await run("ip", "address", "replace", str(ip_network(address)), "dev", device, *mark)


def has_interface(name: str) -> bool:
    try:
        socket.if_nametoindex(name)
    except OSError:
        return False
    return True


def has_route(cidr: str, device: str, table: str | None = None) -> bool:
    """Return whether the main routing table routes exactly this IPv4 network to the device."""
    network = IPv4Network(cidr)
    wanted = (device, _little_endian_hex(network.network_address.packed), _little_endian_hex(network.netmask.packed))
    lines = (IPV4_ROUTE_TABLE_PATH.read_text() if table is None else table).splitlines()[1:]
    return any((f[0], f[1], f[7]) == wanted for f in (line.split() for line in lines) if len(f) > 7)


def has_ipv6_route(cidr: str, device: str, table: str | None = None) -> bool:
    """Return whether exactly this IPv6 network is routed to the device."""
    network = IPv6Network(cidr)
    wanted = (network.network_address.packed.hex(), f"{network.prefixlen:02x}", device)
    lines = (ipv6.ROUTES.read_text() if table is None else table).splitlines()
    return any((f[0], f[1], f[-1]) == wanted for f in map(str.split, lines))


async def ensure_route(cidr: str, device: str) -> bool:
    """Ensure that a network is routed to a device. Return False if the device does not exist."""
    if not has_interface(device):
        return False
    if not (has_ipv6_route if ":" in cidr else has_route)(cidr, device):
        await run("ip", "route", "replace", cidr, "dev", device)
    return True


def _little_endian_hex(packed: bytes) -> str:
    return packed[::-1].hex().upper()
