"""Write the files that were added to an image as a layer, and the finished image as an archive.

Content passes through the disk, because it can be larger than memory. Entries are sorted by name, so that an unchanged
build context gives the same digest.
"""

import hashlib
import io
import os
import secrets
import tarfile
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

from kubus.images.files import Entry
from kubus.images.image import Image
from kubus.images.layers import Layer, LayerFileRef, extract_layer_files, xattrs_of_member
from kubus.node.images.archive import (
    LAYER_MEDIA_TYPE,
    ArchiveError,
    Blob,
    encode_canonical_json,
    metadata_files,
)
from kubus.node.images.tar_reader import CHUNK_BYTES, TarReader, compression_of

ARCHIVE_INDEX_FILES = {"index.json", "manifest.json", "oci-layout"}


def commit_pending_layer(image: Image, scratch_dir: Path) -> None:
    """Turn the files that were added since the last layer into a new layer, which is stored in `scratch_dir`."""
    path = scratch_dir / f"{secrets.token_hex(8)}.layer"
    added = list(image.files.pending_entries())
    extracted = extract_layer_files(
        (entry.content for _, entry in added if isinstance(entry.content, LayerFileRef)), scratch_dir
    )
    first_names: dict[Entry, str] = {}
    indexes: dict[str, int] = {}
    with open_tar_for_writing(path) as archive:
        for index, (name, entry) in enumerate(added):
            first = first_names.setdefault(entry, name) if isinstance(entry.content, Path | LayerFileRef) else name
            indexes[name] = indexes.get(first, index)
            if first != name:
                _add_tar_entry(archive, name, replace(entry, kind=tarfile.LNKTYPE, target=first))
            elif isinstance(entry.content, LayerFileRef):
                _add_tar_entry(archive, name, entry, extracted[entry.content])
            else:
                _add_tar_entry(archive, name, entry, entry.content)
    for temporary in extracted.values():
        temporary.unlink()
    layer = replace(layer_from_tar(path), is_copied=True)
    image.add_layer(layer)
    image.files.mark_written_to_layer(layer, indexes)


def layer_from_tar(path: Path) -> Layer:
    """Return the layer for an uncompressed tar file."""
    with path.open("rb") as file:
        digest = f"sha256:{hashlib.file_digest(file, 'sha256').hexdigest()}"
    return Layer(Blob(LAYER_MEDIA_TYPE, digest, path.stat().st_size), digest, path)


def save_image_archive(output: Path, name: str, image: Image, epoch: int | None = None) -> str:
    """Write the archive of an image, and return the image ID, which is the digest of its config.

    `epoch` is SOURCE_DATE_EPOCH: in the layers that this build created, later modification times are set to it.
    """
    layers = [layer if epoch is None or layer.name else _clamp_layer_mtimes(layer, epoch) for layer in image.layers]
    created = datetime.fromtimestamp(epoch or 0, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    rootfs = {"type": "layers", "diff_ids": [layer.diff_id for layer in layers]}
    config = encode_canonical_json({**image.config, "created": created, "rootfs": rootfs})
    files = metadata_files(name, image.config["architecture"], config, [layer.blob for layer in layers])
    with open_tar_for_writing(output) as archive:
        for directory in ("blobs", "blobs/sha256"):
            _add_tar_entry(archive, directory, Entry())
        for path, small in files.items():
            _add_tar_entry(archive, path, Entry(tarfile.REGTYPE, small.mode), small.content)
        for layer in {layer.blob.path: layer for layer in layers}.values():
            with layer.open_file() as content:
                archive.addfile(
                    _build_tar_header(layer.blob.path, Entry(tarfile.REGTYPE, 0o644), layer.blob.size), content
                )
    return f"sha256:{hashlib.sha256(config).hexdigest()}"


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


def open_tar_for_writing(path: Path) -> tarfile.TarFile:
    return tarfile.TarFile(path, "w", format=tarfile.PAX_FORMAT, encoding="utf-8", copybufsize=CHUNK_BYTES)


def copy_tar_member(source: tarfile.TarFile, member: tarfile.TarInfo, output: tarfile.TarFile, mtime: float) -> None:
    """Copy a tar entry from one layer to another, without its access and change times."""
    member.pax_headers = dict(xattrs_of_member(member))
    _set_mtime(member, mtime)
    output.addfile(member, source.extractfile(member) if member.isreg() else None)


def _clamp_layer_mtimes(layer: Layer, epoch: int) -> Layer:
    path = layer.path.with_name(f"{secrets.token_hex(8)}.layer")
    with tarfile.open(layer.path, encoding="utf-8") as source, open_tar_for_writing(path) as output:
        for member in source:
            copy_tar_member(source, member, output, min(member.mtime, epoch))
    return layer_from_tar(path)


def _add_tar_entry(archive: tarfile.TarFile, path: str, entry: Entry, content: Path | bytes | None = None) -> None:
    """Add a file to a tar archive. The file may grow while it is read, but raises OSError if it shrinks."""
    if isinstance(content, Path):
        with content.open("rb") as file:
            archive.addfile(_build_tar_header(path, entry, os.fstat(file.fileno()).st_size), file)
    else:
        archive.addfile(_build_tar_header(path, entry, len(content or b"")), io.BytesIO(content or b""))


def _build_tar_header(path: str, entry: Entry, size: int) -> tarfile.TarInfo:
    header = tarfile.TarInfo(path)
    header.type, header.mode, header.uid, header.gid = entry.kind, entry.mode, entry.uid, entry.gid
    header.linkname = entry.target
    header.devmajor, header.devminor = entry.device
    header.pax_headers = dict(entry.attributes)
    header.size = size if entry.kind == tarfile.REGTYPE else 0
    _set_mtime(header, entry.mtime)
    return header


def _set_mtime(header: tarfile.TarInfo, mtime: float) -> None:
    """Set a tar header's mtime with sub-second precision, so that build tools notice edits within the same second."""
    header.mtime = int(mtime)
    if header.mtime != mtime:
        header.pax_headers = {**header.pax_headers, "mtime": f"{mtime:.6f}"}
