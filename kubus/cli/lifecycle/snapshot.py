"""`kubus snapshot`: save the cluster to a file, and restore it."""

import os
import signal
import sys
import time
from pathlib import Path
from typing import TYPE_CHECKING

import click

from kubus import progress
from kubus.cli.admin_lock import Scope, admin_lock
from kubus.cli.parameter_types import NODE_NAME, PathType
from kubus.cli.shared_options import (
    data_dir_option,
    echo,
    exit_on_error,
    fail,
    in_cluster_namespaces,
    join_cluster_namespaces,
    prepare_real_nodes,
)
from kubus.cli.snapshot_contents import KeptVolumes, print_contents, print_restored
from kubus.cluster import exits
from kubus.cluster.named_clusters import describe_unknown_name
from kubus.path_checks import path_exists

if TYPE_CHECKING:
    from kubus.api.config import ClusterConfig
    from kubus.cluster.backup.snapshot_restore import RestorePlan
    from kubus.cluster.backup.snapshot_writer import SaveResult

SNAPSHOT_FILE = PathType(exists=True, dir_okay=False)
SCHEDULED_SAVE_ATTEMPTS = 3  # while volumes are being deleted; each attempt pauses the Pods again
STOP_GRACE_S = 10  # as with `docker stop`; `kubus down --stop-pods` gives each Pod its own grace period


@click.group("snapshot")
def command() -> None:
    """Save the cluster, and restore it.

    A snapshot contains all API objects, the cluster's keys and certificates, its config, and the files in the data
    directory that the config names. It can also contain this machine's volumes and images. Because a snapshot contains
    private keys and Secrets, restrict access to it.
    """


@command.command("save")
@click.argument("file", type=PathType(dir_okay=False))
@data_dir_option
@click.option(
    "--volumes",
    is_flag=True,
    help="Include this machine's volumes, and the files of nodes with private_host_paths. The Pods that use them "
    "are paused during the copy.",
)
@click.option("--images", is_flag=True, help="Include the container images of this machine's nodes.")
@in_cluster_namespaces
def save(file: Path, data_dir: Path, volumes: bool, images: bool) -> None:
    """Save a running or stopped cluster to FILE.

    The output lists the volumes, images and files that the snapshot does not include. If the cluster spans several
    machines, run this command on each of them.
    """
    from kubus.cluster.backup.snapshot_writer import SaveError

    with exit_on_error(SaveError):
        saved = _save_snapshot(file, data_dir.absolute(), volumes=volumes, images=images)
    _print_save_summary(file, data_dir, saved)


@command.command("verify")
@click.argument("file", type=SNAPSHOT_FILE)
def verify(file: Path) -> None:
    """Check that FILE is complete and can be restored.

    The command decrypts every API object, and reads every volume and image. It needs no cluster and changes nothing.
    The exit status is 1 if anything cannot be read, or if the snapshot was saved with volumes but one of the machine's
    volumes is missing.
    """
    from kubus.cluster.backup import inventory, verification
    from kubus.cluster.backup.snapshot_restore import RestoreError
    from kubus.cluster.provider import snapshots

    with progress.waiting(f"Verifying {file}"), exit_on_error(RestoreError, OSError):
        if snapshots.is_snapshot_of_containers(file):
            with snapshots.unpacked(file) as snapshot:
                results = list(map(verification.verify, snapshot.files.values()))
            inventories = [each.archive.manifest.inventory for each in results]
            contents = snapshots.merge_inventories(inventories, snapshot.left_out)
        else:
            results = [verification.verify(file)]
            contents = results[0].archive.manifest.inventory
    if problems := [problem for each in results for problem in each.problems]:
        fail("\n  ".join([f"{file} is incomplete:", *problems]))
    result, manifest = results[0], results[0].archive.manifest
    echo(f"Verified {file}: {manifest.cluster} as of {manifest.saved_at}, {len(result.objects)} API objects.")
    known = inventory.persistent_volumes_in_datastore(
        {key: value for key, value in result.objects.items() if key.startswith(inventory.PV_PREFIX)}
    )
    print_contents(contents, known, "Verified", "Not included", contents.has_images)
    for source in result.external_keys:
        echo(f"Warning: the objects were decrypted with {source}, which is not in the snapshot.", err=True)


