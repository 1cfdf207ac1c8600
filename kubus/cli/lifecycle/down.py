"""`kubus down`: stop the cluster gracefully, and with --purge remove everything that it created."""

import contextlib
import functools
import os
import signal
import sys
import time
from collections.abc import Callable
from pathlib import Path

import click
from click.core import ParameterSource

from kubus import progress
from kubus.cli.admin_lock import Scope, admin_lock
from kubus.cli.lifecycle import down_pods
from kubus.cli.nodes.image_cache import describe_kept_cache
from kubus.cli.parameter_types import NODE_NAME, SecondsRange
from kubus.cli.shared_options import (
    NAME_KEY,
    data_dir_option,
    echo,
    echo_data,
    echo_wrapped,
    exit_on_error,
    fail,
    format_table,
    is_rootless_data_dir,
    join_cluster_namespaces,
)
from kubus.cluster import exits
from kubus.cluster.named_clusters import (
    SELECTING_VARIABLES,
    cluster_name,
    describe_unknown_name,
    remove_clusters_directory_if_empty,
)
from kubus.path_checks import is_directory, path_exists
from kubus.runtime.names import NodeName
from kubus.runtime.supervisor.datadir import has_provider, lock_holder_pid
from kubus.runtime.system.ownership import LOCK_FILE, is_being_purged, is_data_dir
from kubus.runtime.system.user_namespace import is_root

POLL_INTERVAL_S = 0.02
MAX_LISTED_FILES = 20  # so that the volumes stay on the screen with the prompt


def confirm_deletion(data_dir: Path, has_volume_data: Callable[[], bool], *, yes: bool) -> None:
    """List the user's data that a purge deletes. Exit unless `yes` is set or `_confirm` allows the purge."""
    from kubus.cluster.control_plane.reset_record import REPLACED_DATA_DIR

    if not is_data_dir(data_dir):
        return
    try:
        with progress.waiting("Measuring the data"):
            has_volumes = has_provider(data_dir) or _print_volumes(data_dir)
            has_volumes |= sum(map(_print_volumes, sorted(data_dir.glob(f"{REPLACED_DATA_DIR}/*/")))) > 0
            nodes = sorted(data_dir.glob("nodes/*/"))
            has_volumes |= sum(_print_files_of_node(data_dir, node.name) for node in nodes) > 0
            has_files = _print_users_files(data_dir) | _print_unsaved_files(data_dir)
            _print_images(data_dir)
    except OSError as error:
        fail(f"cannot list the data in {error.filename or data_dir}: {error.strerror}")
    if (has_volumes or has_files) and not yes:
        _confirm("`kubus snapshot save FILE --volumes` saves the volumes." if has_volumes else "", has_volume_data)


def _print_files_of_node(data_dir: Path, node: str) -> bool:
    """List the user's files in a node's directory, and return whether a purge deletes any. Raises OSError."""
    from kubus.cluster.purge.data_files import describe_data, is_behind_link, node_data

    paths = list(node_data(data_dir, node))
    for path in [path for path in paths if is_behind_link(data_dir, path)]:
        echo_wrapped(f"The files of node {node} in {os.path.realpath(data_dir / path)} stay.", err=True)
        paths.remove(path)
    if paths:
        echo(f"This deletes the hostPath and local volumes and other files of node {node}:", err=True)
        echo_data("\n".join(describe_data(data_dir, paths)), err=True)
    return bool(paths)


def _print_unsaved_files(data_dir: Path) -> bool:
    """List the files outside the nodes that no snapshot contains, and return whether there are any."""
    from kubus.cluster.purge.data_files import describe_data, unsaved_paths

    if paths := unsaved_paths(data_dir):
        echo(f"This deletes files in {data_dir} that no snapshot contains:", err=True)
        echo_data("\n".join(describe_data(data_dir, paths)), err=True)
    return bool(paths)


def _print_images(data_dir: Path, node: str = "*") -> None:
    from kubus.cluster.purge.data_files import loaded_images

    if names := loaded_images(data_dir, node):
        where = "" if node == "*" else f" of {node}"
        echo_wrapped(f"This deletes the images{where}. These had been built or imported: {', '.join(names)}", err=True)


