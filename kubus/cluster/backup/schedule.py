"""Scheduled snapshots: their files, their retention and the hook.

The snapshots are kept outside the data directory, so they survive `kubus down --purge` and the loss of its disk. A file
name identifies the cluster and the machine, and retention removes only files with the same identity. A new cluster in
the same data directory therefore never removes the snapshots of the previous one, and neither does a restored copy.

A snapshot is saved under a name that marks it as incomplete, and renamed once it has been verified. Retention counts
the two kinds separately, so an incomplete snapshot never displaces a complete one.
"""

import contextlib
import fcntl
import glob
import hashlib
import itertools
import os
import re
import signal
import subprocess
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path

from kubus.api.config import ClusterConfig, SnapshotsConfig
from kubus.api.machine.state_inventory import SNAPSHOT_SERIES
from kubus.cluster.backup.schedule_status import ScheduleStatus
from kubus.path_checks import is_directory
from kubus.runtime.names import InvalidNameError, parse_snapshot_name
from kubus.runtime.system.files import sync_directory
from kubus.runtime.system.output_files import MAX_NAME_CHARS, PARTIAL_SUFFIX
from kubus.runtime.system.user_namespace import check_not_in_memory

RETRY_DELAY_S = 600.0  # after a failed save, unless the interval is shorter
MAX_HOOK_OUTPUT_BYTES = 1000  # of the end of a failed hook's output
INCOMPLETE_SUFFIX = ".incomplete"
_SNAPSHOT_NAME_PATTERN = re.compile(r"[^.].*-[0-9a-f]{8}-(\d{8}T\d{6}Z)\.snapshot(\.incomplete)?")


class ScheduleError(Exception):
    """A step of a scheduled snapshot failed. The message is for the user."""


def snapshot_settings(config: ClusterConfig | None) -> SnapshotsConfig:
    return (config.snapshots if config is not None else None) or SnapshotsConfig()


def snapshot_directory(data_dir: Path, settings: SnapshotsConfig) -> Path:
    return Path(settings.directory or f"{os.path.abspath(data_dir)}-snapshots")


def next_snapshot_path(data_dir: Path, config: ClusterConfig, here: Sequence[str], now_s: float) -> Path:
    """Return the path of the next snapshot until it is verified, and create its directory.

    Raises ScheduleError and OSError.
    """
    directory = snapshot_directory(data_dir, snapshot_settings(config))
    if directory.resolve().is_relative_to(data_dir.resolve()):
        raise ScheduleError(f"snapshots.directory must be outside {data_dir}, which `kubus down --purge` deletes")
    try:
        check_not_in_memory(directory / "snapshot")
    except PermissionError as error:
        raise ScheduleError(f"snapshots.directory cannot be {directory}: {error.strerror}") from error
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    identity = hashlib.sha256((data_dir / "pki" / "ca.crt").read_bytes() + bytes(data_dir.resolve()))
    with contextlib.suppress(FileNotFoundError):  # only a restored cluster has one
        identity.update((data_dir / SNAPSHOT_SERIES.pattern).read_bytes())
    series = "-".join([config.name, *here[:1], identity.hexdigest()[:8]])
    stamp = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime(now_s))
    try:
        name = parse_snapshot_name(f"{series}-{stamp}.snapshot{INCOMPLETE_SUFFIX}")
    except InvalidNameError as error:
        raise ScheduleError(f"the config's `name` cannot be part of a file name: {error}") from error
    _remove_abandoned_temp_files(directory, series)
    return directory / name


def is_incomplete(snapshot: Path) -> bool:
    return snapshot.suffix == INCOMPLETE_SUFFIX


def mark_complete(snapshot: Path) -> Path:
    """Give a verified snapshot its final name, and return it. Raises OSError."""
    complete = snapshot.replace(snapshot.with_suffix(""))
    sync_directory(snapshot.parent)  # before retention deletes its predecessor
    return complete


