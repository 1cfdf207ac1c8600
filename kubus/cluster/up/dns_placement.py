"""Chooses the nodes that run the DNS server, and validates the config's `dns` section.

If no node has the `dns` role, one node on each machine that runs Pods gets it. A config therefore gets cluster DNS
without mentioning it.
"""

import ipaddress
from collections.abc import Collection
from pathlib import Path

import msgspec

from kubus.api import names
from kubus.api.addresses import DNS, dns_address, is_name_server, nodes_of_role
from kubus.api.config import ClusterConfig, NodeConfig
from kubus.bus.keys import BadKeys, Keyring
from kubus.cluster.keys import bus_keys
from kubus.cluster.up.node_checks import is_ip_address
from kubus.runtime.config import LoadedConfig


def with_dns_role(config: ClusterConfig) -> ClusterConfig:
    """Return the config with the `dns` role assigned, or removed from all nodes if DNS is disabled."""
    if not is_dns_enabled(config):
        return without_dns_role(config, nodes_of_role(config, DNS))
    if nodes_of_role(config, DNS):
        return config
    nodes, served = dict(config.nodes), set()
    for name, node in config.nodes.items():
        if _can_run_dns(node) and (node.own_network or node.address not in served):
            served.add(node.address)
            nodes[name] = msgspec.structs.replace(node, roles=[*node.roles, DNS])
    return msgspec.structs.replace(config, nodes=nodes)


def is_dns_enabled(config: ClusterConfig) -> bool:
    return config.dns.enabled and _is_in_service_cidr(config)


def _is_in_service_cidr(config: ClusterConfig) -> bool:
    """Return whether the cluster DNS address lies in the Service CIDR, which may be too small to contain it."""
    return ipaddress.ip_address(dns_address(config)) in ipaddress.ip_network(config.network.service_cidrs[0])


def _can_run_dns(node: NodeConfig) -> bool:
    return {"kubelet", "proxy"} <= set(node.roles) and node.runtime != "simulated"


def check_dns(loaded: LoadedConfig[ClusterConfig]) -> None:
    """Raise ConfigError for the first invalid setting under `dns`."""
    dns, network = loaded.value.dns, loaded.value.network.service_cidrs[0]
    if dns.address and not (is_ip_address(dns.address) and _is_in_service_cidr(loaded.value)):
        raise loaded.error(["dns", "address"], f"expected an address in the Service CIDR {network}")
    _check_name_servers(loaded, ["dns", "upstreamNameservers"], dns.upstream_nameservers)
    for domain, servers in dns.stub_domains.items():
        if names.dns_subdomain(domain):
            raise loaded.error(
                ["dns", "stubDomains", domain], "is not a valid domain; expected a name such as corp.example"
            )
        _check_name_servers(loaded, ["dns", "stubDomains", domain], servers)


def _check_name_servers(loaded: LoadedConfig[ClusterConfig], place: list[str], servers: list[str]) -> None:
    for index, server in enumerate(servers):
        if not is_name_server(server):
            problem = (
                f"expected an IP address, with an optional port, such as 10.0.0.2 or 10.0.0.2:5353, got {server!r}"
            )
            raise loaded.error([*place, index], problem)


def nodes_without_dns_key(config: ClusterConfig, data_dir: Path, here: Collection[str]) -> list[str]:
    """Return this machine's nodes that should run the DNS server, but whose join bundle has no key for it."""
    if not any(node.address for node in config.nodes.values()):
        return []
    directory = bus_keys.key_directory(data_dir)
    return [name for name in nodes_of_role(config, DNS) if name in here and not _has_dns_secret_key(directory, name)]


def _has_dns_secret_key(directory: Path, node: str) -> bool:
    try:
        return bool(Keyring(directory, f"{DNS}@{node}").secret())
    except BadKeys:
        return False


def without_dns_role(config: ClusterConfig, nodes: Collection[str]) -> ClusterConfig:
    """Return the config without the role `dns` on these nodes."""
    changed = {
        name: msgspec.structs.replace(node, roles=[role for role in node.roles if role != DNS or name not in nodes])
        for name, node in config.nodes.items()
    }
    return msgspec.structs.replace(config, nodes=changed) if nodes else config
