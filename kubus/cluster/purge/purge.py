"""`kubus down --purge`: removes everything that a cluster left on the machine, and nothing else.

It inspects the machine instead of a record, so it also works after a crash, a failed start or an interrupted purge.
Everything that Kubus creates outside the data directory contains the instance ID (cgroups, nftables tables, iptables
comments, CNI networks, the bridge) or a path under the data directory (command lines, mounts). That distinguishes it
from other clusters' resources. Node names come from DATA/nodes, which includes nodes that have left the config.

Processes are killed first, so that they recreate nothing and release their mounts. Mounts follow, then devices, rules
and cgroups, and finally files. A directory tree is removed only if nothing is mounted in it. The caller must stop the
supervisor first.
"""

import os
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from ipaddress import IPv4Network
from pathlib import Path

from kubus.actors.kubelet.containerd.paths import (
    SHIM_PROGRAM,
    ContainerdPaths,
    containerd_paths,
    fallback_socket_dir,
    shim_socket,
)
from kubus.actors.kubelet.logs.system import remove_empty_log_dirs
from kubus.api.config import ClusterConfig
from kubus.api.machine import data_dir_location
from kubus.api.machine.network import (
    bridge_name,
    instance_id,
    load_balancer_label,
    loopback_label,
    metric_of,
    namespace_name,
    node_suffix,
    nodes_bridge,
    route_protocol,
    veth_name,
    vxlan_name,
)
from kubus.cluster.backup.freezer import thaw_all_pods
from kubus.cluster.machine.disks import (
    entries_left_to_purge,
    is_deleted_except_container_mounts,
    mount_points,
    user_disk_mounts,
)
from kubus.cluster.purge.leftovers import CNI_RESULTS_DIR, Link, MachineResources, find_machine_resources
from kubus.cluster.purge.removal import ActionKind, PurgeAction, execute_actions
from kubus.cluster.up.records import recorded_config_if_readable
from kubus.runtime.supervisor import datadir, rundir

MAX_PURGE_PASSES = 3  # one pass normally suffices; the others catch resources that were created concurrently


class PurgeError(Exception):
    """The purge was rejected, and nothing was removed."""


@dataclass(frozen=True, slots=True)
class PurgeScope:
    """The identifiers and paths that mark resources as belonging to a cluster."""

    data_dir: Path
    instance: str
    bridge: str
    nodes: Sequence[ContainerdPaths] = ()
    run_dirs: Sequence[Path] = ()  # outside the data directory
    moved_to: Path | None = None  # the new path of a moved data directory, whose files are kept
    node: str = ""  # if set, only this node is purged
    number: str = ""  # that node's number on this machine
    pod_cidr: str = "0.0.0.0/0"  # limits the routes, because another cluster may use the same route protocol

    @property
    def containerd_directories(self) -> tuple[Path, Path]:
        """The directories that hold the containerd instances and their sockets."""
        return self.data_dir / "nodes" / self.node, fallback_socket_dir(self.instance) / self.node


def plan_purge(scope: PurgeScope, found: MachineResources) -> list[PurgeAction]:
    """Return the ordered actions that remove a cluster's resources from this machine, or [] if there are none."""
    targets = _runtime_resources(scope, found)
    if scope.moved_to is not None:
        targets[ActionKind.REMOVE_TREE] = scope.run_dirs
    else:
        directories = scope.containerd_directories if scope.node else _cluster_directories(scope)
        targets[ActionKind.REMOVE_FILE] = [*targets[ActionKind.REMOVE_FILE], *found.log_links]
        # The Pod logs are found through the data directory, so they are removed first.
        targets[ActionKind.REMOVE_TREE] = [*found.pod_logs, *directories]
    return [PurgeAction(kind, str(target)) for kind in targets for target in targets[kind]]


def _cluster_directories(scope: PurgeScope) -> list[Path]:
    return [*scope.run_dirs, scope.data_dir]


