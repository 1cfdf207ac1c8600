"""Finds the processes of a node's containers without using cgroups, because a rootless cluster may have none.

A container's process has one of the node's containerd snapshots as its root directory. This holds even if the
container's shim has died. A process that has changed its root directory is not found, but it dies with the first
process of its container.
"""

import contextlib
import os
import signal
from collections.abc import Collection, Mapping

from kubus.containerd.paths import ContainerdPaths
from kubus.runtime.system.mountinfo import mounts_of_process
from kubus.runtime.system.node_init import read_record

NATIVE_SNAPSHOTS_GLOB = "io.containerd.snapshotter.v1.native/snapshots/*"


def container_pids(paths: ContainerdPaths, pod_uids: Collection[str] | None = None) -> list[int]:
    """Return the PIDs of the processes in a node's containers, optionally only for the Pods in `pod_uids`."""
    upper_directory = f"upperdir={paths.root}/"
    native_snapshots = {identity for path in paths.root.glob(NATIVE_SNAPSHOTS_GLOB) if (identity := _inode_id(path))}
    init = read_record(paths.init_record)
    max_depth = 2 if init is not None and init.is_private else 1
    found = []
    for pid in (int(name) for name in os.listdir("/proc") if name.isdigit()):
        is_overlay_snapshot = upper_directory in _root_overlay_options(pid)
        if not is_overlay_snapshot and not (native_snapshots and _inode_id(f"/proc/{pid}/root") in native_snapshots):
            continue
        # Kubus in a container may use the same paths, and this process may itself run in a Pod of another cluster.
        if pid_namespace_depth(pid) > max_depth or _inode_id(f"/proc/{pid}/root") == _inode_id("/"):
            continue
        if pod_uids is None or any(mounts_of_process(pid, containing=f"/{uid}/") for uid in pod_uids):
            found.append(pid)
    return found


def kill_by_snapshot(paths: ContainerdPaths, snapshots: Mapping[str, str]) -> dict[str, list[int]]:
    """Kill the processes of a node's containers, and return their PIDs by container ID.

    `snapshots` has the writable directory of each container's snapshot. Call this inside the node.
    """
    own = {owner: directory for owner, directory in snapshots.items() if directory.startswith(f"{paths.root}/")}
    # A container's mount table is read only once. Those of other users' processes are not accessible.
    owner_by_root = {_inode_id(directory): owner for owner, directory in own.items()} | {None: "", _inode_id("/"): ""}
    killed: dict[str, list[int]] = {}
    for pid in (int(name) for name in os.listdir("/proc") if name.isdigit()):
        root = _inode_id(f"/proc/{pid}/root")
        if root not in owner_by_root and (options := _root_overlay_options(pid)):
            owner_by_root[root] = next((owner for owner in own if f"upperdir={own[owner]}," in options), "")
        if (owner := owner_by_root.get(root)) and pid_namespace_depth(pid) <= 1:  # a nested Kubus has the same paths
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
                killed.setdefault(owner, []).append(pid)
    return killed


def _root_overlay_options(pid: int) -> str:
    try:
        overlays = mounts_of_process(pid, containing="upperdir=")
    except PermissionError:  # /proc hides the processes of other users
        return ""
    return ",".join(mount.file_system_options for mount in overlays if mount.point == "/")


def pid_namespace_depth(pid: int) -> int:
    """Return how many PID namespaces a process is nested below this process: 0 for none, 1 in a container."""
    ids = read_proc_file(pid, "status").partition(b"\nNSpid:")[2].partition(b"\n")[0]
    return max(0, len(ids.split()) - 1)


def shares_user_namespace(pid: int) -> bool:
    return _inode_id(f"/proc/{pid}/ns/user") == _inode_id("/proc/self/ns/user")


def read_proc_file(pid: int, name: str) -> bytes:
    with contextlib.suppress(OSError), open(f"/proc/{pid}/{name}", "rb") as file:
        return file.read()
    return b""  # the process has exited


def _inode_id(path: os.PathLike[str] | str) -> tuple[int, int] | None:
    try:
        status = os.stat(path)
    except OSError:  # the path no longer exists, or belongs to another user's process
        return None
    return status.st_dev, status.st_ino
