"""Which other hosts a cluster serves, and the nftables rules that tell them from the cluster's own machine.

Services and host ports are DNAT rules, whose packets bypass the input chain of the machine's firewall. A cluster
therefore applies these rules to the packets of other hosts only if its config asks for that.
"""

from collections.abc import Iterable

from kubus.api.addresses import serves_all_hosts
from kubus.api.config import ClusterConfig, NodeConfig
from kubus.api.machine.network import BRIDGE_PREFIX, HOST_LINK, NODES_PREFIX


def ignores_other_hosts(config: ClusterConfig, node: NodeConfig) -> bool:
    """Return whether a node's rules must check the sender. A node with its own network is behind the host's rules."""
    return not (serves_all_hosts(config) or node.own_network)


def shares_network_with_original(config: ClusterConfig, node: NodeConfig) -> bool:
    """Return whether a node of a fork sends its own packets from the machine's network, which has no barrier."""
    return bool(config.original and config.original.addresses and not node.own_network)


def own_machine_matches(family: str, pod_cidrs: Iterable[str]) -> list[str]:
    """Return the matches, for the prerouting hook, of packets from this machine's Pods, nodes and tests.

    The interfaces of another CNI plugin have unknown names, so its Pods are recognized by their reverse path. The
    machine's own programs need no match, because their packets are translated in the output hook.
    """
    return [
        *(f'iifname "{prefix}*"' for prefix in (BRIDGE_PREFIX, NODES_PREFIX)),
        f'iifname "{HOST_LINK}" fib saddr . iif oif exists',  # it has a route only to the host itself
        *(f"{family} saddr {cidr} fib saddr . iif oif exists" for cidr in pod_cidrs),
    ]
