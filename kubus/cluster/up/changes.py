"""Rejects config changes between two starts that would lose or orphan existing data.

A renamed control-plane node would bootstrap an empty cluster, and the kubelets would then stop all Pods. Containers of
a node that was removed or became simulated would run forever. Services keep their IPs even if the Service CIDR changes.
Each error explains how to make the change deliberately.
"""

import ipaddress
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

import msgspec

from kubus.api.addresses import nodes_of_role
from kubus.api.config import ClusterConfig
from kubus.api.machine.network import NUMBERS, default_node_numbers, read_node_numbers
from kubus.api.machine.state_inventory import nodes_with_runtime_state
from kubus.bus.address import node_of
from kubus.cluster.control_plane.founders import members_with_data
from kubus.cluster.placement import has_roster, local_nodes
from kubus.cluster.up.pool_nodes import node_names
from kubus.cluster.up.records import recorded_config_if_readable
from kubus.path_checks import find_paths, path_exists
from kubus.runtime.system.files import make_directory, write_if_changed

NEW_CLUSTER_ADVICE = "to start a new cluster instead, run `kubus down --purge` and `kubus up --config NEW`"
NO_MIGRATION_MESSAGE = (
    "Kubus cannot move objects between etcd and state actors. Keep state.backend as it was, or create a new cluster "
    "in another --data-dir and apply the objects there"
)
MAX_NAMED_WORKERS = 5  # in a warning; a simulated cluster can have thousands
# The files in a node's directory that show which container runtime the node has used.
RUNTIME_MARKERS = {"containerd": "containerd/config.toml", "docker": "docker/socket-path"}


class ConfigChangeError(Exception):
    """The config conflicts with the existing data. The message is for the user."""


@dataclass(frozen=True)
class ExistingData:
    """A summary of the data in a data directory."""

    states: Collection[str] = ()  # state actors with data
    running: Collection[str] = ()  # nodes with running containers that no kubelet of this config would manage
    has_pods: bool = False  # whether any node has Pod directories, which proves that a cluster existed
    runtimes: Mapping[str, str] = field(default_factory=dict)  # the container runtime that each node has used


def summarize_existing_data(data_dir: Path, config: ClusterConfig) -> ExistingData:
    directories = find_paths(data_dir, "nodes/*/")
    left = [directory.name for directory in directories if _why_containers_would_be_orphaned(config, directory.name)]
    has_pods = any(find_paths(directory, "pods/*") for directory in directories)
    runtimes = {
        directory.name: runtime
        for directory in directories
        for runtime, marker in RUNTIME_MARKERS.items()
        if path_exists(directory / marker)
    }
    states = members_with_data(data_dir)
    if has_roster(config):
        from kubus.cluster.control_plane.roster_store import removed_members

        # A reset of the datastore starts a new roster, which no longer names the nodes that have left this machine.
        last = recorded_config_if_readable(data_dir)
        gone = removed_members(data_dir) | {name for name in states if last and node_of(name) not in last.nodes}
        states = [name for name in states if name not in gone or node_of(name) in config.nodes]
    if not left:
        return ExistingData(states, has_pods=has_pods, runtimes=runtimes)
    from kubus.cluster.purge.leftovers import has_running_containers  # rarely needed

    running = [node for node in left if has_running_containers(data_dir, node)]
    return ExistingData(states, running, has_pods, runtimes)


def _why_containers_would_be_orphaned(config: ClusterConfig, name: str) -> str:
    """Return why the new config would leave a node's containers without a kubelet, or else an empty string."""
    node = config.nodes.get(name)
    if node is None:
        return "is not in this config"
    if "kubelet" not in node.roles:
        return "has no kubelet in this config"
    return "would be simulated" if node.runtime == "simulated" else ""


def dropped_workers_warning(before: ClusterConfig, config: ClusterConfig, here: Collection[str]) -> str:
    """Return a warning that names the workers of the last start that `config` lacks, or else an empty string."""
    kept = set(node_names(config))
    if not (dropped := [name for name in node_names(before, here) if name not in kept]):
        return ""
    if len(dropped) > MAX_NAMED_WORKERS:
        dropped[MAX_NAMED_WORKERS:] = [f"and {len(dropped) - MAX_NAMED_WORKERS} more"]
    return (
        f"Warning: this start leaves out workers that the previous start had: {', '.join(dropped)}. If you no longer "
        "need them, delete their Nodes with kubectl. Otherwise restart with the config and options that created them."
    )


def check_config_change(
    before: ClusterConfig | None,
    config: ClusterConfig,
    existing: ExistingData,
    here: Collection[str] = (),
    *,
    join: bool = False,
) -> None:
    """Raise ConfigChangeError if starting these nodes with this config would lose existing data."""
    is_master = any("apiserver" in node.roles for node in local_nodes(config, here).values())
    if existing.states and not join:
        _check_state_actors_kept(config, existing)
    elif before is not None and is_master and not existing.states:
        _check_datastore_files_not_lost(before, config, existing, here)
    _check_no_orphaned_nodes(config, existing)
    if before is not None and (existing.states or (is_master and before.state.backend == "etcd")):
        check_networks(before, config)


