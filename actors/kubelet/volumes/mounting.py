"""Linux mount operations through libc: tmpfs, huge pages, overlays, and bind mounts for subPath.

The operations are idempotent, because mounts survive a kubelet crash. A subPath is opened one component at a time
without following symlinks, so that a container cannot swap in a symlink to reach the host (CVE-2017-1002101 and
CVE-2021-25741).
"""

import ctypes
import errno
import functools
import os
import stat
import sys
import threading
from collections.abc import Sequence
from pathlib import Path

from kubus.runtime.system import deletion
from kubus.runtime.system.user_namespace import is_in_user_namespace

MS_RDONLY, MS_NOSUID, MS_NODEV, MS_NOEXEC, MS_REMOUNT, MS_BIND, MS_REC = 1, 2, 4, 8, 32, 4096, 16384
MS_SLAVE, MS_SHARED = 1 << 19, 1 << 20
CLONE_FS, CLONE_NEWNS = 0x200, 0x20000
MOUNT_SETATTR, AT_RECURSIVE, MOUNT_ATTR_RDONLY = 442, 0x8000, 1  # the syscall number is the same on all architectures
AT_FDCWD = -100


@functools.cache
def _load_libc() -> ctypes.CDLL:
    """Load the C library on first use, so that machines without mount(2) can import this module."""
    return ctypes.CDLL(None, use_errno=True)


def _raise_on_errno(status: int, what: str) -> None:
    if status:
        code = ctypes.get_errno()
        raise OSError(code, f"{what}: {os.strerror(code)}")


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
    status = _load_libc().mount(b"tmpfs", os.fsencode(path), b"tmpfs", MS_NOSUID | MS_NODEV, options.encode())
    _raise_on_errno(status, f"mount tmpfs on {path}")


def mount_huge_pages(path: Path, page_bytes: int, size_bytes: int = 0) -> None:
    """Mount a hugetlbfs, unless something is mounted there already."""
    if os.path.ismount(path):
        return
    options = f"pagesize={page_bytes}" + (f",size={size_bytes}" if size_bytes else "")
    status = _load_libc().mount(b"nodev", os.fsencode(path), b"hugetlbfs", MS_NOSUID | MS_NODEV, options.encode())
    _raise_on_errno(status, f"mount huge pages on {path}")


class _MountAttributes(ctypes.Structure):
    """struct mount_attr of linux/mount.h."""

    _fields_ = tuple((name, ctypes.c_uint64) for name in ("set", "clear", "propagation", "userns"))


def _set_mount_attributes(directory: int, path: bytes, attributes: int) -> int:
    wanted = _MountAttributes(attributes, 0, 0, 0)
    size = ctypes.sizeof(wanted)
    done: int = _load_libc().syscall(MOUNT_SETATTR, directory, path, AT_RECURSIVE, ctypes.byref(wanted), size)
    return done


@functools.cache
def supports_recursive_readonly() -> bool:
    """Return whether the kernel supports recursive read-only mounts through mount_setattr(2) (Linux 5.12 or later)."""
    if not sys.platform.startswith("linux"):
        return False
    _set_mount_attributes(-1, b"", 0)  # always fails, but with ENOSYS only if the syscall is missing
    return ctypes.get_errno() != errno.ENOSYS


def make_recursive_readonly(path: Path) -> None:
    _raise_on_errno(_set_mount_attributes(AT_FDCWD, os.fsencode(path), MOUNT_ATTR_RDONLY), f"make {path} read-only")


def bind_readonly(source: Path, target: Path) -> None:
    """Bind-mount a file or directory read-only."""
    _bind_with_flags(source, target, MS_RDONLY | MS_NOSUID | MS_NODEV)


def _bind_with_flags(source: Path | str, target: Path, flags: int) -> None:
    where = os.fsencode(target)
    _raise_on_errno(_load_libc().mount(os.fsencode(source), where, None, MS_BIND, None), f"bind {source} on {target}")
    status = _load_libc().mount(None, where, None, MS_REMOUNT | MS_BIND | flags, None)
    if status:
        code = ctypes.get_errno()
        deletion.unmount(target, inside=target.parent)  # do not leave it mounted without the restrictions
        raise OSError(code, f"remount {target}: {os.strerror(code)}")


def bind_recursively(source: Path, target: Path) -> None:
    """Bind-mount a directory together with the mounts below it."""
    status = _load_libc().mount(os.fsencode(source), os.fsencode(target), None, MS_BIND | MS_REC, None)
    _raise_on_errno(status, f"bind {source} on {target}")


