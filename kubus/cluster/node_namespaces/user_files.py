"""Tells the user's files in a private node's root directory from the mount points, links and copies of its layout.

The layout belongs to one machine and one installation, so a snapshot must not carry it elsewhere. A file counts as
part of it only while it is exactly what the record beside the root directory says. Everything else is the user's, so a
missing or damaged record makes Kubus keep more, and never less.
"""

import os
import re
import stat
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path

import msgspec

from kubus.cluster.node_namespaces import layout
from kubus.node.standard_paths import STATIC_POD_DIR, USED_VOLUMES_DIR
from kubus.runtime.system.files import write_if_changed

MAX_NAMED_ENTRIES = 10  # a directory with more entries of the user is named as a whole
DIRECTORY, EMPTY_FILE = "directory", "empty"

# What a node has on every machine, also without a record. containerd creates its directories in /opt.
_STANDARD_DIRECTORIES = (
    *layout.DIRECTORIES, *layout.TEMPORARY_DIRECTORIES, "/dev/shm", "/proc", "/run", "/sys", "/var/log",
    "/opt/containerd/bin", "/opt/containerd/lib", str(STATIC_POD_DIR),
)  # fmt: skip
_STANDARD = {str(path): DIRECTORY for name in _STANDARD_DIRECTORIES for path in (Path(name), *Path(name).parents)}
_STANDARD["/var/run"] = "link ../run"
_FILE_OF_AN_EXEC = re.compile(r"/tmp/(runc-process|pty)\d+")  # containerd's shim creates these, also for each probe


def layout_record(root: Path) -> Path:
    return root.with_suffix(".json")


def record_layout(root: Path, steps: Iterable[layout.Step]) -> None:
    """Record what these steps and those of earlier starts have left in a root directory. Raises OSError."""
    candidates = {*_read_record(root).items(), *(entry for step in steps for entry in _expected_entries(step))}
    present = {path: state for path, state in sorted(candidates) if _state_of(f"{root}{path}") == state}
    write_if_changed(layout_record(root), msgspec.json.encode(present))


def user_paths(root: Path) -> list[str]:
    """Return the outermost paths of the node that Kubus did not create."""
    return NodeRoot(root).user_paths


class NodeRoot:
    """The content of a root directory at the time of this object's creation. All paths are those of the node."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._expected = {**_read_record(root), **_STANDARD}
        self._layout: set[str] = set()
        self.user_paths = self._search("/")

    def is_layout(self, path: str) -> bool:
        """Return whether a path is specific to this machine, and has none of the user's files below it."""
        return path in self._layout or bool(_FILE_OF_AN_EXEC.fullmatch(path))

    def _search(self, path: str) -> list[str]:
        state = _state_of(f"{self._root}{path}")
        if state is None or path == str(USED_VOLUMES_DIR) or self.is_layout(path):
            return []
        if state != self._expected.get(path):
            return [path]
        try:
            names = sorted(os.listdir(f"{self._root}{path}")) if state == DIRECTORY else []
        except OSError:  # what cannot be read may be data
            return [path]
        below = [found for name in names if (found := self._search(os.path.join(path, name)))]
        if not below and path not in _STANDARD:
            self._layout.add(path)
        return [path] if len(below) > MAX_NAMED_ENTRIES else [each for found in below for each in found]


def _expected_entries(step: layout.Step) -> Iterator[tuple[str, str]]:
    yield from ((str(parent), DIRECTORY) for parent in step.path.parents)
    match step:
        case layout.Link():
            yield str(step.path), f"link {step.target}"
        case layout.Copy():
            if state := _state_of(os.path.realpath(step.source)):
                yield str(step.path), state
        case _:
            yield from ((str(step.path), state) for state in (DIRECTORY, EMPTY_FILE))


def _state_of(path: str) -> str | None:
    """Return a text that changes when a file is written or replaced, or None if the file does not exist."""
    try:
        status = os.lstat(path)
        if stat.S_ISLNK(status.st_mode):
            return f"link {os.readlink(path)}"
    except FileNotFoundError, NotADirectoryError:
        return None
    except OSError:
        return "unreadable"
    if stat.S_ISDIR(status.st_mode):
        return DIRECTORY
    return f"file {status.st_size} {status.st_mtime_ns}" if status.st_size else EMPTY_FILE


def _read_record(root: Path) -> Mapping[str, str]:
    try:
        return msgspec.json.decode(layout_record(root).read_bytes(), type=dict[str, str])
    except OSError, msgspec.DecodeError:
        return {}
