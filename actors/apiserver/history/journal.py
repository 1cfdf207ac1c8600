"""The files that hold the history of one API server process. All functions block, so they run in a thread.

Records are appended in frames to numbered segment files, and the oldest segment is deleted to make room. Nothing is
synced to disk. A frame that a crash or a full disk has damaged fails its checksum and is skipped.

The segments form three partitions with separate size limits, so that neither many Pods and Nodes nor one object that
changes continuously can displace the history of the other objects.
"""

import contextlib
import functools
import os
import struct
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterator, Sequence
from operator import attrgetter
from pathlib import Path
from typing import NamedTuple
from zlib import crc32

import msgspec

from kubus.actors.apiserver.storage.cache.entry import PODS_PREFIX
from kubus.api.messages import HistoryRecord, HistoryRequest
from kubus.path_checks import find_paths
from kubus.runtime.system import deletion

SEGMENTS_PER_PARTITION = 8  # a full partition loses an eighth of its records at a time
MAX_SEGMENT_BYTES = 4 << 20  # a search holds one segment in memory
MAX_CACHED_SEGMENTS = 512  # twice the number of segments in the largest history
OBJECT_SHARE = 8  # an object may fill an eighth of a segment; its further records go to the overflow partition
RECORD_OVERHEAD_BYTES = 256  # the approximate size of a record without its object
MAX_FRAME_BYTES = 1 << 18  # larger buffers would be mapped and unmapped for each frame
MAX_REPLY_BYTES = 4 << 20  # the client requests further records in another page

_NUMEROUS_PREFIXES = (PODS_PREFIX, b"/registry/nodes/")
_HEADER = struct.Struct("<IIQQ")  # payload size, checksum, lowest revision, highest revision
_ENCODER = msgspec.msgpack.Encoder()
_DECODER = msgspec.msgpack.Decoder(list[HistoryRecord])
_revision_of = attrgetter("revision")


class _Segment(NamedTuple):
    highest: int  # revision
    lowest: int
    path: Path


class _Frame(NamedTuple):
    lowest: int  # revision
    highest: int
    start: int  # of the payload
    end: int
    checksum: int


