"""Brings a node's file tree in line with its layout, and leaves alone what is already in place.

The sources are opened on the machine, and everything is changed from inside the node. A link that a Pod has created
therefore cannot lead out of a private tree. A mount is replaced if its source has become another file, as happens when
Kubus is upgraded while containers run.

Every mount is a slave of the machine's, so that nothing propagates out of the node. Within the node it is shared, which
volumes with `mountPropagation` need.
"""

import contextlib
import errno
import os
import shutil
import stat
from collections.abc import Collection, Sequence
from pathlib import Path
from typing import BinaryIO

from kubus.cluster.node_namespaces.layout import Copy, Directory, Link, Mount, Step
from kubus.node import mounting
from kubus.node.machine import CGROUP_ROOT
from kubus.node.standard_paths import CNI_BIN_DIR
from kubus.path_checks import is_symlink, path_exists
from kubus.runtime.linux import libc
from kubus.runtime.system import deletion

MAX_ENTRIES_TO_REBUILD = 100  # each becomes a mount, and every container start copies the node's mount table


def apply_layout(pid: int, steps: Sequence[Step], mounted: Collection[str]) -> None:
    """Apply the steps in the mount namespace of a process, which this process enters for good. Raises OSError.

    `mounted` has the mount points of the previous call. Those that the steps no longer have are unmounted.
    """
    os.umask(0o022)
    namespace = os.open(f"/proc/{pid}/ns/mnt", os.O_RDONLY)
    libc.unshare_mounts()  # a clone of a shared mount would be its peer
    trees = {step: libc.clone_mount_tree(step.source) for step in steps if isinstance(step, Mount)}
    files = {step: step.source.open("rb") for step in steps if isinstance(step, Copy)}
    libc.setns(namespace, "of the node's mounts", libc.CLONE_NEWNS)
    for point in sorted(set(mounted) - {str(mount.path) for mount in trees}, reverse=True):
        deletion.detach_from_node(Path(point))
    for step in steps:
        match step:
            case Directory():
                _ensure_directory(step)
            case Link():
                _ensure_link(step)
            case Mount():
                _ensure_mount(step, trees[step], is_mounted=str(step.path) in mounted)
            case Copy():
                _ensure_copy(step.path, files[step])
    # crun's wrapper script covers a cgroup hierarchy in a copy of the node's mounts, which must not propagate back.
    if os.path.ismount(CGROUP_ROOT):
        libc.mount("", CGROUP_ROOT, libc.MS_REC | libc.MS_SLAVE)


def _ensure_directory(wanted: Directory) -> None:
    if is_symlink(wanted.path):
        wanted.path.unlink()
    if not path_exists(wanted.path):
        wanted.path.mkdir(parents=True)
        wanted.path.chmod(wanted.mode)


def _ensure_link(wanted: Link) -> None:
    """Create or correct a link. A file or directory that the node has in its place is kept."""
    try:
        os.symlink(wanted.target, wanted.path)
    except FileNotFoundError:
        Path(os.path.realpath(wanted.path.parent)).mkdir(parents=True)
        os.symlink(wanted.target, wanted.path)
    except FileExistsError:
        if is_symlink(wanted.path) and os.readlink(wanted.path) != wanted.target:
            wanted.path.unlink()
            os.symlink(wanted.target, wanted.path)


def _ensure_copy(path: Path, source: BinaryIO) -> None:
    wanted = os.fstat(source.fileno())
    with contextlib.suppress(FileNotFoundError):
        present = path.lstat()
        if present.st_mtime_ns >= wanted.st_mtime_ns and present.st_size:  # a power loss can leave an empty file
            return
    partial = path.with_name(f".{path.name}.new")
    with partial.open("wb") as copy:
        shutil.copyfileobj(source, copy)
    partial.chmod(stat.S_IMODE(wanted.st_mode))
    os.utime(partial, ns=(wanted.st_atime_ns, wanted.st_mtime_ns))
    partial.replace(path)


def _ensure_mount(wanted: Mount, tree: int, *, is_mounted: bool) -> None:
    source, point = os.fstat(tree), Path(os.path.realpath(wanted.path))
    is_read_only = wanted.read_only or bool(os.fstatvfs(tree).f_flag & os.ST_RDONLY)
    if os.path.exists(point) and os.path.samestat(point.stat(), source) and mounting.is_readonly(point) == is_read_only:
        return
    if is_mounted:
        deletion.detach_from_node(point)
    _create_mount_point(point, is_directory=stat.S_ISDIR(source.st_mode))
    libc.attach_mount_tree(tree, point)
    if wanted.read_only:
        mounting.make_tree_readonly(point)
    elif wanted.path == CNI_BIN_DIR:
        mounting.allow_execution(point)


def _create_mount_point(point: Path, *, is_directory: bool) -> None:
    """In a shared tree the mount point is the machine's, so other nodes may be creating it at the same time."""
    if os.path.exists(point):
        return
    parent = next(parent for parent in point.parents if os.path.exists(parent))
    if not os.access(parent, os.W_OK | os.X_OK):
        _rebuild_in_memory(parent, point)
    point.parent.mkdir(parents=True, exist_ok=True)
    (point.mkdir if is_directory else point.touch)(exist_ok=True)


def _rebuild_in_memory(directory: Path, needed: Path) -> None:
    """Cover a directory that cannot be changed with a tmpfs that has the same entries. /opt is one for most users."""
    entries = sorted(directory.iterdir()) if os.access(directory, os.R_OK | os.X_OK) else []
    if len(entries) > MAX_ENTRIES_TO_REBUILD or directory == directory.parent:
        raise OSError(errno.EROFS, f"{needed} does not exist, and cannot be created in {directory}")
    links = {entry: os.readlink(entry) for entry in entries if is_symlink(entry)}
    trees = {entry: libc.clone_mount_tree(entry) for entry in entries if entry not in links}
    libc.mount("tmpfs", directory, 0, "tmpfs", "mode=755,size=1m")
    for entry, target in links.items():
        entry.symlink_to(target)
    for entry, tree in trees.items():
        (entry.mkdir if stat.S_ISDIR(os.fstat(tree).st_mode) else entry.touch)()
        libc.attach_mount_tree(tree, entry)
