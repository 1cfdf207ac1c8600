"""Reads the superblock of an ext4 file system from the first bytes of its image."""

import struct
from typing import NamedTuple

HEADER_BYTES = 2048  # the superblock is the second half
MAGIC, STATE_HAS_ERRORS = 0xEF53, 2
# s_blocks_count_lo, which suffices below 16 TiB, s_magic, s_state and s_error_count
_FIELDS = struct.Struct("<1028xI48xHH344xI")


class Superblock(NamedTuple):
    blocks: int
    has_errors: bool  # the kernel has recorded an error since the last e2fsck


def parse_superblock(header: bytes) -> Superblock | None:
    """Return None if the bytes are not the start of an ext4 file system."""
    blocks, magic, state, errors = _FIELDS.unpack_from(header.ljust(HEADER_BYTES, b"\0"))
    return Superblock(blocks, bool(state & STATE_HAS_ERRORS or errors)) if magic == MAGIC else None
