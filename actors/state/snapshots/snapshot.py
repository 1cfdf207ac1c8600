"""Snapshot files in a member's directory, which allow older log segments to be deleted.

A snapshot is written under a temporary name, synced and renamed, and then the directory is synced. An incomplete file
with a final name is therefore corrupt, and is rejected. A snapshot can be written in a thread while the log grows.
"""

from collections.abc import Iterable, Iterator

from kubus.actors.state.wal import frames
from kubus.actors.state.wal.damage import (
    RESTORE_ADVICE,
    NewerFormatError,
    NoSpaceError,
    RepairableError,
    UnusableDataError,
    translate_disk_full_error,
)
from kubus.runtime import environment
from kubus.runtime.system.disk import Disk, File
from kubus.runtime.system.full_disk import is_disk_full_error

MAGIC = b"KUBUSSNP"
SUFFIX = ".snapshot"
TEMP_FILE_NAME = "snapshot.tmp"
INCOMING_FILE_NAME = "incoming.tmp"  # from the leader
SYNC_INTERVAL_BYTES = 2 << 20  # sync interval, so that a commit's sync waits only 2 to 3 ms behind a snapshot's
END_MARKER = b"end"  # payload of the last frame, which marks the file as complete


def file_name_for_index(index: int) -> str:
    return f"{index:016x}{SUFFIX}"


def list_snapshot_indexes(disk: Disk) -> list[int]:
    """Return the log indexes of the snapshots on disk, in ascending order."""
    found = []
    for name in disk.names():
        if name.endswith(SUFFIX):
            try:
                found.append(int(name.removesuffix(SUFFIX), 16))
            except ValueError as error:
                what = "the file name is not a valid snapshot name"
                raise RepairableError(disk.describe(name), what, "Move it away") from error
    return sorted(found)


def write_snapshot(disk: Disk, index: int, chunks: Iterable[bytes]) -> int:
    """Write the snapshot for a log index and return its size. Raises NoSpaceError if the disk is full."""
    with translate_disk_full_error():
        writer = SnapshotWriter(disk, TEMP_FILE_NAME)
    try:
        for chunk in chunks:
            writer.write(chunk)
        size_bytes = writer.finish()
        disk.rename(TEMP_FILE_NAME, file_name_for_index(index))
        disk.sync_directory()
    except OSError as error:
        if not is_disk_full_error(error):
            raise
        writer.discard()
        raise NoSpaceError(str(error)) from error
    return size_bytes


class SnapshotWriter:
    """A snapshot that is being written under a temporary name."""

    def __init__(self, disk: Disk, name: str):
        self._disk = disk
        self._name = name
        self._head = frames.FileHeader(MAGIC, environment.random().getrandbits(32), 1)
        self._sequence = self._head.first_sequence
        self._file: File | None = disk.create(name)
        try:
            self._file.write_at(0, self._head.pack())
        except OSError:
            self.discard()
            raise
        self._offset = self._synced = frames.HEADER_BYTES

    def write(self, chunk: bytes) -> None:
        assert self._file is not None, "the snapshot file is already closed"
        frame = frames.pack_frame(self._head.salt, self._sequence, chunk)
        self._file.write_at(self._offset, frame)
        self._offset += len(frame)
        self._sequence += 1
        if self._offset - self._synced >= SYNC_INTERVAL_BYTES:
            self._file.sync()
            self._synced = self._offset

    def finish(self) -> int:
        """Write the end marker, sync the file and return its size."""
        self.write(END_MARKER)
        assert self._file is not None
        self._file.sync()
        self._close()
        return self._offset

    def discard(self) -> None:
        """Close and delete the temporary file."""
        self._close()
        if self._name in self._disk.names():
            self._disk.remove(self._name)

    def _close(self) -> None:
        if self._file is not None:
            self._file.close()
            self._file = None


def read_snapshot(disk: Disk, name: str) -> Iterator[bytes]:
    """Yield the chunks of a snapshot. Raises UnusableDataError if it is damaged."""
    file = disk.describe(name)
    try:
        head = frames.parse_header(disk.read(name, 0, frames.HEADER_BYTES), MAGIC)
    except frames.NewerFormatError as error:
        raise NewerFormatError(file, str(error)) from error
    except frames.InvalidHeaderError as error:
        raise UnusableDataError(file, f"this is not a snapshot: {error}", RESTORE_ADVICE, 0) from error
    read_bytes = frames.HEADER_BYTES
    for payload in frames.read_frames(lambda offset, size_bytes: disk.read(name, offset, size_bytes), head):
        if payload == END_MARKER:
            return
        read_bytes += frames.FRAME_HEADER_BYTES + len(payload) + -len(payload) % 8
        yield payload
    raise UnusableDataError(file, "the snapshot is damaged", RESTORE_ADVICE, read_bytes)


def remove_older_snapshots(disk: Disk, index: int) -> None:
    for older in list_snapshot_indexes(disk):
        if older < index:
            disk.remove(file_name_for_index(older))
