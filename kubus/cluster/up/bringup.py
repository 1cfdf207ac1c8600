"""The startup sequence of the supervisor process, from a validated config to a running cluster.

The order matters. The data directory is locked first, because only the lock holder may modify it. The fork server
starts next, so that it imports modules on another core in the meantime. Processes left by a dead supervisor are then
killed, because they may hold ports. Keys and certificates are generated in a child process. The event loop and its
sockets are created last. Slow imports are placed where they overlap with other work.
"""

import contextlib
import errno
import functools
import gc
import importlib
import os
from collections.abc import Callable, Collection, Iterator
from dataclasses import replace
from pathlib import Path

from kubus.api.addresses import (
    Address,
    apiserver_bind,
    balancer_bind,
    bus_endpoints,
    etcd_bind,
    roles_of,
)
from kubus.api.config import ClusterConfig
from kubus.api.machine.added_nodes import with_added
from kubus.api.machine.state_inventory import ENCRYPTION_IN_USE, SNAPSHOT_SERIES, check_essential_links
from kubus.api.shared_keys import ENCRYPTION_FILE
from kubus.bus.keys import BadKeys
from kubus.cluster import exits
from kubus.cluster.compose import (
    MachineProcesses,
    compose,
    modules_to_preload,
    needs_containerd,
    setup_steps,
    uses_docker,
)
from kubus.cluster.control_plane.founders import (
    BootstrapError,
    delete_members_waiting_to_bootstrap,
    members_without_data,
    with_initial_members,
)
from kubus.cluster.fork import marker
from kubus.cluster.keys.child_process import ChildProcess, ForkedTaskError
from kubus.cluster.keys.generation import bootstrap_node, is_bootstrap_machine, prepare_keys
from kubus.cluster.locking.machine_lock import LockError, machine_lock
from kubus.cluster.machine.simulate import runs_containers
from kubus.cluster.named_clusters import create_clusters_directory
from kubus.cluster.node_network.desired_state import node_networks
from kubus.cluster.placement import actor_names, has_roster, local_nodes, possible_kubelet_processes
from kubus.cluster.up import changes, control_plane_user, custom_users
from kubus.cluster.up.changes import ConfigChangeError
from kubus.cluster.up.dns_placement import nodes_without_dns_key, without_dns_role
from kubus.cluster.up.free_settings import probe_port
from kubus.cluster.up.kubernetes_version import is_older, version_of
from kubus.cluster.up.options import UpOptions
from kubus.cluster.up.pool_checks import placeholder_node_name
from kubus.cluster.up.pool_nodes import with_current_pool_configs
from kubus.cluster.up.records import (
    LOCAL_NODES_RECORD,
    RESTORE_IN_PROGRESS_DIR,
    recorded_config_if_readable,
    write_config_records,
)
from kubus.cluster.up.registries import store_registry_files
from kubus.cluster.up.report import ProgressReport
from kubus.containerd.paths import containerd_paths
from kubus.path_checks import check_link, find_paths, is_regular_file, path_exists
from kubus.runtime import release
from kubus.runtime.config import ConfigError
from kubus.runtime.forkserver.link import ForkServerClient
from kubus.runtime.forkserver.messages import PrivilegeDropSpec
from kubus.runtime.names import parse_node_name
from kubus.runtime.process import forking
from kubus.runtime.process.open_files import raise_open_files_limit
from kubus.runtime.supervisor.datadir import DISK_FULL_REMEDY, DataDir, DataDirError, DataDirInUseError
from kubus.runtime.system.full_disk import DiskFullError, explain_full_disk
from kubus.runtime.system.node_init import read_record
from kubus.runtime.system.user_namespace import is_rootless
from kubus.runtime.user_files.files import UserFileError, read_bytes

