"""Copies in memory of small files, links and bare directories, from which they are recreated with their permissions.

Root does this in directories that other users own, so no link at a path is followed, and no existing file is written.
"""

import contextlib
import os
import stat
from collections.abc import Iterable
from typing import NamedTuple

MAX_COPY_BYTES = 256 * 1024  # far more than any record has; the loss of a larger file is only reported


class _Copy(NamedTuple):
    mode: int
    owner: tuple[int, int]
    changed_ns: int
    size: int
    content: bytes  # of a file, or the target of a link


class FileCopies:
    """The last intact version of each path. The methods raise OSError."""

    def __init__(self) -> None:
        self._copies: dict[str, _Copy] = {}

    def find_lost(self, paths: Iterable[str]) -> list[str]:
        """Return the paths that have been removed or emptied, parents first. Copy those that have changed."""
        copies, lost = {}, []
        for path in paths:
            before = self._copies.get(path)
            copy = _read(path, before)
            if before is not None and (copy is None or (before.size and not copy.size and stat.S_ISREG(copy.mode))):
                lost.append(path)
                copy = before
            if copy is not None:
                copies[path] = copy
        self._copies = copies
        return sorted(lost)

    def recreate(self, path: str) -> bool:
        """Return whether there was a copy."""
        copy = self._copies[path]
        if stat.S_ISLNK(copy.mode):
            with contextlib.suppress(FileNotFoundError):  # or else an empty file has taken its place
                os.unlink(path)
            os.symlink(copy.content, path)
        elif stat.S_ISDIR(copy.mode):
            os.makedirs(path, 0o700, exist_ok=True)
            descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
            try:
                _set_permissions(descriptor, copy)
            finally:
                os.close(descriptor)
        elif stat.S_ISREG(copy.mode) and copy.size <= MAX_COPY_BYTES:
            partial = f"{path}.{os.getpid()}.new"
            with contextlib.suppress(FileNotFoundError):  # left by an attempt on a full disk
                os.unlink(partial)
            with open(os.open(partial, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
                file.write(copy.content)
                _set_permissions(file.fileno(), copy)
            os.replace(partial, path)
        else:
            return False
        return True


def _read(path: str, before: _Copy | None) -> _Copy | None:
    content = b""
    try:
        status = os.lstat(path)
        if before is not None and (before.changed_ns, before.size) == (status.st_ctime_ns, status.st_size):
            return before
        if stat.S_ISLNK(status.st_mode):
            content = os.fsencode(os.readlink(path))
        elif stat.S_ISREG(status.st_mode) and status.st_size <= MAX_COPY_BYTES:
            with open(os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK), "rb") as file:
                status, content = os.fstat(file.fileno()), file.read(MAX_COPY_BYTES)
    except FileNotFoundError, NotADirectoryError:
        return None
    return _Copy(status.st_mode, (status.st_uid, status.st_gid), status.st_ctime_ns, status.st_size, content)


def _set_permissions(descriptor: int, copy: _Copy) -> None:
    if os.geteuid() == 0:
        os.fchown(descriptor, *copy.owner)
    os.fchmod(descriptor, stat.S_IMODE(copy.mode))
