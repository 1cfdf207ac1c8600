"""The lock and the records that every import of an image needs."""

import asyncio
import contextlib
import fcntl
import os
from collections.abc import AsyncIterator
from pathlib import Path

from kubus.containerd.paths import ContainerdPaths
from kubus.node.images.pull_records import PullRecords
from kubus.node.paths import PULL_RECORDS_DIR
from kubus.path_checks import is_directory

LOCK_POLL_INTERVAL_S = 0.05


@contextlib.asynccontextmanager
async def lock_imported_images(data_dir: Path) -> AsyncIterator[None]:
    """Hold the lock on the imported images of a data directory. The kernel releases it if the process dies."""
    if not is_directory(data_dir / "nodes"):
        yield
        return
    descriptor = os.open(data_dir / "nodes", os.O_RDONLY)
    try:
        while not _try_lock(descriptor):  # noqa: ASYNC110 - a blocking flock could not be cancelled
            await asyncio.sleep(LOCK_POLL_INTERVAL_S)
        yield
    finally:
        os.close(descriptor)


def _try_lock(descriptor: int) -> bool:
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


def pull_records_of_node(node: ContainerdPaths) -> PullRecords:
    return PullRecords(node.data_dir / "nodes" / node.node / PULL_RECORDS_DIR)
