"""Handling of full disks: detecting them, dropping log lines and reporting which disk is full.

A failure to write logs or diagnostics must not stop a process, so their writers check `is_disk_full_error` and
continue. The state actor handles cluster data separately. A command that creates files cannot continue, and the
kernel's write error names no file, so `explain_full_disk` adds the path and a remedy.
"""

import contextlib
import errno
import os
from collections.abc import Iterator
from pathlib import Path
from typing import TextIO

from kubus.path_checks import path_exists

DISK_FULL_ERRNOS = (errno.ENOSPC, errno.EDQUOT, errno.EFBIG)


def is_disk_full_error(error: OSError) -> bool:
    return error.errno in DISK_FULL_ERRNOS


def is_from_full_disk(error: BaseException | None) -> bool:
    """Return whether an exception, or any exception in its chain, was caused by a full disk."""
    while error is not None:
        if isinstance(error, OSError) and is_disk_full_error(error):
            return True
        error = error.__cause__ or error.__context__
    return False


class DiskFullError(OSError):
    """A file could not be written because its disk is full. The message is for the user."""

    def __str__(self) -> str:
        return str(self.strerror)


@contextlib.contextmanager
def explain_full_disk(place: Path, remedy: str = "free up space on that disk") -> Iterator[None]:
    """Convert a full-disk error in the block or decorated function into DiskFullError, with the path and a remedy."""
    try:
        yield
    except DiskFullError:
        raise
    except OSError as error:
        if not is_disk_full_error(error):
            raise
        raise DiskFullError(error.errno, f"{full_disk_message(place, error.errno)}: {remedy}") from error


def full_disk_message(place: Path, code: int | None = errno.ENOSPC) -> str:
    """Return a message that explains why a path cannot be written: no space, no inodes, a quota or a size limit."""
    if code == errno.EDQUOT:
        return f"this user's disk quota is used up at {place}"
    if code == errno.EFBIG:
        return f"a file at {place} has reached this process's file size limit (`ulimit -f`)"
    there = next((path for path in (place, *place.parents) if path_exists(path)), Path("/"))
    disk = os.statvfs(there)
    if disk.f_files and not disk.f_favail and disk.f_bavail:
        return f"no inodes are left on the disk of {place} (all {disk.f_files} are in use)"
    size, free = disk.f_frsize * disk.f_blocks, disk.f_frsize * disk.f_bavail
    return f"no space is left on the disk of {place} ({free / 1e6:,.1f} of {size / 1e6:,.1f} MB free)"


class FullDiskTolerantLog:
    """A log stream that tolerates a full disk. It later reports how many lines were delayed or lost."""

    def __init__(self, out: TextIO):
        self._out = out
        self._lost = 0

    def write(self, text: str) -> None:
        if self._lost:
            text = f'{{"event": "the disk was full; log lines were delayed or lost", "lines": {self._lost}}}\n{text}'
        try:
            self._out.write(text)
            self._out.flush()
        except OSError as error:
            if not is_disk_full_error(error):
                raise
            self._lost += 1
        else:
            self._lost = 0

    def flush(self) -> None:
        """Do nothing, because `write` flushes every line."""
