"""Linux mount operations: tmpfs, huge pages, overlays, and bind mounts for subPath.

The operations are idempotent, because mounts survive a kubelet crash. A subPath is opened one component at a time
without following symlinks, so that a container cannot swap in a symlink to reach the host (CVE-2017-1002101 and
CVE-2021-25741).
"""

import contextlib
import errno
import functools
import os
import stat
from collections.abc import Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from kubus.runtime.linux import libc
from kubus.runtime.linux.files import open_path
from kubus.runtime.linux.libc import MS_BIND, MS_NODEV, MS_NOEXEC, MS_NOSUID, MS_RDONLY, MS_REC, MS_REMOUNT, MS_SHARED
from kubus.runtime.system import deletion
from kubus.runtime.system.user_namespace import is_in_user_namespace

_RESTRICTION_FLAGS = {"noexec": MS_NOEXEC, "nosuid": MS_NOSUID, "nodev": MS_NODEV, "nosymfollow": libc.MS_NOSYMFOLLOW}
_ACCESS_TIME_FLAGS = {"noatime": libc.MS_NOATIME, "nodiratime": libc.MS_NODIRATIME}


def has_restrictive_mount_flags(path: Path) -> bool:
    """Return whether the mount that holds a path has noexec, nosuid or nodev set."""
    try:
        return bool(os.statvfs(path).f_flag & (MS_NOSUID | MS_NODEV | MS_NOEXEC))  # the ST_* flags have the same values
    except OSError:
        return False  # the path is missing, so its container will not start


def is_readonly(path: Path) -> bool:
    """Return whether the mount that holds a path is read-only."""
    try:
        return bool(os.statvfs(path).f_flag & MS_RDONLY)
    except OSError:
        return False


def mount_tmpfs(path: Path, size_bytes: int = 0) -> None:
    """Mount a tmpfs, unless something is mounted there already."""
    if os.path.ismount(path):
        return
    options = f"size={size_bytes}" if size_bytes else ""
    libc.mount("tmpfs", path, MS_NOSUID | MS_NODEV, "tmpfs", options)


def mount_huge_pages(path: Path, page_bytes: int, size_bytes: int = 0) -> None:
    """Mount a hugetlbfs, unless something is mounted there already."""
    if os.path.ismount(path):
        return
    options = f"pagesize={page_bytes}" + (f",size={size_bytes}" if size_bytes else "")
    libc.mount("hugetlbfs", path, MS_NOSUID | MS_NODEV, "hugetlbfs", options)


@functools.cache
def supports_recursive_readonly() -> bool:
    """Return whether the kernel supports recursive read-only mounts through mount_setattr(2) (Linux 5.12 or later)."""
    try:
        libc.set_mount_attributes_recursively("", 0)  # changes nothing
    except OSError as error:
        return error.errno != errno.ENOSYS
    return True


def make_recursive_readonly(path: Path) -> None:
    libc.set_mount_attributes_recursively(path, libc.MOUNT_ATTR_RDONLY)


def make_tree_readonly(path: Path) -> None:
    """Make a mount read-only, and the mounts below it too if the kernel supports that."""
    if supports_recursive_readonly():
        make_recursive_readonly(path)
    else:
        flags = os.statvfs(path).f_flag & (MS_NOSUID | MS_NODEV | MS_NOEXEC)  # a user namespace cannot clear them
        libc.mount("", path, MS_REMOUNT | MS_BIND | MS_RDONLY | flags)


def allow_execution(path: Path) -> None:
    """Clear the noexec flag that a bind mount has inherited from its source."""
    if (flags := os.statvfs(path).f_flag) & MS_NOEXEC:
        libc.mount("", path, MS_REMOUNT | MS_BIND | flags & (MS_NOSUID | MS_NODEV))


def apply_bind_options(path: Path, options: Iterable[str]) -> None:
    """Add mount options to a bind mount. As for mount(8), those of a file system have no effect on it.

    A user namespace is not allowed to change how access times are kept.
    """
    known = _RESTRICTION_FLAGS if is_in_user_namespace() else _RESTRICTION_FLAGS | _ACCESS_TIME_FLAGS
    flags = os.statvfs(path).f_flag & (MS_RDONLY | MS_NOSUID | MS_NODEV | MS_NOEXEC)
    for option in options:
        flags |= known.get(option, 0)
    libc.mount("", path, MS_REMOUNT | MS_BIND | flags)


def bind_readonly(source: Path, target: Path) -> None:
    """Bind-mount a file or directory read-only."""
    _bind_with_flags(source, target, MS_RDONLY | MS_NOSUID | MS_NODEV)


def _bind_with_flags(source: Path | str, target: Path, flags: int) -> None:
    libc.mount(source, target, MS_BIND)
    try:
        libc.mount("", target, MS_REMOUNT | MS_BIND | flags)
    except OSError:
        deletion.unmount(target, inside=target.parent)  # do not leave it mounted without the restrictions
        raise


def bind_recursively(source: Path, target: Path) -> None:
    """Bind-mount a directory together with the mounts below it."""
    libc.mount(source, target, MS_BIND | MS_REC)


def mount_cgroup2(target: Path) -> None:
    """Mount the cgroup v2 hierarchy of this process's cgroup namespace over the one that is mounted at `target`."""
    for kind in ("tmpfs", "cgroup2"):  # the kernel refuses to mount a file system directly on itself
        libc.mount(kind, target, MS_NOSUID | MS_NODEV | MS_NOEXEC, kind)


def make_all_mounts_shared() -> None:
    """Give all mounts shared propagation, which volumes with `mountPropagation` need."""
    libc.mount("", "/", MS_REC | MS_SHARED)


