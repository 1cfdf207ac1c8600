"""A file that lists the supervisor's child processes, so that the next supervisor can kill any that remain.

Children normally die with the supervisor (see `kubus.runtime.forkserver.child`). An external program on a system
without a parent-death signal may not, and would then conflict with its replacement over sockets and files.
"""

import os
from pathlib import Path

import msgspec

from kubus.runtime.supervisor import process
from kubus.runtime.system.full_disk import is_disk_full_error

RECORDS_FILE = "children.json"
EXIT_TIMEOUT_S = 10.0  # after SIGKILL; only a process stuck in the kernel takes longer


class ChildRecord(msgspec.Struct):
    name: str
    pid: int
    started: int


class ChildRecordsFile(msgspec.Struct):
    boot: str
    children: list[ChildRecord]


class LeftoverProcessError(Exception):
    """A process from the previous run did not exit after SIGKILL."""


class ChildRecorder:
    """The writer of DATA/children.json, which records the PID and start time of each child process."""

    def __init__(self, data_dir: Path):
        self._path = data_dir / RECORDS_FILE
        self._boot = process.boot_id()
        self._children: dict[str, ChildRecord] = {}
        self._needs_save = False  # the last write failed, for example on a full disk

    def kill_leftover_processes(self) -> list[str]:
        """Kill the previous supervisor's remaining children and return their names. Raises LeftoverProcessError."""
        found = [child for child in self._load() if process.kill(child.pid, child.started)]
        for child in found:
            if not process.wait_for_exit(child.pid, child.started, EXIT_TIMEOUT_S):
                raise LeftoverProcessError(
                    f"{child.name} (pid {child.pid}) from the previous run did not exit after SIGKILL"
                )
        return [child.name for child in found]

    def add(self, name: str, pid: int) -> None:
        self._children[name] = ChildRecord(name, pid, process.start_time(pid))
        self._save()

    def remove(self, name: str) -> None:
        if self._children.pop(name, None) is not None:
            self._save()

    def retry_failed_save(self) -> None:
        """Write children.json again if the last write failed."""
        if self._needs_save:
            self._save()

    def start_time_of(self, name: str) -> int:
        """Return the start time of a child process, or 0 if it is not running."""
        child = self._children.get(name)
        return child.started if child is not None else 0

    def list_records(self) -> list[ChildRecord]:
        return list(self._children.values())

    def _load(self) -> list[ChildRecord]:
        try:
            records = msgspec.json.decode(self._path.read_bytes(), type=ChildRecordsFile)
        except FileNotFoundError, msgspec.DecodeError:
            return []  # the file is replaced atomically, so it is never partial
        return records.children if records.boot == self._boot else []

    def _save(self) -> None:
        """Write the list of child processes to children.json. If the disk is full, keep the old file and retry later.

        Stale entries are harmless because the reader compares start times. A deleted data directory is tolerated too,
        because this supervisor must still stop its children.
        """
        beside = self._path.with_name(RECORDS_FILE + ".new")
        try:
            beside.write_bytes(msgspec.json.encode(ChildRecordsFile(self._boot, list(self._children.values()))))
            os.replace(beside, self._path)
        except OSError as error:
            if not is_disk_full_error(error) and not isinstance(error, FileNotFoundError):
                raise
            self._needs_save = True
        else:
            self._needs_save = False
