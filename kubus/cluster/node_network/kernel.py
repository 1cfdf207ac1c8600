"""Creates the missing parts of the node networks, and leaves existing parts alone.

A link that was set down stays down, because that is a deliberate partition. A namespace exists as long as it has
processes, so one whose name was deleted is reattached through one of them.

Failures, such as missing kernel support or an address conflict, raise `NodeNetworkError` with the failing command's
output.
"""

import contextlib
import json
import os
import socket
import subprocess
from collections.abc import Sequence
from pathlib import Path

from kubus.api.machine import ipv6, nftables
from kubus.cluster.node_network.desired_state import (
    INTERFACE,
    NodeNetwork,
    NodeNetworks,
    firewall_rules,
    mac_address_for,
    masquerade_rules,
    node_forwarding_rules,
)
from kubus.containerd.installed_runtimes import is_shim
from kubus.containerd.paths import containerd_paths
from kubus.runtime.linux import libc
from kubus.runtime.system.command import find_program

PROGRAM_TIMEOUT_S = 20.0  # per command; other processes may hold the kernel's RTNL lock for seconds
CURRENT_NETNS_PATH = Path("/proc/self/ns/net")
IP_FORWARD = Path("/proc/sys/net/ipv4/ip_forward")
ETHERNET_MTU = 1500


class NodeNetworkError(Exception):
    """A node's network could not be set up or removed."""


def ensure_node_networks(wanted: NodeNetworks) -> None:
    """Create the nodes' missing network namespaces, links and rules. Idempotent. Raises NodeNetworkError."""
    links = _link_names()
    is_new_bridge = wanted.bridge not in links
    if is_new_bridge:
        _run_ip_batch(f"link add name {wanted.bridge} address {mac_address_for(wanted.gateway)} type bridge")
    try:
        _run_ip_batch(f"address replace {wanted.gateway} dev {wanted.bridge}", f"link set {wanted.bridge} up")
        if wanted.gateway_ipv6:
            _run_ip_batch(f"address replace {wanted.gateway_ipv6} dev {wanted.bridge} nodad")
        for node in wanted.nodes:
            _connect_node_to_bridge(wanted, node, has_veth=node.host_veth in links, is_new_bridge=is_new_bridge)
        # A packet to the machine can be translated to the node that sent it, by a node port or a port mapping. With
        # br_netfilter, it is then bridged instead of routed, and must leave by the port on which it arrived.
        _run_ip_batch(*(f"link set {node.host_veth} type bridge_slave hairpin on" for node in wanted.nodes))
    except NodeNetworkError:
        if is_new_bridge:  # otherwise the next check would consider the network complete
            _run_unchecked("ip", ["link", "delete", wanted.bridge])
        raise
    IP_FORWARD.write_text("1")
    if wanted.gateway_ipv6:
        ipv6.enable_forwarding()
    apply_rules(masquerade_rules(wanted))
    # an optimization; without kernel support, traffic uses the bridge
    _run_unchecked("nft", ["-f", "-"], text=node_forwarding_rules(wanted, _link_names()))
    for program in ("iptables", "ip6tables") if wanted.gateway_ipv6 else ("iptables",):
        if find_program(program) is not None:
            _open_firewall(program, wanted)


def apply_rules(transaction: str) -> None:
    """Run an nftables transaction. Raises NodeNetworkError."""
    _run_command("nft", "-f", "-", text=transaction)


def delete_veth_pair(node: NodeNetwork) -> None:
    """Delete a node's veth pair. Raises NodeNetworkError.

    The kernel would delete it some time after the namespace, when the next node may already need its name.
    """
    if _command_fails("ip", "link", "delete", node.host_veth) and node.host_veth in _link_names():
        raise NodeNetworkError(f"could not delete the link {node.host_veth} of node {node.node}")


def are_networks_complete(wanted: NodeNetworks) -> bool:
    """Return whether the nodes' network namespaces, links and rules all exist, without running any program."""
    links = _link_names()
    return (
        {wanted.bridge, *(node.host_veth for node in wanted.nodes)} <= links
        and all(is_namespace(node.namespace) for node in wanted.nodes)
        and nftables.has_rules(wanted.nftables_table_name, "postrouting")
        and IP_FORWARD.read_text().strip() != "0"
    )


def is_namespace(path: Path) -> bool:
    """Return whether a namespace is mounted at `path`, as opposed to an empty file or nothing."""
    try:
        return path.stat().st_dev == CURRENT_NETNS_PATH.stat().st_dev
    except FileNotFoundError:
        return False


def _link_names() -> set[str]:
    return {name for _, name in socket.if_nameindex()}


