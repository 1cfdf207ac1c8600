"""The backup file format: the cluster's state, its keys and config, and optionally one machine's volumes and images.

The file is a header followed by checksummed frames, as in a data directory. The frames are, in order: the manifest, the
key and config files (none if an etcd client saved the file), the serialized datastore, the volumes and images, and an
end marker. Zeros pad the file to a multiple of 512 bytes, and the SHA-256 of everything before it ends the file,
because etcd's clients check for exactly that.

Formats 2 and 3 are subsets of format 4: they lack the files of nodes, and format 2 also lacks volumes and images.
"""

import copy
import hashlib
import secrets
import stat
import struct
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Annotated

import msgspec

from kubus.actors.state.snapshots import image
from kubus.actors.state.snapshots.image import RestoredState
from kubus.actors.state.wal import frames

MAGIC = b"KUBUSARC"
FORMAT = 4
END_MARKER = b"end"
BLOCK_BYTES = 512  # etcd clients expect a file size that is a multiple of this, plus a checksum
DIGEST_BYTES = hashlib.sha256().digest_size
READ_CHUNK_BYTES = 1 << 20


class InvalidArchiveError(Exception):
    """A snapshot file is invalid or cannot be restored."""


class BackupInventory(msgspec.Struct, frozen=True):
    """A backup's record of the nodes, volumes and images on the backed-up machine, and of which ones it includes."""

    nodes: list[str] = []  # that run on the machine; empty: all nodes of the config
    added_nodes: bytes = b""  # the record of the nodes that were added at run time
    volumes: dict[str, int] = {}  # sizes in bytes, by name
    images: dict[str, int] = {}
    has_state: bool = True
    has_volumes: bool = False
    has_images: bool = False
    claims: dict[str, str] = {}  # NAMESPACE/NAME, by volume
    # Releases up to 0.5.0 recorded none of the following.
    data_dir: str = ""  # the absolute path that was saved
    config_files: list[str] = []  # the stored files that the config names, relative to `data_dir`
    left_out: dict[str, str] = {}  # descriptions of other state that cannot be recreated, by path
    volume_stores: list[str] | None = None  # the IDs of DATA/volumes; None if no kubelet has initialized it
    node_files: dict[str, int] = {}  # sizes in bytes, by NODE:PATH; included with the volumes
    tracks_static_volumes: bool = False  # whether the PersistentVolumes record where they were written


class ArchiveManifest(msgspec.Struct, frozen=True, tag="manifest"):
    """The first frame of a snapshot file, which describes its origin and content."""

    cluster: str  # its name
    cluster_id: str
    member: str  # the member that produced the snapshot
    revision: int
    index: int  # of the log
    saved_at: str  # RFC 3339
    inventory: BackupInventory = BackupInventory()  # absent in files of etcd clients and of earlier releases


def manifest_from_first_chunk(first: bytes, cluster: str, member: str, saved_at: str) -> ArchiveManifest:
    """Build a backup's manifest from the first chunk of the serialized datastore. Raises InvalidImageError."""
    return manifest_from_header(image.decode_header(first), cluster, member, saved_at)


def manifest_from_header(head: image.SnapshotHeader, cluster: str, member: str, saved_at: str) -> ArchiveManifest:
    return ArchiveManifest(cluster, head.cluster_id, member, head.revision, head.applied, saved_at)


class StoredFile(msgspec.Struct, frozen=True, tag="file"):
    """A file from the cluster's data directory, with its relative path. Only a directory has a type in `mode`."""

    path: str
    mode: int
    content: bytes


class StateChunk(msgspec.Struct, frozen=True, tag="chunk"):
    """One chunk of the serialized datastore in a backup file."""

    data: bytes


Uint32 = Annotated[int, msgspec.Meta(ge=0, lt=2**32)]
Size = Annotated[int, msgspec.Meta(ge=0, le=2**63 - 1)]


class VolumeFileEntry(msgspec.Struct, frozen=True, tag="entry", omit_defaults=True):
    """The metadata of a file or directory in a volume. Entries are stored depth-first; `depth` gives the parent."""

    depth: Uint32  # 0: directly in `directory`
    name: bytes
    mode: Annotated[int, msgspec.Meta(ge=0, lt=2**16)]  # with the file type
    uid: Uint32
    gid: Uint32
    atime_ns: int
    mtime_ns: int
    size_bytes: Size = 0
    device: Size = 0
    target: bytes = b""  # of a symbolic link
    xattrs: list[tuple[bytes, bytes]] = []
    hard_link_to: list[bytes] = []  # the path components of an earlier entry
    directory: str = "volumes"  # relative to the data directory; only an entry of depth 0 sets it

    @property
    def is_directory(self) -> bool:
        return stat.S_ISDIR(self.mode) and not self.hard_link_to


