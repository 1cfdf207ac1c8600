"""The files of the image cache, which any number of processes use at once.

    DIGEST@REGISTRY          a layer, config or manifest that this registry has sent; modified at its last use
    DIGEST@REGISTRY.image    the image that used it last, for listings
    DIGEST@REGISTRY.partial  a download, which its process has locked
    limit                    the size limit in bytes

An entry belongs to its registry, because anybody can run another one that claims to have a digest. Entries are verified
at each use, so they are not synced. Any file can be deleted at any time, because its readers keep it open.
"""

import contextlib
import fcntl
import hashlib
import os
import re
import shutil
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import BinaryIO, NamedTuple
from urllib.parse import quote

from kubus.node.images.archive import Blob
from kubus.runtime.system.files import atomic_write

DEFAULT_LIMIT_BYTES = 10 * 10**9  # the compressed images of several projects
RESERVED_BYTES = 4 * 1024**3  # stay free on the cache's disk: twice what a kubelet needs to report no disk pressure
STALL_TIMEOUT_S = 10.0  # after which another process's download counts as paused, and is no longer waited for
LOCK_POLL_INTERVAL_S = 0.02  # a blocking flock could be neither cancelled nor limited
DIGEST_PATTERN = re.compile(r"sha256:[0-9a-f]{64}")
_ENTRY_PATTERN = re.compile(r"[0-9a-f]{64}@[^.]+")
IMAGE_SUFFIX, PARTIAL_SUFFIX = ".image", ".partial"


class CacheError(Exception):
    """The cache cannot provide a blob, which containerd must therefore download itself."""


class Entry(NamedTuple):
    used_s: float
    size_bytes: int
    path: Path

    def image(self) -> str:
        """Return the name of the image that used the entry last, or "" if it was not recorded."""
        try:
            return self.path.with_suffix(IMAGE_SUFFIX).read_text(errors="replace").partition("\n")[0]
        except FileNotFoundError:
            return ""


class BlobStore:
    """All methods block, and raise OSError."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory

    def limit_bytes(self, warn: Callable[[str], None] | None = None) -> int:
        """A damaged limit means the default, because the cache must still shrink when its disk is full."""
        path = self.directory / "limit"
        try:
            return max(0, int(path.read_text()))
        except FileNotFoundError:
            return DEFAULT_LIMIT_BYTES
        except ValueError:
            if warn:
                warn(f"{path} is damaged, so pulls bypass the cache. `kubus image cache limit SIZE` replaces it.")
            return DEFAULT_LIMIT_BYTES

    def capacity_bytes(self) -> int:
        """Return the size that both the limit and the disk's reserve allow."""
        return max(0, min(self.limit_bytes(), self._disk_capacity_bytes()))

    def set_limit(self, size_bytes: int) -> None:
        self.shrink_to(size_bytes)  # first, because the disk may be full
        atomic_write(self.directory / "limit", f"{size_bytes}\n", 0o600)

    def entries(self) -> list[Entry]:
        """Return the entries, least recently used first."""
        found = []
        for path in self._files(""):
            with contextlib.suppress(FileNotFoundError):  # another process has removed it
                status = path.stat()
                found.append(Entry(status.st_mtime, status.st_size, path))
        return sorted(found)

    def size_bytes(self) -> int:
        return sum(entry.size_bytes for entry in self.entries())

    def shrink_to(self, size_bytes: int) -> int:
        """Remove abandoned downloads and the least recently used entries. Return the size of what was removed."""
        abandoned_bytes, removed_bytes, entries = self._remove_abandoned_downloads(), 0, self.entries()
        excess_bytes = sum(entry.size_bytes for entry in entries) - size_bytes
        for entry in entries:
            if removed_bytes < excess_bytes or size_bytes <= 0:
                _remove_entry(entry.path)
                removed_bytes += entry.size_bytes
        return abandoned_bytes + removed_bytes

    def trim(self) -> None:
        """Restore the size limit and the disk's reserve."""
        if self.directory.exists():
            self.shrink_to(self.capacity_bytes())

    def open(
        self,
        image: str,
        blob: Blob,
        authorize: Callable[[], object],
        download: Callable[[], Iterable[bytes]],
        cancelled: threading.Event,
    ) -> BinaryIO:
        """Return a verified blob of an image, whose name begins with its registry. Also raises CacheError.

        Either `download` has provided the content, or `authorize` has not raised an exception.
        """
        if not DIGEST_PATTERN.fullmatch(blob.digest):
            raise CacheError(f"the digest {blob.digest[:80]!r} is not supported")
        registry = quote(image.partition("/")[0], safe="").replace(".", "%2E")
        path = self.directory / f"{blob.digest.partition(':')[2]}@{registry}"
        partial = path.with_suffix(PARTIAL_SUFFIX)
        with contextlib.ExitStack() as on_failure:
            while (file := _open_verified(path, blob)) is None:
                with _lock_download(partial, cancelled) as output:
                    if not path.exists():  # otherwise, the previous holder of the lock has downloaded it
                        self._download(output, blob, download, cancelled)
                        file = on_failure.enter_context(partial.open("rb"))
                        partial.rename(path)
                        self.trim()
                        break
            else:
                on_failure.enter_context(file)
                authorize()
            _record_use(path, image)
            on_failure.pop_all()
        return file

    def _download(
        self, file: BinaryIO, blob: Blob, download: Callable[[], Iterable[bytes]], cancelled: threading.Event
    ) -> None:
        if blob.size > self.limit_bytes():
            raise CacheError(f"{blob.digest} exceeds the size limit")
        if (room_bytes := self._disk_capacity_bytes() - blob.size) < 0:
            raise CacheError(f"{blob.digest} would leave less than {RESERVED_BYTES >> 30} GiB free in {self.directory}")
        self.shrink_to(room_bytes)
        file.truncate(0)
        digest, size_bytes = hashlib.sha256(), 0
        for chunk in download():
            size_bytes += len(chunk)
            if cancelled.is_set() or size_bytes > blob.size:
                break
            digest.update(chunk)
            file.write(chunk)
            file.flush()  # waiting processes watch the size
        if (f"sha256:{digest.hexdigest()}", size_bytes) != (blob.digest, blob.size):
            raise CacheError(f"the download of {blob.digest} is incomplete or damaged")

    def _disk_capacity_bytes(self) -> int:
        self._remove_abandoned_downloads()
        return self.size_bytes() + shutil.disk_usage(self.directory).free - RESERVED_BYTES

    def _remove_abandoned_downloads(self) -> int:
        removed_bytes = 0
        for path in self._files(PARTIAL_SUFFIX):
            with contextlib.suppress(FileNotFoundError), path.open("r+b") as file:
                if _try_lock(file, path):
                    removed_bytes += path.stat().st_size
                    path.unlink()
        return removed_bytes

    def _files(self, suffix: str) -> list[Path]:
        names = os.listdir(self.directory) if self.directory.exists() else []
        stems = (name.removesuffix(suffix) for name in names if name.endswith(suffix))
        return [self.directory / f"{stem}{suffix}" for stem in stems if _ENTRY_PATTERN.fullmatch(stem)]


