"""The only module that deletes directory trees, unmounts, kills the processes of a cgroup, and removes Docker nodes.

Each function takes its target and `inside`, the directory or cgroup that the cluster owns. Build `inside` from fixed
names, so that every name from outside is in the rest of the target. A target is refused if it is not below `inside`,
if a symbolic link leads out of `inside`, or if it belongs to another cluster. All functions are idempotent, and raise
OSError. tests/repository/test_code_rules.py forbids the underlying calls elsewhere.
"""

import contextlib
import errno
import os
import re
import shutil
import signal
import threading
import time
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Literal

from kubus.path_checks import is_directory, is_symlink
from kubus.runtime.system.mountinfo import MountEntry, own_mounts
from kubus.runtime.system.ownership import NODE_LINK, enclosing_data_dir

CONTAINER_STATE_DIR = Path("/run/kubus-node")  # only the entry point of the Docker provider creates it
DETACH_TIMEOUT_S = 10.0  # a share leaves the mount table at once, whatever its server does; after this, it is an error
DETACH_POLL_INTERVAL_S = 0.05

DockerKind = Literal["container", "volume", "network"]
DOCKER_KINDS: tuple[DockerKind, ...] = ("container", "volume", "network")  # in the order in which they can be removed
DOCKER_CLUSTER_LABEL, DOCKER_MACHINE_LABEL = "dev.kubus.cluster", "dev.kubus.machine"

_CLUSTER_CGROUP_PATTERN = re.compile(r"kubus[-_]\w.*")  # kubus-ID, or systemd's kubus_ID.slice


class NotOwnedError(PermissionError):
    """The target is not the cluster's to remove. Nothing was changed."""

    def __init__(self, path: Path, reason: str) -> None:
        super().__init__(errno.EPERM, f"refusing to remove {path}: {reason}")


def check_owned(path: Path, *, inside: Path) -> Path:
    """Return `path` with the links in its parents resolved. Raises NotOwnedError."""
    if path == inside or not path.is_relative_to(inside) or ".." in path.relative_to(inside).parts:
        raise NotOwnedError(path, f"it is not inside {inside}")
    boundary, parent = Path(os.path.realpath(inside)), Path(os.path.realpath(path.parent))
    if boundary == boundary.parent:
        raise NotOwnedError(path, "no cluster owns the root directory")
    if not parent.is_relative_to(boundary):
        raise NotOwnedError(path, f"a symbolic link leads out of {inside}")
    # The target itself is not inspected: it can be an unresponsive mount, or a volume with any content.
    owner, own = enclosing_data_dir(parent), enclosing_data_dir(inside)
    if owner is not None and (own is None or not owner.is_relative_to(own)):
        raise NotOwnedError(path, f"it belongs to the cluster in {owner}")
    return parent / path.name


def remove_tree(path: Path, *, inside: Path) -> None:
    """Delete a directory tree, a file or a symbolic link, if it exists. Links are never followed.

    A tree that contains a mount is refused, because the mount's files are not the cluster's.
    """
    if not os.path.lexists(path):
        return
    target = check_owned(path, inside=inside)
    if is_symlink(target) or not is_directory(target):
        target.unlink(missing_ok=True)
        return
    if mounts := mounts_below(target):
        raise NotOwnedError(path, f"{mounts[0]} is still mounted")
    try:
        shutil.rmtree(target)
    except FileNotFoundError:
        return  # another process has just deleted the whole tree
    except OSError as error:
        if error.errno != errno.EMFILE:
            raise
        # rmtree keeps a descriptor for each level, and a Pod can nest directories without limit.
        import subprocess

        result = subprocess.run(["rm", "-rf", "--", target], capture_output=True, text=True, errors="replace")
        if result.returncode:
            raise OSError(errno.EIO, result.stderr.partition("\n")[0]) from None


# -- mounts


