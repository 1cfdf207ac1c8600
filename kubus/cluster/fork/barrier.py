"""Keeps the packets of a copy from its original, whose addresses can remain in Secrets, ConfigMaps and volumes.

The copy's supervisor writes the rules before it starts any actor. They need nothing of the original, which may be
stopped. A packet's destination is checked before DNAT, for cluster IPs and node ports, and again after it, for the
ports of the machine that lead to the original's Pods.

The packets of a Pod in the machine's network look like those of any program, so the kubelet starts no such Pod.
"""

import asyncio
from collections.abc import Iterator
from ipaddress import IPv4Address, IPv6Address
from pathlib import Path

from kubus.api.addresses import (
    address_for_pods,
    apiserver_bind,
    balancer_bind,
    derive_ipv6_cidr,
    is_loopback,
    nodes_of_role,
)
from kubus.api.config import ClusterConfig
from kubus.api.load_balancer import address_range
from kubus.api.machine import nftables
from kubus.api.machine.network import proxy_table
from kubus.api.network_config import OriginalConfig
from kubus.cluster.node_network.kernel import NodeNetworkError, apply_rules
from kubus.runtime.problems import set_problem

_FAMILIES = (("ipv4", "ip"), ("ipv6", "ip6"))
REPAIR_INTERVAL_S = 2.0  # as for the rules of Services
PRIORITY_BY_CHAIN = {"before-dnat": -150, "after-dnat": -90}
# On a bridge, a reset bypasses NAT. The client would ignore one from the translated address, and time out.
_UNDO_DNAT = [
    *(f"ct status dnat meta nfproto {version} {ip} daddr set ct original {ip} daddr" for version, ip in _FAMILIES),
    "ct status dnat meta l4proto tcp tcp dport set ct original proto-dst",
]


def describe_original(config: ClusterConfig) -> OriginalConfig:
    """Return what a copy of this cluster must not reach, which includes the cluster's own original."""
    servers = [apiserver_bind(config, name) for name in nodes_of_role(config, "apiserver")]
    servers += [balancer_bind(config, name) for name in nodes_of_role(config, "balancer")]
    ports = [config.network.node_ports, *(str(port) for host, port in servers if port and not is_loopback(host))]
    earlier = config.original or OriginalConfig()
    addresses = [*earlier.addresses, *_sources(config), *config.network.service_cidrs, *config.load_balancer.addresses]
    return OriginalConfig(list(dict.fromkeys(addresses)), list(dict.fromkeys([*earlier.ports, *ports])))


def _sources(config: ClusterConfig) -> list[str]:
    nodes = config.network.node_cidr
    return [*config.network.pod_cidrs, *([nodes, derive_ipv6_cidr(nodes)] if nodes else [])]


def render_rules(config: ClusterConfig, table: str) -> str:
    """Return the nftables transaction that replaces the barrier of a copy."""
    original = config.original or OriginalConfig()
    servers = filter(None, (address_for_pods(config, name) for name in nodes_of_role(config, "apiserver")))
    served = [*config.network.service_cidrs, *config.load_balancer.addresses, *(server.host for server in servers)]
    # A reply to one of the machine's programs can have any destination port.
    to_machine = "ct direction original fib daddr type local meta l4proto { tcp, udp, sctp } th dport"
    rules = [
        *_address_rules("daddr", served, "return"),
        f"{to_machine} {config.network.node_ports} return",
        *(f"{to_machine} {ports} goto refuse" for ports in original.ports),  # also at the copy's own gateways
        *_address_rules("daddr", _sources(config), "return"),
        *_address_rules("daddr", original.addresses, "goto refuse"),
    ]
    jumps = list(_address_rules("saddr", _sources(config), "goto check"))
    undoing = _UNDO_DNAT if nftables.can_rewrite_packets() else []
    chains = {"refuse": [*undoing, "meta l4proto tcp reject with tcp reset", "reject"], "check": rules} | {
        name: [f"type filter hook prerouting priority {priority};", *jumps]
        for name, priority in PRIORITY_BY_CHAIN.items()
    }
    body = "".join(f"chain {name} {{\n{'\n'.join(lines)}\n}}\n" for name, lines in chains.items())
    return f"add table inet {table}\ndelete table inet {table}\ntable inet {table} {{\n{body}}}\n"


def _address_rules(field: str, ranges: list[str], verdict: str) -> Iterator[str]:
    for text in ranges:
        family, address = ("ip6", IPv6Address) if ":" in text else ("ip", IPv4Address)
        numbers = address_range(text)
        yield f"{family} {field} {address(numbers[0])}-{address(numbers[-1])} {verdict}"


def write_rules(config: ClusterConfig, data_dir: Path) -> None:
    """Raises NodeNetworkError."""
    apply_rules(render_rules(config, _table_name(data_dir)))


async def maintain_rules(config: ClusterConfig, data_dir: Path) -> None:
    """Restore the rules after `nft flush ruleset`, until canceled."""
    while True:
        await asyncio.sleep(REPAIR_INTERVAL_S)
        cause = ""
        try:
            if not nftables.has_rules(_table_name(data_dir), "check", nftables.INET):
                await asyncio.to_thread(write_rules, config, data_dir)
        except (NodeNetworkError, OSError) as error:
            cause = str(error)
        set_problem("cannot separate the copy from its original", cause)


def _table_name(data_dir: Path) -> str:
    return f"{proxy_table(data_dir)}-fork"
