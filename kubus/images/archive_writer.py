"""Write a finished image as an archive, for `--output` and for nodes that run Docker."""

import shutil
import tarfile
from pathlib import Path
from typing import IO

from kubus.images.entries import Entry
from kubus.images.image import FinishedImage
from kubus.images.tar_headers import END_OF_ARCHIVE, encode_header, padding
from kubus.node.images.archive import ArchiveError
from kubus.node.images.tar_reader import CHUNK_BYTES, TarReader, compression_of

ARCHIVE_INDEX_FILES = {"index.json", "manifest.json", "oci-layout"}
ARCHIVED_FILE = Entry(tarfile.REGTYPE, 0o644)


def write_image_archive(image: FinishedImage, output: IO[bytes]) -> None:
    for directory in ("blobs", "blobs/sha256"):
        output.write(encode_header(directory, Entry(), 0))
    for path, content in image.documents.items():
        output.write(encode_header(path, ARCHIVED_FILE, len(content)) + content + padding(len(content)))
    for layer in {layer.blob.path: layer for layer in image.layers}.values():
        output.write(encode_header(layer.blob.path, ARCHIVED_FILE, layer.blob.size))
        with layer.path.open("rb") as file:
            shutil.copyfileobj(file, output, CHUNK_BYTES)
        output.write(padding(layer.blob.size))
    output.write(END_OF_ARCHIVE)


def is_built_archive(path: Path) -> bool:
    """Return whether a file is an image archive that Kubus built. The order of the tar entries identifies one."""
    try:
        with path.open("rb") as file:
            names = [] if compression_of(file) else [member.name for member in TarReader(file, str(path))]
    except ArchiveError:
        return False
    blobs = names[2:4] + names[7:]
    is_ordered = names[:2] == ["blobs", "blobs/sha256"] and set(names[4:7]) == ARCHIVE_INDEX_FILES
    return is_ordered and len(names) > 7 and all(name.startswith("blobs/sha256/") for name in blobs)