def _connect_node_to_bridge(wanted: NodeNetworks, node: NodeNetwork, *, has_veth: bool, is_new_bridge: bool) -> None:
    """Create a node's namespace and connect it to the bridge with a veth pair."""
    if not is_namespace(node.namespace):
        _create_or_attach_namespace(wanted, node)
    if has_veth and not _has_default_route(node):
        _run_ip_batch(f"link delete {node.host_veth}")
        has_veth = False
    if not has_veth:
        _create_veth_pair(wanted, node)
    elif is_new_bridge:
        _run_ip_batch(f"link set {node.host_veth} master {wanted.bridge}")
    if node.ipv6:  # also for a veth pair that was created before the cluster became dual-stack
        way = f"route replace default via {wanted.gateway_ipv6.partition('/')[0]}"
        _run_ip_batch(f"address replace {node.ipv6} dev {INTERFACE} nodad", way, inside=node.namespace.name)


def _has_default_route(node: NodeNetwork) -> bool:
    """Return whether a node's namespace has a default route, which shows that its network setup has finished."""
    routes = _run_unchecked("ip", ["-json", "-netns", node.namespace.name, "route", "show", "default"])
    return routes.returncode == 0 and bool(json.loads(routes.stdout or "[]"))


def _create_or_attach_namespace(wanted: NodeNetworks, node: NodeNetwork) -> None:
    node.namespace.unlink(missing_ok=True)
    if (process := _process_in_namespace(wanted.data_dir, node.node)) is None:
        _run_ip_batch(f"netns add {node.namespace.name}")
        return
    node.namespace.parent.mkdir(exist_ok=True)
    node.namespace.touch()
    try:
        libc.mount(process / "ns/net", node.namespace, libc.MS_BIND)
    except OSError as error:
        raise NodeNetworkError(error.strerror) from error


def _process_in_namespace(data_dir: Path, node: str) -> Path | None:
    """Return the /proc directory of a process in a node's namespace (its init, containerd or a shim), or None."""
    paths = containerd_paths(data_dir, node)
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):  # the process has exited
            program, *words = os.fsdecode((process / "cmdline").read_bytes()).split("\0")
            is_containerd = os.path.basename(program) == "containerd" and str(paths.config) in words
            if is_containerd or (is_shim(program) and str(paths.socket) in words) or program == str(paths.init_program):
                return process
    return None


def _create_veth_pair(wanted: NodeNetworks, node: NodeNetwork) -> None:
    name, gateway = node.namespace.name, wanted.gateway.partition("/")[0]
    mtu, own = f"mtu {_uplink_mtu()}", f"address {mac_address_for(node.address)}"
    _run_ip_batch(
        f"link add {node.host_veth} {mtu} type veth peer name {INTERFACE} {own} {mtu} netns {name}",
        f"link set {node.host_veth} master {wanted.bridge} up",
    )
    _run_ip_batch(
        "link set lo up",
        f"address replace {node.address} dev {INTERFACE}",
        f"link set {INTERFACE} up",
        f"route replace default via {gateway}",
        inside=name,
    )


def _uplink_mtu() -> int:
    """Return the MTU of the default route's link, at most 1500."""
    ways = json.loads(_run_command("ip", "-json", "route", "show", "default") or "[]")
    links = json.loads(_run_command("ip", "-json", "link", "show", "dev", ways[0]["dev"])) if ways else []
    return min([ETHERNET_MTU, *(link["mtu"] for link in links)])


def _open_firewall(program: str, wanted: NodeNetworks) -> None:
    """Insert ACCEPT rules at the top of the iptables chains that drop or reject packets."""
    for chain, *rule in firewall_rules(wanted):
        there = _run_command(program, "-w", "-S", chain)
        if "DROP" not in there and "REJECT" not in there:
            continue
        if _command_fails(program, "-w", "-C", chain, *rule):
            _run_command(program, "-w", "-I", chain, *rule)


def _run_ip_batch(*commands: str, inside: str = "") -> None:
    _run_command("ip", *(["-netns", inside] if inside else []), "-batch", "-", text="\n".join(commands) + "\n")


def _run_command(program: str, *words: str, text: str = "") -> str:
    done = _run_unchecked(program, words, text)
    if done.returncode:
        raise NodeNetworkError(f"{program} {' '.join(words)} {text.strip()}: {done.stderr.strip()}")
    return done.stdout


def _command_fails(program: str, *words: str) -> bool:
    return _run_unchecked(program, words).returncode != 0


def _run_unchecked(program: str, words: Sequence[str], text: str = "") -> subprocess.CompletedProcess[str]:
    path = find_program(program)
    if path is None:
        raise NodeNetworkError(f"{program} is not installed")
    try:
        return subprocess.run([path, *words], input=text, capture_output=True, text=True, timeout=PROGRAM_TIMEOUT_S)
    except subprocess.TimeoutExpired as error:
        raise NodeNetworkError(f"{program} {' '.join(words)}: timed out after {PROGRAM_TIMEOUT_S:.0f} s") from error