@command.command("trigger")
@data_dir_option
@in_cluster_namespaces
def trigger(data_dir: Path) -> None:
    """Take a scheduled snapshot now.

    The command saves a snapshot with the settings in the config's `snapshots` section, verifies it, removes the oldest
    snapshots, and runs the command in `snapshots.hook`. An incomplete snapshot counts as a failure, and never causes
    the removal of a complete snapshot. The cluster runs this command on schedule; run it yourself to test the hook.
    """
    from kubus.cluster.backup import schedule, schedule_status
    from kubus.cluster.backup.snapshot_writer import SaveError
    from kubus.runtime.config import ConfigError

    data_dir = data_dir.absolute()
    config = _load_recorded_config(data_dir)
    settings = schedule.snapshot_settings(config)
    try:
        with admin_lock(data_dir, Scope.MACHINE):
            file = _save_scheduled_snapshot(data_dir, config)
        if settings.hook:
            with progress.waiting("Running the hook"):
                schedule.run_hook(settings, file)
        schedule_status.update_schedule_status(data_dir, error="", failed_at=0.0)
    except (SaveError, schedule.ScheduleError, ConfigError, OSError) as error:
        try:
            schedule_status.update_schedule_status(data_dir, error=str(error), failed_at=time.time())
        except OSError as second_error:
            echo(f"Warning: `kubus status` will not show this failure: {second_error}", err=True)
        fail(str(error))


def _save_scheduled_snapshot(data_dir: Path, config: ClusterConfig) -> Path:
    """Save and verify a snapshot, and apply the retention. Raises SaveError, ScheduleError, ConfigError and OSError."""
    from kubus.cluster.backup import inventory, schedule, schedule_status, verification
    from kubus.cluster.backup.snapshot_restore import RestoreError
    from kubus.cluster.up.records import recorded_local_nodes

    settings = schedule.snapshot_settings(config)
    file = schedule.next_snapshot_path(data_dir, config, recorded_local_nodes(data_dir), time.time())
    expired = schedule.prune_snapshots(file, settings.retention + 1)  # finds any only if verifications were killed
    for _ in range(SCHEDULED_SAVE_ATTEMPTS):
        saved = _save_snapshot(file, data_dir, volumes=settings.volumes, images=settings.images)
        try:
            with progress.waiting(f"Verifying {file}"):
                problems = verification.verify(file).problems
        except RestoreError as error:
            file.unlink()
            message = f"the new snapshot could not be read back, and was removed: {error}"
            raise schedule.ScheduleError(message) from error
        # If a volume vanished during the save, only another save shows whether its claim was deleted too.
        if not problems or saved.manifest.inventory.volumes.keys() <= set(inventory.volume_names(data_dir)):
            break
    if not problems:
        file = schedule.mark_complete(file)
    # Also for an incomplete snapshot: an early retry would lack the same data, and pause the Pods again.
    schedule_status.update_schedule_status(data_dir, saved_at=time.time())
    _print_save_summary(file, data_dir, saved)
    for path in (*expired, *schedule.prune_snapshots(file, settings.retention)):
        echo(f"Removed {path}.")
    if problems:
        raise schedule.ScheduleError(f"{file} did not pass verification: {'; '.join(problems)}")
    return file