SUPERVISOR_TITLE = "kubus: supervisor"
REWRITTEN_IF_MISSING = (
    "actors/apiserver@*/endpoint", "actors/apiserver@*/kubernetes-version", "actors/balancer@*/endpoint",
    "actors/state@*/etcd-endpoint", "admin/merged.json", "cache/images/*", "nodes/*/containerd/*.json",
    "nodes/*/namespaces/machine-id", "nodes/*/rootfs.json",
)  # fmt: skip


class StartupError(Exception):
    """The cluster cannot start. `status` is the exit status."""

    def __init__(self, message: str, status: int = exits.FAILURE):
        super().__init__(message)
        self.status = status


def serve(up_options: UpOptions, report: ProgressReport) -> int:
    """Start the cluster, supervise it until a stop is requested, and stop it gracefully. Return the exit status."""
    try:
        data_dir = _lock_data_dir(up_options.data_dir)
    except StartupError as error:
        report.failed(str(error), error.status)
        return error.status
    try:
        return _serve_locked_data_dir(data_dir, up_options, report)
    except StartupError as error:
        message, status = str(error), error.status
    except DiskFullError as error:
        message, status = str(error), exits.FAILURE
    finally:
        if is_rootless():
            _release_host_ports(report)
        data_dir.close()
    report.failed(message, status)  # `up --detach` continues at once, and must find the data directory unlocked
    return status


def _release_host_ports(report: ProgressReport) -> None:
    from kubus.cluster.rootless import ports

    try:
        ports.remove_all_forwards()
    except OSError as error:
        report.note(f"The cluster's ports on the host were not released: {error}")


def _lock_data_dir(path: Path) -> DataDir:
    try:
        create_clusters_directory(path)
        return DataDir(path)
    except DataDirInUseError as error:
        raise StartupError(f"{error}; check it with `kubus status`", exits.IN_USE) from error
    except (DataDirError, OSError) as error:
        raise StartupError(str(error)) from error


def _serve_locked_data_dir(data_dir: DataDir, up_options: UpOptions, report: ProgressReport) -> int:
    forking.set_title(SUPERVISOR_TITLE)
    raise_open_files_limit()
    if os.geteuid() == 0:
        os.umask(0o022)  # unprivileged actors and containers must be able to read files that are not secret
    with explain_full_disk(data_dir.path, DISK_FULL_REMEDY):
        if up_options.detached:
            _redirect_output(data_dir.path / "logs" / "supervisor.log")
        link = ForkServerClient(
            data_dir.path / "logs" / "warm-parent.log", modules_to_preload(up_options.config, up_options.here)
        )
    report.phase("Preparing the data directory")
    with contextlib.ExitStack() as stack:
        try:
            up_options, composition, run_dir = _prepare_startup(data_dir.path, up_options, report)
            _separate_from_original(data_dir.path, up_options)
            repair_ports = stack.enter_context(_forward_ports_to_nodes(data_dir.path, up_options, report))
        except StartupError:
            link.kill_before_attach()
            raise
        import asyncio

        from kubus.cluster.up.supervise import run_supervisor

        gc.collect(0)  # ends the delay of `python_gc.tune_for_command`, during which garbage adds to the memory use
        return asyncio.run(run_supervisor(up_options, composition, data_dir, run_dir, link, report, repair_ports))


def _separate_from_original(data_dir: Path, up_options: UpOptions) -> None:
    """Keep the Pods of a fork from its original before any of them starts. Raises StartupError."""
    if up_options.config.original:
        from kubus.cluster.fork import barrier
        from kubus.cluster.node_network.kernel import NodeNetworkError

        try:
            barrier.write_rules(up_options.config, data_dir)
        except NodeNetworkError as error:
            raise StartupError(f"cannot separate the copy from its original: {error}") from error


