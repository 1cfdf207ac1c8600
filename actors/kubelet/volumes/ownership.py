"""Application of a Pod's fsGroup to a volume with existing files, once, when the volume is mounted for the Pod.

Applications change modes afterwards and depend on them. For example, PostgreSQL stops if its data directory becomes
group-writable. A Pod update or a kubelet restart must therefore not apply fsGroup again. As in Kubernetes, a second Pod
does not apply it while the first still uses the volume. Callers use a thread, because large volumes are slow.
"""

import os
import stat
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from kubus.actors.kubelet.node.paths import KubeletPaths
from kubus.path_checks import path_exists
from kubus.runtime import environment
from kubus.runtime.system.files import sync_directory

READ_MODE_BITS, READ_WRITE_MODE_BITS, EXECUTE_MODE_BITS = 0o440, 0o660, 0o110  # for owner and group, as in Kubernetes
ON_ROOT_MISMATCH = "OnRootMismatch"
FIRST_REPORT_AFTER_S, REPORT_INTERVAL_S = 30.0, 60.0  # as in Kubernetes
POLICY_DOCUMENTATION = (
    "https://kubernetes.io/docs/tasks/configure-pod-container/security-context/"
    "#configure-volume-permission-and-ownership-change-policy-for-pods"
)


@dataclass(frozen=True, slots=True)
class Progress:
    """Receives the messages about a slow change of ownership. `report` is called in the thread of the change."""

    pod_uid: str
    report: Callable[[str], None]
    monotonic: Callable[[], float] = environment.monotonic

    def counter(self, root: Path) -> Callable[[], None]:
        """Return a function to call after each file of a volume."""
        _, uid, rest = str(root).partition(self.pod_uid)
        subject = f"Setting volume ownership for {uid + rest or root}"
        count, due_s, is_first = 0, self.monotonic() + FIRST_REPORT_AFTER_S, True

        def count_file() -> None:
            nonlocal count, due_s, is_first
            count += 1
            if (now_s := self.monotonic()) >= due_s:
                slow = f" is taking longer than expected, consider using {ON_ROOT_MISMATCH} - {POLICY_DOCUMENTATION}"
                self.report(subject + (slow if is_first else f", processed {count} files."))
                due_s, is_first = now_s + REPORT_INTERVAL_S, False

        return count_file


def apply_fs_group_on_first_mount(
    paths: KubeletPaths,
    uid: str,
    volume: str,
    root: Path,
    group: int | None,
    policy: str,
    progress: Progress | None = None,
) -> str:
    """Record that a Pod uses a PersistentVolume, and apply its fsGroup if this is the first mount.

    Return a warning if the volume keeps a different group; else an empty string.
    """
    record, warning = paths.volume_in_use_marker_file(uid, volume), ""
    if path_exists(record):
        return ""
    # A kubelet of an earlier release wrote no record, but it mounted all volumes before it created a container.
    if group is not None and not path_exists(paths.containers(uid)):
        users = paths.volume_in_use_marker_files(volume)
        if not any(user.is_relative_to(paths.root) for user in users):
            # The record of another node on this machine can outlive that node, so it must not block a new group.
            # The path of a local PersistentVolume can be a symbolic link, which the mount follows too.
            set_volume_ownership(root.resolve(), group, ON_ROOT_MISMATCH if users else policy, progress=progress)
            sync_directory(root)  # commits the journal, so that a power loss cannot undo what the record says
        elif (present := root.stat().st_gid) != group:
            warning = (
                f"fsGroup {group} was not applied, because another Pod uses the volume, which has group {present}. "
                "To apply it, stop the other Pods and recreate this one"
            )
    record.parent.mkdir(parents=True, exist_ok=True)
    record.touch()
    return warning


def set_volume_ownership(
    root: Path, group: int, policy: str = "Always", readonly: bool = False, progress: Progress | None = None
) -> None:
    """Recursively set a directory tree's group and grant it read and write access. Symlinks are not followed."""
    if policy == ON_ROOT_MISMATCH and _has_group_access(root, group, readonly):
        return
    count_file = progress and progress.counter(root)
    for directory, names, files in os.walk(root, topdown=False):
        for name in (*files, *names):
            _set_group(Path(directory) / name, group, readonly)
            if count_file:
                count_file()
    _set_group(root, group, readonly)  # last, so that OnRootMismatch repeats an interrupted run


def _has_group_access(root: Path, group: int, readonly: bool) -> bool:
    found = root.stat()
    wanted = _required_mode_bits(found.st_mode, readonly)
    return found.st_gid == group and found.st_mode & wanted == wanted


def _set_group(path: Path, group: int, readonly: bool) -> None:
    found = path.lstat()
    if stat.S_ISLNK(found.st_mode):
        os.chown(path, -1, group, follow_symlinks=False)
        return
    wanted = found.st_mode & 0o7777 | _required_mode_bits(found.st_mode, readonly)
    if found.st_gid != group:
        os.chown(path, -1, group)
    if found.st_mode & 0o7777 != wanted or found.st_gid != group:  # chown clears the set-gid bit
        path.chmod(wanted)


def _required_mode_bits(mode: int, readonly: bool) -> int:
    bits = READ_MODE_BITS if readonly else READ_WRITE_MODE_BITS
    return bits | stat.S_ISGID | EXECUTE_MODE_BITS if stat.S_ISDIR(mode) else bits