def mount_cgroup2(target: Path) -> None:
    """Mount the cgroup v2 hierarchy of this process's cgroup namespace over the one that is mounted at `target`."""
    for kind in (b"tmpfs", b"cgroup2"):  # the kernel refuses to mount a file system directly on itself
        status = _load_libc().mount(kind, os.fsencode(target), kind, MS_NOSUID | MS_NODEV | MS_NOEXEC, None)
        _raise_on_errno(status, f"mount {kind.decode()} on {target}")


def make_all_mounts_shared() -> None:
    """Give all mounts shared propagation, which volumes with `mountPropagation` need."""
    _raise_on_errno(_load_libc().mount(None, b"/", None, MS_REC | MS_SHARED, None), "set mount propagation")


def mount_layers(layers: Sequence[str], target: Path) -> None:
    """Mount layer directories, topmost first, as read-only, noexec, nosuid and nodev, unless already mounted."""
    if not layers or os.path.ismount(target):
        return
    flags = MS_RDONLY | MS_NOSUID | MS_NODEV | MS_NOEXEC
    if len(layers) > 1:
        _mount_overlay(layers, target, flags, ["userxattr"] if is_in_user_namespace() else [])  # as containerd does
    else:
        _bind_with_flags(layers[0], target, flags)


def enter_private_mount_namespace() -> None:
    """Move the calling thread and its future children to a new mount namespace, which is freed when they exit.

    Mounts from the parent namespace still propagate into it.
    """
    _raise_on_errno(_load_libc().unshare(CLONE_NEWNS), "create a mount namespace")
    _raise_on_errno(_load_libc().mount(None, b"/", None, MS_REC | MS_SLAVE, None), "set mount propagation")


def mount_writable_overlay(layers: Sequence[str], options: Sequence[str], target: Path) -> None:
    """Mount a writable overlay of layer directories, topmost first. `options` sets the upper and work directories."""
    _mount_overlay(layers, target, 0, options)


def _mount_overlay(layers: Sequence[str], target: Path, flags: int, extra_options: Sequence[str] = ()) -> None:
    """Mount an overlay from a thread with its own working directory, so that layer paths can be relative.

    Mount options are limited to one page, which fits about 40 absolute layer paths but hundreds of relative ones.
    """
    base = os.path.commonpath(layers)
    options = ",".join([*extra_options, "lowerdir=" + ":".join(os.path.relpath(layer, base) for layer in layers)])
    failures: list[OSError] = []

    def mount() -> None:
        try:
            _raise_on_errno(_load_libc().unshare(CLONE_FS), "unshare the working directory")
            os.chdir(base)
            status = _load_libc().mount(b"overlay", os.fsencode(target), b"overlay", flags, options.encode())
            _raise_on_errno(status, f"overlay {len(layers)} layers on {target}")
        except OSError as error:
            failures.append(error)

    thread = threading.Thread(target=mount, name="overlay")
    thread.start()
    thread.join()
    if failures:
        raise failures[0]


def bind_subpath(volume: Path, subpath: str, target: Path) -> None:
    """Bind-mount `subpath` of a volume onto `target`.

    A missing directory is created with its parent's mode. Raises `OSError` if a symlink leads outside the volume.
    """
    deletion.unmount(target, inside=target.parent)
    handle = _open_path_in_volume(volume, subpath)
    try:
        _create_mount_target(target, is_directory=stat.S_ISDIR(os.fstat(handle).st_mode))
        source = f"/proc/self/fd/{handle}".encode()
        _raise_on_errno(
            _load_libc().mount(source, os.fsencode(target), None, MS_BIND | MS_REC, None), f"bind {subpath} on {target}"
        )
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
    flags = os.O_PATH | os.O_NOFOLLOW | os.O_CLOEXEC
    handle = os.open(root, flags | os.O_DIRECTORY)
    for part in wanted.relative_to(root).parts:
        try:
            inner = _open_path_component(handle, part, flags, create_missing, mode_mask)
        finally:
            os.close(handle)
        handle = inner
    return handle


def _open_path_component(parent: int, part: str, flags: int, create_missing: bool, mode_mask: int) -> int:
    try:
        inner = os.open(part, flags, dir_fd=parent)
    except FileNotFoundError:
        if not create_missing:
            raise
        os.mkdir(part, dir_fd=parent)
        inner = os.open(part, flags, dir_fd=parent)
        os.chmod(f"/proc/self/fd/{inner}", os.stat(f"/proc/self/fd/{parent}").st_mode & mode_mask)
    if stat.S_ISLNK(os.fstat(inner).st_mode):
        os.close(inner)
        raise OSError(errno.ELOOP, f"{part!r} was replaced by a symlink while being opened")
    return inner


def _create_mount_target(target: Path, is_directory: bool) -> None:
    target.parent.mkdir(parents=True, exist_ok=True)
    if is_directory:
        target.mkdir(exist_ok=True)
    else:
        target.touch(exist_ok=True)
