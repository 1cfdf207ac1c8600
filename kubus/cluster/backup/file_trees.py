"""Converts directory trees to archive parts and back, with owners, modes, times, links, holes and extended attributes.

Pods control the names and symbolic links in a volume, and Kubus runs as root. Every file is therefore opened by a
single name relative to its parent's descriptor, and no symbolic link is followed. An archive cannot express a path that
leaves the target directory.
"""

import contextlib
import errno
import hashlib
import itertools
import os
import stat
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

import msgspec

from kubus.actors.state.snapshots.archive import FileExtent, InvalidArchiveError, VolumeFileEntry
from kubus.path_checks import is_directory
from kubus.runtime.linux.files import get_xattr, list_xattrs, set_xattr
from kubus.runtime.system.deletion import share_mount_points
from kubus.runtime.system.files import non_hole_ranges

EXTENT_BYTES = 1 << 20  # the most file content that is in memory at one time
MAX_DEPTH = 400  # each level holds a descriptor and a stack frame; a deeper tree is an error
_OPEN_DIRECTORY_FLAGS = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW
_VANISHED_FILE_ERRORS = (errno.ENOENT, errno.ENOTDIR, errno.ELOOP)  # removed or replaced since its directory was listed


@dataclass(frozen=True, slots=True)
class _WalkEntry:
    parent: int  # a descriptor, valid until the walk continues
    name: bytes  # by which the file is opened relative to `parent`
    path: tuple[bytes, ...]
    status: os.stat_result


@dataclass(frozen=True, slots=True)
class Selection:
    """Which files belong to a tree."""

    follows_top_link: bool = True  # with which a user can move a tree to another disk
    omits: Callable[[str], bool] | None = None  # gets each path as if the top of the tree were the root directory


WHOLE_TREE = Selection()


def _walk_tree(directory: Path, name: str, selection: Selection) -> Iterator[_WalkEntry]:
    """Yield `directory/name` and the selected files below it, depth first."""
    is_followed = selection.follows_top_link and is_directory(directory / name)
    encoded, selection = os.fsencode(name), _without_shares(directory, name, selection)
    top = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    try:
        yield from _walk_subtree(top, encoded + b"/." if is_followed else encoded, (encoded,), selection)
    finally:
        os.close(top)


def omitted_shares(directory: Path, name: str, selection: Selection = WHOLE_TREE) -> list[str]:
    """Return the network and FUSE file systems among a tree's selected files, as if its top were the root directory.

    No function of this module enters them, because they are not the tree's own files, and their servers can hang.
    """
    top, omits = Path(os.path.realpath(directory / name)), selection.omits
    shares = dict.fromkeys("/" / point.relative_to(top) for point in share_mount_points() if top in point.parents)

    def is_reached(share: Path) -> bool:
        is_selected = not (omits and any(omits(str(path)) for path in (share, *share.parents)))
        return is_selected and shares.keys().isdisjoint(share.parents)

    return [str(share) for share in shares if is_reached(share)]


def _without_shares(directory: Path, name: str, selection: Selection) -> Selection:
    shares, omits = set(omitted_shares(directory, name, selection)), selection.omits
    if not shares:
        return selection
    return Selection(selection.follows_top_link, lambda path: path in shares or bool(omits and omits(path)))


def _walk_subtree(parent: int, name: bytes, path: tuple[bytes, ...], selection: Selection) -> Iterator[_WalkEntry]:
    if selection.omits and selection.omits(os.fsdecode(b"/" + b"/".join(path[1:]))):
        return
    with _ignore_vanished_file(path):
        status = os.lstat(name, dir_fd=parent)
        yield _WalkEntry(parent, name, path, status)
        if not stat.S_ISDIR(status.st_mode):
            return
        if len(path) > MAX_DEPTH:
            raise OSError(
                errno.ENAMETOOLONG, f"directories are nested more than {MAX_DEPTH} deep", _format_path(path[:3])
            )
        directory = os.open(name, _OPEN_DIRECTORY_FLAGS, dir_fd=parent)
        try:
            for child in sorted(map(os.fsencode, os.listdir(directory))):
                yield from _walk_subtree(directory, child, (*path, child), selection)
        finally:
            os.close(directory)


