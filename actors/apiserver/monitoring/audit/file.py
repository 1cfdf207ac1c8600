"""The audit log's file, which is rotated to bound its size.

As in the `blocking` mode of Kubernetes, a line is written before its request continues. The kernel therefore has the
event of every response, even if the API server is killed. Lines are not synced, so a power loss can discard the last.
"""

import os
import time
from pathlib import Path
from typing import Any

from kubus.path_checks import path_exists
from kubus.runtime.clock import Clock

DAY_S = 86_400
FILE_MODE = 0o600  # the log contains user activity and possibly request bodies


class RotatingFile:
    """A rotating log file whose backups are named NAME-TIME.SUFFIX. A size, count or age limit of 0 means no limit."""

    def __init__(self, path: Path, clock: Clock, *, max_bytes: int, max_backups: int, max_age_days: int) -> None:
        self._path = path
        self._clock = clock
        self._max_bytes = max_bytes
        self._max_backups = max_backups
        self._max_age_s = max_age_days * DAY_S

    def write(self, lines: bytes) -> None:
        """Append lines, rotating first if the file would exceed its size limit. Raises OSError."""
        try:
            size = self._path.stat().st_size
        except FileNotFoundError:
            self._path.parent.mkdir(parents=True, exist_ok=True)
            size = 0
        if self._max_bytes and size and size + len(lines) > self._max_bytes:
            self._rotate()
        descriptor = os.open(self._path, os.O_WRONLY | os.O_APPEND | os.O_CREAT, FILE_MODE)
        with os.fdopen(descriptor, "ab") as file:
            file.write(lines)

    def _rotate(self) -> None:
        now = self._clock.wall()
        stamp = time.strftime("%Y-%m-%dT%H-%M-%S", time.gmtime(now)) + f".{int(now * 1000) % 1000:03d}"
        target, number = self._backup_path(stamp), 0
        while path_exists(target):
            number += 1
            target = self._backup_path(f"{stamp}.{number}")
        self._path.rename(target)
        self._delete_old_backups(target, now)

    def _delete_old_backups(self, newest: Path, now: float) -> None:
        old = sorted(self._path.parent.glob(f"{self._path.stem}-*{self._path.suffix}"), reverse=True)
        old.sort(key=lambda path: path != newest)  # its name is the earliest if the clock was set back
        for number, path in enumerate(old):
            too_many = bool(self._max_backups) and number >= self._max_backups
            too_old = bool(self._max_age_s) and path.stat().st_mtime < now - self._max_age_s
            if too_many or too_old:
                path.unlink(missing_ok=True)

    def _backup_path(self, stamp: str) -> Path:
        return self._path.with_name(f"{self._path.stem}-{stamp}{self._path.suffix}")


class LineWriter:
    """Writes and counts lines. A line that cannot be written is dropped, and its request still succeeds."""

    def __init__(self, file: RotatingFile, log: Any) -> None:
        self._file = file
        self._log = log
        self._is_failing = False
        self.written = 0
        self.dropped = 0

    def append(self, line: bytes) -> None:
        try:
            self._file.write(line)
        except OSError as error:
            self.dropped += 1
            if not self._is_failing:
                self._log.error("failed to write the audit log; events are dropped", error=str(error))
            self._is_failing = True
        else:
            self.written += 1
            self._is_failing = False