@contextlib.contextmanager
def _forward_ports_to_nodes(
    data_dir: Path, up_options: UpOptions, report: ProgressReport
) -> Iterator[Callable[[], None]]:
    """Serve the nodes' `port_mappings`, and yield the function that repairs them. Raises StartupError."""
    if (networks := node_networks(up_options.config, data_dir, up_options.here)) is None:
        yield lambda: None
        return
    from kubus.cluster.node_network.kernel import NodeNetworkError
    from kubus.cluster.node_network.port_mappings import PortMappings

    with contextlib.closing(PortMappings(networks)) as mappings:
        try:
            mappings.open(up_options.config)
        except (NodeNetworkError, OSError) as error:
            raise StartupError(str(error)) from error
        for forward in mappings.forwards:
            report.note(str(forward))
        yield mappings.repair


def _prepare_startup(
    data_dir: Path, up_options: UpOptions, report: ProgressReport
) -> tuple[UpOptions, MachineProcesses, Path]:
    """Prepare everything that must exist before the first component starts. Raises StartupError."""
    from kubus.cluster.machine.relocation import CopiedDataDirError, handle_moved_data_dir
    from kubus.runtime.supervisor.records import LeftoverProcessError

    if reason := marker.why_cannot_start(data_dir):
        raise StartupError(reason)
    if path_exists(data_dir / RESTORE_IN_PROGRESS_DIR):
        raise StartupError(f"`kubus snapshot restore` into {data_dir} was interrupted: run it again")
    try:
        with machine_lock(data_dir, report.note):
            with explain_full_disk(data_dir, DISK_FULL_REMEDY):
                check_essential_links(data_dir)
                handle_moved_data_dir(data_dir, up_options.config, report.note)
                up_options, run_dir = _prepare_data_dir(data_dir, _with_later_nodes(up_options), report.note)
            privilege_drop = _prepare_control_plane_user(up_options, data_dir, run_dir, report.note)
            users = custom_users.prepare_custom_users(up_options.config, data_dir, run_dir, report.note)
    except (BootstrapError, ConfigChangeError, CopiedDataDirError, ConfigError) as error:
        raise StartupError(str(error), exits.BAD_CONFIG) from error
    except (ForkedTaskError, DataDirError, LeftoverProcessError, LockError, OSError) as error:
        raise StartupError(str(error)) from error
    composition = compose(up_options.config, data_dir, run_dir, up_options.here, privilege_drop)
    return up_options, replace(composition, custom_users=users), run_dir


def _prepare_control_plane_user(
    up_options: UpOptions, data_dir: Path, run_dir: Path, report: Callable[[str], None]
) -> PrivilegeDropSpec | None:
    """Give the control plane's unprivileged user access to its files. Return its settings, or None to run as root."""
    config = up_options.config
    privilege_drop = control_plane_user.privilege_drop_for(config, data_dir, run_dir)
    if privilege_drop is None or not (
        fault := control_plane_user.grant_and_verify_access(privilege_drop, config, data_dir, run_dir, up_options.here)
    ):
        return privilege_drop
    control_plane_user.require_readable_python(privilege_drop.user, "control_plane_user")
    if config.control_plane_user is not None or control_plane_user.is_usable_on_this_machine(
        privilege_drop.user, config, data_dir, run_dir
    ):
        remedy = "Give that user access, or set `control_plane_user: 0` to run as root."
        raise StartupError(f"control_plane_user: the control plane cannot run as {fault}. {remedy}", exits.BAD_CONFIG)
    report(f"the control plane runs as root because it cannot run as {fault}")
    return None


def _with_later_nodes(up_options: UpOptions) -> UpOptions:
    """Return the `kubus up` options with the nodes that were added to this machine or to the control plane later."""
    config = with_current_pool_configs(with_added(up_options.config, up_options.data_dir))
    added = [name for name in config.nodes if name not in up_options.config.nodes and name not in up_options.here]
    here = (*up_options.here, *added) if up_options.here else ()
    if has_roster(config):
        from kubus.cluster.control_plane.roster_store import with_known_masters

        config, here = with_known_masters(up_options.data_dir, config, here)
    return replace(up_options, config=config, here=here)


