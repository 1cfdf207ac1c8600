"""Prepare the bind, cache and tmpfs mounts of a RUN as OCI runtime mounts.

Bind mount sources are extracted for each command, so files that `.dockerignore` excludes are absent and writes are
discarded. A cache mount is a persistent directory, identified by its ID.
"""

import contextlib
import fcntl
import hashlib
import os
import tarfile
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from kubus.images.layers import Layer
from kubus.images.mounts import (
    BIND_SOURCE_NAME,
    CACHE,
    LOCKED,
    SECRET,
    SHARED,
    TMPFS,
    Mount,
    int_mount_option,
    tmpfs_size_bytes,
)
from kubus.path_checks import is_directory, path_exists
from kubus.runtime.system import deletion

CACHE_MODE = 0o755
CACHE_MOUNT_TTL_S = 30 * 24 * 3600.0  # cache mounts are deleted after this long without use


@contextmanager
def prepare_mounts(mounts: Sequence[Mount], caches: Path, scratch_dir: Path) -> Iterator[list[dict[str, Any]]]:
    """Yield the OCI mounts for a RUN. Raises BuildError."""
    with ExitStack() as locks:
        by_name = {_cache_directory_name(mount): mount for mount in mounts if mount.kind == CACHE}
        # Lock the caches in sorted order, so that concurrent builds cannot deadlock.
        folders = {
            name: _acquire_cache_directory(mount, caches / name, scratch_dir, locks)
            for name, mount in sorted(by_name.items())
        }
        found = []
        for mount in (mount for mount in mounts if mount.kind != SECRET):
            access = "ro" if mount.is_readonly else "rw"
            if mount.kind == TMPFS:
                size = [f"size={tmpfs_size_bytes(mount)}"] if tmpfs_size_bytes(mount) else []
                how = {"type": "tmpfs", "source": "tmpfs", "options": ["nosuid", access, *size]}
            else:
                source = (
                    folders[_cache_directory_name(mount)]
                    if mount.kind == CACHE
                    else _extract_bind_source(mount.content, scratch_dir)
                )
                how = {"type": "bind", "source": str(source), "options": ["rbind", "rprivate", access]}
            found.append({"destination": mount.target, **how})
        yield found


def _extract_bind_source(layer: Layer | None, scratch_dir: Path) -> Path:
    assert layer is not None, "a bind mount must have a resolved source layer"
    directory = Path(tempfile.mkdtemp(dir=scratch_dir))
    with tarfile.open(layer.path, encoding="utf-8") as files:
        files.extraction_filter = _accept_all_tar_members
        files.extractall(directory, numeric_owner=True)
    return directory / BIND_SOURCE_NAME


def _accept_all_tar_members(member: tarfile.TarInfo, path: str) -> tarfile.TarInfo:
    """Accept every tar member for extraction. This is safe because the builder itself wrote the layer."""
    return member


def _cache_directory_name(mount: Mount) -> str:
    """Return a cache mount's directory name.

    As in BuildKit, it depends on the owner and mode, because those apply only when the directory is created.
    """
    access = (
        int_mount_option(mount, "uid", 0),
        int_mount_option(mount, "gid", 0),
        int_mount_option(mount, "mode", CACHE_MODE, 8),
    )
    name = (mount.options.get("id") or mount.target) + ("" if access == (0, 0, CACHE_MODE) else f"\0{access}")
    return hashlib.sha256(os.fsencode(name)).hexdigest()


def _acquire_cache_directory(mount: Mount, folder: Path, scratch_dir: Path, locks: ExitStack) -> Path:
    """Return a cache mount's directory, locking it unless it is `shared`.

    If it is in use, `locked` waits for it and `private` gets a temporary directory instead.
    """
    folder.parent.mkdir(parents=True, exist_ok=True)
    _delete_expired_caches(folder.parent)
    sharing = mount.options.get("sharing", SHARED)
    if sharing != SHARED:
        lock = locks.enter_context(folder.with_suffix(".lock").open("w"))
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            if sharing == LOCKED:
                fcntl.flock(lock, fcntl.LOCK_EX)
            else:
                folder = Path(tempfile.mkdtemp(dir=scratch_dir)) / folder.name
    if not path_exists(folder):
        folder.mkdir()
        folder.chmod(int_mount_option(mount, "mode", CACHE_MODE, 8))
        os.chown(folder, int_mount_option(mount, "uid", 0), int_mount_option(mount, "gid", 0))
    os.utime(folder)
    return folder


def _delete_expired_caches(caches: Path) -> None:
    for directory in caches.iterdir():
        if is_directory(directory) and directory.stat().st_mtime < time.time() - CACHE_MOUNT_TTL_S:
            with contextlib.suppress(OSError):  # the next build tries again
                deletion.remove_tree(directory, inside=caches)
