"""Keeps the logs of running processes in place, and reads from them why a process has failed.

A process cannot reopen a deleted log: containerd has no such feature, and most actors lack the permission. The
supervisor therefore holds each log open too, and moves what is appended to a deleted one into a new file.
"""

import asyncio
import contextlib
import json
import os
import stat
from collections.abc import AsyncGenerator
from pathlib import Path
from typing import BinaryIO

from kubus.path_checks import path_exists
from kubus.runtime.printable import printable
from kubus.runtime.problems import MAX_PROBLEM_CHARS
from kubus.runtime.process.stack_dump import location_in_traceback

TAIL_BYTES = 256 * 1024  # the most that is read or moved at once; enough for the stacks of all threads
FOLLOW_INTERVAL_S = 0.1  # for polling a followed log
FATAL_EVENTS = ("unexpected error", "actor failed")  # logged by `kubus.runtime.actor`
_SAFE_FLAGS = os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC  # other users can write to the directory


class OpenLogs:
    """The log files that the running processes write to, by process name. The methods raise OSError."""

    def __init__(self, directory: Path) -> None:
        self._directory, self._directory_status = directory, directory.stat()
        self._descriptors: dict[str, int] = {}

    def hold(self, name: str) -> None:
        """Open the log of a process that is about to start."""
        self.release(name)
        self._descriptors[name] = self._open(name)

    def release(self, name: str) -> None:
        if name in self._descriptors:
            os.close(self._descriptors.pop(name))

    def close(self) -> None:
        for name in list(self._descriptors):
            self.release(name)

    def restore(self) -> list[str]:
        """Move the output from deleted logs to their paths, which frees their space. Return the names of new files."""
        created = []
        for name, descriptor in self._descriptors.items():
            if os.fstat(descriptor).st_nlink:
                continue
            if not path_exists(self._directory / f"{name}.log"):
                created.append(name)
            with open(self._open(name), "ab") as log:
                output = _read_tail(descriptor, 0)
                os.ftruncate(descriptor, 0)
                log.write(output)
        return created

    def size(self, name: str) -> int:
        return os.fstat(self._descriptors[name]).st_size if name in self._descriptors else 0

    def read(self, name: str, start: int) -> str:
        """Return the end of a process's output after an offset. If the log was truncated, the offset is ignored."""
        if name not in self._descriptors:
            return ""
        return _read_tail(self._descriptors[name], start if start <= self.size(name) else 0).decode(errors="replace")

    def _open(self, name: str) -> int:
        if not path_exists(self._directory):
            self._directory.mkdir(0o700)
            if os.geteuid() == 0:
                os.chown(self._directory, self._directory_status.st_uid, self._directory_status.st_gid)
            self._directory.chmod(stat.S_IMODE(self._directory_status.st_mode))
        return os.open(self._directory / f"{name}.log", os.O_RDWR | os.O_APPEND | os.O_CREAT | _SAFE_FLAGS, 0o600)


def _read_tail(descriptor: int, start: int) -> bytes:
    size = os.fstat(descriptor).st_size  # 0 for anything but a regular file
    return os.pread(descriptor, TAIL_BYTES, max(start, size - TAIL_BYTES)) if size else b""


def log_names(directory: Path) -> list[str]:
    return sorted(path.stem for path in directory.glob("*.log"))


async def read_log(path: Path, tail: int | None, *, follow: bool) -> AsyncGenerator[bytes]:
    """Yield a log, or its last `tail` lines. Only a very long or unfinished line is split. Raises OSError."""
    with os.fdopen(os.open(path, os.O_RDONLY | _SAFE_FLAGS), "rb") as log:
        log.seek(0 if tail is None else _start_of_last_lines(log, tail))
        while True:
            while lines := log.read(TAIL_BYTES) + log.readline(TAIL_BYTES):
                yield lines
            if not follow:
                return
            await asyncio.sleep(FOLLOW_INTERVAL_S)
            if os.fstat(log.fileno()).st_size < log.tell():  # the supervisor has rotated it
                log.seek(0)


def _start_of_last_lines(log: BinaryIO, count: int) -> int:
    size = log.seek(0, os.SEEK_END)
    if count <= 0:
        return size
    for end in range(size - 1, 0, -TAIL_BYTES):  # a final newline begins no line
        start = log.seek(max(0, end - TAIL_BYTES))
        block = log.read(end - start)
        if block.count(b"\n") >= count:
            return start + len(block.rsplit(b"\n", count)[0]) + 1
        count -= block.count(b"\n")
    return 0


def cause_of_crash(output: str) -> str:
    """Return the fatal exception in the output of a process, or else its last line unless that is a log record."""
    cause = ""
    for line in filter(str.strip, output.splitlines()):
        cause = "" if line.startswith("{") else line
        if line.startswith("{") and any(event in line for event in FATAL_EVENTS):
            with contextlib.suppress(ValueError, KeyError, RecursionError):  # an actor can print anything
                record = json.loads(line)
                location = location_in_traceback(str(record["exception"]))
                return one_line(str(record["error"])) + one_line(location and f" at {location}")
    return one_line(cause)


def one_line(text: str) -> str:
    return printable(text[:MAX_PROBLEM_CHARS])
