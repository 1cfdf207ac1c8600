"""Decides which nodes run in their own mount and UTS namespaces.

A node keeps the choice of its first start until it is purged. Its containers run in those namespaces or outside of
them, and its volumes name different files in each case.
"""

from pathlib import Path

from kubus.api.config import ClusterConfig, NodeConfig
from kubus.containerd.paths import containerd_paths
from kubus.path_checks import path_exists


def needs_containerd(node: NodeConfig) -> bool:
    """Return whether Kubus starts a containerd for this node."""
    return "kubelet" in node.roles and node.runtime == "containerd" and not node.containerd_socket


def wants_namespaces(config: ClusterConfig, name: str) -> bool:
    """Return whether a new node gets namespaces. The only node of a machine is otherwise that machine itself."""
    node = config.nodes[name]
    others = (other for key, other in config.nodes.items() if key != name and needs_containerd(other))
    shares_machine = node.own_network or any(
        not other.own_network and other.address == node.address for other in others
    )
    needs_own_paths = config.private_host_paths or not config.network.has_builtin_cni
    return needs_containerd(node) and bool(shares_machine or needs_own_paths)


def has_namespaces(config: ClusterConfig, data_dir: Path, name: str) -> bool:
    """Return whether a node runs in namespaces, or will at its first start."""
    if not needs_containerd(config.nodes[name]):
        return False
    paths = containerd_paths(data_dir, name)
    had_namespaces = path_exists(paths.node_dir / "cni" / "state")  # only a node with namespaces has this directory
    return paths.has_namespaces or had_namespaces or (not path_exists(paths.config) and wants_namespaces(config, name))
