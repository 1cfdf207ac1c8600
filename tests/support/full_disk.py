"""Fills a small file system that a test has mounted."""

import errno
import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path


@contextmanager
def full_disk(small_mount: Path, free_bytes: int = 0) -> Iterator[None]:
    """Take all space but `free_bytes` for the duration of the block.

    Others can write meanwhile, as the journal of a virtual disk does every five seconds. A write then takes what is
    left, whereas an allocation of the measured size would fail as a whole.
    """
    disk = shutil.disk_usage(small_mount)
    assert os.path.ismount(small_mount) and disk.total < 2**30, "this is not a test's own file system"
    with open(os.open(small_mount, os.O_TMPFILE | os.O_WRONLY), "wb", buffering=0) as ballast:
        try:
            while disk.free > free_bytes:
                ballast.write(bytes(disk.free - free_bytes))
                disk = shutil.disk_usage(small_mount)
        except OSError as error:
            if error.errno != errno.ENOSPC:  # another writer has taken the rest
                raise
        yield
