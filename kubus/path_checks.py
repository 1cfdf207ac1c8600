"""Whether a path exists, and what it is. These functions raise OSError if that is unknown.

The methods of `Path` return False for every error, so a denied access or a failing disk would look like a missing file,
which Kubus might then replace or leave out of a backup. Use `os.path` and `Path.glob` only where an unknown answer is
as good as "no".

A symbolic link that dangles or loops counts as missing, because Pods can create such links, and these must not block a
clean-up. Where a link stands for data that Kubus needs, call `check_link` first.
"""

import errno
import os
import stat
from fnmatch import fnmatchcase
from pathlib import Path

_ABSENCE_ERRORS = (errno.ENOENT, errno.ENOTDIR, errno.ELOOP)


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


def check_link(path: Path) -> None:
    """Raise OSError if the path is a symbolic link that cannot be followed."""
    if is_symlink(path):
        try:
            path.stat()
        except OSError as error:
            cause = f"cannot follow the link {path} to {os.readlink(path)}: {error.strerror}"
            raise OSError(f"{cause}; mount its disk, or correct the link") from error


def find_paths(directory: Path, pattern: str) -> list[Path]:
    """Like `Path.glob` without `**`, but sorted, and a directory that cannot be read is an error."""
    found = [directory]
    for part in pattern.rstrip("/").split("/"):
        found = [path for parent in found for path in _matching_entries(parent, part)]
    return list(filter(is_directory, found)) if pattern.endswith("/") else found


def _matching_entries(directory: Path, pattern: str) -> list[Path]:
    if not any(wildcard in pattern for wildcard in "*?["):
        return [directory / pattern] if _mode(directory / pattern, follow_symlinks=False) else []
    try:
        return [directory / name for name in sorted(os.listdir(directory)) if fnmatchcase(name, pattern)]
    except OSError as error:
        if error.errno in _ABSENCE_ERRORS:
            return []
        raise


def _mode(path: Path, *, follow_symlinks: bool = True) -> int:
    """Return 0 if nothing is there."""
    try:
        return path.stat(follow_symlinks=follow_symlinks).st_mode
    except OSError as error:
        if error.errno in _ABSENCE_ERRORS:
            return 0
        raise
    except ValueError:  # no file has a null byte in its name
        return 0
