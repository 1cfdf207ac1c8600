"""Whether a path exists, and what it is. These functions raise OSError if that is unknown.

The methods of `Path` return False for every error, so a denied access or a failing disk would look like a missing file,
which Kubus might then replace or leave out of a backup. Use `os.path` only where an unknown answer is as good as "no".
"""

import errno
import stat
from pathlib import Path


def path_exists(path: Path) -> bool:
    return _mode(path) != 0


def is_directory(path: Path) -> bool:
    return stat.S_ISDIR(_mode(path))


def is_regular_file(path: Path) -> bool:
    return stat.S_ISREG(_mode(path))


def is_socket(path: Path) -> bool:
    return stat.S_ISSOCK(_mode(path))


def is_block_device(path: Path) -> bool:
    return stat.S_ISBLK(_mode(path))


def is_symlink(path: Path) -> bool:
    return stat.S_ISLNK(_mode(path, follow_symlinks=False))


def _mode(path: Path, *, follow_symlinks: bool = True) -> int:
    """Return 0 if nothing is there."""
    try:
        return path.stat(follow_symlinks=follow_symlinks).st_mode
    except OSError as error:
        if error.errno in (errno.ENOENT, errno.ENOTDIR, errno.ELOOP):
            return 0
        raise
    except ValueError:  # no file has a null byte in its name
        return 0
