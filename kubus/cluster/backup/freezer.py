"""Pauses the Pods that can write to a volume with the cgroup freezer, so that a copy of it is crash-consistent.

Pods are found through their processes' mount tables and not through the API, because containers keep running while the
cluster is stopped. The Pod's cgroup is frozen, not the containers', so a container that restarts is frozen too.

A guard process in a separate session thaws the Pods when the command exits for any reason, including SIGKILL. If the
guard is killed as well, `thaw_all_pods` does it: `kubus up`, the next save and a purge call it.
"""

import contextlib
import errno
import os
import re
import subprocess
import time
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

from kubus.api.machine.volume_store import DISK_IMAGE
from kubus.node import disk_images
from kubus.node.machine import CGROUP_ROOT
from kubus.node.paths import slice_path
from kubus.path_checks import path_exists
from kubus.runtime.system.mountinfo import MountEntry, mounts_of_process, own_mounts

FREEZE_TIMEOUT_S = 30.0  # a process freezes when its current disk write ends; after this the save fails
POLL_INTERVAL_S = 0.01
_POD_CGROUP_PATTERN = re.compile(r"pod[\w-]+|.*-pod\w+\.slice")
_THAW_GUARD_SCRIPT = 'trap "" HUP INT TERM; read -r _; value=$1; shift; for file; do echo "$value" >"$file"; done'


class FreezeError(Exception):
    """A Pod could not be paused. The message is for the user."""


@dataclass(frozen=True, slots=True)
class Freezer:
    """The file names and values that freeze and thaw a cgroup in one cgroup version."""

    root: Path
    file: str
    frozen: str
    thawed: str
    status_file: str
    status_frozen: str  # a line of `status_file` once every process has stopped


def detect_freezer() -> Freezer:
    if path_exists(CGROUP_ROOT / "cgroup.controllers"):
        return Freezer(CGROUP_ROOT, "cgroup.freeze", "1", "0", "cgroup.events", "frozen 1")
    return Freezer(CGROUP_ROOT / "freezer", "freezer.state", "FROZEN", "THAWED", "freezer.state", "FROZEN")


@dataclass(frozen=True, slots=True)
class VolumeGroup:
    """Volumes that must be copied while the same Pods are paused, because a Pod writes to several of them."""

    volumes: frozenset[str]
    pods: frozenset[Path]  # cgroups


def can_write_volume(pod_mounts: Iterable[MountEntry], host_mounts: list[MountEntry], volume: Path) -> bool:
    """Return whether a Pod has a writable mount of the volume, of a subPath in it, or of a directory above it."""
    above = [mount for mount in reversed(host_mounts) if volume.is_relative_to(mount.point)]
    holder = max(above, key=lambda mount: len(mount.point), default=None)
    if holder is None:
        return False
    location = PurePosixPath(holder.root) / volume.relative_to(holder.point)
    return any(
        location.is_relative_to(mount.root) or PurePosixPath(mount.root).is_relative_to(location)
        for mount in pod_mounts
        if mount.is_writable and mount.device == holder.device
    )


def group_volumes_by_shared_pods(writers: dict[str, frozenset[Path]]) -> list[VolumeGroup]:
    """Partition volumes, given the Pods that write to each, so that all volumes of a Pod are in one group."""
    groups: list[VolumeGroup] = []
    for name, pods in writers.items():
        related = [group for group in groups if group.pods & pods]
        volumes = frozenset([name]).union(*(group.volumes for group in related))
        groups = [group for group in groups if group not in related]
        groups.append(VolumeGroup(volumes, pods.union(*(group.pods for group in related))))
    return groups


def find_writing_pods(instance: str, directory: Path, volumes: Iterable[str]) -> dict[str, frozenset[Path]]:
    """Return the cgroups of the Pods that can write to each of the volumes in `directory`."""
    pods = {pod: _mounts_of_pod(pod) for pod in _pod_cgroups(detect_freezer(), instance)}
    host = own_mounts()
    paths = {name: Path(os.path.realpath(directory / name)) for name in volumes}
    devices = {name: disk_images.device_number(path / DISK_IMAGE) for name, path in paths.items()}
    return {
        name: frozenset(
            pod
            for pod, mounts in pods.items()
            if can_write_volume(mounts, host, path) or any(mount.device == devices[name] for mount in mounts)
        )
        for name, path in paths.items()
    }


