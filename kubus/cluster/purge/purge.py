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

from kubus.api.config import ClusterConfig
from kubus.api.machine import data_dir_location
from kubus.api.machine.network import (
    BRIDGE_PREFIX,
    bridge_mac,
    bridge_name,
    default_node_numbers,
    instance_id,
    instance_id_at,
    load_balancer_label,
    loopback_label,
    metric_of,
    namespace_name,
    node_suffix,
    nodes_bridge,
    read_node_numbers,
    route_protocol,
    veth_name,
    vxlan_name,
)
from kubus.api.machine.state_inventory import nodes_with_runtime_state
from kubus.api.machine.volume_store import disk_images_in
from kubus.cluster.backup.freezer import thaw_all_pods
from kubus.cluster.machine.disks import user_disk_mounts
from kubus.cluster.purge.data_files import files_left, mark_if_deleted_by_hand, node_files_left, why_not_purgeable
from kubus.cluster.purge.leftovers import CNI_RESULTS_DIR, Link, MachineResources, find_machine_resources
from kubus.cluster.purge.removal import ActionKind, PurgeAction, execute_actions
from kubus.cluster.up.records import recorded_config_if_readable
from kubus.containerd.container_processes import shares_user_namespace
from kubus.containerd.installed_runtimes import is_shim
from kubus.containerd.paths import (
    ContainerdPaths,
    containerd_paths,
    fallback_socket_dir,
    shim_socket,
)
from kubus.node import disk_images
from kubus.node.paths import INIT_PROGRAM
from kubus.node.system_logs import remove_empty_log_dirs
from kubus.path_checks import is_directory, is_symlink, path_exists
from kubus.runtime.names import NodeName, parse_node_name
from kubus.runtime.supervisor import datadir, rundir
from kubus.runtime.system.ownership import enclosing_data_dir, is_data_dir

MAX_PURGE_PASSES = 3  # one pass normally suffices; the others catch resources that were created concurrently


class PurgeError(Exception):
    """The purge was rejected, and nothing was removed."""


@dataclass(frozen=True, slots=True)
class PurgeScope:
    """The identifiers and paths that mark resources as belonging to a cluster."""

    data_dir: Path
    instance: str
    bridge: str  # empty for a node without a Pod network
    nodes: Sequence[ContainerdPaths] = ()
    run_dirs: Sequence[Path] = ()  # outside the data directory
    moved_to: Path | None = None  # the new path of a moved data directory, whose files are kept
    node: NodeName | None = None  # if set, only this node is purged
    number: str = ""  # that node's number on this machine
    pod_cidr: str = "0.0.0.0/0"  # limits the routes, because another cluster may use the same route protocol
    keeps_files: bool = False  # whether the user's files of `node` stay
    keeps_data: bool = False  # whether only that is removed which a reboot would remove

    def __post_init__(self) -> None:
        if self.node is not None:
            parse_node_name(self.node)

    @property
    def containerd_directories(self) -> tuple[Path, Path]:
        """The directories that hold the containerd instances and their sockets."""
        node = self.node or ""
        return self.data_dir / "nodes" / node, fallback_socket_dir(self.instance) / node


def plan_purge(scope: PurgeScope, found: MachineResources) -> list[PurgeAction]:
    """Return the ordered actions that remove a cluster's resources from this machine."""
    actions = [PurgeAction(ActionKind.KILL, str(pid)) for pid in _pids_to_kill(scope, found)]
    unmounts = _unmount_actions(scope, found.mounts)
    # Shares go first, because the path of a mount inside one cannot be resolved while its server hangs.
    actions += [replace(each, verb=ActionKind.DETACH_SHARE) for each in unmounts[::-1] if each.target in found.shares]
    actions += unmounts
    for kind, targets in _runtime_resources(scope, found).items():
        actions += [PurgeAction(kind, str(target)) for target in targets]
    if scope.keeps_data:
        return actions
    trees = list(scope.containerd_directories if scope.node else scope.run_dirs)
    if scope.moved_to is None:
        actions += [PurgeAction(ActionKind.REMOVE_FILE, link) for link in found.log_links]
        trees = [*map(Path, found.pod_logs), *trees]  # the Pod logs are found through the data directory
    for tree in trees:
        has_kept_files = scope.keeps_files and tree == scope.containerd_directories[0]
        kind = ActionKind.REMOVE_NODE_STATE if has_kept_files else ActionKind.REMOVE_TREE
        actions.append(PurgeAction(kind, str(tree), tree.parent))
    if scope.moved_to is None and scope.node is None:
        actions.append(PurgeAction(ActionKind.REMOVE_DATA_DIR, str(scope.data_dir)))
    return actions


