"""Tracks what a restore creates and sets aside, so that a failed or killed restore can be undone.

The directory DATA/restoring marks a restore in progress, and no cluster starts while it exists. It holds the journal,
to which each step is added before it begins. What the restore replaces is moved to DATA/replaced/TIME, under the same
relative path. A restore deletes only what it has created.
"""

import errno
import os
from pathlib import Path

import msgspec

from kubus.cluster.backup import file_trees
from kubus.cluster.control_plane.reset_record import REPLACED_DATA_DIR, new_copy_name
from kubus.cluster.up.records import RESTORE_IN_PROGRESS_DIR
from kubus.path_checks import is_directory, is_symlink, path_exists
from kubus.runtime.supervisor.datadir import MOUNT_POINT_NAMES, NEW_FILESYSTEM_ENTRIES, has_no_files
from kubus.runtime.system.deletion import remove_tree
from kubus.runtime.system.files import atomic_write, make_directory, sync_directory, sync_trees
from kubus.runtime.system.ownership import LOCK_FILE, MARKER_FILE, enclosing_data_dir

JOURNAL_FILE = "journal"
UNFINISHED_DIR = ".kubus-unfinished"  # beside a tree that is copied to or from another disk


class Step(msgspec.Struct, frozen=True):
    path: bytes  # relative to the data directory
    is_set_aside: bool  # otherwise the path is created

    @property
    def relative_path(self) -> Path:
        return Path(os.fsdecode(self.path))


class Journal(msgspec.Struct):
    copy: str  # the name of the directory in DATA/replaced
    steps: list[Step] = []


