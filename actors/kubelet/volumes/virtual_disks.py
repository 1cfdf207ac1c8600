"""Mounts virtual disks in the directories of their Pods. This module is loaded when the first Pod has one.

A mount is removed with its Pod's directory, like any other. A mount whose file system has failed or lost power is
replaced when the Pod's volumes are next prepared, so the recovery is the same if the kubelet has died meanwhile.
"""

import os
from pathlib import Path
from typing import TYPE_CHECKING

from kubus.actors.kubelet.volumes.claims import VirtualDisk
from kubus.node import disk_images
from kubus.path_checks import is_directory
from kubus.runtime.linux.loop import LoopFileSystem
from kubus.runtime.system import deletion

if TYPE_CHECKING:
    from structlog.typing import FilteringBoundLogger


def is_usable(disk: VirtualDisk, target: Path) -> bool:
    """Return whether a disk is mounted and works. Raises OSError if something else is mounted in its place."""
    if (file_system := LoopFileSystem.if_mounted(target, disk.image)) is None:
        return False
    with file_system:
        return file_system.failure() is None


def ensure_mounted(disk: VirtualDisk, target: Path, pod_directory: Path, log: FilteringBoundLogger) -> None:
    """Mount a disk for a Pod unless it is usable. Can block. Raises OSError."""
    if is_usable(disk, target):
        disk_images.update_mount_options(disk.image, target)
        return
    disk_images.check_supported()
    _remove_dead_mounts(target, pod_directory)
    try:
        disk_images.grow(disk.image, disk.capacity_bytes)
    except OSError as error:  # the Pod can run with the old size, and the controller reports this on the claim
        log.warning("cannot grow a virtual disk", image=str(disk.image), error=str(error))
    target.mkdir(parents=True, exist_ok=True)
    disk_images.mount(disk.image, target)


def _remove_dead_mounts(target: Path, pod_directory: Path) -> None:
    """Unmount a disk and its subPaths. Deleting a mount point also removes its copies in other mount namespaces."""
    if os.path.ismount(target):
        device = target.stat().st_dev
        for point in reversed(deletion.mounts_below(pod_directory, f"{os.major(device)}:{os.minor(device)}")):
            deletion.unmount(point, inside=pod_directory.resolve())
            (point.rmdir if is_directory(point) else point.unlink)()
