"""The files of the image cache, which any number of processes use at once.

    DIGEST@REGISTRY          a layer, config or manifest that this registry has sent; modified at its last use
    DIGEST@REGISTRY.image    the image that used it last, for listings
    DIGEST@REGISTRY.partial  a claim, which the pull that will add the entry has locked
    HASH@_name.partial       a lock, with which the pulls of one image name take turns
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
from collections.abc import Callable
from pathlib import Path
from typing import BinaryIO, NamedTuple, Self
from urllib.parse import quote

from kubus.node.images.archive import Blob
from kubus.node.images.manifests import MAX_DOCUMENT_BYTES
from kubus.path_checks import path_exists
from kubus.runtime.system.files import atomic_write

DEFAULT_LIMIT_BYTES = 10 * 10**9  # the compressed images of several projects
RESERVED_BYTES = 4 * 1024**3  # stay free on the cache's disk: twice what a kubelet needs to report no disk pressure
POLL_INTERVAL_S = 0.02  # a blocking flock could be neither cancelled nor limited
CLAIM_ATTEMPTS, CLAIM_RETRY_S = 3, 0.002  # a process that only inspects a claim also locks it for a moment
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
        return _last_image(self.path)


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
        if path_exists(self.directory):
            self.shrink_to(self.capacity_bytes())

    def make_room(self, blob: Blob) -> None:
        """Remove entries until a new one leaves the disk's reserve free. Raises CacheError if it cannot fit."""
        if blob.size > self.limit_bytes():
            raise CacheError(f"{blob.digest} exceeds the size limit")
        if shutil.disk_usage(self.directory).free - blob.size >= RESERVED_BYTES:
            return
        if (room_bytes := self._disk_capacity_bytes() - blob.size) < 0:
            raise CacheError(f"{blob.digest} would leave less than {RESERVED_BYTES >> 30} GiB free in {self.directory}")
        self.shrink_to(room_bytes)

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
        names = os.listdir(self.directory) if path_exists(self.directory) else []
        stems = (name.removesuffix(suffix) for name in names if name.endswith(suffix))
        return [self.directory / f"{stem}{suffix}" for stem in stems if _ENTRY_PATTERN.fullmatch(stem)]


class Claim:
    """The exclusive right to add an entry. It ends with its process, and its file's size shows the holder's progress.

    Methods block, and raise OSError. A cancelled pull closes its claims while a thread may still use them, so a closed
    claim can be neither acquired nor written.
    """

    def __init__(self, entry: Path) -> None:
        self.path, self._entry = entry.with_suffix(PARTIAL_SUFFIX), entry
        self._mutex, self._is_closed = threading.RLock(), False
        self._file: BinaryIO | None = None
        self._size_bytes = 0

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def acquire(self) -> bool:
        """Return whether this object holds the claim now."""
        with self._mutex:
            for _ in range(CLAIM_ATTEMPTS):
                if self._file is not None or self._is_closed:
                    break
                with contextlib.ExitStack() as on_failure:
                    file = on_failure.enter_context(open(self.path, "ab", opener=_open_private))
                    if _try_lock(file, self.path):
                        self._file = file
                        on_failure.pop_all()
                    else:
                        time.sleep(CLAIM_RETRY_S)
            return self._file is not None

    def progress_of_holder(self) -> int | None:
        """Return a number that changes while the holder makes progress, or None if nobody holds the claim."""
        try:
            with self.path.open("rb") as file:
                try:
                    fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
                except BlockingIOError:
                    return file.seek(0, os.SEEK_END)
                return None
        except FileNotFoundError:
            return None

    def report_progress(self) -> None:
        """Keep others waiting before the content is written."""
        with self._mutex:
            file = self._held_file()
            file.truncate(file.seek(0, os.SEEK_END) + 1)

    def write(self, chunk: bytes) -> None:
        with self._mutex:
            file = self._held_file()
            if not self._size_bytes:
                file.truncate(0)
            file.write(chunk)
            file.flush()
            self._size_bytes += len(chunk)

    def commit(self, blob: Blob) -> None:
        """Make what was written the entry, and release the claim. Raises CacheError if it is incomplete."""
        with self._mutex:
            if self._size_bytes != blob.size or not _has_path(self._held_file(), self.path):
                raise CacheError(f"the download of {blob.digest} is incomplete or damaged")
            self.path.rename(self._entry)
            self.release()

    def release(self) -> None:
        with self._mutex:
            file, self._file = self._file, None
            if file is not None:
                with contextlib.suppress(OSError), file:  # an unlocked file is void, and the next trim removes it
                    if _has_path(file, self.path):
                        self.path.unlink()

    def close(self) -> None:
        self._is_closed = True
        self.release()

    def _held_file(self) -> BinaryIO:
        if self._file is None:
            raise CacheError(f"{self.path} is not claimed")
        return self._file


