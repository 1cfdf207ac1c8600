"""The files of a purge: whether a directory may be purged, and the order in which its files are deleted.

The order makes a purge repeatable after it was killed at any point. The ownership marker is deleted last, and before it
the files that a repeated purge reads.
"""

import os
from collections.abc import Collection
from pathlib import Path

from kubus.api.machine import data_dir_location, state_inventory
from kubus.api.machine.volume_store import list_volumes
from kubus.cluster.machine.disks import (
    entries_left_to_purge,
    is_deleted_except_container_mounts,
    mount_points,
    user_disk_mounts,
)
from kubus.cluster.up.records import CONFIG_RECORD
from kubus.runtime.names import NodeName
from kubus.runtime.supervisor import datadir
from kubus.runtime.system import deletion
from kubus.runtime.system.files import sync_directory
from kubus.runtime.system.full_disk import is_disk_full_error
from kubus.runtime.system.ownership import (
    LOCK_FILE,
    MARKER_FILE,
    PURGE_MARKER_FILE,
    enclosing_data_dir,
    find_data_dir_below,
    is_being_purged,
    is_data_dir,
)

# In this order. They say which networks are the cluster's, whether it is a copy, and where its nodes run.
DELETED_LAST = (
    *(CONFIG_RECORD, data_dir_location.RECORD, datadir.PROVIDER_RECORD, datadir.ROOTLESS_DIR),
    *(LOCK_FILE, PURGE_MARKER_FILE),
)


def why_not_purgeable(path: Path) -> str:
    """Return why a purge must not delete the directory at this real path, or an empty string. Raises OSError."""
    if not path.exists():
        return ""
    if not is_data_dir(path):
        if (owner := enclosing_data_dir(path)) is not None:
            return f"{path} is not a Kubus data directory: it is a part of {owner}"
        if datadir.is_empty_data_dir(path) or is_deleted_except_container_mounts(path, mount_points()):
            return ""
        return f"{path} is not a Kubus data directory: it has no file named {MARKER_FILE}"
    if nested := _find_nested_cluster(path):
        return f"{path} contains the data directory of another cluster; move or purge {nested} first"
    return ""


def _find_nested_cluster(path: Path) -> Path | None:
    for name in undeclared_paths(path):
        if nested := find_data_dir_below(path / name):
            return nested
    # A dedicated disk invites a second cluster. A cluster that runs in a Pod has recorded its path in the container.
    for nested in (entry for name in datadir.MOUNT_POINT_NAMES for entry in (path / name).glob("*")):
        if is_data_dir(nested) and nested.resolve() == nested and data_dir_location.previous_path(nested) is None:
            return nested
    return None


def undeclared_paths(data_dir: Path) -> list[str]:
    """Return the relative paths that a purge deletes although Kubus did not create them. Raises OSError."""
    real = data_dir.resolve()
    names = [name for name, entry in state_inventory.scan(real) if entry is state_inventory.UNDECLARED]
    return [name for name in names if (real / name).parent.resolve().is_relative_to(real)]  # a purge follows no link


def irreplaceable_paths(data_dir: Path, node: NodeName | None) -> list[tuple[str, str]]:
    """Return the paths of a cluster or one node that cannot be recreated, each with a description. Raises OSError."""
    rows = []
    for path, entry in state_inventory.scan(data_dir, "" if node is None else f"nodes/{node}"):
        if entry.saved is state_inventory.Saved.WITH_VOLUMES:
            rows += [(f"{path}/{volume.name}", f"volume {volume.claim}") for volume in list_volumes(data_dir)]
        elif not entry.is_recreatable:
            rows.append((path, entry.description))
    real = data_dir.resolve()
    return [row for row in rows if (real / row[0]).resolve().is_relative_to(real)]  # a purge follows no link


def files_left(path: Path) -> list[Path]:
    """Return the topmost paths that a purge of a tree has yet to delete."""
    disks = _disks_to_keep(path)
    is_top_level = path.parent == path.parent.parent  # such as /data, which Kubus may not have created
    return entries_left_to_purge(path, {*disks, str(path)} if is_top_level else disks)


def remove_except_disks(path: Path, *, inside: Path) -> None:
    """Delete a tree. Disks that the user mounted for the cluster are emptied, and stay mounted. Raises OSError."""
    deletion.check_owned(path, inside=inside)
    _check_unmounted(path)
    for entry in files_left(path):
        deletion.remove_tree(entry, inside=inside)


def remove_data_dir(path: Path) -> None:
    """Delete a data directory. Raises OSError."""
    if reason := why_not_purgeable(path):
        raise deletion.NotOwnedError(path, reason)
    if not path.exists():
        return
    _check_unmounted(path)
    if is_data_dir(path):
        _mark_as_being_purged(path)
    remaining = files_left(path)
    entries = sorted(path.iterdir()) if remaining == [path] else remaining
    order = {path / name: position for position, name in enumerate(DELETED_LAST, 1)}
    for entry in sorted(entries, key=lambda entry: order.get(entry, 0)):
        deletion.remove_tree(entry, inside=path)
    if remaining == [path]:
        path.rmdir()


def mark_if_deleted_by_hand(path: Path) -> None:
    """Mark a directory that only its container mounts identify, before a purge unmounts them. Raises OSError."""
    if is_deleted_except_container_mounts(path, mount_points()):
        (path / PURGE_MARKER_FILE).touch(0o600)


def _mark_as_being_purged(path: Path) -> None:
    """Keep the cluster from starting. A start takes the lock and then checks the marker; this does the reverse."""
    if is_being_purged(path):
        return
    try:
        (path / MARKER_FILE).touch(0o600)  # earlier releases have none
    except OSError as error:
        if not is_disk_full_error(error) or datadir.lock_holder_pid(path):
            raise
        os.rename(path / LOCK_FILE, path / MARKER_FILE)  # needs no free inode
    os.rename(path / MARKER_FILE, path / PURGE_MARKER_FILE)
    if pid := datadir.lock_holder_pid(path):
        os.rename(path / PURGE_MARKER_FILE, path / MARKER_FILE)
        raise deletion.NotOwnedError(path, f"a cluster has started there (pid {pid})")
    sync_directory(path)


def _disks_to_keep(path: Path) -> Collection[str]:
    return user_disk_mounts(str(enclosing_data_dir(path) or path), mount_points())


def _check_unmounted(path: Path) -> None:
    """Refuse a tree with a foreign mount before any of its files is deleted."""
    disks = _disks_to_keep(path)
    for point in deletion.mounts_below(path):
        if str(point) not in disks:
            raise deletion.NotOwnedError(path, f"{point} is still mounted")
