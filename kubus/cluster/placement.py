"""The actors that a config has, and the nodes that run on this machine. Clients need these without the child specs."""

from collections.abc import Collection

from kubus.api.addresses import MASTER_ROLES, processes_of, roles_of
from kubus.api.config import ClusterConfig, NodeConfig
from kubus.api.simulated_nodes import additional_kubelet_processes


def actor_names(config: ClusterConfig, here: Collection[str] = ()) -> list[str]:
    """Return the names of a cluster's components in config order, optionally only for the nodes in `here`."""
    nodes = local_nodes(config, here)
    return [
        actor for name, node in nodes.items() for role in roles_of(node) for actor in processes_of(config, role, name)
    ]


def possible_kubelet_processes(config: ClusterConfig) -> list[str]:
    """Return the additional kubelet processes that simulated nodes can have, which `actor_names` omits."""
    return [actor for name in config.nodes for actor in additional_kubelet_processes(config, name)]


def local_nodes(config: ClusterConfig, here: Collection[str]) -> dict[str, NodeConfig]:
    """Return the nodes that run on this machine: those named in `here`, or all nodes if `here` is empty."""
    return {name: node for name, node in config.nodes.items() if not here or name in here}


def runs_control_plane(config: ClusterConfig, here: Collection[str]) -> bool:
    """Return whether the machine with these nodes has a control-plane node, and therefore holds the CA keys."""
    return any(not MASTER_ROLES.isdisjoint(node.roles) for node in local_nodes(config, here).values())


def is_multi_machine(config: ClusterConfig) -> bool:
    """Return whether the cluster spans several machines. A node with `own_network` has an address on this machine."""
    return any(node.address and not node.own_network for node in config.nodes.values())


def has_roster(config: ClusterConfig) -> bool:
    """Return whether the machines learn the control-plane nodes from the datastore, which etcd cannot tell them."""
    return is_multi_machine(config) and config.state.backend != "etcd"