def _runtime_resources(scope: PurgeScope, found: MachineResources) -> dict[ActionKind, Sequence[object]]:
    """Return the cluster's networking, cgroups and sockets by the action that removes them, in order."""
    cni_results = [CNI_RESULTS_DIR / name for name in _cluster_cni_results(scope, found)]
    tables = [f"{family} {name}" for family, name in found.tables if _is_cluster_table(scope, name)]
    return {
        ActionKind.DELETE_NAMESPACE: _cluster_namespaces(scope, found.namespaces),
        ActionKind.DELETE_LINK: _cluster_links(scope, found),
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
    """Return whether a command line belongs to this cluster's containerd, one of its shims, or a node's init process.

    It matches paths instead of node names, which are unknown if the data directory was deleted.
    """
    program = os.path.basename(argv[0]) if argv else ""
    if program in ("mount", "mount.nfs"):  # it could mount a device or a share in a tree that is being deleted
        return any(Path(target).is_relative_to(scope.containerd_directories[0]) for target in argv[2:3])
    option = "-address" if is_shim(program) else {"containerd": "--config"}.get(program, "")
    value = Path(argv[0] if argv and argv[0].endswith(f"/{INIT_PROGRAM}") else _command_option_value(argv, option))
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


def _unmount_actions(scope: PurgeScope, mounts: Sequence[str]) -> list[PurgeAction]:
    """Unmount what is below the cluster's directories, deepest and newest first, except the user's disks."""
    data_dirs = {scope.data_dir, scope.moved_to or scope.data_dir}
    roots = scope.containerd_directories if scope.node else (*data_dirs, *scope.run_dirs)
    disks = {disk for data_dir in data_dirs for disk in user_disk_mounts(str(data_dir), mounts)}
    actions = [
        PurgeAction(ActionKind.UNMOUNT, point, root)
        for point in reversed(mounts)
        for root in roots
        if point.startswith(f"{root}/") and point not in disks
    ]
    return sorted(actions, key=lambda action: -action.target.count("/"))


def _cluster_namespaces(scope: PurgeScope, namespaces: Iterable[str]) -> list[str]:
    """Return the nodes' network namespaces. Deleting one also deletes its veth pair."""
    own = namespace_name(scope.instance, scope.node or "")
    return [name for name in namespaces if name == own or (not scope.node and name.startswith(own))]


def _cluster_links(scope: PurgeScope, found: MachineResources) -> list[str]:
    links = found.links
    bridges = [link.name for link in links if _is_bridge(scope, link.name) and _has_created(scope, link, found)]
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
    names = [*(link.name for link in found.links), *(name for _, name in found.tables)]
    if not any(scope.instance in name for name in names):
        return []  # the cluster has no network here, and another cluster can have the same route protocol
    own, pods = route_protocol(scope.instance), IPv4Network(scope.pod_cidr)
    marked = [network for network, protocol in found.routes if protocol == own and not scope.node]
    return [network for network in marked if network != "default" and IPv4Network(network).subnet_of(pods)]


def _is_bridge(scope: PurgeScope, name: str) -> bool:
    """Return whether a link is a node's Pod bridge. Additional nodes on a machine have a numeric suffix."""
    number = name.removeprefix(scope.bridge)
    return name == scope.bridge or (not scope.node and name.startswith(scope.bridge) and number.isdigit())


def _has_created(scope: PurgeScope, bridge: Link, found: MachineResources) -> bool:
    """Return whether the cluster created a bridge.

    A name from `network.bridge` proves nothing: the bridge can be the user's, or belong to a copy of the cluster.
    """
    if scope.instance in bridge.name:
        return True
    table = _pod_network_table(scope, scope.number or bridge.name.removeprefix(scope.bridge))
    return bridge.mac == bridge_mac(bridge.name) and any(name == table for _, name in found.tables)


def _pod_network_table(scope: PurgeScope, number: str) -> str:
    return "-".join(filter(None, (f"kubus-{scope.instance}", number, "cni")))


def _is_cluster_table(scope: PurgeScope, name: str) -> bool:
    own = f"kubus-{scope.instance}"
    if scope.node:
        return bool(scope.bridge) and name == _pod_network_table(scope, scope.number)
    return name == own or name.startswith(own + "-")


def _is_cluster_rule(scope: PurgeScope, rule: str) -> bool:
    words = rule.replace('"', " ").split()
    return f"kubus-{scope.instance}" in words and (not scope.node or scope.bridge in words)


def _cluster_cni_results(scope: PurgeScope, found: MachineResources) -> list[str]:
    networks = ("cni-loopback-", f"kubus-{scope.instance}-{scope.node or ''}-")
    ids = tuple(f"{network}{sandbox}-" for sandbox in found.sandbox_ids for network in networks)
    every = () if scope.node else (f"kubus-{scope.instance}-",)
    return [name for name in found.cni_results if name.startswith((*every, *ids))]


def build_purge_scope(data_dir: Path, bridge: str, instance: str) -> PurgeScope:
    """Return the scope of the cluster in `data_dir`. Raises PurgeError if that is not a data directory."""
    path = Path(os.path.realpath(data_dir))
    check_can_purge(path)
    return PurgeScope(path, instance, bridge, node_containerd_paths(path), _run_dirs(path, path))


def _run_dirs(used_at: Path, data_dir: Path) -> list[Path]:
    """Return the socket directories outside `data_dir` that are named after the path `used_at`.

    The recorded path alone proves nothing, because a copy of a data directory has the record of its original.
    """
    recorded = rundir.find_run_dir(data_dir)
    paths = [
        fallback_socket_dir(instance_id_at(used_at)),
        *([recorded] if rundir.is_named_after(recorded, used_at) else []),
    ]
    return [path for path in paths if path_exists(path)]


def check_can_purge(data_dir: Path) -> None:
    """Raise PurgeError unless a purge may delete this directory."""
    path = Path(os.path.realpath(data_dir))
    try:
        if reason := why_not_purgeable(path):
            raise PurgeError(reason)
        old = data_dir_location.previous_path(path)
        if old is not None and not data_dir_location.is_vacated(old, path) and old.samefile(path):
            raise PurgeError(f"{path} is another path to {old}, which the cluster uses; use --data-dir {old}")
    except OSError as error:
        raise PurgeError(f"cannot read {error.filename or path}: {error.strerror}") from error


def _check_is_stopped(path: Path) -> None:
    if pid := datadir.lock_holder_pid(path):
        raise PurgeError(f"{path} is in use by a running cluster (pid {pid}); stop it first with `kubus down`")


def node_containerd_paths(data_dir: Path) -> tuple[ContainerdPaths, ...]:
    """Return the nodes whose files name this cluster's containers and logs.

    The files of a copied data directory, and those behind a link into another one, name another cluster's.
    """
    old = data_dir_location.previous_path(data_dir)
    if old is not None and is_data_dir(old) and not data_dir_location.is_vacated(old, data_dir):
        return ()
    own = (None, data_dir.resolve())
    nodes = [path for path in sorted(data_dir.glob("nodes/*")) if is_directory(path)]
    return tuple(containerd_paths(data_dir, path.name) for path in nodes if enclosing_data_dir(path.resolve()) in own)


def cluster_scopes(data_dir: Path) -> list[PurgeScope]:
    """Return what a purge of a cluster covers, in order. Raises PurgeError."""
    path = Path(os.path.realpath(data_dir))
    config = _recorded_or_default_config(path)
    scope = build_purge_scope(path, bridge_name(path, config), instance_id(path))
    if config.nodes:
        scope = replace(scope, pod_cidr=config.network.pod_cidrs[0])
    old = data_dir_location.previous_path(path)
    if old is not None and data_dir_location.is_vacated(old, path):  # moved, and not started since
        return [_old_path_scope(old, path, config), scope]
    return [scope]


def _old_path_scope(old: Path, data_dir: Path, config: ClusterConfig) -> PurgeScope:
    nodes, run_dirs = node_containerd_paths(data_dir), _run_dirs(old, data_dir)
    bridge = config.network.bridge or BRIDGE_PREFIX + instance_id_at(old)
    return PurgeScope(old, instance_id_at(old), bridge, nodes, run_dirs, moved_to=data_dir.resolve())


def node_scope(data_dir: Path, node: NodeName, *, keeps_files: bool = False) -> PurgeScope:
    """Return what a purge of one node covers. Raises PurgeError."""
    path = Path(os.path.realpath(data_dir))
    if not is_data_dir(path):
        raise PurgeError(f"{path} is not a Kubus data directory")
    if is_symlink(directory := path / "nodes" / node):
        raise PurgeError(f"{directory} is a symbolic link, which a purge does not follow")
    owner = data_dir_location.original_sharing(path, f"nodes/{node}") or enclosing_data_dir(directory.resolve())
    if owner not in (None, path):
        raise PurgeError(f"{directory} belongs to the cluster in {owner}")
    config = _recorded_or_default_config(path)
    nodes = [paths for paths in node_containerd_paths(path) if paths.node == node]
    bridge, number = bridge_name(path, config, node), node_suffix(path, config, node)
    numbers = default_node_numbers(config) | read_node_numbers(path)
    if numbers and node not in numbers:  # the name without a number is that of the first node's bridge
        bridge = ""
    return PurgeScope(path, instance_id(path), bridge, nodes, node=node, number=number, keeps_files=keeps_files)


def purge_data_dir(data_dir: Path) -> list[str]:
    """Remove all resources of a cluster, and return the failures. Raises PurgeError if the purge is not allowed."""
    scopes = cluster_scopes(data_dir)
    _check_is_stopped(data_dir)
    mark_if_deleted_by_hand(scopes[-1].data_dir)
    return [failure for scope in scopes for failure in purge(scope)]


def release_resources(data_dir: Path) -> list[str]:
    """Remove a stopped cluster's processes, mounts and networks, and return the failures. Raises PurgeError."""
    _check_is_stopped(data_dir)
    return [failure for scope in cluster_scopes(data_dir) for failure in purge(replace(scope, keeps_data=True))]


def purge_old_path(old: Path, data_dir: Path, config: ClusterConfig) -> list[str]:
    """Remove the processes and resources that belong to a moved data directory's old path. Return the failures."""
    return purge(_old_path_scope(old, data_dir, config))


def purge_node(
    data_dir: Path, node: NodeName, *, is_supervisor_running: bool = False, keeps_files: bool = False
) -> list[str]:
    """Remove a stopped node's containers, network and files, and return the failures. Raises PurgeError.

    `is_supervisor_running` means that the supervisor is running and has already stopped this node's actors.
    """
    scope = node_scope(data_dir, node, keeps_files=keeps_files)
    if not is_supervisor_running:
        check_node_is_stopped(data_dir, node)
    return purge(scope)


def check_node_is_stopped(data_dir: Path, node: NodeName) -> None:
    """Raise PurgeError if the cluster runs, unless the node has been removed and only its files are left."""
    nodes = _recorded_or_default_config(data_dir).nodes
    if not nodes or node in nodes or node in nodes_with_runtime_state(data_dir):
        _check_is_stopped(data_dir)


def kill_node_processes(data_dir: Path, node: NodeName) -> list[str]:
    """Kill a stopped node's containers and its init process, as a power loss would. Return the failures.

    No file is removed, so the node's directory may be a link. The original of a copied data directory is safe, because
    command lines and cgroups name the path that a cluster runs at. Containers without cgroups are found by their files,
    which a link can share with the original, so they must also be in the caller's user namespace.
    """
    paths = containerd_paths(data_dir, node)
    directory = paths.base_dir.parent
    if (owner := enclosing_data_dir(directory.resolve())) not in (None, paths.data_dir):
        return [f"{directory} belongs to the cluster in {owner}"]
    found = find_machine_resources(paths.instance, [paths], node)
    found = replace(found, container_pids=list(filter(shares_user_namespace, found.container_pids)))
    pids = _pids_to_kill(PurgeScope(paths.data_dir, paths.instance, "", node=node), found)
    return execute_actions([PurgeAction(ActionKind.KILL, str(pid)) for pid in pids])


def describe_plan(scopes: Iterable[PurgeScope]) -> list[str]:
    """Return a line for each step that `purge` would take now. Nothing is changed."""
    lines = []
    for scope in scopes:
        lines += [f"remove what node {paths.node} created in Docker" for paths in _docker_nodes(scope)]
        lines += map(str, _pending_actions(scope))
    return lines


def _docker_nodes(scope: PurgeScope) -> list[ContainerdPaths]:
    return [paths for paths in scope.nodes if is_directory(paths.data_dir / "nodes" / paths.node / "docker")]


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
        for image in disk_images_in(scope.moved_to or scope.data_dir):
            disk_images.thaw(image)  # and so does one that writes to a stalled disk
    except OSError as error:
        return [f"thaw the Pods and disks that a snapshot or a fault left frozen: {error}"]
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
    nodes = _docker_nodes(scope)
    if not nodes or scope.keeps_data:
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
    if action.verb is ActionKind.REMOVE_NODE_STATE:
        return not node_files_left(path)
    return action.verb in (ActionKind.REMOVE_TREE, ActionKind.REMOVE_DATA_DIR) and not files_left(path)
