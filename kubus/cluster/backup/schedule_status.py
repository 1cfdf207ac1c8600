"""The record of the last scheduled snapshot, from which `kubus status` derives a warning."""

import contextlib
import os
from pathlib import Path

import msgspec

from kubus.api.meta import rfc3339
from kubus.runtime.system.files import atomic_write

STATUS_FILE = "snapshots.json"  # in the data directory


class ScheduleStatus(msgspec.Struct, frozen=True):
    """The result of the last scheduled snapshot. Times are in seconds since the epoch."""

    saved_at: float = 0.0
    error: str = ""  # of the last attempt
    failed_at: float = 0.0
    scheduler_pid: int = 0  # the supervisor that follows the schedule
    overdue_at: float = 0.0  # when the absence of a newer snapshot becomes a warning


def read_schedule_status(data_dir: Path) -> ScheduleStatus:
    with contextlib.suppress(FileNotFoundError, msgspec.DecodeError):  # the next snapshot writes it again
        return msgspec.json.decode((data_dir / STATUS_FILE).read_bytes(), type=ScheduleStatus)
    return ScheduleStatus()


def update_schedule_status(data_dir: Path, **changes: float | str) -> None:
    """Update fields in the file that records the result of the last scheduled snapshot. Raises OSError."""
    record = msgspec.structs.replace(read_schedule_status(data_dir), **changes)
    atomic_write(data_dir / STATUS_FILE, msgspec.json.encode(record), 0o600, beside=f"{os.getpid()}.new")


def schedule_warning(record: ScheduleStatus, supervisor_pid: int, now_s: float) -> str:
    """Return a warning if the last scheduled snapshot failed or is overdue, otherwise an empty string."""
    if record.error:
        return f"The scheduled snapshot failed at {rfc3339(record.failed_at)}: {record.error}"
    if supervisor_pid and record.scheduler_pid == supervisor_pid and now_s > record.overdue_at:
        last = f"the last one is from {rfc3339(record.saved_at)}" if record.saved_at else ""
        return f"The scheduled snapshot is overdue: {last or 'no snapshot has been saved yet'}"
    return ""