class _Partition:
    """A sequence of segment files with a limit on their total size."""

    def __init__(self, directory: Path, name: str, limit_bytes: int) -> None:
        self._directory = directory
        self._name = name
        self.limit_bytes = limit_bytes
        self.segment_bytes = min(limit_bytes // SEGMENTS_PER_PARTITION, MAX_SEGMENT_BYTES)
        self.frame_bytes = min(MAX_FRAME_BYTES, self.segment_bytes // 2)
        self.bytes_by_key: dict[bytes, int] = {}  # in the current segment
        paths = sorted(directory.glob(f"{name}-{'[0-9]' * 10}.log"))
        self._sizes = {path: path.stat().st_size for path in paths}  # oldest first
        self._number = int(paths[-1].stem[-10:]) if paths else 0
        self._current = paths[-1] if paths and _ends_with_whole_frame(paths[-1]) else None
        self._batch: list[HistoryRecord] = []
        self._batch_bytes = 0
        self._make_room(0)

    def add(self, record: HistoryRecord, size: int) -> None:
        self._batch.append(record)
        self._batch_bytes += size
        if self._batch_bytes >= self.frame_bytes:
            self.write_batch()

    def write_batch(self) -> None:
        if not self._batch:
            return
        frame, self._batch, self._batch_bytes = _encode_frame(self._batch), [], 0
        self._make_room(len(frame))
        path, self._current = self._current, None  # nothing may follow a partly written frame
        if path not in self._sizes or self._sizes[path] >= self.segment_bytes:
            self._number += 1
            path = self._directory / f"{self._name}-{self._number:010}.log"
            self.bytes_by_key.clear()
        self._sizes[path] = self._sizes.get(path, 0) + len(frame)
        with open(path, "ab", opener=_open_private) as file:
            file.write(frame)
        self._current = path

    def _make_room(self, needed_bytes: int) -> None:
        while self._sizes and sum(self._sizes.values()) + needed_bytes > self.limit_bytes:
            oldest = next(iter(self._sizes))
            oldest.unlink(missing_ok=True)
            del self._sizes[oldest]


class Journal:
    """The writer of a history directory. Its constructor and methods raise OSError, after which it must be replaced."""

    def __init__(self, directory: Path, limit_bytes: int) -> None:
        directory.mkdir(mode=0o700, exist_ok=True)
        self._objects = _Partition(directory, "objects", limit_bytes * 3 // 8)
        self._pods = _Partition(directory, "pods", limit_bytes * 3 // 8)
        self._overflow = _Partition(directory, "overflow", limit_bytes // 4)

    def append(self, records: Sequence[HistoryRecord]) -> None:
        objects, pods, overflow = self._objects, self._pods, self._overflow
        share_bytes = objects.segment_bytes // OBJECT_SHARE
        for record in records:
            key, size = record.key, len(record.body) + RECORD_OVERHEAD_BYTES
            partition = pods if key.startswith(_NUMEROUS_PREFIXES) else objects
            used = partition.bytes_by_key.get(key, 0)
            if used < share_bytes and size < partition.segment_bytes // 2:
                partition.bytes_by_key[key] = used + size
                partition.add(record, size)
            elif size + overflow.frame_bytes * 2 < overflow.limit_bytes:
                overflow.add(record, size)
            else:
                overflow.add(without_body(record, "the object is too large for the history"), RECORD_OVERHEAD_BYTES)
        for partition in (objects, pods, overflow):
            partition.write_batch()


def without_body(record: HistoryRecord, reason: str) -> HistoryRecord:
    return msgspec.structs.replace(record, body=b"", omitted=reason)


def search(directory: Path, request: HistoryRequest) -> tuple[list[HistoryRecord], bool]:
    """Return the newest records that match, newest first, and whether older ones may exist. A writer may be active."""
    wanted, before = sorted(request.revisions), request.before or 1 << 64
    found: list[HistoryRecord] = []
    floor = 0  # once the reply is full, older records are of no interest

    def may_match(lowest: int, highest: int) -> bool:
        has_wanted = not wanted or bisect_left(wanted, lowest) < bisect_right(wanted, highest)
        return floor <= highest and lowest < before and has_wanted

    for segment in sorted(_segments(directory), reverse=True):
        content = _read(segment.path) if may_match(segment.lowest, segment.highest) else b""
        for frame in reversed(_frames(content) if request.key in content else []):
            if may_match(frame.lowest, frame.highest) and content.find(request.key, frame.start, frame.end) >= 0:
                found += [
                    record
                    for record in _decode_frame(content, frame)
                    if request.key in (b"", record.key) and may_match(record.revision, record.revision)
                ]
        found.sort(key=_revision_of, reverse=True)
        if (count := _count_that_fits(found, request.limit)) < len(found):
            del found[count:]
            floor = found[-1].revision
    return found, floor > 0


def _count_that_fits(records: Sequence[HistoryRecord], limit: int) -> int:
    size = 0
    for count, record in enumerate(records):
        size += len(record.body) + RECORD_OVERHEAD_BYTES
        if count and (count >= limit or size > MAX_REPLY_BYTES):
            return count
    return len(records)


def highest_revision(directory: Path) -> int:
    return max((segment.highest for segment in _segments(directory)), default=0)


def rewrite(directory: Path, change: Callable[[HistoryRecord], HistoryRecord]) -> None:
    """Replace each record with `change(record)`, and remove damaged frames. No writer may be active."""
    for path in find_paths(directory, "*.log"):
        old = _read(path)
        batches = ([change(record) for record in _decode_frame(old, frame)] for frame in _frames(old))
        content = b"".join(_encode_frame(batch) for batch in batches if batch)
        if content != old:
            path.unlink()  # before the write, so that the old content is gone even if the disk is full
            with open(path, "wb", opener=_open_private) as file:
                file.write(content)


def remove(directory: Path) -> None:
    deletion.remove_tree(directory, inside=directory.parent)


def _open_private(path: str, flags: int) -> int:
    return os.open(path, flags, 0o600)


def _encode_frame(records: Sequence[HistoryRecord]) -> bytearray:
    frame = bytearray(_HEADER.size)
    _ENCODER.encode_into(records, frame, _HEADER.size)
    revisions = list(map(_revision_of, records))
    checksum = crc32(memoryview(frame)[_HEADER.size :])
    _HEADER.pack_into(frame, 0, len(frame) - _HEADER.size, checksum, min(revisions), max(revisions))
    return frame


def _segments(directory: Path) -> Iterator[_Segment]:
    for path in find_paths(directory, "*.log"):
        with contextlib.suppress(FileNotFoundError):  # the writer has just deleted it
            status = path.stat()
            yield _summarize_segment(path, status.st_size, status.st_mtime_ns)


@functools.lru_cache(maxsize=MAX_CACHED_SEGMENTS)
def _summarize_segment(path: Path, size: int, modified_ns: int) -> _Segment:
    """Return the range of revisions in a segment. The size and the time only invalidate the cache."""
    frames = _frames(_read(path))
    highest = max((frame.highest for frame in frames), default=0)
    return _Segment(highest, min((frame.lowest for frame in frames), default=0), path)


def _read(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except FileNotFoundError:  # the writer has just deleted it
        return b""


def _frames(content: bytes) -> list[_Frame]:
    """Return the frames of a segment, up to the first incomplete one."""
    frames, start = [], _HEADER.size
    while start <= len(content):
        size, checksum, lowest, highest = _HEADER.unpack_from(content, start - _HEADER.size)
        if not size or start + size > len(content):
            break
        frames.append(_Frame(lowest, highest, start, start + size, checksum))
        start += size + _HEADER.size
    return frames


def _ends_with_whole_frame(path: Path) -> bool:
    content = _read(path)
    return any(frame.end == len(content) for frame in _frames(content)[-1:])


def _decode_frame(content: bytes, frame: _Frame) -> list[HistoryRecord]:
    payload = memoryview(content)[frame.start : frame.end]
    if crc32(payload) != frame.checksum:
        return []
    try:
        return _DECODER.decode(payload)
    except msgspec.DecodeError:  # another release may have written it, and the API server must still start
        return []
