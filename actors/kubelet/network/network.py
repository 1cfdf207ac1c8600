"""Idempotent setup of a node's Pod network: the bridge, IP forwarding, nftables rules and the CNI config.

The network stays up while the kubelet is stopped, and only a purge removes it. Failures, such as a kernel without
br_netfilter, raise `NetworkSetupError` with a message for the Node's condition.
"""

import fcntl
import socket
import struct
from collections.abc import Sequence
from pathlib import Path

from kubus.actors.kubelet.network.podnetwork import (
    CONFLIST_NAME,
    HostPort,
    PodNetwork,
    default_route_device,
    gateway_address,
    iptables_forward_accept_rules,
    render_cni_conflist,
    render_nftables_tables,
)
from kubus.actors.kubelet.runtime.runtime import RuntimeRejectedError
from kubus.api.machine import ipv6
from kubus.api.machine.network import bridge_mac
from kubus.path_checks import path_exists
from kubus.runtime.system import command
from kubus.runtime.system.command import find_program
from kubus.runtime.system.files import write_if_changed

PROGRAM_TIMEOUT_S = 20.0  # other programs can hold the kernel's rule lock for seconds
ETHERNET_MTU = 1500
SIOCGIFMTU = 0x8921  # linux/sockios.h
BRIDGE_NETFILTER_SYSCTL = Path("/proc/sys/net/bridge/bridge-nf-call-iptables")
BRIDGE_NETFILTER_IPV6_SYSCTL = Path("/proc/sys/net/bridge/bridge-nf-call-ip6tables")
IP_FORWARD = Path("/proc/sys/net/ipv4/ip_forward")
IPTABLES_FORWARD_CHAIN = ("filter", "FORWARD")  # the iptables table and chain for forwarded packets


class NetworkSetupError(RuntimeRejectedError):
    """The Pod network cannot be set up."""


async def run_network_command(program: str, *arguments: str, text: str = "") -> str:
    """Run a program and return its stdout. Raises NetworkSetupError if it is missing or fails."""
    try:
        return await command.run(program, *arguments, text=text, deadline_s=PROGRAM_TIMEOUT_S)
    except command.CommandError as error:
        raise NetworkSetupError(str(error)) from error


async def ensure_pod_network(
    instance: str, network: PodNetwork, host_ports: Sequence[HostPort], conf_dir: Path, *, tables: str
) -> None:
    """Configure the node's Pod network. `tables` is the ID in the names of its nftables tables."""
    await _ensure_bridge(network)
    await _enable_forwarding(instance, network)
    await run_network_command("nft", "-f", "-", text=render_nftables_tables(tables, network, host_ports))
    try:
        conf_dir.mkdir(parents=True, exist_ok=True)
        write_if_changed(conf_dir / CONFLIST_NAME, render_cni_conflist(network))  # a write makes the runtime reload it
    except OSError as error:
        raise NetworkSetupError(f"cannot write the CNI configuration in {conf_dir}: {error.strerror}") from error


async def _ensure_bridge(network: PodNetwork) -> None:
    """Create and configure the bridge ahead of the first Pod, with route_localnet for host ports on loopback."""
    if network.bridge not in (name for _, name in socket.if_nameindex()):
        # Without its own MAC address, a bridge takes the lowest one of its ports. That changes when a Pod is deleted,
        # and the other Pods then cannot reach their gateway until their ARP entries expire.
        mac = bridge_mac(network.bridge)
        await run_network_command("ip", "link", "add", "name", network.bridge, "address", mac, "type", "bridge")
    for subnet in network.subnets:
        options = ("nodad",) if ":" in subnet else ()  # otherwise the address is unusable until a Pod is attached
        await run_network_command("ip", "address", "replace", gateway_address(subnet), "dev", network.bridge, *options)
    if network.has_ipv6:
        (ipv6.CONF / network.bridge / "accept_ra").write_text("0")  # ignore router advertisements from Pods
    await run_network_command("ip", "link", "set", network.bridge, "up")
    _enable_sysctl(Path("/proc/sys/net/ipv4/conf") / network.bridge / "route_localnet")


async def _enable_forwarding(instance: str, network: PodNetwork) -> None:
    _enable_sysctl(IP_FORWARD)
    if not path_exists(BRIDGE_NETFILTER_SYSCTL):
        await run_network_command("modprobe", "br_netfilter")
    _enable_sysctl(BRIDGE_NETFILTER_SYSCTL)
    if network.has_ipv6:
        ipv6.enable_forwarding()
        _enable_sysctl(BRIDGE_NETFILTER_IPV6_SYSCTL)
    for program in ("iptables", "ip6tables") if network.has_ipv6 else ("iptables",):
        if find_program(program) is not None:
            await _allow_bridge_forwarding(program, instance, network.bridge)


async def _allow_bridge_forwarding(program: str, instance: str, bridge: str) -> None:
    """Insert ACCEPT rules for the bridge if the FORWARD chain drops or rejects packets."""
    rules = await run_network_command(program, "-w", "-S", "FORWARD")
    if "-P FORWARD DROP" not in rules and "REJECT" not in rules:
        return
    for rule in iptables_forward_accept_rules(instance, bridge):
        try:
            await run_network_command(program, "-w", "-C", *rule)
        except NetworkSetupError:
            await run_network_command(program, "-w", "-I", *rule)


def is_forwarding_enabled(network: PodNetwork) -> bool:
    """Return whether IP forwarding and bridge netfilter are enabled."""
    switches = (IP_FORWARD, BRIDGE_NETFILTER_SYSCTL, *((BRIDGE_NETFILTER_IPV6_SYSCTL,) if network.has_ipv6 else ()))
    are_on = all(path_exists(path) and path.read_text().strip() != "0" for path in switches)
    return are_on and (not network.has_ipv6 or ipv6.is_forwarding_enabled())


def _enable_sysctl(path: Path) -> None:
    if path.read_text().strip() == "0":
        path.write_text("1")


def _mtu_of(device: str) -> int:
    """Return a device's MTU by ioctl, because /sys may belong to another network namespace."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        response = fcntl.ioctl(probe, SIOCGIFMTU, struct.pack("16si12x", device.encode()[:15], 0))
    return int(struct.unpack("16si12x", response)[1])


def uplink_mtu() -> int:
    """Return the MTU of the default route if it is below 1500. Otherwise return 0, which selects the default MTU."""
    routes = Path("/proc/net/route")
    device = default_route_device(routes.read_text()) if path_exists(routes) else None
    if device is None:
        return 0
    mtu = _mtu_of(device)
    return mtu if mtu < ETHERNET_MTU else 0