def _runtime_resources(scope: PurgeScope, found: MachineResources) -> dict[ActionKind, Sequence[object]]:
    """Return the cluster's processes, mounts, networking and cgroups by the action that removes them, in order."""
    cni_results = [CNI_RESULTS_DIR / name for name in _cluster_cni_results(scope, found)]
    tables = [f"{family} {name}" for family, name in found.tables if _is_cluster_table(scope, name)]
    return {
        ActionKind.KILL: _pids_to_kill(scope, found),
        ActionKind.UNMOUNT: _cluster_mounts(scope, found.mounts),
        ActionKind.DELETE_NAMESPACE: _cluster_namespaces(scope, found.namespaces),
        ActionKind.DELETE_LINK: _cluster_links(scope, found.links),
        ActionKind.DELETE_ADDRESS: _cluster_addresses(scope, found),
        ActionKind.DELETE_ROUTE: _cluster_routes(scope, found),
        ActionKind.DELETE_TABLE: tables,
        ActionKind.DELETE_RULE: [rule for rule in found.iptables_rules if _is_cluster_rule(scope, rule)],
        ActionKind.STOP_SLICE: found.slices,
        ActionKind.REMOVE_CGROUP: found.cgroups,
        ActionKind.REMOVE_FILE: [*_shim_sockets(scope, found), *cni_results],
    }


def _pids_to_kill(scope: PurgeScope, found: MachineResources) -> list[int]:
    """Return the PIDs to kill. containerd and its shims come first, so that they restart nothing."""
    containerd_pids = [process.pid for process in found.processes if is_cluster_process(scope, process.argv)]
    return list(dict.fromkeys([*containerd_pids, *found.pids_in_cgroups, *found.container_pids]))


def is_cluster_process(scope: PurgeScope, argv: Sequence[str]) -> bool:
    """Return whether a command line belongs to this cluster's containerd or one of its shims.

    It matches paths instead of node names, which are unknown if the data directory was deleted.
    """
    program = os.path.basename(argv[0]) if argv else ""
    value = Path(_command_option_value(argv, {"containerd": "--config", SHIM_PROGRAM: "-address"}.get(program, "")))
    return any(value.is_relative_to(home) for home in scope.containerd_directories)


def _command_option_value(argv: Sequence[str], name: str) -> str:
    return argv[argv.index(name) + 1] if name and name in argv[:-1] else ""


def _shim_sockets(scope: PurgeScope, found: MachineResources) -> list[str]:
    """Return the sockets of the cluster's containerd shims, including shims whose OCI bundle has been deleted."""
    ours = (process.argv for process in found.processes if is_cluster_process(scope, process.argv))
    named = [
        shim_socket(address, _command_option_value(argv, "-id"))
        for argv in ours
        if (address := _command_option_value(argv, "-address"))
    ]
    return list(dict.fromkeys([*found.shim_sockets, *map(str, named)]))


def _cluster_mounts(scope: PurgeScope, mounts: Sequence[str]) -> list[str]:
    """Return the mounts under the cluster's directories, deepest and newest first, except the user's disks."""
    directories = (
        scope.containerd_directories if scope.node else (scope.moved_to or scope.data_dir, *_cluster_directories(scope))
    )
    roots = [str(path) for path in directories]
    inside = [path for path in mounts if any(path == root or path.startswith(root + "/") for root in roots)]
    disks = {disk for root in roots for disk in user_disk_mounts(root, mounts)}
    return sorted((path for path in reversed(inside) if path not in disks), key=lambda path: -path.count("/"))


def _cluster_namespaces(scope: PurgeScope, namespaces: Iterable[str]) -> list[str]:
    """Return the nodes' network namespaces. Deleting one also deletes its veth pair."""
    own = namespace_name(scope.instance, scope.node)
    return [name for name in namespaces if name == own or (not scope.node and name.startswith(own))]


def _cluster_links(scope: PurgeScope, links: Iterable[Link]) -> list[str]:
    bridges = [link.name for link in links if _is_bridge(scope, link.name)]
    shared = (vxlan_name(scope.instance), nodes_bridge(scope.instance))
    beyond = [link.name for link in links if link.name in shared and not scope.node]
    beyond += [link.name for link in links if link.name.startswith(veth_name(scope.instance)) and not scope.node]
    return [link.name for link in links if link.master in bridges] + bridges + beyond


