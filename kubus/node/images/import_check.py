"""Reads the archive for `kubus image import` from a file, a pipe or Docker, and verifies it before a node gets it.

A compressed archive is decompressed to a file once, because each node reads its blobs in the order of the manifests.
"""

import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import IO

from kubus.node.images.archive import ArchiveError
from kubus.node.images.archive_reader import ArchiveReader, DockerImage
from kubus.node.images.image_names import full_name_of, is_valid_reference, with_default_tag
from kubus.node.images.manifests import NAME_ANNOTATION, Manifest
from kubus.node.images.tar_reader import (
    CHUNK_BYTES,
    compression_of,
    open_decompressed,
    translate_corruption_errors,
)
from kubus.runtime.system.command import find_program

ARCHIVE_SUFFIXES = (".tar", ".tgz", ".gz", ".bz2", ".xz", ".zst")


def is_image_name(source: str) -> bool:
    """Return whether the argument of `kubus image import` names an image in Docker rather than an archive.

    An existing file counts as an archive. A directory is ignored, because a build context often has its image's name.
    """
    is_file = os.path.lexists(source) and not os.path.isdir(source)
    return is_valid_reference(source) and not is_file and not source.endswith(ARCHIVE_SUFFIXES)


def check_import_source(source: str) -> None:
    """Raise ArchiveError unless the argument of `kubus image import` is "-", a file, a pipe or an image name."""
    if source == "-":
        if sys.stdin is None or sys.stdin.isatty():
            raise ArchiveError("the standard input is not a pipe; pipe an archive into the command, or name a file")
    elif not is_image_name(source) and (not os.path.exists(source) or os.path.isdir(source)):
        raise ArchiveError(f"{source} is not a file")


def read_import_source(source: str, scratch: Path) -> Path:
    """Return the verified, uncompressed archive that `kubus image import` loads. Raises ArchiveError, OSError."""
    if source != "-" and os.path.isfile(source):
        return verify_and_decompress(Path(source), scratch)
    copy = scratch / "source.tar"
    with copy.open("wb") as output:
        if source == "-":
            shutil.copyfileobj(sys.stdin.buffer, output, CHUNK_BYTES)
        elif is_image_name(source):
            _save_docker_image(source, output)
        else:
            with open(source, "rb") as pipe:
                shutil.copyfileobj(pipe, output, CHUNK_BYTES)
    return verify_and_decompress(copy, scratch, "the standard input" if source == "-" else source)


def _save_docker_image(name: str, output: IO[bytes]) -> None:
    """Write an image's archive with Docker's client, which finds the daemon through DOCKER_HOST or its contexts."""
    program = find_program("docker")
    if program is None:
        raise ArchiveError(f"{name} is not a file, and Docker is not installed to provide an image of that name")
    command = [program, "save", with_default_tag(name)]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.PIPE)
    if done.returncode:
        reason = " ".join(done.stderr.decode(errors="replace").split())
        raise ArchiveError(f"{name} is not a file, and `docker save {command[-1]}` failed: {reason}")


def image_ids_by_name(archive: Path) -> dict[str, set[str]]:
    """Return the IDs that Docker can give each image of a verified archive. Raises ArchiveError, OSError.

    The ID is the digest of the image's config, or of its manifest if Docker uses the containerd image store.
    """
    ids: dict[str, set[str]] = {}
    with archive.open("rb") as file:
        reader = ArchiveReader(file, str(archive))
        if "manifest.json" not in reader:
            raise ArchiveError("the archive is not in Docker's format; load it with `docker load` instead")
        if "oci-layout" in reader:  # Docker's containerd image store takes the names from the index
            for entry in reader.decode("index.json", Manifest).manifests or ():
                if name := (entry.annotations or {}).get(NAME_ANNOTATION):
                    ids[full_name_of(name)] = {entry.digest}
        for image in reader.decode("manifest.json", list[DockerImage]):
            for name in image.repo_tags or ():
                ids.setdefault(full_name_of(name), set()).add(reader.digest_of(image.config))
    return ids


def verify_and_decompress(archive: Path, scratch: Path, label: str = "") -> Path:
    """Return the verified archive, or a decompressed copy of it in `scratch`. Raises ArchiveError, OSError."""
    path, label = archive, label or str(archive)
    with archive.open("rb") as file:
        if compression_of(file):
            path = scratch / "image.tar"
            _decompress(file, path, label)
    with path.open("rb") as file:
        check_archive(file, label)
    return path


def _decompress(file: IO[bytes], path: Path, label: str) -> None:
    stream = open_decompressed(file)
    with path.open("wb") as output:
        while True:
            with translate_corruption_errors(label):
                chunk = stream.read(CHUNK_BYTES)
            if not chunk:
                return
            output.write(chunk)


def check_archive(file: IO[bytes], label: str) -> None:
    """Raise ArchiveError unless a file is a complete, uncompressed OCI or Docker archive with a named image."""
    reader = ArchiveReader(file, label)
    reader.verify_digests()
    reader.images()