def _confirm(advice: str, has_volume_data: Callable[[], bool]) -> None:
    """Ask on the terminal, and exit unless the user agrees. Without a terminal, exit if volumes hold data."""
    if not (sys.stdin and sys.stdin.isatty() and sys.stderr.isatty()):
        with exit_on_error(OSError):
            if has_volume_data():
                fail("volumes hold data, so nothing was stopped or deleted; to delete it without a prompt, add --yes")
        return
    if advice:
        echo(advice, err=True)
    if not click.confirm("Delete it?", err=True):
        fail("canceled; nothing was stopped or deleted")


def _print_volumes(data_dir: Path) -> bool:
    """List the local volumes, and return whether a purge deletes any."""
    from kubus.api.machine.volume_store import VOLUMES
    from kubus.cluster.backup import inventory

    directory, sizes = data_dir / VOLUMES, inventory.volume_sizes(data_dir)
    for name in [name for name in sizes if (directory / name).resolve().parent != data_dir.resolve() / VOLUMES]:
        echo(f"The data of volume {name} stays in {(directory / name).resolve()}.", err=True)
        del sizes[name]
    if sizes:
        echo(f"This deletes the data of {len(sizes)} volume{'' if len(sizes) == 1 else 's'} in {directory}:", err=True)
        echo("\n".join(inventory.format_size_lines(sizes, inventory.claims_by_volume(data_dir))), err=True)
    return bool(sizes)


def _print_users_files(data_dir: Path) -> bool:
    """List the files that the user put into the data directory, and return whether there are any."""
    from kubus.cluster.purge.data_files import undeclared_paths

    paths = undeclared_paths(data_dir)
    if paths:
        echo(f"This deletes files in {data_dir} that Kubus did not create:", err=True)
        echo_data("\n".join(f"  {path}" for path in paths[:MAX_LISTED_FILES]), err=True)
    if len(paths) > MAX_LISTED_FILES:
        echo(f"  and {len(paths) - MAX_LISTED_FILES} more, which --dry-run lists", err=True)
    return bool(paths)


@click.command("down")
@data_dir_option
@click.option("--stop-pods", is_flag=True, help="Also stop the Pods, and release ports and mounts. All data is kept.")
@click.option("--purge", is_flag=True, help="Also remove containers, networks, network rules, and the data directory.")
@click.option(
    "--only", type=NODE_NAME, metavar="NODE", help="With --purge, remove only this node's containers and data."
)
@click.option("--keep-files", is_flag=True, help="With --only, keep the node's hostPath and local volumes.")
@click.option(
    "--timeout",
    type=SecondsRange(0),
    default=60.0,
    show_default=True,
    help="Seconds to wait for the cluster to stop.",
)
@click.option("--dry-run", is_flag=True, help="With --purge, print what would be removed, and change nothing.")
@click.option("--yes", "-y", is_flag=True, help="Delete volume data and your own files without a prompt.")
def command(
    data_dir: Path,
    stop_pods: bool,
    purge: bool,
    only: NodeName | None,
    keep_files: bool,
    timeout: float,
    dry_run: bool,
    yes: bool,
) -> None:
    """Stop the cluster.

    By default, containers keep running and the next `kubus up` resumes the cluster. With --purge, the containers and
    the volumes are deleted. The command first lists these volumes, and in a terminal it prompts for confirmation before
    it stops the cluster. Without a terminal, deleting data in volumes requires --yes. An interrupted purge can be
    run again.

    With --stop-pods, each Pod gets its preStop hooks and its grace period, but no more time than --timeout allows. The
    next `kubus up` starts the Pods as after a reboot. If the cluster is already stopped, no hooks run, and containers
    get SIGTERM and up to 30 s to exit.
    """
    data_dir = data_dir.absolute()
    with contextlib.suppress(FileNotFoundError):
        data_dir.stat()  # an inaccessible cluster must not be reported as stopped
    check_lock_is_own(data_dir)
    if keep_files and only is None:
        fail("--keep-files requires --purge and --only", exits.USAGE)
    if stop_pods and purge:
        fail("--stop-pods keeps all data, so it cannot be combined with --purge", exits.USAGE)
    if not purge:
        if only is not None:
            fail("--only requires --purge; to run only some nodes, use `kubus up --only NODE`", exits.USAGE)
        if dry_run:
            fail("--dry-run requires --purge", exits.USAGE)
        (_stop_cluster_and_pods if stop_pods else _stop_cluster)(data_dir, timeout)
        return
    _check_purge_target(data_dir, only)
    if dry_run:
        _print_plan(data_dir, only, keeps_files=keep_files)
    elif only is not None:
        join_cluster_namespaces(data_dir)
        _purge_node(data_dir, only, keeps_files=keep_files, yes=yes)
    else:
        purge_cluster(data_dir, timeout, yes=yes)