def _cluster_addresses(scope: PurgeScope, found: MachineResources) -> list[str]:
    """Return the IP addresses that the cluster added to this machine's interfaces, such as load balancer IPs."""
    labels = (loopback_label(scope.instance), load_balancer_label(scope.instance))
    marks = (*labels, *(str(metric_of(label)) for label in labels))
    return [address for address, mark in found.addresses if mark in marks and not scope.node]


def _cluster_routes(scope: PurgeScope, found: MachineResources) -> list[str]:
    """Return the routes to Pod subnets on other machines."""
    own, pods = route_protocol(scope.instance), IPv4Network(scope.pod_cidr)
    marked = [network for network, protocol in found.routes if protocol == own and not scope.node]
    return [network for network in marked if network != "default" and IPv4Network(network).subnet_of(pods)]


def _is_bridge(scope: PurgeScope, name: str) -> bool:
    """Return whether a link is a node's Pod bridge. Additional nodes on a machine have a numeric suffix."""
    number = name.removeprefix(scope.bridge)
    return name == scope.bridge or (not scope.node and name.startswith(scope.bridge) and number.isdigit())


def _is_cluster_table(scope: PurgeScope, name: str) -> bool:
    own = f"kubus-{scope.instance}"
    if scope.node:
        return name == "-".join(filter(None, (own, scope.number, "cni")))
    return name == own or name.startswith(own + "-")


def _is_cluster_rule(scope: PurgeScope, rule: str) -> bool:
    words = rule.replace('"', " ").split()
    return f"kubus-{scope.instance}" in words and (not scope.node or scope.bridge in words)


def _cluster_cni_results(scope: PurgeScope, found: MachineResources) -> list[str]:
    networks = ("cni-loopback-", f"kubus-{scope.instance}-{scope.node}-")
    ids = tuple(f"{network}{sandbox}-" for sandbox in found.sandbox_ids for network in networks)
    every = () if scope.node else (f"kubus-{scope.instance}-",)
    return [name for name in found.cni_results if name.startswith((*every, *ids))]


def build_purge_scope(data_dir: Path, bridge: str, instance: str) -> PurgeScope:
    """Return the scope of the cluster in `data_dir`. Raises PurgeError if that is not a data directory or is in use.

    For a copy of a data directory, only the copy's files are in scope. The containers belong to the original.
    """
    path = Path(os.path.realpath(data_dir))
    _check_can_purge(path)
    old = data_dir_location.previous_path(path)
    if old is not None and data_dir_location.is_original(old, path):
        return PurgeScope(path, instance, bridge)
    nodes = node_containerd_paths(path)
    outside = {paths.fallback_socket_dir for paths in nodes if paths.fallback_socket_dir.exists()}
    run_dir = rundir.find_run_dir(path)
    if run_dir.exists() and not run_dir.is_relative_to(path) and run_dir.name.startswith("kubus-"):
        outside.add(run_dir)
    return PurgeScope(path, instance, bridge, nodes, sorted(outside))


def _check_can_purge(path: Path) -> None:
    """Raise PurgeError if `path` is not a data directory or is in use."""
    if not path.exists():
        return
    if not (
        datadir.is_data_dir(path)
        or datadir.is_empty_data_dir(path)
        or is_deleted_except_container_mounts(path, mount_points())
    ):
        raise PurgeError(f"{path} is not a Kubus data directory: it has no file named {datadir.MARKER_FILE}")
    pid = datadir.lock_holder_pid(path)
    if pid:
        raise PurgeError(f"{path} is in use by a running cluster (pid {pid}); stop it first with `kubus down`")


def node_containerd_paths(data_dir: Path) -> tuple[ContainerdPaths, ...]:
    directory = data_dir / "nodes"
    names = sorted(item.name for item in directory.iterdir() if item.is_dir()) if directory.is_dir() else []
    return tuple(containerd_paths(data_dir, name) for name in names)


