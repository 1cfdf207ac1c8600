"""A tar archive, as the source of ADD, as a layer of a base image, and as the argument of `kubus image import`."""

import gzip
import io
import tarfile
import tempfile
from pathlib import Path

from kubus.images.errors import BuildError
from kubus.node.images.archive import (
    ArchiveError,
    ImageDescription,
    LayerEntry,
    build_image_archive,
)
from kubus.node.images.import_check import check_archive
from kubus.node.images.tar_reader import TarReader, zstd
from tests.actors.kubelet.containerd.built import Built, folder_of, image_with_layer, tar_with

BLOCK = tarfile.BLOCKSIZE
CHECKSUM = slice(148, 156)
MAX_FILE_BYTES = 2**22  # a sparse file can claim any size that fits on the disk
ADD = "FROM scratch\nADD archive /x\n"
BASE = "FROM base AS base\nCOPY --chown=root Dockerfile /d/\nFROM scratch\nCOPY --from=base / /\n"


def seeds() -> list[bytes]:
    layer = tar_with(
        {"name": "d", "type": tarfile.DIRTYPE},
        {"name": "d/" + "n" * 120, "content": b"1", "mtime": 1.5},
        {"name": "etc/passwd", "content": b"root:x:0:0::/:/bin/sh\n"},
        {"name": "hard", "type": tarfile.LNKTYPE, "linkname": "etc/passwd"},
        {"name": "link", "type": tarfile.SYMTYPE, "linkname": "d"},
        {"name": "link/null", "type": tarfile.CHRTYPE, "devmajor": 1, "devminor": 3},
    )
    sparse = {"GNU.sparse.size": "9", "GNU.sparse.map": "4,1", "SCHILY.xattr.user.a": "b"}
    extended = tar_with({"name": "sparse", "content": b"1", "pax_headers": sparse})
    image = build_image_archive(ImageDescription("a:1", "x86_64", {"a": LayerEntry(b"1")}))
    short = [archive.rstrip(b"\0") for archive in (layer, extended, image)]
    return [*short, gzip.compress(layer, mtime=0), zstd.compress(layer)]


def run(data: bytes) -> bool:
    archive = _repaired(data)
    results = [_imports(archive)]
    if not _is_huge(archive):
        with tempfile.TemporaryDirectory() as directory:
            context = folder_of(Path(directory, "context"), ADD)
            (context / "archive").write_bytes(archive)
            results += [_builds(context, None), _builds(folder_of(context, BASE), image_with_layer(archive))]
    return any(results)


def _repaired(data: bytes) -> bytes:
    """Pad an uncompressed archive and correct its header checksums, which would stop almost every mutation."""
    if data[257:262] != b"ustar":
        return data
    blocks = [bytearray(data[start : start + BLOCK].ljust(BLOCK, b"\0")) for start in range(0, len(data), BLOCK)]
    for block in blocks:
        if block[257:262] == b"ustar":
            block[CHECKSUM] = b" " * 8
            block[CHECKSUM] = b"%06o\0 " % sum(block)
    return b"".join(blocks) + bytes(2 * BLOCK)


def _is_huge(archive: bytes) -> bool:
    try:
        return any(member.size > MAX_FILE_BYTES for member in TarReader(io.BytesIO(archive), "", requires_end=False))
    except ArchiveError:
        return False


def _imports(archive: bytes) -> bool:
    try:
        check_archive(io.BytesIO(archive), "archive")
    except ArchiveError:
        return False
    return True


def _builds(context: Path, base: bytes | None) -> bool:
    try:
        built = Built(context, base)
    except BuildError:
        return False
    for name, member in built.files.items():
        assert not {"", ".", ".."} & set(name.split("/")), name
        parent = name.rpartition("/")[0]
        assert not parent or built.files[parent].isdir(), name
        assert not member.islnk() or built.files[member.linkname].isreg(), name
    return True
