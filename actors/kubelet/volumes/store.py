"""Manages a node's volume store, the directory that holds the volumes of the built-in StorageClasses. Every method
can block and raise OSError.

`kubus.api.machine.volume_store` describes the layout. Kubelets that share a data directory share the store, so changes
take a lock on it.

Earlier releases created a volume at the absolute path in its PersistentVolume, which is below the data directory of a
control-plane node. On a worker, that path can be outside the worker's own data directory. Adoption moves such a
directory into the store; containers that have it mounted do not notice the rename.
"""

import contextlib
import errno
import hashlib
import os
from pathlib import Path

from kubus.actors.kubelet.messages import VolumeCopies, VolumeCopy
from kubus.actors.kubelet.node.paths import KubeletPaths
from kubus.api.machine.data_dir_location import MACHINE_ID, recorded_location
from kubus.api.machine.volume_store import CLAIMS, DISK_IMAGE, DISKS, STORES, VOLUMES, is_volume_name, store_ids
from kubus.api.objects.local_volumes import INSTANCE_LABEL, STORE_LABEL
from kubus.path_checks import find_paths, is_directory, is_symlink, path_exists
from kubus.runtime import environment
from kubus.runtime.names import InvalidNameError, parse_volume_name
from kubus.runtime.system import deletion
from kubus.runtime.system.files import atomic_write, locked_directory, make_directory, sync_directory
from kubus.runtime.system.ownership import enclosing_data_dir

BOOT_ID_PATH = Path("/proc/sys/kernel/random/boot_id")
VOLUME_MODE = 0o777  # a Pod can run as any user
DISK_DIRECTORY_MODE = 0o700  # the kernel trusts the content of an image

# What a node's directory held when a kubelet of this release first started in it.
HISTORY_NEW_NODE = "new"  # nothing: a new node, a replaced machine or a restored snapshot
HISTORY_UPGRADED = "upgraded"  # the files of an earlier kubelet
# Upgraded, with an empty volumes/, which can be the mount point of a missing disk.
HISTORY_UPGRADED_WITH_EMPTY_STORE = "upgraded-empty"


