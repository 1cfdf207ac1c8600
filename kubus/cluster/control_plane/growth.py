"""Decides which config a cluster has after a control-plane node is added or removed. This module does no I/O."""

from collections.abc import Collection

import msgspec
from msgspec.structs import replace

from kubus.api.addresses import BALANCER, MASTER_ROLES, nodes_of_role, nodes_on_same_machine
from kubus.api.config import ClusterConfig, NodeConfig
from kubus.cluster.control_plane.roster import is_master, with_nodes
from kubus.cluster.nodes.machines import JoinError, check_all_have_addresses, check_is_reachable
from kubus.cluster.placement import local_nodes
from kubus.cluster.up.checks import MAX_STATE_MEMBERS, check
from kubus.runtime.config import ConfigError, LoadedConfig


def with_new_master(
    config: ClusterConfig, here: Collection[str], name: str, address: str, like: str | None
) -> ClusterConfig:
    """Return the config with a control-plane node on another machine. Raises JoinError.

    Unless the config has the node, it is a copy of `like`, or else of this machine's first datastore member.
    """
    if config.state.backend == "etcd":
        raise JoinError("with an external etcd, add the node to the config of each machine, and restart them in turn")
    check_all_have_addresses(config)
    known = config.nodes.get(name)
    if name in local_nodes(config, here):
        raise JoinError(f"{name} is a node of this machine; choose another name")
    if known is not None and not is_master(known):
        raise JoinError(f"{name} is a worker in the cluster's config; choose another name")
    if known is None and not address:
        raise JoinError(f"the config has no node {name}, so give the address of its machine with --address")
    check_is_reachable(config, address)
    node = known if known is not None and like is None else _copy_of_master(config, here, like)
    wanted = with_nodes(config, config.nodes | {name: replace(node, address=address or config.nodes[name].address)})
    if len(members := nodes_of_role(wanted, "state")) > MAX_STATE_MEMBERS:
        others = ", ".join(each for each in members if each != name)
        raise JoinError(
            f"at most {MAX_STATE_MEMBERS} nodes may have the role state; first remove one of {others} with "
            "`kubus node remove NAME`"
        )
    if neighbors := [other for other in nodes_on_same_machine(wanted, name) if other != name and known is None]:
        raise JoinError(f"{address} is the address of {neighbors[0]}; each control-plane node needs its own machine")
    try:
        check(LoadedConfig(wanted, "the new node"))
    except ConfigError as error:
        raise JoinError(str(error)) from error
    return wanted


def _copy_of_master(config: ClusterConfig, here: Collection[str], like: str | None) -> NodeConfig:
    masters = [name for name, node in config.nodes.items() if is_master(node)]
    if like is not None and like not in masters:
        raise JoinError(f"no control-plane node {like}; available nodes: {', '.join(masters)}")
    local = local_nodes(config, here)
    like = like or min(masters, key=lambda name: ("state" not in config.nodes[name].roles, name not in local))
    model, roles = config.nodes[like], list(config.nodes[like].roles)
    # These run once on each machine, and the model may get them from a worker beside it.
    for beside in map(config.nodes.__getitem__, nodes_on_same_machine(config, like)):
        roles += [role for role in (BALANCER, "proxy") if role in beside.roles and beside.runtime != "simulated"]
    return replace(model, roles=list(dict.fromkeys(roles)), bus_port=NodeConfig().bus_port, port_mappings=msgspec.UNSET)


def check_removal(config: ClusterConfig, here: Collection[str], name: str) -> None:
    """Raise JoinError unless this machine can remove a control-plane node, and the others have all of its roles."""
    for role in sorted(MASTER_ROLES):
        if nodes_of_role(config, role) == [name]:
            raise JoinError(
                f"{name} is the only control-plane node with the role {role}; first add another with "
                "`kubus node add --control-plane`"
            )
    if name in local_nodes(config, here):
        raise JoinError(
            f"{name} is a control-plane node of this machine; run this command on another control-plane machine, or "
            f"run `kubus member remove {name}` and delete it from the config"
        )
    if config.state.backend == "etcd":
        raise JoinError(f"with an external etcd, run `kubus bundle revoke {name}`, and delete it from each config")
