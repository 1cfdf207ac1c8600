"""The on-disk frame format of log segments and snapshots.

A file starts with a header: magic, format version, random salt and first sequence number. Frames follow, aligned to 8
bytes: magic, payload length, sequence number, CRC32C and payload. The checksum is seeded with the salt, so a stored
client value cannot be mistaken for a frame.

Each log frame is synced before the next is written, so an interrupted write can damage only the last one. A valid frame
after a damaged one indicates corruption, and the file must not be truncated automatically.
"""

import struct
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from crc32c import crc32c

FORMAT_VERSION = 2  # of all files in a data directory; newer versions are rejected. Version 2 added the hard state
MAX_PAYLOAD_BYTES = 64 << 20  # a longer length is damage; a batch of the log is far shorter

_HEADER_STRUCT = struct.Struct("<8sIIQI")  # magic, format version, salt, first sequence number, CRC32C of these
_FRAME_STRUCT = struct.Struct("<4sIQ")  # magic, payload length, sequence number
_CRC_STRUCT = struct.Struct("<I")
_FRAME_MAGIC = b"\xf5kF\x01"
_ALIGNMENT_BYTES = 8

HEADER_BYTES = 32
FRAME_HEADER_BYTES = _FRAME_STRUCT.size + _CRC_STRUCT.size + 4  # 4 bytes of padding keep payloads aligned


class InvalidHeaderError(Exception):
    """A file does not start with a valid header."""


class NewerFormatError(Exception):
    """A newer release wrote the file."""


@dataclass(frozen=True, slots=True)
class FileHeader:
    magic: bytes
    salt: int
    first_sequence: int
    format_version: int = FORMAT_VERSION

    def pack(self) -> bytes:
        fields = _HEADER_STRUCT.pack(self.magic, self.format_version, self.salt, self.first_sequence, 0)
        head = fields[: -_CRC_STRUCT.size]
        return (head + _CRC_STRUCT.pack(crc32c(head))).ljust(HEADER_BYTES, b"\0")


def parse_header(data: bytes, magic: bytes) -> FileHeader:
    """Parse a file header. Raises InvalidHeaderError or NewerFormatError if it is unusable."""
    if len(data) < HEADER_BYTES:
        raise InvalidHeaderError(f"the file is only {len(data)} bytes long")
    found_magic, version, salt, first_sequence, checksum = _HEADER_STRUCT.unpack_from(data)
    if found_magic != magic:
        raise InvalidHeaderError(f"the file begins with {found_magic!r} instead of {magic!r}")
    if crc32c(data[: _HEADER_STRUCT.size - _CRC_STRUCT.size]) != checksum:
        raise InvalidHeaderError("the header checksum is wrong")
    if version > FORMAT_VERSION:
        raise NewerFormatError(f"it has format {version}; this release supports formats up to {FORMAT_VERSION}")
    return FileHeader(found_magic, salt, first_sequence, version)


def pack_frame(salt: int, sequence: int, payload: bytes) -> bytes:
    """Return a frame, padded to the alignment."""
    start = _FRAME_STRUCT.pack(_FRAME_MAGIC, len(payload), sequence)
    checksum = _CRC_STRUCT.pack(crc32c(payload, crc32c(start, salt)))
    return b"".join((start, checksum, bytes(4), payload, bytes(-len(payload) % _ALIGNMENT_BYTES)))


@dataclass(frozen=True, slots=True)
class FrameScanResult:
    """The result of scanning a file: its valid frames and any damage after them."""

    frames: list[bytes]  # payloads, in order
    end: int  # offset after the last valid frame
    damaged_bytes: int  # from `end` to the last byte that is not zero: 0 is a clean end
    valid_again_at: int | None  # offset of a valid frame after the damage, which indicates corruption


def scan_frames(data: bytes, head: FileHeader) -> FrameScanResult:
    frames: list[bytes] = []
    offset = HEADER_BYTES
    sequence = head.first_sequence
    while (payload := _read_frame_at(data, offset, head.salt, sequence, sequence)) is not None:
        frames.append(payload)
        offset += FRAME_HEADER_BYTES + len(payload) + -len(payload) % _ALIGNMENT_BYTES
        sequence += 1
    # The rest is normally megabytes of preallocated zeros, which are far cheaper to count than to strip.
    is_rest_empty = data.count(0, offset) == len(data) - offset
    damaged_bytes = 0 if is_rest_empty else len(data[offset:].rstrip(b"\0"))
    valid_again_at = (
        _find_next_valid_frame(data, offset + _ALIGNMENT_BYTES, head.salt, sequence) if damaged_bytes else None
    )
    return FrameScanResult(frames, offset, damaged_bytes, valid_again_at)


def read_frames(read: Callable[[int, int], bytes], head: FileHeader) -> Iterator[bytes]:
    """Yield a file's payloads up to the first invalid frame, reading incrementally with `read(offset, size_bytes)`."""
    offset = HEADER_BYTES
    sequence = head.first_sequence
    while len(start := read(offset, FRAME_HEADER_BYTES)) == FRAME_HEADER_BYTES:
        magic, length, _ = _FRAME_STRUCT.unpack_from(start)
        if magic != _FRAME_MAGIC or length > MAX_PAYLOAD_BYTES:
            return
        frame = start + read(offset + FRAME_HEADER_BYTES, length)
        payload = _read_frame_at(frame, 0, head.salt, sequence, sequence)
        if payload is None:
            return
        yield payload
        offset += FRAME_HEADER_BYTES + length + -length % _ALIGNMENT_BYTES
        sequence += 1


def _read_frame_at(data: bytes, offset: int, salt: int, least: int, most: int) -> bytes | None:
    """Return the payload of the frame at `offset`, or None if it is damaged or its sequence number is out of range."""
    payload_at = offset + FRAME_HEADER_BYTES
    if payload_at > len(data):
        return None
    magic, length, sequence = _FRAME_STRUCT.unpack_from(data, offset)
    if magic != _FRAME_MAGIC or not least <= sequence <= most:
        return None
    if length > MAX_PAYLOAD_BYTES or payload_at + length > len(data):
        return None
    payload = data[payload_at : payload_at + length]
    start = data[offset : offset + _FRAME_STRUCT.size]
    (checksum,) = _CRC_STRUCT.unpack_from(data, offset + _FRAME_STRUCT.size)
    return payload if crc32c(payload, crc32c(start, salt)) == checksum else None


def _find_next_valid_frame(data: bytes, offset: int, salt: int, after_sequence: int) -> int | None:
    """Return the offset of the first valid frame at or after `offset` with a sequence number above `after_sequence`."""
    most = after_sequence + len(data) // FRAME_HEADER_BYTES  # no file holds more frames than that
    offset = data.find(_FRAME_MAGIC, offset)
    while offset >= 0:
        if offset % _ALIGNMENT_BYTES == 0 and _read_frame_at(data, offset, salt, after_sequence + 1, most) is not None:
            return offset
        offset = data.find(_FRAME_MAGIC, offset + 1)
    return None
