"""Checks whether a path exists, and raises OSError if that is unknown, as with a denied access or a failing disk.

From Python 3.14, `Path.exists` and `Path.is_dir` return False for every error. Use these functions where a missing file
means that Kubus creates a new one, leaves it out of a backup, or reports that there is no cluster.
"""

import errno
import stat
from pathlib import Path

_ABSENT = (errno.ENOENT, errno.ENOTDIR, errno.ELOOP)


def exists(path: Path) -> bool:
    return _mode(path) is not None


def is_directory(path: Path) -> bool:
    return stat.S_ISDIR(_mode(path) or 0)


def _mode(path: Path) -> int | None:
    try:
        return path.stat().st_mode
    except OSError as error:
        if error.errno in _ABSENT:
            return None
        raise