def _stop_cluster(data_dir: Path, timeout_s: float) -> None:
    if has_provider(data_dir):
        from kubus.cli.provider import lifecycle

        lifecycle.down(data_dir, timeout_s)
    elif pid := lock_holder_pid(data_dir):
        _stop_supervisor(data_dir, pid, timeout_s)
        down_pods.report_running(data_dir)
    else:
        down_pods.report_running(data_dir)
        fail(f"no Kubus cluster is running in {data_dir}{describe_unknown_name(data_dir)}", exits.NOT_RUNNING)


def _stop_cluster_and_pods(data_dir: Path, timeout_s: float) -> None:
    if not is_data_dir(data_dir):
        fail(f"{data_dir} contains no Kubus cluster{describe_unknown_name(data_dir)}", exits.NOT_RUNNING)
    if has_provider(data_dir):
        from kubus.cli.provider import lifecycle

        down_pods.stop_through_kubelets(data_dir, timeout_s)
        lifecycle.down(data_dir, timeout_s, must_be_running=False)
        return
    from kubus.cluster.purge import purge

    is_ordinary_user = not is_root()  # joining a user namespace changes the user ID to 0
    join_cluster_namespaces(data_dir, files_only=True)
    if pid := lock_holder_pid(data_dir):
        down_pods.stop_through_kubelets(data_dir, timeout_s)
        _stop_supervisor(data_dir, pid, timeout_s)
    with admin_lock(data_dir, Scope.MACHINE), exit_on_error(purge.PurgeError, OSError):
        down_pods.terminate_remaining(data_dir, timeout_s)
        if is_ordinary_user:
            _stop_rootless_namespaces(data_dir)
        with progress.waiting("Releasing the ports and mounts"):
            failures = purge.release_resources(data_dir)
        if failures:
            fail("could not release everything:\n  " + "\n  ".join(failures))
    echo("No container is running. Ports and mounts are released, and the data is kept for `kubus up`.")


def check_lock_is_own(data_dir: Path) -> None:
    """Exit if the lock belongs to another cluster's supervisor, as it does in a copy that `cp -al` made."""
    from kubus.api.machine.data_dir_location import original_sharing

    if lock_holder_pid(data_dir) and (original := original_sharing(data_dir, LOCK_FILE)):
        fail(f"{data_dir} consists of hard links to the running cluster in {original}; nothing was stopped or deleted")


def _check_purge_target(data_dir: Path, node: NodeName | None) -> None:
    """Exit unless the user has named a cluster or one of its nodes. This precedes every change."""
    from kubus.cluster.purge import purge

    context = click.get_current_context()
    if all(context.get_parameter_source(key) is ParameterSource.DEFAULT for key in ("data_dir", NAME_KEY)):
        for variable in (*SELECTING_VARIABLES, "KUBUS_DATA_HOME"):
            if os.environ.get(variable) == "":
                fail(f"${variable} is empty; to purge the default cluster, unset it or use --name default", exits.USAGE)
    if node is None:
        with exit_on_error(purge.PurgeError):
            purge.check_can_purge(data_dir)
    elif not is_data_dir(data_dir) or not is_directory(data_dir / "nodes" / node):
        fail(f"{data_dir} has no data for node {node}")