def _check_version_change(data_dir: Path, existing: str, config: ClusterConfig, report: Callable[[str], None]) -> None:
    if is_older(version_of(config), existing):
        from kubus.cluster.up.downgrade import check_downgrade  # loads the API server

        check_downgrade(data_dir, existing, config)
    if version_of(config) != existing:
        report(f"Changing the cluster from Kubernetes {existing} to {version_of(config)}.")


def _prepare_data_dir(data_dir: Path, up_options: UpOptions, report: Callable[[str], None]) -> tuple[UpOptions, Path]:
    from kubus.cluster.up import after_reset
    from kubus.runtime.supervisor.records import ChildRecorder

    config, here = up_options.config, up_options.here
    _remove_empty_records(data_dir)
    before = recorded_config_if_readable(data_dir)
    bundle = _read_bundle(up_options)
    outdated = after_reset.handle_outdated_data(data_dir, up_options, report, bundle)
    changes.check_config_change(
        before, config, changes.summarize_existing_data(data_dir, config), here, join=up_options.join
    )
    ChildRecorder(data_dir).kill_leftover_processes()
    _thaw_pods(data_dir)
    if before is not None:
        _check_version_change(data_dir, version_of(before), config, report)
        if warning := changes.dropped_workers_warning(before, config, here):
            report(warning)
    if up_options.join:
        delete_members_waiting_to_bootstrap(config, data_dir, here)
    joining = tuple(members_without_data(config, data_dir, here)) if up_options.join else ()
    config = with_initial_members(config, data_dir, here, join=up_options.join)
    config = _with_node_addresses(data_dir, before, config, report)
    _check_ports(config, here)
    if is_rootless():
        from kubus.cluster.rootless import ports

        ports.forward_control_plane_ports(config, data_dir, here)
    check_networks(config, data_dir, here)
    install_bundle(data_dir, up_options, bundle)
    if has_roster(config):
        _check_keys_with_roster(data_dir, local_nodes(config, here))
    store_registry_files(config, data_dir, report)
    if before is None and config.manifests and is_bootstrap_machine(config, here):
        _check_manifests(config.manifests)
    changes.store_bridge_numbers(data_dir, before, config, here)
    config = _without_dns_role_if_no_bus_key(config, data_dir, here, report)
    run_dir = _prepare_run_dir(data_dir, config, here)  # before the nodes mount it
    _restart_nodes_with_another_root(data_dir, before, config, here, report)
    _kill_unrecorded_containers(data_dir, config, here, report)
    make_pki = functools.partial(prepare_keys, data_dir, config, here)
    makers: list[Callable[[], object]] = [make_pki, *setup_steps(config, data_dir, here)]
    if any(map(needs_containerd, local_nodes(config, here).values())):
        importlib.import_module("kubus.actors.kubelet.containerd.child")  # or both processes would, one after the other
    making = ChildProcess([explain_full_disk(data_dir, DISK_FULL_REMEDY)(make) for make in makers])
    _record_kubus_version(data_dir, report)
    write_config_records(data_dir, config, here)
    # The event loop's imports take as long as the child process, so do them while it runs.
    importlib.import_module("kubus.cluster.up.supervise")
    making.wait()
    _check_encryption_keys_exist(data_dir, config, here)
    _prepare_time_offset(data_dir)
    return replace(up_options, config=config, joining=joining, outdated=outdated), run_dir


def _remove_empty_records(data_dir: Path) -> None:
    """Remove the emptied files that their writers would otherwise take for valid, so that they are created again."""
    for pattern in REWRITTEN_IF_MISSING:
        for path in data_dir.glob(pattern):
            if not path.lstat().st_size and is_regular_file(path):
                path.unlink()


