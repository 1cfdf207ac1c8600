"""Converts real nodes to simulated ones, for a user who requests that.

Their Pods go through the usual phases, but no containers run. The proxy and DNS roles are removed.
"""

import msgspec

from kubus.api.addresses import roles_of
from kubus.api.config import ClusterConfig, NodeConfig


def has_real_nodes(config: ClusterConfig) -> bool:
    """Return whether the cluster runs containers."""
    pooled = (pool.node for pool in config.pools.values() if not pool.hook)
    return any(map(runs_containers, (*config.nodes.values(), *pooled)))


def runs_containers(node: NodeConfig) -> bool:
    return "kubelet" in node.roles and node.runtime != "simulated"


def describe_simulation(config: ClusterConfig) -> str:
    """Return a notice about the cluster's simulated nodes, or "" if it has none."""
    entries = config.nodes | {f"pool {name}": pool.node for name, pool in config.pools.items()}
    kubelets = {name: node for name, node in entries.items() if "kubelet" in node.roles}
    if not (names := [name for name, node in kubelets.items() if not runs_containers(node)]):
        return ""
    subject = "The nodes" if len(names) == len(kubelets) else f"Some nodes ({', '.join(names)})"
    return f"{subject} are simulated: their Pods appear as Running, but no container runs."


def with_simulated_nodes(config: ClusterConfig) -> ClusterConfig:
    """Return the same cluster with simulated nodes."""
    nodes = {name: _simulated_node(node) for name, node in config.nodes.items()}
    pools = {
        name: pool if pool.hook else msgspec.structs.replace(pool, node=_simulated_node(pool.node))
        for name, pool in config.pools.items()
    }
    return msgspec.structs.replace(
        config, nodes={name: node for name, node in nodes.items() if roles_of(node)}, pools=pools
    )


def _simulated_node(node: NodeConfig) -> NodeConfig:
    roles = [role for role in node.roles if role not in ("proxy", "dns")]
    address = "" if node.own_network else node.address
    return msgspec.structs.replace(
        node,
        roles=roles,
        runtime="simulated",
        containerd_socket="",
        docker_socket=msgspec.UNSET,
        port_mappings=msgspec.UNSET,
        own_network=False,
        address=address,
    )
