"""A background task of the process supervisor that runs `kubus snapshot trigger` when a snapshot is due.

The work is done in a separate process, so that its imports and its memory do not stay in the supervisor.
"""

import asyncio
import os
import sys
import time
from collections.abc import Callable
from pathlib import Path

from kubus.cluster.backup import schedule, schedule_status
from kubus.runtime.system.command import python_subprocess_env

MAX_SLEEP_S = 60.0  # the longest sleep, because the monotonic clock stops while the machine is suspended
OVERDUE_GRACE_S = 600.0  # a snapshot is overdue after one more interval, but at least this long


async def run_snapshot_schedule(data_dir: Path, interval_s: float, report: Callable[[str], None]) -> None:
    """Take snapshots until cancelled. `report` receives each failure."""
    first_delay_s = schedule.seconds_until_next_snapshot(
        schedule_status.read_schedule_status(data_dir), interval_s, time.time()
    )
    _update_status_file(data_dir, report, **_next_overdue_status_fields(first_delay_s, interval_s))
    attempted_at = 0.0  # limits the retries even if the record cannot be written
    while True:
        now_s = time.time()
        delay_s = max(
            schedule.seconds_until_next_snapshot(schedule_status.read_schedule_status(data_dir), interval_s, now_s),
            schedule.seconds_until_next_snapshot(
                schedule_status.ScheduleStatus(failed_at=attempted_at), interval_s, now_s
            ),
        )
        if delay_s:
            await asyncio.sleep(min(delay_s, MAX_SLEEP_S))
            continue
        error = await _run_snapshot_command(data_dir)
        attempted_at = time.time()
        if error:
            report(f"The scheduled snapshot failed: {error}")
            _update_status_file(data_dir, report, error=error, failed_at=attempted_at)
        else:
            _update_status_file(data_dir, report, **_next_overdue_status_fields(interval_s, interval_s))


def _next_overdue_status_fields(delay_s: float, interval_s: float) -> dict[str, float]:
    return {"scheduler_pid": os.getpid(), "overdue_at": time.time() + delay_s + max(interval_s, OVERDUE_GRACE_S)}


def _update_status_file(data_dir: Path, report: Callable[[str], None], **changes: float | str) -> None:
    try:
        schedule_status.update_schedule_status(data_dir, **changes)
    except OSError as error:
        report(f"Cannot write the status file of the scheduled snapshots: {error}")


async def _run_snapshot_command(data_dir: Path) -> str:
    """Run `kubus snapshot trigger`, and return its error message, or an empty string if it succeeds."""
    command = [sys.executable, "-P", "-m", "kubus.cli.main", "snapshot", "trigger", f"--data-dir={data_dir}"]
    quiet = asyncio.subprocess.DEVNULL
    try:
        process = await asyncio.create_subprocess_exec(
            *command, stdin=quiet, stdout=quiet, stderr=asyncio.subprocess.PIPE, env=python_subprocess_env()
        )
    except OSError as error:
        return f"cannot start {sys.executable}: {error}"
    try:
        _, printed = await process.communicate()
    except asyncio.CancelledError:
        if process.returncode is None:
            process.terminate()
        raise
    if not process.returncode:
        return ""
    message = printed.decode(errors="replace").strip().rpartition("\n")[2].removeprefix("kubus: ")
    if process.returncode > 0 and message:
        return message
    return f"the snapshot command exited with status {process.returncode}"
