"""The file interface of the log and snapshots: a flat directory with explicit durability.

`Disk` is the interface, and `DirectoryDisk` implements it for a real directory. Data is durable only after the file's
`sync`. A creation, rename or removal is durable only after `sync_directory`. Before that, a crash may preserve all,
some or none of it.

Errors are `OSError`s. `full_disk.is_disk_full_error` distinguishes a full disk, which is recoverable, from a failed
one.
"""

import contextlib
import fcntl
import os
import threading
from pathlib import Path
from typing import Protocol

from kubus.runtime.linux.files import CAN_PREALLOCATE, preallocate, sync_data
from kubus.runtime.system.full_disk import is_disk_full_error

from .. import environment

LOCK_FILE_NAME = "lock"
ZERO_FILL_AHEAD_BYTES = 256 << 10  # zeros written ahead in a preallocated file; adds about 0.3 ms to an occasional sync
SMALL_WRITE_LIMIT_BYTES = 32 << 10  # for larger writes, the cost of the journal commit is negligible

_ZERO_BLOCK = bytes(ZERO_FILL_AHEAD_BYTES)


class DataDirInUseError(Exception):
    """Another process has the data directory open."""


class File(Protocol):
    """An open file. A crash can leave a write partly applied until `sync` has returned."""

    def write_at(self, offset: int, data: bytes) -> None: ...
    def reserve(self, size_bytes: int) -> None:
        """Preallocate the file to this size. Unwritten parts read as zeros, and later writes must be sequential."""

    def truncate(self, size_bytes: int) -> None: ...
    def sync(self) -> None: ...
    def close(self) -> None: ...


class Disk(Protocol):
    """The interface to a directory of files without subdirectories, which tests replace with a simulation."""

    def names(self) -> list[str]: ...
    def read(self, name: str, offset: int = 0, size_bytes: int | None = None) -> bytes:
        """Read up to `size_bytes` from an offset, or to the end of the file."""

    def size_bytes(self, name: str) -> int: ...
    def create(self, name: str) -> File:
        """Create a file, or truncate an existing one."""

    def open(self, name: str) -> File:
        """Open an existing file for writing."""

    def rename(self, old: str, new: str) -> None: ...
    def remove(self, name: str) -> None: ...
    def sync_directory(self) -> None: ...
    def describe(self, name: str) -> str:
        """Return the name of a file for use in error messages."""

    def close(self) -> None: ...


class DirectoryDisk:
    """A real directory, locked against every other process for as long as it is open.

    With `read_only`, opening creates and changes nothing, and the lock is shared with other readers.
    """

    def __init__(self, path: Path, *, read_only: bool = False):
        if not read_only:
            path.mkdir(mode=0o700, parents=True, exist_ok=True)
        self.path = path
        self._directory = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
        try:
            self._lock = _lock_shared(path / LOCK_FILE_NAME) if read_only else _lock_exclusive(path / LOCK_FILE_NAME)
        except BaseException:
            os.close(self._directory)
            raise

    def names(self) -> list[str]:
        return sorted(name for name in os.listdir(self._directory) if name != LOCK_FILE_NAME)

    def read(self, name: str, offset: int = 0, size_bytes: int | None = None) -> bytes:
        with open(self.path / name, "rb", buffering=0) as file:
            file.seek(offset)
            wanted = self.size_bytes(name) - offset if size_bytes is None else size_bytes
            parts = []
            while wanted > 0 and (part := file.read(wanted)):
                parts.append(part)
                wanted -= len(part)
            return b"".join(parts)

    def size_bytes(self, name: str) -> int:
        return os.stat(name, dir_fd=self._directory).st_size

    def create(self, name: str) -> DirectoryFile:
        flags = os.O_RDWR | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC
        return DirectoryFile(os.open(name, flags, 0o600, dir_fd=self._directory))

    def open(self, name: str) -> DirectoryFile:
        return DirectoryFile(os.open(name, os.O_RDWR | os.O_CLOEXEC, dir_fd=self._directory))

    def rename(self, old: str, new: str) -> None:
        os.rename(old, new, src_dir_fd=self._directory, dst_dir_fd=self._directory)

    def remove(self, name: str) -> None:
        os.unlink(name, dir_fd=self._directory)

    def sync_directory(self) -> None:
        os.fsync(self._directory)

    def describe(self, name: str) -> str:
        return str(self.path / name)

    def close(self) -> None:
        os.close(self._directory)
        if self._lock is not None:
            os.close(self._lock)  # which releases it