def _pod_cgroups(freezer: Freezer, instance: str) -> list[Path]:
    tops = (f"kubus-{instance}", slice_path([f"kubus-{instance}"]).strip("/"))
    found: list[Path] = []
    for top in tops:
        for directory, children, _ in os.walk(freezer.root / top):
            # A node may be called "pod1"; its cgroup is directly below the top.
            pods = [name for name in children if _POD_CGROUP_PATTERN.fullmatch(name) and Path(directory).name != top]
            found += [Path(directory, name) for name in pods]
            children[:] = [name for name in children if name not in pods]
    return found


def _mounts_of_pod(pod: Path) -> set[MountEntry]:
    pids = {
        pid for directory, _, _ in os.walk(pod) for pid in _read_kernel_file(Path(directory, "cgroup.procs")).split()
    }
    return {mount for pid in pids for mount in mounts_of_process(int(pid))}


def _read_kernel_file(path: Path) -> str:
    """Return the content of a cgroup's file, or an empty string if the cgroup no longer exists."""
    try:
        return path.read_text(errors="surrogateescape")
    except OSError as error:
        if error.errno not in (errno.ENOENT, errno.ESRCH, errno.EINVAL, errno.ENODEV, errno.EOPNOTSUPP):
            raise
        return ""


@contextlib.contextmanager
def freeze_pods(pods: Collection[Path]) -> Iterator[None]:
    """Pause Pods for the duration of the block. Raises FreezeError."""
    if not pods:
        yield
        return
    freezer = detect_freezer()
    guard = subprocess.Popen(
        ["/bin/sh", "-c", _THAW_GUARD_SCRIPT, "kubus-thaw", freezer.thawed, *(str(pod / freezer.file) for pod in pods)],
        stdin=subprocess.PIPE,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        start_new_session=True,
    )
    try:
        _freeze_cgroups(freezer, pods)
        yield
    finally:
        guard.communicate()
        _thaw_cgroups(freezer, pods)  # in case the guard was killed


def _freeze_cgroups(freezer: Freezer, pods: Collection[Path]) -> None:
    deadline = time.monotonic() + FREEZE_TIMEOUT_S
    running = list(pods)
    while True:
        for pod in running:  # cgroup v1 may need the request again for a process that forked meanwhile
            try:
                _write_cgroup_file(pod / freezer.file, freezer.frozen)
            except OSError as error:
                raise FreezeError(f"cannot freeze {pod}: {error.strerror}") from error
        statuses = {pod: _read_kernel_file(pod / freezer.status_file).splitlines() for pod in running}
        running = [pod for pod, lines in statuses.items() if lines and freezer.status_frozen not in lines]
        if not running:
            return
        if time.monotonic() > deadline:
            raise FreezeError(f"{running[0]} did not freeze within {FREEZE_TIMEOUT_S:g} s; stop that Pod and try again")
        time.sleep(POLL_INTERVAL_S)


def _thaw_cgroups(freezer: Freezer, pods: Iterable[Path]) -> None:
    for pod in pods:
        if _read_kernel_file(pod / freezer.file).strip() not in ("", freezer.thawed):
            _write_cgroup_file(pod / freezer.file, freezer.thawed)


def _write_cgroup_file(path: Path, value: str) -> None:
    try:
        with open(path, "r+") as file:
            file.write(value)
    except OSError as error:
        if error.errno not in (errno.ENOENT, errno.ENODEV):  # the Pod has been removed
            raise


def thaw_all_pods(instance: str) -> None:
    """Resume every Pod of a cluster that was paused with the cgroup freezer. Raises OSError."""
    freezer = detect_freezer()
    _thaw_cgroups(freezer, _pod_cgroups(freezer, instance))