@command.command("list")
@data_dir_option
def list_snapshots(data_dir: Path) -> None:
    """List the scheduled snapshots, oldest first.

    This command also works after `kubus down --purge`. The exit status is 1 if the last scheduled snapshot failed or
    one is overdue.
    """
    from kubus.cluster.backup import schedule, schedule_status
    from kubus.cluster.backup.inventory import format_size
    from kubus.cluster.up.records import recorded_config_if_readable
    from kubus.runtime.supervisor.datadir import lock_holder_pid

    try:
        directory = schedule.snapshot_directory(
            data_dir, schedule.snapshot_settings(recorded_config_if_readable(data_dir))
        )
        lines = [
            f"{path}  {format_size(path.stat().st_size)}" + ("  incomplete" if schedule.is_incomplete(path) else "")
            for path in schedule.list_snapshots(directory)
        ]
        warning = schedule_status.schedule_warning(
            schedule_status.read_schedule_status(data_dir), lock_holder_pid(data_dir), time.time()
        )
    except OSError as error:
        fail(f"cannot list the snapshots: {error}")
    echo("\n".join(lines) or f"No scheduled snapshots in {directory}.", err=not lines)
    if warning:
        fail(warning)


def _load_recorded_config(data_dir: Path) -> ClusterConfig:
    import msgspec

    from kubus.cluster.up.records import CONFIG_RECORD, config_if_started, recorded_config

    try:
        config = recorded_config(data_dir) or config_if_started(data_dir)  # the first error says what is damaged
    except (msgspec.MsgspecError, OSError) as error:
        fail(f"cannot read {data_dir / CONFIG_RECORD}: {error}")
    if config is None:
        detail = describe_unknown_name(data_dir) or ", and the directory holds no stopped cluster"
        fail(f"no Kubus cluster is running in {data_dir}{detail}", exits.NOT_RUNNING)
    return config


def _save_snapshot(file: Path, data_dir: Path, *, volumes: bool, images: bool) -> SaveResult:
    """Save a snapshot. Raises SaveError."""
    from kubus.cluster.backup import snapshot_writer
    from kubus.cluster.backup.freezer import FreezeError
    from kubus.cluster.backup.image_stores import ImageStoreError
    from kubus.runtime.config import ConfigError
    from kubus.runtime.system.full_disk import explain_full_disk
    from kubus.runtime.system.output_files import ForeignFileError

    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that temporary files are removed
    try:
        with admin_lock(data_dir, Scope.MACHINE), explain_full_disk(file.absolute()):
            config, cluster_lock = _load_recorded_config(data_dir), admin_lock(data_dir, Scope.REPAIR)
            with progress.waiting(f"Saving {file}"):
                return snapshot_writer.save(
                    file, data_dir, config, volumes=volumes, images=images, cluster_lock=cluster_lock
                )
    except ForeignFileError as error:
        message = f"{file} exists and is not a Kubus snapshot; choose another path, or remove the file first"
        raise snapshot_writer.SaveError(message) from error
    except (snapshot_writer.SaveError, FreezeError, ImageStoreError, ConfigError, OSError) as error:
        raise snapshot_writer.SaveError(f"{file} was not written: {error}") from error


def _print_save_summary(file: Path, data_dir: Path, saved: SaveResult) -> None:
    from kubus.cluster.backup.inventory import format_size

    contents = saved.manifest.inventory
    state = f"revision {saved.manifest.revision}" if contents.has_state else "keys and config of this machine"
    echo(f"Saved {file}: {state}, {format_size(file.stat().st_size)}.")
    print_contents(contents, saved.persistent_volumes, "Included", "Not included", contents.has_images)
    if file.resolve().is_relative_to(data_dir.resolve()):
        saved.warnings.append(f"{file} is inside the data directory, so `kubus down --purge` deletes it")
    for warning in saved.warnings:
        echo(f"Warning: {warning}.", err=True)