def _prepare_run_dir(data_dir: Path, config: ClusterConfig, here: Collection[str]) -> Path:
    from kubus.runtime.supervisor import rundir

    prefix = ""
    if custom_users.custom_roles(config):
        from kubus.runtime.sandbox import gateway

        prefix = gateway.LONGEST_DIRECTORY_NAME
    pooled = [
        f"{role}@{placeholder_node_name(name)}" for name, pool in config.pools.items() for role in roles_of(pool.node)
    ]
    names = (*actor_names(config, here), *possible_kubelet_processes(config), *pooled, "supervisor")
    return rundir.prepare_run_dir(data_dir, [prefix + name for name in names])


def _restart_nodes_with_another_root(
    data_dir: Path,
    before: ClusterConfig | None,
    config: ClusterConfig,
    here: Collection[str],
    report: Callable[[str], None],
) -> None:
    """Stop the nodes whose root directory changes with `private_host_paths`. Raises StartupError."""
    for name in local_nodes(config, here):
        paths = containerd_paths(data_dir, name)
        record = read_record(paths.init_record)  # a node without namespaces has none
        was_private = record.is_private if record else bool((before or config).private_host_paths)
        has_run = record or any(path_exists(paths.node_dir / marker) for marker in changes.RUNTIME_MARKERS.values())
        if not has_run or was_private == bool(config.private_host_paths):
            continue
        from kubus.cluster.purge.purge import kill_node_processes  # rarely needed

        report(f"private_host_paths has changed, so {name} restarts with all its containers.")
        hidden = f"in {paths.private_root}" if was_private else "on this machine"
        report(f"Its hostPath and local volumes now name other files. Their data stays {hidden}.")
        if failures := kill_node_processes(data_dir, parse_node_name(name)):
            raise StartupError(f"cannot stop node {name}: {'; '.join(failures)}")
        paths.init_record.unlink(missing_ok=True)


def _kill_unrecorded_containers(
    data_dir: Path, config: ClusterConfig, here: Collection[str], report: Callable[[str], None]
) -> None:
    """A containerd without its state would start the running containers a second time. Raises StartupError."""
    for name, node in local_nodes(config, here).items():
        paths = containerd_paths(data_dir, name)
        if needs_containerd(node) and path_exists(paths.root) and not path_exists(paths.state_dir):
            from kubus.cluster.purge.purge import kill_node_processes  # rarely needed
            from kubus.containerd.container_processes import container_pids

            if container_pids(paths):  # after a restore there are none
                report(f"{paths.state_dir} is missing, so the containers of {name} that still run are restarted.")
            if failures := kill_node_processes(data_dir, parse_node_name(name)):
                raise StartupError(f"cannot stop node {name}: {'; '.join(failures)}")


def _thaw_pods(data_dir: Path) -> None:
    """Resume the Pods that a killed `kubus snapshot save` left paused by the cgroup freezer."""
    if any((data_dir / "volumes").glob("[!.]*")) or any(data_dir.glob("nodes/*/pods/*")):
        from kubus.api.machine.network import instance_id
        from kubus.cluster.backup.freezer import thaw_all_pods

        thaw_all_pods(instance_id(data_dir))


def _check_encryption_keys_exist(data_dir: Path, config: ClusterConfig, here: Collection[str]) -> None:
    named = config.apiserver.encryption_provider_config
    has_api_server = any("apiserver" in node.roles for node in local_nodes(config, here).values())
    if named and has_api_server and not path_exists(data_dir / named):
        check_link(data_dir / named)
        raise ConfigError(
            f"apiserver.encryption_provider_config: {data_dir / named} does not exist. Restore this file from your "
            "backup, because objects that were encrypted with its keys cannot be read with new ones"
        )
    own = data_dir / "pki" / ENCRYPTION_FILE
    if not named and has_api_server and not path_exists(own) and find_paths(data_dir, ENCRYPTION_IN_USE.pattern):
        raise StartupError(
            f"{own} does not exist, but this cluster encrypts its Secrets with the keys in that file. Restore it from "
            "a backup or from another control-plane machine. To start with unreadable Secrets and store new ones as "
            f"plaintext, delete {data_dir / ENCRYPTION_IN_USE.pattern}"
        )


