"""Opens a log file for appending, and rotates it to bound its size. Backups are named NAME-TIME.SUFFIX."""

import os
import time
from pathlib import Path

import msgspec

from kubus.path_checks import path_exists
from kubus.runtime.user_files.files import DESCRIPTOR_DIRECTORIES

FILE_MODE = 0o600  # the audit log contains user activity and possibly request bodies


class LogLimits(msgspec.Struct, frozen=True):
    """The limits of a log file and its backups. 0 means no limit."""

    max_bytes: int
    max_backups: int
    max_age_s: int


def open_log(path: Path, added_bytes: int, limits: LogLimits, now: float) -> int:
    """Return a descriptor for appending, rotating first if the file would exceed its size limit. Raises OSError."""
    try:
        size = 0 if path.parent in DESCRIPTOR_DIRECTORIES else path.stat().st_size
    except FileNotFoundError:
        path.parent.mkdir(parents=True, exist_ok=True)
        size = 0
    if limits.max_bytes and size and size + added_bytes > limits.max_bytes:
        backup = _unused_backup_path(path, now)
        path.rename(backup)
        _delete_old_backups(path, backup, limits, now)
    return os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT, FILE_MODE)


def _unused_backup_path(path: Path, now: float) -> Path:
    stamp = time.strftime("%Y-%m-%dT%H-%M-%S", time.gmtime(now)) + f".{int(now * 1000) % 1000:03d}"
    backup, number = path.with_name(f"{path.stem}-{stamp}{path.suffix}"), 0
    while path_exists(backup):
        number += 1
        backup = path.with_name(f"{path.stem}-{stamp}.{number}{path.suffix}")
    return backup


def _delete_old_backups(path: Path, newest: Path, limits: LogLimits, now: float) -> None:
    old = sorted(path.parent.glob(f"{path.stem}-*{path.suffix}"), reverse=True)
    old.sort(key=lambda backup: backup != newest)  # its name is the earliest if the clock was set back
    for number, backup in enumerate(old):
        too_many = bool(limits.max_backups) and number >= limits.max_backups
        too_old = bool(limits.max_age_s) and backup.stat().st_mtime < now - limits.max_age_s
        if too_many or too_old:
            backup.unlink(missing_ok=True)