@command.command("restore")
@click.argument("file", type=SNAPSHOT_FILE)
@data_dir_option
@click.option("--config", type=PathType(), help="Config to restore with. Default: the snapshot's.")
@click.option(
    "--only", multiple=True, type=NODE_NAME, metavar="NODE", help="Restore only this node. Default: the saved nodes."
)
@click.option("--state-from", type=SNAPSHOT_FILE, help="Take the API objects from this snapshot instead of FILE.")
@click.option("--no-images", is_flag=True, help="Do not restore the container images.")
@click.option(
    "--volumes-only",
    is_flag=True,
    help="Restore only volumes and images. Use this before the machine joins a running cluster.",
)
def restore(
    file: Path,
    data_dir: Path,
    config: Path | None,
    only: tuple[str, ...],
    state_from: Path | None,
    no_images: bool,
    volumes_only: bool,
) -> None:
    """Restore FILE to a stopped cluster, or to a new data directory.

    `kubus up` then starts the cluster as it was saved, with the datastore members that had a vote. With --config, the
    restored cluster can have other members. Each member starts with the saved API objects.

    In an existing cluster, the command stops the containers, and moves the datastore and whatever else the snapshot
    replaces to DATA/replaced/. Other volumes, images and files stay. An interrupted restore can be run again.

    If the cluster spans several machines, restore each machine from its own snapshot. Pass the same snapshot to
    --state-from on every control-plane machine.
    """
    from kubus.cluster.backup import snapshot_restore
    from kubus.cluster.backup.image_stores import ImageStoreError
    from kubus.cluster.provider.snapshots import is_snapshot_of_containers
    from kubus.cluster.up.plan import load_cluster
    from kubus.runtime.config import ConfigError
    from kubus.runtime.supervisor.datadir import DISK_FULL_REMEDY, DataDirError, has_provider
    from kubus.runtime.system.full_disk import explain_full_disk

    if volumes_only and state_from is not None:
        fail("--state-from has no effect with --volumes-only, which restores no API objects", exits.USAGE)
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that a partial restore is removed
    data_dir = data_dir.absolute()
    if has_provider(data_dir) or is_snapshot_of_containers(file):
        from kubus.cli.provider import snapshot

        snapshot.restore(file, data_dir, has_images=not no_images)
        return
    try:
        loaded = load_cluster(config, lambda: _saved_config(file)) if config is not None else None
        wanted, set_keys = (loaded.value, tuple(loaded.lines)) if loaded is not None else (None, ())
        options = snapshot_restore.RestoreOptions(wanted, only, state_from, not no_images, volumes_only, set_keys)
        with progress.waiting(f"Reading {file}"):
            plan = snapshot_restore.plan_restore(file, data_dir, options)
        with progress.waiting("Stopping the containers"):
            _stop_containers(data_dir)
        if os.geteuid() != 0:  # containers' files have owners that exist only in a rootless cluster's user namespace
            _start_user_namespace(plan.config, data_dir)
        join_cluster_namespaces(data_dir)
        with (
            admin_lock(data_dir, Scope.MACHINE),
            explain_full_disk(data_dir, DISK_FULL_REMEDY),
            progress.waiting(f"Restoring {file}"),
        ):
            replaced = snapshot_restore.execute_restore(plan)
    except ConfigError as error:
        fail(str(error), exits.BAD_CONFIG)
    except (snapshot_restore.RestoreError, ImageStoreError, DataDirError, OSError) as error:
        fail(str(error))
    _print_restore_summary(plan, replaced)
    if not volumes_only:
        _warn_about_missing_keys_and_files(plan)


def _stop_containers(data_dir: Path) -> None:
    """Stop what outlives the cluster, or exit. A restored Pod would share its volume with a newer one that still runs.

    That takes a process of its own, because it ends the namespaces of a rootless cluster.
    """
    import subprocess

    from kubus.api.machine.state_inventory import nodes_with_runtime_state
    from kubus.runtime.system.command import python_subprocess_env

    if not nodes_with_runtime_state(data_dir):
        return
    words = ("down", "--stop-pods", f"--timeout={STOP_GRACE_S}", f"--data-dir={data_dir}")
    command = [sys.executable, "-P", "-m", "kubus.cli.main", *words]
    done = subprocess.run(command, capture_output=True, text=True, env=python_subprocess_env(), check=False)
    if done.returncode:
        fail(
            f"nothing was restored, because the containers did not stop: {done.stderr.strip().removeprefix('kubus: ')}"
        )


