"""Read-only detection of container prerequisites: CNI plugins, a static busybox and capabilities.

The results configure containerd, and `kubus doctor` and `kubus up --install-missing` report what is missing.
"""

import os
import re
import struct
from pathlib import Path

from kubus.path_checks import path_exists
from kubus.runtime.system.user_namespace import is_in_user_namespace

CGROUP_ROOT = Path("/sys/fs/cgroup")
# cgroup v2 only: kill the whole container on OOM, and disable swap.
V2_SETTINGS = {"memory.oom.group": "1", "memory.swap.max": "0"}
BUSYBOX_PATHS = ("/bin/busybox", "/usr/bin/busybox", "/usr/sbin/busybox", "/bin/busybox.static")  # also Fedora, Alpine
CNI_BIN_DIRS = ("/opt/cni/bin", "/usr/lib/cni", "/usr/libexec/cni")  # upstream's, Debian's and Fedora's
CNI_PLUGINS = ("bridge", "host-local", "loopback")

CAP_SYS_RESOURCE = 24  # linux/capability.h


def read_text_or_empty(path: Path) -> str:
    """Return the stripped content of a file, or an empty string if the file cannot be read."""
    try:
        return path.read_text().strip()
    except OSError:
        return ""


def cni_search_path() -> list[str]:
    """Return the directories that may contain CNI plugins: those in $CNI_PATH, and then the usual ones."""
    return [*map(os.path.abspath, filter(None, os.environ.get("CNI_PATH", "").split(os.pathsep))), *CNI_BIN_DIRS]


def find_cni_dir() -> str | None:
    """Return the first directory that contains all required CNI plugins."""
    for directory in cni_search_path():
        if all(os.access(os.path.join(directory, plugin), os.X_OK) for plugin in CNI_PLUGINS):
            return directory
    return None


def parse_version(text: str) -> tuple[int, int]:
    """Parse (major, minor) from the output of `containerd --version`. Return (0, 0) if it has no version."""
    return parse_full_version(text)[:2]


def parse_full_version(text: str) -> tuple[int, int, int]:
    found = re.search(r"\bv?(\d+)\.(\d+)\.(\d+)", text)
    return (int(found[1]), int(found[2]), int(found[3])) if found else (0, 0, 0)


def has_capability(number: int, status: str) -> bool:
    """Return whether a process holds a capability, given its /proc/PID/status."""
    for line in status.splitlines():
        if line.startswith("CapEff:"):
            return bool(int(line.split()[1], 16) >> number & 1)
    return False


def may_lower_oom_score() -> bool:
    """Return whether processes may get a negative oom_score_adj. A capability in a user namespace does not allow it."""
    return not is_in_user_namespace() and has_capability(CAP_SYS_RESOURCE, Path("/proc/self/status").read_text())


def can_create_cgroups() -> bool:
    """Return whether this process may create cgroups at the top of the hierarchy."""
    tops = (CGROUP_ROOT, CGROUP_ROOT / "memory", CGROUP_ROOT / "cpu")
    return any(os.access(top / "cgroup.procs", os.W_OK) for top in tops)


def uses_cgroups() -> bool:
    """Return whether Pods get cgroups. OCI runtimes can run containers without them only in a user namespace."""
    return not is_in_user_namespace() or can_create_cgroups()


def find_busybox() -> Path | None:
    """Return the path of a statically linked busybox, or None."""
    for name in BUSYBOX_PATHS:
        path = Path(name)
        if path_exists(path) and is_statically_linked(path.read_bytes()):
            return path
    return None


def is_statically_linked(program: bytes) -> bool:
    """Return whether an ELF file is statically linked (has no PT_INTERP)."""
    if program[:4] != b"\x7fELF" or len(program) < 64:
        return False
    wide, order = program[4] == 2, "<" if program[5] == 1 else ">"
    offset = struct.unpack_from(order + ("Q" if wide else "I"), program, 32 if wide else 28)[0]
    size, count = struct.unpack_from(order + "HH", program, 54 if wide else 42)
    kinds = (struct.unpack_from(order + "I", program, offset + index * size)[0] for index in range(count))
    return 3 not in kinds
