"""Creates the cgroup of a rootless cluster in the cgroup v2 subtree that is delegated to the user.

The cluster's cgroup becomes the root of its cgroup namespace, so the kubelet and containerd use the same paths as they
do for root. A cgroup with processes cannot enable controllers for its children. The cluster's own processes therefore
run in a child cgroup. The same applies to the root cgroup of a container.
"""

import contextlib
import errno
import os
import pwd
import shlex
import subprocess
import time
from pathlib import Path

from kubus.node.machine import CGROUP_ROOT
from kubus.path_checks import path_exists
from kubus.runtime.system import deletion
from kubus.runtime.system.command import find_program

REQUIRED_CONTROLLERS = ("cpu", "memory", "pids")  # OCI runtimes fail if a Pod's limit has no controller
PROCESSES_CGROUP = "init"  # the child cgroup for processes that are not in a Pod
SYSTEMD_TIMEOUT_S = 5.0  # until systemd has moved a process; it normally takes milliseconds
POLL_INTERVAL_S = 0.01
MAX_MOVE_PASSES = 10  # a process may fork, or enter through `docker exec`, while the others are being moved
LINGER_DIR = Path("/var/lib/systemd/linger")  # has a file for each user whose systemd instance outlives their sessions
SYSTEMD_MANAGER = ("org.freedesktop.systemd1", "/org/freedesktop/systemd1", "org.freedesktop.systemd1.Manager")
ALLOW_VARIABLE = "KUBUS_ALLOW_NO_CGROUPS"


def allows_no_cgroups() -> bool:
    return os.environ.get(ALLOW_VARIABLE) == "1"


def refusal_without_limits(reason: str) -> str:
    """Return why a cluster that cannot enforce resource limits may not start, or "" if it can or the user allows it."""
    if not reason or allows_no_cgroups():
        return ""
    return (
        f"the CPU and memory limits of Pods cannot be enforced: {reason}. Delegate the cgroup v2 controllers "
        f"{', '.join(REQUIRED_CONTROLLERS)} to this user, or set {ALLOW_VARIABLE}=1 to run Pods without limits"
    )


def why_limits_unavailable() -> str:
    """Return why this user cannot enforce resource limits, or an empty string."""
    if not path_exists(CGROUP_ROOT / "cgroup.controllers"):
        return "this machine does not use cgroup v2"
    subtree = _delegated_subtree()
    if subtree is None:
        return "no cgroup is delegated to this user"
    available = (subtree / "cgroup.controllers").read_text().split()
    missing = [name for name in REQUIRED_CONTROLLERS if name not in available]
    return f"these cgroup controllers are not delegated to this user: {', '.join(missing)}" if missing else ""


def _delegated_subtree() -> Path | None:
    """Return the cgroup of the user's systemd instance, or else the topmost writable cgroup above this process."""
    own = _own_cgroup()
    above = [path for path in (*reversed(own.parents), own) if path.is_relative_to(CGROUP_ROOT)]
    candidates = (*CGROUP_ROOT.glob("user.slice/user-*.slice/user@*.service"), *above)
    return next((path for path in candidates if os.access(path / "cgroup.procs", os.W_OK)), None)


def _own_cgroup() -> Path:
    lines = Path("/proc/self/cgroup").read_text().splitlines()
    return CGROUP_ROOT / next((line.removeprefix("0::/") for line in lines if line.startswith("0::/")), "")


def create_and_join_cgroup(instance: str) -> Path:
    """Create a cluster's cgroup, move this process into it, and return its path. Raises OSError."""
    subtree = _delegated_subtree()
    assert subtree is not None, "`why_limits_unavailable` must be called first"
    _enable_controllers(subtree)
    cgroup = subtree / f"kubus-{instance}"
    cgroup.mkdir(exist_ok=True)
    try:
        join(cgroup)
    except OSError:
        cgroup.rmdir()
        raise
    return cgroup


def logout_notice(cgroup: Path) -> str:
    """Return a notice if systemd kills a cluster's cgroup when the user's last session ends, or an empty string."""
    if not cgroup.parent.match("user@*.service"):
        return ""
    user = pwd.getpwuid(os.getuid()).pw_name  # systemd starts an instance only for a user with a name
    if os.path.exists(LINGER_DIR / user):
        return ""
    return (
        "systemd will stop this cluster and its containers when you log out. To keep them running, run "
        f"`sudo loginctl enable-linger {shlex.quote(user)}`."
    )


def join(cgroup: Path) -> None:
    """Move this process into a cgroup of the delegated subtree. Raises OSError.

    A login session is outside that subtree, and only systemd may move a process across the boundary.
    """
    with contextlib.suppress(PermissionError):
        (cgroup / "cgroup.procs").write_text("0")
        return
    session = _own_cgroup()
    _start_systemd_scope()
    deadline = time.monotonic() + SYSTEMD_TIMEOUT_S
    while _own_cgroup() == session and time.monotonic() < deadline:
        time.sleep(POLL_INTERVAL_S)
    (cgroup / "cgroup.procs").write_text("0")


def _start_systemd_scope() -> None:
    """Make the user's systemd instance move this process into a new scope unit. Raises OSError."""
    program, pid = find_program("busctl"), str(os.getpid())
    if program is None:
        raise OSError("busctl is not installed")
    call = ("StartTransientUnit", "ssa(sv)a(sa(sv))", f"kubus-{pid}.scope", "fail", "1", "PIDs", "au", "1", pid, "0")
    command = [program, "--user", f"--timeout={SYSTEMD_TIMEOUT_S:g}", "call", *SYSTEMD_MANAGER, *call]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode:
        raise OSError(f"the user's systemd instance did not create a scope: {done.stderr.strip()}")


def enable_controllers_for_children(cgroup: Path) -> None:
    """Move a cgroup's processes into a child cgroup, and enable its controllers for its children. Raises OSError."""
    child = cgroup / PROCESSES_CGROUP
    child.mkdir(exist_ok=True)
    for passes_left in reversed(range(MAX_MOVE_PASSES)):
        for pid in (cgroup / "cgroup.procs").read_text().split():
            with contextlib.suppress(ProcessLookupError):
                (child / "cgroup.procs").write_text(pid)
        try:
            _enable_controllers(cgroup)
            return
        except OSError as error:
            if error.errno != errno.EBUSY or not passes_left:
                raise


def _enable_controllers(cgroup: Path) -> None:
    available = set((cgroup / "cgroup.controllers").read_text().split())
    enabled = set((cgroup / "cgroup.subtree_control").read_text().split())
    # Only memory is refused while the cgroup has a process. The others would turn it into a threaded cgroup.
    for name in sorted(available.intersection(REQUIRED_CONTROLLERS) - enabled, key=lambda name: name != "memory"):
        (cgroup / "cgroup.subtree_control").write_text(f"+{name}")


def remove(instance: str) -> None:
    """Remove a cluster's cgroup, whose processes must have exited. Raises OSError."""
    name = f"kubus-{instance}"
    subtree = _delegated_subtree() if path_exists(CGROUP_ROOT / "cgroup.controllers") else None
    if subtree is None:
        return
    deletion.remove_cgroup(subtree / name, inside=subtree / name)
