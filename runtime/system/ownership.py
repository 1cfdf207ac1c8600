"""Decides whether a directory is a cluster's data directory, which Kubus may change and delete.

The ownership marker is the first file that Kubus creates in a data directory, and the last that a purge deletes. It is
empty, so it cannot be torn and needs no free block. A purge renames it before it deletes any other file, which keeps a
half-deleted cluster from starting.
"""

import contextlib
import os
import re
from collections.abc import Collection
from pathlib import Path

from kubus.path_checks import is_directory, is_symlink, path_exists

MARKER_FILE = "kubus-data-dir"
PURGE_MARKER_FILE = "kubus-data-dir.purging"
LOCK_FILE = "lock"
# Exists only in the mount namespace of a node. It is a symbolic link to DATA/nodes/NODE.
NODE_LINK = Path("/run/kubus/node")
MAX_LOCK_BYTES = 32  # the lock file contains one process ID
MAX_SEARCH_DEPTH = 8  # for nested data directories; a container can create a tree that is deeper than any path

# Releases up to 0.5.0 wrote no marker. Each of these paths is specific to Kubus; `lock`, `logs` and `pki` are not.
_EARLIER_RELEASE_PATHS = (
    "actors/state@*",
    "logs/apiserver@*.log",
    "logs/kubelet@*.log",
    "logs/warm-parent.log",
    "nodes/*/containerd",
    "pki/bus/*@*",
    "rootless/log",
    "volumes/.stores",
)
# What those releases could leave when a first start, a restore or a fork did not finish.
_UNFINISHED_ENTRIES = frozenset(
    {LOCK_FILE, "logs", "pki", "admin", "kubeconfig", "run", "run.path", "restoring", "forking", "lost+found"}
    | {"cluster.json", "asked.json", "here.json", "place.json", "release.json"}
)
_UNFINISHED_EVIDENCE = ("place.json", "here.json", "restoring", "forking", "pki/front-proxy-ca.key")


def is_data_dir(path: Path) -> bool:
    """Return whether a directory is the data directory of a cluster of this or an earlier release."""
    return _is_regular_file(path / MARKER_FILE) or is_being_purged(path) or _is_of_earlier_release(path)


def is_being_purged(path: Path) -> bool:
    return _is_regular_file(path / PURGE_MARKER_FILE)


def enclosing_data_dir(path: Path) -> Path | None:
    """Return the real path of the nearest data directory at or above `path`, as `path` is written."""
    path = Path(os.path.abspath(path))
    return next((Path(os.path.realpath(level)) for level in (path, *path.parents) if is_data_dir(level)), None)


def find_data_dir_below(path: Path, skipped: Collection[Path] = ()) -> Path | None:
    """Return a data directory at or below `path`, without following links or entering `skipped`, or None."""
    pending = [(path, 0)] if path not in skipped and is_directory(path) and not is_symlink(path) else []
    while pending:
        directory, depth = pending.pop()
        if directory in skipped:
            continue
        if is_data_dir(directory):
            return directory
        if depth < MAX_SEARCH_DEPTH:
            # What cannot be listed cannot be deleted either.
            with contextlib.suppress(PermissionError, FileNotFoundError), os.scandir(directory) as entries:
                pending += [(Path(entry), depth + 1) for entry in entries if entry.is_dir(follow_symlinks=False)]
    return None


def _is_of_earlier_release(path: Path) -> bool:
    if not _is_regular_file(path / LOCK_FILE):
        return False
    try:
        with open(path / LOCK_FILE, "rb") as lock:
            if not re.fullmatch(rb"(\d+\n)?\0*", lock.read(MAX_LOCK_BYTES)):  # a power loss can leave zeros
                return False
        if any(any(path.glob(pattern)) for pattern in _EARLIER_RELEASE_PATHS):
            return True
        entries = {entry.name for entry in path.iterdir() if not is_directory(entry) or any(entry.iterdir())}
        has_evidence = entries == {LOCK_FILE} or any(path_exists(path / name) for name in _UNFINISHED_EVIDENCE)
        return has_evidence and entries <= _UNFINISHED_ENTRIES and is_directory(path / "logs")
    except PermissionError, FileNotFoundError:  # another user's directory, or one that is being deleted
        return False


def _is_regular_file(path: Path) -> bool:
    return os.path.isfile(path) and not os.path.islink(path)
