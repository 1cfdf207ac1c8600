"""Prints what a snapshot contains and omits, for a machine or for a cluster of containers."""

from collections.abc import Collection, Mapping
from typing import TYPE_CHECKING, NamedTuple

from kubus.cli.shared_options import echo

if TYPE_CHECKING:
    from kubus.actors.state.snapshots.archive import BackupInventory
    from kubus.cluster.backup.inventory import PersistentVolume


class KeptVolumes(NamedTuple):
    """The volumes that exist after a restore."""

    sizes: Mapping[str, int]
    claims: Mapping[str, str]
    claimed: Collection[str]  # the volumes that have a claim in the snapshot


def print_restored(
    contents: BackupInventory,
    known: Mapping[str, PersistentVolume],
    kept: KeptVolumes,
    *,
    has_images: bool,
    is_in_place: bool,
) -> None:
    """Print what a restore has written, what it has kept, and what is missing."""
    from msgspec.structs import replace

    from kubus.api.objects.local_volumes import ACCEPT_DATA_LOSS
    from kubus.cluster.backup.inventory import format_size_lines

    sizes = {
        name: size for name, size in kept.sizes.items() if not contents.has_volumes or name not in contents.volumes
    }
    unclaimed = {name: size for name, size in sizes.items() if name not in kept.claimed}
    for heading, listed in (
        ("Kept volumes:", {name: size for name, size in sizes.items() if name not in unclaimed}),
        ("Kept volumes whose claims the snapshot lacks. No Pod uses them, and no controller deletes them:", unclaimed),
    ):
        if listed:
            echo("\n".join([heading, *format_size_lines(listed, kept.claims)]))
    known = {name: volume for name, volume in known.items() if name not in sizes}
    contents = replace(contents, volumes={name: size for name, size in contents.volumes.items() if name not in sizes})
    if is_in_place:  # the machine still has whatever else the snapshot left out
        known = {name: volume for name, volume in known.items() if volume.is_provisioned_by_kubus}
        images, files = contents.images if has_images else {}, contents.node_files if contents.has_volumes else {}
        contents = replace(contents, images=images, node_files=files, left_out={})
    print_contents(contents, known, "Restored", "Not restored", has_images)
    may_lack_data = not is_in_place and any(each.is_provisioned_by_kubus or each.nodes for each in known.values())
    if not contents.has_volumes and (contents.volumes or may_lack_data):
        echo("A Pod does not start while the data of its volume is missing. To continue with an empty volume:")
        echo(f"  kubectl annotate pvc NAME {ACCEPT_DATA_LOSS}=true")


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