class FileExtent(msgspec.Struct, frozen=True, tag="extent"):
    """A range of data of the most recently listed volume file. Ranges that have no extent are sparse holes."""

    offset: Size
    data: bytes


class ImageData(msgspec.Struct, frozen=True, tag="image-data"):
    """A chunk of an OCI archive of container images. The chunks of one archive are consecutive."""

    number: Uint32  # of the archive
    data: bytes
    is_waiting: bool = False  # no node has these images: a removed node left them for the next new one


VolumeOrImagePart = VolumeFileEntry | FileExtent | ImageData
ArchivePart = ArchiveManifest | StoredFile | StateChunk | VolumeOrImagePart

_encoder = msgspec.msgpack.Encoder()
_decoder: msgspec.msgpack.Decoder[ArchivePart] = msgspec.msgpack.Decoder(ArchivePart)


class ArchiveEncoder:
    """An incremental encoder of snapshot files. Call `begin`, then `add` for each part, then `end`."""

    def __init__(self) -> None:
        self._head = frames.FileHeader(MAGIC, secrets.randbits(32), 1, FORMAT)
        self._sequence = self._head.first_sequence
        self._digest = hashlib.sha256()
        self._size_bytes = 0

    def begin(self, manifest: ArchiveManifest) -> bytes:
        return self._add_to_digest(self._head.pack()) + self.add(manifest)

    def copy(self) -> ArchiveEncoder:
        """Return a copy of this encoder, so that a writer can later roll back to the current position."""
        twin = copy.copy(self)
        twin._digest = self._digest.copy()
        return twin

    def add(self, part: ArchivePart) -> bytes:
        return self._encode_frame(_encoder.encode(part))

    def end(self) -> bytes:
        last = self._encode_frame(END_MARKER)
        return last + self._add_to_digest(bytes(-self._size_bytes % BLOCK_BYTES)) + self._digest.digest()

    def _encode_frame(self, payload: bytes) -> bytes:
        frame = frames.pack_frame(self._head.salt, self._sequence, payload)
        self._sequence += 1
        return self._add_to_digest(frame)

    def _add_to_digest(self, data: bytes) -> bytes:
        self._digest.update(data)
        self._size_bytes += len(data)
        return data


def encode_archive(manifest: ArchiveManifest, files: Iterable[StoredFile], chunks: Iterable[bytes]) -> Iterator[bytes]:
    """Yield the bytes of a snapshot file in chunks."""
    packer = ArchiveEncoder()
    yield packer.begin(manifest)
    for file in files:
        yield packer.add(file)
    for chunk in chunks:
        yield packer.add(StateChunk(chunk))
    yield packer.end()


class PrefixValueCollector:
    """A reader of a serialized datastore that collects the current values under a key prefix."""

    def __init__(self, prefix: bytes):
        self._prefix = prefix
        self.values: dict[bytes, bytes] = {}

    def add(self, chunk: bytes) -> None:
        if self._prefix not in chunk:
            return
        decoded = msgspec.msgpack.decode(chunk, type=image.Chunk)
        for kv in decoded.kvs if isinstance(decoded, image.OldestKeyVersionsChunk | image.KeyChangesChunk) else ():
            if not kv.version:  # a deletion
                self.values.pop(kv.key, None)
            elif kv.key.startswith(self._prefix):
                self.values[kv.key] = kv.value


class Archive:
    """A backup file with a verified checksum. Its volumes and container images are read from disk on demand."""

    def __init__(
        self, path: Path, manifest: ArchiveManifest, files: list[StoredFile], state: RestoredState | None, digest: str
    ):
        self.path = path
        self.manifest = manifest
        self.files = files
        self.digest = digest  # of the file, in hexadecimal
        self.has_skipped_revisions = False  # see `restoration.skip_used_revisions`
        self._state = state

    @property
    def restored_state(self) -> RestoredState:
        if self._state is None:
            raise InvalidArchiveError(
                f"{self.path} contains no API objects: it was saved on a machine without a state actor"
            )
        return self._state

    def file_content(self, path: str) -> bytes:
        """Return the content of a stored file, which is empty if the snapshot does not have the file."""
        return next((file.content for file in self.files if file.path == path), b"")

    def volume_and_image_parts(self) -> Iterator[VolumeOrImagePart]:
        """Yield the volume and image data, one frame at a time. Raises InvalidArchiveError and OSError."""
        with _open_archive_parts(self.path) as parts:
            if next(parts, None) != self.manifest:
                raise InvalidArchiveError(f"{self.path} was replaced while it was being read")
            yield from (part for part in parts if isinstance(part, VolumeOrImagePart))


