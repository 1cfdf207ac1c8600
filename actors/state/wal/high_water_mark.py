"""Detects that a member's directory was replaced with an older copy.

Nothing in a copy shows its age, and the other members may not know what this one has acknowledged. The member therefore
notes the length of its log in a file outside the directory. A shorter log with the same incarnation ID has lost synced
writes, and is treated like a repaired one (see `damage_marker`).

The mark is only ever behind the log, so it needs no sync. If it is lost or outdated, a copy can go unnoticed, but an
intact member is never taken for one.
"""

import math
import os
from pathlib import Path

from kubus.runtime import environment

UPDATE_INTERVAL_S = 0.1  # each system call in the disk thread waits for the GIL, so not every write may pay for one
FILE_BYTES = 64  # the size never changes, so that an update is one write within one sector


def mark_path(data_dir: Path, member: str) -> Path:
    return data_dir / "cache" / f"{member}.log-length"


class HighWaterMark:
    """The number of frames that the directory with the incarnation ID `birth` has synced. It is not thread-safe."""

    def __init__(self, path: Path, birth: str) -> None:
        self._path, self._birth = path, birth
        self._updated_s = -math.inf
        self.error = ""  # why the last update failed

    def exceeds(self, frames: int) -> bool:
        try:
            birth, marked = self._path.read_text("ascii").split()
            return birth == self._birth and int(marked) > frames
        except OSError, ValueError:  # a power loss or a full disk can leave no mark, or an empty one
            return False

    def update_if_due(self, frames: int) -> None:
        if environment.monotonic() - self._updated_s >= UPDATE_INTERVAL_S:
            self.update(frames)

    def update(self, frames: int) -> None:
        self._updated_s = environment.monotonic()
        try:
            self._path.parent.mkdir(exist_ok=True)
            descriptor = os.open(self._path, os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW | os.O_CLOEXEC, 0o600)
            try:
                os.write(descriptor, f"{self._birth} {frames}".ljust(FILE_BYTES).encode())
            finally:
                os.close(descriptor)
        except OSError as error:  # the log has the write, so this must not fail it
            self.error = str(error)
        else:
            self.error = ""