def mounts_below(path: Path, device: str = "") -> list[Path]:
    """Return the mount points at or below a path, in mount order. Without /proc, the list is empty.

    `device`, as MAJOR:MINOR, selects the mounts of one file system.
    """
    return [Path(mount.point) for mount in _mount_entries_below(path) if device in ("", mount.device)]


def share_mount_points() -> list[Path]:
    """Return the mount points of network file systems, outermost first."""
    return sorted(Path(mount.point) for mount in _mount_entries_below(Path("/")) if mount.is_share)


def is_mount_point(path: Path) -> bool:
    """Unlike `os.path.ismount`, this does not access the mounted file system, which can hang."""
    return _count_mounts_at(path) > 0


def _count_mounts_at(path: Path) -> int:
    return mounts_below(path.parent).count(Path(os.path.realpath(path.parent), path.name))


def _mount_entries_below(path: Path) -> list[MountEntry]:
    try:
        mounts = own_mounts()
    except FileNotFoundError:
        return []
    prefix = os.path.join(os.path.realpath(path), "")
    return [mount for mount in mounts if (mount.point + "/").startswith(prefix)]


def unmount(path: Path, *, inside: Path) -> None:
    """Unmount a path if it is mounted. A busy mount is detached lazily."""
    from kubus.runtime.linux import libc  # most processes never unmount

    target = check_owned(path, inside=inside)
    for detach in (0, libc.MNT_DETACH):
        try:
            libc.umount2(target, libc.UMOUNT_NOFOLLOW | detach)
            return
        except OSError as error:
            if error.errno in (errno.EINVAL, errno.ENOENT, errno.ENOSYS):  # nothing is mounted there
                return
            if detach:
                raise


def unmount_tree(path: Path, *, inside: Path) -> None:
    """Unmount everything at and below a path."""
    target = check_owned(path, inside=inside)
    if not is_symlink(target):
        mounts = _mount_entries_below(target)
        for point in sorted(Path(mount.point) for mount in mounts if mount.is_share):
            detach_share(point, inside=point.parent)
        for point in (Path(mount.point) for mount in reversed(mounts)):
            unmount(point, inside=point.parent)


def detach_share(path: Path, *, inside: Path) -> None:
    """Detach a network file system together with the mounts inside it, without waiting for its server.

    The kernel first removes the mount from the table, and then ends the session with the server in the same system
    call. That can take minutes, so the call has a thread for which nothing waits.
    """
    from kubus.runtime.linux import libc

    target, failures = check_owned(path, inside=inside), list[OSError]()

    def detach() -> None:
        try:
            libc.umount2(target, libc.UMOUNT_NOFOLLOW | libc.MNT_DETACH)
        except OSError as error:
            failures.append(error)

    if not (count := _count_mounts_at(target)):
        return
    thread, deadline = threading.Thread(target=detach, daemon=True), time.monotonic() + DETACH_TIMEOUT_S
    thread.start()
    while _count_mounts_at(target) >= count:
        if failures:
            raise failures[0]
        if time.monotonic() > deadline:
            raise OSError(errno.ETIMEDOUT, f"{target} is still mounted after {DETACH_TIMEOUT_S:g} s")
        thread.join(DETACH_POLL_INTERVAL_S)


def detach_in_own_namespace(mount_points: Iterable[Path]) -> None:
    """Detach mounts from a mount namespace that this process has just created, and from which nothing propagates.

    A mount that the kernel does not release stays in place.
    """
    from kubus.runtime.linux import libc

    if any(mount.has_shared_propagation for mount in own_mounts()):
        raise NotOwnedError(Path("/"), "its mounts are shared with another mount namespace")
    for point in mount_points:
        with contextlib.suppress(OSError):
            libc.umount2(point, libc.MNT_DETACH)


