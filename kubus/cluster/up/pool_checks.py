"""Semantic validation of the config's node pools."""

import ipaddress

from kubus.api import names
from kubus.api.addresses import MASTER_ROLES, nodes_of_role
from kubus.api.config import ClusterConfig, PoolConfig
from kubus.cluster.placement import is_multi_machine
from kubus.cluster.up.node_checks import check_node
from kubus.cluster.up.pool_nodes import with_pool_network_settings, without_pool_nodes
from kubus.runtime.config import LoadedConfig, suggest_key

MAX_POOL_NAME_LENGTH = 40  # leaves space for the node name's suffix within a socket path
ALLOWED_POOL_ROLES = ("kubelet", "proxy", "dns", "balancer")
DEFAULT_NODE_NETWORK_SIZE = 256  # of the node network when the config names none
RESERVED_ADDRESSES = 3  # the network, the machine and the broadcast address


def placeholder_node_name(pool: str) -> str:
    """Return a sample node name that is as long as the names that a node pool generates."""
    return f"{pool}-xxxxx"


def check_pools(loaded: LoadedConfig[ClusterConfig]) -> None:
    """Raise ConfigError for the first invalid pool setting."""
    for name, pool in loaded.value.pools.items():
        place = ["pools", name]
        if names.dns_label(name) or len(name) > MAX_POOL_NAME_LENGTH:
            raise loaded.error(
                place, f"a pool name must consist of at most {MAX_POOL_NAME_LENGTH} lower-case letters, digits and '-'"
            )
        _check_pool_size(loaded, place, pool)
        _check_roles(loaded, place, pool)
        check_node(loaded, pool.node, [*place, "node"])
        _check_replacement_delay(loaded, place, pool)
        if not pool.hook:
            _check_local_pool(loaded, place, pool)
        if not nodes_of_role(loaded.value, "controller-manager"):
            raise loaded.error(place, "no node has the role controller-manager, which creates the nodes of a pool")
    _check_node_cidr(loaded)


def _check_local_pool(loaded: LoadedConfig[ClusterConfig], place: list[str], pool: PoolConfig) -> None:
    """Validate a node pool whose nodes run on the same machine as the control plane."""
    node = pool.node
    if is_multi_machine(loaded.value):
        problem = "key hook is missing: in a multi-machine cluster, a pool needs a hook command that creates its nodes"
        raise loaded.error(place, problem)
    if node.runtime == "docker":
        problem = "a machine can have only one Docker node; use containerd for this pool, or give the pool a hook"
        raise loaded.error([*place, "node", "runtime"], problem)
    if node.own_network and (node.runtime != "containerd" or node.containerd_socket):
        raise loaded.error(
            [*place, "node", "own_network"], "allowed only for nodes whose containerd is started by Kubus"
        )
    if pool.bounds[1] > 1 and node.containerd_socket:
        problem = "several nodes cannot share one containerd; remove this key, and each node gets its own"
        raise loaded.error([*place, "node", "containerd_socket"], problem)
    if pool.bounds[1] > 1 and "balancer" in node.roles:
        problem = "the balancers of several nodes on this machine would need the same port; move the role to `nodes`"
        raise loaded.error([*place, "node", "roles"], problem)


def _check_node_cidr(loaded: LoadedConfig[ClusterConfig]) -> None:
    """Check that `network.node_cidr` has enough addresses for all node pools at their maximum size."""
    config = without_pool_nodes(with_pool_network_settings(loaded.value))
    pooled = sum(pool.bounds[1] for pool in config.pools.values() if pool.node.own_network)
    wanted = pooled + sum(node.own_network for node in config.nodes.values())
    size = (
        ipaddress.IPv4Network(config.network.node_cidr).num_addresses
        if config.network.node_cidr
        else DEFAULT_NODE_NETWORK_SIZE
    )
    if pooled and wanted > size - RESERVED_ADDRESSES:
        problem = f"has {size - RESERVED_ADDRESSES} addresses for up to {wanted} nodes; specify a larger network"
        raise loaded.error(["network", "node_cidr"], problem)


def _check_replacement_delay(loaded: LoadedConfig[ClusterConfig], place: list[str], pool: PoolConfig) -> None:
    """Check that a pool waits at least two Lease renewal periods before it replaces an unreachable node.

    The pool controller then detects a partition of many nodes before it replaces any of them.
    """
    nodes = [*loaded.value.nodes.values(), *(other.node for other in loaded.value.pools.values())]
    renewal_s = max(node.kubelet.lease_renew_s for node in nodes if "kubelet" in node.roles)
    if pool.replace_after_s < 2 * renewal_s:
        problem = f"expected {2 * renewal_s:g} or more, twice the longest kubelet.lease_renew_s of the cluster"
        raise loaded.error([*place, "replace_after_s"], f"{problem}, got {pool.replace_after_s:g}")


def _check_pool_size(loaded: LoadedConfig[ClusterConfig], place: list[str], pool: PoolConfig) -> None:
    if pool.count is not None and (pool.min or pool.max):
        raise loaded.error([*place, "count"], "set either count, or min and max, but not both")
    if pool.min > pool.max:
        raise loaded.error(place, f"expected a count, or min <= max, got {pool.min} and {pool.max}")


def _check_roles(loaded: LoadedConfig[ClusterConfig], place: list[str], pool: PoolConfig) -> None:
    for index, role in enumerate(pool.node.roles):
        if role not in ALLOWED_POOL_ROLES:
            problem = (
                "a pool cannot have control-plane roles"
                if role in MASTER_ROLES
                else suggest_key(role, ALLOWED_POOL_ROLES)
            )
            raise loaded.error([*place, "node", "roles", index], f"{role!r}: {problem}")
    if "kubelet" not in pool.node.roles:
        raise loaded.error([*place, "node", "roles"], "the nodes of a pool need the kubelet role")
    if pool.node.count != 1 or pool.node.address:
        key = "address" if pool.node.address else "count"
        raise loaded.error(
            [*place, "node", key],
            "cannot be set for a pool, because each of its nodes gets its own value; remove this key",
        )
