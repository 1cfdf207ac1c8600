"""Finds and terminates the containers of a stopped cluster, which has no kubelet or containerd to ask."""

import contextlib
import os
import re
import signal
import time
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from kubus.api.machine.network import instance_id
from kubus.cluster.purge.leftovers import pids_in_cgroups_of
from kubus.cluster.purge.purge import node_containerd_paths
from kubus.containerd.container_processes import container_pids, read_proc_file
from kubus.runtime.supervisor import process

# A line of mountinfo whose source is in a Pod's directory. Each container has one, but a sandbox has none.
POD_FILE_MOUNT = re.compile(rb"^(?:\S+ ){3}\S*/pods/[0-9a-f-]{32,36}/", re.MULTILINE)


class MainProcess(NamedTuple):
    started: int
    pid: int


def running_containers(data_dir: Path, *, has_cgroups: bool) -> list[MainProcess]:
    """Return the first process of each container. A container's processes share a mount namespace."""
    data_dir = data_dir.resolve()
    if has_cgroups:
        pids = set(pids_in_cgroups_of(instance_id(data_dir)))
    else:
        pids = {pid for paths in node_containerd_paths(data_dir) for pid in container_pids(paths)}
    pids = {pid for pid in pids if POD_FILE_MOUNT.search(read_proc_file(pid, "mountinfo"))}
    by_namespace: dict[str, MainProcess] = {}
    for candidate in sorted(MainProcess(process.start_time(pid), pid) for pid in pids if _parent_of(pid) not in pids):
        with contextlib.suppress(OSError):  # it has exited
            by_namespace.setdefault(os.readlink(f"/proc/{candidate.pid}/ns/mnt"), candidate)
    return list(by_namespace.values())


def terminate(containers: Sequence[MainProcess], grace_s: float) -> int:
    """Send SIGTERM, and return how many containers still run after the grace period."""
    deadline = time.monotonic() + grace_s
    signalled = [each for each in containers if process.kill(each.pid, each.started, signal.SIGTERM)]
    return sum(not process.wait_for_exit(each.pid, each.started, deadline - time.monotonic()) for each in signalled)


def _parent_of(pid: int) -> int:
    return int(read_proc_file(pid, "status").partition(b"\nPPid:")[2].partition(b"\n")[0] or 0)
