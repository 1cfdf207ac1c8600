"""Selects the snapshotter of a node's containerd, and records the choice for containerd's other clients.

The `overlayfs` snapshotter cannot work on every file system. In particular, it cannot work on overlayfs itself, which
is the root file system of most containers. The `native` snapshotter works everywhere, but it copies the whole image for
each container.
"""

import tempfile
from pathlib import Path

from kubus.containerd.paths import ContainerdPaths
from kubus.node import mounting
from kubus.runtime.system import deletion
from kubus.runtime.system.files import write_if_changed

OVERLAYFS, NATIVE = "overlayfs", "native"
RECORD_FILE = "snapshotter"  # in the directory of containerd's socket


def can_mount_overlay_in(directory: Path) -> bool:
    """Return whether a directory can hold the writable layer of an overlay mount."""
    with tempfile.TemporaryDirectory(prefix="overlay-trial-", dir=directory) as trial:
        lower, upper, work, merged = (Path(trial, name) for name in ("lower", "upper", "work", "merged"))
        for path in (lower, upper, work, merged):
            path.mkdir()
        # Without `volatile`, which needs Linux 5.10, the unmount waits until the whole file system is synced.
        for more in (["volatile"], []):
            try:
                mounting.mount_writable_overlay([str(lower)], ["upperdir=../upper", "workdir=../work", *more], merged)
            except OSError:
                continue
            is_writable = not mounting.is_readonly(merged)
            deletion.unmount(merged, inside=Path(trial))
            return is_writable
    return False


def choose_snapshotter(root: Path) -> str:
    """Return the best snapshotter that works in containerd's root directory."""
    return OVERLAYFS if can_mount_overlay_in(root) else NATIVE


def choose_and_save_snapshotter(paths: ContainerdPaths) -> str:
    name = choose_snapshotter(paths.root)
    write_if_changed(paths.socket.with_name(RECORD_FILE), name)
    return name


def recorded_snapshotter(socket: Path) -> str:
    """Return the snapshotter of the containerd that listens on `socket`, or the default if none is recorded."""
    try:
        return socket.with_name(RECORD_FILE).read_text()
    except FileNotFoundError:
        return OVERLAYFS