def _prepare_time_offset(data_dir: Path) -> None:
    """Raise StartupError if the stored offset of cluster time is invalid, because every actor would crash."""
    from kubus.runtime.cluster_time import prepare_offset_file

    try:
        prepare_offset_file(data_dir)
    except ValueError as error:
        raise StartupError(f"{error}: correct the file, or delete it to return to real time") from error


def _with_node_addresses(
    data_dir: Path, before: ClusterConfig | None, config: ClusterConfig, report: Callable[[str], None]
) -> ClusterConfig:
    """Return the config with addresses for the nodes that set `own_network`. Raises StartupError."""
    from kubus.cluster.node_network.address_assignment import with_node_addresses
    from kubus.cluster.node_network.addressing import AddressesExhaustedError

    try:
        return with_node_addresses(data_dir, before, config, report)
    except AddressesExhaustedError as error:
        raise StartupError(str(error), exits.BAD_CONFIG) from error


def _check_manifests(paths: list[str]) -> None:
    """Raise StartupError if a new cluster's manifests cannot be read. An existing cluster starts regardless."""
    from kubus.cluster.up.manifests import ManifestError, read_manifests

    try:
        read_manifests(paths, lambda warning: None)  # the supervisor reports warnings when it applies the manifests
    except ManifestError as error:
        raise StartupError(str(error), exits.BAD_CONFIG) from error


def _redirect_output(log_path: Path) -> None:
    log = os.open(log_path, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600)
    os.dup2(log, 1)
    os.dup2(log, 2)
    os.close(log)


def _check_ports(config: ClusterConfig, here: Collection[str]) -> None:
    """Raise StartupError, naming the config key, if a required port cannot be bound."""
    for node, its in local_nodes(config, here).items():
        if "apiserver" in its.roles:
            _check_port(apiserver_bind(config, node), "apiserver.port")
        if "balancer" in its.roles:
            _check_port(balancer_bind(config, node), "balancer.port")
        if "state" in its.roles and config.state.etcd is not None:
            _check_port(etcd_bind(config, node), "state.etcd.port")


def _check_port(wanted: Address, key: str) -> None:
    bind, port = wanted
    if port == 0:
        return
    try:
        probe_port(bind, port)
    except OSError as error:
        if error.errno == errno.EADDRNOTAVAIL:
            message = f"port {port} on {bind} cannot be bound, because this machine does not have that address"
            advice = "correct it in the config, or add the node again with its address"
            raise StartupError(f"{message}; {advice}") from error
        reason = "is already in use" if error.errno == errno.EADDRINUSE else f"cannot be bound: {error.strerror}"
        other = ", or --port" if key != "state.etcd.port" else ""
        raise StartupError(
            f"port {port} on {bind} {reason}; choose another port with {key} in the config{other}"
        ) from error


def check_networks(config: ClusterConfig, data_dir: Path, here: Collection[str]) -> None:
    """Raise StartupError if the Pod or Service CIDR collides with another cluster or network on this machine."""
    nodes = [*local_nodes(config, here).values(), *(pool.node for pool in config.pools.values() if not pool.hook)]
    if not any(map(runs_containers, nodes)):
        return
    from kubus.api.machine.network import bridge_name, instance_id, nodes_bridge, vxlan_name
    from kubus.cluster.machine.collisions import leftover_pod_routes, network_collisions

    if len(config.network.pod_cidrs) > 1:
        _check_ipv6()
    instance = instance_id(data_dir)
    devices = bridge_name(data_dir, config), nodes_bridge(instance), vxlan_name(instance)
    makes_pod_network = any(needs_containerd(node) or uses_docker(node) for node in nodes)
    found = network_collisions(config, devices, makes_pod_network=makes_pod_network, left=leftover_pod_routes(instance))
    if found:
        raise StartupError(found[0], exits.BAD_CONFIG)


