"""The rules for hostPath and local volumes in a node that has its own root directory.

Such a node still has the machine's devices and kernel settings, and the machine's files at its `mounts`.
"""

import os
from pathlib import Path

from kubus.actors.kubelet.runtime.runtime import Mount
from kubus.node.standard_paths import KERNEL_PATHS
from kubus.runtime.system import deletion

ROOT = Path("/")
SHARED_MEMORY_PATH = Path("/dev/shm")  # the node's own


def is_kernel_path(path: Path) -> bool:
    """Return whether only a privileged container may write to a path."""
    real = Path(os.path.realpath(path))
    return any(map(real.is_relative_to, KERNEL_PATHS)) and not real.is_relative_to(SHARED_MEMORY_PATH)


def read_only_kernel_mounts(source: Path, volume: Mount) -> list[Mount]:
    """Return the mounts that protect the kernel's paths below a volume of an unprivileged container."""
    if Path(os.path.realpath(source)) != ROOT:
        return []
    return [Mount(path, volume.container_path.rstrip("/") + path, True, volume.propagation) for path in KERNEL_PATHS]


def remove_volume(path: Path, *, inside: Path) -> None:
    """Delete a volume unless it has files of the machine. Raises OSError."""
    target = deletion.check_owned(path, inside=inside)
    if not set(target.parents[:-1]).isdisjoint(deletion.mounts_below(ROOT)):
        raise deletion.NotOwnedError(path, "it is mounted from the machine")
    deletion.remove_tree(path, inside=inside)
