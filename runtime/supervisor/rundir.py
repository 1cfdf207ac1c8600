"""The directory of a cluster's sockets: DATA/run, or a shorter path if socket paths would exceed the kernel's limit.

The shorter path is derived from the data directory and recorded in DATA/run.path, where the command line finds it.
"""

import os
import stat
import sys
from collections.abc import Iterable
from pathlib import Path

from kubus.bus.address import MAX_IPC_PATH_BYTES, SOCKET_NAMES
from kubus.path_checks import is_socket
from kubus.runtime.process.exits import EXIT_REASON_SUFFIX
from kubus.runtime.supervisor.datadir import DataDirError
from kubus.runtime.system.user_namespace import is_root

PATH_RECORD_FILE = "run.path"
DIRECTORY_MODE = 0o700  # a user who can enter it can impersonate any actor


class RunDirError(DataDirError):
    """The directory for the cluster's Unix sockets cannot be created or is not safe to use."""


def prepare_run_dir(data_dir: Path, names: Iterable[str]) -> Path:
    """Create and return the directory (mode 0700) for the actors' Unix sockets. The caller holds the data lock.

    A shorter path is chosen if a socket path would exceed the kernel's limit.
    """
    longest = max((len(os.fsencode(f"/{name}.{socket}")) for name in names for socket in SOCKET_NAMES), default=0)
    run_dir = data_dir / "run"
    record = data_dir / PATH_RECORD_FILE
    if len(os.fsencode(run_dir)) + longest > MAX_IPC_PATH_BYTES:
        run_dir = _short_run_dir_path(data_dir)
        record.write_text(f"{run_dir}\n")
    else:
        record.unlink(missing_ok=True)
    _create_run_dir(run_dir)
    for left_over in run_dir.iterdir():
        if is_socket(left_over) or left_over.suffix == EXIT_REASON_SUFFIX:
            left_over.unlink()  # its replacement may be created by another user
    return run_dir


def find_run_dir(data_dir: Path) -> Path:
    """Return the directory with the Unix sockets of the cluster that uses, or last used, a data directory."""
    record = data_dir / PATH_RECORD_FILE
    try:
        return Path(record.read_text().strip() or data_dir / "run")
    except FileNotFoundError:
        return data_dir / "run"


def grant_group_access(run_dir: Path, endpoint: str) -> None:
    """Give the socket directory's group access to a socket, so that unprivileged actors can connect to it."""
    status, path = os.stat(run_dir), endpoint.removeprefix("ipc://")
    if status.st_mode & stat.S_IWGRP and path.startswith("/"):
        os.chown(path, -1, status.st_gid)
        os.chmod(path, 0o770)


def is_named_after(run_dir: Path, real_path: Path) -> bool:
    """Return whether a run directory outside a data directory was created for the data directory at this path."""
    return run_dir.name.startswith("kubus-") and run_dir.name.endswith(f"-{_path_tag(real_path)}")


def _path_tag(real_path: Path) -> str:
    import hashlib  # every client imports this module, but only reads the record

    return hashlib.sha256(os.fsencode(real_path)).hexdigest()[:12]


def _short_run_dir_path(data_dir: Path) -> Path:
    import tempfile

    tag = _path_tag(data_dir.resolve())
    if is_root() and sys.platform == "linux" and os.path.isdir("/run"):
        return Path("/run") / f"kubus-{tag}"
    temporary = "/tmp" if sys.platform == "darwin" else tempfile.gettempdir()  # macOS' $TMPDIR alone has 49 bytes
    return Path(os.environ.get("XDG_RUNTIME_DIR") or temporary) / f"kubus-{os.geteuid()}-{tag}"


def _create_run_dir(run_dir: Path) -> None:
    """Create the run directory. Raises RunDirError if it exists and belongs to another user."""
    try:
        run_dir.mkdir(mode=DIRECTORY_MODE, exist_ok=True)
        status = os.lstat(run_dir)
    except OSError as error:
        raise RunDirError(f"cannot create the run directory {run_dir}: {error.strerror}") from error
    if not stat.S_ISDIR(status.st_mode) or status.st_uid != os.geteuid():
        raise RunDirError(f"run directory {run_dir} belongs to another user")
    os.chmod(run_dir, DIRECTORY_MODE)
