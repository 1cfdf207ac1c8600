"""Finding and entering the namespaces that a node's init process keeps alive.

The init process outlives the supervisor, as containers do. `kubus.cluster.node_namespaces` starts it, and writes its
record once the namespaces are complete.
"""

import contextlib
import os
from collections.abc import MutableMapping
from dataclasses import dataclass
from pathlib import Path

import msgspec

from kubus.runtime.linux import libc
from kubus.runtime.supervisor import process


class InitRecord(msgspec.Struct, frozen=True):
    boot_id: str
    pid: int  # in the supervisor's PID namespace
    start_time: int
    mount_namespace: int  # its inode number, which the kernel reuses after the namespace is gone
    is_private: bool  # whether the node has its own root directory and PID namespace
    mount_points: tuple[str, ...] = ()  # at which the node has files of the machine

    @property
    def is_alive(self) -> bool:
        return self.boot_id == process.boot_id() and process.start_time(self.pid) == self.start_time


def read_record(path: Path) -> InitRecord | None:
    try:
        return msgspec.json.decode(path.read_bytes(), type=InitRecord)
    except FileNotFoundError, NotADirectoryError, msgspec.DecodeError:  # a power loss can leave an empty file
        return None


def find_running(path: Path) -> InitRecord | None:
    record = read_record(path)
    return record if record is not None and record.is_alive else None


@dataclass(frozen=True, slots=True)
class OpenNamespaces:
    """Descriptors of a node's namespaces."""

    mount: int
    uts: int
    pid: int | None  # None if the node shares the machine's processes

    def enter(self) -> None:
        """Move this single-threaded process into the mount and UTS namespaces. Raises OSError."""
        working_directory = "/"
        with contextlib.suppress(OSError):  # it was deleted
            working_directory = os.getcwd()
        libc.setns(self.uts, "of the node's host name", libc.CLONE_NEWUTS)
        libc.setns(self.mount, "of the node's mounts", libc.CLONE_NEWNS)
        with contextlib.suppress(OSError):  # a private node lacks most directories of the machine
            os.chdir(working_directory)

    def close(self) -> None:
        for descriptor in (self.mount, self.uts, self.pid):
            if descriptor is not None:
                os.close(descriptor)


def drop_missing_directories(variables: MutableMapping[str, str]) -> None:
    """Remove the environment variables for temporary files whose directories the node does not have."""
    for name in ("TMPDIR", "XDG_RUNTIME_DIR"):
        if name in variables and not os.path.isdir(variables[name]):
            del variables[name]


def open_namespaces(path: Path) -> OpenNamespaces:
    """Open the namespaces of the init process whose record is at `path`. Raises OSError if it does not run."""
    descriptors: list[int] = []
    try:
        if (record := find_running(path)) is not None:
            for kind in ("mnt", "uts", "pid") if record.is_private else ("mnt", "uts"):
                descriptors.append(os.open(f"/proc/{record.pid}/ns/{kind}", os.O_RDONLY))
        if record is None or not record.is_alive:  # otherwise they could belong to a new process with the same ID
            raise ProcessLookupError("the node's init process is not running")
    except OSError:
        for descriptor in descriptors:
            os.close(descriptor)
        raise
    return OpenNamespaces(descriptors[0], descriptors[1], descriptors[2] if record.is_private else None)
