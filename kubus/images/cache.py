"""The build cache, which stores the layers of RUN instructions and the archives of base images.

A layer's key is a digest of all its inputs. The file name also contains the layer's own digest, so a layer that a power
loss has corrupted is detected and discarded.
"""

import contextlib
import hashlib
import os
import secrets
import shutil
from collections.abc import Sequence
from pathlib import Path

from kubus.images.archive_writer import layer_from_tar
from kubus.images.container import RunCommand
from kubus.images.layers import Layer
from kubus.images.mounts import SECRET
from kubus.node.images.archive import encode_canonical_json

CACHE_FORMAT_VERSION = 2  # cache format version; increment it when the same command produces a different layer
DISK_TO_CACHE_SIZE_RATIO = 10  # layers and base images may each use a tenth of the disk


class LayerCache:
    """A cache of RUN layers. If `used` is false, the cache is written but not read.

    `folder` must be on the same file system as the build's scratch directory, because layers are hard-linked.
    """

    def __init__(self, folder: Path, *, used: bool = True) -> None:
        self._folder, self._is_used = folder, used

    def get(self, key: str, scratch_dir: Path) -> Layer | None:
        """Hard-link a cached layer into the directory `scratch_dir` and return it, or return None on a cache miss."""
        for cached in self._folder.glob(f"{key}.*") if self._is_used else ():
            path = scratch_dir / f"{secrets.token_hex(8)}.layer"
            if link_from_cache(cached, path):
                layer = layer_from_tar(path)
                if layer.diff_id.endswith(cached.suffix.removeprefix(".")):
                    return layer
                cached.unlink(missing_ok=True)
        return None

    def put(self, key: str, layer: Layer) -> None:
        for before in self._folder.glob(f"{key}.*"):
            before.unlink(missing_ok=True)
        add_to_cache(layer.path, self._folder / f"{key}.{layer.diff_id.partition(':')[2]}")


def link_from_cache(cached: Path, path: Path) -> bool:
    """Hard-link the build cache's file `cached` to `path`. Return False if the cache does not have that file."""
    try:
        os.link(cached, path)
    except FileNotFoundError:
        return False
    os.utime(path)
    return True


def add_to_cache(path: Path, cached: Path) -> None:
    """Add a file to the cache, and evict the least recently used files if the directory exceeds its size limit."""
    cached.parent.mkdir(parents=True, exist_ok=True)
    with contextlib.suppress(FileExistsError):  # a concurrent build already stored it
        os.link(path, cached)
    found = []
    for each in cached.parent.iterdir():
        with contextlib.suppress(FileNotFoundError):
            found.append((each.stat(), each))
    left_bytes = shutil.disk_usage(cached.parent).total // DISK_TO_CACHE_SIZE_RATIO
    for status, each in sorted(found, key=lambda pair: pair[0].st_mtime, reverse=True):
        left_bytes -= status.st_size
        if left_bytes < 0:
            each.unlink(missing_ok=True)


def command_cache_key(command: RunCommand, layers: Sequence[Layer]) -> str:
    """Return a command's cache key, a digest of its inputs. The contents of cache mounts and secrets are excluded."""
    user = [command.user.uid, command.user.gid, *command.user.groups]
    how = [dict(command.environment), command.folder, user, command.has_network, command.script]
    how += [[m.kind, m.target, m.is_readonly, m.content.cache_key if m.content else ""] for m in command.mounts]
    how += [sorted(mount.options.items()) for mount in command.mounts if mount.kind == SECRET]
    made_of = [CACHE_FORMAT_VERSION, [layer.cache_key for layer in layers], command.words, *how]
    return hashlib.sha256(encode_canonical_json(made_of)).hexdigest()