def purge_data_dir(data_dir: Path) -> list[str]:
    """Remove all resources of a cluster, and return the failures. Raises PurgeError if the purge is not allowed."""
    path = Path(os.path.realpath(data_dir))
    config = _recorded_or_default_config(path)
    scope = build_purge_scope(path, bridge_name(path, config), instance_id(path))
    if config.nodes:
        scope = replace(scope, pod_cidr=config.network.pod_cidrs[0])
    old = data_dir_location.previous_path(path)
    if old is not None and not old.exists():  # moved, and not started since
        return purge_old_path(old, path, config) + purge(scope)
    return purge(scope)


def purge_old_path(old: Path, data_dir: Path, config: ClusterConfig) -> list[str]:
    """Remove the processes and resources that belong to a moved data directory's old path. Return the failures."""
    instance = instance_id(old)
    outside = [path for path in (fallback_socket_dir(instance),) if path.exists()]
    return purge(
        PurgeScope(old, instance, bridge_name(old, config), node_containerd_paths(data_dir), outside, moved_to=data_dir)
    )


def purge_node(data_dir: Path, node: str, *, is_supervisor_running: bool = False) -> list[str]:
    """Remove a stopped node's containers, network and files, and return the failures. Raises PurgeError.

    `is_supervisor_running` means that the supervisor is running and has already stopped this node's actors.
    """
    path = Path(os.path.realpath(data_dir))
    if not is_supervisor_running:
        _check_can_purge(path)
    config, paths = _recorded_or_default_config(path), containerd_paths(path, node)
    bridge, number = bridge_name(path, config, node), node_suffix(path, config, node)
    return purge(PurgeScope(path, paths.instance, bridge, (paths,), node=node, number=number))


def is_fully_purged(data_dir: Path) -> bool:
    """Return whether nothing remains of a cluster whose data directory was deleted."""
    path = Path(os.path.realpath(data_dir))
    scope = build_purge_scope(path, bridge_name(path, ClusterConfig(nodes={})), instance_id(path))
    return not _pending_actions(scope)


def _recorded_or_default_config(data_dir: Path) -> ClusterConfig:
    """Return the recorded config, or a default config if it is unreadable."""
    try:
        return recorded_config_if_readable(data_dir) or ClusterConfig(nodes={})
    except OSError:
        return ClusterConfig(nodes={})


def purge(scope: PurgeScope) -> list[str]:
    """Remove a cluster's resources in several passes until none remain. Return the failures of the last pass.

    One pass may not suffice, because a CNI plugin can still create a device after its containerd was killed.
    """
    failures: list[str] = []
    try:
        thaw_all_pods(scope.instance)  # under cgroup v1 a frozen process survives SIGKILL
    except OSError as error:
        return [f"thaw the Pods that a snapshot left frozen: {error}"]
    if docker_failures := _remove_docker_resources(scope):
        return docker_failures  # the data directory is kept, because it records which images Kubus added
    for _ in range(MAX_PURGE_PASSES):
        actions = _pending_actions(scope)
        if not actions:
            remove_empty_log_dirs()
            return []
        failures = execute_actions(actions)
    return failures


def _remove_docker_resources(scope: PurgeScope) -> list[str]:
    """Remove the containers and images that nodes created in Docker. A moved cluster keeps its images."""
    nodes = [paths for paths in scope.nodes if (paths.data_dir / "nodes" / paths.node / "docker").is_dir()]
    if not nodes:
        return []
    from kubus.actors.kubelet.docker.daemon import remove_node_resources

    keep_images = scope.moved_to is not None
    return [
        failure
        for paths in nodes
        for failure in remove_node_resources(paths.data_dir, paths.node, scope.instance, keep_images=keep_images)
    ]


def _pending_actions(scope: PurgeScope) -> list[PurgeAction]:
    return [
        action
        for action in plan_purge(scope, find_machine_resources(scope.instance, scope.nodes, scope.node))
        if not _is_already_removed(action)
    ]


def _is_already_removed(action: PurgeAction) -> bool:
    """Return whether the file or directory that a purge action would delete is gone, apart from mounted disks."""
    path = Path(action.target)
    if action.verb is ActionKind.REMOVE_FILE:
        return not os.path.lexists(path)
    return action.verb is ActionKind.REMOVE_TREE and not entries_left_to_purge(
        path, user_disk_mounts(action.target, mount_points())
    )
