"""A reader for container logs in the CRI's or Docker's format, with support for tail, since and follow.

A CRI line is `TIME STREAM TAGS TEXT`, with an RFC 3339 time in nanoseconds, stdout or stderr, and the tag F (full) or P
(partial). A Docker line is a JSON object with the same data. Files are read in blocks, backwards for a tail, so that
the cost depends on the output size. Each read stops at the file size seen when it began. An unfinished last line is
held back, and malformed lines are passed through unchanged.
"""

import contextlib
import itertools
import os
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO

import orjson

from kubus.api.meta import parse_time
from kubus.runtime import environment

BLOCK_BYTES = 64 * 1024
TIMESTAMP_LENGTH = len("2024-01-01T00:00:00.000000000Z")
MAX_LINE_BYTES = 1024 * 1024  # runtimes split lines at 16 KiB, so a line this long has lost its newlines


@dataclass(frozen=True, slots=True)
class LogOptions:
    tail_lines: int | None = None
    since_s: float | None = None  # wall-clock seconds
    timestamps: bool = False
    limit_bytes: int | None = None
    stream: str = "All"


@dataclass(frozen=True, slots=True)
class _LogEntry:
    time: bytes
    stream: bytes
    whole: bool
    text: bytes  # includes the newline if the line is complete

    @staticmethod
    def parse(raw: bytes) -> _LogEntry | None:
        if raw.startswith(b"{"):
            return _LogEntry._parse_docker_json(raw)
        parts = raw.rstrip(b"\n").split(b" ", 3)
        if len(parts) < 3 or parts[1] not in (b"stdout", b"stderr"):
            return None
        whole = parts[2].split(b":")[0] == b"F"
        text = parts[3] if len(parts) == 4 else b""
        return _LogEntry(parts[0], parts[1], whole, text + b"\n" if whole else text)

    @staticmethod
    def _parse_docker_json(raw: bytes) -> _LogEntry | None:
        try:
            entry = orjson.loads(raw)
            time, stream, text = (entry[key].encode() for key in ("time", "stream", "log"))
        except ValueError, KeyError, AttributeError:
            return None
        return _LogEntry(time, stream, text.endswith(b"\n"), text)


class LogReader:
    """A reader for one log file. Each `read` continues where the previous one stopped."""

    def __init__(self, path: Path, options: LogOptions):
        self._path = path
        self._options = options
        self._stream = b"" if options.stream in ("", "All") else options.stream.lower().encode()
        self._file: BinaryIO | None = None
        self._has_begun = False
        self._rest = b""
        self._in_line = False  # the last line returned was partial
        self._left = options.limit_bytes

    @property
    def has_reached_limit(self) -> bool:
        """Whether the reader has returned as many bytes as the request's `limit_bytes` allows."""
        return self._left is not None and self._left <= 0

    def read(self) -> Iterator[bytes]:
        """Yield blocks of log text up to the current end of the file. A missing file counts as empty."""
        file = self._open()
        if file is None:
            return
        end = os.fstat(file.fileno()).st_size
        if not self._has_begun:
            self._has_begun = True
            end = offset_of_end(file, end)
            file.seek(self._start_offset(file, end))
        while not self.has_reached_limit:
            block = file.read(min(BLOCK_BYTES, end - file.tell()))
            if not block:
                return
            text = self._decode_block(block)
            if text:
                yield self._apply_byte_limit(text)

    def was_rotated(self) -> bool:
        """Return whether the log was rotated. If so, the caller reads to the end and calls `switch_to_new_file`."""
        if self._file is None:
            return False
        try:
            here, there = os.fstat(self._file.fileno()), self._path.stat()
        except FileNotFoundError:  # the runtime has not created the new file yet
            return False
        return (here.st_dev, here.st_ino) != (there.st_dev, there.st_ino)

    def switch_to_new_file(self) -> None:
        """Continue from the start of the next log file, which may itself have been rotated already."""
        assert self._file is not None, "only an open log can have been rotated"
        following = _open_next_file(self._path, os.fstat(self._file.fileno()))
        self.close()
        self._file = following
        self._options = LogOptions(timestamps=self._options.timestamps, stream=self._options.stream)

    def close(self) -> None:
        if self._file is not None:
            self._file.close()
            self._file = None
            self._has_begun = False

    def _open(self) -> BinaryIO | None:
        if self._file is None:
            try:
                self._file = self._path.open("rb")
            except FileNotFoundError:
                return None
        return self._file

    def _start_offset(self, file: BinaryIO, end: int) -> int:
        begin = 0
        if self._options.since_s is not None:
            begin = offset_of_time(file, self._options.since_s, end)
        if self._options.tail_lines is not None:
            begin = max(begin, offset_of_tail(file, self._options.tail_lines, end))
        return begin

    def _decode_block(self, block: bytes) -> bytes:
        """Decode a block of the log file, and return the text of the lines that end in this block."""
        lines = (self._rest + block).split(b"\n")
        self._rest = lines.pop()
        if len(self._rest) > MAX_LINE_BYTES:
            lines.append(self._rest)
            self._rest = b""
        return b"".join(self._format_line(raw) for raw in lines)

    def _format_line(self, raw: bytes) -> bytes:
        line = _LogEntry.parse(raw)
        if line is None:
            return raw + b"\n"
        if self._stream and line.stream != self._stream:
            return b""
        prefix = _pad_timestamp(line.time) + b" " if self._options.timestamps and not self._in_line else b""
        self._in_line = not line.whole
        return prefix + line.text

    def _apply_byte_limit(self, text: bytes) -> bytes:
        if self._left is None:
            return text
        text = text[: self._left]
        self._left -= len(text)
        return text