class ImageEntries:
    """The entries that an image, whose name begins with its registry, may use. Methods raise CacheError or OSError."""

    def __init__(self, store: BlobStore, image: str) -> None:
        self.store, self.image = store, image
        self._suffix = "@" + quote(image.partition("/")[0], safe="").replace(".", "%2E")

    def is_known(self) -> bool:
        """Return whether an entry was last used under this name, so that the cache probably has the image."""
        entries = (entry for entry in reversed(self.store.entries()) if entry.path.name.endswith(self._suffix))
        return any(entry.image() == self.image for entry in entries)

    def claim_on(self, blob: Blob) -> Claim:
        """Return a claim that is not acquired yet."""
        return Claim(self._path(blob.digest))

    def claim_on_name(self) -> Claim:
        """Return a claim that serves only as a lock among the pulls of this image."""
        return Claim(self.store.directory / f"{hashlib.sha256(self.image.encode()).hexdigest()}@_name")

    def is_stored_or_claimed(self, blob: Blob) -> bool:
        # In this order, a claim that becomes an entry meanwhile is not missed.
        return self.claim_on(blob).progress_of_holder() is not None or path_exists(self._path(blob.digest))

    def open_unverified(self, blob: Blob) -> BinaryIO | None:
        """Return an entry, or None if there is none. The caller checks its digest, and the permission to use it."""
        _record_use(path := self._path(blob.digest), self.image)
        try:
            return path.open("rb")
        except FileNotFoundError:
            return None

    def verify(self, blob: Blob) -> bool:
        """Return whether there is an intact entry. A damaged one is removed."""
        if (file := _open_verified(self._path(blob.digest), blob)) is not None:
            file.close()
        return file is not None

    def read_document(self, blob: Blob) -> bytes | None:
        if not 0 < blob.size <= MAX_DOCUMENT_BYTES:
            raise CacheError(f"a manifest or config has {blob.size} bytes")
        if (file := _open_verified(path := self._path(blob.digest), blob)) is None:
            return None
        _record_use(path, self.image)
        with file:
            return file.read(blob.size)

    def add(self, blob: Blob, content: bytes) -> None:
        """Store a small blob, unless another pull has claimed it."""
        if f"sha256:{hashlib.sha256(content).hexdigest()}" != blob.digest:
            raise CacheError(f"the download of {blob.digest} is incomplete or damaged")
        with self.claim_on(blob) as claim:
            if claim.acquire():
                self.store.make_room(blob)
                claim.write(content)
                self.commit(claim, blob)
                self.store.trim()

    def commit(self, claim: Claim, blob: Blob) -> None:
        """The caller trims the cache after its last entry, because that reads the whole directory."""
        claim.commit(blob)
        _record_use(self._path(blob.digest), self.image)

    def _path(self, digest: str) -> Path:
        if not DIGEST_PATTERN.fullmatch(digest):
            raise CacheError(f"the digest {digest[:80]!r} is not supported")
        return self.store.directory / f"{digest.partition(':')[2]}{self._suffix}"


def _open_private(path: str, flags: int) -> int:
    return os.open(path, flags, 0o600)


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


def _last_image(path: Path) -> str:
    try:
        return path.with_suffix(IMAGE_SUFFIX).read_text(errors="replace").partition("\n")[0]
    except FileNotFoundError:
        return ""


def _record_use(path: Path, image: str) -> None:
    with contextlib.suppress(OSError):  # an entry is usable on a full disk too, and after its removal
        os.utime(path)
        if _last_image(path) != image:  # during a write, other pulls would not recognize the image
            path.with_suffix(IMAGE_SUFFIX).write_text(f"{image}\n")


def _remove_entry(path: Path) -> None:
    path.with_suffix(IMAGE_SUFFIX).unlink(missing_ok=True)
    path.unlink(missing_ok=True)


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
