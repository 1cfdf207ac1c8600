"""Linux's operations on files and descriptors."""

import errno
import fcntl
import os
import struct
import sys
from pathlib import Path
from typing import IO

from kubus.runtime.linux import unavailable

CAN_PREALLOCATE = sys.platform == "linux"
_FLOCK = struct.Struct("hhqqi4x")  # type, whence, start, length and PID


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


def set_shared_lock(file: IO[bytes], offset: int, *, is_held: bool) -> None:
    """Take or release a shared lock on one byte. The lock belongs to the open file, and not to the process."""
    if sys.platform != "linux":
        raise unavailable("F_OFD_SETLK")
    kind = fcntl.F_RDLCK if is_held else fcntl.F_UNLCK
    fcntl.fcntl(file, fcntl.F_OFD_SETLK, _FLOCK.pack(kind, os.SEEK_SET, offset, 1, 0))


def find_lock(file: IO[bytes], start: int, end: int) -> int | None:
    """Return the offset of any lock that another open file has in a range of bytes."""
    if sys.platform != "linux":
        raise unavailable("F_OFD_GETLK")
    query = _FLOCK.pack(fcntl.F_WRLCK, os.SEEK_SET, start, end - start, 0)
    kind, _, offset, _, _ = _FLOCK.unpack(fcntl.fcntl(file, fcntl.F_OFD_GETLK, query))
    return None if kind == fcntl.F_UNLCK else int(offset)
