"""The build cache, which stores layers under a digest of all their inputs.

A layer is a tar file and a record with its index. The cache is not synced, so a record has a checksum, and the digest
of a layer from an earlier boot is verified before its first use.
"""

import contextlib
import hashlib
import os
import secrets
import shutil
import zlib
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from kubus.images.container import RunCommand
from kubus.images.layers import Layer
from kubus.images.listings import LayerIndex, pack, unpack
from kubus.images.mounts import SECRET
from kubus.node.images.archive import LAYER_MEDIA_TYPE, Blob
from kubus.runtime.supervisor.process import boot_id

CACHE_FORMAT_VERSION = 3  # increment it when a record changes, or when the same inputs produce a different layer
DISK_TO_CACHE_SIZE_RATIO = 10  # the layers may use a tenth of the disk
MAX_CACHED_FILES = 2000  # each new layer examines all of them
CHECKSUM_BYTES = 4


class CachedLayer(NamedTuple):
    layer: Layer
    warnings: Sequence[str] = ()


class _Record(NamedTuple):
    key: str
    boot: str
    digest: str
    size: int
    cache_key: str
    warnings: Sequence[str]
    directories: dict[str, bytes]


class LayerCache:
    """A cache of layers. If `used` is false, the cache is written but not read.

    A layer replaces the earlier one in the same `slot`, so that edits do not fill the cache with their predecessors.
    `folder` must be on the same file system as the build's scratch directory, because layers are hard-linked.
    """

    def __init__(self, folder: Path, *, used: bool = True) -> None:
        self._folder, self._is_used = folder, used

    def get(self, slot: str, key: str, scratch_dir: Path) -> CachedLayer | None:
        """Hard-link a cached layer into the directory `scratch_dir` and return it, or return None on a cache miss."""
        path = scratch_dir / f"{secrets.token_hex(8)}.layer"
        try:
            record = _decode((self._folder / slot).read_bytes()) if self._is_used else None
            if record is None or record.key != key:
                return None
            os.link(self._layer_path(slot, record), path)
            os.utime(self._folder / slot)
        except FileNotFoundError:
            return None
        os.utime(path)
        if record.boot != boot_id():
            with path.open("rb") as file:
                if f"sha256:{hashlib.file_digest(file, 'sha256').hexdigest()}" != record.digest:
                    return None
            self._write_record(slot, record._replace(boot=boot_id()), scratch_dir)
        blob, index = Blob(LAYER_MEDIA_TYPE, record.digest, record.size), LayerIndex(str(path), record.directories)
        return CachedLayer(Layer(blob, record.digest, path, record.cache_key, index), record.warnings)

    def put(self, slot: str, key: str, cached: CachedLayer) -> None:
        layer, warnings = cached
        assert layer.index is not None, "the layers of base images are not cached"
        directories = dict(layer.index.directories)
        record = _Record(key, boot_id(), layer.diff_id, layer.blob.size, layer.cache_key, warnings, directories)
        self._folder.mkdir(parents=True, exist_ok=True)
        for before in self._folder.glob(f"{slot}.*"):
            before.unlink(missing_ok=True)
        with contextlib.suppress(FileExistsError):  # a concurrent build has stored it
            os.link(layer.path, self._layer_path(slot, record))
        self._write_record(slot, record, layer.path.parent)
        self._evict_least_recently_used()

    def _layer_path(self, slot: str, record: _Record) -> Path:
        return self._folder / f"{slot}.{record.digest.partition(':')[2]}"

    def _write_record(self, slot: str, record: _Record, scratch_dir: Path) -> None:
        path, content = scratch_dir / secrets.token_hex(8), pack(record)
        path.write_bytes(zlib.crc32(content).to_bytes(CHECKSUM_BYTES) + content)
        path.rename(self._folder / slot)

    def _evict_least_recently_used(self) -> None:
        found = []
        for path in self._folder.iterdir():
            with contextlib.suppress(FileNotFoundError):
                found.append((path.stat(), path))
        left_bytes = shutil.disk_usage(self._folder).total // DISK_TO_CACHE_SIZE_RATIO
        for count, (status, path) in enumerate(sorted(found, key=lambda pair: pair[0].st_mtime, reverse=True)):
            if status.st_size > left_bytes or count >= MAX_CACHED_FILES:
                path.unlink(missing_ok=True)
            else:
                left_bytes -= status.st_size


def _decode(data: bytes) -> _Record | None:
    checksum, content = int.from_bytes(data[:CHECKSUM_BYTES]), data[CHECKSUM_BYTES:]
    return _Record(*unpack(content)) if content and zlib.crc32(content) == checksum else None


def digest_of(*inputs: object) -> str:
    """Return a key or a slot."""
    return hashlib.sha256(pack((CACHE_FORMAT_VERSION, inputs))).hexdigest()


def command_cache_key(command: RunCommand, layers: Sequence[Layer]) -> str:
    """Return a command's cache key, a digest of its inputs. The contents of cache mounts and secrets are excluded."""
    user = [command.user.uid, command.user.gid, *command.user.groups]
    how: list[object] = [sorted(command.environment.items()), command.folder, user, command.has_network, command.script]
    how += [[m.kind, m.target, m.is_readonly, m.content.cache_key if m.content else ""] for m in command.mounts]
    how += [sorted(mount.options.items()) for mount in command.mounts if mount.kind == SECRET]
    return digest_of([layer.cache_key for layer in layers], command.words, how)