def _print_plan(data_dir: Path, node: NodeName | None, *, keeps_files: bool) -> None:
    from kubus.cluster.machine import service
    from kubus.cluster.purge import purge
    from kubus.cluster.purge.data_files import irreplaceable_paths, node_data

    if has_provider(data_dir):
        from kubus.cli.provider import lifecycle

        lifecycle.print_purge_plan(data_dir)
        return
    steps = []
    if node is None and path_exists(service.unit_path(data_dir)):
        steps.append(f"remove the service {service.unit_path(data_dir)}")
    if node is None and (pid := lock_holder_pid(data_dir)):
        steps.append(f"stop the supervisor (pid {pid}) and its actors")
    if node is None and cluster_name(data_dir) and is_data_dir(data_dir):
        steps.append("remove the cluster's context from your kubeconfig")
    if not is_rootless_data_dir(data_dir):
        join_cluster_namespaces(data_dir)
    else:  # joining the namespaces would create them
        steps.append(f"remove the processes, mounts and networks of {node or 'the cluster'} in its user namespace")
    with exit_on_error(purge.PurgeError, OSError):
        scopes = [purge.node_scope(data_dir, node, keeps_files=keeps_files)] if node else purge.cluster_scopes(data_dir)
        steps += purge.describe_plan(scopes)
        kept = node_data(data_dir, node) if node and keeps_files else {}
        lost = [row for row in irreplaceable_paths(data_dir, node) if row[0] not in kept]
    echo_wrapped("\n  ".join(["A purge would:", *steps]) if steps else _describe_nothing_to_purge(data_dir))
    if lost:
        echo_wrapped("\n  ".join(["These files cannot be recreated:", *format_table(lost)]))
    echo("Nothing was changed.")


def purge_cluster(data_dir: Path, timeout_s: float, *, yes: bool) -> None:
    if has_provider(data_dir):
        from kubus.cli.provider import lifecycle

        lifecycle.purge(data_dir, functools.partial(confirm_deletion, data_dir, yes=yes))
        return
    from kubus.cluster.purge.data_files import has_volume_data

    is_ordinary_user = not is_root()  # joining a user namespace changes the user ID to 0
    kept_cache = describe_kept_cache(data_dir)
    join_cluster_namespaces(data_dir, files_only=True)
    confirm_deletion(data_dir, lambda: not is_being_purged(data_dir) and has_volume_data(data_dir), yes=yes)
    _remove_systemd_service(data_dir)
    if pid := lock_holder_pid(data_dir):
        _stop_supervisor(data_dir, pid, timeout_s)
    with admin_lock(data_dir, Scope.MACHINE):
        kept = _retained_snapshots_notice(data_dir)
        if not is_being_purged(data_dir):
            _remove_kubeconfig_context(data_dir)
        had_namespaces = is_ordinary_user and _stop_rootless_namespaces(data_dir)
        _purge_data_dir(data_dir, had_namespaces=had_namespaces)
    remove_clusters_directory_if_empty(data_dir)
    if kept:
        echo(kept)
    if kept_cache:
        echo_wrapped(kept_cache, err=True)


def _remove_kubeconfig_context(data_dir: Path) -> None:
    if cluster_name(data_dir):
        from kubus.cluster.keys.user_kubeconfig import remove_named_cluster_context

        remove_named_cluster_context(data_dir, lambda message: echo(message, err=True))


def _retained_snapshots_notice(data_dir: Path) -> str:
    """Return a notice about the scheduled snapshots, which a purge does not delete."""
    from kubus.cluster.backup import schedule
    from kubus.cluster.up.records import recorded_config_if_readable

    try:
        directory = schedule.snapshot_directory(
            data_dir, schedule.snapshot_settings(recorded_config_if_readable(data_dir))
        )
        count = len(schedule.list_snapshots(directory))
    except OSError as error:
        return f"Scheduled snapshots, if there are any, were kept; they cannot be listed: {error}"
    if not count:
        return ""
    return (
        f"Kept {count} scheduled snapshot{'' if count == 1 else 's'} in {directory}. Snapshots contain the cluster's "
        "keys and Secrets: delete them when you no longer need them."
    )


