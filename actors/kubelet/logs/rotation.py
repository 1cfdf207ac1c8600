"""Rotation of container logs.

A rotated file gets a timestamp suffix, and the runtime then reopens the log. If the kubelet crashes between these
steps, the next check finds the log missing and makes the runtime reopen it.
"""

import asyncio
import calendar
import contextlib
import time
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from kubus.actors.kubelet.pods.kuberuntime.observed import is_running
from kubus.actors.kubelet.runtime.runtime import ContainerRuntimeError, ContainerStatus, RuntimeDriver
from kubus.api.config import KubeletConfig
from kubus.api.quantity import bytes_of
from kubus.path_checks import is_directory, is_symlink, path_exists
from kubus.runtime.problems import set_problem

if TYPE_CHECKING:
    from structlog.typing import FilteringBoundLogger

DEFAULT_MAX_SIZE, DEFAULT_MAX_FILES = "10Mi", 5  # as in Kubernetes
ROTATION_CHECK_INTERVAL_S = 10.0
STAMP_FORMAT = "%Y%m%d-%H%M%S"


class LogLimits(NamedTuple):
    file_bytes: int
    files: int  # per container, including the current file

    @classmethod
    def of(cls, config: KubeletConfig) -> LogLimits:
        size = config.container_log_max_size or DEFAULT_MAX_SIZE
        return cls(bytes_of(size), config.container_log_max_files or DEFAULT_MAX_FILES)


def log_files(path: Path) -> list[Path]:
    """Return a container's log files, from the oldest to the current one."""
    aside = sorted(path.parent.glob(f"{path.name}.*"))
    return [*aside, path]


def needs_rotation(path: Path, limits: LogLimits) -> bool:
    """Return whether a running container's log is too large or missing, and so needs a new file."""
    if is_symlink(path):  # to a file that Docker rotates itself
        return False
    try:
        return path.stat().st_size > limits.file_bytes
    except FileNotFoundError:
        return is_directory(path.parent)


def rotate_file(path: Path, wall_s: float, limits: LogLimits) -> None:
    """Rename the current log file and delete the oldest rotated files."""
    if path_exists(path):
        for rotated in log_files(path)[:-1]:  # the names give the order, also after the clock was set back
            with contextlib.suppress(ValueError):  # not a timestamp
                wall_s = max(wall_s, calendar.timegm(time.strptime(rotated.suffix[1:], STAMP_FORMAT)) + 1)
        stamp = time.strftime(STAMP_FORMAT, time.gmtime(wall_s))
        path.rename(path.with_name(f"{path.name}.{stamp}"))
    for old in log_files(path)[: -limits.files]:
        old.unlink(missing_ok=True)


async def rotate_container_logs(
    driver: RuntimeDriver,
    containers: Iterable[ContainerStatus],
    limits: LogLimits,
    wall_s: float,
    log: FilteringBoundLogger,
) -> None:
    """Rotate the logs of all running containers that need it, and recreate those that were deleted."""
    failures = []
    for status in containers:
        path = Path(status.log_path)
        if not status.log_path or not is_running(status):
            continue
        try:
            if needs_rotation(path, limits):
                rotate_file(path, wall_s, limits)
            elif path_exists(path) or is_symlink(path):  # with Docker, it is a link
                continue
            else:
                path.parent.mkdir(parents=True, exist_ok=True)
        except OSError as error:  # on a full disk, even a rename can fail
            log.warning("could not rotate a container's log", path=str(path), error=str(error))
            failures.append(f"{path}: {error}")
            continue
        try:
            await driver.reopen_log(status.container.id)
        except ContainerRuntimeError as error:
            log.warning("could not reopen a container's log", path=str(path), error=str(error))
            failures.append(f"{path}: {error}")
            _undo_rotation(path)
    set_problem("cannot rotate a container's log", *failures)


def _undo_rotation(path: Path) -> None:
    """Rename the newest rotated file back if the log is missing, so that an exited container's log stays readable."""
    *rotated, _ = log_files(path)
    if rotated and not path_exists(path):
        with contextlib.suppress(FileNotFoundError):  # the container was removed
            rotated[-1].rename(path)


async def run_rotation_loop(
    driver: RuntimeDriver,
    containers: Callable[[], list[ContainerStatus]],
    limits: LogLimits,
    wall: Callable[[], float],
    log: FilteringBoundLogger,
) -> None:
    """Rotate container logs periodically until cancelled."""
    while True:
        await asyncio.sleep(ROTATION_CHECK_INTERVAL_S)
        await rotate_container_logs(driver, containers(), limits, wall(), log)