class VolumeStore:
    def __init__(self, paths: KubeletPaths):
        self._paths = paths
        self._data_dir = paths.root.parent.parent
        self.root = self._data_dir / VOLUMES

    def path(self, name: str) -> Path:
        try:
            return self.root / parse_volume_name(name)
        except InvalidNameError as error:
            raise OSError(errno.EINVAL, str(error)) from error

    def ids(self) -> list[str]:
        return store_ids(self._data_dir)

    def labels(self) -> dict[str, str]:
        """Return the Node labels with the ID of this machine's volume directory, generating an ID if there is none."""
        if not self.ids():
            with self._locked():
                if not self.ids():
                    make_directory(self.root / STORES)
                    (self.root / STORES / environment.random_hex(8)).touch()
                    sync_directory(self.root / STORES)
        # A node with its own machine ID shares the store with the machine's other nodes all the same.
        location = recorded_location(self._data_dir) if self._paths.has_namespaces else None
        instance = _directory_identity(
            self.root / STORES, location.machine if location else _read_text_or_empty(MACHINE_ID)
        )
        return {INSTANCE_LABEL: instance} | {STORE_LABEL + store: "true" for store in self.ids()}

    def record_whether_node_was_upgraded(self) -> None:
        """Record whether an earlier release has run this node. Call this before the kubelet creates any other file."""
        if path_exists(self._paths.upgrade_history_file):
            return
        history = HISTORY_NEW_NODE
        has_files = is_directory(self._paths.logs.parent) or is_directory(self._paths.plugins_registry)
        if has_files and not self._paths.has_namespaces:
            has_volumes = is_directory(self.root) and any(map(is_volume_name, os.listdir(self.root)))
            was_empty = is_directory(self.root) and not has_volumes and not self.ids()
            history = (
                HISTORY_UPGRADED_WITH_EMPTY_STORE
                if was_empty or self._was_volumes_dir_empty_after_upgrade()
                else HISTORY_UPGRADED
            )
        make_directory(self._paths.root)
        atomic_write(self._paths.upgrade_history_file, history)

    def create(self, name: str, claim: str, mode: int = VOLUME_MODE) -> None:
        """Create the directory of a volume, unless it already exists."""
        path = self.path(name)
        with self._locked():
            if not is_directory(path):
                path.unlink(missing_ok=True)  # a link whose target is lost
                partial = self.root / f".new-{name}"
                partial.mkdir(exist_ok=True)
                partial.chmod(mode)
                partial.rename(path)
                sync_directory(self.root)
        self.record_claim(name, claim)

    def create_disk(self, name: str, claim: str, capacity_bytes: int) -> None:
        """Create a virtual disk, unless it already exists. A failure leaves nothing behind."""
        from kubus.node import disk_images  # most nodes never have one

        disk_images.check_supported()
        self.create(name, claim, DISK_DIRECTORY_MODE)
        try:
            disk_images.create(self.path(name) / DISK_IMAGE, capacity_bytes, VOLUME_MODE)
        except OSError:
            if not any(self.path(name).iterdir()):
                self.path(name).rmdir()
                (self.root / CLAIMS / name).unlink()
            raise

    def grow_disk(self, name: str, capacity_bytes: int) -> bool:
        """Enlarge a virtual disk. Return False if that has to wait until it is unmounted."""
        from kubus.node import disk_images

        disk_images.check_supported()
        return disk_images.grow(self.path(name) / DISK_IMAGE, capacity_bytes)

    def record_claim(self, name: str, claim: str) -> None:
        if _read_text_or_empty(self.root / CLAIMS / name) != claim:
            with self._locked():
                make_directory(self.root / CLAIMS)
                atomic_write(self.root / CLAIMS / name, f"{claim}\n")

    def record_disk(self, name: str) -> None:
        make_directory(self.root / DISKS)
        (self.root / DISKS / name).touch()

    def find(self, name: str, legacy_path: Path) -> VolumeCopies:
        """Return the directories on this machine that may hold a volume's data. `legacy_path` is its PersistentVolume's
        path.

        If there are several, empty directories are omitted, because an earlier release created them in place of the
        data.
        """
        boot_id = _read_text_or_empty(BOOT_ID_PATH)
        with self._locked():
            found = [
                VolumeCopy(str(path), _directory_identity(path, boot_id), not any(path.iterdir()))
                for path in self._possible_data_directories(name, legacy_path)
            ]
        copies = [copy for copy in found if not copy.is_empty] or found[:1]
        return VolumeCopies(
            copies, self._read_upgrade_history() == HISTORY_UPGRADED and (bool(found) or not is_directory(legacy_path))
        )

    def adopt(self, name: str, legacy_path: Path, chosen: Path) -> None:
        """Move a volume's data from `chosen` to its standard path. Other data at that path is renamed and kept."""
        path = self.path(name)
        with self._locked():
            if is_directory(path) and (not path_exists(chosen) or path.samefile(chosen)):
                return  # in the store already, perhaps through an earlier call
            if chosen not in self._possible_data_directories(name, legacy_path):
                raise OSError(errno.ENOENT, f"{chosen} is not a directory of volume {name}")
            if is_symlink(path) or (is_directory(path) and any(path.iterdir())):
                path.rename(self.root / f"{name}.unused-{environment.random_hex(3)}")
            elif is_directory(path):
                path.rmdir()
            _move_or_link(chosen, path)

    def delete(self, name: str, legacy_path: Path | None) -> None:
        """Delete a volume's files, including `legacy_path` if an earlier release created the volume there."""
        path = self.path(name)
        found = [] if legacy_path is None else self._possible_data_directories(name, legacy_path)
        outside = [each for each in found if each != path]
        for each in (*outside, path):
            target = each.resolve()
            # A link to a directory with another name was not created by Kubus.
            if target.name == name and is_directory(target) and not self._is_volume_of_another_cluster(target):
                deletion.remove_tree(target, inside=target.parent)
            each.unlink(missing_ok=True)
        for records in (DISKS, CLAIMS):
            (self.root / records / name).unlink(missing_ok=True)
        sync_directory(self.root)

    def _is_volume_of_another_cluster(self, directory: Path) -> bool:
        """A fork and a restored cluster have the same volume names as their original."""
        owner = enclosing_data_dir(directory.parent)
        return owner is not None and owner != self._data_dir.resolve() and bool(find_paths(owner, "nodes/*/"))

    def _possible_data_directories(self, name: str, legacy_path: Path) -> list[Path]:
        path = self.path(name)
        found = [path] if is_directory(path) else []
        if self._is_legacy_volume_directory(name, legacy_path) and not (found and path.samefile(legacy_path)):
            found.append(legacy_path)
        return found

    def _is_legacy_volume_directory(self, name: str, legacy_path: Path) -> bool:
        """Return whether an earlier release on this node may have created the volume at the path `legacy_path`.

        A restored cluster has the same PersistentVolumes as its original, but new node directories. A data directory
        that has nodes serves its own volumes, whichever cluster it belongs to.
        """
        if (
            self._read_upgrade_history() == HISTORY_NEW_NODE
            or legacy_path.parts[-2:] != (VOLUMES, name)
            or not is_directory(legacy_path)
        ):
            return False
        return not find_paths(legacy_path.parents[1], "nodes/*/")

    def _read_upgrade_history(self) -> str:
        return _read_text_or_empty(self._paths.upgrade_history_file) or HISTORY_NEW_NODE

    def _was_volumes_dir_empty_after_upgrade(self) -> bool:
        """Return whether another kubelet in this data directory found the volume store empty after an upgrade.

        That kubelet may have started first and already assigned an ID to the empty store.
        """
        siblings = find_paths(self._paths.root.parent, f"*/{self._paths.upgrade_history_file.name}")
        return any(_read_text_or_empty(path) == HISTORY_UPGRADED_WITH_EMPTY_STORE for path in siblings)

    def _locked(self) -> contextlib.AbstractContextManager[None]:
        make_directory(self.root)
        return locked_directory(self.root)


def _move_or_link(source: Path, target: Path) -> None:
    """Rename a directory, or symlink it if it is on another file system, because a copy would miss a Pod's writes."""
    try:
        if is_symlink(source):
            target.symlink_to(source.resolve())
        else:
            source.rename(target)
            sync_directory(source.parent)
    except OSError as error:
        if error.errno not in (errno.EXDEV, errno.EBUSY):  # EBUSY: the directory is a mount point
            raise
        target.symlink_to(source)
    sync_directory(target.parent)


def _directory_identity(directory: Path, scope: str) -> str:
    """Return an identifier by which two nodes can detect that they share a directory. A copy has another identifier."""
    status = directory.stat()
    return hashlib.sha256(f"{scope} {status.st_dev} {status.st_ino}".encode()).hexdigest()[:16]


def _read_text_or_empty(path: Path) -> str:
    try:
        return path.read_text().strip()
    except FileNotFoundError:
        return ""
