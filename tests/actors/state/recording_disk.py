"""A disk in memory that records its calls, can fail any of them, and lists what a crash could leave behind."""

import errno
import os
from dataclasses import dataclass

ALLOCATING_CALLS = ("create", "write", "reserve", "sync", "rename", "sync_directory")  # a full disk can fail these


@dataclass(eq=False)
class Inode:
    written: bytes = b""
    synced: bytes = b""


class RecordingDisk:
    def __init__(self, files=()):
        self._inodes = {name: Inode(data, data) for name, data in dict(files).items()}
        self._synced_inodes = dict(self._inodes)
        self.calls = []
        self.before_call = lambda call: None
        self.open_files = 0
        self.is_closed = False

    @property
    def files(self):
        return {name: inode.written for name, inode in self._inodes.items()}

    @property
    def synced_files(self):
        return {name: inode.synced for name, inode in self._synced_inodes.items()}

    def crash_states(self):
        """Return the files after a crash that keeps or loses the unsynced data, new names and removals separately."""
        only_removals = {name: inode for name, inode in self._synced_inodes.items() if name in self._inodes}
        only_one_name = [self._synced_inodes | {name: inode} for name, inode in self._inodes.items()]
        return {
            frozenset((name, getattr(inode, content)) for name, inode in inodes.items())
            for inodes in (self._inodes, self._synced_inodes, only_removals, *only_one_name)
            for content in ("written", "synced")
        }

    def fail(self, calls=ALLOCATING_CALLS, code=errno.ENOSPC, *, after=0, times=float("inf")):
        def before_call(call):
            nonlocal after
            if call in calls and -times <= (after := after - 1) < 0:
                raise OSError(code, os.strerror(code))

        self.before_call = before_call

    def repair(self):
        self.before_call = lambda call: None

    def record(self, call):
        self.before_call(call)
        self.calls.append(call)

    def names(self):
        return sorted(self._inodes)

    def read(self, name, offset=0, size_bytes=None):
        assert offset >= 0
        return self._inodes[name].written[offset:][:size_bytes]

    def size_bytes(self, name):
        return len(self._inodes[name].written)

    def create(self, name):
        self.record("create")
        self._inodes.setdefault(name, Inode()).written = b""
        return self.open(name)

    def open(self, name):
        self.open_files += 1
        return RecordingFile(self, self._inodes[name])

    def rename(self, old, new):
        self.record("rename")
        self._inodes[new] = self._inodes.pop(old)

    def remove(self, name):
        self.record("remove")
        del self._inodes[name]

    def sync_directory(self):
        self.record("sync_directory")
        self._synced_inodes = dict(self._inodes)

    def describe(self, name):
        return f"/data/{name}"

    def close(self):
        self.is_closed = True


class RecordingFile:
    def __init__(self, disk, inode):
        self._disk, self._inode = disk, inode

    def write_at(self, offset, data):
        for at, part in ((offset, data[: len(data) // 2]), (offset + len(data) // 2, data[len(data) // 2 :])):
            self._disk.record("write")  # twice, so that a write can be torn
            old = self._inode.written.ljust(at, b"\0")
            self._inode.written = old[:at] + part + old[at + len(part) :]

    def reserve(self, size_bytes):
        self._disk.record("reserve")
        self._inode.written = self._inode.written.ljust(size_bytes, b"\0")

    def truncate(self, size_bytes):
        self._disk.record("truncate")
        self._inode.written = self._inode.written[:size_bytes].ljust(size_bytes, b"\0")

    def sync(self):
        self._disk.record("sync")
        self._inode.synced = self._inode.written

    def close(self):
        self._disk.open_files -= 1
        self._disk = None  # any further use fails