def _open_next_file(path: Path, previous: os.stat_result) -> BinaryIO | None:
    """Open the oldest rotated file that is newer than `previous`, or else the current file.

    Docker and the kubelet name rotated files differently, so the files are ordered by modification time. All files are
    opened before they are compared, because Docker renames them at each rotation.
    """
    current = path.resolve()
    with contextlib.ExitStack() as opened:
        candidates: list[tuple[tuple[bool, int], BinaryIO]] = []
        for name in itertools.chain([current], _rotated_files(current)):
            with contextlib.suppress(FileNotFoundError):  # a rotation is in progress
                file = opened.enter_context(name.open("rb"))
                status = os.fstat(file.fileno())
                is_newer = name == current or _order_of(status) > _order_of(previous)
                if is_newer and not os.path.samestat(status, previous):
                    candidates.append((_order_of(status), file))
        if not candidates:
            return None
        _, oldest = min(reversed(candidates), key=lambda candidate: candidate[0])  # the current file loses a tie
        return os.fdopen(os.dup(oldest.fileno()), "rb")


def _order_of(status: os.stat_result) -> tuple[bool, int]:
    """A file with a time in the future was written before the clock was set back, and so before all others."""
    return status.st_mtime <= environment.wall(), status.st_mtime_ns


def _rotated_files(current: Path) -> Iterator[Path]:
    """Yield a log's rotated files, except compressed ones. The directory is read when the iteration starts."""
    yield from sorted(current.parent.glob(f"{current.name}.*[0-9]"))


def offset_of_end(file: BinaryIO, end: int) -> int:
    """Return the offset just after the last completely written line."""
    for offset, raw in _read_lines_backwards(file, end):
        return offset + len(raw) if raw.endswith(b"\n") else offset
    return 0


def offset_of_tail(file: BinaryIO, lines: int, end: int) -> int:
    """Return the offset of the last `lines` lines before `end`.

    Partial entries count as part of the line that they belong to. An unfinished last line of a stream counts as a line.
    """
    if lines <= 0:
        return end
    found = 0
    seen_streams: set[bytes] = set()  # streams for which a later entry has been seen
    for offset, raw in _read_lines_backwards(file, end):
        line = _LogEntry.parse(raw)
        if line is None or line.whole or line.stream not in seen_streams:
            if found == lines:
                return offset + len(raw)
            found += 1
        if line is not None:
            seen_streams.add(line.stream)
    return 0


def offset_of_time(file: BinaryIO, since_s: float, end: int) -> int:
    """Return the offset of the first line at or after `since_s`, using binary search over the ordered timestamps."""
    low, high = 0, end
    while low < high:
        middle = (low + high) // 2
        begin, raw = _read_line_at(file, middle)
        line = _LogEntry.parse(raw) if raw else None
        if not raw or begin >= high:
            high = middle
        elif line is not None and _parse_timestamp(line.time) < since_s:
            low = begin + len(raw)
        else:
            high = middle
    return low


def tail_text(path: Path, lines: int, limit_bytes: int) -> str:
    """Return the end of a log as text, limited to `lines` lines and `limit_bytes` bytes."""
    reader = LogReader(path, LogOptions(tail_lines=lines))
    try:
        text = b"".join(reader.read())
    finally:
        reader.close()
    return text[-limit_bytes:].decode(errors="replace")


def _pad_timestamp(time: bytes) -> bytes:
    """Pad a timestamp to nine fractional digits, because runtimes omit trailing zeros."""
    if len(time) == TIMESTAMP_LENGTH or not time.endswith(b"Z"):
        return time
    seconds, _, fraction = time[:-1].partition(b".")
    return b"%b.%bZ" % (seconds, fraction.ljust(9, b"0"))


def _parse_timestamp(time: bytes) -> float:
    """Parse a timestamp to epoch seconds. A malformed timestamp counts as 0."""
    try:
        head, _, rest = time.decode("ascii").partition(".")
        digits = rest.rstrip("Z").split("+")[0].split("-")[0]
        zone = rest[len(digits) :] if rest else ""
        return parse_time(head + (zone or ("" if head.endswith("Z") else "Z"))) + float(f"0.{digits or 0}")
    except ValueError:
        return 0.0


def _read_line_at(file: BinaryIO, offset: int) -> tuple[int, bytes]:
    """Return (offset, line) for the first line that starts at or after `offset`."""
    if offset > 0:
        file.seek(offset - 1)
        skipped = file.readline(MAX_LINE_BYTES)
        offset += len(skipped) - 1
    file.seek(offset)
    return offset, file.readline(MAX_LINE_BYTES)


def _read_lines_backwards(file: BinaryIO, end: int) -> Iterator[tuple[int, bytes]]:
    """Yield (offset, line with its newline) from the last line to the first."""
    rest, position = b"", end
    while position > 0:
        size = min(BLOCK_BYTES, position)
        position -= size
        file.seek(position)
        block = file.read(size) + rest
        cut = 0 if position == 0 else block.find(b"\n") + 1
        if cut == 0 and position > 0:
            rest = block
            continue
        rest, whole = block[:cut], block[cut:]
        offset = position + cut + len(whole)
        for raw in reversed(whole.splitlines(keepends=True)):
            offset -= len(raw)
            yield offset, raw
    if rest:
        yield 0, rest
