"""The write-ahead log, which persists Raft entries before they are acknowledged.

The log consists of append-only segment files. Each batch of entries and hard state is one frame, written and synced
once. A batch that starts at or before the last index logically replaces the entries from there on. Each segment starts
with the hard state, so that older segments can be deleted. Segments are preallocated, which detects a full disk early
and makes syncs cheap.

`append` raises `NoSpaceError` if the disk is full, and leaves the log unchanged. After any other OSError the file's
content is unknown, so the actor must exit and recover.

`open` truncates an interrupted last write and reports it. It raises `UnusableDataError` for gaps and for damage before
valid frames. Opening is idempotent, even after a crash during `open`. It also syncs what it finds: a killed process
leaves its unsynced writes readable, and the member is about to acknowledge them.
"""

from collections.abc import Iterator
from dataclasses import dataclass

import msgspec

from kubus.actors.state.raft.records import Entry, HardState
from kubus.actors.state.wal import frames
from kubus.actors.state.wal.damage import (
    RESTORE_ADVICE,
    DamagedLogError,
    NewerFormatError,
    NoSpaceError,
    UnusableDataError,
    translate_disk_full_error,
)
from kubus.bus.record import Record
from kubus.runtime import environment
from kubus.runtime.system.disk import Disk, File
from kubus.runtime.system.full_disk import is_disk_full_error

MAGIC = b"KUBUSLOG"
SUFFIX = ".log"
TEMP_FILE_NAME = "segment.tmp"
MIN_FREE_SPACE_BYTES = 4 << 20  # free space required before writes resume; more than one batch


class LogBatch(Record, frozen=True, array_like=True, gc=False):
    """One record of the write-ahead log: Raft entries and hard state. Logs of format 1 have no hard state."""

    entries: list[Entry]
    hard: HardState | None = None
    discards_earlier: bool = False  # only in a segment's first batch


_encoder = msgspec.msgpack.Encoder()
_decoder: msgspec.msgpack.Decoder[LogBatch] = msgspec.msgpack.Decoder(LogBatch)


@dataclass(slots=True)
class LogSegment:
    """A log file. `last_index` is the index of its last entry, even if that was replaced later, or 0 if it has none."""

    name: str
    head: frames.FileHeader
    end: int  # offset after the last frame
    next_sequence: int
    last_index: int = 0
    discards_earlier: bool = False


@dataclass(frozen=True, slots=True)
class TruncatedWrite:
    """A partial write at the end of the log that was truncated when the log was opened."""

    file: str
    offset: int
    damaged_bytes: int