@contextlib.contextmanager
def _ignore_vanished_file(path: tuple[bytes, ...]) -> Iterator[None]:
    """Suppress the error for a file that is deleted while its directory tree is being read."""
    try:
        yield
    except OSError as error:
        if error.errno not in _VANISHED_FILE_ERRORS:
            if not isinstance(error.filename, str):
                error.filename = _format_path(path)
            raise


def _format_path(path: tuple[bytes, ...]) -> str:
    return b"/".join(path).decode(errors="backslashreplace")


def disk_usage(directory: Path, name: str, selection: Selection = WHOLE_TREE) -> int:
    """Return the bytes of file content in a tree, without holes and with hard links counted once."""
    total, linked = 0, set[tuple[int, int]]()
    for found in _walk_tree(directory, name, selection):
        status = found.status
        if stat.S_ISREG(status.st_mode) and (status.st_dev, status.st_ino) not in linked:
            total += min(status.st_size, status.st_blocks * 512)
            if status.st_nlink > 1:
                linked.add((status.st_dev, status.st_ino))
    return total


def fingerprint(directory: Path, name: str, selection: Selection = WHOLE_TREE) -> bytes:
    """Return a value that changes when any file of a tree is written, created, renamed or removed."""
    digest = hashlib.sha256()
    for found in _walk_tree(directory, name, selection):
        status = found.status
        has_omitted_entries = selection.omits and stat.S_ISDIR(status.st_mode)  # which also change a directory
        content = () if has_omitted_entries else (status.st_ctime_ns, status.st_size)
        digest.update(repr((found.path, status.st_ino, content)).encode())
    return digest.digest()


def read_tree(directory: Path, name: str, selection: Selection = WHOLE_TREE) -> Iterator[VolumeFileEntry | FileExtent]:
    """Yield the metadata and content of the files under `directory/name` for a snapshot archive. Raises OSError."""
    first_paths: dict[tuple[int, int], tuple[bytes, ...]] = {}
    skipped: set[tuple[bytes, ...]] = set()
    for found in _walk_tree(directory, name, selection):
        if found.path[:-1] in skipped:
            skipped.add(found.path)
            continue
        try:
            yield from _read_archive_parts(found, first_paths)
        except OSError as error:
            if not _was_deleted_or_replaced(found):
                raise OSError(error.errno, error.strerror, _format_path(found.path)) from error
            skipped.add(found.path)  # `fingerprint` detects that the tree has changed


def _was_deleted_or_replaced(found: _WalkEntry) -> bool:
    try:
        return not os.path.samestat(os.lstat(found.name, dir_fd=found.parent), found.status)
    except FileNotFoundError:
        return True


def _read_archive_parts(
    found: _WalkEntry, first_paths: dict[tuple[int, int], tuple[bytes, ...]]
) -> Iterator[VolumeFileEntry | FileExtent]:
    status, entry = found.status, _archive_entry(found)
    if (first := first_paths.get((status.st_dev, status.st_ino))) is not None:
        yield msgspec.structs.replace(entry, hard_link_to=list(first))
        return
    yield entry
    if status.st_nlink > 1 and not stat.S_ISDIR(status.st_mode):
        first_paths[status.st_dev, status.st_ino] = found.path
    if entry.size_bytes:
        yield from _read_extents(found)


def _archive_entry(found: _WalkEntry) -> VolumeFileEntry:
    status, name = found.status, found.name
    return VolumeFileEntry(
        len(found.path) - 1,
        found.path[-1],
        status.st_mode,
        status.st_uid,
        status.st_gid,
        status.st_atime_ns,
        status.st_mtime_ns,
        size_bytes=status.st_size if stat.S_ISREG(status.st_mode) else 0,
        device=status.st_rdev,
        target=os.readlink(name, dir_fd=found.parent) if stat.S_ISLNK(status.st_mode) else b"",
        xattrs=_read_xattrs(_proc_fd_path(found.parent, name)),
    )


