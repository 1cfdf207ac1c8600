"""Names the user's data in the Docker volumes and containers of a cluster, whether or not it runs."""

from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor

import msgspec

from kubus.cluster.provider import container_layer
from kubus.cluster.provider.docker import ProviderError
from kubus.cluster.provider.record import FIRST_WITH_PRIVATE_NODES, Record
from kubus.cluster.provider.resources import Creator
from kubus.runtime.release import is_older
from kubus.runtime.system.deletion import DockerKind

LISTING = ("-m", "kubus.cluster.provider.volume_listing")
# The image of release 0.7.0 lacks that module. Its volumes have the files of a node only after the node's removal.
FORMER_LISTING = """
from pathlib import Path
from kubus.cluster.backup.inventory import claims_by_volume, format_size_lines, volume_sizes
files = [f"{root.parent.name}:/  (all hostPath and local volumes)" for root in Path().glob("nodes/*/rootfs")]
print(*format_size_lines(volume_sizes(Path.cwd()), claims_by_volume(Path.cwd())), *files, sep="\\n")
"""
MAX_LISTINGS = 4  # at one time; each starts a container


class Volumes(msgspec.Struct, frozen=True):
    """The PersistentVolumes in one Docker volume, which `volume_listing --json` prints."""

    sizes: dict[str, int]
    claims: dict[str, str]
    has_data: bool  # in these or in any other volumes of Pods


def volumes_in(creator: Creator, volume: str) -> Volumes:
    """Raises ProviderError, also if the image is of an earlier release."""
    output = creator.run_in_volume(volume, "python", "-P", *LISTING, "--json")
    try:
        return msgspec.json.decode(output, type=Volumes)
    except msgspec.DecodeError as error:
        raise ProviderError(f"cannot list the volumes in the Docker volume {volume}: {error}") from error


def of_objects(creator: Creator, record: Record, objects: Mapping[DockerKind, list[str]]) -> dict[str, list[str]]:
    """Return the data by "KIND NAME". What cannot be read is named as such, so that it does not prevent a purge."""

    def describe(kind: DockerKind, name: str) -> list[str]:
        try:
            if kind == "volume":
                return _in_volume(creator, record, name)
            return _in_container(record, name) if kind == "container" else []
        except ProviderError as error:
            return [f"any PersistentVolumes, hostPath and local volumes in it, which cannot be listed: {error}"]

    with ThreadPoolExecutor(MAX_LISTINGS) as threads:
        listings = {
            f"{kind} {name}": threads.submit(describe, kind, name) for kind in objects for name in objects[kind]
        }
    return {name: listing.result() for name, listing in listings.items()}


def outside_snapshots(creator: Creator, record: Record) -> dict[str, str]:
    """Return the data that the snapshots of the machines do not see, with the reasons. Raises ProviderError."""
    removed = sorted(set(creator.existing("volume")) - set(map(record.volume, record.machines)))
    found = of_objects(creator, record, {"container": creator.existing("container"), "volume": removed})
    return {
        line: f"in the Docker {name}{' of a removed node' if name.startswith('volume') else ''}"
        for name, lines in found.items()
        for line in lines
    }


def _in_volume(creator: Creator, record: Record, volume: str) -> list[str]:
    listing = ("-c", FORMER_LISTING) if is_older(record.release, FIRST_WITH_PRIVATE_NODES) else LISTING
    output = creator.run_in_volume(volume, "python", "-P", *listing).decode(errors="replace")
    return [line.strip() for line in output.splitlines() if line]


def _in_container(record: Record, container: str) -> list[str]:
    """The volume of a private node has the files of all its Pods, or placeholders with their names."""
    return [
        f"{machine.name}:{path}"
        for machine in record.machines
        if record.container(machine) == container and not machine.has_files_in_volume
        for path in container_layer.added_paths(container, record)
    ]
