"""Tracks what a restore creates, so that a failed or killed restore is removed, and nothing else.

The directory DATA/restoring marks a restore in progress, and no cluster starts while it exists. Keys, config and state
are staged in it and then moved. Everything else is written in place, because it may be on a separate disk, after its
path has been recorded in that directory.
"""

import contextlib
import os
import shutil
from pathlib import Path

from kubus.api.machine.state_inventory import KEYS
from kubus.api.machine.volume_store import VOLUMES
from kubus.cluster.up.records import CONFIG_RECORD, LOCAL_NODES_RECORD, REQUESTED_CONFIG_RECORD, RESTORE_IN_PROGRESS_DIR
from kubus.path_checks import is_directory, is_symlink, path_exists
from kubus.runtime.supervisor.datadir import NEW_FILESYSTEM_ENTRIES
from kubus.runtime.system.deletion import remove_tree
from kubus.runtime.system.files import atomic_write, make_directory, sync_directory, sync_trees
from kubus.runtime.system.ownership import LOCK_FILE, MARKER_FILE

# These make a data directory a cluster, so they must not exist where one is restored.
STAGED_NAMES = (KEYS.pattern, "actors", CONFIG_RECORD, REQUESTED_CONFIG_RECORD, LOCAL_NODES_RECORD)
OWNS_VOLUMES_MARKER = "owns-volumes"  # DATA/volumes was empty, so its content is from this restore
CREATED_PATHS_FILE = "created"  # the relative paths that did not exist before, each followed by a zero byte


class RestoreTransaction:
    """The changes of one restore to a locked data directory. Every method raises OSError."""

    def __init__(self, data_dir: Path) -> None:
        self.data_dir = data_dir
        self.staging = data_dir / RESTORE_IN_PROGRESS_DIR

    @property
    def owns_volumes(self) -> bool:
        return path_exists(self.staging / OWNS_VOLUMES_MARKER)

    def begin(self) -> None:
        self.roll_back()  # a restore that was killed
        make_directory(self.staging, 0o700)

    def claim_volumes(self) -> Path:
        atomic_write(self.staging / OWNS_VOLUMES_MARKER, b"")
        make_directory(self.data_dir / VOLUMES)
        return self.data_dir / VOLUMES

    def claim(self, path: str | Path) -> Path:
        """Return where to create a path that is relative to the data directory, and record what does not exist yet."""
        path = Path(path)
        if path.parts[0] in STAGED_NAMES:
            return self.staging / path
        for level in (*reversed(path.parents[:-1]), path):
            if is_symlink(self.data_dir / level):
                raise FileExistsError(f"{self.data_dir / level} is a link, which a restore does not follow; remove it")
            if not path_exists(self.data_dir / level):
                created = self._created_paths()
                if not any(map(level.is_relative_to, created)):
                    record = b"".join(bytes(entry) + b"\0" for entry in (*created, level))
                    atomic_write(self.staging / CREATED_PATHS_FILE, record)
                break
        return self.data_dir / path

    def commit(self) -> None:
        for name in STAGED_NAMES:
            staged, final = self.staging / name, self.data_dir / name
            if is_directory(staged) and path_exists(final):  # an empty disk is mounted there
                shutil.copytree(staged, final, dirs_exist_ok=True)
                sync_trees([final])
            elif path_exists(staged):
                staged.rename(final)
        sync_directory(self.data_dir)
        done = self.data_dir / f"{RESTORE_IN_PROGRESS_DIR}.done"
        remove_tree(done, inside=self.data_dir)
        self.staging.rename(done)  # the marker and its records must disappear in one step
        sync_directory(self.data_dir)
        remove_tree(done, inside=self.data_dir)

    def roll_back(self) -> None:
        """Remove the files of an unfinished restore. The directory that marks the restore is removed last."""
        if not path_exists(self.staging):
            return
        for name in (*STAGED_NAMES, *([VOLUMES] if self.owns_volumes else []), *map(str, self._created_paths())):
            path = self.data_dir / name
            if is_directory(path) and (os.path.ismount(path) or (name == VOLUMES and is_symlink(path))):
                for entry in path.iterdir():
                    if entry.name not in NEW_FILESYSTEM_ENTRIES:
                        remove_tree(entry, inside=path)
            else:
                remove_tree(path, inside=self.data_dir)
        remove_tree(self.staging, inside=self.data_dir)

    def remove_data_dir_if_unused(self) -> None:
        """Remove the data directory if it has only what locking it has created."""
        logs = self.data_dir / "logs"
        if set(os.listdir(self.data_dir)) == {logs.name, LOCK_FILE, MARKER_FILE} and not os.listdir(logs):
            logs.rmdir()
            (self.data_dir / LOCK_FILE).unlink()
            (self.data_dir / MARKER_FILE).unlink()
            self.data_dir.rmdir()

    def _created_paths(self) -> list[Path]:
        with contextlib.suppress(FileNotFoundError):
            record = (self.staging / CREATED_PATHS_FILE).read_bytes()
            return [Path(os.fsdecode(entry)) for entry in record.split(b"\0")[:-1]]
        return []