def _remove_abandoned_temp_files(directory: Path, series: str) -> None:
    """Remove the temporary files of killed saves.

    A save cleans up only after earlier saves with the same file name, and scheduled snapshots never reuse a name.
    """
    for partial in directory.glob(f".{glob.escape(series[:MAX_NAME_CHARS])}*.{PARTIAL_SUFFIX}-*"):
        with contextlib.suppress(BlockingIOError, FileNotFoundError), partial.open("rb") as file:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)  # a running save holds an exclusive lock
            partial.unlink()


def list_snapshots(directory: Path) -> list[Path]:
    """Return the scheduled snapshots in a directory, oldest first. Raises OSError."""
    names = os.listdir(directory) if is_directory(directory) else []
    matches = sorted((found[1], name) for name in names if (found := _SNAPSHOT_NAME_PATTERN.fullmatch(name)))
    return [directory / name for _, name in matches]


def prune_snapshots(newest: Path, retention: int) -> list[Path]:
    """Apply retention: delete the oldest snapshots of the cluster and machine of `newest`. Return their paths."""
    series = newest.name.rpartition("-")[0]
    others = [
        path for path in list_snapshots(newest.parent) if path.name.rpartition("-")[0] == series and path != newest
    ]
    others.sort(key=lambda path: path < newest)  # a later date is from before the clock was set back
    alike = [path for path in others if is_incomplete(path) == is_incomplete(newest)]
    surplus = max(0, len(alike) - (retention - 1))
    expired, kept = alike[:surplus], [*alike[surplus:], newest]
    if expired and not is_incomplete(newest):
        expired = _without_last_copies(expired, kept)
        expired += filter(is_incomplete, itertools.takewhile(lambda path: path != kept[0], others))
    for path in expired:
        path.unlink(missing_ok=True)
    return expired


def _without_last_copies(expired: list[Path], kept: list[Path]) -> list[Path]:
    """Spare the newest snapshot of each volume store that no kept snapshot has.

    A worker that starts without its disk creates a new store, and cannot tell from its own files that data is missing.
    """
    stores = {store for path in kept for store in _saved_volume_stores(path)}
    deletable: list[Path] = []
    for path in reversed(expired):
        saved = _saved_volume_stores(path)
        if saved <= stores:
            deletable.insert(0, path)
        stores |= saved
    return deletable


def _saved_volume_stores(snapshot: Path) -> set[str]:
    from kubus.actors.state.snapshots import archive  # not loaded in the supervisor

    try:
        contents = archive.read_manifest(snapshot).inventory
    except archive.InvalidArchiveError:  # nothing can be restored from it
        return set()
    return set(contents.volume_stores or ()) if contents.has_volumes else set()


def run_hook(settings: SnapshotsConfig, file: Path) -> None:
    """Run the configured snapshot hook with the snapshot's path as its last argument. Raises ScheduleError."""
    name = f"the hook {settings.hook[0]}"
    with tempfile.TemporaryFile() as output:
        try:
            hook = subprocess.Popen(
                [*settings.hook, file], stdin=subprocess.DEVNULL, stdout=output, stderr=output, start_new_session=True
            )
        except OSError as error:
            raise ScheduleError(f"{file} was saved, but {name} did not start: {error.strerror}") from error
        try:
            failure = f"exited with status {status}" if (status := hook.wait(settings.hook_timeout_s)) else ""
        except subprocess.TimeoutExpired:
            failure = f"did not finish within {settings.hook_timeout_s:g} s"
        finally:
            if hook.poll() is None:
                os.killpg(hook.pid, signal.SIGKILL)
                hook.wait()
        if failure:
            output.seek(max(0, os.fstat(output.fileno()).st_size - MAX_HOOK_OUTPUT_BYTES))
            printed = " ".join(output.read().decode(errors="replace").split())
            raise ScheduleError(f"{file} was saved, but {name} {failure}" + (f": {printed}" if printed else ""))


def seconds_until_next_snapshot(record: ScheduleStatus, interval_s: float, now_s: float) -> float:
    """Return the seconds until the next snapshot is due. Recorded times that lie in the future are ignored."""
    saved_at, failed_at = (at if at <= now_s else 0.0 for at in (record.saved_at, record.failed_at))
    return max(0.0, saved_at + interval_s - now_s, failed_at + min(interval_s, RETRY_DELAY_S) - now_s)
