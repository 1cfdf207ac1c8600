"""Encodes tar headers in the pax format. `tarfile` needs ten times as long, which dominates a layer of small files."""

import tarfile
import zlib

from kubus.images.entries import Entry

BLOCK_BYTES = tarfile.BLOCKSIZE
END_OF_ARCHIVE = bytes(2 * BLOCK_BYTES)
MAX_NAME_BYTES = 100
MAX_SHORT_NUMBER, MAX_LONG_NUMBER = 8**7 - 1, 8**11 - 1  # of an owner; of a size or a time
_EXTENSION = Entry(tarfile.XHDTYPE, 0)
_MAGIC_AND_OWNER_NAMES = tarfile.POSIX_MAGIC + bytes(64)
_PREFIX_AND_PADDING = bytes(167)


def encode_header(path: str, entry: Entry, size: int) -> bytes:
    """Return the blocks before a file's content. Times keep their fraction, so that build tools notice quick edits."""
    name, target = _encode(f"{path}/" if entry.kind == tarfile.DIRTYPE else path), _encode(entry.target)
    records = [_record(_encode(key), _encode(value)) for key, value in entry.attributes]
    if len(name) > MAX_NAME_BYTES:
        records.append(_record(b"path", name))
    if len(target) > MAX_NAME_BYTES:
        records.append(_record(b"linkpath", target))
    uid, gid, seconds = entry.uid, entry.gid, int(entry.mtime)
    if seconds != entry.mtime or not 0 <= seconds <= MAX_LONG_NUMBER:
        records.append(_record(b"mtime", b"%.6f" % entry.mtime))
        seconds = min(max(seconds, 0), MAX_LONG_NUMBER)
    if uid > MAX_SHORT_NUMBER or gid > MAX_SHORT_NUMBER or size > MAX_LONG_NUMBER:
        records += [_record(key, b"%d" % value) for key, value in ((b"uid", uid), (b"gid", gid), (b"size", size))]
        uid = gid = size = 0
    block = _block(name, entry, target, b"%07o\0%07o\0%011o\0%011o\0" % (uid, gid, size, seconds))
    if not records:
        return block
    text = b"".join(records)
    extension = _block(b"././@PaxHeader", _EXTENSION, b"", b"0000000\x000000000\0%011o\x0000000000000\0" % len(text))
    return b"".join((extension, text, padding(len(text)), block))


def padding(size: int) -> bytes:
    return bytes(-size % BLOCK_BYTES)


def _encode(text: str) -> bytes:
    return text.encode("utf-8", "surrogateescape")


def _record(key: bytes, value: bytes) -> bytes:
    """A record begins with its length, which includes the digits of that length."""
    rest = len(key) + len(value) + 3
    return b"%d %b=%b\n" % (rest + len(str(rest + len(str(rest)))), key, value)


def _block(name: bytes, entry: Entry, target: bytes, numbers: bytes) -> bytes:
    start = b"%b%07o\0%b" % (name[:MAX_NAME_BYTES].ljust(MAX_NAME_BYTES, b"\0"), entry.mode, numbers)
    link = target[:MAX_NAME_BYTES].ljust(MAX_NAME_BYTES, b"\0")
    end = b"%b%b%b%07o\0%07o\0" % (entry.kind, link, _MAGIC_AND_OWNER_NAMES, *entry.device)
    # The lower half of Adler-32 is the sum of the bytes modulo 65521, and these fields cannot reach that number.
    checksum = zlib.adler32(start + end, 8 * ord(" ")) & 0xFFFF
    return b"%b%06o\0 %b%b" % (start, checksum, end, _PREFIX_AND_PADDING)
