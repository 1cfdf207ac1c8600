"""Keeps other hosts from the nodes' containers, except at the ports that are published to them.

Before version 28, Docker lets a neighbor with a route to a container reach the ports that are published only on
loopback, and all others unless the FORWARD policy is DROP. So kubus-node.sh drops the connections that come from
outside the container's own networks. The host's connections come from the gateway of such a network.
"""

from kubus.api.addresses import has_public_pool, is_loopback
from kubus.api.config import ClusterConfig
from kubus.cluster.provider import docker, host_network
from kubus.cluster.provider.record import Machine

VARIABLE = f"{host_network.NODE_PREFIX}ADMITTED"


def node_variables(config: ClusterConfig, machine: Machine) -> dict[str, str]:
    """No host has a route to a virtual machine or a rootless daemon, whose port forwarders use other addresses."""
    is_rootless = any("name=rootless" in option for option in docker.info().get("SecurityOptions") or ())
    return {} if is_rootless or host_network.has_virtual_machine() else {VARIABLE: admitting_rules(config, machine)}


def admitting_rules(config: ClusterConfig, machine: Machine) -> str:
    """Return the nftables rules that admit the Pods of other nodes, and other hosts to what the config publishes."""
    pools = config.load_balancer.addresses if has_public_pool(config) else []
    matches = [
        f"ip saddr {config.network.pod_cidrs[0]}",
        *(f"ip daddr {pool}" for pool in pools if ":" not in pool),
        *(f"{port.protocol.lower()} dport {port.node_port}" for port in machine.ports if not is_loopback(port.address)),
    ]
    return "; ".join(f"{match} accept" for match in matches)