def _proc_fd_path(parent: int, name: bytes) -> bytes:
    """Return the /proc/self/fd path of a file, for the xattr calls, which do not accept a directory descriptor."""
    return b"/proc/self/fd/%d/%s" % (parent, name)


def _read_xattrs(path: bytes) -> list[tuple[bytes, bytes]]:
    return [(os.fsencode(name), get_xattr(path, name)) for name in list_xattrs(path)]


def _read_extents(found: _WalkEntry) -> Iterator[FileExtent]:
    # O_NONBLOCK: the file may have been replaced by a FIFO.
    file = os.open(found.name, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK, dir_fd=found.parent)
    try:
        if not os.path.samestat(os.fstat(file), found.status):
            return
        for start, end in non_hole_ranges(file, found.status.st_size):
            while start < end and (data := os.pread(file, min(EXTENT_BYTES, end - start), start)):
                yield FileExtent(start, data)
                start += len(data)
    finally:
        os.close(file)


class TreeWriter:
    """Restores the files of a snapshot archive into a directory. It never replaces an existing file."""

    def __init__(self, directory: Path):
        self._directories = [os.open(directory, os.O_RDONLY | os.O_DIRECTORY)]
        self._unfinished: list[VolumeFileEntry] = []  # the open directories, then the open file
        self._file: int | None = None

    def add(self, part: VolumeFileEntry | FileExtent) -> None:
        """Create a file, or write more of its content, from a snapshot. Raises InvalidArchiveError and OSError."""
        if isinstance(part, FileExtent):
            self._write_extent(part)
            return
        _check_file_name(part.name)
        if part.depth >= len(self._directories) or part.depth > MAX_DEPTH:
            raise InvalidArchiveError(f"the volume entry {part.name!r} has no parent directory")
        self.finish(part.depth)
        with self._add_path_to_errors(part):
            self._create_entry(part, self._directories[-1])

    def finish(self, depth: int = 0) -> None:
        """Close the restored files and directories at tree level `depth` or deeper, and set their metadata."""
        while len(self._unfinished) > depth:
            entry = self._unfinished.pop()
            descriptor, self._file = self._directories.pop() if self._file is None else self._file, None
            os.close(descriptor)
            with self._add_path_to_errors(entry):
                _set_metadata(entry, self._directories[-1])

    def close(self) -> None:
        for descriptor in (*self._directories, *([] if self._file is None else [self._file])):
            os.close(descriptor)

    @contextlib.contextmanager
    def _add_path_to_errors(self, entry: VolumeFileEntry) -> Iterator[None]:
        path = _format_path((*(parent.name for parent in self._unfinished[: entry.depth]), entry.name))
        try:
            yield
        except OSError as error:
            raise OSError(error.errno, error.strerror, path) from error
        except (ValueError, OverflowError) as error:
            raise InvalidArchiveError(f"the volume entry {path} is invalid: {error}") from error

    def _create_entry(self, entry: VolumeFileEntry, parent: int) -> None:
        if entry.hard_link_to:
            self._create_hard_link(entry, parent)
        elif stat.S_ISDIR(entry.mode):
            os.mkdir(entry.name, 0o700, dir_fd=parent)
            self._directories.append(os.open(entry.name, _OPEN_DIRECTORY_FLAGS, dir_fd=parent))
            self._unfinished.append(entry)
        elif stat.S_ISREG(entry.mode):
            self._file = os.open(entry.name, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600, dir_fd=parent)
            self._unfinished.append(entry)
            os.ftruncate(self._file, entry.size_bytes)
        else:
            if stat.S_ISLNK(entry.mode):
                os.symlink(entry.target, entry.name, dir_fd=parent)
            else:
                os.mknod(entry.name, stat.S_IFMT(entry.mode), entry.device, dir_fd=parent)
            _set_metadata(entry, parent)

    def _create_hard_link(self, entry: VolumeFileEntry, parent: int) -> None:
        *directories, name = map(_check_file_name, entry.hard_link_to)
        with contextlib.ExitStack() as opened:
            source = self._directories[0]
            for directory in directories:
                source = os.open(directory, _OPEN_DIRECTORY_FLAGS, dir_fd=source)
                opened.callback(os.close, source)
            os.link(name, entry.name, src_dir_fd=source, dst_dir_fd=parent, follow_symlinks=False)

    def _write_extent(self, extent: FileExtent) -> None:
        if self._file is None or extent.offset + len(extent.data) > self._unfinished[-1].size_bytes:
            raise InvalidArchiveError("the snapshot has volume data that belongs to no file entry")
        written = 0
        while written < len(extent.data):
            written += os.pwrite(self._file, extent.data[written:], extent.offset + written)


