"""Detects whether this process runs in a user namespace, where user ID 0 is not the machine's root user."""

import errno
import os
import sys
from pathlib import Path

from kubus.path_checks import is_symlink, path_exists

# Exists only in the mount namespace of a rootless cluster. It is a symbolic link to DATA/rootless.
ROOTLESS_LINK = Path("/run/kubus-rootless")
UID_MAP = Path("/proc/self/uid_map")
INITIAL_UID_MAP = ["0", "0", "4294967295"]  # see user_namespaces(7)
# In a rootless cluster each is a tmpfs, although users expect files there to be on disk.
IN_MEMORY_DIRECTORIES = (Path("/etc"), Path("/var/lib"))


def is_rootless() -> bool:
    """Return whether this process runs inside the namespaces of a rootless cluster."""
    return is_symlink(ROOTLESS_LINK)


def is_root() -> bool:
    """Return whether this process runs as root, and not merely as user 0 of a rootless cluster."""
    return os.geteuid() == 0 and not is_rootless()


def is_in_user_namespace() -> bool:
    """Return whether this process lacks machine-wide privileges, even if it appears to have every capability."""
    return sys.platform == "linux" and path_exists(UID_MAP) and UID_MAP.read_text().split() != INITIAL_UID_MAP


def can_preserve_owner() -> bool:
    """Return whether this process is root and sees the real owners of files.

    A command that has joined only the user namespace of a rootless cluster sees root's files, including "/", as owned
    by the overflow ID. Giving a file to that ID would give it to a subordinate user.
    """
    return is_root() and (os.stat("/").st_uid == 0 or not is_in_user_namespace())


def check_not_in_memory(path: Path) -> None:
    """Raise PermissionError if a rootless cluster would create `path` on a tmpfs, where it would be lost."""
    if not is_rootless():
        return
    parent = next((each for each in Path(os.path.realpath(path)).parents if path_exists(each)), Path("/"))
    for directory in IN_MEMORY_DIRECTORIES:
        if parent.is_relative_to(directory) and parent.stat().st_dev == directory.stat().st_dev:
            reason = f"a rootless cluster keeps new files in {directory} only in memory; use a directory that you own"
            raise PermissionError(errno.EACCES, reason, str(path))


def host_user_id(user: int | None) -> int | None:
    """Map UID 0 in a rootless cluster to the host user who runs the cluster. Other UIDs are returned unchanged."""
    return int(UID_MAP.read_text().split()[1]) if user == 0 and is_rootless() else user
