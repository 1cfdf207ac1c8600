"""The layers of an image, and the content of the files in them.

A layer is a tar file, either on its own or inside the archive of a base image. Files that another stage copies are
extracted when they are needed, in one pass over each layer.
"""

import hashlib
import secrets
import shutil
import tarfile
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import IO

from kubus.images.errors import BuildError
from kubus.node.images.archive import Blob, encode_canonical_json
from kubus.node.images.tar_reader import CHUNK_BYTES, TarReader

XATTR_HEADER_PREFIX = "SCHILY.xattr."  # the prefix of an extended attribute in a tar header


@dataclass(frozen=True, eq=False)
class Layer:
    """An image layer. `path` is its tar file or, for a base image's layer, the archive that contains it as `name`."""

    blob: Blob
    diff_id: str  # the digest of the uncompressed layer
    path: Path
    name: str = ""
    is_copied: bool = False  # COPY, ADD or WORKDIR created it in this build

    @contextmanager
    def open_file(self) -> Iterator[IO[bytes]]:
        if not self.name:
            with self.path.open("rb") as file:
                yield file
            return
        with tarfile.open(self.path) as archive:
            found = archive.extractfile(self.name)
            assert found is not None, self.name
            yield found

    @contextmanager
    def open_tar(self) -> Iterator[TarReader]:
        with self.open_file() as file:
            yield TarReader(file, f"layer {self.blob.digest}", requires_end=False)

    @cached_property
    def cache_key(self) -> str:
        """Return the layer's key in the build cache. As in Docker, it ignores the timestamps of copied files."""
        if not self.is_copied:
            return self.diff_id
        digest = hashlib.sha256()
        with self.open_tar() as members:
            for member in members:
                numbers = (member.mode, member.uid, member.gid, member.size, member.devmajor, member.devminor)
                digest.update(
                    encode_canonical_json(
                        [member.name, member.type[0], member.linkname, numbers, xattrs_of_member(member)]
                    )
                )
                for chunk in members.chunks(member) if member.isreg() else ():
                    digest.update(chunk)
        return digest.hexdigest()


@dataclass(frozen=True, slots=True)
class LayerFileRef:
    """A reference to a file in a layer. `index` is its position in the tar file, where names can repeat."""

    layer: Layer
    index: int

    def read(self) -> bytes:
        """Read the referenced file from its layer into memory. Use this only for small files."""
        with self.layer.open_tar() as members:
            member = next(member for index, member in enumerate(members) if index == self.index)
            return b"".join(members.chunks(member))


def xattrs_of_member(member: tarfile.TarInfo) -> tuple[tuple[str, str], ...]:
    return tuple((name, value) for name, value in member.pax_headers.items() if name.startswith(XATTR_HEADER_PREFIX))


def extract_layer_files(files: Iterable[LayerFileRef], directory: Path) -> dict[LayerFileRef, Path]:
    """Extract files from their layers into a directory, and return their paths."""
    wanted: dict[Layer, set[int]] = {}
    for file in files:
        wanted.setdefault(file.layer, set()).add(file.index)
    paths: dict[LayerFileRef, Path] = {}
    for layer, indexes in wanted.items():
        with layer.open_tar() as members:
            for index, member in zip(range(max(indexes) + 1), members, strict=False):
                if index in indexes:
                    paths[LayerFileRef(layer, index)] = extract_tar_member(members, member, directory)
    return paths


def extract_tar_member(archive: TarReader, member: tarfile.TarInfo, directory: Path) -> Path:
    """Write the current entry of an archive into a directory, under a random name."""
    if member.size > CHUNK_BYTES and member.size > shutil.disk_usage(directory).free:
        raise BuildError(f"{archive.label}: {member.name} has {member.size} bytes, more than is free in {directory}")
    path = directory / secrets.token_hex(8)
    with path.open("wb") as file:
        file.writelines(archive.chunks(member))
    return path
