"""Atomic, durable file writes, and detection of missing or changed files.

A file that was written and renamed can be empty after a power loss, because the rename may reach the disk before the
content. These functions sync the content first and then the directory. Use them for any file whose existence signals
that a step is complete.
"""

import contextlib
import errno
import fcntl
import os
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path

from kubus.path_checks import is_directory, is_regular_file, is_symlink
from kubus.runtime.system.user_namespace import can_preserve_owner

SYNCFS_FILE_THRESHOLD = 1000
Fingerprint = tuple[int, int, int] | None  # (mtime, size, inode), or None if the file does not exist


def atomic_write(path: Path, content: bytes | str, mode: int = 0o644, *, beside: str = "new") -> None:
    """Write a file atomically and durably, through a temporary file with the suffix `beside`. Raises OSError.

    Concurrent writers must use different suffixes. When root replaces a file, its owner is preserved.
    """
    fresh = path.with_name(f"{path.name}.{beside}")
    fresh.unlink(missing_ok=True)
    descriptor = os.open(fresh, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode)
    with os.fdopen(descriptor, "wb") as file:
        if can_preserve_owner():
            with contextlib.suppress(FileNotFoundError):
                before = path.lstat()
                os.fchown(file.fileno(), before.st_uid, before.st_gid)
        file.write(content.encode() if isinstance(content, str) else content)
        file.flush()
        os.fsync(file.fileno())
    fresh.replace(path)
    sync_directory(path.parent)


def write_if_changed(path: Path, content: bytes | str, mode: int = 0o644, *, beside: str = "new") -> None:
    """Write a file atomically unless it already has this content, which avoids needless syncs at startup."""
    wanted = content.encode() if isinstance(content, str) else content
    if not is_regular_file(path) or path.read_bytes() != wanted:
        atomic_write(path, wanted, mode, beside=beside)


def make_directory(path: Path, mode: int = 0o777) -> None:
    """Create a directory and its parents durably. Raises OSError."""
    if is_directory(path):
        return
    make_directory(path.parent)
    path.mkdir(mode=mode, exist_ok=True)
    sync_directory(path.parent)


@contextlib.contextmanager
def locked_directory(path: Path, operation: int = fcntl.LOCK_EX) -> Iterator[None]:
    """Hold a lock on a directory. By default it is exclusive, and waits for other holders. Raises OSError."""
    descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
    try:
        fcntl.flock(descriptor, operation)
        yield
    finally:
        os.close(descriptor)


def non_hole_ranges(file: int, size_bytes: int) -> Iterator[tuple[int, int]]:
    """Yield the start and end of each part of a sparse file that has data. Raises OSError."""
    end = 0
    while end < size_bytes:
        try:
            start = os.lseek(file, end, os.SEEK_DATA)
            end = os.lseek(file, start, os.SEEK_HOLE)
        except OSError as error:
            if error.errno != errno.ENXIO:  # only a hole follows
                raise
            return
        yield start, min(end, size_bytes)


def sync_trees(roots: Iterable[Path]) -> None:
    """Flush all files under these directories to disk. Raises OSError.

    With many files it syncs the whole file system, which is usually cheaper even though it includes unrelated writes.
    """
    directories = [
        (directory, names) for root in roots for directory, _, names in os.walk(root, onerror=_raise_if_disk_fails)
    ]
    if sys.platform == "linux" and sum(len(names) for _, names in directories) > SYNCFS_FILE_THRESHOLD:
        from kubus.runtime.linux import libc  # ctypes is rarely needed

        for directory, _ in directories:
            with contextlib.suppress(FileNotFoundError):  # removed concurrently
                libc.sync_file_system(Path(directory))
                return
    for directory, names in directories:
        for path in (Path(directory), *(Path(directory, name) for name in names)):
            with contextlib.suppress(FileNotFoundError):  # removed concurrently
                if is_symlink(path) or not (is_regular_file(path) or is_directory(path)):
                    continue
                _fsync_path(path)


def _raise_if_disk_fails(error: OSError) -> None:
    """A directory can be removed concurrently, and one that this user may not read has none of its writes."""
    if not isinstance(error, FileNotFoundError | NotADirectoryError | PermissionError):
        raise error


def sync_directory(path: Path) -> None:
    """Flush a directory's entries to disk. Raises OSError."""
    _fsync_path(path)


def _fsync_path(path: Path) -> None:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def file_fingerprint(path: Path | int) -> Fingerprint:
    """Return a fingerprint that changes when a file is replaced or edited, or None if it does not exist."""
    try:
        status = os.stat(path)
    except OSError:
        return None
    return status.st_mtime_ns, status.st_size, status.st_ino