def _check_ipv6() -> None:
    from kubus.api.machine.ipv6 import has_ipv6
    from kubus.cluster.machine.doctor import IPV6_DISABLED_MESSAGE

    if not has_ipv6():
        raise StartupError(
            f"{IPV6_DISABLED_MESSAGE}: `kubus doctor --config FILE` shows how to fix it", exits.BAD_CONFIG
        )


def _read_bundle(up_options: UpOptions) -> bytes | None:
    """Return the content of --bundle, which can be a pipe and is therefore read once. Raises StartupError."""
    try:
        return None if up_options.bundle is None else read_bytes(up_options.bundle, allow_pipe=True)
    except UserFileError as error:
        raise StartupError(str(error), exits.BAD_CONFIG) from error


def install_bundle(data_dir: Path, up_options: UpOptions, bundle: bytes | None = None) -> None:
    """Unpack the join bundle with this machine's credentials. Raises StartupError if a joining machine has none."""
    config, here = up_options.config, up_options.here
    if bundle is not None:
        from kubus.cluster.keys.machine_bundle import BundleError, unpack_bundle

        try:
            unpack_bundle(data_dir, config, here or tuple(config.nodes), bundle)
        except (BundleError, BadKeys) as error:
            raise StartupError(f"{up_options.bundle}: {error}", exits.BAD_CONFIG) from error
        return
    if is_bootstrap_machine(config, here):
        return
    from kubus.cluster.keys import bus_keys

    founder, fault = bootstrap_node(config), ""
    names = bus_endpoints(config).keys() & set(actor_names(config, here))
    if not path_exists(data_dir / "pki" / "ca.crt"):
        fault = f"this machine has no credentials for the cluster that {founder} bootstraps"
    elif lacking := bus_keys.actors_without_secret_key(bus_keys.key_directory(data_dir), names):
        fault = f"this machine has no keys for {', '.join(lacking)}, which are generated on the machine of {founder}"
    if fault:
        there = f"`kubus bundle create {' '.join(here)} > FILE`"
        raise StartupError(
            f"{fault}. Run {there} on that machine, then on this machine run `kubus up ... --bundle FILE`",
            exits.BAD_CONFIG,
        )


def _check_keys_with_roster(data_dir: Path, here: Collection[str]) -> None:
    """Raise StartupError if this machine was removed. Otherwise, undo what an old bundle has done to its keys."""
    from kubus.cluster.control_plane import roster_store

    if message := roster_store.exclusion_message(data_dir, here):
        raise StartupError(message, exits.BAD_CONFIG)
    roster_store.replace_void_keys(data_dir, here)


def _without_dns_role_if_no_bus_key(
    config: ClusterConfig, data_dir: Path, here: Collection[str], report: Callable[[str], None]
) -> ClusterConfig:
    """Return the config without the DNS server on nodes that were not given a message bus key for it."""
    lacking = () if is_bootstrap_machine(config, here) else nodes_without_dns_key(config, data_dir, here)
    for node in lacking:
        report(
            f"{node} has no key for the role dns, so its Pods use other nameservers; create a new bundle with `kubus "
            "bundle create`"
        )
    return without_dns_role(config, lacking)


def _record_kubus_version(data_dir: Path, report: Callable[[str], None]) -> None:
    before = release.record_release(data_dir)
    if before is None and path_exists(data_dir / SNAPSHOT_SERIES.pattern):
        return  # a restore has created the directory, so it has never run
    version = before.version if before is not None else release.LAST_UNRECORDED_VERSION
    if version != release.VERSION and path_exists(data_dir / LOCAL_NODES_RECORD):
        report(f"{data_dir} last ran with Kubus {version} and now runs with Kubus {release.VERSION}.")
