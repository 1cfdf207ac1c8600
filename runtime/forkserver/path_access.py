"""Access for an unprivileged user to directories that are inside another user's private directory.

Python or the data directory is often under /root, which other users cannot enter. The process then gets its own mount
namespace, in which the private directory contains only the required paths. This must run before root privileges are
dropped. Nothing changes if no private directory blocks access.
"""

import os
import stat
from collections.abc import Iterable
from pathlib import Path

from kubus.path_checks import is_directory
from kubus.runtime.linux import libc
from kubus.runtime.linux.files import open_path
from kubus.runtime.linux.libc import MS_BIND, MS_NODEV, MS_NOSUID, MS_RDONLY, MS_REC, MS_REMOUNT
from kubus.runtime.system import deletion
from kubus.runtime.system.mountinfo import MountEntry, own_mounts

# System and temporary directories, which are never unmounted.
SYSTEM_DIRECTORIES = ("/etc", "/usr", "/lib", "/lib64", "/bin", "/sbin")
TEMPORARY_DIRECTORIES = ("/tmp", "/var/tmp")


def expose_paths(places: Iterable[str], user: int, *, keeps_disks: bool = False) -> None:
    """Make directories accessible to a user, and to the group with the same ID, through a new mount namespace.

    Unrelated disks are unmounted in that namespace, unless `keeps_disks` is set. Raises OSError.
    """
    needed = [Path(place) for place in places]
    # One private directory can be inside another. A mount cannot replace the root directory.
    while (found := find_inaccessible_parents(needed, user)) and Path("/") not in found:
        _hide_private_directories(found, needed, keeps_disks)


def _hide_private_directories(found: dict[Path, list[Path]], needed: list[Path], keeps_disks: bool) -> None:
    libc.unshare_mounts()
    mounts = [] if keeps_disks else own_mounts()
    deletion.detach_in_own_namespace(unneeded_mount_points(mounts, needed))  # this namespace would keep the disks busy
    umask = os.umask(0o022)
    for private, inside in found.items():
        kept = {place: open_path(place) for place in inside}
        libc.mount("tmpfs", private, MS_NOSUID | MS_NODEV, "tmpfs", "mode=0755,size=1m")
        for place, descriptor in kept.items():
            place.mkdir(parents=True, exist_ok=True)
            libc.mount(f"/proc/self/fd/{descriptor}", place, MS_BIND | MS_REC)
            os.close(descriptor)
        libc.mount("", private, MS_REMOUNT | MS_BIND | MS_RDONLY | MS_NOSUID | MS_NODEV)
    os.umask(umask)


def unneeded_mount_points(mounts: Iterable[MountEntry], needed: Iterable[Path]) -> list[Path]:
    """Return the mount points of the disks that hold none of the `needed` directories."""
    places = [each for path in needed for each in (path, path.resolve())]
    found = []
    for mount in mounts:
        point = Path(mount.point)
        is_needed = any(place.is_relative_to(point) or point.is_relative_to(place) for place in places)
        is_system = str(point) in TEMPORARY_DIRECTORIES or any(
            point.is_relative_to(directory) for directory in SYSTEM_DIRECTORIES
        )
        if mount.source.startswith("/dev/") and not is_needed and not is_system:
            found.append(point)
    return found


def find_inaccessible_parents(places: Iterable[Path], user: int) -> dict[Path, list[Path]]:
    """Find the parent directories that prevent a user from reaching the given paths.

    The result maps each outermost such directory to the paths inside it, with outer paths first.
    """
    found: dict[Path, list[Path]] = {}
    for place in sorted({each for path in places if is_directory(path) for each in (path, path.resolve())}):
        private = next((folder for folder in reversed(place.parents) if not can_traverse(folder.stat(), user)), None)
        if private is not None and not any(outer in place.parents for outer in found.get(private, ())):
            found.setdefault(private, []).append(place)
    return found


def can_traverse(folder: os.stat_result, user: int) -> bool:
    """Return whether an unprivileged user can traverse a directory."""
    if folder.st_uid == user:
        return bool(folder.st_mode & stat.S_IXUSR)
    return bool(folder.st_mode & (stat.S_IXGRP if folder.st_gid == user else stat.S_IXOTH))
