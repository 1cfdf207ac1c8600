"""Compressed parts of OpenAPI documents, and documents that are assembled from them while they are sent."""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from isal import isal_zlib

COMPRESSION_LEVEL = 1  # still shrinks a schema to a tenth
CHUNK_BYTES = 256 << 10  # maximum size of a response chunk


class CompressedBytes(NamedTuple):
    """Compressed bytes with their uncompressed size."""

    size_bytes: int
    data: bytes

    @classmethod
    def compress(cls, data: bytes) -> CompressedBytes:
        return cls(len(data), isal_zlib.compress(data, COMPRESSION_LEVEL) if data else b"")

    def decompress(self) -> bytes:
        return isal_zlib.decompress(self.data) if self.data else b""


class DocumentPart(NamedTuple):
    """The compressed paths and definitions of a part of an OpenAPI document, without the enclosing braces.

    In the Protobuf form, `definitions` holds both the paths and the definitions.
    """

    paths: CompressedBytes
    definitions: CompressedBytes


class Document:
    """An OpenAPI document, kept as compressed fragments plus the uncompressed bytes before, between and after them."""

    def __init__(self, parts: Sequence[tuple[bytes, CompressedBytes]], end: bytes) -> None:
        self._parts = parts
        self._end = end
        self.size_bytes = sum(len(before) + zipped.size_bytes for before, zipped in parts) + len(end)

    def chunks(self) -> Iterator[bytes]:
        """Yield the uncompressed document in chunks."""
        for before, zipped in self._parts:
            data = before + zipped.decompress()
            for first in range(0, len(data), CHUNK_BYTES):
                yield data[first : first + CHUNK_BYTES]
        if self._end:
            yield self._end

    def decompress(self) -> bytes:
        return b"".join(self.chunks())


def assemble_json_document(start: bytes, parts: Sequence[DocumentPart], middle: bytes, end: bytes) -> Document:
    """Join document parts into a JSON OpenAPI document that has all their paths, followed by all their definitions."""
    return Document([*_with_comma_separators(start, [part.paths for part in parts]),
                     *_with_comma_separators(middle, [part.definitions for part in parts])], end)  # fmt: skip


def _with_comma_separators(start: bytes, zipped: Sequence[CompressedBytes]) -> Iterator[tuple[bytes, CompressedBytes]]:
    before = start
    for one in zipped:
        if one.size_bytes:
            yield before, one
            before = b","
    if before is start:
        yield before, CompressedBytes.compress(b"")