def _open_verified(path: Path, blob: Blob) -> BinaryIO | None:
    """Open an entry. Return None if it is missing, or if it was damaged and has been removed."""
    with contextlib.suppress(FileNotFoundError), contextlib.ExitStack() as stack:
        file = stack.enter_context(path.open("rb"))
        if f"sha256:{hashlib.file_digest(file, 'sha256').hexdigest()}" == blob.digest:
            file.seek(0)
            stack.pop_all()
            return file
        _remove_entry(path)
    return None


def _record_use(path: Path, image: str) -> None:
    with contextlib.suppress(OSError):  # an entry is usable on a full disk too, and after its removal
        os.utime(path)
        path.with_suffix(IMAGE_SUFFIX).write_text(f"{image}\n")


def _remove_entry(path: Path) -> None:
    path.with_suffix(IMAGE_SUFFIX).unlink(missing_ok=True)
    path.unlink(missing_ok=True)


@contextlib.contextmanager
def _lock_download(path: Path, cancelled: threading.Event) -> Iterator[BinaryIO]:
    """Yield the locked file of a download. Wait for another process as long as its download grows."""
    size_bytes, grown_s = 0, time.monotonic()
    while True:
        with open(path, "ab", opener=lambda name, flags: os.open(name, flags, 0o600)) as file:
            if _try_lock(file, path):
                try:
                    yield file
                finally:
                    if _has_path(file, path):
                        path.unlink()
                return
            if file.tell() != size_bytes:
                size_bytes, grown_s = file.tell(), time.monotonic()
        if time.monotonic() - grown_s > STALL_TIMEOUT_S or cancelled.wait(LOCK_POLL_INTERVAL_S):
            raise CacheError(f"another process makes no progress with {path}")


def _try_lock(file: BinaryIO, path: Path) -> bool:
    """Only the holder renames or removes a download. The lock of a file that has lost its path is therefore void."""
    try:
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return _has_path(file, path)


def _has_path(file: BinaryIO, path: Path) -> bool:
    try:
        return os.path.samestat(os.fstat(file.fileno()), path.stat())
    except FileNotFoundError:
        return False