def detach_from_node(mount_point: Path) -> None:
    """Detach a mount, if there is one, from the mount namespace of a node, which this process must have entered."""
    from kubus.runtime.linux import libc

    if not is_symlink(NODE_LINK):
        raise NotOwnedError(mount_point, "this process is not inside a node")
    try:
        libc.umount2(mount_point, libc.MNT_DETACH)
    except OSError as error:
        if error.errno not in (errno.EINVAL, errno.ENOENT):
            raise


def detach_from_container(mount_point: Path) -> None:
    """Detach all mounts at a path of the Docker provider's container in which this process runs."""
    from kubus.runtime.linux import libc

    if not is_directory(CONTAINER_STATE_DIR):
        raise NotOwnedError(mount_point, "this process is not inside the container of a node")
    try:
        while True:
            libc.umount2(mount_point, libc.MNT_DETACH | libc.UMOUNT_NOFOLLOW)
    except OSError as error:
        if error.errno not in (errno.EINVAL, errno.ENOENT):  # no mount is left
            raise


# -- cgroups


def cgroup_tree(cgroup: Path, *, inside: Path) -> list[Path]:
    """Return a cgroup and its descendants, deepest first. `inside` is a cgroup of the cluster, and may be `cgroup`."""
    if ".." in cgroup.parts or not cgroup.is_relative_to(inside):
        raise NotOwnedError(cgroup, f"it is not inside {inside}")
    if not any(map(_CLUSTER_CGROUP_PATTERN.fullmatch, inside.parts)):
        raise NotOwnedError(cgroup, f"{inside} is not the cgroup of a cluster")
    return [Path(directory) for directory, _, _ in os.walk(cgroup, topdown=False)]


def cgroup_pids(cgroup: Path, *, inside: Path) -> set[int]:
    """Return the processes that `kill_cgroup` would kill."""
    pids: set[int] = set()
    for directory in cgroup_tree(cgroup, inside=inside):
        with contextlib.suppress(OSError):  # removed meanwhile, or a threaded cgroup whose members its parent lists
            pids.update(map(int, (directory / "cgroup.procs").read_text().split()))
    return pids - {0, 1, os.getpid()}  # 0 stands for the processes of other PID namespaces


def kill_cgroup(cgroup: Path, *, inside: Path) -> None:
    """Send SIGKILL to the processes of a cgroup and its descendants."""
    for pid in cgroup_pids(cgroup, inside=inside):
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)


def remove_cgroup(cgroup: Path, *, inside: Path) -> None:
    """Remove a cgroup and its descendants. Raises OSError with EBUSY while one of them has a process."""
    for directory in cgroup_tree(cgroup, inside=inside):
        with contextlib.suppress(FileNotFoundError):
            os.rmdir(directory)


# -- the Docker objects of a cluster whose nodes are containers. `docker` runs that command, and raises its own errors.


def docker_objects(docker: Callable[..., bytes], kind: DockerKind, cluster_id: str, machine: str = "") -> list[str]:
    """Return the names of the objects that have a cluster's ID as their label, optionally those of one machine."""
    if not re.fullmatch(r"[0-9a-f]{32}", cluster_id):
        raise NotOwnedError(Path(f"{kind}s"), f"{cluster_id!r} is not the ID of a cluster")
    labels = [f"{DOCKER_CLUSTER_LABEL}={cluster_id}", *([f"{DOCKER_MACHINE_LABEL}={machine}"] if machine else [])]
    listing = ("--all", "--format={{.Names}}") if kind == "container" else ("--format={{.Name}}",)
    return docker(kind, "ls", *listing, *(f"--filter=label={label}" for label in labels)).decode().split()


def remove_docker_objects(docker: Callable[..., bytes], kind: DockerKind, cluster_id: str, machine: str = "") -> None:
    """Remove what `docker_objects` returns. Docker refuses a volume or a network that another container uses."""
    if names := docker_objects(docker, kind, cluster_id, machine):
        docker(kind, "rm", *(["--force"] if kind == "container" else []), *names)
