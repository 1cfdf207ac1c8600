"""Reads a tar archive from start to end, and reports every kind of damage as an ArchiveError.

`tarfile` alone is not enough for archives from other sources. It treats a truncated or corrupt header as the end of the
archive, and allocates as much memory as a header claims.
"""

import bz2
import gzip
import lzma
import posixpath
import re
import tarfile
import zlib
from collections.abc import Iterator
from compression import zstd
from contextlib import contextmanager
from typing import IO, Any

from kubus.node.images.archive import ArchiveError

CHUNK_BYTES = 1024 * 1024  # also the largest extended header, as in Go's archive/tar
MAX_UID_OR_GID = 2**32 - 1  # of a user or a group
MAX_DEVICE_NUMBER = 2**20 - 1  # Linux has no larger major or minor numbers
MAX_MTIME_S = 2**40  # far beyond what file systems store
COMPRESSION_MAGIC_NUMBERS = {
    "gzip": re.compile(rb"\x1f\x8b\x08"),
    "bzip2": re.compile(rb"BZh[1-9]1AY&SY"),
    "xz": re.compile(rb"\xfd7zXZ\x00"),
    "zstd": re.compile(rb"\x28\xb5\x2f\xfd|[\x50-\x5f]\x2a\x4d\x18"),  # a frame, or a skippable frame
}
MAGIC_BYTES = 10
EXTENDED_HEADER_TYPES = (
    tarfile.XHDTYPE,
    tarfile.XGLTYPE,
    tarfile.SOLARIS_XHDTYPE,
    tarfile.GNUTYPE_LONGNAME,
    tarfile.GNUTYPE_LONGLINK,
)
DECOMPRESSORS: dict[str, Any] = {"gzip": gzip.open, "bzip2": bz2.open, "xz": lzma.open, "zstd": zstd.open}
STREAM_ERRORS = (OSError, zlib.error, lzma.LZMAError, zstd.ZstdError)
# `tarfile` parses extended headers recursively, and does not check the numbers in them.
HEADER_ERRORS = (tarfile.TarError, ValueError, IndexError, OverflowError, RecursionError)


def compression_of(file: IO[bytes]) -> str:
    """Return the name of a file's compression format, or an empty string. Rewinds the file."""
    start = file.read(MAGIC_BYTES)
    file.seek(0)
    return next((name for name, magic in COMPRESSION_MAGIC_NUMBERS.items() if magic.match(start)), "")


def open_decompressed(file: IO[bytes]) -> IO[bytes]:
    """Return a stream of the file's decompressed content. Read it inside `translate_corruption_errors`."""
    compression = compression_of(file)
    return DECOMPRESSORS[compression](file) if compression else file


@contextmanager
def translate_corruption_errors(label: str) -> Iterator[None]:
    """Turn the errors of decompressors and of `tarfile` into an ArchiveError that names the archive."""
    try:
        yield
    except (EOFError, *STREAM_ERRORS, *HEADER_ERRORS) as error:
        raise ArchiveError(f"{label} is truncated or corrupt: {error}") from error


def is_archive(file: IO[bytes], label: str) -> bool:
    """Return whether a file, after decompression, starts with the header of a tar entry. Rewinds the file.

    Raises ArchiveError for a compressed file that is truncated too early to decide.
    """
    try:
        tarfile.TarInfo.frombuf(open_decompressed(file).read(tarfile.BLOCKSIZE), "utf-8", "surrogateescape")
    except EOFError as error:
        raise ArchiveError(f"{label} is truncated or corrupt: {error}") from error
    except (*STREAM_ERRORS, tarfile.HeaderError):
        return False
    finally:
        file.seek(0)
    return True


class _BoundedHeader(tarfile.TarInfo):
    """Refuses a large extended header. Newer versions of `tarfile` read one in chunks, so no single read shows it."""

    __slots__ = ()

    def _proc_member(self, archive: tarfile.TarFile) -> Any:  # the hook that `tarfile` provides for subclasses
        if self.type in EXTENDED_HEADER_TYPES and self.size > CHUNK_BYTES:
            raise tarfile.ReadError(f"invalid extended header size of {self.size} bytes")
        return super()._proc_member(archive)  # type: ignore[misc]


class TarReader:
    """Iterates once over the entries of an archive. `label` names the archive in errors.

    Some builders write image layers without the zero blocks that end an archive. A digest protects layers from
    truncation, so they are read with `requires_end=False`.
    """

    def __init__(self, file: IO[bytes], label: str, *, requires_end: bool = True) -> None:
        self.label, self._requires_end = label, requires_end
        self._stream = _ForwardStream(open_decompressed(file))
        with translate_corruption_errors(label):
            self._tar = tarfile.TarFile(fileobj=self._stream, encoding="utf-8", tarinfo=_BoundedHeader)  # type: ignore[arg-type]

    def __iter__(self) -> Iterator[tarfile.TarInfo]:
        with translate_corruption_errors(self.label):
            for member in self._tar:
                _validate_member(member)
                yield member
            self._check_end_of_archive()

    def chunks(self, member: tarfile.TarInfo) -> Iterator[bytes]:
        """Yield the content of the current entry, which must be a regular file."""
        with translate_corruption_errors(self.label):
            content = self._tar.extractfile(member)
            assert content is not None, member.name
            while chunk := content.read(CHUNK_BYTES):
                yield chunk

    def _check_end_of_archive(self) -> None:
        last = self._stream.last_read
        if not last and self._requires_end:
            raise tarfile.ReadError("the end-of-archive marker is missing")
        if len(last) not in (0, tarfile.BLOCKSIZE) or any(last + self._stream.read(tarfile.BLOCKSIZE)):
            raise tarfile.ReadError("invalid tar header")
        while self._stream.read(CHUNK_BYTES):  # a decompressor verifies its checksum at the end
            pass


class _ForwardStream:
    """A forward-only stream for `tarfile` that rejects the oversized reads and backward seeks of corrupt archives."""

    def __init__(self, file: IO[bytes]) -> None:
        self._file = file
        self.last_read = b""

    def read(self, size: int) -> bytes:
        if not 0 <= size <= CHUNK_BYTES:
            raise tarfile.ReadError(f"invalid extended header size of {size} bytes")
        self.last_read = self._file.read(size)
        return self.last_read

    def seek(self, position: int) -> None:
        if position < self._file.tell():
            raise tarfile.ReadError("archive entries overlap")
        self._file.seek(position)

    def tell(self) -> int:
        return self._file.tell()

    def seekable(self) -> bool:
        return True


def _validate_member(member: tarfile.TarInfo) -> None:
    is_valid = (
        all(0 <= number <= MAX_UID_OR_GID for number in (member.uid, member.gid))
        and all(0 <= number <= MAX_DEVICE_NUMBER for number in (member.devmajor, member.devminor))
        and all(key.isprintable() for key in member.pax_headers)
        and member.size >= 0
        and abs(member.mtime) < MAX_MTIME_S
        and "\0" not in member.name + member.linkname
        and bool(member.linkname or not (member.issym() or member.islnk()))
    )
    if not is_valid:
        raise tarfile.ReadError(f"invalid header for {member.name[:100]!r}")


def normalize_member_path(name: str) -> str:
    """Normalize the path of a tar entry, for example "./a/b" to "a/b". The root becomes an empty string."""
    return posixpath.normpath(f"/{name}").lstrip("/")
