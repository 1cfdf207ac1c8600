"""A rotating log file that is written in batches from a thread, with bounded memory and disk use.

Lines are written within FLUSH_INTERVAL_S and at shutdown. Requests never wait for the log. If the disk is too slow,
lines beyond MAX_BUFFERED_BYTES are dropped and counted.
"""

import asyncio
import os
import time
from pathlib import Path
from typing import Any

from kubus.path_checks import path_exists
from kubus.runtime.clock import Clock

FLUSH_INTERVAL_S = 0.5
MAX_BUFFERED_BYTES = 64 << 20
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


class BufferedLineWriter:
    """A buffer of log lines that a thread writes in batches."""

    def __init__(self, file: RotatingFile, log: Any) -> None:
        self._file = file
        self._log = log
        self._lines: list[bytes] = []
        self._waiting_bytes = 0
        self.written = 0
        self.dropped = 0

    def append(self, line: bytes) -> None:
        if self._waiting_bytes + len(line) > MAX_BUFFERED_BYTES:
            self.dropped += 1
            return
        self._lines.append(line)
        self._waiting_bytes += len(line)

    async def run(self) -> None:
        """Flush the buffer every FLUSH_INTERVAL_S until cancelled."""
        while True:
            await asyncio.sleep(FLUSH_INTERVAL_S)
            if self._lines:
                await asyncio.to_thread(self.flush)

    def flush(self) -> None:
        """Write all buffered lines. If the write fails, drop them and log an error."""
        lines, self._lines = self._lines, []
        self._waiting_bytes = 0
        if not lines:
            return
        try:
            self._file.write(b"".join(lines))
            self.written += len(lines)
        except OSError as error:
            self.dropped += len(lines)
            self._log.error("failed to write the audit log; events were dropped", count=len(lines), error=str(error))
