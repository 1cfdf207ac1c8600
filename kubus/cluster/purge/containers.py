"""Finds and terminates the containers of a stopped cluster, which has no kubelet or containerd to ask."""

import contextlib
import os
import re
import signal
import time
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from kubus.api.machine.network import instance_id
from kubus.cluster.purge.leftovers import pids_in_cgroups_of
from kubus.cluster.purge.purge import node_containerd_paths
from kubus.containerd.container_processes import container_pids, read_proc_file
from kubus.node.paths import interruption_marker
from kubus.runtime.supervisor import process
from kubus.runtime.system.mountinfo import MountEntry, mounts_of_process

# The root of a mount from a Pod's directory. Each container has one, but a sandbox has none.
# The root is relative to its file system, so it begins with the UID if the Pods' directories have their own disk.
POD_FILE_MOUNT = re.compile(r".*/([0-9a-f-]{32,36})/(containers/[^/]+/\d+$)?")


class ContainerFiles(NamedTuple):
    pod_dir: Path
    termination_log: Path | None  # None if a volume is mounted in its place

    def describe(self) -> str:
        """Return NAMESPACE/POD/CONTAINER, as far as the names of the files tell."""
        logs = next(self.pod_dir.parents[1].glob(f"logs/pods/*_{self.pod_dir.name}"), self.pod_dir)
        pod = "/".join(logs.name.split("_")[:2])
        return f"{pod}/{self.termination_log.parent.name}" if self.termination_log else pod


class MainProcess(NamedTuple):
    started: int
    pid: int
    files: ContainerFiles


def container_files(table: Iterable[MountEntry], pod_dirs: Mapping[str, Path]) -> ContainerFiles | None:
    """Identify a container by its mounts, or return None for any other process. `pod_dirs` is by UID."""
    matches = (POD_FILE_MOUNT.match(mount.root) for mount in table)
    mounts = [(pod_dirs[match[1]], match[2]) for match in matches if match and match[1] in pod_dirs]
    for pod_dir, log in mounts:
        if log:
            return ContainerFiles(pod_dir, pod_dir / log)
    return ContainerFiles(mounts[0][0], None) if mounts else None


def running_containers(data_dir: Path, *, has_cgroups: bool) -> list[MainProcess]:
    """Return the first process of each container. A container's processes share a mount namespace."""
    data_dir = data_dir.resolve()
    if has_cgroups:
        pids = set(pids_in_cgroups_of(instance_id(data_dir)))
    else:
        pids = {pid for paths in node_containerd_paths(data_dir) for pid in container_pids(paths)}
    pod_dirs = {path.name: path for path in data_dir.glob("nodes/*/pods/*")}
    found = {
        pid: MainProcess(process.start_time(pid), pid, files)
        for pid in pids
        if (files := container_files(mounts_of_process(pid), pod_dirs))
    }
    by_namespace: dict[str, MainProcess] = {}
    for candidate in sorted(each for each in found.values() if _parent_of(each.pid) not in found):
        with contextlib.suppress(OSError):  # it has exited
            by_namespace.setdefault(os.readlink(f"/proc/{candidate.pid}/ns/mnt"), candidate)
    return list(by_namespace.values())


def mark_interrupted(containers: Sequence[MainProcess]) -> None:
    """Tell the next kubelet that these containers did not finish their work. Raises OSError."""
    for container in containers:
        if container.files.termination_log:
            interruption_marker(container.files.termination_log).touch()


def terminate(containers: Sequence[MainProcess], grace_s: float) -> list[MainProcess]:
    """Send SIGTERM, and return the containers that still run after the grace period."""
    deadline = time.monotonic() + grace_s
    signalled = [each for each in containers if process.kill(each.pid, each.started, signal.SIGTERM)]
    return [
        each for each in signalled if not process.wait_for_exit(each.pid, each.started, deadline - time.monotonic())
    ]


def _parent_of(pid: int) -> int:
    return int(read_proc_file(pid, "status").partition(b"\nPPid:")[2].partition(b"\n")[0] or 0)
