"""Reads the archive for `kubus image import` from a file, a pipe or Docker, and verifies it before a node gets it.

containerd records an image's name before it unpacks the layers, so an incomplete archive would replace a working image
with one that cannot start. containerd 1.6 also reads no compressed archives, and silently drops images without a name.
"""

import hashlib
import os
import platform
import shutil
import subprocess
import sys
from pathlib import Path
from typing import IO, TypeVar

import msgspec

from kubus.node.images.archive import ArchiveError, go_architecture
from kubus.node.images.image_names import full_name_of, is_valid_reference, with_default_tag
from kubus.node.images.tar_reader import (
    CHUNK_BYTES,
    TarReader,
    compression_of,
    normalize_member_path,
    open_decompressed,
    translate_corruption_errors,
)
from kubus.runtime.system.command import find_program
from kubus.thread_safety import prepared

MAX_DOCUMENT_BYTES = 4 * 1024 * 1024  # limit for an index or manifest, as in registries
BLOB_PATH_PREFIX = "blobs/sha256/"
NAME_ANNOTATIONS = ("io.containerd.image.name", "org.opencontainers.image.ref.name")
ARCHIVE_SUFFIXES = (".tar", ".tgz", ".gz", ".bz2", ".xz", ".zst")

T = TypeVar("T")


class _Platform(msgspec.Struct):
    architecture: str = ""


class _Descriptor(msgspec.Struct):
    digest: str
    annotations: dict[str, str] | None = None
    platform: _Platform | None = None

    @property
    def path(self) -> str:
        return normalize_member_path(f"blobs/{self.digest.replace(':', '/')}")


class _Manifest(msgspec.Struct):
    """An OCI index, which has `manifests`, or an OCI manifest."""

    manifests: list[_Descriptor] | None = None
    config: _Descriptor | None = None
    layers: list[_Descriptor] | None = None


class _DockerImage(msgspec.Struct, rename="pascal"):
    config: str
    repo_tags: list[str] | None = None
    layers: list[str] | None = None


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
    with archive.open("rb") as file:
        contents = _ArchiveContents(TarReader(file, str(archive)))
    if "manifest.json" not in contents.files:
        raise ArchiveError("the archive is not in Docker's format; load it with `docker load` instead")
    ids: dict[str, set[str]] = {}
    if "oci-layout" in contents.files:  # Docker's containerd image store takes the names from the index
        for entry in contents.decode("index.json", _Manifest).manifests or ():
            if name := (entry.annotations or {}).get(NAME_ANNOTATIONS[0]):
                ids[full_name_of(name)] = {entry.digest}
    for image in contents.decode("manifest.json", list[_DockerImage]):
        digest = hashlib.sha256(contents.files.get(normalize_member_path(image.config), b"")).hexdigest()
        for name in image.repo_tags or ():
            ids.setdefault(full_name_of(name), set()).add(f"sha256:{digest}")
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
    """Raise ArchiveError unless a file is a complete OCI or Docker archive with at least one named image."""
    contents = _ArchiveContents(TarReader(file, label))
    if "oci-layout" in contents.files:
        entries = contents.decode("index.json", _Manifest).manifests or []
        has_name = any((entry.annotations or {}).get(key) for entry in entries for key in NAME_ANNOTATIONS)
        _check_manifests(contents, entries)
    elif "manifest.json" in contents.files:
        images = contents.decode("manifest.json", list[_DockerImage])
        has_name = any(image.repo_tags for image in images)
        for image in images:
            contents.require_files(image.config, *image.layers or ())
    else:
        advice = "create one with `docker save`, or ADD a file system archive in a Dockerfile"
        raise ArchiveError(f"{label} is not an OCI or Docker image archive; {advice}")
    if not has_name:
        raise ArchiveError(f"{label} has no image with a name; tag the image, and save it by its name, not by its ID")


def _check_manifests(contents: "_ArchiveContents", entries: list[_Descriptor]) -> None:
    """Check that the archive has the blobs of its manifests. Content for other platforms may be missing."""
    native = go_architecture(platform.machine())
    pending, seen = [entries], set[str]()
    while pending:
        wanted = [entry for entry in pending.pop() if entry.platform is None or entry.platform.architecture == native]
        # Of several variants of one architecture, one is enough.
        for entry in [entry for entry in wanted if entry.platform is None or entry.path in contents.files] or wanted:
            if entry.path not in seen:
                seen.add(entry.path)
                manifest = contents.decode(entry.path, _Manifest)
                contents.require_files(*(blob.path for blob in (manifest.config, *(manifest.layers or ())) if blob))
                pending.append(manifest.manifests or [])


class _ArchiveContents:
    """The file names in an image archive, and the content of its JSON files. Blob digests are verified."""

    def __init__(self, archive: TarReader) -> None:
        self._label = archive.label
        self.files: dict[str, bytes] = {}
        for member in archive:
            name, digest, document = normalize_member_path(member.name), hashlib.sha256(), b""
            for chunk in archive.chunks(member) if member.isreg() else ():
                digest.update(chunk)
                if member.size <= MAX_DOCUMENT_BYTES and (document or chunk.lstrip().startswith((b"{", b"["))):
                    document += chunk
            if member.isreg() and name.startswith(BLOB_PATH_PREFIX) and name != BLOB_PATH_PREFIX + digest.hexdigest():
                raise ArchiveError(f"{self._label} is truncated or corrupt: {name} does not match its digest")
            self.files[name] = document

    def require_files(self, *names: str) -> None:
        for name in names:
            if normalize_member_path(name) not in self.files:
                raise ArchiveError(f"{self._label} is incomplete: {name} is missing; save the image again")

    def decode(self, name: str, schema: type[T]) -> T:
        self.require_files(name)
        try:
            return msgspec.json.decode(self.files[name], type=prepared(schema))
        except (ValueError, RecursionError) as error:
            raise ArchiveError(f"{self._label} has an invalid {name}: {error}") from error
