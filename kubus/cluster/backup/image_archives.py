"""Checks an OCI archive of container images as a stream, without containerd."""

import hashlib
import io
import tarfile
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

import msgspec

from kubus.node.images.manifests import NAME_ANNOTATION, Descriptor, Manifest

INDEX_FILE = "index.json"
BLOBS_PREFIX = "blobs/sha256/"
MAX_MANIFEST_BYTES = 4 << 20  # the limit of registries; larger blobs are only hashed


class _ChunkReader(io.RawIOBase):
    def __init__(self, chunks: Iterable[bytes]) -> None:
        self._chunks = filter(None, chunks)
        self._rest = memoryview(b"")

    def readinto(self, buffer: Any) -> int:
        self._rest = self._rest or memoryview(next(self._chunks, b""))
        count = min(len(buffer), len(self._rest))
        buffer[:count], self._rest = self._rest[:count], self._rest[count:]
        return count


def find_problems(chunks: Iterable[bytes]) -> list[str]:
    """Return a message for each image that lacks a blob, or whose blob does not match its digest."""
    try:
        blobs = dict(_read_intact_blobs(chunks))
        if INDEX_FILE not in blobs:
            return [f"an archive of images has no {INDEX_FILE}"]
        return [
            f"the image {(image.annotations or {}).get(NAME_ANNOTATION, image.digest)} has missing or damaged content"
            for image in _decode(blobs[INDEX_FILE]).manifests or ()
            if not _is_complete(image, blobs)
        ]
    except (tarfile.TarError, msgspec.MsgspecError, RecursionError) as error:
        return [f"an archive of images cannot be read: {error}"]


def _read_intact_blobs(chunks: Iterable[bytes]) -> Iterator[tuple[str, bytes]]:
    """Yield the index, and the digest of each intact blob with its content if that is JSON."""
    with tarfile.open(fileobj=_ChunkReader(chunks), mode="r|") as archive:
        for member in archive:
            if not member.isfile() or (file := archive.extractfile(member)) is None:
                continue
            head = file.read(MAX_MANIFEST_BYTES)
            digest = hashlib.sha256(head)
            while chunk := file.read(MAX_MANIFEST_BYTES):
                digest.update(chunk)
            if member.name == INDEX_FILE:
                yield INDEX_FILE, head
            elif member.name == BLOBS_PREFIX + digest.hexdigest():
                yield f"sha256:{digest.hexdigest()}", head if head.lstrip().startswith(b"{") else b""


def _is_complete(image: Descriptor, blobs: Mapping[str, bytes]) -> bool:
    if image.digest not in blobs:
        return False
    manifest = _decode(blobs[image.digest])
    if manifest.config is None:  # a node has only the manifests of its own platform
        present = [child for child in manifest.manifests or () if child.digest in blobs]
        return bool(present) and all(_is_complete(child, blobs) for child in present)
    return all(blob.digest in blobs or blob.urls for blob in (manifest.config, *(manifest.layers or ())))


def _decode(content: bytes) -> Manifest:
    return msgspec.json.decode(content, type=Manifest)
