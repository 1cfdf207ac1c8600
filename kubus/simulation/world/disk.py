"""An in-memory disk that simulates crashes. A seed decides whether unsynced data is lost, kept or torn.

A crash preserves an arbitrary subset of the unsynced sectors, because disks reorder writes. It preserves a prefix of
the unsynced directory changes, as a journaling file system does. `crash_after` makes a later operation raise
`SimulatedCrashError` midway, and all further ones until `restart`. `capacity_bytes` makes writes fail with ENOSPC.
"""

import errno
import random
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

from kubus.runtime import environment
from kubus.runtime.system.disk import SyncDelay

SECTOR_BYTES = 512


class SimulatedCrashError(BaseException):
    """The simulated machine crashed. This is a BaseException, so that only the simulation catches it."""


@dataclass(slots=True, eq=False)
class _Inode:
    """A file's visible content, its durable content, and the unsynced changes between them."""

    seen: bytearray = field(default_factory=bytearray)
    synced: bytearray = field(default_factory=bytearray)
    unsynced: list[tuple[int, bytes] | int] = field(default_factory=list)  # (offset, data), or a new size

    def apply_change(self, change: tuple[int, bytes] | int) -> None:
        _apply_change(self.seen, change)
        self.unsynced.append(change)

    def sync(self) -> None:
        for change in self.unsynced:
            _apply_change(self.synced, change)
        self.unsynced.clear()

    def crash(self, rng: random.Random) -> None:
        keep = rng.random()
        for change in self.unsynced:
            if isinstance(change, int):
                if rng.random() < keep:
                    _apply_change(self.synced, change)
                continue
            offset, data = change
            for sector in _split_into_sectors(offset, data):
                if rng.random() < keep:
                    _apply_change(self.synced, sector)
        self.seen = bytearray(self.synced)
        self.unsynced.clear()


def _apply_change(content: bytearray, change: tuple[int, bytes] | int) -> None:
    if isinstance(change, int):
        if change < len(content):
            del content[change:]
        else:
            content.extend(bytes(change - len(content)))
        return
    offset, data = change
    if offset > len(content):
        content.extend(bytes(offset - len(content)))
    content[offset : offset + len(data)] = data


def _split_into_sectors(offset: int, data: bytes) -> Iterator[tuple[int, bytes]]:
    """Split a write at sector boundaries."""
    position = 0
    while position < len(data):
        size_bytes = SECTOR_BYTES - (offset + position) % SECTOR_BYTES
        yield offset + position, data[position : position + size_bytes]
        position += size_bytes


class SimulatedDisk:
    """A flat in-memory directory that survives simulated crashes."""

    def __init__(self, seed: int, capacity_bytes: int | None = None):
        self.capacity_bytes = capacity_bytes
        self.rejects_writes = False  # also those to preallocated space, as a full copy-on-write file system does
        self.operations = 0
        self.crash_after: int | None = None
        self.on_crash: Callable[[], None] = lambda: None
        self.syncs = 0
        self._rng = random.Random(seed)
        self._is_down = False
        self._seen: dict[str, _Inode] = {}
        self._synced: dict[str, _Inode] = {}
        self._unsynced: list[dict[str, _Inode]] = []  # the names after each change that was not synced

    # Faults

    def restart(self) -> None:
        """Recover from a crash, retaining the synced data and a random part of the rest."""
        kept = self._rng.randint(0, len(self._unsynced))
        if kept:
            self._synced = self._unsynced[kept - 1]
        for inode in self._synced.values():
            inode.crash(self._rng)
        self._seen = dict(self._synced)
        self._unsynced.clear()
        self._is_down = False
        self.crash_after = None

    def corrupt(self, name: str, offset: int, data: bytes) -> None:
        """Overwrite stored bytes to simulate corruption."""
        self._seen[name].apply_change((offset, data))
        self._seen[name].sync()

    def _count_operation(self) -> bool:
        """Count an operation and return whether the simulated machine crashes during it."""
        if self._is_down:
            raise SimulatedCrashError
        self.operations += 1
        if self.crash_after is not None:
            self.crash_after -= 1
            self._is_down = self.crash_after < 0
            if self._is_down:
                self.on_crash()
        return self._is_down

    def _crash_if_due(self) -> None:
        if self._count_operation():
            raise SimulatedCrashError

    def _check_capacity(self, inode: _Inode, size_bytes: int) -> None:
        if self.rejects_writes:
            raise OSError(errno.ENOSPC, "No space left on device")
        if self.capacity_bytes is None or size_bytes <= len(inode.seen):
            return
        used_bytes = sum(len(each.seen) for each in self._seen.values())
        if used_bytes + size_bytes - len(inode.seen) > self.capacity_bytes:
            raise OSError(errno.ENOSPC, "No space left on device")

    # Disk

    def names(self) -> list[str]:
        self._crash_if_due()
        return sorted(self._seen)

    def read(self, name: str, offset: int = 0, size_bytes: int | None = None) -> bytes:
        self._crash_if_due()
        content = self._seen[name].seen
        return bytes(content[offset:] if size_bytes is None else content[offset : offset + size_bytes])

    def size_bytes(self, name: str) -> int:
        return len(self._seen[name].seen)

    def create(self, name: str) -> SimulatedFile:
        self._crash_if_due()
        inode = self._seen.get(name)
        if inode is None:
            inode = _Inode()
            self._rename({**self._seen, name: inode})
        else:
            inode.apply_change(0)
        return SimulatedFile(self, inode)

    def open(self, name: str) -> SimulatedFile:
        self._crash_if_due()
        return SimulatedFile(self, self._seen[name])

    def rename(self, old: str, new: str) -> None:
        self._crash_if_due()
        names = dict(self._seen)
        names[new] = names.pop(old)
        self._rename(names)

    def remove(self, name: str) -> None:
        self._crash_if_due()
        names = dict(self._seen)
        del names[name]
        self._rename(names)

    def _rename(self, names: dict[str, _Inode]) -> None:
        self._seen = names
        self._unsynced.append(names)

    def sync_directory(self) -> None:
        self._crash_if_due()
        self._synced = dict(self._seen)
        self._unsynced.clear()

    def describe(self, name: str) -> str:
        return f"simulated:{name}"

    def close(self) -> None:
        """Do nothing, because an in-memory disk holds no resources."""


class SimulatedFile:
    """A file of a SimulatedDisk."""

    def __init__(self, disk: SimulatedDisk, inode: _Inode):
        self._disk = disk
        self._inode = inode

    def write_at(self, offset: int, data: bytes) -> None:
        goes_down = self._disk._count_operation()
        try:
            self._disk._check_capacity(self._inode, offset + len(data))
        except OSError:
            # a real disk also writes partially before ENOSPC
            self._inode.apply_change((offset, data[: len(data) // 2]))
            raise
        self._inode.apply_change((offset, data))
        if goes_down:
            raise SimulatedCrashError

    def reserve(self, size_bytes: int) -> None:
        self._disk._crash_if_due()
        self._disk._check_capacity(self._inode, size_bytes)
        if size_bytes > len(self._inode.seen):
            self._inode.apply_change(size_bytes)

    def truncate(self, size_bytes: int) -> None:
        self._disk._crash_if_due()
        self._inode.apply_change(size_bytes)

    def sync(self) -> None:
        if self._disk._count_operation():
            raise SimulatedCrashError  # nothing was synced
        self._disk.syncs += 1
        environment.current().local(SyncDelay).wait()
        self._inode.sync()

    def close(self) -> None:
        """Do nothing, because an in-memory file holds no resources."""
