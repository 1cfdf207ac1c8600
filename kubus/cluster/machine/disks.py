"""Distinguishes the disks that a user mounted in a data directory from the cluster's own mounts.

The cluster mounts container and volume file systems deep under `nodes`. A user's disk is mounted at the data directory
itself or at one of its large or important subdirectories. A purge unmounts the former. It empties the latter and leaves
them mounted.
"""

import os
import re
from collections.abc import Collection, Iterable
from pathlib import Path

from kubus.path_checks import is_directory, is_symlink
from kubus.runtime.supervisor.datadir import NEW_FILESYSTEM_ENTRIES
from kubus.runtime.system.deletion import mounts_below

_NODE_DIR_PATTERN = r"nodes(/[^/]+(/(pods|logs|containerd|containerd/root))?)?"
_USER_DISK_PATTERN = re.compile(rf"actors(/[^/]+)?|pki|logs|cache|volumes|{_NODE_DIR_PATTERN}")  # in a data directory
_CONTAINER_MOUNT_PATTERN = re.compile(r"nodes/[^/]+/(containerd/state|pods|plugins)/.+")


def mount_points() -> list[str]:
    """Return the machine's mount points in mount order, or an empty list without /proc."""
    return [str(point) for point in mounts_below(Path("/"))]


def user_disk_mounts(data_dir: str, mounted: Iterable[str]) -> set[str]:
    """Return the mount points that are user-provided disks for a data directory."""
    inside = data_dir.rstrip("/") + "/"
    return {
        point
        for point in mounted
        if point == data_dir or (point.startswith(inside) and _USER_DISK_PATTERN.fullmatch(point.removeprefix(inside)))
    }


def entries_left_to_purge(path: Path, disks: Collection[str], closed: Collection[str] = ()) -> list[Path]:
    """Return the topmost files and directories under `path` that a purge has yet to delete.

    Mount points and their parents are excluded. The contents of the mounts in `disks` count, except for entries such as
    lost+found. The contents of the mounts in `closed` do not count.
    """
    if str(path) in closed or not os.path.lexists(path):
        return []
    if is_symlink(path) or not is_directory(path):
        return [path]
    if not any(Path(point).is_relative_to(path) for point in (*disks, *closed)):
        return [path]
    items = (item for item in path.iterdir() if not (str(path) in disks and item.name in NEW_FILESYSTEM_ENTRIES))
    return [left for item in sorted(items) for left in entries_left_to_purge(item, disks, closed)]


def is_deleted_except_container_mounts(path: Path, mounted: Collection[str]) -> bool:
    """Return whether `path` is a deleted data directory of which only container mounts remain."""
    inside = [point for point in mounted if Path(point).is_relative_to(path)]
    of_containers = [point for point in inside if _CONTAINER_MOUNT_PATTERN.fullmatch(os.path.relpath(point, path))]
    return bool(inside) and inside == of_containers and not entries_left_to_purge(path, (), inside)