def split_trees(
    parts: Iterable[VolumeFileEntry | FileExtent],
) -> Iterator[tuple[VolumeFileEntry, Iterator[VolumeFileEntry | FileExtent]]]:
    """Yield the top entry of each tree, and all parts of that tree. Raises InvalidArchiveError."""
    top: VolumeFileEntry | None = None

    def top_of(part: VolumeFileEntry | FileExtent) -> VolumeFileEntry:
        nonlocal top
        if isinstance(part, VolumeFileEntry) and (part.depth == 0 or top is None):
            top = part
        if top is None:
            raise InvalidArchiveError("the snapshot has volume data that belongs to no file entry")
        return top

    return itertools.groupby(parts, top_of)


def write_tree(directory: Path, parts: Iterable[VolumeFileEntry | FileExtent]) -> None:
    """Create files from their parts. Raises InvalidArchiveError and OSError."""
    with contextlib.closing(TreeWriter(directory)) as writer:
        for part in parts:
            writer.add(part)
        writer.finish()


def check_tree(parts: Iterable[VolumeFileEntry | FileExtent]) -> Iterator[tuple[tuple[bytes, ...], VolumeFileEntry]]:
    """Yield each entry with its path, without writing it. Raises InvalidArchiveError if the parts form no tree."""
    directories: list[bytes] = []
    seen: set[int] = set()  # hashes of paths, which need much less memory than the paths
    size_bytes = -1  # of the file that extents belong to
    for part in parts:
        if isinstance(part, FileExtent):
            if part.offset + len(part.data) > size_bytes:
                raise InvalidArchiveError("the snapshot has volume data that belongs to no file entry")
            continue
        if part.depth > min(len(directories), MAX_DEPTH):
            raise InvalidArchiveError(f"the volume entry {part.name!r} has no parent directory")
        del directories[part.depth :]
        path = (*directories, _check_file_name(part.name))
        if hash(path) in seen or (part.hard_link_to and hash(tuple(part.hard_link_to)) not in seen):
            raise InvalidArchiveError(f"the volume entry {_format_path(path)} is repeated, or links to no entry")
        seen.add(hash(path))
        size_bytes = part.size_bytes if stat.S_ISREG(part.mode) and not part.hard_link_to else -1
        if part.is_directory:
            directories.append(part.name)
        yield path, part


def _check_file_name(name: bytes) -> bytes:
    if name in (b"", b".", b"..") or b"/" in name or b"\0" in name:
        raise InvalidArchiveError(f"{name!r} is not a valid file name in a volume")
    return name


def _set_metadata(entry: VolumeFileEntry, parent: int) -> None:
    # chown comes first because it clears the setuid bit and file capabilities.
    os.chown(entry.name, entry.uid, entry.gid, dir_fd=parent, follow_symlinks=False)
    for name, value in entry.xattrs:
        set_xattr(_proc_fd_path(parent, entry.name), name, value)
    if not stat.S_ISLNK(entry.mode):
        os.chmod(entry.name, stat.S_IMODE(entry.mode), dir_fd=parent)
    os.utime(entry.name, ns=(entry.atime_ns, entry.mtime_ns), dir_fd=parent, follow_symlinks=False)
