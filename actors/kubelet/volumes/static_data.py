"""Checks that a node still has the data of a hostPath or local PersistentVolume. Methods block, and raise OSError.

A new private node has empty directories such as /mnt, and node agents create more of them. An empty directory there is
the volume only if the node has a marker for it. The markers are in the node's root directory, so they are saved, kept
and lost together with the data.

A node that has not written to a volume gets whatever it has at the path, if the access modes allow several nodes or the
path is not private to a node. A blank block device is the exception: once any node has written to its volume, Pods
wait.
"""

import os
from pathlib import Path
from typing import TYPE_CHECKING

from kubus.actors.kubelet.node.paths import KubeletPaths
from kubus.actors.kubelet.volumes import container_files
from kubus.actors.kubelet.volumes.node_filesystem import NodeFilesystem
from kubus.api.objects import static_volumes
from kubus.api.objects.volume_matching import annotations
from kubus.node.standard_paths import USED_VOLUMES_DIR
from kubus.path_checks import is_block_device, is_directory, path_exists
from kubus.runtime.system.files import make_directory, sync_directory

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import PersistentVolume, Pod


class StaticVolumeData:
    def __init__(self, paths: KubeletPaths, filesystem: NodeFilesystem | None) -> None:
        self._paths, self._filesystem = paths, filesystem
        self._is_private = paths.has_private_root or filesystem is not None

    def exists(self, path: Path) -> bool:
        return path_exists(self._locate(path))

    def block_device(self, path: Path) -> Path | None:
        """Return the block device that a path of the node leads to, if any."""
        found = self._locate(path)
        return found if is_block_device(found) else None

    def admit(self, pod: Pod, volume: PersistentVolume) -> str:
        """Return why a Pod must not start on a volume. Otherwise record that the volume is used, and return ""."""
        node, path = self._paths.root.name, Path(static_volumes.data_path(volume))
        container_files.share(self._paths, path)  # the user may have put the files back with `docker cp`
        marker = self._locate(USED_VOLUMES_DIR / volume["metadata"]["uid"])
        lacks_marker = self._is_private and not path_exists(marker)
        was_written_here = node in static_volumes.written_on(volume) or static_volumes.has_written(pod, volume)
        is_given_up = static_volumes.LOST_UNTIL in annotations(volume)
        if holders := [node] if was_written_here else static_volumes.pinned_nodes(volume):
            has_run = path_exists(self._paths.containers(pod["metadata"]["uid"]))  # earlier releases left no markers
            if not self.exists(path) or (lacks_marker and not has_run and _is_empty_directory(self._locate(path))):
                remedy = "Put the files back" if was_written_here else "Run the Pod there"
                reason = f"it was written on node {', '.join(holders)}, and {node} has nothing in {path}. {remedy}"
                return static_volumes.missing_data_message(volume, reason)
        elif is_given_up and _needs_existing_directory(volume) and not self.exists(path):
            missing = self._locate(path)
            if not os.path.realpath(missing).startswith("/dev/"):  # a link can lead to a device that is not attached
                make_directory(missing, 0o755)  # the user has asked for an empty volume
        if lacks_marker:
            make_directory(marker.parent)
            marker.touch()
            sync_directory(marker.parent)
        return ""

    def blank_device_message(self, pod: Pod, volume: PersistentVolume) -> str:
        """Return why a Pod must wait if the device of a local volume is blank, or "" if it may be formatted."""
        node, path = self._paths.root.name, static_volumes.recorded_path(volume)
        holders = static_volumes.written_on(volume) or ([node] if static_volumes.has_written(pod, volume) else [])
        reason = f"it was written on node {', '.join(holders)}, and {path} on {node} is blank. Attach the original disk"
        return static_volumes.missing_data_message(volume, reason) if holders else ""

    def _locate(self, path: Path) -> Path:
        return path if self._filesystem is None else self._filesystem.resolve(str(path)).path


def _needs_existing_directory(volume: PersistentVolume) -> bool:
    return "local" in volume["spec"] or volume["spec"]["hostPath"].get("type") == "Directory"


def _is_empty_directory(path: Path) -> bool:
    if not is_directory(path):
        return False
    with os.scandir(path) as entries:
        return next(entries, None) is None
