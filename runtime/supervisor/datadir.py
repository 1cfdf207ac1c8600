"""A cluster's data directory, which is private and locked by one supervisor at a time.

The lock is an flock, so the kernel releases it however its holder dies. The lock file contains the holder's PID.
"""

import errno
import fcntl
import os
from pathlib import Path

from kubus.path_checks import is_directory, is_symlink, path_exists
from kubus.runtime.advice import data_dir_selection
from kubus.runtime.system.ownership import LOCK_FILE, MARKER_FILE, MAX_LOCK_BYTES, is_being_purged, is_data_dir
from kubus.runtime.system.user_namespace import is_root

ROOTLESS_DIR = "rootless"  # exists in the data directory of a cluster that runs in a user namespace
PROVIDER_RECORD = "docker.json"  # exists in the data directory of a cluster whose nodes are containers
LOCK_ATTEMPTS = 10
DIRECTORY_MODE = 0o700  # it holds private keys and Secrets
NEW_FILESYSTEM_ENTRIES = ("lost+found",)  # present on a new file system
MOUNT_POINT_NAMES = ("actors", "pki", "logs", "cache", "nodes", "volumes")  # allowed before the first start
DISK_FULL_REMEDY = "free up space or choose another --data-dir"


def default_data_dir() -> Path:
    """Return the default data directory: /var/lib/kubus for root, and the XDG data directory for other users.

    $KUBUS_DATA_HOME replaces the parent directory for all users.
    """
    if home := os.environ.get("KUBUS_DATA_HOME"):
        return Path(home).absolute() / "kubus"
    if is_root():
        return Path("/var/lib/kubus")
    base = os.environ.get("XDG_DATA_HOME") or os.path.expanduser("~/.local/share")
    return Path(base) / "kubus"


def has_provider(path: Path) -> bool:
    """Return whether a data directory belongs to a cluster of `kubus up --provider docker`."""
    return os.path.exists(path / PROVIDER_RECORD)


class DataDirError(Exception):
    """A data directory cannot be used. The message gives the reason."""


class DataDirInUseError(DataDirError):
    """Another Kubus process has locked the data directory."""

    def __init__(self, path: Path, pid: int):
        super().__init__(f"data directory {path} is in use by another Kubus (pid {pid or 'unknown'})")
        self.pid = pid


class DataDir:
    """A data directory that this process has locked."""

    def __init__(self, path: Path):
        """Create the directory if necessary and lock it. Raises DataDirInUseError or DataDirError."""
        from kubus.runtime.system.full_disk import explain_full_disk  # a client needs only this module's functions

        self.path = Path(os.path.abspath(path))
        try:
            with explain_full_disk(self.path, DISK_FULL_REMEDY):
                self._create()
                self._lock = self._open_lock()
        except OSError as error:
            raise DataDirError(f"data directory {self.path}: {error.strerror}") from error
        try:
            self._acquire_lock()
            self._initialize()
            check_not_being_purged(self.path)  # a purge that begins after this point sees the lock
        except OSError, DataDirError:
            os.close(self._lock)
            raise

    def close(self) -> None:
        os.close(self._lock)

    def is_lock_intact(self) -> bool:
        status = os.fstat(self._lock)
        return bool(status.st_nlink and status.st_size)

    def restore_lock(self) -> None:
        """Recreate a removed or emptied lock file, without which commands take the cluster for stopped.

        Raises DataDirError or OSError.
        """
        if not (before := os.fstat(self._lock)).st_nlink:
            unused, self._lock = self._lock, self._open_lock()
            try:
                self._acquire_lock()
            except DataDirError:
                unused, self._lock = self._lock, unused
                raise
            finally:
                os.close(unused)
            os.fchown(self._lock, before.st_uid, before.st_gid)
            os.fchmod(self._lock, before.st_mode & 0o777)
        self._record_pid()

    def _open_lock(self) -> int:
        return os.open(self.path / LOCK_FILE, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW | os.O_CLOEXEC, 0o600)

    def _record_pid(self) -> None:
        os.ftruncate(self._lock, os.pwrite(self._lock, f"{os.getpid()}\n".encode(), 0))

    def _acquire_lock(self) -> None:
        """Lock the data directory. Retry a few times, because another process may briefly hold the lock to test it."""
        for _ in range(LOCK_ATTEMPTS):
            try:
                fcntl.flock(self._lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except OSError as error:
                if error.errno not in (errno.EWOULDBLOCK, errno.EACCES):
                    raise DataDirError(f"cannot lock {self.path / LOCK_FILE}: {error.strerror}") from error
                pid = lock_holder_pid(self.path)
                if pid:
                    raise DataDirInUseError(self.path, pid) from error
            else:
                return
        raise DataDirInUseError(self.path, 0)

    def _initialize(self) -> None:
        """Set the directory's mode, record this process's PID and create the log directory."""
        from kubus.runtime.system.full_disk import explain_full_disk

        try:
            with explain_full_disk(self.path, DISK_FULL_REMEDY):
                os.chmod(self.path, DIRECTORY_MODE)  # only after locking: a running cluster may have widened it
                self._record_pid()
                (self.path / "logs").mkdir(mode=DIRECTORY_MODE, exist_ok=True)
        except OSError as error:
            raise DataDirError(f"data directory {self.path}: {error.strerror}") from error

    def _create(self) -> None:
        if is_symlink(self.path) and not path_exists(self.path):
            raise DataDirError(
                f"{self.path} is a link to {os.readlink(self.path)}, which does not exist; "
                "mount its disk, create that directory, or remove the link"
            )
        self.path.mkdir(mode=DIRECTORY_MODE, parents=True, exist_ok=True)
        check_not_being_purged(self.path)
        # In this order, because a concurrent command may create the marker between the two checks.
        if not is_empty_data_dir(self.path) and not is_data_dir(self.path):
            raise DataDirError(f"{self.path} is neither empty nor a data directory of Kubus; choose another directory")
        if not os.path.lexists(self.path / MARKER_FILE):
            (self.path / MARKER_FILE).touch(0o600)


def check_not_being_purged(path: Path) -> None:
    """Raise DataDirError if a purge has begun to delete the files of a data directory."""
    if is_being_purged(path):
        raise DataDirError(
            f"a purge of {path} has not finished; complete it with `kubus down --purge {data_dir_selection(path)}`"
        )


def is_empty_data_dir(path: Path) -> bool:
    """Return whether a data directory is empty. Mount points of empty file systems inside it are ignored."""
    return all(
        item.name in NEW_FILESYSTEM_ENTRIES or (item.name in MOUNT_POINT_NAMES and has_no_files(item))
        for item in path.iterdir()
    )


def has_no_files(path: Path) -> bool:
    """Return whether a path is a directory that contains only empty directories and `lost+found`."""
    if is_symlink(path) or not is_directory(path):
        return False
    return all(item.name in NEW_FILESYSTEM_ENTRIES or has_no_files(item) for item in path.iterdir())


def lock_holder_pid(path: Path) -> int:
    """Return the PID of the supervisor that has locked a data directory, or 0 if it is not locked."""
    try:
        descriptor = os.open(path / LOCK_FILE, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC)
    except OSError:
        return 0
    try:
        fcntl.flock(descriptor, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except OSError:
        content = os.pread(descriptor, MAX_LOCK_BYTES, 0).strip()
        return int(content) if content.isdigit() and is_data_dir(path) else 0  # other programs have lock files too
    else:
        return 0
    finally:
        os.close(descriptor)
