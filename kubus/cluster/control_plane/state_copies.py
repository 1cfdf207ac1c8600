"""Backs up datastore files and message bus keys to `DATA/replaced/` before a member is reset or joins again."""

import shutil
from collections.abc import Iterable
from pathlib import Path

from kubus.actors.state.group import group
from kubus.cluster.control_plane.reset_record import REPLACED_DATA_DIR, new_copy_name
from kubus.cluster.keys import bus_keys
from kubus.path_checks import is_directory
from kubus.runtime.names import parse_actor_name
from kubus.runtime.supervisor.datadir import NEW_FILESYSTEM_ENTRIES
from kubus.runtime.system import deletion
from kubus.runtime.system.files import make_directory, sync_directory, sync_trees

PARTIAL_COPY_NAME = "partial"  # the name of a copy until it is complete


def create_backup_copy(data_dir: Path, members: Iterable[str]) -> Path:
    """Back up the data directories of datastore members and the bus keys under `DATA/replaced/`. Raises OSError."""
    copies = data_dir / REPLACED_DATA_DIR
    make_directory(copies, 0o700)
    partial = copies / PARTIAL_COPY_NAME
    deletion.remove_tree(partial, inside=copies)
    partial.mkdir(mode=0o700)
    try:
        for source in (*(data_dir / "actors" / name for name in members), bus_keys.key_directory(data_dir)):
            if is_directory(source):
                shutil.copytree(source, partial / source.relative_to(data_dir))
        sync_trees([partial])
    except OSError:
        deletion.remove_tree(partial, inside=copies)  # on a full disk, it would keep the cluster from starting
        raise
    copy = partial.rename(copies / new_copy_name())
    sync_directory(copies)
    return copy


def empty_state_directory(data_dir: Path, member: str) -> None:
    """Delete a datastore member's files, but keep its directory, which can be a mount point.

    The `group` file is deleted last, so that after an interruption it still identifies the Raft group of the other
    files.
    """
    directory = data_dir / "actors" / parse_actor_name(member)
    if not is_directory(directory):
        return
    for path in directory.iterdir():
        if path.name not in (group.FILE_NAME, *NEW_FILESYSTEM_ENTRIES):
            deletion.remove_tree(path, inside=directory)
    sync_directory(directory)
    (directory / group.FILE_NAME).unlink(missing_ok=True)
    sync_directory(directory)
