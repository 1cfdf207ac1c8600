"""What the tests of `recovery.py` share: finding containers, and damaging files."""

import contextlib
import os
import subprocess
from collections.abc import Iterable
from fnmatch import fnmatch
from pathlib import Path

from kubus.api.machine.state_inventory import classify
from tests.containers.e2e.recovery import FILES_OF_PODS
from tests.support.cluster import Cluster

WAIT_S = 90.0
IMAGE = "--image=kubus.local/toolbox:latest"


def sessions_running(text: str) -> dict[int, int]:
    """Return a process with this text in its command line for each session."""
    found = {}
    for path in Path("/proc").glob("[0-9]*/cmdline"):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            if text.encode() in path.read_bytes():
                found[os.getsid(int(path.parent.name))] = int(path.parent.name)
    return found


def remove(top: Path, path: Path) -> None:
    if path.name == "containerd":  # the images in it are not recreatable
        for entry in path.iterdir():
            if classify(entry.relative_to(top)).is_recreatable:
                remove(top, entry)
    elif path.is_dir() and not path.is_symlink():
        subprocess.run(["rm", "-rf", path], check=True)  # unlike rmtree, it tolerates files that the cluster deletes
    else:
        path.unlink(missing_ok=True)


def empty(top: Path, path: Path) -> None:
    for file in (path, *path.rglob("*")):
        if any(fnmatch(str(file.relative_to(top)), pattern) for pattern in FILES_OF_PODS):
            continue
        if file.is_file() and not file.is_symlink() and classify(file.relative_to(top)).is_recreatable:
            os.truncate(file, 0)


def damage_all(cluster: Cluster, damage, patterns: Iterable[str]) -> dict[Path, bool]:
    """Return the damaged paths, and whether each had content."""
    paths = {path: bool(path.stat().st_size) for pattern in patterns for path in cluster.data_dir.glob(pattern)}
    assert paths
    for path in paths:
        damage(cluster.data_dir, path)
    return paths