def _saved_config(file: Path) -> ClusterConfig:
    from kubus.cluster.backup.snapshot_restore import read_saved_config, read_snapshot

    return read_saved_config(read_snapshot(file))


def _warn_about_missing_keys_and_files(plan: RestorePlan) -> None:
    from kubus.cluster.backup import verification

    for path, key in plan.missing_config_files().items():
        echo(f"Warning: {key} needs {path}, which does not exist; put it there before the first start.", err=True)
    contents = plan.archive.manifest.inventory
    for node in sorted({path.partition(":")[0] for path in contents.node_files if contents.has_volumes}):
        root = plan.data_dir / "nodes" / node / "rootfs"
        if node not in plan.config.nodes:
            echo(f"Warning: the config has no node {node}; its files wait in {root.parent} for one.", err=True)
        elif path_exists(root) and not plan.config.private_host_paths:
            echo(f"Warning: without private_host_paths, Pods do not see the files in {root}.", err=True)
    for problem in verification.find_unreadable_objects(plan) if plan.here else ():
        echo(f"Warning: {problem}.", err=True)


def _start_user_namespace(config: ClusterConfig, data_dir: Path) -> None:
    from kubus.cluster.machine.node_choice import with_remedies

    if obstacle := prepare_real_nodes(
        config, data_dir, install_missing=False, report=lambda line: echo(line, err=True)
    ):
        fail(with_remedies(obstacle, "--config simulated"))


def _print_restore_summary(plan: RestorePlan, replaced: Path | None) -> None:
    from kubus.cluster.backup import inventory, unclaimed_volumes
    from kubus.cluster.up.records import last_config_path
    from kubus.runtime.cluster_time import OFFSET_FILE

    data_dir = plan.data_dir
    manifest = (plan.state if plan.here else plan.archive).manifest
    revision = f", revision {manifest.revision}" if plan.here else ""
    echo(f"Restored {manifest.cluster} as of {manifest.saved_at}{revision}, to {data_dir}:")
    if plan.here:
        echo(f"  state actors: {', '.join(plan.here)} (of {len(plan.members)} in total)")
    if plan.here and plan.here != plan.members:
        echo(f"  the other state actors must be restored from the same objects: --state-from {plan.state.path}")
    if plan.joining and not plan.volumes_only:
        echo(f"  not members in the snapshot, so they have to join: {', '.join(plan.joining)}")
    if not plan.volumes_only and path_exists(data_dir / OFFSET_FILE):
        echo("  the cluster's time is as far ahead as when it was saved")
    if not plan.has_keys and not path_exists(data_dir / "pki"):
        echo("  etcd snapshots contain no keys, so old kubeconfigs and tokens are invalid,")
        echo(f"  and Secrets can't be read unless the old pki/encryption.yaml is put into {data_dir / 'pki'} now")
    claimed = unclaimed_volumes.claimed_names(plan.state)
    kept = KeptVolumes(inventory.volume_sizes(data_dir), inventory.claims_by_volume(data_dir), claimed)
    contents, known = plan.archive.manifest.inventory, plan.persistent_volumes()
    print_restored(contents, known, kept, has_images=plan.has_images, is_in_place=replaced is not None)
    if replaced is not None:
        echo(f"The replaced data is in {replaced}. It can contain Secrets, so delete it when you no longer need it.")
        if sizes := inventory.volume_sizes(replaced):
            lines = inventory.format_size_lines(sizes, kept.claims)
            echo("\n".join(["It has the only copy of what was written to these volumes after the snapshot:", *lines]))
    is_member = any(f"state@{node}" in plan.members for node in plan.nodes)
    bundle = "" if last_config_path(data_dir) else " --bundle FILE"
    join = " --join" if (bundle and is_member) or plan.joining else ""
    echo(f"Start it with `kubus up{bundle}{join}`.")
