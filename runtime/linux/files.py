"""Linux's operations on files and descriptors."""

import errno
import fcntl
import os
import sys
from pathlib import Path
from typing import IO

from kubus.runtime.linux import unavailable

CAN_PREALLOCATE = sys.platform == "linux"


def open_path(path: Path | str, flags: int = 0, *, dir_fd: int | None = None) -> int:
    """Return an O_PATH descriptor, which identifies a file without opening it for reading or writing."""
    if sys.platform != "linux":
        raise unavailable("O_PATH")
    return os.open(path, os.O_PATH | flags, dir_fd=dir_fd)


def anonymous_file(name: str) -> IO[bytes]:
    """Return an empty file without a path. On Linux it is in memory, so that it works when the disk is full."""
    if sys.platform == "linux" and hasattr(os, "memfd_create"):  # a Python built for an old glibc lacks it
        return open(os.memfd_create(name), "w+b")
    import tempfile

    return tempfile.TemporaryFile()


def preallocate(descriptor: int, offset: int, length: int) -> None:
    if sys.platform != "linux":
        raise unavailable("posix_fallocate")
    os.posix_fallocate(descriptor, offset, length)


def sync_data(descriptor: int) -> None:
    """Write a file's content to the disk. Other systems write its metadata too."""
    if sys.platform == "linux":
        os.fdatasync(descriptor)
    else:
        os.fsync(descriptor)


def set_pipe_size(descriptor: int, size_bytes: int) -> None:
    if sys.platform != "linux":
        raise unavailable("F_SETPIPE_SZ")
    fcntl.fcntl(descriptor, fcntl.F_SETPIPE_SZ, size_bytes)


def list_xattrs(path: Path | bytes) -> list[str]:
    """Return the sorted names of a file's extended attributes; none on other systems. Symlinks are not followed."""
    if sys.platform != "linux":
        return []
    try:
        return sorted(os.listxattr(path, follow_symlinks=False))
    except OSError as error:
        if error.errno != errno.ENOTSUP:
            raise
        return []


def get_xattr(path: Path | bytes, name: str) -> bytes:
    if sys.platform != "linux":
        raise unavailable("getxattr")
    return os.getxattr(path, name, follow_symlinks=False)


def set_xattr(path: Path | bytes, name: bytes, value: bytes) -> None:
    if sys.platform != "linux":
        raise unavailable("setxattr")
    os.setxattr(path, name, value, follow_symlinks=False)