def _purge_node(data_dir: Path, node: NodeName, *, keeps_files: bool, yes: bool) -> None:
    from kubus.cluster.backup.inventory import volume_names
    from kubus.cluster.purge import purge
    from kubus.cluster.purge.data_files import describe_kept_node_data, has_volume_data

    with exit_on_error(purge.PurgeError, OSError):
        purge.check_node_is_stopped(data_dir, node)
        _print_images(data_dir, node)
        if not keeps_files and _print_files_of_node(data_dir, node) and not yes:
            _confirm("--keep-files keeps them.", lambda: has_volume_data(data_dir, node))
        with admin_lock(data_dir, Scope.MACHINE), progress.waiting(f"Removing the containers and files of {node}"):
            failures = purge.purge_node(data_dir, node, keeps_files=keeps_files)
        if failures:
            fail("could not remove everything:\n  " + "\n  ".join(failures))
        kept = describe_kept_node_data(data_dir, node)
    removed = "containers and images" if keeps_files else "local data"
    echo(f"Removed the {removed} of {node}. If its Node object remains, run `kubectl delete node {node}`.")
    if kept:
        echo_wrapped(kept)
    if volume_names(data_dir):
        echo(f"The volumes in {data_dir / 'volumes'} were kept: they belong to the machine, not to one node.")


def _remove_systemd_service(data_dir: Path) -> None:
    """Uninstall the systemd service, which would otherwise start a new cluster at the next boot."""
    from kubus.cluster.machine import service

    try:
        path = service.uninstall(data_dir)
    except service.ForeignUnitError as error:
        echo(f"Warning: {error}", err=True)
        return
    except service.ServiceError as error:
        fail(str(error))
    if path is not None:
        echo(f"Removed {path}.")


def _stop_supervisor(data_dir: Path, pid: int, timeout_s: float) -> None:
    from kubus.bus.errors import Unavailable
    from kubus.cli.running_cluster import open_bus_client, supervisor_endpoint
    from kubus.runtime.supervisor.messages import StopRequest
    from kubus.runtime.supervisor.rundir import find_run_dir

    begun = time.monotonic()
    with progress.waiting("Stopping the actors"):
        with open_bus_client() as blocking:
            try:
                blocking.request(supervisor_endpoint(find_run_dir(data_dir)), StopRequest())
            except Unavailable:  # the supervisor is still starting, or died during startup and left a short-lived child
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGTERM)
        while lock_holder_pid(data_dir) == pid:
            if time.monotonic() - begun > timeout_s:
                fail(f"the supervisor (pid {pid}) is still stopping after {timeout_s:g} s")
            time.sleep(POLL_INTERVAL_S)  # another process's lock can only be polled
    echo(f"Stopped in {time.monotonic() - begun:.2f} s.")


def _stop_rootless_namespaces(data_dir: Path) -> bool:
    """Kill every process of a rootless cluster, even if its data directory is gone. Return whether there were any."""
    if sys.platform != "linux" or lock_holder_pid(data_dir):
        return False
    from kubus.cluster.rootless import namespaces

    with progress.waiting("Stopping RootlessKit"), exit_on_error(namespaces.RootlessError):
        return namespaces.stop(data_dir)


def _describe_nothing_to_purge(data_dir: Path) -> str:
    return f"Nothing to purge: {data_dir} does not exist{describe_unknown_name(data_dir)}."


def _purge_data_dir(data_dir: Path, *, had_namespaces: bool) -> None:
    from kubus.cluster.machine.disks import mount_points, user_disk_mounts
    from kubus.cluster.purge import purge

    if not had_namespaces and not path_exists(data_dir) and not purge.describe_plan(purge.cluster_scopes(data_dir)):
        echo(_describe_nothing_to_purge(data_dir))
        return
    with exit_on_error(purge.PurgeError), progress.waiting("Removing the containers, networks and files"):
        failures = purge.purge_data_dir(data_dir)
    if failures:
        fail("could not remove everything:\n  " + "\n  ".join(failures))
    echo(f"Removed {data_dir} and all resources that the cluster created.")
    for disk in sorted(user_disk_mounts(os.path.realpath(data_dir), mount_points())):
        echo(f"The disk at {disk} is empty, and still mounted.")