class SyncDelay:
    """The time that an injected fault adds to each sync of this process's files."""

    def __init__(self) -> None:
        self.delay_s, self.delayed_syncs = 0.0, 0
        self._ended = threading.Event()

    def set(self, delay_s: float) -> None:
        self.delay_s, self.delayed_syncs = delay_s, 0
        (self._ended.clear if delay_s else self._ended.set)()

    def wait(self) -> None:
        if self.delay_s:
            self.delayed_syncs += 1
            environment.current().block(self._ended, self.delay_s)


class DirectoryFile:
    """A file of a DirectoryDisk.

    The first write to a preallocated block changes the file's extents, so its sync also commits the file system journal
    and takes twice as long. Small writes therefore initialize the following blocks with zeros.
    """

    def __init__(self, descriptor: int):
        self._descriptor = descriptor
        self._sync_delay = environment.current().local(SyncDelay)
        self._reserved_bytes = 0
        self._blank_until = 0  # end of the initialized blocks

    def write_at(self, offset: int, data: bytes) -> None:
        end = offset + len(data)
        if self._blank_until < end < self._reserved_bytes and len(data) <= SMALL_WRITE_LIMIT_BYTES:
            self._blank_until = min(end + ZERO_FILL_AHEAD_BYTES, self._reserved_bytes)
            data += _ZERO_BLOCK[: self._blank_until - end]
        rest = memoryview(data)
        while rest:
            written = os.pwrite(self._descriptor, rest, offset)
            rest = rest[written:]
            offset += written

    def reserve(self, size_bytes: int) -> None:
        """Allocate the blocks now, so that a full disk is detected early and later syncs write less metadata."""
        if CAN_PREALLOCATE:
            preallocate(self._descriptor, 0, size_bytes)
            self._reserved_bytes = size_bytes

    def truncate(self, size_bytes: int) -> None:
        self._blank_until = min(self._blank_until, size_bytes)
        os.ftruncate(self._descriptor, size_bytes)

    def sync(self) -> None:
        self._sync_delay.wait()
        if hasattr(fcntl, "F_FULLFSYNC"):  # macOS, where fsync leaves data in the drive's cache
            fcntl.fcntl(self._descriptor, fcntl.F_FULLFSYNC)
        else:
            sync_data(self._descriptor)

    def close(self) -> None:
        os.close(self._descriptor)


def _lock_exclusive(path: Path) -> int:
    """Take the exclusive lock and return its descriptor. Raises DataDirInUseError with the holder's PID."""
    descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    _acquire_file_lock(descriptor, path, fcntl.LOCK_EX)
    os.ftruncate(descriptor, 0)
    try:
        os.pwrite(descriptor, f"{os.getpid()}\n".encode("ascii"), 0)
    except OSError as error:
        if not is_disk_full_error(error):  # the PID is only for messages, and a member on a full disk serves reads
            raise
    return descriptor


def _lock_shared(path: Path) -> int | None:
    """Take a shared lock on a data directory and return its descriptor, or None if it has no lock file."""
    try:
        descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    except FileNotFoundError:
        return None
    _acquire_file_lock(descriptor, path, fcntl.LOCK_SH)
    return descriptor


def _acquire_file_lock(descriptor: int, path: Path, mode: int) -> None:
    """Take the lock, or close the descriptor and raise DataDirInUseError."""
    try:
        fcntl.flock(descriptor, mode | fcntl.LOCK_NB)
    except BlockingIOError as error:
        holder = os.pread(descriptor, 32, 0).decode("ascii", "replace").strip() or "unknown"
        os.close(descriptor)
        raise DataDirInUseError(f"{path.parent} is in use by another process (pid {holder}); stop it first") from error


def replace_file(disk: Disk, name: str, temp_name: str, content: bytes) -> None:
    """Create or replace a small file atomically and durably."""
    with contextlib.closing(disk.create(temp_name)) as file:
        file.write_at(0, content)
        file.sync()
    disk.rename(temp_name, name)
    disk.sync_directory()
