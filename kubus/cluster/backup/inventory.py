"""The names and sizes of volumes, for the commands that save, omit or delete them."""

import contextlib
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

import msgspec

from kubus.api.machine.volume_store import CLAIMS, VOLUMES, is_volume_name, store_ids
from kubus.api.objects.local_volumes import BUILTIN_PROVISIONERS, PROVISIONED_BY, is_unused, is_virtual_disk
from kubus.api.objects.static_volumes import data_path, written_on
from kubus.cluster.backup.file_trees import disk_usage
from kubus.path_checks import find_paths, is_directory
from kubus.runtime.supervisor.datadir import NEW_FILESYSTEM_ENTRIES

PV_PREFIX = b"/registry/persistentvolumes/"


@dataclass(frozen=True, slots=True)
class PersistentVolume:
    claim: str  # NAMESPACE/NAME; empty if the volume is unbound
    capacity: str
    is_provisioned_by_kubus: bool
    node_path: str = ""  # of a static hostPath or local volume
    nodes: tuple[str, ...] = ()  # on which Pods have written to that path
    is_virtual_disk: bool = False

    def is_among(self, node_files: Iterable[str]) -> bool:
        """Return whether the volume's data is in these files of nodes, each of which is given as NODE:PATH."""
        own = PurePosixPath(self.node_path)
        files = ((node, PurePosixPath(path)) for node, _, path in (each.partition(":") for each in node_files))
        holders = {node for node, path in files if own.is_relative_to(path) or path.is_relative_to(own)}
        return bool(self.node_path and holders) and holders >= set(self.nodes)


def list_volumes_directory(data_dir: Path) -> list[str]:
    """Return the names in DATA/volumes, which are the volumes and the hidden metadata entries."""
    directory = data_dir / VOLUMES
    return (
        sorted(path.name for path in directory.iterdir() if path.name not in NEW_FILESYSTEM_ENTRIES)
        if is_directory(directory)
        else []
    )


def volume_names(data_dir: Path) -> list[str]:
    return [name for name in list_volumes_directory(data_dir) if is_volume_name(name)]


def volume_sizes(data_dir: Path) -> dict[str, int]:
    """Return the bytes that each volume on this machine holds; -1 for a volume that cannot be read."""
    sizes = {}
    for name in volume_names(data_dir):
        try:
            sizes[name] = disk_usage(data_dir / VOLUMES, name)
        except OSError:
            sizes[name] = -1
    return sizes


def volumes_without_data(data_dir: Path) -> list[str]:
    """Return the volumes that this machine has a record of, but no directory."""
    records = find_paths(data_dir / VOLUMES / CLAIMS, "*")
    return sorted(record.name for record in records if not is_directory(data_dir / VOLUMES / record.name))


def volume_stores(data_dir: Path) -> list[str] | None:
    """Return the IDs of DATA/volumes, or None if it has none because no kubelet has run containers here."""
    ids = store_ids(data_dir)
    return ids if ids or find_paths(data_dir, "nodes/*/volume-history") else None


def claims_by_volume(data_dir: Path) -> dict[str, str]:
    """Return the PersistentVolumeClaim of each volume on this machine. Volumes from earlier releases may have none."""
    claims = {}
    for name in volume_names(data_dir):
        with contextlib.suppress(FileNotFoundError):
            claims[name] = (data_dir / VOLUMES / CLAIMS / name).read_text(errors="replace").strip()
    return claims


def persistent_volumes_in_datastore(values: Mapping[bytes, bytes]) -> dict[str, PersistentVolume]:
    """Return the PersistentVolumes in the given datastore entries, except those that no Pod has used yet."""
    found = {}
    for key, value in sorted(values.items()):
        volume = msgspec.json.decode(value) if value.startswith(b"{") else {"metadata": {}}  # it may be encrypted
        spec = volume.get("spec") or {}
        claim = spec.get("claimRef")
        if not is_unused(volume):
            found[key.removeprefix(PV_PREFIX).decode(errors="replace")] = PersistentVolume(
                f"{claim.get('namespace')}/{claim.get('name')}" if claim else "",
                str((spec.get("capacity") or {}).get("storage", "unknown")),
                (volume["metadata"].get("annotations") or {}).get(PROVISIONED_BY) in BUILTIN_PROVISIONERS,
                data_path(volume) if spec else "",
                tuple(written_on(volume)),
                is_virtual_disk(volume),
            )
    return found


def format_size(size_bytes: int) -> str:
    if size_bytes < 0:
        return "size unknown"
    for unit, factor in (("TB", 1e12), ("GB", 1e9), ("MB", 1e6), ("kB", 1e3)):
        if size_bytes >= factor:
            return f"{size_bytes / factor:.1f} {unit}"
    return f"{size_bytes} B"


def format_size_lines(sizes: Mapping[str, int], claims: Mapping[str, str]) -> list[str]:
    """Return an indented line with the name and size of each volume or image."""
    return [_format_size_line(name, format_size(size), claims.get(name, "")) for name, size in sizes.items()]


def format_capacity_lines(volumes: Mapping[str, PersistentVolume]) -> list[str]:
    return [_format_size_line(name, f"capacity {volume.capacity}", volume.claim) for name, volume in volumes.items()]


def _format_size_line(name: str, size: str, claim: str) -> str:
    return f"  {name}  {size}" + (f"  (claim {claim})" if claim else "")
