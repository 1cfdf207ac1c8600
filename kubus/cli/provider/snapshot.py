"""`kubus snapshot save` and `restore` for a cluster whose nodes are containers. One file holds all machines."""

import os
from pathlib import Path

import click

from kubus import progress
from kubus.actors.state.snapshots.archive import Archive
from kubus.cli.provider.invocation import Invocation
from kubus.cli.provider.lifecycle import exit_on_provider_error, print_note
from kubus.cli.shared_options import check_output_path, echo, exit_on_error, fail
from kubus.cli.snapshot_contents import KeptVolumes, print_contents, print_restored
from kubus.cluster import exits
from kubus.cluster.backup import inventory, unclaimed_volumes
from kubus.cluster.backup.snapshot_restore import (
    RestoreError,
    check_is_same_cluster,
    persistent_volumes_in,
    read_snapshot,
)
from kubus.cluster.provider import lifecycle, restoration, snapshots
from kubus.cluster.provider.contents import Volumes
from kubus.images.stale_builds import scratch_directory

MACHINE_OPTIONS = ("config", "only", "state_from", "volumes_only")  # the restore chooses them for each container


def save(call: Invocation) -> int:
    """The lock keeps the machines as they are. The API objects are saved first, as on one machine."""
    output = Path(call.values["file"])
    check_output_path(output, snapshots.is_snapshot_of_containers)
    with (
        lifecycle.locked(call.data_dir, print_note) as cluster,
        exit_on_error(RestoreError, OSError),
        scratch_directory(call.data_dir) as scratch,
        open(os.devnull, "wb") as summaries,  # each would list the volumes of the others as left out
    ):
        cluster.check_has_one_config()
        machines = cluster.record.machines
        for machine in machines:
            call.container(machine)  # fails before any Pod is paused
        files = {machine.name: scratch / snapshots.member_name(machine.name) for machine in machines}
        for machine in machines:
            call.values["file"] = str(files[machine.name])
            if failure := call.run(machine, output=summaries):
                fail(f"{output} was not written, because {machine.name} was not saved", failure)
        archives = list(map(read_snapshot, files.values()))
        left_out = cluster.data_outside_snapshots()
        with progress.waiting(f"Writing {output}"):
            snapshots.pack(output, cluster.record, files, left_out)
        size = inventory.format_size(sum(file.stat().st_size for file in files.values()))
        echo(f"Saved {output}: revision {archives[0].manifest.revision}, {', '.join(files)}, {size}.")
        contents = snapshots.merge_inventories([each.manifest.inventory for each in archives], left_out)
        print_contents(contents, persistent_volumes_in(archives[0]), "Included", "Not included", contents.has_images)
    if output.resolve().is_relative_to(call.data_dir.resolve()):
        print_note(f"Warning: {output} is inside the data directory, so a purge deletes it.")
    return exits.OK


def restore(file: Path, data_dir: Path, *, has_images: bool) -> None:
    """Restore the snapshot of a cluster in containers, or exit."""
    with exit_on_provider_error(), exit_on_error(RestoreError, OSError):
        _refuse_machine_options(click.get_current_context())
        with snapshots.unpacked(file) as snapshot:
            with progress.waiting(f"Reading {file}"):
                archives = list(map(read_snapshot, snapshot.files.values()))  # finds damage before anything is created
            check_is_same_cluster(archives[0], data_dir)
            volumes = restoration.restore(snapshot, data_dir, print_note, has_images=has_images)
            manifest = archives[0].manifest
            echo(f"Restored {manifest.cluster} as of {manifest.saved_at}, revision {manifest.revision}, to {data_dir}:")
            echo(f"  containers: {', '.join(snapshot.files)}")
            _print_restored(archives, snapshot.left_out, volumes, has_images=has_images)
    echo("Start it with `kubus up`.")


def _refuse_machine_options(context: click.Context) -> None:
    for name in filter(context.params.get, MACHINE_OPTIONS):
        fail(f"--{name.replace('_', '-')} is not available for a cluster whose nodes are containers", exits.USAGE)


def _print_restored(
    archives: list[Archive], left_out: dict[str, str], volumes: list[Volumes], *, has_images: bool
) -> None:
    contents = snapshots.merge_inventories([each.manifest.inventory for each in archives], left_out)
    kept = KeptVolumes(
        {name: size for each in volumes for name, size in each.sizes.items()},
        {name: claim for each in volumes for name, claim in each.claims.items()},
        unclaimed_volumes.claimed_names(archives[0]),
    )
    known = persistent_volumes_in(archives[0])
    print_restored(contents, known, kept, has_images=has_images and contents.has_images, is_in_place=bool(volumes))
    if volumes:
        echo("The replaced data is in the directory replaced/ of each machine's Docker volume.")
        if contents.has_volumes:
            echo("It has the only copy of what was written to the restored volumes after the snapshot.")