def _check_state_actors_kept(config: ClusterConfig, existing: ExistingData) -> None:
    if {f"state@{node}" for node in nodes_of_role(config, "state")} & set(existing.states):
        return
    who = ", ".join(existing.states)
    if config.state.backend == "etcd":
        raise ConfigChangeError(
            f"the cluster's objects are stored by {who}, so the cluster would start empty on etcd. "
            f"{NO_MIGRATION_MESSAGE}"
        )
    raise ConfigChangeError(
        f"the cluster's objects are stored by {who}, which is not in this config. The cluster would start empty and "
        "stop all running Pods. Restore the node's name and role, or move the cluster with a snapshot: `kubus "
        "snapshot save FILE`, `kubus snapshot restore FILE --config NEW`. "
        f"To replace one of several control-plane nodes, use `kubus member remove {who}` and `kubus up --join`"
    )


def _check_datastore_files_not_lost(
    before: ClusterConfig, config: ClusterConfig, existing: ExistingData, here: Collection[str]
) -> None:
    """Raise ConfigChangeError if a cluster ran on this machine before, but its datastore files are missing."""
    members = nodes_of_role(config, "state")
    if before.state.backend == "etcd" != config.state.backend:
        raise ConfigChangeError(
            f"the cluster's objects are in etcd at {', '.join(before.state.endpoints)}, and this config would start "
            f"without them. {NO_MIGRATION_MESSAGE}"
        )
    had_them = before.state.backend == "actor" and existing.has_pods
    if had_them and members and set(members) <= local_nodes(config, here).keys():
        raise ConfigChangeError(
            f"the data of state@{members[0]} is gone, but nodes still have Pods, which an empty cluster would stop. "
            "If the data is on a separate disk, mount it; otherwise run `kubus snapshot restore FILE`, which keeps "
            "the volumes. Without a snapshot, create a new cluster in another --data-dir"
        )


def _check_no_orphaned_nodes(config: ClusterConfig, existing: ExistingData) -> None:
    for name, runtime in existing.runtimes.items():
        node = config.nodes.get(name)
        if node is not None and "kubelet" in node.roles and node.runtime not in (runtime, "simulated"):
            raise ConfigChangeError(
                f"{name} has its containers and images in {runtime}, so it cannot use {node.runtime}. Run `kubus down "
                f"--purge --only {name} --keep-files` to delete them"
            )
    for name in existing.running:
        if reason := _why_containers_would_be_orphaned(config, name):
            raise ConfigChangeError(
                f"{name} {reason}, but its containers run here, and no kubelet would manage them. To keep them, "
                f"give {name} its former entry under `nodes`. Run `kubus down --purge --only {name} --keep-files` to "
                "delete them and the node's images"
            )


def check_networks(before: ClusterConfig, config: ClusterConfig) -> None:
    """Raise ConfigChangeError if stored objects would not fit the new CIDRs or cluster domain."""
    old, new = before.network, config.network
    if new.service_cidrs[: len(old.service_cidrs)] != old.service_cidrs:
        raise ConfigChangeError(
            f"network.service_cidr is {old.service_cidr} in this cluster, and its Services have addresses in that "
            f"range, so it cannot be changed to {new.service_cidr}. Create a ServiceCIDR object to add addresses; "
            f"{NEW_CLUSTER_ADVICE}"
        )
    if not _new_cidrs_contain_old(new.pod_cidrs, old.pod_cidrs):
        raise ConfigChangeError(
            f"network.pod_cidr is {old.pod_cidr} in this cluster, and {new.pod_cidr} does not contain the subnets "
            f"that its nodes already use; {NEW_CLUSTER_ADVICE}"
        )
    if new.has_builtin_cni != old.has_builtin_cni:
        raise ConfigChangeError(
            f"network.builtin_cni is {str(old.has_builtin_cni).lower()} in this cluster, and its Pods are attached to "
            f"that network; {NEW_CLUSTER_ADVICE}"
        )
    if new.domain != old.domain:
        raise ConfigChangeError(
            f"network.domain is {old.domain} in this cluster, and its ServiceAccount tokens are valid only for that "
            f"domain; {NEW_CLUSTER_ADVICE}"
        )


def _new_cidrs_contain_old(new: Sequence[str], old: Sequence[str]) -> bool:
    """Return whether each new CIDR contains the old one. An IPv6 CIDR may have been added."""
    pairs = zip(map(ipaddress.ip_network, new), map(ipaddress.ip_network, old), strict=False)
    return len(new) >= len(old) and all(wider.supernet_of(network) for wider, network in pairs)  # type: ignore[arg-type]


def store_bridge_numbers(
    data_dir: Path, before: ClusterConfig | None, config: ClusterConfig, here: Collection[str] = ()
) -> None:
    """Assign a permanent number to each local node that runs containers. Its bridge is named after the number."""
    known = read_node_numbers(data_dir) or (default_node_numbers(before) if before is not None else {})
    wanted = {name: number for name, number in default_node_numbers(config).items() if not here or name in here}
    kept = assign_bridge_numbers(known, nodes_with_runtime_state(data_dir), wanted)
    if kept:
        make_directory((data_dir / NUMBERS).parent)
        write_if_changed(data_dir / NUMBERS, msgspec.json.encode(kept))


def assign_bridge_numbers(
    known: Mapping[str, int], there: Collection[str], wanted: Mapping[str, int]
) -> dict[str, int]:
    """Return the number in each node's bridge name. A new node gets its index in the config or the next free one."""
    kept = {name: number for name, number in known.items() if name in there}
    for name, number in wanted.items():
        if name not in kept:
            taken = set(kept.values())
            kept[name] = next(each for each in range(number, number + len(taken) + 1) if each not in taken)
    return kept
