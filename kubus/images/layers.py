"""The layers of an image: writing one from entries, and reading the entries of a tar file.

Content passes through the disk, because it can be larger than memory. A layer is hashed and indexed while it is
written, so nothing reads it again.
"""

import hashlib
import secrets
import shutil
import tarfile
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from msgspec.structs import replace

from kubus import progress
from kubus.images.entries import Entry, FileContent, entry_from_tar_member
from kubus.images.errors import BuildError
from kubus.images.files import split_valid_path
from kubus.images.listings import IndexWriter, LayerIndex, pack
from kubus.images.tar_headers import END_OF_ARCHIVE, encode_header, padding
from kubus.node.images.archive import LAYER_MEDIA_TYPE, Blob
from kubus.node.images.tar_reader import CHUNK_BYTES, TarReader, normalize_member_path


@dataclass(frozen=True, eq=False)
class Layer:
    """An image layer, whose blob is the file `path`."""

    blob: Blob
    diff_id: str  # the digest of the uncompressed layer
    path: Path
    cache_key: str  # identifies it in the key of a later RUN
    index: LayerIndex | None = None  # None for a layer of a base image


def write_layer(entries: Iterable[tuple[str, Entry]], directory: Path, *, is_copied: bool = False) -> Layer:
    """Write a layer to a new file in `directory`. As in Docker, the key of copied files leaves out their times."""
    path, index = directory / f"{secrets.token_hex(8)}.layer", IndexWriter()
    digest, timeless = hashlib.sha256(), hashlib.sha256()
    written: dict[Entry, tuple[str, tuple[int, int] | None]] = {}
    with path.open("wb", CHUNK_BYTES) as file, progress.waiting("Writing the layer", in_bytes=True) as work:

        def write(data: bytes) -> None:
            file.write(data)
            digest.update(data)
            work.completed += len(data)

        for name, entry in entries:
            member, place = entry, None
            if first := written.get(entry):
                member, place = replace(entry, kind=tarfile.LNKTYPE, target=first[0], content=None), first[1]
            size, chunks = member.read()
            write(encode_header(name, member, size))
            if member.kind == tarfile.REGTYPE:
                place = (int(work.completed), size)
            if isinstance(member.content, FileContent):
                written[entry] = (name, place)
            index.add(name, entry, place)
            if is_copied:
                owner = (member.mode, member.uid, member.gid)
                timeless.update(pack((name, member.kind, owner, member.target, member.attributes, member.device, size)))
            for chunk in chunks:
                write(chunk)
                if is_copied:
                    timeless.update(chunk)
            write(padding(size))
        write(END_OF_ARCHIVE)
        blob = Blob(LAYER_MEDIA_TYPE, f"sha256:{digest.hexdigest()}", file.tell())
    return Layer(blob, blob.digest, path, timeless.hexdigest() if is_copied else blob.digest, index.finish(str(path)))


def read_own_layer(path: Path) -> list[tuple[str, Entry]]:
    """Return the entries of an uncompressed layer that Kubus or containerd wrote. Their content stays in the file."""
    with path.open("rb") as file:
        archive = TarReader(file, str(path), requires_end=False)
        return list(_read_entries(archive, lambda member: FileContent(str(path), member.offset_data, member.size)))


def extract_entries(archive: TarReader, directory: Path) -> Iterator[tuple[str, Entry]]:
    """Yield the entries of any archive. Their content is written into `directory`, under random names."""

    def extract(member: tarfile.TarInfo) -> FileContent:
        if member.size > CHUNK_BYTES and member.size > shutil.disk_usage(directory).free:
            problem = f"has {member.size} bytes, more than is free in {directory}"
            raise BuildError(f"{archive.label}: {member.name} {problem}")
        path = directory / secrets.token_hex(8)
        with path.open("wb") as file:
            file.writelines(archive.chunks(member))
        return FileContent(str(path))

    return _read_entries(archive, extract)


def _read_entries(
    archive: TarReader, content_of: Callable[[tarfile.TarInfo], FileContent]
) -> Iterator[tuple[str, Entry]]:
    """Yield every member except the root. A hard link gets the entry of its target."""
    entries: dict[str, Entry] = {}
    for member in archive:
        if not member.islnk():
            entry = entry_from_tar_member(member, content_of(member) if member.isreg() else None)
        elif (entry := entries.get(normalize_member_path(member.linkname), Entry())).is_directory:
            raise BuildError(f"{archive.label}: the target of the hard link {member.name} is not an earlier file")
        if split_valid_path(name := normalize_member_path(member.name)):
            entries[name] = entry
            yield name, entry
