"""Reads the superblocks of an ext4 file system and of its journal."""

import struct
from collections.abc import Callable
from typing import NamedTuple

BLOCK_BYTES = 4096  # of every virtual disk
HEADER_BYTES = 2048  # the superblock is the second half
MAGIC, STATE_HAS_ERRORS = 0xEF53, 2
# s_blocks_count_lo, which suffices below 16 TiB, s_magic, s_state and s_error_count
_FIELDS = struct.Struct("<1028xI48xHH344xI")
JOURNAL_EXTENTS_OFFSET = 1292  # s_jnl_blocks, a copy of the root of the journal's extent tree
EXTENT_MAGIC, MAX_EXTENT_DEPTH, JOURNAL_MAGIC = 0xF30A, 5, 0xC03B3998
_EXTENT_NODE = struct.Struct("<H4xH8xII")  # eh_magic, eh_depth, and the first entry's ei_leaf_lo or ee_start_lo
_JOURNAL_FIELDS = struct.Struct(">I28xi")  # h_magic and s_errno


class Superblock(NamedTuple):
    blocks: int
    has_errors: bool  # the kernel has recorded an error since the last e2fsck


def parse_superblock(header: bytes) -> Superblock | None:
    """Return None if the bytes are not the start of an ext4 file system."""
    blocks, magic, state, errors = _FIELDS.unpack_from(header.ljust(HEADER_BYTES, b"\0"))
    return Superblock(blocks, bool(state & STATE_HAS_ERRORS or errors)) if magic == MAGIC else None


def image_problem(superblock: Superblock | None, image_bytes: int) -> str:
    """Complete the sentence "The image ..." if it cannot hold a whole file system, or return ""."""
    if superblock is None:
        return "has no ext4 file system"
    return "is truncated" if image_bytes < superblock.blocks * BLOCK_BYTES else ""


def is_journal_aborted(read: Callable[[int, int], bytes]) -> bool:
    """Return whether there is a journal that has stopped after an error. `read(length, offset)` reads the device."""

    def unpack(fields: struct.Struct, offset: int) -> tuple[int, ...]:
        return fields.unpack(read(fields.size, offset).ljust(fields.size, b"\0"))

    node_offset = JOURNAL_EXTENTS_OFFSET
    for _ in range(MAX_EXTENT_DEPTH + 1):
        magic, depth, child_block, first_block = unpack(_EXTENT_NODE, node_offset)
        if magic != EXTENT_MAGIC:
            break
        if depth == 0:
            magic, error_number = unpack(_JOURNAL_FIELDS, first_block * BLOCK_BYTES)
            return magic == JOURNAL_MAGIC and error_number != 0
        node_offset = child_block * BLOCK_BYTES
    return False
