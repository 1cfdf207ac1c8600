"""Cleanup of the directories, containerd leases and cgroups that killed image builds leave behind.

Each resource is named after the process that created it, so the next build can recognize stale ones. A build's
container and mounts disappear with its process.
"""

import contextlib
import fcntl
import os
import tempfile
from collections.abc import Iterable, Iterator
from pathlib import Path

from kubus.api.machine.volume_store import size_of
from kubus.containerd.paths import containerd_paths
from kubus.node.machine import CGROUP_ROOT
from kubus.path_checks import is_directory
from kubus.runtime.supervisor.process import start_time
from kubus.runtime.system import deletion
from kubus.runtime.system.files import locked_directory

BUILD_NAME_PREFIX = "kubus-build-"


def current_build_name() -> str:
    """Return a name that identifies this process, for the directories, leases and cgroups of its image build."""
    return f"{BUILD_NAME_PREFIX}{os.getpid()}-{start_time(os.getpid())}"


def stale_build_names(names: Iterable[str]) -> list[str]:
    """Return the names of the resources that belong to image builds whose process has exited."""
    return [name for name in names if name.startswith(BUILD_NAME_PREFIX) and not _is_build_running(name)]


def _is_build_running(name: str) -> bool:
    pid, _, started = name.removeprefix(BUILD_NAME_PREFIX).partition("-")
    return pid.isdecimal() and str(start_time(int(pid))) == started.partition("-")[0]


@contextlib.contextmanager
def scratch_directory(data_dir: Path) -> Iterator[Path]:
    """Yield a temporary directory for one build or import, and remove those that killed commands left behind.

    It is in the data directory if that is writable, because /tmp is often too small for an image.
    """
    top = Path(tempfile.gettempdir())
    lock: contextlib.AbstractContextManager[None] = contextlib.nullcontext()
    if os.access(data_dir, os.W_OK):
        top = containerd_paths(data_dir, "").builds_dir
        top.mkdir(mode=0o700, parents=True, exist_ok=True)
        if top.stat().st_uid != os.geteuid():  # its content goes into images
            raise PermissionError(f"the build directory {top} belongs to another user")
        for name in stale_build_names(path.name for path in top.glob(f"{BUILD_NAME_PREFIX}*")):
            with contextlib.suppress(OSError):  # the next build tries again
                deletion.remove_tree(top / name, inside=top)
        lock = locked_directory(top, fcntl.LOCK_SH)
    with lock, tempfile.TemporaryDirectory(prefix=f"{current_build_name()}-", dir=top) as directory:
        yield Path(directory)


def layer_cache_directory(data_dir: Path, scratch_dir: Path) -> Path:
    """Return where a build caches its layers. If the data directory is not writable, they last only for that build."""
    top = containerd_paths(data_dir, "").builds_dir
    return (top if scratch_dir.parent == top else scratch_dir) / "layers"


def clear_builds_directory(data_dir: Path, *, dry_run: bool) -> int:
    """Delete the build cache and what killed builds left, and return its size. Raises BlockingIOError if in use."""
    if not is_directory(top := containerd_paths(data_dir, "").builds_dir):
        return 0
    with locked_directory(top, fcntl.LOCK_EX | fcntl.LOCK_NB):
        size_bytes = size_of(top)
        for path in () if dry_run else list(top.iterdir()):
            deletion.remove_tree(path, inside=top)
    return size_bytes


def remove_cgroups(parent: str) -> None:
    """Remove the cgroups of this process's image build and of killed builds, in all cgroup hierarchies."""
    for top in (CGROUP_ROOT, *CGROUP_ROOT.iterdir()):
        directory = top / parent.lstrip("/")
        for name in (
            current_build_name(),
            *stale_build_names(path.name for path in directory.glob(f"{BUILD_NAME_PREFIX}*")),
        ):
            with contextlib.suppress(OSError):  # it is not there, or its last process is just ending
                (directory / name).rmdir()