class RestoreTransaction:
    """The changes of one restore to a locked data directory. Paths are relative to it. Every method raises OSError."""

    def __init__(self, data_dir: Path) -> None:
        self.data_dir = data_dir
        self.staging = data_dir / RESTORE_IN_PROGRESS_DIR
        self._journal = Journal(new_copy_name())

    @property
    def replaced(self) -> Path:
        """The directory with what was set aside. It exists only if anything was."""
        return self.data_dir / REPLACED_DATA_DIR / self._journal.copy

    def begin(self) -> None:
        self._journal = Journal(new_copy_name())
        make_directory(self.staging, 0o700)

    def claim(self, path: str | Path) -> Path:
        """Return where to create a path, and record the first part of it that does not exist yet."""
        path = Path(path)
        self._check_has_no_link(path)
        levels = (*reversed(path.parents[:-1]), path)
        if missing := next((level for level in levels if not path_exists(self.data_dir / level)), None):
            created = (step.relative_path for step in self._journal.steps if not step.is_set_aside)
            if not any(map(missing.is_relative_to, created)):
                self._record(Step(bytes(missing), is_set_aside=False))
        return self.data_dir / path

    def set_aside(self, path: str | Path) -> None:
        """Move a path to `replaced`, if it exists. A disk that is mounted there is emptied, and stays mounted."""
        path, source = Path(path), self.data_dir / path
        if not (is_symlink(source) or path_exists(source)):
            return
        self._check_has_no_link(path.parent)
        if os.path.ismount(source) and is_directory(source):
            for name in sorted(set(os.listdir(source)).difference(NEW_FILESYSTEM_ENTRIES)):
                self.set_aside(path / name)
            return
        self._record(Step(bytes(path), is_set_aside=True))
        make_directory(self.replaced.parent, 0o700)
        _move(source, self.replaced / path)

    def install(self, staged: Path, path: str | Path) -> None:
        """Move a tree from `staging` into place. If a directory exists there, add the entries that it lacks."""
        if not path_exists(target := self.claim(path)):
            _move(staged, target)
        elif is_directory(staged) and is_directory(target):
            for entry in sorted(staged.iterdir()):
                self.install(entry, Path(path, entry.name))

    def commit(self) -> None:
        done = self.data_dir / f"{RESTORE_IN_PROGRESS_DIR}.done"
        remove_tree(done, inside=self.data_dir)
        self.staging.rename(done)  # the marker and its journal must disappear in one step
        sync_directory(self.data_dir)
        remove_tree(done, inside=self.data_dir)

    def roll_back(self) -> None:
        """Undo an unfinished restore, also that of a killed process. This can itself be killed and repeated."""
        if not path_exists(self.staging):
            return
        if path_exists(file := self.staging / JOURNAL_FILE):
            try:
                self._journal = msgspec.msgpack.decode(file.read_bytes(), type=Journal)
            except msgspec.DecodeError as error:
                raise OSError(f"{file} is damaged ({error}); delete it, and repeat the restore") from error
        while self._journal.steps:
            self._undo(self._journal.steps[-1])
            self._journal.steps.pop()
            self._save()
        for directory in (self.replaced, self.replaced.parent):
            if has_no_files(directory) and not os.path.ismount(directory):
                remove_tree(directory, inside=directory.parent)
        self.commit()

    def remove_data_dir_if_unused(self) -> None:
        """Remove the data directory if it has only what locking it has created."""
        logs = self.data_dir / "logs"
        if set(os.listdir(self.data_dir)) == {logs.name, LOCK_FILE, MARKER_FILE} and not os.listdir(logs):
            logs.rmdir()
            (self.data_dir / LOCK_FILE).unlink()
            (self.data_dir / MARKER_FILE).unlink()
            self.data_dir.rmdir()

    def _undo(self, step: Step) -> None:
        target, aside = self.data_dir / step.relative_path, self.replaced / step.relative_path
        if not step.is_set_aside:
            remove_tree(target, inside=target.parent)
        elif (is_symlink(aside) or path_exists(aside)) and not (is_symlink(target) or path_exists(target)):
            _move(aside, target)
        else:  # the move has not begun, or it was killed while both disks had the whole tree
            remove_tree(aside, inside=aside.parent)
        for directory in (target.parent, aside.parent):
            remove_tree(directory / UNFINISHED_DIR, inside=directory)
        if is_directory(target.parent):
            sync_directory(target.parent)

    def _record(self, step: Step) -> None:
        self._journal.steps.append(step)
        self._save()

    def _save(self) -> None:
        atomic_write(self.staging / JOURNAL_FILE, msgspec.msgpack.encode(self._journal))

    def _check_has_no_link(self, path: Path) -> None:
        """Only the directories that can be on another disk may be links, and none may lead into another cluster."""
        for level in (path, *path.parents)[:-1]:
            if is_symlink(link := self.data_dir / level):
                is_own = enclosing_data_dir(link.resolve()) in (None, self.data_dir.resolve())
                if not (str(level) in MOUNT_POINT_NAMES and is_directory(link) and is_own):
                    raise FileExistsError(f"{link} is a link, which a restore does not follow; remove it")


def _move(source: Path, target: Path) -> None:
    """Move a tree without changing its name, also to another disk. Each path has either the whole tree or nothing."""
    make_directory(target.parent)
    try:
        source.rename(target)
    except OSError as error:
        if error.errno != errno.EXDEV:
            raise
        _copy(source, target)
        make_directory(unfinished := source.with_name(UNFINISHED_DIR), 0o700)
        source.rename(unfinished / source.name)
        sync_directory(source.parent)
        remove_tree(unfinished, inside=source.parent)
    sync_directory(target.parent)
    sync_directory(source.parent)


def _copy(source: Path, target: Path) -> None:
    unfinished = target.with_name(UNFINISHED_DIR)
    remove_tree(unfinished, inside=target.parent)
    make_directory(unfinished, 0o700)
    without_links = file_trees.Selection(follows_top_link=False)
    file_trees.write_tree(unfinished, file_trees.read_tree(source.parent, source.name, without_links))
    sync_trees([unfinished])
    (unfinished / source.name).rename(target)
    sync_directory(target.parent)
    unfinished.rmdir()
