"""Forwards ports of the machine to nodes that have their own network namespace, while the supervisor runs.

For root, nftables rules translate the destination, and a socket that receives no traffic reserves each port. In a
rootless cluster, RootlessKit listens on the host and connects to the node.
"""

import contextlib
import socket
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from kubus.api.addresses import is_loopback, is_unspecified
from kubus.api.config import ClusterConfig, PortMappingConfig
from kubus.api.machine import nftables
from kubus.cluster.node_network.desired_state import NodeNetworks
from kubus.cluster.node_network.kernel import NodeNetworkError, apply_rules
from kubus.path_checks import path_exists
from kubus.runtime.system.user_namespace import is_rootless

INTERFACE_SETTINGS = Path("/proc/sys/net/ipv4/conf")
DNAT_PRIORITY = -110  # before the rules of Services, so that a mapped node port leads to the chosen node


class Forward(NamedTuple):
    node: str
    node_address: str
    mapping: PortMappingConfig  # with the chosen host port

    def __str__(self) -> str:
        port = self.mapping
        return f"Forwarding {port.address}:{port.host_port}/{port.protocol} to {self.node}:{port.node_port}"


class PortMappings:
    """The forwarded ports of this machine's nodes. Methods raise NodeNetworkError or OSError."""

    def __init__(self, networks: NodeNetworks) -> None:
        self._networks = networks
        self._sockets = contextlib.ExitStack()
        self._route_localnet = INTERFACE_SETTINGS / networks.bridge / "route_localnet"
        self.forwards: list[Forward] = []

    def open(self, config: ClusterConfig) -> None:
        """Forward the config's ports, and remove the rules that a killed supervisor has left."""
        requested = [
            Forward(network.node, config.nodes[network.node].address, mapping)
            for network in self._networks.nodes
            for mapping in config.nodes[network.node].port_mappings or ()
        ]
        for forward in sorted(requested, key=lambda forward: not forward.mapping.host_port):  # fixed ports first
            mapping = forward.mapping
            try:
                port = self._reserve(forward)
            except OSError as error:
                raise NodeNetworkError(
                    f"nodes.{forward.node}.port_mappings: cannot listen on {mapping.address}:{mapping.host_port}/"
                    f"{mapping.protocol}: {error.strerror or error}; choose another host port"
                ) from error
            self.forwards.append(forward._replace(mapping=replace(mapping, host_port=port)))
        self._write_rules()

    def repair(self) -> None:
        """Restore the rules after `nft flush ruleset`, or after the bridge was recreated."""
        if self.forwards and not (self._has_rules() and self._route_localnet.read_text().strip() == "1"):
            self._write_rules()

    def close(self) -> None:
        self.forwards = []
        with self._sockets:
            self._write_rules()

    def _reserve(self, forward: Forward) -> int:
        mapping = forward.mapping
        if is_rootless():
            from kubus.cluster.rootless.ports import forward_to_node

            return forward_to_node(mapping, forward.node_address)
        is_tcp = mapping.protocol == "TCP"
        holder = self._sockets.enter_context(socket.socket(type=socket.SOCK_STREAM if is_tcp else socket.SOCK_DGRAM))
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, is_tcp)
        holder.bind((mapping.address, mapping.host_port))
        if is_tcp:
            holder.listen()
        return int(holder.getsockname()[1])

    def _has_rules(self) -> bool:
        return nftables.has_rules(_table_name(self._networks), "output")

    def _write_rules(self) -> None:
        """`route_localnet` lets connections from 127.0.0.1 leave. It is set only while the input chain guards it."""
        if is_rootless() or not (self.forwards or self._has_rules()):
            return
        if not self.forwards and path_exists(self._route_localnet):
            self._route_localnet.write_text("0")
        apply_rules(render_rules(self._networks, self.forwards))
        if self.forwards:
            self._route_localnet.write_text("1")


def render_rules(networks: NodeNetworks, forwards: Sequence[Forward]) -> str:
    """Return the nftables transaction that replaces all forwarded ports."""
    table = f"table ip {_table_name(networks)}"
    removal = f"add {table}\ndelete {table}\n"
    if not forwards:
        return removal
    external = [forward for forward in forwards if not is_loopback(forward.mapping.address)]
    # A node would not route its replies to these sources back through the machine.
    internal = ", ".join(["127.0.0.0/8", *networks.inside])
    return f"""{removal}{table} {{
  chain prerouting {{
    type nat hook prerouting priority {DNAT_PRIORITY};
    {"".join(_dnat_rules(external))}
  }}
  chain output {{
    type nat hook output priority {DNAT_PRIORITY};
    {"".join(_dnat_rules(forwards))}
  }}
  chain postrouting {{
    type nat hook postrouting priority srcnat;
    ct status dnat ip saddr {{ {internal} }} ip daddr {networks.inside[-1]} masquerade
  }}
  chain input {{
    type filter hook input priority filter;
    iifname "{networks.bridge}" ip daddr 127.0.0.0/8 ct state != {{ established, related }} drop
    iifname "{networks.bridge}" ip saddr 127.0.0.0/8 ct state != {{ established, related }} drop
  }}
}}
"""


def _dnat_rules(forwards: Sequence[Forward]) -> Iterator[str]:
    for _, node_address, port in forwards:
        destination = "fib daddr type local" if is_unspecified(port.address) else f"ip daddr {port.address}"
        yield f"{port.protocol.lower()} dport {port.host_port} {destination} dnat to {node_address}:{port.node_port}\n"


def _table_name(networks: NodeNetworks) -> str:
    return f"kubus-{networks.instance}-mapped-ports"
