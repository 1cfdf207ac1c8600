"""The marker file `damaged`, which records that a member's log may have lost acknowledged writes.

The marker is written when damage or an older copy is found, and survives the repair. It is removed when the member has
recovered (see `raft.recovery`).
"""

import contextlib

from kubus.actors.state.group import incarnations
from kubus.actors.state.wal import frames, log
from kubus.runtime.linux.files import CAN_PREALLOCATE
from kubus.runtime.system.disk import Disk

FILE_NAME = "damaged"


def has_log_damage_marker(disk: Disk) -> bool:
    return FILE_NAME in disk.names()


def write_damage_marker(disk: Disk) -> None:
    with contextlib.closing(disk.create(FILE_NAME)) as file:
        file.sync()
    disk.sync_directory()


def remove_damage_marker(disk: Disk) -> None:
    disk.remove(FILE_NAME)
    disk.sync_directory()


def was_log_truncated(disk: Disk, segment_bytes: int) -> bool:
    """Return whether an operator has truncated or deleted the write-ahead log. Call this before opening the log.

    A segment is allocated in full, so one that is shorter and does not end in unused space has been truncated.
    """
    names = disk.names()
    segments = [name for name in names if name.endswith(log.SUFFIX)]
    if not segments:
        return incarnations.FILE_NAME in names
    size_bytes = disk.size_bytes(segments[-1])
    if size_bytes >= segment_bytes or not CAN_PREALLOCATE:
        return False
    return any(disk.read(segments[-1], max(0, size_bytes - frames.HEADER_BYTES)))
