"""The part of the administrative lock that excludes other commands on the same data directory.

It is a `flock` on the directory itself. The kernel releases it when its holder exits, a paused holder keeps it, and it
leaves no file behind in a directory that is about to be restored or purged.
"""

import fcntl
import math
import os
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

TIMEOUT_ENV_VAR = "KUBUS_LOCK_TIMEOUT"
DEFAULT_TIMEOUT_S = 120.0  # longer than a key rotation or a snapshot usually takes; then the waiting command fails
POLL_INTERVAL_S = 0.05

_locked_directories: set[tuple[int, int]] = set()  # device and inode of the directories that this process has locked


class LockError(Exception):
    """The administrative lock was not acquired, or was lost. The message is for the user."""


def lock_timeout_s() -> float:
    """Return how long a command waits for other administrative commands. Raises LockError for an invalid setting."""
    text = os.environ.get(TIMEOUT_ENV_VAR) or str(DEFAULT_TIMEOUT_S)
    try:
        seconds = float(text)
    except ValueError:
        seconds = math.nan
    if not seconds >= 0:
        raise LockError(f"{TIMEOUT_ENV_VAR} must be a number of seconds, not {text!r}")
    return seconds


def lock_timeout_error(holder: str) -> LockError:
    """Return the error for a command that timed out waiting for the lock, which `holder` still holds."""
    return LockError(
        f"another administrative command is in progress: {holder}. Run this command again when it has finished, "
        f"or set {TIMEOUT_ENV_VAR} to the number of seconds to wait"
    )


@contextmanager
def machine_lock(data_dir: Path, report: Callable[[str], None]) -> Iterator[int | None]:
    """Lock a data directory, and call `report` if another command holds the lock. Raises LockError.

    The lock is reentrant within a process. A directory that does not exist has nothing to protect and is not locked.
    The block receives the descriptor of a new lock, which a child process can inherit.
    """
    descriptor = _acquire_flock(data_dir, report)
    if descriptor is None:
        yield None
        return
    identity = _file_identity(os.fstat(descriptor))
    _locked_directories.add(identity)
    try:
        yield descriptor
    finally:
        _locked_directories.discard(identity)
        fcntl.flock(descriptor, fcntl.LOCK_UN)  # closing is not enough if a forked child shares the descriptor
        os.close(descriptor)


def _acquire_flock(data_dir: Path, report: Callable[[str], None]) -> int | None:
    """Lock the data directory and return its file descriptor, or None if the directory does not exist."""
    deadline = time.monotonic() + lock_timeout_s()
    has_reported = False
    while True:
        try:
            # Opened on every attempt, because the holder may purge or move the directory.
            descriptor = os.open(data_dir, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        except FileNotFoundError, NotADirectoryError:
            return None
        except OSError as error:
            raise LockError(f"cannot lock the data directory {data_dir}: {error.strerror}") from error
        identity = _file_identity(os.fstat(descriptor))
        if identity in _locked_directories:
            os.close(descriptor)
            return None
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError as error:
            os.close(descriptor)
            if not isinstance(error, BlockingIOError):
                raise LockError(f"cannot lock the data directory {data_dir}: {error.strerror}") from error
        else:
            return descriptor
        if time.monotonic() >= deadline:
            raise lock_timeout_error(_describe_lock_holder(identity[1]))
        if not has_reported:
            report(f"Waiting for another administrative command: {_describe_lock_holder(identity[1])}")
            has_reported = True
        time.sleep(POLL_INTERVAL_S)


def _file_identity(status: os.stat_result) -> tuple[int, int]:
    return status.st_dev, status.st_ino


def _describe_lock_holder(inode: int) -> str:
    """Describe the process that has locked an inode, as far as /proc shows it."""
    unknown = "a process on this machine"
    try:
        rows = [line.split() for line in Path("/proc/locks").read_text().splitlines()]
        pids = [row[4] for row in rows if row[1] == "FLOCK" and row[5].endswith(f":{inode}")]
        if not pids:
            return unknown
        words = Path(f"/proc/{pids[0]}/cmdline").read_bytes().decode(errors="replace").split("\0")
    except OSError:
        return unknown
    return f"`{' '.join(words).strip()}` (pid {pids[0]})"
