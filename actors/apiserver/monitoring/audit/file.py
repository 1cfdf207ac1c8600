"""The audit log's file, which is rotated to bound its size.

As in the `blocking` mode of Kubernetes, a line is written before its request continues. The kernel therefore has the
event of every response, even if the API server is killed. Lines are not synced, so a power loss can discard the last.
"""

from pathlib import Path
from typing import Any

from kubus.api.machine.file_opener import open_log
from kubus.api.machine.log_rotation import LogLimits
from kubus.runtime.clock import Clock

DAY_S = 86_400


class RotatingFile:
    """A rotating log file whose backups are named NAME-TIME.SUFFIX. A size, count or age limit of 0 means no limit."""

    def __init__(self, path: Path, clock: Clock, *, max_bytes: int, max_backups: int, max_age_days: int) -> None:
        self._path = path
        self._clock = clock
        self._limits = LogLimits(max_bytes, max_backups, max_age_days * DAY_S)

    def write(self, lines: bytes) -> None:
        """Append lines, rotating first if the file would exceed its size limit. Raises OSError."""
        with open(open_log(self._path, len(lines), self._limits, self._clock.wall()), "ab") as file:
            file.write(lines)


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
