"""Prints what a snapshot contains and omits, for a machine or for a cluster of containers."""

from collections.abc import Mapping
from typing import TYPE_CHECKING

from kubus.cli.shared_options import echo

if TYPE_CHECKING:
    from kubus.actors.state.snapshots.archive import BackupInventory
    from kubus.cluster.backup.inventory import PersistentVolume


def print_contents(
    contents: BackupInventory,
    known: Mapping[str, PersistentVolume],
    done: str,
    omitted: str,
    has_images: bool,
) -> None:
    """Print the volumes and images that a save or restore included, and everything that it omitted."""
    from kubus.cluster.backup.inventory import format_capacity_lines, format_size_lines

    claims = contents.claims | {name: volume.claim for name, volume in known.items()}
    absent = {name: volume for name, volume in known.items() if name not in contents.volumes}
    provisioned = {name: volume for name, volume in absent.items() if volume.is_provisioned_by_kubus}
    external = {
        name: volume
        for name, volume in absent.items()
        if name not in provisioned and not volume.is_among(contents.node_files)
    }
    no_volumes = f"{omitted}: the data of these volumes (`kubus snapshot save --volumes` includes it)"
    no_node_files = f"{omitted}: these files of nodes (`kubus snapshot save --volumes` includes them)"
    images_hint = "" if contents.has_images else " (`kubus snapshot save --images` includes them)"
    no_data = "volumes on other machines; each machine saves and restores its own" if contents.nodes else "volumes"
    sections = [
        (f"{done} volumes" if contents.has_volumes else no_volumes, format_size_lines(contents.volumes, claims)),
        (
            f"{done} files of nodes" if contents.has_volumes else no_node_files,
            format_size_lines(contents.node_files, {}),
        ),
        (f"{omitted}: the data of these {no_data}", format_capacity_lines(provisioned)),
        (f"{omitted}: the data of these volumes, which Kubus does not manage", format_capacity_lines(external)),
        (
            f"{done} images" if has_images else f"{omitted}: these images{images_hint}",
            format_size_lines(contents.images, {}),
        ),
        (
            f"{omitted}: these files, which cannot be recreated",
            [f"  {path}  ({description})" for path, description in contents.left_out.items()],
        ),
    ]
    for heading, lines in sections:
        if lines:
            echo("\n".join([f"{heading}:", *lines]))