def read_archive(path: Path) -> Archive:
    """Verify a snapshot file and return its content. Raises InvalidArchiveError and OSError."""
    digest = _check_digest(path)
    files: list[StoredFile] = []
    with _open_archive_parts(path) as parts:
        manifest = _expect_manifest(path, parts)
        chunks = _read_state_chunks(path, parts, files)
        if not manifest.inventory.has_state:
            if next(chunks, None) is not None:
                raise InvalidArchiveError(
                    f"{path}: the file contains datastore content that its manifest does not list"
                )
            return Archive(path, manifest, files, None, digest)
        try:
            return Archive(path, manifest, files, image.restore_state(chunks), digest)
        except image.InvalidImageError as error:
            raise InvalidArchiveError(f"{path}: the datastore content cannot be read: {error}") from error


def read_manifest(path: Path) -> ArchiveManifest:
    """Return a snapshot's manifest without verifying the rest of the file. Raises InvalidArchiveError and OSError."""
    with _open_archive_parts(path) as parts:
        return _expect_manifest(path, parts)


def _expect_manifest(path: Path, parts: Iterator[ArchivePart]) -> ArchiveManifest:
    manifest = next(parts, None)
    if not isinstance(manifest, ArchiveManifest):
        raise InvalidArchiveError(f"{path}: the file does not begin with a manifest")
    return manifest


def _read_state_chunks(path: Path, parts: Iterator[ArchivePart], files: list[StoredFile]) -> Iterator[bytes]:
    """Yield the chunks of the serialized datastore from a backup, and add its key and config files to `files`."""
    for part in parts:
        match part:
            case StateChunk(data=data):
                yield data
            case StoredFile():
                files.append(part)
            case ArchiveManifest():
                raise InvalidArchiveError(f"{path}: the file contains two manifests")
            case _:
                return


@contextmanager
def _open_archive_parts(path: Path) -> Iterator[Iterator[ArchivePart]]:
    with path.open("rb") as file:

        def read_at(offset: int, size_bytes: int) -> bytes:
            file.seek(offset)
            return file.read(size_bytes)

        yield _decode_parts(path, frames.read_frames(read_at, _parse_header(path, read_at(0, frames.HEADER_BYTES))))


def _decode_parts(path: Path, payloads: Iterator[bytes]) -> Iterator[ArchivePart]:
    is_empty = True
    for payload in payloads:
        if payload == END_MARKER:
            return
        is_empty = False
        try:
            yield _decoder.decode(payload)
        except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
            raise InvalidArchiveError(f"{path}: a part of the file cannot be decoded: {error}") from error
    if not is_empty:
        raise InvalidArchiveError(f"{path}: the file ends before its end marker")


def _parse_header(path: Path, data: bytes) -> frames.FileHeader:
    """Parse the file header. Snapshot files are versioned separately from the files of a data directory."""
    version, salt, first_sequence = struct.unpack_from("<IIQ", data.ljust(frames.HEADER_BYTES), len(MAGIC))
    head = frames.FileHeader(MAGIC, salt, first_sequence, version)
    if head.pack() != data:
        raise InvalidArchiveError(f"{path}: the header checksum is wrong")
    if version > FORMAT:
        raise InvalidArchiveError(
            f"{path}: it has format {version}; this release supports formats up to {FORMAT}. Restore it "
            "with the release of Kubus that saved it, or a newer one"
        )
    return head


def _check_digest(path: Path) -> str:
    """Verify the SHA-256 at the end of the file and return it in hexadecimal. Raises InvalidArchiveError."""
    size_bytes = path.stat().st_size
    content_bytes = size_bytes - DIGEST_BYTES
    if content_bytes < frames.HEADER_BYTES:
        raise InvalidArchiveError(f"{path}: the file is too short to be a snapshot ({size_bytes} bytes)")
    digest = hashlib.sha256()
    with path.open("rb") as file:
        if not file.read(len(MAGIC)).startswith(MAGIC):
            raise InvalidArchiveError(f"{path}: this is not a Kubus snapshot")
        file.seek(0)
        left = content_bytes
        while left and (piece := file.read(min(left, READ_CHUNK_BYTES))):
            digest.update(piece)
            left -= len(piece)
        expected = file.read()
    if digest.digest() != expected:
        raise InvalidArchiveError(f"{path}: checksum mismatch: the file is damaged or incomplete")
    return digest.hexdigest()