class WriteAheadLog:
    """The write-ahead log of one datastore member. It is not thread-safe."""

    def __init__(self, disk: Disk, segment_bytes: int, segments: list[LogSegment]):
        self._disk = disk
        self._segment_bytes = segment_bytes
        self._segments = segments
        self._reserved_bytes = 0
        self._is_tail_dirty = False  # a partial write has not been truncated yet
        self._is_sealed = False  # an unfinished next segment has taken the last segment's next sequence number
        self.last_index = next((segment.last_index for segment in reversed(segments) if segment.last_index), 0)
        self._hard: HardState | None = None  # the last that was written
        self.cut: TruncatedWrite | None = None
        self.reading = ""  # the segment that `batches` is reading, for error messages
        self._file: File | None = None

    @property
    def size_bytes(self) -> int:
        return sum(segment.end for segment in self._segments)

    @property
    def segment_count(self) -> int:
        return len(self._segments)

    @property
    def frame_count(self) -> int:
        """The number of frames that this log has ever stored, including those of deleted segments."""
        return self._segments[-1].next_sequence - 1

    def append(self, entries: list[Entry], hard: HardState | None = None) -> None:
        """Write and sync entries and hard state. Raises NoSpaceError, with nothing written, if the disk is full."""
        assert not entries or entries[0].index <= self.last_index + 1, f"a gap after {self.last_index}"
        payload = _encoder.encode(LogBatch(entries, hard))
        try:
            self._write(payload)
        except OSError as error:
            if not is_disk_full_error(error):
                raise
            self._is_tail_dirty = True
            self._try_truncate_failed_write()
            raise NoSpaceError(str(error)) from error
        self._hard = hard or self._hard
        if entries:
            self.last_index = self._segments[-1].last_index = entries[-1].index

    def reserve_space(self) -> None:
        """Reserve space for further writes after the disk was full. Raises NoSpaceError if it still is."""
        with translate_disk_full_error():
            self._truncate_failed_write()
            if self._reserved_bytes - self._segments[-1].end < MIN_FREE_SPACE_BYTES:
                self._begin_segment(MIN_FREE_SPACE_BYTES)

    def batches(self) -> Iterator[LogBatch]:
        """Yield all stored batches in the order in which they were written."""
        for segment in self._segments:
            self.reading = segment.name
            for payload in frames.scan_frames(self._disk.read(segment.name), segment.head).frames:
                batch = _decode_batch(self._disk, segment.name, payload)
                self._hard = batch.hard or self._hard
                yield batch

    def release_segments(self, through_index: int) -> list[str]:
        """Detach the segments that a snapshot up to `through_index` covers, and return their file names.

        The caller must delete them in that order, and may do so while the log is being written.
        """
        released = []
        while len(self._segments) > 1 and self._segments[0].last_index <= through_index:
            released.append(self._segments.pop(0).name)
        return released

    def rotate_segment(self) -> int:
        """Start a new log segment, and return the index that a snapshot must reach to make the older ones obsolete.

        Raises NoSpaceError.
        """
        with translate_disk_full_error():
            self._truncate_failed_write()
            self._begin_segment(0)
        return max(segment.last_index for segment in self._segments)

    def skip_to_index(self, index: int) -> None:
        """Make the log continue after `index`, because a snapshot contains all entries up to that index."""
        self.last_index = max(self.last_index, index)

    def restart_after(self, index: int) -> None:
        """Discard the log and continue after `index`, which a snapshot covers. Repeat the call after NoSpaceError.

        The new segment discards all others at once. After a crash between their removals, the remaining ones would
        look like a gap, or like entries that follow the snapshot.
        """
        with translate_disk_full_error():
            self._segments = [self._begin_segment(MIN_FREE_SPACE_BYTES, discards_earlier=True)]
            self.last_index = index
            self._remove_discarded_segments()

    def close(self) -> None:
        if self._file is not None:
            self._file.close()
            self._file = None

    # Writing

    def _write(self, payload: bytes) -> None:
        self._truncate_failed_write()
        segment = self._segments[-1]
        frame = frames.pack_frame(segment.head.salt, segment.next_sequence, payload)
        if self._is_sealed or segment.end + len(frame) > self._reserved_bytes:
            segment = self._begin_segment(len(frame))
            frame = frames.pack_frame(segment.head.salt, segment.next_sequence, payload)
        assert self._file is not None, "the log is closed"
        self._file.write_at(segment.end, frame)
        self._file.sync()
        segment.end += len(frame)
        segment.next_sequence += 1

    def _truncate_failed_write(self) -> None:
        """Truncate the data that a failed write left at the end of the log, so that it is never replayed."""
        if self._is_tail_dirty:
            assert self._file is not None, "the log is closed"
            _cut_segment(self._file, self._segments[-1].end)
            self._file.sync()
            self._file.reserve(self._reserved_bytes)
            self._is_tail_dirty = False

    def _try_truncate_failed_write(self) -> None:
        """Try to truncate a failed write immediately, because its clients get an error and it must not be replayed."""
        try:
            self._truncate_failed_write()
        except OSError as error:
            if not is_disk_full_error(error):
                raise

    def _remove_discarded_segments(self) -> None:
        for name in self._disk.names():
            if name.endswith(SUFFIX) and name < self._segments[0].name:
                self._disk.remove(name)
        self._disk.sync_directory()

    def _begin_segment(self, room_bytes: int, *, discards_earlier: bool = False) -> LogSegment:
        """Create the next segment and switch writes to it. The file is allocated and synced before it is renamed."""
        sequence = self._segments[-1].next_sequence if self._segments else 1
        head = frames.FileHeader(MAGIC, environment.random().getrandbits(32), sequence)
        segment = LogSegment(f"{sequence:016x}{SUFFIX}", head, frames.HEADER_BYTES, sequence)
        start = head.pack()
        if self._hard is not None or discards_earlier:
            start += frames.pack_frame(head.salt, sequence, _encoder.encode(LogBatch([], self._hard, discards_earlier)))
            segment.end, segment.next_sequence = len(start), sequence + 1
        size_bytes = max(self._segment_bytes, segment.end + room_bytes)
        file = self._disk.create(TEMP_FILE_NAME)
        try:
            file.reserve(size_bytes)
            file.write_at(0, start)
            file.sync()
            self._disk.rename(TEMP_FILE_NAME, segment.name)
            self._is_sealed = True
            self._disk.sync_directory()
        except OSError as error:
            file.close()
            if is_disk_full_error(error) and TEMP_FILE_NAME in self._disk.names():
                self._disk.remove(TEMP_FILE_NAME)  # a partial allocation would hold the disk's last free blocks
            raise
        self.close()
        self._file, self._reserved_bytes, self._is_sealed = file, size_bytes, False
        if self._segments and self._segments[-1].name == segment.name:
            self._segments.pop()  # the new file replaced an empty segment that was too small
        self._segments.append(segment)
        return segment

    # Opening

    @classmethod
    def open(cls, disk: Disk, segment_bytes: int) -> WriteAheadLog:
        """Open or create the log in a directory. A partial last write is truncated and reported in the `cut` field."""
        segments = _read_segments(disk)
        log = cls(disk, segment_bytes, segments)
        if segments:
            log._reopen_last_segment()
            log._remove_discarded_segments()
        else:
            log._begin_segment(0)
        return log

    @classmethod
    def open_read_only(cls, disk: Disk) -> WriteAheadLog:
        """Open the log for reading, without changing any file. A partial last write is skipped."""
        return cls(disk, 0, _read_segments(disk))

    def _reopen_last_segment(self) -> None:
        """Open the last segment for appending, and truncate any interrupted write at its end."""
        last = self._segments[-1]
        found = frames.scan_frames(self._disk.read(last.name), last.head)
        self._file = self._disk.open(last.name)
        if found.damaged_bytes:
            self.cut = TruncatedWrite(self._disk.describe(last.name), found.end, found.damaged_bytes)
            _cut_segment(self._file, found.end)
        self._reserved_bytes = max(self._segment_bytes, self._disk.size_bytes(last.name))
        try:
            self._file.reserve(self._reserved_bytes)
        except OSError as error:
            if not is_disk_full_error(error):
                raise
            self._reserved_bytes = found.end  # reads still work; the first write retries the allocation
        self._file.sync()
        self._disk.sync_directory()


