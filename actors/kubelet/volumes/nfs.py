"""NFS volumes, which the machine's `mount.nfs` mounts in each Pod's directory.

Any access to a share, even a `stat` of its mount point, blocks for as long as its server hangs. The kubelet therefore
learns what is mounted from the mount table, and leaves requests to the server to programs that it can kill. The only
exception is the preparation of a container's mounts, which has a thread of its own.

The kubelet reports no usage statistics for a share. A process with unwritten data may be unable to exit until its
server returns. If its Pod also writes to a local volume, a snapshot with volumes fails, because it cannot pause that
Pod.
"""

import asyncio
import os
import threading
from collections.abc import Callable
from concurrent.futures import Future
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

from kubus.actors.kubelet.environment.downward import ConfigError
from kubus.path_checks import is_directory, is_regular_file
from kubus.runtime.offload import run_to_completion
from kubus.runtime.system import command, deletion
from kubus.runtime.system.user_namespace import is_rootless

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import NFSVolumeSource


PLUGIN_NAME = "nfs"
MOUNT_PROGRAM = "mount.nfs"
KERNEL_FILE_SYSTEMS = Path("/proc/filesystems")
KERNEL_MODULES = Path("/lib/modules")
MOUNT_TIMEOUT_S = 60.0  # enough for a NAS to spin up its disks; the Pod then gets an Event, and the mount is retried
RESPONSE_TIMEOUT_S = 10.0  # after this, a container's start is postponed with an Event
# The last two imply the first three.
RESTRICTIVE_OPTIONS = frozenset({"noexec", "nosuid", "nodev", "nosymfollow", "user", "users"})


@dataclass(frozen=True, slots=True)
class Share:
    server: str
    path: str
    options: tuple[str, ...] = ()

    def __str__(self) -> str:
        is_bare_ipv6 = ":" in self.server and not self.server.startswith("[")
        return f"[{self.server}]:{self.path}" if is_bare_ipv6 else f"{self.server}:{self.path}"


def share_of(source: NFSVolumeSource, options: tuple[str, ...] = ()) -> Share:
    return Share(source["server"], source["path"], options)


async def mount(share: Share, target: Path) -> None:
    """Mount a share unless it is mounted. Raises ConfigError or OSError."""
    if deletion.is_mount_point(target):
        return
    # The last of two conflicting options applies. The kubelet retries by itself, and reports each failure. With `bg`,
    # the program would succeed without a mount.
    options = ",".join(("retry=0", *share.options, "fg"))
    if share.server.startswith("-") or "\0" in f"{share}{options}":
        raise ConfigError(f"the server, the path or an option of the NFS share {str(share)!r} is invalid")
    if is_rootless():
        raise ConfigError("only root can mount NFS; run Kubus as root, or use a mounted share as a hostPath volume")
    if command.find_program(MOUNT_PROGRAM) is None:
        raise ConfigError(f"mount failed: {MOUNT_PROGRAM} is not installed; install nfs-common or nfs-utils")
    target.mkdir(mode=0o750, parents=True, exist_ok=True)
    try:
        # With -n, the program writes no record of the mount, which only `umount.nfs` would remove.
        await command.run(MOUNT_PROGRAM, str(share), str(target), "-n", "-o", options, deadline_s=MOUNT_TIMEOUT_S)
    except command.CommandError as error:
        raise ConfigError("; ".join([f"mount failed: {error}", *likely_causes(share)])) from error
    _check_mounted(share, target)


def likely_causes(share: Share) -> list[str]:
    """Return what may explain a failed mount, but is missing from the program's message."""
    causes = [] if has_kernel_client() else ["this machine's kernel has no NFS client, or cannot find its module"]
    if "svc" in share.server.split(".")[2:3]:
        causes.append("the machine resolves the server's name, so use the Service's cluster IP instead")
    return causes


def has_kernel_client() -> bool:
    """A module that can be loaded counts, because a mount can fail before it needs one, as for an unknown host."""
    if "nfs" in KERNEL_FILE_SYSTEMS.read_text().split():
        return True
    index = KERNEL_MODULES / os.uname().release / "modules.dep"
    return is_regular_file(index) and "/nfs.ko" in index.read_text()


async def check_usable(share: Share, target: Path) -> None:
    """Raise ConfigError unless a share is mounted and its server responds."""
    _check_mounted(share, target)
    try:
        await command.run("stat", "-f", str(target), deadline_s=RESPONSE_TIMEOUT_S)  # statfs(2) is never cached
    except command.CommandError as error:
        raise ConfigError(f"the NFS share {share} is unavailable: {error}") from error


def _check_mounted(share: Share, target: Path) -> None:
    if not deletion.is_mount_point(target):  # a container would write to the empty directory
        raise ConfigError(f"the NFS share {share} is not mounted")


def remove_mount_points(directory: Path) -> None:
    """Remove the empty mount points of a Pod's unmounted shares. Raises OSError.

    This must precede the deletion of the Pod's directory, because a `mount.nfs` that an earlier kubelet started can
    succeed at any moment. `rmdir` fails if it has, and otherwise makes it fail.
    """
    for name in os.listdir(directory) if is_directory(directory) else ():
        os.rmdir(directory / name)


async def run_in_own_thread[T](do: Callable[..., T], *args: Any) -> T:
    """Call a function that a share can block indefinitely. It takes none of the few shared threads."""
    result: Future[T] = Future()

    def work() -> None:
        try:
            result.set_result(do(*args))
        except BaseException as error:  # noqa: BLE001 - the caller gets it
            result.set_exception(error)

    result.set_running_or_notify_cancel()
    threading.Thread(target=work, daemon=True).start()
    return await run_to_completion(asyncio.wrap_future(result))