def mount_layers(layers: Sequence[str], target: Path) -> None:
    """Mount layer directories, topmost first, as read-only, noexec, nosuid and nodev, unless already mounted."""
    if not layers or os.path.ismount(target):
        return
    flags = MS_RDONLY | MS_NOSUID | MS_NODEV | MS_NOEXEC
    if len(layers) > 1:
        _mount_overlay(layers, target, flags, ["userxattr"] if is_in_user_namespace() else [])  # as containerd does
    else:
        _bind_with_flags(layers[0], target, flags)


def mount_writable_overlay(layers: Sequence[str], options: Sequence[str], target: Path) -> None:
    """Mount a writable overlay of layer directories, topmost first. `options` sets the upper and work directories."""
    _mount_overlay(layers, target, 0, options)


def _mount_overlay(layers: Sequence[str], target: Path, flags: int, extra_options: Sequence[str] = ()) -> None:
    """Mount an overlay from a thread with its own working directory, so that layer paths can be relative.

    Mount options are limited to one page, which fits about 40 absolute layer paths but hundreds of relative ones.
    """
    base = os.path.commonpath(layers)
    options = ",".join([*extra_options, "lowerdir=" + ":".join(os.path.relpath(layer, base) for layer in layers)])

    def mount() -> None:
        libc.unshare_working_directory()
        os.chdir(base)
        libc.mount("overlay", target, flags, "overlay", options)

    with ThreadPoolExecutor(1, "overlay") as thread:
        thread.submit(mount).result()


def bind_subpath(volume: Path, subpath: str, target: Path, *, is_bidirectional: bool = False) -> None:
    """Bind-mount `subpath` of a volume onto `target`.

    A missing directory is created with its parent's mode. Raises `OSError` if a symlink leads outside the volume.
    """
    deletion.unmount(target, inside=target.parent)
    handle = _open_path_in_volume(volume, subpath)
    try:
        _create_mount_target(target, is_directory=stat.S_ISDIR(os.fstat(handle).st_mode))
        libc.mount(f"/proc/self/fd/{handle}", target, MS_BIND | MS_REC)
        if not is_bidirectional:  # otherwise, unmounting the copies of the mounts below it would unmount the originals
            libc.mount("", target, MS_REC | libc.MS_SLAVE)
    finally:
        os.close(handle)


def create_mount_point_in_volume(volume: Path, path: str) -> None:
    """Create a directory in a volume unless the path exists. Raises `OSError` if it leads outside the volume."""
    os.close(_open_path_in_volume(volume, path, mode_mask=0o2755))


def read_file_in_volume(volume: Path, path: str, limit_bytes: int) -> bytes:
    """Read a file in a volume, following only symlinks that stay inside it.

    Raises `FileNotFoundError` if it is missing, and `OSError` if it is outside the volume, not a regular file or too
    large.
    """
    handle = _open_path_in_volume(volume, path, create_missing=False)
    try:
        if not stat.S_ISREG(os.fstat(handle).st_mode):
            raise OSError(errno.EINVAL, f"'{path}' is not a regular file")
        with open(f"/proc/self/fd/{handle}", "rb") as file:
            content = file.read(limit_bytes + 1)
    finally:
        os.close(handle)
    if len(content) > limit_bytes:
        raise OSError(errno.EFBIG, f"'{path}' is larger than {limit_bytes} bytes")
    return content


def _open_path_in_volume(volume: Path, subpath: str, create_missing: bool = True, mode_mask: int = 0o7777) -> int:
    """Return an O_PATH descriptor for a path inside a volume. `create_missing` creates missing directories."""
    if "\0" in subpath:
        raise OSError(errno.EINVAL, "a path cannot contain a NUL character")
    root = volume.resolve()
    wanted = Path(os.path.realpath(root / subpath))  # a symlink loop is left unresolved, and fails on open
    if wanted != root and root not in wanted.parents:
        raise OSError(errno.EACCES, f"path '{subpath}' resolves to a location outside its volume")
    handle = open_path(root, os.O_NOFOLLOW | os.O_DIRECTORY)
    for part in wanted.relative_to(root).parts:
        try:
            inner = _open_path_component(handle, part, create_missing, mode_mask)
        finally:
            os.close(handle)
        handle = inner
    return handle


def _open_path_component(parent: int, part: str, create_missing: bool, mode_mask: int) -> int:
    try:
        inner = open_path(part, os.O_NOFOLLOW, dir_fd=parent)
    except FileNotFoundError:
        if not create_missing:
            raise
        try:
            os.mkdir(part, dir_fd=parent)
        except FileExistsError:  # another Pod of the volume has just created it
            return _open_path_component(parent, part, False, mode_mask)
        inner = open_path(part, os.O_NOFOLLOW, dir_fd=parent)
        os.chmod(f"/proc/self/fd/{inner}", os.stat(f"/proc/self/fd/{parent}").st_mode & mode_mask)
    if stat.S_ISLNK(os.fstat(inner).st_mode):
        os.close(inner)
        raise OSError(errno.ELOOP, f"{part!r} was replaced by a symlink while being opened")
    return inner


def _create_mount_target(target: Path, is_directory: bool) -> None:
    """Replace the empty mount point of an earlier run, whose subPath may have had another type."""
    target.parent.mkdir(parents=True, exist_ok=True)
    with contextlib.suppress(FileNotFoundError):
        if stat.S_ISDIR(target.lstat().st_mode) != is_directory:
            (target.unlink if is_directory else target.rmdir)()
    (target.mkdir if is_directory else target.touch)(exist_ok=True)
