"""Applies the inventory to a data directory: which files a snapshot stores, and which it names as left out."""

import contextlib
import os
import stat
from collections.abc import Collection
from dataclasses import dataclass, field
from pathlib import Path

from kubus.actors.state.snapshots.archive import StoredFile
from kubus.api.config import ClusterConfig
from kubus.api.machine import state_inventory
from kubus.api.machine.config_files import NamedFile, named_files, path_in_data_dir
from kubus.api.machine.state_inventory import (
    AUDIT_LOG,
    IMAGE_RECORDS,
    NODE_LOGS,
    NODE_ROOT,
    REGISTRY_HOSTS,
    UNDECLARED,
    Saved,
    StatePath,
    Use,
)
from kubus.cluster.node_namespaces.user_files import user_paths
from kubus.cluster.placement import local_nodes
from kubus.cluster.up.records import CONFIG_RECORD
from kubus.containerd.registries import is_generated_directory
from kubus.path_checks import is_symlink, path_exists
from kubus.runtime.system.deletion import share_mount_points
from kubus.runtime.system.output_files import PARTIAL_SUFFIX

MAX_FILE_BYTES = 32 << 20  # a file must fit into one frame of the archive; a larger one is named as left out
MAX_CONFIG_FILES_BYTES = 256 << 20  # all files are in memory at once; the rest are named as left out
IMAGE_RECORDS_DIR = Path(IMAGE_RECORDS.pattern).name  # in an archive: the merged records of all nodes


@dataclass
class SavedFiles:
    """All paths in the data directory are relative to it."""

    files: dict[str, StoredFile] = field(default_factory=dict)
    config_files: set[str] = field(default_factory=set)  # those of `files` that the config names
    left_out: dict[str, str] = field(default_factory=dict)  # descriptions by path


def may_store_config_file(path: str) -> bool:
    """Return whether a restore can create this path without writing into what Kubus manages in another way."""
    entry = state_inventory.classify(path)
    return entry is UNDECLARED or entry.saved is Saved.AS_FILES


def collect_files(data_dir: Path, config: ClusterConfig, here: Collection[str], *, images: bool) -> SavedFiles:
    """Read the files for a snapshot, and list the state that neither they nor its other parts cover. Raises OSError."""
    collector, nodes = _Collector(data_dir), local_nodes(config, here)
    roles = {"", *(role for node in nodes.values() for role in node.roles)}
    for file in named_files(config, data_dir, here):
        if file.declaration.role in roles or os.path.lexists(file.path):
            collector.add_config_file(file)
    collector.store(CONFIG_RECORD)
    for path, entry in state_inventory.scan(data_dir):
        parts = Path(path).parts
        if entry.saved is Saved.AS_FILES:
            collector.store(path)
        elif entry.saved is Saved.WITH_IMAGES and len(parts) > 2 and parts[1] not in nodes:
            collector.leave_out(path, entry)  # of a node that is no longer in the config
        elif entry is IMAGE_RECORDS and images:
            collector.store_image_records(path)
        elif entry.saved is Saved.NEVER and not entry.is_recreatable:
            collector.leave_out(path, entry)
    return collector.result


class _Collector:
    def __init__(self, data_dir: Path) -> None:
        self.result = SavedFiles()
        self._data_dir = data_dir
        self._config_bytes = 0

    def add_config_file(self, file: NamedFile) -> None:
        use, inside = file.declaration.use, path_in_data_dir(file.path, self._data_dir)
        if file.declaration is AUDIT_LOG:
            self.result.left_out[inside or _printable(str(file.path))] = "an audit log"
        elif use in (Use.SOCKET, Use.OUTPUT):
            return
        elif inside and path_exists(file.path) and may_store_config_file(inside):
            self.store(inside, is_config_file=True, follow_link=True)
        elif use is not Use.COPIED:
            missing = "" if os.path.exists(file.path) else ", but it does not exist"
            self.result.left_out[inside or _printable(str(file.path))] = f"needed by {file.key}{missing}"

    def store(self, path: str, *, is_config_file: bool = False, follow_link: bool = False) -> None:
        """Store a file or a tree. Links in it are not followed, because an unprivileged user may have made them."""
        if path in self.result.files:
            return
        source = self._data_dir / path
        with contextlib.suppress(FileNotFoundError):  # the temporary name of a file that was being replaced
            status = source.stat(follow_symlinks=follow_link)
            if reason := self._why_not_stored(path, status, is_config_file):
                self.result.left_out[_printable(path)] = reason
            elif stat.S_ISREG(status.st_mode):
                self.result.files[path] = StoredFile(path, stat.S_IMODE(status.st_mode), source.read_bytes())
                self._config_bytes += status.st_size if is_config_file else 0
            elif stat.S_ISDIR(status.st_mode):
                if is_config_file:  # it must exist even if it is empty
                    self.result.files[path] = StoredFile(path, status.st_mode, b"")
                for name in sorted(os.listdir(source)):
                    self.store(f"{path}/{name}", is_config_file=is_config_file)
            if is_config_file and path in self.result.files:
                self.result.config_files.add(path)

    def store_image_records(self, path: str) -> None:
        records = _Collector((self._data_dir / path).parent)
        records.store(IMAGE_RECORDS_DIR)
        self.result.files |= records.result.files

    def leave_out(self, path: str, entry: StatePath) -> None:
        source = self._data_dir / path
        if path in self.result.files or f".{PARTIAL_SUFFIX}-" in path:
            return
        if any(stored.startswith(f"{path}/") for stored in self.result.config_files):
            for name in sorted(os.listdir(source)):
                self.leave_out(f"{path}/{name}", entry)
        elif has_user_data(source, entry):
            self.result.left_out.setdefault(_printable(path), entry.description)

    def _why_not_stored(self, path: str, status: os.stat_result, is_config_file: bool) -> str:
        if stat.S_ISLNK(status.st_mode):
            return _printable(f"a link to {os.readlink(self._data_dir / path)}")
        if path != _printable(path):
            return "its name is not UTF-8"
        is_over_total = is_config_file and self._config_bytes + status.st_size > MAX_CONFIG_FILES_BYTES
        return "too large" if status.st_size > MAX_FILE_BYTES or is_over_total else ""


def has_user_data(path: Path, entry: StatePath) -> bool:
    """Return whether the deletion of a path with this declaration would lose anything."""
    if entry is NODE_ROOT:
        return is_symlink(path) or bool(user_paths(path))
    if entry.is_recreatable or (entry is REGISTRY_HOSTS and is_generated_directory(path)):
        return False
    return entry is NODE_LOGS or has_data(path)  # an empty directory can be a volume


def has_data(path: Path) -> bool:
    """Return whether a tree contains more than directories and sockets. A mount is not entered, because it may hang."""
    pending, shares = [Path(os.path.realpath(path.parent), path.name)], set(share_mount_points())
    while pending:
        if (current := pending.pop()) in shares:
            return True
        try:
            mode = current.lstat().st_mode
            if stat.S_ISDIR(mode) and not os.path.ismount(current):
                pending += current.iterdir()
            elif not stat.S_ISSOCK(mode):
                return True
        except FileNotFoundError:  # a running cluster removed it
            continue
        except OSError:  # what cannot be read may be data
            return True
    return False


def _printable(path: str) -> str:
    return os.fsencode(path).decode(errors="backslashreplace")
