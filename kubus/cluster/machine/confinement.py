"""Detects and works around the restrictions that apply to root inside a container or under `ip netns exec`."""

import os
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

from kubus.node.machine import CGROUP_ROOT, can_create_cgroups, has_capability, uses_cgroups
from kubus.path_checks import path_exists
from kubus.runtime.linux import libc

REQUIRED_CAPABILITIES = {21: "CAP_SYS_ADMIN", 12: "CAP_NET_ADMIN"}  # linux/capability.h
NETWORK_SYSCTL = Path("/proc/sys/net/ipv4/ip_forward")
PRIVILEGED_ADVICE = "if this is a container, start it with `--privileged`"


def describe_missing_privileges() -> str:
    """Return why root cannot run containers here and what to change, or an empty string."""
    status = Path("/proc/self/status").read_text()
    missing = [name for number, name in REQUIRED_CAPABILITIES.items() if not has_capability(number, status)]
    if missing:
        return f"real nodes need {' and '.join(missing)}, which this process lacks; {PRIVILEGED_ADVICE}"
    if directory := read_only_kernel_directory():
        return f"real nodes need to write to {directory}, which is read-only; {PRIVILEGED_ADVICE}"
    if uses_cgroups() and not _has_cgroup_mounts(Path("/")):
        return f"real nodes need cgroups, but none are mounted at {CGROUP_ROOT}"
    return ""


def read_only_kernel_directory() -> str:
    """Return the sysctl or cgroup directory that is read-only even for root, or "" if both are writable."""
    if not os.access(NETWORK_SYSCTL, os.W_OK):
        return "/proc/sys"
    is_read_only = uses_cgroups() and _has_cgroup_mounts(Path("/")) and not can_create_cgroups()
    return str(CGROUP_ROOT) if is_read_only else ""


def prepare_cgroups(report: Callable[[str], None], progress: Callable[[str], None]) -> None:
    """Make sure that Pods can get cgroups, or report that they run without. Raises OSError.

    With cgroup v2, the root cgroup of a container cannot enable controllers for its children while it has processes.
    """
    from kubus.cluster.rootless import delegation

    is_container = path_exists(CGROUP_ROOT / "cgroup.type")  # the host's root cgroup has no such file
    if not uses_cgroups():
        reason = delegation.why_limits_unavailable() or "the cluster has no cgroup"
        report(f"CPU and memory limits are not enforced, and Pods have no resource metrics: {reason}.")
    elif is_container and (CGROUP_ROOT / "cgroup.procs").read_text().strip():
        delegation.enable_controllers_for_children(CGROUP_ROOT)
        progress(
            f"Moved this container's processes to the cgroup /{delegation.PROCESSES_CGROUP}, so that Pods get limits."
        )


def undo_ip_netns_mounts(data_dir: Path) -> None:
    """After `ip netns exec`, return to the mount namespace of its caller, and stay in the network namespace.

    That command creates a mount namespace without cgroups. Mounting them again would not suffice, because each later
    command gets another mount namespace and would not see the mounts of the containers. As a result, the files that
    the command mounts from /etc/netns have no effect. Raises OSError.
    """
    if sys.platform != "linux" or os.geteuid() != 0 or _has_cgroup_mounts(Path("/")):
        return
    caller = next((process for process in _ancestors() if _is_caller_of_ip_netns(process, data_dir)), None)
    if caller is None:
        return
    working_directory = os.getcwd()
    with open(caller / "ns/mnt", "rb") as namespace:
        libc.setns(namespace.fileno(), namespace.name)
    os.chdir(working_directory)


def _has_cgroup_mounts(root: Path) -> bool:
    return any((root / CGROUP_ROOT.relative_to("/")).glob("*"))


def _ancestors() -> Iterator[Path]:
    """Yield the /proc directories of this process's parent, its parent, and so on."""
    pid = os.getppid()
    while pid:
        yield Path(f"/proc/{pid}")
        try:
            pid = int(Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()[1])
        except FileNotFoundError:  # that ancestor has exited
            return


def _is_caller_of_ip_netns(process: Path, data_dir: Path) -> bool:
    """Return whether a process appears to be the one that started this process through `ip netns exec`."""
    existing = next(path for path in (data_dir.resolve(), *data_dir.resolve().parents) if path_exists(path))
    paths = (Path("/"), Path.cwd(), existing, Path(__file__).resolve())
    try:
        return (
            not os.path.samefile(process / "ns/net", "/proc/self/ns/net")
            and _has_cgroup_mounts(process / "root")
            and all(path.samefile(process / "root" / path.relative_to("/")) for path in paths)
        )
    except OSError:  # the process has exited, or lacks one of the paths
        return False
