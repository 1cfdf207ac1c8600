"""Finds the images in an uncompressed OCI or `docker save` archive.

Only the table of contents stays in memory. An archive that is in both formats is read as an OCI layout, which preserves
the digests of its images. Docker's format has no image manifests, so they are generated.
"""

import hashlib
import io
import posixpath
import tarfile
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import date
from typing import IO

import msgspec

from kubus.node.images import manifests
from kubus.node.images.archive import ArchiveError, Blob
from kubus.node.images.image_names import full_name_of, is_valid_reference
from kubus.node.images.manifests import Descriptor, ImageBlobs, ImageConfig, Manifest
from kubus.node.images.tar_reader import (
    CHUNK_BYTES,
    TarReader,
    compression_of,
    normalize_member_path,
    translate_corruption_errors,
)

MAX_ENTRIES = 100_000  # bounds the table of contents; an image has at most a few hundred entries
BLOB_PATH_PREFIX = "blobs/sha256/"
DOCKER_MANIFEST_TYPE = "application/vnd.docker.distribution.manifest.v2+json"
DOCKER_CONFIG_TYPE = "application/vnd.docker.container.image.v1+json"
DOCKER_LAYER_TYPE = "application/vnd.docker.image.rootfs.diff.tar"  # containerd detects the compression of this type
_NOT_AN_IMAGE_ADVICE = "create one with `docker save`, or ADD a file system archive in a Dockerfile"


class DockerImage(msgspec.Struct, rename="pascal"):
    """An entry of Docker's manifest.json."""

    config: str
    repo_tags: list[str] | None = None
    layers: list[str] | None = None


@dataclass(frozen=True, slots=True)
class ArchivedImage:
    blobs: ImageBlobs
    diff_ids: tuple[str, ...]


