"""The volume store of a data directory: `DATA/volumes/`, which holds the volumes of the built-in StorageClasses.

    PV-NAME/           the data of one PersistentVolume; Kubus writes nothing inside it
      kubus-disk.img   except for a virtual disk, whose directory has only this image of its file system
    .stores/ID         an empty file for each identity by which PersistentVolumes refer to this store
    .claims/PV-NAME    the volume's PersistentVolumeClaim as namespace/name, for commands that run without a cluster
    .disks/PV-NAME     an empty file for each virtual disk, because a Pod can give any file the name of an image

The identity is stored with the data, so it follows a move, a backup and a restore, and it is absent when the disk is
not mounted. Each identity is a separate file so that copying one store into another merges them.
"""

import os
from dataclasses import dataclass
from pathlib import Path

from kubus.path_checks import is_directory, is_symlink
from kubus.runtime.names import InvalidNameError, parse_volume_name
from kubus.runtime.system.deletion import share_mount_points

VOLUMES, STORES, CLAIMS, DISKS = "volumes", ".stores", ".claims", ".disks"
DISK_IMAGE = "kubus-disk.img"


@dataclass(frozen=True, slots=True)
class StoredVolume:
    name: str  # of the PersistentVolume
    claim: str  # namespace/name; empty for a volume of an earlier release that has not been migrated
    path: Path  # with symbolic links resolved: a migrated volume can be on another file system
    size_bytes: int  # of its files


def list_volumes(data_dir: Path) -> list[StoredVolume]:
    """Return the volumes in a data directory, sorted by name. The cluster does not need to be running."""
    root = data_dir / VOLUMES
    names = sorted(name for name in _list_directory(root) if is_volume_name(name) and is_directory(root / name))
    return [
        StoredVolume(name, claim_of(data_dir, name), (root / name).resolve(), size_of(root / name)) for name in names
    ]


def disk_images_in(data_dir: Path) -> list[Path]:
    """Return the images of the virtual disks in a data directory."""
    images = (directory / DISK_IMAGE for directory in data_dir.glob(f"{VOLUMES}/*"))
    return sorted(image for image in images if os.path.isfile(image) and not is_symlink(image))


def recorded_disks(data_dir: Path) -> list[str]:
    """Return the volumes that are virtual disks, except those that no Pod has used since release 0.8.0."""
    return _list_directory(data_dir / VOLUMES / DISKS)


def store_ids(data_dir: Path) -> list[str]:
    """Return the IDs by which PersistentVolumes refer to DATA/volumes, or [] until a kubelet has initialized it."""
    return sorted(name for name in _list_directory(data_dir / VOLUMES / STORES) if name.isascii() and name.isalnum())


def is_volume_name(name: str) -> bool:
    try:
        parse_volume_name(name)
    except InvalidNameError:
        return False
    return True


def size_of(directory: Path) -> int:
    """Return the total size of the files in a directory tree. Files may be changing or deleted during the scan."""
    total, shares = 0, set(map(str, share_mount_points()))
    for parent, children, names in os.walk(os.path.realpath(directory)):
        children[:] = [name for name in children if os.path.join(parent, name) not in shares]
        for name in names:
            try:
                status = os.lstat(os.path.join(parent, name))
                total += status.st_blocks * 512 if name == DISK_IMAGE else status.st_size
            except FileNotFoundError:
                continue
    return total


def _list_directory(directory: Path) -> list[str]:
    try:
        return os.listdir(directory)
    except FileNotFoundError:
        return []


def claim_of(data_dir: Path, name: str) -> str:
    """Return the claim of a volume as namespace/name, or "" if it has no record."""
    try:
        return (data_dir / VOLUMES / CLAIMS / name).read_text().strip()
    except FileNotFoundError:
        return ""
