"""The directory DATA/forking, which marks a copy as unfinished until it is ready.

`kubus fork` locks the directory while it runs, and removes it before it releases the lock. An unlocked directory
therefore means that the command was killed. Such a copy stops and never starts again, so it has no data of its own, and
the next fork can replace it.
"""

import fcntl
import os
from pathlib import Path

from kubus.cluster.up.records import CONFIG_RECORD, FORK_IN_PROGRESS_DIR
from kubus.path_checks import is_directory, path_exists


def is_abandoned(data_dir: Path) -> bool:
    """Return whether the `kubus fork` that created this data directory was killed."""
    marker = data_dir / FORK_IN_PROGRESS_DIR
    try:
        descriptor = os.open(marker, os.O_RDONLY | os.O_DIRECTORY)
    except FileNotFoundError, NotADirectoryError:
        return False
    try:
        fcntl.flock(descriptor, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    else:
        return path_exists(marker)  # the fork may have finished since the directory was opened
    finally:
        os.close(descriptor)


def abandoned_message(data_dir: Path) -> str:
    return f"the fork into {data_dir} was interrupted: run it again, or delete the copy with `kubus down --purge`"


def why_cannot_start(data_dir: Path) -> str:
    """Return why a fork prevents a cluster from starting in this data directory, or an empty string."""
    if is_abandoned(data_dir):
        return abandoned_message(data_dir)
    if is_directory(data_dir / FORK_IN_PROGRESS_DIR) and not path_exists(data_dir / CONFIG_RECORD):
        return f"a fork into {data_dir} is in progress; wait until it has finished"  # or it would purge the new cluster
    return ""