class ArchiveReader:
    """Random access to an image archive. The constructor and all methods raise ArchiveError if it is damaged."""

    def __init__(self, file: IO[bytes], label: str) -> None:
        self.label = label
        self._members: dict[str, tarfile.TarInfo] = {}
        self._digests: dict[tarfile.TarInfo, str] = {}
        self._generated: dict[str, bytes] = {}
        links = {}
        for count, member in enumerate(TarReader(file, label)):
            if count == MAX_ENTRIES:
                raise ArchiveError(f"{label} has more than {MAX_ENTRIES} files; {_NOT_AN_IMAGE_ADVICE}")
            path = normalize_member_path(member.name)
            if member.isreg():
                self._members[path] = member
            elif member.issym() or member.islnk():  # Docker stores a repeated layer once
                start = posixpath.dirname(path) if member.issym() else ""
                links[path] = normalize_member_path(posixpath.join(start, member.linkname))
        self._members |= {path: self._members[target] for path, target in links.items() if target in self._members}
        file.seek(0)
        with translate_corruption_errors(label):
            self._tar = tarfile.TarFile(fileobj=file)

    def __contains__(self, path: str) -> bool:
        return path in self._members

    def images(self) -> dict[str, ArchivedImage | None]:
        """Return the named images, with None for an image that has nothing for this machine's platform."""
        if "oci-layout" not in self and "manifest.json" not in self:
            raise ArchiveError(f"{self.label} is not an OCI or Docker image archive; {_NOT_AN_IMAGE_ADVICE}")
        candidates = defaultdict[str, list[Descriptor]](list)
        for name, entry in self._oci_entries() if "oci-layout" in self else self._docker_entries():
            # The CRI finds only canonical names. An entry that already has such a name takes precedence.
            canonical = full_name_of(name) if is_valid_reference(name) and not name.startswith("sha256:") else name
            candidates[canonical].insert(0 if name == canonical else len(candidates[canonical]), entry)
        if not candidates:
            advice = "tag the image, and save it by its name, not by its ID"
            raise ArchiveError(f"{self.label} has no image with a name; {advice}")
        return {name: self._resolve(entries) for name, entries in candidates.items()}

    def verify_digests(self) -> None:
        for path in self._members:
            if path.startswith(BLOB_PATH_PREFIX) and self.digest_of(path) != f"sha256:{posixpath.basename(path)}":
                raise ArchiveError(f"{self.label} is truncated or corrupt: {path} does not match its digest")

    def open(self, path: str) -> IO[bytes]:
        if path in self._generated:
            return io.BytesIO(self._generated[path])
        file = self._tar.extractfile(self._member(path))
        assert file is not None, "only regular files are in the table of contents"
        return file

    def decode[T](self, path: str, schema: type[T]) -> T:
        if self._size_of(path) > manifests.MAX_DOCUMENT_BYTES:
            raise ArchiveError(f"{self.label} has an invalid {path}: it exceeds {manifests.MAX_DOCUMENT_BYTES} bytes")
        with translate_corruption_errors(self.label), self.open(path) as file:
            return manifests.decode_document(file.read(), schema, self.label, path)

    def digest_of(self, path: str) -> str:
        member = self._member(path)
        if member not in self._digests:
            digest = hashlib.sha256()
            with translate_corruption_errors(self.label), self.open(path) as file:
                while chunk := file.read(CHUNK_BYTES):
                    digest.update(chunk)
            self._digests[member] = f"sha256:{digest.hexdigest()}"
        return self._digests[member]

    def _member(self, path: str) -> tarfile.TarInfo:
        if (member := self._members.get(normalize_member_path(path))) is None:
            raise ArchiveError(f"{self.label} is incomplete: {path} is missing; save the image again")
        return member

    def _size_of(self, path: str) -> int:
        return len(self._generated[path]) if path in self._generated else self._member(path).size

    def _oci_entries(self) -> Iterator[tuple[str, Descriptor]]:
        for entry in self.decode("index.json", Manifest).manifests or ():
            annotations = entry.annotations or {}
            if name := annotations.get(manifests.NAME_ANNOTATION):
                yield name, entry
            elif tag := annotations.get(manifests.TAG_ANNOTATION):
                yield tag if set(tag) & set("/:@") else f"import-{date.today()}:{tag}", entry  # as `ctr` names it

    def _docker_entries(self) -> Iterator[tuple[str, Descriptor]]:
        for image in self.decode("manifest.json", list[DockerImage]):
            manifest = {
                "schemaVersion": 2,
                "mediaType": DOCKER_MANIFEST_TYPE,
                "config": self._add_blob(image.config, DOCKER_CONFIG_TYPE).descriptor(),
                "layers": [self._add_blob(path, self._layer_type(path)).descriptor() for path in image.layers or ()],
            }
            content = msgspec.json.encode(manifest)
            entry = Descriptor(f"sha256:{hashlib.sha256(content).hexdigest()}", DOCKER_MANIFEST_TYPE, len(content))
            entry.platform = self.decode(image.config, manifests.Platform)
            self._generated[entry.blob.path] = content
            for name in image.repo_tags or ():
                if not is_valid_reference(name):
                    raise ArchiveError(f"{self.label} has an invalid image name: {name[:100]!r}")
                yield name, entry

    def _layer_type(self, path: str) -> str:
        with translate_corruption_errors(self.label), self.open(path) as file:
            return f"{DOCKER_LAYER_TYPE}.gzip" if compression_of(file) == "gzip" else DOCKER_LAYER_TYPE

    def _add_blob(self, path: str, media_type: str) -> Blob:
        """Make a file of a Docker archive available under the path that it would have in an OCI layout."""
        blob = Blob(media_type, self.digest_of(path), self._size_of(path))
        self._members[blob.path] = self._member(path)
        return blob

    def _resolve(self, entries: list[Descriptor]) -> ArchivedImage | None:
        """Follow indexes to this platform's manifest. The content of other platforms may be missing."""
        chain: list[Blob] = []
        while (entry := manifests.choose_manifest(entries)) is not None:
            chain.append(entry.blob)
            if len(chain) > manifests.MAX_NESTING:
                raise ArchiveError(f"{self.label} has more than {manifests.MAX_NESTING} levels of indexes")
            manifest = self.decode(entry.blob.path, Manifest)
            if manifest.config is not None:
                config = self.decode(manifest.config.blob.path, ImageConfig)
                # containerd checks the config's platform only if an index has left the platform open.
                if len(chain) > 1 and entry.platform is None and manifests.platform_rank(config) is None:
                    return None
                layers = tuple(layer.blob for layer in manifest.layers or ())
                return self._check_image(ImageBlobs(tuple(chain), manifest.config.blob, layers), config)
            entries = manifest.manifests or []
        return None

    def _check_image(self, blobs: ImageBlobs, config: ImageConfig) -> ArchivedImage:
        for blob in blobs.all:
            if self._size_of(blob.path) != blob.size:
                raise ArchiveError(f"{self.label} is truncated or corrupt: {blob.path} does not have {blob.size} bytes")
        diff_ids = tuple(config.rootfs.diff_ids or ())
        if len(diff_ids) != len(blobs.file_system_layers):
            raise ArchiveError(f"{self.label} has an image whose config and manifest list different numbers of layers")
        return ArchivedImage(blobs, diff_ids)
