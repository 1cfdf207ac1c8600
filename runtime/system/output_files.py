"""Files that a command writes to a path that the user chose.

A command replaces an existing file only if the file is empty or is recognized as that command's own earlier output. The
new content appears whole or not at all.
"""

import errno
import fcntl
import glob
import os
import stat
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import BinaryIO

from kubus.path_checks import is_regular_file, path_exists
from kubus.runtime.system.files import sync_directory
from kubus.runtime.system.user_namespace import can_preserve_owner, check_not_in_memory

PARTIAL_SUFFIX = "kubus-partial"  # in the name of the temporary file beside the output
MAX_NAME_CHARS = 48  # of the output's name in the temporary name, which must fit into 255 bytes
MAX_PARSED_BYTES = 64 << 20  # far above any bundle, kubeconfig or report; a larger file is foreign and is not read

OwnFilePredicate = Callable[[Path], bool]  # returns whether Kubus wrote all of an existing, non-empty file


class ForeignFileError(FileExistsError):
    """A command would overwrite a file that it did not create. `strerror` includes a remedy."""

    def __init__(self, path: Path) -> None:
        remedy = "choose another path, or remove the file first"
        super().__init__(errno.EEXIST, f"the file has content that this command did not write; {remedy}", str(path))

    def __str__(self) -> str:
        return f"{self.filename}: {self.strerror}"


def check_can_overwrite(path: Path, is_own: OwnFilePredicate) -> None:
    """Raise ForeignFileError if `path` has content that this command did not write. Call this before starting work.

    Raises another OSError if `path` cannot hold the output.
    """
    check_not_in_memory(path)
    try:
        status = path.stat()
    except FileNotFoundError:
        return
    if stat.S_ISDIR(status.st_mode):
        raise IsADirectoryError(errno.EISDIR, os.strerror(errno.EISDIR), str(path))
    if stat.S_ISBLK(status.st_mode) or (stat.S_ISREG(status.st_mode) and status.st_size and not is_own(path)):
        raise ForeignFileError(path)


@contextmanager
def open_output_file(path: Path, is_own: OwnFilePredicate, mode: int = 0o600) -> Iterator[BinaryIO]:
    """Yield a file that replaces `path` when the block ends without an error. Raises ForeignFileError, OSError.

    A symbolic link is followed and kept. A pipe or a character device, such as /dev/stdout, is written directly.
    """
    check_can_overwrite(path, is_own)
    if path_exists(path) and not is_regular_file(path):
        with path.open("wb") as stream:
            yield stream
        return
    target = Path(os.path.realpath(path))
    prefix = f".{target.name[:MAX_NAME_CHARS]}.{PARTIAL_SUFFIX}-"
    _remove_abandoned_temp_files(target.parent, prefix)
    partial = target.with_name(prefix + os.urandom(4).hex())
    with os.fdopen(os.open(partial, os.O_RDWR | os.O_CREAT | os.O_EXCL, mode), "w+b") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX)
            yield file
            file.flush()
            os.fsync(file.fileno())
            check_can_overwrite(path, is_own)  # another program may have created the file meanwhile
            if can_preserve_owner() and path_exists(target):
                before = target.stat()
                os.fchown(file.fileno(), before.st_uid, before.st_gid)
            partial.replace(target)
        except BaseException:
            partial.unlink(missing_ok=True)
            raise
    sync_directory(target.parent)


def write_output_file(path: Path, content: bytes | str, is_own: OwnFilePredicate, mode: int = 0o600) -> None:
    """Write a whole output file. Raises ForeignFileError, OSError."""
    with open_output_file(path, is_own, mode) as file:
        file.write(content.encode() if isinstance(content, str) else content)


def own_file_predicate_by_prefix(*prefixes: bytes) -> OwnFilePredicate:
    """Return a function that checks a file's first bytes to detect whether the same command wrote it earlier."""

    def has_known_prefix(path: Path) -> bool:
        with path.open("rb") as file:
            return file.read(max(map(len, prefixes))).startswith(prefixes)

    return has_known_prefix


def own_file_predicate_by_content(is_valid: Callable[[bytes], bool]) -> OwnFilePredicate:
    """Return a function that checks a small file's content to detect whether the same command wrote it earlier."""
    return lambda path: path.stat().st_size <= MAX_PARSED_BYTES and is_valid(path.read_bytes())


def _remove_abandoned_temp_files(directory: Path, prefix: str) -> None:
    """Remove the temporary files of commands that were killed. A running command holds a lock on its file."""
    for partial in directory.glob(f"{glob.escape(prefix)}*"):
        with suppress(BlockingIOError, FileNotFoundError, PermissionError), partial.open("rb") as file:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
            partial.unlink()