def _cut_segment(file: File, end: int) -> None:
    """Drop the data after `end`, and leave a hole there, which needs no space.

    A full disk may refuse to allocate the segment again. If it ended in a frame, the next start would conclude that an
    operator has truncated it (see `damage_marker`).
    """
    file.truncate(end)
    file.truncate(end + frames.HEADER_BYTES)


def _decode_batch(disk: Disk, name: str, payload: bytes) -> LogBatch:
    try:
        return _decoder.decode(payload)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise UnusableDataError(disk.describe(name), f"a batch cannot be decoded: {error}", RESTORE_ADVICE) from error


def _read_segments(disk: Disk) -> list[LogSegment]:
    """Return the log's segments in order, without discarded ones. Raises UnusableDataError for damage or a gap."""
    names = [name for name in disk.names() if name.endswith(SUFFIX)]
    segments = [_read_segment(disk, name, names[position + 1 :]) for position, name in enumerate(names)]
    del segments[: max((at for at, segment in enumerate(segments) if segment.discards_earlier), default=0)]
    for before, after in zip(segments, segments[1:], strict=False):
        if after.head.first_sequence != before.next_sequence:
            what = (
                f"frame {before.next_sequence} should follow {before.name}, but this segment begins with a different "
                "frame"
            )
            raise UnusableDataError(disk.describe(after.name), what, RESTORE_ADVICE)
    return segments


def _read_segment(disk: Disk, name: str, later: list[str]) -> LogSegment:
    """Scan a segment file. Raises UnusableDataError for any damage other than an interrupted last write."""
    file = disk.describe(name)
    data = disk.read(name)
    try:
        head = frames.parse_header(data, MAGIC)
    except frames.NewerFormatError as error:
        raise NewerFormatError(file, str(error)) from error
    except frames.InvalidHeaderError as error:
        raise UnusableDataError(file, f"this is not a valid log segment: {error}", RESTORE_ADVICE, 0) from error
    if name != f"{head.first_sequence:016x}{SUFFIX}":
        raise UnusableDataError(
            file,
            f"the segment begins with frame {head.first_sequence:016x}, which does not match its file name",
            RESTORE_ADVICE,
        )
    found = frames.scan_frames(data, head)
    if found.valid_again_at is not None or (found.damaged_bytes and later):
        behind = f"byte {found.valid_again_at}" if found.valid_again_at is not None else later[0]
        what = f"the log is damaged (the data after the damage, from {behind} on, is valid)"
        raise DamagedLogError(file, what, found.end, later)
    segment = LogSegment(name, head, found.end, head.first_sequence + len(found.frames))
    segment.discards_earlier = bool(found.frames) and _decode_batch(disk, name, found.frames[0]).discards_earlier
    for payload in reversed(found.frames):
        if entries := _decode_batch(disk, name, payload).entries:
            segment.last_index = entries[-1].index
            break
    return segment
